//! A whole member, put together: data directory, identity, replica, listener, and the parts that work on them.
//!
//! It knows the order in which things start and stop, and nothing of what they do.

mod accept;
mod admission;
mod anew;
mod browser;
mod clones;
mod config;
mod connection;
mod connections;
mod credentials;
mod door;
mod encryption;
mod health;
mod identity;
mod key;
mod key_command;
mod listener;
mod meet;
mod parts;
mod port;
mod presence;
mod recheck;
mod renew;
mod revisions;
mod scrape;
mod take_back;
mod watch;
mod web;
mod wire;

use std::{io, sync::Arc, time::Duration};

use anneal_api::access::sessions::Sessions;
use anneal_proto::log::v1::Identity;
use anneal_provider::Registry;
use anneal_seal::Seals;
use anneal_store::{
    backup,
    network::{Addressee, Channels, TlsError},
    replica::{Files, LeadershipView, Replica, RolledBack, Roster, StartError},
    storage::{
        directory::{DataDirectory, DirectoryError, READS_ENCRYPTED},
        log::LogStore,
    },
    types::MemberNode,
};
use anneal_template::Hot;
use tokio::{
    sync::{Notify, watch as channel},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

pub use anew::{AnewError, Begun, recover, restore, restore_keeping};
pub use config::{Config, LISTEN, check};
pub use credentials::KeptCredentials;
pub(crate) use encryption::read_keys;
pub use encryption::{Encryption, KeyError, KeySource};
pub use key::{MissingKey, stack_names};
pub use parts::Context;

pub use anneal_runtime::{engine::Part, host::Host};
pub use anneal_store::network::TlsFiles;

use self::listener::Listener;

/// Leadership moves within this, or the others elect a leader by themselves.
const HANDOVER: Duration = Duration::from_secs(2);
/// Open calls end within this once nothing new is taken.
const LAST_CALLS: Duration = Duration::from_secs(1);

/// Why a member does not start.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// Its data directory cannot be used.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// There is no key for what it has encrypted, or another one.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// What is in the directory cannot be used.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The log cannot be opened.
    #[error(transparent)]
    Storage(#[from] io::Error),
    /// It cannot listen.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// Where.
        address: String,
        /// What the system says.
        source: io::Error,
    },
    /// It would take calls from anybody.
    #[error(
        "{0} is not a loopback address: whoever can reach it could run commands here. Give certificates \
         (--tls-ca, --tls-cert, --tls-key), or --insecure if the network is trusted"
    )]
    Insecure(String),
    /// Its certificates are not to be used.
    #[error(transparent)]
    Certificates(#[from] TlsError),
    /// The directory is another cluster's.
    #[error(
        "the data directory belongs to cluster {own}, and {asked} is a member of cluster {found}"
    )]
    OtherCluster {
        /// Whose the directory is.
        own: String,
        /// Who was asked.
        asked: String,
        /// What it belongs to.
        found: String,
    },
    /// Another process is the member that the directory belongs to.
    #[error(
        "{0}: a copy of a data directory can't run beside its original. To add a member, start it with an empty data \
         directory and --join HOST:PORT"
    )]
    RunsAlready(String),
    /// Its cluster has begun anew without it.
    #[error("{0}")]
    LeftBehind(String),
    /// A cluster can't begin anew there, or not with that.
    #[error(transparent)]
    Anew(#[from] AnewError),
    /// The directory holds less than its member has promised.
    #[error(transparent)]
    RolledBack(RolledBack),
    /// The cluster does not take it.
    #[error("this member can't join: {0}")]
    NotLetIn(String),
    /// The directory has a log and nobody's name on it.
    #[error("the data directory has a log, but does not say whose")]
    Nameless,
    /// A part of it does not start.
    #[error("{0}")]
    Part(String),
}

