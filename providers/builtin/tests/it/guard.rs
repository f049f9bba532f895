//! Tests that the guard process kills a command when its engine dies or its lease expires. The kill
//! latency depends on the machine and is not measured.

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::pin::pin;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::support::{
    Call, Host, create, expect_done, expect_present, is_running, prior, retry_with_longer_timeouts,
    values,
};
use anneal_provider::{
    BootTime, CommandProvider, Companion, FailureClass, FailureEffect, Provider, ReadRequest,
};
use anneal_test_support::{TEST_TIMEOUT, eventually_async, skip};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

const COMMAND: &str = "Anneal::Command";

fn provider() -> CommandProvider {
    CommandProvider::new(Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    })
}

/// Returns a script that records its own pid and the pid of a child in its process group, then
/// hangs.
fn hanging_script(host: &Host) -> String {
    format!(
        "sleep 1000 & echo $! > {}; echo $$ > {}; wait",
        host.path("child"),
        host.path("parent")
    )
}

/// Returns the pids recorded by the hanging script, or `None` if they are not written yet.
fn recorded_pids(host: &Host) -> Option<[String; 2]> {
    let pid = |name: &str| {
        let pid = fs::read_to_string(host.path(name)).unwrap_or_default();
        Some(pid.trim().to_owned()).filter(|pid| !pid.is_empty())
    };
    Some([pid("child")?, pid("parent")?])
}

/// Waits for the hanging script to start and returns its pids.
async fn until_hanging(host: &Host) -> [String; 2] {
    eventually_async("the script runs", async || recorded_pids(host).is_some()).await;
    recorded_pids(host).expect("the pids should be recorded")
}

async fn until_all_exit(pids: &[String]) {
    eventually_async("every process of the group has ended", async || {
        !pids.iter().any(|pid| is_running(pid))
    })
    .await;
}

