//! The engine's side of drift detection. Reads the instances that the leader requests and reports
//! their differences.
//!
//! Only instances that are settled, or whose repair has failed or is held, are read. The state
//! machine discards a reported difference if the instance has changed since the read started.

mod token;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anneal_definition::{Evaluated, provider::DATA_SOURCE_PREFIX};
use anneal_proto::engine::v1 as proto;
use anneal_provider_core::{
    BACKGROUND_READ_KEY, BootTime, CallContext, FailureClass, IgnoredPaths, Observed, Prior,
    PropertyDifference, Provider, ReadRequest, TIMED_OUT, Values as Properties, is_hosted,
};
use anneal_resource::{
    compliance::{ComplianceCache, PendingCall},
    computed::{ConfigError, ConfigSources},
    config::{ResolvedConfig, declared_config, is_hcl},
    ignore::{DriftReadError, ignored_paths, is_computed, read_drift, remove_ignored},
    mask::{MaskedDifference, masked},
    parameters::stored_parameters,
    sandbox::RunPurpose,
    secrets::{self, Secrets},
    values::{ChunkValues, ResolvedValues, StoredValue},
};
use anneal_statemachine::command::{DriftObservation, DriftPolicy, ObserveItem, Reference};
use anneal_statemachine::digest::Digest;
use anneal_statemachine::id::{InstanceId, StackId, Text};
use anneal_statemachine::message;
use anneal_statemachine::row::{AttributeRow, DefinitionRow};
use anneal_statemachine::view::Phase;
use anneal_store::{
    cluster_id::id_at_creation,
    codec,
    replica::{Replica, Rows},
};
use prost::Message;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::limits::{READ_TIMEOUT, ReadLimit, ReadLimits};
use super::read_only::changed_results;
use crate::execute::duplicates::DuplicateSearch;
use crate::execute::request::ProviderEnv;
use crate::execute::{host_files, runs};
use crate::lease::Engine;

/// How long a read waits for the lease. The leader's request may arrive before the engine's first
/// renewal.
const LEASE_WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads instances through their providers and reports the results.
pub(super) struct DriftReader {
    pub(super) replica: Replica,
    pub(super) engine: Arc<Engine>,
    pub(super) env: ProviderEnv,
    pub(super) responses: mpsc::Sender<proto::ObservationAnswer>,
    pub(super) limits: ReadLimits,
    pub(super) compliance: ComplianceCache,
}

/// The stored state of an instance with no change in progress, captured before its object is read
/// for drift.
pub(super) struct SettledInstance {
    instance: InstanceId,
    origin: InstanceId,
    pub(super) last_change: u64,
    stack_id: StackId,
    /// The credentials of the user who requested the running check.
    caller_credentials: Option<Text>,
    sandbox: anneal_provider_core::Sandbox,
    stack: Text,
    resource: Text,
    physical_id: Option<Text>,
    /// Whether drift has already been recorded for this instance.
    pub(super) drifted: bool,
    /// Whether a periodic scan requested the read.
    is_background: bool,
    /// Whether to report changed attributes. A `.tf` plan skips objects without a report.
    watches_attributes: bool,
    drift_policy: DriftPolicy,
    may_repair_by_replacing: bool,
    host_bound: bool,
    /// Whether the resource only reads external data, as a data source does. For such a resource,
    /// any changed attribute counts as drift.
    read_only: bool,
    ignored: IgnoredPaths,
    /// Digest of the stack's parameter values.
    parameters: Option<Digest>,
    definition: Arc<DefinitionRow>,
    sources: BTreeMap<Reference, Option<InstanceId>>,
}

/// The result of reading an instance.
pub(super) enum RefreshOutcome {
    Same,
    Different(DriftObservation, Vec<MaskedDifference>),
    /// Like `Different`, but a repair would deploy the named file, which has been edited.
    DifferentAndEdited(DriftObservation, Vec<MaskedDifference>, Text),
    Failed(String),
    /// The engine failed before it called a provider, so no server has seen a login.
    FailedLocally(String),
    /// The object has an error status.
    Unhealthy(String),
    Skipped(String),
}

