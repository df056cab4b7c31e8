//! The arguments of `tanist maintenance`.

use std::time::Duration;

use clap::Subcommand;

use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::input::Reason;
use tanist_model::basics::units::parse_duration;
use tanist_model::failover::maintenance::MAINTENANCE_MAX;
use tanist_model::operator::request::RequestBody;

#[derive(Debug, Subcommand)]
pub(super) enum MaintenanceArguments {
    /// Move the leadership away from a broker, and ignore it for a while: no alerts and no failover
    ///
    /// This also silences the alerts of this broker in Alertmanager.
    Begin {
        /// The ID of the broker (separate several by commas)
        #[arg(long, required = true, value_delimiter = ',', value_name = "ID")]
        broker: Vec<BrokerId>,
        /// How long the work takes at most, for example 2h or 30m
        #[arg(long = "for", value_name = "TIME", value_parser = maintenance_time)]
        lasts: Duration,
        /// Tell your colleagues why
        #[arg(long)]
        reason: Reason,
    },
    /// End planned work early
    End {
        /// The ID of the broker (separate several by commas)
        #[arg(long, required = true, value_delimiter = ',', value_name = "ID")]
        broker: Vec<BrokerId>,
    },
    /// List the brokers in maintenance
    List,
}

fn maintenance_time(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text).map_err(|error| format!("{error}; for example: 2h"))?;
    let is_valid = (Duration::from_secs(60)..=MAINTENANCE_MAX).contains(&time);
    is_valid
        .then_some(time)
        .ok_or_else(|| "must be from 1m to 30d".to_owned())
}

impl MaintenanceArguments {
    pub(super) fn request_body(self) -> RequestBody {
        match self {
            Self::Begin {
                broker,
                lasts,
                reason,
            } => RequestBody::BeginMaintenance {
                brokers: broker.into_iter().collect(),
                lasts,
                reason,
            },
            Self::End { broker } => RequestBody::EndMaintenance {
                brokers: broker.into_iter().collect(),
            },
            Self::List => RequestBody::Maintenance,
        }
    }
}
