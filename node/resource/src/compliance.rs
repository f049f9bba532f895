//! Checks definitions and stacks against the allow-lists of a namespace's policy.
//!
//! A stack with a forbidden resource is *frozen*: no provider is called for any of its resources.
//! Blocking only the forbidden resource would not suffice. An action on an allowed resource can
//! invoke other providers, to read a data source or to plan a dependent's change. A replacement
//! could also get stuck between its delete and its create.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::{Mutex, PoisonError};

use anneal_definition::provider::{
    BUILTIN_PLUGIN, DESTROY_PROVISIONERS_KEY, PLUGIN_KEY, PREFIX, ProviderConfig,
};
use anneal_definition::{ParameterValues, body};
use anneal_policy::{Policy, PolicyScope, Violation};
use anneal_provider_core::{Registry, is_hosted};
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::Difference;
use anneal_statemachine::digest::Digest;
use anneal_statemachine::id::{StackId, Text};
use anneal_statemachine::row::ObservedState;
use anneal_store::replica::Replica;
use serde_json::Value;

use crate::config::public_config;
use crate::parameters::{read_parameters, stored_parameters};

/// A policy check scans a stack in pages of this many resources, and releases the replica's lock
/// between pages.
const PAGE_SIZE: usize = 500;
/// Maximum number of stacks in a [`ComplianceCache`]. A full cache is cleared.
const MAX_CACHED_STACKS: usize = 100_000;
/// Placeholder for a provider source or provisioner type that is not a literal string in the
/// definition. Only the pattern `*` in an allow-list matches this placeholder.
const UNKNOWN: &str = "?";

/// The reason why a check did not pass.
#[derive(Debug, thiserror::Error)]
pub enum ComplianceError {
    #[error(transparent)]
    Forbidden(#[from] Violation),
    #[error("this member cannot read its storage: {0}")]
    Storage(#[from] io::Error),
}

/// The role of a definition in a policy check: either a resource's current declaration, or the
/// definition with which an existing object was applied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DefinitionUse {
    Declaration,
    /// The definition stored for an existing, or possibly existing, object. The provisioner
    /// allow-list does not apply, because a forbidden provisioner would block the very update that
    /// removes it.
    Object,
}

/// A resource's name, and the digest and type of each definition that the resource uses.
type ResourceDefinitions = (Text, Vec<(Digest, Text)>);

/// Checks stacks and definitions against a namespace's policy. The methods perform blocking reads
/// from storage.
#[derive(Clone, Copy)]
pub struct Compliance<'a> {
    pub policy: &'a Policy,
    pub replica: &'a Replica,
    pub registry: &'a Registry,
}

