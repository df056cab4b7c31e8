//! The policy: all settings that can change a decision.
//!
//! Audit records contain the settings as one flat map, and its digest identifies the policy. The
//! map is made from the serialized policy, so no field can be missing. The names in records end in
//! the unit, such as `_ms`.

mod flat;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use flat::{flatten, unflatten};
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::chain::sha256;
use tanist_model::basics::ids::{BrokerId, Digest};
use tanist_model::basics::pairs;
use tanist_model::basics::time::Millis;
use tanist_model::change::request::TopicOwner;
use tanist_model::failover::fast_failover::FastFailover;
use tanist_model::failover::review::{Doubts, HouseRule};
use tanist_model::settings::definition::{
    Bytes, DAY, Permille, Presence, Setting, SettingValue, ms, secs, settings,
};
pub use tanist_model::settings::mode::Mode;

/// All settings that can change a decision. Each audit record names its policy by
/// [`Policy::digest`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Policy {
    /// The setting `act.mode`.
    pub mode: Mode,
    pub act: ActPolicy,
    pub detect: DetectPolicy,
    pub score: ScorePolicy,
    pub guard: GuardPolicy,
    /// Audit records leave out this section and the following ones if they equal the default.
    #[serde(skip_serializing_if = "is_default")]
    pub change: ChangePolicy,
    #[serde(skip_serializing_if = "is_default")]
    pub approval: ApprovalPolicy,
    #[serde(skip_serializing_if = "is_default")]
    pub llm: LlmPolicy,
    #[serde(skip_serializing_if = "is_default")]
    pub limits: Limits,
}

/// How soon after the proposal of its intent the first step of a plan must be sent. This is shorter
/// than any election among the Tanist nodes (1 s), so that an old trio leader sends nothing after a
/// new one has taken over.
pub const PLAN_VALID_FOR: Duration = ms(800);

/// A reading of the brokers' metadata lag that is older than this does not count. It spans eight
/// readings, so one broker that hangs does no harm.
pub const METADATA_LAG_AGE_MAX: Duration = secs(2);

/// Fixed limits that the settings file does not offer, because no user has a reason to change them.
/// Only tests and the simulator use other values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// The most partitions in one request to Kafka. A failover writes three metadata records for
    /// each partition, and Kafka accepts at most 10,000 in one request.
    pub partitions_per_request: u32,
    /// The most partitions in one step of a failback, or of another plan that is not urgent. A
    /// failover has to wait until such a step ends.
    pub partitions_per_batch: u32,
    /// How many new leader epochs the brokers apply in about a second. They need about 2 ms for each.
    pub epochs_per_second: usize,
    /// Tanist does not act if its metadata about the cluster is older than this: five readings at
    /// the usual interval.
    #[serde(with = "Millis", rename = "metadata_age_max_ms")]
    pub metadata_age_max: Duration,
    /// A replica cannot become leader if its log end offset was read longer ago than this: two
    /// readings and some delay.
    #[serde(with = "Millis", rename = "log_end_offset_age_max_ms")]
    pub log_end_offset_age_max: Duration,
    /// An older report of another node does not count. Nodes report every 250 ms.
    #[serde(with = "Millis", rename = "report_age_max_ms")]
    pub report_age_max: Duration,
    /// A node does not vote from this health score on (0 is healthy, 8 is worst).
    pub abstain_at_health_score: u8,
    /// See [`Policy::cool_down`].
    #[serde(with = "Millis", rename = "cool_down_max_ms")]
    pub cool_down_max: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            partitions_per_request: 2000,
            partitions_per_batch: 50,
            epochs_per_second: 600,
            metadata_age_max: secs(5),
            log_end_offset_age_max: secs(12),
            report_age_max: ms(500),
            abstain_at_health_score: 4,
            cool_down_max: secs(300),
        }
    }
}

fn is_default<T: Default + PartialEq>(section: &T) -> bool {
    *section == T::default()
}

fn equals<const DEFAULT: u32>(value: &u32) -> bool {
    *value == DEFAULT
}

