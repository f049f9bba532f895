//! Stacks and a small world of their own, for the tests of engines.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use anneal_node::submit::{Asked, Claim, Compiler, Received, Refused, Submitter, Text};
use anneal_node::{Config, Member};
use anneal_proto::v1;
use anneal_provider::{
    Applied, ApplyRequest, AttributeSchema, CallContext, Failure, ImportRequest, Kind,
    LookUpRequest, Made, Observed, Plan, PlanRequest, PlannedAction, PropertySchema, Provider,
    ReadRequest, Registry, TypeSchema, Values,
};
use anneal_statemachine::command::Change;
use anneal_statemachine::id::{RequestId, StackId};
use anneal_statemachine::view::Status;
use anneal_test_support::{PATIENCE, eventually_async};
use async_trait::async_trait;

use crate::cluster::{config, until_leading};

/// Short leases, so that an expiry is seen within a test.
pub(crate) fn quick(directory: &Path, join: &[&str], host: &str) -> Config {
    let mut config = config(directory, join);
    config.host_id = Some(host.into());
    config.capacity = 64;
    config.leases.heartbeat_ms = 200;
    config.leases.lease_ms = 1_500;
    config.leases.margin_ms = 300;
    config
}

/// A value that no thing can be updated to.
pub(crate) const IMPOSSIBLE: &str = "impossible";

/// A value that only a new thing can have, although its plan does not say so.
pub(crate) const NEEDS_REPLACEMENT: &str = "needs-replacement";

/// So many things of the type `Test::Listed` are read at a time, or none.
pub(crate) const LISTED: usize = 300;

/// A type whose things carry no mark.
pub(crate) const TIE: &str = "Test::Tie";

/// One thing of the little world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Thing {
    pub(crate) value: String,
    pub(crate) times_made: u32,
}

