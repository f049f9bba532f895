//! Rejects a change that points a Terraform provider of a template at another endpoint, until the
//! user says what the new endpoint is.
//!
//! Anneal cannot tell a server's new address from another server, and both guesses are harmful. A
//! replacement would destroy the objects of a server that merely moved. On another server, a stored
//! id may name an unrelated object. An import states that the server is the same, and `--replace`
//! states that it is not.
//!
//! Endpoints that come from resources are evaluated, and compared, by the engines.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::provider::{
    ACCOUNT_POINTERS, DATA_SOURCE_PREFIX, PLUGIN_KEY, PREFIX, PROFILE_POINTER, ProviderConfig,
    possible_location_pointers,
};
use anneal_definition::{ParameterValues, ProblemCode};
use anneal_proto::v1;
use anneal_provider_core::{is_hosted, shown_id};
use anneal_statemachine::{
    command::{Difference, OnFailure},
    id::Text,
};
use serde_json::Value;

use super::{
    import::rollback_disabled,
    prepare::{Compiler, PreparedChange, stored_parameters},
};
use crate::submission::{
    blobs,
    error::{SubmitError, list_names},
    reader::{AppliedObject, CurrentStack, StackReader},
};

/// A change of a provider's setting.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct EndpointChange {
    provider: String,
    pointer: &'static str,
    /// The old and the new values of all changed settings, which may be secret.
    values: Vec<[Option<String>; 2]>,
    /// Whether the change overwrites the old value, as a hidden parameter does. Objects at the old
    /// endpoint could then not be deleted.
    is_overwritten: bool,
}

/// The affected objects of each change, with the new names of their resources.
type EndpointChanges = BTreeMap<EndpointChange, Vec<(Text, AppliedObject)>>;

/// The provider and the name of each other setting that changes for an existing object.
type OtherSettings = BTreeSet<(String, String)>;

impl Compiler {
    /// Checks that `header` imports or replaces the objects whose endpoint `prepared` changes, and
    /// adds a warning for the objects that are kept.
    pub(super) fn confirm_endpoints(
        &self,
        header: &v1::SubmitHeader,
        stored: &dyn StackReader,
        prepared: &mut PreparedChange,
    ) -> Result<(), SubmitError> {
        let Some(current) = &prepared.base else {
            return Ok(());
        };
        let difference = &mut prepared.difference;
        let (changes, others) = self.endpoint_changes(stored, current, difference, true)?;
        prepared
            .warnings
            .extend(others.iter().map(other_setting_warning));
        let is_imported = |(name, object): &(Text, AppliedObject)| {
            let id = object.physical_id.as_deref().map(shown_id);
            let mut imports = header.imports.iter();
            imports
                .any(|given| given.resource == **name && id == Some(shown_id(&given.physical_id)))
        };
        for (change, objects) in &changes {
            let mut kept = names(objects);
            kept.retain(|name| change.is_overwritten || !header.replace.contains(name));
            if kept.is_empty() {
                continue;
            }
            // A single object identifies the server.
            if !objects.iter().any(is_imported) {
                return Err(change.unconfirmed(&kept));
            }
            for (name, _) in objects.iter().filter(|object| is_imported(object)) {
                difference.imports.retain(|import| import.resource != *name);
            }
            prepared.warnings.push(change.confirmed(&kept));
        }
        // `revert_to` would reject the rollback.
        let mut options = (difference.options.clone()).unwrap_or_else(|| current.options.clone());
        if !changes.is_empty() && options.on_failure == OnFailure::Rollback {
            options.on_failure = OnFailure::Halt;
            difference.options = Some(options);
            let warning = rollback_disabled("objects at another endpoint");
            prepared.warnings.push(warning);
        }
        Ok(())
    }

    /// Checks a change that cannot confirm a new endpoint, such as a rollback or the expansion of a
    /// group. `is_resubmission` is set if the change also affects the pending work of resources that
    /// it does not redefine.
    ///
    /// # Errors
    ///
    /// Returns an error if `difference` changes the endpoint of an existing object.
    pub fn require_same_endpoints(
        &self,
        stored: &dyn StackReader,
        current: &CurrentStack,
        difference: &Difference,
        is_resubmission: bool,
    ) -> Result<(), SubmitError> {
        let (changes, _) = self.endpoint_changes(stored, current, difference, is_resubmission)?;
        match changes.first_key_value() {
            None => Ok(()),
            Some((change, objects)) => Err(SubmitError::Argument(format!(
                "{}. Change that setting on its own, with `anneal apply TEMPLATE`",
                change.describe(&names(objects))
            ))),
        }
    }

