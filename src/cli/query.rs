//! Sends a request from the command line to a node, and prints the answer.

use std::io::{IsTerminal as _, Write};
use std::time::Duration;

use anyhow::Context as _;

use super::chat::{Prompt, ask, chat};
use super::client::{ApiEndpoint, is_unavailable};
use super::demotion::{await_maintenance, follow_change};
use super::export_range::{ExportRange, marked_header};
use super::progress_bar::ProgressBar;
use super::repeat::watch;
use super::wait::{Wait, await_change};
use super::{dry_run, mcp};
use crate::command_language::address::AskError;
use crate::command_language::arguments::{ExportPart, ListAmount, Listing, Query};
use crate::command_language::demotion::incident_to_undo;
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::command_language::people::{create_token, token_request};
use crate::command_language::respondent::{Respondent, print, render};
use crate::command_language::terminal;
use tanist_change_planner::write_reassignment;
use tanist_model::answer::replication::PartitionView;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::restart_check::RestartObjection;
use tanist_model::answer::verification::MissingAuditRecords;
use tanist_model::audit::change::ChangeStatus;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::operator::audit_search::AuditSearch;
use tanist_model::operator::query::{PartitionPage, PartitionQuery, RestartCheck};
use tanist_model::operator::request::RequestBody;
use tanist_text::render::audit::audit_list::{
    CSV_HEADER, csv_missing_rows, csv_page, unreadable_text,
};

const RESTART_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Sends the query and writes the answer to `out`.
///
/// Errors: [`AskError`] if there is no response, or an I/O error if writing fails.
pub(super) async fn run_query(
    query: Query,
    mut node: ApiEndpoint,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let answer = match query {
        Query::Single(body) => return run_request(body, None, &mut node, style, out).await,
        Query::AwaitChange { command, wait } => {
            let body = RequestBody::Change(command);
            return run_request(body, Some(wait), &mut node, style, out).await;
        }
        Query::Failback(broker) => {
            let body = match incident_to_undo(&mut node, broker).await? {
                Some(incident) => RequestBody::Undo { incident },
                None => RequestBody::Change(ChangeCommand::propose(ChangeRequest::Promote {
                    brokers: [broker].into(),
                })),
            };
            return run_request(body, None, &mut node, style, out).await;
        }
        Query::Alerts => match node.ask(&RequestBody::Status).await? {
            OperatorResponse::Status(view) => {
                out.write_all(style.alerts(&view).as_bytes())?;
                return Ok(ExitStatus::Yes);
            }
            other => other,
        },
        Query::Nodes => match node.ask(&RequestBody::Status).await? {
            OperatorResponse::Status(view) => {
                out.write_all(style.nodes(&view).as_bytes())?;
                return Ok(ExitStatus::Yes);
            }
            other => other,
        },
        Query::List(listing) => list(&mut node, &listing, style).await?,
        Query::Ask(sentence) => return ask(&mut node, sentence, style, out).await,
        Query::Chat => {
            let prompt = if terminal::is_stdin() {
                Prompt::Shown
            } else {
                Prompt::Hidden
            };
            return chat(&mut node, std::io::stdin().lines(), prompt, style, out).await;
        }
        Query::Csv(search) => return export_csv(&mut node, *search, style, out).await,
        Query::Mcp => return mcp::serve(node).await,
        Query::Watch(listing) => return watch(&mut node, &listing, style, out).await,
        Query::RestartCheck { check, wait } => {
            restart_check(&mut node, check, wait, style, out).await?
        }
        Query::Restart(call) => return call.run(&mut node, style, out).await,
        Query::Reassignment(command) => match node.ask(&RequestBody::Change(command)).await? {
            OperatorResponse::Change(view) if view.plan.partition_count() == 0 => {
                let message =
                    "this change moves no partitions, so kafka-reassign-partitions cannot \
                     make it"
                        .to_owned();
                return Err(CommandError {
                    status: ExitStatus::No,
                    message,
                }
                .into());
            }
            OperatorResponse::Change(view) => {
                let names = ClusterMetadata {
                    topics: view.topics,
                    ..ClusterMetadata::default()
                };
                writeln!(out, "{}", write_reassignment(&view.plan, &names))?;
                return Ok(ExitStatus::Yes);
            }
            other => other,
        },
        Query::NewToken(person) => {
            let token = create_token().context("the system has no random numbers")?;
            match node
                .ask(&token_request(person.clone(), Some(&token)))
                .await?
            {
                OperatorResponse::Change(view) if view.summary.status == ChangeStatus::Done => {
                    out.write_all(style.new_token(&person, &token).as_bytes())?;
                    if style.format == OutputFormat::Table {
                        // Standard output has only the token, so that it can become a token file.
                        writeln!(
                            std::io::stderr(),
                            "\nThis is the new token of {person}, for all nodes. Tanist does not \
                             show it again.\n\
                             To change what {person} may do: tanist people role NAME ROLE"
                        )?;
                    }
                    return Ok(ExitStatus::Yes);
                }
                other => other,
            }
        }
        Query::Export { part } => return export(&mut node, part, style, out).await,
        Query::SingleFailures(question) => dry_run::single_failures(&mut node, &question).await?,
        Query::Snapshot { file, anonymous } => {
            return dry_run::save(&mut node, &file, anonymous, style, out).await;
        }
    };

    print(&mut node, &answer, style, out).await
}

