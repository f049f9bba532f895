//! Implements [`Provider`]: resolves the resource type, cloud and normalized properties of each
//! request.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anneal_provider_core::{
    AcceptRequest, Accepted, Applied, ApplyRequest, BootTime, CallContext, Capabilities,
    ConstraintCheck, Diagnostic, Duplicate, Failure, HandoverRequest, HandoverStep, IdScope,
    IdScopeRequest, ImportRequest, LookUpRequest, ObjectState, Observed, OnChange, PlanRequest,
    PlanResponse, PlannedAction, Prior, PropertyPath, Provider, ReadRequest, SUSPENDED, TypeSchema,
    Values,
};
use async_trait::async_trait;
use serde_json::Value;
use std::time::Duration;

use crate::barbican;
use crate::cloud::Clouds;
use crate::cloud::find;
use crate::location::DeclaredChange;
use crate::nova::KeyPair;
use crate::object::{ObjectRecord, ResourceType, restore};
use crate::operation::Operation;
use crate::schema::TypeCatalog;
use crate::tenant::Keystone;

/// How long a change may take to become visible to reads. After a lost create, the engine also
/// waits for the request timeout, which depends on the cloud's settings.
const LAG: Duration = Duration::from_secs(5);

/// Maximum number of concurrent reads per type. A single listing can serve this many reads.
const READS_AT_A_TIME: u32 = 1_000;

/// The provider for the resource types of all OpenStack services.
pub struct OpenStackProvider {
    clouds: Clouds,
    types: TypeCatalog,
    kinds: BTreeMap<&'static str, Box<dyn ResourceType>>,
    schemas: Vec<TypeSchema>,
    constraints: Vec<&'static str>,
}

impl Default for OpenStackProvider {
    fn default() -> Self {
        let types = TypeCatalog::load();
        let kinds: BTreeMap<&'static str, Box<dyn ResourceType>> = crate::resource_types()
            .into_iter()
            .map(|kind| (kind.descriptor().type_name, kind))
            .collect();
        let schema = |name: &str, kind: &dyn ResourceType| {
            let mut schema = types.schema(name);
            schema.capabilities = Capabilities {
                lag: LAG,
                ..Capabilities::plain()
            };
            schema.source = Some("openstack".into());
            schema.limits.reads_at_a_time = Some(READS_AT_A_TIME);
            kind.complete_schema(&mut schema);
            schema
        };
        Self {
            schemas: kinds
                .iter()
                .map(|(name, kind)| schema(name, kind.as_ref()))
                .collect(),
            constraints: find::constraints()
                .into_iter()
                .chain(barbican::CONSTRAINTS.map(|(name, _)| name))
                .collect(),
            clouds: Clouds::default(),
            types,
            kinds,
        }
    }
}

impl OpenStackProvider {
    /// Creates a provider that can also act on behalf of Keystone users, through their trusts.
    #[must_use]
    pub fn with_keystone(keystone: &Keystone) -> Self {
        let mut provider = Self::default();
        provider.clouds.trustee = Some(keystone.trustee.clone());
        provider
    }

    fn kind(&self, type_name: &str) -> Result<(&dyn ResourceType, &TypeSchema), Failure> {
        let kind = self.kinds.get(type_name);
        let schema = self.schemas.iter().find(|schema| schema.name == type_name);
        match (kind, schema) {
            (Some(kind), Some(schema)) => Ok((kind.as_ref(), schema)),
            _ => Err(Failure::refused(format!(
                "{type_name} is not an OpenStack resource type"
            ))),
        }
    }

    /// Applies defaults and aliases to `given`, and drops the engine's `suspended` flag.
    fn normalized(&self, type_name: &str, given: &Values) -> Values {
        let mut properties = self.types.complete(type_name, given);
        // `types.complete` keeps only the properties that Heat defines (`types.json`). `restore` is
        // Anneal's own property, so copy it back from `given`.
        if let Some(request) = given.get(restore::PROPERTY).filter(|it| it.is_object()) {
            properties.insert(restore::PROPERTY.to_owned(), request.clone());
        }
        if let Some(kind) = self.kinds.get(type_name).filter(|_| is_suspended(given)) {
            kind.apply_suspension(&mut properties);
        }
        properties
    }

