//! Builds the provider request for an assignment from its definition, referenced values and prior
//! state.
//!
//! This module reads storage. The `preflight` module checks whether the action may start, and the
//! `call` module performs the call.

mod adopted;
mod computed;
mod edited_delete;
mod edited_files;
mod evaluation;
mod ignored;
mod planned_result;
mod repair;
mod resolved;
mod response;
mod software_config;

use std::path::Path;
use std::sync::Arc;

use anneal_definition::{Evaluator, body::external_id};
use anneal_provider_core::{
    ActionKind, Aim, ApplyRequest, BootTime, CallContext, ContinueDeleteRequest, ImportRequest,
    LookUpRequest, PartialProperties, Prior, Progress, Provider, ReadRequest, ReceivedSignals,
    Registry, Seals, Signal, Values as Properties, shown_id,
};
use anneal_resource::storage::StorageGate;
use anneal_resource::{
    config::{self, ResolvedConfig},
    external_read::read_request,
    quoted,
    secrets::{Secrets, masked},
    tokens::TokenCache,
    values::{ChunkValues, ResolvedValues},
};
use anneal_statemachine::command::{ActionResult, ExistingObject, ReportedObject};
use anneal_statemachine::digest::fingerprint;
use anneal_statemachine::row::{Action, DefinitionRow};
use anneal_statemachine::view::UpdateAccess;
use anneal_store::{cluster_id::id_at_creation, replica::Rows};
use bytes::Bytes;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::call::ProviderOperation;
use super::outcome::{self, ActionInputs};
use super::preflight::{ActionSnapshot, ChunkProgress, DeclineReason, LostPredecessors};
use super::prior_state::PriorState;
use super::{import, nested, signals};
use computed::ComputedConfig;

/// The environment shared by all provider calls of an engine.
#[derive(Clone)]
pub struct ProviderEnv {
    /// Computes the properties of a definition.
    pub evaluator: Arc<dyn Evaluator>,
    pub registry: Arc<Registry>,
    /// Identifies this cluster in ownership tags.
    pub cluster_id: Arc<str>,
    /// Directory for the records and locks shared by all engines on this host.
    pub host_dir: Arc<Path>,
    /// Encrypts the records in `host_dir`.
    pub seals: Seals,
    /// The time at which the engine's lease expires.
    pub lease: watch::Receiver<BootTime>,
    /// Base URL to which external systems send signals.
    pub signal_url: Arc<str>,
    /// Callback that finds the dependents that must be replaced when an object is replaced.
    pub replaced_along: super::CascadeLookup,
    /// Recent results of the data sources that give providers their credentials.
    pub tokens: Arc<TokenCache>,
    pub storage: Arc<StorageGate>,
    pub host_files: Arc<dyn super::HostFiles>,
    pub runs: Arc<dyn anneal_resource::sandbox::Runs>,
}

/// The reason shown when an object is replaced because its provider configuration now points to a
/// different location.
const LOCATION_CHANGED: &str = "the location in its provider configuration";

/// Maximum size of the evaluated properties. Large enough for a scalar of the default maximum size,
/// and small enough that the report fits into a log entry.
const MAX_PROPERTIES_BYTES: usize = 20 << 20;

/// A fully prepared request to a provider.
pub(crate) struct ProviderRequest {
    pub(crate) snapshot: ActionSnapshot,
    pub(crate) provider: Arc<dyn Provider>,
    registry: Arc<Registry>,
    evaluator: Arc<dyn Evaluator>,
    definition: Arc<DefinitionRow>,
    properties: Properties,
    used: Option<ActionInputs>,
    /// Fallback list of secrets to redact from a probe's response. The list normally comes from
    /// `used`, which is unset if the interrupted action's inputs cannot be reconstructed.
    secrets: Secrets,
    /// The secrets that the public attributes of the object and of its inputs quote.
    quoted_secrets: Vec<String>,
    /// The properties of an interrupted action, if only some are still known. A probe compares
    /// these properties with the object.
    ///
    /// The first element holds the properties without references, whose values cannot have changed.
    /// The second names the remaining properties.
    partial_properties: Option<(Properties, Vec<String>)>,
    config: ResolvedConfig,
    /// Set if the provider configuration reads other resources or data sources. In that case,
    /// `config` stays empty until [`Self::configure`] has evaluated the configuration.
    computed: Option<ComputedConfig>,
    /// The id of the existing object that this resource references but does not manage.
    external_id: Option<String>,
    prior_state: PriorState,
    /// The provider's private data after [`Self::accept_changes`] has read the object.
    accepted_private: Option<Bytes>,
    /// Signals received so far, if the instance is waiting for signals.
    signals: Vec<Signal>,
    /// The id that Heat clients see, if the resource is a nested stack.
    nested_id: Option<String>,
}

