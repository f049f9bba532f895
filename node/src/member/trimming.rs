//! Trims the working directories of idle stacks in the background.

use std::{
    io,
    sync::Arc,
    time::{Duration, SystemTime},
};

use anneal_changes::configuration::ReplicaStacks;
use anneal_statemachine::{StateMachine, id::StackId};
use anneal_store::replica::Replica;
use anneal_tf_service::{StackProgress, Trimmer};
use tokio::{sync::Notify, task::spawn_blocking, time::timeout};
use tokio_util::sync::CancellationToken;

use super::stack_files::directories;

/// Maximum time between two passes. A pass over trimmed directories opens no file.
const INTERVAL: Duration = Duration::from_secs(3);

/// Spawns a task that trims directories until `stop` is cancelled. Returns a function that starts a
/// pass at once, so that a finished stack's copies make way for those of the next stack.
pub(super) fn spawn(replica: &Replica, stop: &CancellationToken) -> impl Fn() + use<> {
    let wake = Arc::new(Notify::new());
    let task = trim_repeatedly(replica.clone(), Arc::clone(&wake));
    tokio::spawn(stop.clone().run_until_cancelled_owned(task));
    move || wake.notify_one()
}

async fn trim_repeatedly(replica: Replica, wake: Arc<Notify>) {
    replica.level().until_live().await;
    let mut trimmer = Trimmer::new(directories(&replica));
    loop {
        let _ = timeout(INTERVAL, wake.notified()).await;
        let member = replica.clone();
        let pass = spawn_blocking(move || {
            let result = trim(&mut trimmer, &member);
            (trimmer, result)
        });
        let result;
        (trimmer, result) = (pass.await)
            .unwrap_or_else(|panic| (Trimmer::new(directories(&replica)), Err(panic.into())));
        let problem = result.err();
        let text = problem.map(|error| format!("cannot trim an idle working directory: {error}"));
        replica.alarms().set("trim_failed", text);
    }
}

fn trim(trimmer: &mut Trimmer, replica: &Replica) -> io::Result<()> {
    let stacks = ReplicaStacks::new(replica.clone());
    trimmer.run(&stacks, SystemTime::now(), |id| {
        replica.read(|state| progress(state, StackId(id)))
    })
}

fn progress(state: &StateMachine, id: StackId) -> StackProgress {
    let is_applying = state.is_applying(id);
    let is_running = (state.stack(id))
        .is_some_and(|stack| stack.running > 0 || (is_applying && stack.can_progress));
    if is_running {
        StackProgress::Running
    } else if is_applying {
        StackProgress::Unfinished
    } else {
        StackProgress::Finished
    }
}