/// A world of things that every engine can reach, by the id of the instance that they carry.
pub(crate) struct World {
    pub(crate) things: Mutex<BTreeMap<String, Thing>>,
    /// Resources whose next create has its effect and never answers.
    pub(crate) stuck: Mutex<Vec<String>>,
    /// Resources whose next create does nothing and never answers.
    pub(crate) idle: Mutex<Vec<String>>,
    /// Every call that had an effect: action and resource.
    pub(crate) effects: Mutex<Vec<(&'static str, String)>>,
    /// Every look at something Unknown.
    pub(crate) looks: Mutex<Vec<String>>,
    /// Resources whose next create panics before anything is done.
    pub(crate) panics: Mutex<Vec<String>>,
    /// Resources whose next call answers only once [`World::release`] is called.
    pub(crate) held: Mutex<Vec<String>>,
    released: tokio::sync::Semaphore,
    /// Lets reads of listed things answer when there are enough.
    listing: tokio::sync::Barrier,
    /// Every call on something rented: what it was, and the configuration that it was given.
    pub(crate) rented_with: Mutex<Vec<(&'static str, serde_json::Value)>>,
    /// Observations so far, of anything.
    pub(crate) reads: std::sync::atomic::AtomicUsize,
}

impl World {
    /// A world with nothing in it.
    pub(crate) fn new() -> Self {
        Self {
            things: Mutex::default(),
            stuck: Mutex::default(),
            idle: Mutex::default(),
            effects: Mutex::default(),
            looks: Mutex::default(),
            panics: Mutex::default(),
            held: Mutex::default(),
            rented_with: Mutex::default(),
            released: tokio::sync::Semaphore::new(0),
            listing: tokio::sync::Barrier::new(LISTED),
            reads: Default::default(),
        }
    }

    /// Somebody else makes a thing, known as `thing-KEY`.
    pub(crate) fn place(&self, key: &str, value: &str) {
        let thing = Thing {
            value: value.to_owned(),
            times_made: 0,
        };
        self.things.lock().unwrap().insert(key.to_owned(), thing);
    }

    /// What a thing is, if it is there.
    pub(crate) fn value_of(&self, key: &str) -> Option<String> {
        let things = self.things.lock().unwrap();
        things.get(key).map(|thing| thing.value.clone())
    }

    /// Lets one held create answer.
    pub(crate) fn release(&self) {
        self.released.add_permits(1);
    }

    async fn until_released(&self, ctx: &CallContext) {
        if take(&self.held, &ctx.resource) {
            ctx.report_waiting(true);
            let permit = self.released.acquire().await;
            permit.expect("it is never closed").forget();
        }
    }

    /// How many observations there were.
    pub(crate) fn reads(&self) -> usize {
        self.reads.load(std::sync::atomic::Ordering::Acquire)
    }

    pub(crate) fn effects_on(&self, resource: &str) -> Vec<&'static str> {
        let effects = self.effects.lock().unwrap();
        let of = effects.iter().filter(|(_, name)| name == resource);
        of.map(|(action, _)| *action).collect()
    }
}

/// The way into a [`World`].
pub(crate) struct Worldly {
    pub(crate) world: Arc<World>,
    schemas: Vec<TypeSchema>,
}

impl Worldly {
    fn new(world: Arc<World>) -> Self {
        let mut schema = TypeSchema::new("Test::Thing", "A thing of the test's world.");
        let value = PropertySchema::new("value", &[Kind::String], "What it is.").required();
        schema.properties.push(value);
        let value = AttributeSchema::new("value", Kind::String, "What it is.");
        schema.attributes.push(value);
        let mut listed = schema.clone();
        listed.name = "Test::Listed".into();
        listed.limits.reads_at_a_time = Some(1_000);
        // The same, found only by what it was to be.
        let mut tie = schema.clone();
        tie.name = TIE.to_owned();
        // The same, from a provider that is configured.
        let mut rented = schema.clone();
        rented.name = "Test::Rented".to_owned();
        rented.source = Some("landlord".into());
        Self {
            world,
            schemas: vec![schema, listed, tie, rented],
        }
    }
}

impl World {
    fn note_config(&self, what: &'static str, type_name: &str, ctx: &CallContext) {
        if type_name == "Test::Rented" {
            let call = (what, serde_json::Value::clone(&ctx.config));
            self.rented_with.lock().unwrap().push(call);
        }
    }
}

/// The key of a thing: what its id says, else the instance that it was made for.
fn key(ctx: &CallContext, physical_id: Option<&str>) -> String {
    let named = physical_id.and_then(|id| id.strip_prefix("thing-"));
    named.unwrap_or(&ctx.instance_id).to_owned()
}

fn made(key: &str, value: &str) -> Made {
    let mut attributes = Values::new();
    attributes.insert("value".into(), value.into());
    Made {
        physical_id: format!("thing-{key}"),
        attributes,
        ..Made::default()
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
impl Provider for Worldly {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn is_same_place(&self, made_under: &serde_json::Value, now: &serde_json::Value) -> bool {
        made_under["street"] == now["street"]
    }

    async fn plan(&self, _: PlanRequest<'_>) -> Result<Plan, Failure> {
        Ok(Plan {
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
        assert!(!take(&self.world.panics, &name), "told to panic");
        if take(&self.world.idle, &name) {
            std::future::pending::<()>().await;
        }
        let note = |action| {
            self.world
                .effects
                .lock()
                .unwrap()
                .push((action, name.clone()));
        };
        let what = match request {
            ApplyRequest::Create { .. } => "create",
            ApplyRequest::Update { .. } => "update",
            ApplyRequest::Delete { .. } => "delete",
        };
        self.world.note_config(what, request.type_name(), ctx);
        if let ApplyRequest::Update { properties, .. } = request
            && value_of(properties) == IMPOSSIBLE
        {
            note("refuse");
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
                note("create");
                value_of(properties)
            }
            ApplyRequest::Update { properties, .. } => {
                note("update");
                value_of(properties)
            }
            ApplyRequest::Delete { .. } => {
                note("delete");
                let gone = self.world.things.lock().unwrap().remove(&key);
                return Ok(gone.map_or(Applied::Gone, |_| Applied::Deleted));
            }
        };
        {
            let mut things = self.world.things.lock().unwrap();
            let thing = things.entry(key.clone()).or_insert(Thing {
                value: String::new(),
                times_made: 0,
            });
            thing.value.clone_from(&value);
            thing.times_made += 1;
        }
        if take(&self.world.stuck, &name) {
            std::future::pending::<()>().await;
        }
        self.world.until_released(ctx).await;
        Ok(Applied::Done(made(&key, &value)))
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        if request.type_name == "Test::Listed" {
            self.world.listing.wait().await;
        }
        self.world.note_config("read", request.type_name, ctx);
        self.world
            .reads
            .fetch_add(1, std::sync::atomic::Ordering::AcqRel);
        let key = key(ctx, request.prior.physical_id);
        let things = self.world.things.lock().unwrap();
        let Some(thing) = things.get(&key) else {
            return Ok(Observed::absent());
        };
        let wanted = match request.aim {
            Some(aim) => aim.properties,
            None => request.prior.properties,
        };
        let mut differences = Vec::new();
        if wanted.map(value_of).as_ref() != Some(&thing.value) {
            differences.push(anneal_provider::PropertyDifference {
                path: anneal_provider::PropertyPath::property("value"),
                desired: wanted.map(value_of).into(),
                found: thing.value.clone().into(),
            });
        }
        Ok(Observed::present(made(&key, &thing.value), differences))
    }

    async fn import(&self, ctx: &CallContext, request: ImportRequest<'_>) -> Result<Made, Failure> {
        let key = key(ctx, Some(request.physical_id));
        let things = self.world.things.lock().unwrap();
        let thing = things.get(&key);
        let thing = thing.ok_or_else(|| Failure::refused("nothing is there"))?;
        Ok(made(&key, &thing.value))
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
            .looks
            .lock()
            .unwrap()
            .push(ctx.resource.to_string());
        let things = self.world.things.lock().unwrap();
        let there = things.contains_key(&ctx.instance_id);
        Ok(there.then(|| format!("thing-{}", ctx.instance_id)))
    }
}

/// Built-in providers, and the test's world.
pub(crate) fn registry(world: &Arc<World>) -> Registry {
    let mut registry = Registry::built_in(&anneal_provider::Companion::this_program());
    registry
        .add(Arc::new(Worldly::new(Arc::clone(world))))
        .unwrap();
    registry
}

pub(crate) async fn start(config: Config, world: &Arc<World>) -> Member {
    crate::cluster::start_with(config, registry(world)).await
}

pub(crate) async fn start_alone(config: Config, world: &Arc<World>) -> Member {
    let member = start(config, world).await;
    until_leading(member.replica()).await;
    member
}

/// Submits a template; the member must lead.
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

/// The same with whatever else the header says.
pub(crate) async fn try_submit(
    member: &Member,
    name: &str,
    template: &str,
    header: v1::SubmitHeader,
) -> Result<StackId, Refused> {
    let received = Received {
        header: v1::SubmitHeader {
            request_id: uuid::Uuid::now_v7().to_string(),
            namespace: "default".into(),
            name: name.into(),
            ..header
        },
        document: Text {
            name: "template.yaml".into(),
            data: template.to_owned().into(),
        },
        environments: Vec::new(),
        files: BTreeMap::new(),
        memory: Claim::unbounded(),
        is_export: false,
        left: Default::default(),
    };
    let answer = submitter(member).submit(received).await?;
    Ok(answer.stack)
}

pub(crate) fn submitter(member: &Member) -> Submitter {
    let compiler = Compiler::new(
        Arc::clone(&member.context().frontend),
        Arc::new(member.context().providers.clone()),
    );
    Submitter::new(member.replica().clone(), compiler)
}

/// Changes a stack without a template.
pub(crate) async fn change(member: &Member, name: &str, change: Change) {
    let asked = Asked {
        request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
        namespace: "default".into(),
        name: name.into(),
        base: None,
        by: None,
    };
    submitter(member).change(&asked, change).await.unwrap();
}

/// Waits until a stack has this status; `None` is gone.
pub(crate) async fn until(member: &Member, stack: StackId, status: Option<Status>) {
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
    if tokio::time::timeout(PATIENCE, reached).await.is_err() {
        panic!(
            "the stack never became {status:?}: {}",
            explain(member, stack)
        );
    }
}

pub(crate) async fn until_converged(member: &Member, stack: StackId) {
    until(member, stack, Some(Status::Converged)).await;
}

/// Why a stack is not further than it is.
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

/// The member that leads.
pub(crate) async fn leader<'a>(members: &[&'a Member]) -> &'a Member {
    eventually_async("somebody leads", async || {
        members
            .iter()
            .find(|member| member.replica().leadership().borrow().leading().is_some())
            .copied()
    })
    .await
}
