//! The names of the cluster's topics, racks and groups, and the search for the name that a
//! misspelled one stands for.

use std::collections::{BTreeMap, BTreeSet};

use tanist_model::basics::ids::Rack;
use tanist_model::basics::similar::meant_rack;
use tanist_model::kafka::metadata::ClusterMetadata;

/// The names that sentences can refer to.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Names {
    pub topics: BTreeSet<String>,
    pub racks: BTreeSet<Rack>,
    /// The known consumer groups. The chat recognises any other group only if the word "group"
    /// stands before its name.
    pub groups: BTreeSet<String>,
    /// For the topics whose partitions all have the same number of replicas.
    pub replication_factors: BTreeMap<String, usize>,
}

impl Names {
    /// Collects the names of topics and racks. The groups stay empty, because the metadata has
    /// none.
    pub fn of(metadata: &ClusterMetadata) -> Self {
        Self {
            topics: metadata
                .topics
                .values()
                .map(|topic| topic.name.clone())
                .collect(),
            racks: metadata
                .brokers
                .values()
                .filter_map(|broker| broker.rack.clone())
                .collect(),
            groups: BTreeSet::new(),
            replication_factors: metadata
                .topics
                .iter()
                .filter_map(|(id, topic)| {
                    Some((topic.name.clone(), metadata.replication_factor(*id)?))
                })
                .collect(),
        }
    }

    /// Returns the rack that somebody means by this name.
    pub(super) fn rack(&self, name: &str) -> Option<Rack> {
        meant_rack(name, &self.racks).cloned()
    }

    /// Returns the topic whose name is closest to one that does not exist.
    pub(super) fn similar_topic(&self, name: &str) -> Option<&str> {
        let wanted = name.to_lowercase();
        let near = self
            .topics
            .iter()
            .filter_map(|topic| Some((distance(&wanted, topic)?, topic.as_str())));
        near.min().map(|(_, topic)| topic)
    }
}

/// Returns how much a topic's name differs from the wanted one, or `None` if they have little in
/// common.
fn distance(wanted: &str, topic: &str) -> Option<usize> {
    let topic = topic.to_lowercase();
    if topic == wanted {
        return Some(0);
    }

    let edits = strsim::osa_distance(wanted, &topic);
    // A third of the letters may be wrong. Long names are often shortened to one of their parts.
    let is_part = wanted.len() >= 3 && topic.split(['.', '-', '_']).any(|part| part == wanted);
    let is_start =
        wanted.len() >= 3 && (topic.starts_with(wanted) || wanted.starts_with(topic.as_str()));
    if is_part || is_start {
        return Some(edits.min(2));
    }

    (edits.saturating_mul(3) <= wanted.chars().count().max(3)).then_some(edits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_topics_include_shortened_and_misspelled_names() {
        let topics = ["orders", "orders.eu", "prod.clicks.v1", "payments"]
            .map(ToOwned::to_owned)
            .into();
        let names = Names {
            topics,
            ..Names::default()
        };
        assert_eq!(names.similar_topic("Orders"), Some("orders"));
        assert_eq!(names.similar_topic("ordres"), Some("orders"));
        assert_eq!(names.similar_topic("clicks"), Some("prod.clicks.v1"));
        assert_eq!(names.similar_topic("invoices"), None);
    }
}
