//! Tests for single sign-on. `real_provider` needs `make compare NAME=sso`; the other tests use a
//! fake.

mod issuer;
mod login;
mod real_provider;
mod tokens;

use std::fs;

use anneal_test_harness::Cluster;
use anneal_test_support::{Anneal, CommandOutput, Daemon, TEST_TIMEOUT, eventually};
use tempfile::TempDir;

const TEMPLATE: &str = "heat_template_version: 2021-04-16\nresources: {a: {type: OS::Heat::None}}";

/// A cluster with an OIDC configuration.
struct Fixture {
    cluster: Cluster,
    home: TempDir,
}

impl Fixture {
    fn start(size: usize, is_secure: bool, config: &str) -> Self {
        let home = TempDir::with_prefix("anneal-test-").unwrap();
        let path = home.path().join("oidc.toml");
        fs::write(&path, config).unwrap();
        fs::write(home.path().join("stack.yaml"), TEMPLATE).unwrap();
        let flags = ["--oidc-config", path.to_str().unwrap()];
        let host = home.path().join("host").display().to_string();
        let variables = vec![("ANNEAL_HOST_DIR".to_owned(), host)];
        let cluster = if is_secure {
            Cluster::start_secure(variables, size, &flags)
        } else {
            Cluster::start_with(variables, size, &flags)
        };
        Self { cluster, home }
    }

    /// Returns a CLI for the namespace `web`, with a private login cache and no client certificate.
    fn cli(&self, member: usize, extra: &[(&str, &str)]) -> Anneal {
        let home = self.home.path().to_str().unwrap();
        let common = [
            ("XDG_CONFIG_HOME", home),
            ("ANNEAL_HOST_DIR", home),
            ("ANNEAL_NAMESPACE", "web"),
        ];
        let tls = self
            .cluster
            .credentials()
            .into_iter()
            .flat_map(|tls| tls.variables());
        let variables = common
            .iter()
            .chain(extra)
            .map(|&(name, value)| (name.into(), value.into()));
        let variables = variables.chain(tls.filter(|(name, _)| name == "ANNEAL_TLS_CA"));
        Anneal::against(self.cluster.members[member].address(), self.home.path())
            .with_variables(variables.collect())
    }

    fn spawn(&self, cli: &Anneal, args: &[&str]) -> Daemon {
        let (_, log) = tempfile::NamedTempFile::new_in(&self.home)
            .unwrap()
            .keep()
            .unwrap();
        Daemon::spawn(&cli.command(args), &log)
    }

    fn saved_logins(&self) -> Vec<std::path::PathBuf> {
        let entries = fs::read_dir(self.home.path().join("anneal/logins"))
            .into_iter()
            .flatten();
        entries
            .map(|entry| entry.unwrap().path())
            .filter(|path| path.extension().is_some())
            .collect()
    }
}

/// Waits for a complete line that contains `text`. Returns `text` and the rest of that line.
fn wait_for_output(process: &Daemon, text: &str) -> String {
    eventually(&format!("the process prints {text}"), TEST_TIMEOUT, || {
        let log = process.log();
        let line = log
            .find(text)
            .and_then(|start| log[start..].split_once('\n'));
        line.map(|(line, _)| line.to_owned()).ok_or(log)
    })
}

fn wait_for_exit(process: &mut Daemon, code: i32) {
    let status = eventually("the process exits", TEST_TIMEOUT, || {
        process.exit_status().ok_or_else(|| process.log())
    });
    assert_eq!(status.code(), Some(code), "{}", process.log());
}

#[track_caller]
fn assert_fails(output: &CommandOutput, reason: &str) {
    assert!(
        output.code != 0 && output.err.contains(reason),
        "expected {reason:?}: {output:?}"
    );
}
