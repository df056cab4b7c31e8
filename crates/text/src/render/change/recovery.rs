//! The plan of `tanist recover`, and why partitions cannot be recovered. The reader was perhaps just
//! woken, and decides something that cannot be undone, so the loss comes first.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::render::formatting::{
    TopicNames, count_text, join_and, join_sentences, named_partitions, shell_word,
};
use crate::render::kafka::acls::recovery_permission_hint;
use crate::render::sentences::repair_or_recover;
use crate::{Text, actions, text};
use tanist_model::basics::ids::{BrokerId, Offset};
use tanist_model::change::plan::{ChangePlan, ChangeWarning};
use tanist_model::change::recovery::{
    Loss, MissingReplica, PartitionRecovery, RecoveryLoss, RecoveryObstacle, RecoveryScope,
    SurvivingReplica, Unrecovered,
};
use tanist_model::change::request::ChangeRequest;
use tanist_model::kafka::metadata::{
    ClusterMetadata, NamedPartitions, OFFSETS_TOPIC, TRANSACTIONS_TOPIC,
};
use tanist_model::operator::query::PartitionProblem;

/// A plan shows the replicas of this many partitions. More would push the loss off the screen.
const DETAILED_MAX: usize = 5;

pub(crate) const NO_UNDO: &str = "Not possible: all other replicas delete the records that the new \
    leader lacks, also those that return later.";

/// Returns what a recovery loses and does, each line with its label.
pub(crate) fn recovery_lines(
    plan: &ChangePlan,
    metadata: &ClusterMetadata,
) -> Vec<(&'static str, Text)> {
    let names = TopicNames::from_metadata(metadata);
    let mut all: Vec<&PartitionRecovery> = plan.recoveries().collect();
    all.sort_by_key(|recovery| (Reverse(severity(recovery.best.loss)), recovery.partition));

    let mut omitted = Vec::new();
    for warning in &plan.warnings {
        if let ChangeWarning::NotRecovered(unrecovered) = warning {
            omitted.extend(unrecovered_lines(unrecovered));
        }
    }

    let sections = [
        ("loses", loss_lines(&all, &names)),
        ("omits", omitted),
        ("first", vec![start_first(&all)]),
        ("does", election_lines(&all, &names)),
        ("then", result_lines(&all, metadata, &names)),
        ("ranking", replica_lines(&all, &names)),
        ("missing", missing_lines(&all, &names)),
        ("warning", Vec::from_iter(next_replica_warning(&all))),
        ("warning", transaction_lines(&all, metadata, &names)),
        ("warning", internal_topic_lines(&all, &names)),
    ];

    let mut lines = Vec::new();
    for (label, section) in sections {
        lines.extend(section.into_iter().map(|line| (label, line)));
    }
    lines
}

/// Orders losses. Higher is worse.
fn severity(loss: Loss) -> (u64, bool) {
    (loss.known_records(), loss != Loss::Nothing)
}

/// Returns a loss as the object of "loses", such as "nothing" or "at least 3 records".
fn loss_text(loss: Loss) -> String {
    match loss {
        Loss::Nothing => "nothing".to_owned(),
        Loss::AtLeast(records) => format!("at least {}", count_text(records, "record")),
        Loss::Unknown => "an unknown number of records".to_owned(),
    }
}

/// Counts and names the partitions that match. `None` if there are none.
fn partitions_where(
    all: &[&PartitionRecovery],
    names: &TopicNames,
    is_match: impl Fn(&PartitionRecovery) -> bool,
) -> Option<String> {
    let mut ids = Vec::new();
    for &recovery in all {
        if is_match(recovery) {
            ids.push(recovery.partition);
        }
    }

    let listed = names.partitions(&ids.iter().copied().collect());
    match ids.len() {
        0 => None,
        1 => Some(listed),
        count => Some(format!("{count} partitions ({listed})")),
    }
}

