//! Consults Terraform's backend about the objects with which a new stack starts.

use anneal_client::{ConfigurationPlan, StackName, Text, v1};
use anneal_report::exit::Outcome;
use anneal_tf_workdir::backend::objects_of;
use anneal_tf_workdir::identity::Refusal;
use anneal_tf_workdir::origin::{
    EMPTY_BACKEND_TAG, ImportableState, Stage, StartMode, Version, is_import_tag,
};

use super::Change;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::plan::UnusedState;
use crate::plan::directory::guard::{self, Source};
use crate::plan::directory::settings::has_setting;
use crate::plan::local_state::duplicate_risk;
use crate::select::configuration::refused;

const EXISTS_NOTE: &str = "note: the stack already exists, so no state is imported\n";

pub(super) struct Start {
    /// Set if a stack that does not exist here was last applied in another place.
    pub(super) elsewhere: Option<Refusal>,
    /// Describes local state that a cluster does not use.
    pub(super) local_state: Option<UnusedState>,
    /// Set if a destroyed stack had imported the local state file, which cannot be imported again.
    pub(super) destroyed: Option<Refusal>,
}

impl Change {
    /// Makes [`Self::refuse_other_place`] fail if this checkout has applied the missing stack on
    /// this cluster, and the stack was never destroyed.
    pub(super) async fn consult_record(
        &mut self,
        ctx: &Context<'_>,
        client: &dyn Cluster,
    ) -> Outcome {
        if !self.stack_exists
            && self.precondition.start == StartMode::Unspecified
            && let Some(settings) = &self.request.header.configuration
        {
            let (new, stacks) = (
                self.request.stack(),
                self.origin.applied_stacks(&settings.identity),
            );
            for (namespace, name) in stacks {
                let last = StackName::within(namespace, name);
                let risk = duplicate_risk(client, &new, ctx.names_namespace, &last).await?;
                let risk = match risk {
                    None if last.namespace == new.namespace && self.recorded_stack().is_none() => {
                        moved_away(client, &last).await?
                    }
                    risk => risk,
                };
                self.start.elsewhere = risk.map(|message| Refusal {
                    message,
                    hint:
                        "nothing was changed; to create the stack, apply with --import-state, or \
                           with --start-empty and an `import` block for each object that exists"
                            .into(),
                });
                if self.start.elsewhere.is_some() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Checks that Terraform's state permits a plan, and imports that state into a new stack if the
    /// user has asked for that. Call this method once `stack_exists` is known. `client` is `None`
    /// if no stack exists at all.
    pub(crate) async fn consult_backend(
        &mut self,
        ctx: &Context<'_>,
        client: Option<&dyn Cluster>,
    ) -> Outcome {
        let imports = self.precondition.start.imports_backend();
        let is_strict = imports || self.precondition.is_compatible;
        if is_strict {
            self.refuse_other_place()?;
        }
        self.precondition.creates_stack = !self.stack_exists;
        self.precondition.imported = None;
        let checked = guard::check(
            ctx,
            client,
            self.source(),
            &self.request.header,
            Stage::Plan,
        )
        .await;
        let clearance = checked.map_err(|failure| self.add_hint(failure))?;
        self.precondition.needs_directory = clearance.needs_directory;
        self.precondition.shown_warning = clearance.warning;
        if imports {
            self.import(ctx, clearance.import);
        }
        // A push does not change which of Terraform's states the stack once started from.
        let is_later_push =
            self.stack_exists && has_setting(&self.request, v1::Configuration::pushes_state);
        let state = self
            .request
            .terraform_state
            .as_ref()
            .filter(|_| !is_later_push);
        self.precondition.imported = state.and_then(|state| Version::of_file(&state.data));
        let state = state.and_then(|state| ImportableState::parse(&state.data));
        let mut tag = state.map(|state| state.tag(imports));
        let is_destroy = has_setting(&self.request, |settings| settings.destroy);
        let is_remote = self.origin.location.is_remote();
        if clearance.is_backend_empty {
            let leftover = self.origin.location.leftover().map(UnusedState::other);
            self.other_state = self.start.local_state.clone().or(leftover);
            tag = (!is_destroy && client.is_some()).then(|| EMPTY_BACKEND_TAG.to_owned());
        } else if !is_strict && !is_remote && !is_destroy && self.unused_state().is_some() {
            self.start.destroyed = self.destroyed_state(ctx, client).await;
        }
        if let Some(tag) = tag {
            let tags = &mut self.request.header.tags.get_or_insert_default().tags;
            tags.retain(|tag| !is_import_tag(tag));
            tags.push(tag);
        }
        if !self.stack_exists && (self.is_start_decided || clearance.is_backend_empty) {
            self.publish_by_default(ctx, clearance.succeeds_state)?;
        }
        Ok(())
    }

    /// Makes the request import `state`, or nothing.
    fn import(&mut self, ctx: &Context<'_>, state: Option<Vec<u8>>) {
        if self.stack_exists {
            ctx.note(EXISTS_NOTE);
        }
        self.is_start_decided = state.is_some();
        if let Some(settings) = &mut self.request.header.configuration {
            let accepts_changes = self.precondition.start == StartMode::BackendWithChanges;
            settings.accept_changes = accepts_changes && state.is_some();
        }
        self.request.terraform_state = state.map(|bytes| Text::new("Terraform's state", bytes));
    }

    pub fn source(&self) -> Source<'_> {
        (&self.origin, &self.precondition)
    }

    /// Fails if an import has found nothing, and `plan` could therefore never be applied. Call this
    /// method before the plan is confirmed, saved or sent to a review.
    pub(crate) async fn check_empty_import(
        &self,
        ctx: &Context<'_>,
        client: &dyn Cluster,
        plan: &ConfigurationPlan,
    ) -> Outcome {
        if self.precondition.imports_nothing() {
            let stage = Stage::before_apply(&plan.summary);
            guard::check(
                ctx,
                Some(client),
                self.source(),
                &self.request.header,
                stage,
            )
            .await?;
        }
        Ok(())
    }

    /// Fails if the stack does not exist here, but was last applied in another place.
    pub(crate) fn refuse_other_place(&self) -> Outcome {
        let refusal = self.start.elsewhere.clone().filter(|_| !self.stack_exists);
        refusal.map_or(Ok(()), |refusal| Err(refused(refusal)))
    }

    /// Fails if the unused state lists the objects of a destroyed stack.
    pub(crate) fn refuse_destroyed_state(&self) -> Outcome {
        let refusal = self.start.destroyed.clone().filter(|_| !self.stack_exists);
        refusal.map_or(Ok(()), |refusal| Err(refused(refusal)))
    }

    /// Returns why an import would be refused, if a destroyed stack had the state. Ignores errors,
    /// because the result only selects the advice of a refusal.
    async fn destroyed_state(
        &self,
        ctx: &Context<'_>,
        client: Option<&dyn Cluster>,
    ) -> Option<Refusal> {
        let found = guard::read_state(ctx, &self.origin.location).await;
        let bytes = found.and_then(objects_of).ok()??;
        let state = ImportableState::parse(&bytes)?;
        let queries = state.queries(&self.request.header.namespace);
        let stacks = guard::find_stacks(client, queries).await.ok()?;
        let is_destroyed = |stack: &v1::Stack| stack.deleted_ms != 0 && !stack.abandoned;
        state
            .check(&stacks)
            .err()
            .filter(|_| stacks.iter().any(is_destroyed))
    }
}

/// Returns a message if `stack`, which this checkout has applied, now has another identity.
async fn moved_away(client: &dyn Cluster, stack: &StackName) -> Outcome<Option<String>> {
    let queries = [false, true].map(|deleted| v1::ListStacksRequest {
        namespace: stack.namespace.clone(),
        names: vec![stack.name.clone()],
        deleted,
        ..Default::default()
    });
    // After a deletion, another configuration may have taken the name.
    let found = guard::find_stacks(Some(client), queries.into()).await?;
    Ok(
        matches!(&found[..], [only] if only.deleted_ms == 0).then(|| {
            format!(
                "this directory applied stack {stack}, which has since moved to another backend or \
             directory; update this checkout, because a new stack would duplicate its objects"
            )
        }),
    )
}
