//! Processes that outlive their engine and end with their resource.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::{
    Call, Host, create, delete, done, found, look, printed, read, runs, told, update, values,
    with_enough_time,
};
use anneal_provider::{
    ActionKind, Aim, Applied, BootTime, Companion, FailureClass, Made, Observed, ProcessProvider,
    Provider, Verdict,
};
use anneal_test_support::eventually_async;
use axum::http::StatusCode;
use axum::{Router, routing::get};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

const PROCESS: &str = "Anneal::Process";

fn provider() -> ProcessProvider {
    ProcessProvider::new(Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    })
}

fn pid(made: &Made) -> String {
    made.attributes["pid"].to_string()
}

fn kill(pid: &str) {
    kill_process(Pid::from_raw(pid.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
}

/// Takes a process down whatever became of the test.
struct TakenDown<'a> {
    host: &'a Host,
}

impl Drop for TakenDown<'_> {
    fn drop(&mut self) {
        let Ok(records) = fs::read_dir(self.host.path("host/processes")) else {
            return;
        };
        for record in records.flatten() {
            let state = fs::read_to_string(record.path().join("state.json")).unwrap_or_default();
            let state: serde_json::Value = serde_json::from_str(&state).unwrap_or_default();
            for process in ["supervisor", "process"] {
                let pid = state[process]["pid"]
                    .as_i64()
                    .and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
                if let Some(pid) = pid {
                    let _ = kill_process(pid, Signal::KILL);
                }
            }
        }
    }
}

#[tokio::test]
async fn a_process_runs_until_its_resource_is_deleted() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let _taken_down = TakenDown { host: &host };
    let call = host.call("lives-1", 1);
    let wanted = values(json!({"command": ["sleep", "1000"]}));
    let made = done(create(&provider, &call, PROCESS, &wanted).await);
    assert!(runs(&pid(&made)));
    assert!(
        made.attributes["started_at"]
            .as_str()
            .unwrap()
            .ends_with('Z'),
        "{:?}",
        made.attributes
    );
    assert!(found(read(&provider, &call, PROCESS, &made).await).as_aimed);

    // Its supervisor is nobody's child, so no end of this process ends it.
    let state = fs::read_to_string(record(&host).join("state.json")).unwrap();
    let state: serde_json::Value = serde_json::from_str(&state).unwrap();
    let supervisor =
        fs::read_to_string(format!("/proc/{}/stat", state["supervisor"]["pid"])).unwrap();
    let parent = supervisor
        .rsplit_once(')')
        .unwrap()
        .1
        .split_whitespace()
        .nth(1)
        .unwrap()
        .to_owned();
    assert_ne!(parent, std::process::id().to_string());

    // An engine that knows nothing any more finds it by its mark, and does not start it twice.
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    let seen = found(look(&provider, &host.call("lives-1", 2), PROCESS, aim).await);
    assert_eq!((seen.as_aimed, &seen.made), (true, &made));
    assert_eq!(
        pid(&done(
            create(&provider, &host.call("lives-1", 3), PROCESS, &wanted).await
        )),
        pid(&made)
    );
    assert_eq!(
        look(&provider, &host.call("lives-2", 4), PROCESS, aim).await,
        Observed::absent()
    );

    assert_eq!(
        delete(&provider, &call, PROCESS, &made).await.unwrap(),
        Applied::Deleted
    );
    assert!(!runs(&pid(&made)));
    assert_eq!(
        delete(&provider, &call, PROCESS, &made).await.unwrap(),
        Applied::Gone
    );
    assert_eq!(
        fs::read_dir(host.path("host/processes")).unwrap().count(),
        0
    );
}

fn record(host: &Host) -> PathBuf {
    fs::read_dir(host.path("host/processes"))
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path()
}

