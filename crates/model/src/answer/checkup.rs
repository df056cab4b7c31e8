//! What `tanist doctor` finds out: the requests that Kafka allows, and how long clients wait after
//! each failure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::ValueEnum as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::risk::NoOffsetsTopic;
use crate::basics::ids::BrokerId;
use crate::basics::time::{Millis, OptionalMillis};
use crate::failover::fast_failover::{FastFailover, KafkaRelease, NoFastFailover};
use crate::failover::outlook::{BrokerFailure, CrashOutage, Outage, Outlook};
use crate::kafka::timeouts::{BrokerTimeout, CLIENT_TIMEOUT};
use crate::settings::mode::Mode;

/// What Tanist can do on this cluster with these settings. All of it comes from answers, never from
/// a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Checkup {
    pub cluster: String,
    /// The address of the broker that answered.
    pub broker: String,
    /// The release of that broker.
    pub release: KafkaRelease,
    pub brokers: usize,
    /// Topics that the user may see.
    pub topics: usize,
    /// The partitions of the broker that has the most replicas. The more there are, the longer
    /// clients wait.
    pub partitions_per_broker: u64,
    /// Whether no other broker could lead after a failure: there is none, or each partition has a
    /// single replica.
    pub lacks_other_replicas: bool,
    pub no_offsets_topic: Option<NoOffsetsTopic>,
    /// The brokers that Kafka lists as running, but that do not answer at their advertised address,
    /// with that address. Only `tanist doctor` tries this, because a node sees it all the time.
    pub unreachable: BTreeMap<BrokerId, String>,
    /// The timeouts that Tanist recommends for lost hosts, with the brokers' values.
    #[serde(default)]
    pub broker_timeouts: Vec<BrokerTimeout>,
    /// Kafka's `broker.session.timeout.ms`, or its default if this user may not read it.
    #[serde(with = "Millis", rename = "session_timeout_ms")]
    pub session_timeout: Duration,
    pub access: BTreeMap<Ability, Access>,
    /// Operations on the cluster that the user may perform although Tanist never does.
    pub unneeded_rights: Vec<String>,
    /// The same for topics.
    pub unneeded_topic_rights: Vec<String>,
    /// The settings that decide what Tanist does after a failure.
    pub settings: CheckupSettings,
}

/// The settings of Tanist on which the results of `tanist doctor` depend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckupSettings {
    pub mode: Mode,
    pub mode_source: ModeSource,
    pub fast_failover: FastFailover,
    /// `detect.timeout`
    #[serde(with = "Millis", rename = "timeout_ms")]
    pub timeout: Duration,
    /// `llm.failover_waits`
    #[serde(with = "Millis", rename = "failover_waits_ms", default)]
    pub failover_waits: Duration,
    /// `isolate.after`, if `isolate.command` is set.
    #[serde(with = "OptionalMillis", rename = "isolate_after_ms", default)]
    pub isolate_after: Option<Duration>,
}

/// Where the mode comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ModeSource {
    /// There is neither a settings file nor a running node.
    Default,
    SettingsFile,
    /// A node runs here. People can change its mode without editing the file.
    RunningNode,
}

/// Something that Tanist does if Kafka allows it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Ability {
    ReadMetadata,
    ReadTopicSettings,
    ReadLogEnds,
    ReadQuorum,
    ReadReassignments,
    ReadLogDirs,
    MoveLeadership,
    /// Take a failed broker out of the ISR, so that writes with acks=all need not wait for it.
    RemoveFromIsr,
    AddPartitions,
    ChangeTopicSettings,
    CreateTopics,
    ThrottleCopies,
    /// Read the leader epochs and open transactions of a partition that has no leader.
    CompareCopies,
}

/// Whether Kafka would carry out a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Access {
    Allowed,
    /// The user lacks the right that [`Ability::right`] names.
    MissingRight,
    /// The cluster does not offer the request. This is common for managed services.
    NotOffered,
    /// The cluster offers the request but refuses it, for this reason.
    Refused(String),
    /// There was no answer, for this reason.
    Unanswered(String),
}

