//! Manages a single plugin process: start, handshake, output capture and shutdown.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _};
use std::ops::Range;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anneal_provider_core::{ProcessLimits, ProgramSandbox};
use bytes::Bytes;
use rustix::io::Errno;
use rustix::process::Pid;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdout};
use tokio::sync::{Notify, watch};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use super::message::PluginSpec;
use super::orphan::die_with;
use super::output::{PluginOutput, UnreadLog};
use super::sandboxed::{self, SOCKET_DIR_VARIABLE};
use super::start_error::{StartError, StartProblem};
use crate::connection::{call, collect, connect_to_user};
use crate::plan_programs::TAG_VARIABLE;
use crate::supervisor::START_SUBCOMMAND;
use crate::wire::{Empty, StdioData};

/// The environment variable that tells a plugin that it was started by a plugin host and not
/// directly by a user.
const MAGIC_COOKIE: (&str, &str) = (
    "TF_PLUGIN_MAGIC_COOKIE",
    "d602bf8f470bc67ca7faa0386276bbdd4330efaf76d1a219cb4d6991ca9872b2",
);
const VERSIONS: (&str, &str) = ("PLUGIN_PROTOCOL_VERSIONS", "5,6");
/// Environment variables that are removed because they would change the plugin's transport or
/// handshake.
const REMOVED_VARIABLES: [&str; 4] = [
    "PLUGIN_CLIENT_CERT",
    "PLUGIN_MULTIPLEX_GRPC",
    "PLUGIN_UNIX_SOCKET_GROUP",
    "TF_REATTACH_PROVIDERS",
];
/// The default log level of plugins. Without a level, the plugin SDKs format a trace of every call
/// and HTTP request, which nothing reads.
const LOG_LEVEL: &str = "warn";
/// If the child process cannot `exec` the plugin, it prints this prefix and the errno instead of
/// the plugin handshake.
const EXEC_FAILED_PREFIX: &str = "anneal-not-run|";
/// If the child process cannot enter the namespace's sandbox, it prints this prefix and the reason
/// instead of the plugin handshake.
const SANDBOX_FAILED_PREFIX: &str = "anneal-no-sandbox|";
/// Maximum length of the handshake line, with room for a certificate.
const HANDSHAKE_MAX_BYTES: u64 = 16 * 1024;
/// Maximum number of bytes of an invalid handshake quoted in a message.
const HANDSHAKE_EXCERPT_BYTES: usize = 200;
/// How long a plugin may take to shut down gracefully. Matches the timeout in Terraform's plugin
/// library.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of attempts to execute a file that is busy (`ETXTBSY`), as it can be just after being
/// written.
const BUSY_TRIES: u32 = 20;
const BUSY_WAIT: Duration = Duration::from_millis(100);
/// Byte range of the `e_machine` field, the target architecture, in an ELF header.
const ELF_MACHINE: Range<usize> = 18..20;

/// Replaces this process with the plugin. The plugin is killed when its supervisor exits, because
/// no other process could read its responses.
pub(crate) fn start_main(arguments: &[OsString]) -> ExitCode {
    let (supervisor, executable, command) = match arguments {
        [supervisor, executable] => (supervisor, executable, Ok(Command::new(executable))),
        [supervisor, executable, directory] => {
            let command = sandboxed_command(executable.as_ref(), directory.as_ref());
            (supervisor, executable, command)
        }
        _ => return ExitCode::FAILURE,
    };
    let Ok(mut command) = command.inspect_err(|error| println!("{SANDBOX_FAILED_PREFIX}{error}"))
    else {
        return ExitCode::FAILURE;
    };
    let supervisor = supervisor
        .to_str()
        .and_then(|pid| Pid::from_raw(pid.parse().ok()?));
    if !supervisor.is_some_and(die_with) {
        return ExitCode::FAILURE;
    }
    // The C library would run an executable for another architecture as a shell script, so reject
    // such files first.
    if is_foreign_executable(Path::new(executable)) {
        println!("{EXEC_FAILED_PREFIX}{}", Errno::NOEXEC.raw_os_error());
        return ExitCode::FAILURE;
    }
    let mut tries = BUSY_TRIES;
    let error = loop {
        let error = command.exec();
        tries -= 1;
        if error.raw_os_error() != Some(Errno::TXTBSY.raw_os_error()) || tries == 0 {
            break error;
        }
        thread::sleep(BUSY_WAIT);
    };
    println!(
        "{EXEC_FAILED_PREFIX}{}",
        error.raw_os_error().unwrap_or_default()
    );
    ExitCode::FAILURE
}

