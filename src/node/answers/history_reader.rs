//! Answers requests about the audit log from this node's own copy.

mod incidents;
mod plans;
mod replay;
mod scan_back;
mod search;
mod verify;
mod why;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::watch;

use crate::adapters::consensus::ConsensusHandle;
use crate::node::services::alerts::receiver_problems;
use crate::node::services::permissions::PermissionProblem;
use tanist_consensus::{Members, name_of};
use tanist_controller::event::AuditReport;
use tanist_model::answer::audit::AuditEntry;
use tanist_model::answer::response::{NotFound, OperatorResponse, RequestRefusal};
use tanist_model::answer::verification::MissingAuditRecords;
use tanist_model::audit::export::ExportHeader;
use tanist_model::audit::record::{Body, decode_record};
use tanist_model::basics::chain::{ChainHead, ChainedRecord};
use tanist_model::basics::ids::{ClusterId, NodeId, RecordIndex};
use tanist_model::basics::moment::Period;
use tanist_model::basics::time::millis;
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::operator::request::RequestBody;
use tanist_store::audit::{AuditError, AuditQuery, AuditStore, PageLimit, RecordFilter};

/// How many of the newest audit records are always read for an answer. In a calm cluster, they
/// cover about a day.
const RECENT_RECORDS_MAX: usize = 500;

/// Size of one page of an export, in bytes.
const EXPORT_PAGE_BYTES_MAX: usize = 512 << 10;

#[derive(Clone)]
pub(crate) struct HistoryReader {
    pub(crate) me: NodeId,
    /// The other nodes.
    pub(crate) peers: Vec<NodeId>,
    pub(crate) cluster: ClusterId,
    pub(crate) store: AuditStore,
    pub(crate) heads: watch::Receiver<BTreeMap<NodeId, ChainHead>>,
    pub(crate) report: watch::Receiver<AuditReport>,
    /// The handle of the Raft task. `None` on a simulated node.
    pub(crate) consensus: Option<ConsensusHandle>,
    /// A problem with the language model's server.
    pub(crate) reviewer_problem: watch::Receiver<Option<String>>,
    /// Permissions that this node lacks in Kafka.
    pub(crate) permission_problem: watch::Receiver<PermissionProblem>,
    pub(crate) wrong_address: watch::Receiver<Option<String>>,
    /// The receivers of alerts that this node cannot reach, with the reasons.
    pub(crate) receiver_problems: watch::Receiver<BTreeMap<String, String>>,
}

impl HistoryReader {
    /// Returns a reader for a node without a Raft log, whose other parts report no problems.
    pub(crate) fn new(
        me: NodeId,
        peers: Vec<NodeId>,
        cluster: ClusterId,
        store: AuditStore,
        heads: watch::Receiver<BTreeMap<NodeId, ChainHead>>,
    ) -> Self {
        let reviewer_problem = watch::channel(None).1;
        let receiver_problems = watch::channel(BTreeMap::new()).1;
        let permission_problem = watch::channel(PermissionProblem::default()).1;
        let wrong_address = watch::channel(None).1;
        Self {
            me,
            peers,
            cluster,
            store,
            heads,
            report: watch::channel(AuditReport::default()).1,
            consensus: None,
            reviewer_problem,
            permission_problem,
            wrong_address,
            receiver_problems,
        }
    }

    /// Answers requests about the audit log. Refuses all other requests.
    ///
    /// `session_timeout` is Kafka's `broker.session.timeout.ms`.
    pub(crate) async fn answer(
        &self,
        body: &RequestBody,
        metadata: Option<&ClusterMetadata>,
        session_timeout: Duration,
        now_ms: u64,
    ) -> OperatorResponse {
        let answered = match body {
            RequestBody::AuditList(search) => {
                let list = self.search(search, now_ms).await;
                list.map(|list| OperatorResponse::Records(Box::new(list)))
            }
            RequestBody::Incidents {
                since,
                until,
                limit,
            } => {
                let period = Period::between(Some(*since), *until, now_ms);
                self.incidents(period, *limit, now_ms, session_timeout)
                    .await
            }
            RequestBody::AuditShow { index } => self.show(*index).await,
            RequestBody::AuditVerify { head } => self.verify(*head).await,
            RequestBody::AuditExport { from, with_header } => {
                self.export(*from, *with_header).await
            }
            RequestBody::Why { question } => self.why(question, metadata, session_timeout).await,
            RequestBody::Replay(question) => self.replay(question).await,
            _ => Ok(OperatorResponse::unanswered(body)),
        };

        answered.unwrap_or_else(history_unavailable)
    }

