//! Tests for `Anneal::Process`, whose processes outlive the engine and stop when the resource is
//! deleted.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::{
    Call, Host, create, delete, expect_done, expect_present, failed_probe, format_differences,
    is_running, log_tail, probe, read, retry_with_longer_timeouts, update, values,
};
use anneal_provider::{
    ActionKind, Aim, Applied, BootTime, Companion, FailureClass, FailureEffect, ObjectState,
    Observed, ProcessProvider, Provider,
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

fn pid(object: &ObjectState) -> String {
    object.attributes["pid"].to_string()
}

fn kill(pid: &str) {
    kill_process(Pid::from_raw(pid.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
}

/// Kills all supervised processes of a host on drop, even if the test panics.
struct ProcessCleanup<'a> {
    host: &'a Host,
}

impl Drop for ProcessCleanup<'_> {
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
async fn process_runs_until_resource_is_deleted() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let _cleanup = ProcessCleanup { host: &host };
    let call = host.call("lives-1", 1);
    let wanted = values(json!({"command": ["sleep", "1000"]}));
    let created = expect_done(create(&provider, &call, PROCESS, &wanted).await);
    assert!(is_running(&pid(&created)));
    assert!(
        created.attributes["started_at"]
            .as_str()
            .unwrap()
            .ends_with('Z'),
        "{:?}",
        created.attributes
    );
    assert!(expect_present(read(&provider, &call, PROCESS, &created).await).as_aimed);

    // The supervisor is not a child of this process, so it survives when this process exits.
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

    // An engine without prior state finds the process by its ownership tag and does not start a
    // duplicate.
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    let observed = expect_present(probe(&provider, &host.call("lives-1", 2), PROCESS, aim).await);
    assert_eq!((observed.as_aimed, &observed.made), (true, &created));
    assert_eq!(
        pid(&expect_done(
            create(&provider, &host.call("lives-1", 3), PROCESS, &wanted).await
        )),
        pid(&created)
    );
    assert_eq!(
        probe(&provider, &host.call("lives-2", 4), PROCESS, aim).await,
        Observed::absent()
    );

    // An engine with another host directory leaves the process alone.
    let mut misplaced = host.call("lives-1", 5);
    misplaced.ctx.host_dir = PathBuf::from(host.path("other")).into();
    let failures = [
        failed_probe(&provider, &misplaced, PROCESS, aim).await,
        update(&provider, &misplaced, PROCESS, &created, &wanted)
            .await
            .unwrap_err(),
        delete(&provider, &misplaced, PROCESS, &created)
            .await
            .unwrap_err(),
    ];
    for failure in failures {
        assert!(failure.message.contains(&host.path("host")), "{failure:?}");
    }
    assert!(is_running(&pid(&created)));

    assert_eq!(
        delete(&provider, &call, PROCESS, &created).await.unwrap(),
        Applied::Deleted
    );
    assert!(!is_running(&pid(&created)));
    assert_eq!(
        delete(&provider, &call, PROCESS, &created).await.unwrap(),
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
async fn killed_process_is_absent_unless_restart_is_configured() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let _cleanup = ProcessCleanup { host: &host };
    let call = host.call("vanishes-1", 1);
    let created = expect_done(
        create(
            &provider,
            &call,
            PROCESS,
            &values(json!({"command": "exec sleep 1000"})),
        )
        .await,
    );
    kill(&pid(&created));
    let vanished = async || {
        matches!(
            read(&provider, &call, PROCESS, &created).await,
            Observed::Absent { .. }
        )
    };
    eventually_async("the process has vanished", vanished).await;
    let Observed::Absent { because } = read(&provider, &call, PROCESS, &created).await else {
        unreachable!()
    };
    assert_eq!(
        because,
        Some(format!("process {} was killed by signal 9", pid(&created)))
    );
    let other = values(json!({"command": ["sleep", "1001"]}));
    assert_eq!(
        update(&provider, &call, PROCESS, &created, &other)
            .await
            .unwrap(),
        Applied::Gone
    );

    let restarting = values(json!({"command": "exec sleep 1000", "restart": "on_failure"}));
    let call = host.call("vanishes-2", 2);
    let created = expect_done(create(&provider, &call, PROCESS, &restarting).await);
    kill(&pid(&created));
    let restarted = async || {
        let Observed::Present(observed) = read(&provider, &call, PROCESS, &created).await else {
            panic!("the process should still be reported as present")
        };
        format_differences(&observed).iter().any(|one| {
            one.starts_with(&format!("pid: {} is ", pid(&created))) && !one.ends_with("null")
        })
    };
    eventually_async("the supervisor has restarted the process", restarted).await;
    let repaired = expect_done(update(&provider, &call, PROCESS, &created, &restarting).await);
    assert!(is_running(&pid(&repaired)) && pid(&repaired) != pid(&created));
    assert!(expect_present(read(&provider, &call, PROCESS, &repaired).await).as_aimed);
    assert_eq!(
        delete(&provider, &call, PROCESS, &repaired).await.unwrap(),
        Applied::Deleted
    );
}

#[tokio::test]
async fn environment_change_restarts_process_but_stop_timeout_does_not() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let _cleanup = ProcessCleanup { host: &host };
    let call = host.call("changes-1", 1);
    let script = format!("echo $GREETING > {}; exec sleep 1000", host.path("out"));
    let wanted = |greeting: &str, stop: f64| {
        values(
            json!({"command": script, "environment": {"GREETING": greeting}, "stop_timeout_seconds": stop}),
        )
    };
    let created = expect_done(create(&provider, &call, PROCESS, &wanted("hello", 1.0)).await);
    let same =
        expect_done(update(&provider, &call, PROCESS, &created, &wanted("hello", 2.0)).await);
    assert_eq!(
        (pid(&same), &same.physical_id),
        (pid(&created), &created.physical_id)
    );
    let changed = expect_done(update(&provider, &call, PROCESS, &same, &wanted("bye", 2.0)).await);
    assert_ne!(pid(&changed), pid(&created));
    assert!(!is_running(&pid(&created)));
    eventually_async("the process has written the new greeting", async || {
        fs::read_to_string(host.path("out")).unwrap() == "bye\n"
    })
    .await;

    // Simulate an update that was interrupted before it had any effect. The probe must report that
    // the process still runs with the old settings.
    let newer = wanted("again", 2.0);
    let aim = Aim::new(ActionKind::Update, Some(&newer));
    let observed = expect_present(probe(&provider, &host.call("changes-1", 2), PROCESS, aim).await);
    assert_eq!(
        format_differences(&observed),
        ["command: \"as declared\" is \"a different command or environment\""]
    );
    assert_eq!(
        delete(&provider, &call, PROCESS, &changed).await.unwrap(),
        Applied::Deleted
    );
}

#[tokio::test]
async fn immediate_exit_fails_create_with_output() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let _cleanup = ProcessCleanup { host: &host };
    let failing = values(json!({"command": "echo address already in use >&2; exit 3"}));
    let call = host.call("ends-1", 1);
    // A create succeeds once the process has stayed up briefly. On a busy machine, even this
    // failing process may stay up that long, so retry.
    let mut failure = None;
    eventually_async("the create reports the exit", async || {
        match create(&provider, &call, PROCESS, &failing).await {
            Err(error) => failure = Some(error),
            Ok(object) => drop(delete(&provider, &call, PROCESS, &expect_done(Ok(object))).await),
        }
        failure.is_some()
    })
    .await;
    let failure = failure.expect("the create should have failed");
    assert!(
        failure
            .message
            .ends_with("ended with exit code 3: address already in use"),
        "{failure}"
    );
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Transient, FailureEffect::NothingDone)
    );
    let none = values(json!({"command": ["/no/such/program"]}));
    let failure = create(&provider, &host.call("ends-2", 1), PROCESS, &none)
        .await
        .unwrap_err();
    assert!(failure.message.contains("/no/such/program"), "{failure}");
}

