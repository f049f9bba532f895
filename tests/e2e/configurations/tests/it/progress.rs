//! Tests that a slow plan says what it is waiting for.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::{Child, Stdio};

use anneal_test_configurations::Project;
use anneal_test_support::{Anneal, TEST_TIMEOUT, eventually};
use serde_json::Value;

pub(crate) const READING: &str = "reading data.terraform_remote_state.slow";
const STATE: &str = r#"{"version":4,"serial":1,"lineage":"a","outputs":{},"resources":[]}"#;

/// A backend that responds only when the test tells it to.
pub(crate) struct SlowBackend(TcpListener);

impl SlowBackend {
    /// Adds a data source that reads the backend to `project`.
    pub(crate) fn read_by(project: &Project) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let block = format!(
            "data \"terraform_remote_state\" \"slow\" {{\n  backend = \"http\"\n  \
             config = {{ address = \"http://{address}/state\" }}\n}}\n"
        );
        project.write("slow.tf", &block);
        Self(listener)
    }

    /// Answers all requests from now on with `status`.
    pub(crate) fn respond(self, status: &'static str) {
        std::thread::spawn(move || {
            for mut stream in self.0.incoming().flatten() {
                let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
                lines.find(String::is_empty);
                let headers = format!("content-length: {}\r\nconnection: close", STATE.len());
                let _ = write!(stream, "HTTP/1.1 {status}\r\n{headers}\r\n\r\n{STATE}");
            }
        });
    }
}

/// Starts a command, and returns once the file `stderr` beside the project contains `expected`.
pub(crate) fn start_until(
    (project, anneal): (&Project, &Anneal),
    args: &[&str],
    expected: &str,
) -> Child {
    let (mut command, log) = (anneal.command(args), project.path("../stderr"));
    command.env("ANNEAL_PROGRESS_INTERVAL", "10s");
    command.stdout(Stdio::piped());
    let child = command.stderr(File::create(&log).unwrap()).spawn().unwrap();
    eventually(expected, TEST_TIMEOUT, || {
        let printed = project.read("../stderr");
        printed.contains(expected).then_some(()).ok_or(printed)
    });
    child
}

/// Waits for a successful end, and returns the standard output.
pub(crate) fn finish(project: &Project, child: Child) -> String {
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", project.read("../stderr"));
    String::from_utf8(output.stdout).unwrap()
}

fn run_with_slow_data_source(args: &[&str]) -> String {
    let project = Project::new("");
    let backend = SlowBackend::read_by(&project);
    let child = start_until((&project, &project.anneal()), args, READING);
    backend.respond("200 OK");
    finish(&project, child)
}

#[test]
fn plan_without_stack_names_slow_data_source_and_keeps_json_clean() {
    let printed = run_with_slow_data_source(&["plan", "-o", "json"]);
    serde_json::from_str::<Value>(&printed).unwrap();
}

#[test]
fn compatible_apply_names_slow_data_source_and_keeps_json_clean() {
    let printed = run_with_slow_data_source(&["tofu", "apply", "-auto-approve", "-json"]);
    for line in printed.lines() {
        serde_json::from_str::<Value>(line).unwrap();
    }
}

#[test]
fn template_plan_names_slow_read_script_and_keeps_its_id() {
    let project = Project::new("");
    let gate = project.path("../gate");
    let template = format!(
        "heat_template_version: 2021-04-16\nresources:\n  site:\n    type: Anneal::Command\n    \
         properties:\n      create: touch {0}.done\n      \
         read: while test -e {0}; do sleep 0.1; done; test -e {0}.done\n",
        gate.display()
    );
    project.write("web.yaml", &template);
    project.ok(&["apply", "web.yaml", "--yes"]);
    let args = ["plan", "web.yaml", "-o", "json"];
    let silent = project.ok(&args).out;

    fs::write(&gate, "").unwrap();
    let child = start_until((&project, &project.anneal()), &args, "reading site");
    fs::remove_file(&gate).unwrap();
    let id = |json: &str| {
        let plan = serde_json::from_str::<Value>(json).unwrap();
        plan["plan_id"].as_str().unwrap().to_owned()
    };
    assert_eq!(id(&finish(&project, child)), id(&silent));
}

#[test]
fn planner_sees_no_stored_secret_in_an_address() {
    let source = "variable \"key\" {\n  default = \"planted-secret\"\n  sensitive = true\n}\n\
                  resource \"terraform_data\" \"a\" {\n  input = var.key\n}\n";
    let project = Project::new(source).served();
    project.apply();
    let policy = "namespace set default --preset restricted --allow-type data.*,Anneal::Http";
    project.ok(&Vec::from_iter(policy.split(' ')));
    let token = project.ok(&["token", "create", "ci", "--role", "planner"]);
    let mut variables = project.variables();
    variables.push(("ANNEAL_TOKEN".into(), token.out.trim().to_owned()));
    let planner = project.anneal().with_variables(variables);

    let backend = SlowBackend::read_by(&project);
    let keyed = "for_each = toset([nonsensitive(var.key)])\n  backend =";
    let block = project.read("slow.tf").replace("backend =", keyed);
    project.write("slow.tf", &block);
    let child = start_until((&project, &planner), &["plan"], READING);
    backend.respond("200 OK");
    finish(&project, child);
    let printed = project.read("../stderr");
    assert!(!printed.contains("planted"), "{printed}");
}
