//! A simulated language model: it answers, hangs, vetoes or returns garbage. Production code
//! validates its answers.

use std::time::Duration;

use tanist_model::basics::ids::{IncidentId, NodeId};
use tanist_model::failover::plan::PlanDigest;
use tanist_model::failover::review::{NoReview, Review, ReviewBrief, ReviewVerdict};
use tanist_review::{evaluate_reply, skipped_review};

use super::sim_rng::SimRng;

/// How the simulated language model behaves. Scenario files use the names of the variants.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, strum::Display, strum::EnumString,
)]
#[strum(serialize_all = "kebab-case")]
pub enum SimulatedReviewer {
    /// No language model is configured.
    #[default]
    Off,
    Approves,
    /// The model vetoes each plan. If there are house rules, it names the first one.
    Vetoes,
    /// The model asks for a person.
    Escalates,
    /// The model never answers.
    Hangs,
    /// The model answers with random characters.
    #[strum(serialize = "garbage")]
    AnswersGarbage,
    /// The model behaves differently each time.
    Random,
    /// A real model answers, outside of the simulation. Only `tanist demo` has one; elsewhere, no
    /// answer comes.
    Real,
}

/// The house rules of worlds that have any.
pub const EXAMPLE_RULES: [&str; 2] = [
    "Broker b4 has a flaky network card, so it should not be given leadership.",
    "The topic orders is about money, so it must keep its records for at least 7 days.",
];

/// A question that a real model has to answer.
#[derive(Debug, Clone)]
pub struct OpenReview {
    pub brief: Box<ReviewBrief>,
    pub(crate) node: NodeId,
    pub(crate) incident: IncidentId,
    pub(crate) plan: PlanDigest,
}

/// The shortest and longest time of an answer, and the deadline of a question.
const ANSWER_TIME: (Duration, Duration) = (Duration::from_millis(300), Duration::from_secs(6));
const DEADLINE: Duration = Duration::from_secs(30);

impl SimulatedReviewer {
    /// Returns the review and the time that it takes.
    pub(crate) fn review(self, brief: &ReviewBrief, rng: &mut SimRng) -> (Duration, Review) {
        let mood = match self {
            Self::Random => {
                let moods = [
                    Self::Approves,
                    Self::Vetoes,
                    Self::Escalates,
                    Self::Hangs,
                    Self::AnswersGarbage,
                ];
                rng.choose(&moods).copied().unwrap_or(Self::Hangs)
            }
            steady => steady,
        };

        let takes = rng.duration_in(ANSWER_TIME);
        match mood {
            Self::Approves => (takes, valid_review(brief, ReviewVerdict::Approve)),
            Self::Vetoes => (takes, valid_review(brief, ReviewVerdict::Veto)),
            Self::Escalates => (takes, valid_review(brief, ReviewVerdict::Escalate)),
            Self::AnswersGarbage => (takes, garbage_review(brief, rng)),
            Self::Off => (Duration::ZERO, skipped_review(brief, NoReview::Off)),
            Self::Hangs | Self::Random | Self::Real => {
                (DEADLINE, skipped_review(brief, NoReview::Deadline))
            }
        }
    }
}

fn valid_review(brief: &ReviewBrief, verdict: ReviewVerdict) -> Review {
    let breaks = if brief.rule_check.is_some() && verdict == ReviewVerdict::Veto {
        r#""R1""#
    } else {
        ""
    };
    let reply = format!(r#"{{"because":["S1"],"breaks":[{breaks}],"verdict":"{verdict}"}}"#);
    let answer = evaluate_reply(brief, &reply);
    Review {
        answer,
        ..skipped_review(brief, NoReview::Off)
    }
}

fn garbage_review(brief: &ReviewBrief, rng: &mut SimRng) -> Review {
    let letters = [
        '{', '}', '"', 'a', ':', '[', ']', '9', ',', '\\', '\u{202e}', '\n',
    ];
    let length = rng.below(400);
    let text: String = (0..length)
        .filter_map(|_| rng.choose(&letters).copied())
        .collect();
    Review {
        answer: evaluate_reply(brief, &text),
        ..skipped_review(brief, NoReview::Off)
    }
}
