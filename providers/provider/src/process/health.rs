//! Whether a process does what it is for: by a connection, a request, or a command.

use std::net::SocketAddr;
use std::time::Duration;

use reqwest::Url;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;

use super::Told;
use crate::call::CallContext;
use crate::companion::Companion;
use crate::failure::Failure;
use crate::guard::{self, Guarded, HowEnded};
use crate::http::{PROBES, told_whole};
use crate::path::PropertyPath;
use crate::read_values::{given, optional_seconds, optional_text, program};
use crate::request::{Diagnostic, Values};
use crate::schema::{Kind, Nested, PropertySchema};

/// A process that says nothing about it must be healthy within this.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// One question is answered within this, or the answer is no.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Also at the end of its time a process is given so long to answer.
const ANSWER_TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// How to find out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Health {
    pub(super) probe: Probe,
    pub(super) timeout: Duration,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Probe {
    Tcp(String),
    Http(String),
    Command(Vec<String>),
}

/// Names the property in a failure. A diagnostic omits the prefix, because its path names the property.
const ERROR_PREFIX: &str = "property `health`: ";

/// A question that was not answered with yes.
#[derive(Debug)]
pub(super) struct No {
    /// What is wrong, in words.
    pub(super) why: String,
    /// Somebody answers there who has nobody to pass the question on to, or says that the service is not up.
    pub(super) from_gateway: bool,
}

impl From<String> for No {
    fn from(why: String) -> Self {
        Self {
            why,
            from_gateway: false,
        }
    }
}

pub(super) fn schema() -> PropertySchema {
    let number = |name: &str, description: &str| {
        PropertySchema::new(name, &[Kind::Number], description).at_least(0.0)
    };
    PropertySchema::new(
        "health",
        &[Kind::Map],
        "How to find out that it is healthy: one of tcp, http, command. An answer counts only if it is about this \
         process: not if another has its port, nor if it was yes before the process was there.",
    )
    .nested(Nested::Keys(vec![
        PropertySchema::new(
            "tcp",
            &[Kind::String],
            "HOST:PORT, or a port of this host, that takes connections.",
        ),
        PropertySchema::new(
            "http",
            &[Kind::String],
            "A URL whose GET is answered with a 2xx status.",
        ),
        PropertySchema::new(
            "command",
            &[Kind::String, Kind::List],
            "A command that exits with 0.",
        )
        .nested(Nested::EachOf(vec![Kind::String])),
        number(
            "timeout_seconds",
            "How soon after its start it must be healthy.",
        )
        .default(DEFAULT_TIMEOUT.as_secs()),
    ]))
}

impl Health {
    /// None if the process has no health but to run.
    pub(super) fn of(properties: &Values) -> Result<Option<Self>, Failure> {
        let Some(health) = given(properties, "health") else {
            return Ok(None);
        };
        let health = health
            .as_object()
            .ok_or_else(|| Failure::refused(format!("{ERROR_PREFIX}a map expected")))?;
        let tcp = optional_text(health, "tcp")?.map(|at| Probe::Tcp(address(&at)));
        let http = optional_text(health, "http")?.map(Probe::Http);
        let command = program(health, "command")?.map(Probe::Command);
        let mut probes = [tcp, http, command].into_iter().flatten();
        match (probes.next(), probes.next()) {
            (Some(probe), None) => {
                let timeout =
                    optional_seconds(health, "timeout_seconds")?.unwrap_or(DEFAULT_TIMEOUT);
                Ok(Some(Self { probe, timeout }))
            }
            _ => Err(Failure::refused(format!(
                "{ERROR_PREFIX}exactly one of tcp, http and command is needed"
            ))),
        }
    }

    /// Asks once, for no longer than is `left`. A yes comes with the address that gave it, if there is one.
    pub(super) async fn ask(
        &self,
        companion: &Companion,
        ctx: &CallContext,
        told: &Told,
        left: Duration,
    ) -> Result<Option<SocketAddr>, No> {
        let patience = left.clamp(ANSWER_TIMEOUT_MIN, ANSWER_TIMEOUT);
        let answer = tokio::time::timeout(patience, self.probe.ask(companion, ctx, told)).await;
        let late = || format!("no answer within {} s", patience.as_secs_f64());
        answer.unwrap_or_else(|_| Err(late().into()))
    }
}

/// What is wrong with the `health` of these properties beyond the schema.
pub(super) fn check(properties: &Values, unknown: &[PropertyPath]) -> Option<Diagnostic> {
    let path = PropertyPath::property("health");
    let known = !unknown.iter().any(|one| path.covers(one));
    let failure = Health::of(properties).err().filter(|_| known)?;
    let message = failure.message.trim_start_matches(ERROR_PREFIX).to_owned();
    Some(Diagnostic { path, message })
}

fn address(text: &str) -> String {
    if text.contains(':') {
        text.to_owned()
    } else {
        format!("127.0.0.1:{text}")
    }
}

/// A URL without what may be secret in it: who logs in with it, and what is asked.
fn in_words(url: &str) -> String {
    let Ok(mut told) = Url::parse(url) else {
        return "its URL".to_owned();
    };
    // Fails only for one that has no place for it.
    let _ = told.set_username("").and_then(|()| told.set_password(None));
    told.set_query(None);
    told.set_fragment(None);
    told.to_string()
}

impl Probe {
    async fn ask(
        &self,
        companion: &Companion,
        ctx: &CallContext,
        told: &Told,
    ) -> Result<Option<SocketAddr>, No> {
        match self {
            Self::Tcp(address) => match TcpStream::connect(address).await {
                Ok(connection) => Ok(connection.peer_addr().ok()),
                Err(error) => Err(format!("cannot connect to {address}: {error}").into()),
            },
            Self::Http(url) => {
                let answer = PROBES
                    .get(url)
                    .send()
                    .await
                    .map_err(|error| format!("{}: {}", in_words(url), told_whole(&error)))?;
                let status = answer.status();
                if status.is_success() {
                    Ok(answer.remote_addr())
                } else {
                    Err(No {
                        why: format!("{} answers {status}", in_words(url)),
                        from_gateway: status.is_server_error(),
                    })
                }
            }
            Self::Command(program) => {
                let command = Guarded {
                    program: program.clone(),
                    environment: told.order.environment.clone(),
                    working_directory: told.order.working_directory.clone(),
                    timeout: Some(ANSWER_TIMEOUT),
                    exclusive: false,
                    log: None,
                    log_key: None,
                };
                let ended = guard::run(companion, ctx, command)
                    .await
                    .map_err(|failure| failure.message)?;
                match ended.how {
                    HowEnded::Exited(0) => Ok(None),
                    HowEnded::Exited(code) => Err(format!(
                        "the health command ended with exit code {code}: {}",
                        ended.error_tail.trim_end()
                    )
                    .into()),
                    HowEnded::Signalled(_) | HowEnded::TimedOut { .. } => {
                        Err("the health command was killed".to_owned().into())
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::in_words;

    #[test]
    fn a_url_is_told_without_who_logs_in_and_what_is_asked() {
        let told = in_words("http://me:swordfish@example.org:81/health?token=swordfish#swordfish");
        assert_eq!(told, "http://example.org:81/health");
        assert_eq!(in_words("swordfish"), "its URL");
    }
}
