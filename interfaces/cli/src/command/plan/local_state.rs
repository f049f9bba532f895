//! Keeps a cluster and the local state from both creating the objects of a template.

use std::path::Path;

use anneal_client::v1;
use anneal_tfconfig::origin::ClusterRecord;

use super::request::PlanRequest;
use crate::command::configuration::{find_stack, refused};
use crate::command::target::default_stack_name;
use crate::context::{CliContext, Session};
use crate::exit::{Failure, Outcome};

impl PlanRequest {
    /// Adopting an export creates no second objects, and is the way to move a stack.
    fn may_duplicate(&self) -> bool {
        matches!(self.submission.verb, v1::Verb::Up | v1::Verb::Create)
            && !self.options.submit.is_export
    }

    fn cluster_record(&self) -> ClusterRecord {
        ClusterRecord::of(&self.stack().namespace, &self.stack().name)
    }

    fn template(&self) -> Option<&Path> {
        Some(Path::new(&self.submission.document.name)).filter(|file| file.is_file())
    }

    /// Remembers the cluster that has accepted the request.
    pub(crate) fn record_cluster(&self, ctx: &CliContext) {
        if matches!(self.submission.verb, v1::Verb::Up | v1::Verb::Create) {
            // A template that does not name its stack may be in a library that many projects share.
            let template = self.template().filter(|file| {
                default_stack_name(file).is_ok_and(|name| name == self.stack().name)
            });
            self.cluster_record().write(ctx.endpoints(), template);
        }
    }

    /// Fails if the request would create a stack in the local state, although that stack was
    /// applied on a cluster. `--adopt` says that the cluster is lost.
    pub(super) async fn check_cluster_record(&self, ctx: &CliContext) -> Outcome {
        let (record, name) = (self.cluster_record(), &self.stack().name);
        let beside_template = || record.beside(self.template()?).refusal(name);
        if self.may_duplicate()
            && !(ctx.has_endpoints() || self.options.submit.adopt)
            && let Some(refusal) = record.refusal(name).or_else(beside_template)
            && !(CliContext::has_local_state() && self.is_in_local_state(ctx).await?)
        {
            return Err(refused(refusal));
        }
        Ok(())
    }

    async fn is_in_local_state(&self, ctx: &CliContext) -> Outcome<bool> {
        let local = ctx.open_local_state().await?;
        let found = find_stack(&local.client, self.stack()).await;
        local.close().await;
        Ok(found?.is_some())
    }

    /// Fails if the request would create a stack on a cluster, although the local state has a stack
    /// of the same name.
    pub(super) async fn check_local_state(&self, ctx: &CliContext, cluster: &Session) -> Outcome {
        let stack = self.stack();
        if !self.may_duplicate()
            || !ctx.has_endpoints()
            || !CliContext::has_local_state()
            || find_stack(&cluster.client, stack).await?.is_some()
            || !self.is_in_local_state(ctx).await?
        {
            return Ok(());
        }
        let name = &stack.name;
        Err(Failure::with_hint(
            format!(
                "stack {stack} exists in the local state, so the cluster would create its objects a \
                 second time; nothing was changed"
            ),
            format!(
                "to move the stack, run these commands without endpoints:\n    \
                 anneal stack export {name} --show-secrets > {name}.json\n    \
                 anneal stack abandon {name} --wait\n  and then on the cluster:\n    \
                 anneal stack adopt {name} -f {name}.json\n  \
                 to create separate objects, pass --stack with another name"
            ),
        ))
    }
}
