//! The engine-facing provider. Routes each call to a plugin or to the built-in types, and runs
//! provisioners around creates and deletes.

use std::sync::Arc;
use std::time::Duration;

use anneal_provider_core::{
    AcceptRequest, Accepted, ActionKind, Aim, Applied, ApplyRequest, CallContext, CommandLog,
    Diagnostic, Failure, ImportRequest, Logs, LogsRequest, LookUpRequest, ObjectState, Observed,
    PlanRequest, PlanResponse, Prior, PropertyPath, Provider, ReadRequest, Sandbox, TypeSchema,
    Values,
};
use async_trait::async_trait;
use serde_json::Value as Json;

use super::{PluginProvider, stopped_create};
use crate::builtin::BuiltinProvider;
use crate::named_files::{self, Inputs};
use crate::plan_conditions::PlanConditions;
use crate::portable::PortableState;
use crate::provision::{self, LostProvisioning, ProvisionWhen, Provisioners, Provisioning};
use crate::realm::Realm;
use crate::relative_paths;
use crate::reserved::{self, is_builtin};
use crate::running::Resume;
use crate::session::CallEnvironment;
use crate::stored::{Interruption, StoredObject};

const BLOCKED_POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Router {
    pub(super) plugins: Arc<PluginProvider>,
    pub(super) builtin: BuiltinProvider,
    pub(super) provisioners: Option<Arc<dyn Provisioners>>,
}

impl Router {
    fn route(&self, config: &Json) -> &dyn Provider {
        if is_builtin(config) {
            &self.builtin
        } else {
            &*self.plugins
        }
    }

    /// Postpones a change while another plugin process is changing objects of the same provider
    /// configuration. Unlike the wait in the supervisor, this wait is visible and can be cancelled.
    async fn check_not_blocked(&self, ctx: &CallContext) -> Result<(), Failure> {
        if reserved::scope(&ctx.config).is_none() {
            return Ok(());
        }
        let place = CallEnvironment::for_call(ctx);
        let session = self
            .plugins
            .sessions
            .get_or_connect(&place, &ctx.config)
            .await?;
        // The change itself detects and reports a broken connection.
        if session
            .client
            .is_blocked()
            .await
            .is_ok_and(|is_blocked| is_blocked)
        {
            let sandbox = Sandbox::current();
            let reason = if (sandbox.run_credentials()).is_some_and(|run| run.issued.is_some()) {
                "waiting for the running calls of the provider process that has an earlier token"
            } else {
                "waiting for the running calls of an earlier apply, whose provider may have other \
                 credentials"
            };
            return Err(Failure::pending(reason, BLOCKED_POLL_INTERVAL));
        }
        Ok(())
    }

    async fn probe_create(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
        aim: Aim<'_>,
    ) -> Result<Observed, Failure> {
        let provider = self.route(&ctx.config);
        let has_object = request.prior.physical_id.is_some();
        // The host of a create has returned, but the stack already uses an object, whose values may
        // differ from those in the create's response.
        if has_object
            && StoredObject::from_private(request.prior.private)?.is_some_and(|it| !it.is_tainted)
        {
            return provider.read(ctx, request).await;
        }
        if provision::may_have_provisioners(self.provisioners.as_ref(), aim)? {
            stopped_create::disable_replacement(ctx);
        }
        let cause = match LostProvisioning::find(self.provisioners.as_ref(), ctx, aim).await? {
            LostProvisioning::Complete => {
                let observed = provider.look(ctx, request).await?;
                report_unfinished_create(ctx, aim, &observed)?;
                return Ok(observed);
            }
            // The interrupted create had no effect: built-in types create nothing externally, and
            // no provisioner has started. Report the object as absent, so that the engine repeats
            // the create.
            LostProvisioning::NotStarted if is_builtin(&ctx.config) && !has_object => {
                return Ok(Observed::absent());
            }
            LostProvisioning::NotStarted => Interruption::BeforeProvisioners.cause(),
            LostProvisioning::Failed(cause) => cause,
        };
        // A built-in type such as `terraform_data` returns an object only if given properties. An
        // object is needed to record the taint, so pass an empty map if the properties are no
        // longer known.
        let none = Values::new();
        let fallback = is_builtin(&ctx.config).then_some(&none);
        let properties = aim.properties.or(fallback);
        let aim = Some(Aim { properties, ..aim });
        let mut observed = provider.look(ctx, ReadRequest { aim, ..request }).await?;
        // Without properties, a type such as `null_resource` has no object to taint. Its create is
        // safe to repeat, but its provisioners are not.
        let is_absent = matches!(observed, Observed::Absent { .. });
        if is_absent && properties.is_none() && !ctx.host_bound && !has_object {
            return Err(Failure::cannot_tell(format!(
                "a provisioner may have run on a host that is gone. To decide, run `anneal stack \
                 resolve {}`",
                ctx.stack
            )));
        }
        provision::taint(&mut observed, cause)?;
        Ok(observed)
    }
}

