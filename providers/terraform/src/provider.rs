//! Adapts Terraform plugins to the engine's `Provider` interface. The provider configuration of
//! each call identifies the plugin to use.

mod offline;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anneal_provider::{
    AcceptRequest, Accepted, ActionKind, Applied, ApplyRequest, CallContext, Companion, Diagnostic,
    Failure, Hosts, ImportRequest, LookUpRequest, ObjectState, Observed, Plan, PlanRequest,
    PlannedAction, PluginPeers, Provider, ReadRequest, TypeSchema, Values, When, default_host_dir,
    own_id, shown_id,
};
use async_trait::async_trait;
use serde_json::Value as Json;

use crate::data_source::DataSource;
use crate::install::{
    Address, Constraint, ProviderSources, SelectedProvider, choose, local_executable,
    newest_available_locally,
};
use crate::installed::split_type_name;
use crate::portable::PortableState;
use crate::provider::offline::{PluginTypes, upgrade_foreign_state};
use crate::realm::Realm;
use crate::resource::Resource;
use crate::schema::Schema;
use crate::session::{CallEnvironment, Sessions};
use crate::stored::StoredObject;
use crate::supervisor;
use crate::wire::ApplyResourceChangeResponse;

/// Installs and runs Terraform provider plugins.
#[derive(Clone)]
pub struct TerraformProviders {
    hosted: Arc<PluginProvider>,
}

impl TerraformProviders {
    /// Creates the plugin host. Supervisors are started from `companion`, an executable that calls
    /// [`companion_main`](crate::companion_main).
    ///
    /// `warn` is called once if Terraform's CLI configuration has a non-fatal problem.
    pub fn new(companion: &Companion, warn: fn(&str)) -> Self {
        Self {
            hosted: Arc::new(PluginProvider {
                sessions: Sessions::new(companion.clone(), warn),
                schemas: vec![base_schema()],
            }),
        }
    }

    /// Returns the schema of a type in a [selected](Hosts::choose) provider, or `None` if the
    /// provider has no such type. The type is named as in templates.
    ///
    /// # Errors
    ///
    /// Returns a user-facing error message if the schema cannot be loaded.
    pub async fn schema(
        &self,
        program: &Json,
        type_name: &str,
    ) -> Result<Option<Arc<Schema>>, String> {
        let program = self.hosted.program(program).await;
        let program = program.map_err(|failure| failure.message)?;
        let schema = program.schema(type_name);
        schema.map_err(|failure| failure.message)
    }

    /// Returns the configuration schema of a selected provider.
    ///
    /// # Errors
    /// Returns a user-facing message if the schema cannot be loaded.
    pub async fn config_schema(&self, program: &Json) -> Result<Arc<Schema>, String> {
        let program = self.hosted.program(program).await;
        let program = program.map_err(|failure| failure.message)?;
        let schema = program.config_schema();
        schema.map_err(|failure| failure.message)
    }

    /// Upgrades an object's state to the provider's current schema.
    ///
    /// # Errors
    /// Returns a user-facing message if the upgrade fails, usually because a newer provider version
    /// wrote the state.
    pub async fn upgraded(
        &self,
        program: &Json,
        type_name: &str,
        known: &PortableState,
    ) -> Result<Values, String> {
        let program = self.hosted.program(program).await;
        let program = program.map_err(|failure| failure.message)?;
        let upgraded =
            upgrade_foreign_state(&self.hosted.sessions, &program, type_name, known).await;
        upgraded.map_err(|failure| failure.message)
    }
}

/// Returns the schema defaults shared by all plugin types.
fn base_schema() -> TypeSchema {
    let mut schema = TypeSchema::new("terraform", "A resource type from a Terraform provider.");
    schema.source = Some("terraform".into());
    schema.any_property = true;
    schema.any_attribute = true;
    // Most services require unique names, so delete before creating the replacement, as Terraform
    // does.
    schema.may_share_name = true;
    schema.capabilities.finds = When::Always;
    schema.capabilities.outlives_engine = true;
    schema
}

#[async_trait]
impl Hosts for TerraformProviders {
    async fn choose(
        &self,
        source: &str,
        versions: &str,
        before: Option<&Json>,
    ) -> Result<Json, String> {
        let address: Address = source.parse().map_err(|error| format!("{error}"))?;
        let constraint: Constraint = versions.parse().map_err(|error| format!("{error}"))?;
        let before: Option<SelectedProvider> =
            before.and_then(|before| serde_json::from_value(before.clone()).ok());
        let places = self.places()?;
        let chosen = choose(&places, &address, &constraint, before.as_ref()).await;
        let chosen = chosen.map_err(|error| error.to_string())?;
        serde_json::to_value(chosen).map_err(|error| error.to_string())
    }