    /// Adds to an answer which audit records are missing on this node, so that people know that the
    /// answer may be incomplete.
    pub(crate) async fn with_missing_audit_records(
        &self,
        answer: OperatorResponse,
    ) -> OperatorResponse {
        // Exports and verifications already list the gaps of the audit log.
        if matches!(
            answer,
            OperatorResponse::ExportPage { .. } | OperatorResponse::Verified(_)
        ) {
            return answer;
        }

        match self.missing_audit_records().await {
            Ok(missing) => answer.with_notice(missing),
            Err(error) => history_unavailable(error),
        }
    }

    /// Returns whether this node is empty and waits until the other nodes admit it.
    pub(super) async fn awaits_admission(&self) -> bool {
        let Some(consensus) = &self.consensus else {
            return false;
        };
        let committed = self.heads.borrow().get(&self.me).copied();
        if committed.is_some_and(|head| head != ChainHead::GENESIS) {
            return false;
        }

        let status = consensus.status(Duration::from_secs(1)).await;
        status.is_some_and(|status| status.peer.members.voters.is_empty())
    }

    /// Returns the problems of this node as full sentences for `tanist status`.
    pub(crate) async fn problems(&self) -> Vec<String> {
        let mut problems = if let Some(consensus) = &self.consensus {
            self.consensus_problems(consensus).await
        } else {
            Vec::new()
        };
        problems.extend(self.reviewer_problem.borrow().clone());
        problems.extend(self.wrong_address.borrow().clone());
        problems.extend(self.report.borrow().problems.clone());
        problems.extend(self.permission_problem.borrow().text.clone());
        problems.extend(receiver_problems(&self.receiver_problems.borrow()));
        let committed = self.heads.borrow().get(&self.me).copied();

        if let (Ok(head), Some(committed)) = (self.store.head().await, committed)
            && head
                .index
                .0
                .saturating_add(u64::try_from(RECENT_RECORDS_MAX).unwrap_or_default())
                < committed.index.0
        {
            problems.push(format!(
                "This node's audit log is being rebuilt: it contains {} of {} records.",
                head.index, committed.index
            ));
        }

        problems
    }

    /// Returns the problems of the Raft log and of the connections to the other nodes.
    async fn consensus_problems(&self, consensus: &ConsensusHandle) -> Vec<String> {
        let Some(status) = consensus.status(Duration::from_secs(1)).await else {
            return vec!["This node's Raft log does not respond: check its disk.".to_owned()];
        };

        let configured = self.peers.iter().copied().chain([self.me]).collect();
        let mut problems = membership_problems(&status.peer.members, &configured);
        for (node, reason) in &status.refusals {
            problems.push(format!("The connection to {node} was refused: {reason}."));
        }

        for (node, link) in status
            .links
            .iter()
            .filter(|(node, link)| !link.up && !status.refusals.contains_key(node))
        {
            let dropped = link.dropped_frames;
            problems.push(format!(
                "No connection to {node} ({dropped} messages dropped): check that it is running \
                 and reachable."
            ));
        }

        problems
    }

    async fn show(&self, index: RecordIndex) -> Result<OperatorResponse, AuditError> {
        let found = self.store.get(index).await?.and_then(decode_entry);
        Ok(match found {
            Some(entry) => OperatorResponse::Record(Box::new(self.with_topics(entry).await?)),
            None => OperatorResponse::NotFound(NotFound::Record {
                index,
                last: self.store.head().await?.index,
            }),
        })
    }

    /// Adds the names of topics from the earlier decisions of the record's incident or change.
    async fn with_topics(&self, mut entry: AuditEntry) -> Result<AuditEntry, AuditError> {
        let (Some(incident), Body::Outcome(_) | Body::InactionRepeated { .. }) =
            (entry.record.incident, &entry.record.body)
        else {
            return Ok(entry);
        };

        let query = AuditQuery {
            to: entry.index,
            ..AuditQuery::newest_first(RecordFilter::Incident(incident), RECENT_RECORDS_MAX)
        };
        for earlier in self.entries(query).await? {
            if let Body::Decided(decision) = &earlier.record.body {
                let topics = decision.snapshot.metadata.topics.iter();
                entry
                    .topics
                    .extend(topics.map(|(id, topic)| (*id, topic.name.clone())));
            }
        }
        Ok(entry)
    }