/// Returns the descriptor through which a plugin reaches the directory for its socket, if any.
pub(crate) fn socket_dir_descriptor() -> Option<std::os::fd::RawFd> {
    let path = std::env::var(SOCKET_DIR_VARIABLE).ok()?;
    path.strip_prefix("/proc/self/fd/")?.parse().ok()
}

/// Enters the sandbox and returns the command that runs the plugin. The sandbox may clear the
/// environment, so the plugin protocol's variables from [`command`] are set again.
fn sandboxed_command(executable: &Path, directory: &Path) -> io::Result<Command> {
    let mut command = sandboxed::enter(executable, directory)?;
    let names = [
        MAGIC_COOKIE.0,
        VERSIONS.0,
        SOCKET_DIR_VARIABLE,
        TAG_VARIABLE,
    ]
    .map(String::from);
    for name in log_level_variables(executable).chain(names) {
        command.envs(std::env::var_os(&name).map(|value| (name, value)));
    }
    for name in REMOVED_VARIABLES {
        command.env_remove(name);
    }
    Ok(command)
}

/// Returns `true` if the file is neither a script nor an ELF executable for this architecture.
fn is_foreign_executable(executable: &Path) -> bool {
    let begin = |path: &Path| {
        let mut begin = [0; ELF_MACHINE.end];
        let read = File::open(path).and_then(|mut file| file.read_exact(&mut begin));
        read.map(|()| begin)
    };
    let (Ok(theirs), Ok(ours)) = (begin(executable), begin(Path::new("/proc/self/exe"))) else {
        // If a file header cannot be read, do not reject the executable here. `exec` reports the
        // actual error later.
        return false;
    };
    let is_script = theirs.starts_with(b"#!");
    !is_script && (theirs[..4] != ours[..4] || theirs[ELF_MACHINE] != ours[ELF_MACHINE])
}

/// A plugin process that has completed its handshake. The process may have exited since.
pub(crate) struct PluginProcess {
    pub(crate) version: u32,
    pub(crate) pid: u32,
    name: String,
    pub(crate) channel: Channel,
    printed: PluginOutput,
    child: MonitoredChild,
}

impl PluginProcess {
    /// Starts a plugin that listens in the directory `sockets`. The path must be valid in both this
    /// process and the plugin.
    pub(super) async fn start(
        spec: &PluginSpec,
        sockets: &Path,
        sandbox: Option<&ProgramSandbox>,
        log: Option<UnreadLog>,
    ) -> Result<Self, StartError> {
        Self::spawn(
            spec,
            command(Path::new("/proc/self/exe"), spec, sockets),
            sandbox,
            log,
        )
        .await
    }

