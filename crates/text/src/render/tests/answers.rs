//! Checks the texts of answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use expect_test::{Expect, expect};

use super::shows;
use tanist_model::answer::audit::{AuditEntry, RecordList};
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::answer::status::{PlanDifference, PlanState, PlanView};
use tanist_model::answer::verification::{AuditVerification, ChainFault, HeadCopy, HeadSource};
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{
    Digest, IncidentId, NodeId, PartitionId, Person, RecordIndex, Term,
};
use tanist_model::failover::outcome::{
    Outcome, OutcomeStatus, StepOutcome, StepRefusal, StepStatus,
};
use tanist_model::failover::plan::Action;
use tanist_model::failover::ruling::{GuardRuling, Objection};
use tanist_model::fixture::{ORDERS, PLAN, b, history, orders, plan};
use tanist_model::settings::people::UserRole;

#[test]
fn audit_list_has_one_row_per_record() {
    shows(
        &OperatorResponse::Records(Box::new(RecordList {
            entries: entries(),
            ..RecordList::default()
        })),
        expect![[r#"
            RECORD  TIME (UTC)           ABOUT   WHO     WHAT HAPPENED
            1       2026-11-22 03:10:00  -       Tanist  Tanist now belongs to cluster MkU3OEVBNTcwNTJENDM2Qg
            2       2026-11-22 03:10:00  -       Tanist  n1 became the trio leader (term 7)
            3       2026-11-22 03:10:00  -       -       new settings are in force (policy 0c0c0c0c0c0c, mode auto)
            4       2026-11-22 03:12:07  inc-4   -       b1 is unreachable (LeaderUnreachable); it led 4 partitions
            5       2026-11-22 03:12:07  inc-4   Tanist  Tanist starts plan 5e5e5e5e5e5e: take b1 out of the ISR of 4
                                                         partitions; elect b2 for orders-7 and b3 for orders-0, orders-1
                                                         and orders-2
            6       2026-11-22 03:12:07  inc-4   -       new diagnosis: b1 has crashed (BrokerCrashed)
            7       2026-11-22 03:12:07  inc-4   Tanist  plan 5e5e5e5e5e5e: done and verified
            8       2026-11-22 03:20:00  inc-4   Tanist  incident closed: the broker is healthy and leads its partitions
                                                         again
            9       2026-11-22 03:30:00  -       olga    olga paused Tanist: "moving racks"
            10      2026-11-22 03:31:00  inc-10  -       b3 does not respond (BrokerUnresponsive); it led 4 partitions
            11      2026-11-22 03:31:00  inc-10  Tanist  Tanist does not act: Tanist is paused; 2 brokers are
                                                         unreachable at once, and the limit is 1 (guard.blast_radius):
                                                         check the network first
            12      2026-11-22 03:32:00  inc-10  Tanist  Tanist has not acted for 1 min: Tanist is paused; 2 brokers are
                                                         unreachable at once, and the limit is 1 (guard.blast_radius):
                                                         check the network first
            13      2026-11-22 03:32:00  inc-10  Tanist  page: clients cannot reach the leader of 4 partitions: b3 does
                                                         not respond
            14      2026-11-22 03:40:00  -       olga    olga resumed Tanist

            Details of a record: tanist audit show NUMBER
        "#]],
    );
}

#[test]
fn audit_show_contains_the_complete_record() {
    shows(
        &OperatorResponse::Record(Box::new(entries().swap_remove(4))),
        expect![[r#"
            Tanist starts plan 5e5e5e5e5e5e: take b1 out of the ISR of 4 partitions; elect b2 for orders-7 and b3 for
              orders-0..2
            Finding: b1 is unreachable (LeaderUnreachable); it led 4 partitions
              n1 could not connect for 38 ms, n2 could not connect for 31 ms, n3 undecided (late) for 20 ms; it is not
                known yet whether it follows the metadata log
            Guard: allows the plan
            Review: none, because no language model is configured
            Reason: b1 is unreachable
            Risk: reversible (can be undone in seconds)
            Steps
              1. take b1 out of the ISR of 4 partitions and elect new leaders immediately
                 orders-0..2: b1, b2, b3 becomes b3, b2, b1
                 orders-7: b1, b2, b3 becomes b2, b3, b1
                 only if the replicas are unchanged and the new leader is in sync, no reassignment is in progress and a
                   majority still cannot reach b1
            Side effects
              orders-1 could lose 1 acks=1 record, and those since the last reading
            New leaders
              BROKER  RACK  RECORDS BEHIND  LEADER COUNT       RESULT
              b3      -     0               4 before, 7 after  chosen
              b2      -     up to 1280      4 before, 5 after  chosen
              orders-0..2: b3 won, because b2 was up to 1280 records behind. Kafka alone would choose b2.
              orders-7: b2 was the only eligible replica; b3 was not eligible, because it was not in the ISR.
            Replica order that failback and `tanist undo` restore
              orders-0..2, orders-7: b1, b2, b3

            record 5 of inc-4 (decided), 2026-11-22 03:12:07.041 UTC, log time 127.041s
            written by n1 in term 7 under policy 0c0c0c0c0c0c
        "#]],
    );

    shows(
        &OperatorResponse::Record(Box::new(entries().swap_remove(6))),
        expect![[r#"
            plan 5e5e5e5e5e5e: done and verified
              step 1: done for aaaaaaaa-0..1, aaaaaaaa-7; not done for aaaaaaaa-2: the cluster had changed

            record 7 of inc-4 (outcome), 2026-11-22 03:12:07.460 UTC, log time 127.460s
            written by n1 in term 7 under policy 0c0c0c0c0c0c
        "#]],
    );
}

#[test]
fn plan_show_contains_the_complete_plan() {
    let held = GuardRuling::Held(vec![
        Objection::Paused,
        Objection::Suspected(b(1)),
        Objection::Collateral(orders([0, 1])),
    ]);
    let view = PlanView {
        ruling: Some(held),
        ..plan_view()
    };

    shows(
        &OperatorResponse::Plan(Box::new(view)),
        expect![[r#"
            plan 5e5e5e5e5e5e waits for the approval of 2 different people and expires in 9 min; olga approved it
            Approve it: tanist approve 5e5e5e5e5e5e
            Reject it: tanist reject 5e5e5e5e5e5e --reason TEXT

            Guard: stops the plan (3 objections)
              Paused: Tanist is paused
              Suspected: b1 has failed as a leader, and nothing has shown that it is repaired
              Collateral: orders-0..1 would stop working, which Kafka alone would not cause
            Reason: b1 is unreachable
            Risk: reversible (can be undone in seconds)
            Steps
              1. take b1 out of the ISR of 4 partitions and elect new leaders immediately
                 orders-0..2: b1, b2, b3 becomes b3, b2, b1
                 orders-7: b1, b2, b3 becomes b2, b3, b1
                 only if the replicas are unchanged and the new leader is in sync, no reassignment is in progress and a
                   majority still cannot reach b1
            Side effects
              orders-1 could lose 1 acks=1 record, and those since the last reading
            New leaders
              BROKER  RACK  RECORDS BEHIND  LEADER COUNT       RESULT
              b3      -     0               4 before, 7 after  chosen
              b2      -     up to 1280      4 before, 5 after  chosen
              orders-0..2: b3 won, because b2 was up to 1280 records behind. Kafka alone would choose b2.
              orders-7: b2 was the only eligible replica; b3 was not eligible, because it was not in the ISR.
            Replica order that failback and `tanist undo` restore
              orders-0..2, orders-7: b1, b2, b3

            inc-4, decided in record 5, digest 5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e
        "#]],
    );

    shows(
        &OperatorResponse::Plans(vec![plan_view()]),
        expect![[r#"
            PLAN          INCIDENT  REASON             STATE                       STEPS                      RISK
            5e5e5e5e5e5e  inc-4     b1 is unreachable  waits for the approval of   take b1 out of the ISR of  reversible
                                                       2 different people and      4 partitions and elect
                                                       expires in 9 min; olga      new leaders
                                                       approved it

            Details of a plan: tanist plan show PLAN
        "#]],
    );
}

#[test]
fn verification_of_a_damaged_audit_log_names_every_fault() {
    let found = AuditVerification {
        node: NodeId(2),
        last: RecordIndex(40),
        head: Digest([0x11; 32]),
        gaps: Vec::new(),
        faults: vec![
            ChainFault::Broken {
                index: RecordIndex(17),
            },
            ChainFault::Truncated {
                last: RecordIndex(40),
                source: HeadSource::Peer(NodeId(1)),
                source_last: RecordIndex(43),
            },
        ],
        other_heads: vec![
            HeadCopy {
                source: HeadSource::Checkpoint,
                head: Some((RecordIndex(40), Digest([0x11; 32]))),
            },
            HeadCopy {
                source: HeadSource::Peer(NodeId(3)),
                head: None,
            },
        ],
    };

    shows(
        &OperatorResponse::Verified(Box::new(found)),
        expect![[r#"
            the audit log of n2 is DAMAGED (2 faults): check the disk of this node, and use the audit log of another node
              record 17 was changed, inserted or moved
              the last records are missing: record 40 is the last one here, but 43 according to n1
            last record 40, hash 1111111111111111111111111111111111111111111111111111111111111111
            compared with
              the last checkpoint on disk: record 40, hash 111111111111
              n3: NOT compared, because it is unreachable or its audit log is closed
        "#]],
    );
}

#[test]
fn refused_command_says_what_to_do() {
    let difference = vec![PlanDifference {
        part: "steps".to_owned(),
        old: "RemoveFromIsr".to_owned(),
        new: "ReorderAndElect".to_owned(),
    }];
    shows(
        &OperatorResponse::Superseded {
            plan: PLAN,
            by: Some(Digest([0x6f; 32])),
            difference,
        },
        expect![[r#"
            nothing was approved, because plan 5e5e5e5e5e5e is out of date; plan 6f6f6f6f6f6f replaces it:
              tanist plan show 6f6f6f6f6f6f
              steps: ReorderAndElect instead of RemoveFromIsr
        "#]],
    );

    shows(
        &OperatorResponse::NoQuorum {
            term: Term(9),
            reachable_nodes: vec![NodeId(2)],
        },
        expect![[r#"
            nothing was changed, because Tanist has no majority (term 9): n2 reaches no other node. To pause Tanist
              anyway, create a file named PAUSE in the data directory of any node: `tanist node pause --config FILE` does
              this.
        "#]],
    );

    shows(
        &OperatorResponse::MoreApprovalsNeeded {
            plan: PLAN,
            missing: 1,
        },
        expect![[r#"
            you approved plan 5e5e5e5e5e5e; 1 more person must approve it before it runs
        "#]],
    );

    let eve = Person("eve\u{1b}[31m".to_owned());
    shows(
        &OperatorResponse::Refused(RequestRefusal::MissingRole {
            by: eve,
            needed: UserRole::Approver,
        }),
        expect![[r#"
            eve\u{1b}[31m needs the role approver. Send the token of somebody who has it, or ask an admin (tanist people
              role).
        "#]],
    );
}

#[test]
fn refused_step_says_how_to_get_the_missing_permission() {
    let mut entry = entries().swap_remove(6);
    let mut shown = |body: Body, expected: Expect| {
        entry.record.body = body;
        shows(&OperatorResponse::Record(Box::new(entry.clone())), expected);
    };
    let steps = vec![StepOutcome {
        step: 1,
        status: StepStatus::Refused(StepRefusal::Denied),
        kafka_message: None,
        only_elected: false,
    }];

    let denied = Outcome {
        deleted: None,
        deleted_of_also_failed: BTreeMap::new(),
        excess_records: 0,
        plan: PLAN,
        steps,
        status: OutcomeStatus::NotDone,
        timeline: Vec::new(),
        open_requests: Vec::new(),
    };
    shown(
        Body::Outcome(denied),
        expect![[r#"
            plan 5e5e5e5e5e5e: failed without changing anything
              step 1: refused: Kafka denied access: run `tanist doctor --acls --config FILE` to see how to give this
                node's user the missing permissions

            record 7 of inc-4 (outcome), 2026-11-22 03:12:07.460 UTC, log time 127.460s
            written by n1 in term 7 under policy 0c0c0c0c0c0c
        "#]],
    );
}

fn entries() -> Vec<AuditEntry> {
    history()
        .into_iter()
        .map(|(index, record)| AuditEntry {
            topics: BTreeMap::new(),
            index,
            hash: None,
            record,
        })
        .collect()
}

fn plan_view() -> PlanView {
    PlanView {
        digest: PLAN,
        incident: IncidentId(4),
        decision_record: RecordIndex(5),
        state: PlanState::PendingApproval {
            approvals_needed: 2,
            approved_by: BTreeSet::from([Person("olga".to_owned())]),
            expires_in: Duration::from_secs(540),
        },
        plan: plan(),
        review: None,
        ruling: Some(GuardRuling::Allowed),
        topics: BTreeMap::from([(ORDERS, "orders".to_owned())]),
    }
}

#[test]
fn list_counts_the_partitions_that_show_names() {
    let mut entry = entries().swap_remove(4);
    let Body::Decided(decision) = &mut entry.record.body else {
        panic!("{entry:?}")
    };
    for step in &mut decision.plan.as_mut().unwrap().steps {
        if let Action::RemoveFromIsr { moves, .. } | Action::ReorderAndElect { moves, .. } =
            &mut step.action
        {
            moves.truncate(1);
            moves[0].partitions = (0..148)
                .map(|number| PartitionId {
                    topic: ORDERS,
                    number,
                })
                .collect();
        }
    }

    let text = |answer| crate::render::answer(&answer, crate::render::Style::plain(500));
    let list = RecordList {
        entries: vec![entry.clone()],
        ..RecordList::default()
    };
    let listed = text(OperatorResponse::Records(Box::new(list)));
    assert!(listed.contains("for 148 partitions of orders"), "{listed}");
    assert!(text(OperatorResponse::Record(Box::new(entry))).contains("orders-0..147"));
}
