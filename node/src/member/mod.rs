//! Assembles a cluster member from its data directory, identity, replica, listener and components.
//!
//! This module controls the order of start-up and shutdown. It does not depend on what the
//! components do.

mod accept;
mod admission;
mod auth_layer;
mod browser;
mod clones;
mod config;
mod connection;
mod connections;
mod context;
mod control;
mod directories;
mod discovery;
mod drain;
mod encryption;
mod evidence;
mod formation;
mod health;
mod held;
mod identity;
mod languages;
mod late_duplicates;
mod level_gate;
mod listener;
mod log_recovery;
mod misdirected;
mod offload;
mod parts;
mod port;
mod preflight;
mod publisher;
mod rebootstrap;
mod recheck;
mod reflection;
mod registration;
mod renew;
mod revisions;
mod rich_errors;
mod roster_exchange;
mod scrape;
mod sign_on;
mod stack_files;
mod transport;
mod unavailable;
mod waiting;
mod watch;
mod web;

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use anneal_api::access::sessions::Sessions;
use anneal_changes::queue::PlanQueue;
use anneal_changes::{submission::SubmitError, submitter::probe_interrupted_calls};
use anneal_proto::log::v1::Identity;
use anneal_provider::Registry;
use anneal_seal::Seals;
use anneal_store::{
    backup,
    network::{Addressee, Channels, TlsError},
    replica::{
        LeadershipView, MembershipError, Replica, ReplicaStorage, RolledBack, Roster, StartError,
    },
    storage::{
        directory::{DataDirectory, DirectoryError, MIN_ENCRYPTION_LEVEL},
        log::LogStore,
        wait_until_closed,
    },
    types::MemberNode,
};
use anneal_tf_service::CallRecords;
use tokio::{
    sync::{Notify, watch as channel},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

pub use config::{Config, KeySource, LISTEN};
pub use context::Context;
pub use encryption::key::{MissingKey, stack_names};
pub(crate) use encryption::read_keys;
pub use encryption::{Encryption, KeyError};
pub use preflight::check;
pub use rebootstrap::credentials::{RetainedCertificates, RetainedCredentials};
pub use rebootstrap::{
    RebootstrapError, RebootstrapSummary, RestoreReport, recover, restore, restore_keeping,
    restore_with_report,
};

pub use anneal_runtime::{engine::Part, host::Host};
pub use anneal_store::network::TlsFiles;

use self::{control::ControlRuntime, listener::Listener, waiting::WaitingMember};

/// Time allowed for transferring leadership at shutdown. After this timeout, the remaining members
/// hold a normal election.
const LEADERSHIP_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time allowed for open calls to finish after the listener stops accepting requests.
const OPEN_CALLS_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// How long a shutdown waits for cancelled plans to stop their plugins.
const PLANS_GRACE_PERIOD: Duration = Duration::from_secs(3);
/// Time to wait for a stopped member in this process to close the same data directory.
const REOPEN_TIMEOUT: Duration = Duration::from_secs(60);

/// An error that prevents a member from starting.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// The data directory is unusable.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The encryption key is missing or does not match the stored data.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The replica cannot be started from the stored data.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The Raft log cannot be opened.
    #[error(transparent)]
    Storage(#[from] io::Error),
    /// The listen address cannot be resolved or bound.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The configured listen address.
        address: String,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The member would accept unauthenticated calls on a non-loopback address.
    #[error(
        "refusing to listen on the non-loopback address {0} without TLS, because any client \
         could run commands on this machine. Configure certificates (--tls-ca, --tls-cert, \
         --tls-key), or pass --insecure if the network is trusted"
    )]
    Insecure(String),
    /// The TLS certificates are unusable.
    #[error(transparent)]
    Certificates(#[from] TlsError),
    /// The data directory belongs to a different cluster than a configured peer does.
    #[error(
        "cluster mismatch: the data directory belongs to cluster {own}, but {asked} is a member \
         of cluster {found}"
    )]
    OtherCluster {
        /// The cluster id stored in the data directory.
        own: String,
        /// Address of the peer that was contacted.
        asked: String,
        /// The cluster id that the peer reported.
        found: String,
    },
    /// Another process is already running with this member's identity.
    #[error(
        "{0}: a copy of a data directory cannot run alongside the original. To add a member, \
         start it with an empty data directory and --join HOST:PORT"
    )]
    RunsAlready(String),
    /// The cluster was restored or recovered without this member.
    #[error("{0}")]
    LeftBehind(String),
    /// Restoring or recovering a cluster failed.
    #[error(transparent)]
    Anew(#[from] RebootstrapError),
    /// The data directory was rolled back: it lacks a vote or log entries that the member had
    /// acknowledged.
    #[error(transparent)]
    RolledBack(RolledBack),
    /// The cluster rejected the request to join.
    #[error("failed to join the cluster: {0}")]
    NotLetIn(String),
    /// The data directory contains a log but no member identity.
    #[error("the data directory contains a log but no member identity")]
    Nameless,
    /// A component of the member failed to start.
    #[error("{0}")]
    Part(String),
}

