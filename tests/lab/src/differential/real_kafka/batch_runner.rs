//! Runs the batches of a differential test on a real cluster and records the results.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tokio::time;

use super::metadata_log::MetadataLog;
use super::metadata_records::TrackedPartition;
use super::probe::{self, TopicNames};
use super::{active_controller, requests};
use crate::admin::{self, error_chain};
use crate::cluster::Cluster;
use crate::differential::controller_location::FAULTY_CONTROLLER;
use crate::differential::reading::{CellReading, Reading, ReassignmentProgress};
use crate::differential::script::{
    CellTopic, Condition, LARGE_RECORD_BYTES, LARGE_RECORDS, metadata_apply_wait,
};
use crate::differential::{
    Action, CellBatch, CellRecord, DurationClass, ReadingStage, Recorder, ScriptCommand,
    ScriptRequest,
};
use crate::{Acks, LabError, LabRequests, Listener};
use tanist_kafka_client::wire::{Connection, TopicFilter, TopicPartition, WireError};
use tanist_model::basics::ids::{BrokerId, ControllerId};
use tanist_model::change::plan::TopicToCreate;
use tanist_model::kafka::metadata::BrokerState;
use tanist_platform::clock;
use tanist_sim::kafka::spec::Version;

pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(30);
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);
const CREATE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(super) struct BatchRunner {
    cluster: Cluster,
    controller: Connection,
    metadata_log: MetadataLog,
    /// How many batches have run. Topic names contain the number, so that they are unique.
    batches_run: u32,
    replayed_after: Duration,
}

struct BatchRun<'a> {
    runner: &'a mut BatchRunner,
    batch: &'a CellBatch,
    names: TopicNames,
    recorder: Recorder,
    /// Each broker's epoch at the beginning of the batch.
    first_epochs: BTreeMap<BrokerId, i64>,
}

impl BatchRunner {
    pub(super) async fn of(cluster: Cluster, version: Version) -> Result<Self, LabError> {
        let (_, controller) = active_controller::find_active_controller(
            &cluster,
            None,
            active_controller::FIND_TIMEOUT,
        )
        .await?;
        let mut metadata_log = MetadataLog::default();
        metadata_log.catch_up(&controller).await?;
        Ok(Self {
            cluster,
            controller,
            metadata_log,
            batches_run: 0,
            replayed_after: metadata_apply_wait(version),
        })
    }

    /// Runs a batch and restores the cluster. After an error, the cluster must not be used again.
    pub(super) async fn run(&mut self, batch: &CellBatch) -> Result<Vec<CellRecord>, LabError> {
        self.batches_run += 1;
        let name = |cell: Action| {
            (
                cell,
                format!("d{}-{}-{}", self.batches_run, batch.state, cell),
            )
        };
        let names: TopicNames = batch.cells.iter().copied().map(name).collect();

        // The last batch may have changed the active controller.
        self.connect_to_active(None, active_controller::FIND_TIMEOUT)
            .await?;
        self.metadata_log.catch_up(&self.controller).await?;
        let recorder = Recorder::begin(batch);
        let epochs = self.broker_epochs();
        let mut run = BatchRun {
            runner: self,
            batch,
            names,
            recorder,
            first_epochs: epochs,
        };

        for command in batch.script() {
            run.execute(command).await?;
        }

        let BatchRun {
            names, recorder, ..
        } = run;
        self.delete_topics(&names).await?;
        Ok(recorder.finish())
    }

    fn broker_epochs(&self) -> BTreeMap<BrokerId, i64> {
        let brokers = self.cluster.brokers();
        brokers
            .into_iter()
            .filter_map(|broker| Some((broker, self.metadata_log.broker_epoch(broker)?)))
            .collect()
    }

    async fn connect_to_active(
        &mut self,
        excluded: Option<ControllerId>,
        within: Duration,
    ) -> Result<(), LabError> {
        let (_, controller) =
            active_controller::find_active_controller(&self.cluster, excluded, within).await?;
        self.controller = controller;
        Ok(())
    }

