//! `Anneal::Command`: a resource that is created, read, updated and deleted by user-supplied
//! commands.

mod actions;
mod edited_delete;
mod ownership;
mod repeat;
mod schema;
mod scope;
mod spec;

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;

use self::actions::{READ_NEEDS_ID, physical_id_of};
use self::ownership::{
    ObjectOwnership, ReadOutcome, determine_ownership, record_owner, unknown_existence,
    withdraw_claim,
};
use self::schema::{on_change, schema};
use self::spec::CommandSpec;
use crate::instance_record::InstanceRecords;
use anneal_provider_core::call::{CallContext, ChangeListener};
use anneal_provider_core::command_log::{self, CommandLog};
use anneal_provider_core::companion::Companion;
use anneal_provider_core::compare::Comparison;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::identity::{IdScope, IdScopeRequest, Occupant, OccupantRequest};
use anneal_provider_core::log_file::{Logs, LogsRequest};
use anneal_provider_core::name::physical_name;
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::provider::{DeleteEditor, Provider};
use anneal_provider_core::read_values::{from_private, given, to_private};
use anneal_provider_core::request::{
    ActionKind, Applied, ApplyRequest, Diagnostic, Found, ImportRequest, LookUpRequest,
    ObjectState, Observed, PlanRequest, PlanResponse, Prior, ReadRequest, Values,
};
use anneal_provider_core::sandbox::Sandbox;
use anneal_provider_core::schema::{OnChange, TypeSchema};

/// Stores the `CommandSpec` of each create on the host, so that the object can be read and deleted
/// even if the result of the create is lost.
const RECORDS: InstanceRecords = InstanceRecords { kind: "commands" };

/// Holds an empty file for each instance whose latest `create` command has failed. The guard
/// process creates the file, so the failure is known even if the engine has died.
const FAILURE_MARKERS: InstanceRecords = InstanceRecords { kind: "failed" };

/// The provider of `Anneal::Command`.
pub struct CommandProvider {
    schemas: Vec<TypeSchema>,
    companion: Companion,
}

impl CommandProvider {
    /// Creates a provider that runs each command under a guard process started from `companion`.
    pub fn new(companion: Companion) -> Self {
        Self {
            schemas: vec![schema()],
            companion,
        }
    }
}

/// Returns the providers of this module, for the registry.
pub(crate) fn providers(companion: &Companion) -> Vec<Arc<dyn Provider>> {
    vec![Arc::new(CommandProvider::new(companion.clone()))]
}