/// A running cluster member.
///
/// Call [`Member::shutdown`] to stop gracefully. Dropping a member acts like a crash for every
/// component except the listener.
pub struct Member {
    context: Context,
    listens: String,
    parts: Vec<Arc<dyn Part>>,
    stop: CancellationToken,
    listener: Option<(JoinHandle<()>, CancellationToken)>,
    renew: Arc<Notify>,
    control: ControlRuntime,
    _directory: Arc<DataDirectory>,
}

fn addressee(identity: &Identity) -> Addressee {
    Addressee {
        cluster_id: identity.cluster_id.clone(),
        member_id: identity.member_id,
    }
}

/// Opens the log and the other files of a data directory. This can be slow, because data that is
/// not encrypted with the current key is re-encrypted first.
async fn open_files(
    directory: &Arc<DataDirectory>,
    cache_bytes: usize,
    seals: Seals,
) -> Result<(LogStore, ReplicaStorage), MemberError> {
    // After a timeout, opening the log reports that the database is locked.
    let _ = tokio::time::timeout(REOPEN_TIMEOUT, wait_until_closed(directory.path())).await;
    let directory = Arc::clone(directory);
    let opened = tokio::task::spawn_blocking(move || {
        if seals.is_on() {
            // Raise the directory's format version before writing encrypted data, so that a release
            // without encryption refuses to open the directory.
            directory.format_marker().raise(MIN_ENCRYPTION_LEVEL)?;
        }
        let log = LogStore::open_sealed(&directory.log(), cache_bytes, &seals)?;
        let files = ReplicaStorage::open(&directory, log.clone(), &seals)?;
        Ok((log, files))
    });
    let opened = opened.await;
    opened.unwrap_or_else(|panic| Err(io::Error::other(panic).into()))
}

/// Loads the member's identity from an existing data directory, and updates its list of peers (the
/// roster) by contacting them. Returns `None` for a new directory.
async fn resume_identity(
    config: &Config,
    log: &LogStore,
    files: &ReplicaStorage,
    channels: &Channels,
) -> Result<Option<(Identity, Roster)>, MemberError> {
    let Some(identity) = log.identity()? else {
        return Ok(None);
    };
    let roster = Roster::open(addressee(&identity), log.clone())?;
    let membership = files.membership()?;
    roster_exchange::check_with_peers(config, &identity, &membership, &roster, log, channels)
        .await?;
    Ok(Some((identity, roster)))
}

/// Creates and persists the identity of a new data directory. Must run before any log entry is
/// written.
async fn initialize(
    log: &LogStore,
    config: &Config,
    address: &str,
    channels: &Channels,
    listener: Option<&Listener>,
) -> Result<Identity, MemberError> {
    if log.last().is_some() {
        return Err(MemberError::Nameless);
    }
    let identity = if !config.join.is_empty() {
        identity::join(config, address, channels).await?
    } else if !config.initial_members.is_empty() {
        let waiting = WaitingMember {
            address: address.to_owned(),
            initial_members: config.initial_members.clone(),
            survivor: Arc::default(),
        };
        let listener = listener.ok_or_else(|| {
            MemberError::NotLetIn("an initial member needs a listen address".into())
        })?;
        tokio::select! {
            identity = formation::create_or_join(config, &waiting, channels) => identity?,
            error = listener.serve_waiting(waiting.clone()) => return Err(error),
        }
    } else {
        identity::founder_identity()
    };
    log.set_identity(&identity)?;
    Ok(identity)
}