    async fn delete_topics(&mut self, names: &TopicNames) -> Result<(), LabError> {
        let remaining: Vec<String> = names
            .values()
            .filter(|name| self.metadata_log.partition(name).is_some())
            .cloned()
            .collect();
        if !remaining.is_empty() {
            let failed = |error: WireError| LabError::Kafka {
                action: "delete topics".to_owned(),
                response: error_chain(&error),
            };
            self.controller
                .delete_topics(&remaining, CALL_TIMEOUT)
                .await
                .map_err(failed)?;
        }

        self.cluster.await_all_brokers_listed(CREATE_TIMEOUT).await
    }
}

impl BatchRun<'_> {
    async fn execute(&mut self, command: ScriptCommand) -> Result<(), LabError> {
        match command {
            ScriptCommand::ActivateController(active) => {
                self.runner.controller =
                    active_controller::activate(&self.runner.cluster, active).await?;
                self.runner
                    .metadata_log
                    .catch_up(&self.runner.controller)
                    .await?;
                self.first_epochs = self.runner.broker_epochs();
            }
            ScriptCommand::CreateTopics(topics) => self.create_topics(&topics).await?,
            ScriptCommand::Write => {
                self.write(&Bytes::from_static(b"before"), Acks::Leader)
                    .await?
            }
            ScriptCommand::WriteLargeRecords => {
                let chunk = Bytes::from(vec![b'x'; LARGE_RECORD_BYTES]);
                for _ in 0..LARGE_RECORDS {
                    self.write(&chunk, Acks::All).await?;
                }
            }
            ScriptCommand::Inject(fault) => self.runner.cluster.inject(&fault).map(drop)?,
            ScriptCommand::Heal(fault) => self.runner.cluster.heal(&fault)?,
            ScriptCommand::Prepare(cells, request) => self.prepare(&cells, &request).await?,
            ScriptCommand::Act(cells, request) => self.act(&cells, &request).await,
            ScriptCommand::Await(until, within) => {
                let duration = self.await_condition(&until, within).await?;
                if until != Condition::TimeElapsed {
                    self.recorder.add_wait(duration);
                }
            }
            ScriptCommand::TakeReading(stage, brokers) => {
                self.record_stage(stage, &brokers).await?
            }
        }

        Ok(())
    }

    async fn create_topics(&mut self, topics: &[CellTopic]) -> Result<(), LabError> {
        let failed = |response: String| LabError::Kafka {
            action: "create topics".to_owned(),
            response,
        };
        let mut new_topics = Vec::new();
        for topic in topics {
            let Some(name) = self.names.get(&topic.cell) else {
                continue;
            };
            new_topics.push(TopicToCreate {
                name: name.parse().map_err(|error| failed(error_chain(&error)))?,
                replicas: vec![topic.replicas.clone()],
                settings: [("min.insync.replicas".to_owned(), topic.min_isr.to_string())].into(),
            });
        }

        let response = self
            .runner
            .controller
            .create_topics(&new_topics, CALL_TIMEOUT)
            .await;
        let outcomes = response.map_err(|error| failed(error_chain(&error)))?.body;
        if let Some(refused) = outcomes.iter().find(|outcome| outcome.error.is_some()) {
            return Err(failed(format!("{refused:?}")));
        }

        let wanted: Vec<String> = new_topics
            .iter()
            .map(|topic| topic.name.to_string())
            .collect();
        let deadline = clock::now() + CREATE_TIMEOUT;
        while !self.all_brokers_list(&wanted).await {
            if clock::now() >= deadline {
                return Err(failed("not in sync everywhere in time".to_owned()));
            }
            time::sleep(POLL_INTERVAL).await;
        }

        let reading = self.read_metadata_log().await?;
        self.recorder.set_baseline(&reading);
        Ok(())
    }

    async fn all_brokers_list(&self, names: &[String]) -> bool {
        let cluster = &self.runner.cluster;
        let requests = cluster
            .bootstrap(Listener::Clients)
            .into_iter()
            .map(|address| async move {
                let connection = admin::connect(address).await.ok()?;
                let response = connection
                    .metadata(TopicFilter::Named(names), CALL_TIMEOUT)
                    .await
                    .ok()?;
                let in_sync = response.body.topics.iter().all(|topic| {
                    topic.error.is_none()
                        && !topic.partitions.is_empty()
                        && topic.partitions.iter().all(admin::is_fully_in_sync)
                });
                in_sync.then_some(())
            });

        futures::future::join_all(requests)
            .await
            .iter()
            .all(Option::is_some)
    }

    async fn write(&mut self, value: &Bytes, acks: Acks) -> Result<(), LabError> {
        self.runner
            .metadata_log
            .catch_up(&self.runner.controller)
            .await?;
        let mut led: BTreeMap<BrokerId, Vec<String>> = BTreeMap::new();
        for name in self.names.values() {
            if let Some(leader) = self
                .runner
                .metadata_log
                .partition(name)
                .and_then(|partition| partition.state.leader)
            {
                led.entry(leader).or_default().push(name.clone());
            }
        }

        for (leader, names) in led {
            self.write_to(leader, names, value, acks).await?;
        }

        Ok(())
    }

    /// Appends one record to each partition that this broker leads. Retries for a while, because a
    /// broker can refuse records for a moment after it became leader.
    async fn write_to(
        &self,
        leader: BrokerId,
        mut names: Vec<String>,
        value: &Bytes,
        acks: Acks,
    ) -> Result<(), LabError> {
        let failed = |response: String| LabError::Kafka {
            action: format!("write to {leader}"),
            response,
        };
        let address = self
            .runner
            .cluster
            .broker_address(leader, Listener::Clients);
        let address = address.ok_or_else(|| failed("no address".to_owned()))?;
        let connection = admin::connect(address)
            .await
            .map_err(|error| failed(error_chain(&error)))?;
        let deadline = clock::now() + WRITE_TIMEOUT;

        loop {
            let record = |name: String| (TopicPartition::new(name, 0), value.clone());
            let records: Vec<(TopicPartition, Bytes)> = names.into_iter().map(record).collect();
            let response = connection.produce(&records, acks, CALL_TIMEOUT).await;
            let appended = response.map_err(|error| failed(error_chain(&error)))?.body;
            let refused: Vec<_> = appended
                .into_iter()
                .filter(|result| result.offset.is_err())
                .collect();
            if refused.is_empty() {
                return Ok(());
            }
            if clock::now() >= deadline {
                return Err(failed(format!("{refused:?}")));
            }

            names = refused
                .into_iter()
                .map(|result| result.partition.topic)
                .collect();
            time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn prepare(&mut self, cells: &[Action], request: &ScriptRequest) -> Result<(), LabError> {
        let cells: Vec<Option<Action>> = if cells.is_empty() {
            vec![None]
        } else {
            cells.iter().copied().map(Some).collect()
        };
        for cell in cells {
            let response = self.send(cell, request).await;
            if response != "ok" {
                return Err(LabError::Kafka {
                    action: format!("prepare {:?}: {request:?}", self.batch.state),
                    response,
                });
            }
        }

        Ok(())
    }

    async fn act(&mut self, cells: &[Action], request: &ScriptRequest) {
        let response = self.send(cells.first().copied(), request).await;
        for cell in cells {
            self.recorder.add_response(*cell, response.clone());
        }
    }

    async fn send(&self, cell: Option<Action>, request: &ScriptRequest) -> String {
        let name = cell
            .and_then(|cell| self.names.get(&cell))
            .cloned()
            .unwrap_or_default();
        let BatchRunner {
            metadata_log,
            controller,
            ..
        } = &*self.runner;
        requests::send_and_name_result(controller, metadata_log, name, request).await
    }

    async fn await_condition(
        &mut self,
        until: &Condition,
        within: Duration,
    ) -> Result<DurationClass, LabError> {
        let began = clock::now();
        if *until == Condition::TimeElapsed {
            time::sleep(within).await;
            return Ok(DurationClass::from_span(within));
        }

        if *until == Condition::OtherControllerActive {
            // The log was read from a controller that is now dead or silent, so ask another one.
            self.runner
                .connect_to_active(Some(FAULTY_CONTROLLER), within)
                .await?;
            return Ok(DurationClass::from_span(began.elapsed()));
        }

        loop {
            self.runner
                .metadata_log
                .catch_up(&self.runner.controller)
                .await?;
            let took = began.elapsed();
            if self.is_met(until) {
                return Ok(DurationClass::from_span(took));
            }
            if within <= took {
                return Ok(DurationClass::Never);
            }
            time::sleep(POLL_INTERVAL).await;
        }
    }

    fn is_met(&self, until: &Condition) -> bool {
        let metadata_log = &self.runner.metadata_log;
        let state = |broker: &BrokerId| {
            metadata_log
                .brokers()
                .get(broker)
                .map(|registered| registered.state)
        };
        let mut partitions = self
            .names
            .values()
            .filter_map(|name| metadata_log.partition(name));

        match until {
            Condition::Fenced(broker) => matches!(
                state(broker),
                Some(BrokerState::Fenced | BrokerState::Unregistered)
            ),
            Condition::Active(broker) => state(broker) == Some(BrokerState::Active),
            Condition::Reregistered(broker) => {
                metadata_log.broker_epoch(*broker) != self.first_epochs.get(broker).copied()
            }
            Condition::Isr(wanted) => {
                partitions.all(|partition| partition.state.isr.iter().eq(wanted))
            }
            Condition::Leaderless => partitions.all(|partition| partition.state.leader.is_none()),
            Condition::Balanced => partitions.all(|partition| {
                partition.state.leader == partition.state.replicas.first().copied()
            }),
            Condition::AllHealthy => {
                let all = self.runner.cluster.brokers();
                all.iter().all(|id| state(id) == Some(BrokerState::Active))
                    && partitions.all(TrackedPartition::is_fully_in_sync)
            }
            // `await_condition` handles this condition, because the controller that provides the
            // log may be dead.
            Condition::OtherControllerActive => false,
            Condition::TimeElapsed => true,
        }
    }

    async fn record_stage(
        &mut self,
        stage: ReadingStage,
        asked: &[BrokerId],
    ) -> Result<(), LabError> {
        time::sleep(self.runner.replayed_after).await;
        let mut reading = self.read_metadata_log().await?;
        if stage != ReadingStage::Before {
            self.read_reassignments(&mut reading).await;
            let BatchRunner {
                cluster,
                controller,
                ..
            } = &*self.runner;
            probe::probe_cluster(cluster, controller, &self.names, asked, &mut reading).await;
        }

        self.recorder.add_reading(stage, &reading);
        Ok(())
    }

    async fn read_metadata_log(&mut self) -> Result<Reading, LabError> {
        let BatchRunner {
            metadata_log,
            controller,
            ..
        } = &mut *self.runner;
        metadata_log.catch_up(controller).await?;
        let mut reading = Reading {
            registrations: metadata_log.take_registration_changes(),
            ..Reading::default()
        };

        for (cell, name) in &self.names {
            let path = metadata_log.take_partition_changes(name);
            reading.cells.insert(
                *cell,
                CellReading {
                    states: path,
                    ..CellReading::default()
                },
            );
        }

        Ok(reading)
    }

    async fn read_reassignments(&self, reading: &mut Reading) {
        let Ok(response) = self.runner.controller.reassignments(CALL_TIMEOUT).await else {
            return;
        };

        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
        for reassignment in response.body {
            let cell = self
                .names
                .iter()
                .find(|(_, name)| **name == reassignment.partition.topic)
                .map(|(cell, _)| *cell);
            if let Some(cell) = cell.and_then(|cell| reading.cells.get_mut(&cell)) {
                cell.reassignment = Some(ReassignmentProgress {
                    adding: ids(&reassignment.adding),
                    removing: ids(&reassignment.removing),
                });
            }
        }
    }
}
