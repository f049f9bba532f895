//! The end of a supervised process is told at once, whoever has started it and however it ends.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::support::{Call, Host, create, delete, done, printed, prior, runs, values};
use anneal_provider::{Applied, Attention, Companion, Made, ProcessProvider, Provider};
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

/// Writes down what it is told.
#[derive(Default)]
struct Told(Mutex<Vec<String>>);

impl Attention for Told {
    fn look_at(&self, instance_id: &str) {
        self.0.lock().unwrap().push(instance_id.to_owned());
    }

    fn cannot_watch(&self, why: &str) {
        panic!("{why}");
    }
}

impl Told {
    fn times(&self, call: &Call) -> usize {
        let told = self.0.lock().unwrap();
        told.iter()
            .filter(|id| **id == call.ctx.instance_id)
            .count()
    }

    async fn until_told(&self, call: &Call) {
        eventually_async("it is told", async || self.times(call) > 0).await;
        self.0.lock().unwrap().clear();
    }
}

/// Watches as an engine does, from now on.
fn watch(provider: &Arc<ProcessProvider>, host: &Host) -> (Arc<Told>, JoinHandle<()>) {
    let told = Arc::new(Told::default());
    let (provider, heard) = (Arc::clone(provider), Arc::clone(&told));
    let host_dir = host.path("host");
    let watching = tokio::spawn(async move { provider.watch(Path::new(&host_dir), &*heard).await });
    (told, watching)
}

fn supervisor(host: &Host, made: &Made) -> serde_json::Value {
    let records = fs::read_dir(host.path("host/processes")).unwrap();
    let states = records.map(|record| {
        let state = fs::read_to_string(record.unwrap().path().join("state.json")).unwrap();
        serde_json::from_str::<serde_json::Value>(&state).unwrap()
    });
    let its = states
        .into_iter()
        .find(|state| state["process"]["pid"] == made.attributes["pid"]);
    its.unwrap()["supervisor"]["pid"].clone()
}

#[tokio::test]
async fn an_end_is_told_at_once_whatever_has_ended() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let wanted = values(json!({"command": ["sleep", "1000"]}));
    let (told, watching) = watch(&provider, &host);
    let calls = [
        host.call("killed-1", 1),
        host.call("killed-2", 1),
        host.call("stays-3", 1),
    ];
    let mut made = Vec::new();
    for call in &calls {
        made.push(done(create(&*provider, call, PROCESS, &wanted).await));
    }
    assert_eq!(told.times(&calls[0]), 0, "a start is no end");

    kill(&made[0].attributes["pid"]);
    told.until_told(&calls[0]).await;
    // With its supervisor goes whoever could write it down.
    kill(&supervisor(&host, &made[1]));
    told.until_told(&calls[1]).await;
    assert!(!runs(&made[1].attributes["pid"].to_string()));

    // What ends while no engine watches is told to the next one.
    watching.abort();
    assert!(watching.await.unwrap_err().is_cancelled());
    kill(&made[2].attributes["pid"]);
    eventually_async("it has ended", async || {
        !runs(&made[2].attributes["pid"].to_string())
    })
    .await;
    let (told, watching) = watch(&provider, &host);
    told.until_told(&calls[2]).await;
    watching.abort();
}

#[tokio::test]
async fn a_process_that_is_started_again_on_request_is_told_of_though_it_was_hardly_gone() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let (told, watching) = watch(&provider, &host);
    let wanted = values(json!({"command": ["sleep", "1000"]}));
    let call = host.call("again-0", 1);
    let made = done(create(&*provider, &call, PROCESS, &wanted).await);
    let restarted = provider.restart(&call.ctx, prior(&made)).await;
    assert_eq!(restarted, Ok(true));
    told.until_told(&call).await;
    assert!(!runs(&made.attributes["pid"].to_string()));
    let deleted = delete(&*provider, &call, PROCESS, &made).await;
    assert_eq!(deleted.unwrap(), Applied::Deleted);
    watching.abort();
}

#[tokio::test]
async fn a_process_that_is_restarted_is_told_of_too_and_few_records_are_kept() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let (told, watching) = watch(&provider, &host);
    let lasting = values(json!({"command": "exec sleep 1000", "restart": "always"}));
    let call = host.call("lasting-0", 1);
    let made = done(create(&*provider, &call, PROCESS, &lasting).await);
    kill(&made.attributes["pid"]);
    told.until_told(&call).await;
    let deleted = delete(&*provider, &call, PROCESS, &made).await;
    assert_eq!(deleted.unwrap(), Applied::Deleted);

    // All are of one resource, each of an instance of its own, as after a process has vanished.
    let wanted = values(json!({"command": "echo number $NUMBER; exec sleep 1000"}));
    let mut last = None;
    for number in 1..=5 {
        let call = host.call(&format!("again-{number}"), 1);
        let mut wanted = wanted.clone();
        wanted.insert("environment".to_owned(), json!({"NUMBER": number}));
        let made = done(create(&*provider, &call, PROCESS, &wanted).await);
        if number < 5 {
            kill(&made.attributes["pid"]);
            told.until_told(&call).await;
        }
        last = Some((call, made));
    }
    let (call, made) = last.unwrap();
    eventually_async("two of the ended and the last one are kept", async || {
        fs::read_dir(host.path("host/processes")).unwrap().count() == 3
    })
    .await;

    let mut text = String::new();
    eventually_async("it has printed", async || {
        text = printed(&*provider, &call, 10_000).await.unwrap();
        text.contains("number 5")
    })
    .await;
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!((lines[0], lines[2]), ("number 4", "number 5"), "{text}");
    assert!(
        lines[1].contains("was killed by signal 9") && lines[3].contains(" runs since "),
        "{text}"
    );
    let deleted = delete(&*provider, &call, PROCESS, &made).await;
    assert_eq!(deleted.unwrap(), Applied::Deleted);
    watching.abort();
}
