//! Limits how long the lab polls for a condition.

use std::time::{Duration, Instant};

use crate::LabError;
use tanist_platform::clock;

#[derive(Debug)]
pub(crate) struct Wait {
    /// The condition, such as "b1 to exit".
    awaited: String,
    within: Duration,
    deadline: Instant,
}

impl Wait {
    pub(crate) fn begin(awaited: impl Into<String>, within: Duration) -> Self {
        Self {
            awaited: awaited.into(),
            within,
            deadline: clock::now() + within,
        }
    }

    /// Sleeps until the next attempt. After the deadline, returns an error with the state that was
    /// last seen.
    pub(crate) async fn pause(
        &self,
        interval: Duration,
        last_seen: impl FnOnce() -> String,
    ) -> Result<(), LabError> {
        if clock::now() >= self.deadline {
            let awaited = self.awaited.clone();
            return Err(LabError::TimedOut {
                awaited,
                within: self.within,
                last_seen: last_seen(),
            });
        }
        tokio::time::sleep(interval).await;
        Ok(())
    }
}
