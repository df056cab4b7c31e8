//! Makes the Kafka client the controller's [`Probe`] and [`Actuator`].

use std::collections::BTreeSet;
use std::time::Duration;

use crate::ports::{Actuator, Probe};
use tanist_kafka_client::{KafkaActuator, KafkaProbe};
use tanist_kafka_operations::{Applied, ReadBackResult};
use tanist_model::basics::ids::{BrokerId, Term, TopicId};
use tanist_model::failover::observation::{Observation, ProbeRequest};
use tanist_model::failover::plan::Step;

impl Probe for KafkaProbe {
    fn request(&self, request: ProbeRequest) {
        Self::request(self, request);
    }

    async fn next(&mut self) -> Option<Observation> {
        Self::next(self).await
    }
}

impl Actuator for KafkaActuator {
    async fn apply(&self, step: &Step, term: Term, within: Duration) -> Applied {
        Self::apply(self, step, term, within).await
    }

    async fn read_back(
        &self,
        excluded: &BTreeSet<BrokerId>,
        topics: &BTreeSet<TopicId>,
    ) -> ReadBackResult {
        Self::read_back(self, excluded, topics).await
    }
}
