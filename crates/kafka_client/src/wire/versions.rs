//! `ApiVersions`: which requests a node supports.

use std::collections::BTreeMap;

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::{Api, ResponseError, Versions};
use tanist_model::failover::fast_failover::KafkaRelease;

/// Only Confluent Server has this feature.
const CONFLUENT_FEATURE: &str = "confluent.metadata.version";

/// The supported requests of a node and the enabled features of its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Features {
    /// The lowest and the highest supported version of each request, by its API key.
    offered: BTreeMap<i16, (i16, i16)>,
    /// The levels of enabled features, such as `metadata.version` and
    /// `eligible.leader.replicas.version`.
    pub finalized: BTreeMap<String, i16>,
    /// The highest `metadata.version` that the node supports, or 0.
    metadata_version_max: i16,
    /// Whether the node supports [`CONFLUENT_FEATURE`], or its cluster has enabled it.
    is_confluent: bool,
}

impl Features {
    /// Returns the versions that the node supports, or `None` if it does not offer this request.
    pub fn offered(&self, api: Api) -> Option<Versions> {
        self.offered
            .get(&api.key())
            .map(|&(min, max)| Versions { min, max })
    }

    /// Derives the node's Kafka release from the highest `metadata.version` that it supports.
    pub fn release(&self) -> KafkaRelease {
        if self.is_confluent {
            KafkaRelease::CONFLUENT
        } else {
            KafkaRelease(self.metadata_version_max)
        }
    }

    /// Returns whether the broker runs in ZooKeeper mode. Only such brokers offer the request
    /// `LeaderAndIsr` (KIP-500).
    pub fn uses_zookeeper(&self) -> bool {
        const LEADER_AND_ISR: i16 = 4;
        self.offered.contains_key(&LEADER_AND_ISR)
    }

    /// Returns the highest common version.
    pub fn agreed(&self, api: Api) -> Option<i16> {
        let theirs = self.offered(api)?;
        let ours = api.versions();
        let highest = theirs.max.min(ours.max);
        (theirs.min.max(ours.min) <= highest).then_some(highest)
    }
}

/// Decodes an `ApiVersions` response of version 0 or 3.
///
/// A node that does not know the requested version responds in version 0 with
/// `UNSUPPORTED_VERSION`. So the error code must be read first.
pub(super) fn read(reader: &mut Reader, version: i16) -> Result<Decoded<Features>, Malformed> {
    let mut features = Features::default();
    if let Some(code) = ResponseError::try_from_code(reader.i16()?) {
        return Ok(Decoded {
            throttle_ms: 0,
            error: Some(code),
            message: None,
            body: features,
        });
    }

    let mut throttle_ms = 0;
    let ranges = if version >= 3 {
        reader.array(7, |r| {
            let range = range(r)?;
            r.tags()?;
            Ok(range)
        })?
    } else {
        let count = reader.i32()?;
        let count = usize::try_from(count)
            .map_err(|_negative| reader.malformed("an array length is negative"))?;
        reader.elements(count, 6, range)?
    };

    features.offered = ranges.into_iter().collect();
    if version >= 3 {
        throttle_ms = reader.i32()?;
        reader.tagged(|tag, value| {
            if tag == 0 {
                let supported = value.array(6, supported)?;
                features.is_confluent |=
                    supported.iter().any(|(name, _)| name == CONFLUENT_FEATURE);
                let metadata_version = supported
                    .into_iter()
                    .find(|(name, _)| name == "metadata.version");
                features.metadata_version_max = metadata_version.map_or(0, |(_, max)| max);
            } else if tag == 2 {
                features.finalized = value.array(6, finalized)?.into_iter().collect();
                features.is_confluent |= features.finalized.contains_key(CONFLUENT_FEATURE);
            }
            Ok(())
        })?;
    }

    Ok(Decoded::of(throttle_ms, features))
}

fn range(reader: &mut Reader) -> Result<(i16, (i16, i16)), Malformed> {
    Ok((reader.i16()?, (reader.i16()?, reader.i16()?)))
}

fn supported(reader: &mut Reader) -> Result<(String, i16), Malformed> {
    let name = reader.string()?;
    let _min = reader.i16()?;
    let max = reader.i16()?;
    reader.tags()?;
    Ok((name, max))
}

fn finalized(reader: &mut Reader) -> Result<(String, i16), Malformed> {
    let name = reader.string()?;
    let max = reader.i16()?;
    let _min = reader.i16()?;
    reader.tags()?;
    Ok((name, max))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUPPORTED_TAG: u8 = 0;
    const FINALIZED_TAG: u8 = 2;

    /// Decodes a response whose only tagged field lists these features, each with level 33.
    fn release(tag: u8, names: &[&str]) -> KafkaRelease {
        let length = |count: usize| u8::try_from(count).unwrap();
        let mut field = vec![length(names.len() + 1)];
        for name in names {
            field.push(length(name.len() + 1));
            field.extend(name.bytes());
            field.extend([0, 33, 0, 33, 0]);
        }

        // No error, no requests, no throttle time, and one tagged field.
        let mut response = vec![0, 0, 1, 0, 0, 0, 0, 1, tag, length(field.len())];
        response.extend(field);

        let decoded = read(&mut Reader::new(response.into()), 3).unwrap();
        decoded.body.release()
    }

    #[test]
    fn confluent_server_is_not_a_tested_release() {
        assert!(release(SUPPORTED_TAG, &["metadata.version"]).is_tested());

        for tag in [SUPPORTED_TAG, FINALIZED_TAG] {
            let found = release(tag, &["metadata.version", "confluent.metadata.version"]);
            assert!(!found.is_tested());
            assert_eq!(found.to_string(), "Confluent Server");
        }
    }
}
