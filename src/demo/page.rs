//! The page of `tanist demo --browser`: two simulated clusters get the same faults, and only one of
//! them has Tanist.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use maud::{Markup, html};
use tokio::sync::{Semaphore, mpsc, watch};

use crate::server::access::Access;
use crate::server::page::incident::Scale;
use crate::server::page::parts::{self, Sign};
use crate::server::page::{OPEN_PAGES_MAX, forms, frame, updates, wants_updates};
use crate::server::routes::secure;
use tanist_model::answer::incident::IncidentResponse;
use tanist_model::basics::ids::NodeId;
use tanist_model::kafka::timeouts::CLIENT_TIMEOUT;
use tanist_sim::demo::{
    DemoBroker, DemoCluster, DemoView, NodeState, PartitionState, Race, TimeSource, WritePause,
};
use tanist_sim::reviewer::EXAMPLE_RULES;
use tanist_text::render;
use tanist_text::render::formatting::join_and;

const REFRESH_INTERVAL: Duration = Duration::from_millis(500);

/// The time scale of the bars that show how long writes stop. It has five columns of 2 s.
const SCALE: Scale = Scale {
    step: Duration::from_secs(2),
};

/// The card of a broker shows at most this many partitions.
const TILES_MAX: usize = 6;

/// A fault that visitors can cause.
struct FaultText {
    /// Its name in commands.
    name: &'static str,
    button: &'static str,
    /// The state of the broker.
    state: &'static str,
    effect: &'static str,
}

const FAULTS: [FaultText; 4] = [
    FaultText {
        name: "kill",
        button: "Kill",
        state: "dead",
        effect: "Its process dies.",
    },
    FaultText {
        name: "hang",
        button: "Hang",
        state: "hangs",
        effect: "Its process hangs. Its connections stay open.",
    },
    FaultText {
        name: "client-cut",
        button: "Client cut",
        state: "cut off",
        effect: "Clients cannot connect to it. Other brokers can.",
    },
    FaultText {
        name: "disk-stall",
        button: "Disk stall",
        state: "disk hangs",
        effect: "It responds, but stores nothing. Kafka alone never notices.",
    },
];

/// Connects the page with the simulation.
#[derive(Clone)]
pub(super) struct DemoPage {
    pub view: watch::Receiver<Arc<DemoView>>,
    /// Sends each action of a visitor to the simulation, as the command that one would type in the
    /// terminal.
    pub commands: mpsc::Sender<String>,
    /// Tells the simulation that somebody has opened the page.
    pub opened: Arc<watch::Sender<bool>>,
    /// Where the nodes have their own pages.
    pub nodes: Vec<(NodeId, SocketAddr)>,
    /// The name of the visitor's language model.
    pub model: Option<String>,
}

#[derive(Clone)]
struct Server {
    page: DemoPage,
    free: Arc<Semaphore>,
}

/// Returns the routes of the page.
pub(super) fn router(page: DemoPage, access: Access) -> Router {
    let server = Server {
        page,
        free: Arc::new(Semaphore::new(OPEN_PAGES_MAX)),
    };
    let routes = Router::new()
        .route("/", get(show))
        .route("/do", post(command))
        .with_state(server);
    secure(routes, access)
}

async fn show(State(Server { page, free }): State<Server>, headers: HeaderMap) -> Response {
    if wants_updates(&headers) {
        return updates(free, REFRESH_INTERVAL, move || {
            let fragments = page.fragments();
            async move { Some(fragments) }
        });
    }
    page.opened.send_replace(true);
    Html(page.html().into_string()).into_response()
}

async fn command(
    State(Server { page, .. }): State<Server>,
    headers: HeaderMap,
    body: String,
) -> Response {
    if !forms::is_own(&headers) {
        return forms::foreign();
    }
    let mut view = page.view.clone();
    view.mark_unchanged();
    // If the simulation has ended, there is nothing to break any more.
    if let Some(command) = forms::field(&body, "do")
        && page.commands.send(command).await.is_ok()
    {
        let _ = view.changed().await;
    }
    Redirect::to("/").into_response()
}

