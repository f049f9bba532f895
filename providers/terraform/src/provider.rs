//! Terraform's providers as the engine knows providers: whichever is meant, the configuration of a call names it.

mod offline;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anneal_provider::{
    ActionKind, Applied, ApplyRequest, CallContext, Companion, Diagnostic, Failure, Hosts,
    ImportRequest, Lenders, LookUpRequest, Made, Observed, Plan, PlanRequest, PlannedAction,
    Provider, ReadRequest, TypeSchema, Values, When, default_host_dir, own_id, shown_id,
};
use async_trait::async_trait;
use serde_json::Value as Json;

use crate::data_source::DataSource;
use crate::install::{Address, Chosen, Constraint, Places, choose, here, program_here};
use crate::keeper;
use crate::kept::Kept;
use crate::known::Known;
use crate::program::own_name;
use crate::provider::offline::{Types, upgraded};
use crate::realm::Realm;
use crate::resource::Resource;
use crate::schema::Schema;
use crate::session::{Place, Sessions};
use crate::wire::ApplyResourceChangeResponse;

/// Runs Terraform's providers.
#[derive(Clone)]
pub struct TerraformProviders {
    hosted: Arc<Hosted>,
}

impl TerraformProviders {
    /// The processes that keep providers are started from `companion`: a program that calls
    /// [`companion_main`](crate::companion_main).
    ///
    /// `warn` is called once if Terraform's settings have a problem that is not an error.
    pub fn new(companion: &Companion, warn: fn(&str)) -> Self {
        Self {
            hosted: Arc::new(Hosted {
                sessions: Sessions::new(companion.clone(), warn),
                schemas: vec![of_all()],
            }),
        }
    }

    /// The schema of a type of a [chosen](Hosts::choose) provider, by the name that templates know; none if there is no such type.
    ///
    /// # Errors
    /// Why the provider can't tell, for people.
    pub async fn schema(
        &self,
        program: &Json,
        type_name: &str,
    ) -> Result<Option<Arc<Schema>>, String> {
        let program = self.hosted.program(program).await;
        let program = program.map_err(|failure| failure.message)?;
        let schema = program.schema(type_name).await;
        schema.map_err(|failure| failure.message)
    }

    /// The schema of a chosen provider's own configuration.
    ///
    /// # Errors
    /// Why the provider can't tell, for people.
    pub async fn config_schema(&self, program: &Json) -> Result<Arc<Schema>, String> {
        let program = self.hosted.program(program).await;
        let program = program.map_err(|failure| failure.message)?;
        let schema = program.config_schema().await;
        schema.map_err(|failure| failure.message)
    }

    /// A state of a type, as the provider's present schema has it.
    ///
    /// # Errors
    /// Why the provider can't tell, for people. A newer one has written it, most often.
    pub async fn upgraded(
        &self,
        program: &Json,
        type_name: &str,
        known: &Known,
    ) -> Result<Values, String> {
        let program = self.hosted.program(program).await;
        let program = program.map_err(|failure| failure.message)?;
        let upgraded = upgraded(&self.hosted.sessions, &program, type_name, known).await;
        upgraded.map_err(|failure| failure.message)
    }
}

