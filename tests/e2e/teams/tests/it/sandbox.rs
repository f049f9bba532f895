//! Tests for the isolation of commands, processes, files and requests between namespaces.

mod requests;
mod users;

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anneal_test_harness::{Cluster, Variables};
use serde_json::{Value, json};
use tempfile::TempDir;

/// A cluster that several namespaces share, with encryption enabled.
///
/// Each namespace's commands run as their own Unix user. Those users need access to Anneal's
/// per-host files, so the host directory is under `/tmp`.
struct SharedCluster {
    cluster: Cluster,
    dir: TempDir,
}

impl SharedCluster {
    /// Starts members on the hosts `host-0`, `host-1` and so on.
    fn start(size: usize, mut variables: Variables) -> Self {
        let dir = TempDir::new_in("/tmp").unwrap();
        let host_dir = dir.path().join("host").display().to_string();
        variables.push(("ANNEAL_HOST_DIR".into(), host_dir));
        variables.push(("ANNEAL_ENCRYPTION_KEY".into(), "member-key-".repeat(4)));
        variables.push(("CLOUD_PASSWORD".into(), "member-password".into()));
        let mut cluster = Cluster::start_with(variables, 1, &["--host-id", "host-0"]);
        for number in 1..size {
            cluster.add(&["--host-id", &format!("host-{number}")]);
        }
        cluster.wait_for_voters(size);
        // Make the temporary directories world-readable. Otherwise their permissions would hide
        // whether the members protect their own files.
        for path in [dir.path(), cluster.dir()] {
            fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
        }
        Self { cluster, dir }
    }

    fn host_dir(&self) -> PathBuf {
        self.dir.path().join("host")
    }

    fn set_policy(&self, namespace: &str, flags: &[&str]) {
        let arguments = [&["namespace", "set", namespace], flags].concat();
        self.cluster.anneal().ok(&arguments);
    }

    fn set_secret(&self, namespace: &str, name: &str, value: &str) {
        let path = self.cluster.dir().join("value");
        fs::write(&path, value).unwrap();
        let arguments = ["secret", "set", name, "--namespace", namespace];
        let mut command = self.cluster.anneal().command(&arguments);
        let output = command.stdin(File::open(&path).unwrap()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        fs::remove_file(path).unwrap();
    }

    /// Runs the CLI in `namespace`, and returns all output whether or not the command succeeds.
    fn run(&self, namespace: &str, arguments: &[&str]) -> Result<String, String> {
        let mut command = self.cluster.anneal().command(arguments);
        let output = command.args(["--namespace", namespace]).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() {
            Ok(text)
        } else {
            Err(text)
        }
    }

    /// Writes the template of `stack`, and returns the file name.
    fn template(&self, stack: &str, mut sections: Value) -> String {
        sections["heat_template_version"] = "2021-04-16".into();
        let name = format!("{stack}.yaml");
        fs::write(self.cluster.dir().join(&name), sections.to_string()).unwrap();
        name
    }

    fn up(&self, namespace: &str, stack: &str, resources: Value) -> Result<String, String> {
        let file = self.template(stack, json!({ "resources": resources }));
        self.run(namespace, &["up", &file, "--timeout", "60s"])
    }
}

fn resource(type_name: &str, properties: Value) -> Value {
    json!({ "type": type_name, "properties": properties })
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "`{part}` is not in:\n{text}");
}
