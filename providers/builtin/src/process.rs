//! `Anneal::Process`: a supervised process whose lifetime is tied to its resource instead of the
//! engine.

mod elsewhere;
mod health;
mod health_history;
mod listener;
mod origin;
mod orphans;
mod output;
mod record;
mod run;
mod supervisor;
mod watch;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::health::HealthCheck;
use self::listener::{PortOwner, find_port_owner};
use self::record::{ProcessConfig, ProcessRecord, RestartPolicy, SupervisorState};
use anneal_provider_core::call::{CallContext, ChangeListener};
use anneal_provider_core::companion::Companion;
use anneal_provider_core::compare::{Comparison, PropertyDigests};
use anneal_provider_core::failure::{Failure, FailureClass};
use anneal_provider_core::log_file::{Logs, LogsRequest, log_read_failure};
use anneal_provider_core::name::physical_name;
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::process_id::{ProcessId, tagged_processes};
use anneal_provider_core::provider::Provider;
use anneal_provider_core::read_values::{
    from_private, optional_seconds, optional_text, program, text_map, to_private,
};
use anneal_provider_core::request::{
    Applied, ApplyRequest, Diagnostic, ImportRequest, LookUpRequest, ObjectState, Observed,
    PlanRequest, PlanResponse, Prior, PropertyDifference, ReadRequest, Values,
};
use anneal_provider_core::sandbox::Sandbox;
use anneal_provider_core::schema::{
    AttributeSchema, Capabilities, Kind, Nested, OnChange, PropertySchema, Scope, TypeSchema, When,
};
use anneal_provider_core::wait::ensure_active;

pub(crate) use supervisor::{LAUNCH_SUBCOMMAND, SUPERVISE_SUBCOMMAND, launch_main, supervise_main};

const DEFAULT_STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of trailing log bytes included in the failure message.
const PROCESS_LOG_TAIL_BYTES: u64 = 2 * 1024;
/// Time to wait for a supervisor to exit after its final state is written. A supervisor that takes
/// longer is considered stuck.
const SUPERVISOR_EXIT_TIMEOUT: Duration = Duration::from_secs(2);
const SUPERVISOR_EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Number of consecutive failed health checks before a process counts as unhealthy. Avoids
/// restarting a process that was only slow.
const UNHEALTHY_THRESHOLD: usize = 3;
const HEALTH_RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// The provider of `Anneal::Process`.
pub struct ProcessProvider {
    schemas: Vec<TypeSchema>,
    companion: Companion,
}

impl ProcessProvider {
    /// Creates a provider whose supervisors are started from `companion`.
    pub fn new(companion: Companion) -> Self {
        Self {
            schemas: vec![schema()],
            companion,
        }
    }
}

fn schema() -> TypeSchema {
    let mut schema = TypeSchema::new(
        "Anneal::Process",
        "A supervised long-running process on the engine's host. The process keeps running \
         when the engine stops and is stopped when the resource is deleted. Changing the \
         command, environment or working directory restarts the process.",
    );
    schema.properties = vec![
        PropertySchema::new(
            "command",
            &[Kind::String, Kind::List],
            "The command to run: a list of arguments, or a string that is run with `sh -c`.",
        )
        .required()
        .nested(Nested::EachOf(vec![Kind::String])),
        PropertySchema::new(
            "environment",
            &[Kind::Map],
            "Environment variables to set in addition to the engine's environment.",
        )
        .nested(Nested::EachOf(vec![Kind::String])),
        PropertySchema::new(
            "working_directory",
            &[Kind::String],
            "The working directory of the process.",
        )
        .default("/"),
        health::schema(),
        PropertySchema::new(
            "restart",
            &[Kind::String],
            "The restart policy, which determines whether the process is restarted after it \
             exits.",
        )
        .words(&["never", "on_failure", "always"])
        .default("never"),
        PropertySchema::new(
            "stop_timeout_seconds",
            &[Kind::Number],
            "The number of seconds to wait after SIGTERM before the process is killed.",
        )
        .default(DEFAULT_STOP_TIMEOUT.as_secs())
        .at_least(0.0),
    ];
    schema.attributes = vec![
        AttributeSchema::new("pid", Kind::Integer, "The process id."),
        AttributeSchema::new(
            "started_at",
            Kind::String,
            "The time at which the process was last started.",
        ),
    ];
    schema.scope = Scope::HostBound;
    schema.stateful = false;
    schema.may_share_name = true;
    // Cancelling a call is safe, because a separate supervisor manages the process and keeps
    // running. The next call continues from the supervisor's current state.
    schema.cancels_safely = true;
    schema.capabilities = Capabilities {
        honours_keys: When::Always,
        cancellable: true,
        ..Capabilities::plain()
    };
    schema
}

