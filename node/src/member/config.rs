//! Member configuration and its defaults.

use std::{fmt, net::ToSocketAddrs, path::PathBuf, sync::Arc, time::Duration};

use anneal_api::access::{external_user::Identities, oidc};
use anneal_runtime::{
    dispatch::{HistoryLimits, StackGate},
    lease::table::LeaseSettings,
};
use anneal_statemachine::command::Settings;
use anneal_store::{
    backup::BackupSchedule,
    network::{Tls, TlsFiles},
    replica::ReplicaConfig,
};
use tokio::sync::SetOnce;

use super::MemberError;

/// Default number of concurrent actions per engine. Most actions spend their time waiting on
/// external systems.
const CAPACITY: u32 = 64;
/// Default time that running actions may take to finish during shutdown. Leaves time to exit within
/// the 30 seconds that Kubernetes gives a pod by default.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(25);
/// Default takeover time. Long enough for a service restart, after which the host's own call records
/// settle every call.
const TAKEOVER_AFTER: Duration = Duration::from_secs(60);
/// Default delay before the feature level is raised automatically, which leaves time to roll back a
/// faulty release.
const RAISE_LEVEL_AFTER: Duration = Duration::from_secs(10 * 60);
/// The default listen address.
pub const LISTEN: &str = "127.0.0.1:7400";

/// Configuration of a cluster member.
#[derive(Clone, Debug)]
pub struct Config {
    /// Directory in which the member stores its log and state.
    pub data_dir: PathBuf,
    /// `HOST:PORT` to listen on. Port 0 selects a free port, and `None` disables the listener.
    pub listen: Option<String>,
    /// `HOST:PORT` at which other members and clients reach this member. Defaults to the listen
    /// address.
    pub advertise: Option<String>,
    /// Base URL to which servers and other external agents send signals. Defaults to the advertised
    /// address.
    pub signal_url: Option<String>,
    /// Existing members (`HOST:PORT`) to contact when joining a cluster.
    pub join: Vec<String>,
    /// Advertised addresses (`HOST:PORT`) of the members that form the cluster, including this
    /// member. All of them must have the same list. `join` takes precedence.
    pub initial_members: Vec<String>,
    /// Member ids and new addresses (`HOST:PORT`) of members that have moved.
    pub peers: Vec<(u64, String)>,
    /// Whether to remain a learner after joining instead of becoming a voter.
    pub learner: bool,
    /// Identifier of this host. Derived from the machine id by default.
    pub host_id: Option<String>,
    /// Engine labels used for placement.
    pub labels: Vec<(String, String)>,
    /// Maximum number of concurrent actions. With 0, the member runs no engine.
    pub capacity: u32,
    /// Optional gate that delays dispatch. While the cell is unset, this member assigns no actions
    /// even if it is the leader.
    pub assigns_after: Option<Arc<SetOnce<()>>>,
    /// If set, this member assigns a stack's actions only after a client has changed or resumed
    /// the stack through this member. Only for a cluster with a single member.
    pub stack_gate: Option<StackGate>,
    /// TLS certificate and key files. `None` disables TLS.
    pub tls: Option<TlsFiles>,
    /// Source of the key for encryption at rest. `None` disables encryption.
    pub encryption: Option<KeySource>,
    /// Grant administrator and cluster member rights to certificates that specify no roles.
    pub any_certificate: bool,
    /// Allow plaintext on a non-loopback address, and grant every client full access.
    pub insecure: bool,
    /// Grant full access to every local user.
    pub open_loopback: bool,
    /// External identity service. Its users may access the cluster with the roles that it assigns
    /// to them.
    pub identities: Option<Arc<dyn Identities>>,
    /// The OIDC issuers whose tokens this member accepts. See [`oidc::read_config`].
    pub oidc: Option<oidc::Config>,
    /// Raft and storage settings.
    pub replica: ReplicaConfig,
    /// Initial cluster settings, used only if this member bootstraps the cluster.
    pub settings: Settings,
    /// Engine lease settings.
    pub leases: LeaseSettings,
    /// How long all members must have supported a newer feature level before the level is raised
    /// automatically. With `None`, only an operator raises the level.
    pub raise_level_after: Option<Duration>,
    /// Limits on stack history, enforced while this member is the leader.
    pub history: HistoryLimits,
    /// How long running actions may take to finish during shutdown.
    pub drain_timeout: Duration,
    /// Whether provider plugins keep running after this member has exited. If not, their calls are
    /// stopped shortly before `drain_timeout` ends, so that partial results are committed.
    pub plugins_survive: bool,
    /// How long this host may be without a lease before its plugins' updates and deletes are
    /// cancelled, and other hosts take over its work.
    pub takeover_after: Duration,
    /// Limits on submitted templates, enforced while this member is the leader.
    pub limits: anneal_definition::Limits,
    /// Settings for scheduled backups. `None` disables them.
    pub backups: Option<BackupSchedule>,
    /// Memory limit in bytes. Defaults to the memory available on the machine.
    pub memory_bytes: Option<u64>,
    /// Whether a Terraform configuration may be submitted as a path on this machine instead of as
    /// uploaded files. Only for a member that is embedded in the user's own process.
    pub allows_local_directory: bool,
}

