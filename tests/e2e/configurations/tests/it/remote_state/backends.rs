//! Reading and importing a state that Terraform keeps in an `http` backend.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::thread;

use anneal_test_configurations::Project;
use serde_json::json;

use super::access::{text, with_token};
use super::assert_contains;

const NET: &str = r#"
    terraform {
      backend "http" { address = "@URL@" }
    }
    resource "terraform_data" "vpc" {}
    output "cidr" { value = "moved" }
"#;

const READER: &str = r#"
    data "terraform_remote_state" "net" {
      backend = "http"
      config  = { address = "@URL@" }
    }
    output "cidr" { value = data.terraform_remote_state.net.outputs.cidr }
"#;

#[derive(Default)]
struct Contents {
    /// Empty if no state exists.
    state: String,
    is_locked: bool,
    /// The request line and the headers of the last request.
    request: String,
}

struct Backend {
    url: String,
    contents: Arc<Mutex<Contents>>,
}

impl Backend {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/net", listener.local_addr().unwrap());
        let contents = Arc::<Mutex<Contents>>::default();
        let shared = Arc::clone(&contents);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let mut reader = BufReader::new(&stream);
                let lines = (&mut reader).lines().map_while(Result::ok);
                let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                let length = head
                    .iter()
                    .find_map(|line| line.strip_prefix("content-length: "));
                let length = length.map_or(0, |text| text.parse().unwrap());
                reader.read_exact(&mut vec![0; length]).unwrap();
                let mut contents = shared.lock().unwrap();
                contents.request = head.join("\n");
                let (status, body) = match contents.request.split(' ').next() {
                    Some("LOCK") if contents.is_locked => (423, r#"{"Who":"ann"}"#),
                    Some("GET") if contents.state.is_empty() => (404, ""),
                    _ => (200, contents.state.as_str()),
                };
                let length = body.len();
                write!(
                    &stream,
                    "HTTP/1.1 {status} X\r\ncontent-length: {length}\r\n\r\n{body}"
                )
                .unwrap();
            }
        });
        Self { url, contents }
    }

    fn write(&self, serial: u64, cidr: &str) {
        let vpc = json!({
            "mode": "managed", "type": "terraform_data", "name": "vpc",
            "provider": "provider[\"terraform.io/builtin/terraform\"]",
            "instances": [{ "schema_version": 0, "attributes": { "id": "vpc-1" } }],
        });
        let outputs = json!({ "cidr": { "value": cidr, "type": "string" } });
        let state = json!({
            "version": 4, "serial": serial, "lineage": "l", "outputs": outputs, "resources": [vpc],
        });
        self.contents.lock().unwrap().state = state.to_string();
    }

    fn last_request(&self) -> String {
        self.contents.lock().unwrap().request.clone()
    }

    fn source(&self, source: &str) -> String {
        source.replace("@URL@", &self.url)
    }
}

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

#[test]
fn reader_gets_every_digit_of_a_number() {
    let (backend, number) = (Backend::start(), "9876543210987654321098.5");
    backend.contents.lock().unwrap().state = format!(
        r#"{{"version":4,"serial":1,"lineage":"l","resources":[],
            "outputs":{{"cidr":{{"value":{number},"type":"number"}}}}}}"#
    );
    let project = Project::new(&backend.source(READER));
    project.apply();
    assert_eq!(project.ok(&words("output -json cidr")).out.trim(), number);
}

#[test]
fn reader_follows_a_state_from_terraform_to_its_stack() {
    let backend = Backend::start();
    let project = Project::new(&backend.source(READER)).served();
    assert_contains(&project.fails(&["plan"]), "has no state");
    backend.write(1, "first");
    assert_contains(&project.apply().err, "not from a stack");
    assert_eq!(project.output("cidr"), "first");

    let apply_saved = || project.fails(&words("apply --yes ../saved"));
    project.ok(&words("plan --out ../saved"));
    backend.write(2, "second");
    assert_contains(&apply_saved(), "has changed");
    project.ok(&words("plan --out ../saved"));
    project.write("../net/main.tf", &backend.source(NET));
    project.ok(&words(
        "apply ../net --yes --namespace shared --import-state --accept-changes --publish-state=false",
    ));
    project.ok(&words("apply ../net --yes --namespace shared"));
    assert_contains(&apply_saved(), "has changed");

    let stranger = with_token(&project, "--role operator --namespace default");
    let error = text(&stranger, &["plan"], 1);
    assert_contains(&error, "Anneal has imported this state");
    assert!(!error.contains("shared"), "{error}");
    project.apply();
    assert_eq!(project.output("cidr"), "moved");

    project.ok(&words("destroy ../net --yes --namespace shared"));
    assert_contains(&project.fails(&["plan"]), "Anneal has imported this state");
    backend.write(3, "returned");
    project.apply();
    assert_eq!(project.output("cidr"), "returned");
}

