//! Runs `anneal` on a pseudo-terminal with 80 columns, through `script` from util-linux.

use std::fs;
use std::io::Write as _;
use std::process::{Child, Stdio};

use anneal_test_configurations::Project;
use anneal_test_support::{TEST_TIMEOUT, eventually, isolated_command};
use tempfile::NamedTempFile;

/// A running command, which is killed on drop.
pub(super) struct Terminal {
    child: Child,
    screen: NamedTempFile,
    /// The length of the output up to the last prompt that was answered.
    answered: usize,
}

impl Terminal {
    pub(super) fn start(project: &Project, arguments: &[&str]) -> Self {
        let anneal = project.anneal().command(&[]);
        let screen = NamedTempFile::new().unwrap();
        let line = format!(
            "stty cols 80 rows 24; exec \"$BINARY\" {}",
            arguments.join(" ")
        );
        let variables = anneal.get_envs();
        let child = isolated_command("script")
            .args(["--quiet", "--return", "--command", &line, "/dev/null"])
            .envs(variables.filter_map(|(name, value)| Some((name, value?))))
            .env("BINARY", anneal.get_program())
            .env("SHELL", "/bin/sh")
            .env("TERM", "xterm")
            .current_dir(anneal.get_current_dir().unwrap())
            .stdin(Stdio::piped())
            .stdout(screen.reopen().unwrap())
            .spawn()
            .expect("`script` from util-linux is installed");
        Self {
            child,
            screen,
            answered: 0,
        }
    }

    fn screen(&self) -> String {
        let bytes = fs::read(self.screen.path()).unwrap();
        String::from_utf8_lossy(&bytes).replace('\r', "")
    }

    /// Waits for the next `prompt`, and types `keys`.
    pub(super) fn answer(&mut self, prompt: &str, keys: &str) {
        self.answered += eventually("the command asks", TEST_TIMEOUT, || {
            let screen = self.screen();
            let at = screen[self.answered..].find(prompt);
            at.map(|at| at + prompt.len()).ok_or(screen)
        });
        let keyboard = self.child.stdin.as_mut().unwrap();
        keyboard.write_all(keys.as_bytes()).unwrap();
    }

    /// Waits for the command to exit, and returns the exit code and the whole output.
    pub(super) fn finish(mut self) -> (i32, String) {
        let status = eventually("the command exits", TEST_TIMEOUT, || {
            self.child.try_wait().unwrap().ok_or_else(|| self.screen())
        });
        (status.code().unwrap_or(-1), self.screen())
    }

    #[track_caller]
    pub(super) fn succeeds(self) -> String {
        let (code, screen) = self.finish();
        assert_eq!(code, 0, "{screen}");
        screen
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Killing the owner of the terminal sends SIGHUP to the command.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
