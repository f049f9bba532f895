//! One process of a provider: its start, its handshake, what it prints, and its end.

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

use bytes::Bytes;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStdout};
use tokio::sync::{Notify, watch};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use super::message::Order;
use super::printed::Printed;
use super::start_error::{StartError, StartProblem};
use crate::connection::{call, collect, connect};
use crate::keeper::START_WORD;
use crate::wire::{Empty, StdioData};

/// By which a provider knows that a host has started it, and not a person.
const MAGIC_COOKIE: (&str, &str) = (
    "TF_PLUGIN_MAGIC_COOKIE",
    "d602bf8f470bc67ca7faa0386276bbdd4330efaf76d1a219cb4d6991ca9872b2",
);
const VERSIONS: &str = "5,6";
/// What would make a provider serve in another way than this host expects.
const OTHER_WAYS: [&str; 4] = [
    "PLUGIN_CLIENT_CERT",
    "PLUGIN_MULTIPLEX_GRPC",
    "PLUGIN_UNIX_SOCKET_GROUP",
    "TF_REATTACH_PROVIDERS",
];
/// How a program that could not be run is told in place of a handshake.
const NOT_RUN: &str = "anneal-not-run|";
/// A handshake with a certificate is shorter.
const HANDSHAKE_MAX_BYTES: u64 = 16 * 1024;
/// So much of what is no handshake stands in a message.
const GARBAGE_TOLD_CHARS: usize = 200;
/// So long a provider may take to end when it was asked to, as its library has it.
const END_PATIENCE: Duration = Duration::from_secs(2);
/// A process that is being written, or was copied just now, can't be run for a moment.
const BUSY_TRIES: u32 = 20;
const BUSY_WAIT: Duration = Duration::from_millis(100);
/// Where a program says for which processor it is.
const ELF_MACHINE: Range<usize> = 18..20;

/// Becomes the provider, which ends with its keeper: nobody else could read its answers.
pub(crate) fn start_main(arguments: &[OsString]) -> ExitCode {
    let [keeper, executable] = arguments else {
        return ExitCode::FAILURE;
    };
    let keeper = keeper
        .to_str()
        .and_then(|pid| Pid::from_raw(pid.parse().ok()?));
    // The keeper may have ended before this asked to be told.
    if set_parent_process_death_signal(Some(Signal::KILL)).is_err() || getppid() != keeper {
        return ExitCode::FAILURE;
    }
    // Of a program for another machine the C library would make a script for the shell.
    if is_of_another_machine(Path::new(executable)) {
        println!("{NOT_RUN}{}", Errno::NOEXEC.raw_os_error());
        return ExitCode::FAILURE;
    }
    let mut tries = BUSY_TRIES;
    let error = loop {
        let error = Command::new(executable).exec();
        tries -= 1;
        if error.raw_os_error() != Some(Errno::TXTBSY.raw_os_error()) || tries == 0 {
            break error;
        }
        thread::sleep(BUSY_WAIT);
    };
    println!("{NOT_RUN}{}", error.raw_os_error().unwrap_or_default());
    ExitCode::FAILURE
}

/// Whether it is neither a script nor a program for such a processor as this one is for.
fn is_of_another_machine(executable: &Path) -> bool {
    let begin = |path: &Path| {
        let mut begin = [0; ELF_MACHINE.end];
        let read = File::open(path).and_then(|mut file| file.read_exact(&mut begin));
        read.map(|()| begin)
    };
    let (Ok(theirs), Ok(ours)) = (begin(executable), begin(Path::new("/proc/self/exe"))) else {
        // Running it says what is wrong.
        return false;
    };
    let is_script = theirs.starts_with(b"#!");
    !is_script && (theirs[..4] != ours[..4] || theirs[ELF_MACHINE] != ours[ELF_MACHINE])
}

/// A provider that runs, or has run.
pub(super) struct Process {
    pub(super) version: u32,
    name: String,
    channel: Channel,
    printed: Printed,
    child: Watched,
}

