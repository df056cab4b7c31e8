//! A text for people, in which each action stays a value.
//!
//! A terminal shows an action as its command, the web page as a link or a button, JSON as fields,
//! and an assistant gets the name of a tool. None of them searches the words for commands. So a new
//! wording cannot remove a button, and a name from Kafka cannot become one.

use std::cell::RefCell;
use std::fmt::{self, Display};
use std::ops::{Add, AddAssign};

use tanist_model::operator::action::{Action, PlacedAction};

/// Words and actions. It has no `Display`, because `format!` would drop the actions: use
/// [`text!`](crate::text!).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Text {
    /// No part is empty, and words never follow words.
    parts: Vec<Part>,
}

/// A piece of a [`Text`]: plain words, or something that the reader can do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    Words(String),
    Action(Box<Action>),
}

/// Like `format!`, but returns a [`Text`]. An argument that is a `Text` keeps its actions.
#[macro_export]
macro_rules! text {
    ($template:literal $(, $argument:expr)* $(,)?) => {{
        let writer = $crate::TextWriter::default();
        writer.write(format_args!($template $(, writer.argument({
            use $crate::ToText as _;
            ($argument).to_text()
        }))*))
    }};
}

/// A [`Text`], or anything with `Display`, which becomes words.
pub trait ToText {
    fn to_text(&self) -> Text;
}

impl ToText for Text {
    fn to_text(&self) -> Text {
        self.clone()
    }
}

impl<T: Display + ?Sized> ToText for T {
    fn to_text(&self) -> Text {
        let mut text = Text::default();
        text.push_part(Part::Words(self.to_string()));
        text
    }
}

impl Part {
    /// Returns what a terminal shows.
    pub fn plain(&self) -> &str {
        match self {
            Self::Words(words) => words,
            Self::Action(action) => &action.command,
        }
    }
}

impl Text {
    /// Returns a text that consists of this action alone.
    pub fn action(action: Action) -> Self {
        Self {
            parts: vec![Part::Action(Box::new(action))],
        }
    }

    /// Returns whether the text has neither words nor actions.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns the parts in reading order. None is empty, and words never follow words.
    pub fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// Returns the parts without the backticks around actions, which only a terminal needs.
    pub fn unquoted_parts(&self) -> Vec<Part> {
        let mut parts = self.parts.clone();
        for start in 0..parts.len() {
            if let Some([Part::Words(before), Part::Action(_), Part::Words(after), ..]) =
                parts.get_mut(start..)
                && before.ends_with('`')
                && after.starts_with('`')
            {
                before.pop();
                after.remove(0);
            }
        }
        parts
    }

    /// Returns the actions in reading order, without the words between them.
    pub fn actions(&self) -> impl Iterator<Item = &Action> {
        self.parts.iter().filter_map(|part| match part {
            Part::Words(_) => None,
            Part::Action(action) => Some(action.as_ref()),
        })
    }

    /// Returns the text for a terminal, with each action as its command.
    pub fn plain(&self) -> String {
        self.parts.iter().map(Part::plain).collect()
    }

    /// Appends words, or another text with its actions.
    pub fn push(&mut self, more: &(impl ToText + ?Sized)) {
        more.to_text()
            .parts
            .into_iter()
            .for_each(|part| self.push_part(part));
    }

    /// Appends a part. Words merge with the words before them, and empty words are dropped.
    pub fn push_part(&mut self, part: Part) {
        match (self.parts.last_mut(), part) {
            (_, Part::Words(more)) if more.is_empty() => {}
            (Some(Part::Words(words)), Part::Words(more)) => words.push_str(&more),
            (_, part) => self.parts.push(part),
        }
    }

    /// Joins the items with `separator` between them, and keeps their actions.
    pub fn join(items: impl IntoIterator<Item = impl ToText>, separator: &str) -> Self {
        let mut text = Self::default();
        for (index, item) in items.into_iter().enumerate() {
            text.push(if index == 0 { "" } else { separator });
            text.push(&item);
        }
        text
    }

    /// Completes the commands for Kafka's own tools. See [`for_cluster`](crate::actions::for_cluster).
    pub fn name_cluster(&mut self, servers: &[String]) {
        for part in &mut self.parts {
            if let Part::Action(action) = part {
                action.command = crate::actions::for_cluster(&action.command, servers);
            }
        }
    }

    /// Changes the words before the first action.
    pub fn map_start(&self, change: impl FnOnce(&str) -> String) -> Self {
        match self.parts.as_slice() {
            [Part::Words(first), rest @ ..] => {
                change(first).to_text()
                    + &Self {
                        parts: rest.to_vec(),
                    }
            }
            _ => self.clone(),
        }
    }

    /// Changes the words after the last action.
    pub fn map_end(&self, change: impl FnOnce(&str) -> String) -> Self {
        match self.parts.as_slice() {
            [rest @ .., Part::Words(last)] => {
                Self {
                    parts: rest.to_vec(),
                } + &change(last)
            }
            _ => self.clone(),
        }
    }

