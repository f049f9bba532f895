//! What processes and commands print, read as it grows.

use std::fs;
use std::path::PathBuf;

use crate::support::{Call, Host, create, delete, done, printed, update, values};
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

/// Follows what an instance prints, as a person does.
#[derive(Default)]
struct Reader {
    end: String,
    text: String,
}

impl Reader {
    async fn read_on(&mut self, provider: &dyn Provider, call: &Call) {
        let request = LogsRequest {
            after: &self.end,
            max_bytes: 10_000,
            whole_lines: true,
        };
        let logs = provider.logs(&call.ctx, request).await.unwrap();
        if let Some(Logs { text, end, .. }) = logs {
            self.text.push_str(&text);
            self.end = end;
        }
    }

    async fn until(&mut self, provider: &dyn Provider, call: &Call, wanted: &str) {
        eventually_async(wanted, async || {
            self.read_on(provider, call).await;
            self.text.contains(wanted)
        })
        .await;
    }
}

#[tokio::test]
async fn a_process_is_followed_over_its_restarts_and_its_successor() {
    let (host, provider) = (
        Host::of_its_own_cluster(),
        ProcessProvider::new(companion()),
    );
    let call = host.call("1", 1);
    let (go_on, script) = (
        host.path("go on"),
        "echo first $NAME; printf 'half of '; while ! test -e \"$GO_ON\"; do sleep 0.02; done; echo a line; exec sleep 1000",
    );
    let wanted = |name: &str| {
        values(json!({"command": script, "environment": {"NAME": name, "GO_ON": go_on}}))
    };
    let made = done(create(&provider, &call, PROCESS, &wanted("one")).await);
    let mut reader = Reader::default();
    reader.until(&provider, &call, "first one\n").await;
    reader.until(&provider, &call, " runs since ").await;
    assert!(!reader.text.contains("half"), "{}", reader.text);
    fs::write(&go_on, "").unwrap();
    reader.until(&provider, &call, "half of a line\n").await;

    let made = done(update(&provider, &call, PROCESS, &made, &wanted("two")).await);
    reader.until(&provider, &call, "first two\n").await;
    let pid = made.attributes["pid"].to_string();
    let runs = format!("--- process {pid} runs since ");
    reader.until(&provider, &call, &runs).await;

    let deleted = delete(&provider, &call, PROCESS, &made).await;
    assert_eq!(deleted, Ok(Applied::Deleted));
    let successor = host.call("2", 2);
    let made = done(create(&provider, &successor, PROCESS, &wanted("three")).await);
    reader.until(&provider, &successor, "first three\n").await;
    reader.read_on(&provider, &successor).await;
    for name in ["one", "two", "three"] {
        let line = format!("first {name}\n");
        assert_eq!(reader.text.matches(&line).count(), 1, "{}", reader.text);
    }
    let deleted = delete(&provider, &successor, PROCESS, &made).await;
    assert_eq!(deleted, Ok(Applied::Deleted));
    assert_eq!(printed(&provider, &successor, 100).await, None);
}

#[tokio::test]
async fn a_command_is_followed_while_it_runs() {
    let (host, provider) = (
        Host::of_its_own_cluster(),
        CommandProvider::new(companion()),
    );
    let call = host.call("1", 1);
    let go_on = host.path("go on");
    let script =
        format!("echo begins; while ! test -e '{go_on}'; do sleep 0.02; done; printf ends");
    let wanted = values(json!({"create": script}));
    let follow = async {
        let mut reader = Reader::default();
        reader.until(&provider, &call, "begins\n").await;
        fs::write(&go_on, "").unwrap();
        reader.until(&provider, &call, "exit code 0").await;
        reader.text
    };
    let (made, text) = tokio::join!(create(&provider, &call, "Anneal::Command", &wanted), follow);
    done(made);
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines.len(), 4, "{text}");
    assert_eq!(lines[1..3], ["begins", "ends"]);
    assert!(lines[3].starts_with("--- it ended with exit code 0, at "));
}
