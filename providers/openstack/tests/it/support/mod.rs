//! Shared test helpers: a cloud, call contexts, and wrappers for the provider operations.
//!
//! Tests use the fake cloud from `tests/fakes/openstack`, unless `ANNEAL_TEST_CLOUD` names an entry in
//! `clouds.yaml`.

mod resource;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anneal_openstack::OpenStackProvider;
use anneal_openstack_fake::{FakeOpenStack, Fault};
use anneal_provider::{
    ActionKind, Aim, Applied, ApplyRequest, BootTime, CallContext, ConstraintCheck, Failure, Found,
    ObjectState, Observed, Prior, Provider, ReadRequest, Values,
};
use anneal_test_support::skip;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub(crate) use self::resource::{Resource, writes_during};

/// Environment variable that selects a real cloud from `clouds.yaml`.
pub(crate) const REAL_CLOUD: &str = "ANNEAL_TEST_CLOUD";
/// Environment variable that selects the `clouds.yaml` entry with admin credentials for the same
/// cloud.
const REAL_CLOUD_OF_ADMIN: &str = "ANNEAL_TEST_ADMIN_CLOUD";

/// A fake or real cloud, and the provider under test.
pub(crate) struct Cloud {
    pub(crate) provider: OpenStackProvider,
    /// The fake cloud, or `None` when testing against a real cloud.
    pub(crate) fake: Option<FakeOpenStack>,
    config: Arc<Value>,
    lease: watch::Sender<BootTime>,
    /// Unique prefix that separates this test's instances from other runs on the same cloud.
    run: String,
}

fn env_var(variable: &str) -> Option<String> {
    std::env::var(variable).ok().filter(|name| !name.is_empty())
}

static RUNS: AtomicU64 = AtomicU64::new(0);

impl Cloud {
    pub(crate) async fn start() -> Self {
        Self::start_with(FakeOpenStack::env).await
    }

    /// Starts with admin credentials. Skips the test on a real cloud without
    /// `ANNEAL_TEST_ADMIN_CLOUD`.
    pub(crate) async fn start_as_admin() -> Self {
        let mut cloud = Self::start_with(FakeOpenStack::admin_env).await;
        if cloud.fake.is_none() {
            let Some(name) = env_var(REAL_CLOUD_OF_ADMIN) else {
                skip(format!("needs admin credentials in {REAL_CLOUD_OF_ADMIN}"));
            };
            cloud.config = Arc::new(json!({ "cloud": name }));
        }
        cloud
    }

    async fn start_with(credentials: fn(&FakeOpenStack) -> Vec<(&'static str, String)>) -> Self {
        let real = env_var(REAL_CLOUD);
        let (fake, config) = match real {
            Some(name) => (None, json!({ "cloud": name })),
            None => {
                let fake = FakeOpenStack::start().await;
                let config = config_of(credentials(&fake));
                (Some(fake), config)
            }
        };
        let (lease, _) = watch::channel(BootTime::now().after(Duration::from_secs(3600)));
        let run = RUNS.fetch_add(1, Ordering::Relaxed);
        Self {
            provider: OpenStackProvider::default(),
            fake,
            config: Arc::new(config),
            lease,
            run: format!("test-{}-{run}", std::process::id()),
        }
    }

    /// Returns the fake cloud. Skips the test on a real cloud.
    pub(crate) fn require_fake(&self) -> &FakeOpenStack {
        let Some(fake) = &self.fake else {
            skip("needs the fake cloud");
        };
        fake
    }

    /// Injects a fault. Returns `false` on a real cloud, which does not support fault injection.
    pub(crate) fn fault(&self, fault: Fault) -> bool {
        if let Some(fake) = &self.fake {
            fake.fault(fault);
        }
        self.fake.is_some()
    }

    pub(crate) fn call(&self, resource: &str) -> CallContext {
        CallContext {
            instance_id: format!("{}-{resource}", self.run),
            idempotency_key: format!("{}-{resource}-create-1", self.run),
            fencing_token: 1,
            host_bound: false,
            stack: Arc::from(self.run.as_str()),
            resource: Arc::from(resource),
            not_after: BootTime::NEVER,
            lease: self.lease.subscribe(),
            cancel: CancellationToken::new(),
            host_dir: Arc::from(Path::new("/nonexistent")),
            seals: Default::default(),
            signal_url: Default::default(),
            config: Arc::clone(&self.config),
            nested_id: None,
            progress: None,
        }
    }

    /// Clears the provider's cache of resolved names, as any failed create does.
    pub(crate) async fn forget_names(&self) {
        let port = json!({ "network": "no-such-network" });
        let created = self.try_create("none", "OS::Neutron::Port", &port).await;
        created.expect_err("the unknown network should be rejected");
    }

    /// Checks a name or an ID against a custom constraint.
    pub(crate) async fn check(&self, constraint: &str, reference: &Value) -> ConstraintCheck {
        self.provider
            .check_constraint(&self.config, constraint, reference)
            .await
    }

    pub(crate) async fn try_create(
        &self,
        name: &str,
        type_name: &str,
        properties: &Value,
    ) -> Result<ObjectState, Failure> {
        let properties = values(properties);
        let request = ApplyRequest::Create {
            type_name,
            properties: &properties,
        };
        self.provider
            .apply(&self.call(name), request)
            .await
            .map(done)
    }

    pub(crate) async fn create(
        &self,
        name: &str,
        type_name: &str,
        properties: &Value,
    ) -> ObjectState {
        let created = self.try_create(name, type_name, properties).await;
        created.unwrap_or_else(|failure| panic!("{name}: {failure}"))
    }

    pub(crate) async fn update(
        &self,
        name: &str,
        type_name: &str,
        object: &ObjectState,
        properties: &Value,
    ) -> Applied {
        let properties = values(properties);
        let request = ApplyRequest::Update {
            type_name,
            prior: prior(object),
            properties: &properties,
            heard: None,
        };
        let applied = self.provider.apply(&self.call(name), request).await;
        applied.unwrap_or_else(|failure| panic!("{name}: {failure}"))
    }

    pub(crate) async fn delete(&self, name: &str, type_name: &str, object: &ObjectState) {
        let request = ApplyRequest::Delete {
            type_name,
            prior: prior(object),
            half_made: false,
        };
        let applied = self.provider.apply(&self.call(name), request).await;
        match applied {
            Ok(Applied::Deleted | Applied::Gone) => {}
            other => panic!("{name}: {other:?}"),
        }
    }

    pub(crate) async fn read(&self, name: &str, type_name: &str, object: &ObjectState) -> Observed {
        let request = ReadRequest {
            type_name,
            prior: prior(object),
            aim: None,
        };
        let read = self.provider.read(&self.call(name), request).await;
        read.unwrap_or_else(|failure| panic!("{name}: {failure}"))
    }

    /// Probes for the object, as the engine does after a lost create.
    pub(crate) async fn probe(&self, name: &str, type_name: &str, properties: &Value) -> Observed {
        let properties = values(properties);
        let request = ReadRequest {
            type_name,
            prior: Prior::default(),
            aim: Some(Aim::new(ActionKind::Create, Some(&properties))),
        };
        let observed = self.provider.look(&self.call(name), request).await;
        observed.unwrap_or_else(|failure| panic!("{name}: {failure}"))
    }
}

/// Supporting resources for a test, in creation order.
pub(crate) struct Fixtures<'a> {
    cloud: &'a Cloud,
    pub(crate) created: Vec<(&'static str, &'static str, ObjectState)>,
}

