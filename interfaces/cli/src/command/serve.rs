//! `anneal serve`: runs a cluster member until a signal stops the process.
//!
//! This module handles flags and signals. The member itself is implemented in `anneal_node`.

use std::fmt;
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
#[cfg(feature = "openstack")]
use std::sync::Arc;
use std::time::Duration;

use anneal_node::access::oidc;
use anneal_node::backup::BackupSchedule;
use anneal_node::dispatch::test_clock;
use anneal_node::lease::table::LeaseSettings;
use anneal_node::member::{Config, KeySource, LISTEN, Member, TlsFiles};
use anneal_node::replica::{LogLimits, ReplicaConfig};
#[cfg(feature = "openstack")]
use anneal_openstack::Keystone;
#[cfg(feature = "openstack")]
use anneal_provider::Registry;
use clap::builder::TypedValueParser as _;
use clap::{Args, ValueHint};

use crate::context::CliContext;
use crate::duration;
use crate::exit::{FAILURE, Failure, Outcome};
use crate::interrupt::{HangUps, Interrupts};
use crate::limits::{MemberLimits, TemplateLimits};
use crate::member_error::{failure, fatal};
#[cfg(feature = "openstack")]
use crate::tenants::KeystoneIdentities;
use crate::{encryption_key, log, output, providers, traces};

/// Arguments of `anneal serve`.
#[derive(Debug, Args)]
#[command(
    after_help = "With an empty data directory and no --join or --initial-member, the member \
     bootstraps a single-member cluster. A data directory that already belongs to a cluster \
     restarts as that member, regardless of the flags.\n\nSIGTERM starts a graceful shutdown, \
     and a second SIGTERM exits immediately. SIGHUP reloads the TLS certificates. ANNEAL_LOG sets \
     the filter for the log on standard error, such as debug or info,anneal_node=debug."
)]
pub(crate) struct Serve {
    #[command(flatten)]
    _file: ConfigFileArg,

    /// Directory for this member's Raft log and state, created if it does not exist
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    /// Address to listen on. Clients, engines and peers all use this port
    #[arg(long, value_name = "HOST:PORT", default_value = LISTEN, value_parser = listen_address)]
    listen: String,

    /// Address at which other members and clients reach this member. Required with --listen
    /// 0.0.0.0:PORT or behind NAT [default: same as --listen]
    #[arg(long, value_name = "HOST:PORT", value_parser = advertised_address)]
    advertise: Option<String>,

    /// Base URL that external systems use to send signals to resources. Typically the URL of a load
    /// balancer in front of the cluster [default: this member's advertised address]
    #[arg(long, value_name = "URL", value_parser = signal_url)]
    signal_url: Option<String>,

    /// Join the cluster through this existing member. May be repeated
    #[arg(long, value_name = "HOST:PORT", value_parser = crate::cli::parse_endpoint)]
    join: Vec<String>,

    /// Advertised address of a member that forms the cluster, instead of --join. Repeat for every
    /// such member, including this member, in the same order on all of them
    #[arg(long = "initial-member", value_name = "HOST:PORT", value_parser = advertised_address, conflicts_with = "test_clock")]
    initial_members: Vec<String>,

    /// New address of a member that has moved, needed if no reachable member knows it. May be
    /// repeated
    #[arg(long = "peer", value_name = "ID=HOST:PORT", value_parser = peer)]
    peers: Vec<(u64, String)>,

    /// Stable ID of this machine, used to locate host-bound resources [default: /etc/machine-id, or
    /// the host name]
    #[arg(long, value_name = "ID")]
    host_id: Option<String>,

    /// Remain a learner, which executes actions but does not vote
    #[arg(long)]
    learner: bool,

    /// File containing the key that encrypts this member's data: at least 32 characters, such as
    /// the output of `openssl rand -hex 32`. Further lines hold older keys, which are used only for
    /// decryption. Takes precedence over ANNEAL_ENCRYPTION_KEY
    #[arg(long, value_name = "FILE", conflicts_with = "encryption_key_command")]
    encryption_key_file: Option<PathBuf>,

    /// Shell command that prints the encryption key, for example by querying a secrets manager
    #[arg(long, value_name = "COMMAND", value_hint = ValueHint::CommandString)]
    encryption_key_command: Option<String>,

