//! Limits the number of concurrent write requests to each service, and serves the newest waiting
//! request first.
//!
//! A resource is requested only once its dependencies exist, so newer requests tend to come from
//! later in a dependency chain. Serving them first lets some chains finish early. Otherwise, an
//! overloaded service would delay all requests equally. A stack would then finish all its networks
//! before starting any server, although servers take longest.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use crate::cloud::Service;

/// Maximum number of concurrent write requests per session and service.
const MAX_CONCURRENT_WRITES: usize = 8;
/// A freed permit normally goes to the newest waiting request. To prevent starvation, one in this
/// many permits goes to the oldest request instead.
const OLDEST_EVERY: usize = 4;

/// The write queues of all services of a cloud.
#[derive(Clone, Default)]
pub(crate) struct WriteLimiter(Arc<Mutex<BTreeMap<Service, Queue>>>);

#[derive(Default)]
struct Queue {
    in_flight: usize,
    handovers: usize,
    waiting: VecDeque<oneshot::Sender<WritePermit>>,
}

/// Permission to send a write request. Dropping the permit passes it to the next waiter.
pub(crate) struct WritePermit {
    limiter: WriteLimiter,
    service: Service,
}

impl WriteLimiter {
    /// Waits for a permit to write to `service`.
    pub(crate) async fn acquire(&self, service: Service) -> WritePermit {
        let waits = {
            let mut queues = self.0.lock().expect("lock poisoned");
            let queue = queues.entry(service).or_default();
            if queue.in_flight < MAX_CONCURRENT_WRITES {
                queue.in_flight += 1;
                None
            } else {
                let (sender, receiver) = oneshot::channel();
                queue.waiting.push_back(sender);
                Some(receiver)
            }
        };
        match waits {
            None => self.permit(service),
            Some(receiver) => receiver
                .await
                .expect("a waiter is never dropped without a permit"),
        }
    }

    fn permit(&self, service: Service) -> WritePermit {
        WritePermit {
            limiter: self.clone(),
            service,
        }
    }
}

impl Queue {
    /// Dequeues the request that should receive a released write permit. If no request is waiting,
    /// decrements `in_flight` and returns `None`.
    fn next_waiter(&mut self) -> Option<oneshot::Sender<WritePermit>> {
        // Skip waiters that were cancelled.
        self.waiting.retain(|next| !next.is_closed());
        self.handovers += 1;
        let next = match self.handovers % OLDEST_EVERY {
            0 => self.waiting.pop_front(),
            _ => self.waiting.pop_back(),
        };
        if next.is_none() {
            self.in_flight -= 1;
        }
        next
    }
}

impl Drop for WritePermit {
    fn drop(&mut self) {
        let next = {
            let mut queues = self.limiter.0.lock().expect("lock poisoned");
            queues.entry(self.service).or_default().next_waiter()
        };
        if let Some(next) = next {
            // If the waiter was just cancelled, the permit is dropped and passes to the next
            // waiter.
            let _ = next.send(self.limiter.permit(self.service));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn newest_waiter_goes_first_without_starving_the_oldest() {
        let limiter = WriteLimiter::default();
        let mut in_flight = Vec::new();
        for _ in 0..MAX_CONCURRENT_WRITES {
            in_flight.push(limiter.acquire(Service::Network).await);
        }
        let _elsewhere = limiter.acquire(Service::Compute).await;
        let mut waiting: Vec<_> = (0..6)
            .map(|number| (number, Box::pin(limiter.acquire(Service::Network))))
            .collect();
        for (_, permit) in &mut waiting {
            assert!(
                permit.now_or_never().is_none(),
                "all permits should be in use"
            );
        }
        // Cancel a waiting request, to check that the limiter skips the request without losing a
        // permit.
        drop(waiting.remove(3));
        let mut order = Vec::new();
        while !waiting.is_empty() {
            drop(in_flight.pop());
            let ready = waiting.iter_mut().position(|(_, permit)| {
                let permit = permit.now_or_never();
                let is_ready = permit.is_some();
                in_flight.extend(permit);
                is_ready
            });
            order.push(
                waiting
                    .remove(ready.expect("a waiter receives the permit"))
                    .0,
            );
        }
        assert_eq!(order, [5, 4, 2, 0, 1]);
        in_flight.clear();
        for _ in 0..MAX_CONCURRENT_WRITES {
            let permit = limiter.acquire(Service::Network).now_or_never();
            in_flight.push(permit.expect("no permit was leaked"));
        }
    }
}