fn loss_lines(all: &[&PartitionRecovery], names: &TopicNames) -> Vec<Text> {
    let mut lines = Vec::new();
    if let Some(lossy) = partitions_where(all, names, |recovery| {
        matches!(recovery.best.loss, Loss::AtLeast(_))
    }) {
        let records = Loss::total(all.iter().map(|recovery| recovery.best.loss)).known_records();
        lines.push(text!(
            "At least {} of {lossy}.",
            count_text(records, "acknowledged record")
        ));
    }

    if let Some(unknown) =
        partitions_where(all, names, |recovery| recovery.best.loss == Loss::Unknown)
    {
        lines.push(text!(
            "Not known for {unknown}: the best replica may lack acknowledged records."
        ));
    }

    if let Some(complete) =
        partitions_where(all, names, |recovery| recovery.best.loss == Loss::Nothing)
    {
        lines.push(text!(
            "Nothing of {complete} that was acknowledged with acks=all, unless the new leader's \
             machine has lost power."
        ));
    }

    lines
}

/// Advises starting the missing brokers with their old disks, which can make the recovery
/// unnecessary. Also warns not to replace disks before the recovery: Kafka can elect an empty
/// replica, which erases all others.
fn start_first(all: &[&PartitionRecovery]) -> Text {
    let mut awaited: BTreeSet<BrokerId> = BTreeSet::new();
    let mut stopped: BTreeSet<BrokerId> = BTreeSet::new();
    let mut silent: BTreeSet<BrokerId> = BTreeSet::new();
    for recovery in all {
        for (broker, why) in &recovery.missing {
            if *why == MissingReplica::NoResponse {
                silent.insert(*broker);
            } else if recovery.awaited.contains(broker) || recovery.awaited.is_empty() {
                awaited.insert(*broker);
            } else {
                stopped.insert(*broker);
            }
        }
    }

    let mut sentences = Vec::new();
    stopped.retain(|broker| !awaited.contains(broker));
    if !awaited.is_empty() {
        let awaited = join_and(awaited);
        sentences.push(format!(
            "If you can, start {awaited} with the old disks instead. Otherwise, keep {awaited} \
             stopped until the recovery is done."
        ));
    }
    if !stopped.is_empty() {
        sentences.push(format!(
            "Start {} first if you can, so that Tanist can compare more replicas.",
            join_and(stopped)
        ));
    }
    if !silent.is_empty() {
        sentences.push(format!(
            "Check the network and the disks of {}, which may have better replicas.",
            join_and(silent)
        ));
    }

    sentences.push(
        "Replace disks only afterwards: Kafka can elect an empty replica, which erases all other \
         replicas."
            .to_owned(),
    );
    sentences.join(" ").into()
}

/// Names the new leaders, and the replicas that the partitions lose.
fn election_lines(all: &[&PartitionRecovery], names: &TopicNames) -> Vec<Text> {
    let mut leaders: BTreeMap<BrokerId, usize> = BTreeMap::new();
    for recovery in all {
        *leaders.entry(recovery.new_leader()).or_default() += 1;
    }

    let elected = leaders
        .iter()
        .map(|(broker, count)| format!("{broker} for {}", count_text(*count, "partition")));
    let mut lines = vec![text!(
        "elects the best replica (an unclean election): {}",
        join_and(elected)
    )];

    for (reason, condition) in [
        (MissingReplica::Unregistered, "because"),
        (
            MissingReplica::DownOrUnregistered,
            "only if it turns out that",
        ),
    ] {
        for (broker, partitions) in missing_replicas(all, names, reason) {
            lines.push(text!(
                "removes the replica on {broker} from {partitions}, {condition} {broker} is not \
                 registered"
            ));
        }
    }

    lines
}

/// Says what clients can do after the election.
fn result_lines(
    all: &[&PartitionRecovery],
    metadata: &ClusterMetadata,
    names: &TopicNames,
) -> Vec<Text> {
    let mut lines = Vec::new();
    for (has_enough, result) in [
        (
            Some(false),
            "stay refused, and consumers may get no new records: fewer replicas run than \
             min.insync.replicas. Bring back another replica after the recovery, or lower that \
             setting.",
        ),
        (
            None,
            "may stay refused: Tanist cannot read min.insync.replicas.",
        ),
        (
            Some(true),
            "work again as soon as enough replicas are in sync.",
        ),
    ] {
        if let Some(partitions) = partitions_where(all, names, |recovery| {
            has_enough_replicas(recovery, metadata) == has_enough
        }) {
            lines.push(text!(
                "Clients can read {partitions}. Writes with acks=all {result}"
            ));
        }
    }
    lines
}

