//! Evaluates provider configurations that take values from other resources or data sources.
//!
//! Evaluation has two steps. [`ConfigSources::prepare`] evaluates a configuration against the
//! replica without blocking. [`PreparedConfig::resolve`] then evaluates the secret settings. If a
//! secret comes from a data source, that data source is read again, because a stored token may have
//! expired. Neither step writes to the log.

mod location;
mod lookup;
mod renew;

use std::collections::BTreeMap;

use anneal_definition::provider::{
    COMPUTED_KEY, LOCATION_POINTERS, ProviderConfig, merge_config, overlaps,
};
use anneal_definition::{EvaluatedOutput, Evaluator, KnownValue, ParameterValues};
use anneal_provider_core::{Failure, FailureClass};
use anneal_statemachine::id::{InstanceId, StackId};
use anneal_store::replica::Replica;
use serde_json::Value as Json;

use crate::config::hidden_texts;
use crate::secrets::texts_at;
pub use location::AppliedLocation;
use lookup::SourceLookup;
use renew::DataSourceRead;
pub use renew::PreparedConfig;

/// Maximum recursion depth when resolving a provider's secrets.
///
/// A secret can come from a data source, whose own provider may need a secret from another data
/// source. The limit guarantees termination even if the stack changes during the recursion.
const MAX_PROVIDER_CHAIN: usize = 16;

/// Values that take precedence over the stored ones, such as the planned values of a preview.
pub trait NewValues {
    /// Returns the value that overrides a stored attribute. If `attribute` is `None`, looks up the
    /// value of `get_resource` instead.
    ///
    /// `None` means no override, so the stored value applies. `Some(None)` means that the value
    /// will change, but is not known yet.
    fn new_value(&self, resource: &str, attribute: Option<&str>) -> Option<Option<KnownValue>>;

    /// Returns the name that `resource` has in the stored state. This is the old name if the change
    /// being evaluated renames the resource.
    fn stored_name<'n>(&'n self, resource: &'n str) -> &'n str {
        resource
    }
}

/// The reason why a provider configuration has no value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("the provider configuration is not known, because it reads {0}, which is not ready")]
    NotKnown(String),
    #[error("the secrets for the provider configuration are missing")]
    MissingSecrets,
    #[error("invalid provider configuration: {0}")]
    Invalid(String),
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        match error {
            ConfigError::Invalid(_) => Self::refused(error.to_string()),
            _ => Self::nothing_done(FailureClass::Transient, error.to_string()),
        }
    }
}

/// The state against which provider configurations are evaluated.
#[derive(Clone, Copy)]
pub struct ConfigSources<'a> {
    pub replica: &'a Replica,
    pub evaluator: &'a dyn Evaluator,
    pub stack: StackId,
    pub parameters: &'a ParameterValues,
    /// The existing instance that the provider call acts on, if any.
    ///
    /// If set, the configuration is evaluated to reach the endpoint where the object lives. For
    /// example, after a Kubernetes cluster is replaced, an existing pod is still in the old
    /// cluster. A reference to the cluster therefore resolves to the old instance. Settings
    /// recorded in the object's [`AppliedLocation`] take precedence over evaluated values.
    pub applied_to: Option<InstanceId>,
    pub new_values: Option<&'a dyn NewValues>,
}

/// A provider configuration without its secret settings. Values that are not known yet are null.
#[derive(Clone, Debug, PartialEq)]
pub struct PublicConfig {
    value: Json,
    /// JSON pointers to the unknown values.
    unknown: Vec<String>,
    /// The part of the configuration that was evaluated from expressions, without the constant
    /// settings.
    computed: Json,
    secrets: Vec<String>,
}

impl PublicConfig {
    pub fn is_known(&self) -> bool {
        self.unknown.is_empty()
    }

