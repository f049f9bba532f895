//! A small fake of the OpenStack APIs, for tests that cannot install a real cloud.
//!
//! Keystone, Nova, Neutron, Cinder, Glance and Octavia are served on a single loopback port, with
//! the status codes, bodies and error messages of the real services and with asynchronous state
//! transitions. All state is in memory behind a single lock. Tests can inject faults, read the
//! request journal and list every object. A [`Session`] is a client for this fake or a real cloud.
//!
//! ```no_run
//! # async fn test() {
//! use anneal_openstack_fake::{FakeOpenStack, Fault};
//! let cloud = FakeOpenStack::start().await;
//! cloud.fault(Fault::on("compute", "POST", "/servers$").fail_after(504).times(1));
//! // … a client configured with `cloud.env()` creates a server …
//! assert_eq!(cloud.inventory()["servers"].as_array().map(Vec::len), Some(1));
//! # }
//! ```

mod api;
mod connection;
mod fault;
mod journal;
mod quota;
mod serve;
mod session;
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
pub use journal::JournalEntry;
pub use session::{Login, ServiceType, Session};

use connection::FaultyListener;
use serve::{CloudState, SharedState, lock, serve};
use world::{World, seed};

/// Startup options for [`FakeOpenStack`].
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Address to listen on. Port 0 selects a free port.
    pub listen: SocketAddr,
    /// Delay added to every request.
    pub latency: Duration,
    /// Duration of each step of an asynchronous operation. A new server stays in `BUILD` for two
    /// ticks.
    pub tick: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            listen: (Ipv4Addr::LOCALHOST, 0).into(),
            latency: Duration::ZERO,
            tick: Duration::from_millis(20),
        }
    }
}

/// A fake OpenStack cloud that serves requests until dropped.
#[derive(Debug)]
pub struct FakeOpenStack {
    state: SharedState,
    url: String,
    /// A dedicated runtime, so that dropping the cloud closes every connection. This is `None` only
    /// during `drop`.
    runtime: Option<Runtime>,
}

impl FakeOpenStack {
    /// Starts the cloud on a free loopback port.
    ///
    /// # Panics
    ///
    /// Panics if no port is free or the runtime cannot be created.
    pub async fn start() -> Self {
        Self::start_with(Options::default())
            .await
            .expect("failed to start the fake OpenStack on a free port")
    }

    /// Starts the cloud with the given options.
    ///
    /// # Errors
    ///
    /// Returns an error if the address cannot be bound.
    pub async fn start_with(options: Options) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind(options.listen)?;
        listener.set_nonblocking(true)?;
        let url = format!("http://{}", listener.local_addr()?);
        let state = Arc::new(Mutex::new(CloudState {
            world: World::new(url.clone(), options.tick),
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
        let server_state = state.clone();
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            serve(FaultyListener(listener), server_state).await
        });
        Ok(Self {
            state,
            url,
            runtime: Some(runtime),
        })
    }

    /// Returns the Keystone URL, for use as `OS_AUTH_URL`.
    #[must_use]
    pub fn auth_url(&self) -> String {
        format!("{}/identity/v3", self.url)
    }

    /// Returns the `openrc` environment variables for the user `demo`.
    #[must_use]
    pub fn env(&self) -> Vec<(&'static str, String)> {
        self.env_for("demo")
    }

    /// Returns the `openrc` environment variables for the user `admin`.
    #[must_use]
    pub fn admin_env(&self) -> Vec<(&'static str, String)> {
        self.env_for("admin")
    }

    fn env_for(&self, user: &str) -> Vec<(&'static str, String)> {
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

    /// Injects `fault` into subsequent requests.
    pub fn fault(&self, fault: Fault) {
        lock(&self.state).faults.push(fault);
    }

    /// Makes future server builds end in `ERROR` if the server's name matches the regular
    /// expression `name`.
    ///
    /// # Panics
    ///
    /// Panics if `name` is not a valid regular expression.
    pub fn fail_servers(&self, name: &str) {
        let name = regex::Regex::new(name).expect("invalid regular expression for server names");
        lock(&self.state).world.failing_servers.push(name);
    }

    /// Enables soft deletion, like Nova's `reclaim_instance_interval`. Deleted servers keep their
    /// ports and volumes.
    pub fn keep_deleted_servers(&self) {
        lock(&self.state).world.compute.soft_delete = true;
    }

    /// Invalidates all tokens issued so far.
    pub fn expire_tokens(&self) {
        lock(&self.state).world.identity.expire_tokens();
    }

    /// Adds a region with its own objects. The catalog lists the new region first, so clients that
    /// do not specify a region switch to it at their next login.
    pub fn add_region(&self, name: &str) {
        let mut state = lock(&self.state);
        let world = World::new(format!("{}/{name}", self.url), state.world.tick);
        state.regions.insert(name.to_owned(), world);
        state.world.identity.regions.insert(0, name.to_owned());
    }

    /// Adds a user with the same project, roles and password as the user `demo`.
    pub fn add_project_member(&self, name: &str) {
        lock(&self.state).world.identity.copy_user("demo", name);
    }

    /// Disables or enables a user. A disabled user's tokens and trusts are not valid.
    pub fn set_user_enabled(&self, name: &str, is_enabled: bool) {
        lock(&self.state)
            .world
            .identity
            .set_enabled(name, is_enabled);
    }

    /// Changes a user's password. Existing tokens stay valid.
    pub fn set_password(&self, user: &str, password: &str) {
        let mut state = lock(&self.state);
        let users = state.world.identity.users.all_mut();
        for user in users.filter(|entry| entry["name"] == user) {
            user["password"] = password.into();
        }
    }

    /// Removes all injected faults, including the patterns passed to `fail_servers`.
    pub fn clear_faults(&self) {
        lock(&self.state).clear_faults();
    }

    /// Returns all requests handled so far, in order of completion.
    #[must_use]
    pub fn journal(&self) -> Vec<JournalEntry> {
        lock(&self.state).journal.clone()
    }

    /// Returns the administrator's view of all objects, keyed by kind (`servers`, `networks`,
    /// `volumes` and so on).
    #[must_use]
    pub fn inventory(&self) -> Value {
        let mut state = lock(&self.state);
        state.world.run_due_transitions();
        state.world.inventory()
    }
}

impl Drop for FakeOpenStack {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
