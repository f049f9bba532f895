//! Avoids planning a replacement when the template is changed to values that the object already
//! has, for example to accept a manual change.

use anneal_definition::PartlyEvaluated;
use anneal_provider_core::{ActionKind, Aim, Observed, PlannedAction, Prior, ReadRequest, Values};
use anneal_statemachine::{command::Definition, id::Text};
use tokio::runtime::Handle;

use super::planner::Planner;

/// The only resource type that is read again before a replacement is planned. Its plan depends on
/// the object's attributes, which a read can change. Terraform types need no such read: they plan
/// from their private state, which is refreshed separately.
const HTTP_TYPE: &str = "Anneal::Http";

impl Planner<'_> {
    /// Returns the provider's plan for an existing object. If the plan replaces an `Anneal::Http`
    /// object, reads the object and plans again, as an engine would. The object may already have
    /// the new values, in which case no replacement is needed.
    pub(super) fn plan_existing(
        &self,
        name: &Text,
        definition: &Definition,
        prior: Prior<'_>,
        after: &PartlyEvaluated,
    ) -> Result<(PlannedAction, Values), String> {
        let planned = self.provider_plan(definition, Some(prior), after)?;
        let PlannedAction::Replace { because } = &planned.0 else {
            return Ok(planned);
        };
        let may_match = self.refreshed.is_some()
            && &*definition.type_name == HTTP_TYPE
            && after.unknown.is_empty()
            && because.iter().all(|path| path.top() != Some("url"));
        if !may_match {
            return Ok(planned);
        }
        let request = ReadRequest {
            type_name: HTTP_TYPE,
            prior,
            aim: Some(Aim::new(ActionKind::Update, Some(&after.properties))),
        };
        let read = self.call_provider(name, definition, async |it, ctx| {
            it.read(ctx, request).await
        });
        // If the object cannot be read, keep the planned replacement, which is the worst case.
        let Ok(Observed::Present(found)) = Handle::current().block_on(read) else {
            return Ok(planned);
        };
        let prior = Prior {
            attributes: Some(&found.made.attributes),
            ..prior
        };
        self.provider_plan(definition, Some(prior), after)
    }
}
