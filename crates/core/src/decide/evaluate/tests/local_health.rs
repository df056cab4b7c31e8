//! Tests of the reason for not acting if the nodes are in poor health.

use crate::decide::evaluate::evaluate;
use crate::decide::fixture::{PLAIN, parse};
use tanist_model::ids::{BrokerId, Rack};
use tanist_model::record::Inaction;
use tanist_model::ruling::Objection;

#[test]
fn blast_radius_is_named_even_if_no_node_may_vote() {
    let inaction = |extra: &str| {
        let refused = |broker: &str| {
            (1..=3).map(|n| format!("n{n} sees {broker} refused 9s sent 9s\nn{n} local-health 8\n")).collect::<String>()
        };
        let (snapshot, policy) = parse(&format!(
            "{PLAIN}incident b1 inc-4 broker_crashed open\n{}{}",
            refused("b1"),
            extra.replace("b2 is gone", &refused("b2"))
        ));
        evaluate(&snapshot, &policy)
            .into_iter()
            .find(|evaluation| evaluation.finding.broker == BrokerId(1))
            .and_then(|evaluation| evaluation.inaction)
    };
    let held = |objection| Some(Inaction::Held(vec![objection]));
    assert_eq!(inaction(""), held(Objection::NoMajority { votes: 0, needed: 2 }));
    let racks = ["a", "b"].map(|rack| Rack(rack.to_owned())).into();
    assert_eq!(inaction("b2 is gone"), held(Objection::BlastRadius { unreachable: 2, limit: 1, racks }));
    assert_eq!(inaction("b2 is gone\nmaintenance b2\n"), held(Objection::NoMajority { votes: 0, needed: 2 }));
}
