//! `tanist ask` and `tanist chat`: read sentences from the terminal, and print the answers.

use std::io::Write;

use crate::command_language::conversation::{ChangeStart, Conversation, SHOW_SOURCES, show};
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::OutputStyle;
use crate::command_language::respondent::Respondent;
use tanist_model::basics::input::Reason;
use tanist_model::operator::chat::{Focus, Sentence};
use tanist_model::operator::request::RequestBody;

const WELCOME: &str = "\
Ask a question, or say what to change. To choose from a list, type its number. `quit` ends the chat.
";

const PROMPT: &str = "\ntanist> ";

/// Answers a single sentence.
pub(crate) async fn ask(
    session: &mut impl Respondent,
    sentence: Sentence,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let reason = Reason::from_sentence(sentence.text());
    let answer = session
        .ask(&RequestBody::Interpret {
            sentence,
            focus: Focus::default(),
        })
        .await?;
    show(session, answer, reason, ChangeStart::AsUsual, style, out)
        .await
        .map(|last| ExitStatus::of_answer(&last))
}

/// Answers one line after the other. An error ends only the current answer.
///
/// The input blocks this task while it waits for a line. The connection to the node has tasks of
/// its own.
pub(crate) async fn chat(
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
        let Some(line) = lines.next() else {
            return Ok(ExitStatus::Yes);
        };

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
pub(crate) enum Prompt {
    Shown,
    Hidden,
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;
    use crate::command_language::address::AskError;
    use crate::command_language::output::OutputFormat;
    use tanist_model::answer::response::OperatorResponse;
    use tanist_model::change::request::ChangeCommand;
    use tanist_model::failover::review::NoReview;
    use tanist_model::operator::chat::CALLS_MAX;
    use tanist_model::operator::chat::{ChatMessage, Interpretation, Meaning, ModelTurn, ToolCall};
    use tanist_text::render::Style;

    /// A node whose language model says what a test has written down.
    struct ScriptedNode {
        turns: VecDeque<ModelTurn>,
        /// The requests of the tools, and the last conversation that the model got.
        asked: Vec<RequestBody>,
        heard: Vec<ChatMessage>,
        /// For each turn, whether the model was offered tools.
        had_tools: Vec<bool>,
    }

    impl Respondent for ScriptedNode {
        async fn ask(&mut self, body: &RequestBody) -> Result<OperatorResponse, AskError> {
            Ok(match body {
                RequestBody::Converse {
                    messages,
                    without_tools,
                } => {
                    self.had_tools.push(!*without_tools);
                    self.heard.clone_from(messages);
                    let turn = self.turns.pop_front().unwrap_or(ModelTurn::Off);
                    // The model thinks.
                    if turn == ModelTurn::Writing(String::new()) {
                        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
                    }
                    OperatorResponse::Said(turn)
                }
                RequestBody::Interpret { sentence, focus } if sentence.text() == "demote b4" => {
                    let meaning = Meaning::Command("tanist change demote b4".to_owned());
                    OperatorResponse::Interpreted(Box::new(Interpretation::of(
                        meaning,
                        focus.clone(),
                    )))
                }
                RequestBody::Interpret { focus, .. } => {
                    OperatorResponse::Interpreted(Box::new(Interpretation {
                        others: vec!["tanist change drain b4".to_owned()],
                        ..Interpretation::of(
                            Meaning::Command("tanist maintenance list".to_owned()),
                            focus.clone(),
                        )
                    }))
                }
                _ => {
                    self.asked.push(body.clone());
                    OperatorResponse::Maintenance(std::collections::BTreeMap::new())
                }
            })
        }

        async fn ask_or_preview(
            &mut self,
            body: &RequestBody,
        ) -> Result<OperatorResponse, AskError> {
            self.ask(body).await
        }
    }

    /// Types the lines of `typed` into a chat. Returns the chat's output, and the node with the
    /// requests that it got.
    ///
    /// Each line of `script` is one turn of the model. `> tool {arguments}` calls a tool. `!401` is
    /// a request that fails with this status. A line that ends in `...` is an unfinished text, and
    /// any other line is a finished text.
    async fn converse(script: &str, typed: &[&str]) -> (String, ScriptedNode) {
        let turn = |line: &str| match (line.strip_prefix('>'), line.strip_prefix('!')) {
            (Some(calls), _) => {
                let call = |call: &str| {
                    let (tool, arguments) =
                        call.trim().split_once(' ').unwrap_or((call.trim(), "{}"));
                    ToolCall {
                        id: "c".to_owned(),
                        tool: tool.to_owned(),
                        arguments: arguments.to_owned(),
                        ..ToolCall::default()
                    }
                };
                ModelTurn::Message(ChatMessage::Calls(calls.split('&').map(call).collect()))
            }
            (_, Some("")) => ModelTurn::Failed(NoReview::Unreachable.into()),
            (_, Some(status)) => ModelTurn::Failed(
                NoReview::Refused {
                    status: status.parse().unwrap(),
                }
                .into(),
            ),
            _ if line.ends_with("...") => ModelTurn::Writing(line.replace("...", "")),
            _ => ModelTurn::Message(ChatMessage::Model(line.to_owned())),
        };

        let turns = script.lines().map(turn).collect();
        let mut node = ScriptedNode {
            turns,
            asked: Vec::new(),
            heard: Vec::new(),
            had_tools: Vec::new(),
        };
        let style = OutputStyle {
            format: OutputFormat::Table,
            style: Style::plain(200),
            terminal_lines: None,
        };

        let mut out = Vec::new();
        let lines = typed.iter().map(|line| Ok((*line).to_owned()));
        chat(&mut node, lines, Prompt::Hidden, style, &mut out)
            .await
            .unwrap();
        (String::from_utf8(out).unwrap(), node)
    }

    #[tokio::test]
    async fn model_looks_things_up_and_answers() {
        let endless = "> status\n".repeat(20);
        let thorough = "> status\n".repeat(CALLS_MAX) + "Now I know.";
        // What the model does, what the chat must show, and how many requests the node gets.
        let cases: [(&str, &str, usize); 27] = [
            (
                "> status\nAll 12 partitions work.",
                "All 12 partitions work.",
                1,
            ),
            (
                "> status\n> whatif\nb3 is the weak spot.",
                "> whatif\nb3 is the weak spot.",
                2,
            ),
            (
                "> status & whatif & advise\nBalance the leaders.",
                "> advise\nBalance the leaders.",
                3,
            ),
            (
                "> restart_check {\"broker\":\"b2\"}\nYes.",
                "> restart_check{\"broker\":\"b2\"}\nYes.",
                1,
            ),
            ("> why {\"question\":\"b2\"}\nIt crashed.", "It crashed.", 1),
            (
                "> why {\"question\":\"orders-3 5 min ago\"}\nb1 led it.",
                "b1 led it.",
                1,
            ),
            ("> partitions {\"problem\":\"offline\"}\nNone.", "None.", 1),
            (
                "> capacity {\"times\":\"3\"}\nThe disks last.",
                "The disks last.",
                1,
            ),
            (
                "> report {\"since\":\"2h\"}\nTwo outages.",
                "Two outages.",
                1,
            ),
            ("> changes {\"change\":\"chg-31\"}\nIt runs.", "It runs.", 1),
            (
                "> suggest_change {\"change\":\"replicas orders 3\"}\nApprove chg-4.",
                "Approve chg-4.",
                1,
            ),
            // A wrong tool call returns its error to the model, and sends no request to the node.
            (
                "> restart_check {\"broker\":\"x\"}\nWhich broker?",
                "Which broker?",
                0,
            ),
            ("> whatif {broken\nWhich broker?", "Which broker?", 0),
            (
                "> approve {\"change\":\"chg-4\"}\nI cannot do that.",
                "I cannot do that.",
                0,
            ),
            (
                "> suggest_change {\"change\":\"approve chg-4\"}\nI cannot do that.",
                "I cannot do that.",
                0,
            ),
            // The chat goes on without the model.
            ("It is fine.", "The model used no tool", 0),
            (
                "!",
                "check llm.url.\nWithout it:\n\n> tanist maintenance list",
                1,
            ),
            ("> status\n!401", "llm.key_file.\nWithout it:", 2),
            ("Restart b1...\n!", "b1\nThis answer is incomplete.", 1),
            ("> status\nHmm...\nb2 is down.", "Hmm\n\nb2 is down.\n", 1),
            ("!400", "supports tools.\nWithout it:", 1),
            (
                "> suggest_change {\"change\":\"replicas orders 3\"}\n!",
                "It has suggested a change",
                1,
            ),
            (
                "> status\nb2 is...\nb2 is do...\nb2 is down.",
                "> status\nb2 is down.\n",
                1,
            ),
            (
                "> status\u{1b}[2J\nAll\u{1b}[2J",
                "> status\\u{1b}[2J\nAll\\u{1b}[2J",
                0,
            ),
            (&thorough, "Now I know.", 8),
            (&endless, "found no answer with 8 tools", 9),
            (
                "",
                "> tanist maintenance list\n\nno broker is in maintenance",
                1,
            ),
        ];

        for (script, expected, requests) in cases {
            check_conversation(script, expected, requests).await;
        }
    }

    async fn check_conversation(script: &str, expected: &str, requests: usize) {
        let (text, node) = converse(script, &["what now?"]).await;
        assert!(text.contains(expected), "{script}: {text}");
        assert_eq!(node.asked.len(), requests, "{script}: {:?}", node.asked);
        let may_wait_only = |body: &RequestBody| {
            !matches!(body, RequestBody::Change(ChangeCommand::Propose { .. }))
        };
        assert!(node.asked.iter().all(may_wait_only), "{:?}", node.asked);
    }

    #[tokio::test]
    async fn model_with_too_many_calls_answers_without_tools() {
        let script = "> status & groups & events\n".repeat(3) + "Now I know.";
        let (text, node) = converse(&script, &["what now?"]).await;

        assert!(text.contains("Now I know."), "{text}");
        assert_eq!(node.asked.len(), CALLS_MAX);
        assert_eq!(node.had_tools, [true, true, true, false]);
        let results = node
            .heard
            .iter()
            .filter(|message| matches!(message, ChatMessage::Result { .. }));
        assert_eq!(results.count(), 9);
    }

    #[tokio::test]
    #[cfg_attr(not(feature = "soak"), ignore = "is slow")]
    async fn chat_says_once_that_it_waits_for_a_slow_model() {
        for (seconds, notices) in [(1, 0), (17, 1)] {
            let (text, _) =
                converse(&("...\n".repeat(seconds) + "All is well."), &["what now?"]).await;
            assert_eq!(
                text.matches("has not answered for 15 s").count(),
                notices,
                "{text}"
            );
            assert!(text.contains("All is well."), "{text}");
        }
    }

    #[tokio::test]
    async fn changes_are_only_suggested_after_the_model_has_failed() {
        for typed in [&["demote b4"][..], &["b4 is on fire", "1"][..]] {
            for (script, waits) in [("", false), ("!", true)] {
                let (_, node) = converse(script, typed).await;
                let Some(RequestBody::Change(command)) = node.asked.last() else {
                    panic!("{:?}", node.asked)
                };
                assert_eq!(matches!(command, ChangeCommand::Suggest { .. }), waits);
            }
        }
    }

    #[tokio::test]
    async fn sentence_is_the_reason_for_a_change() {
        let (text, chosen) = converse("", &["b4 is on fire", "1"]).await;
        assert!(
            text.contains("If you meant something else:\n  1. tanist change drain b4"),
            "{text}"
        );
        let (_, suggested) = converse(
            "> suggest_change {\"change\":\"drain 4\"}\nDone.",
            &["b4 is on fire"],
        )
        .await;

        for node in [chosen, suggested] {
            let Some(RequestBody::Change(command)) = node.asked.last() else {
                panic!("{:?}", node.asked)
            };
            assert_eq!(command.reason().map(Reason::text), Some("b4 is on fire"));
        }
    }

    #[tokio::test]
    async fn conversation_remembers_what_was_said_but_not_what_tools_answered() {
        let (text, node) = converse(
            "> status\nb2 is down.\nSince 03:12.",
            &["what is wrong?", "sources", "since when?"],
        )
        .await;
        assert!(
            text.contains("> status\nno broker is in maintenance"),
            "{text}"
        );

        let person = |text: &str| ChatMessage::Person(text.to_owned());
        let model = ChatMessage::Model("b2 is down.".to_owned());
        assert_eq!(
            node.heard,
            [person("what is wrong?"), model, person("since when?")]
        );
    }
}