/// A running member. Dropped without [`Member::shutdown`], it ends as if it had crashed, but for the listener.
pub struct Member {
    context: Context,
    listens: String,
    parts: Vec<Arc<dyn Part>>,
    stop: CancellationToken,
    listener: Option<(JoinHandle<()>, CancellationToken)>,
    drain_timeout: Duration,
    renew: Arc<Notify>,
    _directory: Arc<DataDirectory>,
}

fn addressee(identity: &Identity) -> Addressee {
    Addressee {
        cluster_id: identity.cluster_id.clone(),
        member_id: identity.member_id,
    }
}

/// Opens the log and the rest of a directory. That may take long: what is not encrypted with the present key is encrypted
/// first.
async fn open_files(
    directory: &Arc<DataDirectory>,
    cache_bytes: usize,
    seals: Seals,
) -> Result<(LogStore, Files), MemberError> {
    let directory = Arc::clone(directory);
    let opened = tokio::task::spawn_blocking(move || {
        if seals.is_on() {
            // Before the first encrypted byte is there.
            directory.mark().raise(READS_ENCRYPTED)?;
        }
        let log = LogStore::open_sealed(&directory.log(), cache_bytes, &seals)?;
        let files = Files::open(&directory, log.clone(), &seals)?;
        Ok((log, files))
    });
    let opened = opened.await;
    opened.unwrap_or_else(|panic| Err(io::Error::other(panic).into()))
}

/// Who a directory belongs to, if it was used before, and what is known of the others by now.
async fn come_back(
    config: &Config,
    log: &LogStore,
    files: &Files,
    channels: &Channels,
) -> Result<Option<(Identity, Roster)>, MemberError> {
    let Some(identity) = log.identity()? else {
        return Ok(None);
    };
    let roster = Roster::open(addressee(&identity), log.clone())?;
    let membership = files.membership()?;
    meet::ask_around(config, &identity, &membership, &roster, log, channels).await?;
    Ok(Some((identity, roster)))
}

