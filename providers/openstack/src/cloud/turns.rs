//! Who may change something at a service next.
//!
//! A service that is asked for more than it has workers for makes everybody wait alike: the last network of a stack would come before
//! its first server, whose making takes longest. So only some calls are under way at a time, and of those that wait the newest goes
//! first: it builds on what is made already.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use crate::cloud::Service;

/// Calls of one engine that change something at one service, at a time.
const AT_A_TIME: usize = 8;
/// Each so many times the one that has waited longest goes first, so that nobody waits for ever.
const OLDEST_EVERY: usize = 4;

/// The turns of all services of a cloud.
#[derive(Clone, Default)]
pub(crate) struct Turns(Arc<Mutex<BTreeMap<Service, Queue>>>);

#[derive(Default)]
struct Queue {
    under_way: usize,
    given: usize,
    waiting: VecDeque<oneshot::Sender<Turn>>,
}

/// Leave to make one call; the next one gets it when this is dropped.
pub(crate) struct Turn {
    turns: Turns,
    service: Service,
}

impl Turns {
    /// Waits for a turn.
    pub(crate) async fn take(&self, service: Service) -> Turn {
        let waits = {
            let mut queues = self.0.lock().expect("no holder panics");
            let queue = queues.entry(service).or_default();
            if queue.under_way < AT_A_TIME {
                queue.under_way += 1;
                None
            } else {
                let (tell, told) = oneshot::channel();
                queue.waiting.push_back(tell);
                Some(told)
            }
        };
        match waits {
            None => self.turn(service),
            Some(told) => told.await.expect("whoever waits is given a turn"),
        }
    }

    fn turn(&self, service: Service) -> Turn {
        Turn {
            turns: self.clone(),
            service,
        }
    }
}

impl Queue {
    /// The next one; none: a place is free.
    fn next(&mut self) -> Option<oneshot::Sender<Turn>> {
        // Calls may have been cancelled meanwhile.
        self.waiting.retain(|next| !next.is_closed());
        self.given += 1;
        let next = match self.given % OLDEST_EVERY {
            0 => self.waiting.pop_front(),
            _ => self.waiting.pop_back(),
        };
        if next.is_none() {
            self.under_way -= 1;
        }
        next
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let next = {
            let mut queues = self.turns.0.lock().expect("no holder panics");
            queues.entry(self.service).or_default().next()
        };
        if let Some(next) = next {
            // If nobody takes it, it is dropped, and goes on to the one after.
            let _ = next.send(self.turns.turn(self.service));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn the_newest_goes_first_and_the_oldest_is_not_forgotten() {
        let turns = Turns::default();
        let mut under_way = Vec::new();
        for _ in 0..AT_A_TIME {
            under_way.push(turns.take(Service::Network).await);
        }
        let _elsewhere = turns.take(Service::Compute).await;
        let mut waiting: Vec<_> = (0..6)
            .map(|number| (number, Box::pin(turns.take(Service::Network))))
            .collect();
        for (_, turn) in &mut waiting {
            assert!(turn.now_or_never().is_none(), "all are taken");
        }
        // One that has gone takes no turn with it.
        drop(waiting.remove(3));
        let mut order = Vec::new();
        while !waiting.is_empty() {
            drop(under_way.pop());
            let ready = waiting.iter_mut().position(|(_, turn)| {
                let turn = turn.now_or_never();
                let is_ready = turn.is_some();
                under_way.extend(turn);
                is_ready
            });
            order.push(waiting.remove(ready.expect("one is next")).0);
        }
        assert_eq!(order, [5, 4, 2, 0, 1]);
        under_way.clear();
        for _ in 0..AT_A_TIME {
            let turn = turns.take(Service::Network).now_or_never();
            under_way.push(turn.expect("none was lost"));
        }
    }
}
