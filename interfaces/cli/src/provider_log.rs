//! `TF_LOG` and `TF_LOG_PATH`: writes the logs of a stack's providers while a command runs.

use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use anneal_client::{Client, RequestId, StackName, v1};
use anneal_provider_core::provider_log::{self, Level};
use serde_json::{Map, Value};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::output;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum number of requests after the command has finished. Another run may keep logging.
const MAX_FINAL_READS: usize = 64;

struct Settings {
    level: Level,
    is_json: bool,
    path: Option<PathBuf>,
}

static SETTINGS: OnceLock<Settings> = OnceLock::new();

/// Reads the variables, before the command changes its directory.
pub(crate) fn read_settings() {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let level = variable("TF_LOG_PROVIDER").or_else(|| variable("TF_LOG"));
    if let Some(level) = level.filter(|level| !level.eq_ignore_ascii_case("off")) {
        SETTINGS.get_or_init(|| Settings {
            // As in OpenTofu, any other value asks for everything.
            level: Level::parse(&level).unwrap_or(Level::Trace),
            is_json: level.eq_ignore_ascii_case("json"),
            path: variable("TF_LOG_PATH").and_then(|path| std::path::absolute(path).ok()),
        });
    }
}

/// Returns whether the variables send the logs to standard error.
pub(crate) fn uses_stderr() -> bool {
    SETTINGS.get().is_some_and(|it| it.path.is_none())
}

/// The task that copies the logs.
pub(crate) struct LogFollower {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl LogFollower {
    /// Turns the logs of `stack` on, if `TF_LOG` asks for them. Without a `client`, reads the plugins of
    /// this process.
    pub(crate) async fn start(client: Option<&Client>, stack: &StackName) -> Option<Self> {
        let settings = SETTINGS.get()?;
        let out: Box<dyn Write + Send> = match settings.path.as_deref().and_then(open) {
            Some(file) => Box::new(file),
            None => Box::new(io::stderr()),
        };
        let request = v1::ProviderLogsRequest {
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
            reader: RequestId::fresh().to_string(),
            level: settings.level.name().to_owned(),
        };
        let mut copier = Copier {
            client: client.cloned(),
            request,
            settings,
            out,
            has_warned: false,
        };
        copier.copy().await;
        let (stop, stopped) = oneshot::channel();
        Some(Self {
            stop,
            task: tokio::spawn(copier.run(stopped)),
        })
    }

    /// Copies the remaining lines, and turns the logs off.
    pub(crate) async fn finish(self) {
        drop(self.stop);
        let _ = self.task.await;
    }
}

/// Opens the log file. As in OpenTofu, a failure does not stop the command.
fn open(path: &Path) -> Option<File> {
    let mut options = File::options();
    let file = options.create(true).append(true).mode(0o600).open(path);
    let warn = |error: &io::Error| {
        let path = path.display();
        output::warn(&format!(
            "cannot open TF_LOG_PATH {path}, so the log goes to standard error: {error}"
        ));
    };
    file.inspect_err(warn).ok()
}

struct Copier {
    client: Option<Client>,
    request: v1::ProviderLogsRequest,
    settings: &'static Settings,
    out: Box<dyn Write + Send>,
    has_warned: bool,
}

impl Copier {
    async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        let mut pause = POLL_INTERVAL;
        while tokio::time::timeout(pause, &mut stopped).await.is_err() {
            pause = if self.copy().await {
                POLL_INTERVAL / 10
            } else {
                POLL_INTERVAL
            };
        }
        for _ in 0..MAX_FINAL_READS {
            if !self.copy().await {
                break;
            }
        }
        self.request.level.clear();
        self.copy().await;
    }