/// What holds for every type of such a provider.
fn of_all() -> TypeSchema {
    let mut schema = TypeSchema::new("terraform", "A type of a provider of Terraform.");
    schema.source = Some("terraform".into());
    schema.any_property = true;
    schema.any_attribute = true;
    // Names are unique in most services: as Terraform does it, the old object goes first.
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
        let before: Option<Chosen> =
            before.and_then(|before| serde_json::from_value(before.clone()).ok());
        let places = self.places()?;
        let chosen = choose(&places, &address, &constraint, before.as_ref()).await;
        let chosen = chosen.map_err(|error| error.to_string())?;
        serde_json::to_value(chosen).map_err(|error| error.to_string())
    }

    async fn names(&self, program: &Json) -> Result<Vec<String>, String> {
        let program = self.hosted.program(program).await;
        Ok(program.map_err(|failure| failure.message)?.names().await)
    }

    async fn types(&self, program: &Json, names: &[&str]) -> Result<Arc<dyn Provider>, String> {
        let program = self.hosted.program(program).await;
        let program = program.map_err(|failure| failure.message)?;
        let types = Types::of(Arc::clone(&self.hosted), program, names).await;
        Ok(Arc::new(types.map_err(|failure| failure.message)?))
    }

    fn borrow_from(&self, lenders: Arc<dyn Lenders>) {
        self.hosted.sessions.borrow_from(lenders);
    }

    async fn here(&self, source: &str, versions: &str) -> Result<Option<Json>, String> {
        let source: Address = source.parse().map_err(|error| format!("{error}"))?;
        let versions: Constraint = versions.parse().map_err(|error| format!("{error}"))?;
        let here = here(&self.places()?, &source, &versions).await;
        let program = here
            .map_err(|error| error.to_string())?
            .map(serde_json::to_value);
        program.transpose().map_err(|error| error.to_string())
    }

    async fn file(&self, program: &Json) -> Result<Option<PathBuf>, String> {
        let chosen = serde_json::from_value(program.clone()).map_err(|error| error.to_string())?;
        let file = program_here(&self.places()?, &chosen).await;
        file.map_err(|error| error.to_string())
    }

    fn forget_calls(&self, host_dir: &Path, is_needed: &dyn Fn(&str) -> bool) -> io::Result<()> {
        keeper::forget(host_dir, is_needed)
    }

    fn provider(&self) -> Arc<dyn Provider> {
        Arc::clone(&self.hosted) as Arc<dyn Provider>
    }
}

impl TerraformProviders {
    fn places(&self) -> Result<Places, String> {
        let places = self.hosted.sessions.places(&default_host_dir());
        places.map_err(|error| error.to_string())
    }
}

/// All providers that run for this engine.
pub(crate) struct Hosted {
    pub(crate) sessions: Sessions,
    schemas: Vec<TypeSchema>,
}