impl DemoPage {
    fn html(&self) -> Markup {
        let view = self.view.borrow().clone();
        let content = html! {
            script src="/tanist.js" defer {}
            div.notice id="notice" role="status" tabindex="-1" hidden { div {
                b { "This page was last updated " span id="age" { "0\u{a0}s" } " ago." }
                " The demo has ended. Start it again with " code { "tanist demo --browser" } "."
            } }
            (frame::unsent())
            (self.header(&view))
            main.page id="main" data-live="/" { @for part in self.parts(&view) { (part) } }
            footer.foot {
                p {
                    "Kafka and its clients are simulated. The three Tanist nodes run the real code."
                }
            }
        };
        frame::document(&title(&view), &content)
    }

    fn header(&self, view: &DemoView) -> Markup {
        html! {
            header.top id="top" {
                a.brand href="/" {
                    svg.mark aria-hidden="true" { use href="#mark" {} } b { "Tanist demo" }
                }
                @if let Some(address) = self.living_node(view) {
                    a.button href={ "http://" (address) "/" } { "Open the cluster page" }
                }
            }
        }
    }

    /// Returns the page of a node that can answer, if there is one.
    fn living_node(&self, view: &DemoView) -> Option<SocketAddr> {
        let works = |id: &NodeId| {
            view.nodes.iter().any(|(own, state)| {
                own == id && matches!(state, NodeState::Leader | NodeState::Follower)
            })
        };
        self.nodes
            .iter()
            .find(|(id, _)| works(id))
            .map(|(_, address)| *address)
    }

    fn fragments(&self) -> Vec<String> {
        let view = self.view.borrow().clone();
        [title(&view), self.header(&view)]
            .into_iter()
            .chain(self.parts(&view))
            .map(maud::PreEscaped::into_string)
            .collect()
    }

    fn parts(&self, view: &DemoView) -> Vec<Markup> {
        let (sign, headline, more) = verdict(view);
        vec![
            parts::verdict(sign, &headline, &more),
            race(view),
            faults(view),
            html! { div.halves id="tanist" { (self.log(view)) (nodes(view)) } },
            self.review(view),
            results(view),
        ]
    }

    /// Shows the language model's review of the last failover, or explains how to get one.
    fn review(&self, view: &DemoView) -> Markup {
        let plan = view.story.as_ref().and_then(|story| story.plan.as_ref());
        html! { section.part id="review" {
            (parts::heading(
                "What the language model says",
                "It holds each plan against your house rules. Here, no failover waits for it.",
            ))
            @if let Some(model) = &self.model {
                @for line in plan.iter().flat_map(|plan| &plan.review) { p { (line) } }
                @if plan.is_none() {
                    p.soft { "Nothing yet. Break b2, whose partitions can go to b4." }
                }
                p.soft { (model) " knows these example rules:" }
                ol.rules { @for rule in EXAMPLE_RULES { li { (rule) } } }
                @if let Some(address) = self.living_node(view) {
                    p {
                        "Ask it in the "
                        a href={ "http://" (address) "/chat" } { "chat" }
                        " to keep orders for one day."
                    }
                }
            } @else {
                p.soft {
                    "No model is set up. It would be asked whether each plan is right, and keeps \
                     these example rules:" }
                ol.rules { @for rule in EXAMPLE_RULES { li { (rule) } } }
                p.soft {
                    "To see its review, set " code { "OPENAI_API_KEY" } " and add "
                    code { "--llm-model NAME" } ". Choose a large model, because small ones \
                    approve bad plans. For your own server, such as Ollama:" }
                p {
                    code {
                        "tanist demo --browser --llm-url http://localhost:11434/v1 \
                         --llm-model NAME"
                    }
                }
            }
        } }
    }

