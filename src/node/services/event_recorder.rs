//! Records what changes in the Kafka cluster, and answers `tanist events`.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use tokio::time::{MissedTickBehavior, interval};

use crate::node::node_clock::NodeClock;
use tanist_failover::policy::Mode;
use tanist_model::answer::advice::Advice;
use tanist_model::answer::event::{
    ClusterChange, ClusterEvent, EventsView, PastPartitionView, PastState,
};
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::basics::moment::{Moment, Period};
use tanist_model::operator::query::{EventFilter, PastPartition};
use tanist_monitor::SharedMonitor;
use tanist_monitor::events::{ClusterState, LateReadings, changes, past_state, select};
use tanist_monitor::pauses::PauseHistory;
use tanist_platform::clock;
use tanist_store::events::EventFiles;
use tanist_text::render::moment_ms;

/// How often the cluster's state is compared with the previous one. A change that is undone within
/// this time may not be recorded.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);

/// How often the cluster's state is saved to disk. After a crash, the node records the changes
/// since the last save a second time.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// An answer has at most this many events, the newest ones.
const EVENTS_MAX: usize = 500;

/// The advice about timeouts considers the brokers' pauses of the last 7 days.
const PAUSES_WITHIN_MS: u64 = 7 * 24 * 3600 * 1000;

struct EventRecorder {
    files: EventFiles,
    last: Option<ClusterState>,
    late: LateReadings,
    unsaved: bool,
    saved_at: Option<Instant>,
    /// Whether the last write failed. Only the first failure is logged.
    failing: bool,
}

/// Compares the cluster's state with the previous one every second, and records the differences as
/// events, until the task is aborted.
pub(crate) async fn record_events(
    monitor: SharedMonitor,
    files: EventFiles,
    node_clock: NodeClock,
) {
    let mut recorder = EventRecorder {
        files,
        last: None,
        late: LateReadings::default(),
        unsaved: false,
        saved_at: None,
        failing: false,
    };
    let mut ticks = interval(COMPARE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        ticks.tick().await;
        let Some(state) = monitor.with(|monitor| monitor.cluster_state()) else {
            continue;
        };
        let now_wall_ms = node_clock.wall_ms();
        let noted = tokio::task::spawn_blocking(move || {
            recorder.note(state, now_wall_ms);
            recorder
        });
        // The task fails only if it panics or the runtime stops.
        let Ok(after) = noted.await else { return };
        recorder = after;
    }
}

impl EventRecorder {
    fn note(&mut self, mut state: ClusterState, wall_ms: u64) {
        let mut found = Vec::new();
        if self.last.is_none() {
            let (last_seen_wall_ms, last) = self.files.last_state().unzip();
            found.push(ClusterChange::Started { last_seen_wall_ms });
            self.last = last;
        }

        if let Some(last) = &self.last {
            state.keep_unread_from(last);
            self.late.correct(&mut state, last);
            found.extend(changes(last, &state));
        }

        let events: Vec<ClusterEvent> = found
            .into_iter()
            .map(|change| ClusterEvent { wall_ms, change })
            .collect();
        self.unsaved |= !events.is_empty();
        let mut written = self.files.append(&events);
        if written.is_ok()
            && self.unsaved
            && self.saved_at.is_none_or(|at| at.elapsed() >= SAVE_INTERVAL)
        {
            written = self.files.save_state(wall_ms, &state);
            self.unsaved = false;
            self.saved_at = Some(clock::now());
        }

        match &written {
            Err(error) if !self.failing => {
                let dir = self.files.dir().display();
                tracing::warn!(
                    %error,
                    %dir,
                    "cannot record changes of the cluster; they will be missing in `tanist events`"
                );
            }
            Err(_) | Ok(()) => {}
        }

        // A round without events writes nothing, so its success does not show that the disk works
        // again.
        self.failing = written.is_err() || (self.failing && events.is_empty());
        self.last = Some(state);
    }
}

/// Answers `tanist events`.
pub(crate) async fn list_events(
    files: &EventFiles,
    filter: EventFilter,
    now_wall_ms: u64,
) -> OperatorResponse {
    let period = Period::between(Some(filter.since), filter.until, now_wall_ms);
    let files = files.clone();
    let mut events = VecDeque::new();
    let mut left_out = 0;
    let read = tokio::task::spawn_blocking(move || {
        let recorded_since_wall_ms = files.read(period.from_ms, |event| {
            if !period.ends_before(event.wall_ms) {
                events.extend(select(event, &filter));
            }
            if events.len() > EVENTS_MAX {
                events.pop_front();
                left_out += 1;
            }
        })?;
        Ok(EventsView {
            now_wall_ms,
            events: events.into(),
            left_out,
            recorded_since_wall_ms,
        })
    });

    answer(read.await, |view| OperatorResponse::Events(Box::new(view)))
}

/// Advises longer timeouts of Kafka if brokers have often paused in the last days. Returns nothing
/// if no events can be read.
pub(crate) async fn advise_timeouts(
    files: &EventFiles,
    mode: Mode,
    now_wall_ms: u64,
) -> Vec<Advice> {
    let files = files.clone();
    let from_ms = now_wall_ms.saturating_sub(PAUSES_WITHIN_MS);
    let advice = tokio::task::spawn_blocking(move || {
        let mut history = PauseHistory::default();
        let read = files.read(from_ms, |event| history.note(&event));
        read.map(|_| history.advice(mode)).unwrap_or_default()
    });
    advice.await.unwrap_or_default()
}

/// Finds out who led a partition at a time.
pub(crate) async fn find_past_partition(
    files: &EventFiles,
    monitor: &SharedMonitor,
    PastPartition { partition, at }: PastPartition,
    now_ms: u64,
) -> OperatorResponse {
    // Times are given and shown in seconds, so a time means the end of its second.
    let at_wall_ms = now_ms.min(moment_ms(at, now_ms).saturating_add(999));
    let now = monitor.with(|monitor| monitor.partition(&partition).cloned());
    let files = files.clone();
    let read = tokio::task::spawn_blocking(move || {
        let filter = EventFilter {
            since: Moment::Ago(Duration::MAX),
            until: None,
            topic: None,
            partition: Some(partition.clone()),
            broker: None,
        };
        let mut events = Vec::new();
        let recorded_since = files.read(0, |event| events.extend(select(event, &filter)))?;
        let state = match recorded_since {
            Some(since_wall_ms) if at_wall_ms < since_wall_ms => {
                PastState::NotRecorded { since_wall_ms }
            }
            Some(_) | None => past_state(partition.number, at_wall_ms, &events, now.as_ref()),
        };

        Ok(PastPartitionView {
            partition,
            at_wall_ms,
            state,
        })
    });

    answer(read.await, |view| {
        OperatorResponse::PastPartition(Box::new(view))
    })
}

fn answer<T>(
    read: Result<std::io::Result<T>, tokio::task::JoinError>,
    response: impl FnOnce(T) -> OperatorResponse,
) -> OperatorResponse {
    match read {
        Ok(Ok(view)) => response(view),
        Ok(Err(error)) => {
            tracing::warn!(%error, "cannot read the recorded changes of the cluster");
            OperatorResponse::Refused(RequestRefusal::EventsUnreadable)
        }
        Err(_) => OperatorResponse::OutcomeUnknown,
    }
}
