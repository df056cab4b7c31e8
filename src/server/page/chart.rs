//! Charts of the last hour, as plain SVG, with the incidents and changes on their time axis.

use maud::{Markup, html};

use super::parts;
use super::site::Site;
use tanist_model::answer::event::ClusterChange;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::trend::{KEPT_FOR, Measure, POINTS, STEP_MS, Trend, TrendsView};
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::moment::Moment;
use tanist_model::change::request::ChangeCommand;
use tanist_model::operator::query::{EventFilter, TrendQuery};
use tanist_model::operator::request::RequestBody;
use tanist_text::render::answer::trends as text;
use tanist_text::render::{self, sentences};

/// The widths that a chart can have, in points. Soon after the node's start there is little data,
/// and a narrower chart leaves less of its time axis empty.
const WIDTHS: [usize; 3] = [20, 60, POINTS];

/// The height of a chart in its own coordinates. One point is 1 wide.
const HEIGHT: u64 = 100;

/// The small chart in a row of a list has at most this many points, so that a page with 200 groups
/// stays small.
const SMALL_LINE_POINTS_MAX: usize = 30;

/// A chart marks at most this many incidents and changes, because more could not be told apart.
/// Marks about the page's own broker or topic are preferred, then the newest ones.
const MARKS_MAX: usize = 8;

/// How many incidents are requested for the marks of a chart. This is enough for a rolling restart
/// of a large cluster.
const INCIDENTS_MAX: u32 = 100;

/// An incident or a change that is marked on the time axis of a chart.
struct Mark {
    wall_ms: u64,
    /// The class that gives it its colour and its shape.
    kind: &'static str,
    text: String,
    /// Whether it is about the broker or the topic of this page.
    is_own: bool,
}

struct TimeAxis {
    newest_wall_ms: u64,
    width: usize,
}

/// Returns `None` if Tanist does not respond.
pub(super) async fn ask(site: &Site, query: TrendQuery) -> Option<TrendsView> {
    if let OperatorResponse::Trends(view) = site.ask(RequestBody::Trends(query)).await {
        Some(view)
    } else {
        None
    }
}

/// Returns the part of a page with all charts of a broker, a topic or a group.
pub(super) async fn last_hour(site: &Site, query: TrendQuery) -> Markup {
    let (view, mut marks) = tokio::join!(ask(site, query.clone()), marks(site, &query));
    let view = view.unwrap_or_default();
    let axis = TimeAxis::of(&view);
    marks.retain(|mark| axis.begin_wall_ms() <= mark.wall_ms);
    marks.sort_by_key(|mark| (mark.is_own, mark.wall_ms));
    marks.drain(..marks.len().saturating_sub(MARKS_MAX));
    marks.sort_by_key(|mark| mark.wall_ms);
    let note = match view
        .trends
        .iter()
        .map(|trend| trend.points.len())
        .max()
        .unwrap_or(0)
    {
        0 => "Tanist has no values yet. Of more than 10,000 topics or groups, it keeps only those \
              with traffic or lag."
            .to_owned(),
        POINTS => "Times are in UTC.".to_owned(),
        known => format!(
            "Tanist has values since {} UTC.",
            text::minute_text(axis.time_of(known - 1))
        ),
    };

    html! { section.part id="last-hour" {
        (parts::heading("The last hour", &note))
        div.charts { @for trend in &view.trends { (chart(trend, &axis, &marks)) } }
        @if !marks.is_empty() { ul.legend { @for mark in &marks { li {
            svg.marker.(mark.kind) aria-hidden="true" { line x1="50%" x2="50%" y2="100%" {} }
            span { (text::minute_text(mark.wall_ms)) " " (parts::linked(&mark.text)) }
        } } } }
    } }
}