impl<'a> Fixtures<'a> {
    pub(crate) fn new(cloud: &'a Cloud) -> Self {
        let objects = Vec::new();
        Self {
            cloud,
            created: objects,
        }
    }

    /// Creates a resource and returns its physical ID.
    pub(crate) async fn add(
        &mut self,
        name: &'static str,
        type_name: &'static str,
        properties: Value,
    ) -> String {
        let created = self.cloud.create(name, type_name, &properties).await;
        let id = created.physical_id.clone();
        self.created.push((name, type_name, created));
        id
    }

    /// Creates a network with a subnet, and returns both IDs.
    pub(crate) async fn network(&mut self, cidr: &str) -> (String, String) {
        let net = self.add("net", "OS::Neutron::Net", json!({})).await;
        let of_net = json!({ "network": net, "cidr": cidr });
        let subnet = self.add("subnet", "OS::Neutron::Subnet", of_net).await;
        (net, subnet)
    }

    /// Deletes the resources in reverse order. Panics if a leaked object still depends on any of
    /// them.
    pub(crate) async fn clear(self) {
        for (name, type_name, object) in self.created.iter().rev() {
            self.cloud.delete(name, type_name, object).await;
        }
    }
}

/// Converts `OS_*` environment variables to a `clouds.yaml` entry.
pub(crate) fn config_of(variables: Vec<(&'static str, String)>) -> Value {
    let mut auth = Values::new();
    let mut region = Value::Null;
    for (name, value) in variables {
        match name {
            "OS_REGION_NAME" => region = value.into(),
            name => {
                let key = name.trim_start_matches("OS_").to_lowercase();
                auth.insert(key, value.into());
            }
        }
    }
    json!({ "auth": auth, "region_name": region })
}

pub(crate) fn values(value: &Value) -> Values {
    value
        .as_object()
        .expect("the value is a JSON object")
        .clone()
}

pub(crate) fn prior(object: &ObjectState) -> Prior<'_> {
    Prior {
        properties: None,
        attributes: Some(&object.attributes),
        physical_id: Some(&object.physical_id),
        private: &object.private,
    }
}

pub(crate) fn done(applied: Applied) -> ObjectState {
    match applied {
        Applied::Done(object) => object,
        other => panic!("expected `Applied::Done`, got {other:?}"),
    }
}

pub(crate) fn found(observed: Observed) -> Found {
    match observed {
        Observed::Present(found) => *found,
        other @ Observed::Absent { .. } => panic!("expected `Observed::Present`, got {other:?}"),
    }
}

/// Formats each difference as its path, desired value and actual value. For example, `size: 1 is 2`
/// means that `size` should be 1 but is 2.
pub(crate) fn format_differences(found: &Found) -> Vec<String> {
    let describe = |difference: &anneal_provider::PropertyDifference| {
        format!(
            "{}: {} is {}",
            difference.path, difference.desired, difference.found
        )
    };
    found.differences.iter().map(describe).collect()
}