#[tokio::test]
async fn hanging_command_is_killed_with_its_process_group() {
    retry_with_longer_timeouts(async |time_scale| {
        let (host, provider) = (Host::with_unique_cluster(), provider());
        let seconds = 0.5 * time_scale;
        let script = format!("echo slow >&2; {}", hanging_script(&host));
        let wanted = values(json!({"create": script, "timeout_seconds": seconds}));
        let failure = create(&provider, &host.call("1", 1), COMMAND, &wanted)
            .await
            .unwrap_err();
        let pids = recorded_pids(&host).ok_or_else(|| failure.message.clone())?;
        let expected = format!("`create` timed out after {seconds} seconds and was killed: slow");
        assert_eq!(failure.message.lines().next(), Some(&*expected));
        until_all_exit(&pids).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn timeout_also_kills_a_child_in_another_session() {
    retry_with_longer_timeouts(async |time_scale| {
        let (host, provider) = (Host::with_unique_cluster(), provider());
        let script = format!("setsid {}", hanging_script(&host));
        let wanted = values(json!({"create": script, "timeout_seconds": 0.5 * time_scale}));
        let failure = create(&provider, &host.call("1", 1), COMMAND, &wanted)
            .await
            .unwrap_err();
        let pids = recorded_pids(&host).ok_or_else(|| failure.message.clone())?;
        assert!(failure.message.contains("was killed"), "{failure}");
        until_all_exit(&pids).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn background_children_are_killed_but_new_session_survives() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let script = format!(
        "sleep 1000 & echo $! > {}; setsid sh -c 'echo $$ > {}; exec sleep 1000' & \
         while ! [ -s {} ]; do sleep 0.01; done; echo '{{\"id\": \"x\"}}'",
        host.path("child"),
        host.path("parent"),
        host.path("parent")
    );
    let call = host.call("1", 1);
    let wanted = values(json!({"create": script}));
    let object =
        tokio::time::timeout(TEST_TIMEOUT, create(&provider, &call, COMMAND, &wanted)).await;
    let object = expect_done(
        object.expect("the call should not wait for pipes held open by background processes"),
    );
    let [child, service] = until_hanging(&host).await;
    until_all_exit(std::slice::from_ref(&child)).await;
    let expected = format!(
        "process {child} (sleep) was started in the background by `create` and killed when the \
         command exited; use Anneal::Process for long-running processes"
    );
    assert_eq!(object.attributes["ended_processes"], expected.as_str());
    assert!(is_running(&service));
    kill_process(
        Pid::from_raw(service.parse().unwrap()).unwrap(),
        Signal::KILL,
    )
    .unwrap();
}

#[tokio::test]
async fn dropped_call_kills_its_command() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let call = host.call("1", 1);
    let wanted = values(json!({"create": hanging_script(&host)}));
    let pids = tokio::select! {
        ended = create(&provider, &call, COMMAND, &wanted) => panic!("the command should hang, but returned {ended:?}"),
        pids = until_hanging(&host) => pids,
    };
    until_all_exit(&pids).await;
}

#[tokio::test]
async fn cancelled_call_kills_command_with_unknown_outcome() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let call = host.call("1", 1);
    let wanted = values(json!({"create": hanging_script(&host)}));
    let cancel = async {
        let pids = until_hanging(&host).await;
        call.ctx.cancel.cancel();
        pids
    };
    let (ended, pids) = tokio::join!(create(&provider, &call, COMMAND, &wanted), cancel);
    let failure = ended.unwrap_err();
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Aborted, FailureEffect::Unknown)
    );
    until_all_exit(&pids).await;
}

#[tokio::test]
async fn command_runs_only_while_lease_is_renewed() {
    retry_with_longer_timeouts(async |time_scale| {
        let (host, provider) = (Host::with_unique_cluster(), provider());
        let call = host.call("1", 1);
        let lease = Duration::from_millis(600).mul_f64(time_scale);
        let renew = || call.lease.send(BootTime::now().after(lease)).unwrap();
        renew();
        let wanted = values(json!({"create": hanging_script(&host)}));
        let mut action = pin!(create(&provider, &call, COMMAND, &wanted));
        let renewals = async {
            let mut hung_since = None;
            while hung_since.is_none_or(|at: Instant| at.elapsed() < lease * 2) {
                tokio::time::sleep(lease / 6).await;
                renew();
                hung_since = hung_since.or(recorded_pids(&host).map(|_| Instant::now()));
            }
            recorded_pids(&host).expect("the pids should be recorded")
        };
        let pids = tokio::select! {
            ended = &mut action => return Err(format!("the call ended while the lease was being renewed: {ended:?}")),
            pids = renewals => pids,
        };
        let failure = action.await.unwrap_err();
        assert_eq!(
            (failure.class, failure.verdict),
            (FailureClass::Aborted, FailureEffect::Unknown)
        );
        until_all_exit(&pids).await;

        let late = values(json!({"create": format!("touch {}", host.path("late"))}));
        let failure = create(&provider, &call, COMMAND, &late).await.unwrap_err();
        assert_eq!(
            (failure.class, failure.verdict),
            (FailureClass::Aborted, FailureEffect::NothingDone)
        );
        assert!(!fs::exists(host.path("late")).unwrap());
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn engines_on_one_host_cannot_run_an_instance_concurrently() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let (first, second) = (host.call("1", 1), host.call("1", 2));
    let (hung, next) = (
        values(json!({"create": hanging_script(&host)})),
        values(json!({"create": "true"})),
    );
    let both = async {
        let pids = until_hanging(&host).await;
        let failure = create(&provider, &second, COMMAND, &next)
            .await
            .unwrap_err();
        assert!(failure.message.contains("another engine"), "{failure}");
        assert_eq!(failure.verdict, FailureEffect::NothingDone);
        pids
    };
    let pids = tokio::select! {
        ended = create(&provider, &first, COMMAND, &hung) => panic!("the command should hang, but returned {ended:?}"),
        pids = both => pids,
    };
    // `select!` has dropped the first call, which kills its command. The second call can take the
    // instance's lock only after that command's process group has exited, so retry until then.
    eventually_async("the lock is free", async || {
        match create(&provider, &second, COMMAND, &next).await {
            Ok(_) => true,
            Err(failure) if failure.message.contains("another engine") => false,
            Err(failure) => panic!("{failure}"),
        }
    })
    .await;
    assert!(!pids.iter().any(|pid| is_running(pid)));
}

#[tokio::test]
async fn background_read_does_not_disturb_running_action() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let (acting, reading) = (host.call("1", 1), host.call("1", 0));
    let wanted = values(json!({"create": hanging_script(&host), "read": "true"}));
    let object = anneal_provider::ObjectState {
        physical_id: "x".to_owned(),
        ..Default::default()
    };
    let look = async {
        until_hanging(&host).await;
        let aim = None;
        let prior = anneal_provider::Prior {
            properties: Some(&wanted),
            ..prior(&object)
        };
        provider
            .read(
                &reading.ctx,
                ReadRequest {
                    type_name: COMMAND,
                    prior,
                    aim,
                },
            )
            .await
            .unwrap()
    };
    let seen = tokio::select! {
        ended = create(&provider, &acting, COMMAND, &wanted) => panic!("the command should hang, but returned {ended:?}"),
        seen = look => seen,
    };
    assert!(expect_present(seen).as_aimed);
}

#[tokio::test]
async fn command_timeout_is_reported_before_call_deadline() {
    retry_with_longer_timeouts(async |time_scale| {
        let (host, provider) = (Host::with_unique_cluster(), provider());
        let mut call = host.call("1", 1);
        // The provider stops a command one second before the call's deadline, to have time to
        // report the result. Add that second to the time that the command may run.
        let time = Duration::from_secs(1) + Duration::from_millis(800).mul_f64(time_scale);
        call.ctx.not_after = BootTime::now().after(time);
        let wanted = values(json!({"create": format!("echo slow >&2; {}", hanging_script(&host))}));
        let failure = create(&provider, &call, COMMAND, &wanted)
            .await
            .unwrap_err();
        let in_time = !call.ctx.not_after.has_passed();
        let (Some(pids), true) = (recorded_pids(&host), in_time) else {
            return Err(format!(
                "the script did not start or the call missed its deadline: {failure}"
            ));
        };
        assert_eq!(failure.verdict, FailureEffect::NothingDone, "{failure:?}");
        let cause = failure.message.lines().next().unwrap();
        assert!(
            cause.contains("timed out") && cause.ends_with("slow"),
            "{failure}"
        );
        until_all_exit(&pids).await;
        Ok(())
    })
    .await;
}

/// A fake engine that can be stopped and killed: a shell that holds the guard's pipe open.
struct FakeEngine {
    shell: Child,
}

impl FakeEngine {
    fn start(host: &Host, call: &Call, script: &str) -> Self {
        let order = json!({
            "lock": host.path("host/locks/frozen"), "lease_end": *call.ctx.lease.borrow(),
            "not_after": u64::MAX, "timeout_ms": null, "program": ["sh", "-c", script],
            "environment": [], "working_directory": null,
        });
        let mut shell = Command::new("sh")
            .args(["-c", "(cat; exec sleep 1000) | \"$GUARD\" guard"])
            .env("GUARD", env!("CARGO_BIN_EXE_anneal-companion"))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        writeln!(shell.stdin.take().unwrap(), "{order}").unwrap();
        Self { shell }
    }

    /// Returns the processes that hold the pipe open, excluding the guard.
    fn pipe_holders(&self) -> Vec<Pid> {
        let children = |pid: u32| {
            let listed =
                fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
            listed
                .split_whitespace()
                .map(|pid| pid.parse::<u32>().unwrap())
                .collect::<Vec<_>>()
        };
        // Match the whole argument: until the subshell runs `sleep`, its script contains the word.
        let is_guard = |pid: &u32| {
            fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.ends_with(b"\0guard\0"))
        };
        let mut all = vec![self.shell.id()];
        let mut at = 0;
        while at < all.len() {
            all.extend(children(all[at]).iter().filter(|pid| !is_guard(pid)));
            at += 1;
        }
        all.iter()
            .filter_map(|pid| Pid::from_raw(i32::try_from(*pid).ok()?))
            .collect()
    }

    fn signal(&self, signal: Signal) {
        for pid in self.pipe_holders() {
            // Ignore the error, because the process may have exited since it was listed.
            let _ = kill_process(pid, signal);
        }
    }
}

impl Drop for FakeEngine {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.shell.wait();
    }
}

