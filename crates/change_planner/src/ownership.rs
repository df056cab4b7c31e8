//! Topics that may not be changed at will: those of Kafka itself, and those that another tool
//! manages.

use super::Planner;
use tanist_model::basics::input::TopicName;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::{ChangeRequest, TopicOwner};
use tanist_model::kafka::metadata::Topic;

/// A property of a topic that must be changed in the tool that manages the topic, such as Strimzi
/// or Terraform.
pub(super) enum OwnedField<'a> {
    Partitions(u32),
    ReplicationFactor(u16),
    /// `None` returns the setting to its default.
    Setting {
        name: &'a str,
        value: Option<&'a str>,
    },
}

impl Planner<'_> {
    /// Refuses to change Kafka's own topics, unless the request says that this is intended.
    pub(super) fn check_internal(
        topic: &TopicName,
        found: &Topic,
        is_intended: bool,
        nearest: ChangeRequest,
    ) -> Result<(), ChangeRefusal> {
        if found.internal && !is_intended {
            return Err(ChangeRefusal::InternalTopic {
                topic: topic.clone(),
                nearest: Box::new(nearest),
            });
        }
        Ok(())
    }

    /// Refuses the change if Strimzi or Terraform manages the topic, because that tool would undo
    /// it. The refusal contains a patch for the tool.
    pub(super) fn check_owner(
        &self,
        topic: &TopicName,
        fields: &[OwnedField<'_>],
    ) -> Result<(), ChangeRefusal> {
        let Some(tool) = self.policy.change.owner(topic.text()) else {
            return Ok(());
        };

        let patch = match tool {
            TopicOwner::Strimzi => strimzi(topic, fields),
            TopicOwner::Terraform => terraform(topic, fields),
        };
        Err(ChangeRefusal::OwnedByTool {
            topic: topic.clone(),
            tool,
            patch,
        })
    }
}

fn strimzi(topic: &TopicName, fields: &[OwnedField<'_>]) -> String {
    let mut patch = format!(
        "kind: KafkaTopic\nmetadata:\n  name: {}\nspec:\n",
        topic.text()
    );
    let mut config = String::new();
    for field in fields {
        match field {
            OwnedField::Partitions(count) => patch.push_str(&format!("  partitions: {count}\n")),
            OwnedField::ReplicationFactor(count) => {
                patch.push_str(&format!("  replicas: {count}\n"))
            }
            OwnedField::Setting {
                name,
                value: Some(value),
            } => config.push_str(&format!("    {name}: {value}\n")),
            OwnedField::Setting { name, value: None } => {
                config.push_str(&format!("    # remove {name}\n"))
            }
        }
    }

    if !config.is_empty() {
        patch.push_str(&format!("  config:\n{config}"));
    }

    patch
}

fn terraform(topic: &TopicName, fields: &[OwnedField<'_>]) -> String {
    let mut patch = format!("resource \"kafka_topic\" \"{}\" {{\n", topic.text());
    let mut config = String::new();
    for field in fields {
        match field {
            OwnedField::Partitions(count) => {
                patch.push_str(&format!("  partitions         = {count}\n"))
            }
            OwnedField::ReplicationFactor(count) => {
                patch.push_str(&format!("  replication_factor = {count}\n"))
            }
            OwnedField::Setting {
                name,
                value: Some(value),
            } => {
                config.push_str(&format!("    \"{name}\" = \"{value}\"\n"));
            }
            OwnedField::Setting { name, value: None } => {
                config.push_str(&format!("    # remove \"{name}\"\n"))
            }
        }
    }

    if !config.is_empty() {
        patch.push_str(&format!("  config = {{\n{config}  }}\n"));
    }

    patch + "}\n"
}
