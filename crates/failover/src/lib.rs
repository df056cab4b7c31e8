//! Decides a failover: detect, score, plan and guard.
//!
//! Everything here is a pure function of a snapshot and the [`policy`]. The snapshot has the reports
//! of all three nodes and Kafka's metadata. This crate sends nothing, records nothing and words
//! nothing, so a recorded decision can be made again with the same result.
//!
//! # One failover
//!
//! Broker b1 leads a partition and is killed. Kafka would wait 9 s and then elect b2, the next
//! replica in the list. But b2 lacks 5,000 records that b3 has.
//!
//! 1. [`detect`] counts the [`votes`]. Two of three nodes cannot connect to b1, and the third does
//!    not contradict them. b1 has also stopped fetching Kafka's metadata log, so it has crashed.
//! 2. [`score`] compares the in-sync followers: first their logs, then their racks and their load.
//! 3. [`plan`] writes the steps that make b3 the leader and take b1 out of the ISR, and their undo.
//! 4. [`guard`] checks the plan. It has its own code and counts the votes again, so that it does
//!    not share a mistake of the other three.
//!
//! ```
//! use tanist_failover::detect::detect;
//! use tanist_failover::fixture;
//! use tanist_failover::guard::guard;
//! use tanist_failover::plan::plan_for;
//! use tanist_model::basics::ids::BrokerId;
//! use tanist_model::failover::finding_kind::FindingKind;
//! use tanist_model::failover::ruling::GuardRuling;
//!
//! let (mut snapshot, policy) = fixture::parse(
//!     "broker b1 rack a
//!      broker b2 rack b
//!      broker b3 rack c
//!      p0 led b1 of 1,2,3 isr 1,2,3
//!      fresh p0 2=4000 3=9000
//!      n1 sees b1 refused 60ms sent 400ms
//!      n2 sees b1 refused 60ms sent 400ms
//!      n3 sees b1 late 20ms sent 400ms
//!      n1 metadata b1 lagging 2 records 2
//!      n2 metadata b1 lagging 2 records 2",
//! );
//!
//! let finding = detect(&snapshot, &policy).remove(0);
//! assert_eq!(finding.broker, BrokerId(1));
//! assert_eq!(finding.kind, FindingKind::BrokerCrashed);
//!
//! let plan = plan_for(&finding, &snapshot, &policy).unwrap();
//! assert_eq!(plan.choices[0].kafka_choice, Some(BrokerId(2)));
//! assert_eq!(plan.choices[0].chosen, Some(BrokerId(3)));
//!
//! assert_eq!(guard(&plan, Some(&finding), &snapshot, &policy), GuardRuling::Allowed);
//!
//! // Without the report of n1, the guard counts only one vote, whatever the finding says.
//! snapshot.reports.pop_first();
//! let ruling = guard(&plan, Some(&finding), &snapshot, &policy);
//! assert!(matches!(ruling, GuardRuling::Held(_)));
//! ```
//!
//! [`evaluate`] runs these steps for all brokers, with one plan for those that have failed
//! [`together`]. `tanist-observe` builds the snapshot before that. Afterwards, `tanist-controller`
//! records the decision through Raft, and runs the plan if the mode allows it.

pub mod detect;
pub mod evaluate;
mod fetch_check;
pub mod fixture;
pub mod guard;
pub mod plan;
pub mod policy;
pub mod score;
pub mod timing;
pub mod together;
pub mod votes;