#[tokio::test]
async fn frozen_engine_command_is_killed_at_lease_expiry() {
    retry_with_longer_timeouts(async |time_scale| {
        let host = Host::with_unique_cluster();
        let call = host.call("1", 1);
        let lease_end = BootTime::now().after(Duration::from_millis(1500).mul_f64(time_scale));
        call.lease.send(lease_end).unwrap();
        let engine = FakeEngine::start(&host, &call, &hanging_script(&host));
        eventually_async("the script hangs or the lease ends", async || {
            recorded_pids(&host).is_some() || lease_end.has_passed()
        })
        .await;
        if recorded_pids(&host).is_none() {
            return Err("the lease ended before the script hung".to_owned());
        }
        let pids = until_hanging(&host).await;
        engine.signal(Signal::STOP);
        let run = pids.iter().all(|pid| is_running(pid));
        if !run && lease_end.has_passed() {
            return Err("the lease ended before the engine was frozen".to_owned());
        }
        assert!(run, "the command should run until the lease expires");
        until_all_exit(&pids).await;
        assert!(
            lease_end.has_passed(),
            "the command should run until the lease expires"
        );
        engine.signal(Signal::CONT);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn killed_engine_command_is_killed_immediately() {
    let host = Host::with_unique_cluster();
    let call = host.call("1", 1);
    let engine = FakeEngine::start(&host, &call, &hanging_script(&host));
    let pids = until_hanging(&host).await;
    drop(engine);
    until_all_exit(&pids).await;
    let lease_end = *call.lease.borrow();
    assert!(
        !lease_end.has_passed(),
        "the command should be killed before the lease expires"
    );
}

#[tokio::test]
async fn engine_kills_process_group_when_guard_dies() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let call = host.call("1", 1);
    let wanted = values(json!({"create": hanging_script(&host)}));
    let kill = async {
        let pids = until_hanging(&host).await;
        let stat = fs::read_to_string(format!("/proc/{}/stat", pids[1])).unwrap();
        let guard = stat.rsplit_once(')').unwrap().1.split_whitespace().nth(1);
        let guard = Pid::from_raw(guard.unwrap().parse().unwrap()).unwrap();
        kill_process(guard, Signal::KILL).unwrap();
        pids
    };
    let (ended, pids) = tokio::join!(create(&provider, &call, COMMAND, &wanted), kill);
    let failure = ended.unwrap_err();
    assert_eq!(failure.verdict, FailureEffect::Unknown);
    assert_eq!(
        failure.message,
        "the process that supervises the command was killed"
    );
    assert!(
        !pids.iter().any(|pid| is_running(pid)),
        "both processes should have exited"
    );
}

#[tokio::test]
async fn exec_failure_is_permanent_and_has_no_effect() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    // The missing interpreter is only detected when the script is executed.
    let script = host.path("script");
    anneal_test_support::write_executable(&script, "#!/no/such/interpreter\n");
    let failure = create(
        &provider,
        &host.call("1", 1),
        COMMAND,
        &values(json!({"create": [script]})),
    )
    .await
    .unwrap_err();
    assert_eq!(
        (failure.class, &failure.verdict),
        (FailureClass::Permanent, &FailureEffect::NothingDone),
        "{failure}"
    );
    assert!(
        failure.message.starts_with("cannot run") && failure.message.contains("No such file"),
        "{failure}"
    );
    // Exit code 126 conventionally means "cannot execute". A command that starts and then exits
    // with 126 must not be mistaken for a command that could not start.
    let failure = create(
        &provider,
        &host.call("2", 1),
        COMMAND,
        &values(json!({"create": "echo cannot run >&2; exit 126"})),
    )
    .await
    .unwrap_err();
    assert_eq!(failure.class, FailureClass::Transient);
}

/// Simulates `sudo`: the command switches to root, so its unprivileged guard process cannot kill
/// it. To avoid needing a setuid binary, the test lets the command inherit `CAP_SETUID` and
/// `CAP_SETGID` from the guard.
#[tokio::test]
async fn unkillable_command_is_reported_and_keeps_instance_locked() {
    use std::os::unix::fs::PermissionsExt;
    if !rustix::process::geteuid().is_root() {
        skip("needs root, to switch users");
    }
    let host = Host::new();
    let open =
        |path: &str, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    let (guard, program) = (host.path("guard"), host.path("program"));
    open(&host.path(""), 0o755);
    let companion = fs::read(env!("CARGO_BIN_EXE_anneal-companion")).unwrap();
    anneal_test_support::write_executable(&program, companion);
    let capabilities = "--inh-caps=+setuid,+setgid --ambient-caps=+setuid,+setgid";
    let nobody = format!(
        "exec setpriv --reuid=65534 --regid=65534 --clear-groups {capabilities} {program} \"$@\""
    );
    fs::write(&guard, format!("#!/bin/sh\n{nobody}\n")).unwrap();
    open(&guard, 0o755);
    fs::create_dir(host.path("host")).unwrap();
    std::os::unix::fs::chown(host.path("host"), Some(65534), Some(65534)).unwrap();

    let provider = CommandProvider::new(Companion {
        program: PathBuf::from(guard),
    });
    let file = host.path("pid");
    let as_root = format!(
        "setpriv --reuid=0 --regid=0 --clear-groups sh -c 'echo $$ > {file}; exec sleep 1000'"
    );
    // Test two cases: the command itself becomes root through `exec`, or the command stays
    // unprivileged and starts a child that runs as root.
    for (instance, script) in [
        ("1", format!("exec {as_root}")),
        ("2", format!("{as_root}; echo over")),
    ] {
        let wanted = values(json!({"create": script, "timeout_seconds": 1}));
        let failure = create(&provider, &host.call(instance, 1), COMMAND, &wanted)
            .await
            .unwrap_err();
        let pid = fs::read_to_string(&file).unwrap().trim().to_owned();
        let is_reported = failure
            .message
            .contains(&format!("process {pid} is still running"));
        let again = create(&provider, &host.call(instance, 2), COMMAND, &wanted).await;
        let still_runs = is_running(&pid);
        kill_process(Pid::from_raw(pid.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
        assert!(
            is_reported && failure.verdict == FailureEffect::Unknown,
            "{failure:?}"
        );
        assert!(still_runs);
        let busy = again.unwrap_err();
        assert!(
            busy.message
                .contains("is still running a command for this instance"),
            "{busy}"
        );
    }
}