impl Config {
    /// Creates the default configuration for the given data directory.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        Self {
            data_dir: data_dir.into(),
            listen: Some(LISTEN.into()),
            advertise: None,
            signal_url: None,
            join: Vec::new(),
            initial_members: Vec::new(),
            peers: Vec::new(),
            learner: false,
            host_id: None,
            labels: Vec::new(),
            capacity: CAPACITY,
            assigns_after: None,
            stack_gate: None,
            tls: None,
            any_certificate: false,
            encryption: None,
            insecure: false,
            open_loopback: false,
            identities: None,
            oidc: None,
            replica: ReplicaConfig::default(),
            settings: Settings::default(),
            leases: LeaseSettings::default(),
            raise_level_after: Some(RAISE_LEVEL_AFTER),
            history: HistoryLimits::default(),
            drain_timeout: DRAIN_TIMEOUT,
            plugins_survive: false,
            takeover_after: TAKEOVER_AFTER,
            limits: anneal_definition::Limits::default(),
            backups: None,
            memory_bytes: None,
            allows_local_directory: false,
        }
    }

    /// Returns the configured addresses at which the member looks for its cluster.
    pub(super) fn contacts(&self) -> impl Iterator<Item = &String> {
        self.join.iter().chain(&self.initial_members)
    }
}

/// Loads the configured TLS certificates, if any.
pub(super) fn read_tls(config: &Config) -> Result<Option<Tls>, MemberError> {
    let files = config.tls.clone();
    let tls = files.map(|files| Tls::read(files, config.any_certificate));
    Ok(tls.transpose()?)
}

/// Rejects a plaintext listener on a non-loopback address, unless `insecure` is set.
pub(super) fn check_exposure(config: &Config) -> Result<(), MemberError> {
    let Some(listen) = &config.listen else {
        return Ok(());
    };
    if config.tls.is_some() || config.insecure {
        return Ok(());
    }
    let resolved = listen.to_socket_addrs();
    let resolved = resolved.map_err(|source| MemberError::Listen {
        address: listen.clone(),
        source,
    })?;
    if resolved
        .into_iter()
        .all(|address| address.ip().is_loopback())
    {
        Ok(())
    } else {
        Err(MemberError::Insecure(listen.clone()))
    }
}

/// Returns the `HOST:PORT` to advertise to other members, and warns if that is a wildcard address.
pub(super) fn advertised(config: &Config, listen_address: &str) -> String {
    if let Some(advertised) = &config.advertise {
        return advertised.clone();
    }
    let resolved = listen_address.to_socket_addrs().ok();
    if resolved.is_some_and(|mut all| all.any(|address| address.ip().is_unspecified())) {
        tracing::warn!(
            "this member listens on the wildcard address {listen_address}, which other \
             members cannot connect to: set a reachable address with --advertise HOST:PORT"
        );
    }
    listen_address.to_owned()
}

/// Where to read the master keys from. The source lists one key per line. The first key is used for
/// encryption, and any key can be used for decryption.
#[derive(Clone)]
pub enum KeySource {
    /// A file, which is reloaded when it changes.
    File(PathBuf),
    /// The standard output of a shell command.
    Command(String),
    /// The keys, given directly as a string.
    Text(String),
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => f.debug_tuple("File").field(path).finish(),
            Self::Command(command) => f.debug_tuple("Command").field(command).finish(),
            Self::Text(_) => f.write_str("Text(…)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listening(address: &str) -> Config {
        Config {
            listen: Some(address.into()),
            ..Config::new("unused")
        }
    }

    #[test]
    fn plaintext_on_non_loopback_address_requires_insecure() {
        assert!(check_exposure(&listening("127.0.0.1:0")).is_ok());
        assert!(check_exposure(&listening("[::1]:0")).is_ok());
        let open = listening("0.0.0.0:0");
        assert!(matches!(
            check_exposure(&open),
            Err(MemberError::Insecure(_))
        ));
        assert!(
            check_exposure(&Config {
                insecure: true,
                ..open
            })
            .is_ok()
        );
    }
}
