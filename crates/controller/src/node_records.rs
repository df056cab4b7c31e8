//! The facts that a node asks the trio leader to record about it, such as its version and its
//! settings. The node repeats them in each report until the replicated state shows them. So they
//! survive a lost message and a change of the trio leader.

use std::collections::{BTreeMap, BTreeSet};

use super::event::{PeerReport, Unrecorded};
use super::state::State;
use tanist_model::audit::record::{Body, NodeVersion};
use tanist_model::basics::ids::NodeId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::fast_failover::OpenRequest;
use tanist_model::operator::access::{RefusalBatch, Refusals};
use tanist_model::settings::node::{NodeSettings, SettingDigests, differences};
use tanist_text::render::audit::access::settings_difference;

/// The facts about this node that should appear in the audit log.
#[derive(Debug, Default)]
pub(super) struct NodeRecords {
    /// `None` in simulated nodes, which all run the same build.
    pub(super) version: Option<NodeVersion>,
    /// `None` in simulated nodes, which have no settings file.
    pub(super) settings: Option<NodeSettings>,
    /// The refused requests that are collected for the next batch. They are not added to a batch
    /// that is already reported, because the trio leader may be recording that one.
    pub(super) refusals: Refusals,
    reported: Unrecorded,
}

impl NodeRecords {
    /// Stops reporting the facts that the replicated state now shows, and begins to report new
    /// ones.
    pub(super) fn update(&mut self, me: NodeId, state: &State, wall_ms: u64) {
        self.reported.version = self
            .version
            .as_ref()
            .filter(|own| state.node_versions.get(&me) != Some(*own))
            .cloned();

        let recorded = state.node_settings.get(&me);
        self.reported.settings = self
            .settings
            .as_ref()
            .map(NodeSettings::without_secrets)
            .filter(|own| recorded != Some(own));
        self.reported
            .refusals
            .take_if(|batch| is_recorded(me, batch.until_wall_ms, state));

        if self.reported.refusals.is_none()
            && self.refusals.total() > 0
            && !is_recorded(me, wall_ms, state)
        {
            self.reported.refusals = Some(RefusalBatch {
                until_wall_ms: wall_ms,
                refusals: std::mem::take(&mut self.refusals),
            });
        }
    }

    pub(super) fn setting_digests(&self) -> Option<SettingDigests> {
        Some(self.settings.as_ref()?.digests.clone())
    }

    pub(super) fn late_responses(&self) -> &BTreeSet<OpenRequest> {
        &self.reported.late_responses
    }

    /// Notes that Kafka has responded to a fast failover's request after its step had ended. Only
    /// the node that sent the request gets the response. That node may no longer be the trio
    /// leader, so it passes the news on in its reports.
    pub(super) fn note_late_response(&mut self, request: OpenRequest, state: &State) {
        self.reported.late_responses.insert(request);
        self.drop_recorded_responses(state);
    }

    /// Forgets the late responses to fast failover requests that are no longer open. Call this
    /// after each audit record, because the next failover can send an equal request, and an old
    /// response must not close that one.
    pub(super) fn drop_recorded_responses(&mut self, state: &State) {
        // Keep all responses while a plan runs, because the state lists a request as open only
        // after the outcome of its plan.
        if !state.intents.is_empty() {
            return;
        }

        self.reported.late_responses.retain(|request| {
            state
                .brokers
                .values()
                .any(|status| status.open_requests.contains(request))
        });
    }

    /// Drops the response to a request whose end is recorded, also while the next plan runs.
    pub(super) fn drop_response(&mut self, request: &OpenRequest) {
        self.reported.late_responses.remove(request);
    }

    pub(super) fn drop_all_responses(&mut self) {
        self.reported.late_responses.clear();
    }

    pub(super) fn has_refusals(&self) -> bool {
        self.reported.refusals.is_some() || self.refusals.total() > 0
    }

    /// Returns the facts that the trio leader still has to record, or `None` if there are none.
    pub(super) fn unrecorded(&self) -> Option<Box<Unrecorded>> {
        (self.reported != Unrecorded::default()).then(|| Box::new(self.reported.clone()))
    }
}

/// Returns the audit records that a node asks for, without those that are committed already.
pub(super) fn uncommitted_records(node: NodeId, reported: &Unrecorded, state: &State) -> Vec<Body> {
    let mut records = Vec::new();
    if let Some(version) = &reported.version
        && state.node_versions.get(&node) != Some(version)
    {
        records.push(Body::NodeVersionChanged {
            node,
            version: version.clone(),
        });
    }

    // A node of format 1 reports all its digests here.
    let settings = reported.settings.as_ref();
    let recorded = state.node_settings.get(&node);
    if let Some(settings) = settings.map(NodeSettings::without_secrets)
        && recorded != Some(&settings)
    {
        records.push(Body::NodeSettingsChanged {
            node,
            changed: recorded
                .map(|old| differences(&old.digests, &settings.digests))
                .unwrap_or_default(),
            settings,
        });
    }

    if let Some(batch) = &reported.refusals
        && !is_recorded(node, batch.until_wall_ms, state)
    {
        records.push(Body::RequestsRefused {
            node,
            batch: batch.clone(),
        });
    }
    records
}

/// Returns whether the node's batch of refused requests that ends at this time is recorded. The
/// times must be equal, and are not compared by order, because a wall clock can go back.
fn is_recorded(node: NodeId, until_wall_ms: u64, state: &State) -> bool {
    state.refusals_until_wall_ms.get(&node) == Some(&until_wall_ms)
}

/// Returns a sentence for each node whose reported settings differ from the most common ones.
pub(super) fn settings_differences(
    reports: &BTreeMap<NodeId, (Timestamp, PeerReport)>,
) -> Vec<String> {
    let known: Vec<(NodeId, &SettingDigests)> = reports
        .iter()
        .filter_map(|(node, (_, report))| Some((*node, report.setting_digests.as_ref()?)))
        .collect();
    let most_common = known
        .iter()
        .min_by_key(|(_, own)| known.iter().filter(|(_, other)| other != own).count());
    let Some(&(other, common)) = most_common else {
        return Vec::new();
    };

    let mut sentences = Vec::new();
    for (node, settings) in known {
        let differences = differences(settings, common);
        if !differences.is_empty() {
            sentences.push(settings_difference(node, other, &differences));
        }
    }
    sentences
}