/// The parsed properties of an `Anneal::Process`, stored as the instance's private data.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct ProcessSpec {
    order: ProcessConfig,
    health: Option<HealthCheck>,
    made_of: PropertyDigests,
}

impl ProcessSpec {
    fn parse(ctx: &CallContext, properties: &Values) -> Result<Self, Failure> {
        let restart = match optional_text(properties, "restart")?.as_deref() {
            None | Some("never") => RestartPolicy::Never,
            Some("on_failure") => RestartPolicy::OnFailure,
            Some("always") => RestartPolicy::Always,
            Some(other) => {
                return Err(Failure::refused(format!(
                    "property `restart`: unknown value `{other}`; expected never, on_failure \
                     or always"
                )));
            }
        };
        let program = program(properties, "command")?;
        let mut environment = text_map(properties, "environment")?;
        environment.push(("ANNEAL_STACK".to_owned(), ctx.stack.to_string()));
        environment.push(("ANNEAL_RESOURCE".to_owned(), ctx.resource.to_string()));
        let config = ProcessConfig {
            instance_id: ctx.instance_id.clone(),
            program: program
                .ok_or_else(|| Failure::refused("required property `command` is missing"))?,
            environment,
            working_directory: optional_text(properties, "working_directory")?.map(PathBuf::from),
            restart,
            stop_timeout: optional_seconds(properties, "stop_timeout_seconds")?
                .unwrap_or(DEFAULT_STOP_TIMEOUT),
        };
        Ok(Self {
            order: config,
            health: HealthCheck::parse(properties)?,
            made_of: PropertyDigests::of(properties),
        })
    }

    fn to_object(&self, physical_id: String, state: &SupervisorState) -> ObjectState {
        let mut attributes = Values::new();
        attributes.insert(
            "pid".to_owned(),
            json!(state.process.as_ref().map(|process| process.pid)),
        );
        attributes.insert("started_at".to_owned(), state.started_at.clone().into());
        ObjectState {
            physical_id,
            attributes,
            private: to_private(self),
            ..ObjectState::default()
        }
    }
}

fn id_of(ctx: &CallContext, prior: Prior<'_>) -> String {
    prior
        .physical_id
        .map_or_else(|| physical_name(ctx), str::to_owned)
}

fn has_supervisor(record: &ProcessRecord) -> Result<bool, Failure> {
    record.is_supervised().map_err(|error| {
        let message = format!("{}: {error}", record.dir.display());
        Failure::nothing_done(FailureClass::Transient, message)
    })
}

/// Returns `true` if the recorded process already matches `spec` and needs no restart.
fn matches_spec(record: &ProcessRecord, spec: &ProcessSpec) -> Result<bool, Failure> {
    let config = record
        .config()
        .map_err(|error| Failure::nothing_done(FailureClass::Transient, error.to_string()))?;
    Ok(config.is_some_and(|config| config.has_same_command(&spec.order)))
}

