//! Answers questions about the present state of the cluster. The nodes and the simulator share
//! this.

use std::time::Duration;

use super::Monitor;
use tanist_model::answer::advice::{AdviceView, Problem};
use tanist_model::answer::impact::Availability;
use tanist_model::answer::response::{Explanation, NotFound, OperatorResponse, RequestRefusal};
use tanist_model::answer::risk::Risk;
use tanist_model::answer::status::StatusView;
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::input::TopicName;
use tanist_model::basics::time::Timestamp;
use tanist_model::kafka::timeouts::{self, BrokerTimeout};
use tanist_model::operator::query::FailureTarget;
use tanist_model::operator::question::{NamedPartition, WhyQuestion};
use tanist_model::operator::request::RequestBody;
use tanist_text::render::{add_missing_leader, add_partition_leader, add_topic_leaders};

const NO_METADATA: OperatorResponse = OperatorResponse::Refused(RequestRefusal::NoMetadata);

/// The settings that answers depend on.
#[derive(Debug, Clone, Copy)]
pub struct AnswerSettings {
    /// Log end offsets that are older than this are not used to compute the lag of a replica.
    pub log_end_offset_age_max: Duration,
    /// A partition with fewer replicas than this is reported as a risk.
    pub replicas_min: u32,
}

impl Monitor {
    /// Adds the two parts of `tanist advise` that are shown before the advice: the partitions that
    /// do not serve their clients now, and the risks that need a person soon.
    pub fn complete_advice(
        &self,
        view: &mut AdviceView,
        status: &StatusView,
        now: Timestamp,
        settings: AnswerSettings,
    ) {
        view.impacts = status.impacts.clone();
        view.now_wall_ms = status.now_wall_ms;
        let risks = self
            .risks(status, now, settings)
            .map(|view| view.risks)
            .unwrap_or_default();
        view.urgent = risks.into_iter().filter(Risk::is_urgent).collect();

        // Drop the advice about dead brokers while a leader is unreachable. The planner knows only
        // Kafka's metadata, in which a dead broker can still be a leader.
        if status
            .impacts
            .iter()
            .any(|impact| impact.effect == Availability::LeaderUnreachable)
        {
            view.advice
                .retain(|advice| !matches!(advice.problem, Problem::DeadBroker { .. }));
        }
    }

    /// Compares the timeouts of all brokers with those that Tanist recommends.
    pub fn broker_timeouts(&self) -> Vec<BrokerTimeout> {
        self.readings.compare_timeouts(timeouts::BROKER)
    }

    /// Answers the requests that [`RequestBody::rule`] leaves to the trio leader's monitor.
    ///
    /// `status` says what Tanist is doing and which brokers do not respond. A restart check needs
    /// metadata from after `asked_at`.
    pub fn answer(
        &self,
        request: &RequestBody,
        status: &StatusView,
        asked_at: Timestamp,
        now: Timestamp,
        settings: AnswerSettings,
    ) -> OperatorResponse {
        let log_end_offset_age_max = settings.log_end_offset_age_max;
        match request {
            RequestBody::Impacts => OperatorResponse::Impacts(self.impacts(status, now)),
            RequestBody::Brokers => self
                .brokers(&status.brokers, now, log_end_offset_age_max)
                .map_or(NO_METADATA, OperatorResponse::Brokers),
            RequestBody::Partitions(query) => {
                self.partitions(query, status, now, log_end_offset_age_max)
            }
            RequestBody::RestartCheck(check) => OperatorResponse::RestartCheck(self.restart_check(
                *check,
                status,
                asked_at,
                now,
                log_end_offset_age_max,
            )),
            RequestBody::RestartStatus => {
                self.restart_status(status, asked_at, now, log_end_offset_age_max)
            }
            RequestBody::Risks => self
                .risks(status, now, settings)
                .map_or(NO_METADATA, |view| OperatorResponse::Risks(Box::new(view))),
            RequestBody::Capacity(traffic) => self.capacity(*traffic).map_or(NO_METADATA, |view| {
                OperatorResponse::Capacity(Box::new(view))
            }),
            RequestBody::Trends(query) => {
                OperatorResponse::Trends(self.trends_of(query, status.now_wall_ms))
            }
            _ => OperatorResponse::OutcomeUnknown,
        }
    }

