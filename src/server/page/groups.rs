//! The pages of consumer groups: all of them, one of them, and those of a topic.

use maud::{Markup, html};

use super::chart;
use super::controls::with_controls;
use super::frame::Tab;
use super::parts::{self, Sign};
use super::site::{Page, Site};
use crate::server::access::Visitor;
use tanist_model::answer::group::{GroupView, GroupsView, Progress, Standing};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::input::TopicName;
use tanist_model::operator::query::{GroupQuery, TrendQuery};
use tanist_model::operator::request::RequestBody;
use tanist_text::Text;
use tanist_text::render::answer::groups as text;
use tanist_text::render::{self, Style};

/// Returns the page of the group with this name, or of all groups.
///
/// The page has the same parts even if the group is not found. Live updates only replace existing
/// parts, and an open page must be able to say that its group was deleted.
pub(super) async fn page(site: &Site, name: Option<&str>) -> Page {
    let query = GroupQuery {
        name: name.map(str::to_owned),
        ..GroupQuery::default()
    };
    let mut last_hour = html! { section.part id="last-hour" {} };
    let (sign, headline, more, [first, second]) = match ask(site, query).await {
        Ok(view) => match view.groups.first().filter(|_| name.is_some()) {
            Some(group) => {
                let now = view.read_wall_ms;
                let sign = sign(group);
                let more = explanation(group, now, &site.visitor);
                last_hour = chart::last_hour(site, TrendQuery::Group(group.name.clone())).await;
                (
                    sign,
                    text::verdict(group, now),
                    more,
                    [members(group, now), partitions(group, now)],
                )
            }
            None => {
                let more = parts::linked(&text::blind_spots(&view).join(" "));
                let all = html! { (search()) (list(site, &view).await) };
                (
                    view.groups.first().map_or(Sign::Unknown, sign),
                    text::headline(&view),
                    more,
                    [all, html! {}],
                )
            }
        },
        Err(why) => {
            let (headline, more) = parts::first_sentence(&why);
            (
                Sign::Unknown,
                headline,
                with_controls(&more, &site.visitor),
                [search(), html! {}],
            )
        }
    };

    let parts = vec![
        parts::verdict(sign, &headline, &more),
        last_hour,
        html! { section.part id="groups" { (first) } },
        html! { section.part id="partitions" { (second) } },
    ];
    Page {
        title: headline.trim_end_matches('.').to_owned(),
        tab: Tab::Groups,
        parts,
    }
}

/// Returns the part of a topic's page with the groups that read it.
pub(super) async fn of_topic(site: &Site, topic: &TopicName) -> Markup {
    let answer = ask(
        site,
        GroupQuery {
            name: None,
            topics: [topic.text().to_owned()].into(),
        },
    )
    .await;
    html! { section.part id="groups" { @match answer {
        Ok(view) => {
            (parts::heading(
                "Consumer groups",
                &format!("{} {}", text::headline(&view), text::blind_spots(&view).join(" ")),
            ))
            (list(site, &view).await)
        },
        Err(why) => (parts::heading(
            "Consumer groups",
            &with_controls(&parts::full_sentence(&why), &site.visitor)
        )),
    } } }
}

/// Asks the node about consumer groups. An error is the text that says why there is no answer.
async fn ask(site: &Site, query: GroupQuery) -> Result<Box<GroupsView>, Text> {
    match site.ask(RequestBody::Groups(query)).await {
        OperatorResponse::Groups(view) => Ok(view),
        other => Err(render::answer_text(&other, Style::plain(u16::MAX))),
    }
}

fn sign(group: &GroupView) -> Sign {
    match group.standing() {
        Standing::InTrouble => Sign::Warning,
        Standing::NotKnown => Sign::Unknown,
        Standing::KeepsUp if group.retention.is_some() => Sign::Warning,
        Standing::KeepsUp => Sign::Good,
    }
}

fn explanation(group: &GroupView, now_wall_ms: u64, visitor: &Visitor) -> Markup {
    with_controls(
        &Text::join(text::explanation(group, now_wall_ms), " "),
        visitor,
    )
}

