//! Runs a plugin as a child of this process, for commands that apply no changes and therefore need
//! no supervisor.

use std::future::ready;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anneal_provider_core::process_id::ProcessId;
use anneal_provider_core::provider_log::ProviderLog;
use anneal_provider_core::{Companion, Sandbox, Seals, process_tree, without_credentials};
use ring::rand::{SystemRandom, generate};

use crate::call_error::CallError;
use crate::client::{Client, Version};
use crate::isolation::PluginSandbox;
use crate::plan_programs::{self, PlanMarker, TAG_VARIABLE};
use crate::pool::{PluginLease, Pool, PoolEntry};
use crate::supervisor::message::PluginSpec;
use crate::supervisor::{Lifetime, PluginProcess, StartError, StartProblem, UnreadLog, command};

/// How long a plugin may take to complete its handshake. Matches Terraform's plugin library.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the plugin of a cancelled plan may take to acknowledge `StopProvider`.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum path length of the temporary directory that holds plugin sockets. If the path is longer,
/// `/tmp` is used instead, because a Unix socket path is limited to 107 bytes.
const TEMP_DIR_MAX_BYTES: usize = 64;

/// A plugin process that cannot outlive this process, even if this process is killed.
pub struct ChildPlugin {
    process: PluginProcess,
    client: Client,
    entry: Option<PoolEntry>,
    /// `None` if the process exited right after its handshake.
    id: Option<ProcessId>,
    /// See [`plan_programs`].
    tag: String,
}

impl ChildPlugin {
    /// Starts `executable` in `directory`. `name` identifies the provider in messages. If a client
    /// reads the stack's `log`, the plugin's lines go there, without the secrets of the given sandbox.
    ///
    /// The plugin is killed when the thread that polls this future exits, so run the future on a
    /// long-lived thread.
    ///
    /// # Errors
    ///
    /// Returns an error if the plugin cannot be run or does not complete its handshake.
    pub async fn start(
        companion: &Companion,
        name: &str,
        executable: &Path,
        directory: &Path,
        sandbox: Option<&PluginSandbox>,
        log: Option<(&ProviderLog, &Sandbox)>,
    ) -> Result<Self, StartError> {
        let log = log.map(|(log, secrets)| {
            let unread = UnreadLog::new(log.level);
            let lines = unread.clone();
            let source = move || {
                let (is_open, text) = (lines.is_open(), lines.take());
                Box::pin(ready((is_open || !text.is_empty()).then_some(text))) as _
            };
            log.attach(name, secrets, Arc::new(source));
            unread
        });
        let spec = PluginSpec {
            executable: executable.to_owned(),
            name: name.to_owned(),
            start: START_TIMEOUT,
            idle: Duration::ZERO,
            lifetime: Lifetime::default(),
            directory: sandbox.map(|_| directory.to_owned()),
            is_sandboxed: sandbox.is_some(),
            scope: None,
            owner: None,
        };
        // The socket's directory is removed when this function returns. An established connection
        // keeps working without the socket file.
        let sockets = socket_dir(sandbox.is_some()).map_err(|error| {
            let message = format!("provider {name}: cannot create a temporary directory: {error}");
            StartError::new(StartProblem::Supervisor, message)
        })?;
        let mut command = command(&companion.program, &spec, sockets.path());
        without_credentials(&mut command).kill_on_drop(true);
        let tag = generate(&SystemRandom::new()).map_err(|_| {
            let message = format!("provider {name}: cannot generate random bytes");
            StartError::new(StartProblem::Supervisor, message)
        })?;
        let tag = format!("{:032x}", u128::from_le_bytes(tag.expose()));
        command.env(TAG_VARIABLE, &tag);
        if sandbox.is_none() {
            command.current_dir(directory);
        }
        let process =
            PluginProcess::spawn(&spec, command, sandbox.map(|it| &it.process), log).await?;
        let version = Version::of(process.version).expect("the handshake checks the version");
        let client = Client::new(process.channel.clone(), version, Seals::default());
        Ok(Self {
            id: ProcessId::of(process.pid.cast_signed()),
            process,
            client,
            entry: None,
            tag,
        })
    }

    /// Returns the plugin's process.
    pub fn id(&self) -> Option<&ProcessId> {
        self.id.as_ref()
    }

    /// Records that a plan is using the plugin, so that its programs are killed after a crash.
    ///
    /// # Errors
    ///
    /// Returns an error if the host directory cannot be written.
    pub fn mark_planning(&self, host_dir: &Path) -> std::io::Result<PlanMarker> {
        PlanMarker::create(host_dir, &self.tag)
    }

    /// Counts the plugin against the memory budget of the host, and stops idle plugins to make room.
    /// The plugin may itself be stopped while no lease is held.
    ///
    /// # Errors
    ///
    /// Returns an error if the host directory cannot be written.
    pub fn join_pool(&mut self, host_dir: &Path) -> std::io::Result<PluginLease> {
        let pid = self.process.pid;
        let (entry, lease) = Pool::of(host_dir).enter_now(&format!("child-{pid}"))?;
        entry.register(pid)?;
        self.entry = Some(entry);
        Ok(lease)
    }

    /// Marks a plugin in the pool as in use. Returns `None` if it has been evicted.
    pub fn lease(&self) -> Option<PluginLease> {
        self.entry.as_ref()?.lease()
    }

    /// Returns the gRPC client for the plugin. This plugin runs without a supervisor, so calls are
    /// not deduplicated by idempotency key.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Describes a failed call. If the plugin has crashed, the message includes its last output.
    pub async fn describe(&self, error: &CallError) -> String {
        match error {
            CallError::Gone { message, .. } => self.process.describe_failure(message).await,
            other => other.to_string(),
        }
    }

    /// Returns whether the process has not exited yet.
    pub fn is_running(&self) -> bool {
        self.process.is_running()
    }

    /// Shuts the plugin down and waits until the process has exited.
    pub async fn stop(&self) {
        self.process.stop().await;
    }

    /// Asks the plugin to stop its calls, and then kills it and all programs that it has started.
    pub async fn abort(&self) {
        // A plugin that exits when it is asked to stop no longer leads to its programs.
        let known = self.id.iter().flat_map(process_tree::members).collect();
        // The plugin is killed whatever it responds.
        let _ = tokio::time::timeout(STOP_TIMEOUT, self.client.stop()).await;
        plan_programs::kill(known, &self.tag);
        self.process.kill().await;
    }
}

/// Creates a directory that only this user can access, because the socket is not authenticated.
fn socket_dir(is_sandboxed: bool) -> std::io::Result<tempfile::TempDir> {
    use std::os::unix::fs::PermissionsExt as _;
    // A sandboxed plugin uses `/tmp`, because the namespace's user may have no access to the
    // member's temporary directory.
    let parent = (!is_sandboxed)
        .then(std::env::temp_dir)
        .filter(|dir| dir.is_absolute() && dir.as_os_str().len() <= TEMP_DIR_MAX_BYTES);
    tempfile::Builder::new()
        .prefix("anneal-")
        .permissions(std::fs::Permissions::from_mode(0o700))
        .tempdir_in(parent.unwrap_or_else(|| "/tmp".into()))
}
