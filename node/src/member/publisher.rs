//! Runs the task that writes the states of stacks to their Terraform backends.

use std::{sync::Arc, time::Duration};

use anneal_api::service::export_with_secrets;
use anneal_runtime::{engine::Part, execute::Runs};
use async_trait::async_trait;
use tokio::sync::Mutex;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::Context;

/// How long a stopping member waits for its last publications, which release their locks.
const FINISH_TIMEOUT: Duration = Duration::from_secs(30);

struct Publisher {
    finish: CancellationToken,
    task: Mutex<Option<AbortOnDropHandle<()>>>,
}

pub(super) fn start(context: &Context, runs: Arc<dyn Runs>) -> Arc<dyn Part> {
    let (replica, registry) = (context.replica.clone(), Arc::new(context.providers.clone()));
    let finish = CancellationToken::new();
    let gate = context.config.stack_gate.clone();
    let publisher = anneal_tf_publish::run(anneal_tf_publish::Context {
        replica: context.replica.clone(),
        export: Arc::new(move |stack| export_with_secrets(&replica, &registry, stack)),
        runs,
        gate: gate.map(|gate| Arc::new(move |stack| gate.is_open(stack)) as _),
        finish: finish.clone(),
        left_locks: anneal_tf_publish::LeftLocks::default(),
    });
    let stop = context.stop.clone();
    let level = context.replica.level().clone();
    let finished = finish.clone();
    let task = tokio::spawn(async move {
        if finished
            .run_until_cancelled(level.until_live())
            .await
            .is_some()
        {
            stop.run_until_cancelled(publisher).await;
        }
    });
    let task = Mutex::new(Some(AbortOnDropHandle::new(task)));
    Arc::new(Publisher { finish, task })
}

#[async_trait]
impl Part for Publisher {
    // The results of the actions that are still running have yet to be published.
    fn drain(&self) {}

    async fn idle(&self) {}

    async fn stop(&self) {
        self.finish.cancel();
        let task = self.task.lock().await.take();
        if let Some(task) = task
            && tokio::time::timeout(FINISH_TIMEOUT, task).await.is_err()
        {
            tracing::warn!("timed out publishing a state; the next leader or apply continues");
        }
    }
}