/// How long the nodes need to agree on these gray failures (`docs/reference/failover-rules.md`).
const DISK_STALL_NOTICED_AFTER: Duration = Duration::from_secs(3);
const CUT_OFF_FOLLOWERS_NOTICED_AFTER: Duration = Duration::from_secs(6);

/// How long clients need to find the new leaders after their connections were closed.
const RECONNECT_TIME: Duration = Duration::from_secs(1);

/// By default, a leader removes a follower that does not copy after 30 to 45 s.
const ISR_SHRINKS_AFTER: Duration = Duration::from_secs(40);

/// What the time that clients wait depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutageFactors {
    /// Of the failed broker, as leader or follower.
    pub partitions: u64,
    /// Kafka's `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    pub moves_leadership: bool,
    pub has_fast_failover: bool,
    /// Whether all partitions work again when their leaders have removed the followers that do not
    /// copy.
    pub smaller_isr_helps: bool,
    /// `detect.timeout`
    pub timeout: Duration,
    /// `llm.failover_waits`. The estimates assume that the model needs all of it.
    pub failover_waits: Duration,
    /// `isolate.after`, if `isolate.command` is set.
    pub isolate_after: Option<Duration>,
}

/// What `tanist doctor` has found out, and what follows from it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckupView {
    #[serde(flatten)]
    pub checkup: Checkup,
    /// How long clients wait after each failure.
    pub outlooks: Vec<Outlook>,
    pub improvements: BTreeSet<Improvement>,
}

impl From<Checkup> for CheckupView {
    fn from(checkup: Checkup) -> Self {
        Self {
            outlooks: checkup.outlooks(),
            improvements: checkup.improvements(),
            checkup,
        }
    }
}

/// Something that the operator can do to shorten outages.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Improvement {
    Grant(Ability),
    SetModeAuto,
}

impl Ability {
    /// Every ability: first those that read, then those that change Kafka.
    pub const ALL: [Self; 13] = [
        Self::ReadMetadata,
        Self::ReadTopicSettings,
        Self::ReadLogEnds,
        Self::ReadQuorum,
        Self::ReadReassignments,
        Self::ReadLogDirs,
        Self::MoveLeadership,
        Self::RemoveFromIsr,
        Self::AddPartitions,
        Self::ChangeTopicSettings,
        Self::CreateTopics,
        Self::ThrottleCopies,
        Self::CompareCopies,
    ];

    /// Returns the operation and the resource of the ACL that it needs.
    pub fn right(self) -> (&'static str, &'static str) {
        match self {
            Self::ReadMetadata | Self::ReadLogEnds => ("Describe", "all topics"),
            Self::ReadTopicSettings => ("DescribeConfigs", "all topics"),
            Self::ReadQuorum | Self::ReadReassignments | Self::ReadLogDirs => {
                ("Describe", "the cluster")
            }
            Self::MoveLeadership | Self::RemoveFromIsr => ("Alter", "the cluster"),
            Self::AddPartitions => ("Alter", "all topics"),
            Self::ChangeTopicSettings => ("AlterConfigs", "all topics"),
            Self::CreateTopics => ("Create", "the cluster"),
            Self::ThrottleCopies => ("AlterConfigs", "the cluster"),
            Self::CompareCopies => ("Read", "all topics"),
        }
    }

    /// Returns whether only `tanist change`, `tanist recover` or the repair of replicas needs it.
    fn is_only_for_changes(self) -> bool {
        matches!(
            self,
            Self::AddPartitions
                | Self::ChangeTopicSettings
                | Self::CreateTopics
                | Self::ThrottleCopies
                | Self::CompareCopies
        )
    }

    /// Returns whether failovers work without it.
    fn is_optional(self) -> bool {
        self.is_only_for_changes() || self == Self::ReadTopicSettings
    }
}