    async fn names(&self, program: &Json) -> Result<Vec<String>, String> {
        let program = self.hosted.program(program).await;
        Ok(program.map_err(|failure| failure.message)?.names())
    }

    async fn types(&self, program: &Json, names: &[&str]) -> Result<Arc<dyn Provider>, String> {
        let program = self.hosted.program(program).await;
        let program = program.map_err(|failure| failure.message)?;
        let types = PluginTypes::load(Arc::clone(&self.hosted), program, names).await;
        Ok(Arc::new(types.map_err(|failure| failure.message)?))
    }

    fn borrow_from(&self, lenders: Arc<dyn PluginPeers>) {
        self.hosted.sessions.borrow_from(lenders);
    }

    async fn here(&self, source: &str, versions: &str) -> Result<Option<Json>, String> {
        let source: Address = source.parse().map_err(|error| format!("{error}"))?;
        let versions: Constraint = versions.parse().map_err(|error| format!("{error}"))?;
        let here = newest_available_locally(&self.places()?, &source, &versions).await;
        let program = here
            .map_err(|error| error.to_string())?
            .map(serde_json::to_value);
        program.transpose().map_err(|error| error.to_string())
    }

    async fn file(&self, program: &Json) -> Result<Option<PathBuf>, String> {
        let chosen = serde_json::from_value(program.clone()).map_err(|error| error.to_string())?;
        let file = local_executable(&self.places()?, &chosen).await;
        file.map_err(|error| error.to_string())
    }

    fn forget_calls(&self, host_dir: &Path, is_needed: &dyn Fn(&str) -> bool) -> io::Result<()> {
        supervisor::remove_unneeded(host_dir, is_needed)
    }

    fn provider(&self) -> Arc<dyn Provider> {
        Arc::clone(&self.hosted) as Arc<dyn Provider>
    }
}

impl TerraformProviders {
    fn places(&self) -> Result<ProviderSources, String> {
        let places = self.hosted.sessions.places(&default_host_dir());
        places.map_err(|error| error.to_string())
    }
}

/// The engine-facing provider that routes calls to all Terraform plugins.
pub(crate) struct PluginProvider {
    pub(crate) sessions: Sessions,
    schemas: Vec<TypeSchema>,
}

