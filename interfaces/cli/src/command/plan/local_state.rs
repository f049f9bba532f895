//! Keeps a cluster from creating the objects of a template that the local state already manages.

use anneal_client::v1;

use super::request::PlanRequest;
use crate::command::configuration::find_stack;
use crate::context::{CliContext, Session};
use crate::exit::{Failure, Outcome};

impl PlanRequest {
    /// Fails if the request would create a stack on a cluster, although the local state has a stack
    /// of the same name.
    pub(super) async fn check_local_state(&self, ctx: &CliContext, cluster: &Session) -> Outcome {
        let stack = self.stack();
        if self.submission.verb != v1::Verb::Up
            || !ctx.has_endpoints()
            || !CliContext::has_local_state()
            || find_stack(&cluster.client, stack).await?.is_some()
        {
            return Ok(());
        }
        let local = ctx.open_local_state().await?;
        let found = find_stack(&local.client, stack).await;
        local.close().await;
        if found?.is_none() {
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