/// Returns whether the surviving replicas reach `min.insync.replicas`, or `None` if that setting is
/// unknown. Kafka never asks for more replicas than a partition has.
fn has_enough_replicas(recovery: &PartitionRecovery, metadata: &ClusterMetadata) -> Option<bool> {
    let min_isr = metadata.topics.get(&recovery.partition.topic)?.min_isr?;
    let needed = usize::from(min_isr).min(recovery.new_order().len());
    Some(recovery.survivors().count() >= needed)
}

/// Says which brokers a recovery has elected, and how many records that has lost. It covers only
/// the elections that Kafka has confirmed.
pub(crate) fn elected_text(recovery: &RecoveryLoss) -> String {
    let loss = match recovery.loss {
        Loss::Nothing => "no known acks=all record".to_owned(),
        loss => loss_text(loss),
    };

    format!(
        "an unclean election of {} for {} lost {loss}",
        join_and(&recovery.new_leaders),
        count_text(recovery.partitions, "partition")
    )
}

/// Returns the brokers whose replicas a recovery could not compare because of `reason`. Each broker
/// comes with a text that names the affected partitions.
fn missing_replicas(
    all: &[&PartitionRecovery],
    names: &TopicNames,
    reason: MissingReplica,
) -> Vec<(BrokerId, String)> {
    let mut brokers: BTreeSet<BrokerId> = BTreeSet::new();
    for recovery in all {
        brokers.extend(recovery.missing_because(reason));
    }

    let mut replicas = Vec::new();
    for broker in brokers {
        let partitions = partitions_where(all, names, |recovery| {
            recovery.missing.get(&broker) == Some(&reason)
        });
        replicas.extend(partitions.map(|partitions| (broker, partitions)));
    }
    replicas
}

fn missing_lines(all: &[&PartitionRecovery], names: &TopicNames) -> Vec<Text> {
    let mut lines = Vec::new();
    for (reason, state) in [
        (
            MissingReplica::NoResponse,
            "does not respond or has a failed disk",
        ),
        (MissingReplica::Down, "is down"),
        (MissingReplica::Unregistered, "is not registered"),
        (
            MissingReplica::DownOrUnregistered,
            "is down or not registered",
        ),
    ] {
        for (broker, partitions) in missing_replicas(all, names, reason) {
            lines.push(text!(
                "{broker} {state}, so Tanist cannot compare its replica of {partitions}."
            ));
        }
    }
    lines
}

/// Describes each replica of the first partitions. `all` begins with the worst loss.
pub(crate) fn replica_lines(all: &[&PartitionRecovery], names: &TopicNames) -> Vec<Text> {
    let mut lines = Vec::new();
    for recovery in all.iter().take(DETAILED_MAX) {
        let mut replicas = vec![format!(
            "{} is the best and loses {}",
            replica_text(&recovery.best.replica),
            loss_text(recovery.best.loss)
        )];
        for other in &recovery.others {
            replicas.push(format!(
                "{} would lose {}",
                replica_text(&other.replica),
                loss_text(other.loss)
            ));
        }

        lines.push(text!(
            "{}: {}",
            names.partition(&recovery.partition),
            join_sentences(replicas)
        ));
    }

    if all.len() > DETAILED_MAX {
        lines.push(text!(
            "and {}; the largest known losses come first (all of them: -o json)",
            count_text(all.len() - DETAILED_MAX, "more partition")
        ));
    }

    lines
}

fn replica_text(replica: &SurvivingReplica) -> String {
    let epoch = match replica.last_epoch {
        Some(epoch) => format!("epoch {}", epoch.0),
        None => "empty".to_owned(),
    };
    format!(
        "{} ({epoch}, log end offset {})",
        replica.broker, replica.log_end_offset
    )
}