/// The resource or data source that a call operates on.
enum CallTarget<'a> {
    Resource(Resource<'a>),
    DataSource(DataSource<'a>),
}

impl PluginProvider {
    async fn program(
        &self,
        program: &Json,
    ) -> Result<Arc<crate::installed::InstalledPlugin>, Failure> {
        let chosen: SelectedProvider = serde_json::from_value(program.clone())
            .map_err(|error| Failure::refused(format!("invalid provider selection: {error}")))?;
        self.sessions
            .program(&CallEnvironment::for_preview(), &chosen)
            .await
    }

    async fn resolve_target<'a>(
        &'a self,
        place: &CallEnvironment,
        config: &Json,
        type_name: &'a str,
        ctx: Option<&'a CallContext>,
        stored: Option<&StoredObject>,
    ) -> Result<CallTarget<'a>, Failure> {
        let wanted = Realm::from_config(config);
        let realm = stored.and_then(|stored| Realm::parse(&stored.realm));
        let realm = realm.unwrap_or_else(|| wanted.clone());
        // The configuration differs from the stored realm but does not contradict it. For example,
        // it may now name the region that was already in use. Read the object to find out.
        if realm != wanted
            && !realm.contradicts(&wanted)
            && let Some(stored) = stored.filter(|stored| !stored.state.is_empty())
            && let CallTarget::Resource(resource) = self
                .target_in_realm(wanted, place, config, type_name, ctx)
                .await?
        {
            if resource.reaches_stored_object(stored).await? {
                return Ok(CallTarget::Resource(resource));
            }
            let original = self
                .target_in_realm(realm, place, config, type_name, ctx)
                .await?;
            let is_same = match &original {
                CallTarget::Resource(original) => {
                    resource.reads_same_object(original, stored).await?
                }
                CallTarget::DataSource(_) => false,
            };
            return Ok(if is_same {
                CallTarget::Resource(resource)
            } else {
                original
            });
        }
        self.target_in_realm(realm, place, config, type_name, ctx)
            .await
    }

    async fn target_in_realm<'a>(
        &'a self,
        realm: Realm,
        place: &CallEnvironment,
        config: &Json,
        type_name: &'a str,
        ctx: Option<&'a CallContext>,
    ) -> Result<CallTarget<'a>, Failure> {
        let instance = ctx.map_or("", |ctx| &ctx.instance_id);
        let session = self
            .sessions
            .get_or_connect(place, &realm.apply_to(config))
            .await?;
        let schema = session.program.schema(type_name)?;
        let schema = schema.ok_or_else(|| {
            let provider = &session.program.name;
            Failure::refused(format!("provider {provider} has no type {type_name}"))
        })?;
        let of = schema.block.implied_type();
        let (name, is_data_source) = split_type_name(type_name);
        Ok(match is_data_source {
            true => CallTarget::DataSource(DataSource {
                sessions: &self.sessions,
                session,
                type_name: name,
                schema,
                state_type: of,
                instance,
            }),
            false => CallTarget::Resource(Resource {
                sessions: &self.sessions,
                session,
                type_name: name,
                schema,
                state_type: of,
                instance,
                ctx,
                is_moved: realm != Realm::from_config(config),
                realm,
            }),
        })
    }

    /// Reads an object. `lost_update` is the response to an update that outlived its engine.
    async fn refresh(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
        lost_update: Option<ApplyResourceChangeResponse>,
    ) -> Result<Observed, Failure> {
        let stored = StoredObject::from_private(request.prior.private)?;
        let target = self.for_call(ctx, request.type_name, stored.as_ref());
        let resource = match target.await? {
            CallTarget::Resource(resource) => resource,
            CallTarget::DataSource(source) => return source.read(request.prior).await,
        };
        let Some(stored) = stored else {
            let object = match request.prior.physical_id {
                Some(id) => match own_id(id) {
                    Some(own) => resource.find_reported(own).await?,
                    // An external object (`external_id`) is only read.
                    None => Some(resource.import(id).await?),
                },
                None => None,
            };
            return match object {
                Some(object) => resource.observe(object, None).await,
                None => Ok(Observed::absent()),
            };
        };
        let key = &ctx.idempotency_key;
        let wanted = match request.aim {
            Some(aim) => aim.properties,
            None => request.prior.properties,
        };
        let known = match &lost_update {
            Some(response) => {
                resource
                    .after_lost_update(&stored, key, wanted, response)
                    .await?
            }
            None => resource.load_stored(&stored).await?,
        };
        let Some(object) = resource.refresh_owned(&known).await? else {
            return Ok(Observed::absent());
        };
        resource.observe(object, wanted).await
    }

    /// Checks that a new object can be planned with the current provider configuration. When an
    /// object moves to another region or account, it may be deleted before its replacement is
    /// created, so errors must be caught first.
    async fn check_destination(
        &self,
        ctx: &CallContext,
        type_name: &str,
        properties: &Values,
    ) -> Result<(), Failure> {
        if let CallTarget::Resource(resource) = self.for_call(ctx, type_name, None).await? {
            let config = resource.config(properties, &[])?;
            resource.plan(None, config).await?;
        }
        Ok(())
    }

    async fn for_call<'a>(
        &'a self,
        ctx: &'a CallContext,
        type_name: &'a str,
        stored: Option<&StoredObject>,
    ) -> Result<CallTarget<'a>, Failure> {
        let place = CallEnvironment::for_call(ctx);
        self.resolve_target(&place, &ctx.config, type_name, Some(ctx), stored)
            .await
    }
}

/// Decodes the stored record of an existing object. Fails if the record is missing.
fn require_stored(private: &[u8]) -> Result<StoredObject, Failure> {
    StoredObject::from_private(private)?.ok_or_else(|| {
        Failure::cannot_tell("the object has no stored state, so the provider cannot locate it")
    })
}

