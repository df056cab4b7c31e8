//! Small clusters that carry out plans.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::super::{NextStep, PlannedWork, advise, measure, next_step, plan_change};
use tanist_failover::fixture::{log_dir, log_dirs_reading, parse, partition, topic as topic_id};
use tanist_failover::policy::Policy;
use tanist_model::answer::advice::AdviceView;
use tanist_model::basics::ids::{
    BrokerId, ChangeId, IncidentId, LeaderEpoch, PartitionId, TopicId,
};
use tanist_model::basics::input::TopicName;
use tanist_model::basics::time::Timestamp;
use tanist_model::change::effect::Measurement;
use tanist_model::change::plan::{
    ChangePlan, ChangeStep, ReplicaChange, SettingOwner, TopicToCreate,
};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::observation::{MetadataReading, ReadScope};
use tanist_model::kafka::metadata::{ClusterMetadata, Partition, Topic};
use tanist_observe::readings::Readings;

pub(super) struct Cluster {
    pub(super) readings: Readings,
    pub(super) work: PlannedWork,
    pub(super) policy: Policy,
    past: BTreeMap<ChangeId, Arc<ChangePlan>>,
}

/// Returns the next step of a plan while Kafka lists no reassignment.
pub(super) fn next_of(
    plan: &ChangePlan,
    steps_done: usize,
    metadata: &ClusterMetadata,
) -> NextStep {
    let so_far = crate::Progress {
        steps_done,
        ..Default::default()
    };
    next_step(plan, &so_far, metadata, &[].into())
}

pub(super) fn topic(name: &str) -> TopicName {
    name.parse().unwrap()
}

impl Cluster {
    /// Reads a fixture with these additional lines:
    ///
    /// ```text
    /// size 1000                     # bytes of each replica
    /// disk 1000 500                 # total and free bytes of each broker
    /// setting retention.ms 1000     # a default of the brokers
    /// own retention.ms 1000         # of topic t1
    /// ```
    pub(super) fn parse(text: &str) -> Self {
        let is_own = |line: &&str| {
            ["size", "disk", "setting", "own"]
                .iter()
                .any(|word| line.starts_with(word))
        };
        let (own, fixture): (Vec<&str>, Vec<&str>) = text.lines().partition(is_own);
        let (snapshot, policy) = parse(&fixture.join("\n"));
        let readings = Readings::default();
        let maintenance = snapshot.constraints.maintenance.clone();
        let work = PlannedWork {
            maintenance,
            snapshot: Some(Arc::new(snapshot.clone())),
            ..PlannedWork::default()
        };

        let mut cluster = Self {
            readings,
            work,
            policy,
            past: BTreeMap::new(),
        };
        cluster.set_metadata((*snapshot.metadata).clone());
        let words: Vec<Vec<&str>> = own
            .iter()
            .map(|line| line.split_whitespace().collect())
            .collect();

        let numbers = |word: &str| -> Option<Vec<u64>> {
            let line = words.iter().find(|line| line[0] == word)?;
            Some(
                line[1..]
                    .iter()
                    .map(|number| number.parse().unwrap())
                    .collect(),
            )
        };

        if let Some(size) = numbers("size") {
            let disk = numbers("disk").map(|disk| (disk[0], disk[1]));
            cluster.set_sizes(size[0], disk);
        }

        let settings = |word: &str| -> BTreeMap<String, String> {
            let lines = words.iter().filter(|line| line[0] == word);
            lines
                .map(|line| (line[1].to_owned(), line[2].to_owned()))
                .collect()
        };
        let topics: Vec<TopicId> = cluster.metadata().topics.keys().copied().collect();
        let defaults = settings("setting");
        let own = settings("own");

        let own_of = |topic: TopicId| {
            if topic == topic_id(1) {
                own.clone()
            } else {
                [].into()
            }
        };
        let effective_of = |topic| defaults.clone().into_iter().chain(own_of(topic)).collect();
        cluster.readings.topic_settings = Arc::new(
            topics
                .iter()
                .map(|topic| (*topic, effective_of(*topic)))
                .collect(),
        );

        cluster.readings.own_topic_settings = Arc::new(
            topics
                .iter()
                .map(|topic| (*topic, own_of(*topic)))
                .collect(),
        );
        cluster
    }

    /// Reads the log directories. Each replica has `size` bytes.
    pub(super) fn set_sizes(&mut self, size: u64, disk: Option<(u64, u64)>) {
        for broker in self.metadata().brokers.keys().copied().collect::<Vec<_>>() {
            let hosted = self
                .metadata()
                .partitions
                .iter()
                .filter(|(_, partition)| partition.replicas.contains(&broker));
            let replica_bytes = hosted.map(|(id, _)| (*id, size)).collect();
            let dirs = vec![log_dir("/data", disk)];
            self.readings.note_log_dirs(&log_dirs_reading(
                broker.0,
                Timestamp(1),
                dirs,
                replica_bytes,
            ));
        }
    }

    pub(super) fn metadata(&self) -> &ClusterMetadata {
        self.readings.metadata().unwrap()
    }