    /// Returns whether there were new lines. A failure is only a warning, because it harms no stack.
    async fn copy(&mut self) -> bool {
        let (logs, mut problem) = match read(self.client.as_ref(), &self.request).await {
            Ok(reply) => {
                let member = reply.unreachable.first();
                (
                    reply.logs,
                    member.map(|member| format!("member {member} does not send its logs")),
                )
            }
            Err(reason) => (Vec::new(), Some(reason)),
        };
        let lines = logs.iter().flat_map(|log| {
            log.text
                .lines()
                .filter_map(|line| format_line(self.settings, &log.provider, line))
        });
        let written = self.out.write_all(String::from_iter(lines).as_bytes());
        problem = problem.or(written.err().map(|error| error.to_string()));
        if let Some(problem) = problem.filter(|_| !self.has_warned) {
            output::warn(&format!("the log of TF_LOG is incomplete: {problem}"));
            self.has_warned = true;
        }
        !logs.is_empty()
    }
}

async fn read(
    client: Option<&Client>,
    request: &v1::ProviderLogsRequest,
) -> Result<v1::ProviderLogsReply, String> {
    if let Some(client) = client {
        return (client.provider_logs(request).await).map_err(|error| error.to_string());
    }
    let (stack, level) = (
        (&*request.namespace, &*request.name),
        Level::parse(&request.level),
    );
    let lines = provider_log::read(stack, &request.reader, level).await;
    let lines = lines.map_err(|error| error.to_string())?.into_iter();
    Ok(v1::ProviderLogsReply {
        logs: lines
            .map(|(provider, text)| v1::ProviderLogLines { provider, text })
            .collect(),
        ..Default::default()
    })
}

/// Formats a line of a plugin, unless the line is more detailed than the settings ask for.
fn format_line(settings: &Settings, provider: &str, line: &str) -> Option<String> {
    let mut entry = serde_json::from_str::<Map<String, Value>>(line).unwrap_or_else(|_| {
        // Go's logger writes a date and a time before the level.
        let mut words = line.split_whitespace().take(3);
        let level = words.find_map(|word| Level::parse(word.strip_prefix('[')?.strip_suffix(']')?));
        let now = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
        let fields = [
            ("@level", level.unwrap_or(Level::Debug).name()),
            ("@message", line),
            ("@timestamp", &now),
        ];
        fields
            .map(|(name, text)| (name.to_owned(), text.into()))
            .into_iter()
            .collect()
    });
    let level = entry
        .get("@level")
        .and_then(|name| Level::parse(name.as_str()?));
    let level = level.unwrap_or(Level::Debug);
    if level > settings.level || line.trim().is_empty() {
        return None;
    }
    let name = provider.rsplit('/').next().unwrap_or(provider);
    if settings.is_json {
        entry.insert("@provider".to_owned(), name.into());
        return Some(format!("{}\n", Value::Object(entry)));
    }
    let field = |name| entry.get(name).and_then(Value::as_str).unwrap_or_default();
    let (time, level, message) = (
        field("@timestamp"),
        level.name().to_uppercase(),
        field("@message"),
    );
    let mut text = format!("{time} [{level}] provider.{name}: {message}");
    for (name, value) in entry.iter().filter(|(name, _)| !name.starts_with('@')) {
        let _ = write!(text, " {name}={value}");
    }
    text.retain(|c| !c.is_control() || matches!(c, '\n' | '\t'));
    Some(text + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_filtered_by_level_and_lose_their_escape_sequences() {
        let settings = Settings {
            level: Level::Info,
            is_json: false,
            path: None,
        };
        let format = |line| format_line(&settings, "registry.opentofu.org/hashicorp/aws", line);
        let entry = r#"{"@level":"warn","@message":"slow\u001b[2J","@timestamp":"T","tries":2}"#;
        assert_eq!(
            format(entry).unwrap(),
            "T [WARN] provider.aws: slow[2J tries=2\n"
        );
        assert_eq!(format("2027/01/02 03:04:05 [DEBUG] detail"), None);
        assert!(
            format("[ERROR] failed")
                .unwrap()
                .contains("[ERROR] provider.aws: ")
        );
    }
}
