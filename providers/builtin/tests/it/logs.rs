//! Tests for following the output of processes and commands.

use std::fs;
use std::path::PathBuf;

use crate::support::{Call, Host, create, delete, expect_done, log_tail, update, values};
use anneal_provider::{
    Applied, CommandProvider, Companion, Logs, LogsRequest, ProcessProvider, Provider,
};
use anneal_test_support::eventually_async;
use serde_json::json;

const PROCESS: &str = "Anneal::Process";

fn companion() -> Companion {
    Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    }
}

/// Incrementally reads the output of an instance.
#[derive(Default)]
struct LogFollower {
    cursor: String,
    text: String,
}

impl LogFollower {
    async fn read_more(&mut self, provider: &dyn Provider, call: &Call) {
        let request = LogsRequest {
            after: &self.cursor,
            max_bytes: 10_000,
            whole_lines: true,
        };
        let logs = provider.logs(&call.ctx, request).await.unwrap();
        if let Some(Logs { text, end, .. }) = logs {
            self.text.push_str(&text);
            self.cursor = end;
        }
    }

    async fn until(&mut self, provider: &dyn Provider, call: &Call, wanted: &str) {
        eventually_async(wanted, async || {
            self.read_more(provider, call).await;
            self.text.contains(wanted)
        })
        .await;
    }
}

#[tokio::test]
async fn process_logs_continue_across_restarts_and_replacement() {
    let (host, provider) = (
        Host::with_unique_cluster(),
        ProcessProvider::new(companion()),
    );
    let call = host.call("1", 1);
    let (resume_file, script) = (
        host.path("resume now"),
        "echo first $NAME; printf 'half of '; while ! test -e \"$RESUME\"; do sleep 0.02; done; echo a line; exec sleep 1000",
    );
    let wanted = |name: &str| {
        values(json!({"command": script, "environment": {"NAME": name, "RESUME": resume_file}}))
    };
    let object = expect_done(create(&provider, &call, PROCESS, &wanted("one")).await);
    let mut reader = LogFollower::default();
    reader.until(&provider, &call, "first one\n").await;
    reader.until(&provider, &call, " running since ").await;
    assert!(!reader.text.contains("half"), "{}", reader.text);
    fs::write(&resume_file, "").unwrap();
    reader.until(&provider, &call, "half of a line\n").await;

    let object = expect_done(update(&provider, &call, PROCESS, &object, &wanted("two")).await);
    reader.until(&provider, &call, "first two\n").await;
    let pid = object.attributes["pid"].to_string();
    let runs = format!("--- process {pid} running since ");
    reader.until(&provider, &call, &runs).await;

    let deleted = delete(&provider, &call, PROCESS, &object).await;
    assert_eq!(deleted, Ok(Applied::Deleted));
    let successor = host.call("2", 2);
    let object = expect_done(create(&provider, &successor, PROCESS, &wanted("three")).await);
    reader.until(&provider, &successor, "first three\n").await;
    reader.read_more(&provider, &successor).await;
    for name in ["one", "two", "three"] {
        let line = format!("first {name}\n");
        assert_eq!(reader.text.matches(&line).count(), 1, "{}", reader.text);
    }
    let deleted = delete(&provider, &successor, PROCESS, &object).await;
    assert_eq!(deleted, Ok(Applied::Deleted));
    assert_eq!(log_tail(&provider, &successor, 100).await, None);
}

#[tokio::test]
async fn command_logs_are_readable_while_running() {
    let (host, provider) = (
        Host::with_unique_cluster(),
        CommandProvider::new(companion()),
    );
    let call = host.call("1", 1);
    let resume_file = host.path("resume now");
    let script =
        format!("echo begins; while ! test -e '{resume_file}'; do sleep 0.02; done; printf ends");
    let wanted = values(json!({"create": script}));
    let follow = async {
        let mut reader = LogFollower::default();
        reader.until(&provider, &call, "begins\n").await;
        fs::write(&resume_file, "").unwrap();
        reader.until(&provider, &call, "exited with code 0").await;
        reader.text
    };
    let (created, text) =
        tokio::join!(create(&provider, &call, "Anneal::Command", &wanted), follow);
    expect_done(created);
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines.len(), 4, "{text}");
    assert_eq!(lines[1..3], ["begins", "ends"]);
    assert!(lines[3].starts_with("--- exited with code 0, at "));
}