    /// Runs a [`command`] and completes the handshake.
    pub(crate) async fn spawn(
        spec: &PluginSpec,
        mut command: tokio::process::Command,
        sandbox: Option<&ProgramSandbox>,
        log: Option<UnreadLog>,
    ) -> Result<Self, StartError> {
        for name in log_level_variables(&spec.executable) {
            if std::env::var_os(&name).is_none() {
                command.env(name, log.as_ref().map_or(LOG_LEVEL, |log| log.level.name()));
            }
        }
        let name = &spec.name;
        let spawn_error = |error: io::Error| {
            let message = format!("provider {name}: cannot spawn the plugin process: {error}");
            StartError::new(StartProblem::Supervisor, message)
        };
        let mut child = command.spawn().map_err(spawn_error)?;
        if let Some(mut stdin) = child.stdin.take() {
            let settings = serde_json::to_vec(&sandbox).unwrap_or_default();
            // Send the sandbox settings to the child's stdin. Write errors can be ignored: a child
            // with missing or incomplete settings prints an error instead of the handshake, and the
            // start fails.
            tokio::spawn(async move { stdin.write_all(&settings).await });
        }
        let uid = sandbox.and_then(|it| Some(it.user.as_ref()?.uid));
        let printed = PluginOutput::new(log);
        if let Some(stderr) = child.stderr.take() {
            tokio::spawn(capture_pipe(stderr, printed.clone()));
        }
        let stdout = child.stdout.take().expect("stdout is piped");
        let pid = child.id().unwrap_or_default();
        let child = MonitoredChild::new(child);
        let connected = tokio::time::timeout(
            spec.start,
            connect_after_handshake(spec, uid, stdout, &child, &printed),
        );
        let connected = connected.await.unwrap_or_else(|_| {
            let message = format!(
                "provider {name}: the plugin did not complete its handshake within {} s. \
                 Check that {} is a provider plugin and that this host is not overloaded.{}",
                spec.start.as_secs(),
                spec.executable.display(),
                output_suffix(&printed)
            );
            Err(StartError::new(StartProblem::Silent, message))
        });
        match connected {
            Ok((version, channel)) => Ok(Self {
                version,
                pid,
                name: name.clone(),
                channel,
                printed,
                child,
            }),
            Err(mut error) => {
                child.kill().await;
                let limits = sandbox.and_then(|sandbox| sandbox.limits.as_ref());
                if let Some(hint) = limits.and_then(ProcessLimits::hint) {
                    error.message = format!("{hint}. {}", error.message);
                }
                Err(error)
            }
        }
    }

    pub(super) fn log_level(&self) -> Option<anneal_provider_core::provider_log::Level> {
        self.printed.log_level()
    }

    pub(crate) fn is_running(&self) -> bool {
        self.child.ended.borrow().is_none()
    }

    /// Forwards a call to the plugin. A transport error is replaced by a description of how the
    /// plugin exited.
    pub(super) async fn call(&self, path: &str, request: Bytes) -> Result<Bytes, Status> {
        use std::error::Error as _;
        let request = Request::new(request);
        let response = if path.ends_with("/ListResource") {
            collect(&self.channel, path, request).await
        } else {
            call(&self.channel, path, request).await
        };
        match response {
            Ok(response) => Ok(response.into_inner()),
            // Transport failures have an underlying `source` error. A gRPC status without a source
            // is the plugin's own response, so pass the status on unchanged.
            Err(status) if status.source().is_none() => Err(status),
            Err(status) => Err(super::message::unavailable_status(
                self.describe_failure(status.message()).await,
                true,
            )),
        }
    }

    /// Explains a transport error, with the exit status and last output of a crashed plugin.
    pub(crate) async fn describe_failure(&self, error: &str) -> String {
        let name = &self.name;
        if self.is_responsive().await {
            return format!("provider {name} aborted the call: {error}");
        }
        // The connection closes slightly before the process exits.
        let exit = match tokio::time::timeout(SHUTDOWN_TIMEOUT, self.child.wait()).await {
            Ok(exit) => format!("the plugin {exit}"),
            Err(_) => {
                // The plugin is alive but unreachable. Kill the process so that the next call
                // restarts it.
                self.child.kill().await;
                format!("the plugin closed its connection: {error}")
            }
        };
        format!("provider {name}: {exit}{}", output_suffix(&self.printed))
    }

    /// Returns `true` if the plugin responds to a health check, even with an error such as
    /// "unimplemented".
    async fn is_responsive(&self) -> bool {
        use std::error::Error as _;
        let path = "/grpc.health.v1.Health/Check";
        let response = call(&self.channel, path, Request::new(Bytes::new())).await;
        response.map_or_else(|status| status.source().is_none(), |_| true)
    }

    pub(crate) async fn kill(&self) {
        self.child.kill().await;
    }

    /// Shuts the plugin down gracefully, and kills the process if that takes too long.
    pub(crate) async fn stop(&self) {
        let shutdown = call(
            &self.channel,
            "/plugin.GRPCController/Shutdown",
            Request::new(Bytes::new()),
        );
        // The plugin may exit before responding, so the result is ignored.
        let graceful = async { tokio::join!(shutdown, self.child.wait()) };
        let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, graceful).await;
        self.child.kill().await;
    }
}