impl Member {
    /// Starts a member from its data directory.
    ///
    /// With an empty directory, the member bootstraps a new cluster or joins an existing cluster.
    /// Otherwise it resumes with the stored identity.
    pub async fn start(config: Config, providers: Registry) -> Result<Self, MemberError> {
        anneal_provider::choose_tls();
        let tls = config::read_tls(&config)?;
        config::check_exposure(&config)?;
        formation::check(&config)?;
        let directory = Arc::new(DataDirectory::open(&config.data_dir)?);
        let encryption = Encryption::open(&config).await?;
        let control = ControlRuntime::start()?;
        let unless_started = control.stop_on_drop();
        let channels = Channels::new(tls.clone()).on(control.handle().clone());
        let (cache_bytes, seals) = (config.replica.log_cache_bytes, encryption.data().clone());
        let (log, files) = open_files(&directory, cache_bytes, seals).await?;
        // Contact the peers before binding the port. A bound port accepts connections but does not
        // respond until startup is complete, so members that start together would wait for each
        // other.
        let existing = resume_identity(&config, &log, &files, &channels).await?;
        let bound = Listener::bind(&config, tls.clone()).await?;
        let listen_address = bound.as_ref().map(|bound| bound.address.clone());
        let listen_address = listen_address.unwrap_or_default();
        let address = config::advertised(&config, &listen_address);
        let (identity, roster) = match existing {
            Some(existing) => existing,
            None => {
                let identity = initialize(&log, &config, &address, &channels, bound.as_ref());
                // The wait may be due to a wrong certificate, which the operator then replaces.
                let reload = renew::forever(tls.clone(), encryption.clone(), Arc::default());
                let identity = tokio::select! {
                    identity = Box::pin(identity) => identity?,
                    never = reload => match never {},
                };
                let roster = Roster::open(addressee(&identity), log)?;
                (identity, roster)
            }
        };
        roster.record_start(&address).await?;
        let of = addressee(&identity);
        let settings = config.replica.clone();
        let replica = async move { Replica::start(&settings, of, files, channels, roster).await };
        let replica = control.run(Box::pin(replica)).await??;
        replica.set_host_seals(encryption.host().clone());
        if identity.founder {
            let node = MemberNode {
                address: address.clone(),
                becomes_voter: true,
            };
            // Unboxed, this future nests so deeply that callers exceed rustc's recursion limit.
            let bootstrap = Box::pin(replica.bootstrap(node, config.settings.clone()));
            tokio::select! {
                founded = bootstrap => founded?,
                // Also watch for a replica failure, after which bootstrapping might never complete.
                reason = replica.failed() => return Err(MemberError::Part(reason)),
            }
        }
        replica.raise_level_after(config.raise_level_after);
        let stop = CancellationToken::new();
        let context = Context {
            host: Host::detect(config.host_id.as_deref()),
            config: Arc::new(config),
            encryption,
            plans: PlanQueue::new(replica.clone(), anneal_tf_service::plugin_memory),
            replica,
            providers: providers.into(),
            frontend: Arc::new(languages::Languages),
            address,
            before: identity.before.clone().into(),
            draining: channel::Sender::new(false),
            sessions: Sessions::default(),
            stop: stop.clone(),
        };
        let mut routes = tonic::service::Routes::builder();
        let parts = parts::start(&context, &mut routes)
            .await
            .map_err(MemberError::Part)?;
        let listener = match bound {
            Some(bound) => Some(bound.serve(&context, routes).await?),
            None => None,
        };
        let exchange_task = tokio::spawn(roster_exchange::run(context.clone()));
        context
            .replica
            .supervise_finite("the task that exchanges member addresses", exchange_task);
        let clones = tokio::spawn(clones::detect(context.clone()));
        context
            .replica
            .supervise_finite("the task that detects duplicate host ids", clones);
        let presence = tokio::spawn(registration::run(context.clone(), identity));
        let task_name = "the task that registers this member with the cluster";
        context.replica.supervise_finite(task_name, presence);
        let alarm_task = tokio::spawn(watch::run(context.clone(), tls.clone()));
        let task_name = "the alarm monitoring task";
        context.replica.supervise_finite(task_name, alarm_task);
        if let Some(backups) = context.config.backups.clone() {
            let (replica, data_dir) = (context.replica.clone(), context.config.data_dir.clone());
            let backup_task = tokio::spawn(backup::run(
                replica,
                data_dir,
                backups,
                context.stop.clone(),
            ));
            let task_name = "the scheduled backup task";
            context.replica.supervise_finite(task_name, backup_task);
        }
        let renew = Arc::new(Notify::new());
        let encryption = context.encryption.clone();
        let reload_task = renew::run(tls, encryption, renew.clone(), context.stop.clone());
        let task_name = "the task that reloads certificates and keys";
        context
            .replica
            .supervise_finite(task_name, tokio::spawn(reload_task));
        unless_started.disarm();
        Ok(Self {
            context,
            listens: listen_address,
            parts,
            stop,
            listener,
            renew,
            control,
            _directory: directory,
        })
    }