    /// Returns which audit records this node lacks: the gaps, and the newest records if they are
    /// not stored yet.
    pub(super) async fn missing_audit_records(&self) -> Result<MissingAuditRecords, AuditError> {
        let head = self.store.head().await?;
        let gaps = self.store.gaps().await?;
        Ok(MissingAuditRecords {
            gaps,
            unstored_from: self.is_behind(head).then_some(head.next_index()),
            is_unreadable: false,
        })
    }

    /// Returns the periods about which this node's audit log knows nothing, the oldest first, each
    /// with a record index that locates it.
    ///
    /// A range of missing records gives the period between the stored records around it. A recovery
    /// of the trio gives the period between the last record before it and the recovery.
    async fn unknown_periods(&self) -> Result<Vec<(RecordIndex, Period)>, AuditError> {
        let missing = self.missing_audit_records().await?;
        let mut ends: Vec<RecordIndex> = missing.gaps.iter().map(|gap| gap.end.index).collect();
        ends.extend(missing.unstored_from);

        let mut periods = self.periods_before_recoveries().await?;
        for end in ends {
            let before = AuditQuery {
                to: end,
                ..AuditQuery::newest_first(RecordFilter::All, 1)
            };
            let after = AuditQuery {
                from: end,
                ..oldest_first(RecordFilter::All, 1)
            };
            let from_ms = self.first_wall_ms(before).await?.unwrap_or(0);
            let to_ms = self.first_wall_ms(after).await?;
            periods.push((end, Period { from_ms, to_ms }));
        }

        periods.sort_by_key(|(index, _)| *index);
        Ok(periods)
    }

    /// Returns the last index before each recovery, with the time from that record to the recovery.
    /// The chain has no gap there, but the old trio may have written more records in that time.
    async fn periods_before_recoveries(&self) -> Result<Vec<(RecordIndex, Period)>, AuditError> {
        let mut periods = Vec::new();
        for entry in self.all_entries(RecordFilter::BlindTimes).await? {
            if let Body::TrioRecovered { .. } = entry.record.body {
                periods.push(self.period_before(&entry).await?);
            }
        }
        Ok(periods)
    }

    /// Returns the times without a trio leader that overlap `period`, oldest first. If the start of
    /// one is not recorded, it begins with the last record before it, and so can have been shorter.
    /// One that still lasts ends with `period`.
    async fn unwatched_periods(&self, period: Period) -> Result<Vec<Period>, AuditError> {
        let mut periods = Vec::new();
        for entry in self.all_entries(RecordFilter::BlindTimes).await? {
            let wall_ms = entry.record.wall_ms;
            let unwatched = match entry.record.body {
                Body::Unwatched { lasted: None } => self.period_before(&entry).await?.1,
                Body::Unwatched { lasted: Some(time) } => Period {
                    from_ms: wall_ms.saturating_sub(millis(time)),
                    to_ms: Some(wall_ms),
                },
                _ => continue,
            };
            if unwatched.overlaps(period) {
                periods.push(unwatched);
            }
        }

        let newest = AuditQuery::newest_first(RecordFilter::All, 1);
        if self.knows_no_trio_leader().await
            && let Some(from_ms) = self.first_wall_ms(newest).await?
            && !period.ends_before(from_ms)
        {
            periods.push(Period { from_ms, ..period });
        }
        Ok(periods)
    }

    async fn knows_no_trio_leader(&self) -> bool {
        let Some(consensus) = &self.consensus else {
            return false;
        };
        let status = consensus.status(Duration::from_secs(1)).await;
        status.is_none_or(|status| status.peer.leadership.leader.is_none())
    }

    async fn all_entries(&self, filter: RecordFilter) -> Result<Vec<AuditEntry>, AuditError> {
        let mut query = AuditQuery::oldest_first(filter);
        let mut entries = Vec::new();
        loop {
            let page = self.store.find(query).await?;
            let next = page.links.last().map(|last| last.head().next_index());
            entries.extend(page.links.into_iter().filter_map(decode_entry));
            match next {
                Some(next) if page.more => query.from = next,
                _ => return Ok(entries),
            }
        }
    }

    /// Returns the index before a record, with the time from the previous record to this one.
    async fn period_before(&self, entry: &AuditEntry) -> Result<(RecordIndex, Period), AuditError> {
        let last = RecordIndex(entry.index.0.saturating_sub(1));
        let before = AuditQuery {
            to: last,
            ..AuditQuery::newest_first(RecordFilter::All, 1)
        };
        let from_ms = self.first_wall_ms(before).await?.unwrap_or(0);
        let to_ms = Some(entry.record.wall_ms);
        Ok((last, Period { from_ms, to_ms }))
    }

