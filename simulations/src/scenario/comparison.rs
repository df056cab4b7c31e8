//! Compares what producers experience in a scenario with Tanist and with Kafka alone.
//!
//! "Kafka alone" is the same simulation without any Tanist node.

use crate::claims::RunDetails;
use crate::kafka::spec::{Traffic, WriteRate};
use crate::never_worse::Difference;
use crate::outage_meter::{OutageSummary, TopicOutages};

use super::command::{Command, ExternalChange};
use super::play::Player;
use super::settings::WorldSettings;

/// A scenario that was played and measured.
pub struct RecordedRun {
    settings: WorldSettings,
    player: Player,
}

/// The outages of one scenario with Tanist, and with Kafka alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Comparison {
    pub settings: WorldSettings,
    /// The highest rates at which clients write to a partition.
    pub write_rate_max: WriteRate,
    /// Number of operator requests to Tanist. The run with Kafka alone has none.
    pub operator_requests: u64,
    /// The scenario as it was played.
    pub with_tanist: OutageSummary,
    /// The same scenario without Tanist.
    pub kafka_alone: OutageSummary,
    /// The outages of each topic, sorted by the topic's name.
    pub topics: Vec<TopicComparison>,
    /// How the run with Tanist differs from the run with Kafka alone. `expect never worse` checks
    /// this.
    pub difference: Difference,
    /// Details of the run with Tanist, which the fault matrix needs.
    pub details: RunDetails,
}

/// The outages of one topic with Tanist, and with Kafka alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicComparison {
    pub name: String,
    pub with_tanist: TopicOutages,
    pub kafka_alone: TopicOutages,
}

impl RecordedRun {
    /// Returns the recorded run, or `None` if the player does not measure or has no world yet.
    pub(super) fn from_player(player: Player) -> Option<Self> {
        let (Command::World(setting), _) = player.history().first()? else {
            return None;
        };
        let settings = (**setting).clone();
        Some(Self { settings, player })
    }

    /// Plays the run again without Tanist. Returns `None` if that gives no measurement.
    pub fn compare(self) -> Option<Comparison> {
        let world = self.player.world()?;
        let second_run = self.replay_kafka_alone();
        let alone = second_run.world()?;

        let topics_alone = alone.outages_by_topic()?;
        let topics = world.outages_by_topic()?.into_iter();
        let topics = topics.map(|(name, with_tanist)| TopicComparison {
            with_tanist,
            kafka_alone: topics_alone.get(&name).copied().unwrap_or_default(),
            name,
        });

        Some(Comparison {
            topics: topics.collect(),
            write_rate_max: self.write_rate_max(),
            operator_requests: world.operator_requests(),
            with_tanist: world.outage_summary()?,
            kafka_alone: alone.outage_summary()?,
            difference: Difference::between(world.experience()?, alone.experience()?),
            details: world.claims().map(|(claims, real)| claims.details(real))?,
            settings: self.settings,
        })
    }

    fn write_rate_max(&self) -> WriteRate {
        let first = self.settings.topics().iter().map(|topic| topic.traffic);
        let later = self
            .player
            .history()
            .iter()
            .filter_map(|(command, _)| match command {
                Command::Traffic(_, traffic) => Some(*traffic),
                Command::ExternalChange(ExternalChange::Create(topic)) => Some(topic.traffic),
                _ => None,
            });

        let mut most = WriteRate::default();
        for Traffic { rate, .. } in first.chain(later) {
            most.acks_all_per_s = most.acks_all_per_s.max(rate.acks_all_per_s);
            most.acks_one_per_s = most.acks_one_per_s.max(rate.acks_one_per_s);
        }
        most
    }