/// Serves the leader's read requests until the member shuts down.
pub(super) async fn run(
    reader: Arc<DriftReader>,
    mut requests: mpsc::Receiver<proto::ObservationRequest>,
) {
    while let Some(request) = requests.recv().await {
        for requested in request.instances {
            let instance = InstanceId(requested.instance);
            let (reader, sequence) = (Arc::clone(&reader), request.sequence);
            let is_background = request.is_background;
            match reader.limits.limit_for(&reader.replica, instance) {
                // A plugin's read can take minutes, so it waits for its turn in its own task.
                ReadLimit::Plugin(stack) => tokio::spawn(async move {
                    let read = reader.serve_read(instance, is_background);
                    let read = reader.limits.run_plugin_read(stack, instance, read).await;
                    if let Some((seen, outcome)) = read {
                        reader
                            .send_response(sequence, instance, seen, outcome)
                            .await;
                    }
                }),
                ReadLimit::Other(semaphore) => {
                    let permit = semaphore.acquire_owned().await;
                    tokio::spawn(async move {
                        let (seen, outcome) = reader.serve_read(instance, is_background).await;
                        reader
                            .send_response(sequence, instance, seen, outcome)
                            .await;
                        drop(permit);
                    })
                }
            };
        }
    }
}

impl DriftReader {
    /// Returns the index of the instance's last change before the read, and the result.
    async fn serve_read(&self, instance: InstanceId, is_background: bool) -> (u64, RefreshOutcome) {
        // If the lease does not arrive in time, the read below fails and reports the reason.
        let _ = tokio::time::timeout(LEASE_WAIT_TIMEOUT, self.wait_for_lease()).await;
        if let Err(reason) = self.prepare_directory(instance).await {
            let settled = self.settled(instance);
            let last_change = settled.map_or(0, |settled| settled.last_change);
            return (last_change, RefreshOutcome::FailedLocally(reason));
        }
        match self.settled(instance) {
            Ok(mut settled) => {
                settled.is_background = is_background;
                let seen = settled.last_change;
                (
                    seen,
                    self.read(&settled).await.unwrap_or_else(|error| {
                        RefreshOutcome::FailedLocally(format!(
                            "this member cannot read its storage: {error}"
                        ))
                    }),
                )
            }
            Err(outcome) => (0, outcome),
        }
    }

    /// Updates the stack's working directory, if the read may open its files.
    async fn prepare_directory(&self, instance: InstanceId) -> Result<(), String> {
        let placed = self.replica.read(|state| {
            let resource = state.instance(instance)?.row.resource;
            state.placement_host(resource).map(|_| resource)
        });
        let Some(resource) = placed else {
            return Ok(());
        };
        // The built-in `terraform_data` exists only in the state.
        let settled = self.settled(instance);
        if settled.is_ok_and(|settled| &*settled.definition.type_name == "terraform_data") {
            return Ok(());
        }
        host_files::prepare(&self.replica, &self.env, resource).await
    }

    /// Sends the result of a read to the leader. `last_change` is the index of the last entry that
    /// changed the instance before the read started.
    pub(super) async fn send_response(
        &self,
        sequence: u64,
        instance: InstanceId,
        last_change: u64,
        outcome: RefreshOutcome,
    ) {
        let response = proto::ObservationAnswer {
            sequence,
            instance: instance.0,
            seen: last_change,
            found: Some(encode_outcome(instance, last_change, outcome)),
        };
        // Sending only fails if the leader connection has stopped.
        let _ = self.responses.send(response).await;
    }

