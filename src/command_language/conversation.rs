//! `tanist ask` and `tanist chat`: a node finds out what a sentence means, and then answers the
//! ordinary requests.

use std::io::Write;
use std::time::Duration;

use futures::FutureExt as _;
use serde::{Deserialize, Serialize};

use super::arguments::read_request;
use super::assistant::use_tool;
use super::demotion::incident_to_undo;
use super::output::{OutputFormat, OutputStyle};
use super::respondent::Respondent;
use tanist_model::answer::advice::Remedy;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::input::Reason;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::failover::review::NoReview;
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::operator::chat::{
    CALLS_MAX, ChatMessage, Focus, Interpretation, Meaning, ModelTurn,
};
use tanist_model::operator::request::RequestBody;
use tanist_text::actions;
use tanist_text::render::{
    choice_label, duration, escape, model_turn, other_commands, request_effect,
};

/// The word that a person types to see the outputs of the tools that the language model used for
/// its last answer.
pub(crate) const SHOW_SOURCES: &str = "sources";

/// After this time, the chat goes on without the model.
const ANSWER_TIME_MAX: Duration = Duration::from_mins(5);

/// After this time without a word of the model, the chat says that it still waits.
const MODEL_IS_SLOW_AFTER: Duration = Duration::from_secs(15);

/// How many earlier messages of a conversation the language model gets with each new question.
const REMEMBERED_MAX: usize = 12;

/// Whether a change that is requested in the chat may start at once, or needs an approval first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) enum ChangeStart {
    /// As with `tanist change`: at once, unless it needs an approval.
    #[default]
    AsUsual,
    /// Only after a person has approved it. A chat switches to this once it has asked a language
    /// model. People then rely on the approval, so it stays required if the model fails.
    AfterApproval,
}

/// A command that the operator may choose.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Choice {
    number: usize,
    pub(crate) command: String,
    /// The command with its effect.
    pub(crate) label: String,
}

/// What the chat remembers.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Conversation {
    pub(crate) focus: Focus,
    /// The commands that the operator may choose now by their numbers.
    choices: Vec<Choice>,
    /// Whether the other choices remain after the operator has taken one.
    has_several_requests: bool,
    /// The sentence that has led to `choices`. If the operator chooses a change, this is its
    /// reason.
    reason: Option<Reason>,
    /// What people and the language model have said.
    said: Vec<ChatMessage>,
    starts: ChangeStart,
    /// The tool calls behind the last answer, with their outputs. They are not serialized, because
    /// they are too long for the web page's form.
    #[serde(skip)]
    pub(crate) sources: Vec<(String, String)>,
}

impl Conversation {
    /// Returns the commands that answer the open question.
    pub(crate) fn choices(&self) -> &[Choice] {
        &self.choices
    }

    pub(crate) async fn answer(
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
        let chosen = self.take_choice(typed);
        let has_requests_left = chosen.is_some() && !self.choices.is_empty();
        let answer = match chosen {
            Some(command) => {
                let meaning = Meaning::Command(command);
                OperatorResponse::Interpreted(Box::new(Interpretation::of(
                    meaning,
                    self.focus.clone(),
                )))
            }
            None => {
                if self.converse(session, typed, out).await? {
                    return Ok(());
                }
                self.reason = Reason::from_sentence(typed);
                let request = RequestBody::Interpret {
                    sentence: typed.parse()?,
                    focus: self.focus.clone(),
                };
                let answer = session.ask(&request).await?;
                if let OperatorResponse::Interpreted(found) = &answer {
                    self.remember(found);
                }
                answer
            }
        };

        match show(
            session,
            answer,
            self.reason.clone(),
            self.starts,
            style,
            out,
        )
        .await?
        {
            OperatorResponse::Advice(view) => {
                let commands = view
                    .advice
                    .iter()
                    .map(|advice| advice_command(&advice.remedy));
                self.choices = (1..)
                    .zip(commands)
                    .map(|(number, command)| Choice {
                        number,
                        label: command.clone(),
                        command,
                    })
                    .collect();
            }
            OperatorResponse::Change(view) => {
                self.focus.change = view.summary.id.or(self.focus.change)
            }
            _ => {}
        }

        if has_requests_left && style.format == OutputFormat::Table {
            writeln!(out, "\nNot chosen yet:")?;
            for choice in &self.choices {
                writeln!(out, "  {}. {}", choice.number, escape(&choice.label))?;
            }
        }

        Ok(())
    }

