//! Tests that a panic in a critical task terminates the member.
//!
//! The process must log the panic and exit, so that its supervisor can restart it. After the
//! restart, the member must serve requests again.

use std::{
    thread,
    time::{Duration, Instant},
};

use anneal_test_harness::{Anneal, Launch, MemberProcess, TEST_TIMEOUT, eventually, failpoints};
use tempfile::TempDir;

/// Failpoints in the Raft task, the log writer, the apply loop and the row writer.
const POINTS: [&str; 6] = [
    "vote_before_save",
    "log_before_flush",
    "log_before_answer",
    "apply_begins",
    "group_applied",
    "rows_written",
];

/// Returns how many hits of the failpoint `point` to ignore before panicking.
///
/// The `vote*` failpoints must panic on the first hit, because a single-member cluster saves its
/// Raft vote only once, at startup.
fn hits_before_panic(point: &str) -> u32 {
    if point.starts_with("vote") { 0 } else { 6 }
}

const TEMPLATE: &str = "heat_template_version: 2021-04-16
resources:
  one: {type: 'OS::Heat::Value', properties: {value: 1}}
  two: {type: 'OS::Heat::Value', properties: {value: {get_attr: [one, value]}}}
";

/// Creates stacks until the member exits, and returns the time between the panic and the exit.
fn drive_until_exit(member: &mut MemberProcess, anneal: &Anneal, point: &str) -> Duration {
    let (mut panicked, mut n) = (None, 0);
    let mut request = None;
    eventually(
        &format!("the member exits at {point}"),
        TEST_TIMEOUT,
        || {
            if panicked.is_none() && member.log().contains("panicked at") {
                panicked = Some(Instant::now());
            }
            if member.has_exited() {
                return Ok(panicked.map_or(Duration::ZERO, |at| at.elapsed()));
            }
            // Submit from another thread, so that a slow request does not delay the polling.
            if request.as_ref().is_none_or(thread::JoinHandle::is_finished) {
                n += 1;
                let (anneal, name) = (anneal.clone(), format!("s{n}"));
                request = Some(thread::spawn(move || {
                    anneal.try_submit(&[&name, "-f", "two.yaml", "--timeout", "5s"])
                }));
            }
            Err(member.log())
        },
    )
}

#[test]
fn panic_in_critical_task_terminates_process() {
    failpoints().expect("anneal is built with the `failpoints` feature, as in `make test`");
    let mut longest = Duration::ZERO;
    for point in POINTS {
        let dir = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
        std::fs::write(dir.path().join("two.yaml"), TEMPLATE).expect("a template");
        let launch = Launch::new(dir.path().join("member"));
        let failpoint_spec = format!("{point}={}*off->panic", hits_before_panic(point));
        let mut member = MemberProcess::start_with_failpoints(launch, &failpoint_spec);
        let anneal = Anneal::against(member.address(), dir.path());
        let exit_delay = drive_until_exit(&mut member, &anneal, point);
        let status = member.exit_status().expect("the member has exited");
        let log = member.log();
        assert_eq!(status.code(), Some(1), "{point}: {status}\n{log}");
        assert!(
            log.contains(&format!("failpoint {point} panic")),
            "{point}: {log}"
        );
        println!(
            "{point}: exited {} ms after the panic",
            exit_delay.as_millis()
        );
        longest = longest.max(exit_delay);

        member.restart();
        let mut tries = 0;
        eventually("the member serves requests again", TEST_TIMEOUT, || {
            tries += 1;
            let name = format!("again{tries}");
            let result = anneal.run(&["up", &name, "-f", "two.yaml"]);
            (result.code == 0).then_some(()).ok_or(result.err)
        });
    }
    println!("at most {} ms", longest.as_millis());
}