    fn endpoint_changes(
        &self,
        stored: &dyn StackReader,
        current: &CurrentStack,
        difference: &Difference,
        is_resubmission: bool,
    ) -> Result<(EndpointChanges, OtherSettings), SubmitError> {
        let (mut changes, mut others) = (EndpointChanges::new(), OtherSettings::new());
        let old = stored_parameters(stored, current)?;
        let mut providers = old.iter().filter(|(name, _)| name.starts_with(PREFIX));
        if !providers.any(|(_, secrets)| secrets.value.get(PLUGIN_KEY).is_some()) {
            return Ok((changes, others));
        }
        let new = difference.parameters.as_ref();
        let new = new.map(|blob| blobs::read_parameters(&blob.bytes));
        let new = new.transpose()?.unwrap_or_else(|| old.clone());
        let redefined = difference.set.iter().map(|set| {
            let definition = set.definition.as_ref();
            let old_name = definition.and_then(|new| new.policy.moved_from.as_ref());
            let is_new = || stored.applied_objects(current.id, &set.name).is_empty();
            (old_name.filter(|_| is_new()).unwrap_or(&set.name), set)
        });
        let redefined: BTreeMap<_, _> = redefined.collect();
        let removed: BTreeSet<&Text> = difference.remove.iter().collect();
        // A hidden setting is in no definition, and a new plan can cancel a pending replacement.
        // Both affect resources that the change does not redefine.
        let has_new_secrets = old.iter().any(|(name, secrets)| {
            name.starts_with(PREFIX) && new.get(name).is_some_and(|now| now.value != secrets.value)
        });
        let resources = if has_new_secrets || (is_resubmission && !stored.is_converged(current.id))
        {
            stored.resource_names(current.id)
        } else {
            redefined.keys().map(|&name| name.clone()).collect()
        };
        for name in resources {
            let set = redefined.get(&name);
            for object in stored.applied_objects(current.id, &name) {
                let applied = stored.definition(object.definition)?;
                let type_name = &applied.type_name;
                if !is_hosted(type_name) || type_name.starts_with(DATA_SOURCE_PREFIX) {
                    continue;
                }
                let desired = match set {
                    _ if !object.is_current => None,
                    Some(set) => (set.definition.as_ref())
                        .map(|desired| (desired.type_name.clone(), desired.body.clone())),
                    None if removed.contains(&name) => None,
                    None => (stored.desired(current.id, &name))
                        .and_then(|desired| desired.definition)
                        .map(|digest| stored.definition(digest))
                        .transpose()?
                        .map(|desired| (desired.type_name, desired.body)),
                };
                let Some(applied) = config_of(&applied.body)? else {
                    continue;
                };
                let desired = desired.filter(|(desired_type, _)| desired_type == type_name);
                let desired = desired.map(|(_, body)| config_of(&body)).transpose()?;
                // A new region or account replaces the object anyway.
                let provider = self.registry.provider(type_name);
                let desired = desired.flatten().filter(|desired| {
                    provider.is_none_or(|host| host.is_same_place(&applied.public, &desired.public))
                });
                let name = set.map_or(&name, |set| &set.name);
                let edited = desired
                    .as_ref()
                    .map(|desired| edited_settings(&applied, desired));
                match compare(name, &object, (&applied, desired), [&old, &new])? {
                    Some(change) => changes
                        .entry(change)
                        .or_default()
                        .push((name.clone(), object)),
                    None => others.extend(edited.into_iter().flatten()),
                }
            }
        }
        Ok((changes, others))
    }
}

fn edited_settings(applied: &ProviderConfig, desired: &ProviderConfig) -> OtherSettings {
    let [before, after] = [applied, desired].map(|config| &config.public);
    let settings = [before, after].into_iter().filter_map(Value::as_object);
    let names = settings.flat_map(|settings| settings.keys());
    let edited = names.filter(|name| !name.starts_with('$') && before.get(name) != after.get(name));
    let provider = applied.name().unwrap_or_default();
    edited
        .map(|name| (provider.to_owned(), name.clone()))
        .collect()
}

fn other_setting_warning((provider, setting): &(String, String)) -> v1::Problem {
    v1::Problem {
        severity: "warning".to_owned(),
        code: ProblemCode::GuardRemoved.to_string(),
        message: format!(
            "this submission changes `{setting}` of provider {provider}. If that setting selects \
             another account, the stored ids may identify other objects, which would be overwritten"
        ),
        ..Default::default()
    }
}

fn config_of(body: &[u8]) -> Result<Option<ProviderConfig>, SubmitError> {
    ProviderConfig::of(body).map_err(SubmitError::storage)
}

