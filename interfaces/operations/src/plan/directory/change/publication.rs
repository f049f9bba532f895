//! Decides whether the stack publishes its state, if the user has not passed `--publish-state`.

use anneal_client::v1::publishing::Mode;
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::publishing;

use super::Change;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::select::configuration::find_stack;

impl Change {
    /// Makes a stack that already publishes its state follow changes of the backend's settings.
    pub(super) async fn continue_publishing(
        &mut self,
        ctx: &Context<'_>,
        client: &dyn Cluster,
    ) -> Outcome {
        let name = self.request.stack();
        let location = &self.origin.location;
        let settings = self.request.header.configuration.get_or_insert_default();
        // The stack may have appeared since the last attempt, and then keeps its own setting.
        if std::mem::take(&mut self.publishes_by_default) {
            settings.publishing = None;
        }
        if settings.publishing.is_none()
            && self.stack_exists
            && location.is_remote()
            && (find_stack(client, &name).await?).is_some_and(|stack| stack.publication.is_some())
        {
            let request = publishing::request(ctx.environment, location, Mode::Unspecified);
            settings.publishing = Some(request.map_err(Failure::new)?);
        }
        Ok(())
    }

    /// Makes a new stack keep its backend current, as OpenTofu does. If the stack `succeeds_state`
    /// of Terraform there, the plan fails unless the stack can publish.
    pub(super) fn publish_by_default(
        &mut self,
        ctx: &Context<'_>,
        succeeds_state: bool,
    ) -> Outcome {
        let imports = self.request.terraform_state.is_some();
        let settings = self.request.header.configuration.get_or_insert_default();
        let creates_stack = !settings.destroy && (imports || !settings.refresh_only);
        if settings.publishing.is_some() || !creates_stack {
            return Ok(());
        }
        let has_readers =
            succeeds_state || publishing::check_unread(ctx.environment, &settings.backend).is_err();
        // An edit of the state has no flag with which to opt out.
        let is_required = has_readers && settings.state_edits.is_empty();
        settings.publishing =
            publishing::default_request(ctx.environment, &self.origin.location, is_required)
                .map_err(Failure::new)?;
        self.publishes_by_default = true;
        Ok(())
    }

    /// Fails if the stack does not publish to a backend that is known to have readers.
    pub(super) fn check_unpublished(&self, ctx: &Context<'_>) -> Outcome {
        match &self.request.header.configuration {
            Some(settings) if settings.publishing.is_none() && settings.state_edits.is_empty() => {
                publishing::check_unread(ctx.environment, &settings.backend).map_err(Failure::new)
            }
            _ => Ok(()),
        }
    }
}