/// Sends one request and writes its answer. Waits for its change up to `wait`. Without that, it
/// waits only for the leaders of a demotion or a promotion.
async fn run_request(
    body: RequestBody,
    wait: Option<Duration>,
    node: &mut ApiEndpoint,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let answer = node.ask_or_preview(&body).await?;
    if matches!(&body, RequestBody::Change(ChangeCommand::Propose { .. })) && is_preview(&answer) {
        out.write_all(style.render(&answer)?.as_bytes())?;
        // Scripts must notice that Tanist has not accepted the request.
        return Ok(ExitStatus::No);
    }

    match (&body, &answer) {
        (_, OperatorResponse::Change(view)) if let Some((id, wait)) = view.summary.id.zip(wait) => {
            await_change(node, id, wait, style, out).await
        }
        (RequestBody::BeginMaintenance { brokers, .. }, OperatorResponse::Maintenance(_)) => {
            style.print(&answer, out)?;
            await_maintenance(node, brokers, style, out).await
        }
        (RequestBody::Change(ChangeCommand::Propose { .. }), OperatorResponse::Change(view))
            if view.plan.request.demotes_or_promotes() =>
        {
            follow_change(node, view, style, out).await
        }
        _ => print(node, &answer, style, out).await,
    }
}

/// Writes all matching audit records as CSV. A problem is returned as an error instead of being
/// written to `out`, so that its text does not end up in the CSV file.
pub(super) async fn export_csv(
    node: &mut impl Respondent,
    search: AuditSearch,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    out.write_all(CSV_HEADER.as_bytes())?;

    let mut lacks = MissingAuditRecords::default();
    let mut next = Some(search.for_export());
    while let Some(search) = next {
        let answer = node.ask(&RequestBody::AuditList(Box::new(search))).await?;
        if let OperatorResponse::Incomplete { missing, .. } = &answer {
            lacks = missing.clone();
        }

        let answer = answer.without_notice();
        let OperatorResponse::Records(list) = answer else {
            let status = ExitStatus::of_answer(&answer);
            let message = style.render(&answer)?;
            return Err(CommandError { status, message }.into());
        };
        if let Some(message) = unreadable_text(&list) {
            let status = ExitStatus::No;
            return Err(CommandError { status, message }.into());
        }

        out.write_all(csv_page(&list).as_bytes())?;
        next = list.next;
    }

    out.write_all(csv_missing_rows(&lacks).as_bytes())?;
    if lacks.unstored_from.is_some() {
        let status = ExitStatus::No;
        let message = tanist_text::render::missing_audit_records(&lacks).join(" ");
        return Err(CommandError { status, message }.into());
    }

    Ok(ExitStatus::Yes)
}

