//! The options that name a time or a period in the past.

use clap::Args;

use tanist_model::basics::moment::{Day, Moment};

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct PeriodArguments {
    /// End at this time, or with this day (UTC)
    #[arg(long, value_name = "TIME", requires = "since")]
    until: Option<Moment>,
    /// Show only this day (UTC), for example yesterday, tuesday or 2026-11-22
    #[arg(long, value_name = "DAY", conflicts_with_all = ["since", "until"])]
    on: Option<Day>,
}

impl PeriodArguments {
    pub(super) fn start(self) -> Option<Moment> {
        self.on.map(Moment::WholeDay)
    }

    pub(super) fn end(self) -> Option<Moment> {
        self.until.or(self.start())
    }
}

pub(super) fn exact_time(text: &str) -> Result<Moment, String> {
    match text.parse::<Moment>() {
        Ok(Moment::WholeDay(day)) => Err(format!("add the time of day, as in \"{day} 03:12\"")),
        parsed => parsed.map_err(|error| error.to_string()),
    }
}