    /// Allow listening on a non-loopback address without TLS. Anyone who can reach the port can
    /// then run commands on this machine
    #[arg(long)]
    insecure: bool,

    /// Grant full access to all local users, not only to root and the user running the member
    #[arg(long)]
    open_loopback: bool,

    /// Accept Keystone tokens from this cloud, as named in clouds.yaml. A user's project becomes
    /// their namespace. Stacks are deployed with that user's permissions, which are delegated to
    /// the account in clouds.yaml
    #[cfg(feature = "openstack")]
    #[arg(long, value_name = "CLOUD")]
    keystone: Option<String>,

    /// Accept OIDC tokens from the issuers in this TOML file, which also maps claims to roles
    #[arg(long, value_name = "FILE")]
    oidc_config: Option<PathBuf>,

    /// Treat CA-signed certificates without an Anneal identity as both member and admin. Intended
    /// for use while older certificates are being replaced
    #[arg(long)]
    any_certificate: bool,

    /// Maximum number of concurrent actions on this member, or 0 to execute none
    #[arg(long, value_name = "N", default_value_t = defaults().capacity)]
    capacity: u32,

    /// Label to match against `placement` in templates. May be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = anneal_operations::options::parse_key_value)]
    labels: Vec<(String, String)>,

    /// Raise the cluster's feature level once all members have supported a newer level for this
    /// long. Older releases can no longer join afterwards. Use `never` to upgrade only with `anneal
    /// cluster upgrade`
    #[arg(long, value_name = "DURATION", default_value_t = DurationOrNever(defaults().raise_level_after), value_parser = duration_or_never)]
    raise_level_after: DurationOrNever,

    /// Time that running actions get after SIGTERM. In its last 5s, the calls of provider plugins
    /// are stopped, and their partial results are saved
    #[arg(long, value_name = "DURATION", default_value_t = DurationArg(defaults().drain_timeout), value_parser = duration::parse.map(DurationArg))]
    drain_timeout: DurationArg,

    /// Do not stop the calls of provider plugins on SIGTERM. Use this only if the plugins outlive
    /// the member, which they do not in a container
    #[arg(long)]
    plugins_survive: bool,

    /// Time without a lease after which this host cancels its plugins' updates and deletes, and
    /// other hosts take over its work
    #[arg(long, value_name = "DURATION", default_value_t = DurationArg(defaults().takeover_after), value_parser = takeover_time.map(DurationArg))]
    takeover_after: DurationArg,

    /// For tests only: whenever this file appears, advance the clock by the number of milliseconds
    /// in the file
    #[arg(long, value_name = "FILE", hide = true, conflicts_with_all = ["join", "advertise", "insecure"])]
    test_clock: Option<PathBuf>,

    #[command(flatten)]
    backup: BackupArgs,

    #[command(flatten)]
    times: TimingArgs,

    #[command(flatten)]
    log: LogRetentionArgs,

    #[command(flatten)]
    own_limits: MemberLimits,

    #[command(flatten)]
    limits: TemplateLimits,
}

/// Options for scheduled backups.
#[derive(Debug, Args)]
#[command(next_help_heading = "Backups")]
struct BackupArgs {
    /// Write periodic cluster backups to this directory, which members may share
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,

    /// Interval between backups
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = positive, requires = "backup_dir")]
    backup_every: Duration,

    /// Number of this member's most recent backups to retain
    #[arg(long, value_name = "N", default_value_t = 24, value_parser = clap::value_parser!(u32).range(1..), requires = "backup_dir")]
    backup_keep: u32,
}

/// Raft log retention settings. These flags are hidden, and exist for tests, which produce only
/// short logs.
#[derive(Debug, Args)]
struct LogRetentionArgs {
    /// Number of log entries after which a new checkpoint is written
    #[arg(long, value_name = "N", hide = true, default_value_t = LogLimits::default().checkpoint_entries)]
    log_checkpoint_entries: u64,

    /// Number of log entries to retain after a checkpoint covers them
    #[arg(long, value_name = "N", hide = true, default_value_t = LogLimits::default().keep_entries)]
    log_keep_entries: u64,
}

