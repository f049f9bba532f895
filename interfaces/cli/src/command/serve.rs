//! `anneal serve`: a member of a cluster, until it is told to end.
//!
//! Knows flags and signals; what a member is, the node knows.

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
#[cfg(feature = "openstack")]
use std::sync::Arc;
use std::time::Duration;

use anneal_node::backup::Backups;
use anneal_node::lease::table::LeaseSettings;
use anneal_node::member::{Config, KeySource, Member, TlsFiles};
use anneal_node::replica::{LogLimits, ReplicaConfig};
#[cfg(feature = "openstack")]
use anneal_openstack::Keystone;
#[cfg(feature = "openstack")]
use anneal_provider::Registry;
use clap::{Args, ValueHint};

use crate::call::Call;
use crate::duration;
use crate::exit::{Failure, Outcome, REFUSED};
use crate::interrupt::{HangUps, Interrupts};
use crate::limits::{MemberLimits, TemplateLimits};
use crate::member_error::failure;
#[cfg(feature = "openstack")]
use crate::tenants::Tenants;
use crate::{encryption_key, log, memory, output, providers, traces};

/// Runs a member.
#[derive(Debug, Args)]
#[command(
    after_help = "A fresh directory without --join becomes a working one-member cluster. A directory that belongs to a \
cluster restarts as that member, whatever the flags. SIGTERM ends in order, and a second one at once; SIGHUP has certificates read again. \
ANNEAL_LOG sets what is logged on standard error, such as debug or info,anneal_node=debug."
)]
pub(crate) struct Serve {
    #[command(flatten)]
    _file: crate::command::settings::File,

    /// Where this member keeps the log and the state; made if it is not there
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    /// The one port for clients, engines and peers
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7400", value_parser = listen_address)]
    listen: String,

    /// Where other members and clients reach this one, if it is not where it listens: needed with --listen 0.0.0.0:PORT,
    /// and behind a translated address [default: as --listen]
    #[arg(long, value_name = "HOST:PORT", value_parser = advertised_address)]
    advertise: Option<String>,

    /// Where servers and others outside reach this cluster to signal resources, such as a load balancer before all members
    /// [default: this member, as others reach it]
    #[arg(long, value_name = "URL", value_parser = signal_url)]
    signal_url: Option<String>,

    /// A member of the cluster to join; may be given several times
    #[arg(long, value_name = "HOST:PORT", value_parser = crate::cli::parse_endpoint)]
    join: Vec<String>,

    /// Where a member is now that has moved, if nobody who knows it can be reached; may be given several times
    #[arg(long = "peer", value_name = "ID=HOST:PORT", value_parser = peer)]
    peers: Vec<(u64, String)>,

    /// Name of this machine, by which host-bound resources are found again [default: /etc/machine-id, else the host
    /// name]
    #[arg(long, value_name = "ID")]
    host_id: Option<String>,

    /// Stay a learner: an engine that does not vote
    #[arg(long)]
    learner: bool,

    /// A file with the key that encrypts what this member writes: a text of at least 32 characters, such as `openssl rand -hex
    /// 32` makes. Others below it, one a line, open what was encrypted with them. Else ANNEAL_ENCRYPTION_KEY counts
    #[arg(long, value_name = "FILE", conflicts_with = "encryption_key_command")]
    encryption_key_file: Option<PathBuf>,

    /// A shell command that prints this key, such as one that asks a vault
    #[arg(long, value_name = "COMMAND", value_hint = ValueHint::CommandString)]
    encryption_key_command: Option<String>,

    /// Listen on an address other than loopback without TLS. Whoever can reach the port can run commands here
    #[arg(long)]
    insecure: bool,

    /// Let every user of this machine do everything, and not only root and the member's own user
    #[arg(long)]
    open_loopback: bool,

    /// Let the people of this cloud in, an entry of clouds.yaml, by the tokens of its Keystone: each in their project, which is the
    /// namespace. Their stacks are made with their own rights, which they hand on to the user of that entry
    #[cfg(feature = "openstack")]
    #[arg(long, value_name = "CLOUD")]
    keystone: Option<String>,

