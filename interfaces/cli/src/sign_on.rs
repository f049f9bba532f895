//! Supplies short-lived OIDC tokens to the client, and renews them while a command runs.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anneal_client::{Client, ClientBuilder, SharedToken};
use anneal_oidc::{Cluster, LoginCache, Tokens};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::exit::{Failure, Outcome};

/// Environment variable with a shell command that prints an OIDC token.
const COMMAND_VARIABLE: &str = "ANNEAL_TOKEN_COMMAND";
/// Timeout for the command in `ANNEAL_TOKEN_COMMAND`, which normally sends a single HTTP request.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between checks of whether the token needs renewal. A single long timer would fire late
/// if the machine was suspended in the meantime.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Delay before retrying after a failure to renew the OIDC token.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the user's saved logins, or `None` if the user has no home directory.
pub(crate) fn login_cache() -> Option<LoginCache> {
    let path = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
    };
    let base = path("XDG_CONFIG_HOME").or_else(|| Some(path("HOME")?.join(".config")))?;
    Some(LoginCache::new(base.join("anneal/logins")))
}

pub(crate) enum TokenSource {
    Command(String),
    Login(LoginCache, Cluster),
}

impl TokenSource {
    pub(crate) fn from_environment() -> Option<Self> {
        let command = std::env::var(COMMAND_VARIABLE).ok();
        command
            .filter(|command| !command.is_empty())
            .map(Self::Command)
    }

    /// Builds a client whose token is renewed until the process exits. Without a saved login, the
    /// client has no token.
    pub(crate) async fn connect(self, builder: ClientBuilder) -> Outcome<Client> {
        let build = |builder: ClientBuilder| {
            builder
                .build()
                .map_err(|error| Failure::Usage(error.to_string()))
        };
        let Some(tokens) = self.fetch().await? else {
            return build(builder);
        };
        let shared = SharedToken::new(&tokens.id_token);
        let shared =
            shared.map_err(|_| Failure::new("the OIDC token contains invalid characters"))?;
        let client = build(builder.shared_token(shared.clone()))?;
        tokio::spawn(self.keep_renewing(tokens, shared, client.clone()));
        Ok(client)
    }

    /// Renews the token whenever renewal is due. Never returns. Failed renewals are retried
    /// silently: if the token does expire, the member rejects the next request and reports why.
    async fn keep_renewing(self, mut tokens: Tokens, shared: SharedToken, client: Client) {
        loop {
            sleep(POLL_INTERVAL).await;
            if !tokens.needs_renewal() {
                continue;
            }
            match self.fetch().await {
                Ok(Some(new)) if new.id_token != tokens.id_token => {
                    let _ = shared.replace(&new.id_token);
                    client.renew_open_calls().await;
                    tokens = new;
                }
                _ => sleep(RETRY_INTERVAL).await,
            }
        }
    }

    async fn fetch(&self) -> Outcome<Option<Tokens>> {
        match self {
            Self::Command(command) => run(command).await.map(Some).map_err(|reason| {
                Failure::new(format!("{COMMAND_VARIABLE} failed: {reason}"))
            }),
            Self::Login(cache, cluster) => cache.tokens(cluster).await.map_err(|error| {
                Failure::with_hint(
                    format!("your login has expired and cannot be renewed: {error}"),
                    "run `anneal login` to sign in again, or `anneal logout` to stop using the login",
                )
            }),
        }
    }
}

async fn run(command: &str) -> Result<Tokens, String> {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", command])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true);
    let output = timeout(COMMAND_TIMEOUT, async {
        shell.spawn()?.wait_with_output().await
    })
    .await;
    let output = output
        .map_err(|_| "timed out")?
        .map_err(|error| error.to_string())?;
    if !output.status.success() {
        return Err(output.status.to_string());
    }
    let token = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    Tokens::new(token, None).map_err(|error| error.to_string())
}
