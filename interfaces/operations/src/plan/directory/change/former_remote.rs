//! Keeps a root from getting a second stack because the Git remote of its clone has changed.

use anneal_client::v1;
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::identity::{Recorded, Repository, is_named_stack};

use super::Change;
use crate::client_error::failure;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::select::configuration::former_remote;

impl Change {
    /// Adds a conflict if the root has no stack, but has had one with another remote. A name from
    /// `--stack` says that the user wants a separate stack.
    pub(super) async fn consult_history(
        &mut self,
        ctx: &Context<'_>,
        client: &dyn Cluster,
    ) -> Outcome {
        let header = &self.request.header;
        // A checkout that has applied the stack itself has a record, and a refusal of its own.
        if self.stack_exists
            || self.choice.name().is_some()
            || self.recorded_stack().is_some()
            || !self.identity.depends_on_remote()
        {
            return Ok(());
        }
        let directory = self.origin.location.directory();
        let repository = Repository::of(directory).map_err(|it| Failure::new(it.to_string()))?;
        if !repository.top.join(".git").exists() {
            return Ok(());
        }
        let path = directory.strip_prefix(&repository.top).ok();
        let workspace = header.configuration.as_ref().map(|it| &it.workspace);
        let query = v1::ListStacksRequest {
            namespace: header.namespace.clone(),
            ..Default::default()
        };
        let stacks = client.find_stacks(query).await.map_err(failure)?;
        let lookalikes = stacks.iter().filter(|stack| {
            !is_named_stack(stack)
                && self.identity.has_backend_of(stack)
                && Recorded::of(stack).is_some_and(|it| Some(&it.workspace) == workspace)
                && repository.counterpart(stack).as_deref() == path
        });
        let conflicts = former_remote::conflicts(ctx, directory, lookalikes.collect());
        self.conflicts.extend(conflicts.into_values().next());
        Ok(())
    }
}