#[test]
fn state_file_that_a_hidden_stack_imported_is_refused() {
    let backend = Backend::start();
    backend.write(1, "first");
    let project = Project::new(super::READER).served();
    let state = backend.contents.lock().unwrap().state.clone();
    project.write("network/terraform.tfstate", &state);
    project.write("network/main.tf", r#"resource "terraform_data" "vpc" {}"#);
    let stranger = with_token(&project, "--role operator --namespace default");
    assert_contains(&text(&stranger, &["plan"], 0), "not from a stack");
    project.ok(&words(
        "apply ./network --yes --namespace shared --import-state --accept-changes",
    ));
    assert_contains(
        &text(&stranger, &["plan"], 1),
        "Anneal has imported this state",
    );
}

#[test]
fn policy_governs_requests_to_a_backend() {
    let backend = Backend::start();
    backend.write(1, "first");
    let project = Project::new(&backend.source(READER)).served();
    project.ok(&words("namespace set default --deny-type Anneal::Http"));
    assert_contains(&project.fails(&["plan"]), "Anneal::Http");
    assert_eq!(backend.last_request(), "");
    project.ok(&words("namespace set default --clear types"));
    project.ok(&["plan"]);
    assert_contains(&backend.last_request(), "anneal-sandbox: 1");
}

#[test]
fn new_stack_starts_from_the_backend() {
    let backend = Backend::start();
    let project = Project::new(&backend.source(NET)).served();
    let init = "init -backend-config=username=u -backend-config=password=p \
                -backend-config=lock_address=@URL@ -backend-config=unlock_address=@URL@";
    project.ok(&words(&backend.source(init)));
    assert_contains(
        &project.ok(&words("plan --import-state")).err,
        "starts empty",
    );
    assert_contains(&backend.last_request(), "Basic dTpw");
    assert_contains(&project.fails(&words("apply --yes")), "--import-state");
    project.ok(&words("tofu apply -auto-approve -publish-state=false"));
    // Another directory of the same name is a new unit, but an edited address may be a mistake.
    let elsewhere = backend.source(&NET.replace("@URL@", "@URL@2"));
    project.write("../other/app/main.tf", &elsewhere);
    project.ok(&words("tofu -chdir=../other/app init"));
    project.ok(&words(
        "tofu -chdir=../other/app apply -auto-approve -publish-state=false",
    ));
    project.edit("/net", "/net3");
    let warning = project.ok(&words("tofu plan")).err;
    assert_contains(&warning, "--stack app --move-identity");
    project.edit("/net3", "/net");
    project.destroy();

    backend.write(1, "moved");
    assert_contains(&project.fails(&words("tofu plan")), "pass -import-state");
    backend.contents.lock().unwrap().is_locked = true;
    let import = words("tofu apply -auto-approve -import-state -publish-state=false");
    assert_contains(&project.fails(&import), "locked by ann");
    backend.contents.lock().unwrap().is_locked = false;
    project.ok(&words("tofu plan -import-state -out=../saved"));
    backend.write(2, "moved");
    assert_contains(&project.fails(&words("apply --yes ../saved")), "stale");
    assert_contains(&project.ok(&import).err, "--publish-state");
    backend.write(3, "moved");
    assert_contains(&project.fails(&import), "serial 2, now 3");
    backend.write(2, "moved");
    let shown = project.ok(&words("tofu state pull"));
    assert_contains(&shown.out, "vpc-1");

    assert_contains(&project.ok(&import).err, "already exists");
    project.ok(&words("tofu plan -import-state -out=../saved"));
    project.ok(&words("tofu apply -import-state ../saved"));
    let destroyed = project.ok(&words("tofu destroy -auto-approve -import-state"));
    assert_contains(&destroyed.err, "still lists objects");
}