/// Returns how the endpoint of `object` changes. `desired` is the configuration with which the
/// object will be updated, if any.
///
/// # Errors
///
/// Returns an error if the change overwrites the region or account of an unfinished create. If the
/// create's host were lost, no record would say where to search for the object.
fn compare(
    name: &str,
    object: &AppliedObject,
    (applied, desired): (&ProviderConfig, Option<ProviderConfig>),
    [old, new]: [&ParameterValues; 2],
) -> Result<Option<EndpointChange>, SubmitError> {
    let provider = applied.name().unwrap_or_default();
    let Some(before) = Settings::of(applied, old) else {
        return Ok(None);
    };
    let endpoint_change = |after: &Settings, is_overwritten| {
        // The members of a team often reach one account through different profiles.
        let endpoints = possible_location_pointers()
            .filter(|pointer| !ACCOUNT_POINTERS.contains(pointer) && *pointer != PROFILE_POINTER);
        let changed: Vec<_> = endpoints.filter(|at| before.differs(after, at)).collect();
        let values = |pointer: &&str| [before.get(pointer), after.get(pointer)];
        Some(EndpointChange {
            provider: provider.to_owned(),
            pointer: changed.first()?,
            values: changed.iter().map(values).collect(),
            is_overwritten,
        })
    };
    if let Some(overwritten) = Settings::of(applied, new) {
        let mut accounts = ACCOUNT_POINTERS.into_iter();
        if object.physical_id.is_none()
            && let Some(pointer) = accounts.find(|at| before.differs(&overwritten, at))
        {
            return Err(SubmitError::Argument(format!(
                "cannot change the hidden `{}` of provider {provider}, because the create of {name} \
                 has not finished: wait for its result, or report the result with `anneal resource \
                 resolve`",
                &pointer[1..]
            )));
        }
        if let Some(change) = endpoint_change(&overwritten, true) {
            return Ok(Some(change));
        }
    }
    let after = desired.and_then(|desired| Settings::of(&desired, new));
    Ok(after.and_then(|after| endpoint_change(&after, false)))
}

/// The constant settings of a provider, including the secret ones.
struct Settings {
    constants: Value,
    has_expressions: bool,
}

impl Settings {
    /// Returns `None` if `parameters` lack the configuration's secrets.
    fn of(config: &ProviderConfig, parameters: &ParameterValues) -> Option<Self> {
        Some(Self {
            constants: config.clone().with_secrets(config.secrets(parameters)?),
            has_expressions: config.computed().is_some(),
        })
    }

    fn get(&self, pointer: &str) -> Option<String> {
        match self.constants.pointer(pointer)? {
            Value::Null => None,
            Value::String(text) => Some(normalize(pointer, text)),
            other => Some(other.to_string()),
        }
    }

    /// Adding or removing a setting counts as a change, unless an expression may supply it.
    fn differs(&self, other: &Self, pointer: &str) -> bool {
        let is_known = |side: &Self| !side.has_expressions || side.get(pointer).is_some();
        is_known(self) && is_known(other) && self.get(pointer) != other.get(pointer)
    }
}

/// Removes the differences that cannot select another server: trailing slashes, and the case of a
/// scheme, a host name or an account. A path and the name of a context are case-sensitive.
fn normalize(pointer: &str, text: &str) -> String {
    if pointer == "/config_context" {
        return text.to_owned();
    }
    let text = text.trim_end_matches('/');
    let host_start = text.find("://").map_or(0, |end| end + "://".len());
    let path = text[host_start..].find(['/', '?']);
    let (host, path) = text.split_at(path.map_or(text.len(), |start| host_start + start));
    host.to_ascii_lowercase() + path
}

impl EndpointChange {
    fn describe(&self, resources: &[String]) -> String {
        format!(
            "this submission changes `{}` of provider {}. On another server, the stored ids of {} \
             may identify other objects",
            &self.pointer[1..],
            self.provider,
            list_names(resources)
        )
    }

    fn unconfirmed(&self, resources: &[String]) -> SubmitError {
        let other_server = if self.is_overwritten {
            "first remove the resources while the hidden value is unchanged"
        } else {
            "add `--replace RESOURCE` for each resource"
        };
        SubmitError::Argument(format!(
            "{}. If the same server has a new address, run `anneal apply` with `--import \
             RESOURCE=ID` for one of these resources (`anneal stack resources STACK` shows the \
             ids). For another server, {other_server}",
            self.describe(resources)
        ))
    }

    fn confirmed(&self, resources: &[String]) -> v1::Problem {
        v1::Problem {
            severity: "warning".to_owned(),
            code: ProblemCode::GuardRemoved.to_string(),
            message: format!(
                "{}. The import confirms that the server is the same, so the ids are kept",
                self.describe(resources)
            ),
            ..Default::default()
        }
    }
}

fn names(objects: &[(Text, AppliedObject)]) -> Vec<String> {
    objects.iter().map(|(name, _)| name.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::normalize;

    #[test]
    fn only_schemes_and_hosts_ignore_case() {
        for (pointer, old, new, is_same) in [
            ("/url", "HTTPS://Db.test/v1/", "https://db.test/v1", true),
            ("/host", "Db.test:5432", "db.test:5432", true),
            (
                "/url",
                "https://db.test/Blue",
                "https://db.test/blue",
                false,
            ),
            (
                "/url",
                "https://db.test?db=A",
                "https://db.test?db=a",
                false,
            ),
            ("/host", "unix:///run/A.sock", "unix:///run/a.sock", false),
            ("/config_context", "Prod", "prod", false),
        ] {
            let is_equal = normalize(pointer, old) == normalize(pointer, new);
            assert_eq!(is_equal, is_same, "{old}");
        }
    }
}
