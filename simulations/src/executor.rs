//! Runs the asynchronous production code in simulated time. Tasks are polled in the order in which
//! they were woken, so the same seed gives the same run.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};

pub(crate) struct Executor<T> {
    tasks: BTreeMap<u64, Task<T>>,
    woken: mpsc::Receiver<u64>,
    wakes: mpsc::Sender<u64>,
}

struct Task<T> {
    future: Pin<Box<dyn Future<Output = T> + Send>>,
    waker: Waker,
}

struct TaskWaker {
    id: u64,
    wakes: mpsc::Sender<u64>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        // Sending fails only if the process has ended.
        let _ = self.wakes.send(self.id);
    }
}

impl<T> Default for Executor<T> {
    fn default() -> Self {
        let (wakes, woken) = mpsc::channel();
        Self {
            tasks: BTreeMap::new(),
            woken,
            wakes,
        }
    }
}

impl<T> Executor<T> {
    /// Adds a task. It replaces an unfinished one with the same ID.
    pub(crate) fn spawn(&mut self, id: u64, future: impl Future<Output = T> + Send + 'static) {
        let waker = Waker::from(Arc::new(TaskWaker {
            id,
            wakes: self.wakes.clone(),
        }));
        waker.wake_by_ref();
        self.tasks.insert(
            id,
            Task {
                future: Box::pin(future),
                waker,
            },
        );
    }

    /// Polls the next task that was woken. Returns `None` if all tasks wait.
    pub(crate) fn poll_next(&mut self) -> Option<(u64, Poll<T>)> {
        while let Ok(id) = self.woken.try_recv() {
            // A finished task can still be woken.
            let Some(task) = self.tasks.get_mut(&id) else {
                continue;
            };
            let result = task
                .future
                .as_mut()
                .poll(&mut Context::from_waker(&task.waker));
            if result.is_ready() {
                self.tasks.remove(&id);
            }
            return Some((id, result));
        }

        None
    }
}
