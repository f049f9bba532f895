//! Plans resources whose provider has computed settings, meaning settings that reference other
//! resources or data sources. See [`anneal_resource::computed`].

use anneal_definition::{KnownValue, PartlyEvaluated, provider::ProviderConfig};
use anneal_provider_core::{Failure, Values, is_hosted};
use anneal_resource::{
    computed::{ConfigError, ConfigSources, NewValues},
    config::{ResolvedConfig, declared_config},
};
use anneal_statemachine::{command::Definition, id::InstanceId};

use super::{
    planned_change::PlannedChange, planned_values::PlannedValues, planner::Planner,
    read_call::resolve_config,
};

/// Describes how a plan changes the non-secret provider settings of an existing object.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct ConfigChange {
    /// Whether a computed provider setting may change, in which case the engine updates the object.
    pub(super) may_differ: bool,
    /// Whether the object must be created at another location.
    pub(super) moves: bool,
    is_location_unknown: bool,
}

/// Supplies planned values only for resources that are updated in place, not for those that are
/// created or replaced.
struct UpdatedValues<'a>(&'a Planner<'a>, &'a PlannedValues<'a>);

impl NewValues for UpdatedValues<'_> {
    fn new_value(&self, resource: &str, attribute: Option<&str>) -> Option<Option<KnownValue>> {
        let (change, _) = self.0.planned(resource)?;
        (change.action == "update").then(|| self.1.new_value(resource, attribute))?
    }
}

impl Planner<'_> {
    /// Returns the provider configuration of `body` if the configuration contains expressions.
    pub(super) fn computed_config(&self, type_name: &str, body: &[u8]) -> Option<ProviderConfig> {
        let schema = self.schema(type_name).filter(|_| is_hosted(type_name));
        declared_config(schema, body).filter(|it| it.computed().is_some())
    }

    fn config_sources<'s>(
        &'s self,
        applied_to: Option<InstanceId>,
        new_values: Option<&'s dyn NewValues>,
    ) -> ConfigSources<'s> {
        ConfigSources {
            replica: self.replica(),
            evaluator: self.evaluator,
            stack: self.stack().unwrap_or_default(),
            parameters: &self.parameters,
            applied_to,
            new_values,
        }
    }

    /// Returns the configuration with which the provider of `definition` is called after the
    /// change.
    pub(super) async fn desired_config(
        &self,
        definition: &Definition,
    ) -> Result<ResolvedConfig, String> {
        let Some(declared) = self.computed_config(&definition.type_name, &definition.body) else {
            return Ok(self.provider_config(definition));
        };
        let planned = PlannedValues::new(self);
        let sources = self.config_sources(None, Some(&planned));
        let resolved = resolve_config(sources, &declared, self.registry(), &self.tokens).await;
        resolved.map_err(|failure| failure.message)
    }

    /// Returns the provider configuration to use for calls on the existing object of `instance`.
    pub(super) async fn existing_config(
        &self,
        declared: &ProviderConfig,
        instance: InstanceId,
    ) -> Result<ResolvedConfig, Failure> {
        let sources = self.config_sources(Some(instance), None);
        resolve_config(sources, declared, self.registry(), &self.tokens).await
    }

    /// Returns a note for the plan if the provider of `definition` cannot be configured before the
    /// apply.
    pub(super) fn unknown_config(&self, definition: &Definition) -> Option<String> {
        let declared = self.computed_config(&definition.type_name, &definition.body)?;
        let planned = PlannedValues::new(self);
        match self.config_sources(None, Some(&planned)).prepare(&declared) {
            Err(ConfigError::NotKnown(source)) => Some(format!(
                "the provider configuration is known only after apply, because it reads {source}"
            )),
            _ => None,
        }
    }

    /// Predicts how the plan changes the computed settings of an object's provider. Compares the
    /// last applied settings with the planned settings, as an engine will during apply.
    pub(super) fn config_change(
        &self,
        definition: &Definition,
        (instance, applied_body): (InstanceId, &[u8]),
    ) -> ConfigChange {
        let type_name = &*definition.type_name;
        let schema = self.schema(type_name).filter(|_| is_hosted(type_name));
        let [Some(applied), Some(declared)] =
            [applied_body, &definition.body].map(|body| declared_config(schema, body))
        else {
            return ConfigChange::default();
        };
        if applied.computed().is_none() && declared.computed().is_none() {
            return ConfigChange::default();
        }
        let planned = PlannedValues::new(self);
        let updated = UpdatedValues(self, &planned);
        let Ok(now) = self.config_sources(None, Some(&planned)).public(&declared) else {
            // The new configuration cannot be evaluated. Assume that it differs; the error is
            // reported when the provider is asked for its plan.
            return ConfigChange {
                may_differ: true,
                ..ConfigChange::default()
            };
        };
        let stored = self.config_sources(Some(instance), None).public(&applied);
        let sources = self.config_sources(Some(instance), Some(&updated));
        let moves = sources.public(&applied).is_ok_and(|before| {
            // If the same expressions gave a known location before and give an unknown location
            // now, they reference an object that the plan creates. Assume that the new object means
            // a new location.
            let has_new_source = applied.computed() == declared.computed()
                && before.is_location_known()
                && !now.is_location_known();
            has_new_source || before.contradicts(&now)
        });
        ConfigChange {
            may_differ: !now.is_known() || stored.as_ref() != Ok(&now),
            moves,
            is_location_unknown: !now.is_location_known(),
        }
    }
}

impl ConfigChange {
    /// Plans an update without calling the provider, whose configuration is not known until apply.
    /// `after` holds the new properties, and `reason` is the explanation from
    /// [`Planner::unknown_config`].
    pub(super) fn plan_without_provider(
        self,
        after: &PartlyEvaluated,
        has_changed_properties: bool,
        reason: String,
    ) -> PlannedChange {
        let may_be_replaced = has_changed_properties || self.is_location_unknown;
        PlannedChange {
            reason,
            has_unknown_values: !after.unknown.is_empty(),
            attributes: may_be_replaced.then(Values::new),
            may_be_replaced,
            ..PlannedChange::new("update")
        }
    }
}