    /// Take every certificate that the authority has signed for that of a member and an administrator, if it says nothing
    /// else: for certificates of before, until all have new ones
    #[arg(long)]
    any_certificate: bool,

    /// Most actions at a time on this member; 0: it carries out none
    #[arg(long, value_name = "N", default_value_t = 64)]
    capacity: u32,

    /// A label for `placement`; may be given several times
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = crate::cli::parameter)]
    labels: Vec<(String, String)>,

    /// The cluster gets a newer feature level once every member has known it for this long, and no older release can be a
    /// member from then on; never: only by `anneal cluster upgrade`
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration_or_never)]
    raise_level_after: Patience,

    #[command(flatten)]
    backup: Backup,

    #[command(flatten)]
    times: Times,

    #[command(flatten)]
    log: Log,

    #[command(flatten)]
    own_limits: MemberLimits,

    #[command(flatten)]
    limits: TemplateLimits,
}

/// Backups that the member makes by itself.
#[derive(Debug, Args)]
#[command(next_help_heading = "Backups")]
struct Backup {
    /// Make a backup of the cluster now and then, in this directory; members may share it
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,

    /// The time from one backup to the next
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = positive, requires = "backup_dir")]
    backup_every: Duration,

    /// Backups of this member that are kept: the newest
    #[arg(long, value_name = "N", default_value_t = 24, value_parser = clap::value_parser!(u32).range(1..), requires = "backup_dir")]
    backup_keep: u32,
}

/// How much log is kept; for tests, which have little of it.
#[derive(Debug, Args)]
struct Log {
    /// Entries after the last checkpoint at which another is made
    #[arg(long, value_name = "N", hide = true, default_value_t = LogLimits::default().checkpoint_entries)]
    log_checkpoint_entries: u64,

    /// Entries kept although a checkpoint contains them
    #[arg(long, value_name = "N", hide = true, default_value_t = LogLimits::default().keep_entries)]
    log_keep_entries: u64,
}

/// How often members speak to each other, and how long they wait.
#[derive(Debug, Args)]
#[command(next_help_heading = "Times (the same on every member)")]
struct Times {
    /// Between two heartbeats of an engine
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = positive)]
    engine_heartbeat: Duration,

    /// How long an engine may act after a heartbeat
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = positive)]
    engine_lease: Duration,

    /// How much longer the leader waits before it gives an engine's work to another
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration::parse)]
    engine_margin: Duration,

    /// Between two heartbeats of the leader
    #[arg(long, value_name = "DURATION", default_value = "300ms", value_parser = positive)]
    raft_heartbeat: Duration,

    /// A leader that is silent for this long, or up to the maximum, is replaced
    #[arg(long, value_name = "DURATION", default_value = "1500ms", value_parser = positive)]
    raft_election_min: Duration,

    /// See --raft-election-min
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = positive)]
    raft_election_max: Duration,
}

