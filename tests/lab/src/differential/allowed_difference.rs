//! Fields in which two recordings of the same Kafka release can differ, each with the reason.
//!
//! An entry lists the allowed texts. Both sides must contain one of them.

use super::action::Action;
use super::compare::{Difference, RecordField};
use super::recording::ReadingStage;
use super::state::InitialState;

/// A field that can differ in some cells. Empty lists match everything.
#[derive(Debug, Clone, Copy)]
pub struct AllowedDifference {
    pub states: &'static [InitialState],
    pub actions: &'static [Action],
    pub stages: &'static [ReadingStage],
    pub field: RecordField,
    pub brokers: &'static [&'static str],
    /// The allowed texts. A field matches if it contains one of them. An empty text only matches an
    /// empty field.
    pub texts: &'static [&'static str],
    pub reason: &'static str,
}

impl AllowedDifference {
    /// Returns whether the entry is for this cell and stage. An empty list matches everything.
    pub fn applies_to(&self, state: InitialState, action: Action, stage: ReadingStage) -> bool {
        (self.states.is_empty() || self.states.contains(&state))
            && (self.actions.is_empty() || self.actions.contains(&action))
            && (self.stages.is_empty() || self.stages.contains(&stage))
    }

    /// Returns whether the entry is for the place of this difference, and allows both of its texts.
    pub fn covers(&self, difference: &Difference) -> bool {
        let broker = difference.broker.as_deref().unwrap_or_default();
        let allowed = |text: &str| {
            self.texts.iter().any(|allowed_text| {
                if allowed_text.is_empty() {
                    text.is_empty()
                } else {
                    text.contains(allowed_text)
                }
            })
        };

        self.applies_to(difference.state, difference.action, difference.stage)
            && self.field == difference.field
            && (self.brokers.is_empty() || self.brokers.contains(&broker))
            && allowed(&difference.recorded)
            && allowed(&difference.simulated)
    }
}

const START_TIME_VARIES: &str =
    "start time, remaining session and fetch backoff of a process differ between runs";
const JOIN_ORDER_VARIES: &str =
    "the follower that joins first decides which replicas the reassignment still waits for";
const JOIN_TIME_VARIES: &str = "after an error, a new replica waits for its fetch backoff and \
    may join before or after the reading";
const LEADER_START_VARIES: &str =
    "the write may arrive before the broker has become leader, and is then refused";
const FETCH_IN_FLIGHT: &str =
    "a fetch in flight when the fault starts may still deliver the last record";

const REBALANCE_TIME_VARIES: &str =
    "the time of the controller's first check for imbalanced partitions is random";

const HANDOVER_TIME_VARIES: &str =
    "a real controller that shuts down was replaced after less than 3 s, and after more than 6 s";
const REST_OF_SESSION_VARIES: &str =
    "Kafka fences after 7 to 10 s, of which the reading before has taken about 4 s";

const ONE_BATCH: &str =
    "the metadata log shows both changes of one batch, and the model only their result";

const DISK_BLOCKS_THREADS: &str =
    "blocked writes may occupy all threads, so that ListOffsets gets no response";

const fn anywhere(
    field: RecordField,
    texts: &'static [&'static str],
    reason: &'static str,
) -> AllowedDifference {
    AllowedDifference {
        states: &[],
        actions: &[],
        stages: &[],
        field,
        brokers: &[],
        texts,
        reason,
    }
}

const fn join_order_varies(
    actions: &'static [Action],
    texts: &'static [&'static str],
) -> AllowedDifference {
    AllowedDifference {
        states: &[
            InitialState::ReplicationFrozen,
            InitialState::Shrunk,
            InitialState::Leaderless,
            InitialState::UnderMinIsr,
        ],
        actions,
        stages: &[ReadingStage::Returned],
        ..anywhere(RecordField::States, texts, JOIN_ORDER_VARIES)
    }
}

const fn join_time_varies(
    field: RecordField,
    brokers: &'static [&'static str],
    texts: &'static [&'static str],
) -> AllowedDifference {
    AllowedDifference {
        states: &[
            InitialState::Killed,
            InitialState::Stopped,
            InitialState::ControllerCut,
        ],
        actions: &[Action::AddReplica, Action::Replace],
        stages: &[ReadingStage::Later, ReadingStage::Returned],
        brokers,
        ..anywhere(field, texts, JOIN_TIME_VARIES)
    }
}

const fn leader_start_varies(
    field: RecordField,
    brokers: &'static [&'static str],
    texts: &'static [&'static str],
) -> AllowedDifference {
    AllowedDifference {
        states: &[
            InitialState::Killed,
            InitialState::Stopped,
            InitialState::ControllerCut,
            InitialState::CombinedDiskStalled,
        ],
        stages: &[ReadingStage::Later],
        brokers,
        ..anywhere(field, texts, LEADER_START_VARIES)
    }
}

