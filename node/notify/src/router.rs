//! Runs a worker for each webhook while this member leads, and passes each namespace's applied
//! events to the workers of that namespace.

use std::{collections::BTreeMap, sync::Arc};

use anneal_statemachine::{id::Text, record::RecordKind};
use anneal_store::replica::{AppliedChanges, Leadership, Replica};
use tokio::sync::broadcast::{self, error::RecvError};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    occurrence::{Occurrence, stack_name},
    records::WebhookId,
    worker::{self, Update},
};

/// Capacity of the channel that passes events to a namespace's webhook tasks. A task that falls
/// further behind must read the missed events from storage.
const MAX_BUFFERED_UPDATES: usize = 256;

/// Delivers notifications whenever this member is the leader. Dropping the future stops delivery.
pub async fn run(replica: Replica) {
    let mut view = replica.leadership();
    loop {
        let leading = view.wait_for(|view| view.leading().is_some());
        let Ok(Some(leadership)) = leading.await.map(|view| view.leading().cloned()) else {
            return;
        };
        let router = Router {
            replica: &replica,
            leadership: &leadership,
            namespaces: BTreeMap::new(),
        };
        let deposed = view.wait_for(|view| view.leading() != Some(&leadership));
        tokio::select! {
            () = router.run() => return,
            result = deposed => if result.is_err() {
                return;
            },
        }
    }
}

struct Router<'a> {
    replica: &'a Replica,
    leadership: &'a Leadership,
    /// The webhook tasks of each namespace. A namespace without webhooks has no entry.
    namespaces: BTreeMap<Text, Subscribers>,
}

struct Subscribers {
    workers: BTreeMap<Text, AbortOnDropHandle<()>>,
    updates: broadcast::Sender<Arc<Update>>,
}

impl Subscribers {
    fn send(&self, update: Update) {
        // Ignore the error, which only means that no webhook task is subscribed.
        let _ = self.updates.send(Arc::new(update));
    }
}

impl Router<'_> {
    /// Returns when the replica stops.
    async fn run(mut self) {
        let mut changes = self.replica.changes();
        self.reconcile_workers();
        loop {
            match changes.recv().await {
                Ok(changes) if !changes.all => self.route(&changes),
                Ok(_) | Err(RecvError::Lagged(_)) => {
                    self.reconcile_workers();
                    for subscribers in self.namespaces.values() {
                        subscribers.send(Update {
                            is_gap: true,
                            ..Update::default()
                        });
                    }
                }
                Err(RecvError::Closed) => return,
            }
        }
    }

    fn reconcile_workers(&mut self) {
        self.replica.read(|state| {
            self.namespaces.retain(|namespace, subscribers| {
                let exists =
                    |name: &str| state.record(RecordKind::Webhook, namespace, name).is_some();
                subscribers.workers.retain(|name, _| exists(name));
                !subscribers.workers.is_empty()
            });
            for (key, _) in state.records(RecordKind::Webhook, None) {
                let entry = self.namespaces.entry(key.namespace.clone());
                let Subscribers { workers, updates } = entry.or_insert_with(|| Subscribers {
                    workers: BTreeMap::new(),
                    updates: broadcast::Sender::new(MAX_BUFFERED_UPDATES),
                });
                workers.entry(key.name.clone()).or_insert_with(|| {
                    AbortOnDropHandle::new(tokio::spawn(worker::run(
                        self.replica.clone(),
                        self.leadership.clone(),
                        WebhookId::new(&key.namespace, &key.name),
                        updates.subscribe(),
                    )))
                });
            }
        });
    }

    fn route(&mut self, changes: &AppliedChanges) {
        if changes
            .records
            .iter()
            .any(|key| key.kind == RecordKind::Webhook)
        {
            self.reconcile_workers();
        }
        if self.namespaces.is_empty() {
            return;
        }
        let mut updates = BTreeMap::<Text, Update>::new();
        for key in &changes.records {
            if matches!(key.kind, RecordKind::Webhook | RecordKind::Plan) {
                updates
                    .entry(key.namespace.clone())
                    .or_default()
                    .has_record_changes = true;
            }
        }
        let stacks: Vec<_> = self.replica.read(|state| {
            changes
                .events
                .chunk_by(|left, right| left.stack == right.stack)
                .filter_map(|events| Some((stack_name(state, events[0].stack?)?, events)))
                .filter(|((namespace, _), _)| self.namespaces.contains_key(namespace))
                .collect()
        });
        for ((namespace, stack), events) in stacks {
            let update = updates.entry(namespace).or_default();
            update.event_count += events.len() as u64;
            let occurrences = events
                .iter()
                .filter_map(|event| Occurrence::of(event, &stack));
            update.occurrences.extend(occurrences);
        }
        for (namespace, mut update) in updates {
            if let Some(subscribers) = self.namespaces.get(&namespace) {
                update.index = changes.index;
                subscribers.send(update);
            }
        }
    }
}
