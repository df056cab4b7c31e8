//! `tanist ask` and `tanist chat`: a node finds out what a sentence means, and then answers the ordinary requests.

use std::io::Write;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use tanist_model::change::advice::Remedy;
use tanist_model::operator::chat::{ChatMessage, Focus, Interpretation, Meaning, ModelTurn, Sentence};
use tanist_model::operator::{OperatorResponse, RequestBody};
use tanist_model::review::NoReview;
use tanist_text::render::{escape, model_turn, request_command};

use super::cli::{OutputFormat, read_request};
use super::client::AskError;
use super::exit::ExitStatus;
use super::mcp::use_tool;
use super::query::OutputStyle;

const WELCOME: &str = "\
Ask a question, or say what to change. To choose from a list, type its number. `quit` ends the chat.
";
const PROMPT: &str = "\ntanist> ";

/// Shows the tools' outputs behind the last answer of the language model.
const SHOW_SOURCES: &str = "sources";

/// For one answer, the language model may use this many tools.
const CALLS_MAX: usize = 8;

/// After this time, the chat goes on without the model.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(120);

/// This many messages of a conversation are sent again.
const REMEMBERED_MAX: usize = 12;

/// Answers a single sentence.
pub(super) async fn ask(
    session: &mut impl Respondent,
    sentence: Sentence,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let answer = session.ask(&RequestBody::Interpret { sentence, focus: Focus::default() }).await?;
    show(session, answer, style, out).await.map(|last| ExitStatus::of_answer(&last))
}

/// Answers the requests of a conversation.
pub(super) trait Respondent: Send {
    fn ask(&mut self, body: &RequestBody) -> impl Future<Output = Result<OperatorResponse, AskError>> + Send;

    /// Sends a request. If it is a change and Tanist only observes, returns what the change would do.
    fn ask_or_preview(&mut self, body: &RequestBody)
    -> impl Future<Output = Result<OperatorResponse, AskError>> + Send;
}

/// What the chat remembers.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Conversation {
    focus: Focus,
    /// The commands that the operator may choose now by their numbers.
    choices: Vec<String>,
    /// What people and the language model have said.
    said: Vec<ChatMessage>,
    /// The tools that the last answer rests on, with their outputs. They are too long for a form.
    #[serde(skip)]
    sources: Vec<(String, String)>,
}

/// Answers one line after the other. An error ends only the current answer.
///
/// The input blocks this task while it waits for a line. The connection to the node has tasks of its own.
pub(super) async fn chat(
    session: &mut impl Respondent,
    mut lines: impl Iterator<Item = std::io::Result<String>>,
    prompt: Prompt,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let mut conversation = Conversation::default();
    if prompt == Prompt::Shown {
        out.write_all(WELCOME.as_bytes())?;
    }
    loop {
        if prompt == Prompt::Shown {
            out.write_all(PROMPT.as_bytes())?;
        }
        out.flush()?;
        let Some(line) = lines.next() else { return Ok(ExitStatus::Yes) };
        let line = line?;
        match line.trim() {
            "" => {}
            "quit" | "exit" | "bye" => return Ok(ExitStatus::Yes),
            typed => {
                if let Err(error) = conversation.answer(session, typed, style, out).await {
                    writeln!(out, "{error:#}")?;
                }
                if !conversation.sources.is_empty() && typed != SHOW_SOURCES {
                    writeln!(out, "\nTo see what this rests on, type: {SHOW_SOURCES}")?;
                }
            }
        }
    }
}

/// Whether the chat shows a prompt. A pipe needs none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Prompt {
    Shown,
    Hidden,
}

impl Conversation {
    /// Returns the commands that answer the open question.
    pub(super) fn choices(&self) -> &[String] {
        &self.choices
    }