/// Heartbeat intervals and timeouts.
#[derive(Debug, Args)]
#[command(next_help_heading = "Timing (must be the same on every member)")]
struct TimingArgs {
    /// Interval between engine heartbeats
    #[arg(long, value_name = "DURATION", default_value_t = DurationArg::from_millis(defaults().leases.heartbeat_ms), value_parser = positive.map(DurationArg))]
    engine_heartbeat: DurationArg,

    /// Time for which an engine may execute actions after each heartbeat
    #[arg(long, value_name = "DURATION", default_value_t = DurationArg::from_millis(defaults().leases.lease_ms), value_parser = positive.map(DurationArg))]
    engine_lease: DurationArg,

    /// Extra time that the leader waits after a lease expires before reassigning the engine's work
    #[arg(long, value_name = "DURATION", default_value_t = DurationArg::from_millis(defaults().leases.margin_ms), value_parser = duration::parse.map(DurationArg))]
    engine_margin: DurationArg,

    /// Interval between the leader's Raft heartbeats
    #[arg(long, value_name = "DURATION", default_value_t = DurationArg(defaults().replica.heartbeat), value_parser = positive.map(DurationArg))]
    raft_heartbeat: DurationArg,

    /// Minimum time without a leader heartbeat before an election starts
    #[arg(long, value_name = "DURATION", default_value_t = DurationArg(defaults().replica.election_min), value_parser = positive.map(DurationArg))]
    raft_election_min: DurationArg,

    /// Maximum time without a leader heartbeat before an election starts
    #[arg(long, value_name = "DURATION", default_value_t = DurationArg(defaults().replica.election_max), value_parser = positive.map(DurationArg))]
    raft_election_max: DurationArg,
}

