//! Tests that a health check is not fooled by another process listening on the same port.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;

use crate::support::{
    Call, Host, create, delete, expect_done, expect_present, format_differences, is_running, probe,
    read, retry_with_longer_timeouts, values,
};
use anneal_provider::{
    ActionKind, Aim, Applied, Companion, ObjectState, Observed, ProcessProvider, Values,
};
use anneal_test_support::{eventually_async, free_port, wait_for_path};
use serde_json::{Value, json};

const PROCESS: &str = "Anneal::Process";

fn provider() -> ProcessProvider {
    ProcessProvider::new(Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    })
}

fn pid(object: &ObjectState) -> String {
    object.attributes["pid"].to_string()
}

/// Entry point of the test server, which runs as a child process. Waits for the `MAY_LISTEN` file,
/// then binds the port or exits.
#[test]
#[ignore = "entry point of a child process"]
fn server_process() {
    let port = std::env::var("SERVE_AT").expect("the parent test sets the variable");
    let may_listen = PathBuf::from(
        std::env::var_os("MAY_LISTEN").expect("MAY_LISTEN should be set together with SERVE_AT"),
    );
    wait_for_path(&may_listen);
    let socket = TcpListener::bind(format!("127.0.0.1:{port}")).expect("the port is free");
    for connection in socket.incoming() {
        drop(connection);
    }
}

struct Servers {
    host: Host,
    provider: ProcessProvider,
    port: u16,
}

impl Servers {
    fn new() -> Self {
        Self {
            host: Host::with_unique_cluster(),
            provider: provider(),
            port: free_port(),
        }
    }

    /// Returns the properties of a server that starts listening once the file `name` exists.
    fn properties(&self, name: &str, health: Value) -> Values {
        let program = std::env::current_exe().unwrap();
        values(json!({
            "command": [program.to_str().unwrap(), "--exact", "--ignored", "process_health::server_process", "--nocapture"],
            "environment": {"SERVE_AT": self.port.to_string(), "MAY_LISTEN": self.host.path(name)},
            "health": health,
            "stop_timeout_seconds": 0.1,
        }))
    }

    fn let_listen(&self, name: &str) {
        fs::write(self.host.path(name), "").unwrap();
    }

    /// Starts the server that initially holds the port.
    async fn start_old(&self) -> (Call, ObjectState) {
        self.let_listen("old");
        let call = self.host.call("old-1", 1);
        let wanted = self.properties("old", json!({"tcp": self.port}));
        let created = expect_done(create(&self.provider, &call, PROCESS, &wanted).await);
        (call, created)
    }

    async fn stop(&self, call: &Call, object: &ObjectState) {
        let deleted = delete(&self.provider, call, PROCESS, object).await;
        assert_eq!(deleted.unwrap(), Applied::Deleted);
    }

    /// Returns a health check script that connects to the port and records each invocation.
    fn script(&self) -> Value {
        let script = format!(
            "echo >> {}; exec bash -c 'exec 3<>/dev/tcp/127.0.0.1/{}'",
            self.host.path("asked"),
            self.port
        );
        json!({"command": script, "timeout_seconds": 3600})
    }

    fn check_count(&self) -> usize {
        fs::read_to_string(self.host.path("asked")).map_or(0, |checks| checks.lines().count())
    }
}

#[tokio::test]
async fn old_process_on_port_does_not_make_new_process_healthy() {
    let servers = Servers::new();
    let (old, old_state) = servers.start_old().await;
    let call = servers.host.call("new-1", 1);
    retry_with_longer_timeouts(async |time_scale| {
        let seconds = 1.5 * time_scale;
        let health = json!({"tcp": servers.port, "timeout_seconds": seconds});
        let wanted = servers.properties("new", health);
        let failure = create(&servers.provider, &call, PROCESS, &wanted)
            .await
            .unwrap_err();
        let expected = format!(
            "not healthy within {seconds} seconds: the health check was answered by another \
             process, not by this resource's process: process {} (",
            pid(&old_state)
        );
        let owner = "which belongs to resource site in stack web";
        if failure.message.starts_with(&expected) && failure.message.contains(owner) {
            Ok(())
        } else {
            Err(failure.message)
        }
    })
    .await;

    // The new process can bind the port once the old process is deleted.
    let health = json!({"tcp": servers.port, "timeout_seconds": 3600});
    let wanted = servers.properties("new", health);
    let creating = create(&servers.provider, &call, PROCESS, &wanted);
    let handover = async {
        servers.stop(&old, &old_state).await;
        servers.let_listen("new");
    };
    let (object, ()) = tokio::join!(creating, handover);
    let object = expect_done(object);
    assert!(is_running(&pid(&object)));
    assert!(expect_present(read(&servers.provider, &call, PROCESS, &object).await).as_aimed);
    servers.stop(&call, &object).await;
}