/// What a call is about.
enum Asked<'a> {
    Resource(Resource<'a>),
    DataSource(DataSource<'a>),
}

impl Hosted {
    async fn program(&self, program: &Json) -> Result<Arc<crate::program::Program>, Failure> {
        let chosen: Chosen = serde_json::from_value(program.clone())
            .map_err(|error| Failure::refused(format!("no provider: {error}")))?;
        self.sessions.program(&Place::of_preview(), &chosen).await
    }

    async fn asked<'a>(
        &'a self,
        place: &Place,
        config: &Json,
        type_name: &'a str,
        ctx: Option<&'a CallContext>,
        kept: Option<&Kept>,
    ) -> Result<Asked<'a>, Failure> {
        let wanted = Realm::of(config);
        let realm = kept.and_then(|kept| Realm::read(&kept.realm));
        let realm = realm.unwrap_or_else(|| wanted.clone());
        // Somebody may only have written down the region that was in use all along.
        if realm != wanted
            && !realm.contradicts(&wanted)
            && let Some(kept) = kept.filter(|kept| !kept.state.is_empty())
            && let Asked::Resource(resource) =
                self.within(wanted, place, config, type_name, ctx).await?
        {
            if resource.surely_has(kept).await? {
                return Ok(Asked::Resource(resource));
            }
            let original = self.within(realm, place, config, type_name, ctx).await?;
            let is_same = match &original {
                Asked::Resource(original) => resource.reads_same_object(original, kept).await?,
                Asked::DataSource(_) => false,
            };
            return Ok(if is_same {
                Asked::Resource(resource)
            } else {
                original
            });
        }
        self.within(realm, place, config, type_name, ctx).await
    }

    async fn within<'a>(
        &'a self,
        realm: Realm,
        place: &Place,
        config: &Json,
        type_name: &'a str,
        ctx: Option<&'a CallContext>,
    ) -> Result<Asked<'a>, Failure> {
        let instance = ctx.map_or("", |ctx| &ctx.instance_id);
        let session = self.sessions.of(place, &realm.lead_here(config)).await?;
        let schema = session.program.schema(type_name).await?;
        let schema = schema.ok_or_else(|| {
            let provider = &session.program.name;
            Failure::refused(format!("{provider} has no type {type_name}"))
        })?;
        let of = schema.block.implied_type();
        let (name, is_data_source) = own_name(type_name);
        Ok(match is_data_source {
            true => Asked::DataSource(DataSource {
                sessions: &self.sessions,
                session,
                type_name: name,
                schema,
                of,
                instance,
            }),
            false => Asked::Resource(Resource {
                sessions: &self.sessions,
                session,
                type_name: name,
                schema,
                of,
                instance,
                ctx,
                is_moved: realm != Realm::of(config),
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
        let kept = Kept::of(request.prior.private)?;
        let asked = self.for_call(ctx, request.type_name, kept.as_ref());
        let resource = match asked.await? {
            Asked::Resource(resource) => resource,
            Asked::DataSource(source) => return source.observe(request.prior),
        };
        let Some(kept) = kept else {
            let there = match request.prior.physical_id {
                Some(id) => match own_id(id) {
                    Some(own) => resource.heard_of(own).await?,
                    // An external object (`external_id`) is only read.
                    None => Some(resource.import(id).await?),
                },
                None => None,
            };
            return match there {
                Some(there) => resource.observe(there, None).await,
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
                    .after_lost_update(&kept, key, wanted, response)
                    .await?
            }
            None => resource.there(&kept).await?,
        };
        let Some(there) = resource.refresh_owned(&known).await? else {
            return Ok(Observed::absent());
        };
        resource.observe(there, wanted).await
    }

    /// Checks that the current provider configuration can plan a new object. An object that moves to
    /// another region or account may be deleted before its successor is created.
    async fn check_destination(
        &self,
        ctx: &CallContext,
        type_name: &str,
        properties: &Values,
    ) -> Result<(), Failure> {
        if let Asked::Resource(resource) = self.for_call(ctx, type_name, None).await? {
            let config = resource.config(properties, &[])?;
            resource.plan(None, config).await?;
        }
        Ok(())
    }

    async fn for_call<'a>(
        &'a self,
        ctx: &'a CallContext,
        type_name: &'a str,
        kept: Option<&Kept>,
    ) -> Result<Asked<'a>, Failure> {
        let place = Place::of(ctx);
        self.asked(&place, &ctx.config, type_name, Some(ctx), kept)
            .await
    }
}

/// What was kept of an object that was made.
fn kept(private: &[u8]) -> Result<Kept, Failure> {
    Kept::of(private)?.ok_or_else(|| {
        Failure::cannot_tell("nothing was kept of it by which its provider could find it")
    })
}

#[async_trait]
impl Provider for Hosted {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn validate(
        &self,
        _type_name: &str,
        _properties: &Values,
        _unknown: &[anneal_provider::PropertyPath],
    ) -> Vec<Diagnostic> {
        // The types that a template names are asked: see `offline`.
        Vec::new()
    }