#[tokio::test]
async fn create_completes_when_health_check_passes() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let _cleanup = ProcessCleanup { host: &host };
    let healthy = Arc::new(AtomicBool::new(false));
    let polls = Arc::new(AtomicUsize::new(0));
    let (answer, count) = (Arc::clone(&healthy), Arc::clone(&polls));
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
    retry_with_longer_timeouts(async |time_scale| {
        let seconds = 0.5 * time_scale;
        let wanted = health(json!({"http": url, "timeout_seconds": seconds}));
        let failure = create(&provider, &call, PROCESS, &wanted)
            .await
            .unwrap_err();
        let expected = format!("not healthy within {seconds} seconds: ");
        assert!(failure.message.starts_with(&expected), "{failure}");
        assert_eq!(failure.verdict, FailureEffect::NothingDone);
        assert!(matches!(
            read(&provider, &call, PROCESS, &ObjectState::default()).await,
            Observed::Absent { .. }
        ));
        let answered = failure.message.contains("http://") && failure.message.contains("503");
        answered.then_some(()).ok_or(failure.message)
    })
    .await;

    // Let the health check fail before it succeeds. The provider requires this sequence when the
    // port belongs to another process, which here is the test itself.
    let wanted = health(json!({"http": url, "timeout_seconds": 3600}));
    let before = polls.load(Ordering::SeqCst);
    let becomes_healthy = async {
        eventually_async("the health endpoint was polled", async || {
            polls.load(Ordering::SeqCst) > before + 1
        })
        .await;
        healthy.store(true, Ordering::SeqCst);
    };
    let (object, ()) = tokio::join!(create(&provider, &call, PROCESS, &wanted), becomes_healthy);
    let object = expect_done(object);
    assert!(expect_present(read(&provider, &call, PROCESS, &object).await).as_aimed);
    healthy.store(false, Ordering::SeqCst);
    let observed = expect_present(read(&provider, &call, PROCESS, &object).await);
    assert!(
        format_differences(&observed)[0].starts_with("health: \"healthy\" is "),
        "{:?}",
        format_differences(&observed)
    );
    assert_eq!(
        delete(&provider, &call, PROCESS, &object).await.unwrap(),
        Applied::Deleted
    );

    for mut probe in [
        json!({"tcp": port}),
        json!({"tcp": format!("localhost:{port}")}),
        json!({"command": "true"}),
    ] {
        // These checks succeed whether or not the process is running. The provider therefore falls
        // back to waiting until the process has stayed up for `timeout_seconds`. Keep that wait
        // short.
        probe["timeout_seconds"] = json!(1);
        let call = host.call("health-2", 1);
        let object = expect_done(create(&provider, &call, PROCESS, &health(probe)).await);
        assert_eq!(
            delete(&provider, &call, PROCESS, &object).await.unwrap(),
            Applied::Deleted
        );
    }
    server.abort();
    let wrong = provider
        .validate(PROCESS, &health(json!({"tcp": 1, "http": "x"})), &[])
        .await;
    assert_eq!(
        wrong[0].message,
        "exactly one of tcp, http and command is required"
    );
}

