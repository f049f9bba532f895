//! What the tests of the provider share: a cloud, calls, and the steps of an object's life.
//!
//! The cloud is the stand-in of `tests/openstack`, or a real one if `ANNEAL_TEST_CLOUD` names one of `clouds.yaml`.

mod resource;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anneal_openstack::OpenStackProvider;
use anneal_openstack_stand_in::{Fault, StandIn};
use anneal_provider::{
    ActionKind, Aim, Applied, ApplyRequest, BootTime, CallContext, Checked, Failure, Found, Made,
    Observed, Prior, Provider, ReadRequest, Values,
};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub(crate) use self::resource::{Resource, writes_during};

/// Names a real cloud of `clouds.yaml`.
pub(crate) const REAL_CLOUD: &str = "ANNEAL_TEST_CLOUD";
/// Names the same cloud with its administrator's credentials.
const REAL_CLOUD_OF_ADMIN: &str = "ANNEAL_TEST_ADMIN_CLOUD";

/// A cloud and the provider that is tried on it.
pub(crate) struct Cloud {
    pub(crate) provider: OpenStackProvider,
    /// None if the cloud is a real one.
    pub(crate) stand_in: Option<StandIn>,
    config: Arc<Value>,
    lease: watch::Sender<BootTime>,
    /// Tells this run's instances from those of others on the same cloud.
    run: String,
}

fn named(variable: &str) -> Option<String> {
    std::env::var(variable).ok().filter(|name| !name.is_empty())
}

static RUNS: AtomicU64 = AtomicU64::new(0);

impl Cloud {
    pub(crate) async fn start() -> Self {
        Self::start_with(StandIn::env).await
    }

    /// The same with its administrator's credentials, unless it is a real one.
    pub(crate) async fn start_as_admin() -> Self {
        Self::start_with(StandIn::admin_env).await
    }

    /// The same, also where a real one's administrator is known; none if that is not so.
    pub(crate) async fn of_admin() -> Option<Self> {
        if named(REAL_CLOUD).is_none() {
            return Some(Self::start_as_admin().await);
        }
        let name = named(REAL_CLOUD_OF_ADMIN)?;
        let mut cloud = Self::start().await;
        cloud.config = Arc::new(json!({ "cloud": name }));
        Some(cloud)
    }

