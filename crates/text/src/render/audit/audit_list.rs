//! The records that a search has found, as a table or as CSV.

use tanist_model::answer::audit::{AuditEntry, RecordList};
use tanist_model::answer::verification::MissingAuditRecords;

use super::history::{record, subjects, summary, unknown_period};
use crate::render::Style;
use crate::render::formatting::{
    TopicNames, count_text, escape, join_commas, table, table_text, utc_seconds, utc_text, wrap,
};
use crate::{Text, actions, text};

/// The first line of a CSV file.
pub const CSV_HEADER: &str = "record,time,about,who,kind,what_happened,hash\r\n";

/// Spreadsheets run a cell that begins with one of these characters as a formula.
const FORMULA_STARTS: &str = "=+-@＝＋－＠";

/// Returns one line for each record, and says what is left out.
pub(crate) fn records(list: &RecordList, style: Style) -> Text {
    let names = TopicNames::from_records(list.entries.iter().map(|entry| &entry.record)).brief();
    let subjects = subjects(&list.entries);
    let mut table = table(
        style,
        &["record", "time (UTC)", "about", "who", "what happened"],
    );
    for AuditEntry { index, record, .. } in &list.entries {
        let about = record.incident.and_then(|id| subjects.get(&id));
        table.add_row([
            index.to_string(),
            utc_seconds(record.wall_ms),
            about.map_or("-", String::as_str).to_owned(),
            escape(record.body.who().unwrap_or("-")),
            summary(record, &names).plain(),
        ]);
    }

    let mut text: Text = match (list.entries.is_empty(), &list.next) {
        (true, None) => "no matching records\n".into(),
        (true, Some(_)) => "no matching records so far\n".into(),
        (false, _) => text!(
            "{}\nDetails of a record: {}\n",
            table_text(&table),
            actions::command("tanist audit show NUMBER")
        ),
    };

    let mut notes = notes(list);
    if list.hidden > 0 {
        notes.push(format!(
            "`--all` also lists {}.",
            count_text(list.hidden, "routine record")
        ));
    }
    match list.next.as_ref().map(|next| (next.from, next.to)) {
        Some((Some(from), _)) => {
            notes.push(format!("To search newer records, use `--from {from}`."))
        }
        Some((None, Some(to))) => notes.push(format!("To search older records, use `--to {to}`.")),
        _ => {}
    }
    for note in notes {
        text.push(&wrap(&note, style));
    }

    text
}

/// Says how the node understood a search, and what went wrong.
pub fn notes(list: &RecordList) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(period) = list.period {
        let to = period.to_ms.map_or_else(|| "now".to_owned(), utc_seconds);
        notes.push(format!(
            "Period (UTC): {} to {to}.",
            utc_seconds(period.from_ms)
        ));
    }
    notes.extend(list.unknown.iter().copied().map(unknown_period));
    if !list.other_kinds.is_empty() {
        notes.push(format!(
            "The searched records have only these kinds: {}.",
            join_commas(&list.other_kinds)
        ));
    }
    notes.extend(unreadable_text(list));
    notes
}

/// Says that the list may be incomplete. Returns `None` if the node could read all records.
pub fn unreadable_text(list: &RecordList) -> Option<String> {
    (list.unreadable > 0).then(|| {
        format!(
            "This node cannot read {}: run `tanist audit verify`.",
            count_text(list.unreadable, "record")
        )
    })
}

/// Returns whether `tanist audit show` prints this text for the record, in upper or lower case.
pub fn contains_text(entry: &AuditEntry, wanted: &str) -> bool {
    let shown = record(entry, Style::plain(u16::MAX)).plain();
    shown.to_lowercase().contains(&wanted.to_lowercase())
}

/// Returns one line of CSV (RFC 4180) for each record, with the columns of [`CSV_HEADER`].
pub fn csv_rows(entries: &[AuditEntry]) -> String {
    let names = TopicNames::from_records(entries.iter().map(|entry| &entry.record));
    let subjects = subjects(entries);
    let mut rows = String::new();
    for AuditEntry {
        index,
        hash,
        record,
        ..
    } in entries
    {
        let about = record.incident.and_then(|id| subjects.get(&id));
        let cells = [
            index.to_string(),
            utc_text(record.wall_ms).replace(' ', "T") + "Z",
            about.cloned().unwrap_or_default(),
            record.body.who().unwrap_or_default().to_owned(),
            record.body.listed_kind(),
            summary(record, &names).plain(),
            hash.map(|hash| hash.to_string()).unwrap_or_default(),
        ];
        rows.push_str(&cells.map(|cell| csv_cell(&cell)).join(","));
        rows.push_str("\r\n");
    }

    rows
}

/// Quotes a cell, and puts an apostrophe wherever a formula could begin. The crate `csv` only
/// quotes.
///
/// A spreadsheet that expects another separator ignores the quotes. So a formula can also begin
/// after each comma or semicolon.
fn csv_cell(text: &str) -> String {
    let mut cell = String::new();
    let mut may_begin_cell = true;
    for letter in escape(text).chars() {
        if may_begin_cell && FORMULA_STARTS.contains(letter) {
            cell.push('\'');
        }
        cell.push(letter);
        if !letter.is_whitespace() && letter != '"' {
            may_begin_cell = matches!(letter, ',' | ';');
        }
    }

    format!("\"{}\"", cell.replace('"', "\"\""))
}

/// Returns a CSV row of the kind `missing` for each range of records that an export lacks.
pub fn csv_missing_rows(missing: &MissingAuditRecords) -> String {
    crate::render::missing_audit_records(missing)
        .iter()
        .map(|notice| csv_missing_row(notice))
        .collect()
}

/// Returns the CSV rows of one page of an export. The last page also gets a row for each period
/// whose audit records are missing.
pub fn csv_page(list: &RecordList) -> String {
    let mut rows = csv_rows(&list.entries);
    if list.next.is_none() {
        for period in &list.unknown {
            rows.push_str(&csv_missing_row(&unknown_period(*period)));
        }
    }
    rows
}

fn csv_missing_row(notice: &str) -> String {
    format!(",,,,missing,\"{notice}\",\r\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_cell_cannot_become_a_formula_or_a_row() {
        for (text, cell) in [
            ("orders-7, a=b", r#""orders-7, a=b""#),
            ("=1+1", r#""'=1+1""#),
            (" @SUM(A1)", r#"" '@SUM(A1)""#),
            ("a;-1", r#""a;'-1""#),
            ("a\",\"+1", r#""a"",""'+1""#),
            ("\t=1\n=2", r#""\u{9}=1\u{a}=2""#),
        ] {
            assert_eq!(csv_cell(text), cell);
        }
    }
}