impl Serve {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        log::init_for_serve();
        #[cfg(feature = "jemalloc")]
        {
            crate::memory::enable_background_purging();
            crate::memory::install_thread_meter();
            tokio::spawn(crate::memory::log_usage());
        }
        let clock_file = self.test_clock.clone();
        #[cfg(feature = "failpoints")]
        let _armed = anneal_node::failpoint::arm();
        #[cfg(feature = "openstack")]
        let keystone = self.keystone.clone();
        #[cfg_attr(not(feature = "openstack"), expect(unused_mut))]
        let mut config = self.config(ctx)?;
        #[cfg(feature = "openstack")]
        let registry = match keystone {
            Some(cloud) => enable_keystone(&cloud, &mut config)?,
            None => providers::for_member(),
        };
        #[cfg(not(feature = "openstack"))]
        let registry = providers::for_member();
        let data_dir = config.data_dir.display().to_string();
        #[cfg(feature = "otlp")]
        let traces = {
            let address = config.advertise.as_ref().or(config.listen.as_ref());
            traces::start(address.map_or("", String::as_str))?
        };
        #[cfg(not(feature = "otlp"))]
        traces::warn_if_configured();
        let mut interrupts = Interrupts::listen()?;
        let mut hang_ups = HangUps::listen()?;
        let member = tokio::select! {
            started = Member::start(config, registry) => started.map_err(failure)?,
            // Joining a cluster can block for a long time, so startup must be interruptible.
            () = interrupts.next() => return Ok(()),
        };
        member.replica().alarms().raise_on_panic();
        member.check_membership().await;
        if member.is_left_out() {
            return Err(Failure::Excluded(member.failed().await));
        }
        let banner = format!("anneal serves on {}, data in {data_dir}", member.address());
        if log::is_json_only() {
            output::note(&banner)
        } else {
            // Keep serving even if the parent process has closed stdout.
            drop(writeln!(std::io::stdout(), "{banner}"))
        }
        tokio::select! {
                    () = interrupts.next() => {}
                    never = test_clock::serve(member.replica(), clock_file.as_deref()) => match never {},
                    never = hang_ups.on_each(|| member.reload()) => match never {},
                    reason = member.failed() => return Err(if member.is_left_out() {
        Failure::Excluded(reason)
        } else {
        fatal(&reason)
        }),
                }
        output::note(
            "shutting down after running actions finish; send a second signal to exit immediately",
        );
        let shutdown = async {
            let shutdown = member.shutdown().await;
            #[cfg(feature = "otlp")]
            if let Some(traces) = traces {
                traces.shutdown().await;
            }
            shutdown.map_err(|error| Failure::new(format!("shutdown failed: {error}")))
        };
        tokio::select! {
            shutdown = shutdown => shutdown,
            () = interrupts.next() => Err(Failure::Silent(FAILURE)),
        }
    }

    /// Validates the configuration as far as possible without starting the member.
    pub(crate) async fn check(self, ctx: &CliContext) -> Outcome {
        let config = self.config(ctx)?;
        check_directory_path("data-dir", &config.data_dir)?;
        if let Some(backups) = &config.backups {
            check_directory_path("backup-dir", &backups.directory)?;
        }
        anneal_node::member::check(&config).await.map_err(failure)
    }

    fn config(self, ctx: &CliContext) -> Outcome<Config> {
        let times = self.times;
        check_timing(&times)?;
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut config = Config::new(self.data_dir);
        config.listen = Some(self.listen);
        config.advertise = self.advertise;
        config.signal_url = self.signal_url;
        config.join = self.join;
        config.initial_members = self.initial_members;
        config.peers = self.peers;
        config.raise_level_after = self.raise_level_after.0;
        config.drain_timeout = self.drain_timeout.0;
        config.plugins_survive = self.plugins_survive;
        config.takeover_after = self.takeover_after.0;
        config.learner = self.learner;
        config.host_id = self.host_id;
        config.labels = self.labels;
        config.capacity = self.capacity;
        config.insecure = self.insecure;
        config.open_loopback = self.open_loopback;
        config.any_certificate = self.any_certificate;
        let oidc = self
            .oidc_config
            .as_deref()
            .map(oidc::read_config)
            .transpose();
        config.oidc = oidc.map_err(|error| Failure::Usage(error.to_string()))?;
        config.tls = tls_files(ctx)?;
        let file = self.encryption_key_file.map(KeySource::File);
        let command = self.encryption_key_command.map(KeySource::Command);
        config.encryption = file.or(command).or_else(encryption_key::from_env);
        config.limits = self.limits.limits();
        self.own_limits.limit_plugins();
        config.memory_bytes = self.own_limits.memory_bytes();
        let (every, keep) = (self.backup.backup_every, self.backup.backup_keep);
        config.backups = self.backup.backup_dir.map(|directory| BackupSchedule {
            directory,
            every,
            keep: keep as usize,
        });
        config.leases = LeaseSettings {
            heartbeat_ms: millis(times.engine_heartbeat.0),
            lease_ms: millis(times.engine_lease.0),
            margin_ms: millis(times.engine_margin.0),
        };
        config.replica = ReplicaConfig {
            heartbeat: times.raft_heartbeat.0,
            election_min: times.raft_election_min.0,
            election_max: times.raft_election_max.0,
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

/// Configures the member to authenticate users with Keystone, OpenStack's identity service. Returns
/// resource providers that call OpenStack with the permissions that each user has delegated.
#[cfg(feature = "openstack")]
fn enable_keystone(cloud: &str, config: &mut Config) -> Outcome<Registry> {
    let keystone = Keystone::from_cloud(cloud);
    let keystone = keystone.map_err(|reason| Failure::Usage(format!("--keystone: {reason}")))?;
    let registry = providers::for_tenants_of(&keystone);
    config.identities = Some(Arc::new(KeystoneIdentities(Arc::new(keystone))));
    Ok(registry)
}

pub(super) fn tls_files(ctx: &CliContext) -> Outcome<Option<TlsFiles>> {
    let tls = ctx.tls();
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

/// Rejects `path` if it, or one of its ancestors, is a file rather than a directory.
fn check_directory_path(key: &str, path: &Path) -> Outcome {
    match path.ancestors().find(|part| part.exists()) {
        Some(file) if !file.is_dir() => Err(Failure::new(format!(
            "--{key} {}: {} is not a directory",
            path.display(),
            file.display()
        ))),
        _ => Ok(()),
    }
}

/// Rejects inconsistent heartbeat and timeout settings before startup.
fn check_timing(times: &TimingArgs) -> Outcome {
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
    if times.raft_election_max.0 < times.raft_heartbeat.0 * 3 {
        return usage("--raft-election-max must be at least three times --raft-heartbeat");
    }
    Ok(())
}

/// Validates a listen address. Unlike an endpoint, a listen address may use port 0 to select any
/// free port.
fn listen_address(text: &str) -> Result<String, String> {
    match text.strip_suffix(":0") {
        Some(host) => crate::cli::parse_endpoint(&format!("{host}:1")).map(|_| text.to_string()),
        None => crate::cli::parse_endpoint(text),
    }
}

/// Validates the address that this member tells peers and clients to connect to. Rejects wildcard
/// addresses such as `0.0.0.0`.
fn advertised_address(text: &str) -> Result<String, String> {
    let address = crate::cli::parse_endpoint(text)?;
    match address.parse::<SocketAddr>() {
        Ok(any) if any.ip().is_unspecified() => Err(
            "cannot advertise a wildcard address; use this machine's host name or IP address"
                .into(),
        ),
        _ => Ok(address),
    }
}

/// Validates the base URL for signals, and strips trailing slashes so that paths can be appended.
fn signal_url(text: &str) -> Result<String, String> {
    let expected = "expected a URL such as https://anneal.example.org:7400";
    let rest = text
        .strip_prefix("https://")
        .or_else(|| text.strip_prefix("http://"));
    let rest = rest.ok_or(expected)?;
    let is_plain = |letter: char| letter.is_ascii_graphic() && !"'\"?#\\".contains(letter);
    if rest.starts_with('/') || rest.is_empty() || !rest.chars().all(is_plain) {
        Err(expected.into())
    } else {
        Ok(text.trim_end_matches('/').to_string())
    }
}

/// Parses `ID=HOST:PORT`.
fn peer(text: &str) -> Result<(u64, String), String> {
    let (id, address) = text
        .split_once('=')
        .ok_or("expected ID=HOST:PORT, with an ID from `anneal cluster members`")?;
    let id = id.trim().parse();
    let id = id.map_err(|_| "the member ID must be a number".to_string())?;
    Ok((id, crate::cli::parse_endpoint(address)?))
}

/// Returns the configuration from which the flags take their defaults, so that `anneal serve` and a
/// program that embeds a member cannot disagree.
fn defaults() -> Config {
    Config::new(PathBuf::new())
}

/// A duration that clap can display as a default.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
struct DurationArg(Duration);

impl DurationArg {
    fn from_millis(millis: u64) -> Self {
        Self(Duration::from_millis(millis))
    }
}

impl fmt::Display for DurationArg {
    /// Uses a single unit, because clap parses this text, and `duration::parse` rejects the space in
    /// `1s 500ms`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.subsec_millis() == 0 {
            write!(f, "{}s", self.0.as_secs())
        } else {
            write!(f, "{}ms", self.0.as_millis())
        }
    }
}

/// A duration, or `None` for `never`.
#[derive(Clone, Copy, Debug)]
struct DurationOrNever(Option<Duration>);

impl fmt::Display for DurationOrNever {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(time) => f.write_str(&duration::show(time).replace(' ', "")),
            None => f.write_str("never"),
        }
    }
}

fn duration_or_never(text: &str) -> Result<DurationOrNever, String> {
    match text {
        "never" => Ok(DurationOrNever(None)),
        _ => duration::parse(text).map(|time| DurationOrNever(Some(time))),
    }
}

/// Parses a takeover time. A shorter time than the minimum would cancel calls at every election.
fn takeover_time(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text)?;
    if time < Duration::from_secs(1) {
        return Err("must be at least 1s".into());
    }
    Ok(time)
}

fn positive(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text)?;
    if time < Duration::from_millis(1) {
        return Err("must be at least 1ms".into());
    }
    Ok(time)
}

/// The `--config` flag, which is parsed first so that the file can supply the other flags.
#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigFileArg {
    /// TOML configuration file. The keys are these flags without the leading dashes, such as
    /// data-dir = "/var/lib/anneal/member". Flags and environment variables (ANNEAL_DATA_DIR)
    /// override the file. Use `anneal config` to validate a file or print an example
    #[arg(
        id = "config",
        long = "config",
        value_name = "FILE",
        env = "ANNEAL_CONFIG",
        hide_env_values = true
    )]
    pub(crate) path: Option<PathBuf>,
}
