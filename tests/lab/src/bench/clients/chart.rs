//! Draws the README's table as an SVG bar chart, with one panel for each fault that lasts.
//!
//! The colours are CSS classes, so that they follow the reader's light or dark scheme. The chart
//! has its own background, because the page around it can have the other scheme.

use super::measurement::Summary;
use super::plan::{BrokerFault, Row};
use super::report::Overview;

/// The size, the styles and the fixed texts.
const HEAD: &str = include_str!("chart.svg.in");

/// Where the title of each panel begins. All lengths are pixels.
const PANELS: [(u64, u64); 6] = [
    (LEFT, 64),
    (456, 64),
    (686, 64),
    (LEFT, 194),
    (456, 194),
    (686, 194),
];
const LEFT: u64 = 226;
const ROW_HEIGHT: u64 = 23;
const BAR_WIDTH_MAX: u64 = 210;

pub(super) fn draw(overview: &Overview) -> String {
    let cells = overview.rows.iter().flat_map(|(_, cells)| cells);
    let longest_ms = cells.map(|cell| cell.writes.max.ms).fold(1, u64::max);

    let mut lines = Vec::new();
    for (fault, (x, y)) in BrokerFault::IN_README.into_iter().zip(PANELS) {
        lines.push(format!(
            r#"<text x="{x}" y="{y}" font-weight="600">{fault}</text>"#
        ));
    }

    for (number, (row, cells)) in (1_u64..).zip(&overview.rows) {
        for (cell, (x, top)) in cells.iter().zip(PANELS) {
            let y = top + number * ROW_HEIGHT;
            lines.push(format!(r#"<g transform="translate({x} {y})">"#));
            if x == LEFT {
                lines.push(format!(r#"<text x="-10" text-anchor="end">{row}</text>"#));
            }
            lines.push(bar(*row, &cell.writes, longest_ms));
            lines.push("</g>".to_owned());
        }
    }

    let caption = &overview.caption;
    lines.push(format!(
        r#"<text class="note" x="16" y="327">{caption}</text>"#
    ));
    format!("{HEAD}{}\n</svg>\n", lines.join("\n"))
}

fn bar(row: Row, cell: &Summary, longest_ms: u64) -> String {
    let class = if row.has_trio() { "tanist" } else { "kafka" };
    let [median, max] =
        [cell.median, cell.max].map(|pause| (pause.ms * BAR_WIDTH_MAX).div_ceil(longest_ms));

    let rect = format!(r#"rect class="{class}" y="-14" height="18""#);
    let mut svg = format!(r#"<{rect} width="{max}" opacity=".4"/><{rect} width="{median}"/>"#);
    if !cell.max.has_ended {
        svg.push_str(&format!(
            r#"<path class="{class}" d="M{max} -14l9 9l-9 9z"/>"#
        ));
    }

    // A long bar leaves no room for its figures, so they stand inside of it.
    let x = if max > BAR_WIDTH_MAX * 6 / 10 {
        6
    } else {
        max + 6
    };
    format!(r#"{svg}<text x="{x}">{cell}</text>"#)
}
