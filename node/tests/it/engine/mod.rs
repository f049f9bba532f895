//! A fake provider and stack helpers for the engine tests.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use anneal_node::submit::{
    ChangeContext, Claim, Compiler, ReceivedSubmission, SubmitError, SubmittedFile, Submitter,
};
use anneal_node::{Config, Member};
use anneal_proto::v1;
use anneal_provider::{
    Applied, ApplyRequest, AttributeSchema, CallContext, Failure, ImportRequest, Kind,
    LookUpRequest, ObjectState, Observed, PlanRequest, PlanResponse, PlannedAction, PropertySchema,
    Provider, ReadRequest, Registry, TypeSchema, Values,
};
use anneal_statemachine::command::Change;
use anneal_statemachine::id::{RequestId, StackId};
use anneal_statemachine::view::Status;
use anneal_test_support::{TEST_TIMEOUT, eventually_async};
use async_trait::async_trait;

use crate::cluster::{config, until_leading};

/// Returns a configuration with short leases, so that a lease can expire within a test.
pub(crate) fn short_lease_config(directory: &Path, join: &[&str], host: &str) -> Config {
    let mut config = config(directory, join);
    config.host_id = Some(host.into());
    config.capacity = 64;
    config.leases.heartbeat_ms = 200;
    config.leases.lease_ms = 1_500;
    config.leases.margin_ms = 300;
    config
}

/// Property value that makes every update fail.
pub(crate) const IMPOSSIBLE: &str = "impossible";

/// A special property value for tests. Updating a resource to this value makes the fake provider
/// demand a replacement, although the plan did not predict a replacement.
pub(crate) const NEEDS_REPLACEMENT: &str = "needs-replacement";

/// Number of concurrent reads of `Test::Listed` objects that the fake cloud waits for. Each read
/// blocks until this number is reached.
pub(crate) const LISTED: usize = 300;

/// A resource type whose objects have no ownership tag.
pub(crate) const TIE: &str = "Test::Tie";

/// An object in the fake cloud.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FakeObject {
    pub(crate) value: String,
    pub(crate) writes: u32,
}