/// The result of preparing a provider request.
pub(crate) enum PreparedAction {
    /// The provider has to be called.
    Call(Box<ProviderRequest>),
    /// The action ended without a provider call.
    Finished(ActionResult),
}

impl ProviderRequest {
    /// Prepares the provider request for an action.
    ///
    /// # Errors
    ///
    /// Returns an error if storage cannot be read, in which case the member is about to shut down.
    pub(crate) fn prepare(
        env: &ProviderEnv,
        rows: &Rows<'_>,
        definition: Arc<DefinitionRow>,
        snapshot: ActionSnapshot,
        progress: &ChunkProgress,
    ) -> std::io::Result<PreparedAction> {
        let type_name = &definition.type_name;
        let Some(provider) = env.registry.provider(type_name) else {
            let reason = DeclineReason::NoProvider(type_name.clone());
            return Ok(PreparedAction::Finished(outcome::declined(
                reason.to_string(),
            )));
        };
        let mut before = PriorState::for_action(rows, &snapshot)?;
        if snapshot.is_untainted {
            before.private = provider.untaint(before.private);
        }
        let signals = signals::read(rows, &snapshot)?;
        let nested_id = nested::id(&env.cluster_id, rows, &definition, &snapshot)?;
        let references = definition.references.iter();
        let mut quoted_secrets = Vec::from_iter(
            references.flat_map(|input| quoted::among(progress.produced.of(&input.resource))),
        );
        for instance in &snapshot.quoting {
            quoted_secrets.extend(quoted::load(rows, *instance)?);
        }
        let mut request = Self {
            quoted_secrets,
            provider: snapshot.sandbox.wrap(provider),
            registry: Arc::clone(&env.registry),
            evaluator: Arc::clone(&env.evaluator),
            properties: Properties::new(),
            used: None,
            secrets: Secrets::default(),
            partial_properties: None,
            config: ResolvedConfig::default(),
            computed: None,
            external_id: external_id(&definition.body),
            prior_state: before,
            accepted_private: None,
            signals,
            nested_id,
            snapshot,
            definition,
        };
        if let Some(result) = request.protect_external_object(rows)? {
            return Ok(PreparedAction::Finished(result));
        }
        let moved_from = request.moved_from(rows)?;
        if moved_from.is_some() && request.snapshot.assignment.action == Action::Update {
            return Ok(PreparedAction::Finished(outcome::needs_replacement(
                LOCATION_CHANGED,
            )));
        }
        let applied = moved_from.as_ref().unwrap_or(&*request.definition);
        let schema = env.registry.schema(&applied.type_name);
        let declared = config::declared_config(schema, &applied.body);
        if let Some(result) = request.load_config(rows, declared, moved_from.is_some())? {
            return Ok(PreparedAction::Finished(result));
        }
        if let Some(result) = request.assume_declared_properties(rows, progress)? {
            return Ok(PreparedAction::Finished(result));
        }
        let ended = match request.snapshot.assignment.action {
            Action::Delete => {
                request.collect_prior_secrets(rows, progress)?;
                request.edit_delete(rows, progress)?;
                None
            }
            Action::Create | Action::Update => request.evaluate(rows, progress)?,
            Action::Probe => request.prepare_probe(rows, progress)?,
        };
        if moved_from.is_some() {
            // The interrupted update pointed the provider at a new endpoint, but this probe reads
            // from the old endpoint. Do not mistake the object found there for the update's result.
            request.discard_target();
        }
        let ended = match ended {
            None => request.finish_ignored_update(rows)?,
            ended => ended,
        };
        let ended = match ended {
            None => request.check_storage(&env.storage, rows)?,
            ended => ended,
        };
        Ok(match ended {
            Some(result) => PreparedAction::Finished(result),
            None => request.finish_if_planned(),
        })
    }