fn is_preview(answer: &OperatorResponse) -> bool {
    matches!(answer, OperatorResponse::Change(view) if view.summary.id.is_none())
}

pub(super) async fn list(
    node: &mut ApiEndpoint,
    listing: &Listing,
    style: OutputStyle,
) -> Result<OperatorResponse, AskError> {
    match listing {
        Listing::Brokers => node.ask(&RequestBody::Brokers).await,
        Listing::Partitions {
            topic,
            problem,
            filter,
            amount,
        } => {
            let limit = if *amount == ListAmount::Fitting {
                style.rows()
            } else {
                None
            };
            let page = limit.map_or(PartitionPage::After(None), |limit| PartitionPage::Worst {
                limit,
            });
            list_partitions(
                node,
                PartitionQuery {
                    topic: topic.clone(),
                    problem: *problem,
                    filter: filter.clone(),
                    page,
                },
            )
            .await
        }
    }
}

/// Lists partitions, if necessary from several pages.
async fn list_partitions(
    node: &mut ApiEndpoint,
    mut query: PartitionQuery,
) -> Result<OperatorResponse, AskError> {
    let answer = node.ask(&RequestBody::Partitions(query.clone())).await?;
    let OperatorResponse::Partitions(mut view) = answer else {
        return Ok(answer);
    };

    while let Some(last) = view.more_after.take() {
        query.page = PartitionPage::After(Some(last));
        let answer = node.ask(&RequestBody::Partitions(query.clone())).await?;
        let OperatorResponse::Partitions(next) = answer else {
            return Ok(answer);
        };
        view.partitions.extend(next.partitions);
        // Stop if the next page does not advance. Otherwise this loop would never end.
        view.more_after = next.more_after.filter(|next| last < *next);
    }

    PartitionView::sort_worst_first(&mut view.partitions);
    Ok(OperatorResponse::Partitions(view))
}