    /// Waits until the engine holds a lease.
    async fn wait_for_lease(&self) {
        let mut lease_end = self.engine.lease_end();
        while !self.engine.holds_lease() {
            if lease_end.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns a snapshot of the instance. If the instance cannot be read now, the error holds the
    /// outcome to report to the leader.
    pub(super) fn settled(&self, instance: InstanceId) -> Result<SettledInstance, RefreshOutcome> {
        let skipped = |reason: &str| RefreshOutcome::Skipped(reason.to_owned());
        if !self.engine.holds_lease() {
            return Err(RefreshOutcome::FailedLocally(
                "the engine has no lease".to_owned(),
            ));
        }
        let digest = self
            .replica
            .read(|machine| machine.instance(instance).map(|found| found.row.definition));
        let digest = digest.ok_or_else(|| skipped("the instance no longer exists"))?;
        let reader = self.replica.rows();
        let definition = reader.newest().definition(digest);
        let definition = match definition {
            Ok(Some(definition)) => Arc::new(definition),
            Ok(None) => return Err(skipped("the instance's definition no longer exists")),
            Err(error) => return Err(RefreshOutcome::FailedLocally(error.to_string())),
        };
        self.replica.read(|machine| {
            let gone = || skipped("the instance no longer exists");
            let row = machine.instance(instance).ok_or_else(gone)?.row;
            let resource = machine.resource(row.resource).ok_or_else(gone)?;
            let stack = machine.stack(resource.stack).ok_or_else(gone)?;
            let is_stalled = machine.is_repair_stalled(instance);
            let readable = row.assignment.is_none()
                && resource
                    .current
                    .is_some_and(|current| current.id == instance)
                && (resource.phase == Some(Phase::Settled) || is_stalled);
            if !readable {
                return Err(skipped(
                    "the resource has a pending, running or failed change",
                ));
            }
            let source = |reference: &Reference| {
                (
                    reference.clone(),
                    machine.dependency_instance(instance, &reference.resource),
                )
            };
            Ok(SettledInstance {
                instance,
                origin: row.origin,
                last_change: row.last_change,
                stack_id: resource.stack,
                caller_credentials: stack.row.caller_credentials.clone(),
                sandbox: anneal_resource::sandbox::of_row(machine, stack.row),
                stack: stack.row.name.clone(),
                resource: resource.name.clone(),
                physical_id: row.physical_id.clone(),
                drifted: row.drift.is_some() || is_stalled,
                is_background: false,
                watches_attributes: is_hcl(&definition.body)
                    && !definition.type_name.starts_with(DATA_SOURCE_PREFIX)
                    && !row.consent.has_new_attributes,
                drift_policy: (resource.policy.and_then(|policy| policy.drift))
                    .unwrap_or(stack.row.options.drift),
                may_repair_by_replacing: machine.may_repair_by_replacing(instance),
                host_bound: row.traits.host_bound,
                read_only: resource.policy.is_some_and(|policy| policy.read_only),
                ignored: ignored_paths(resource.policy),
                parameters: stack.row.parameters,
                sources: definition.references.iter().map(source).collect(),
                definition: Arc::clone(&definition),
            })
        })
    }

    pub(super) async fn read(&self, settled: &SettledInstance) -> std::io::Result<RefreshOutcome> {
        let type_name = &settled.definition.type_name;
        let call = PendingCall {
            stack: settled.stack_id,
            type_name,
            body: &settled.definition.body,
            is_delete: false,
        };
        if let Err(error) = (self.compliance).check_call(&self.replica, &self.env.registry, call) {
            return Ok(RefreshOutcome::FailedLocally(error.to_string()));
        }
        let Some(provider) = self.env.registry.provider(type_name) else {
            return Ok(RefreshOutcome::FailedLocally(format!(
                "no provider supports type {type_name}"
            )));
        };
        let run = runs::current(
            &self.replica,
            &self.env,
            settled.stack_id,
            RunPurpose::Check,
        );
        let run = run.await;
        // No server has seen a login, so checks need not back off until the cluster can sign again.
        if let Some(Err(failure)) = &run.credentials
            && failure.class == FailureClass::Transient
        {
            return Ok(RefreshOutcome::FailedLocally(failure.message.clone()));
        }
        let provider = &settled.sandbox.with_run(run).wrap(provider);
        let configured = match self.provider_config(settled).await? {
            Ok(configured) => configured,
            Err(outcome) => return Ok(outcome),
        };
        let before = StoredState::read(&self.replica.rows().newest(), settled.instance)?;
        let external_id = anneal_definition::body::external_id(&settled.definition.body);
        let request = ReadRequest {
            type_name,
            prior: Prior {
                properties: before.properties.as_ref(),
                attributes: Some(&before.attributes),
                physical_id: external_id.as_deref().or(settled.physical_id.as_deref()),
                private: &before.private,
            },
            aim: None,
        };
        let mut ctx = self.context(settled, configured.config);
        // Another engine may have found the recorded drift, which only a complete read may clear.
        if settled.is_background
            && !settled.drifted
            && is_hosted(type_name)
            && let Value::Object(config) = Arc::make_mut(&mut ctx.config)
        {
            config.insert(BACKGROUND_READ_KEY.to_owned(), true.into());
        }
        let read = async {
            if external_id.is_none() {
                let observed = read_drift(&**provider, &ctx, request, &settled.ignored).await?;
                let search = DuplicateSearch {
                    replica: &self.replica,
                    provider: &**provider,
                    ctx: &ctx,
                    instance: settled.instance,
                };
                return Ok::<_, DriftReadError>(search.add_to_drift(request, observed).await?);
            }
            let mut observed = provider.read_external(&ctx, request).await?;
            remove_ignored(&settled.ignored, None, &mut observed);
            Ok(observed)
        };
        let timeout = self.limits.timeout(type_name);
        let outcome = match tokio::time::timeout(timeout, read).await {
            Err(_) => timed_out("reading the resource", timeout),
            Ok(Err(error)) => {
                self.env.tokens.discard(settled.stack_id);
                let hidden = self.secrets_of(settled, configured.secrets)?;
                let message = secrets::masked(error.failure.message, &hidden);
                if error.is_unhealthy {
                    RefreshOutcome::Unhealthy(message)
                } else {
                    RefreshOutcome::Failed(message)
                }
            }
            Ok(Ok(Observed::Absent { because })) => {
                let hidden = self.secrets_of(settled, configured.secrets)?;
                let because = because.map(|because| secrets::masked(because, &hidden));
                anneal_telemetry::info!(instance = %settled.instance, ?because, "object no longer exists");
                RefreshOutcome::Different(DriftObservation::Vanished, Vec::new())
            }
            Ok(Ok(Observed::Present(mut found))) => {
                if external_id.is_some() {
                    // The object is managed externally, so ignore properties that the template does
                    // not set.
                    let declared = before.properties.as_ref();
                    let is_declared = |name: &str| declared.is_some_and(|it| it.contains_key(name));
                    found
                        .differences
                        .retain(|it| it.path.top().is_some_and(is_declared));
                }
                if settled.read_only {
                    found.differences =
                        changed_results(&before.rows, &found.made, &settled.ignored);
                }
                let mut differences = Vec::new();
                if !found.differences.is_empty() {
                    differences = self.masked(settled, &found.differences, configured.secrets)?;
                }
                // Without a repair that stores the new attribute, the report would never clear.
                if settled.drift_policy != DriftPolicy::Heal {
                    differences.retain(|it| !is_computed(type_name, &it.path));
                }
                // An object without drift is reported to the Raft log only if the next plan has to
                // read the object, or if an earlier drift record must be cleared.
                if !differences.is_empty() {
                    RefreshOutcome::Different(describe_changes(&differences), differences)
                } else if settled.watches_attributes
                    && !changed_results(&before.rows, &found.made, &IgnoredPaths::default())
                        .is_empty()
                {
                    RefreshOutcome::Different(DriftObservation::NewAttributes, Vec::new())
                } else if settled.drifted {
                    RefreshOutcome::Different(DriftObservation::InSync, Vec::new())
                } else {
                    RefreshOutcome::Same
                }
            }
        };
        self.with_edited_file(settled, &**provider, &ctx, request.prior, outcome)
            .await
    }

    /// Adds the edited file, if any, that a repair of the drift in `outcome` would deploy.
    async fn with_edited_file(
        &self,
        settled: &SettledInstance,
        provider: &dyn Provider,
        ctx: &CallContext,
        prior: Prior<'_>,
        outcome: RefreshOutcome,
    ) -> std::io::Result<RefreshOutcome> {
        let is_repaired = settled.drift_policy == DriftPolicy::Heal && !settled.read_only;
        let (seen, differences) = match outcome {
            RefreshOutcome::Different(
                seen @ (DriftObservation::Vanished | DriftObservation::Changed { .. }),
                differences,
            ) if is_repaired => (seen, differences),
            other => return Ok(other),
        };
        let may_recreate = seen == DriftObservation::Vanished || settled.may_repair_by_replacing;
        Ok(match provider.edited_file(ctx, prior, may_recreate).await {
            Ok(None) => RefreshOutcome::Different(seen, differences),
            Ok(Some(path)) => {
                let path = secrets::masked(path, &self.secrets_of(settled, Vec::new())?);
                RefreshOutcome::DifferentAndEdited(seen, differences, path.into())
            }
            Err(failure) => RefreshOutcome::Failed(failure.message),
        })
    }

    /// Resolves the provider configuration for reading the instance. If that is not possible, the
    /// inner `Err` holds the outcome to report instead.
    async fn provider_config(
        &self,
        settled: &SettledInstance,
    ) -> std::io::Result<Result<ResolvedConfig, RefreshOutcome>> {
        let (env, definition) = (&self.env, &settled.definition);
        let schema = env.registry.schema(&definition.type_name);
        let Some(declared) = declared_config(schema, &definition.body) else {
            return Ok(Ok(ResolvedConfig::default()));
        };
        let parameters = stored_parameters(&self.replica.rows().newest(), settled.parameters)?;
        let changed = || {
            RefreshOutcome::Skipped(
                "the stack changed before the resource could be \
            read"
                    .to_owned(),
            )
        };
        if declared.computed().is_none() {
            let config = ResolvedConfig::resolve(declared, &parameters).ok_or_else(changed);
            return Ok(
                config.map(|config| config.for_caller(settled.caller_credentials.as_deref()))
            );
        }
        let prepared = ConfigSources {
            replica: &self.replica,
            evaluator: &*env.evaluator,
            stack: settled.stack_id,
            parameters: &parameters,
            applied_to: Some(settled.instance),
            new_values: None,
        }
        .prepare(&declared);
        let prepared = match prepared {
            Ok(prepared) => prepared,
            Err(ConfigError::MissingSecrets) => return Ok(Err(changed())),
            Err(error) => return Ok(Err(RefreshOutcome::FailedLocally(error.to_string()))),
        };
        let ctx = self.context(settled, Arc::default());
        let resolving = prepared.resolve((&*env.evaluator, &env.registry), &env.tokens, &ctx);
        let resolving = settled.sandbox.scope(resolving);
        Ok(match tokio::time::timeout(READ_TIMEOUT, resolving).await {
            Ok(resolved) => resolved.map_err(|failure| RefreshOutcome::Failed(failure.message)),
            Err(_) => Err(timed_out(
                "reading the provider's credentials",
                READ_TIMEOUT,
            )),
        })
    }

    /// Extends `secrets` with the values of the instance's sensitive properties.
    fn secrets_of(
        &self,
        settled: &SettledInstance,
        mut secrets: Vec<String>,
    ) -> std::io::Result<Vec<String>> {
        if let Some(evaluated) = self.evaluated(settled)? {
            let properties = evaluated.properties.into();
            secrets.extend(secrets::texts_at(&properties, &evaluated.sensitive));
        }
        Ok(secrets)
    }

    /// Evaluates the instance's definition. Returns `None` if a referenced value is unavailable or
    /// evaluation fails.
    fn evaluated(&self, settled: &SettledInstance) -> std::io::Result<Option<Evaluated>> {
        let reader = self.replica.rows();
        let rows = reader.newest();
        let values = ResolvedValues::collect(
            settled.stack_id.to_string(),
            &settled.definition.references,
            &ChunkValues::default(),
            |reference| {
                let source = settled.sources.get(reference)?;
                let row = rows
                    .attribute((*source)?, reference.attribute.as_ref())
                    .ok()?;
                Some(row.map(StoredValue::from))
            },
        );
        let values = values.ok();
        let evaluator = &self.env.evaluator;
        Ok(values.and_then(|values| evaluator.evaluate(&settled.definition.body, &values).ok()))
    }

    /// Masks the secrets in `differences`, including secrets from the provider configuration.
    fn masked(
        &self,
        settled: &SettledInstance,
        differences: &[PropertyDifference],
        provider_secrets: Vec<String>,
    ) -> std::io::Result<Vec<MaskedDifference>> {
        let evaluated = self.evaluated(settled)?;
        let schema = self.env.registry.schema(&settled.definition.type_name);
        let mut secrets = evaluated.map(|it| Secrets::at(&it.properties, &it.sensitive));
        if let Some(secrets) = &mut secrets {
            secrets.texts.extend(provider_secrets);
        }
        Ok(masked(differences, secrets.as_ref(), schema))
    }

    fn context(&self, settled: &SettledInstance, config: Arc<Value>) -> CallContext {
        let cluster = |instance| id_at_creation(&self.env.cluster_id, instance);
        CallContext {
            instance_id: format!("{}-{}", cluster(settled.origin), settled.origin),
            idempotency_key: format!("{}-{}-read", cluster(settled.instance), settled.instance),
            // A background read has no assignment, and therefore no fencing token.
            fencing_token: 0,
            host_bound: settled.host_bound,
            stack: settled.stack.clone(),
            resource: settled.resource.clone(),
            not_after: BootTime::now().after(self.limits.timeout(&settled.definition.type_name)),
            lease: self.env.lease.clone(),
            cancel: CancellationToken::new(),
            host_dir: Arc::clone(&self.env.host_dir),
            seals: self.env.seals.clone(),
            signal_url: Arc::clone(&self.env.signal_url),
            config,
            nested_id: None,
            progress: None,
        }
    }
}

fn describe_changes(differences: &[MaskedDifference]) -> DriftObservation {
    let differences = differences.iter().map(|it| message::PropertyDifference {
        path: &it.path,
        values: (!it.is_hidden()).then_some((it.desired.as_str(), it.found.as_str())),
    });
    DriftObservation::Changed {
        difference: message::encode_differences(differences).into(),
    }
}

fn encode_outcome(
    instance: InstanceId,
    last_change: u64,
    outcome: RefreshOutcome,
) -> proto::observation_answer::Found {
    use proto::observation_answer::Found;
    let not_read = |reason, is_unhealthy| proto::NotRead {
        reason,
        is_unhealthy,
        is_local: false,
    };
    let different = |observation, differences: Vec<MaskedDifference>, edited_file| {
        let item = ObserveItem {
            instance,
            last_change,
            observation,
            edited_file,
        };
        let differences = differences.into_iter().map(|it| proto::PropertyDifference {
            path: it.path,
            desired: it.desired,
            found: it.found,
        });
        Found::Different(proto::ObservedDifference {
            observed: codec::observed(&item).encode_to_vec().into(),
            differences: differences.collect(),
        })
    };
    match outcome {
        RefreshOutcome::Same => Found::Same(proto::Sameness {}),
        RefreshOutcome::Failed(reason) => Found::Failed(not_read(reason, false)),
        RefreshOutcome::FailedLocally(reason) => Found::Failed(proto::NotRead {
            is_local: true,
            ..not_read(reason, false)
        }),
        RefreshOutcome::Unhealthy(reason) => Found::Failed(not_read(reason, true)),
        RefreshOutcome::Skipped(reason) => Found::PassedOver(not_read(reason, false)),
        RefreshOutcome::Different(seen, differences) => different(seen, differences, None),
        RefreshOutcome::DifferentAndEdited(seen, differences, path) => {
            different(seen, differences, Some(path))
        }
    }
}

/// Reports that `operation` exceeded `timeout`. The message contains [`TIMED_OUT`], so the API
/// returns the code `read_timed_out`.
fn timed_out(operation: &str, timeout: Duration) -> RefreshOutcome {
    let seconds = timeout.as_secs();
    RefreshOutcome::Failed(format!("{operation} {TIMED_OUT} after {seconds} s"))
}

/// The properties, attributes and private data last stored for an instance.
struct StoredState {
    properties: Option<Properties>,
    attributes: Properties,
    /// The attributes in their stored form.
    rows: Vec<(Text, AttributeRow)>,
    private: bytes::Bytes,
}

impl StoredState {
    fn read(rows: &Rows<'_>, instance: InstanceId) -> std::io::Result<Self> {
        let properties = rows.properties(instance)?;
        let attributes = rows.attributes(instance)?;
        Ok(Self {
            properties: properties.and_then(|bytes| serde_json::from_slice(&bytes).ok()),
            attributes: attributes
                .iter()
                .filter_map(|(name, row)| {
                    Some((name.to_string(), serde_json::from_slice(&row.bytes).ok()?))
                })
                .collect(),
            rows: attributes,
            private: rows.private(instance)?.unwrap_or_default(),
        })
    }
}