    /// If the question is about a partition or a topic and names no time, adds the present leaders
    /// at the beginning of the answer.
    pub fn add_present_leaders(&self, question: &WhyQuestion, explanation: &mut Explanation) {
        let (Some(metadata), None) = (self.readings.metadata(), question.moment) else {
            return;
        };
        let name = match (&question.partition, &question.topic) {
            (Some(partition), _) => partition.topic.as_str(),
            (None, Some(topic)) => topic.text(),
            (None, None) => return,
        };
        let Some((topic, _)) = metadata.topics.iter().find(|(_, topic)| topic.name == name) else {
            return;
        };

        let mut partitions = metadata.partitions_of(*topic);
        let Some(asked) = &question.partition else {
            let leaders = partitions.map(|(_, partition)| partition.leader);
            return add_topic_leaders(explanation, name, leaders);
        };
        if let Some((_, partition)) = partitions.find(|(id, _)| id.number == asked.number) {
            match partition.leader {
                Some(leader) => add_partition_leader(explanation, asked, leader),
                None => add_missing_leader(explanation, asked),
            }
        }
    }

    /// Returns the topic, partition or broker in the request that the cluster does not have, with
    /// similar names. Call this only if the request has found no answer, because a question about
    /// the past can name things that no longer exist.
    pub fn unknown_name(&self, request: &RequestBody) -> Option<NotFound> {
        let (topic, partition, broker) = match request {
            RequestBody::Events(filter) => (
                filter.topic.as_ref(),
                filter.partition.as_ref(),
                filter.broker,
            ),
            RequestBody::Why { question } => (
                question.topic.as_ref(),
                question.partition.as_ref(),
                question.broker,
            ),
            RequestBody::PastPartition(past) => (None, Some(&past.partition), None),
            _ => return None,
        };

        topic
            .and_then(|topic| self.unknown_topic(topic.text()))
            .or_else(|| partition.and_then(|partition| self.unknown_partition(partition)))
            .or_else(|| broker.and_then(|broker| self.unknown_broker(broker)))
    }

    /// If the cluster has no topic with this name, returns a `NotFound` with similar names.
    pub fn unknown_topic(&self, name: &str) -> Option<NotFound> {
        let metadata = self.readings.metadata()?;
        if metadata.topics.values().any(|topic| topic.name == name) {
            return None;
        }
        Some(NotFound::Topic {
            name: name.parse::<TopicName>().ok()?,
            similar: metadata.topics_like(name),
        })
    }

    fn unknown_partition(&self, partition: &NamedPartition) -> Option<NotFound> {
        self.unknown_topic(&partition.topic).or_else(|| {
            let metadata = self.readings.metadata()?;
            let (id, _) = metadata
                .topics
                .iter()
                .find(|(_, topic)| topic.name == partition.topic)?;
            let partitions = u32::try_from(metadata.partitions_of(*id).count()).unwrap_or(u32::MAX);
            let is_unknown =
                u32::try_from(partition.number).is_ok_and(|number| partitions <= number);
            is_unknown.then(|| NotFound::Partition {
                partition: partition.clone(),
                partitions,
            })
        })
    }

    fn unknown_broker(&self, broker: BrokerId) -> Option<NotFound> {
        let brokers = &self.readings.metadata()?.brokers;
        let known = || brokers.keys().copied().map(FailureTarget::Broker).collect();
        (!brokers.contains_key(&broker)).then(|| NotFound::FailureTarget {
            target: FailureTarget::Broker(broker),
            known: known(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::monitor_at;
    use tanist_model::basics::time::Timestamp;
    use tanist_text::render::{Style, answer};

    #[test]
    fn wrong_names_get_the_nearest_ones() {
        let monitor = monitor_at(
            Timestamp(1),
            "broker b1\nbroker b2\np0..p5 led b1 of 1,2 isr 1,2",
        );
        let ask = |question: &str| {
            let found = monitor.unknown_name(&RequestBody::Why {
                question: question.parse().unwrap(),
            });
            found.map(|what| {
                answer(
                    &tanist_model::answer::response::OperatorResponse::NotFound(what),
                    Style::plain(200),
                )
            })
        };

        assert_eq!(ask("t1-3"), None);
        assert_eq!(
            ask("t2-3").as_deref(),
            Some("There is no topic t2. Similar names: t1.\n")
        );
        assert_eq!(
            ask("t1-9").as_deref(),
            Some("t1-9 does not exist: t1 has 6 partitions, from 0 to 5\n")
        );

        assert_eq!(
            ask("b7").as_deref(),
            Some("the cluster has no b7, only b1, b2\n")
        );
    }
}