impl Compliance<'_> {
    /// Checks that the policy allows both the existing objects and the declared resources of a
    /// stack.
    pub fn check_stack(self, stack: StackId) -> Result<(), ComplianceError> {
        self.check_change(Some(stack), &Difference::default())
    }

    /// Checks only the stack's existing objects against the policy. This matters even when the
    /// stack is being deleted, because deleting an object calls its provider.
    pub fn check_objects(self, stack: StackId) -> Result<(), ComplianceError> {
        if !self.policy.has_allow_lists() {
            return Ok(());
        }
        let parameters = self.parameters(Some(stack))?;
        self.scan(stack, DefinitionUse::Object, &parameters, &HashSet::new())
    }

    /// Checks that a stack would comply with the policy after `difference` is applied. `stack` is
    /// `None` for a new stack.
    pub fn check_change(
        self,
        stack: Option<StackId>,
        difference: &Difference,
    ) -> Result<(), ComplianceError> {
        self.check_difference(stack, difference)?;
        let Some(stack) = stack.filter(|_| self.policy.has_allow_lists()) else {
            return Ok(());
        };
        self.check_objects(stack)?;
        let parameters = self.parameters_after(Some(stack), difference)?;
        let set = difference.set.iter().map(|it| &it.name);
        let replaced = set.chain(&difference.remove).collect();
        self.scan(stack, DefinitionUse::Declaration, &parameters, &replaced)
    }

    /// Checks the resources that `difference` adds or modifies against the namespace's policy. The
    /// stack's other resources are not checked.
    pub fn check_difference(
        self,
        stack: Option<StackId>,
        difference: &Difference,
    ) -> Result<(), ComplianceError> {
        if !self.policy.has_allow_lists() && self.policy.allows_host_access() {
            return Ok(());
        }
        let parameters = self.parameters_after(stack, difference)?;
        for resource in &difference.set {
            if let Some(definition) = &resource.definition {
                self.check_definition(&definition.type_name, &definition.body, &parameters)
                    .and_then(|()| self.check_provisioners(&definition.type_name, &definition.body))
                    .and_then(|()| self.check_cloud(&definition.type_name, &definition.body))
                    .map_err(|violation| violation.in_resource(&resource.name))?;
            }
        }
        Ok(())
    }

    /// Returns whether `difference` leaves unchanged all parameter values that can select a
    /// provider plugin. If so, the stack's existing resources keep their plugins.
    pub fn keeps_plugins(self, stack: StackId, difference: &Difference) -> io::Result<bool> {
        let Some(blob) = &difference.parameters else {
            return Ok(true);
        };
        let plugins = |values: ParameterValues| {
            let values = values.into_iter();
            values
                .filter(|(name, it)| name.starts_with(PREFIX) || it.value.get(PLUGIN_KEY).is_some())
        };
        Ok(plugins(read_parameters(&blob.bytes)?).eq(plugins(self.parameters(Some(stack))?)))
    }

    fn parameters_after(
        self,
        stack: Option<StackId>,
        difference: &Difference,
    ) -> io::Result<ParameterValues> {
        match &difference.parameters {
            Some(blob) => read_parameters(&blob.bytes),
            None => self.parameters(stack),
        }
    }

    fn parameters(self, stack: Option<StackId>) -> io::Result<ParameterValues> {
        let digest = |state: &StateMachine| state.stack(stack?)?.row.parameters;
        self.replica
            .read_then(digest, |digest, rows| stored_parameters(rows, digest))
    }

    fn scan(
        self,
        stack: StackId,
        usage: DefinitionUse,
        parameters: &ParameterValues,
        skipped: &HashSet<&Text>,
    ) -> Result<(), ComplianceError> {
        let mut after = None;
        loop {
            let page = self.replica.read(|state| match usage {
                DefinitionUse::Declaration => declarations(state, stack, after.as_ref()),
                DefinitionUse::Object => objects(state, stack, after.as_ref()),
            });
            for resource in page.iter().filter(|(name, _)| !skipped.contains(name)) {
                self.check_stored(resource, usage, parameters)?;
            }
            match page.last() {
                Some((name, _)) => after = Some(name.clone()),
                None => return Ok(()),
            }
        }
    }

    fn check_stored(
        self,
        (name, definitions): &ResourceDefinitions,
        usage: DefinitionUse,
        parameters: &ParameterValues,
    ) -> Result<(), ComplianceError> {
        for (digest, type_name) in definitions {
            let stored = if is_hosted(type_name) {
                self.replica.rows().newest().definition(*digest)?
            } else {
                None
            };
            let body = stored.map(|row| row.body).unwrap_or_default();
            let result = self.check_definition(type_name, &body, parameters);
            match usage {
                DefinitionUse::Object => result.map_err(|it| it.in_object(name))?,
                DefinitionUse::Declaration => result
                    .and_then(|()| self.check_provisioners(type_name, &body))
                    .map_err(|it| it.in_resource(name))?,
            }
        }
        Ok(())
    }

    /// Checks that the policy allows a definition's resource type and provider. `body` and
    /// `parameters` are read only for Terraform types, to find the provider plugin.
    fn check_definition(
        self,
        type_name: &str,
        body: &[u8],
        parameters: &ParameterValues,
    ) -> Result<(), Violation> {
        self.policy.check_type(type_name)?;
        if !is_hosted(type_name) {
            let schema = self.registry.schema(type_name);
            let source = schema.and_then(|schema| schema.source.as_deref());
            return source.map_or(Ok(()), |source| self.policy.check_provider(source));
        }
        // Check the configured plugin against the provider allow-list. An incomplete configuration
        // needs no check, because no plugin can be started from it.
        let declared = ProviderConfig::of(body).ok().flatten();
        let config = declared.and_then(|declared| {
            let secrets = declared.secrets(parameters)?;
            Some(declared.with_secrets(secrets))
        });
        match config.as_ref().and_then(|config| config.get(PLUGIN_KEY)) {
            Some(plugin) if plugin != BUILTIN_PLUGIN => {
                let source = plugin["source"].as_str();
                self.policy.check_provider(source.unwrap_or(UNKNOWN))
            }
            _ => Ok(()),
        }
    }

    /// Rejects a provider's `cloud` setting if the policy forbids host access, because the setting
    /// selects an entry in `clouds.yaml` on a member's host.
    ///
    /// Only `cloud` can be checked this early. The provider checks all other settings, because only
    /// the provider knows whether a value comes from the host.
    fn check_cloud(self, type_name: &str, body: &[u8]) -> Result<(), Violation> {
        if self.policy.allows_host_access() || is_hosted(type_name) {
            return Ok(());
        }
        let config = public_config(self.registry.schema(type_name), body);
        match config["cloud"].as_str() {
            None | Some("") => Ok(()),
            Some(cloud) => (self.policy).check_host_access(&format!("the members' cloud {cloud}")),
        }
    }

    fn check_provisioners(self, type_name: &str, body: &[u8]) -> Result<(), Violation> {
        let steps = provisioners(type_name, body);
        (steps.iter()).try_for_each(|(kind, _)| self.policy.check_provisioner(kind))
    }
}

