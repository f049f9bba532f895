//! Runs the shell command that prints the encryption key.

use std::{process::Stdio, time::Duration};

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    process::Command,
};

use super::MAX_KEY_BYTES;

/// The key command is killed if it runs longer than this.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of trailing characters of standard error to include in an error message. The cause is
/// usually at the end.
const MAX_STDERR_CHARS: usize = 500;

/// Kills the command's process group on drop.
struct ProcessGroupGuard(Option<Pid>);

impl Drop for ProcessGroupGuard {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // An error means that the group has already exited.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Runs the command and returns its standard output.
///
/// # Errors
///
/// Returns an error if the command cannot be run, fails or times out. The message never includes
/// standard output, which may contain part of a key.
pub(super) async fn run(command: &str) -> Result<String, String> {
    run_with_timeout(command, COMMAND_TIMEOUT).await
}

async fn run_with_timeout(command: &str, time_limit: Duration) -> Result<String, String> {
    let mut child = Command::new("sh")
        .args(["-c", command])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| format!("sh: {error}"))?;
    let pid = child.id().and_then(|id| i32::try_from(id).ok());
    let mut group = ProcessGroupGuard(pid.and_then(Pid::from_raw));
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    let finished = async { tokio::join!(read_capped(stdout), read_capped(stderr), child.wait()) };
    let Ok((stdout, stderr, status)) = tokio::time::timeout(time_limit, finished).await else {
        return Err(format!("timed out after {} s", time_limit.as_secs()));
    };
    // The process was reaped, so its id may be reused and must not be signalled.
    group.0 = None;
    let status = status.map_err(|error| error.to_string())?;
    if !status.success() {
        let stderr = String::from_utf8_lossy(&stderr);
        let stderr = stderr.trim();
        let skipped = stderr.chars().count().saturating_sub(MAX_STDERR_CHARS);
        let stderr: String = stderr.chars().skip(skipped).collect();
        return Err(if stderr.is_empty() {
            status.to_string()
        } else {
            format!("{status}: {stderr}")
        });
    }
    String::from_utf8(stdout).map_err(|_| "the output is not valid UTF-8".to_owned())
}

/// Drains a pipe and returns at most the first `MAX_KEY_BYTES` bytes.
async fn read_capped(pipe: Option<impl AsyncRead + Unpin>) -> Vec<u8> {
    let mut output = Vec::new();
    if let Some(mut pipe) = pipe {
        // Ignore read errors. The output is then incomplete, which is reported when the key is
        // parsed.
        let _ = (&mut pipe)
            .take(MAX_KEY_BYTES)
            .read_to_end(&mut output)
            .await;
        let _ = tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await;
    }
    output
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[tokio::test]
    async fn stdout_is_the_key_and_never_appears_in_errors() {
        let key = run("echo 0123456789").await.unwrap();
        assert_eq!(key, "0123456789\n");
        let error = run("echo 0123456789; echo no such vault >&2; exit 7").await;
        let error = error.unwrap_err();
        assert!(
            error.contains('7') && error.contains("no such vault"),
            "{error}"
        );
        assert!(!error.contains("0123456789"), "{error}");
    }

    #[tokio::test]
    async fn hanging_command_is_killed_with_its_children() {
        let started = Instant::now();
        let error = run_with_timeout("sleep 600 & sleep 600", Duration::from_millis(200)).await;
        assert!(error.unwrap_err().contains("timed out"));
        assert!(started.elapsed() < Duration::from_secs(60));
    }
}