impl Member {
    /// Starts a member from its data directory: as the first of a new cluster, as one that asks to be let in, or as the
    /// one that the directory belongs to.
    pub async fn start(config: Config, providers: Registry) -> Result<Self, MemberError> {
        anneal_provider::choose_tls();
        let tls = config::read_tls(&config)?;
        config::check_exposure(&config)?;
        let directory = Arc::new(DataDirectory::open(&config.data_dir)?);
        let encryption = Encryption::open(&config).await?;
        let channels = Channels::new(tls.clone());
        let (cache_bytes, seals) = (config.replica.log_cache_bytes, encryption.data().clone());
        let (log, files) = open_files(&directory, cache_bytes, seals).await?;
        // Not once it listens: others that start would wait for its answer, and it for theirs.
        let before = come_back(&config, &log, &files, &channels).await?;
        let bound = Listener::bind(&config, tls.clone()).await?;
        let listens = bound.as_ref().map(|bound| bound.address.clone());
        let listens = listens.unwrap_or_default();
        let address = config::advertised(&config, &listens);
        let (identity, roster) = match before {
            Some(before) => before,
            None => {
                let identity = identity::settle(&log, &config, &address, &channels).await?;
                let roster = Roster::open(addressee(&identity), log)?;
                (identity, roster)
            }
        };
        roster.begin(&address).await?;
        let of = addressee(&identity);
        let replica = Replica::start(&config.replica, of, files, channels, roster).await?;
        replica.seal_host_records(encryption.host().clone());
        if identity.founder {
            let node = MemberNode {
                address: address.clone(),
                becomes_voter: true,
            };
            tokio::select! {
                founded = replica.found(node, config.settings.clone()) => founded?,
                // What it waits for may never come then.
                why = replica.failed() => return Err(MemberError::Part(why)),
            }
        }
        replica.raise_level_after(config.raise_level_after);
        let stop = CancellationToken::new();
        let context = Context {
            host: Host::of(config.host_id.as_deref()),
            config: Arc::new(config),
            encryption,
            replica,
            providers,
            frontend: Arc::new(Hot),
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
        let meetings = tokio::spawn(meet::keep(context.clone()));
        context
            .replica
            .oversee_errand("what meets the other members", meetings);
        let clones = tokio::spawn(clones::look_out(context.clone()));
        context
            .replica
            .oversee_errand("what looks out for clones of this machine", clones);
        let presence = tokio::spawn(presence::keep(context.clone(), identity));
        let what = "what keeps this member in the membership";
        context.replica.oversee_errand(what, presence);
        let watched = tokio::spawn(watch::run(context.clone(), tls.clone()));
        let what = "what looks out for alarms";
        context.replica.oversee_errand(what, watched);
        if let Some(backups) = context.config.backups.clone() {
            let (replica, data_dir) = (context.replica.clone(), context.config.data_dir.clone());
            let made = tokio::spawn(backup::run(
                replica,
                data_dir,
                backups,
                context.stop.clone(),
            ));
            let what = "what makes backups";
            context.replica.oversee_errand(what, made);
        }
        let renew = Arc::new(Notify::new());
        let encryption = context.encryption.clone();
        let kept = renew::keep(tls, encryption, renew.clone(), context.stop.clone());
        let what = "what reads certificates and keys again";
        context.replica.oversee_errand(what, tokio::spawn(kept));
        let drain_timeout = context.config.drain_timeout;
        Ok(Self {
            context,
            listens,
            parts,
            stop,
            listener,
            drain_timeout,
            renew,
            _directory: directory,
        })
    }

    /// HOST:PORT it listens on; empty without a listener.
    pub fn address(&self) -> &str {
        &self.listens
    }

    /// Its replica.
    pub fn replica(&self) -> &Replica {
        &self.context.replica
    }

    /// What its parts were given.
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// Reads its certificates and its encryption key again, now. It does so by itself some seconds after their files have changed.
    pub fn reload(&self) {
        self.renew.notify_one();
    }

    /// Waits until it can go on no more, and says why. The process has to end then: its log, rows or state machine have
    /// failed, or a part that has to run for as long as it does.
    pub async fn failed(&self) -> String {
        self.context.replica.failed().await
    }

    /// Whether it can't go on because its cluster does so without it.
    pub fn is_left_out(&self) -> bool {
        self.context.replica.is_left_out()
    }

    /// Ends it in order: leadership moves away, nothing new starts, what runs ends within the configured time.
    pub async fn shutdown(self) -> io::Result<()> {
        // Said only once it is so: whoever hears of it may count on it.
        self.parts.iter().for_each(|part| part.drain());
        self.context.draining.send_replace(true);
        self.hand_over().await;
        let idle = futures_util::future::join_all(self.parts.iter().map(|part| part.idle()));
        if tokio::time::timeout(self.drain_timeout, idle)
            .await
            .is_err()
        {
            tracing::warn!("actions still run; others will look at what they did");
        }
        futures_util::future::join_all(self.parts.iter().map(|part| part.stop())).await;
        self.stop.cancel();
        let Self {
            context,
            parts,
            listener,
            ..
        } = self;
        drop(parts);
        let replica = context.replica.clone();
        drop(context);
        // Streams of peers end with Raft; those without an end are cut.
        let listener = async {
            let Some((mut serving, cut)) = listener else {
                return;
            };
            if tokio::time::timeout(LAST_CALLS, &mut serving)
                .await
                .is_err()
            {
                cut.cancel();
                let _ = serving.await;
            }
        };
        tokio::join!(replica.stop(), listener).0
    }

    async fn hand_over(&self) {
        let leads = !matches!(
            &*self.context.replica.leadership().borrow(),
            LeadershipView::None | LeadershipView::Follower(_)
        );
        if !leads {
            return;
        }
        let moved = self.context.replica.transfer_leader(None);
        match tokio::time::timeout(HANDOVER, moved).await {
            Ok(Ok(leader)) => tracing::info!(member = leader.member_id, "leadership moved"),
            Ok(Err(error)) => tracing::debug!(%error, "leadership did not move"),
            Err(_) => tracing::warn!("leadership did not move in time"),
        }
    }
}