/// Returns `true` if a supervisor is running. If the supervisor has recorded that it is finished,
/// first waits up to `SUPERVISOR_EXIT_TIMEOUT` for it to exit.
async fn has_active_supervisor(record: &ProcessRecord) -> Result<bool, Failure> {
    let started_waiting = Instant::now();
    while has_supervisor(record)? {
        if !record.state().over || started_waiting.elapsed() >= SUPERVISOR_EXIT_TIMEOUT {
            return Ok(true);
        }
        tokio::time::sleep(SUPERVISOR_EXIT_POLL_INTERVAL).await;
    }
    Ok(false)
}

/// Checks that a successful health check was answered by this process and not by another listener.
fn verify_responder(
    ctx: &CallContext,
    record: &ProcessRecord,
    health: &HealthCheck,
    state: &SupervisorState,
    process: &ProcessId,
    from: Option<SocketAddr>,
) -> Result<(), String> {
    let mut history = run::load_health_history(record, health);
    if history.has_passed() {
        return Ok(());
    }
    let from = from.map_or(PortOwner::Unknown, |at| {
        find_port_owner(at, process, &ctx.instance_id, record)
    });
    let started = humantime::parse_rfc3339(&state.started_at).ok();
    let ran = started.and_then(|started| started.elapsed().ok());
    let timeout_elapsed = ran.is_some_and(|ran| ran >= health.timeout);
    history.accept_success(from, timeout_elapsed)?;
    // Remember that the health check response was accepted for this process. Ignore a write error,
    // which only makes the next health check repeat the verification.
    let _ = record.write_health_history(&history);
    Ok(())
}

impl ProcessProvider {
    async fn create(&self, ctx: &CallContext, spec: &ProcessSpec) -> Result<Applied, Failure> {
        let record = ProcessRecord::of(ctx);
        ensure_active(ctx)?;
        let state = self.ensure_running(ctx, &record, spec).await?;
        Ok(Applied::Done(spec.to_object(physical_name(ctx), &state)))
    }

    /// Ensures that the process is running and matches `spec`, starting or restarting it only if
    /// necessary.
    async fn ensure_running(
        &self,
        ctx: &CallContext,
        record: &ProcessRecord,
        spec: &ProcessSpec,
    ) -> Result<SupervisorState, Failure> {
        // Check that the namespace's Unix user is available before touching the process. Otherwise,
        // a restart could stop a running process and then be unable to start a new process.
        Sandbox::current().user()?;
        if has_supervisor(record)? {
            if matches_spec(record, spec)? {
                record
                    .write_config(&spec.order)
                    .map_err(|error| Failure::refused(error.to_string()))?;
                let state = record.state();
                let restart_pending = state.process.is_none() && !state.over;
                let healthy = if restart_pending {
                    // The supervisor will restart the process after its backoff, so just wait for
                    // it.
                    run::await_health(&self.companion, ctx, record, spec).await?
                } else {
                    self.check_health(ctx, record, spec).await
                };
                if let Ok(state) = healthy {
                    return Ok(state);
                }
            }
            run::stop(ctx, record, spec.order.stop_timeout).await?;
        } else {
            // Processes left by a killed supervisor may still hold resources, such as a port.
            run::kill_strays(ctx, record).await?;
        }
        run::start(&self.companion, ctx, record, spec).await
    }

    /// Returns the state of a running, healthy process, or the reason why the process is unhealthy.
    async fn check_health(
        &self,
        ctx: &CallContext,
        record: &ProcessRecord,
        spec: &ProcessSpec,
    ) -> Result<SupervisorState, String> {
        let mut problem = String::new();
        for attempt in 0..UNHEALTHY_THRESHOLD {
            if attempt > 0 {
                tokio::time::sleep(HEALTH_RETRY_INTERVAL).await;
            }
            let state = record.state();
            let running = state.process.as_ref().filter(|process| process.is_alive());
            let result = match (&spec.health, running) {
                (_, None) => Err(state
                    .ended
                    .clone()
                    .unwrap_or_else(|| "the process is not running".to_owned())),
                (None, Some(_)) => Ok(()),
                (Some(health), Some(process)) => {
                    let result = health
                        .run(&self.companion, ctx, spec, health::CHECK_TIMEOUT)
                        .await;
                    match result {
                        Ok(from) if run::is_unchanged(record, &state, process) => {
                            verify_responder(ctx, record, health, &state, process, from)
                        }
                        Ok(_) => Err("the process exited during the health check".to_owned()),
                        Err(failure) => Err(failure.reason),
                    }
                }
            };
            match result {
                Ok(()) => return Ok(state),
                Err(reason) => problem = reason,
            }
        }
        Err(problem)
    }