    pub(super) fn set_metadata(&mut self, metadata: ClusterMetadata) {
        self.readings.metadata = None;
        let metadata = Arc::new(metadata);
        let sources = BTreeSet::new();
        let sent_at = Timestamp(1);
        let mut fresh = Readings::default();
        fresh.note_metadata(&MetadataReading {
            metadata,
            sources,
            sent_at,
            scope: ReadScope::Cluster,
        });
        self.readings.metadata = fresh.metadata;
    }

    pub(super) fn plan(&self, request: &ChangeRequest) -> Result<ChangePlan, ChangeRefusal> {
        plan_change(
            request,
            &self.readings,
            &self.past,
            &self.work,
            &self.policy,
        )
    }

    pub(super) fn measure(&self, plan: &ChangePlan) -> Measurement {
        measure(plan, &self.readings, &self.past).unwrap()
    }

    /// Returns advice for topics that should have three replicas.
    pub(super) fn advise(&self) -> AdviceView {
        advise(&self.readings, &self.past, &self.work, &self.policy, 3).unwrap()
    }

    pub(super) fn replicas(&self) -> Vec<Vec<BrokerId>> {
        self.metadata()
            .partitions
            .values()
            .map(|partition| partition.replicas.clone())
            .collect()
    }

    pub(super) fn set_replicas(&mut self, number: i32, brokers: &[i32]) {
        let mut metadata = self.metadata().clone();
        let found = metadata.partitions.get_mut(&partition(number)).unwrap();
        found.replicas = brokers.iter().copied().map(BrokerId).collect();
        found.isr = found.replicas.iter().copied().collect();
        found.reassigning = false;
        self.set_metadata(metadata);
    }

    /// Sets a setting of topic t1, as if the readings were new.
    pub(super) fn set_own(&mut self, name: &str, value: &str) {
        let name = name.to_owned();
        let value = value.to_owned();
        for settings in [
            &mut self.readings.own_topic_settings,
            &mut self.readings.topic_settings,
        ] {
            let own = Arc::make_mut(settings).entry(topic_id(1)).or_default();
            own.insert(name.clone(), value.clone());
        }
    }

    /// Carries out all steps, and checks that `next_step` names them in order.
    pub(super) fn carry_out(&mut self, plan: ChangePlan) -> ChangeId {
        let mut steps_done = 0;
        loop {
            match next_of(&plan, steps_done, self.metadata()) {
                NextStep::Send { index, step } => {
                    assert!(steps_done <= index, "step {index} was already done");
                    self.begin(&step);
                    steps_done = index + 1;
                    if adds_replicas(&step) {
                        let next = next_of(&plan, steps_done, self.metadata());
                        assert!(matches!(next, NextStep::Reassigning { .. }), "{next:?}");
                    }
                    self.finish(&step);
                }
                NextStep::Reassigning { .. } => panic!("nothing is being reassigned"),
                NextStep::Done => break,
            }
        }

        let id = ChangeId(IncidentId(self.past.len() as u64 + 1));
        self.past.insert(id, Arc::new(plan));
        id
    }

    /// Shows the state right after Kafka has accepted the step.
    pub(super) fn begin(&mut self, step: &ChangeStep) {
        let mut metadata = self.metadata().clone();
        if let ChangeStep::Reassign { partitions } = step {
            for change in partitions.iter().filter(|change| change.adds_replicas()) {
                let found = metadata.partitions.get_mut(&change.partition).unwrap();
                found.replicas = change.to.iter().copied().chain(change.removed()).collect();
                found.reassigning = true;
            }
        }
        self.set_metadata(metadata);
    }

    /// Shows the state when all new replicas are in sync.
    pub(super) fn finish(&mut self, step: &ChangeStep) {
        let mut metadata = self.metadata().clone();
        match step {
            ChangeStep::Reassign { partitions } => {
                for change in partitions {
                    let found = metadata.partitions.get_mut(&change.partition).unwrap();
                    found.isr.retain(|broker| change.to.contains(broker));
                    found.isr.extend(change.added());
                    found.leader = found
                        .leader
                        .filter(|leader| change.to.contains(leader))
                        .or(change.to.first().copied());
                    found.replicas = change.to.clone();
                    found.reassigning = false;
                }
            }
            ChangeStep::MoveLeaders { partitions } => {
                for change in partitions {
                    let found = metadata.partitions.get_mut(&change.partition).unwrap();
                    found.replicas = change.to.clone();
                    found.leader = change.to.first().copied();
                }
            }
            ChangeStep::AddPartitions {
                topic,
                existing,
                replicas,
            } => {
                let ids = (i32::try_from(*existing).unwrap()..).map(|number| PartitionId {
                    topic: *topic,
                    number,
                });
                metadata
                    .partitions
                    .extend(ids.zip(replicas.iter().map(|replicas| new_partition(replicas))));
            }
            ChangeStep::CreateTopic(TopicToCreate { name, replicas, .. }) => {
                let topic = TopicId([77; 16]);
                let found = Topic {
                    name: name.text().to_owned(),
                    internal: false,
                    min_isr: Some(1),
                };
                metadata.topics.insert(topic, found);
                let ids = (0..).map(|number| PartitionId { topic, number });
                metadata
                    .partitions
                    .extend(ids.zip(replicas.iter().map(|replicas| new_partition(replicas))));
            }
            ChangeStep::CancelReassignments { .. }
            | ChangeStep::ChangeSettings { .. }
            | ChangeStep::Recover { .. }
            | ChangeStep::ChangeTanist { .. } => {}
        }

        self.set_metadata(metadata);
    }
}