/// The default of `act.replace_silent_after`. By default, Kafka fences a silent broker after 7 to
/// 10 s, and a busy controller needs some more. The audit log leaves this value out.
const REPLACE_SILENT_AFTER: Duration = secs(15);

fn is_usual_silence(value: &Duration) -> bool {
    *value == REPLACE_SILENT_AFTER
}

/// The default weights of a score. The audit log leaves out a weight that has its default.
const RACK_WEIGHT: u32 = 1;
const LOAD_WEIGHT: u32 = 2;
const HEALTH_WEIGHT: u32 = 2;

/// How many plans may fail during one failure of a broker, before Tanist stops trying.
///
/// Without a limit, Tanist could harm a cluster by repeating a plan that does not help. A plan that
/// has worked does not count, so the plans for new topics cannot use up the attempts. A plan that
/// has certainly changed nothing does not count either, as when Kafka briefly has no active
/// controller (decision 6).
pub const ATTEMPTS_MAX: u16 = 3;

const MODE_HELP: &str = "\
\"observe\" only records what Tanist would do: start with it. \"approve\" asks a person \
first, except to take back
or end what a person has approved. \"auto\" makes changes at once that can be undone in \
seconds, and restores
replicas that a failover has removed. It asks about all other changes.
\"approve\" and \"auto\" use fast failovers (act.fast_failover), which have two risks. First, Kafka
does not document their request: other forms of it have halted controllers, and a patch release
can change it. Second, a race can remove the failed broker's replicas until Tanist has moved them
back. It is estimated to be rare, but a proxy that resets idle connections makes it worse.";

settings! {
    /// What Tanist may change in Kafka.
    #[derive(Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct ActPolicy {
        /// A fast failover takes a failed broker out of the ISRs with a request that Kafka does not
        /// document, so that writes with acks=all need not wait for it. See act.mode for its risks.
        /// "tested" uses it on the Kafka releases that the project has tested, "always" on all, and
        /// "never" on none.
        #[serde(skip_serializing_if = "is_default")]
        fast_failover: FastFailover, default FastFailover::Tested;
        /// How long a leader whose connections time out keeps its leadership, unless Kafka replaces
        /// it first. It may only be cut off, and an election deletes the acks=1 records that it has
        /// acknowledged since. Keep this above Kafka's broker.session.timeout.ms. A lower value
        /// ends a hang sooner for clients with short timeouts, and has the price of a shorter
        /// session timeout: a cut that Kafka would have sat out loses those records. With the value
        /// of detect.timeout, Tanist elects as soon as the broker counts as failed.
        #[serde(
            with = "Millis",
            rename = "replace_silent_after_ms",
            skip_serializing_if = "is_usual_silence"
        )]
        replace_silent_after: Duration, default REPLACE_SILENT_AFTER, within secs(1)..=secs(60);
        /// How long a broker must be healthy before it leads its partitions again. Increase it if
        /// brokers often fail again soon after a restart.
        #[serde(with = "Millis", rename = "failback_after_ms")]
        failback_after: Duration, default secs(300), within secs(1)..=DAY;
        /// A plan that waits for an approval expires after this time. If the problem persists,
        /// Tanist makes a new plan.
        #[serde(with = "Millis", rename = "approval_expires_ms")]
        approval_expires: Duration, default secs(600), within secs(1)..=DAY;
    }
}

settings! {
    /// When a broker counts as failed.
    #[derive(Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct DetectPolicy {
        /// A broker counts as failed if it keeps its connections open but does not respond for this
        /// long. If it has paused for longer within the last day, Tanist waits for up to twice this
        /// time. A broker that refuses connections counts as failed at once. Increase it if Tanist
        /// takes brokers out of the ISRs that only pause.
        #[serde(with = "Millis", rename = "timeout_ms")]
        timeout: Duration, default secs(3), within secs(1)..=secs(60);
        /// How long a broker must respond after an outage before it counts as healthy.
        #[serde(with = "Millis", rename = "healthy_after_ms")]
        healthy_after: Duration, default secs(10), within ms(500)..=secs(600);
    }
}