    /// Prevents an action from modifying an object that is referenced through `external_id`.
    /// Returns the result to report instead, or `None` if the action may proceed.
    fn protect_external_object(&self, rows: &Rows<'_>) -> std::io::Result<Option<ActionResult>> {
        let snapshot = &self.snapshot;
        let external_id_of = |digest| {
            let definition = rows.definition(digest)?;
            Ok::<_, std::io::Error>(definition.and_then(|it| external_id(&it.body)))
        };
        let no_op = || Some(ActionResult::Done(ReportedObject::default()));
        Ok(match snapshot.assignment.action {
            Action::Delete if self.external_id.is_some() => no_op(),
            // Skip the delete if the resource's new definition references this same object through
            // `external_id`.
            Action::Delete => match (snapshot.desired, &snapshot.assignment.physical_id) {
                (Some(desired), Some(id)) if desired != snapshot.assignment.definition => {
                    let referred = external_id_of(desired)?;
                    referred
                        .filter(|it| **it == *shown_id(id))
                        .and_then(|_| no_op())
                }
                _ => None,
            },
            Action::Update if snapshot.traits.is_reference() || self.external_id.is_some() => {
                let before = external_id_of(snapshot.applied_definition)?;
                (before != self.external_id).then(|| outcome::needs_replacement("external_id"))
            }
            _ => None,
        })
    }

    /// Returns the previously applied definition if this update would move the object, because its
    /// provider configuration now points to another location. Returns `None` otherwise.
    fn moved_from(&self, rows: &Rows<'_>) -> std::io::Result<Option<DefinitionRow>> {
        let assignment = &self.snapshot.assignment;
        let updates = assignment.lost_action.unwrap_or(assignment.action) == Action::Update;
        let schema = self.registry.schema(&self.definition.type_name);
        let configured = schema.is_some_and(|schema| schema.source.is_some());
        if !updates || !configured || self.snapshot.applied_definition == assignment.definition {
            return Ok(None);
        }
        let applied = rows.definition(self.snapshot.applied_definition)?;
        Ok(applied.filter(|applied| {
            let before = config::public_config(schema, &applied.body);
            let now = config::public_config(schema, &self.definition.body);
            before != now && !self.provider.is_same_place(&before, &now)
        }))
    }

    /// Discards the interrupted action's inputs, so that a probe cannot match the object against
    /// them and report success. The secrets are kept for redaction.
    fn discard_target(&mut self) {
        if let Some(used) = self.used.take() {
            self.secrets = used.secrets;
        }
        self.partial_properties = None;
    }

    /// Prepares a probe, which reads the object to learn whether an interrupted action took effect.
    ///
    /// The probe needs that action's inputs, so they are evaluated again. If their digest matches
    /// the recorded fingerprint, the probe can compare the object with the intended result.
    fn prepare_probe(
        &mut self,
        rows: &Rows<'_>,
        progress: &ChunkProgress,
    ) -> std::io::Result<Option<ActionResult>> {
        let lost = self.snapshot.assignment.lost_action;
        if !matches!(lost, Some(Action::Create | Action::Update)) {
            self.collect_prior_secrets(rows, progress)?;
            self.secrets = self
                .used
                .take()
                .map(|used| used.secrets)
                .unwrap_or_default();
            return Ok(None);
        }
        let unknown = self.evaluate(rows, progress)?.is_some();
        if !unknown && self.import().is_some() {
            return Ok(None);
        }
        let inputs = self.used.as_ref().map_or(&[][..], |used| &used.inputs);
        let definition = self.snapshot.assignment.definition;
        let found = fingerprint(definition, &self.definition.references, inputs);
        let known = match (
            self.snapshot.assignment.target_fingerprint,
            &self.snapshot.lost_predecessors,
        ) {
            // The interrupted create recorded no digest of its inputs. Treat the inputs as
            // unchanged if every reference resolves to the same instance as before.
            (None, Some(LostPredecessors::Present(required))) => {
                let mut sources = self.snapshot.sources.iter();
                sources.all(|(_, source)| {
                    source.is_some_and(|source| required.binary_search(&source).is_ok())
                })
            }
            (aim, _) => aim == Some(found),
        };
        if unknown || !known {
            self.secrets = self
                .used
                .take()
                .map(|used| used.secrets)
                .unwrap_or_default();
            self.partial_properties = self.partial_properties();
        }
        Ok(None)
    }