#[tokio::test]
async fn process_ignoring_sigterm_is_killed_with_its_group() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let _cleanup = ProcessCleanup { host: &host };
    let call = host.call("stubborn-1", 1);
    let script = format!(
        "trap '' TERM; (trap '' TERM; echo $$ > {}; sleep 1000) & wait; wait",
        host.path("child")
    );
    let stubborn = values(json!({"command": script, "stop_timeout_seconds": 0.2}));
    let created = expect_done(create(&provider, &call, PROCESS, &stubborn).await);
    let children =
        fs::read_to_string(format!("/proc/{0}/task/{0}/children", pid(&created))).unwrap();
    assert_eq!(
        delete(&provider, &call, PROCESS, &created).await.unwrap(),
        Applied::Deleted
    );
    for pid in children.split_whitespace().chain([pid(&created).as_str()]) {
        assert!(!is_running(pid), "{pid}");
    }
}

#[tokio::test]
async fn killing_supervisor_kills_its_process() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let _cleanup = ProcessCleanup { host: &host };
    let call = host.call("orphan-1", 1);
    let wanted = values(json!({"command": ["sleep", "1000"], "restart": "always"}));
    let created = expect_done(create(&provider, &call, PROCESS, &wanted).await);
    let state = fs::read_to_string(record(&host).join("state.json")).unwrap();
    let state: serde_json::Value = serde_json::from_str(&state).unwrap();
    kill(&state["supervisor"]["pid"].to_string());
    eventually_async("the process has ended too", async || {
        !is_running(&pid(&created))
    })
    .await;
    // The process has exited, but the kernel may still be cleaning up its killed supervisor. A
    // single read could be too early, so poll.
    eventually_async("the process is reported as absent", async || {
        let observed = read(&provider, &call, PROCESS, &created).await;
        matches!(observed, Observed::Absent { .. })
    })
    .await;
}