settings! {
    /// How Tanist chooses new leaders.
    #[derive(Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct ScorePolicy {
        /// Which brokers should take over for others, by broker ID: { 3 = "never", 4 =
        /// "prefer_not", 5 = "prefer" }. A preference counts only among followers that have
        /// the records.
        promotion: BTreeMap<BrokerId, PromotionRule>, default BTreeMap::new();
        /// How much it counts that a follower's rack would lead more than its share of the
        /// partitions. Increase it to spread the leaders more evenly over the racks. The three
        /// weights only decide among followers that do not lag. docs/reference/scores.md explains
        /// them, and `tanist replay --set` tries another weight on a past failover.
        #[serde(skip_serializing_if = "equals::<RACK_WEIGHT>")]
        rack_weight: u32, default RACK_WEIGHT, within 0..=100;
        /// How much it counts that a broker would get more than its share of the leaders or the
        /// traffic. Increase it if failovers overload single brokers.
        #[serde(skip_serializing_if = "equals::<LOAD_WEIGHT>")]
        load_weight: u32, default LOAD_WEIGHT, within 0..=100;
        /// How much it counts that a node misses the responses of a broker. Increase it if new
        /// leaders often fail too.
        #[serde(skip_serializing_if = "equals::<HEALTH_WEIGHT>")]
        health_weight: u32, default HEALTH_WEIGHT, within 0..=100;
    }
}

settings! {
    /// When Tanist stops its own plans.
    #[derive(Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct GuardPolicy {
        /// Tanist makes no failover if more than this share of the brokers is unreachable at once,
        /// or brokers in several racks, because its own network may be at fault. 0.34 means 34 %.
        /// If the brokers share a rack, the limit is rounded up, but never to a majority. One
        /// broker is always allowed.
        #[serde(rename = "blast_radius_permille")]
        blast_radius: Permille, default Permille(340), within Permille(0)..=Permille(500);
    }
}

settings! {
    /// How Tanist carries out the changes that people request.
    #[derive(Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct ChangePolicy {
        /// How much each broker may send and receive per second so that new replicas catch up, on
        /// top of the traffic of the moved partitions. Tanist uses less while other replicas fall
        /// behind. A change that moves less than 100 MB has no limit. Lower it if clients become
        /// slower during a change.
        #[serde(rename = "throttle_bytes_per_s")]
        throttle: Bytes, default Bytes(50_000_000),
            within Bytes(1_000_000)..=Bytes(100_000_000_000);
        /// Tanist measures what a change has done when this time has passed after its end. Increase
        /// it if your clients need longer to find new leaders.
        // The traffic of each partition is read every 30 s.
        #[serde(with = "Millis", rename = "measure_after_ms")]
        measure_after: Duration, default secs(180), within secs(1)..=secs(3600);
        /// Topics that another tool manages: { "orders*" = "strimzi", "billing" = "terraform" }.
        /// These tools would undo a change of the replication factor, the partitions or a setting.
        /// Tanist then shows what to change there.
        #[serde(with = "pairs")]
        owners: BTreeMap<String, TopicOwner>, default BTreeMap::new();
    }
}

settings! {
    /// Who may approve the changes that people request.
    #[derive(Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct ApprovalPolicy {
        /// Whether another person must approve a change or an undo than the one who has requested
        /// it. What an assistant suggests then needs two people. Mode "auto" then also asks about
        /// harmless changes.
        second_person: bool, default false;
    }
}