#[tokio::test]
async fn a_killed_process_has_vanished_unless_it_is_to_be_restarted() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let _taken_down = TakenDown { host: &host };
    let call = host.call("vanishes-1", 1);
    let made = done(
        create(
            &provider,
            &call,
            PROCESS,
            &values(json!({"command": "exec sleep 1000"})),
        )
        .await,
    );
    kill(&pid(&made));
    let vanished = async || {
        matches!(
            read(&provider, &call, PROCESS, &made).await,
            Observed::Absent { .. }
        )
    };
    eventually_async("the process has vanished", vanished).await;
    let Observed::Absent { because } = read(&provider, &call, PROCESS, &made).await else {
        unreachable!()
    };
    assert_eq!(
        because,
        Some(format!("process {} was killed by signal 9", pid(&made)))
    );
    let other = values(json!({"command": ["sleep", "1001"]}));
    assert_eq!(
        update(&provider, &call, PROCESS, &made, &other)
            .await
            .unwrap(),
        Applied::Gone
    );

    let lasting = values(json!({"command": "exec sleep 1000", "restart": "on_failure"}));
    let call = host.call("vanishes-2", 2);
    let made = done(create(&provider, &call, PROCESS, &lasting).await);
    kill(&pid(&made));
    let restarted = async || {
        let Observed::Present(seen) = read(&provider, &call, PROCESS, &made).await else {
            panic!("it must stay")
        };
        told(&seen).iter().any(|one| {
            one.starts_with(&format!("pid: {} is ", pid(&made))) && !one.ends_with("null")
        })
    };
    eventually_async("its supervisor has started it again", restarted).await;
    let healed = done(update(&provider, &call, PROCESS, &made, &lasting).await);
    assert!(runs(&pid(&healed)) && pid(&healed) != pid(&made));
    assert!(found(read(&provider, &call, PROCESS, &healed).await).as_aimed);
    assert_eq!(
        delete(&provider, &call, PROCESS, &healed).await.unwrap(),
        Applied::Deleted
    );
}

#[tokio::test]
async fn a_change_of_what_runs_starts_it_again_and_nothing_else_does() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let _taken_down = TakenDown { host: &host };
    let call = host.call("changes-1", 1);
    let script = format!("echo $GREETING > {}; exec sleep 1000", host.path("out"));
    let wanted = |greeting: &str, stop: f64| {
        values(
            json!({"command": script, "environment": {"GREETING": greeting}, "stop_timeout_seconds": stop}),
        )
    };
    let made = done(create(&provider, &call, PROCESS, &wanted("hello", 1.0)).await);
    let same = done(update(&provider, &call, PROCESS, &made, &wanted("hello", 2.0)).await);
    assert_eq!(
        (pid(&same), &same.physical_id),
        (pid(&made), &made.physical_id)
    );
    let changed = done(update(&provider, &call, PROCESS, &same, &wanted("bye", 2.0)).await);
    assert_ne!(pid(&changed), pid(&made));
    assert!(!runs(&pid(&made)));
    eventually_async("it has said so", async || {
        fs::read_to_string(host.path("out")).unwrap() == "bye\n"
    })
    .await;

    // What a lost update aimed at is seen not to be there.
    let newer = wanted("again", 2.0);
    let aim = Aim::new(ActionKind::Update, Some(&newer));
    let seen = found(look(&provider, &host.call("changes-1", 2), PROCESS, aim).await);
    assert_eq!(
        told(&seen),
        ["command: \"as told\" is \"another, or with another environment\""]
    );
    assert_eq!(
        delete(&provider, &call, PROCESS, &changed).await.unwrap(),
        Applied::Deleted
    );
}

#[tokio::test]
async fn one_that_ends_at_once_is_told_with_what_it_printed_and_leaves_nothing() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let _taken_down = TakenDown { host: &host };
    let failing = values(json!({"command": "echo address already in use >&2; exit 3"}));
    let call = host.call("ends-1", 1);
    // One that has run for a moment is made, and on a busy machine it may need longer than that to come to its end.
    let mut failure = None;
    eventually_async("its end is told", async || {
        match create(&provider, &call, PROCESS, &failing).await {
            Err(told) => failure = Some(told),
            Ok(made) => drop(delete(&provider, &call, PROCESS, &done(Ok(made))).await),
        }
        failure.is_some()
    })
    .await;
    let failure = failure.expect("it was told");
    assert!(
        failure
            .message
            .ends_with("ended with exit code 3: address already in use"),
        "{failure}"
    );
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Transient, Verdict::NothingDone)
    );
    let none = values(json!({"command": ["/no/such/program"]}));
    let failure = create(&provider, &host.call("ends-2", 1), PROCESS, &none)
        .await
        .unwrap_err();
    assert!(failure.message.contains("/no/such/program"), "{failure}");
}