/// Finds the files that a plugin may read for `properties`. The built-in types read no files.
async fn find_inputs(ctx: &CallContext, type_name: &str, properties: &Values) -> Inputs {
    let mut inputs = Inputs::new(ctx);
    if !is_builtin(&ctx.config) {
        inputs.add_arguments(type_name, properties).await;
    }
    inputs
}

fn is_result_of_call(ctx: &CallContext, object: &ObjectState) -> bool {
    let stored = StoredObject::from_private(&object.private);
    matches!(stored, Ok(Some(stored)) if stored.key == ctx.idempotency_key)
}

/// Records the inputs of an interrupted create or update that turns out to have succeeded.
async fn record_lost_inputs(ctx: &CallContext, request: ReadRequest<'_>, observed: &mut Observed) {
    if let Some(properties) = request.aim.and_then(|aim| aim.properties)
        && let Observed::Present(found) = observed
        && found.as_aimed
    {
        let inputs = find_inputs(ctx, request.type_name, properties).await;
        inputs.record(&mut found.made).await;
    }
}

/// Keeps the engine from replacing a template's tainted object before the next submission. In a
/// Terraform configuration, only a plan replaces an object.
fn report_unfinished_create(
    ctx: &CallContext,
    aim: Aim<'_>,
    observed: &Observed,
) -> Result<(), Failure> {
    if let (Observed::Present(found), Some(progress)) = (observed, &ctx.progress)
        && !reserved::is_hcl(&ctx.config, aim.properties)
        && let Some(stored) = StoredObject::from_private(&found.made.private)?
        && stored.is_tainted
        && stored.guard.is_none()
    {
        progress.create_is_unfinished();
    }
    Ok(())
}

#[async_trait]
impl Provider for Router {
    fn untaint(&self, private: bytes::Bytes) -> bytes::Bytes {
        crate::stored::untaint(private)
    }

    fn schemas(&self) -> &[TypeSchema] {
        self.plugins.schemas()
    }

    async fn validate(
        &self,
        _type_name: &str,
        _properties: &Values,
        _unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        // Report no errors here. Validation needs the plugin's schemas, so `offline::PluginTypes`,
        // which loads them, validates the properties instead.
        Vec::new()
    }

    fn is_same_place(&self, made_under: &Json, now: &Json) -> bool {
        // Report a change only for conflicting values, such as two different regions. If only one
        // configuration sets the region, project or account, `resolve_target` decides later by
        // reading the object.
        !Realm::from_config(made_under).contradicts(&Realm::from_config(now))
    }

    fn probes_with_partial_values(&self) -> bool {
        // Whether a lost create has provisioners must be known even without their arguments.
        true
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        self.route(request.config).plan(request).await
    }