fn adds_replicas(step: &ChangeStep) -> bool {
    let ChangeStep::Reassign { partitions } = step else {
        return false;
    };
    partitions.iter().any(|change| change.adds_replicas())
}

fn new_partition(replicas: &[BrokerId]) -> Partition {
    Partition {
        leader: replicas.first().copied(),
        leader_epoch: LeaderEpoch(0),
        replicas: replicas.to_vec(),
        isr: replicas.iter().copied().collect(),
        elr: [].into(),
        reassigning: false,
    }
}

/// Writes one line for each step, cost and warning.
pub(super) fn show(plan: Result<ChangePlan, ChangeRefusal>) -> String {
    let plan = match plan {
        Ok(plan) => plan,
        Err(refusal) => return format!("refused: {refusal:?}\n"),
    };
    let mut text = format!("{}\n", plan.risk);
    for step in plan
        .steps
        .iter()
        .chain(&plan.finally)
        .filter(|step| step.is_not_empty())
    {
        text.push_str(&format!("  {}\n", show_step(step)));
    }

    let preview = &plan.preview;
    let known = [
        preview.bytes.map(|bytes| format!("{bytes} bytes")),
        preview.seconds.map(|seconds| format!("{seconds} s")),
        preview.fullest_disk.as_ref().map(|disk| {
            format!(
                "disk of {} from {} to {} %",
                disk.broker, disk.percent_before, disk.percent_after
            )
        }),
        preview
            .busiest_broker
            .map(|(broker, bytes)| format!("{broker} moves {bytes}")),
        preview
            .leaders_percent
            .map(|(before, after)| format!("leaders from {before} to {after} %")),
        preview
            .racks
            .map(|(before, after)| format!("racks from {before} to {after}")),
    ];

    let known: Vec<String> = known.into_iter().flatten().collect();
    if !known.is_empty() {
        text.push_str(&format!("  {}\n", known.join(", ")));
    }
    for warning in &plan.warnings {
        text.push_str(&format!("  warning: {warning:?}\n"));
    }

    text
}

fn show_step(step: &ChangeStep) -> String {
    let list = |brokers: &[BrokerId]| {
        brokers
            .iter()
            .map(|broker| broker.0.to_string())
            .collect::<Vec<_>>()
            .join(",")
    };
    let changes = |partitions: &[ReplicaChange]| {
        let one = |change: &ReplicaChange| {
            format!(
                "p{} {}->{}",
                change.partition.number,
                list(&change.from),
                list(&change.to)
            )
        };
        partitions.iter().map(one).collect::<Vec<_>>().join(" ")
    };

    let lists = |replicas: &[Vec<BrokerId>]| {
        replicas
            .iter()
            .map(|brokers| list(brokers))
            .collect::<Vec<_>>()
            .join(" ")
    };
    match step {
        ChangeStep::Reassign { partitions } => format!("reassign {}", changes(partitions)),
        ChangeStep::MoveLeaders { partitions } => format!("move leaders {}", changes(partitions)),
        ChangeStep::CancelReassignments { partitions } => format!("cancel {partitions:?}"),
        ChangeStep::ChangeSettings { settings } => {
            let value = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".to_owned());
            let mut owners: Vec<(String, Vec<String>)> = Vec::new();
            for change in settings {
                let owner = match change.owner {
                    SettingOwner::Topic(topic) => format!("t{}", topic.0[0]),
                    SettingOwner::Broker(broker) => broker.to_string(),
                    SettingOwner::AllBrokers => "all".to_owned(),
                };
                let what = format!(
                    "{} {}->{}",
                    change.name,
                    value(&change.from),
                    value(&change.to)
                );

                match owners.iter_mut().find(|(same, _)| *same == what) {
                    Some((_, owners)) => owners.push(owner),
                    None => owners.push((what, vec![owner])),
                }
            }

            let lines: Vec<String> = owners
                .iter()
                .map(|(what, owners)| format!("{} {what}", owners.join(",")))
                .collect();
            format!("set {}", lines.join("\n      "))
        }
        ChangeStep::AddPartitions {
            existing, replicas, ..
        } => format!("add to {existing}: {}", lists(replicas)),
        ChangeStep::CreateTopic(TopicToCreate {
            name,
            replicas,
            settings,
        }) => {
            format!("create {}: {} {settings:?}", name.text(), lists(replicas))
        }
        ChangeStep::ChangeTanist { name, .. } => format!("change {name}"),
        ChangeStep::Recover { partitions } => format!("recover {}", partitions.len()),
    }
}