    fn is_same_place(&self, made_under: &Json, now: &Json) -> bool {
        // In doubt the object is asked for: see `asked`.
        !Realm::of(made_under).contradicts(&Realm::of(now))
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let place = Place::of_preview();
        // A data source keeps nothing.
        let prior = request.prior.filter(|_| !own_name(request.type_name).1);
        let kept = prior.map(|prior| kept(prior.private)).transpose()?;
        let (config, type_name) = (request.config, request.type_name);
        let asked = self.asked(&place, config, type_name, None, kept.as_ref());
        let resource = match asked.await? {
            Asked::Resource(resource) => resource,
            Asked::DataSource(source) => return source.plan(request),
        };
        let config = resource.config(request.properties, request.unknown)?;
        let there = match &kept {
            Some(kept) => Some(resource.there(kept).await?),
            None => None,
        };
        let planned = resource.plan(there.as_ref(), config).await?;
        let action = resource.preview(there.as_ref(), &planned);
        if let (PlannedAction::Replace { .. }, Some(there)) = (&action, &there) {
            resource.check_replaceable(there, &planned.config)?;
        }
        Ok(Plan {
            action,
            attributes: resource.known(&planned),
        })
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let key = &ctx.idempotency_key;
        let kept = match &request {
            ApplyRequest::Create { .. } => None,
            ApplyRequest::Update { prior, .. } | ApplyRequest::Delete { prior, .. } => {
                Kept::of(prior.private)?
            }
        };
        let asked = self.for_call(ctx, request.type_name(), kept.as_ref());
        let resource = match asked.await? {
            Asked::Resource(resource) => resource,
            Asked::DataSource(source) => return source.apply(request).await,
        };
        match request {
            ApplyRequest::Create { properties, .. } => resource.create(key, properties).await,
            ApplyRequest::Update {
                prior, properties, ..
            } => match resource.known_by(kept.as_ref(), prior.physical_id).await? {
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
                match resource.known_by(kept.as_ref(), prior.physical_id).await? {
                    Some(known) => resource.delete(key, &known).await,
                    None => Ok(Applied::Deleted),
                }
            }
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        self.refresh(ctx, request, None).await
    }

    async fn look_up(
        &self,
        _ctx: &CallContext,
        _request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        // No mark can be put on what a provider makes: `look` asks the process that made it.
        Ok(None)
    }

    async fn look(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let is_lost_create = request
            .aim
            .is_some_and(|aim| aim.action == ActionKind::Create);
        if request.prior.physical_id.is_some() || !is_lost_create {
            let response = match self.for_call(ctx, request.type_name, None).await? {
                Asked::Resource(resource) => resource.lost_ended(&ctx.idempotency_key).await?,
                Asked::DataSource(_) => None,
            };
            let is_update = request
                .aim
                .is_some_and(|aim| aim.action == ActionKind::Update);
            return self
                .refresh(ctx, request, response.filter(|_| is_update))
                .await;
        }
        let mut resource = match self.for_call(ctx, request.type_name, None).await? {
            Asked::Resource(resource) => resource,
            Asked::DataSource(_) => return Ok(Observed::absent()),
        };
        // What was secret in the configuration may be another by now, and leads elsewhere.
        if let Some(realm) = resource.lost_realm(&ctx.idempotency_key).await? {
            let begun = Kept {
                realm,
                ..Kept::default()
            };
            let there = self.for_call(ctx, request.type_name, Some(&begun)).await?;
            if let Asked::Resource(there) = there {
                resource = there;
            }
        }
        let wanted = request.aim.and_then(|aim| aim.properties);
        match resource.lost_create(ctx, wanted).await? {
            Some(there) => resource.observe(there, wanted).await,
            None => Ok(Observed::absent()),
        }
    }

    async fn left_by_another_cluster(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let asked = self.for_call(ctx, request.type_name, None).await?;
        match (asked, request.properties) {
            (Asked::Resource(resource), Some(wanted)) => resource.left_over(wanted).await,
            _ => Ok(None),
        }
    }

    fn handed_on(&self, private: &[u8]) -> Option<Json> {
        let kept = Kept::of(private).ok().flatten()?;
        serde_json::to_value(Known::of(&kept)).ok()
    }

    fn identity(&self, known: &[u8]) -> String {
        let known: Option<Known> = serde_json::from_slice(known).ok();
        known.map(|known| known.identity()).unwrap_or_default()
    }

    async fn import(&self, ctx: &CallContext, request: ImportRequest<'_>) -> Result<Made, Failure> {
        match self.for_call(ctx, request.type_name, None).await? {
            Asked::Resource(resource) => {
                let there = match Known::read(request.private)? {
                    Some(kept) => resource.take_over(&kept).await?,
                    None => resource.import(shown_id(request.physical_id)).await?,
                };
                resource.known_as(&there)
            }
            Asked::DataSource(_) => Err(Failure::refused(
                "a data source makes nothing that could be taken over",
            )),
        }
    }
}