/// Warns how many records are lost if the best replica fails just before the election, and Kafka
/// elects the next one. Returns `None` if no partition has a second replica that may be running.
fn next_replica_warning(all: &[&PartitionRecovery]) -> Option<Text> {
    let mut losses = Vec::new();
    for recovery in all {
        if let Some(next) = recovery.others.first() {
            losses.push(next.loss);
        } else if recovery
            .missing
            .values()
            .any(|why| *why == MissingReplica::NoResponse)
        {
            losses.push(Loss::Unknown);
        }
    }

    let extent = match losses.len() {
        0 => return None,
        1 => String::new(),
        count => format!(" if it happens to {count} partitions"),
    };
    Some(text!(
        "If the best replica fails just before the election, Kafka elects the next replica. That \
         loses {}{extent}. Tanist then stops and pages you.",
        loss_text(Loss::total(losses.into_iter()))
    ))
}

fn first_open_transaction(recovery: &PartitionRecovery) -> Option<Offset> {
    let open = recovery.best.replica.open_transactions.as_ref()?;
    open.first().copied()
}

fn transaction_lines(
    all: &[&PartitionRecovery],
    metadata: &ClusterMetadata,
    names: &TopicNames,
) -> Vec<Text> {
    let mut lines = Vec::new();
    if let Some(open) = partitions_where(all, names, |recovery| {
        first_open_transaction(recovery).is_some()
    }) {
        lines.push(text!(
            "Transactions are open in {open}. If the end of one is lost, consumers with \
             read_committed stop there until you abort it. An abort drops its records, even if the \
             producer had committed them."
        ));
        lines.extend(
            all.iter()
                .find_map(|recovery| abort_advice(recovery, metadata, names)),
        );
    }

    if let Some(unknown) = partitions_where(all, names, |recovery| {
        recovery.best.replica.open_transactions.is_none()
    }) {
        lines.push(text!(
            "It is not known whether transactions are open in {unknown}. They can block consumers \
             with read_committed."
        ));
    }

    lines
}

/// Says how to abort the first open transaction of a partition, if it has one.
fn abort_advice(
    recovery: &PartitionRecovery,
    metadata: &ClusterMetadata,
    names: &TopicNames,
) -> Option<Text> {
    let offset = first_open_transaction(recovery)?;
    let topic = metadata.topics.get(&recovery.partition.topic)?;
    let tool = "kafka-transactions.sh --bootstrap-server KAFKA:9092";
    let partition = format!(
        "--topic {} --partition {}",
        shell_word(&topic.name),
        recovery.partition.number
    );

    Some(text!(
        "If consumers of {} stay at offset {offset} after the recovery, run `{}`, which lists \
         transactions that hang for 15 min. Only if it lists this one, run `{}`.",
        names.partition(&recovery.partition),
        actions::command(format!("{tool} find-hanging {partition}")),
        actions::command(format!("{tool} abort {partition} --start-offset {offset}"))
    ))
}

/// Says what the recovery of Kafka's own topics means for clients.
fn internal_topic_lines(all: &[&PartitionRecovery], names: &TopicNames) -> Vec<Text> {
    let topics = [
        (
            OFFSETS_TOPIC,
            "the offsets of consumer groups",
            "Groups whose commits are lost read records again. A group that loses all its commits \
             starts at auto.offset.reset, and can skip records.",
        ),
        (
            TRANSACTIONS_TOPIC,
            "the state of transactions",
            "Transactions whose state is lost can stay open in any topic, and block consumers \
             with read_committed. Their producers can fail, and then need a restart.",
        ),
    ];

    let mut lines = Vec::new();
    for (topic, content, after_loss) in topics {
        let ids = names.topic_ids(topic);
        let losses: Vec<Loss> = all
            .iter()
            .filter(|recovery| ids.contains(&recovery.partition.topic))
            .map(|recovery| recovery.best.loss)
            .collect();
        if losses.is_empty() {
            continue;
        }

        let effect = match Loss::total(losses.into_iter()) {
            Loss::Nothing => "If nothing is lost, as planned, they continue where they were.",
            Loss::AtLeast(_) | Loss::Unknown => after_loss,
        };
        lines.push(text!("{topic} holds {content}. {effect}"));
    }
    lines
}

