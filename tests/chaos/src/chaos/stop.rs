//! Early termination of a run. Active faults are reverted, the final checks still run, and the
//! report is marked as interrupted.

use std::time::Duration;

use tokio::{sync::watch, time::timeout};

/// The receiving side of a request to stop a run early.
#[derive(Clone, Debug)]
pub struct Stop {
    receiver: watch::Receiver<bool>,
}

/// Triggers the paired [`Stop`].
#[derive(Debug)]
pub struct Stopper {
    sender: watch::Sender<bool>,
}

impl Stop {
    /// Creates a connected [`Stopper`] and [`Stop`].
    pub fn pair() -> (Stopper, Self) {
        let (sender, receiver) = watch::channel(false);
        (Stopper { sender }, Self { receiver })
    }

    /// Creates a signal that is never triggered.
    pub fn never() -> Self {
        Self::pair().1
    }

    /// Returns whether a stop was requested.
    pub fn is_requested(&self) -> bool {
        *self.receiver.borrow()
    }

    /// Sleeps for `duration`, or until a stop is requested.
    pub(crate) async fn hold(&self, duration: Duration) {
        let mut receiver = self.receiver.clone();
        let end = async {
            if receiver.wait_for(|receiver| *receiver).await.is_err() {
                // The `Stopper` was dropped, so no stop can be requested any more.
                std::future::pending().await
            }
        };
        // A timeout and a stop request are handled alike.
        let _ = timeout(duration, end).await;
    }
}

impl Stopper {
    /// Requests a stop.
    pub fn stop(&self) {
        self.sender.send_replace(true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn hold_ends_on_stop_but_not_on_dropped_stopper() {
        let never = Stop::never();
        never.hold(Duration::from_millis(5)).await;
        assert!(!never.is_requested());
        let (stopper, stop) = Stop::pair();
        let holding = stop.clone();
        let held = tokio::spawn(async move { holding.hold(Duration::from_secs(600)).await });
        stopper.stop();
        held.await.unwrap();
        assert!(stop.is_requested());
    }
}
