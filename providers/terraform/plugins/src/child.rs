//! Runs a plugin as a child of this process, for commands that apply no changes and therefore need
//! no supervisor.

use std::future::ready;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anneal_provider_core::provider_log::ProviderLog;
use anneal_provider_core::{Companion, Sandbox, Seals, without_credentials};

use crate::call_error::CallError;
use crate::client::{Client, Version};
use crate::isolation::PluginSandbox;
use crate::pool::{PluginLease, Pool, PoolEntry};
use crate::supervisor::message::PluginSpec;
use crate::supervisor::{Lifetime, PluginProcess, StartError, StartProblem, UnreadLog, command};

/// How long a plugin may take to complete its handshake. Matches Terraform's plugin library.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum path length of the temporary directory that holds plugin sockets. If the path is longer,
/// `/tmp` is used instead, because a Unix socket path is limited to 107 bytes.
const TEMP_DIR_MAX_BYTES: usize = 64;

/// A plugin process that cannot outlive this process, even if this process is killed.
pub struct ChildPlugin {
    process: PluginProcess,
    client: Client,
    entry: Option<PoolEntry>,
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
        if sandbox.is_none() {
            command.current_dir(directory);
        }
        let process =
            PluginProcess::spawn(&spec, command, sandbox.map(|it| &it.process), log).await?;
        let version = Version::of(process.version).expect("the handshake checks the version");
        let client = Client::new(process.channel.clone(), version, Seals::default());
        Ok(Self {
            process,
            client,
            entry: None,
        })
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