/// A fake cloud shared by all engines. Objects are keyed by instance id.
pub(crate) struct FakeCloud {
    pub(crate) objects: Mutex<BTreeMap<String, FakeObject>>,
    /// Resources whose next create takes effect and then hangs.
    pub(crate) hang_after_effect: Mutex<Vec<String>>,
    /// Resources whose next create hangs without taking effect.
    pub(crate) hang_before_effect: Mutex<Vec<String>>,
    /// A record of the provider calls that changed the fake cloud, as `(action, resource name)`.
    pub(crate) effects: Mutex<Vec<(&'static str, String)>>,
    /// Names of the resources that were probed. A probe looks up an object to learn the outcome of
    /// an interrupted call.
    pub(crate) probes: Mutex<Vec<String>>,
    /// Names of the resources for which the next create call panics without creating an object.
    pub(crate) panics: Mutex<Vec<String>>,
    /// Resources whose next call blocks until [`FakeCloud::release`] is called.
    pub(crate) held: Mutex<Vec<String>>,
    released: tokio::sync::Semaphore,
    /// Blocks reads of `Test::Listed` objects until `LISTED` reads are waiting.
    listing: tokio::sync::Barrier,
    /// Operation and provider configuration of each call on a `Test::Rented` resource.
    pub(crate) configured_calls: Mutex<Vec<(&'static str, serde_json::Value)>>,
    /// Total number of reads.
    pub(crate) reads: std::sync::atomic::AtomicUsize,
}

impl FakeCloud {
    pub(crate) fn new() -> Self {
        Self {
            objects: Mutex::default(),
            hang_after_effect: Mutex::default(),
            hang_before_effect: Mutex::default(),
            effects: Mutex::default(),
            probes: Mutex::default(),
            panics: Mutex::default(),
            held: Mutex::default(),
            configured_calls: Mutex::default(),
            released: tokio::sync::Semaphore::new(0),
            listing: tokio::sync::Barrier::new(LISTED),
            reads: Default::default(),
        }
    }

    /// Creates an unmanaged object with the physical id `thing-KEY`.
    pub(crate) fn insert_unmanaged(&self, key: &str, value: &str) {
        let object = FakeObject {
            value: value.to_owned(),
            writes: 0,
        };
        self.objects.lock().unwrap().insert(key.to_owned(), object);
    }

    /// Returns the value of an object, if the object exists.
    pub(crate) fn value_of(&self, key: &str) -> Option<String> {
        let objects = self.objects.lock().unwrap();
        objects.get(key).map(|object| object.value.clone())
    }

    /// Lets one blocked provider call continue. A call blocks if its resource is listed in `held`.
    pub(crate) fn release(&self) {
        self.released.add_permits(1);
    }

    async fn until_released(&self, ctx: &CallContext) {
        if take(&self.held, &ctx.resource) {
            ctx.report_waiting(true);
            let permit = self.released.acquire().await;
            permit.expect("the semaphore is never closed").forget();
        }
    }

    pub(crate) fn reads(&self) -> usize {
        self.reads.load(std::sync::atomic::Ordering::Acquire)
    }

    pub(crate) fn effects_on(&self, resource: &str) -> Vec<&'static str> {
        let effects = self.effects.lock().unwrap();
        let of = effects.iter().filter(|(_, name)| name == resource);
        of.map(|(action, _)| *action).collect()
    }
}

/// The provider for a [`FakeCloud`].
pub(crate) struct FakeCloudProvider {
    pub(crate) world: Arc<FakeCloud>,
    schemas: Vec<TypeSchema>,
}

impl FakeCloudProvider {
    fn new(world: Arc<FakeCloud>) -> Self {
        let mut schema = TypeSchema::new("Test::Thing", "An object in the fake cloud.");
        let value = PropertySchema::new("value", &[Kind::String], "The value to store.").required();
        schema.properties.push(value);
        let value = AttributeSchema::new("value", Kind::String, "The stored value.");
        schema.attributes.push(value);
        let mut listed = schema.clone();
        listed.name = "Test::Listed".into();
        listed.limits.reads_at_a_time = Some(1_000);
        let mut stateless = schema.clone();
        stateless.name = "Test::Stateless".into();
        stateless.stateful = false;
        // Like `Test::Thing`, but its objects have no ownership tag. After an interrupted call, the
        // provider can find an object only by its declared properties.
        let mut tie = schema.clone();
        tie.name = TIE.to_owned();
        // Like `Test::Thing`, but belongs to the provider `landlord`, which templates configure in
        // their `providers` section.
        let mut rented = schema.clone();
        rented.name = "Test::Rented".to_owned();
        rented.source = Some("landlord".into());
        Self {
            world,
            schemas: vec![schema, listed, stateless, tie, rented],
        }
    }
}

impl FakeCloud {
    fn record_config(&self, operation: &'static str, type_name: &str, ctx: &CallContext) {
        if type_name == "Test::Rented" {
            let call = (operation, serde_json::Value::clone(&ctx.config));
            self.configured_calls.lock().unwrap().push(call);
        }
    }
}

/// Returns the key under which the fake cloud stores an object: `KEY` for the physical id
/// `thing-KEY`, and otherwise the calling resource's instance id.
fn key(ctx: &CallContext, physical_id: Option<&str>) -> String {
    let named = physical_id.and_then(|id| id.strip_prefix("thing-"));
    named.unwrap_or(&ctx.instance_id).to_owned()
}

fn object_state(key: &str, value: &str) -> ObjectState {
    let mut attributes = Values::new();
    attributes.insert("value".into(), value.into());
    ObjectState {
        physical_id: format!("thing-{key}"),
        attributes,
        ..ObjectState::default()
    }
}

fn value_of(properties: &Values) -> String {
    let value = properties.get("value").and_then(serde_json::Value::as_str);
    value.unwrap_or_default().to_owned()
}

fn take(list: &Mutex<Vec<String>>, name: &str) -> bool {
    let mut list = list.lock().unwrap();
    let at = list.iter().position(|listed| listed == name);
    at.map(|at| list.remove(at)).is_some()
}

#[async_trait]
impl Provider for FakeCloudProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn is_same_place(&self, original: &serde_json::Value, now: &serde_json::Value) -> bool {
        original["street"] == now["street"]
    }