/// Returns the marks for the time axis: the incidents of the last hour, the changes that Tanist has
/// started, and the recorded changes of topics, including those made with other tools.
async fn marks(site: &Site, query: &TrendQuery) -> Vec<Mark> {
    let (broker, topic) = match query {
        TrendQuery::Broker(broker) => (Some(*broker), None),
        TrendQuery::Topic(topic) => (None, Some(topic.clone())),
        TrendQuery::Group(_) | TrendQuery::Groups(_) => (None, None),
    };
    let has_subject = broker.is_some() || topic.is_some();
    let (incidents, changes, events) = tokio::join!(
        site.ask(RequestBody::Incidents {
            since: Moment::Ago(KEPT_FOR),
            until: None,
            limit: INCIDENTS_MAX
        }),
        site.ask(RequestBody::Change(ChangeCommand::List)),
        site.ask(RequestBody::Events(EventFilter {
            since: Moment::Ago(KEPT_FOR),
            until: None,
            topic,
            partition: None,
            broker
        })),
    );

    let mut marks = Vec::new();
    if let OperatorResponse::Incidents(view) = incidents {
        marks.extend(view.incidents.iter().map(|incident| {
            let text = format!(
                "{}: {}",
                incident.id,
                sentences::past_problem(incident.kind, incident.broker)
            );
            Mark {
                wall_ms: incident.began_wall_ms,
                kind: "bad",
                text,
                is_own: broker == Some(incident.broker),
            }
        }));
    }

    if let OperatorResponse::Changes(changes) = changes {
        let started = changes.iter().filter(|change| {
            use ChangeStatus::{Done, Failed, Paused, Running};
            matches!(
                change.status,
                Running | Paused { .. } | Done | Failed { .. }
            )
        });
        marks.extend(started.filter_map(|change| {
            let text = format!(
                "{} was requested: {}",
                change.id?,
                render::request_text(&change.request)
            );
            Some(Mark {
                wall_ms: change.requested_wall_ms,
                kind: "wait",
                text,
                is_own: false,
            })
        }));
    }

    if let OperatorResponse::Events(mut view) = events {
        use ClusterChange::{PartitionsAdded, ReplicasAdded, TopicSetting};
        view.events.retain(|event| {
            matches!(
                event.change,
                TopicSetting { .. } | PartitionsAdded { .. } | ReplicasAdded { .. }
            )
        });

        // Keep one event for each point of the chart. A change can have many events, and their
        // marks would overlap.
        view.events.dedup_by_key(|event| event.wall_ms / STEP_MS);
        let rows = view.events.iter().zip(render::event_rows(&view));
        marks.extend(rows.map(|(event, (_, text))| Mark {
            wall_ms: event.wall_ms,
            kind: "wait",
            text,
            is_own: has_subject,
        }));
    }

    marks
}

fn chart(trend: &Trend, axis: &TimeAxis, marks: &[Mark]) -> Markup {
    let measure = trend.measure;
    let width = axis.width;
    let top = top_of(trend);
    let (line, area) = paths(&trend.points, width, top);
    html! { figure.chart {
        figcaption {
            span { (text::title(measure)) } " " b { (text::value_text(measure, trend.now())) }
        }
        span.scale { (text::value_text(measure, Some(top))) }
        svg role="img" aria-label=(text::summary(trend)) {
            svg viewBox={ "0 0 " (width) " " (HEIGHT) } preserveAspectRatio="none" {
                path.area d=(area) {} path.line d=(line) {}
                // The browser shows the title under the pointer.
                @for (age, point) in trend.points.iter().enumerate().take(width) {
                    rect x=(width - 1 - age) width="1" height=(HEIGHT) {
                        title {
                            (text::minute_text(axis.time_of(age))) ": "
                            (text::value_text(measure, *point))
                        }
                    }
                }
            }
            @for mark in marks {
                @let x = axis.percent(mark.wall_ms);
                g.marker.(mark.kind) { line x1=(x) x2=(x) y2="100%" {} }
            }
        }
        ol.times aria-hidden="true" {
            li { (text::minute_text(axis.begin_wall_ms())) }
            li { (text::minute_text(axis.time_of(width / 2 - 1))) }
            li { "now" }
        }
    } }
}