    async fn start_with(credentials: fn(&StandIn) -> Vec<(&'static str, String)>) -> Self {
        let real = named(REAL_CLOUD);
        let (stand_in, config) = match real {
            Some(name) => (None, json!({ "cloud": name })),
            None => {
                let stand_in = StandIn::start().await;
                let config = config_of(credentials(&stand_in));
                (Some(stand_in), config)
            }
        };
        let (lease, _) = watch::channel(BootTime::now().after(Duration::from_secs(3600)));
        let run = RUNS.fetch_add(1, Ordering::Relaxed);
        Self {
            provider: OpenStackProvider::default(),
            stand_in,
            config: Arc::new(config),
            lease,
            run: format!("test-{}-{run}", std::process::id()),
        }
    }

    /// Arranges a fault; false if the cloud is a real one, which has none.
    pub(crate) fn fault(&self, fault: Fault) -> bool {
        if let Some(stand_in) = &self.stand_in {
            stand_in.fault(fault);
        }
        self.stand_in.is_some()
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

    /// Empties the provider's cache of resolved names, which happens after every failed create.
    pub(crate) async fn forget_names(&self) {
        let port = json!({ "network": "no-such-network" });
        let created = self.try_create("none", "OS::Neutron::Port", &port).await;
        created.expect_err("an unknown network");
    }

    /// Whether there is what a template calls so.
    pub(crate) async fn check(&self, constraint: &str, called: &Value) -> Checked {
        self.provider
            .check_constraint(&self.config, constraint, called)
            .await
    }

    pub(crate) async fn try_create(
        &self,
        name: &str,
        type_name: &str,
        properties: &Value,
    ) -> Result<Made, Failure> {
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

    pub(crate) async fn create(&self, name: &str, type_name: &str, properties: &Value) -> Made {
        let made = self.try_create(name, type_name, properties).await;
        made.unwrap_or_else(|failure| panic!("{name}: {failure}"))
    }

    pub(crate) async fn update(
        &self,
        name: &str,
        type_name: &str,
        made: &Made,
        properties: &Value,
    ) -> Applied {
        let properties = values(properties);
        let request = ApplyRequest::Update {
            type_name,
            prior: prior(made),
            properties: &properties,
            heard: None,
        };
        let applied = self.provider.apply(&self.call(name), request).await;
        applied.unwrap_or_else(|failure| panic!("{name}: {failure}"))
    }

    pub(crate) async fn delete(&self, name: &str, type_name: &str, made: &Made) {
        let request = ApplyRequest::Delete {
            type_name,
            prior: prior(made),
            half_made: false,
        };
        let applied = self.provider.apply(&self.call(name), request).await;
        match applied {
            Ok(Applied::Deleted | Applied::Gone) => {}
            other => panic!("{name}: {other:?}"),
        }
    }

    pub(crate) async fn read(&self, name: &str, type_name: &str, made: &Made) -> Observed {
        let request = ReadRequest {
            type_name,
            prior: prior(made),
            aim: None,
        };
        let read = self.provider.read(&self.call(name), request).await;
        read.unwrap_or_else(|failure| panic!("{name}: {failure}"))
    }

    /// The look after a create whose end nobody heard of.
    pub(crate) async fn look(&self, name: &str, type_name: &str, properties: &Value) -> Observed {
        let properties = values(properties);
        let request = ReadRequest {
            type_name,
            prior: Prior::default(),
            aim: Some(Aim::new(ActionKind::Create, Some(&properties))),
        };
        let look = self.provider.look(&self.call(name), request).await;
        look.unwrap_or_else(|failure| panic!("{name}: {failure}"))
    }
}

/// What a test needs around what it is about, in the order in which it was made.
pub(crate) struct Ground<'a> {
    cloud: &'a Cloud,
    pub(crate) made: Vec<(&'static str, &'static str, Made)>,
}

impl<'a> Ground<'a> {
    pub(crate) fn of(cloud: &'a Cloud) -> Self {
        let made = Vec::new();
        Self { cloud, made }
    }

    /// Makes an object, and gives its id.
    pub(crate) async fn add(
        &mut self,
        name: &'static str,
        type_name: &'static str,
        said: Value,
    ) -> String {
        let made = self.cloud.create(name, type_name, &said).await;
        let id = made.physical_id.clone();
        self.made.push((name, type_name, made));
        id
    }

    /// A network with one subnet.
    pub(crate) async fn network(&mut self, cidr: &str) -> (String, String) {
        let net = self.add("net", "OS::Neutron::Net", json!({})).await;
        let of_net = json!({ "network": net, "cidr": cidr });
        let subnet = self.add("subnet", "OS::Neutron::Subnet", of_net).await;
        (net, subnet)
    }

    /// Deletes everything. It fails if something else is still there that needs it.
    pub(crate) async fn clear(self) {
        for (name, type_name, made) in self.made.iter().rev() {
            self.cloud.delete(name, type_name, made).await;
        }
    }
}

/// Variables as `clouds.yaml` would have them.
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
    value.as_object().expect("a map").clone()
}

pub(crate) fn prior(made: &Made) -> Prior<'_> {
    Prior {
        properties: None,
        attributes: Some(&made.attributes),
        physical_id: Some(&made.physical_id),
        private: &made.private,
    }
}

pub(crate) fn done(applied: Applied) -> Made {
    match applied {
        Applied::Done(made) => made,
        other => panic!("done expected, but it is {other:?}"),
    }
}

pub(crate) fn found(observed: Observed) -> Found {
    match observed {
        Observed::Present(found) => *found,
        other @ Observed::Absent { .. } => panic!("present expected, but it is {other:?}"),
    }
}

/// The differences, as a person would see them.
pub(crate) fn told(found: &Found) -> Vec<String> {
    let told = |one: &anneal_provider::PropertyDifference| {
        format!("{}: {} is {}", one.path, one.desired, one.found)
    };
    found.differences.iter().map(told).collect()
}