/// Says for each reason which partitions stay without a leader, and what to do.
pub(crate) fn unrecovered_lines(unrecovered: &Unrecovered) -> Vec<Text> {
    let mut lines = Vec::new();
    for (obstacle, partitions) in unrecovered {
        let partitions = named_partitions(partitions);
        lines.push(match obstacle {
            RecoveryObstacle::NoReplica => text!(
                "No replica of {partitions} responds. Start a broker that has one, with its old \
                 disks: see `{}`.",
                actions::partitions(Some(PartitionProblem::Offline))
            ),
            RecoveryObstacle::EpochsDenied => text!(
                "Tanist may not read the leader epochs of {partitions}, so it cannot tell which \
                 replica is the best. {}",
                recovery_permission_hint()
            ),
            RecoveryObstacle::NotReadYet(broker) => text!(
                "Tanist has not read the replica of {partitions} on {broker} yet. Try again in a \
                 few seconds. If this lasts, restart {broker}."
            ),
            RecoveryObstacle::FencedButRunning(broker) => text!(
                "{broker} runs and may have the best replica of {partitions}, but Kafka has fenced \
                 it. {}",
                repair_or_recover(&[*broker].into())
            ),
            RecoveryObstacle::BestReplicaIsBeingAdded => text!(
                "A reassignment is still adding the best replica of {partitions}, so Tanist does \
                 not elect it. Do not cancel the reassignment, because Kafka then deletes this \
                 replica. Start the other replicas with their old disks: see `{}`.",
                actions::partitions(Some(PartitionProblem::Offline))
            ),
            RecoveryObstacle::Cordoned => text!(
                "A broker of {partitions} is cordoned, so Kafka refuses to put the best replica \
                 first. Remove its setting cordoned.log.dirs, or unregister it if it is gone for \
                 good."
            ),
            RecoveryObstacle::PlanIsFull => text!(
                "This plan has no room for {partitions}. Request the recovery again when it is \
                 done."
            ),
        });
    }
    lines
}

/// Says who leads instead of the best replicas.
pub(crate) fn other_replica_elected(
    partitions: &NamedPartitions,
    leaders: &BTreeSet<BrokerId>,
) -> Text {
    text!(
        "Kafka has elected {} for {} instead of the best replica, so more records may be lost than \
         planned.",
        join_and(leaders),
        named_partitions(partitions)
    )
}

/// Says how to save what is left after Kafka has elected another replica than the best one.
pub(crate) fn after_other_replica(request: &ChangeRequest) -> Vec<Text> {
    vec![
        "If the broker with the best replica is down, keep it stopped until you have copied its \
         log directories. When it starts, it deletes the records that the new leader lacks."
            .into(),
        "The election cannot be undone. Tell the owners of these topics.".into(),
        text!(
            "If other partitions still have no leader: {}",
            actions::change(request)
        ),
    ]
}