impl Serve {
    /// Does it.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        log::start_serving();
        memory::give_back_aside();
        #[cfg(feature = "failpoints")]
        let _armed = anneal_node::failpoint::arm();
        #[cfg(feature = "openstack")]
        let keystone = self.keystone.clone();
        #[cfg_attr(not(feature = "openstack"), expect(unused_mut))]
        let mut config = self.config(call)?;
        #[cfg(feature = "openstack")]
        let registry = match keystone {
            Some(cloud) => let_tenants_in(&cloud, &mut config)?,
            None => providers::registry(),
        };
        #[cfg(not(feature = "openstack"))]
        let registry = providers::registry();
        let data_dir = config.data_dir.display().to_string();
        let address = config.advertise.as_ref().or(config.listen.as_ref());
        let traces = traces::start(address.map_or("", String::as_str))?;
        let mut interrupts = Interrupts::listen()?;
        let mut hang_ups = HangUps::listen()?;
        let member = tokio::select! {
            started = Member::start(config, registry) => started.map_err(failure)?,
            // It may wait long until somebody lets it in.
            () = interrupts.next() => return Ok(()),
        };
        let serves = format!("anneal serves on {}, data in {data_dir}", member.address());
        match log::is_for_programs() {
            true => output::note(&serves),
            // Whoever started us may not be reading; that is no reason not to serve.
            false => drop(writeln!(std::io::stdout(), "{serves}")),
        }
        tokio::select! {
            () = interrupts.next() => {}
            never = memory::tell() => match never {},
            never = hang_ups.each(|| member.reload()) => match never {},
            why = member.failed() => return Err(match member.is_left_out() {
                true => Failure::LeftOut(why),
                false => Failure::refused(format!("this member cannot go on: {why}")),
            }),
        }
        output::note("ending: what runs is finished first; a second signal ends at once");
        let ended = async {
            let ended = member.shutdown().await;
            if let Some(traces) = traces {
                traces.end().await;
            }
            ended.map_err(|error| Failure::refused(format!("ended badly: {error}")))
        };
        tokio::select! {
            ended = ended => ended,
            () = interrupts.next() => Err(Failure::Silent(REFUSED)),
        }
    }

    /// Whether a member could start with this, as far as that is known before it does.
    pub(crate) async fn check(self, call: &Call) -> Outcome {
        let config = self.config(call)?;
        may_be_directory("data-dir", &config.data_dir)?;
        if let Some(backups) = &config.backups {
            may_be_directory("backup-dir", &backups.directory)?;
        }
        anneal_node::member::check(&config).await.map_err(failure)
    }

    fn config(self, call: &Call) -> Outcome<Config> {
        let times = self.times;
        check(&times)?;
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut config = Config::new(self.data_dir);
        config.listen = Some(self.listen);
        config.advertise = self.advertise;
        config.signal_url = self.signal_url;
        config.join = self.join;
        config.peers = self.peers;
        config.raise_level_after = self.raise_level_after.0;
        config.learner = self.learner;
        config.host_id = self.host_id;
        config.labels = self.labels;
        config.capacity = self.capacity;
        config.insecure = self.insecure;
        config.open_loopback = self.open_loopback;
        config.any_certificate = self.any_certificate;
        config.tls = tls_files(call)?;
        let file = self.encryption_key_file.map(KeySource::File);
        let command = self.encryption_key_command.map(KeySource::Command);
        config.encryption = file.or(command).or_else(encryption_key::given);
        config.limits = self.limits.limits();
        config.memory_bytes = self.own_limits.memory_bytes();
        let (every, keep) = (self.backup.backup_every, self.backup.backup_keep);
        config.backups = self.backup.backup_dir.map(|directory| Backups {
            directory,
            every,
            keep: keep as usize,
        });
        config.leases = LeaseSettings {
            heartbeat_ms: millis(times.engine_heartbeat),
            lease_ms: millis(times.engine_lease),
            margin_ms: millis(times.engine_margin),
        };
        config.replica = ReplicaConfig {
            heartbeat: times.raft_heartbeat,
            election_min: times.raft_election_min,
            election_max: times.raft_election_max,
            limits: LogLimits {
                checkpoint_entries: self.log.log_checkpoint_entries,
                keep_entries: self.log.log_keep_entries,
                ..LogLimits::default()
            },
            ..ReplicaConfig::default()
        };
        Ok(config)
    }
}

/// The providers of a member that lets the people of a cloud in.
#[cfg(feature = "openstack")]
fn let_tenants_in(cloud: &str, config: &mut Config) -> Outcome<Registry> {
    let keystone = Keystone::of_cloud(cloud);
    let keystone = keystone.map_err(|why| Failure::Usage(format!("--keystone: {why}")))?;
    let registry = providers::for_tenants_of(&keystone);
    config.identities = Some(Arc::new(Tenants(Arc::new(keystone))));
    Ok(registry)
}