    /// Returns whether all settings that determine where the provider's objects live (see
    /// `LOCATION_POINTERS`) have known values.
    pub fn is_location_known(&self) -> bool {
        (LOCATION_POINTERS.iter()).all(|pointer| self.is_known_at(pointer))
    }

    /// Returns whether the two provider configurations are known to point to different locations.
    ///
    /// A setting is compared only if both values are known and at least one comes from an
    /// expression. The provider itself detects a change between two literal values.
    pub fn contradicts(&self, other: &Self) -> bool {
        LOCATION_POINTERS.iter().any(|pointer| {
            let both = [self, other];
            let [Some(one), Some(another)] = both.map(|it| it.location_at(pointer)) else {
                return false;
            };
            one != another && (both.iter()).any(|it| it.computed.pointer(pointer).is_some())
        })
    }

    fn is_known_at(&self, pointer: &str) -> bool {
        !self.unknown.iter().any(|it| overlaps(it, pointer))
    }

    /// Returns the setting at `pointer`, normalized so that different spellings of the same
    /// location compare equal. Returns `None` if the setting is missing, null or unknown.
    fn location_at(&self, pointer: &str) -> Option<String> {
        let value = self.value.pointer(pointer);
        match value.filter(|_| self.is_known_at(pointer))? {
            Json::Null => None,
            value => Some(location::normalized(value)),
        }
    }
}

