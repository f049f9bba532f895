//! Tests that the exit of a supervised process is reported immediately, regardless of the cause or
//! of which engine started the process.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::support::{
    Call, Host, create, delete, expect_done, is_running, log_tail, prior, values,
};
use anneal_provider::{Applied, ChangeListener, Companion, ObjectState, ProcessProvider, Provider};
use anneal_test_support::eventually_async;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::task::JoinHandle;

const PROCESS: &str = "Anneal::Process";

fn provider() -> Arc<ProcessProvider> {
    Arc::new(ProcessProvider::new(Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    }))
}

fn kill(pid: &serde_json::Value) {
    let pid = i32::try_from(pid.as_i64().unwrap()).unwrap();
    kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
}

/// Records the instance ids of received notifications.
#[derive(Default)]
struct Notifications(Mutex<Vec<String>>);

impl ChangeListener for Notifications {
    fn look_at(&self, instance_id: &str) {
        self.0.lock().unwrap().push(instance_id.to_owned());
    }

    fn cannot_watch(&self, reason: &str) {
        panic!("{reason}");
    }
}

impl Notifications {
    fn count_for(&self, call: &Call) -> usize {
        let notifications = self.0.lock().unwrap();
        notifications
            .iter()
            .filter(|id| **id == call.ctx.instance_id)
            .count()
    }

    async fn until_notified(&self, call: &Call) {
        eventually_async("a notification is received", async || {
            self.count_for(call) > 0
        })
        .await;
        self.0.lock().unwrap().clear();
    }
}

/// Starts watching the host's processes, as an engine does.
fn watch(provider: &Arc<ProcessProvider>, host: &Host) -> (Arc<Notifications>, JoinHandle<()>) {
    let notifications = Arc::new(Notifications::default());
    let (provider, listener) = (Arc::clone(provider), Arc::clone(&notifications));
    let host_dir = host.path("host");
    let watching =
        tokio::spawn(async move { provider.watch(Path::new(&host_dir), &*listener).await });
    (notifications, watching)
}

fn supervisor(host: &Host, object: &ObjectState) -> serde_json::Value {
    let records = fs::read_dir(host.path("host/processes")).unwrap();
    let states = records.map(|record| {
        let state = fs::read_to_string(record.unwrap().path().join("state.json")).unwrap();
        serde_json::from_str::<serde_json::Value>(&state).unwrap()
    });
    let matching = states
        .into_iter()
        .find(|state| state["process"]["pid"] == object.attributes["pid"]);
    matching.unwrap()["supervisor"]["pid"].clone()
}

#[tokio::test]
async fn exit_of_process_or_supervisor_is_reported_immediately() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let wanted = values(json!({"command": ["sleep", "1000"]}));
    let (notifications, watching) = watch(&provider, &host);
    let calls = [
        host.call("killed-1", 1),
        host.call("killed-2", 1),
        host.call("stays-3", 1),
    ];
    let mut processes = Vec::new();
    for call in &calls {
        processes.push(expect_done(
            create(&*provider, call, PROCESS, &wanted).await,
        ));
    }
    assert_eq!(
        notifications.count_for(&calls[0]),
        0,
        "a start should not be reported"
    );

    kill(&processes[0].attributes["pid"]);
    notifications.until_notified(&calls[0]).await;
    // Kill the supervisor, which normally records the exit of its process. The watcher must report
    // the exit even without that record.
    kill(&supervisor(&host, &processes[1]));
    notifications.until_notified(&calls[1]).await;
    assert!(!is_running(&processes[1].attributes["pid"].to_string()));

    // If a process exits while no watcher is running, the next watcher reports the exit.
    watching.abort();
    assert!(watching.await.unwrap_err().is_cancelled());
    kill(&processes[2].attributes["pid"]);
    eventually_async("the process has exited", async || {
        !is_running(&processes[2].attributes["pid"].to_string())
    })
    .await;
    let (notifications, watching) = watch(&provider, &host);
    notifications.until_notified(&calls[2]).await;
    watching.abort();
}

#[tokio::test]
async fn requested_restart_is_reported() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let (notifications, watching) = watch(&provider, &host);
    let wanted = values(json!({"command": ["sleep", "1000"]}));
    let call = host.call("again-0", 1);
    let created = expect_done(create(&*provider, &call, PROCESS, &wanted).await);
    let restarted = provider.restart(&call.ctx, prior(&created)).await;
    assert_eq!(restarted, Ok(true));
    notifications.until_notified(&call).await;
    assert!(!is_running(&created.attributes["pid"].to_string()));
    let deleted = delete(&*provider, &call, PROCESS, &created).await;
    assert_eq!(deleted.unwrap(), Applied::Deleted);
    watching.abort();
}

#[tokio::test]
async fn automatic_restart_is_reported_and_old_records_are_pruned() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let (notifications, watching) = watch(&provider, &host);
    let lasting = values(json!({"command": "exec sleep 1000", "restart": "always"}));
    let call = host.call("lasting-0", 1);
    let created = expect_done(create(&*provider, &call, PROCESS, &lasting).await);
    kill(&created.attributes["pid"]);
    notifications.until_notified(&call).await;
    let deleted = delete(&*provider, &call, PROCESS, &created).await;
    assert_eq!(deleted.unwrap(), Applied::Deleted);

    // Create successive instances of the same resource, as happens when a process keeps dying.
    let wanted = values(json!({"command": "echo number $NUMBER; exec sleep 1000"}));
    let mut last = None;
    for number in 1..=5 {
        let call = host.call(&format!("again-{number}"), 1);
        let mut wanted = wanted.clone();
        wanted.insert("environment".to_owned(), json!({"NUMBER": number}));
        let created = expect_done(create(&*provider, &call, PROCESS, &wanted).await);
        if number < 5 {
            kill(&created.attributes["pid"]);
            notifications.until_notified(&call).await;
        }
        last = Some((call, created));
    }
    let (call, created) = last.unwrap();
    eventually_async(
        "only two exited records and the running record remain",
        async || fs::read_dir(host.path("host/processes")).unwrap().count() == 3,
    )
    .await;

    let mut text = String::new();
    eventually_async("the process has printed its number", async || {
        text = log_tail(&*provider, &call, 10_000).await.unwrap();
        text.contains("number 5")
    })
    .await;
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!((lines[0], lines[2]), ("number 4", "number 5"), "{text}");
    assert!(
        lines[1].contains("was killed by signal 9") && lines[3].contains(" running since "),
        "{text}"
    );
    let deleted = delete(&*provider, &call, PROCESS, &created).await;
    assert_eq!(deleted.unwrap(), Applied::Deleted);
    watching.abort();
}