#[tokio::test]
async fn it_is_made_when_its_health_says_so() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let _taken_down = TakenDown { host: &host };
    let healthy = Arc::new(AtomicBool::new(false));
    let asked = Arc::new(AtomicUsize::new(0));
    let (answer, count) = (Arc::clone(&healthy), Arc::clone(&asked));
    let site = Router::new().route(
        "/health",
        get(async move || {
            count.fetch_add(1, Ordering::SeqCst);
            if answer.load(Ordering::SeqCst) {
                StatusCode::OK
            } else {
                StatusCode::SERVICE_UNAVAILABLE
            }
        }),
    );
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = tokio::spawn(async { axum::serve(listener, site).await });
    let url = format!("http://127.0.0.1:{port}/health");
    let health =
        |health: serde_json::Value| values(json!({"command": ["sleep", "1000"], "health": health}));

    let call = host.call("health-1", 1);
    with_enough_time(async |times| {
        let seconds = 0.5 * times;
        let wanted = health(json!({"http": url, "timeout_seconds": seconds}));
        let failure = create(&provider, &call, PROCESS, &wanted)
            .await
            .unwrap_err();
        let told = format!("not healthy within {seconds} seconds: ");
        assert!(failure.message.starts_with(&told), "{failure}");
        assert_eq!(failure.verdict, Verdict::NothingDone);
        assert!(matches!(
            read(&provider, &call, PROCESS, &Made::default()).await,
            Observed::Absent { .. }
        ));
        let answered = failure.message.contains("http://") && failure.message.contains("503");
        answered.then_some(()).ok_or(failure.message)
    })
    .await;

    // Somebody else answers for it: a yes is about it after a no.
    let wanted = health(json!({"http": url, "timeout_seconds": 3600}));
    let before = asked.load(Ordering::SeqCst);
    let becomes_healthy = async {
        eventually_async("it was asked", async || {
            asked.load(Ordering::SeqCst) > before + 1
        })
        .await;
        healthy.store(true, Ordering::SeqCst);
    };
    let (made, ()) = tokio::join!(create(&provider, &call, PROCESS, &wanted), becomes_healthy);
    let made = done(made);
    assert!(found(read(&provider, &call, PROCESS, &made).await).as_aimed);
    healthy.store(false, Ordering::SeqCst);
    let seen = found(read(&provider, &call, PROCESS, &made).await);
    assert!(
        told(&seen)[0].starts_with("health: \"healthy\" is "),
        "{:?}",
        told(&seen)
    );
    assert_eq!(
        delete(&provider, &call, PROCESS, &made).await.unwrap(),
        Applied::Deleted
    );

    for mut probe in [
        json!({"tcp": port}),
        json!({"tcp": format!("localhost:{port}")}),
        json!({"command": "true"}),
    ] {
        // What always says yes proves nothing before the process has had its time.
        probe["timeout_seconds"] = json!(1);
        let call = host.call("health-2", 1);
        let made = done(create(&provider, &call, PROCESS, &health(probe)).await);
        assert_eq!(
            delete(&provider, &call, PROCESS, &made).await.unwrap(),
            Applied::Deleted
        );
    }
    server.abort();
    let wrong = provider
        .validate(PROCESS, &health(json!({"tcp": 1, "http": "x"})), &[])
        .await;
    assert_eq!(
        wrong[0].message,
        "exactly one of tcp, http and command is needed"
    );
}

#[tokio::test]
async fn one_that_does_not_want_to_end_is_killed_with_its_group() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let _taken_down = TakenDown { host: &host };
    let call = host.call("stubborn-1", 1);
    let script = format!(
        "trap '' TERM; (trap '' TERM; echo $$ > {}; sleep 1000) & wait; wait",
        host.path("child")
    );
    let stubborn = values(json!({"command": script, "stop_timeout_seconds": 0.2}));
    let made = done(create(&provider, &call, PROCESS, &stubborn).await);
    let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", pid(&made))).unwrap();
    assert_eq!(
        delete(&provider, &call, PROCESS, &made).await.unwrap(),
        Applied::Deleted
    );
    for pid in children.split_whitespace().chain([pid(&made).as_str()]) {
        assert!(!runs(pid), "{pid}");
    }
}

#[tokio::test]
async fn a_killed_supervisor_takes_its_process_along() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let _taken_down = TakenDown { host: &host };
    let call = host.call("orphan-1", 1);
    let wanted = values(json!({"command": ["sleep", "1000"], "restart": "always"}));
    let made = done(create(&provider, &call, PROCESS, &wanted).await);
    let state = fs::read_to_string(record(&host).join("state.json")).unwrap();
    let state: serde_json::Value = serde_json::from_str(&state).unwrap();
    kill(&state["supervisor"]["pid"].to_string());
    eventually_async("the process has ended too", async || !runs(&pid(&made))).await;
    // The kernel ends the process before it has let go of all that its supervisor held.
    eventually_async("both are seen to be gone", async || {
        let seen = read(&provider, &call, PROCESS, &made).await;
        matches!(seen, Observed::Absent { .. })
    })
    .await;
}