    async fn plan(&self, _: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        Ok(PlanResponse {
            action: PlannedAction::Create,
            attributes: Values::new(),
        })
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let name = ctx.resource.to_string();
        assert!(!take(&self.world.panics, &name), "injected panic");
        if take(&self.world.hang_before_effect, &name) {
            std::future::pending::<()>().await;
        }
        let record = |action| {
            self.world
                .effects
                .lock()
                .unwrap()
                .push((action, name.clone()));
        };
        let operation = match request {
            ApplyRequest::Create { .. } => "create",
            ApplyRequest::Update { .. } => "update",
            ApplyRequest::Delete { .. } => "delete",
        };
        self.world
            .record_config(operation, request.type_name(), ctx);
        if let ApplyRequest::Update { properties, .. } = request
            && value_of(properties) == IMPOSSIBLE
        {
            record("refuse");
            self.world.until_released(ctx).await;
            return Err(Failure::refused("the world can't be like that"));
        }
        if let ApplyRequest::Update { properties, .. } = request
            && value_of(properties) == NEEDS_REPLACEMENT
        {
            let because = vec![anneal_provider::PropertyPath::property("value")];
            return Ok(Applied::NeedsReplace { because });
        }
        let key = match request {
            ApplyRequest::Create { .. } => key(ctx, None),
            ApplyRequest::Update { prior, .. } | ApplyRequest::Delete { prior, .. } => {
                key(ctx, prior.physical_id)
            }
        };
        let value = match request {
            ApplyRequest::Create { properties, .. } => {
                record("create");
                value_of(properties)
            }
            ApplyRequest::Update { properties, .. } => {
                record("update");
                value_of(properties)
            }
            ApplyRequest::Delete { .. } => {
                record("delete");
                let gone = self.world.objects.lock().unwrap().remove(&key);
                return Ok(gone.map_or(Applied::Gone, |_| Applied::Deleted));
            }
        };
        {
            let mut objects = self.world.objects.lock().unwrap();
            let object = objects.entry(key.clone()).or_insert(FakeObject {
                value: String::new(),
                writes: 0,
            });
            object.value.clone_from(&value);
            object.writes += 1;
        }
        if take(&self.world.hang_after_effect, &name) {
            std::future::pending::<()>().await;
        }
        self.world.until_released(ctx).await;
        Ok(Applied::Done(object_state(&key, &value)))
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        if request.type_name == "Test::Listed" {
            self.world.listing.wait().await;
        }
        self.world.record_config("read", request.type_name, ctx);
        self.world
            .reads
            .fetch_add(1, std::sync::atomic::Ordering::AcqRel);
        let key = key(ctx, request.prior.physical_id);
        let objects = self.world.objects.lock().unwrap();
        let Some(object) = objects.get(&key) else {
            return Ok(Observed::absent());
        };
        let wanted = match request.aim {
            Some(aim) => aim.properties,
            None => request.prior.properties,
        };
        let mut differences = Vec::new();
        if wanted.map(value_of).as_ref() != Some(&object.value) {
            differences.push(anneal_provider::PropertyDifference {
                path: anneal_provider::PropertyPath::property("value"),
                desired: wanted.map(value_of).into(),
                found: object.value.clone().into(),
            });
        }
        Ok(Observed::present(
            object_state(&key, &object.value),
            differences,
        ))
    }

    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let key = key(ctx, Some(request.physical_id));
        let objects = self.world.objects.lock().unwrap();
        let object = objects.get(&key);
        let object = object.ok_or_else(|| Failure::refused("nothing is there"))?;
        Ok(object_state(&key, &object.value))
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        if request.type_name == TIE && request.properties.is_none() {
            return Err(Failure::cannot_tell("what was it to be?"));
        }
        self.world
            .probes
            .lock()
            .unwrap()
            .push(ctx.resource.to_string());
        let objects = self.world.objects.lock().unwrap();
        let exists = objects.contains_key(&ctx.instance_id);
        Ok(exists.then(|| format!("thing-{}", ctx.instance_id)))
    }
}

