//! Requested changes: the request in fixed words, what the plan does and costs, and why there is no
//! plan.

mod cost;
mod refusals;
mod steps;
mod warnings;

pub(in crate::render) use self::steps::setting_text;

use tanist_model::answer::change::ChangeView;
use tanist_model::basics::ids::ChangeId;
use tanist_model::basics::risk::Risk;
use tanist_model::change::plan::ChangePlan;
use tanist_model::change::request::ChangeRequest;
use tanist_model::kafka::metadata::ClusterMetadata;

use super::recovery::{NO_UNDO, recovery_lines};
use super::requests::request_text;
use crate::render::Style;
use crate::render::formatting::{quoted, wrap};
use crate::{Text, actions, text};
use steps::{moves, new_leaders};
use warnings::warning_text;

pub use refusals::{RefusalParts, refusal_parts};

pub(crate) use cost::{costs, reassignment_costs};
pub(crate) use refusals::refusal_text;
pub(crate) use warnings::{LOWER_LOCAL_RETENTION, safety};

/// Returns what a plan does and costs. A preview has no ID. `names` contains the names of the
/// topics.
pub(crate) fn plan_text(
    plan: &ChangePlan,
    id: Option<ChangeId>,
    names: &ClusterMetadata,
    style: Style,
) -> Text {
    let lines = plan_lines(plan, undo_text(plan, Some(undo_action(plan, id))), names);
    text!(
        "{}\n{}",
        wrap(&request_text(&plan.request), style),
        labelled(lines, style)
    )
}

/// Returns what differs between the plan that people have seen and the one that replaces it.
pub(crate) fn difference(
    old: &ChangePlan,
    new: &ChangePlan,
    names: &ClusterMetadata,
    style: Style,
) -> Text {
    let is_recovery = new.request.is_recovery();
    let [old, new] = [old, new]
        .map(|plan| plan_lines(plan, undo_text(plan, Some(undo_action(plan, None))), names));
    let only = |lines: &[(&str, Text)],
                others: &[(&str, Text)],
                label: &'static str|
     -> Vec<(&str, Text)> {
        lines
            .iter()
            .filter(|line| !others.contains(line))
            // For a recovery, show only the differences in the ranking of its replicas. All its
            // other lines follow from that ranking.
            .filter(|(kind, _)| !is_recovery || *kind == "ranking")
            .map(|(_, line)| (label, line.clone()))
            .collect()
    };

    labelled(
        [only(&old, &new, "before"), only(&new, &old, "now")].concat(),
        style,
    )
}

/// Returns what a change does and costs, each line with its label. Leaves out the command that
/// undoes it.
pub fn change_facts(view: &ChangeView) -> Vec<(&'static str, Text)> {
    let names = ClusterMetadata {
        topics: view.topics.clone(),
        ..ClusterMetadata::default()
    };
    let mut lines = plan_lines(&view.plan, undo_text(&view.plan, None), &names);
    lines.extend(super::status::overlap_text(view).map(|line| ("note", line)));
    lines.extend(
        view.summary
            .reason
            .iter()
            .map(|reason| ("reason", quoted(reason.text()).into())),
    );

    lines.extend(
        view.review
            .iter()
            .flat_map(|review| crate::render::review_lines(review))
            .map(|line| ("review", line.into())),
    );
    lines
}

pub(crate) fn plan_lines(
    plan: &ChangePlan,
    undo: Option<Text>,
    names: &ClusterMetadata,
) -> Vec<(&'static str, Text)> {
    if plan.request.is_recovery() {
        let mut lines = recovery_lines(plan, names);
        lines.extend(undo.map(|line| ("undo", line)));
        return lines;
    }

    let mut lines: Vec<(&str, Text)> = Vec::new();
    lines.extend(moves(plan, names).into_iter().map(|line| ("does", line)));
    lines.extend(new_leaders(plan).map(|line| ("leaders", line)));
    lines.extend(costs(plan).into_iter().map(|line| ("costs", line.into())));
    lines.extend(safety(plan, names).map(|line| ("safety", line.into())));
    lines.extend(undo.map(|line| ("undo", line)));
    lines.extend(
        plan.warnings
            .iter()
            .map(|warning| ("warning", warning_text(warning, names))),
    );
    lines
}

/// Returns the action that undoes a change. A preview has no ID.
fn undo_action(plan: &ChangePlan, id: Option<ChangeId>) -> Text {
    let by_id = match id {
        Some(change) => actions::change(&ChangeRequest::Undo { change }),
        None => actions::command("tanist change undo CHANGE"),
    };
    match &plan.request {
        ChangeRequest::Return { broker } if plan.steps.is_empty() => {
            actions::change(&ChangeRequest::Drain { broker: *broker })
        }
        ChangeRequest::TanistSetting { .. } => plan
            .tanist_setting()
            .map(|(name, from, _)| actions::set(name, from.as_deref()))
            .unwrap_or_default(),
        _ if plan.risk == Risk::DataLoss => by_id,
        request => request.opposite().as_ref().map_or(by_id, actions::change),
    }
}