impl ConfigSources<'_> {
    /// Evaluates the non-secret settings of a provider configuration. Settings that depend on
    /// unknown values are null.
    ///
    /// # Errors
    ///
    /// Returns an error if a template function rejects its arguments.
    pub fn public(&self, declared: &ProviderConfig) -> Result<PublicConfig, ConfigError> {
        let lookup = SourceLookup::new(self, self.applied_to.as_slice());
        self.public_with(declared, &lookup, &self.applied_location()?)
    }

    /// Evaluates a provider configuration, using the stored values of the resources that it
    /// references. Secret settings are left for `PreparedConfig::resolve` to evaluate.
    ///
    /// # Errors
    ///
    /// Returns an error if a referenced resource has no value yet, or if a template function
    /// rejects its arguments.
    pub fn prepare(&self, declared: &ProviderConfig) -> Result<PreparedConfig, ConfigError> {
        self.prepare_for(
            declared,
            self.applied_to.as_slice(),
            self.applied_location()?,
        )
    }

    fn applied_location(&self) -> Result<AppliedLocation, ConfigError> {
        match self.applied_to {
            Some(instance) => AppliedLocation::load(self.replica, instance),
            None => Ok(AppliedLocation::default()),
        }
    }

    fn public_with(
        &self,
        declared: &ProviderConfig,
        lookup: &SourceLookup<'_>,
        applied: &AppliedLocation,
    ) -> Result<PublicConfig, ConfigError> {
        let mut computed = match declared.computed() {
            Some(body) => evaluate(self.evaluator, body, lookup)?,
            None => EvaluatedOutput {
                value: Json::Null,
                unknown: Vec::new(),
                sensitive: Vec::new(),
            },
        };
        applied.restore(&mut computed.value);
        let mut value = declared.public.clone();
        merge_config(&mut value, &computed.value);
        Ok(PublicConfig {
            value,
            secrets: texts_at(&computed.value, &computed.sensitive),
            unknown: computed.unknown,
            computed: computed.value,
        })
    }

    /// Evaluates the non-secret settings of `declared`, and prepares the secret settings for later
    /// evaluation.
    ///
    /// `dependents` lists the objects that need this configuration. If a referenced resource is
    /// being replaced, the reference resolves to the instance, old or new, that those objects
    /// depend on. Earlier entries take precedence.
    fn prepare_for(
        &self,
        declared: &ProviderConfig,
        dependents: &[InstanceId],
        applied: AppliedLocation,
    ) -> Result<PreparedConfig, ConfigError> {
        let lookup = SourceLookup::new(self, dependents);
        let public = self.public_with(declared, &lookup, &applied)?;
        lookup.check_known()?;
        // Reject an address expression that evaluates to null. The provider would otherwise fall
        // back to a default address, such as a local cluster.
        let is_null = |it: &&&str| public.computed.pointer(it).is_some_and(Json::is_null);
        if let Some(pointer) = LOCATION_POINTERS.iter().find(is_null) {
            return Err(ConfigError::Invalid(format!("{pointer} is null")));
        }
        let hidden = declared.secrets(self.parameters);
        let mut hidden = hidden.ok_or(ConfigError::MissingSecrets)?.clone();
        let expression = (hidden.as_object_mut()).and_then(|it| it.remove(COMPUTED_KEY));
        let mut prepared = PreparedConfig {
            stack: self.stack,
            location: AppliedLocation::of_public(&public.computed, &public.secrets),
            required_location: applied,
            config: public.value,
            secrets: [public.secrets, hidden_texts(&hidden)].concat(),
            expression: expression.and_then(|it| Some(it.as_str()?.as_bytes().to_vec())),
            values: BTreeMap::new(),
            reads: Vec::new(),
        };
        merge_config(&mut prepared.config, &hidden);
        if let Some(body) = &prepared.expression {
            let lookup = SourceLookup::new(self, dependents).for_secrets();
            evaluate(self.evaluator, body, &lookup)?;
            lookup.check_known()?;
            let (values, data_sources) = lookup.into_found();
            prepared.values = values;
            for (resource, instance) in data_sources {
                let read = self.prepare_read(resource, instance, dependents)?;
                prepared.reads.push(read);
            }
        }
        Ok(prepared)
    }

    /// Prepares a fresh read of a data source that supplies a provider's secret, such as an access
    /// token.
    ///
    /// `dependents` lists the objects that need the secret. For example, a pod in a replaced
    /// Kubernetes cluster needs a token for the old cluster. The data source's reference to the
    /// cluster then resolves to the old instance.
    fn prepare_read(
        &self,
        resource: String,
        instance: InstanceId,
        dependents: &[InstanceId],
    ) -> Result<DataSourceRead, ConfigError> {
        let invalid = |reason: String| ConfigError::Invalid(format!("{resource}: {reason}"));
        if dependents.len() > MAX_PROVIDER_CHAIN {
            return Err(invalid(format!(
                "the provider's secrets are read through a chain of more than {MAX_PROVIDER_CHAIN} \
                 providers, which is not supported"
            )));
        }
        let definition = self.replica.read_then(
            |state| Some(state.instance(instance)?.row.definition),
            |digest, rows| rows.definition(digest?).ok()?,
        );
        let definition = definition.ok_or_else(|| ConfigError::NotKnown(resource.clone()))?;
        let dependents = [dependents, &[instance]].concat();
        let lookup = SourceLookup::new(self, &dependents);
        let evaluated = self.evaluator.evaluate(&definition.body, &lookup);
        lookup.check_known()?;
        let evaluated = evaluated.map_err(|error| invalid(error.to_string()))?;
        let declared = ProviderConfig::of(&definition.body).ok().flatten();
        let declared = declared.ok_or_else(|| invalid("no provider is declared".to_owned()))?;
        let mut config = self.prepare_for(&declared, &dependents, AppliedLocation::default())?;
        let properties = Json::Object(evaluated.properties.clone());
        (config.secrets).extend(texts_at(&properties, &evaluated.sensitive));
        Ok(DataSourceRead {
            resource,
            type_name: definition.type_name,
            properties: evaluated.properties,
            config,
        })
    }
}

fn evaluate(
    evaluator: &dyn Evaluator,
    body: &[u8],
    lookup: &dyn anneal_definition::Lookup,
) -> Result<EvaluatedOutput, ConfigError> {
    let evaluated = evaluator.evaluate_output(body, lookup);
    evaluated.map_err(|error| ConfigError::Invalid(error.to_string()))
}