    async fn update(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
        spec: &ProcessSpec,
    ) -> Result<Applied, Failure> {
        let record = ProcessRecord::of(ctx);
        ensure_active(ctx)?;
        if !has_supervisor(&record)? && tagged_processes(&ctx.instance_id, &record.dir).is_empty() {
            return Ok(Applied::Gone);
        }
        let state = self.ensure_running(ctx, &record, spec).await?;
        Ok(Applied::Done(spec.to_object(id_of(ctx, prior), &state)))
    }

    async fn delete(&self, ctx: &CallContext, prior: Prior<'_>) -> Result<Applied, Failure> {
        let record = ProcessRecord::of(ctx);
        ensure_active(ctx)?;
        let spec = from_private::<ProcessSpec>(prior.private).map(|spec| spec.order.settings());
        let terms = spec.or_else(|| record.settings());
        let stop_timeout = terms.map_or(DEFAULT_STOP_TIMEOUT, |terms| terms.stop_timeout);
        let ran =
            has_supervisor(&record)? || !tagged_processes(&ctx.instance_id, &record.dir).is_empty();
        if ran {
            run::stop(ctx, &record, stop_timeout).await?;
        }
        // A leftover record is harmless, because the process has exited.
        let _ = record.remove();
        Ok(if ran { Applied::Deleted } else { Applied::Gone })
    }
}

/// Returns the providers of this module, for the registry.
pub(crate) fn providers(companion: &Companion) -> Vec<Arc<dyn Provider>> {
    vec![Arc::new(ProcessProvider::new(companion.clone()))]
}

