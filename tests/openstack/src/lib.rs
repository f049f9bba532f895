//! A small stand-in of OpenStack's APIs, for tests where no cloud can be installed.
//!
//! Keystone, Nova, Neutron, Cinder, Glance and Octavia answer on one loopback port as the real ones do: the same statuses, bodies and
//! words of refusal, with states that take a moment. Behind them is one lock and nothing else. Tests can have calls go
//! wrong, read what was called and see everything that exists.
//!
//! ```no_run
//! # async fn test() {
//! use anneal_openstack_stand_in::{Fault, StandIn};
//! let cloud = StandIn::start().await;
//! cloud.fault(Fault::on("compute", "POST", "/servers$").denied(504).times(1));
//! // … a client with the variables of `cloud.env()` makes a server …
//! assert_eq!(cloud.inventory()["servers"].as_array().map(Vec::len), Some(1));
//! # }
//! ```

mod call;
mod connection;
mod fault;
mod journal;
mod quota;
mod serve;
mod table;
mod time;
mod world;

use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
    time::Duration,
};

use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

pub use fault::Fault;
pub use journal::Entry;

use connection::Door;
use serve::{Shared, Stage, lock, serve};
use world::{World, seed};

/// How a stand-in is started.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Where it listens; port 0 is a free one.
    pub listen: SocketAddr,
    /// How long every call takes.
    pub latency: Duration,
    /// How long each step takes that happens by itself: a server is BUILD for two.
    pub moment: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            listen: (Ipv4Addr::LOCALHOST, 0).into(),
            latency: Duration::ZERO,
            moment: Duration::from_millis(20),
        }
    }
}

/// A cloud that is there until this is dropped.
#[derive(Debug)]
pub struct StandIn {
    stage: Shared,
    url: String,
    /// Its own, so that every connection ends with it; there until the drop.
    runtime: Option<Runtime>,
}

impl StandIn {
    /// Starts one on a free loopback port.
    ///
    /// # Panics
    /// When there is no free port or no thread.
    pub async fn start() -> Self {
        Self::start_with(Options::default())
            .await
            .expect("a stand-in starts on a free port")
    }

    /// Starts one with options.
    ///
    /// # Errors
    /// When the address can't be listened on.
    pub async fn start_with(options: Options) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind(options.listen)?;
        listener.set_nonblocking(true)?;
        let url = format!("http://{}", listener.local_addr()?);
        let stage = Arc::new(Mutex::new(Stage {
            world: World::new(url.clone(), options.moment),
            regions: BTreeMap::new(),
            faults: Vec::new(),
            journal: Vec::new(),
            latency: options.latency,
        }));
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("openstack")
            .enable_all()
            .build()?;
        let served = stage.clone();
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            serve(Door(listener), served).await
        });
        Ok(Self {
            stage,
            url,
            runtime: Some(runtime),
        })
    }

    /// The URL to log in at.
    #[must_use]
    pub fn auth_url(&self) -> String {
        format!("{}/identity/v3", self.url)
    }

    /// The variables of an `openrc` for the user `demo`.
    #[must_use]
    pub fn env(&self) -> Vec<(&'static str, String)> {
        self.env_of("demo")
    }

    /// The same for the user `admin`.
    #[must_use]
    pub fn admin_env(&self) -> Vec<(&'static str, String)> {
        self.env_of("admin")
    }

    fn env_of(&self, user: &str) -> Vec<(&'static str, String)> {
        vec![
            ("OS_AUTH_URL", self.auth_url()),
            ("OS_USERNAME", user.to_owned()),
            ("OS_PASSWORD", seed::PASSWORD.to_owned()),
            ("OS_PROJECT_NAME", user.to_owned()),
            ("OS_USER_DOMAIN_NAME", "Default".to_owned()),
            ("OS_PROJECT_DOMAIN_NAME", "Default".to_owned()),
            ("OS_REGION_NAME", seed::REGION.to_owned()),
        ]
    }

    /// From now on, this goes wrong.
    pub fn fault(&self, fault: Fault) {
        lock(&self.stage).faults.push(fault);
    }

    /// From now on, servers end in ERROR whose name matches a regular expression.
    ///
    /// # Panics
    /// When `name` is no regular expression.
    pub fn fail_servers(&self, name: &str) {
        let name = regex::Regex::new(name).expect("a regular expression");
        lock(&self.stage).world.failing.push(name);
    }

    /// From now on, deleted servers are kept for a while with all that they have, as with `reclaim_instance_interval`.
    pub fn keep_deleted_servers(&self) {
        lock(&self.stage).world.compute.keeps_deleted = true;
    }

    /// Every token that was handed out is refused from now on.
    pub fn expire_tokens(&self) {
        lock(&self.stage).world.identity.expire_tokens();
    }

    /// Adds a region with its own objects. The catalog lists the new region first, so clients that
    /// name no region use it from their next login on.
    pub fn add_region(&self, name: &str) {
        let mut stage = lock(&self.stage);
        let world = World::new(format!("{}/{name}", self.url), stage.world.moment);
        stage.regions.insert(name.to_owned(), world);
        stage.world.identity.regions.insert(0, name.to_owned());
    }

    /// Adds a user with the same project, roles and password as the user `demo`.
    pub fn add_colleague(&self, name: &str) {
        lock(&self.stage).world.identity.copy_user("demo", name);
    }

    /// Changes a user's password. Existing tokens stay valid.
    pub fn set_password(&self, user: &str, password: &str) {
        let mut stage = lock(&self.stage);
        let users = stage.world.identity.users.all_mut();
        for user in users.filter(|it| it["name"] == user) {
            user["password"] = password.into();
        }
    }

    /// Nothing goes wrong from now on.
    pub fn forget_faults(&self) {
        lock(&self.stage).forget_faults();
    }

    /// Every call so far, in the order of the answers.
    #[must_use]
    pub fn journal(&self) -> Vec<Entry> {
        lock(&self.stage).journal.clone()
    }

    /// All objects by kind, as the administrator sees them: `servers`, `networks`, `volumes` and so on.
    #[must_use]
    pub fn inventory(&self) -> Value {
        let mut stage = lock(&self.stage);
        stage.world.catch_up();
        stage.world.inventory()
    }
}

impl Drop for StandIn {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
