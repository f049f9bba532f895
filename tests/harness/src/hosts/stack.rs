//! A Terraform configuration that needs its files, and the user who applies it.
//!
//! The database reads an uploaded file. A provisioner then generates the file that the server
//! reads. Each resource depends on the previous resource, so a stack makes one call at a time.

use std::{
    fs,
    path::PathBuf,
    thread::{self, JoinHandle},
    time::Duration,
};

use super::{
    fleet::Fleet,
    journal::{Action, Event, Kind, settings},
};
use crate::{CommandOutput, Daemon};

/// The client's `--wait`, which only guards against hangs.
const WAIT: &str = "--wait=3m";
/// The exit code of a client that has stopped waiting.
const TIMED_OUT: i32 = 4;
/// The delay between a client's exit and the comparison with the cloud.
const EXIT_POLL: Duration = Duration::from_millis(10);
/// The requests that the user may make after a failure. The first may be the one that finds a held
/// create.
const MAX_RETRIES: usize = 2;
/// How many of the last lines of a failed client are printed.
const FAILURE_LINES: usize = 3;
const SERVER: &str = "rehearsal_server.web";

const CONFIGURATION: &str = r#"terraform {
  required_providers {
    rehearsal = { source = "registry.terraform.io/anneal/rehearsal" }
  }
}

data "rehearsal_plan" "this" {
  name = "@STACK@"
}

resource "rehearsal_database" "main" {
  name = "@STACK@"
  size = local.database_size
  zone = local.database_zone
  file = "${path.module}/schema.sql"
}

resource "terraform_data" "build" {
  triggers_replace = local.build
  depends_on       = [rehearsal_database.main]

  provisioner "local-exec" {
    command = "'@HOSTS@' script @STACK@ create ${self.id} && echo image ${local.build} >image.txt"
  }

  provisioner "local-exec" {
    when    = destroy
    command = "'@HOSTS@' script @STACK@ delete ${self.id}"
  }
}

resource "rehearsal_server" "web" {
  name  = "@STACK@"
  size  = local.server_size
  zone  = local.server_zone
  file  = "${path.module}/image.txt"
  after = terraform_data.build.id
}
"#;

/// The state that the user wants a stack to have.
#[derive(Clone, Debug, Default)]
pub struct Stack {
    name: String,
    is_destroyed: bool,
    database_size: u32,
    database_zone: u32,
    build: u32,
    server_size: u32,
    server_zone: u32,
}

/// A running `anneal apply` or `anneal destroy`.
#[derive(Debug)]
pub struct Client(JoinHandle<CommandOutput>);

