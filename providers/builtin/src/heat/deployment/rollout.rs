//! Creates or updates a software deployment: publishes a config for each server, and checks whether
//! the servers have signalled their results.

use super::derive::{DeployAction, DeploymentSpec, action_of};
use super::outcome::{evaluate_signals, has_failed};
use super::state::DeploymentState;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::request::{Signal, Values};

/// The state of a deployment before an update.
pub(super) struct PreviousDeployment<'a> {
    pub(super) state: &'a DeploymentState,
    /// The signals that servers have sent so far to report their results. `None` if the deployment
    /// was not waiting for any server.
    pub(super) signals: Option<&'a [Signal]>,
    /// The deployment's attributes, including the outputs that its servers reported. `None` unless
    /// the previous deployment completed successfully.
    pub(super) results: Option<&'a Values>,
    /// Whether `servers` is the only changed property.
    pub(super) only_servers_changed: bool,
    pub(super) is_group: bool,
}

impl PreviousDeployment<'_> {
    /// Returns `true` unless the server's deployment has failed. A pending deployment counts as OK.
    fn is_ok(&self, name: &str) -> bool {
        match (self.state.run.configs.contains_key(name), self.signals) {
            (false, _) => true,
            (true, Some(signals)) => !has_failed(signals, &self.state.run, name, self.is_group),
            (true, None) => self.results.is_some(),
        }
    }

    /// Returns the action for the server's next deployment. A failed deployment is retried with its
    /// original action.
    fn next_action(&self, name: &str) -> DeployAction {
        let published = self.state.run.configs.get(name);
        match published.filter(|_| !self.is_ok(name)) {
            Some(config) => action_of(config),
            None => DeployAction::Update,
        }
    }
}

/// Makes a new config available to the agent on each server, skipping servers whose config is
/// unchanged. Returns the deployment's attributes if all servers have finished, or `None` if some
/// have yet to report.
pub(super) fn deploy(
    ctx: &CallContext,
    state: &mut DeploymentState,
    spec: &DeploymentSpec,
    before: Option<&PreviousDeployment<'_>>,
) -> Result<Option<Values>, Failure> {
    let mut run = before.map(|it| it.state.run.clone()).unwrap_or_default();
    run.configs
        .retain(|name, _| state.servers.contains_key(name));
    run.since.retain(|name, _| state.servers.contains_key(name));
    for (name, server) in &state.servers {
        let earlier = before.filter(|before| before.state.servers.get(name) == Some(server));
        let action = earlier.map_or(DeployAction::Create, |before| before.next_action(name));
        let is_wanted = spec.runs_on(action);
        if earlier.is_some_and(|it| it.is_ok(name) && (it.only_servers_changed || !is_wanted)) {
            continue;
        }
        if !is_wanted {
            run.configs.remove(name);
            run.since.remove(name);
            continue;
        }
        let (occasion, address) = ((action, earlier.is_none()), state.signal_address());
        let config = spec.server_config(ctx, occasion, address, (name, server));
        run.configs.insert(name.clone(), config);
        run.since.insert(name.clone(), ctx.fencing_token);
        run.outputs.clone_from(&spec.outputs);
    }
    state.run = run;
    let unchanged = before.filter(|it| it.state.run == state.run);
    if let Some(unchanged) = unchanged {
        state.lifecycle.clone_from(&unchanged.state.lifecycle);
        if let Some(results) = unchanged.results {
            return Ok(Some(results.clone()));
        }
    }
    if state.run.configs.is_empty() || !spec.awaits_signal {
        return Ok(Some(Values::new()));
    }
    // Evaluate the signals that were already received. A server whose config is unchanged does not
    // run the config again, so its earlier signal still counts.
    match before.and_then(|before| Some((before.signals?, before.is_group))) {
        Some((signals, is_group)) => evaluate_signals(signals, &state.run, is_group),
        None => Ok(None),
    }
}
