//! Notices if a cluster and the local state would both create the objects of a template, and finds
//! out what became of the stack that a directory last applied.

use std::path::Path;

use anneal_client::conflict::{Conflict, ConflictCode};
use anneal_client::{StackName, v1};
use anneal_report::exit::Outcome;
use anneal_tf_workdir::origin::ClusterRecord;

use super::request::PlanRequest;
use crate::client_error::failure;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::local_state::Inputs;
use crate::select::configuration::{find_stack, refused};
use crate::select::stack_name::default_stack_name;
use crate::session::Session;

impl PlanRequest {
    /// Adopting an export creates no second objects, and is the way to move a stack.
    fn may_duplicate(&self) -> bool {
        matches!(self.submission.verb, v1::Verb::Up | v1::Verb::Create)
            && !self.options.submit.is_export
    }

    fn cluster_record(&self, ctx: &Context<'_>) -> ClusterRecord {
        ClusterRecord::of(ctx.environment, &self.stack().namespace, &self.stack().name)
    }

    fn template(&self, ctx: &Context<'_>) -> Option<&Path> {
        Some(Path::new(&self.submission.document.name)).filter(|file| ctx.path(file).is_file())
    }

    /// Returns which of the template's local states the request may use.
    pub(crate) fn inputs(&self) -> Inputs {
        let submission = &self.submission;
        if self.options.submit.keep_absent {
            Inputs::Any
        } else {
            Inputs::of(&submission.parameters, &submission.environments)
        }
    }

    /// Remembers the cluster or the local state that has accepted the request.
    pub(crate) fn record_place(&self, ctx: &Context<'_>) {
        if matches!(self.submission.verb, v1::Verb::Up | v1::Verb::Create) {
            // A template that does not name its stack may be in a library that many projects share.
            let template = self.template(ctx).filter(|file| {
                default_stack_name(ctx.environment, file)
                    .is_ok_and(|name| name == self.stack().name)
            });
            self.cluster_record(ctx)
                .write(ctx.endpoints, &self.cluster_id, template);
            if let Some(template) = template {
                ctx.local_state
                    .record_template(template, self.stack(), self.inputs());
            }
        }
    }

    /// Fails if the request would create a stack in the local state, although that stack was
    /// applied on a cluster. `--adopt` says that the cluster is lost.
    pub(super) async fn check_cluster_record(&self, ctx: &Context<'_>) -> Outcome {
        let (record, name) = (self.cluster_record(ctx), &self.stack().name);
        let beside_template = || record.beside(self.template(ctx)?).refusal(name);
        if self.may_duplicate()
            && !(ctx.has_endpoints() || self.options.submit.adopt)
            && let Some(refusal) = record.refusal(name).or_else(beside_template)
            && !(ctx.local_state.can_open() && self.is_in_local_state(ctx).await?)
        {
            return Err(refused(refusal));
        }
        Ok(())
    }

    /// Fails if the request would create a stack that a restore has lost, and adds a conflict if the
    /// stack exists in a namespace that the user no longer names. Other signs of an earlier apply
    /// cause a warning, because the cluster at that address may be a new one, or the objects gone.
    pub(super) async fn check_last_apply(
        &mut self,
        ctx: &Context<'_>,
        session: &dyn Session,
    ) -> Outcome {
        if ctx.has_endpoints() {
            self.cluster_id = super::cluster_id(session).await?;
        }
        let stack = &self.submission.stack;
        let client = session.cluster();
        let namespaces = ClusterRecord::namespaces(ctx.environment, &stack.name, ctx.endpoints);
        let lost = self
            .cluster_record(ctx)
            .restore_refusal(&stack.name, &self.cluster_id);
        if (namespaces.is_empty() && lost.is_none())
            || !self.may_duplicate()
            || self.options.submit.adopt
            || find_stack(client, stack).await?.is_some()
        {
            return Ok(());
        }
        if let Some(refusal) = lost
            && duplicate_risk(client, stack, true, stack).await?.is_some()
        {
            return Err(refused(refusal));
        }
        for namespace in namespaces {
            let last = StackName::within(namespace, &stack.name);
            let Some(risk) = duplicate_risk(client, stack, ctx.names_namespace, &last).await?
            else {
                continue;
            };
            if last.namespace == stack.namespace {
                ctx.warn(&risk);
                continue;
            }
            let way_out = format!(
                "to use that stack, pass --namespace {}; to create another, pass --namespace {}",
                last.namespace, stack.namespace
            );
            let conflict = Conflict::new(ConflictCode::OtherNamespace, risk, way_out);
            self.conflicts.push(conflict);
        }
        Ok(())
    }

    async fn is_in_local_state(&self, ctx: &Context<'_>) -> Outcome<bool> {
        let local = ctx.local_state.open().await?;
        let found = find_stack(local.cluster(), self.stack()).await;
        local.close().await;
        Ok(found?.is_some())
    }

    /// Warns if the request would create a stack on a cluster, although the local state has a stack
    /// of the same name. The request does not need the local state, so errors are ignored.
    pub(super) async fn warn_about_local_state(&self, ctx: &Context<'_>, cluster: &dyn Session) {
        let stack = self.stack();
        if self.may_duplicate()
            && ctx.has_endpoints()
            && ctx.local_state.can_open()
            && matches!(find_stack(cluster.cluster(), stack).await, Ok(None))
            && matches!(self.is_in_local_state(ctx).await, Ok(true))
        {
            let name = &stack.name;
            ctx.warn(&format!(
                "stack {stack} also exists in the local state, whose objects the cluster does not \
                 take over\n  to move that stack instead, run these commands without endpoints:\n    \
                 anneal stack export {name} --show-secrets > {name}.json\n    \
                 anneal stack abandon {name} --wait\n  and then on the cluster:\n    \
                 anneal stack adopt {name} -f {name}.json"
            ));
        }
    }
}

/// Returns why the `new` stack may duplicate the objects of the stack that the directory `last`
/// applied on this cluster. A user who `names_namespace` may want a stack in each namespace.
pub(super) async fn duplicate_risk(
    client: &dyn Cluster,
    new: &StackName,
    names_namespace: bool,
    last: &StackName,
) -> Outcome<Option<String>> {
    let (namespace, name) = (&last.namespace, &last.name);
    let cause = if *namespace == new.namespace {
        let mut found = Vec::new();
        for deleted in [false, true] {
            let query = v1::ListStacksRequest {
                namespace: namespace.clone(),
                names: vec![name.clone()],
                deleted,
                ..Default::default()
            };
            found.extend(client.find_stacks(query).await.map_err(failure)?);
        }
        match found.iter().max_by_key(|stack| stack.id) {
            None => ", but the cluster has no record of that stack, as after a restore".to_owned(),
            Some(stack) if stack.abandoned && *name == new.name => {
                ", which was then abandoned".to_owned()
            }
            Some(_) => return Ok(None),
        }
    } else if names_namespace || matches!(find_stack(client, last).await, Ok(None)) {
        return Ok(None);
    } else {
        format!(" with ANNEAL_NAMESPACE={namespace}, which is not set now")
    };
    Ok(Some(format!(
        "this directory applied stack {name}{cause}; a new stack may duplicate its objects"
    )))
}