    /// Evaluates the properties that reference no other resource, and returns them with the names
    /// of the skipped properties. A probe can rely on these values, because they cannot have
    /// changed since the interrupted action.
    fn partial_properties(&self) -> Option<(Properties, Vec<String>)> {
        let stack = self.snapshot.assignment.stack.to_string();
        let no_values =
            ResolvedValues::collect(stack, &[], &ChunkValues::default(), |_| None).ok()?;
        let evaluated = self
            .evaluator
            .evaluate_partial(&self.definition.body, &no_values)
            .ok()?;
        let top = |pointer: &String| {
            let name = pointer.split('/').nth(1).unwrap_or_default();
            name.replace("~1", "/").replace("~0", "~")
        };
        let mut left_out: Vec<String> = evaluated.unknown.iter().map(top).collect();
        left_out.sort();
        left_out.dedup();
        let mut properties = evaluated.properties;
        if !self.provider.probes_with_partial_values() {
            properties.retain(|name, _| left_out.binary_search(name).is_err());
        }
        Some((properties, left_out))
    }

    /// Returns the provider operation for this request.
    pub(crate) fn operation(&self) -> ProviderOperation<'_> {
        let type_name = &*self.definition.type_name;
        let prior = self.prior();
        if let Some(object) = self.import() {
            if object.is_leftover() {
                let lookup = LookUpRequest {
                    type_name,
                    properties: Some(&self.properties),
                };
                return ProviderOperation::Adopt(lookup, &self.snapshot.ignored);
            }
            let request = ImportRequest {
                type_name,
                physical_id: &object.physical_id,
                properties: &self.properties,
                private: &object.private,
            };
            let mismatch = import::Mismatch::permitted(&self.snapshot, &request);
            return ProviderOperation::Import(request, mismatch);
        }
        if let Some(id) = &self.external_id {
            return ProviderOperation::ReadExternal(read_request(
                type_name,
                id,
                &self.properties,
                prior,
            ));
        }
        match self.snapshot.assignment.action {
            Action::Create => ProviderOperation::Apply(ApplyRequest::Create {
                type_name,
                properties: &self.properties,
            }),
            Action::Update => {
                let update = ApplyRequest::Update {
                    type_name,
                    prior,
                    properties: &self.properties,
                    heard: self
                        .snapshot
                        .signal_wait
                        .as_ref()
                        .map(|awaits| ReceivedSignals {
                            signals: &self.signals,
                            time_is_over: awaits.timed_out,
                        }),
                };
                match self.snapshot.assignment.update {
                    Some(UpdateAccess::Modify) if !self.snapshot.no_update => {
                        ProviderOperation::Apply(update)
                    }
                    _ => ProviderOperation::ReplaceOnly(update),
                }
            }
            Action::Delete => ProviderOperation::Apply(ApplyRequest::Delete {
                type_name,
                prior,
                half_made: self.snapshot.tainted,
            }),
            Action::Probe => ProviderOperation::Probe(ReadRequest {
                type_name,
                prior,
                aim: self.snapshot.assignment.lost_action.map(|lost| Aim {
                    action: action_kind(lost),
                    properties: self.used.as_ref().map(|_| &self.properties),
                    certain: self
                        .partial_properties
                        .as_ref()
                        .map(|(properties, left_out)| PartialProperties {
                            properties,
                            left_out,
                        }),
                }),
            }),
        }
    }

    /// Returns the request that resumes a delete which started earlier and is waiting for signals.
    /// If present, this request is sent instead of [`Self::operation`].
    pub(super) fn continued_delete(&self) -> Option<ContinueDeleteRequest<'_>> {
        let request =
            ContinueDeleteRequest::new(&self.definition.type_name, self.prior(), &self.signals);
        self.snapshot.continues_delete().then_some(request)
    }

    /// Returns the existing object to import, if this action is an import. A probe after an
    /// interrupted import also qualifies, because that probe repeats the import.
    fn import(&self) -> Option<&ExistingObject> {
        let assignment = &self.snapshot.assignment;
        let creates = assignment.lost_action.unwrap_or(assignment.action) == Action::Create;
        let object = self.snapshot.import.as_ref();
        object.filter(|object| {
            // An interrupted `Adopt` need not be repeated. `Adopt` takes a previous cluster's
            // object, or creates an object if none exists. Either way, the object gets this
            // instance's ownership tag, so an ordinary probe finds it.
            let is_probe = assignment.action == Action::Probe && object.is_leftover();
            creates && self.used.is_some() && !is_probe
        })
    }

    pub(super) fn prior(&self) -> Prior<'_> {
        Prior {
            properties: self.prior_state.properties.as_ref(),
            attributes: Some(&self.prior_state.attributes),
            physical_id: self.snapshot.assignment.physical_id.as_deref(),
            private: (self.accepted_private.as_ref()).unwrap_or(&self.prior_state.private),
        }
    }

    /// See [`Provider::with_edited_read`].
    pub(super) fn with_edited_read(&self, private: &[u8]) -> Option<Bytes> {
        self.provider.with_edited_read(private, &self.properties)
    }

    /// Returns whether the call can safely be interrupted.
    pub(crate) fn cancels_safely(&self) -> bool {
        let schema = self.registry.schema(&self.definition.type_name);
        schema.is_some_and(|schema| schema.is_safe_to_cancel(&self.properties))
    }

    /// Returns whether the action is a create, or a probe of a create, that may adopt an object.
    pub(super) fn may_adopt(&self) -> bool {
        let assignment = &self.snapshot.assignment;
        let schema = self.registry.schema(&self.definition.type_name);
        assignment.lost_action.unwrap_or(assignment.action) == Action::Create
            && schema.is_some_and(|schema| schema.may_adopt(&self.properties))
    }

    /// Builds the context that is passed to the provider.
    pub(crate) fn context(
        &self,
        env: &ProviderEnv,
        not_after: BootTime,
        cancel: CancellationToken,
        progress: Option<Arc<dyn Progress>>,
    ) -> CallContext {
        let cluster = |instance| id_at_creation(&env.cluster_id, instance);
        let assignment = &self.snapshot.assignment;
        let (origin, instance, key) = (assignment.origin, assignment.instance, assignment.key);
        let action = assignment.lost_action.unwrap_or(assignment.action);
        CallContext {
            instance_id: format!("{}-{origin}", cluster(origin)),
            idempotency_key: format!("{}-{instance}-{action}-{key}", cluster(instance)),
            fencing_token: assignment.token.0,
            host_bound: self.snapshot.traits.host_bound || self.snapshot.probes_local_call,
            stack: self.snapshot.stack_name.clone(),
            resource: assignment.name.clone(),
            not_after,
            lease: env.lease.clone(),
            cancel,
            host_dir: Arc::clone(&env.host_dir),
            seals: env.seals.clone(),
            signal_url: Arc::clone(&env.signal_url),
            config: Arc::clone(&self.config.config),
            nested_id: self.nested_id.clone(),
            progress,
        }
    }

    /// Redacts this request's secrets from a provider message.
    pub(crate) fn redact(&self, text: String) -> String {
        let used = self.used.iter().flat_map(|used| &used.secrets.texts);
        let all = used
            .chain(&self.secrets.texts)
            .chain(self.inherited_secrets());
        masked(text, &all.cloned().collect::<Vec<_>>())
    }
}

fn action_kind(action: Action) -> ActionKind {
    match action {
        Action::Create => ActionKind::Create,
        Action::Update | Action::Probe => ActionKind::Update,
        Action::Delete => ActionKind::Delete,
    }
}