/// All differences between the model and a recording that do not count as errors.
pub const ALLOWED_DIFFERENCES: &[AllowedDifference] = &[
    AllowedDifference {
        stages: &[ReadingStage::Returned, ReadingStage::Restarted],
        ..anywhere(
            RecordField::Waits,
            &[
                "[Under1s]",
                "[Under3s]",
                "[Under6s]",
                "[Under12s]",
                "[Over12s]",
            ],
            START_TIME_VARIES,
        )
    },
    // If a broker registers before its session has expired, it is not fenced separately.
    AllowedDifference {
        states: &[InitialState::Healthy],
        actions: &[Action::Restart],
        brokers: &["1"],
        ..anywhere(
            RecordField::Brokers,
            &["fenced* > active"],
            START_TIME_VARIES,
        )
    },
    join_order_varies(
        &[
            Action::RemoveOnly,
            Action::RemoveFromIsr,
            Action::RemoveFromIsrAgain,
            Action::RemoveGuarded,
        ],
        &["replicas 2 3, isr 2 3, elr -"],
    ),
    AllowedDifference {
        actions: &[
            Action::RemoveFromIsr,
            Action::RemoveFromIsrAgain,
            Action::RemoveFromIsrCancel,
        ],
        stages: &[ReadingStage::Acted],
        ..anywhere(
            RecordField::States,
            &[
                "replicas 3 1 2, isr",
                "replicas 2 3 1, isr 1, elr",
                "replicas 2 3 1, isr 2 3, elr -",
                "replicas 2 3 1, isr 1 2 3, elr -",
            ],
            ONE_BATCH,
        )
    },
    join_order_varies(&[Action::Replace], &["replicas 3 2, isr 2 3, elr -"]),
    join_order_varies(&[Action::RemoveToOne], &["replicas 2, isr 2, elr"]),
    join_time_varies(
        RecordField::States,
        &[],
        &[
            "replicas 1 2 3, isr",
            "replicas 3 2, isr 2 3",
            "replicas 3 2 1, isr",
            "",
        ],
    ),
    join_time_varies(RecordField::Reassignment, &[], &["adding 3", ""]),
    join_time_varies(
        RecordField::Views,
        &["2", "3"],
        &[
            "leader 2, isr 2",
            "leader 2 (old), isr 2",
            "leader 3, isr 2",
        ],
    ),
    join_time_varies(
        RecordField::AcksOne,
        &["2", "3"],
        &["ok", "NotLeaderOrFollower"],
    ),
    join_time_varies(
        RecordField::AcksAll,
        &["2", "3"],
        &[
            "ok",
            "NotEnoughReplicas",
            "RequestTimedOut",
            "NotLeaderOrFollower",
        ],
    ),
    join_time_varies(
        RecordField::LogEndOffsets,
        &[],
        &["ahead", "behind", "level"],
    ),
    leader_start_varies(RecordField::AcksOne, &["2"], &["ok", "NotLeaderOrFollower"]),
    leader_start_varies(
        RecordField::AcksAll,
        &["2"],
        &["ok", "NotLeaderOrFollower", "RequestTimedOut"],
    ),
    leader_start_varies(
        RecordField::LogEndOffsets,
        &["1"],
        &["ahead", "behind", "level"],
    ),
    AllowedDifference {
        states: &[InitialState::DiskStalled],
        stages: &[ReadingStage::Later],
        brokers: &["1"],
        ..anywhere(
            RecordField::LogEndOffsets,
            &["behind", "level", "silent", "UnknownTopicOrPartition"],
            DISK_BLOCKS_THREADS,
        )
    },
    AllowedDifference {
        states: &[InitialState::CombinedTerminated],
        actions: &[Action::None, Action::Fence],
        stages: &[ReadingStage::Before],
        ..anywhere(
            RecordField::Waits,
            &["[Under3s, Under1s]", "[Under12s, Under1s]"],
            HANDOVER_TIME_VARIES,
        )
    },
    AllowedDifference {
        states: &[InitialState::Stopped],
        actions: &[Action::RemoveFromIsr],
        stages: &[ReadingStage::Later],
        ..anywhere(
            RecordField::Waits,
            &["[Under3s]", "[Under12s]"],
            REST_OF_SESSION_VARIES,
        )
    },
    AllowedDifference {
        states: &[InitialState::Imbalanced],
        stages: &[ReadingStage::Before],
        ..anywhere(
            RecordField::Waits,
            &[
                "[Under1s]",
                "[Under3s]",
                "[Under6s]",
                "[Under12s]",
                "[Over12s]",
            ],
            REBALANCE_TIME_VARIES,
        )
    },
    AllowedDifference {
        states: &[InitialState::Leaderless, InitialState::UnderMinIsr],
        ..anywhere(
            RecordField::LogEndOffsets,
            &["behind", "level"],
            FETCH_IN_FLIGHT,
        )
    },
];