impl Process {
    /// Starts one that listens in `sockets`, a path that is the same for it as for this process.
    pub(super) async fn start(order: &Order, sockets: &Path) -> Result<Self, StartError> {
        let name = &order.name;
        let cannot = |error: io::Error| {
            let message = format!("provider {name}: cannot start a process: {error}");
            StartError::new(StartProblem::Keeper, message)
        };
        let mut child = command(order, sockets).spawn().map_err(cannot)?;
        let printed = Printed::default();
        if let Some(stderr) = child.stderr.take() {
            tokio::spawn(keep(stderr, printed.clone()));
        }
        let stdout = child.stdout.take().expect("it was asked to be piped");
        let child = Watched::new(child);
        let greeted = tokio::time::timeout(order.start, greet(order, stdout, &child, &printed));
        let greeted = greeted.await.unwrap_or_else(|_| {
            let message = format!(
                "provider {name}: it has said nothing for {} s. Is {} a provider, and this machine not overloaded?{}",
                order.start.as_secs(),
                order.executable.display(),
                also(&printed)
            );
            Err(StartError::new(StartProblem::Silent, message))
        });
        match greeted {
            Ok((version, channel)) => Ok(Self {
                version,
                name: name.clone(),
                channel,
                printed,
                child,
            }),
            Err(error) => {
                child.kill().await;
                Err(error)
            }
        }
    }

    pub(super) fn runs(&self) -> bool {
        self.child.ended.borrow().is_none()
    }

    /// Passes a call on. An error of the connection tells how the provider has ended.
    pub(super) async fn call(&self, path: &str, request: Bytes) -> Result<Bytes, Status> {
        use std::error::Error as _;
        let request = Request::new(request);
        let answer = match path.ends_with("/ListResource") {
            true => collect(&self.channel, path, request).await,
            false => call(&self.channel, path, request).await,
        };
        match answer {
            Ok(answer) => Ok(answer.into_inner()),
            // The provider itself has answered so.
            Err(status) if status.source().is_none() => Err(status),
            Err(status) => Err(self.broken(&status).await),
        }
    }

    async fn broken(&self, status: &Status) -> Status {
        let name = &self.name;
        if self.listens().await {
            let message = format!(
                "provider {name} has broken the call off: {}",
                status.message()
            );
            return super::serve::gone(message, true);
        }
        // The connection ends a moment before the process does.
        let how = match tokio::time::timeout(END_PATIENCE, self.child.end()).await {
            Ok(how) => format!("it {how}"),
            Err(_) => {
                // Nobody can reach it any more. The next call starts another.
                self.child.kill().await;
                format!("it has closed its connection: {}", status.message())
            }
        };
        let message = format!("provider {name}: {how}{}", also(&self.printed));
        super::serve::gone(message, true)
    }

    /// Whether it answers at all, be it that it does not know what is asked.
    async fn listens(&self) -> bool {
        use std::error::Error as _;
        let path = "/grpc.health.v1.Health/Check";
        let answer = call(&self.channel, path, Request::new(Bytes::new())).await;
        answer.map_or_else(|status| status.source().is_none(), |_| true)
    }

    /// Ends it in order.
    pub(super) async fn stop(&self) {
        let asked = call(
            &self.channel,
            "/plugin.GRPCController/Shutdown",
            Request::new(Bytes::new()),
        );
        // It may end before it has answered.
        let in_order = async { tokio::join!(asked, self.child.end()) };
        let _ = tokio::time::timeout(END_PATIENCE, in_order).await;
        self.child.kill().await;
    }
}

fn command(order: &Order, sockets: &Path) -> tokio::process::Command {
    let mut command = tokio::process::Command::new("/proc/self/exe");
    command
        .arg(START_WORD)
        .arg(std::process::id().to_string())
        .arg(&order.executable)
        .env(MAGIC_COOKIE.0, MAGIC_COOKIE.1)
        .env("PLUGIN_PROTOCOL_VERSIONS", VERSIONS)
        .env("PLUGIN_UNIX_SOCKET_DIR", sockets)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    for name in OTHER_WAYS {
        command.env_remove(name);
    }
    command
}