    /// What Tanist did, with a link to the page of the incident.
    fn log(&self, view: &DemoView) -> Markup {
        let link = view.story.as_ref().zip(self.living_node(view));
        html! {
            section.part {
                header {
                    div { h2 { "What Tanist did" } " " p { "Times count from the failure." } }
                    @if let Some((story, address)) = link {
                        a href={ "http://" (address) "/incidents/" (story.report.id) } {
                            "Open the incident"
                        }
                    }
                }
                @let stages = view.story.as_ref().map_or(&[][..], |story| &story.stages);
                @if let (Some(story), []) = (&view.story, stages) {
                    p { (story.headline) " " (story.reason.plain()) }
                }
                @if view.story.is_none() { p.soft { "Nothing yet. It watches all brokers." } }
                @if !stages.is_empty() { table.table { tbody {
                    @for stage in stages {
                        tr { td.num.nowrap { (render::duration(stage.after)) } td { (stage.text) } }
                    }
                } } }
            }
        }
    }
}

fn title(view: &DemoView) -> Markup {
    let (_, headline, _) = verdict(view);
    html! { title { (headline.trim_end_matches('.')) " | Tanist demo" } }
}

/// Returns a note about running producers if this fault leaves requests without a response, or else
/// an empty string. Such producers wait for their own timeout. The demo measures at the brokers, so
/// its times are then true only for new clients.
fn running_clients(fault: &str) -> String {
    if !matches!(fault, "hang" | "disk-stall") {
        return String::new();
    }
    format!(
        " These times are for new clients: running producers wait for their own timeout, by \
         default up to {} s.",
        CLIENT_TIMEOUT.as_secs()
    )
}

/// Says what happened last, and how long writes stopped.
fn verdict(view: &DemoView) -> (Sign, String, String) {
    let Some(race) = &view.race else {
        let more =
            "Tanist gives its partitions to the other brokers. Kafka alone first waits for 9 s.";
        return (
            Sign::Waiting,
            "Break a Kafka broker, and compare.".to_owned(),
            more.to_owned(),
        );
    };

    if let Some(broker) = view.awaited_broker {
        let more = "Your fault follows in a few seconds, when its replicas are in sync.";
        return (
            Sign::Waiting,
            format!("{broker} starts again first."),
            more.to_owned(),
        );
    }

    let broker = race.broker;
    let [with, alone] = race.pauses;
    let [cluster, _] = &view.clusters;
    let broken: Vec<_> = cluster
        .brokers
        .iter()
        .filter(|one| one.fault.is_some())
        .map(|one| one.id)
        .collect();

    if broken.len() > 1 && cluster.refusing > 0 {
        let more = "Kafka needs two replicas in sync for each write, so a failover cannot always \
                    help: repair a broker.";
        return (
            Sign::Bad,
            format!("{} are broken at once.", join_and(broken)),
            more.to_owned(),
        );
    }

    let happened = happened(race);
    if race.is_repaired {
        let leads = cluster
            .brokers
            .iter()
            .any(|one| one.id == broker && !one.leads.is_empty());
        let next = if leads {
            "leads partitions again"
        } else {
            "gets its partitions when it has been healthy for 20 s"
        };

        return match (with, alone) {
            (WritePause::Over(..), WritePause::Over(..)) => (
                Sign::Good,
                format!(
                    "Writes stopped for {} with Tanist, and for {} without.",
                    time_text(with),
                    time_text(alone)
                ),
                format!(
                    "{broker} is back, and {next}.{}",
                    running_clients(race.kind.into())
                ),
            ),
            _ => (
                Sign::Good,
                format!("{broker} is back."),
                format!("It {next}."),
            ),
        };
    }

    let kafka = match alone {
        WritePause::None => String::new(),
        WritePause::Ongoing(_) => format!("Kafka alone still waits for {broker}."),
        WritePause::Over(..) | WritePause::UntilRepaired(..) => {
            format!("Kafka alone needed {}.", time_text(alone))
        }
    };
    match with {
        WritePause::None => (Sign::Good, format!("{happened}, but writes go on."), kafka),
        WritePause::Over(..) | WritePause::UntilRepaired(..) => {
            let who = who_has_helped(view);
            let more = format!("{who} {kafka}{}", running_clients(race.kind.into()));
            (
                Sign::Good,
                format!(
                    "{happened}, and writes were back after {}.",
                    time_text(with)
                ),
                more,
            )
        }
        WritePause::Ongoing(_) => (
            Sign::Bad,
            format!("{happened}, and some partitions refuse writes."),
            kafka,
        ),
    }
}