/// Returns the kinds of the provisioners of `removed` blocks, which are stored with the provider
/// configuration of the resource `body`.
fn removed_provisioners<'a>(
    body: &[u8],
    parameters: &'a ParameterValues,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let config = ProviderConfig::of(body).ok().flatten();
    let entries =
        config.and_then(|config| config.secrets(parameters)?[DESTROY_PROVISIONERS_KEY].as_array());
    let lists = entries.into_iter().flatten();
    let steps = lists.filter_map(|entry| entry["provisioners"].as_array());
    steps.flatten().filter_map(|step| step["type"].as_str())
}

/// Returns the kind of each provisioner, and whether the provisioner may run before a delete.
fn provisioners(type_name: &str, encoded: &[u8]) -> Vec<(String, bool)> {
    let properties = is_hosted(type_name).then(|| body::properties(encoded));
    let Some(properties) = properties.flatten() else {
        return Vec::new();
    };
    // An encoded definition escapes a key that starts with `$` by doubling the `$`, so look up the
    // reserved property with an extra `$`.
    let reserved = body::unmarked(&properties[format!("${}", body::TERRAFORM_PROPERTY)]);
    let describe = |step: &Value| {
        let step = body::unmarked(step);
        let kind = body::unmarked(&step["type"]).as_str().unwrap_or(UNKNOWN);
        (kind.to_owned(), step["destroy"] != false)
    };
    match body::unmarked(&reserved["provisioners"]) {
        Value::Null if reserved.get("$call").is_none() => Vec::new(),
        Value::Array(steps) => steps.iter().map(describe).collect(),
        _ => vec![(UNKNOWN.to_owned(), true)],
    }
}

fn with_types(state: &StateMachine, digests: impl Iterator<Item = Digest>) -> Vec<(Digest, Text)> {
    let with_type = |digest| Some((digest, state.definition(digest)?.0.clone()));
    digests.filter_map(with_type).collect()
}

fn declarations(
    state: &StateMachine,
    stack: StackId,
    after: Option<&Text>,
) -> Vec<ResourceDefinitions> {
    let page = state.declared_after(stack, after).take(PAGE_SIZE);
    page.map(|(name, desired)| {
        let digest = desired.and_then(|desired| desired.definition);
        (name.clone(), with_types(state, digest.into_iter()))
    })
    .collect()
}