#[tokio::test]
async fn process_is_not_started_after_lease_expiry() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let call: Call = host.call("late-1", 1);
    call.lease.send(BootTime::now()).unwrap();
    let wanted = values(json!({"command": ["sleep", "1000"]}));
    let failure = create(&provider, &call, PROCESS, &wanted)
        .await
        .unwrap_err();
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Aborted, FailureEffect::NothingDone)
    );

    // Let the engine's lease expire after the process has started, while the health check is still
    // failing. The create must report an unknown outcome, and a later probe must find the process.
    let _cleanup = ProcessCleanup { host: &host };
    let waiting = values(json!({"command": ["sleep", "1000"], "health": {"command": "false"}}));
    retry_with_longer_timeouts(async |time_scale| {
        let lease = Duration::from_millis(1500).mul_f64(time_scale);
        call.lease.send(BootTime::now().after(lease)).unwrap();
        let failure = create(&provider, &call, PROCESS, &waiting)
            .await
            .unwrap_err();
        assert_eq!(failure.class, FailureClass::Aborted);
        if failure.verdict == FailureEffect::NothingDone {
            return Err("the lease expired before the process was launched".to_owned());
        }
        assert_eq!(failure.verdict, FailureEffect::Unknown);
        let next = host.call("late-1", 2);
        let aim = Aim::new(ActionKind::Create, Some(&waiting));
        let Observed::Present(observed) = probe(&provider, &next, PROCESS, aim).await else {
            return Err("the lease expired before the process was running".to_owned());
        };
        assert!(!observed.as_aimed, "{:?}", format_differences(&observed));
        assert_eq!(
            delete(&provider, &next, PROCESS, &observed.made)
                .await
                .unwrap(),
            Applied::Deleted
        );
        assert!(!is_running(&pid(&observed.made)));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn orphans_of_killed_supervisor_are_killed_before_restart() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let _cleanup = ProcessCleanup { host: &host };
    let call = host.call("strays-1", 1);
    let script = format!(
        "setsid sh -c 'echo $$ > {}; exec sleep 1000' & exec sleep 1000",
        host.path("stray")
    );
    let wanted = values(json!({"command": script}));
    let created = expect_done(create(&provider, &call, PROCESS, &wanted).await);
    let stray = || {
        let pid = fs::read_to_string(host.path("stray")).unwrap_or_default();
        pid.trim().to_owned()
    };
    eventually_async("the stray runs", async || !stray().is_empty()).await;
    let left = stray();
    let state = fs::read_to_string(record(&host).join("state.json")).unwrap();
    let state: serde_json::Value = serde_json::from_str(&state).unwrap();
    kill(&state["supervisor"]["pid"].to_string());
    eventually_async("the process has ended too", async || {
        !is_running(&pid(&created))
    })
    .await;
    assert!(is_running(&left));
    eventually_async("the supervisor is reported as killed", async || {
        let observed = expect_present(read(&provider, &call, PROCESS, &created).await);
        format_differences(&observed) == ["supervisor: \"alive\" is \"killed\""]
    })
    .await;
    fs::remove_file(host.path("stray")).unwrap();
    let repaired = expect_done(update(&provider, &call, PROCESS, &created, &wanted).await);
    assert!(!is_running(&left) && is_running(&pid(&repaired)));
    eventually_async("the new stray runs", async || !stray().is_empty()).await;
    let left = stray();
    assert_eq!(
        delete(&provider, &call, PROCESS, &repaired).await.unwrap(),
        Applied::Deleted
    );
    assert!(!is_running(&left) && !is_running(&pid(&repaired)));
}

#[tokio::test]
async fn hanging_health_command_is_bounded_by_health_timeout() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let _cleanup = ProcessCleanup { host: &host };
    retry_with_longer_timeouts(async |time_scale| {
        let seconds = 0.5 * time_scale;
        let health = json!({"command": "sleep 1000", "timeout_seconds": seconds});
        let wanted = values(json!({"command": ["sleep", "1000"], "health": health}));
        let failure = create(&provider, &host.call("hangs-1", 1), PROCESS, &wanted)
            .await
            .unwrap_err();
        let expected = format!("not healthy within {seconds} seconds: ");
        assert!(failure.message.starts_with(&expected), "{failure}");
        assert_eq!(failure.verdict, FailureEffect::NothingDone);
        let used_default_timeout = failure.message.contains("no response within 5 s");
        assert!(!used_default_timeout || seconds > 5.0, "{failure}");
        let check_timed_out = failure.message.contains("no response");
        check_timed_out.then_some(()).ok_or(failure.message)
    })
    .await;
}

#[tokio::test]
async fn process_log_size_is_bounded() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let call = host.call("1", 1);
    // Prints several MiB per second, forever.
    let chatty = values(json!({
        "command": "while :; do head -c 500000 /dev/zero; sleep 0.02; done", "stop_timeout_seconds": 0.1,
    }));
    let created = expect_done(create(&provider, &call, PROCESS, &chatty).await);
    let records = fs::read_dir(host.path("host/processes")).unwrap();
    let log = records.flatten().next().unwrap().path().join("log");
    let length = || fs::metadata(&log).unwrap().len();
    let mut longest = 0;
    eventually_async("the log is truncated", async || {
        longest = longest.max(length());
        length() < longest
    })
    .await;
    let text = log_tail(&provider, &call, 1_000).await.unwrap();
    assert!(text.len() <= 1_100, "{}", text.len());
    assert_eq!(
        delete(&provider, &call, PROCESS, &created).await,
        Ok(Applied::Deleted)
    );
}

#[tokio::test]
async fn failed_start_quotes_only_its_own_output() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let _cleanup = ProcessCleanup { host: &host };
    let fail = async |text: &str, token| {
        let wanted = values(json!({"command": format!("printf '%s!\\n' {text}; exit 1")}));
        let created = create(&provider, &host.call("typo-1", token), PROCESS, &wanted).await;
        created.unwrap_err().message
    };
    let first = fail("first", 1).await;
    assert!(first.contains("first!"), "{first}");
    let second = fail("second", 2).await;
    assert!(
        second.contains("second!") && !second.contains("first!"),
        "{second}"
    );
}
