//! Runs a worker for each publication record while this member leads, and wakes a worker when its
//! stack changes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anneal_statemachine::{
    id::{StackId, Text},
    record::{RecordKey, RecordKind},
};
use anneal_store::replica::{AppliedChanges, Leadership};
use anneal_telemetry::{alarms::STATE_NOT_PUBLISHED, clock::now_ms};
use tokio::sync::{Semaphore, broadcast::error::RecvError};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    Context, alarm,
    worker::{Wake, Worker},
};

/// Maximum number of concurrent attempts in a namespace. Each holds a thread and a whole state, and
/// one team's slow backend must not delay another team.
const ATTEMPTS_PER_NAMESPACE: usize = 4;
/// How often every worker and the alarm are checked, for changes that no log entry announces.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Publishes whenever this member is the leader. Returns after [`Context::finish`] is cancelled and
/// the last attempts have ended.
pub async fn run(context: Context) {
    let mut view = context.replica.leadership();
    loop {
        let leading = async {
            let view = view.wait_for(|view| view.leading().is_some()).await;
            view.ok()?.leading().cloned()
        };
        let Some(leadership) = context.finish.run_until_cancelled(leading).await.flatten() else {
            return;
        };
        let router = Router {
            context: &context,
            leadership: &leadership,
            workers: BTreeMap::new(),
            turns: BTreeMap::new(),
        };
        let deposed = view.wait_for(|view| view.leading() != Some(&leadership));
        let has_stopped = tokio::select! {
            () = router.run() => true,
            result = deposed => result.is_err(),
        };
        context.replica.alarms().clear(STATE_NOT_PUBLISHED);
        if has_stopped {
            return;
        }
    }
}

struct Router<'a> {
    context: &'a Context,
    leadership: &'a Leadership,
    workers: BTreeMap<StackId, (Arc<Wake>, AbortOnDropHandle<()>)>,
    turns: BTreeMap<Text, Arc<Semaphore>>,
}

impl Router<'_> {
    async fn run(mut self) {
        let mut changes = self.context.replica.changes();
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        loop {
            tokio::select! {
                received = changes.recv() => match received {
                    Ok(changes) if !changes.all => self.route(&changes),
                    Ok(_) | Err(RecvError::Lagged(_)) => self.wake_all(true),
                    Err(RecvError::Closed) => return,
                },
                _ = checks.tick() => self.wake_all(false),
                () = self.context.finish.cancelled() => break,
            }
        }
        self.reconcile();
        for (_, task) in self.workers.into_values() {
            // A panic has already raised an alarm.
            let _ = task.await;
        }
    }

    fn wake_all(&mut self, has_changed: bool) {
        self.reconcile();
        self.workers
            .values()
            .for_each(|(wake, _)| wake.wake(has_changed));
    }

    /// Starts and stops workers to match the records, and updates the alarm.
    fn reconcile(&mut self) {
        let replica = &self.context.replica;
        let (stacks, alarm) = replica.read(|state| {
            let records = state.records(RecordKind::Publication, None);
            let stacks = records
                .filter_map(|(key, _)| Some((key.published_stack()?, key.namespace.clone())));
            (
                BTreeMap::from_iter(stacks),
                alarm::describe(state, now_ms()),
            )
        });
        replica.alarms().set(STATE_NOT_PUBLISHED, alarm);
        self.workers.retain(|stack, _| stacks.contains_key(stack));
        self.turns.retain(|_, turns| Arc::strong_count(turns) > 1);
        for (stack, namespace) in stacks {
            self.workers.entry(stack).or_insert_with(|| {
                let turns = self.turns.entry(namespace);
                let turns =
                    turns.or_insert_with(|| Arc::new(Semaphore::new(ATTEMPTS_PER_NAMESPACE)));
                let wake = Arc::<Wake>::default();
                let worker = Worker {
                    context: self.context.clone(),
                    leadership: self.leadership.clone(),
                    stack,
                    wake: Arc::clone(&wake),
                    turns: Arc::clone(turns),
                };
                (wake, AbortOnDropHandle::new(tokio::spawn(worker.run())))
            });
        }
    }

    fn route(&mut self, changes: &AppliedChanges) {
        if (changes.records.iter()).any(|key| key.kind == RecordKind::Publication) {
            self.reconcile();
        }
        if self.workers.is_empty() {
            return;
        }
        // Engines and cluster-wide events, such as the end of a pause, concern every stack.
        if changes.engines || changes.events.iter().any(|event| event.stack.is_none()) {
            self.wake_all(false);
        }
        let mut stacks = Vec::from_iter(changes.names.keys().copied());
        stacks.extend(changes.events.iter().filter_map(|event| event.stack));
        stacks.extend(
            changes
                .records
                .iter()
                .filter_map(RecordKey::published_stack),
        );
        self.context.replica.read(|state| {
            let stack_of = |id| Some(state.resource(state.instance(id)?.row.resource)?.stack);
            stacks.extend(changes.instances.iter().copied().filter_map(stack_of));
        });
        for (wake, _) in stacks.iter().filter_map(|stack| self.workers.get(stack)) {
            wake.wake(true);
        }
    }
}
