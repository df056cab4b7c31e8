//! The arguments of the commands that list brokers and partitions.

use clap::Args;

use tanist_model::basics::input::TopicName;
use tanist_model::operator::query::{PartitionFilter, PartitionProblem};

use super::command::{ListAmount, Listing, Query};

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct WatchArguments {
    /// Repeat the question every 2 s until Ctrl+C
    #[arg(long)]
    watch: bool,
}

#[derive(Debug, Args)]
pub(super) struct PartitionArguments {
    /// List only the partitions of this topic
    #[arg(long)]
    topic: Option<TopicName>,
    #[command(flatten)]
    problem: ProblemArguments,
    #[command(flatten)]
    filter: PartitionFilter,
    /// List all partitions, not only as many as fit the terminal
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    watch: WatchArguments,
}

#[derive(Debug, Args)]
#[group(multiple = false)]
struct ProblemArguments {
    /// List only partitions without a leader
    #[arg(long)]
    offline: bool,
    /// List only partitions that refuse acks=all writes, because too few replicas are in sync
    #[arg(long)]
    under_min_isr: bool,
    /// List only partitions that refuse acks=all writes after the loss of one more in-sync replica
    #[arg(long)]
    at_min_isr: bool,
    /// List only partitions with a replica that is not in sync. Reassignments do not count
    #[arg(long)]
    under_replicated: bool,
    /// List only partitions with a replica that is 5 s or more behind its leader
    #[arg(long)]
    lagging: bool,
}

impl WatchArguments {
    pub(super) fn query(self, listing: Listing) -> Query {
        if self.watch {
            Query::Watch(listing)
        } else {
            Query::List(listing)
        }
    }
}

impl PartitionArguments {
    pub(super) fn into_query(self) -> Query {
        let amount = if self.all {
            ListAmount::All
        } else {
            ListAmount::Fitting
        };
        self.watch.query(Listing::Partitions {
            topic: self.topic,
            problem: self.problem.chosen(),
            filter: self.filter,
            amount,
        })
    }
}

impl ProblemArguments {
    fn chosen(&self) -> Option<PartitionProblem> {
        let flags = [
            (self.offline, PartitionProblem::Offline),
            (self.under_min_isr, PartitionProblem::UnderMinIsr),
            (self.at_min_isr, PartitionProblem::AtMinIsr),
            (self.under_replicated, PartitionProblem::UnderReplicated),
            (self.lagging, PartitionProblem::Lagging),
        ];
        flags
            .into_iter()
            .find(|(chosen, _)| *chosen)
            .map(|(_, problem)| problem)
    }
}
