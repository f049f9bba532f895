//! Runs a software deployment's config on its servers when the deployment is suspended, resumed or
//! deleted.

use std::time::Duration;

use super::derive::{DeployAction, DeploymentSpec};
use super::outcome::evaluate_signals;
use super::schema::is_group;
use super::state::{DeploymentState, LifecycleRun, Run};
use crate::heat::id_of;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::read_values::from_private;
use anneal_provider_core::request::{Applied, ContinueDeleteRequest, Prior, Signal, Values};

/// While a deployment's delete waits for a signal from a server, Anneal checks at this interval
/// that the server still exists. Each check costs two Raft log entries and a read of the server.
const SERVER_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Starts the deployment's `action`, such as `SUSPEND`. Builds a config for each server and stores
/// it in `state`, where the server's agent will fetch it.
fn start(
    ctx: &CallContext,
    state: &mut DeploymentState,
    spec: &DeploymentSpec,
    action: DeployAction,
) {
    let mut run = Run {
        outputs: spec.outputs.clone(),
        ..Run::default()
    };
    for (name, server) in &state.servers {
        let address = state.signal_address();
        let config = spec.server_config(ctx, (action, false), address, (name, server));
        run.configs.insert(name.clone(), config);
        run.since.insert(name.clone(), ctx.fencing_token);
    }
    let is_complete = !spec.awaits_signal || run.configs.is_empty();
    state.lifecycle = Some(LifecycleRun {
        action,
        run,
        is_complete,
    });
}

/// The arguments of `follow_suspension`, for an update that suspends or resumes a deployment.
pub(super) struct SuspensionRequest<'a> {
    pub(super) is_suspended: bool,
    /// Whether this deployment is guaranteed to be suspended before its server. If not, the
    /// deployment's `SUSPEND` action is skipped, because the server may be unable to run it.
    pub(super) is_ordered: bool,
    /// The results that servers have reported, if this call continues an earlier wait. If `None`,
    /// any unfinished `SUSPEND` or `RESUME` is restarted.
    pub(super) signals: Option<&'a [Signal]>,
    pub(super) is_group: bool,
}

/// Starts the `SUSPEND` or `RESUME` action on the deployment's servers, or checks its progress if
/// already started. Returns `true` once the deployment is in the requested state.
pub(super) fn follow_suspension(
    ctx: &CallContext,
    state: &mut DeploymentState,
    spec: &DeploymentSpec,
    request: &SuspensionRequest<'_>,
) -> Result<bool, Failure> {
    let (action, may_run) = if request.is_suspended {
        (DeployAction::Suspend, request.is_ordered)
    } else {
        (DeployAction::Resume, true)
    };
    let unfinished = state.lifecycle.take_if(|it| !it.is_complete);
    match (unfinished, request.signals) {
        (None, _) if state.is_suspended == request.is_suspended => {}
        (Some(mut current), Some(signals)) if current.action == action => {
            let results = evaluate_signals(signals, &current.run, request.is_group)?;
            current.is_complete = results.is_some();
            state.lifecycle = Some(current);
        }
        _ if may_run && spec.runs_on(action) => start(ctx, state, spec, action),
        _ => {}
    }
    let is_complete = state.lifecycle.as_ref().is_none_or(|it| it.is_complete);
    if is_complete {
        state.is_suspended = request.is_suspended;
    }
    Ok(is_complete)
}

/// Starts deleting a software deployment by publishing its `DELETE` config to the servers' agents.
/// Finishes immediately if the deployment has no such config or does not wait for signals.
pub(super) fn start_delete(ctx: &CallContext, prior: Prior<'_>) -> Applied {
    let Some(mut state) = from_private::<DeploymentState>(prior.private) else {
        return Applied::Deleted;
    };
    let Some(spec) = state.on_delete.clone().filter(|spec| spec.awaits_signal) else {
        return Applied::Deleted;
    };
    start(ctx, &mut state, &spec, DeployAction::Delete);
    Applied::Waits {
        made: state.to_object(id_of(ctx, Some(prior)), Values::new()),
        // Use a zero timeout, so that `continue_delete` is called right away and checks whether the
        // server still exists. A deleted server would never send a signal.
        longest: Some(Duration::ZERO),
    }
}

/// Completes the delete once every server has signalled success or is gone.
pub(super) fn continue_delete(
    ctx: &CallContext,
    request: ContinueDeleteRequest<'_>,
) -> Result<Applied, Failure> {
    let Some(state) = from_private::<DeploymentState>(request.prior.private) else {
        return Ok(Applied::Deleted);
    };
    let mut awaited = state.lifecycle.clone().map(|it| it.run).unwrap_or_default();
    for (name, server) in &state.servers {
        let id = server.as_str().unwrap_or_default();
        if id.is_empty() || request.missing_servers.iter().any(|missing| missing == id) {
            awaited.configs.remove(name);
            ctx.remark(&format!(
                "did not wait for the deployment's DELETE action: server {id} was not found in \
                 any stack in this namespace"
            ));
        }
    }
    let results = evaluate_signals(request.signals, &awaited, is_group(request.type_name))?;
    Ok(match results {
        Some(_) => Applied::Deleted,
        None => Applied::Waits {
            made: state.to_object(id_of(ctx, Some(request.prior)), Values::new()),
            longest: Some(SERVER_CHECK_INTERVAL),
        },
    })
}