fn objects(state: &StateMachine, stack: StackId, after: Option<&Text>) -> Vec<ResourceDefinitions> {
    let page = state.resources_after(stack, after).take(PAGE_SIZE);
    page.filter_map(|id| {
        let resource = state.resource(id)?;
        let instances = resource.current.into_iter().chain(state.deposed(id));
        let present = instances.filter(|it| it.row.observed != ObservedState::Absent);
        let digests = present.map(|it| it.row.definition);
        Some((resource.name.clone(), with_types(state, digests)))
    })
    .collect()
}

/// The call that an engine is about to make.
#[derive(Clone, Copy)]
pub struct PendingCall<'a> {
    pub stack: StackId,
    pub type_name: &'a str,
    pub body: &'a [u8],
    /// Whether the call deletes the object. If so, only destroy-time provisioners run, so only
    /// those are checked against the policy.
    pub is_delete: bool,
}

#[derive(Clone)]
struct StackResult {
    policy_version: u64,
    revision: u64,
    violation: Option<Violation>,
}

/// Caches whether each stack complies with its namespace's policy, so that an engine need not scan
/// the stack before every provider call.
///
/// A compliant stack is scanned again only when the policy changes, because submissions that
/// violate the policy are rejected. A non-compliant (frozen) stack is also scanned after each
/// revision.
#[derive(Default)]
pub struct ComplianceCache(Mutex<HashMap<StackId, StackResult>>);

impl ComplianceCache {
    /// Checks that the namespace's policy allows a provider call. A single violation freezes the
    /// whole stack, so the check covers every resource in the stack as well as the target of the
    /// call.
    pub fn check_call(
        &self,
        replica: &Replica,
        registry: &Registry,
        call: PendingCall<'_>,
    ) -> Result<(), ComplianceError> {
        let found = replica.read(|state| {
            let row = state.stack(call.stack)?.row;
            let (policy, version) = Policy::in_force(state, PolicyScope::of_row(row))?;
            Some((policy, version, row.revision.0))
        });
        let Some((policy, version, revision)) = found.filter(|it| it.0.has_allow_lists()) else {
            return Ok(());
        };
        let compliance = Compliance {
            policy: &policy,
            replica,
            registry,
        };
        // The definition was checked when it was submitted, but the policy may have changed just
        // afterwards. Check the definition again.
        let parameters = if is_hosted(call.type_name) {
            compliance.parameters(Some(call.stack))?
        } else {
            ParameterValues::new()
        };
        compliance.check_definition(call.type_name, call.body, &parameters)?;
        for (kind, runs_on_delete) in provisioners(call.type_name, call.body) {
            if runs_on_delete || !call.is_delete {
                policy.check_provisioner(&kind)?;
            }
        }
        if call.is_delete {
            let mut kinds = removed_provisioners(call.body, &parameters);
            kinds.try_for_each(|kind| policy.check_provisioner(kind))?;
        }
        let violation = self.stack_violation(compliance, call.stack, version, revision)?;
        violation.map_or(Ok(()), |violation| Err(violation.into()))
    }

    fn stack_violation(
        &self,
        compliance: Compliance<'_>,
        stack: StackId,
        policy_version: u64,
        revision: u64,
    ) -> io::Result<Option<Violation>> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(cached) = lock().get(&stack)
            && cached.policy_version == policy_version
            && (cached.violation.is_none() || cached.revision == revision)
        {
            return Ok(cached.violation.clone());
        }
        let violation = match compliance.check_stack(stack) {
            Ok(()) => None,
            Err(ComplianceError::Forbidden(violation)) => Some(violation),
            Err(ComplianceError::Storage(error)) => return Err(error),
        };
        let mut results = lock();
        if results.len() >= MAX_CACHED_STACKS {
            results.clear();
        }
        let result = StackResult {
            policy_version,
            revision,
            violation: violation.clone(),
        };
        results.insert(stack, result);
        Ok(violation)
    }
}