    fn remember(&mut self, found: &Interpretation) {
        self.focus = found.focus.clone();
        self.has_several_requests = found.has_several_requests;
        self.choices = (1..)
            .zip(found.choices())
            .map(|(number, command)| Choice {
                number,
                command: command.clone(),
                label: choice_label(found, command),
            })
            .collect();
    }

    /// Returns the command that the operator has chosen. It cannot be chosen a second time.
    fn take_choice(&mut self, typed: &str) -> Option<String> {
        let number = typed.trim_end_matches('.').parse().ok();
        // The buttons of the web page send the command itself.
        let place = self
            .choices
            .iter()
            .position(|choice| Some(choice.number) == number || choice.command == typed)?;

        let choice = self.choices.remove(place);
        if !self.has_several_requests {
            self.choices.clear();
        }
        Some(choice.command)
    }

    /// Returns the tools that the last answer rests on, with their outputs.
    pub(crate) fn sources(&self) -> &[(String, String)] {
        &self.sources
    }

    /// Lets the language model answer. Returns `false` if the chat has to answer without it.
    async fn converse(
        &mut self,
        session: &mut impl Respondent,
        typed: &str,
        out: &mut (impl Write + Send),
    ) -> anyhow::Result<bool> {
        let turn = tokio::time::timeout(
            ANSWER_TIME_MAX,
            self.let_model_use_tools(session, typed, out),
        )
        .await;
        let turn = turn.unwrap_or(Ok(ModelTurn::Failed(NoReview::Deadline.into())))?;
        if turn != ModelTurn::Off || !self.sources.is_empty() {
            self.starts = ChangeStart::AfterApproval;
        }

        match turn {
            ModelTurn::Off => return Ok(false),
            ModelTurn::Message(text @ ChatMessage::Model(_)) => {
                if self.sources.is_empty() {
                    writeln!(
                        out,
                        "\n\
                         The model used no tool, so nothing in this answer comes from the \
                         cluster."
                    )?;
                }

                self.said
                    .extend([ChatMessage::Person(typed.to_owned()), text]);
                self.said
                    .drain(..self.said.len().saturating_sub(REMEMBERED_MAX));
                self.choices.clear();
                return Ok(true);
            }
            failed @ ModelTurn::Failed(_) => writeln!(out, "{}", model_turn(&failed))?,
            _ => writeln!(
                out,
                "The language model found no answer with {CALLS_MAX} tools."
            )?,
        }

        // If the model has already suggested a change, stop here. Answering the sentence without
        // the model would request that change a second time.
        let suggests =
            |call: &str| call.starts_with("suggest_change") && !call.contains("--dry-run");
        if let Some((_, output)) = self.sources.iter().rfind(|(call, _)| suggests(call)) {
            writeln!(
                out,
                "It has suggested a change, with this result:\n\n{output}"
            )?;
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
        let mut messages = [
            self.said.as_slice(),
            &[ChatMessage::Person(typed.to_owned())],
        ]
        .concat();
        loop {
            let without_tools = self.sources.len() >= CALLS_MAX;
            let calls = match next_turn(session, &messages, without_tools, out).await? {
                ModelTurn::Message(ChatMessage::Calls(calls)) if !without_tools => calls,
                last => return Ok(last),
            };
            messages.push(ChatMessage::Calls(calls.clone()));

            for call in calls {
                // Servers refuse a conversation in which a call has no result.
                if self.sources.len() >= CALLS_MAX {
                    messages.push(ChatMessage::Result {
                        call: call.id,
                        text: "Not carried out: you have no calls left.".to_owned(),
                    });
                    continue;
                }

                let name = escape(&format!(
                    "{}{}",
                    call.tool,
                    call.arguments.replace("{}", "")
                ));
                writeln!(out, "> {name}")?;

                // Note the call before making it. If the chat's time limit cancels this function,
                // the node may still carry out the call, and the person must learn that.
                self.sources.push((
                    name.clone(),
                    "No response in time. See: tanist change list".to_owned(),
                ));
                let mut text = use_tool(session, &call, Reason::from_sentence(typed)).await;
                self.sources.pop();
                self.sources.push((name, text.clone()));
                if self.sources.len() == CALLS_MAX {
                    text.push_str("\nYou have no calls left. Answer with what you have found.");
                }
                messages.push(ChatMessage::Result {
                    call: call.id,
                    text,
                });
            }
        }
    }
}

/// Returns the model's next turn, and shows its text while it arrives.
async fn next_turn(
    session: &mut impl Respondent,
    messages: &[ChatMessage],
    without_tools: bool,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ModelTurn> {
    let request = RequestBody::Converse {
        messages: messages.to_vec(),
        without_tools,
    };
    let mut shown = String::new();
    let mut slow = std::pin::pin!(tokio::time::sleep(MODEL_IS_SLOW_AFTER).fuse());
    loop {
        out.flush()?;
        let OperatorResponse::Said(turn) = session.ask(&request).await? else {
            return Ok(ModelTurn::Off);
        };

        if turn == ModelTurn::Writing(String::new()) && (&mut slow).now_or_never().is_some() {
            let waited = duration(MODEL_IS_SLOW_AFTER);
            writeln!(
                out,
                "The language model has not answered for {waited}. Tanist goes on waiting."
            )?;
        }

        if !turn.text().is_empty() {
            let text = model_turn(&turn);
            match text.strip_prefix(shown.as_str()) {
                Some(rest) => write!(out, "{rest}")?,
                // The text so far has turned out to be the model's thoughts.
                None => write!(out, "\n\n{text}")?,
            }
            shown = text;
        }

        if !matches!(turn, ModelTurn::Writing(_)) {
            if !shown.is_empty() {
                writeln!(out)?;
                if matches!(turn, ModelTurn::Failed(_)) {
                    writeln!(out, "This answer is incomplete. Do not act on it.")?;
                }
            }
            return Ok(turn);
        }
    }
}

/// Adds what each offered change would do to the cluster.
pub(crate) fn add_effects(found: &mut Interpretation, metadata: &ClusterMetadata) {
    found.effects = found
        .choices()
        .iter()
        .filter_map(|command| Some((command.clone(), effect(command, metadata)?)))
        .collect();
}

fn effect(command: &str, metadata: &ClusterMetadata) -> Option<String> {
    match read_request(command).ok()? {
        RequestBody::Change(ChangeCommand::Propose { request, .. }) => {
            Some(request_effect(&request, metadata))
        }
        RequestBody::Change(ChangeCommand::Preview { request, .. }) => {
            Some(format!("preview: {}", request_effect(&request, metadata)))
        }
        _ => None,
    }
}

/// Returns the command that follows a piece of advice.
fn advice_command(remedy: &Remedy) -> String {
    match remedy {
        Remedy::Change { request, .. } | Remedy::Refused { request, .. } => {
            actions::change(request).plain()
        }
        // Tanist has no change for these remedies. The answer of `tanist advise` tells people what
        // to do.
        Remedy::LongerTimeout { .. } | Remedy::Producers => "tanist advise".to_owned(),
    }
}

/// Prints how the node has understood a sentence, sends the request that the sentence means, and
/// prints the response. Returns the last response. If the request is a change, `reason` becomes its
/// reason.
pub(crate) async fn show(
    session: &mut impl Respondent,
    answer: OperatorResponse,
    reason: Option<Reason>,
    starts: ChangeStart,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<OperatorResponse> {
    let mut request = match &answer {
        OperatorResponse::Interpreted(found) => match &found.meaning {
            Meaning::Command(command) => Some(read_request(command)?.with_reason(reason)),
            Meaning::Unclear(_) | Meaning::NotUnderstood => None,
        },
        _ => None,
    };

    // Programs get the same JSON as from the ordinary commands.
    if request.is_none() || style.format == OutputFormat::Table {
        out.write_all(style.render(&answer)?.as_bytes())?;
    }

    // "Give b1 its leadership back" means the same as `tanist failback b1`.
    if let OperatorResponse::Interpreted(found) = &answer
        && let Some(broker) = request.as_ref().and_then(promoted_broker)
        && let Some(incident) = incident_to_undo(session, broker).await?
    {
        let undo = actions::undo(incident).plain();
        // Only print the undo command if the person asked a question, or if changes need an
        // approval. An undo has no preview and cannot be merely suggested, so sending it could
        // start it at once.
        let is_question = request.as_ref().is_some_and(RequestBody::only_reads);
        if is_question || starts == ChangeStart::AfterApproval {
            match style.format {
                OutputFormat::Table => {
                    writeln!(out, "{broker} has an incident. To fail back: {undo}")?;
                }
                OutputFormat::Json => {
                    let offer = Interpretation {
                        meaning: Meaning::Command(undo),
                        ..Interpretation::clone(found)
                    };
                    style.print(&OperatorResponse::Interpreted(Box::new(offer)), out)?;
                }
            }
            return Ok(answer);
        }

        if style.format == OutputFormat::Table {
            writeln!(
                out,
                "{broker} has an incident, so this means: {undo}\n\
                 An undo takes no reason, so your sentence is not recorded in the audit log."
            )?;
        }
        request = Some(RequestBody::Undo { incident });
    }

    let request = match request {
        None => return Ok(answer),
        Some(RequestBody::Change(ChangeCommand::Propose { request, reason }))
            if starts == ChangeStart::AfterApproval =>
        {
            RequestBody::Change(ChangeCommand::Suggest { request, reason })
        }
        Some(request) => request,
    };

    let last = session.ask_or_preview(&request).await?;
    if style.format == OutputFormat::Table {
        writeln!(out)?;
    }

    super::respondent::print(session, &last, style, out).await?;
    // Do not list the other commands after advice, which has a numbered list of its own.
    if let (OperatorResponse::Interpreted(found), OutputFormat::Table) = (&answer, style.format)
        && !matches!(last, OperatorResponse::Advice(_))
    {
        out.write_all(other_commands(found, style.style).plain().as_bytes())?;
    }

    Ok(last)
}

/// Returns the broker if the request promotes exactly one, or previews that.
fn promoted_broker(request: &RequestBody) -> Option<BrokerId> {
    match request {
        RequestBody::Change(
            ChangeCommand::Propose {
                request: ChangeRequest::Promote { brokers },
                ..
            }
            | ChangeCommand::Preview {
                request: ChangeRequest::Promote { brokers },
                ..
            },
        ) if brokers.len() == 1 => brokers.first().copied(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::Rack;
    use tanist_text::chat::{Context, Names, known_sentences, understand};

    #[test]
    fn every_known_sentence_has_a_valid_command() {
        let examples = [
            ("{topic}", "orders"),
            ("{partition}", "orders-3"),
            ("{broker}", "b3"),
            ("{rack}", "rack b"),
            ("{group}", "billing"),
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

        let names = Names {
            topics: ["orders".to_owned()].into(),
            racks: [Rack("b".to_owned())].into(),
            groups: ["billing".to_owned()].into(),
            ..Names::default()
        };
        let context = Context {
            names: &names,
            focus: &Focus::default(),
            now: jiff::civil::date(2026, 12, 21).at(12, 0, 0, 0),
        };

        for (sentence, run) in known_sentences() {
            let typed = examples
                .iter()
                .fold(sentence.to_owned(), |text, (slot, example)| {
                    text.replace(slot, example)
                });
            let commands = match (understand(&typed.parse().unwrap(), context).meaning, run) {
                (Meaning::Command(command), Some(run)) => {
                    let verb = run.split(['{', '=']).next().unwrap().trim_end();
                    assert!(
                        command.starts_with(&format!("tanist {verb}")),
                        "{typed}: {command} instead of {run}"
                    );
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
}
