//! Wakes a task that waits for something to do.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use futures::task::AtomicWaker;

/// Only one task at a time may wait for it.
#[derive(Debug, Default)]
pub(super) struct Wakeup {
    is_wanted: AtomicBool,
    waker: AtomicWaker,
}

impl Wakeup {
    /// Wakes the task, or lets it continue at once when it waits the next time.
    pub(super) fn notify(&self) {
        self.is_wanted.store(true, Ordering::Release);
        self.waker.wake();
    }

    /// Does not wake the task for earlier calls of [`Self::notify`].
    pub(super) fn forget(&self) {
        self.is_wanted.store(false, Ordering::Release);
    }

    /// Waits for [`Self::notify`]. Returns at once if that was called before.
    pub(super) async fn notified(&self) {
        poll_fn(|context| {
            self.waker.register(context.waker());
            if self.is_wanted.swap(false, Ordering::AcqRel) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}