    async fn first_wall_ms(&self, query: AuditQuery) -> Result<Option<u64>, AuditError> {
        let first = self.entries(query).await?.next();
        Ok(first.map(|entry| entry.record.wall_ms))
    }

    /// Returns whether this node's audit log, which ends at `stored`, lacks committed records.
    /// Records that are being written right now do not count as lacking.
    fn is_behind(&self, stored: ChainHead) -> bool {
        // A node that waits to join the trio knows of no committed record. It is behind if another
        // node reports that it has stored some.
        if stored == ChainHead::GENESIS && self.heads.borrow().values().any(|head| *head != stored)
        {
            return true;
        }

        let committed = self.heads.borrow().get(&self.me).copied();
        let report = self.report.borrow();
        (report.is_behind || report.stored.is_none())
            && committed.is_some_and(|committed| committed.index > stored.index)
    }

    async fn export(
        &self,
        from: RecordIndex,
        with_header: bool,
    ) -> Result<OperatorResponse, AuditError> {
        let limit = PageLimit {
            records_max: PageLimit::MAX.records_max,
            bytes_max: EXPORT_PAGE_BYTES_MAX,
        };
        let part = self.store.part(from, limit).await?;
        let mut lines = part.lines()?;

        // An export that lacks the newest records must end with an error.
        let has_more = part.more || self.is_behind(part.end);
        if has_more && lines.is_empty() {
            return Ok(OperatorResponse::Refused(RequestRefusal::AuditRebuilding));
        }

        if with_header || from.0 <= 1 {
            let header = ExportHeader::new(&self.cluster.0, part.after).to_line();
            let header = header.map_err(|error| AuditError::Down {
                why: error.to_string(),
            })?;
            lines.insert(0, header);
        }

        Ok(OperatorResponse::ExportPage {
            lines: lines
                .iter()
                .map(|line| String::from_utf8_lossy(line).into_owned())
                .collect(),
            next: has_more.then_some(part.end.next_index()),
            last: self.store.head().await?.index,
        })
    }

    /// Returns the records of the first page of a query.
    async fn entries(
        &self,
        query: AuditQuery,
    ) -> Result<impl Iterator<Item = AuditEntry> + use<>, AuditError> {
        Ok(self
            .store
            .find(query)
            .await?
            .links
            .into_iter()
            .filter_map(decode_entry))
    }
}

fn oldest_first(filter: RecordFilter, records_max: usize) -> AuditQuery {
    AuditQuery {
        limit: PageLimit {
            records_max,
            ..PageLimit::MAX
        },
        ..AuditQuery::oldest_first(filter)
    }
}

pub(crate) fn history_unavailable(error: AuditError) -> OperatorResponse {
    tracing::warn!(%error, "cannot read the audit log; the request was refused");
    OperatorResponse::Refused(RequestRefusal::AuditRebuilding)
}

/// Says which nodes must still join or leave the Raft group, so that it matches `peers`. Such
/// differences exist while a lost node is being replaced.
fn membership_problems(members: &Members, configured: &BTreeSet<NodeId>) -> Vec<String> {
    if members.voters.is_empty() {
        return vec![
            "The other two Tanist nodes have not admitted this node yet: check that both run \
             and that their settings list it. If one of them has lost its data too, follow \"Lost \
             disks\" in docs/guides/backups.md."
                .to_owned(),
        ];
    }

    let members = Members {
        learners: members.learners.iter().copied().map(name_of).collect(),
        ..Members::voters(members.voters.iter().copied().map(name_of))
    };
    let is_learner = |node: &&NodeId| members.learners.contains(node);
    let is_absent =
        |node: &&NodeId| !members.voters.contains(node) && !members.learners.contains(node);
    let learners = configured.iter().filter(is_learner).map(|node| {
        format!("{node} is a learner: it receives all records and votes once it has caught up.")
    });
    let missing = configured.iter().filter(is_absent).map(|node| {
        format!(
            "{node} is not a member of the Tanist cluster yet: start it, and check that the \
             trio leader's settings list it."
        )
    });

    let removed = members.voters.difference(configured).map(|node| {
        format!(
            "{node} still votes, although the settings no longer list it: the new node replaces \
             it once it has caught up."
        )
    });
    learners.chain(missing).chain(removed).collect()
}

fn decode_entry(link: ChainedRecord) -> Option<AuditEntry> {
    let record = decode_record(&link.bytes).ok()?;
    Some(AuditEntry {
        topics: BTreeMap::new(),
        index: link.index,
        hash: Some(link.hash),
        record,
    })
}

#[cfg(test)]
mod tests;
