//! The provider: which type a question is about, in which cloud, and with which properties.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anneal_provider::{
    Applied, ApplyRequest, BootTime, CallContext, Capabilities, Checked, Diagnostic, Failure,
    HandoverRequest, HandoverStep, IdScope, IdScopeRequest, ImportRequest, LookUpRequest, Made,
    Observed, OnChange, Plan, PlanRequest, PlannedAction, Prior, PropertyPath, Provider,
    ReadRequest, SUSPENDED, TypeSchema, Values,
};
use async_trait::async_trait;
use serde_json::Value;
use std::time::Duration;

use crate::cloud::Clouds;
use crate::cloud::find;
use crate::location::DeclaredChange;
use crate::object::{Kept, ResourceType};
use crate::operation::Operation;
use crate::schema::Types;
use crate::tenant::Keystone;

/// After a call was lost, its service may still be carrying it out.
const LAG: Duration = Duration::from_secs(5);

/// So many are looked at by one listing.
const READS_AT_A_TIME: u32 = 1_000;

/// The provider of `OS::Neutron`, `OS::Nova` and `OS::Cinder`.
pub struct OpenStackProvider {
    clouds: Clouds,
    types: Types,
    kinds: BTreeMap<&'static str, Box<dyn ResourceType>>,
    schemas: Vec<TypeSchema>,
    constraints: Vec<&'static str>,
}

impl Default for OpenStackProvider {
    fn default() -> Self {
        let types = Types::read();
        let kinds: BTreeMap<&'static str, Box<dyn ResourceType>> = crate::kinds()
            .into_iter()
            .map(|kind| (kind.object().type_name, kind))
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
            constraints: find::constraints(),
            clouds: Clouds::default(),
            types,
            kinds,
        }
    }
}

impl OpenStackProvider {
    /// One that also acts with the rights that others have handed on.
    #[must_use]
    pub fn for_tenants_of(keystone: &Keystone) -> Self {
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
                "{type_name} is no type of OpenStack"
            ))),
        }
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

    async fn check_constraint(&self, config: &Value, name: &str, value: &Value) -> Checked {
        let Some(called) = anneal_provider::value::as_text(value) else {
            return Checked::Refused("a name or an id is expected".to_owned());
        };
        match self.clouds.cloud(config).await {
            Ok(cloud) => cloud.check(name, &called).await,
            Err(failure) => Checked::NotKnown(failure.message),
        }
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let Some(prior) = request.prior else {
            return Ok(Plan::create());
        };
        let (kind, schema) = self.kind(request.type_name)?;
        // Only Keystone can tell whether a changed configuration names another place.
        if DeclaredChange::between(schema, prior.private, request.config).is_any() {
            let ctx = planning_context(request.config);
            let operation = self.begin(&ctx, request.type_name, prior).await?;
            if let Some(because) = operation.declared_move().await? {
                return Ok(Plan {
                    action: PlannedAction::Replace { because },
                    attributes: Values::new(),
                });
            }
        }
        let properties = self
            .types
            .complete(request.type_name, &awake(request.properties));
        let mut changed = match Kept::of(prior.private) {
            Some(kept) => kept.changed(schema, &properties),
            None => Vec::new(),
        };
        changed.retain(|path| !request.unknown.iter().any(|unknown| path.covers(unknown)));
        let names = changed
            .iter()
            .filter_map(|path| path.top().map(str::to_owned));
        let by_policy = kind.replaces(&properties, &names.collect());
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
        Ok(Plan {
            action,
            attributes: Values::new(),
        })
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
            properties.map(|properties| self.types.complete(type_name, &awake(properties)))
        };
        match request {
            ApplyRequest::Create { properties, .. } => {
                let complete = self.types.complete(type_name, &awake(properties));
                let created = operation.applied(flow.create(&complete).await)?;
                flow.sleep(created, false, sleeps(properties)).await
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => {
                if let Some(because) = operation.declared_move().await? {
                    return Ok(Applied::NeedsReplace { because });
                }
                let before = complete(prior);
                let slept = prior.properties.is_some_and(sleeps);
                let prior = Prior {
                    properties: before.as_ref(),
                    ..prior
                };
                let properties_awake = self.types.complete(type_name, &awake(properties));
                let updated = operation.applied(flow.update(prior, &properties_awake).await)?;
                flow.sleep(updated, slept, sleeps(properties)).await
            }
            ApplyRequest::Delete { prior, .. } => {
                operation.require_same_location().await?;
                if operation.is_foreign().await? {
                    // The engine drops the remark of a `Gone` result.
                    return Ok(Applied::Deleted);
                }
                let before = complete(prior);
                let prior = Prior {
                    properties: before.as_ref(),
                    ..prior
                };
                flow.delete(prior).await
            }
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let operation = self.begin(ctx, request.type_name, request.prior).await?;
        operation.require_same_location().await?;
        let aimed = request.aim.and_then(|aim| aim.properties);
        let aimed =
            aimed.map(|properties| self.types.complete(request.type_name, &awake(properties)));
        let aim = request.aim.map(|aim| anneal_provider::Aim {
            properties: aimed.as_ref(),
            ..aim
        });
        let observed = operation.flow().read(request.prior, aim).await?;
        Ok(operation.observed(observed))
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
        // Every type is found by its tag, its name or its ends, and an ambiguous match is an error.
        None
    }

    fn id_scope(&self, request: IdScopeRequest<'_>) -> IdScope {
        crate::id_scope::of(request)
    }

    fn is_import_alias(&self, type_name: &str, given: &str, physical_id: &str) -> bool {
        self.kind(type_name)
            .is_ok_and(|(kind, _)| kind.is_import_alias(given, physical_id))
    }

    async fn import(&self, ctx: &CallContext, request: ImportRequest<'_>) -> Result<Made, Failure> {
        let operation = self.begin(ctx, request.type_name, Prior::default()).await?;
        let flow = operation.flow();
        let properties = self
            .types
            .complete(request.type_name, &awake(request.properties));
        let made = flow.import(request.physical_id, &properties).await?;
        Ok(operation.made(made))
    }

    async fn hand_over(
        &self,
        ctx: &CallContext,
        request: HandoverRequest<'_>,
    ) -> Result<(), Failure> {
        let operation = self.begin(ctx, request.type_name, request.predecessor);
        let operation = operation.await?;
        // The configuration is the successor's, and names resolve differently in another location.
        if operation.declared_move().await?.is_some() {
            return Ok(());
        }
        let flow = operation.flow();
        let complete = |given: &Values| self.types.complete(request.type_name, &awake(given));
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

/// A context for the reads of a plan, which has no instance, lease or deadline.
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

/// Whether an object with these properties is to sleep.
fn sleeps(properties: &Values) -> bool {
    properties.get(SUSPENDED) == Some(&Value::Bool(true))
}

/// The properties that a template gives it.
fn awake(properties: &Values) -> Values {
    let mut properties = properties.clone();
    properties.remove(SUSPENDED);
    properties
}