#[async_trait]
impl Provider for CommandProvider {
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
        for name in ["create", "update", "read", "delete"] {
            let path = PropertyPath::property(name);
            let empty = given(properties, name)
                .and_then(Value::as_array)
                .is_some_and(Vec::is_empty);
            if empty && !unknown.contains(&path) {
                diagnostics.push(Diagnostic {
                    path,
                    message: "the list must contain at least the program name".to_owned(),
                });
            }
        }
        diagnostics
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let Some(prior) = request.prior else {
            return Ok(PlanResponse::create());
        };
        let mut comparison = Comparison::new(&request);
        if let Some(previous) = CommandSpec::from_prior(prior).and_then(|previous| previous.made_of)
        {
            let has_update = given(request.properties, "update").is_some();
            let effect = |name: &str| on_change(name, has_update).unwrap_or(OnChange::InPlace);
            comparison.recorded(&previous, &self.schemas[0], request.properties, effect);
        }
        Ok(comparison.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        RECORDS.seal_plaintext(ctx);
        command_log::seal_plaintext(ctx);
        match request {
            ApplyRequest::Create { properties, .. } => {
                let spec = CommandSpec::parse(properties)?.naming_object(ctx);
                self.create(ctx, spec).await
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => {
                let spec = CommandSpec::parse(properties)?.succeeding(prior);
                self.update(ctx, prior, &spec).await
            }
            ApplyRequest::Delete {
                prior,
                half_made: tainted,
                ..
            } => {
                let deleted = self.delete(ctx, prior, tainted).await;
                if deleted.is_ok() {
                    CommandLog::remove(ctx);
                    FAILURE_MARKERS.remove(ctx);
                }
                deleted
            }
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        RECORDS.seal_plaintext(ctx);
        command_log::seal_plaintext(ctx);
        let prior = request.prior;
        let intended = request
            .aim
            .and_then(|aim| aim.properties)
            .map(CommandSpec::parse)
            .transpose()?;
        let spec = match intended {
            None => CommandSpec::from_prior_or_host(ctx, prior)?,
            Some(intended) => Some(intended.succeeding(prior)),
        };
        let lost_create = request
            .aim
            .is_some_and(|aim| aim.action == ActionKind::Create);
        // Private data is stored only once the object is known to exist. If such data is present,
        // the create's outcome is therefore not in doubt.
        let lost_create = lost_create && prior.private.is_empty();
        let Some(spec) = spec else {
            if !lost_create {
                return Err(unknown_read_command());
            }
            return ensure_never_started(ctx).map(|()| Observed::absent());
        };
        let Some(printed) = self.read_attributes(ctx, &spec, prior).await? else {
            if lost_create {
                withdraw_claim(ctx)?;
                let may_have_run = !ctx.host_bound || RECORDS.exists(ctx)?;
                if may_have_run && prior.physical_id.is_none() && spec.reads_only_by_id() {
                    return Err(Failure::cannot_tell(READ_NEEDS_ID));
                }
            }
            return Ok(Observed::absent());
        };
        if lost_create && !is_ours(ctx, &spec, &printed)? {
            let because = "`read` found an object that this resource did not create".to_owned();
            return Ok(Observed::Absent {
                because: Some(because),
            });
        }
        // The object exists. Decide whether that means that the interrupted action, if any, has
        // completed.
        //
        // A delete clearly has not. An update cannot be confirmed, because the object existed
        // before as well. A create may have stopped halfway: report it as incomplete if an `update`
        // command can finish the job, and as complete otherwise.
        let as_aimed = match request.aim.map(|aim| aim.action) {
            None => true,
            Some(ActionKind::Create) => spec.update.is_none(),
            Some(ActionKind::Update | ActionKind::Delete) => false,
        };
        let mut attributes = prior.attributes.cloned().unwrap_or_default();
        let physical_id = prior
            .physical_id
            .map(str::to_owned)
            .or_else(|| physical_id_of(&printed));
        attributes.extend(printed);
        // The settings of an unconfirmed update may name another object.
        let is_lost_update = request
            .aim
            .is_some_and(|aim| aim.action == ActionKind::Update);
        let applied = CommandSpec::from_prior(prior).filter(|_| is_lost_update);
        let spec = applied.unwrap_or(spec).naming_object(ctx);
        let spec = CommandSpec {
            made_of: spec.made_of.filter(|_| as_aimed),
            ours: spec.ours.or(lost_create.then_some(true)),
            identity: Sandbox::current().identity(),
            secrets_version: Sandbox::current().secrets_version(),
            ..spec
        };
        let physical_id = physical_id.unwrap_or_else(|| ctx.idempotency_key.clone());
        if lost_create {
            record_owner(ctx, &spec, &physical_id);
        }
        let object = spec.to_object(physical_id, attributes);
        Ok(Observed::Present(Box::new(Found {
            made: object,
            as_aimed,
            differences: Vec::new(),
        })))
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let spec = match request.properties {
            Some(properties) => Some(CommandSpec::parse(properties)?),
            None => RECORDS.load(ctx)?,
        };
        let Some(spec) = spec else {
            return ensure_never_started(ctx).map(|()| None);
        };
        let attributes = self.read_attributes(ctx, &spec, Prior::default()).await?;
        let Some(printed) = attributes else {
            return Ok(None);
        };
        let id = physical_id_of(&printed).unwrap_or_else(|| ctx.idempotency_key.clone());
        Ok(is_ours(ctx, &spec, &printed)?.then_some(id))
    }

    /// Learns the outcome of an interrupted call by running the resource's `read` command once. If
    /// the object's id is unknown, the command gets an empty `ANNEAL_PHYSICAL_ID`.
    async fn look(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        self.read(ctx, request).await
    }

    /// Finds an object to adopt by running the `read` command. Objects created by commands have no
    /// ownership tag, so any object that exists is assumed to come from another cluster.
    async fn left_by_another_cluster(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let spec = request.properties.map(CommandSpec::parse).transpose()?;
        let Some(spec) = spec.filter(|spec| spec.effective_read().is_some()) else {
            return Ok(None);
        };
        Ok(match self.run_read(ctx, &spec, Prior::default()).await? {
            ReadOutcome::Exists(printed) => {
                Some(physical_id_of(&printed).unwrap_or_else(|| physical_name(ctx)))
            }
            ReadOutcome::Inconclusive(failure) if !spec.reads_only_after_create() => {
                return Err(unknown_existence(failure));
            }
            ReadOutcome::Absent | ReadOutcome::Inconclusive(_) => None,
        })
    }

    fn duplicate_risk(&self, _type_name: &str, properties: &Values) -> Option<String> {
        let can_read = match CommandSpec::parse(properties) {
            Ok(spec) => spec.effective_read().is_some(),
            // The properties cannot be parsed while some of their values are not known yet. In that
            // case, assume that any declared `read` command is usable.
            Err(_) => properties.contains_key("read"),
        };
        (!can_read).then(|| {
            "the resource has no `read` command to detect an existing object, so `create` will \
             run even if the object already exists"
                .to_owned()
        })
    }

    fn delete_editor(&self) -> Option<&dyn DeleteEditor> {
        Some(self)
    }

    fn with_edited_read(&self, private: &[u8], declared: &Values) -> Option<bytes::Bytes> {
        let mut applied: CommandSpec = from_private(private)?;
        let declared = CommandSpec::parse(declared).ok()?;
        let is_same_object = applied.create == declared.create
            && applied.environment == declared.environment
            && applied.working_directory == declared.working_directory;
        let is_edited = declared.effective_read().is_some() && applied.read != declared.read;
        applied.read = declared.read;
        (is_same_object && is_edited).then(|| to_private(&applied))
    }

    fn id_scope(&self, request: IdScopeRequest<'_>) -> IdScope {
        CommandSpec::from_prior(request.instance)
            .map_or(IdScope::Type, |spec| spec.id_scope(request))
    }

    async fn occupant(
        &self,
        ctx: &CallContext,
        request: OccupantRequest<'_>,
    ) -> Result<Option<Occupant>, Failure> {
        let spec = CommandSpec::parse(request.properties)?;
        if !spec.adopt || spec.effective_read().is_none() {
            return Ok(None);
        }
        let printed = self.read_attributes(ctx, &spec, Prior::default()).await?;
        let physical_id = printed.and_then(|printed| physical_id_of(&printed));
        Ok(physical_id.map(Occupant::untagged))
    }

    fn handed_on(&self, private: &[u8]) -> Option<Value> {
        let resource = from_private::<CommandSpec>(private)?.resource?;
        Some(serde_json::json!({ "resource": resource }))
    }

    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let exported: Value = serde_json::from_slice(request.private).unwrap_or_default();
        let spec = CommandSpec {
            resource: exported["resource"].as_str().map(str::to_owned),
            ..CommandSpec::parse(request.properties)?
        };
        let spec = spec.naming_object(ctx);
        let prior = Prior {
            physical_id: Some(request.physical_id),
            ..Prior::default()
        };
        match self.read_attributes(ctx, &spec, prior).await? {
            Some(attributes) => {
                record_owner(ctx, &spec, request.physical_id);
                Ok(spec.to_object(request.physical_id.to_owned(), attributes))
            }
            None => Err(Failure::refused(format!(
                "cannot import {}: `read` reports that the object does not exist",
                request.physical_id
            ))),
        }
    }

    /// Commands leave no background process to watch, so this hook only removes expired log files.
    async fn watch(&self, host_dir: &Path, _attention: &dyn ChangeListener) {
        command_log::remove_expired(host_dir);
    }

    async fn logs(
        &self,
        ctx: &CallContext,
        request: LogsRequest<'_>,
    ) -> Result<Option<Logs>, Failure> {
        CommandLog::read(ctx, request)
    }
}

/// Fails if an interrupted `create` command may have started. Called when this host has no record
/// of the command.
///
/// The record is written before the command runs, so the command never started on this host. But
/// unless `ctx.host_bound` is set, it may have run on another host.
fn ensure_never_started(ctx: &CallContext) -> Result<(), Failure> {
    if ctx.host_bound {
        Ok(())
    } else {
        Err(unknown_read_command())
    }
}

/// Returns `true` if the object that the `read` command found was produced by this instance's
/// interrupted `create`. `printed` holds the attributes that `read` printed. Fails if the owner
/// cannot be determined.
fn is_ours(ctx: &CallContext, spec: &CommandSpec, printed: &Values) -> Result<bool, Failure> {
    match determine_ownership(ctx, spec, printed)? {
        ObjectOwnership::Ours => Ok(true),
        ObjectOwnership::Foreign => Ok(false),
        ObjectOwnership::Unknown => {
            // If the operator disowns the object, the next create must report a conflict instead
            // of asking again.
            withdraw_claim(ctx)?;
            Err(Failure::cannot_tell(
                "`read` found an object, but it may have existed before the failed or interrupted \
                 create; run `anneal resource resolve` to specify whether it belongs to this \
                 resource",
            ))
        }
    }
}

fn unknown_read_command() -> Failure {
    Failure::cannot_tell("cannot read the object: no `read` command is stored for this resource")
}
