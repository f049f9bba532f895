//! Limits how many operations each client runs, so that a fast machine records no more operations
//! than a slow machine.
//!
//! A fault has three steps: injection, waiting and recovery. At each step, the harness grants every
//! client a few operations. A client that has used them waits for the next grant, however long that
//! takes.

use std::time::Duration;

use tokio::{sync::watch, time::sleep};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Running,
    /// Clients send no new requests, but wait for the outcomes of those already sent.
    Stopping,
    /// The cluster is gone, so clients do not wait for responses.
    Aborted,
}

#[derive(Clone, Copy, Debug)]
struct Grant {
    /// Incremented each time the clients are granted more operations, so that they can detect a new
    /// grant.
    serial: u64,
    operations: u32,
    stage: Stage,
}

/// Controls a group of clients. Dropping the pacer aborts them.
#[derive(Debug)]
pub(super) struct Pacer {
    grants: watch::Sender<Grant>,
    is_bounded: bool,
}

impl Pacer {
    /// Creates a pacer. If `is_bounded` is true, each client runs only as many operations as the
    /// pacer has granted. Otherwise, clients run continuously.
    pub(super) fn new(is_bounded: bool) -> Self {
        let grants = watch::Sender::new(Grant {
            serial: 0,
            operations: 0,
            stage: Stage::Running,
        });
        Self { grants, is_bounded }
    }

    pub(super) fn is_bounded(&self) -> bool {
        self.is_bounded
    }

    pub(super) fn quota(&self) -> Quota {
        Quota {
            grants: self.grants.subscribe(),
            is_bounded: self.is_bounded,
            serial: 0,
            remaining: 0,
        }
    }

    /// Resets every client's quota to `operations`. Unused quota does not carry over.
    pub(super) fn grant(&self, operations: u32) {
        self.grants.send_modify(|grant| {
            grant.serial += 1;
            grant.operations = operations;
        });
    }

    pub(super) fn stop(&self) {
        self.advance(Stage::Stopping);
    }

    pub(super) fn abort(&self) {
        self.advance(Stage::Aborted);
    }

    fn advance(&self, stage: Stage) {
        self.grants
            .send_modify(|grant| grant.stage = grant.stage.max(stage));
    }
}

/// The handle through which a client gets permission from a [`Pacer`] to run operations.
#[derive(Debug)]
pub(super) struct Quota {
    grants: watch::Receiver<Grant>,
    is_bounded: bool,
    /// Serial number of the last `Grant` applied to `remaining`. Prevents applying the same grant
    /// twice.
    serial: u64,
    remaining: u32,
}

impl Quota {
    pub(super) fn is_bounded(&self) -> bool {
        self.is_bounded
    }

    /// Waits for permission to run one operation, then sleeps for `pause` so that clients do not
    /// all act at once. Returns `false` if the client must stop.
    pub(super) async fn acquire(&mut self, pause: Duration) -> bool {
        loop {
            let grant = *self.grants.borrow_and_update();
            if grant.stage != Stage::Running {
                return false;
            }
            if grant.serial != self.serial {
                self.serial = grant.serial;
                self.remaining = self.remaining.max(grant.operations);
            }
            if self.remaining > 0 || !self.is_bounded {
                self.remaining = self.remaining.saturating_sub(1);
                return self.unless_stopped(sleep(pause)).await.is_some();
            }
            if self.grants.changed().await.is_err() {
                return false;
            }
        }
    }

    /// Runs `work`, or returns `None` as soon as the `Pacer` stops or aborts this client.
    pub(super) fn unless_stopped<W: Future>(
        &self,
        work: W,
    ) -> impl Future<Output = Option<W::Output>> + use<W> {
        until(self.grants.clone(), Stage::Stopping, work)
    }

    /// Runs `work`, or returns `None` as soon as the `Pacer` aborts this client.
    pub(super) fn unless_aborted<W: Future>(
        &self,
        work: W,
    ) -> impl Future<Output = Option<W::Output>> + use<W> {
        until(self.grants.clone(), Stage::Aborted, work)
    }
}

async fn until<W: Future>(
    mut grants: watch::Receiver<Grant>,
    stage: Stage,
    work: W,
) -> Option<W::Output> {
    tokio::select! {
        biased;
        _ = grants.wait_for(|grant| grant.stage >= stage) => None,
        output = work => Some(output),
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::time::timeout;

    use super::*;

    /// Uses up the quota and returns its size.
    async fn drain(quota: &mut Quota) -> u32 {
        let mut count = 0;
        loop {
            if quota.remaining == 0 && quota.serial == quota.grants.borrow().serial {
                let blocked = timeout(Duration::from_millis(20), quota.acquire(Duration::ZERO));
                assert!(blocked.await.is_err(), "an empty quota must block");
                return count;
            }
            assert!(quota.acquire(Duration::ZERO).await);
            count += 1;
        }
    }

    #[tokio::test]
    async fn grants_bound_each_client_and_do_not_accumulate() {
        let pacer = Pacer::new(true);
        let (mut fast, mut slow) = (pacer.quota(), pacer.quota());
        pacer.grant(3);
        assert_eq!(drain(&mut fast).await, 3);
        assert!(slow.acquire(Duration::ZERO).await);
        pacer.grant(3);
        assert_eq!((drain(&mut fast).await, drain(&mut slow).await), (3, 3));
    }

    #[tokio::test]
    async fn stop_lets_requests_finish_and_abort_cancels_them() {
        let pacer = Pacer::new(false);
        let mut quota = pacer.quota();
        assert!(quota.acquire(Duration::ZERO).await);
        pacer.stop();
        assert!(!quota.acquire(Duration::ZERO).await);
        assert_eq!(quota.unless_aborted(ready(1)).await, Some(1));
        pacer.abort();
        pacer.stop();
        assert_eq!(quota.unless_aborted(pending::<()>()).await, None);
    }
}