/// Says how to undo a change, and what an undo cannot restore. `action` is the command for the
/// undo. If it is `None`, the text only says what cannot be restored.
fn undo_text(plan: &ChangePlan, action: Option<Text>) -> Option<Text> {
    match &plan.request {
        ChangeRequest::Return { .. } | ChangeRequest::TanistSetting { .. } => action,
        ChangeRequest::Recover { .. } => Some(NO_UNDO.into()),
        _ if !plan.can_undo() => Some(text!(
            "Not possible: Kafka cannot remove partitions, and Tanist deletes no topics."
        )),
        _ if plan.risk == Risk::DataLoss => {
            let undo = action.map_or_else(|| text!("An undo"), |action| text!("`{}`", action));
            Some(undo + " restores the setting, but not the records.")
        }
        _ => action,
    }
}

/// Returns lines with a label before each. A label that is the same as the one before is left out.
pub(crate) fn labelled(rows: Vec<(&str, Text)>, style: Style) -> Text {
    let mut text = Text::default();
    let mut last = "";
    for (label, line) in rows {
        let shown = if label == last { "" } else { label };
        last = label;
        // Wrap the line with spaces in place of the label, and insert the label afterwards. `wrap`
        // joins words with a single space, so it would remove the padding after the label.
        let wrapped = wrap(&text!("          {}", line), style);
        text += &wrapped
            .map_start(|start| format!("  {shown:<8}{}", start.get(10..).unwrap_or_default()));
    }
    text
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId};
    use tanist_model::basics::input::TopicName;
    use tanist_model::change::plan::{
        ChangePreview, ChangeStep, ChangeWarning, ChangedSince, DiskForecast, ReplicaChange,
        SettingChange, SettingOwner,
    };
    use tanist_model::change::request::{BalanceGoal, PartitionCount};
    use tanist_model::fixture::ORDERS;
    use tanist_model::kafka::metadata::Topic;

    fn topic() -> TopicName {
        "orders".parse().unwrap()
    }

    fn text(plan: &ChangePlan, id: Option<ChangeId>) -> String {
        let topic = Topic {
            name: "orders".to_owned(),
            internal: false,
            min_isr: Some(2),
        };
        plan_text(
            plan,
            id,
            &ClusterMetadata {
                topics: [(ORDERS, topic)].into(),
                ..ClusterMetadata::default()
            },
            Style::plain(100),
        )
        .plain()
    }

    fn ids(brokers: &[i32]) -> Vec<BrokerId> {
        brokers.iter().copied().map(BrokerId).collect()
    }

    fn change(number: i32, from: &[i32], to: &[i32]) -> ReplicaChange {
        ReplicaChange {
            partition: PartitionId {
                topic: ORDERS,
                number,
            },
            from: ids(from),
            to: ids(to),
        }
    }

    fn plan(request: ChangeRequest, risk: Risk, steps: Vec<ChangeStep>) -> ChangePlan {
        ChangePlan {
            request,
            risk,
            steps,
            finally: None,
            preview: ChangePreview::default(),
            warnings: Vec::new(),
        }
    }

    #[test]
    fn plan_for_replicas_shows_moves_costs_and_safety() {
        let request = ChangeRequest::Replicas {
            topic: topic(),
            count: 3,
            internal: false,
        };
        let partitions = vec![
            change(0, &[1, 2], &[1, 2, 3]),
            change(1, &[2, 1], &[2, 1, 3]),
            change(2, &[1, 3], &[1, 3, 2]),
        ];

        let preview = ChangePreview {
            retention: None,
            traffic_bytes_per_s: 0,
            old_factor: None,
            old_default: None,
            bytes: Some(12_300_000_000),
            throttle_bytes_per_s: Some(50_000_000),
            seconds: Some(246),
            fullest_disk: Some(DiskForecast {
                broker: BrokerId(3),
                percent_before: 40,
                percent_after: 47,
            }),
            busiest_broker: Some((BrokerId(3), 8_200_000_000)),
            leaders_percent: None,
            racks: Some((2, 3)),
        };

        let plan = ChangePlan {
            preview,
            warnings: vec![ChangeWarning::SharedRacks { partitions: 1 }],
            ..plan(
                request,
                Risk::Costly,
                vec![ChangeStep::Reassign { partitions }],
            )
        };

        expect![[r#"
            Set the replicas of topic orders to 3.

              does    new replica on b3: orders-0..1
                      new replica on b2: orders-2
              costs   moves 12 GB in about 4 min 6 s, at most 50 MB/s per broker
                      b3 transfers the most: 8.2 GB
                      b3 will have the fullest disk: 47 % used, now 40 %
              safety  3 replicas (now 2) in 3 racks (now 2); min.insync.replicas is 2
              undo    tanist change undo chg-31
              warning 1 partition will have several replicas in the same rack, although other racks exist.
        "#]]
        .assert_eq(&text(&plan, Some(ChangeId(IncidentId(31)))));
    }

    #[test]
    fn plan_that_removes_a_leader_names_the_new_one() {
        let request = ChangeRequest::Drain {
            broker: BrokerId(1),
        };
        let partitions = vec![change(0, &[1, 2], &[3, 2]), change(1, &[2, 1], &[2, 3])];
        let plan = plan(
            request,
            Risk::Costly,
            vec![ChangeStep::Reassign { partitions }],
        );

        let text = text(&plan, None);
        assert!(
            text.contains("leaders newly preferred: b3 for 1 partition\n"),
            "{text}"
        );
    }

    #[test]
    fn plan_for_a_setting_shows_its_effect() {
        let request = ChangeRequest::Setting {
            topic: topic(),
            name: "retention.ms".to_owned(),
            value: Some("1d".to_owned()),
            internal: false,
        };
        let setting = SettingChange {
            owner: SettingOwner::Topic(ORDERS),
            name: "retention.ms".to_owned(),
            from: Some("604800000".to_owned()),
            to: Some("86400000".to_owned()),
        };

        let steps = vec![ChangeStep::ChangeSettings {
            settings: vec![setting],
        }];
        let plan = ChangePlan {
            warnings: vec![ChangeWarning::DeletesRecords],
            ..plan(request, Risk::DataLoss, steps)
        };
        expect![[r#"
            Set retention.ms of topic orders to 1d.

              does    retention.ms of orders: 86400000 ms (1 d) instead of 604800000 ms (7 d). It decides how
                        long Kafka keeps records.
              costs   moves no data
              undo    `tanist change undo CHANGE` restores the setting, but not the records.
              warning Kafka deletes records that the new value no longer keeps. They cannot be restored.
        "#]]
        .assert_eq(&text(&plan, None));
    }

    #[test]
    fn return_without_moves_and_warnings_are_explained() {
        let mut plan = plan(
            ChangeRequest::Return {
                broker: BrokerId(1),
            },
            Risk::Reversible,
            Vec::new(),
        );
        let partitions = [("orders".to_owned(), [0, 1, 5].into())].into();
        plan.warnings = vec![
            ChangeWarning::RefusesLargeBatches,
            ChangeWarning::FewerAcks,
            ChangeWarning::ChangedSince(ChangedSince {
                partitions,
                ..ChangedSince::default()
            }),
        ];

        expect![[r#"
            Move the replicas back to b1.

              does    b1 can get new replicas again. Its old ones do not move back: they have changed since, or
                        the disk of b1 has too little space. To move others there:
                        tanist change balance --replicas
              costs   moves no data
              undo    tanist change drain b1
              warning Producers get errors for batches above the new limit. Make sure that all of them send
                        smaller ones.
                      Kafka then acknowledges writes with acks=all when fewer replicas have them. If their
                        brokers fail, these records can be lost.
                      Somebody has changed this since, so it stays as it is: the replicas of orders-0..1,
                        orders-5.
        "#]]
        .assert_eq(&text(&plan, None));
    }

    #[test]
    fn plan_for_partitions_and_leaders_fits_on_a_screen() {
        let request = ChangeRequest::Partitions {
            topic: topic(),
            count: PartitionCount::To(5),
        };
        let step = ChangeStep::AddPartitions {
            topic: ORDERS,
            existing: 3,
            replicas: vec![ids(&[1, 2]), ids(&[2, 3])],
        };

        let warnings = vec![
            ChangeWarning::KeysMoveToOtherPartitions,
            ChangeWarning::ConsumersMissRecords,
        ];
        let more = ChangePlan {
            warnings,
            ..plan(request, Risk::Costly, vec![step])
        };
        let request = ChangeRequest::Balance {
            what: BalanceGoal::Leaders,
            bytes_max: None,
        };

        let partitions = (0..40)
            .map(|number| change(number, &[1, 2], &[2, 1]))
            .collect();
        let mut leaders = plan(
            request,
            Risk::Reversible,
            vec![ChangeStep::MoveLeaders { partitions }],
        );
        leaders.preview.leaders_percent = Some((200, 104));

        expect![[r#"
            Give topic orders 5 partitions in total.

              does    orders gets 2 more partitions: 5 instead of 3, each with 2 replicas
              leaders newly preferred: b1 for 1 partition, b2 for 1 partition
              costs   moves no data
              undo    Not possible: Kafka cannot remove partitions, and Tanist deletes no topics.
              warning If the records have keys, new records of a key can go to another partition than the old
                        ones. Consumers then read them in a different order.
                      Consumers with auto.offset.reset=latest, which is the default, miss the first records of
                        the new partitions: they notice them only after up to 5 minutes (metadata.max.age.ms).
                        Before this change, restart them with auto.offset.reset=earliest. This does not affect
                        partitions with a committed offset.

            Balance the leaders.

              does    b2 leads: orders-0..39
              costs   moves no data
                      moving a leader can delete some of its newest acks=1 records
              safety  2 replicas; min.insync.replicas is 2; the broker with the most leaders has 104 % of the
                        mean, now 200 %
              undo    tanist change undo CHANGE
        "#]]
        .assert_eq(&[more, leaders].map(|plan| text(&plan, None)).join("\n"));
    }
}