    async fn begin<'a>(
        &'a self,
        ctx: &'a CallContext,
        type_name: &str,
        prior: Prior<'a>,
    ) -> Result<Operation<'a>, Failure> {
        Operation::begin(&self.clouds, ctx, self.kind(type_name)?, prior).await
    }
}

#[async_trait]
impl Provider for OpenStackProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn validate(
        &self,
        type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let Ok((kind, schema)) = self.kind(type_name) else {
            return Vec::new();
        };
        let mut found = schema.check(properties, unknown);
        let is_unknown = |name: &str| unknown.iter().any(|path| path.top() == Some(name));
        let missing = self.types.missing(type_name, properties, is_unknown);
        found.extend(
            missing
                .into_iter()
                .filter(|name| schema.property(name).is_some_and(|known| !known.required))
                .map(|name| Diagnostic {
                    message: format!("required property `{name}` is missing"),
                    path: PropertyPath::property(&name),
                }),
        );
        if found.is_empty() {
            let complete = self.types.complete(type_name, properties);
            found.extend(kind.check(&complete, unknown));
        }
        found
    }

    fn constraints(&self) -> &[&'static str] {
        &self.constraints
    }

    async fn check_constraint(&self, config: &Value, name: &str, value: &Value) -> ConstraintCheck {
        let Some(reference) = anneal_provider_core::value::as_text(value) else {
            return ConstraintCheck::Refused("expected a name or an ID".to_owned());
        };
        let cloud = match self.clouds.cloud(config).await {
            Ok(cloud) => cloud,
            Err(failure) => return ConstraintCheck::NotKnown(failure.message),
        };
        match barbican::CONSTRAINTS.into_iter().find(|it| it.0 == name) {
            Some((_, objects)) => barbican::check_constraint(&cloud, objects, &reference).await,
            None => cloud.check(name, &reference).await,
        }
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let Some(prior) = request.prior else {
            return Ok(PlanResponse::create());
        };
        let (kind, schema) = self.kind(request.type_name)?;
        // The stack's cloud configuration has changed. Log in to find out whether the new values
        // really select a different project or region, which requires a replacement. Only Keystone
        // can resolve the values.
        if DeclaredChange::between(schema, prior.private, request.config).is_any() {
            let ctx = planning_context(request.config);
            let operation = self.begin(&ctx, request.type_name, prior).await?;
            if let Some(because) = operation.declared_move().await? {
                return Ok(PlanResponse {
                    action: PlannedAction::Replace { because },
                    attributes: Values::new(),
                });
            }
        }
        let properties = self.normalized(request.type_name, request.properties);
        let mut changed = match ObjectRecord::from_bytes(prior.private) {
            Some(record) => record.changed(schema, &properties),
            None => Vec::new(),
        };
        changed.retain(|path| !request.unknown.iter().any(|unknown| path.covers(unknown)));
        let names = changed
            .iter()
            .filter_map(|path| path.top().map(str::to_owned));
        let by_policy = kind.replaced_by_policy(&properties, &names.collect());
        let replaces = |path: &PropertyPath| {
            let known = path.top().and_then(|name| schema.property(name));
            known.is_some_and(|property| {
                property.update == OnChange::Replace || by_policy.contains(&property.name)
            })
        };
        let because: Vec<PropertyPath> = changed
            .iter()
            .filter(|path| replaces(path))
            .cloned()
            .collect();
        changed.extend(request.unknown.iter().cloned());
        let action = match (because.is_empty(), changed.is_empty()) {
            (false, _) => PlannedAction::Replace { because },
            (true, false) => PlannedAction::Update { changed },
            (true, true) => PlannedAction::Nothing,
        };
        Ok(PlanResponse {
            action,
            attributes: Values::new(),
        })
    }

    fn data_loss_risk(
        &self,
        type_name: &str,
        properties: &Values,
        changed: &[String],
    ) -> Option<String> {
        let kind = self.kinds.get(type_name)?;
        let changed = changed.iter().cloned().collect();
        kind.data_loss_risk(properties, &changed).map(str::to_owned)
    }

    fn creates_replacement_first(
        &self,
        type_name: &str,
        prior: Prior<'_>,
        properties: &Values,
    ) -> bool {
        type_name == KeyPair::TYPE_NAME && KeyPair::creates_replacement_first(prior, properties)
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let type_name = request.type_name();
        let stored = match request {
            ApplyRequest::Create { .. } => Prior::default(),
            ApplyRequest::Update { prior, .. } | ApplyRequest::Delete { prior, .. } => prior,
        };
        let operation = self.begin(ctx, type_name, stored).await?;
        let flow = operation.flow();
        let complete = |prior: Prior<'_>| {
            let properties = prior.properties;
            properties.map(|properties| self.normalized(type_name, properties))
        };
        match request {
            ApplyRequest::Create { properties, .. } => {
                let complete = self.normalized(type_name, properties);
                let created = operation.applied(flow.create(&complete).await)?;
                flow.sync_suspension(created, false, is_suspended(properties))
                    .await
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => {
                if let Some(because) = operation.declared_move().await? {
                    return Ok(Applied::NeedsReplace { because });
                }
                let before = complete(prior);
                let was_suspended = prior.properties.is_some_and(is_suspended);
                let prior = Prior {
                    properties: before.as_ref(),
                    ..prior
                };
                let template_properties = self.normalized(type_name, properties);
                let updated = if was_suspended == is_suspended(properties) {
                    flow.update(prior, &template_properties).await
                } else {
                    flow.update_for_suspension(prior, &template_properties)
                        .await
                };
                let updated = operation.applied(updated)?;
                flow.sync_suspension(updated, was_suspended, is_suspended(properties))
                    .await
            }
            ApplyRequest::Delete {
                prior, half_made, ..
            } => {
                if operation.is_foreign().await? {
                    // The object now has another owner, so do not delete it. `is_foreign` has
                    // already emitted a warning. Return `Deleted` instead of `Gone`, because the
                    // engine discards warnings for `Gone`.
                    return Ok(Applied::Deleted);
                }
                let before = complete(prior);
                let prior = Prior {
                    properties: before.as_ref(),
                    ..prior
                };
                flow.delete(prior, half_made).await
            }
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let operation = self.begin(ctx, request.type_name, request.prior).await?;
        operation.require_same_location().await?;
        let aimed = request.aim.and_then(|aim| aim.properties);
        let aimed = aimed.map(|properties| self.normalized(request.type_name, properties));
        let aim = request.aim.map(|aim| anneal_provider_core::Aim {
            properties: aimed.as_ref(),
            ..aim
        });
        let observed = operation.flow().read(request.prior, aim).await?;
        Ok(operation.observed(observed))
    }

    async fn accept_changes(
        &self,
        ctx: &CallContext,
        request: AcceptRequest<'_>,
    ) -> Result<Option<Accepted>, Failure> {
        let operation = self.begin(ctx, request.type_name, request.prior).await?;
        if operation.declared_move().await?.is_some() {
            return Ok(None);
        }
        let complete = |properties: &Values| self.normalized(request.type_name, properties);
        let accepted = operation.flow().accept(request, complete).await?;
        Ok(accepted.map(|(properties, record)| {
            let state = operation.with_location(ObjectState {
                private: record.to_bytes(),
                ..ObjectState::default()
            });
            Accepted {
                properties,
                private: state.private,
            }
        }))
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let operation = self.begin(ctx, request.type_name, Prior::default()).await?;
        let flow = operation.flow();
        let properties = request
            .properties
            .map(|given| self.types.complete(request.type_name, given));
        flow.kind.find(&flow.call, properties.as_ref()).await
    }

    async fn request_timeout(
        &self,
        ctx: &CallContext,
        _request: ReadRequest<'_>,
    ) -> Result<Duration, Failure> {
        let cloud = self.clouds.cloud(&ctx.config).await?;
        Ok(cloud.session.request_timeout)
    }

    async fn duplicates(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Vec<Duplicate>, Failure> {
        let (type_name, prior) = (request.type_name, request.prior);
        let Some(own_id) = prior.physical_id else {
            return Ok(Vec::new());
        };
        let operation = self.begin(ctx, type_name, prior).await?;
        operation.require_same_location().await?;
        let properties = (prior.properties).map(|given| self.normalized(type_name, given));
        let flow = operation.flow();
        flow.duplicates(own_id, properties.as_ref()).await
    }

    async fn left_by_another_cluster(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let operation = self.begin(ctx, request.type_name, Prior::default()).await?;
        let flow = operation.flow();
        let properties = request
            .properties
            .map(|given| self.types.complete(request.type_name, given));
        flow.find_leftover(&properties.unwrap_or_default()).await
    }

    fn duplicate_risk(&self, _type_name: &str, _properties: &Values) -> Option<String> {
        // Adoption cannot miss an existing object, so duplicates are not a risk. Every object can
        // be found by its ownership tag or name, and an association by the objects that it
        // connects. An ambiguous match is an error.
        None
    }

    fn id_scope(&self, request: IdScopeRequest<'_>) -> IdScope {
        crate::id_scope::id_scope(request)
    }

    fn is_import_alias(&self, type_name: &str, given: &str, physical_id: &str) -> bool {
        self.kind(type_name)
            .is_ok_and(|(kind, _)| kind.is_import_alias(given, physical_id))
    }

    fn handed_on(&self, private: &[u8]) -> Option<Value> {
        crate::orchestration::resource_data(private)
            .or_else(|| crate::swift::resource_data(private))
    }

    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let operation = self.begin(ctx, request.type_name, Prior::default()).await?;
        let flow = operation.flow();
        let properties = self.normalized(request.type_name, request.properties);
        let exported: Values = serde_json::from_slice(request.private).unwrap_or_default();
        let id = flow.kind.exported_id(&exported);
        let id = id.as_deref().unwrap_or(request.physical_id);
        let mut imported = flow.import_object(id, request.private, &properties).await?;
        flow.kind.restore_exported(&mut imported, &exported);
        Ok(operation.with_location(imported))
    }

    async fn hand_over(
        &self,
        ctx: &CallContext,
        request: HandoverRequest<'_>,
    ) -> Result<(), Failure> {
        let operation = self.begin(ctx, request.type_name, request.predecessor);
        let operation = operation.await?;
        // If the new object is in another cloud, region or project, do not transfer ports or
        // addresses. The session is connected to that new location, where the names in the old
        // properties could match unrelated objects.
        if operation.declared_move().await?.is_some() {
            return Ok(());
        }
        let flow = operation.flow();
        let complete = |given: &Values| self.normalized(request.type_name, given);
        let properties = request.predecessor.properties.map(complete);
        let prior = Prior {
            properties: properties.as_ref(),
            ..request.predecessor
        };
        match request.step {
            HandoverStep::Release { successor } => {
                let successor = &complete(successor);
                flow.hand_over(prior, HandoverStep::Release { successor })
                    .await
            }
            step => flow.hand_over(prior, step).await,
        }
    }
}

/// Builds the context for reads during planning, when there is no instance, lease or deadline.
fn planning_context(config: &Value) -> CallContext {
    CallContext {
        instance_id: String::new(),
        idempotency_key: String::new(),
        fencing_token: 0,
        host_bound: false,
        stack: Arc::default(),
        resource: Arc::default(),
        not_after: BootTime::NEVER,
        lease: tokio::sync::watch::channel(BootTime::NEVER).1,
        cancel: Default::default(),
        host_dir: Arc::from(Path::new("")),
        seals: Default::default(),
        signal_url: Arc::default(),
        config: Arc::new(config.clone()),
        nested_id: None,
        progress: None,
    }
}

/// Returns whether `properties` request that the object be suspended.
fn is_suspended(properties: &Values) -> bool {
    properties.get(SUSPENDED) == Some(&Value::Bool(true))
}
