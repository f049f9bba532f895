//! The engine's way to a provider: finds the keeper that has it, or starts one.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anneal_provider::{Companion, Seals, without_credentials};
use bytes::Bytes;
use prost::Message as _;
use tokio::process::Command;
use tonic::Request;
use tonic::transport::Channel;

use crate::client::{Client, Version};
use crate::connection::call;
use crate::digest::digest;
use crate::keeper::LAUNCH_WORD;
use crate::keeper::message::{Order, StartRequest, StartResponse};
use crate::keeper::{END, Lifetime, Place, START, StartError, StartProblem, reached};

/// Changes when keepers of different releases can't serve the same engines.
const KEEPER_RELEASE: &[u8] = b"2";
/// A keeper may be about to end when an engine finds it; another is there within this.
const KEEPER_PATIENCE: Duration = Duration::from_secs(30);

/// Variables that differ from one start of an engine to the next and tell a provider nothing. Any other may: engines share a
/// provider's process only if they have the same.
const OF_ONE_START: [&str; 22] = [
    "_",
    "COLUMNS",
    "INVOCATION_ID",
    "JOURNAL_STREAM",
    "LINES",
    "LISTEN_FDNAMES",
    "LISTEN_FDS",
    "LISTEN_PID",
    "MANAGERPID",
    "MEMORY_PRESSURE_WATCH",
    "MEMORY_PRESSURE_WRITE",
    "NOTIFY_SOCKET",
    "OLDPWD",
    "PWD",
    "SHLVL",
    "SSH_CLIENT",
    "SSH_CONNECTION",
    "SSH_TTY",
    "SYSTEMD_EXEC_PID",
    "TERM",
    "WATCHDOG_PID",
    "WATCHDOG_USEC",
];
/// The engine's own.
const OF_ENGINE: &[u8] = b"ANNEAL_";

/// A provider's program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Executable {
    /// The provider's name and version, for messages.
    pub name: String,
    /// Its file.
    pub path: PathBuf,
    /// Differs if the file does.
    pub digest: String,
}

/// How long is waited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// For a provider to be ready.
    pub start: Duration,
    /// For another call, before a provider that nobody uses is stopped.
    pub idle: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            // As long as Terraform waits.
            start: Duration::from_secs(60),
            // Longer than the time between two looks at the same resources, and a start of the largest takes seconds.
            idle: Duration::from_secs(5 * 60),
        }
    }
}

/// The providers of this host, which all engines with the same host directory share.
#[derive(Clone, Debug)]
pub struct Host {
    companion: Companion,
    dir: Arc<Path>,
    seals: Seals,
    patience: Patience,
    lifetime: Lifetime,
}

impl Host {
    /// Keepers are started from `companion`, a program that calls [`companion_main`](crate::companion_main), and found in
    /// `dir`, the host directory. What they keep is sealed if there are keys.
    pub fn new(companion: Companion, dir: Arc<Path>, seals: Seals) -> Self {
        Self {
            companion,
            dir,
            seals,
            patience: Patience::default(),
            lifetime: Lifetime::default(),
        }
    }

    /// The same host with another patience.
    #[must_use]
    pub fn with_patience(self, patience: Patience) -> Self {
        Self { patience, ..self }
    }

    /// Sets when the plugin processes that this host starts are replaced.
    #[must_use]
    pub fn with_lifetime(self, lifetime: Lifetime) -> Self {
        Self { lifetime, ..self }
    }

    /// Connects to a provider that runs, or is started now. All who give the same `config_digest` share its process, so each
    /// has to [configure](Client::configure) it before calls that reach the outside, and with the same configuration.
    ///
    /// # Errors
    /// If it can't be used. The text names the provider, and what a person can do.
    pub async fn connect(
        &self,
        executable: &Executable,
        config_digest: &str,
    ) -> Result<Client, StartError> {
        let place = self.place(executable, config_digest);
        let until = Instant::now() + KEEPER_PATIENCE + self.patience.start;
        loop {
            let found = match reached(&place).await {
                Ok(channel) => Ok(channel),
                Err(_) => {
                    self.launch(&place, executable).await?;
                    reached(&place).await
                }
            };
            let error = match found {
                Ok(channel) => match self.start(&channel).await {
                    Ok(started) => return self.client(channel, started),
                    Err(error) => error,
                },
                Err(error) => error.to_string(),
            };
            // It was about to end.
            if Instant::now() >= until {
                return Err(no_keeper(executable, &error));
            }
        }
    }

    /// Ends a provider's process and its keeper, once the calls that it carries out have ended. Nothing if there is none.
    pub async fn end(&self, executable: &Executable, config_digest: &str) {
        if let Ok(channel) = reached(&self.place(executable, config_digest)).await {
            // Fails only for one that is about to end.
            let _ = call(&channel, END, Request::new(Bytes::new())).await;
        }
    }

    fn client(&self, channel: Channel, started: StartResponse) -> Result<Client, StartError> {
        match Version::of(started.version) {
            Some(version) => Ok(Client::new(channel, version, self.seals.clone())),
            None => Err(StartError::new(started.problem(), started.message)),
        }
    }

    async fn start(&self, channel: &Channel) -> Result<StartResponse, String> {
        let write_key = self.seals.write_key();
        let write_key = write_key.and_then(|key| serde_json::to_vec(&key).ok());
        let request = StartRequest {
            write_key: write_key.unwrap_or_default().into(),
        };
        let request = Request::new(Bytes::from(request.encode_to_vec()));
        let answer = call(channel, START, request).await;
        let answer = answer.map_err(|status| status.message().to_owned())?;
        StartResponse::decode(answer.into_inner()).map_err(|error| error.to_string())
    }

    async fn launch(&self, place: &Place, executable: &Executable) -> Result<(), StartError> {
        let order = Order {
            executable: executable.path.clone(),
            name: executable.name.clone(),
            start: self.patience.start,
            idle: self.patience.idle,
            lifetime: self.lifetime,
        };
        let cannot = |error: io::Error| no_keeper(executable, &error.to_string());
        let order = serde_json::to_string(&order).map_err(|error| cannot(error.into()))?;
        let launched = without_credentials(&mut Command::new(&self.companion.program))
            .arg(LAUNCH_WORD)
            .arg(&place.dir)
            .arg(order)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .process_group(0)
            .output()
            .await
            .map_err(cannot)?;
        if launched.status.success() {
            return Ok(());
        }
        let said = String::from_utf8_lossy(&launched.stderr);
        Err(no_keeper(executable, said.trim_end()))
    }

    /// Where the one keeper for this provider, this configuration and these surroundings is.
    fn place(&self, executable: &Executable, config_digest: &str) -> Place {
        let surroundings = surroundings();
        let parts = [
            KEEPER_RELEASE,
            executable.digest.as_bytes(),
            config_digest.as_bytes(),
            surroundings.as_bytes(),
        ];
        Place::new(&self.dir, &digest(parts))
    }
}

fn no_keeper(executable: &Executable, error: &str) -> StartError {
    let name = &executable.name;
    let message = format!("provider {name}: cannot start the process that keeps it: {error}");
    StartError::new(StartProblem::Keeper, message)
}

/// A digest of the variables that a provider gets.
fn surroundings() -> String {
    let ours: BTreeMap<_, _> = std::env::vars_os()
        .filter(|(name, _)| {
            let is_of_one_start = OF_ONE_START.iter().any(|other| name == other);
            !is_of_one_start && !name.as_bytes().starts_with(OF_ENGINE)
        })
        .collect();
    let parts = ours.iter().flat_map(|(name, value)| [name, value]);
    digest(parts.map(|part| part.as_bytes()))
}