    /// Returns the `HOST:PORT` that the member listens on, or an empty string if it has no
    /// listener.
    pub fn address(&self) -> &str {
        &self.listens
    }

    /// Returns the member's Raft replica.
    pub fn replica(&self) -> &Replica {
        &self.context.replica
    }

    /// Returns the context shared by the member's components.
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// Probes the interrupted plugin calls of a stack as a plan would, without planning. The member
    /// must be the leader, and have an engine.
    ///
    /// # Errors
    ///
    /// Returns an error if the probes cannot be assigned.
    #[doc(hidden)]
    pub async fn probe_interrupted_calls(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<(), SubmitError> {
        let Some(stack) = self.replica().read(|it| it.stack_named(namespace, name)) else {
            return Ok(());
        };
        let host_directory = anneal_provider_core::default_host_dir();
        probe_interrupted_calls(self.replica(), stack, &CallRecords { host_directory }).await
    }

    /// Reloads the TLS certificates and the encryption key immediately. Changed files are also
    /// detected automatically within a few seconds.
    pub fn reload(&self) {
        self.renew.notify_one();
    }

    /// Waits for a fatal error and returns its description. The process must then exit.
    ///
    /// A failure of the log, the row store, the state machine or an essential background task is
    /// fatal. So is the member's removal from its cluster, which also cancels the updates and
    /// deletes that its plugins are running.
    pub async fn failed(&self) -> String {
        let reason = self.context.replica.failed().await;
        if self.is_left_out() {
            self.parts.iter().for_each(|part| part.on_removed());
        }
        reason
    }

    /// Asks the other members whether this member was removed while it was down. If so, the member
    /// [fails](Self::failed) now instead of some seconds later. Waits for at most two seconds.
    pub async fn check_membership(&self) {
        registration::check_not_removed(&self.context).await;
    }

    /// Whether the member failed because it is no longer part of its cluster.
    pub fn is_left_out(&self) -> bool {
        self.context.replica.is_excluded()
    }

    /// Shuts down gracefully: stops starting actions, transfers leadership, and waits up to the
    /// drain timeout for running actions.
    pub async fn shutdown(self) -> io::Result<()> {
        let started = Instant::now();
        // Tasks that watch `draining` assume that no action can start once the flag is set. Stop
        // the components from starting actions first.
        self.parts.iter().for_each(|part| part.drain());
        self.context.draining.send_replace(true);
        self.hand_over().await;
        let limit = (self.context.config.drain_timeout).saturating_sub(started.elapsed());
        if !drain::finish_actions(&self.context, &self.parts, limit).await {
            tracing::warn!(
                "drain timeout expired with actions still running; their resources will be \
             probed before any retry"
            );
        }
        futures_util::future::join_all(self.parts.iter().map(|part| part.stop())).await;
        self.stop.cancel();
        let Self {
            context,
            parts,
            listener,
            control,
            ..
        } = self;
        drop(parts);
        // The plans have just been cancelled, and their programs would outlive this process.
        let _ = tokio::time::timeout(PLANS_GRACE_PERIOD, context.plans.wait_until_idle()).await;
        let replica = context.replica.clone();
        drop(context);
        // Stop the listener and the replica concurrently: the listener waits for streams from
        // peers, which end only when Raft stops. Cancel any stream that is still open after the
        // grace period.
        let listener = async {
            let Some((mut serving, abort)) = listener else {
                return;
            };
            if tokio::time::timeout(OPEN_CALLS_GRACE_PERIOD, &mut serving)
                .await
                .is_err()
            {
                abort.cancel();
                let _ = serving.await;
            }
        };
        let (stopped, ()) = tokio::join!(replica.stop(), listener);
        control.stop();
        stopped
    }

    async fn hand_over(&self) {
        let is_leader = !matches!(
            &*self.context.replica.leadership().borrow(),
            LeadershipView::None | LeadershipView::Follower(_)
        );
        if !is_leader {
            return;
        }
        let transfer = self.context.replica.transfer_leader(None);
        match tokio::time::timeout(LEADERSHIP_TRANSFER_TIMEOUT, transfer).await {
            Ok(Ok(leader)) => tracing::info!(member = leader.member_id, "transferred leadership"),
            // A member that is alone, or the last to stop, has no successor.
            Ok(Err(MembershipError::NoSuccessor)) => {}
            Ok(Err(error)) => tracing::warn!(%error, "failed to transfer leadership"),
            Err(_) => tracing::warn!("timed out transferring leadership"),
        }
    }
}