    pub(super) async fn answer(
        &mut self,
        session: &mut impl Respondent,
        typed: &str,
        style: OutputStyle,
        out: &mut (impl Write + Send),
    ) -> anyhow::Result<()> {
        if typed == SHOW_SOURCES && !self.sources.is_empty() {
            for (call, output) in &self.sources {
                writeln!(out, "> {call}\n{output}")?;
            }
            return Ok(());
        }
        self.sources.clear();
        let number = typed.trim_end_matches('.').parse::<usize>().ok().and_then(|number| number.checked_sub(1));
        // The buttons of the page send the command itself.
        let chosen = number.or_else(|| self.choices.iter().position(|choice| choice == typed));
        let answer = match chosen.and_then(|place| self.choices.get(place)).cloned() {
            Some(command) => {
                let meaning = Meaning::Command(command);
                OperatorResponse::Interpreted(Box::new(Interpretation { meaning, focus: self.focus.clone() }))
            }
            None => {
                if self.converse(session, typed, out).await? {
                    return Ok(());
                }
                let request = RequestBody::Interpret { sentence: typed.parse()?, focus: self.focus.clone() };
                session.ask(&request).await?
            }
        };
        if let OperatorResponse::Interpreted(found) = &answer {
            self.focus = found.focus.clone();
            self.choices = if let Meaning::Unclear(open) = &found.meaning { open.choices.clone() } else { Vec::new() };
        }
        match show(session, answer, style, out).await? {
            OperatorResponse::Advice(view) => {
                self.choices = view.advice.iter().map(|advice| advice_command(&advice.remedy)).collect();
            }
            OperatorResponse::Change(view) => self.focus.change = view.summary.id.or(self.focus.change),
            _ => {}
        }
        Ok(())
    }

    /// Returns the tools that the last answer rests on, with their outputs.
    pub(super) fn sources(&self) -> &[(String, String)] {
        &self.sources
    }

    /// Lets the language model answer. Returns `false` if the chat has to answer without it.
    async fn converse(
        &mut self,
        session: &mut impl Respondent,
        typed: &str,
        out: &mut (impl Write + Send),
    ) -> anyhow::Result<bool> {
        let turn = tokio::time::timeout(ANSWER_TIME_MAX, self.let_model_use_tools(session, typed, out)).await;
        match turn.unwrap_or(Ok(ModelTurn::Failed(NoReview::Deadline)))? {
            ModelTurn::Off => return Ok(false),
            ModelTurn::Message(text @ ChatMessage::Model(_)) => {
                if self.sources.is_empty() {
                    writeln!(out, "\nThe model used no tool, so nothing in this answer comes from the cluster.")?;
                }
                self.said.extend([ChatMessage::Person(typed.to_owned()), text]);
                self.said.drain(..self.said.len().saturating_sub(REMEMBERED_MAX));
                self.choices.clear();
                return Ok(true);
            }
            failed @ ModelTurn::Failed(_) => writeln!(out, "{}", model_turn(&failed))?,
            _ => writeln!(out, "The language model found no answer with {CALLS_MAX} tools.")?,
        }
        // The same sentence would request the change a second time.
        let suggests = |call: &str| call.starts_with("suggest_change") && !call.contains("--dry-run");
        if let Some((_, output)) = self.sources.iter().rfind(|(call, _)| suggests(call)) {
            writeln!(out, "It has suggested a change, with this result:\n\n{output}")?;
            return Ok(true);
        }
        self.sources.clear();
        writeln!(out, "Without it:\n")?;
        Ok(false)
    }