fn who_has_helped(view: &DemoView) -> String {
    let Some(report) = view.story.as_ref().map(|story| &story.report) else {
        return String::new();
    };

    let broker = report.broker;
    match report.response {
        IncidentResponse::MovedLeadership { .. } if report.partitions_led == 0 => {
            format!("Tanist has taken {broker} out of the ISRs.")
        }
        IncidentResponse::MovedLeadership { .. } => {
            format!("Tanist has given the partitions of {broker} to other brokers.")
        }
        IncidentResponse::Unfinished => String::new(),
        _ => "Kafka itself did that: Tanist did not act.".to_owned(),
    }
}

fn happened(race: &Race) -> String {
    let broker = race.broker;
    match <&str>::from(race.kind) {
        "kill" => format!("{broker} died"),
        "hang" => format!("{broker} hangs"),
        "client-cut" => format!("Clients cannot connect to {broker}"),
        "disk-stall" => format!("The disk of {broker} hangs"),
        other => format!("{broker} has a fault ({other})"),
    }
}

/// Both clusters below each other, with the same time scale.
fn race(view: &DemoView) -> Markup {
    let [with, alone] = &view.clusters;
    let pauses = view
        .race
        .as_ref()
        .map_or([WritePause::None; 2], |race| race.pauses);
    let [pause, pause_alone] = pauses;
    let race = view.race.as_ref();
    let repair_from = wait_for_repair(view);
    html! {
        div.part id="race" {
            div.race.demo {
                (SCALE.axis())
                (cluster("with", "With Tanist", with, pause, race, repair_from))
                (cluster("alone", "Kafka alone", alone, pause_alone, race, None))
            }
            ul.legend aria-label="Legend" {
                li { b.tile { "p0" } " accepts writes" }
                li { b.tile.did { "p1" } " accepts writes on another broker" }
                li { b.tile.stopped { "p5" } " refuses writes" }
                @if repair_from.is_some() { li {
                    svg.bar.thick aria-hidden="true" { rect.lost width="100%" height="100%" {} }
                    " wait for a repair, because partitions lacked replicas"
                } }
            }
        }
    }
}

/// If the failure left partitions that no new leader could help, returns the time at which Tanist's
/// failover ended. From then on, these partitions waited for a repair.
fn wait_for_repair(view: &DemoView) -> Option<Duration> {
    let story = view.story.as_ref()?;
    if story.report.broker != view.race.as_ref()?.broker || story.report.cost?.beyond_help == 0 {
        return None;
    }

    let last = story.stages.last();
    Some(last.map_or(Duration::ZERO, |stage| stage.after))
}