/// Builds the command that runs a plugin through `companion`. The plugin is killed when the thread
/// that spawns the command exits.
pub(crate) fn command(
    companion: &Path,
    spec: &PluginSpec,
    sockets: &Path,
) -> tokio::process::Command {
    let mut command = tokio::process::Command::new(companion);
    command
        .arg(START_SUBCOMMAND)
        .arg(std::process::id().to_string())
        .arg(&spec.executable)
        .env(MAGIC_COOKIE.0, MAGIC_COOKIE.1)
        .env(VERSIONS.0, VERSIONS.1)
        .env(SOCKET_DIR_VARIABLE, sockets)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    for name in REMOVED_VARIABLES {
        command.env_remove(name);
    }
    if spec.is_sandboxed {
        // Pass the working directory as an argument, so that the child enters it after switching
        // users. The path may contain symbolic links that the namespace's user controls, which must
        // not be followed with the member's permissions.
        let directory = spec.directory.as_deref().unwrap_or(Path::new("/"));
        command.arg(directory).stdin(Stdio::piped());
    } else if let Some(directory) = &spec.directory {
        command.current_dir(directory).env("PWD", directory);
    }
    command
}

/// Returns the names of the environment variables that set a plugin's log levels: `TF_LOG_SDK`, and
/// `TF_LOG_PROVIDER_NAME` if the executable's file name reveals the provider's name.
fn log_level_variables(executable: &Path) -> impl Iterator<Item = String> {
    let file = executable.file_name().and_then(|name| name.to_str());
    let kind = file.and_then(|name| name.strip_prefix("terraform-provider-")?.split('_').next());
    let provider =
        kind.map(|it| format!("TF_LOG_PROVIDER_{}", it.replace('-', "_").to_uppercase()));
    provider.into_iter().chain(["TF_LOG_SDK".to_owned()])
}

/// Reads the plugin's handshake line and connects to the advertised socket.
async fn connect_after_handshake(
    spec: &PluginSpec,
    uid: Option<u32>,
    stdout: ChildStdout,
    child: &MonitoredChild,
    printed: &PluginOutput,
) -> Result<(u32, Channel), StartError> {
    let name = &spec.name;
    let mut stdout = BufReader::new(stdout);
    let mut line = Vec::new();
    let mut first = (&mut stdout).take(HANDSHAKE_MAX_BYTES);
    // Ignore read errors. They leave the handshake line empty or incomplete, as if the plugin had
    // closed its output, and that case is handled below.
    let _ = first.read_until(b'\n', &mut line).await;
    let line = String::from_utf8_lossy(&line).trim().to_owned();
    if let Some(errno) = line.strip_prefix(EXEC_FAILED_PREFIX) {
        let errno = errno.parse().unwrap_or_default();
        return Err(StartError::exec_failed(name, &spec.executable, errno));
    }
    if let Some(reason) = line.strip_prefix(SANDBOX_FAILED_PREFIX) {
        let message = format!("provider {name}: cannot isolate the plugin: {reason}");
        return Err(StartError::new(StartProblem::Supervisor, message));
    }
    if line.is_empty() {
        let exit = child.wait().await;
        let message = format!(
            "provider {name}: the plugin {exit} during startup. Check that {} is an intact \
             provider plugin.{}",
            spec.executable.display(),
            output_suffix(printed)
        );
        return Err(StartError::new(StartProblem::Crashed, message));
    }
    tokio::spawn(capture_pipe(stdout, printed.clone()));
    let (version, socket) = parse_handshake(spec, &line)?;
    let broken = |error: String| {
        let message = format!(
            "provider {name}: cannot connect to the plugin: {error}{}",
            output_suffix(printed)
        );
        StartError::new(StartProblem::Crashed, message)
    };
    let channel = connect_to_user(Path::new(socket), uid).await;
    let channel = channel.map_err(|error| broken(error.to_string()))?;
    tokio::spawn(capture_grpc_stdio(channel.clone(), printed.clone()));
    Ok((version, channel))
}