#[tokio::test]
async fn nothing_is_started_after_the_lease() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let call: Call = host.call("late-1", 1);
    call.lease.send(BootTime::now()).unwrap();
    let wanted = values(json!({"command": ["sleep", "1000"]}));
    let failure = create(&provider, &call, PROCESS, &wanted)
        .await
        .unwrap_err();
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Aborted, Verdict::NothingDone)
    );

    // One whose lease ends while it waits for its health is no verdict, and is found afterwards.
    let _taken_down = TakenDown { host: &host };
    let waiting = values(json!({"command": ["sleep", "1000"], "health": {"command": "false"}}));
    with_enough_time(async |times| {
        let lease = Duration::from_millis(1500).mul_f64(times);
        call.lease.send(BootTime::now().after(lease)).unwrap();
        let failure = create(&provider, &call, PROCESS, &waiting)
            .await
            .unwrap_err();
        assert_eq!(failure.class, FailureClass::Aborted);
        if failure.verdict == Verdict::NothingDone {
            return Err("the lease ended before it was started".to_owned());
        }
        assert_eq!(failure.verdict, Verdict::Unknown);
        let next = host.call("late-1", 2);
        let aim = Aim::new(ActionKind::Create, Some(&waiting));
        let Observed::Present(seen) = look(&provider, &next, PROCESS, aim).await else {
            return Err("the lease ended before it ran".to_owned());
        };
        assert!(!seen.as_aimed, "{:?}", told(&seen));
        assert_eq!(
            delete(&provider, &next, PROCESS, &seen.made).await.unwrap(),
            Applied::Deleted
        );
        assert!(!runs(&pid(&seen.made)));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn what_a_killed_supervisor_left_behind_is_ended_before_it_is_started_again() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let _taken_down = TakenDown { host: &host };
    let call = host.call("strays-1", 1);
    let script = format!(
        "setsid sh -c 'echo $$ > {}; exec sleep 1000' & exec sleep 1000",
        host.path("stray")
    );
    let wanted = values(json!({"command": script}));
    let made = done(create(&provider, &call, PROCESS, &wanted).await);
    let stray = || {
        let pid = fs::read_to_string(host.path("stray")).unwrap_or_default();
        pid.trim().to_owned()
    };
    eventually_async("the stray runs", async || !stray().is_empty()).await;
    let left = stray();
    let state = fs::read_to_string(record(&host).join("state.json")).unwrap();
    let state: serde_json::Value = serde_json::from_str(&state).unwrap();
    kill(&state["supervisor"]["pid"].to_string());
    eventually_async("the process has ended too", async || !runs(&pid(&made))).await;
    assert!(runs(&left));
    eventually_async("the supervisor is seen to be gone", async || {
        let seen = found(read(&provider, &call, PROCESS, &made).await);
        told(&seen) == ["supervisor: \"alive\" is \"killed\""]
    })
    .await;
    fs::remove_file(host.path("stray")).unwrap();
    let healed = done(update(&provider, &call, PROCESS, &made, &wanted).await);
    assert!(!runs(&left) && runs(&pid(&healed)));
    eventually_async("the new stray runs", async || !stray().is_empty()).await;
    let left = stray();
    assert_eq!(
        delete(&provider, &call, PROCESS, &healed).await.unwrap(),
        Applied::Deleted
    );
    assert!(!runs(&left) && !runs(&pid(&healed)));
}

#[tokio::test]
async fn a_health_command_that_hangs_does_not_take_longer_than_the_process_has() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let _taken_down = TakenDown { host: &host };
    with_enough_time(async |times| {
        let seconds = 0.5 * times;
        let health = json!({"command": "sleep 1000", "timeout_seconds": seconds});
        let wanted = values(json!({"command": ["sleep", "1000"], "health": health}));
        let failure = create(&provider, &host.call("hangs-1", 1), PROCESS, &wanted)
            .await
            .unwrap_err();
        let told = format!("not healthy within {seconds} seconds: ");
        assert!(failure.message.starts_with(&told), "{failure}");
        assert_eq!(failure.verdict, Verdict::NothingDone);
        let as_long_as_any = failure.message.contains("no answer within 5 s");
        assert!(!as_long_as_any || seconds > 5.0, "{failure}");
        let asked = failure.message.contains("no answer");
        asked.then_some(()).ok_or(failure.message)
    })
    .await;
}

#[tokio::test]
async fn what_it_prints_fills_no_disk() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let call = host.call("1", 1);
    // Some MiB a second, without end.
    let chatty = values(json!({
        "command": "while :; do head -c 500000 /dev/zero; sleep 0.02; done", "stop_timeout_seconds": 0.1,
    }));
    let made = done(create(&provider, &call, PROCESS, &chatty).await);
    let records = fs::read_dir(host.path("host/processes")).unwrap();
    let log = records.flatten().next().unwrap().path().join("log");
    let length = || fs::metadata(&log).unwrap().len();
    let mut longest = 0;
    eventually_async("the log loses its beginning", async || {
        longest = longest.max(length());
        length() < longest
    })
    .await;
    let text = printed(&provider, &call, 1_000).await.unwrap();
    assert!(text.len() <= 1_100, "{}", text.len());
    assert_eq!(
        delete(&provider, &call, PROCESS, &made).await,
        Ok(Applied::Deleted)
    );
}