pub(super) fn tls_files(call: &Call) -> Outcome<Option<TlsFiles>> {
    let tls = call.tls();
    match (&tls.tls_ca, &tls.tls_cert, &tls.tls_key) {
        (None, None, None) => Ok(None),
        (Some(ca), Some(certificate), Some(key)) => Ok(Some(TlsFiles {
            ca: ca.clone(),
            certificate: certificate.clone(),
            key: key.clone(),
        })),
        _ => Err(Failure::Usage(
            "a member needs all three of --tls-ca, --tls-cert and --tls-key".into(),
        )),
    }
}

/// Refuses a path at which no directory is or can be made, since a file is in its way.
fn may_be_directory(key: &str, path: &Path) -> Outcome {
    match path.ancestors().find(|part| part.exists()) {
        Some(file) if !file.is_dir() => Err(Failure::refused(format!(
            "--{key} {}: {} is not a directory",
            path.display(),
            file.display()
        ))),
        _ => Ok(()),
    }
}

/// Times that cannot work together are refused before anything starts.
fn check(times: &Times) -> Outcome {
    let usage = |text: &str| Err(Failure::Usage(text.into()));
    if times.engine_lease <= times.engine_heartbeat {
        return usage("--engine-lease must be longer than --engine-heartbeat");
    }
    if times.raft_election_min <= times.raft_heartbeat {
        return usage("--raft-election-min must be longer than --raft-heartbeat");
    }
    if times.raft_election_max <= times.raft_election_min {
        return usage("--raft-election-max must be longer than --raft-election-min");
    }
    if times.raft_election_max < times.raft_heartbeat * 3 {
        return usage("--raft-election-max must be at least three times --raft-heartbeat");
    }
    Ok(())
}

/// Where to listen: as an endpoint, but the port may be 0 for any that is free.
fn listen_address(text: &str) -> Result<String, String> {
    match text.strip_suffix(":0") {
        Some(host) => crate::cli::parse_endpoint(&format!("{host}:1")).map(|_| text.to_string()),
        None => crate::cli::parse_endpoint(text),
    }
}

/// Where others reach a member: not an address that means any, or their own machine.
fn advertised_address(text: &str) -> Result<String, String> {
    let address = crate::cli::parse_endpoint(text)?;
    match address.parse::<SocketAddr>() {
        Ok(any) if any.ip().is_unspecified() => {
            Err("nobody can be reached there: name this machine".into())
        }
        _ => Ok(address),
    }
}

/// What paths are put after.
fn signal_url(text: &str) -> Result<String, String> {
    let expected = "expected a URL such as https://anneal.example.org:7400";
    let rest = text
        .strip_prefix("https://")
        .or_else(|| text.strip_prefix("http://"));
    let rest = rest.ok_or(expected)?;
    let is_plain = |letter: char| letter.is_ascii_graphic() && !"'\"?#\\".contains(letter);
    match rest.starts_with('/') || rest.is_empty() || !rest.chars().all(is_plain) {
        true => Err(expected.into()),
        false => Ok(text.trim_end_matches('/').to_string()),
    }
}

/// A member and where it is.
fn peer(text: &str) -> Result<(u64, String), String> {
    let (id, address) = text
        .split_once('=')
        .ok_or("expected ID=HOST:PORT, with the id that `anneal cluster members` shows")?;
    let id = id.trim().parse();
    let id = id.map_err(|_| "the id of a member is a number".to_string())?;
    Ok((id, crate::cli::parse_endpoint(address)?))
}

/// A time, or none at all.
#[derive(Clone, Copy, Debug)]
struct Patience(Option<Duration>);

fn duration_or_never(text: &str) -> Result<Patience, String> {
    match text {
        "never" => Ok(Patience(None)),
        _ => duration::parse(text).map(|time| Patience(Some(time))),
    }
}

fn positive(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text)?;
    if time < Duration::from_millis(1) {
        return Err("must be at least 1ms".into());
    }
    Ok(time)
}