/// Returns the request in fixed words.
pub(crate) fn recovery_sentence(scope: &RecoveryScope) -> String {
    match scope {
        RecoveryScope::All => "recover all partitions without a leader".to_owned(),
        RecoveryScope::Broker(broker) => {
            format!("recover the partitions of {broker} that have no leader")
        }
        RecoveryScope::Topic(topic) => {
            format!("recover the partitions of topic {topic} that have no leader")
        }
        RecoveryScope::Partition { topic, number } => format!("recover partition {topic}-{number}"),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::render::Style;
    use crate::render::alerts::stopped_change;
    use crate::render::change::plan::{plan_text, refusal_text};
    use tanist_model::audit::change::ChangeStatus;
    use tanist_model::basics::ids::{ChangeId, IncidentId, LeaderEpoch, PartitionId};
    use tanist_model::basics::risk::Risk;
    use tanist_model::change::plan::{ChangePreview, ChangeStep};
    use tanist_model::change::recovery::ElectableReplica;
    use tanist_model::change::refusal::ChangeRefusal;
    use tanist_model::fixture::ORDERS;
    use tanist_model::kafka::metadata::Topic;

    const RECOVER_ALL: ChangeRequest = ChangeRequest::Recover {
        scope: RecoveryScope::All,
    };

    fn replica(broker: i32, log_end_offset: u64, loss: Loss) -> ElectableReplica {
        let replica = SurvivingReplica {
            broker: BrokerId(broker),
            last_epoch: Some(LeaderEpoch(1)),
            last_epoch_start: Offset(0),
            log_end_offset: Offset(log_end_offset),
            high_watermark: Offset(log_end_offset),
            open_transactions: Some(Vec::new()),
        };
        ElectableReplica { replica, loss }
    }

    /// b1 is gone, and b3 has a better replica than b2.
    fn recovery(number: i32, loss: Loss, b1: MissingReplica) -> PartitionRecovery {
        PartitionRecovery {
            partition: PartitionId {
                topic: ORDERS,
                number,
            },
            leader_epoch: LeaderEpoch(2),
            replicas: [1, 2, 3].map(BrokerId).into(),
            awaited: [BrokerId(1)].into(),
            best: replica(3, 5000, loss),
            others: vec![replica(2, 1000, Loss::AtLeast(4000 + loss.known_records()))],
            missing: [(BrokerId(1), b1)].into(),
        }
    }

    fn shown(topic: &str, partitions: Vec<PartitionRecovery>) -> String {
        let plan = ChangePlan {
            request: RECOVER_ALL,
            risk: Risk::DataLoss,
            steps: vec![ChangeStep::Recover { partitions }],
            finally: None,
            preview: ChangePreview::default(),
            warnings: Vec::new(),
        };
        let topic = Topic {
            name: topic.to_owned(),
            internal: false,
            min_isr: Some(2),
        };
        let names = ClusterMetadata {
            topics: [(ORDERS, topic)].into(),
            ..ClusterMetadata::default()
        };
        plan_text(&plan, None, &names, Style::plain(100)).plain()
    }

    #[test]
    fn unknown_loss_never_adds_up_to_nothing() {
        for losses in [
            [Loss::Unknown, Loss::Nothing],
            [Loss::Nothing, Loss::Unknown],
        ] {
            assert_eq!(Loss::total(losses.into_iter()), Loss::Unknown);
        }

        let losses = [Loss::AtLeast(2), Loss::Unknown, Loss::AtLeast(3)];
        assert_eq!(Loss::total(losses.into_iter()), Loss::AtLeast(5));
    }

    #[test]
    fn plan_with_too_few_replicas_says_that_writes_stay_refused() {
        let mut alone = recovery(0, Loss::AtLeast(7), MissingReplica::Down);
        assert!(!shown("orders", vec![alone.clone()]).contains("stay refused"));

        alone.others.clear();
        alone.missing.insert(BrokerId(2), MissingReplica::Down);
        assert_eq!(
            elected_text(&RecoveryLoss::of(&[&alone]).unwrap()),
            "an unclean election of b3 for 1 partition lost at least 7 records"
        );
        let text = shown("orders", vec![alone]);
        assert!(text.contains("acks=all stay refused"), "{text}");
    }

    #[test]
    fn plan_begins_with_the_loss_and_offers_no_undo() {
        let text = shown(
            "orders",
            vec![recovery(0, Loss::Nothing, MissingReplica::Down)],
        );
        assert!(!text.contains("change undo"), "{text}");
        expect![[r#"
            Recover all partitions without a leader.

              loses   Nothing of orders-0 that was acknowledged with acks=all, unless the new leader's machine
                        has lost power.
              first   If you can, start b1 with the old disks instead. Otherwise, keep b1 stopped until the
                        recovery is done. Replace disks only afterwards: Kafka can elect an empty replica, which
                        erases all other replicas.
              does    elects the best replica (an unclean election): b3 for 1 partition
              then    Clients can read orders-0. Writes with acks=all work again as soon as enough replicas are
                        in sync.
              ranking orders-0: b3 (epoch 1, log end offset 5000) is the best and loses nothing; b2 (epoch 1,
                        log end offset 1000) would lose at least 4000 records
              missing b1 is down, so Tanist cannot compare its replica of orders-0.
              warning If the best replica fails just before the election, Kafka elects the next replica. That
                        loses at least 4000 records. Tanist then stops and pages you.
              undo    Not possible: all other replicas delete the records that the new leader lacks, also those
                        that return later.
        "#]].assert_eq(&text);
    }

    #[test]
    fn plan_names_removals_transactions_and_group_offsets() {
        let mut open = recovery(0, Loss::AtLeast(1), MissingReplica::Unregistered);
        open.best.replica.open_transactions = Some(vec![Offset(4900)]);
        expect![[r#"
            Recover all partitions without a leader.

              loses   At least 1 acknowledged record of orders-0.
              first   If you can, start b1 with the old disks instead. Otherwise, keep b1 stopped until the
                        recovery is done. Replace disks only afterwards: Kafka can elect an empty replica, which
                        erases all other replicas.
              does    elects the best replica (an unclean election): b3 for 1 partition
                      removes the replica on b1 from orders-0, because b1 is not registered
              then    Clients can read orders-0. Writes with acks=all work again as soon as enough replicas are
                        in sync.
              ranking orders-0: b3 (epoch 1, log end offset 5000) is the best and loses at least 1 record; b2
                        (epoch 1, log end offset 1000) would lose at least 4001 records
              missing b1 is not registered, so Tanist cannot compare its replica of orders-0.
              warning If the best replica fails just before the election, Kafka elects the next replica. That
                        loses at least 4001 records. Tanist then stops and pages you.
                      Transactions are open in orders-0. If the end of one is lost, consumers with
                        read_committed stop there until you abort it. An abort drops its records, even if the
                        producer had committed them.
                      If consumers of orders-0 stay at offset 4900 after the recovery, run
                        `kafka-transactions.sh --bootstrap-server KAFKA:9092 find-hanging --topic orders --partition 0`,
                        which lists transactions that hang for 15 min. Only if it lists this one, run
                        `kafka-transactions.sh --bootstrap-server KAFKA:9092 abort --topic orders --partition 0 --start-offset 4900`.
              undo    Not possible: all other replicas delete the records that the new leader lacks, also those
                        that return later.
        "#]].assert_eq(&shown("orders", vec![open]));

        let mut unknown = recovery(0, Loss::Unknown, MissingReplica::DownOrUnregistered);
        unknown.best.replica.open_transactions = None;
        expect![[r#"
            Recover all partitions without a leader.

              loses   Not known for __consumer_offsets-0: the best replica may lack acknowledged records.
              first   If you can, start b1 with the old disks instead. Otherwise, keep b1 stopped until the
                        recovery is done. Replace disks only afterwards: Kafka can elect an empty replica, which
                        erases all other replicas.
              does    elects the best replica (an unclean election): b3 for 1 partition
                      removes the replica on b1 from __consumer_offsets-0, only if it turns out that b1 is not
                        registered
              then    Clients can read __consumer_offsets-0. Writes with acks=all work again as soon as enough
                        replicas are in sync.
              ranking __consumer_offsets-0: b3 (epoch 1, log end offset 5000) is the best and loses an unknown
                        number of records; b2 (epoch 1, log end offset 1000) would lose at least 4000 records
              missing b1 is down or not registered, so Tanist cannot compare its replica of
                        __consumer_offsets-0.
              warning If the best replica fails just before the election, Kafka elects the next replica. That
                        loses at least 4000 records. Tanist then stops and pages you.
                      It is not known whether transactions are open in __consumer_offsets-0. They can block
                        consumers with read_committed.
                      __consumer_offsets holds the offsets of consumer groups. Groups whose commits are lost
                        read records again. A group that loses all its commits starts at auto.offset.reset, and
                        can skip records.
              undo    Not possible: all other replicas delete the records that the new leader lacks, also those
                        that return later.
        "#]].assert_eq(&shown(OFFSETS_TOPIC, vec![unknown]));
    }

    #[test]
    fn large_plan_fits_on_a_screen_with_the_worst_first() {
        let partitions = (0..1000).map(|number| {
            let loss = match number {
                700 => Loss::Unknown,
                800 => Loss::AtLeast(20),
                900 => Loss::AtLeast(500),
                _ => Loss::Nothing,
            };
            recovery(number, loss, MissingReplica::Down)
        });

        let text = shown("orders", partitions.collect());
        assert!(text.lines().count() <= 40, "{text}");
        assert!(text.contains("ranking orders-900:"), "{text}");
        expect![[r#"
            Recover all partitions without a leader.

              loses   At least 520 acknowledged records of 2 partitions (orders-800, orders-900).
                      Not known for orders-700: the best replica may lack acknowledged records.
                      Nothing of 997 partitions (orders-0..699, orders-701..799, orders-801..899,
                        orders-901..999) that was acknowledged with acks=all, unless the new leader's machine
                        has lost power.
              first   If you can, start b1 with the old disks instead. Otherwise, keep b1 stopped until the
                        recovery is done. Replace disks only afterwards: Kafka can elect an empty replica, which
                        erases all other replicas.
              does    elects the best replica (an unclean election): b3 for 1000 partitions
              then    Clients can read 1000 partitions (orders-0..999). Writes with acks=all work again as soon
                        as enough replicas are in sync.
              ranking orders-900: b3 (epoch 1, log end offset 5000) is the best and loses at least 500 records;
                        b2 (epoch 1, log end offset 1000) would lose at least 4500 records
                      orders-800: b3 (epoch 1, log end offset 5000) is the best and loses at least 20 records;
                        b2 (epoch 1, log end offset 1000) would lose at least 4020 records
                      orders-700: b3 (epoch 1, log end offset 5000) is the best and loses an unknown number of
                        records; b2 (epoch 1, log end offset 1000) would lose at least 4000 records
                      orders-0: b3 (epoch 1, log end offset 5000) is the best and loses nothing; b2 (epoch 1,
                        log end offset 1000) would lose at least 4000 records
                      orders-1: b3 (epoch 1, log end offset 5000) is the best and loses nothing; b2 (epoch 1,
                        log end offset 1000) would lose at least 4000 records
                      and 995 more partitions; the largest known losses come first (all of them: -o json)
              missing b1 is down, so Tanist cannot compare its replica of 1000 partitions (orders-0..999).
              warning If the best replica fails just before the election, Kafka elects the next replica. That
                        loses at least 4000520 records if it happens to 1000 partitions. Tanist then stops and
                        pages you.
              undo    Not possible: all other replicas delete the records that the new leader lacks, also those
                        that return later.
        "#]].assert_eq(&text);
    }

    #[test]
    fn each_obstacle_says_what_to_do() {
        let partitions: NamedPartitions = [("orders".to_owned(), [0].into())].into();
        let texts = [
            RecoveryObstacle::NoReplica,
            RecoveryObstacle::EpochsDenied,
            RecoveryObstacle::NotReadYet(BrokerId(3)),
            RecoveryObstacle::BestReplicaIsBeingAdded,
            RecoveryObstacle::PlanIsFull,
        ]
        .map(|obstacle| {
            let unrecovered = [(obstacle, partitions.clone())].into();
            refusal_text(&ChangeRefusal::CannotRecover(unrecovered)).plain()
        });
        expect![[r#"
            No replica of orders-0 responds. Start a broker that has one, with its old disks: see `tanist partitions --offline`.
            Tanist may not read the leader epochs of orders-0, so it cannot tell which replica is the best. Give Tanist's Kafka user the Read permission on the topics, which also allows reading their records: `tanist doctor --acls --config FILE` prints the command.
            Tanist has not read the replica of orders-0 on b3 yet. Try again in a few seconds. If this lasts, restart b3.
            A reassignment is still adding the best replica of orders-0, so Tanist does not elect it. Do not cancel the reassignment, because Kafka then deletes this replica. Start the other replicas with their old disks: see `tanist partitions --offline`.
            This plan has no room for orders-0. Request the recovery again when it is done."#]].assert_eq(&texts.join("\n"));
    }

    #[test]
    fn page_about_another_leader_protects_the_best_replica() {
        let why = ChangeRefusal::OtherReplicaElected {
            partitions: [("orders".to_owned(), [0].into())].into(),
            leaders: [BrokerId(2)].into(),
        };
        let status = ChangeStatus::OutOfDate { why };

        let alert = stopped_change(ChangeId(IncidentId(31)), &status, &RECOVER_ALL, None);
        let lines = std::iter::once(alert.title).chain(alert.details);
        expect![[r#"
            chg-31 has stopped: Kafka has elected b2 for orders-0 instead of the best replica, so more records may be lost than planned.
            If the broker with the best replica is down, keep it stopped until you have copied its log directories. When it starts, it deletes the records that the new leader lacks.
            The election cannot be undone. Tell the owners of these topics.
            If other partitions still have no leader: tanist recover --all
            Details: tanist change show chg-31"#]].assert_eq(&Text::join(lines, "\n").plain());
    }
}
