//! The guard: no command outlives its engine or its lease. By how long depends on the machine too, and is not measured here.

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::pin::pin;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::support::{Call, Host, create, done, found, prior, runs, values, with_enough_time};
use anneal_provider::{
    BootTime, CommandProvider, Companion, FailureClass, Provider, ReadRequest, Verdict,
};
use anneal_test_support::{PATIENCE, eventually_async};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

const COMMAND: &str = "Anneal::Command";

fn provider() -> CommandProvider {
    CommandProvider::new(Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    })
}

/// A script that writes its own pid and that of a child in its group, and then hangs.
fn hangs(host: &Host) -> String {
    format!(
        "sleep 1000 & echo $! > {}; echo $$ > {}; wait",
        host.path("child"),
        host.path("parent")
    )
}

/// The pids of the hanging script, if it has come to hang.
fn hung(host: &Host) -> Option<[String; 2]> {
    let pid = |name: &str| {
        let pid = fs::read_to_string(host.path(name)).unwrap_or_default();
        Some(pid.trim().to_owned()).filter(|pid| !pid.is_empty())
    };
    Some([pid("child")?, pid("parent")?])
}

/// Waits until the hanging script runs, and gives its pids.
async fn hanging(host: &Host) -> [String; 2] {
    eventually_async("the script runs", async || hung(host).is_some()).await;
    hung(host).expect("it has just been there")
}

async fn all_end(pids: &[String]) {
    eventually_async("every process of the group has ended", async || {
        !pids.iter().any(|pid| runs(pid))
    })
    .await;
}

#[tokio::test]
async fn a_command_that_hangs_is_killed_with_its_group() {
    with_enough_time(async |times| {
        let (host, provider) = (Host::of_its_own_cluster(), provider());
        let seconds = 0.5 * times;
        let script = format!("echo slow >&2; {}", hangs(&host));
        let wanted = values(json!({"create": script, "timeout_seconds": seconds}));
        let failure = create(&provider, &host.call("1", 1), COMMAND, &wanted)
            .await
            .unwrap_err();
        let pids = hung(&host).ok_or_else(|| failure.message.clone())?;
        assert_eq!(
            failure.message,
            format!("`create` timed out after {seconds} seconds and was killed: slow")
        );
        all_end(&pids).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn what_a_finished_command_left_in_its_group_is_ended_but_a_service_stays() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let script = format!(
        "sleep 1000 & echo $! > {}; setsid sh -c 'echo $$ > {}; exec sleep 1000' & \
         while ! [ -s {} ]; do sleep 0.01; done; echo '{{\"id\": \"x\"}}'",
        host.path("child"),
        host.path("parent"),
        host.path("parent")
    );
    let call = host.call("1", 1);
    let wanted = values(json!({"create": script}));
    let made = tokio::time::timeout(PATIENCE, create(&provider, &call, COMMAND, &wanted)).await;
    let made = done(made.expect("the open output of what it left behind must not be waited for"));
    let [child, service] = hanging(&host).await;
    all_end(std::slice::from_ref(&child)).await;
    let said = format!(
        "process {child} (sleep) was left in the background by `create`, and ended with it: what is to run on is an \
         Anneal::Process"
    );
    assert_eq!(made.attributes["ended_processes"], said.as_str());
    assert!(runs(&service));
    kill_process(
        Pid::from_raw(service.parse().unwrap()).unwrap(),
        Signal::KILL,
    )
    .unwrap();
}

#[tokio::test]
async fn a_dropped_call_kills_its_command() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let call = host.call("1", 1);
    let wanted = values(json!({"create": hangs(&host)}));
    let pids = tokio::select! {
        ended = create(&provider, &call, COMMAND, &wanted) => panic!("it hangs, but {ended:?}"),
        pids = hanging(&host) => pids,
    };
    all_end(&pids).await;
}

#[tokio::test]
async fn a_cancelled_call_kills_its_command_and_is_no_verdict() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let call = host.call("1", 1);
    let wanted = values(json!({"create": hangs(&host)}));
    let cancel = async {
        let pids = hanging(&host).await;
        call.ctx.cancel.cancel();
        pids
    };
    let (ended, pids) = tokio::join!(create(&provider, &call, COMMAND, &wanted), cancel);
    let failure = ended.unwrap_err();
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Aborted, Verdict::Unknown)
    );
    all_end(&pids).await;
}

