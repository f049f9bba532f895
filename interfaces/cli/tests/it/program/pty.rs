//! Runs `anneal` on a pseudo-terminal, through `script` from util-linux.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Child, Stdio};

use anneal_test_support::{TEST_TIMEOUT, eventually, isolated_command};
use tempfile::NamedTempFile;

/// The text with which every confirmation prompt ends.
const PROMPT: &str = "Type 'yes' to continue: ";

/// A command that runs on a terminal with 80 columns. The command is killed on drop.
pub(crate) struct Terminal {
    child: Child,
    screen: NamedTempFile,
}

impl Terminal {
    /// Starts `anneal` in `directory`. The shell interprets `arguments`.
    pub(crate) fn start(directory: &Path, arguments: &str) -> Self {
        let screen = NamedTempFile::new().unwrap();
        let command = format!("stty cols 80 rows 24; exec \"$BINARY\" {arguments}");
        let child = isolated_command("script")
            .args(["--quiet", "--return", "--command", &command, "/dev/null"])
            .env("BINARY", env!("CARGO_BIN_EXE_anneal"))
            .env("SHELL", "/bin/sh")
            .env("TERM", "xterm")
            .current_dir(directory)
            .stdin(Stdio::piped())
            .stdout(screen.reopen().unwrap())
            .spawn()
            .expect("`script` from util-linux is installed");
        Self { child, screen }
    }

    fn screen(&self) -> String {
        let bytes = fs::read(self.screen.path()).unwrap();
        String::from_utf8_lossy(&bytes).replace('\r', "")
    }

    /// Waits until the command asks a question, and returns the output so far.
    pub(crate) fn question(&self) -> String {
        eventually("the command asks", TEST_TIMEOUT, || {
            let screen = self.screen();
            if screen.contains(PROMPT) {
                Ok(screen)
            } else {
                Err(screen)
            }
        })
    }

    /// Waits for the command's prompt, and types `keys`. Returns the exit code and the whole
    /// output.
    pub(crate) fn answer(mut self, keys: &str) -> (i32, String) {
        self.question();
        let keyboard = self.child.stdin.as_mut().unwrap();
        keyboard.write_all(keys.as_bytes()).unwrap();
        self.finish()
    }

    /// Waits for the command to exit, and returns the exit code and the whole output.
    pub(crate) fn finish(mut self) -> (i32, String) {
        let status = eventually("the command exits", TEST_TIMEOUT, || {
            self.child.try_wait().unwrap().ok_or_else(|| self.screen())
        });
        (status.code().unwrap_or(-1), self.screen())
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // `child` is the process that owns the terminal. Killing it closes the terminal, which
        // sends SIGHUP to the command.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