    /// Carries out the model's calls of the tools of `tanist mcp`, and returns its last turn.
    async fn let_model_use_tools(
        &mut self,
        session: &mut impl Respondent,
        typed: &str,
        out: &mut (impl Write + Send),
    ) -> anyhow::Result<ModelTurn> {
        let mut messages = [self.said.as_slice(), &[ChatMessage::Person(typed.to_owned())]].concat();
        loop {
            let calls = match next_turn(session, &messages, out).await? {
                ModelTurn::Message(ChatMessage::Calls(calls)) if self.sources.len() + calls.len() <= CALLS_MAX => calls,
                last => return Ok(last),
            };
            messages.push(ChatMessage::Calls(calls.clone()));
            for call in calls {
                let name = escape(&format!("{}{}", call.tool, call.arguments.replace("{}", "")));
                writeln!(out, "> {name}")?;
                // If the time ends meanwhile, the node may still carry out the call.
                self.sources.push((name.clone(), "No answer in time. See: tanist change list".to_owned()));
                let text = use_tool(session, &call).await;
                self.sources.pop();
                self.sources.push((name, text.clone()));
                messages.push(ChatMessage::Result { call: call.id, text });
            }
        }
    }
}

/// Returns the model's next turn, and shows its text while it arrives.
async fn next_turn(
    session: &mut impl Respondent,
    messages: &[ChatMessage],
    out: &mut (impl Write + Send),
) -> anyhow::Result<ModelTurn> {
    let (request, mut shown_bytes) = (RequestBody::Converse { messages: messages.to_vec() }, 0);
    loop {
        out.flush()?;
        let OperatorResponse::Said(turn) = session.ask(&request).await? else { return Ok(ModelTurn::Off) };
        if !turn.text().is_empty() {
            let text = model_turn(&turn);
            out.write_all(text.get(shown_bytes..).unwrap_or_default().as_bytes())?;
            shown_bytes = text.len();
        }
        if !matches!(turn, ModelTurn::Writing(_)) {
            out.write_all(if 0 < shown_bytes { b"\n" } else { b"" })?;
            return Ok(turn);
        }
    }
}

/// Returns the command that follows a piece of advice.
fn advice_command(remedy: &Remedy) -> String {
    match remedy {
        Remedy::Change { request, .. } | Remedy::Refused { request, .. } => request_command(request),
        // Only people can do this. The answer says how.
        Remedy::LongerTimeout { .. } | Remedy::Producers => "tanist advise".to_owned(),
    }
}