/// Asks until the broker may be restarted or the time is over. Writes what it waits for, but not to
/// JSON output.
///
/// A node that does not respond may be restarting itself, so this also waits for the node.
async fn restart_check(
    node: &mut ApiEndpoint,
    check: RestartCheck,
    wait: Duration,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<OperatorResponse> {
    let mut wait = Wait::begin(wait, RESTART_CHECK_INTERVAL, style.format).await;
    loop {
        let answer = node.ask(&RequestBody::RestartCheck(check)).await;
        if wait.is_over() || !may_change(&answer) {
            return Ok(answer?);
        }

        let progress = match &answer {
            Ok(answer) => render(node, answer, style).await?,
            Err(error) => format!("{error}\n"),
        };
        wait.pause(&progress, out).await?;
    }
}

/// Returns whether the answer to a restart check can be different later.
fn may_change(answer: &Result<OperatorResponse, AskError>) -> bool {
    match answer {
        Ok(OperatorResponse::RestartCheck(view)) => {
            let unknown = |reason: &RestartObjection| {
                matches!(reason, RestartObjection::UnknownBroker { .. })
            };
            !view.may_restart && !view.reasons.iter().any(unknown)
        }
        other => is_unavailable(other),
    }
}

/// Writes the records of an export. Both output formats get the exact lines that the hash chain
/// covers.
async fn export(
    node: &mut ApiEndpoint,
    part: ExportPart,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let mut range = ExportRange::ask(part, node, style).await?;
    let mut from = range.first;
    // On a terminal, the records themselves show the progress.
    let bar = (!std::io::stdout().is_terminal()).then(|| ProgressBar { of: "records" });
    loop {
        let with_header = from == range.first;
        let answer = node
            .ask(&RequestBody::AuditExport { from, with_header })
            .await?;
        let OperatorResponse::ExportPage { lines, next, last } = answer else {
            return style.print(&answer, out);
        };
        for (place, mut line) in lines.into_iter().enumerate() {
            if with_header && place == 0 {
                line = String::from_utf8(marked_header(line.into_bytes(), part)?)?;
            }
            writeln!(out, "{line}")?;
            if range.ends_with(line.as_bytes()) {
                return Ok(ExitStatus::Yes);
            }
        }
        if let Some((bar, next)) = bar.as_ref().zip(next) {
            bar.show_export(next, last);
        }
        match next {
            // Stop if the next page does not advance. Otherwise this loop would never end.
            Some(next) if from < next => from = next,
            Some(_) | None => return Ok(ExitStatus::Yes),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::{Arc, Mutex};

    use tokio::io::AsyncReadExt as _;
    use tokio::net::UnixListener;

    use super::*;
    use crate::command_language::address::ApiAddress;
    use crate::server::socket::tests::serve_in;
    use tanist_model::answer::advice::{Advice, AdviceView, Goal, Problem, Remedy};
    use tanist_model::answer::change::{ChangeSummary, ChangeView, ChangeWait};
    use tanist_model::answer::replication::{PartitionCounts, PartitionsView};
    use tanist_model::answer::response::RequestRefusal;
    use tanist_model::answer::restart_check::RestartCheckView;
    use tanist_model::answer::status::{BrokerView, StatusView};
    use tanist_model::audit::gap::{AuditGap, AuditGapReason};
    use tanist_model::basics::chain::ChainHead;
    use tanist_model::basics::ids::{BrokerId, PartitionId, RecordIndex, TopicId};
    use tanist_model::basics::risk::Risk;
    use tanist_model::change::demotion::DemotionEnd;
    use tanist_model::change::plan::{ChangePlan, ChangePreview};
    use tanist_model::change::refusal::ChangeRefusal;
    use tanist_model::change::request::{BalanceGoal, ChangeRequest};
    use tanist_model::change::restart::Interruption;
    use tanist_model::operator::query::{PartitionFilter, PartitionProblem};
    use tanist_model::operator::request::OperatorRequest;
    use tanist_text::chat::{Context, Names, understand};
    use tanist_text::render::Style;

    /// Starts a node that answers with `answer`. It stops with the test's runtime.
    async fn node(
        answer: impl Fn(OperatorRequest) -> OperatorResponse + Send + Sync + 'static,
    ) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        serve_in(folder.path(), move |request| {
            std::future::ready(answer(request))
        })
        .await;
        folder
    }

    fn endpoint(folder: &tempfile::TempDir) -> ApiEndpoint {
        ApiEndpoint {
            token: None,
            address: ApiAddress::Unix(folder.path().join("s")),
            tls: None,
            others: Vec::new(),
        }
    }

    async fn run(query: Query, node: ApiEndpoint) -> (ExitStatus, String) {
        let form = OutputStyle {
            format: OutputFormat::Table,
            style: Style::plain(100),
            terminal_lines: None,
        };
        let mut out = Vec::new();
        let status = run_query(query, node, form, &mut out).await.unwrap();
        (status, String::from_utf8(out).unwrap())
    }

    #[tokio::test]
    async fn request_without_response_is_repeated_once_with_same_id() {
        let asked = Arc::new(Mutex::new(Vec::new()));
        let received = asked.clone();
        let silent = node(move |request| {
            received.lock().unwrap().push(request.id);
            OperatorResponse::OutcomeUnknown
        })
        .await;
        let (status, _) = run(Query::Single(RequestBody::Resume), endpoint(&silent)).await;
        assert_eq!(status, ExitStatus::Unreachable);
        let asked = asked.lock().unwrap();
        assert_eq!(asked.len(), 2);
        assert_eq!(asked.first(), asked.last());
    }

    #[tokio::test]
    async fn unanswered_question_is_not_said_to_take_effect() {
        let silent = node(|request| OperatorResponse::unanswered(&request.body)).await;
        for (request, may_take_effect) in
            [(RequestBody::Status, false), (RequestBody::Resume, true)]
        {
            let (status, text) = run(Query::Single(request), endpoint(&silent)).await;
            assert_eq!(
                (status, text.contains("taken effect")),
                (ExitStatus::Unreachable, may_take_effect),
                "{text}"
            );
        }
    }

    #[tokio::test]
    async fn request_may_have_taken_effect_if_the_node_dies() {
        let folder = tempfile::tempdir().unwrap();
        let node = UnixListener::bind(folder.path().join("s")).unwrap();
        let death = async {
            let (mut connection, _) = node.accept().await.unwrap();
            let mut received = Vec::new();
            while !received.windows(6).any(|text| text == b"resume") {
                assert_ne!(connection.read_buf(&mut received).await.unwrap(), 0);
            }
            drop(node);
        };

        let mut session = endpoint(&folder);
        let (answer, ()) = tokio::join!(session.ask(&RequestBody::Resume), death);
        assert!(
            matches!(answer, Err(AskError::NoResponse { .. })),
            "{answer:?}"
        );
    }

    /// Advises to balance the leaders.
    fn advice() -> AdviceView {
        let request = ChangeRequest::Balance {
            what: BalanceGoal::Leaders,
            bytes_max: None,
        };
        let problem = Problem::UnevenLoad {
            goal: Goal::Leaders,
            before_percent: 210,
            after_percent: 104,
        };

        let remedy = Remedy::Refused {
            request,
            refusal: ChangeRefusal::NothingToChange,
        };
        AdviceView {
            advice: vec![Advice { problem, remedy }],
            ..AdviceView::default()
        }
    }

    /// Returns the preview of a change, as a node in mode `observe` answers it.
    fn preview(request: ChangeRequest) -> OperatorResponse {
        let plan = ChangePlan {
            request: request.clone(),
            risk: Risk::Reversible,
            steps: Vec::new(),
            finally: None,
            preview: ChangePreview::default(),
            warnings: Vec::new(),
        };
        let waits = Some(ChangeWait::ObserveOnly);

        let summary = ChangeSummary {
            id: None,
            approvals_needed: 0,
            waits,
            ..ChangeSummary::sample(request)
        };
        let topics = BTreeMap::new();
        let plan = Arc::new(plan);
        let view = ChangeView {
            summary,
            plan,
            replaces: None,
            overlaps: Vec::new(),
            topics,
            effect: None,
            review: None,
        };

        OperatorResponse::Change(Box::new(view))
    }

    #[tokio::test]
    async fn change_is_only_shown_if_tanist_only_observes() {
        let node = node(|request| match request.body {
            RequestBody::Change(ChangeCommand::Preview { request, .. }) => preview(request),
            _ => OperatorResponse::Refused(RequestRefusal::ObserveOnly),
        })
        .await;
        let request = ChangeRequest::Balance {
            what: BalanceGoal::Leaders,
            bytes_max: None,
        };

        let ask = |command| run(Query::Single(RequestBody::Change(command)), endpoint(&node));
        let (status, text) = ask(ChangeCommand::propose(request.clone())).await;
        let expected = "This is only a preview. Nothing was recorded.\nTanist only observes. ";
        assert!(
            text.starts_with(expected) && text.contains("act.mode=approve"),
            "{text}"
        );
        assert_eq!(status, ExitStatus::No);
        assert_eq!(
            ask(ChangeCommand::preview(request)).await,
            (ExitStatus::Yes, text)
        );
    }

    #[tokio::test]
    async fn maintenance_tells_scripts_if_the_leaders_have_not_moved() {
        let node = node(|request| match request.body {
            RequestBody::Status => {
                let demote = ChangeRequest::Demote {
                    brokers: [BrokerId(2)].into(),
                    end: DemotionEnd::AfterWork,
                };
                let change = ChangeSummary {
                    waits: Some(ChangeWait::TanistPaused),
                    ..ChangeSummary::sample(demote)
                };
                let brokers = vec![BrokerView {
                    partitions_led: 1,
                    ..BrokerView::silent(BrokerId(4), Duration::ZERO)
                }];

                OperatorResponse::Status(Box::new(StatusView {
                    changes: vec![change],
                    brokers,
                    ..StatusView::empty()
                }))
            }
            _ => OperatorResponse::Maintenance(BTreeMap::new()),
        })
        .await;

        for (broker, expected) in [
            (2, ExitStatus::Held),
            (3, ExitStatus::Yes),
            (4, ExitStatus::Held),
        ] {
            let brokers = [BrokerId(broker)].into();
            let lasts = Duration::from_hours(2);
            let begin = RequestBody::BeginMaintenance {
                brokers,
                lasts,
                reason: "disks".parse().unwrap(),
            };
            assert_eq!(
                run(Query::Single(begin), endpoint(&node)).await.0,
                expected,
                "b{broker}"
            );
        }
    }

    #[tokio::test]
    async fn chat_keeps_topic_and_choices() {
        let node = node(|request| match request.body {
            RequestBody::Interpret { sentence, focus } => {
                let topics = ["orders".to_owned()].into();
                let names = Names {
                    topics,
                    ..Names::default()
                };
                let context = Context {
                    names: &names,
                    focus: &focus,
                    now: jiff::civil::DateTime::MIN,
                };
                OperatorResponse::Interpreted(Box::new(understand(&sentence, context)))
            }
            RequestBody::Change(ChangeCommand::Advise) => {
                OperatorResponse::Advice(Box::new(advice()))
            }
            _ => OperatorResponse::OutcomeUnknown,
        })
        .await;

        let typed = [
            "make orders safer",
            "1",
            "",
            "add 6 partitions to it",
            "what do you recommend?",
            "1",
            "zzz",
            "exit",
            "status",
        ];

        let lines = typed.iter().map(|line| Ok((*line).to_owned()));
        let style = OutputStyle {
            format: OutputFormat::Table,
            style: Style::plain(200),
            terminal_lines: None,
        };
        let mut session = endpoint(&node);
        let mut out = Vec::new();
        let status = chat(&mut session, lines, Prompt::Hidden, style, &mut out)
            .await
            .unwrap();
        let text = String::from_utf8(out).unwrap();

        let expected = [
            "  1. tanist change replicas orders 3",
            "> tanist change replicas orders 3",
            "> tanist change partitions orders --by 6",
            "> tanist advise",
            "> tanist change balance --leaders",
            "I do not understand this",
        ];
        let places: Vec<Option<usize>> = expected.iter().map(|part| text.find(part)).collect();
        assert!(
            places.iter().all(Option::is_some) && places.is_sorted(),
            "{text}"
        );

        assert_eq!(
            (status, text.contains("tanist status")),
            (ExitStatus::Yes, false),
            "{text}"
        );
    }

    #[tokio::test]
    async fn another_node_answers_if_the_first_is_down() {
        let folder = node(|_| OperatorResponse::Maintenance(BTreeMap::new())).await;
        let down = ApiAddress::Unix(folder.path().join("down"));
        let ask = |others| {
            let endpoint = ApiEndpoint {
                token: None,
                address: down.clone(),
                tls: None,
                others,
            };
            run(Query::Single(RequestBody::Maintenance), endpoint)
        };

        let (status, text) = ask(vec![endpoint(&folder).address]).await;
        assert_eq!(
            (status, text.as_str()),
            (ExitStatus::Yes, "no broker is in maintenance\n")
        );
    }

    #[tokio::test]
    async fn export_writes_all_pages() {
        let page = |request: OperatorRequest| {
            let RequestBody::AuditExport {
                from: RecordIndex(from),
                ..
            } = request.body
            else {
                panic!("{request:?}")
            };
            let next = (from < 2).then_some(RecordIndex(from + 1));
            OperatorResponse::ExportPage {
                last: tanist_model::basics::ids::RecordIndex(9),
                lines: vec![format!("{{\"index\":{from}}}")],
                next,
            }
        };

        let history = node(page).await;
        let (status, text) = run(
            Query::Export {
                part: ExportPart {
                    from: RecordIndex(1),
                    since: None,
                    until: None,
                },
            },
            endpoint(&history),
        )
        .await;
        assert_eq!(
            (status, text.as_str()),
            (ExitStatus::Yes, "{\"index\":1}\n{\"index\":2}\n")
        );
    }

    #[tokio::test]
    async fn restart_check_waits_until_the_answer_is_yes() {
        let asked = Arc::new(Mutex::new(0));
        let count = asked.clone();
        let node = node(move |request| {
            let RequestBody::RestartCheck(check) = request.body else {
                panic!("{request:?}")
            };

            let mut asked = count.lock().unwrap();
            *asked += 1;
            let reasons = if *asked < 3 {
                vec![RestartObjection::NoMajority]
            } else {
                vec![]
            };
            let may_restart = reasons.is_empty();
            let broker = check.broker;
            let relieved = BTreeMap::new();

            let view = RestartCheckView {
                impacts: Vec::new(),
                broker,
                may_restart,
                has_lost_records: false,
                reasons,
                is_down: false,
                relieved,
            };
            OperatorResponse::RestartCheck(view)
        })
        .await;

        let check = RestartCheck {
            broker: BrokerId(2),
            interruption: Interruption::Forbidden,
        };
        let ask = |seconds| Query::RestartCheck {
            check,
            wait: Duration::from_secs(seconds),
        };
        let (status, text) = run(ask(0), endpoint(&node)).await;
        assert_eq!(
            (status, text.starts_with("NO, do not restart b2 now:\n")),
            (ExitStatus::No, true),
            "{text}"
        );

        let (status, text) = run(ask(60), endpoint(&node)).await;
        assert!(
            text.ends_with("waiting for up to 1 min more\n\nyes, b2 may be restarted now\n"),
            "{text}"
        );
        assert_eq!((status, *asked.lock().unwrap()), (ExitStatus::Yes, 3));
    }

    #[tokio::test]
    async fn partitions_of_all_pages_are_sorted_together() {
        let partition = |number, problems: &[PartitionProblem]| PartitionView {
            topic: "t".to_owned(),
            partition: number,
            leader: None,
            replicas: vec![],
            min_isr: None,
            reassigning: false,
            problems: problems.to_vec(),
        };

        let node = node(move |request| {
            let RequestBody::Partitions(PartitionQuery {
                page: PartitionPage::After(last),
                ..
            }) = request.body
            else {
                panic!("{request:?}")
            };

            let id = PartitionId {
                topic: TopicId([1; 16]),
                number: 0,
            };
            let counts = PartitionCounts {
                partitions: 2,
                ..PartitionCounts::default()
            };
            OperatorResponse::Partitions(Box::new(match last {
                None => PartitionsView {
                    counts,
                    partitions: vec![partition(0, &[])],
                    more_after: Some(id),
                    ..PartitionsView::default()
                },
                Some(_) => PartitionsView {
                    partitions: vec![partition(1, &[PartitionProblem::Offline])],
                    ..PartitionsView::default()
                },
            }))
        })
        .await;

        let all = Listing::Partitions {
            topic: None,
            problem: None,
            filter: PartitionFilter::default(),
            amount: ListAmount::Fitting,
        };
        let (status, text) = run(Query::List(all), endpoint(&node)).await;
        let rows: Vec<&str> = text
            .lines()
            .skip_while(|line| !line.starts_with("PARTITION"))
            .skip(1)
            .map(|line| line.split(' ').next().unwrap())
            .collect();

        assert_eq!(
            (status, rows),
            (ExitStatus::Yes, vec!["t-1", "t-0"]),
            "{text}"
        );
    }

    #[tokio::test]
    async fn csv_ends_with_a_row_for_each_gap() {
        let node = node(|_| {
            OperatorResponse::Records(Box::default()).with_notice(MissingAuditRecords {
                gaps: vec![AuditGap {
                    after: ChainHead::GENESIS,
                    end: ChainHead::GENESIS.extend(b"1").extend(b"2"),
                    reason: AuditGapReason::Lost,
                }],
                unstored_from: None,
                is_unreadable: false,
            })
        })
        .await;

        let (_, text) = run(Query::Csv(Box::default()), endpoint(&node)).await;
        let notice = "The audit log is incomplete: records 1 to 2 were lost on all nodes.";
        assert_eq!(text, format!("{CSV_HEADER},,,,missing,\"{notice}\",\r\n"));
    }
}