impl Checkup {
    /// Returns whether the user lacks a right that failovers need.
    pub fn lacks_rights(&self) -> bool {
        self.missing_rights().any(|ability| !ability.is_optional())
    }

    fn missing_rights(&self) -> impl Iterator<Item = Ability> {
        let missing = self
            .access
            .iter()
            .filter(|(_, access)| **access == Access::MissingRight);
        missing.map(|(ability, _)| *ability)
    }

    /// Returns whether Kafka is known to allow this. An unchecked ability counts as not allowed.
    pub fn may(&self, ability: Ability) -> bool {
        self.access.get(&ability) == Some(&Access::Allowed)
    }

    /// Returns why Tanist itself would use no fast failover on this cluster.
    pub fn no_fast_failover(&self) -> Option<NoFastFailover> {
        match self.settings.fast_failover {
            FastFailover::Never => Some(NoFastFailover::SwitchedOff),
            FastFailover::Tested if !self.release.is_tested() => {
                Some(NoFastFailover::UntestedRelease)
            }
            FastFailover::Tested | FastFailover::Always => {
                let lacks_right =
                    self.access.get(&Ability::ReadTopicSettings) == Some(&Access::MissingRight);
                lacks_right.then_some(NoFastFailover::MinIsrUnknown)
            }
        }
    }

    /// Returns how long clients wait after each failure, without Tanist and in its mode `auto`.
    pub fn outlooks(&self) -> Vec<Outlook> {
        let factors = OutageFactors {
            partitions: self.partitions_per_broker,
            session_timeout: self.session_timeout,
            moves_leadership: self.may(Ability::MoveLeadership),
            has_fast_failover: self.may(Ability::RemoveFromIsr)
                && self.no_fast_failover().is_none(),
            smaller_isr_helps: false,
            timeout: self.settings.timeout,
            failover_waits: self.settings.failover_waits,
            isolate_after: self.settings.isolate_after,
        };

        let outlook = |failure: &BrokerFailure| {
            let failure = *failure;
            let wait = Outage::UntilRepaired;
            if self.lacks_other_replicas {
                return Outlook {
                    failure,
                    acks_all: wait,
                    others: wait,
                    connected: wait,
                    without_tanist: wait,
                };
            }
            factors.outlook(failure)
        };

        // Without followers, none can be cut off.
        let can_happen = |failure: &&BrokerFailure| {
            !self.lacks_other_replicas || **failure != BrokerFailure::FollowersCutOff
        };
        BrokerFailure::value_variants()
            .iter()
            .filter(can_happen)
            .map(outlook)
            .collect()
    }

    /// Returns what would shorten outages. Leaves out what this cluster does not offer.
    pub fn improvements(&self) -> BTreeSet<Improvement> {
        let missing = self
            .missing_rights()
            .filter(|ability| !ability.is_only_for_changes());
        let mut found: BTreeSet<Improvement> = missing.map(Improvement::Grant).collect();
        let can_move = self.access.get(&Ability::MoveLeadership) != Some(&Access::NotOffered);
        if can_move && !self.lacks_other_replicas && self.settings.mode != Mode::Auto {
            found.insert(Improvement::SetModeAuto);
        }
        found
    }
}

impl OutageFactors {
    /// Estimates how long clients wait after a failure.
    pub fn outlook(&self, failure: BrokerFailure) -> Outlook {
        let without_tanist =
            match failure.outage_without_tanist(self.partitions, self.session_timeout) {
                Outage::UntilRepaired if self.smaller_isr_helps => Outage::About(ISR_SHRINKS_AFTER),
                outage => outage,
            };
        let [acks_all, others] = if self.moves_leadership {
            self.with_tanist(failure).map(Outage::About)
        } else {
            [without_tanist; 2]
        };

        // New leaders do not free a producer that waits for an answer of a broker that hangs.
        let freed_after = self.isolate_after.map_or(CLIENT_TIMEOUT, |after| {
            CLIENT_TIMEOUT.min(after + RECONNECT_TIME)
        });
        let connected = match (failure, acks_all) {
            (BrokerFailure::Hang | BrokerFailure::DiskStalled, Outage::About(time)) => {
                Outage::About(time.max(freed_after))
            }
            (BrokerFailure::Crash, Outage::About(time)) => Outage::About(time.max(RECONNECT_TIME)),
            (BrokerFailure::ClientsCutOff, Outage::About(time)) => {
                Outage::About(time.max(CLIENT_TIMEOUT))
            }
            _ => acks_all,
        };

        Outlook {
            failure,
            acks_all,
            others,
            connected,
            without_tanist,
        }
    }