fn cluster(
    id: &str,
    name: &str,
    cluster: &DemoCluster,
    pause: WritePause,
    race: Option<&Race>,
    repair_from: Option<Duration>,
) -> Markup {
    let (time, source) = pause.time();
    let is_ongoing = matches!(pause, WritePause::Ongoing(_));
    let (bar, fill) = if id == "with" {
        ("did", None)
    } else {
        (
            "",
            Some(if is_ongoing {
                "url(#hatch-bad)"
            } else {
                "url(#hatch)"
            }),
        )
    };

    let note = match (pause, race) {
        (WritePause::Ongoing(_), Some(race)) => format!("still waiting for {}", race.broker),
        (WritePause::Over(..), _) => "writes are back".to_owned(),
        (WritePause::UntilRepaired(..), _) => "until the repair".to_owned(),
        _ => String::new(),
    };
    let head = format!("{id}-head");
    html! {
        section id=(id) aria-labelledby=(head) {
            div.row.total {
                div.at {
                    b.bad[is_ongoing] { (render::duration(time)) } " "
                    @if !time.is_zero() { p { (source_text(source)) } }
                }
                " "
                div {
                    h2 id=(head) { (name) } " "
                    p {
                        @match (cluster.refusing, cluster.partitions) {
                            (0, _) => { "All partitions accept writes." },
                            (refusing, all) => { (refusing) " of " (all) " refuse writes." },
                        }
                    }
                }
                " " svg.lane aria-hidden="true" { @if !time.is_zero() {
                    @if repair_from.is_some() {
                        rect.lost width=(SCALE.percent(time)) height="100%" {}
                    }
                    @let own = repair_from.unwrap_or(time).min(time);
                    rect class=(bar) fill=[fill] width=(SCALE.percent(own)) height="100%" {}
                    @if time < Duration::from_secs(7) {
                        text.bad[is_ongoing] x=(SCALE.percent_after(time)) y="50%" { (note) }
                    }
                } }
            }
            ul.desk { @for one in &cluster.brokers { (broker(one, cluster)) } }
        }
    }
}

fn source_text(source: TimeSource) -> &'static str {
    match source {
        TimeSource::Simulator => "by simulator",
        TimeSource::AuditLog => "by audit log",
        TimeSource::Calculation => "calculated",
    }
}

/// Words the time of a pause as `tanist why` does, or says that the simulator has measured it.
fn time_text(pause: WritePause) -> String {
    let (time, source) = pause.time();
    let time = render::duration(time);
    match source {
        TimeSource::Simulator => format!("{time} (measured by the simulator)"),
        TimeSource::AuditLog => time,
        TimeSource::Calculation => format!("about {time} (calculated)"),
    }
}

fn broker(one: &DemoBroker, cluster: &DemoCluster) -> Markup {
    let state = one.fault.map(|name| {
        FAULTS
            .iter()
            .find(|fault| fault.name == name)
            .map_or(name, |fault| fault.state)
    });
    html! {
        li.broker.down[one.fault.is_some() && !one.leads.is_empty()] {
            p.head {
                b { (one.id) } " "
                @match state {
                    Some(state) => span.bad { (state) },
                    None => span.soft {
                        @if one.leads.is_empty() { "leads nothing yet" } @else { "leads" }
                    },
                }
            }
            @if one.fault.is_some() && one.leads.is_empty() {
                p.soft { (new_leaders_text(cluster)) }
            }
            p.tiles { @for (number, state) in one.leads.iter().take(TILES_MAX) {
                @match state {
                    PartitionState::Serves => b.tile { "p" (number) },
                    PartitionState::ServesElsewhere => b.tile.did {
                        "p" (number) span.visually-hidden { " moved" }
                    },
                    PartitionState::RefusesWrites => {
                        b.tile.stopped { "p" (number) span.visually-hidden { " refuses writes" } }
                    },
                }
                " "
            } }
            @if one.leads.len() > TILES_MAX {
                p.soft { "and " (one.leads.len() - TILES_MAX) " more" }
            }
        }
    }
}

/// Says which brokers lead partitions that another one led before.
fn new_leaders_text(cluster: &DemoCluster) -> String {
    let took_over = |broker: &&DemoBroker| {
        broker
            .leads
            .iter()
            .any(|(_, state)| *state == PartitionState::ServesElsewhere)
    };
    let names: Vec<String> = cluster
        .brokers
        .iter()
        .filter(took_over)
        .map(|broker| broker.id.to_string())
        .collect();

    if names.is_empty() {
        String::new()
    } else {
        format!("{} took over.", names.join(" and "))
    }
}

/// A button that sends a command. The updates show its effect.
fn button(command: &str, label: &str, subject: &str, is_main: bool) -> Markup {
    let class = if is_main { "button main" } else { "button" };
    html! {
        button class=(class) name="do" value=(command) {
            (label) span.visually-hidden { " " (subject) }
        }
        " "
    }
}