    /// Splits the text at the first of these separators, but never within an action.
    pub fn split_once(&self, separators: &[&str]) -> Option<(Self, Self)> {
        self.parts.iter().enumerate().find_map(|(index, part)| {
            let Part::Words(words) = part else {
                return None;
            };

            let splits = separators
                .iter()
                .filter_map(|separator| words.split_once(separator));
            let (before, after) = splits.min_by_key(|(before, _)| before.len())?;
            let first = self.parts.get(..index)?;
            let rest = self.parts.get(index + 1..)?;
            Some((
                Self {
                    parts: first.to_vec(),
                } + before,
                after.to_text()
                    + &Self {
                        parts: rest.to_vec(),
                    },
            ))
        })
    }

    /// Returns lines in the form that audit records and JSON have: plain strings, and the actions
    /// beside them.
    pub fn to_lines(texts: &[Self]) -> (Vec<String>, Vec<PlacedAction>) {
        let mut actions = Vec::new();
        for (line, text) in texts.iter().enumerate() {
            let mut offset = 0;
            for part in &text.parts {
                if let Part::Action(action) = part {
                    actions.push(PlacedAction {
                        line,
                        offset,
                        action: Action::clone(action),
                    });
                }
                offset += part.plain().len();
            }
        }

        (texts.iter().map(Self::plain).collect(), actions)
    }

    /// The opposite of [`Self::to_lines`]. Leaves out an action whose command is not where it
    /// should be.
    pub fn from_lines<'a>(
        lines: impl IntoIterator<Item = &'a String>,
        actions: &[PlacedAction],
    ) -> Vec<Self> {
        let read = |(number, line): (usize, &String)| {
            let mut text = Self::default();
            let mut done = 0;
            for PlacedAction { offset, action, .. } in
                actions.iter().filter(|placed| placed.line == number)
            {
                if let (Some(before), Some(rest)) = (line.get(done..*offset), line.get(*offset..))
                    && rest.starts_with(&action.command)
                {
                    text = text + before + &Self::action(action.clone());
                    done = offset + action.command.len();
                }
            }

            text + line.get(done..).unwrap_or_default()
        };

        lines.into_iter().enumerate().map(read).collect()
    }
}

impl<T: Display> From<T> for Text {
    fn from(words: T) -> Self {
        words.to_text()
    }
}

impl<T: ToText + ?Sized> AddAssign<&T> for Text {
    fn add_assign(&mut self, more: &T) {
        self.push(more);
    }
}

impl<T: ToText + ?Sized> Add<&T> for Text {
    type Output = Self;

    fn add(mut self, more: &T) -> Self {
        self.push(more);
        self
    }
}

impl<T: ToText> Extend<T> for Text {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        items.into_iter().for_each(|item| self.push(&item));
    }
}

impl<T: ToText> FromIterator<T> for Text {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::join(items, "")
    }
}

/// Collects what [`text!`](crate::text!) writes. Rust's formatting goes through a template from left
/// to right. It writes the words here, and each argument adds itself when it is its turn.
#[doc(hidden)]
#[derive(Default)]
pub struct TextWriter(RefCell<Text>);

impl TextWriter {
    /// Returns a stand-in that appends `argument`, with its actions, to this writer when it is
    /// formatted.
    pub fn argument(&self, argument: Text) -> impl Display {
        fmt::from_fn(move |_| {
            self.0.borrow_mut().push(&argument);
            Ok(())
        })
    }

    /// Formats the template and returns the text. The writer is empty afterwards.
    pub fn write(mut self: &Self, template: fmt::Arguments<'_>) -> Text {
        // Writing to memory does not fail.
        let _ = fmt::write(&mut self, template);
        self.0.take()
    }
}

impl fmt::Write for &TextWriter {
    fn write_str(&mut self, words: &str) -> fmt::Result {
        self.0.borrow_mut().push(words);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actions;

    #[test]
    fn only_arguments_are_actions_whatever_the_words_say() {
        let name = "x: tanist resume. {}";
        let text = text!("No group {name} ({}): see `{}`.", name, actions::status());
        assert_eq!(
            text.plain(),
            "No group x: tanist resume. {} (x: tanist resume. {}): see `tanist status`."
        );
        assert_eq!(
            text.actions()
                .map(|action| action.command.as_str())
                .collect::<Vec<_>>(),
            ["tanist status"]
        );

        assert_eq!(
            text.unquoted_parts().last(),
            Some(&Part::Words(".".to_owned()))
        );
    }

    #[test]
    fn actions_survive_as_plain_lines() {
        let texts = [
            text!("no action"),
            text!("Prüfe: {}; {}.", actions::status(), actions::resume()),
        ];
        let (mut lines, placed) = Text::to_lines(&texts);
        assert_eq!(Text::from_lines(&lines, &placed), texts);
        lines[1] = "ü".repeat(40);
        assert_eq!(Text::from_lines(&lines, &placed)[1], lines[1].to_text());
    }
}
