//! The JSON file of `kafka-reassign-partitions`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::moved_partitions;
use tanist_model::basics::ids::{BrokerId, IdError};
use tanist_model::basics::input::TopicName;
use tanist_model::change::plan::ChangePlan;
use tanist_model::change::request::ChangeRequest;
use tanist_model::kafka::metadata::ClusterMetadata;

/// Lets Kafka choose the log directory.
const ANY_DIRECTORY: &str = "any";

/// `kafka-reassign-partitions --generate` prints the present replicas, this line, and the proposed
/// ones.
const PROPOSAL_TITLE: &str = "Proposed partition reassignment configuration";

/// `kafka-reassign-partitions --execute` prints the replicas from before, and then this.
const ROLLBACK_ADVICE: &str = "Save this to use as the --reassignment-json-file option";

#[derive(Debug, Serialize, Deserialize)]
struct File {
    #[serde(default = "version")]
    version: u32,
    partitions: Vec<Entry>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    topic: String,
    partition: i32,
    replicas: Vec<BrokerId>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    log_dirs: Vec<String>,
}

fn version() -> u32 {
    1
}

/// Why [`read_reassignment`] rejects a text. It does not check the text against the cluster.
#[derive(Debug, thiserror::Error)]
pub enum ReassignmentFileError {
    #[error("this is not the JSON of kafka-reassign-partitions: {0}")]
    Json(#[from] serde_json::Error),
    #[error(
        "this file lists topics, but no replicas: it is the input for the option --generate of \
         kafka-reassign-partitions, so save the output of that instead"
    )]
    OnlyTopics,
    #[error("version {0} of the file format is unknown: Tanist reads version 1")]
    Version(u32),
    #[error(transparent)]
    Topic(#[from] IdError),
    #[error("{topic}-{partition} is listed twice: remove one of the entries")]
    Twice { topic: String, partition: i32 },
    #[error(
        "{topic}-{partition} does not have one entry in log_dirs for each replica: correct or \
         remove log_dirs"
    )]
    LogDirectories { topic: String, partition: i32 },
    #[error(
        "this is the output of kafka-reassign-partitions --execute, and its line {line} has the \
         replicas from before: to roll back, save only that line in a file"
    )]
    OutputOfExecute { line: usize },
}

/// Returns the request that a file stands for, or the whole output of `--generate`.
pub fn read_reassignment(text: &str) -> Result<ChangeRequest, ReassignmentFileError> {
    if text.contains(ROLLBACK_ADVICE)
        && let Some(index) = text.lines().position(|line| line.starts_with('{'))
    {
        return Err(ReassignmentFileError::OutputOfExecute { line: index + 1 });
    }

    let text = text
        .split_once(PROPOSAL_TITLE)
        .map_or(text, |(_present, proposed)| proposed);
    let value: serde_json::Value = serde_json::from_str(text)?;
    if value.get("topics").is_some() && value.get("partitions").is_none() {
        return Err(ReassignmentFileError::OnlyTopics);
    }

    let file: File = serde_json::from_value(value)?;
    if file.version != 1 {
        return Err(ReassignmentFileError::Version(file.version));
    }

    let mut topics: BTreeMap<TopicName, BTreeMap<i32, Vec<BrokerId>>> = BTreeMap::new();
    let mut named_dirs = BTreeSet::new();
    for entry in file.partitions {
        let Entry {
            topic,
            partition,
            replicas,
            log_dirs,
        } = entry;
        if !log_dirs.is_empty() && log_dirs.len() != replicas.len() {
            return Err(ReassignmentFileError::LogDirectories { topic, partition });
        }
        let dirs = replicas.iter().copied().zip(log_dirs);
        named_dirs.extend(dirs.filter(|(_, dir)| dir != ANY_DIRECTORY));

        let partitions = topics.entry(topic.parse()?).or_default();
        if partitions.insert(partition, replicas).is_some() {
            return Err(ReassignmentFileError::Twice { topic, partition });
        }
    }

    Ok(ChangeRequest::Reassign {
        replicas: topics,
        log_dirs: named_dirs,
    })
}

/// Returns the new replicas of a plan. `kafka-reassign-partitions --execute` accepts the file.
pub fn write_reassignment(plan: &ChangePlan, names: &ClusterMetadata) -> String {
    let replicas: BTreeMap<_, _> = moved_partitions(plan)
        .map(|change| (change.partition, &change.to))
        .collect();

    let mut partitions = Vec::new();
    for (id, replicas) in replicas {
        let Some(topic) = names.topics.get(&id.topic) else {
            continue;
        };
        partitions.push(Entry {
            topic: topic.name.clone(),
            partition: id.number,
            replicas: replicas.clone(),
            log_dirs: Vec::new(),
        });
    }
    let file = File {
        version: 1,
        partitions,
    };

    // Numbers and strings can always be serialized.
    serde_json::to_string(&file).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_output_of_generate_is_accepted_but_no_list_of_topics() {
        let entry = |broker| {
            format!(
                r#"{{"version":1,"partitions":[{{"topic":"a","partition":0,"replicas":[{broker}],"log_dirs":["any"]}}]}}"#
            )
        };
        let output = format!(
            "Current partition replica assignment\n{}\n\n{PROPOSAL_TITLE}\n{}\n",
            entry(1),
            entry(2)
        );

        assert_eq!(
            read_reassignment(&output).unwrap(),
            read_reassignment(&entry(2)).unwrap()
        );

        let executed = format!(
            "Current partition replica assignment\n\n{}\n\n{ROLLBACK_ADVICE}\n",
            entry(1)
        );
        let executed = read_reassignment(&executed);
        assert!(
            matches!(
                executed,
                Err(ReassignmentFileError::OutputOfExecute { line: 3 })
            ),
            "{executed:?}"
        );

        let topics = read_reassignment(r#"{"topics":[{"topic":"a"}],"version":1}"#);
        assert!(
            matches!(topics, Err(ReassignmentFileError::OnlyTopics)),
            "{topics:?}"
        );
    }
}
