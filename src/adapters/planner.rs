//! The threads that plan changes.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use tokio::sync::mpsc;

use tanist_controller::event::Event;
use tanist_controller::planning::PlanningJob;
use tanist_platform::thread_priority::lower_priority;

/// How many jobs may wait for a planning thread. The node refuses further requests, because each
/// plan for a large cluster takes seconds.
const WAITING_JOBS_MAX: usize = 8;

/// The two threads that make plans: one for requested changes, and one for previews. Everybody may
/// ask for previews, so they must not delay real changes.
#[derive(Debug)]
pub struct Planners {
    pub changes: mpsc::Sender<Box<PlanningJob>>,
    pub previews: mpsc::Sender<Box<PlanningJob>>,
    /// The finished plans of both threads.
    pub planned: mpsc::Receiver<Event>,
}

impl Planners {
    /// Starts both threads. Fails if the operating system refuses a thread.
    pub fn start() -> io::Result<Self> {
        let (results, planned) = mpsc::channel(1);
        Ok(Self {
            changes: start("planner", results.clone())?,
            previews: start("previews", results)?,
            planned,
        })
    }
}

/// Starts a thread that makes one plan after the other. It ends when the sender of the jobs is
/// dropped.
fn start(name: &str, results: mpsc::Sender<Event>) -> io::Result<mpsc::Sender<Box<PlanningJob>>> {
    let (jobs, mut waiting) = mpsc::channel::<Box<PlanningJob>>(WAITING_JOBS_MAX);
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || {
            lower_priority();
            while let Some(job) = waiting.blocking_recv() {
                // If a plan fails because of a bug, the operator gets no answer. The next plan must
                // still be made.
                let Ok(planned) = catch_unwind(AssertUnwindSafe(|| job.run().into())) else {
                    continue;
                };
                if results.blocking_send(planned).is_err() {
                    break;
                }
            }
        })?;

    Ok(jobs)
}