    /// Returns a player after a run in which Tanist does not act.
    fn replay_kafka_alone(&self) -> Player {
        Player::with_kafka_alone(self.player.history())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::{replay, replay_measured};
    use super::*;
    use crate::never_worse::Verdict;
    use crate::outage_meter::Outage;
    use crate::world::World;

    fn recorded(text: &str) -> RecordedRun {
        replay_measured(text)
            .expect("a scenario")
            .1
            .expect("it begins with its world")
    }

    #[test]
    fn tanist_shortens_the_outage_after_a_crash() {
        let summary = recorded(include_str!("../../scenarios/crashes/leader-killed.scn"))
            .compare()
            .expect("a world");
        let with = summary.with_tanist;
        let alone = summary.kafka_alone;
        let seconds = Duration::from_secs;

        // b1 leads two partitions. The two that it follows keep their leaders.
        assert_eq!(
            (with.leaderless.partitions, alone.leaderless.partitions),
            (2, 2)
        );
        assert!(with.leaderless.longest < seconds(1), "{with:?}");
        assert!(
            (seconds(7)..seconds(11)).contains(&alone.leaderless.longest),
            "{alone:?}"
        );

        assert!(
            with.acks_all_unavailable.longest < seconds(1)
                && seconds(5) < alone.acks_all_unavailable.longest,
            "{summary:?}"
        );
        assert_eq!((with.leaderless.ongoing, alone.leaderless.ongoing), (0, 0));
        assert_eq!((with.committed_records, with.lost_records), (0, 0));
    }

    #[test]
    fn outage_that_continues_is_counted_as_ongoing() {
        let summary = recorded("world seed=7 brokers=4\n\nrun 20s\n\nclient-cut b1\n\nrun 30s\n")
            .compare()
            .expect("a world");

        // Kafka does not notice that clients cannot reach a broker.
        let alone = summary.kafka_alone.leaderless;
        assert!(
            alone.ongoing > 0 && alone.ongoing == alone.partitions,
            "{alone:?}"
        );
        assert_eq!(alone.longest, Duration::from_secs(30));
        assert!(
            summary.with_tanist.leaderless.longest < alone.longest,
            "{summary:?}"
        );
    }

    #[test]
    fn verdict_counts_the_partitions_that_clients_write_to() {
        // b1 leads a-0 and b-0, and follows in the others. acks=1 writes wait for no follower.
        for (topics, verdict, better, partitions) in [
            ("topic a writes=20\ntopic b", Verdict::Better, 3, 3),
            ("topic a writes-one=20\ntopic b", Verdict::Better, 1, 3),
            (
                "topic a writes-one=20 busy=1\ntopic b",
                Verdict::Equal,
                0,
                1,
            ),
            ("topic a\ntopic b", Verdict::Better, 6, 6),
        ] {
            let text = format!("world partitions=3\n{topics}\nrun 6s\nkill b1\nrun 7s");
            let found = recorded(&text).compare().expect("a world").difference;
            assert_eq!(
                (found.verdict(), found.better, found.partitions),
                (verdict, better, partitions),
                "{topics}"
            );
        }
    }

    #[test]
    fn each_topic_has_its_own_outages() {
        // b1 has the only replica of b-0, and none of c-0.
        let text = "world\ntopic a partitions=3\ntopic b partitions=1 replication=1\n\
                    topic c partitions=1 replication=1\nrun 6s\nkill b1\nrun 12s\ndelete-topic a";
        let topics = recorded(text).compare().expect("a world").topics;

        let found = topics.iter().map(|topic| {
            let [with, alone] = [topic.with_tanist, topic.kafka_alone].map(|run| run.leaderless);
            let is_shorter = with.longest < alone.longest;
            (
                topic.name.as_str(),
                with.partitions,
                with.ongoing,
                is_shorter,
            )
        });
        assert_eq!(
            found.collect::<Vec<_>>(),
            [("a", 1, 0, true), ("b", 1, 1, false), ("c", 0, 0, false)]
        );
    }

    #[test]
    fn writes_count_as_refused_while_a_lag_builds_up() {
        let text = "world partitions=3 writes=100\nrun 10s\nlag b3 10s\nrun 25s";
        let (played, run) = replay_measured(text).expect("a scenario");
        assert!(played.failures.is_empty(), "{}", played.text);

        let summary = run.and_then(RecordedRun::compare).expect("a world");
        let alone = summary.kafka_alone.acks_all_unavailable;
        assert_eq!(
            (alone.partitions, alone.longest.as_secs(), alone.ongoing),
            (2, 10, 0)
        );
    }

    #[test]
    fn run_without_faults_has_no_outage() {
        let summary = recorded("world seed=3 writes=20\n\nrun 10s\n")
            .compare()
            .expect("a world");
        for outages in [summary.with_tanist, summary.kafka_alone] {
            assert_eq!(
                (outages.leaderless, outages.acks_all_unavailable),
                (Outage::default(), Outage::default())
            );
            assert_eq!(
                (outages.committed_records, outages.lost_records),
                (6 * 20 * 10, 0)
            );
        }
    }

    #[test]
    fn measuring_outages_does_not_change_the_run() {
        let text = "world seed=7 brokers=4 writes=20\n\
                    \n\
                    run 10s\n\
                    \n\
                    hang b2\n\
                    \n\
                    run 20s\n\
                    \n\
                    heal hang b2\n\
                    \n\
                    run 10s\n";

        let plain = replay(text).expect("a scenario");
        let (measured, _) = replay_measured(text).expect("the same");
        assert_eq!(plain, measured);
    }

    #[test]
    fn replay_without_tanist_lasts_as_long_and_changes_nothing() {
        let text = "world seed=7 brokers=4 mode=approve\n\
                    \n\
                    run 20s\n\
                    \n\
                    kill b1\n\
                    \n\
                    run 3s\n\
                    \n\
                    approve by alice\n\
                    \n\
                    crash n3\n\
                    \n\
                    heal kill b1\n\
                    \n\
                    must converge within 20s\n\
                    \n\
                    elect all\n";

        let recorded = recorded(text);
        let alone = recorded.replay_kafka_alone();
        let world = alone.world().expect("there is one");
        assert_eq!(world.statistics().change_requests, 0);
        assert_eq!(
            Some(world.now()),
            recorded
                .player
                .history()
                .last()
                .map(|(_, ended_at)| *ended_at)
        );
        assert_eq!(
            recorded.compare().map(|summary| summary.operator_requests),
            Some(1)
        );
    }

    #[test]
    fn replay_without_tanist_has_no_operator() {
        let text =
            "world seed=7 brokers=4 mode=approve operator=5s\n\nrun 20s\n\nkill b1\n\nrun 20s\n";
        let recorded = recorded(text);
        let did = |world: &World| {
            (
                world.operator_requests(),
                world.statistics().change_requests,
            )
        };

        assert_eq!(recorded.replay_kafka_alone().world().map(did), Some((0, 0)));
        let summary = recorded.compare().expect("a world");
        let with = summary.with_tanist.leaderless.longest;
        let alone = summary.kafka_alone.leaderless.longest;
        assert!(summary.operator_requests > 0 && with < alone, "{summary:?}");
    }

    #[test]
    fn approval_without_a_waiting_plan_is_not_counted() {
        let summary = recorded("world seed=7 mode=approve\n\nrun 10s\n\napprove by alice\n")
            .compare()
            .expect("a world");
        assert_eq!(summary.operator_requests, 0, "no plan waits for approval");
    }
}