/// Shows what was understood, sends the request, and shows its answer. Returns the last answer.
async fn show(
    session: &mut impl Respondent,
    answer: OperatorResponse,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<OperatorResponse> {
    let request = match &answer {
        OperatorResponse::Interpreted(found) => match &found.meaning {
            Meaning::Command(command) => Some(read_request(command)?),
            Meaning::Unclear(_) | Meaning::NotUnderstood => None,
        },
        _ => None,
    };
    // Programs get the same JSON as from the ordinary commands.
    if request.is_none() || style.format == OutputFormat::Table {
        out.write_all(style.render(&answer)?.as_bytes())?;
    }
    let Some(request) = request else { return Ok(answer) };
    let last = session.ask_or_preview(&request).await?;
    if style.format == OutputFormat::Table {
        writeln!(out)?;
    }
    out.write_all(style.render(&last)?.as_bytes())?;
    Ok(last)
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;
    use tanist_model::change::ChangeCommand;
    use tanist_model::ids::Rack;
    use tanist_model::operator::chat::ToolCall;
    use tanist_model::operator::chat::{Focus, Meaning};
    use tanist_text::chat::{Context, Names, known_sentences, understand};
    use tanist_text::render::Style;

    #[test]
    fn every_known_sentence_has_a_valid_command() {
        let examples = [
            ("{topic}", "orders"),
            ("{partition}", "orders-3"),
            ("{broker}", "b3"),
            ("{rack}", "rack b"),
            ("{old_number}", "2"),
            ("{number}", "4"),
            ("{old_period}", "3 days"),
            ("{period}", "2 days"),
            ("{size}", "5 MB"),
            ("{time}", "03:12"),
            ("{setting}", "retention.ms"),
            ("{value}", "zstd"),
            ("{change}", "chg-31"),
            ("{incident}", "inc-17"),
            ("{new}", "refunds"),
        ];
        let names = Names { topics: ["orders".to_owned()].into(), racks: [Rack("b".to_owned())].into() };
        let context =
            Context { names: &names, focus: &Focus::default(), now: jiff::civil::date(2026, 12, 21).at(12, 0, 0, 0) };
        for (sentence, run) in known_sentences() {
            let typed = examples.iter().fold(sentence.to_owned(), |text, (slot, example)| text.replace(slot, example));
            let commands = match (understand(&typed.parse().unwrap(), context).meaning, run) {
                (Meaning::Command(command), Some(run)) => {
                    let verb = run.split(['{', '=']).next().unwrap().trim_end();
                    assert!(command.starts_with(&format!("tanist {verb}")), "{typed}: {command} instead of {run}");
                    vec![command]
                }
                (Meaning::Unclear(open), None) => open.choices,
                (found, run) => panic!("{typed}: {found:?} instead of {run:?}"),
            };
            for command in commands {
                read_request(&command).unwrap_or_else(|error| panic!("{command}: {error}"));
            }
        }
    }

    /// A node whose language model says what a test has written down.
    struct ScriptedNode {
        turns: VecDeque<ModelTurn>,
        /// The requests of the tools, and the last conversation that the model got.
        asked: Vec<RequestBody>,
        heard: Vec<ChatMessage>,
    }

    impl Respondent for ScriptedNode {
        async fn ask(&mut self, body: &RequestBody) -> Result<OperatorResponse, AskError> {
            Ok(match body {
                RequestBody::Converse { messages } => {
                    self.heard.clone_from(messages);
                    OperatorResponse::Said(self.turns.pop_front().unwrap_or(ModelTurn::Off))
                }
                RequestBody::Interpret { focus, .. } => OperatorResponse::Interpreted(Box::new(Interpretation {
                    meaning: Meaning::Command("tanist maintenance list".to_owned()),
                    focus: focus.clone(),
                })),
                _ => {
                    self.asked.push(body.clone());
                    OperatorResponse::Maintenance(std::collections::BTreeMap::new())
                }
            })
        }

        async fn ask_or_preview(&mut self, body: &RequestBody) -> Result<OperatorResponse, AskError> {
            self.ask(body).await
        }
    }

    /// Types the lines, and returns what the chat writes and the node gets. `script` has one turn of the model on each line:
    /// `tool {arguments}` after a `>`, the status of a failed request after a `!`, the beginning of its text before `...`, or its text.
    async fn converse(script: &str, typed: &[&str]) -> (String, ScriptedNode) {
        let turn = |line: &str| match (line.strip_prefix('>'), line.strip_prefix('!')) {
            (Some(calls), _) => {
                let call = |call: &str| {
                    let (tool, arguments) = call.trim().split_once(' ').unwrap_or((call.trim(), "{}"));
                    ToolCall { id: "c".to_owned(), tool: tool.to_owned(), arguments: arguments.to_owned() }
                };
                ModelTurn::Message(ChatMessage::Calls(calls.split('&').map(call).collect()))
            }
            (_, Some("")) => ModelTurn::Failed(NoReview::Unreachable),
            (_, Some(status)) => ModelTurn::Failed(NoReview::Refused { status: status.parse().unwrap() }),
            _ if line.ends_with("...") => ModelTurn::Writing(line.replace("...", "")),
            _ => ModelTurn::Message(ChatMessage::Model(line.to_owned())),
        };
        let turns = script.lines().map(turn).collect();
        let mut node = ScriptedNode { turns, asked: Vec::new(), heard: Vec::new() };
        let style = OutputStyle { format: OutputFormat::Table, style: Style::plain(200), terminal_lines: None };
        let (mut out, lines) = (Vec::new(), typed.iter().map(|line| Ok((*line).to_owned())));
        chat(&mut node, lines, Prompt::Hidden, style, &mut out).await.unwrap();
        (String::from_utf8(out).unwrap(), node)
    }

    #[tokio::test]
    async fn model_looks_things_up_and_answers() {
        let (endless, thorough) = ("> status\n".repeat(20), "> status\n".repeat(CALLS_MAX) + "Now I know.");
        // What the model does, what the chat must show, and how many requests the node gets.
        let cases: [(&str, &str, usize); 25] = [
            ("> status\nAll 12 partitions work.", "All 12 partitions work.", 1),
            ("> status\n> risks\nb3 is the weak spot.", "> risks\nb3 is the weak spot.", 2),
            ("> status & risks & advise\nBalance the leaders.", "> advise\nBalance the leaders.", 3),
            ("> restart_check {\"broker\":\"b2\"}\nYes.", "> restart_check{\"broker\":\"b2\"}\nYes.", 1),
            ("> why {\"question\":\"b2\"}\nIt crashed.", "It crashed.", 1),
            ("> why {\"question\":\"orders-3 5 min ago\"}\nb1 led it.", "b1 led it.", 1),
            ("> partitions {\"problem\":\"offline\"}\nNone.", "None.", 1),
            ("> capacity {\"times\":\"3\"}\nThe disks last.", "The disks last.", 1),
            ("> report {\"since\":\"2h\"}\nTwo outages.", "Two outages.", 1),
            ("> changes {\"change\":\"chg-31\"}\nIt runs.", "It runs.", 1),
            ("> suggest_change {\"change\":\"replicas orders 3\"}\nApprove chg-4.", "Approve chg-4.", 1),
            // Mistakes go back to the model.
            ("> restart_check {\"broker\":\"x\"}\nWhich broker?", "Which broker?", 0),
            ("> risks {broken\nWhich broker?", "Which broker?", 0),
            ("> approve {\"change\":\"chg-4\"}\nI cannot do that.", "I cannot do that.", 0),
            ("> suggest_change {\"change\":\"approve chg-4\"}\nI cannot do that.", "I cannot do that.", 0),
            // The chat goes on without the model.
            ("It is fine.", "The model used no tool", 0),
            ("!", "check llm.url.\nWithout it:\n\n> tanist maintenance list", 1),
            ("> status\n!401", "llm.key_file.\nWithout it:", 2),
            ("!400", "supports tools.\nWithout it:", 1),
            ("> suggest_change {\"change\":\"replicas orders 3\"}\n!", "It has suggested a change", 1),
            ("> status\nb2 is...\nb2 is do...\nb2 is down.", "> status\nb2 is down.\n", 1),
            ("> status\u{1b}[2J\nAll\u{1b}[2J", "> status\\u{1b}[2J\nAll\\u{1b}[2J", 0),
            (&thorough, "Now I know.", 8),
            (&endless, "found no answer with 8 tools", 9),
            ("", "> tanist maintenance list\n\nno broker is in maintenance", 1),
        ];
        for (script, expected, requests) in cases {
            let (text, node) = converse(script, &["what now?"]).await;
            assert!(text.contains(expected), "{script}: {text}");
            assert_eq!(node.asked.len(), requests, "{script}: {:?}", node.asked);
            let may_wait_only =
                |body: &RequestBody| !matches!(body, RequestBody::Change(ChangeCommand::Propose { .. }));
            assert!(node.asked.iter().all(may_wait_only), "{:?}", node.asked);
        }
    }

    #[tokio::test]
    async fn conversation_remembers_what_was_said_but_not_what_tools_answered() {
        let (text, node) =
            converse("> status\nb2 is down.\nSince 03:12.", &["what is wrong?", "sources", "since when?"]).await;
        assert!(text.contains("> status\nno broker is in maintenance"), "{text}");
        let person = |text: &str| ChatMessage::Person(text.to_owned());
        let model = ChatMessage::Model("b2 is down.".to_owned());
        assert_eq!(node.heard, [person("what is wrong?"), model, person("since when?")]);
    }
}