settings! {
    /// What the language model checks. The settings of a node say which model that is.
    #[derive(Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct LlmPolicy {
        /// House rules in your own words: ["Topics about money must keep their records for at least
        /// 30 days."]. A change or a failback waits for a person if the model says that it breaks
        /// one, or that it works against the person's reason. A change also waits if the model does
        /// not answer. With rules, the names of topics and racks, the reason and the time in UTC go
        /// to the model's server. `tanist doctor` tests whether the model is good enough.
        rules: Vec<HouseRule>, default Vec::new();
        /// "hold": a plan that the model doubts waits for a person, if it can wait. "advise": the
        /// doubt is only recorded, also one about a house rule. Use that for a model that fails the
        /// exam of `tanist doctor`.
        doubts: Doubts, default Doubts::Hold;
        /// How long a failover waits for its review, once for each failure. With "0s", the review
        /// follows the election. The price: clients cannot write while the model thinks, and a
        /// doubt pages a person. Until somebody approves, you have only Kafka's own failover, which
        /// takes 9 s after a crash and never comes while the broker sends heartbeats.
        #[serde(with = "Millis", rename = "failover_waits_ms")]
        failover_waits: Duration, default secs(0), within secs(0)..=secs(15);
    }
}

/// How much the operator wants a broker to take over for others (`score.promotion`).
///
/// The rule counts before the score. `Never` excludes the broker even if no other replica can lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PromotionRule {
    Prefer,
    Neutral,
    PreferNot,
    Never,
}

impl Policy {
    /// Returns the settings of the policy, in the order of the settings file.
    pub fn entries(&mut self) -> Vec<Setting<'_>> {
        let mode = Setting::new(
            "act.mode".to_owned(),
            MODE_HELP,
            Presence::HasDefault,
            Mode::default().to_file(),
            None,
            &mut self.mode,
        );

        let mut entries = vec![mode];
        entries.extend(self.act.entries("act"));
        entries.extend(self.detect.entries("detect"));
        entries.extend(self.score.entries("score"));
        entries.extend(self.guard.entries("guard"));
        entries.extend(self.change.entries("change"));
        entries.extend(self.approval.entries("approval"));
        entries.extend(self.llm.entries("llm"));
        entries
    }

    /// Returns all settings with dotted keys and JSON values, as audit records contain them.
    pub fn settings(&self) -> BTreeMap<String, String> {
        flatten(self)
    }

    /// Parses the result of [`Policy::settings`]. Errors: an unknown key or an invalid value.
    pub fn from_settings(settings: &BTreeMap<String, String>) -> Result<Self, String> {
        unflatten(settings)
    }

    /// Returns how long a broker is the last choice as a new leader after it has lost its
    /// leadership. The time is never longer than `act.failback_after`, after which the broker leads
    /// again.
    pub fn cool_down(&self) -> Duration {
        self.limits.cool_down_max.min(self.act.failback_after)
    }

    /// Returns for how long a leader is silent before Tanist replaces it.
    pub fn silence_before_election(&self) -> Duration {
        self.detect.timeout + self.wait_for_kafka()
    }

    /// Returns how long a leader that is only silent keeps its leadership after it counts as failed.
    /// Zero if Tanist replaces it at once.
    pub fn wait_for_kafka(&self) -> Duration {
        self.act
            .replace_silent_after
            .saturating_sub(self.detect.timeout)
    }

    /// Returns the SHA-256 of the settings, which identifies the policy in each audit record.
    pub fn digest(&self) -> Digest {
        digest_of(&self.settings())
    }
}

/// Returns the SHA-256 of the canonical JSON of settings or of a plan.
pub(super) fn digest_of(value: &impl Serialize) -> Digest {
    // Settings and plans can always be serialized. The error branch only satisfies the compiler.
    sha256(&to_canonical_bytes(value).unwrap_or_else(|error| error.to_string().into_bytes()))
}

impl ChangePolicy {
    /// Returns the tool that manages a topic.
    pub fn owner(&self, topic: &str) -> Option<TopicOwner> {
        self.owners
            .iter()
            .find(|(pattern, _)| matches_pattern(topic, pattern))
            .map(|(_, owner)| *owner)
    }
}

fn matches_pattern(topic: &str, pattern: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(beginning) => topic.starts_with(beginning),
        None => topic == pattern,
    }
}

impl DetectPolicy {
    /// Returns the longest timeout for a broker that pauses for long. With the default (6 s),
    /// Tanist still acts before Kafka, which fences a silent broker after 7 to 10 s.
    pub fn timeout_max(&self) -> Duration {
        self.timeout * 2
    }
}