/// Reads where the provider listens, and connects.
async fn greet(
    order: &Order,
    stdout: ChildStdout,
    child: &Watched,
    printed: &Printed,
) -> Result<(u32, Channel), StartError> {
    let name = &order.name;
    let mut stdout = BufReader::new(stdout);
    let mut line = Vec::new();
    let mut first = (&mut stdout).take(HANDSHAKE_MAX_BYTES);
    // What can't be read any more is as good as ended.
    let _ = first.read_until(b'\n', &mut line).await;
    let line = String::from_utf8_lossy(&line).trim().to_owned();
    if let Some(errno) = line.strip_prefix(NOT_RUN) {
        let errno = errno.parse().unwrap_or_default();
        return Err(StartError::not_run(name, &order.executable, errno));
    }
    if line.is_empty() {
        let how = child.end().await;
        let message = format!(
            "provider {name}: it {how} before it was ready. Is {} a provider, and whole?{}",
            order.executable.display(),
            also(printed)
        );
        return Err(StartError::new(StartProblem::Crashed, message));
    }
    tokio::spawn(keep(stdout, printed.clone()));
    let (version, socket) = handshake(order, &line)?;
    let broken = |error: String| {
        let message = format!(
            "provider {name}: cannot connect to it: {error}{}",
            also(printed)
        );
        StartError::new(StartProblem::Crashed, message)
    };
    let channel = connect(Path::new(socket)).await;
    let channel = channel.map_err(|error| broken(error.to_string()))?;
    tokio::spawn(keep_stdio(channel.clone(), printed.clone()));
    Ok((version, channel))
}

/// The version and the socket of `1|VERSION|unix|SOCKET|grpc|…`.
fn handshake<'a>(order: &Order, line: &'a str) -> Result<(u32, &'a str), StartError> {
    let name = &order.name;
    let fields: Vec<&str> = line.split('|').collect();
    let ["1", version, network, address, rest @ ..] = &fields[..] else {
        let told: String = line.chars().take(GARBAGE_TOLD_CHARS).collect();
        let message = format!(
            "provider {name}: {} is no provider: it prints `{told}`",
            order.executable.display()
        );
        return Err(StartError::new(StartProblem::NoProvider, message));
    };
    let is_known = matches!(*version, "5" | "6") && rest.first() == Some(&"grpc");
    if !is_known || *network != "unix" {
        let message = format!(
            "provider {name}: it speaks version {version} of the protocol over {network}, and this release of Anneal versions \
             5 and 6 over unix sockets. Choose another version of the provider, or a newer Anneal"
        );
        return Err(StartError::new(StartProblem::OtherProtocol, message));
    }
    Ok((if *version == "5" { 5 } else { 6 }, address))
}

/// Reads on for ever, or the provider would stand still at some time.
async fn keep(mut from: impl AsyncRead + Unpin, printed: Printed) {
    let mut buffer = vec![0; 8 * 1024];
    while let Ok(read @ 1..) = from.read(&mut buffer).await {
        printed.add(&buffer[..read]);
    }
}

/// The same for what the provider prints once it serves.
async fn keep_stdio(channel: Channel, printed: Printed) {
    let mut grpc = Grpc::new(channel);
    let path = PathAndQuery::from_static("/plugin.GRPCStdio/StreamStdio");
    if grpc.ready().await.is_err() {
        return;
    }
    let codec = ProstCodec::<Empty, StdioData>::default();
    // A provider without this service prints as any program does.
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

fn also(printed: &Printed) -> String {
    match printed.told() {
        told if told.is_empty() => told,
        told => format!("\nIt has printed:\n{told}"),
    }
}

/// A child that is waited for as soon as it ends.
struct Watched {
    /// How it has ended.
    ended: watch::Receiver<Option<String>>,
    kill: Arc<Notify>,
}

impl Watched {
    fn new(mut child: Child) -> Self {
        let (tell, ended) = watch::channel(None);
        let kill = Arc::new(Notify::new());
        let killed = Arc::clone(&kill);
        tokio::spawn(async move {
            let status = tokio::select! {
                status = child.wait() => status,
                () = killed.notified() => {
                    // Fails if it has just ended.
                    let _ = child.start_kill();
                    child.wait().await
                }
            };
            let how = status.map_or_else(|error| format!("is lost: {error}"), told);
            tell.send_replace(Some(how));
        });
        Self { ended, kill }
    }

    /// How it has ended, once it has.
    async fn end(&self) -> String {
        let mut ended = self.ended.clone();
        let how = ended.wait_for(Option::is_some).await;
        how.ok().and_then(|how| how.clone()).unwrap_or_default()
    }

    async fn kill(&self) {
        self.kill.notify_one();
        self.end().await;
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        // One that nobody has any more, as whoever wanted it has hung up during its start, ends too.
        self.kill.notify_one();
    }
}

fn told(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("ended with exit code {code}"),
        (None, signal) => format!("was killed by signal {}", signal.unwrap_or_default()),
    }
}
