//! A health check counts only for the process that it is about, whoever has its port.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;

use crate::support::{
    Call, Host, create, delete, done, found, look, read, runs, told, values, with_enough_time,
};
use anneal_provider::{
    ActionKind, Aim, Applied, Companion, Made, Observed, ProcessProvider, Values,
};
use anneal_test_support::{eventually_async, free_port, wait_for_path};
use serde_json::{Value, json};

const PROCESS: &str = "Anneal::Process";

fn provider() -> ProcessProvider {
    ProcessProvider::new(Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    })
}

fn pid(made: &Made) -> String {
    made.attributes["pid"].to_string()
}

/// The server of these tests: this program again. It waits until it may listen, and ends if it can't.
#[test]
fn serves_if_it_is_told_to() {
    let Ok(port) = std::env::var("SERVE_AT") else {
        return;
    };
    let may_listen = PathBuf::from(std::env::var_os("MAY_LISTEN").expect("it goes with the port"));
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
            host: Host::of_its_own_cluster(),
            provider: provider(),
            port: free_port(),
        }
    }

    /// A server that listens once the file `name` is there.
    fn wanted(&self, name: &str, health: Value) -> Values {
        let program = std::env::current_exe().unwrap();
        values(json!({
            "command": [program.to_str().unwrap(), "--exact", "process_health::serves_if_it_is_told_to", "--nocapture"],
            "environment": {"SERVE_AT": self.port.to_string(), "MAY_LISTEN": self.host.path(name)},
            "health": health,
            "stop_timeout_seconds": 0.1,
        }))
    }

    fn let_listen(&self, name: &str) {
        fs::write(self.host.path(name), "").unwrap();
    }

    /// The one that was there before.
    async fn old(&self) -> (Call, Made) {
        self.let_listen("old");
        let call = self.host.call("old-1", 1);
        let wanted = self.wanted("old", json!({"tcp": self.port}));
        let made = done(create(&self.provider, &call, PROCESS, &wanted).await);
        (call, made)
    }

    async fn ends(&self, call: &Call, made: &Made) {
        let deleted = delete(&self.provider, call, PROCESS, made).await;
        assert_eq!(deleted.unwrap(), Applied::Deleted);
    }

    /// A check that asks as a script would, and writes down that it was asked.
    fn script(&self) -> Value {
        let script = format!(
            "echo >> {}; exec bash -c 'exec 3<>/dev/tcp/127.0.0.1/{}'",
            self.host.path("asked"),
            self.port
        );
        json!({"command": script, "timeout_seconds": 3600})
    }

    fn times_asked(&self) -> usize {
        fs::read_to_string(self.host.path("asked")).map_or(0, |asked| asked.lines().count())
    }
}

#[tokio::test]
async fn the_old_process_on_the_port_never_makes_the_new_one_healthy() {
    let servers = Servers::new();
    let (old, was) = servers.old().await;
    let call = servers.host.call("new-1", 1);
    with_enough_time(async |times| {
        let seconds = 1.5 * times;
        let health = json!({"tcp": servers.port, "timeout_seconds": seconds});
        let wanted = servers.wanted("new", health);
        let failure = create(&servers.provider, &call, PROCESS, &wanted)
            .await
            .unwrap_err();
        let why = format!(
            "not healthy within {seconds} seconds: the answer is that of another: process {} (",
            pid(&was)
        );
        let whose = "which is of resource site of stack web";
        match failure.message.starts_with(&why) && failure.message.contains(whose) {
            true => Ok(()),
            false => Err(failure.message),
        }
    })
    .await;

    // It has the port for itself once the old one is gone.
    let health = json!({"tcp": servers.port, "timeout_seconds": 3600});
    let wanted = servers.wanted("new", health);
    let making = create(&servers.provider, &call, PROCESS, &wanted);
    let moving = async {
        servers.ends(&old, &was).await;
        servers.let_listen("new");
    };
    let (made, ()) = tokio::join!(making, moving);
    let made = done(made);
    assert!(runs(&pid(&made)));
    assert!(found(read(&servers.provider, &call, PROCESS, &made).await).as_aimed);
    servers.ends(&call, &made).await;
}

#[tokio::test]
async fn a_script_that_the_old_process_answers_counts_only_after_that_has_ended() {
    let servers = Servers::new();
    let (old, was) = servers.old().await;
    let call = servers.host.call("new-1", 1);
    let wanted = servers.wanted("new", servers.script());
    let making = create(&servers.provider, &call, PROCESS, &wanted);
    let moving = async {
        // Once before the process is there, and then it says yes all the time.
        eventually_async("the check was asked again and again", async || {
            servers.times_asked() > 5
        })
        .await;
        assert!(runs(&pid(&was)));
        servers.ends(&old, &was).await;
        let asked = servers.times_asked();
        eventually_async("it has said no", async || servers.times_asked() > asked + 1).await;
        servers.let_listen("new");
    };
    tokio::pin!(making);
    tokio::select! {
        biased;
        made = &mut making => panic!("the old process was taken for the new one: {made:?}"),
        () = moving => {}
    }
    let made = done(making.await);
    assert!(runs(&pid(&made)));
    servers.ends(&call, &made).await;
}

#[tokio::test]
async fn who_goes_on_after_a_lost_engine_does_not_believe_the_old_process_either() {
    let servers = Servers::new();
    let (old, was) = servers.old().await;
    for (instance, health) in [
        (
            "new-1",
            json!({"tcp": servers.port, "timeout_seconds": 3600}),
        ),
        ("new-2", servers.script()),
    ] {
        let wanted = servers.wanted("never", health);
        let call = servers.host.call(instance, 1);
        let mut seen = None;
        {
            let making = create(&servers.provider, &call, PROCESS, &wanted);
            tokio::pin!(making);
            let next = servers.host.call(instance, 2);
            let aim = Aim::new(ActionKind::Create, Some(&wanted));
            let there = eventually_async("it runs", async || {
                let looked = look(&servers.provider, &next, PROCESS, aim).await;
                if let Observed::Present(there) = looked
                    && there.made.attributes["pid"].is_number()
                {
                    seen = Some(*there);
                }
                seen.is_some()
            });
            tokio::select! {
                made = &mut making => panic!("the old process was taken for the new one: {made:?}"),
                () = there => {}
            }
        }
        let seen = seen.unwrap();
        assert!(!seen.as_aimed);
        assert!(
            told(&seen)[0].starts_with("health: \"healthy\" is "),
            "{:?}",
            told(&seen)
        );
        servers.ends(&call, &seen.made).await;
    }
    servers.ends(&old, &was).await;
}

#[tokio::test]
async fn one_that_ends_although_its_check_says_yes_is_not_made() {
    let servers = Servers::new();
    let (old, was) = servers.old().await;
    // As a server that finds its port taken.
    servers.let_listen("new");
    let health = json!({"tcp": servers.port, "timeout_seconds": 3600});
    let call = servers.host.call("new-1", 1);
    let wanted = servers.wanted("new", health);
    let failure = create(&servers.provider, &call, PROCESS, &wanted)
        .await
        .unwrap_err();
    assert!(
        failure.message.contains("ended with exit code 101")
            && failure.message.contains("the port is free"),
        "{failure}"
    );
    assert!(matches!(
        read(&servers.provider, &call, PROCESS, &Made::default()).await,
        Observed::Absent { .. }
    ));
    servers.ends(&old, &was).await;
}
