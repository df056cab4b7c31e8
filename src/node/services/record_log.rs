//! Logs each committed record. A collector of logs thus keeps a copy of the chain's head outside
//! of the trio, even while this node cannot store records.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::driver::HistoryUpdate;
use tanist_controller::event::CommittedRecord;
use tanist_model::basics::ids::RecordIndex;
use tanist_text::render;

/// Collectors select lines by this name, so it must not change with the name of the module.
const TARGET: &str = "tanist::audit";

/// Logs the records after `stored`, and passes on all updates.
///
/// Raft replays records after a start. A record is logged before it is stored, so an earlier
/// process has logged those up to `stored`.
pub(crate) fn log_records(
    mut updates: mpsc::UnboundedReceiver<HistoryUpdate>,
    stored: RecordIndex,
) -> mpsc::UnboundedReceiver<HistoryUpdate> {
    let (sender, receiver) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Some(update) = updates.recv().await {
            let update = match update {
                HistoryUpdate::Record(committed) if committed.head.index > stored => {
                    let committed = Arc::new(*committed);
                    log_record(&committed).await;
                    HistoryUpdate::Record(Box::new(Arc::unwrap_or_clone(committed)))
                }
                HistoryUpdate::FetchUpTo(head) if head.index > stored => {
                    tracing::info!(
                        target: TARGET,
                        index = head.index.0,
                        hash = %head.hash,
                        kind = "snapshot",
                        "this node skips ahead to this record; see the logs of the other nodes"
                    );
                    HistoryUpdate::FetchUpTo(head)
                }
                other => other,
            };

            if sender.send(update).is_err() {
                break;
            }
        }
    });

    receiver
}

async fn log_record(committed: &Arc<CommittedRecord>) {
    // Format the line on another thread. A decision can name many topics, and the failover that it
    // starts needs the runtime's threads right now.
    let shared = Arc::clone(committed);
    let wording = tokio::task::spawn_blocking(move || render::record_log_line(&shared.record));
    // If the wording panics, the fields still identify the record.
    let line = wording.await.unwrap_or_default();

    let record = &committed.record;
    tracing::info!(
        target: TARGET,
        index = committed.head.index.0,
        hash = %committed.head.hash,
        kind = record.body.kind(),
        incident = record.incident.map(|id| id.0),
        who = record.body.who(),
        written_by = %record.written_by,
        term = record.term.0,
        wall_ms = record.wall_ms,
        "{line}"
    );
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use tanist_model::audit::record::Body;
    use tanist_model::basics::chain::ChainHead;
    use tanist_model::basics::ids::RaftIndex;
    use tanist_model::fixture::history;

    #[tokio::test]
    async fn new_records_are_logged_with_index_and_hash() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .json()
            .with_writer(file.reopen().unwrap());
        let _guard = tracing::subscriber::set_default(subscriber.finish());

        let (sender, updates) = mpsc::unbounded_channel();
        let mut passed_on = log_records(updates, RecordIndex(2));
        let mut head = ChainHead::GENESIS;
        for (index, mut record) in history() {
            if let Body::Paused { reason, .. } = &mut record.body {
                *reason = "ä\nforged line".repeat(1_000);
            }
            head = head.extend(b"a record");
            let committed = CommittedRecord {
                raft_index: RaftIndex(index.0),
                head,
                bytes: Vec::new(),
                record,
            };
            sender
                .send(HistoryUpdate::Record(Box::new(committed)))
                .unwrap();
            passed_on.recv().await.unwrap();
        }

        let log = std::fs::read_to_string(file.path()).unwrap();
        let lines: Vec<Value> = log
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap()["fields"].take())
            .collect();
        assert_eq!(lines.len(), history().len() - 2, "{log}");
        assert_eq!(lines[0]["index"], 3);
        assert_eq!(lines[1]["incident"], 4);
        let hash = head.hash.to_string();
        assert_eq!(lines.last().unwrap()["hash"], hash);

        let pause = lines.iter().find(|line| line["kind"] == "paused").unwrap();
        let message = pause["message"].as_str().unwrap();
        assert_eq!(pause["who"], "olga");
        assert!(message.starts_with("olga paused Tanist"), "{message}");
        assert!(
            message.ends_with("...") && !message.contains('\n'),
            "{message}"
        );
    }
}
