//! Plans a template change that only accepts drift, and therefore needs no replacement.

use anneal_definition::PartlyEvaluated;
use anneal_provider::{ActionKind, Aim, Observed, PlannedAction, Prior, ReadRequest, Values};
use anneal_statemachine::{command::Definition, id::Text};
use tokio::runtime::Handle;

use super::planner::Planner;

/// The type whose provider plans from the object's attributes. Terraform providers plan from their
/// refreshed private state instead.
const HTTP_TYPE: &str = "Anneal::Http";

impl Planner<'_> {
    /// Returns the provider's plan for an existing object. Before a replacement is planned, reads
    /// the object as an engine does, because the object may already have the new values.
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
        // If the read fails, the replacement remains the upper bound.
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
