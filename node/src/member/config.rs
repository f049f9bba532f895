//! Everything a member can be told, with its defaults.

use std::{net::ToSocketAddrs, path::PathBuf, sync::Arc, time::Duration};

use anneal_api::access::visitor::Identities;
use anneal_runtime::{dispatch::HistoryLimits, lease::table::LeaseSettings};
use anneal_statemachine::command::Settings;
use anneal_store::{
    backup::Backups,
    network::{Tls, TlsFiles},
    replica::ReplicaConfig,
};
use tokio::sync::SetOnce;

use super::{KeySource, MemberError};

/// Actions at a time of one engine, unless it is told otherwise: most wait for something outside.
const CAPACITY: u32 = 64;
/// How long actions may run on when the member is asked to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to notice that a new release does harm, and to go back to the old one.
const RAISE_LEVEL_AFTER: Duration = Duration::from_secs(10 * 60);
/// Where members listen unless they are told otherwise.
pub const LISTEN: &str = "127.0.0.1:7400";

/// Everything a member can be told.
#[derive(Clone, Debug)]
pub struct Config {
    /// Where it keeps what it knows.
    pub data_dir: PathBuf,
    /// HOST:PORT to listen on, port 0 for any; `None`: nobody can call it.
    pub listen: Option<String>,
    /// HOST:PORT where others reach it; `None`: where it listens.
    pub advertise: Option<String>,
    /// URL under which servers and whatever else runs elsewhere signal resources; `None`: where others reach this member.
    pub signal_url: Option<String>,
    /// Members to ask to be let in, HOST:PORT.
    pub join: Vec<String>,
    /// Members that are not where they were last, and where they are: id and HOST:PORT.
    pub peers: Vec<(u64, String)>,
    /// When it joins: stay a learner.
    pub learner: bool,
    /// Which machine this is; `None`: as the machine says.
    pub host_id: Option<String>,
    /// Labels for placement.
    pub labels: Vec<(String, String)>,
    /// Actions at a time; 0: no engine runs here.
    pub capacity: u32,
    /// While it leads, it assigns no action before this is set; `None`: it does at once.
    pub assigns_after: Option<Arc<SetOnce<()>>>,
    /// Certificates.
    pub tls: Option<TlsFiles>,
    /// Where the key comes from with which everything that it writes is encrypted; `None`: it is not.
    pub encryption: Option<KeySource>,
    /// Take certificates that don't say who they are for as those of members and administrators.
    pub any_certificate: bool,
    /// Listen in plain text although the address is not loopback, and let everybody do everything.
    pub insecure: bool,
    /// Let every user of this machine do everything.
    pub open_loopback: bool,
    /// Another service whose people may use this cluster, each as that service says.
    pub identities: Option<Arc<dyn Identities>>,
    /// Raft and storage.
    pub replica: ReplicaConfig,
    /// What a cluster that it founds gets.
    pub settings: Settings,
    /// Engine leases.
    pub leases: LeaseSettings,
    /// How long every member has to have known a newer feature level before the cluster gets it by itself; `None`: only
    /// a person raises it.
    pub raise_level_after: Option<Duration>,
    /// How much history stacks keep, while it leads.
    pub history: HistoryLimits,
    /// How long actions may run on when it is asked to stop.
    pub drain_timeout: Duration,
    /// The bounds of templates that it takes while it leads.
    pub limits: anneal_definition::Limits,
    /// Backups that it makes by itself.
    pub backups: Option<Backups>,
    /// Memory that it may take; `None`: as much as the machine gives.
    pub memory_bytes: Option<u64>,
}

impl Config {
    /// The defaults, for a member that keeps what it knows in this directory.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        Self {
            data_dir: data_dir.into(),
            listen: Some(LISTEN.into()),
            advertise: None,
            signal_url: None,
            join: Vec::new(),
            peers: Vec::new(),
            learner: false,
            host_id: None,
            labels: Vec::new(),
            capacity: CAPACITY,
            assigns_after: None,
            tls: None,
            any_certificate: false,
            encryption: None,
            insecure: false,
            open_loopback: false,
            identities: None,
            replica: ReplicaConfig::default(),
            settings: Settings::default(),
            leases: LeaseSettings::default(),
            raise_level_after: Some(RAISE_LEVEL_AFTER),
            history: HistoryLimits::default(),
            drain_timeout: DRAIN_TIMEOUT,
            limits: anneal_definition::Limits::default(),
            backups: None,
            memory_bytes: None,
        }
    }
}

/// Whether a member could start with this, as far as that is known without its directory and its port: its certificates and its
/// encryption key are read, and it must not listen to everybody in plain text.
///
/// # Errors
/// What it would not start with.
pub async fn check(config: &Config) -> Result<(), MemberError> {
    anneal_provider::choose_tls();
    read_tls(config)?;
    check_exposure(config)?;
    if let Some(key) = &config.encryption {
        super::encryption::read_keys(key).await?;
    }
    Ok(())
}

/// The certificates, read.
pub(super) fn read_tls(config: &Config) -> Result<Option<Tls>, MemberError> {
    let files = config.tls.clone();
    let tls = files.map(|files| Tls::read(files, config.any_certificate));
    Ok(tls.transpose()?)
}

/// Refuses to listen to the world in plain text.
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

/// HOST:PORT where others reach a member that listens at this address.
pub(super) fn advertised(config: &Config, listens: &str) -> String {
    if let Some(advertised) = &config.advertise {
        return advertised.clone();
    }
    let resolved = listens.to_socket_addrs().ok();
    if resolved.is_some_and(|mut all| all.any(|address| address.ip().is_unspecified())) {
        tracing::warn!(
            "this member listens at {listens}, where others find only themselves: say with --advertise HOST:PORT where they \
             reach it"
        );
    }
    listens.to_owned()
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
    fn only_loopback_is_plain_text_unasked() {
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