/// Returns the small line of one of the trends, for a row of a list.
pub(super) fn small_line(view: &TrendsView, name: &str) -> Markup {
    let Some(trend) = view.trends.iter().find(|trend| trend.of == name) else {
        return html! {};
    };

    let width = TimeAxis::of(view).width;
    let joined = width.div_ceil(SMALL_LINE_POINTS_MAX);
    let points: Vec<Option<u32>> = trend
        .points
        .chunks(joined)
        .map(|some| some.iter().copied().max().flatten())
        .collect();
    let (line, _) = paths(&points, width / joined, top_of(trend));
    html! {
        svg.small-line role="img" aria-label=(text::summary(trend))
            viewBox={ "0 0 " (width / joined) " " (HEIGHT) } preserveAspectRatio="none"
        {
            path.line d=(line) {}
        }
    }
}

/// Returns the value at the top of a chart's vertical axis. Each measure has a minimum for it, so
/// that normal values stay near the bottom and noise does not look alarming.
fn top_of(trend: &Trend) -> u32 {
    let lowest = match trend.measure {
        Measure::LagSeconds => 60,
        Measure::UnreadRecords => 1000,
        Measure::BytesPerSecond => 100,
        Measure::ResponseMicroseconds => 50_000,
        Measure::Leaders => 1,
        Measure::ReplicaLagSeconds => 10,
    };
    trend.highest().unwrap_or(0).max(lowest)
}

/// Returns the line through the points, and the area below it. Both have a gap where a value is not
/// known.
fn paths(newest_first: &[Option<u32>], width: usize, top: u32) -> (String, String) {
    let placed: Vec<(usize, Option<u32>)> =
        (0..width).rev().zip(newest_first.iter().copied()).collect();
    let mut line = String::new();
    let mut area = String::new();
    for run in placed.split(|(_, point)| point.is_none()) {
        let height = |point: &Option<u32>| {
            HEIGHT - u64::from(point.unwrap_or(0).min(top)) * HEIGHT / u64::from(top)
        };
        let (Some((newest, _)), Some((oldest, _))) = (run.first(), run.last()) else {
            continue;
        };

        // Draw each point at the end of its 30 s, so that the line ends with the newest value. A
        // flat piece after that value would look as if a rising trend had stopped.
        let corners: Vec<String> = run
            .iter()
            .map(|(x, point)| format!("{} {}", x + 1, height(point)))
            .collect();
        let outline = format!("M{}H{oldest}", corners.join(" "));
        area += &format!("{outline}V{HEIGHT}H{}z", newest + 1);
        line += &outline;
    }

    (line, area)
}

impl TimeAxis {
    fn of(view: &TrendsView) -> Self {
        let known = view
            .trends
            .iter()
            .map(|trend| trend.points.len())
            .max()
            .unwrap_or(0);
        Self {
            newest_wall_ms: view.newest_wall_ms,
            width: WIDTHS
                .into_iter()
                .find(|width| known <= *width)
                .unwrap_or(POINTS),
        }
    }

    /// Returns when the point with this index begins.
    fn time_of(&self, age: usize) -> u64 {
        self.newest_wall_ms
            .saturating_sub(u64::try_from(age).unwrap_or(0).saturating_mul(STEP_MS))
    }

    fn begin_wall_ms(&self) -> u64 {
        self.time_of(self.width - 1)
    }

    /// Returns the place of a time, as a percentage of the width.
    fn percent(&self, wall_ms: u64) -> String {
        let span = self.newest_wall_ms.saturating_add(STEP_MS) - self.begin_wall_ms();
        let permille = wall_ms.saturating_sub(self.begin_wall_ms()).min(span) * 1000 / span;
        format!("{}.{}%", permille / 10, permille % 10)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_has_a_gap_where_a_value_is_not_known() {
        let (line, area) = paths(&[Some(10), Some(5), None, Some(0)], 20, 10);
        assert_eq!(line, "M20 0 19 50H18M17 100H16");
        assert_eq!(area, "M20 0 19 50H18V100H20zM17 100H16V100H17z");
        assert_eq!(paths(&[None], 20, 10), (String::new(), String::new()));
    }

    #[test]
    fn marks_stand_at_their_time() {
        let axis = TimeAxis {
            newest_wall_ms: 3_570_000,
            width: POINTS,
        };
        assert_eq!(
            [0, 900_000, 3_590_000, 9_000_000].map(|at| axis.percent(at)),
            ["0.0%", "25.0%", "99.7%", "100.0%"]
        );
    }
}