impl Stack {
    /// Declares a stack, which the first request creates.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            ..Self::default()
        }
    }

    /// Returns the stack's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Edits the configuration so that the next request makes this call. A create or a delete is
    /// part of a replacement, which deletes first.
    pub fn edit(&mut self, kind: Kind, action: Action) {
        self.is_destroyed = false;
        *match (kind, action) {
            (Kind::Database, Action::Update) => &mut self.database_size,
            (Kind::Database, _) => &mut self.database_zone,
            (Kind::Script, _) => &mut self.build,
            (Kind::Server, Action::Update) => &mut self.server_size,
            (Kind::Server, _) => &mut self.server_zone,
        } += 1;
    }

    /// Makes the next request a destroy.
    pub fn destroy(&mut self) {
        self.is_destroyed = true;
    }

    /// Returns whether the user wants the stack to be destroyed.
    pub fn is_destroyed(&self) -> bool {
        self.is_destroyed
    }

    /// Starts an apply or a destroy. If the client succeeds, the journal records which objects must
    /// exist at that moment.
    pub fn request(&self, fleet: &Fleet) -> Client {
        let dir = self.write(fleet);
        let verb = if self.is_destroyed {
            "destroy"
        } else {
            "apply"
        };
        let command = fleet.anneal(&dir).command(&[verb, "--yes", WAIT]);
        let (cloud, name, expected) = (fleet.cloud.clone(), self.name.clone(), self.expectation());
        cloud.record(Event::Requested(name.clone()));
        Client(thread::spawn(move || {
            let mut client = Daemon::spawn(&command, &dir.with_extension("log"));
            while !client.has_exited() {
                thread::sleep(EXIT_POLL);
            }
            let code = client.exit_status().and_then(|it| it.code()).unwrap_or(-1);
            cloud.record(Event::Note(format!("{verb} of {name} exits with {code}")));
            if code == 0 {
                cloud.record(expected);
            }
            CommandOutput {
                code,
                out: client.current_log(),
                err: String::new(),
            }
        }))
    }

    /// Waits for `client`, and repairs a failure as a user may: by repeating the request, and by
    /// resolving a held create of the server. Returns the number of requests and of resolved
    /// creates.
    pub fn finish(&self, fleet: &Fleet, client: Client) -> (usize, usize) {
        let (mut output, mut retries, mut resolved) = (client.wait(), 0, 0);
        while output.code != 0 {
            assert!(
                output.code != TIMED_OUT && retries < MAX_RETRIES,
                "{} does not converge after {retries} more requests:\n{}",
                self.name,
                output.out
            );
            println!("  {} exits with {}:", self.name, output.code);
            let lines = Vec::from_iter(output.out.lines());
            for line in &lines[lines.len().saturating_sub(FAILURE_LINES)..] {
                println!("    {line}");
            }
            resolved += usize::from(self.resolve_server(fleet));
            retries += 1;
            output = self.request(fleet).wait();
        }
        (retries, resolved)
    }

    /// Returns the event which requires that the cloud matches the stack.
    pub(super) fn expectation(&self) -> Event {
        let object = |kind, size: u32, zone: u32, content: &str| {
            let settings = settings(&size.to_string(), &zone.to_string(), content);
            (kind, settings)
        };
        let (schema, image) = (self.schema(), format!("image {}", self.build));
        let (size, zone) = (self.database_size, self.database_zone);
        let mut objects = vec![
            object(Kind::Database, size, zone, &schema),
            object(Kind::Server, self.server_size, self.server_zone, &image),
        ];
        objects.retain(|_| !self.is_destroyed);
        Event::Expected(self.name.clone(), objects)
    }

    /// Resolves the server's create if it is on hold, and returns whether it was.
    fn resolve_server(&self, fleet: &Fleet) -> bool {
        let anneal = fleet.anneal(&fleet.checkout(&self.name));
        let server = anneal.json(&["resource", "show", &self.name, SERVER]);
        if !server.is_ok_and(|it| it["phase"] == "on_hold" && it["physical_id"].is_null()) {
            return false;
        }
        let found = fleet.cloud.find_server(&self.name);
        let answer = found.map_or("--absent".to_owned(), |id| format!("--present={id}"));
        fleet.note(&format!("the server of {} is {answer}", self.name));
        anneal.ok(&["resource", "resolve", &self.name, SERVER, &answer]);
        true
    }

    fn schema(&self) -> String {
        format!("schema {}", self.database_size)
    }

    fn write(&self, fleet: &Fleet) -> PathBuf {
        let program = fleet.hosts_program().to_string_lossy();
        let main = (CONFIGURATION.replace("@STACK@", &self.name)).replace("@HOSTS@", &program);
        let locals = serde_json::json!({"locals": {
            "database_size": self.database_size,
            "database_zone": self.database_zone,
            "build": self.build,
            "server_size": self.server_size,
            "server_zone": self.server_zone,
        }});
        let dir = fleet.checkout(&self.name);
        fs::create_dir_all(&dir)
            .and_then(|()| fs::write(dir.join("main.tf"), main))
            .and_then(|()| fs::write(dir.join("locals.tf.json"), locals.to_string()))
            .and_then(|()| fs::write(dir.join("schema.sql"), self.schema()))
            .expect("the checkout is writable");
        dir
    }
}

impl Client {
    /// Returns whether the client has exited.
    pub fn has_exited(&self) -> bool {
        self.0.is_finished()
    }

    /// Waits for the client. `out` holds both of its output streams.
    pub fn wait(self) -> CommandOutput {
        self.0.join().expect("the client starts")
    }

    /// Waits for the client, and asserts that it succeeds.
    #[track_caller]
    pub fn succeed(self) -> CommandOutput {
        let output = self.wait();
        assert_eq!(output.code, 0, "the client failed:\n{}", output.out);
        output
    }
}