#[async_trait]
impl Provider for ProcessProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn validate(
        &self,
        _type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let mut diagnostics = self.schemas[0].check(properties, unknown);
        if diagnostics.is_empty() {
            diagnostics.extend(health::validate_health(properties, unknown));
        }
        diagnostics
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let Some(prior) = request.prior else {
            return Ok(PlanResponse::create());
        };
        let mut comparison = Comparison::new(&request);
        if let Some(previous) = from_private::<ProcessSpec>(prior.private) {
            comparison.recorded(
                &previous.made_of,
                &self.schemas[0],
                request.properties,
                |_| OnChange::InPlace,
            );
        }
        Ok(comparison.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        elsewhere::check(ctx)?;
        match request {
            ApplyRequest::Create { properties, .. } => {
                self.create(ctx, &ProcessSpec::parse(ctx, properties)?)
                    .await
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => {
                self.update(ctx, prior, &ProcessSpec::parse(ctx, properties)?)
                    .await
            }
            ApplyRequest::Delete { prior, .. } => self.delete(ctx, prior).await,
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        elsewhere::check(ctx)?;
        let record = ProcessRecord::of(ctx);
        // Encrypt any data that was written before a key was configured. Ignore errors, because the
        // next read tries again.
        let _ = record.seal_plaintext();
        let prior = request.prior;
        let intended = request.aim.and_then(|aim| aim.properties);
        let spec = intended
            .map(|properties| ProcessSpec::parse(ctx, properties))
            .transpose()?;
        let spec = spec.or_else(|| from_private(prior.private));
        let is_supervised = has_active_supervisor(&record).await?;
        if !is_supervised && tagged_processes(&ctx.instance_id, &record.dir).is_empty() {
            return Ok(Observed::Absent {
                because: record.state().ended,
            });
        }
        let mut differences = Vec::new();
        let mut differ = |name: &str, desired: Value, found: Value| {
            let path = PropertyPath::property(name);
            differences.push(PropertyDifference {
                path,
                desired,
                found,
            });
        };
        let Some(spec) = spec else {
            differ("command", Value::Null, "an unknown command".into());
            let object = ObjectState {
                physical_id: id_of(ctx, prior),
                ..ObjectState::default()
            };
            return Ok(Observed::present(object, differences));
        };
        if !is_supervised {
            // The supervisor is dead, but some of its processes are still running. Report drift
            // instead of absence, so that the repair kills those processes.
            differ("supervisor", "alive".into(), "killed".into());
            let object = spec.to_object(id_of(ctx, prior), &record.state());
            return Ok(Observed::present(object, differences));
        }
        // The command and environment may contain secrets, so report the drift without their
        // values.
        if !matches_spec(&record, &spec)? {
            differ(
                "command",
                "as declared".into(),
                "a different command or environment".into(),
            );
        }
        let state = match self.check_health(ctx, &record, &spec).await {
            Ok(state) => state,
            Err(problem) => {
                health::confirm_unhealthy(&record, &spec, &problem)?;
                differ("health", "healthy".into(), problem.into());
                record.state()
            }
        };
        let object = spec.to_object(id_of(ctx, prior), &state);
        let known = prior
            .attributes
            .and_then(|attributes| attributes.get("pid"));
        if let (Some(known), Some(found)) = (known, object.attributes.get("pid"))
            && known != found
        {
            differ("pid", known.clone(), found.clone());
        }
        Ok(Observed::present(object, differences))
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let record = ProcessRecord::of(ctx);
        let exists =
            has_supervisor(&record)? || !tagged_processes(&ctx.instance_id, &record.dir).is_empty();
        Ok(exists.then(|| physical_name(ctx)))
    }

    async fn left_by_another_cluster(
        &self,
        ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        orphans::find(ctx)
    }

    fn duplicate_risk(&self, _type_name: &str, _properties: &Values) -> Option<String> {
        None
    }

    /// Stops the process left by another cluster and starts a new process for this instance. The
    /// old supervisor cannot be reused, because it is tied to the old instance id.
    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let spec = ProcessSpec::parse(ctx, request.properties)?;
        Sandbox::current().user()?;
        let orphan = orphans::find_by_id(ctx, request.physical_id)?;
        run::stop(
            &orphan.context(ctx),
            &orphan.record,
            orphan.terms.stop_timeout,
        )
        .await?;
        // A leftover record is harmless, because the process has exited.
        let _ = orphan.record.remove();
        let record = ProcessRecord::of(ctx);
        let state = self.ensure_running(ctx, &record, &spec).await?;
        Ok(spec.to_object(physical_name(ctx), &state))
    }

    async fn watch(&self, host_dir: &Path, changes: &dyn ChangeListener) {
        let Err(error) = watch::run(host_dir, changes).await;
        changes.cannot_watch(&format!(
            "cannot watch processes, so exits are only detected by the next drift check: {error}"
        ));
    }

    async fn restart(&self, ctx: &CallContext, prior: Prior<'_>) -> Result<bool, Failure> {
        let record = ProcessRecord::of(ctx);
        let spec = from_private::<ProcessSpec>(prior.private).ok_or_else(|| {
            Failure::refused("cannot restart the process because it has never been started")
        })?;
        run::restart(&self.companion, ctx, &record, &spec).await?;
        Ok(true)
    }

    async fn logs(
        &self,
        ctx: &CallContext,
        request: LogsRequest<'_>,
    ) -> Result<Option<Logs>, Failure> {
        output::read_logs(ctx, request).map_err(log_read_failure)
    }
}