    /// Returns the time for writes with acks=all, and that for other requests.
    fn with_tanist(&self, failure: BrokerFailure) -> [Duration; 2] {
        let times = CrashOutage::of(self.partitions);
        let kafka_alone = times.kafka_alone(self.session_timeout);
        let [fast, others] = [times.acks_all_ms, times.others_ms]
            .map(|ms| self.failover_waits + Duration::from_millis(ms));

        // A failed broker blocks writes with acks=all until it has left the ISR.
        let acks_all = if self.has_fast_failover {
            fast
        } else {
            kafka_alone
        };

        // Kafka does not wait for Tanist.
        let after = |detection: Duration, time: Duration| (detection + time).min(kafka_alone);
        match failure {
            BrokerFailure::Crash => [acks_all, others].map(|time| after(Duration::ZERO, time)),
            BrokerFailure::Hang => [acks_all, others].map(|time| after(self.timeout, time)),
            // Its packets are lost, so Tanist waits for the timeout. The broker returns to the ISR
            // at once.
            BrokerFailure::ClientsCutOff => [self.timeout + others; 2],
            BrokerFailure::DiskStalled => {
                // Without a fast failover, the new leaders remove the broker from the ISRs after
                // `replica.lag.time.max.ms`.
                let blocked_for = if self.has_fast_failover {
                    fast
                } else {
                    self.failover_waits + ISR_SHRINKS_AFTER
                };
                [
                    DISK_STALL_NOTICED_AFTER + blocked_for,
                    DISK_STALL_NOTICED_AFTER + others,
                ]
            }
            BrokerFailure::FollowersCutOff => {
                [CUT_OFF_FOLLOWERS_NOTICED_AFTER + others, Duration::ZERO]
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;

    fn checkup(mode: Mode, refused: &[(Ability, Access)]) -> Checkup {
        let mut access: BTreeMap<_, _> = Ability::ALL
            .into_iter()
            .map(|ability| (ability, Access::Allowed))
            .collect();
        access.extend(refused.iter().cloned());
        Checkup {
            cluster: "c".to_owned(),
            broker: "kafka-1:9092".to_owned(),
            release: KafkaRelease::V4_4,
            brokers: 3,
            topics: 5,
            partitions_per_broker: 500,
            lacks_other_replicas: false,
            no_offsets_topic: None,
            unreachable: BTreeMap::new(),
            broker_timeouts: Vec::new(),
            session_timeout: DEFAULT_SESSION_TIMEOUT,
            access,
            unneeded_rights: Vec::new(),
            unneeded_topic_rights: Vec::new(),
            settings: CheckupSettings {
                isolate_after: None,
                mode,
                mode_source: ModeSource::SettingsFile,
                fast_failover: FastFailover::Tested,
                timeout: Duration::from_secs(3),
                failover_waits: Duration::ZERO,
            },
        }
    }

    fn crash(checkup: &Checkup) -> [Outage; 3] {
        let outlook = checkup
            .outlooks()
            .into_iter()
            .find(|outlook| outlook.failure == BrokerFailure::Crash)
            .unwrap();
        [outlook.acks_all, outlook.others, outlook.without_tanist]
    }

    #[test]
    fn waits_are_short_only_if_tanist_may_act() {
        let outages = |ms: [u64; 3]| ms.map(|ms| Outage::About(Duration::from_millis(ms)));
        assert_eq!(
            crash(&checkup(Mode::Auto, &[])),
            outages([600, 400, 10_000])
        );
        let alone = outages([10_000; 3]);
        assert_eq!(
            crash(&checkup(
                Mode::Auto,
                &[(Ability::MoveLeadership, Access::MissingRight)]
            )),
            alone
        );

        assert_eq!(
            crash(&checkup(Mode::Observe, &[])),
            outages([600, 400, 10_000]),
            "the forecast is for mode auto"
        );
        let refused = [(
            Ability::RemoveFromIsr,
            Access::Refused("duplicate partition".to_owned()),
        )];

        assert_eq!(
            crash(&checkup(Mode::Auto, &refused)),
            outages([10_000, 400, 10_000])
        );
    }

    #[test]
    fn acks_all_waits_for_kafka_without_a_fast_failover() {
        let acks_all_ms = |fast_failover, release| {
            let usual = checkup(Mode::Auto, &[]);
            let checkup = Checkup {
                release,
                settings: CheckupSettings {
                    fast_failover,
                    ..usual.settings
                },
                ..usual
            };
            crash(&checkup)[0].time().unwrap().as_millis()
        };

        assert_eq!(acks_all_ms(FastFailover::Never, KafkaRelease::V4_4), 10_000);
        assert_eq!(acks_all_ms(FastFailover::Tested, KafkaRelease(99)), 10_000);
        assert_eq!(acks_all_ms(FastFailover::Always, KafkaRelease(99)), 600);
    }

    #[test]
    fn shorter_session_timeout_shortens_outages_without_tanist() {
        let checkup = Checkup {
            session_timeout: Duration::from_secs(3),
            ..checkup(Mode::Auto, &[])
        };
        assert_eq!(
            crash(&checkup).map(Outage::time),
            [600, 400, 4_000].map(|ms| Some(Duration::from_millis(ms)))
        );
    }

    #[test]
    fn failovers_need_three_rights() {
        let lacks =
            |ability| checkup(Mode::Auto, &[(ability, Access::MissingRight)]).lacks_rights();
        let needed: BTreeSet<_> = Ability::ALL
            .into_iter()
            .filter(|ability| lacks(*ability))
            .map(Ability::right)
            .collect();
        let expected = [
            ("Alter", "the cluster"),
            ("Describe", "the cluster"),
            ("Describe", "all topics"),
        ];

        assert_eq!(needed, BTreeSet::from(expected));
    }

    #[test]
    fn waits_grow_with_the_partitions_of_a_broker() {
        let waits = [0, 6, 253, 500, 1_250, 2_000, 90_000].map(|partitions| {
            let times = CrashOutage::of(partitions);
            (times.acks_all_ms, times.kafka_alone_ms)
        });
        let small = (200, 8_900);
        let large = (9_000, 17_000);
        assert_eq!(
            waits,
            [
                small,
                small,
                (400, 9_400),
                (600, 10_000),
                (4_800, 13_500),
                large,
                large
            ]
        );
    }

    #[test]
    fn improvements_name_missing_rights_and_settings() {
        let nothing = checkup(Mode::Auto, &[]).improvements();
        assert!(nothing.is_empty(), "{nothing:?}");
        let optional =
            checkup(Mode::Auto, &[(Ability::CreateTopics, Access::MissingRight)]).improvements();
        assert!(optional.is_empty(), "{optional:?}");
        let found = checkup(
            Mode::Observe,
            &[(Ability::MoveLeadership, Access::MissingRight)],
        )
        .improvements();

        let expected = [
            Improvement::Grant(Ability::MoveLeadership),
            Improvement::SetModeAuto,
        ];
        assert_eq!(found, BTreeSet::from(expected));
    }

    #[test]
    fn managed_service_without_elections_gets_no_advice_to_act() {
        let found = checkup(
            Mode::Observe,
            &[(Ability::MoveLeadership, Access::NotOffered)],
        )
        .improvements();
        assert!(found.is_empty(), "{found:?}");
    }
}