/// Returns the address of a group's page.
pub(super) fn address(name: &str) -> String {
    format!(
        "/groups?name={}",
        form_urlencoded::byte_serialize(name.as_bytes()).collect::<String>()
    )
}

fn search() -> Markup {
    html! { header {
        div {
            h2 { "Consumer groups" } " "
            p { "The worst first. Each line shows the lag of the last hour." }
        }
        form.actions action="/groups" {
            label.actions.soft {
                "Group " input name="name" placeholder="billing" required size="14";
            }
            button.button { "Show" }
        }
    } }
}

async fn list(site: &Site, view: &GroupsView) -> Markup {
    let now = view.read_wall_ms;
    let visitor = &site.visitor;
    // Show no trends if the list is limited to a topic. A trend covers all topics of a group, so it
    // would contradict the lag in its row.
    let names = view.groups.iter().map(|group| group.name.clone()).collect();
    let trends = if view.query.topics.is_empty() {
        chart::ask(site, TrendQuery::Groups(names)).await
    } else {
        None
    };

    let rows = view.groups.iter().map(|group| {
        let link = html! { a href=(address(&group.name)) { (render::escape(&group.name)) } };
        let topics =
            html! { @for topic in &group.topics { a href={ "/topics/" (topic) } { (topic) } " " } };
        let line = trends
            .as_ref()
            .map(|all| chart::small_line(all, &group.name))
            .unwrap_or_default();
        (
            html! { span.with-line { (link) (line) } },
            vec![html! { (text::members_text(group)) }, topics],
            group.progress,
        )
    });

    html! {
        @for group in text::explained(view) {
            p { b { (text::verdict(group, now)) } " " (explanation(group, now, visitor)) }
        }
        (table("Group", &["Members", "Topics"], rows.collect(), now))
        @if let Some(note) = text::left_out(view.count, view.groups.len(), "group") {
            p.soft { (note) }
        }
    }
}

fn members(group: &GroupView, now_wall_ms: u64) -> Markup {
    let rows = group.members.iter().map(|row| {
        let more = vec![html! { (row.member.host) }, html! { (row.partition_count) }];
        (
            html! { (render::escape(&row.member.name)) },
            more,
            row.progress,
        )
    });
    html! {
        (parts::heading(
            "Members",
            if group.members.is_empty() { "Tanist sees none." } else { "The worst first." },
        ))
        (table("Member", &["Host", "Partitions"], rows.collect(), now_wall_ms))
    }
}

fn partitions(group: &GroupView, now_wall_ms: u64) -> Markup {
    let rows = group.partitions.iter().map(|row| {
        let link = html! { a href={ "/topics/" (row.partition.topic) } { (row.partition) } };
        (link, vec![html! { (text::reader(row)) }], row.progress)
    });
    html! {
        (parts::heading(
            "Partitions",
            &format!("Read at {}.", render::time_text(now_wall_ms, now_wall_ms)),
        ))
        (table("Partition", &["Member"], rows.collect(), now_wall_ms))
        @if let Some(note) =
            text::left_out(group.partition_count, group.partitions.len(), "partition")
        {
            p.soft { (note) }
        }
    }
}

/// Each row has a name, more cells and its progress. A narrow screen shows only the name and the
/// lag.
fn table(
    name: &str,
    more: &[&str],
    rows: Vec<(Markup, Vec<Markup>, Progress)>,
    now_wall_ms: u64,
) -> Markup {
    let [lag, records, since, pace] = text::PROGRESS_COLUMNS;
    html! { @if !rows.is_empty() { table.table {
        thead { tr {
            th scope="col" { (name) } @for heading in more { th.wide scope="col" { (heading) } }
            th.num scope="col" { (lag) } th.num scope="col" { (records) }
            th.num.wide scope="col" { (since) } th.num.wide scope="col" { (pace) }
        } }
        tbody { @for (name, more, progress) in rows {
            @let [lag, records, since, pace] = text::progress_cells(progress, now_wall_ms);
            tr {
                th scope="row" { (name) } @for cell in more { td.wide { (cell) } }
                td.num { @if progress.is_behind { b.warn { (lag) } } @else { (lag) } }
                td.num { (records) }
                td.num.wide { (since) } td.num.wide { (pace) }
            }
        } }
    } } }
}