#[tokio::test]
async fn a_command_lives_as_long_as_its_lease_grows_and_no_longer() {
    with_enough_time(async |times| {
        let (host, provider) = (Host::of_its_own_cluster(), provider());
        let call = host.call("1", 1);
        let lease = Duration::from_millis(600).mul_f64(times);
        let renew = || call.lease.send(BootTime::now().after(lease)).unwrap();
        renew();
        let wanted = values(json!({"create": hangs(&host)}));
        let mut action = pin!(create(&provider, &call, COMMAND, &wanted));
        let grows = async {
            let mut hung_since = None;
            while hung_since.is_none_or(|at: Instant| at.elapsed() < lease * 2) {
                tokio::time::sleep(lease / 6).await;
                renew();
                hung_since = hung_since.or(hung(&host).map(|_| Instant::now()));
            }
            hung(&host).expect("it has been there")
        };
        let pids = tokio::select! {
            ended = &mut action => return Err(format!("while the lease grew: {ended:?}")),
            pids = grows => pids,
        };
        let failure = action.await.unwrap_err();
        assert_eq!(
            (failure.class, failure.verdict),
            (FailureClass::Aborted, Verdict::Unknown)
        );
        all_end(&pids).await;

        let late = values(json!({"create": format!("touch {}", host.path("late"))}));
        let failure = create(&provider, &call, COMMAND, &late).await.unwrap_err();
        assert_eq!(
            (failure.class, failure.verdict),
            (FailureClass::Aborted, Verdict::NothingDone)
        );
        assert!(!fs::exists(host.path("late")).unwrap());
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn two_engines_of_a_host_never_act_on_one_instance_at_once() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let (first, second) = (host.call("1", 1), host.call("1", 2));
    let (hung, next) = (
        values(json!({"create": hangs(&host)})),
        values(json!({"create": "true"})),
    );
    let both = async {
        let pids = hanging(&host).await;
        let failure = create(&provider, &second, COMMAND, &next)
            .await
            .unwrap_err();
        assert!(failure.message.contains("another engine"), "{failure}");
        assert_eq!(failure.verdict, Verdict::NothingDone);
        pids
    };
    let pids = tokio::select! {
        ended = create(&provider, &first, COMMAND, &hung) => panic!("it hangs, but {ended:?}"),
        pids = both => pids,
    };
    // The first call is lost, and the second is repeated: the lock is free as soon as the group is gone.
    eventually_async("the lock is free", async || {
        match create(&provider, &second, COMMAND, &next).await {
            Ok(_) => true,
            Err(failure) if failure.message.contains("another engine") => false,
            Err(failure) => panic!("{failure}"),
        }
    })
    .await;
    assert!(!pids.iter().any(|pid| runs(pid)));
}

#[tokio::test]
async fn a_look_that_nobody_was_assigned_disturbs_no_action() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let (acting, looking) = (host.call("1", 1), host.call("1", 0));
    let wanted = values(json!({"create": hangs(&host), "read": "true"}));
    let made = anneal_provider::Made {
        physical_id: "x".to_owned(),
        ..Default::default()
    };
    let look = async {
        hanging(&host).await;
        let aim = None;
        let prior = anneal_provider::Prior {
            properties: Some(&wanted),
            ..prior(&made)
        };
        provider
            .read(
                &looking.ctx,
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
        ended = create(&provider, &acting, COMMAND, &wanted) => panic!("it hangs, but {ended:?}"),
        seen = look => seen,
    };
    assert!(found(seen).as_aimed);
}

#[tokio::test]
async fn a_call_whose_time_ends_still_hears_how_its_command_ended() {
    with_enough_time(async |times| {
        let (host, provider) = (Host::of_its_own_cluster(), provider());
        let mut call = host.call("1", 1);
        // The last second of it is for the report.
        let time = Duration::from_secs(1) + Duration::from_millis(800).mul_f64(times);
        call.ctx.not_after = BootTime::now().after(time);
        let wanted = values(json!({"create": format!("echo slow >&2; {}", hangs(&host))}));
        let failure = create(&provider, &call, COMMAND, &wanted)
            .await
            .unwrap_err();
        let in_time = !call.ctx.not_after.has_passed();
        let (Some(pids), true) = (hung(&host), in_time) else {
            return Err(format!(
                "the engine would not have waited for it: {failure}"
            ));
        };
        assert_eq!(failure.verdict, Verdict::NothingDone, "{failure:?}");
        assert!(
            failure.message.contains("timed out") && failure.message.ends_with("slow"),
            "{failure}"
        );
        all_end(&pids).await;
        Ok(())
    })
    .await;
}

/// An engine of its own, that can be frozen and killed: a shell that holds the guard's pipe open.
struct Engine {
    shell: Child,
}

impl Engine {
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

    /// The processes that hold the pipe, without the guard.
    fn holders(&self) -> Vec<Pid> {
        let children = |pid: u32| {
            let listed =
                fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
            listed
                .split_whitespace()
                .map(|pid| pid.parse::<u32>().unwrap())
                .collect::<Vec<_>>()
        };
        let is_guard = |pid: &u32| {
            fs::read(format!("/proc/{pid}/cmdline"))
                .is_ok_and(|line| line.windows(5).any(|word| word == b"guard"))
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
        for pid in self.holders() {
            // Fails if it has ended meanwhile.
            let _ = kill_process(pid, signal);
        }
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.shell.wait();
    }
}

#[tokio::test]
async fn a_frozen_engines_command_ends_with_the_lease() {
    with_enough_time(async |times| {
        let host = Host::of_its_own_cluster();
        let call = host.call("1", 1);
        let lease_end = BootTime::now().after(Duration::from_millis(1500).mul_f64(times));
        call.lease.send(lease_end).unwrap();
        let engine = Engine::start(&host, &call, &hangs(&host));
        eventually_async("the script hangs or the lease ends", async || {
            hung(&host).is_some() || lease_end.has_passed()
        })
        .await;
        if hung(&host).is_none() {
            return Err("the lease ended before the script hung".to_owned());
        }
        let pids = hanging(&host).await;
        engine.signal(Signal::STOP);
        let run = pids.iter().all(|pid| runs(pid));
        if !run && lease_end.has_passed() {
            return Err("the lease ended before the engine was frozen".to_owned());
        }
        assert!(run, "it must have the whole of its lease");
        all_end(&pids).await;
        assert!(
            lease_end.has_passed(),
            "it must have the whole of its lease"
        );
        engine.signal(Signal::CONT);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_killed_engines_command_ends_at_once() {
    let host = Host::of_its_own_cluster();
    let call = host.call("1", 1);
    let engine = Engine::start(&host, &call, &hangs(&host));
    let pids = hanging(&host).await;
    drop(engine);
    all_end(&pids).await;
    let lease_end = *call.lease.borrow();
    assert!(
        !lease_end.has_passed(),
        "it was not the lease that ended it"
    );
}

#[tokio::test]
async fn a_killed_guards_command_is_ended_by_its_engine_with_all_that_it_started() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    let call = host.call("1", 1);
    let wanted = values(json!({"create": hangs(&host)}));
    let kill = async {
        let pids = hanging(&host).await;
        let stat = fs::read_to_string(format!("/proc/{}/stat", pids[1])).unwrap();
        let guard = stat.rsplit_once(')').unwrap().1.split_whitespace().nth(1);
        let guard = Pid::from_raw(guard.unwrap().parse().unwrap()).unwrap();
        kill_process(guard, Signal::KILL).unwrap();
        pids
    };
    let (ended, pids) = tokio::join!(create(&provider, &call, COMMAND, &wanted), kill);
    let failure = ended.unwrap_err();
    assert_eq!(failure.verdict, Verdict::Unknown);
    assert_eq!(failure.message, "the command's guard was killed");
    assert!(!pids.iter().any(|pid| runs(pid)), "both have ended by then");
}

#[tokio::test]
async fn what_can_not_be_run_at_all_was_never_begun() {
    let (host, provider) = (Host::of_its_own_cluster(), provider());
    // Its interpreter is not there, which is found out no sooner than by running it.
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
        (FailureClass::Permanent, &Verdict::NothingDone),
        "{failure}"
    );
    assert!(
        failure.message.starts_with("cannot run") && failure.message.contains("No such file"),
        "{failure}"
    );
    // One that ends with the same code by itself has run.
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

/// As under `sudo`: the command becomes root's, and its guard, which is somebody else's, may not kill it. The guard is given the
/// right to change users, and with it the command, so that no program has to be there which makes anybody root.
#[tokio::test]
async fn a_command_that_becomes_another_users_is_told_of_and_its_instance_stays_locked() {
    use std::os::unix::fs::PermissionsExt;
    if !rustix::process::geteuid().is_root() {
        eprintln!("needs root, to be somebody else");
        return;
    }
    let host = Host::new();
    let open =
        |path: &str, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    let (guard, program) = (host.path("guard"), host.path("program"));
    open(&host.path(""), 0o755);
    let companion = fs::read(env!("CARGO_BIN_EXE_anneal-companion")).unwrap();
    anneal_test_support::write_executable(&program, companion);
    let may = "--inh-caps=+setuid,+setgid --ambient-caps=+setuid,+setgid";
    let nobody =
        format!("exec setpriv --reuid=65534 --regid=65534 --clear-groups {may} {program} \"$@\"");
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
    // The command itself is root's, or only what it has started.
    for (instance, script) in [
        ("1", format!("exec {as_root}")),
        ("2", format!("{as_root}; echo over")),
    ] {
        let wanted = values(json!({"create": script, "timeout_seconds": 1}));
        let failure = create(&provider, &host.call(instance, 1), COMMAND, &wanted)
            .await
            .unwrap_err();
        let pid = fs::read_to_string(&file).unwrap().trim().to_owned();
        let is_told = failure.message.contains(&format!("process {pid} runs on"));
        let again = create(&provider, &host.call(instance, 2), COMMAND, &wanted).await;
        let still_runs = runs(&pid);
        kill_process(Pid::from_raw(pid.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
        assert!(
            is_told && failure.verdict == Verdict::Unknown,
            "{failure:?}"
        );
        assert!(still_runs);
        let busy = again.unwrap_err();
        assert!(
            busy.message.contains("still acts on this instance"),
            "{busy}"
        );
    }
}