/// Parses the protocol version and socket path from `1|VERSION|unix|SOCKET|grpc|…`.
fn parse_handshake<'a>(spec: &PluginSpec, line: &'a str) -> Result<(u32, &'a str), StartError> {
    let name = &spec.name;
    let fields: Vec<&str> = line.split('|').collect();
    let ["1", version, network, address, rest @ ..] = &fields[..] else {
        let excerpt = anneal_provider_core::truncate::head(line, HANDSHAKE_EXCERPT_BYTES);
        let message = format!(
            "provider {name}: {} is not a provider plugin: expected a handshake, found \
             `{excerpt}`",
            spec.executable.display()
        );
        return Err(StartError::new(StartProblem::NoProvider, message));
    };
    let is_known = matches!(*version, "5" | "6") && rest.first() == Some(&"grpc");
    if !is_known || *network != "unix" {
        let message = format!(
            "provider {name}: the plugin uses protocol version {version} over {network}, but \
             this Anneal release supports only versions 5 and 6 over Unix sockets. Use \
             another provider version, or upgrade Anneal"
        );
        return Err(StartError::new(StartProblem::OtherProtocol, message));
    }
    Ok((if *version == "5" { 5 } else { 6 }, address))
}

/// Copies a pipe into the output buffer until EOF, so that the plugin never blocks on a full pipe.
async fn capture_pipe(mut from: impl AsyncRead + Unpin, printed: PluginOutput) {
    let mut buffer = vec![0; 8 * 1024];
    while let Ok(read @ 1..) = from.read(&mut buffer).await {
        printed.add(&buffer[..read]);
    }
}

/// Copies the output that the plugin streams over gRPC after the handshake into the output buffer.
async fn capture_grpc_stdio(channel: Channel, printed: PluginOutput) {
    let mut grpc = Grpc::new(channel);
    let path = PathAndQuery::from_static("/plugin.GRPCStdio/StreamStdio");
    if grpc.ready().await.is_err() {
        return;
    }
    let codec = ProstCodec::<Empty, StdioData>::default();
    // Ignore a failure to open the stream. A plugin that lacks the `GRPCStdio` service writes to
    // its ordinary stdout and stderr instead.
    if let Ok(stream) = grpc
        .server_streaming(Request::new(Empty {}), path, codec)
        .await
    {
        let mut stream = stream.into_inner();
        while let Ok(Some(part)) = stream.message().await {
            printed.add(&part.data);
        }
    }
}

fn output_suffix(printed: &PluginOutput) -> String {
    match printed.excerpt() {
        excerpt if excerpt.is_empty() => excerpt,
        excerpt => format!("\nPlugin output:\n{excerpt}"),
    }
}

/// A child process that a background task reaps as soon as the process exits.
struct MonitoredChild {
    /// A description of the exit status, or `None` while the process runs.
    ended: watch::Receiver<Option<String>>,
    kill: Arc<Notify>,
}

impl MonitoredChild {
    fn new(mut child: Child) -> Self {
        let (sender, ended) = watch::channel(None);
        let kill = Arc::new(Notify::new());
        let killed = Arc::clone(&kill);
        tokio::spawn(async move {
            let status = tokio::select! {
                status = child.wait() => status,
                () = killed.notified() => {
                    // Ignore the error, because killing fails only if the process has just exited.
                    let _ = child.start_kill();
                    child.wait().await
                }
            };
            let exit = status.map_or_else(
                |error| format!("has an unknown exit status ({error})"),
                describe_exit,
            );
            sender.send_replace(Some(exit));
        });
        Self { ended, kill }
    }

    /// Waits for the process to exit and returns a description of the exit status.
    async fn wait(&self) -> String {
        let mut ended = self.ended.clone();
        let exit = ended.wait_for(Option::is_some).await;
        exit.ok().and_then(|exit| exit.clone()).unwrap_or_default()
    }

    async fn kill(&self) {
        self.kill.notify_one();
        self.wait().await;
    }
}

impl Drop for MonitoredChild {
    fn drop(&mut self) {
        // Kill the process if its handle is dropped, for example because the caller disconnected
        // during startup.
        self.kill.notify_one();
    }
}

fn describe_exit(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exited with code {code}"),
        (None, signal) => format!("was killed by signal {}", signal.unwrap_or_default()),
    }
}