#[async_trait]
impl Provider for PluginProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn validate(
        &self,
        _type_name: &str,
        _properties: &Values,
        _unknown: &[anneal_provider::PropertyPath],
    ) -> Vec<Diagnostic> {
        // Validation happens in `offline`, which knows the types that the template uses.
        Vec::new()
    }

    fn is_same_place(&self, made_under: &Json, now: &Json) -> bool {
        // Ambiguous cases are settled later by reading the object. See `resolve_target`.
        !Realm::from_config(made_under).contradicts(&Realm::from_config(now))
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let place = CallEnvironment::for_preview();
        // Data sources have no stored record.
        let prior = request
            .prior
            .filter(|_| !split_type_name(request.type_name).1);
        let stored = prior
            .map(|prior| require_stored(prior.private))
            .transpose()?;
        let (config, type_name) = (request.config, request.type_name);
        let target = self.resolve_target(&place, config, type_name, None, stored.as_ref());
        let resource = match target.await? {
            CallTarget::Resource(resource) => resource,
            CallTarget::DataSource(source) => return source.plan(request),
        };
        let config = resource.config(request.properties, request.unknown)?;
        let object = match &stored {
            Some(stored) => Some(resource.load_stored(stored).await?),
            None => None,
        };
        let planned = resource.plan(object.as_ref(), config).await?;
        let action = resource.preview(object.as_ref(), &planned);
        if let (PlannedAction::Replace { .. }, Some(object)) = (&action, &object) {
            resource.check_replaceable(object, &planned.config)?;
        }
        Ok(Plan {
            action,
            attributes: resource.known_attributes(&planned),
        })
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let key = &ctx.idempotency_key;
        let stored = match &request {
            ApplyRequest::Create { .. } => None,
            ApplyRequest::Update { prior, .. } | ApplyRequest::Delete { prior, .. } => {
                StoredObject::from_private(prior.private)?
            }
        };
        let target = self.for_call(ctx, request.type_name(), stored.as_ref());
        let resource = match target.await? {
            CallTarget::Resource(resource) => resource,
            CallTarget::DataSource(source) => return source.apply(request).await,
        };
        match request {
            ApplyRequest::Create { properties, .. } => resource.create(key, properties).await,
            ApplyRequest::Update {
                prior, properties, ..
            } => match resource
                .load_or_import(stored.as_ref(), prior.physical_id)
                .await?
            {
                Some(known) => {
                    if resource.is_moved {
                        self.check_destination(ctx, request.type_name(), properties)
                            .await?;
                    }
                    resource.update(key, known, properties).await
                }
                None => Ok(Applied::Gone),
            },
            ApplyRequest::Delete { prior, .. } => {
                match resource
                    .load_or_import(stored.as_ref(), prior.physical_id)
                    .await?
                {
                    Some(known) => resource.delete(key, &known).await,
                    None => Ok(Applied::Deleted),
                }
            }
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        self.refresh(ctx, request, None).await
    }

    async fn accept_changes(
        &self,
        ctx: &CallContext,
        request: AcceptRequest<'_>,
    ) -> Result<Option<Accepted>, Failure> {
        let Some(stored) = StoredObject::from_private(request.prior.private)? else {
            return Ok(None);
        };
        match self.for_call(ctx, request.type_name, Some(&stored)).await? {
            CallTarget::Resource(resource) => resource.accept(&stored, request).await,
            CallTarget::DataSource(_) => Ok(None),
        }
    }

    async fn look_up(
        &self,
        _ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        // Objects of provider plugins cannot carry an ownership tag. Instead, a probe asks the
        // supervisor for the result of the lost call.
        Ok(None)
    }

    async fn look(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let is_lost_create = request
            .aim
            .is_some_and(|aim| aim.action == ActionKind::Create);
        if request.prior.physical_id.is_some() || !is_lost_create {
            let response = match self.for_call(ctx, request.type_name, None).await? {
                CallTarget::Resource(resource) => {
                    resource.wait_for_lost_call(&ctx.idempotency_key).await?
                }
                CallTarget::DataSource(source) => return Ok(source.probe(request)),
            };
            let is_update = request
                .aim
                .is_some_and(|aim| aim.action == ActionKind::Update);
            return self
                .refresh(ctx, request, response.filter(|_| is_update))
                .await;
        }
        let mut resource = match self.for_call(ctx, request.type_name, None).await? {
            CallTarget::Resource(resource) => resource,
            CallTarget::DataSource(_) => return Ok(Observed::absent()),
        };
        // Use the realm that was recorded with the lost call, because it may come from a secret
        // that has changed since.
        if let Some(realm) = resource.lost_realm(&ctx.idempotency_key).await? {
            let begun = StoredObject {
                realm,
                ..StoredObject::default()
            };
            let object = self.for_call(ctx, request.type_name, Some(&begun)).await?;
            if let CallTarget::Resource(object) = object {
                resource = object;
            }
        }
        let wanted = request.aim.and_then(|aim| aim.properties);
        match resource.lost_create(ctx, wanted).await? {
            Some(object) => resource.observe(object, wanted).await,
            None => Ok(Observed::absent()),
        }
    }

    async fn left_by_another_cluster(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let target = self.for_call(ctx, request.type_name, None).await?;
        match (target, request.properties) {
            (CallTarget::Resource(resource), Some(wanted)) => resource.find_leftover(wanted).await,
            _ => Ok(None),
        }
    }

    fn handed_on(&self, private: &[u8]) -> Option<Json> {
        let stored = StoredObject::from_private(private).ok().flatten()?;
        serde_json::to_value(PortableState::from_stored(&stored)).ok()
    }

    fn identity(&self, known: &[u8]) -> String {
        let known: Option<PortableState> = serde_json::from_slice(known).ok();
        known.map(|known| known.identity()).unwrap_or_default()
    }

    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        match self.for_call(ctx, request.type_name, None).await? {
            CallTarget::Resource(resource) => {
                let object = match PortableState::read(request.private)? {
                    Some(stored) => resource.adopt(&stored).await?,
                    None => resource.import(shown_id(request.physical_id)).await?,
                };
                resource.to_object(&object)
            }
            CallTarget::DataSource(_) => Err(Failure::refused("a data source cannot be imported")),
        }
    }
}
