//! Reads the topology from two brokers at a time and, less often, reassignments and the settings of topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::{MetadataView, ProbeClient, ProbeState, report_error, wait_for_next, within};
use crate::kafka::timing::{BROKERS_PER_QUERY, SECOND_REPLY_WITHIN};
use crate::model::ids::{BrokerId, TopicId};
use crate::model::observation::{Fact, ProbeError, ProbeKind, TopologyReading};
use crate::model::topology::Topology;

/// Reads the topology regularly.
pub async fn watch_topology<C: ProbeClient>(client: Arc<C>) {
    let state = client.state();
    for offset in 1.. {
        probe_topology(&*client, offset, &BTreeSet::new()).await;
        let partitions = state.topology().map_or(0, |topology| topology.partitions.len());
        client.sleep(state.intervals.next_metadata(partitions)).await;
    }
}

/// Reads the topology once, from brokers that are not excluded.
pub async fn probe_topology<C: ProbeClient>(client: &C, offset: usize, excluded: &BTreeSet<BrokerId>) {
    if client.state().candidate_brokers(offset, excluded).is_empty()
        && let Err(error) = client.find_first_brokers().await
    {
        return report_error(client, None, ProbeKind::Metadata, error).await;
    }
    let mut brokers = client.state().candidate_brokers(offset, excluded);
    brokers.truncate(BROKERS_PER_QUERY);
    let sent_at = client.now();
    let read = |broker| async move { client.read_metadata(broker).await.map(|view| (broker, view)) };
    let mut answers: FuturesUnordered<_> = brokers.into_iter().map(read).collect();
    let (mut views, mut last_error) = (Vec::new(), ProbeError::NoAnswer);
    loop {
        // After the first answer, wait only briefly for the second one.
        let limit = if views.is_empty() { client.state().intervals.request_timeout } else { SECOND_REPLY_WITHIN };
        match within(client, limit, answers.next()).await {
            Some(Some(Ok(view))) => views.push(view),
            Some(Some(Err(error))) => last_error = error,
            Some(None) | None => break,
        }
    }
    let Some(topology) = merge(client.state(), &views) else {
        return report_error(client, None, ProbeKind::Metadata, last_error).await;
    };
    client.learn_topology(&topology);
    let sources = views.iter().map(|(from, _)| *from).collect();
    client.report(Fact::Topology(TopologyReading { topology, sources, sent_at })).await;
}

/// Returns the merged topology with data that the answers do not contain, or `None` if there are no answers.
fn merge(state: &ProbeState, views: &[(BrokerId, MetadataView)]) -> Option<Arc<Topology>> {
    let mut merged = Topology::merge_answers(views.iter().map(|(_, view)| Arc::clone(&view.topology)))?;
    let (min_isr, reassigning) = (state.min_isr(), state.reassigning());
    // Copy the topology only if something is missing.
    let is_complete = merged.topics.iter().all(|(id, topic)| topic.min_isr == min_isr.get(id).copied())
        && merged.partitions.iter().all(|(id, partition)| {
            partition.reassigning == reassigning.contains(id)
                && partition.replicas.iter().all(|broker| merged.brokers.contains_key(broker))
        });
    if !is_complete {
        let topology = Arc::make_mut(&mut merged);
        topology.add_unlisted_brokers(views.iter().any(|(_, view)| view.includes_fenced));
        for (id, topic) in &mut topology.topics {
            topic.min_isr = min_isr.get(id).copied();
        }
        for (id, partition) in &mut topology.partitions {
            partition.reassigning = reassigning.contains(id);
        }
    }
    Some(merged)
}

/// Reads reassignments and the settings of topics regularly. Reads the settings of new topics soon.
pub async fn watch_reassignments_and_settings<C: ProbeClient>(client: Arc<C>) {
    let state = client.state();
    let (mut offset, mut last) = (0_usize, None);
    loop {
        let began = client.now();
        let new_topics = topics_without_settings(state);
        let due = last.is_none_or(|last| state.intervals.background <= began.since(last));
        let is_wanted = state.topology().is_some() && (due || !new_topics.is_empty());
        if is_wanted && state.takeover_remaining(began).is_zero() {
            offset = offset.wrapping_add(1);
            if let Some(broker) = state.candidate_brokers(offset, &BTreeSet::new()).first().copied() {
                if due {
                    read_reassignments(&*client, broker).await;
                    last = Some(began);
                }
                if state.may_ask(broker, client.now()) {
                    let topics = if due { all_topics(state) } else { new_topics };
                    read_topic_settings(&*client, broker, topics).await;
                }
            }
        }
        wait_for_next(&*client, began, state.intervals.metadata).await;
    }
}

/// Asks two brokers for the reassignments in progress until one of them has answered.
pub async fn probe_reassignments<C: ProbeClient>(client: &C, offset: usize, excluded: &BTreeSet<BrokerId>) {
    let brokers = client.state().candidate_brokers(offset, excluded).into_iter().take(BROKERS_PER_QUERY);
    let mut answers: FuturesUnordered<_> = brokers.map(|broker| read_reassignments(client, broker)).collect();
    while answers.next().await.is_some_and(|answered| !answered) {}
}

/// Reads the reassignments in progress from one broker. Returns whether it has answered.
async fn read_reassignments<C: ProbeClient>(client: &C, broker: BrokerId) -> bool {
    client.state().count_request(broker, client.now());
    let sent_at = client.now();
    match client.read_reassignments(broker).await {
        Ok(partitions) => {
            client.state().learn_reassigning(partitions.keys().copied().collect());
            client.report(Fact::Reassignments { sent_at, partitions }).await;
            true
        }
        Err(error) => {
            report_error(client, Some(broker), ProbeKind::Reassignments, error).await;
            false
        }
    }
}

async fn read_topic_settings<C: ProbeClient>(client: &C, broker: BrokerId, topics: BTreeSet<TopicId>) {
    // Without an answer, another broker is asked for the missing values in a later round.
    let Ok(settings) = client.read_topic_settings(broker, topics).await else { return };
    let existing = all_topics(client.state());
    let mut min_isr = (*client.state().min_isr()).clone();
    min_isr.retain(|id, _| existing.contains(id));
    min_isr.extend(settings.min_isr);
    client.state().learn_min_isr(min_isr);
    let (effective, own) = (Arc::new(settings.effective), Arc::new(settings.own));
    client.report(Fact::TopicSettings { effective, own }).await;
}

fn all_topics(state: &ProbeState) -> BTreeSet<TopicId> {
    state.topology().iter().flat_map(|topology| topology.topics.keys().copied()).collect()
}

fn topics_without_settings(state: &ProbeState) -> BTreeSet<TopicId> {
    let (known, mut topics) = (state.min_isr(), all_topics(state));
    topics.retain(|id| !known.contains_key(id));
    topics
}