/// Returns a registry with the built-in providers and the fake provider.
pub(crate) fn registry(world: &Arc<FakeCloud>) -> Registry {
    let mut registry = Registry::built_in(&anneal_provider::Companion::this_program());
    registry
        .add(Arc::new(FakeCloudProvider::new(Arc::clone(world))))
        .unwrap();
    registry
}

pub(crate) async fn start(config: Config, world: &Arc<FakeCloud>) -> Member {
    crate::cluster::start_with(config, registry(world)).await
}

pub(crate) async fn start_alone(config: Config, world: &Arc<FakeCloud>) -> Member {
    let member = start(config, world).await;
    until_leading(member.replica()).await;
    member
}

/// Submits a template. `member` must be the leader.
pub(crate) async fn submit(
    member: &Member,
    verb: v1::Verb,
    name: &str,
    template: &str,
    options: Option<v1::StackOptions>,
) -> StackId {
    let header = v1::SubmitHeader {
        verb: verb.into(),
        options,
        ..v1::SubmitHeader::default()
    };
    try_submit(member, name, template, header).await.unwrap()
}

/// Submits a template with a custom header, and returns the stack id or the rejection.
pub(crate) async fn try_submit(
    member: &Member,
    name: &str,
    template: &str,
    header: v1::SubmitHeader,
) -> Result<StackId, SubmitError> {
    let received = ReceivedSubmission {
        header: v1::SubmitHeader {
            request_id: uuid::Uuid::now_v7().to_string(),
            namespace: "default".into(),
            name: name.into(),
            ..header
        },
        document: SubmittedFile {
            name: "template.yaml".into(),
            data: template.to_owned().into(),
        },
        environments: Vec::new(),
        files: BTreeMap::new(),
        stored_digests: Default::default(),
        credentials: None,
        requested_by: String::new(),
        memory: Claim::unbounded(),
        is_export: false,
        exported: Default::default(),
    };
    let response = submitter(member).submit(received).await?;
    Ok(response.stack)
}

pub(crate) fn submitter(member: &Member) -> Submitter {
    let compiler = Compiler::new(
        Arc::clone(&member.context().frontend),
        Arc::new(member.context().providers.clone()),
    );
    Submitter::new(member.replica().clone(), compiler)
}

/// Applies a change that needs no template, such as a pause or a deletion.
pub(crate) async fn change(member: &Member, name: &str, change: Change) {
    let request = ChangeContext {
        request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
        namespace: "default".into(),
        name: name.into(),
        base: None,
        by: None,
        credentials: None,
        authorship: anneal_changes::submitter::Authorship::Inherited,
    };
    submitter(member).change(&request, change).await.unwrap();
}

/// Waits until the stack has `status`, or is deleted if `status` is `None`.
pub(crate) async fn until_status(member: &Member, stack: StackId, status: Option<Status>) {
    let mut applied = member.replica().applied();
    let reached = async {
        loop {
            let now = member
                .replica()
                .read(|machine| machine.stack(stack).map(|stack| stack.status));
            if now == status {
                return;
            }
            if applied.changed().await.is_err() {
                return;
            }
        }
    };
    if tokio::time::timeout(TEST_TIMEOUT, reached).await.is_err() {
        panic!(
            "the stack never became {status:?}: {}",
            explain(member, stack)
        );
    }
}

pub(crate) async fn until_converged(member: &Member, stack: StackId) {
    until_status(member, stack, Some(Status::Converged)).await;
}

/// Describes the state of each resource of `stack`, for failure messages.
pub(crate) fn explain(member: &Member, stack: StackId) -> String {
    member.replica().read(|machine| {
        let mut lines = Vec::new();
        for id in machine.resources_after(stack, None) {
            let name = machine.resource(id).map(|resource| resource.name.clone());
            lines.push(format!("{name:?}: {:?}", machine.explain(id)));
        }
        lines.join("\n")
    })
}

/// Waits for a leader and returns it.
pub(crate) async fn leader<'a>(members: &[&'a Member]) -> &'a Member {
    eventually_async("a leader is elected", async || {
        members
            .iter()
            .find(|member| member.replica().leadership().borrow().leading().is_some())
            .copied()
    })
    .await
}