#[tokio::test]
async fn script_check_counts_only_after_old_process_exits() {
    let servers = Servers::new();
    let (old, old_state) = servers.start_old().await;
    let call = servers.host.call("new-1", 1);
    let wanted = servers.properties("new", servers.script());
    let creating = create(&servers.provider, &call, PROCESS, &wanted);
    let handover = async {
        // The old process still listens on the port and responds to the new process's health
        // checks. Wait for several checks, to verify that those responses do not make the new
        // process count as ready.
        eventually_async("the check has run repeatedly", async || {
            servers.check_count() > 5
        })
        .await;
        assert!(is_running(&pid(&old_state)));
        servers.stop(&old, &old_state).await;
        let checks = servers.check_count();
        eventually_async("the check has failed", async || {
            servers.check_count() > checks + 1
        })
        .await;
        servers.let_listen("new");
    };
    tokio::pin!(creating);
    tokio::select! {
        biased;
        created = &mut creating => panic!("the old process was mistaken for the new process: {created:?}"),
        () = handover => {}
    }
    let created = expect_done(creating.await);
    assert!(is_running(&pid(&created)));
    servers.stop(&call, &created).await;
}

#[tokio::test]
async fn probe_after_lost_engine_ignores_old_process() {
    let servers = Servers::new();
    let (old, old_state) = servers.start_old().await;
    for (instance, health) in [
        (
            "new-1",
            json!({"tcp": servers.port, "timeout_seconds": 3600}),
        ),
        ("new-2", servers.script()),
    ] {
        let wanted = servers.properties("never", health);
        let call = servers.host.call(instance, 1);
        let mut seen = None;
        {
            let creating = create(&servers.provider, &call, PROCESS, &wanted);
            tokio::pin!(creating);
            let next = servers.host.call(instance, 2);
            let aim = Aim::new(ActionKind::Create, Some(&wanted));
            let present = eventually_async("the new process is running", async || {
                let probed = probe(&servers.provider, &next, PROCESS, aim).await;
                if let Observed::Present(present) = probed
                    && present.made.attributes["pid"].is_number()
                {
                    seen = Some(*present);
                }
                seen.is_some()
            });
            tokio::select! {
                created = &mut creating => panic!("the old process was mistaken for the new process: {created:?}"),
                () = present => {}
            }
        }
        let seen = seen.unwrap();
        assert!(!seen.as_aimed);
        assert!(
            format_differences(&seen)[0].starts_with("health: \"healthy\" is "),
            "{:?}",
            format_differences(&seen)
        );
        servers.stop(&call, &seen.made).await;
    }
    servers.stop(&old, &old_state).await;
}

#[tokio::test]
async fn process_that_exits_fails_despite_passing_check() {
    let servers = Servers::new();
    let (old, old_state) = servers.start_old().await;
    // The new server exits because the port is in use.
    servers.let_listen("new");
    let health = json!({"tcp": servers.port, "timeout_seconds": 3600});
    let call = servers.host.call("new-1", 1);
    let wanted = servers.properties("new", health);
    let failure = create(&servers.provider, &call, PROCESS, &wanted)
        .await
        .unwrap_err();
    assert!(
        failure.message.contains("ended with exit code 101")
            && failure.message.contains("the port is free"),
        "{failure}"
    );
    assert!(matches!(
        read(&servers.provider, &call, PROCESS, &ObjectState::default()).await,
        Observed::Absent { .. }
    ));
    servers.stop(&old, &old_state).await;
}
