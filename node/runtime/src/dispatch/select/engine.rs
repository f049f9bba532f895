//! Chooses the engine for a work item.

use anneal_statemachine::id::{EngineRef, StackId};
use anneal_statemachine::row::Action;
use anneal_statemachine::view::WorkView;

use super::{SelectionContext, Selector};
use crate::affinity::{DEFAULT_PLUGIN_CALLS, home, plugin_of};
use crate::dispatch::candidate::Candidate;
use crate::dispatch::load::LoadKind;

impl Selector {
    /// Returns an engine that has free capacity and may run the work.
    pub(super) fn choose_engine<'a>(
        &self,
        ctx: &SelectionContext<'a>,
        view: &WorkView,
        load_kind: LoadKind,
    ) -> Option<&'a Candidate> {
        let candidates = &ctx.candidates;
        let engine = match &view.host {
            _ if self.is_plugin(&view.type_name) => self.plugin_engine(ctx, view),
            Some(host) => {
                let here = candidates.on_host(host).iter().filter(|it| it.fits(view));
                self.loads
                    .least_loaded_of(load_kind, here.map(|it| it.engine))
            }
            None => {
                let fits =
                    |engine: &EngineRef| candidates.get(*engine).is_some_and(|it| it.fits(view));
                self.loads.least_loaded(load_kind, fits)
            }
        };
        engine.and_then(|engine| candidates.get(engine))
    }

    /// Returns whether a plugin serves the type. A type in the registry takes precedence.
    pub(super) fn is_plugin(&self, type_name: &str) -> bool {
        plugin_of(type_name).is_some() && !self.profiles.contains_key(type_name)
    }

    /// Chooses the engine for a call to a Terraform provider. See [`crate::affinity`].
    fn plugin_engine(&self, ctx: &SelectionContext<'_>, view: &WorkView) -> Option<EngineRef> {
        let busy = self.plugin_calls.engines(view.stack, &view.type_name);
        let is_affine = |engine: &EngineRef| busy.iter().all(|other| other == engine);
        let fitting = ctx.candidates.all().iter().filter(|found| found.fits(view));
        let free = (fitting.map(|found| found.engine))
            .filter(|engine| self.loads.free(engine, LoadKind::Call) > 0);
        let affine = home(view.stack, free.clone().filter(is_affine));
        // A probe changes no object, and may be bound to the host of the interrupted call. Later
        // calls wait for the probe or follow it to that host.
        affine.or_else(|| home(view.stack, free).filter(|_| view.action == Action::Probe))
    }

    /// Returns whether the stack's provider for this type has reached the default limit on calls.
    pub(super) fn is_plugin_full(
        &self,
        ctx: &SelectionContext<'_>,
        stack: StackId,
        type_name: &str,
    ) -> bool {
        let has_default = || {
            let stack = ctx.machine.stack(stack);
            stack.is_some_and(|stack| stack.row.options.parallelism.is_none())
        };
        self.plugin_calls.engines(stack, type_name).len() >= DEFAULT_PLUGIN_CALLS && has_default()
    }
}