fn faults(view: &DemoView) -> Markup {
    let [with, _] = &view.clusters;
    html! {
        section.part id="faults" {
            (parts::heading(
                "Break it yourself",
                "Both clusters are simulated. They get the same leaders, then the same fault.",
            ))
            form.desk method="post" action="/do" data-stay {
                @for one in &with.brokers { fieldset id={ "break-" (one.id) } {
                    legend { (one.id) }
                    @if let Some(fault) = one.fault {
                        @let label = if fault == "kill" { "Start" } else { "Repair" };
                        (button(&format!("heal {}", one.id), label, &one.id.to_string(), true))
                    } @else { @for fault in &FAULTS {
                        (button(
                            &format!("{} {}", fault.name, one.id),
                            fault.button,
                            &one.id.to_string(),
                            false,
                        ))
                    } }
                } }
            }
        }
    }
}

fn nodes(view: &DemoView) -> Markup {
    html! {
        section.part {
            (parts::heading(
                "Tanist can fail, too",
                "Two of its three nodes are enough. Kill one, then a broker.",
            ))
            form method="post" action="/do" data-stay { table.table {
                thead { tr {
                    th scope="col" { "Node" }
                    th scope="col" { "Role" }
                    th.num scope="col" { span.visually-hidden { "Faults" } }
                } }
                tbody { @for (id, state) in &view.nodes {
                    @let name = id.to_string();
                    tr {
                        th scope="row" { (name) }
                        td { @match state {
                            NodeState::Leader => "leader",
                            NodeState::Follower => "follower",
                            NodeState::Dead => span.bad { "dead" },
                            NodeState::CutOff => span.bad { "cut off" },
                        } }
                        td.num { div.actions { @match state {
                            NodeState::Dead => {
                                (button(&format!("restart {id}"), "Start", &name, true))
                            },
                            NodeState::CutOff => {
                                (button(&format!("join {id}"), "Connect", &name, true))
                            },
                            NodeState::Leader | NodeState::Follower => {
                                (button(&format!("crash {id}"), "Crash", &name, false))
                                (button(&format!("cut {id}"), "Cut", &name, false))
                            },
                        } } }
                    }
                } }
            } }
        }
    }
}

/// The results of the faults that visitors have tried.
fn results(view: &DemoView) -> Markup {
    let running = |name: &str| {
        view.race
            .as_ref()
            .filter(|race| !race.has_other_faults && <&str>::from(race.kind) == name)
    };
    let times = |name: &str| {
        view.results
            .get(name)
            .or_else(|| Some(&running(name)?.pauses))
    };

    let measured = |name: &str, place: usize| match times(name).and_then(|pauses| pauses.get(place))
    {
        None => html! { span.soft { "try it" } },
        Some(WritePause::None) => html! { "not at all" },
        Some(WritePause::Ongoing(_)) => html! { "still waiting" },
        Some(pause @ WritePause::Over(..)) => html! { (time_text(*pause)) },
        // The repair came before Kafka noticed the crash or hang. Without the repair, the pause
        // would have been longer.
        Some(pause @ WritePause::UntilRepaired(..)) if matches!(name, "kill" | "hang") => {
            html! { "more than " (time_text(*pause)) }
        }
        Some(WritePause::UntilRepaired(..)) => html! { "until the repair" },
    };

    html! {
        section.part id="results" {
            (parts::heading("How long writes stop",
                "The last result with one fault at a time. A write counts if all in-sync \
                 replicas have it."))
            table.table {
                thead { tr {
                    th scope="col" { "Fault" }
                    th.wide scope="col" { "What it does to a broker" }
                    th.num scope="col" { "With Tanist" }
                    th.num scope="col" { "Kafka alone" }
                } }
                tbody { @for fault in &FAULTS { tr {
                    th scope="row" { (fault.button) }
                    td.wide { (fault.effect) (running_clients(fault.name)) }
                    td.num { b { (measured(fault.name, 0)) } }
                    td.num { (measured(fault.name, 1)) }
                } } }
            }
        }
    }
}