    async fn plan_for_call(
        &self,
        ctx: &CallContext,
        request: PlanRequest<'_>,
    ) -> Result<PlanResponse, Failure> {
        // A plan that did not know of the taint has no permit for the replacement.
        if let Some(prior) = request
            .prior
            .filter(|_| !request.type_name.starts_with("data."))
        {
            provision::check_updatable(prior)?;
        }
        self.route(request.config).plan_for_call(ctx, request).await
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let (runner, type_name) = (self.provisioners.as_ref(), request.type_name());
        let conditions = PlanConditions::of(&ctx.config)?;
        let mut inputs = Inputs::new(ctx);
        if !type_name.starts_with("data.") {
            self.check_not_blocked(ctx).await?;
            if let ApplyRequest::Create { properties, .. }
            | ApplyRequest::Update { properties, .. } = request
            {
                conditions.check_archives(ctx, properties)?;
                inputs = find_inputs(ctx, type_name, properties).await;
            }
        }
        let mut after_create = None;
        let mut before_delete = None;
        let mut resume = Resume::of(request);
        match request {
            ApplyRequest::Create { properties, .. } => {
                relative_paths::warn(ctx, type_name, properties);
                after_create = Provisioning::select(runner, properties, ProvisionWhen::Create)?;
                if after_create.is_some() {
                    stopped_create::disable_replacement(ctx);
                }
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => {
                relative_paths::warn(ctx, type_name, properties);
                provision::check_updatable(prior)?;
            }
            ApplyRequest::Delete { prior, .. } => {
                before_delete = Provisioning::for_delete(runner, ctx, prior)?;
                if let Some(provisioning) = &before_delete
                    && !provisioning.has_finished(ctx, prior)?
                {
                    if provision::was_delete_interrupted(prior)? {
                        let aim = None;
                        let read = ReadRequest {
                            type_name,
                            prior,
                            aim,
                        };
                        return match self.read(ctx, read).await? {
                            Observed::Present(found) => {
                                provision::end_interrupted_delete(found.made)
                            }
                            Observed::Absent { .. } => Ok(Applied::Gone),
                        };
                    }
                    let secret = if is_builtin(&ctx.config) {
                        Vec::new()
                    } else {
                        self.plugins.secret_attributes(ctx, type_name).await?
                    };
                    provisioning.before_delete(ctx, prior, &secret).await?;
                    resume = Resume::AfterProbe;
                }
            }
        }
        let running = &self.plugins.sessions.running;
        let mut applied = self.route(&ctx.config).apply(ctx, request).await;
        if running.is_stopping(ctx) {
            applied = applied.map_err(|failure| stopped_create::recover(ctx, failure));
        }
        let mut applied = applied.map_err(|mut failure| {
            if before_delete.is_some_and(|it| it.mark_finished(ctx, &mut failure)) {
                resume = Resume::AtOnce;
            }
            running.after_failure(ctx, resume, failure)
        })?;
        if let Applied::Done(object) = &mut applied {
            if let Some(provisioning) = &after_create {
                inputs
                    .add_provisioner_paths(provisioning.named_paths(ctx, object))
                    .await;
                let provisioners = provisioning.after_create(ctx, object);
                running.provision(ctx, object, provisioners).await?;
            }
            // An update for which the provider plans nothing has deployed no file.
            if after_create.is_some() || is_result_of_call(ctx, object) {
                inputs.record(object).await;
            }
        }
        if matches!(applied, Applied::Deleted | Applied::Gone) {
            CommandLog::remove(ctx);
        }
        Ok(applied)
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        self.route(&ctx.config).read(ctx, request).await
    }

    async fn accept_changes(
        &self,
        ctx: &CallContext,
        request: AcceptRequest<'_>,
    ) -> Result<Option<Accepted>, Failure> {
        self.route(&ctx.config).accept_changes(ctx, request).await
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        self.route(&ctx.config).look_up(ctx, request).await
    }

    async fn look(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        if let Some(aim) = request.aim.filter(|aim| aim.action == ActionKind::Create) {
            let mut observed = self.probe_create(ctx, request, aim).await?;
            record_lost_inputs(ctx, request, &mut observed).await;
            return Ok(observed);
        }
        let mut observed = self.route(&ctx.config).look(ctx, request).await?;
        record_lost_inputs(ctx, request, &mut observed).await;
        if request
            .aim
            .is_some_and(|aim| aim.action == ActionKind::Delete)
        {
            let runner = self.provisioners.as_ref();
            provision::mark_interrupted_delete(runner, ctx, request.prior, &mut observed).await?;
        }
        Ok(observed)
    }

    async fn late_duplicates(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Vec<String>, Failure> {
        self.route(&ctx.config).late_duplicates(ctx, request).await
    }

    async fn left_by_another_cluster(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let provider = self.route(&ctx.config);
        provider.left_by_another_cluster(ctx, request).await
    }

    async fn logs(
        &self,
        ctx: &CallContext,
        request: LogsRequest<'_>,
    ) -> Result<Option<Logs>, Failure> {
        CommandLog::read(ctx, request)
    }

    fn handed_on(&self, private: &[u8]) -> Option<Json> {
        serde_json::to_value(PortableState::from_private(private)?).ok()
    }

    fn identity(&self, known: &[u8]) -> String {
        PortableState::distinguishing_key_of(known)
    }

    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let inputs = find_inputs(ctx, request.type_name, request.properties).await;
        let mut object = self.route(&ctx.config).import(ctx, request).await?;
        inputs.record(&mut object).await;
        Ok(object)
    }

    async fn edited_file(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
        may_be_recreated: bool,
    ) -> Result<Option<String>, Failure> {
        named_files::first_edited(ctx, prior.private, may_be_recreated).await
    }
}
