//! Measures recovery after a member is killed: how soon the member serves again, and how soon the
//! rest of the cluster resumes work.

use std::time::{Duration, Instant};

use clap::Args;

use super::{
    markdown::{head, row},
    operation::STACK,
    patch::patch_document,
    shape::{Change, Shape},
    testbed::{Testbed, at_least_one, catch_panic, up},
};

/// Number of slow actions in the engine failover test. Each takes `ACTION_SECONDS`, so that it is
/// still running when the engine is killed.
const ACTIONS: usize = 60;
const ACTION_SECONDS: u32 = 4;

/// Options for `bench restart`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of resources in the stack
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Number of cluster members
    #[arg(long, default_value_t = 3, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(3..))]
    members: usize,
    /// Timeout for each measurement, in seconds
    #[arg(long, default_value_t = 1_800)]
    time_limit: u64,
}

/// Prints the recovery time for each failure scenario.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let mut testbed = Testbed::with_size(flags.members, flags.time_limit)?;
    let template = Shape::Flat.template(flags.resources, Change::Nothing);
    testbed.write_file("bench.json", &template)?;
    testbed.timed_with_wait(&up(STACK, "bench.json"))?;
    println!("{}", head(&["what", "resources", "seconds"]));
    let print_row = |what: &str, elapsed: Duration| {
        let seconds = format!("{:.2}", elapsed.as_secs_f64());
        println!(
            "{}",
            row(&[what.to_owned(), flags.resources.to_string(), seconds])
        );
    };
    let (served, equal) = restart(&mut testbed)?;
    print_row(
        "follower killed and restarted: serves a linearizable read",
        served,
    );
    print_row(
        "follower killed and restarted: local replica is up to date",
        equal,
    );
    let recovery_time = kill_leader(&mut testbed)?;
    print_row(
        "leader killed: a single-resource patch, submitted immediately, is settled",
        recovery_time,
    );
    let failover_time = kill_engine(&mut testbed)?;
    print_row(
        "engine killed with actions in flight: the first action runs on another engine",
        failover_time,
    );
    Ok(())
}

fn leader(testbed: &Testbed) -> Result<usize, String> {
    catch_panic(|| testbed.cluster.leader())
}

fn follower(testbed: &Testbed) -> Result<usize, String> {
    Ok((leader(testbed)? + 1) % testbed.cluster.members.len())
}

fn restart(testbed: &mut Testbed) -> Result<(Duration, Duration), String> {
    let position = follower(testbed)?;
    testbed.cluster.members[position].kill();
    // Commit a change while the member is down, so that it has to catch up after the restart.
    testbed.write_file("patch.json", &patch_document(0, 1))?;
    testbed.timed_with_wait(&["stack", "patch", STACK, "-f", "patch.json"])?;
    let now = testbed.json(&["stack", "show", STACK])?;
    let start = Instant::now();
    testbed.cluster.members[position].restart();
    let show = ["stack", "show", STACK];
    // Ignore the time that `poll_until` returns, and read the clock afterwards. `poll_until`
    // returns the start of the successful attempt. That can be too early, because the CLI may wait
    // and retry within a single attempt.
    testbed.poll_until("the restarted member serves reads", start, || {
        Ok(testbed.json_from(position, &show).is_ok().then_some(()))
    })?;
    let served = start.elapsed();
    let local = [&show[..], &["--local"]].concat();
    testbed.poll_until(
        "the restarted member's replica is up to date",
        start,
        || {
            let local_view = testbed.json_from(position, &local);
            Ok((local_view.as_ref() == Ok(&now)).then_some(()))
        },
    )?;
    Ok((served, start.elapsed()))
}

fn kill_leader(testbed: &mut Testbed) -> Result<Duration, String> {
    let position = leader(testbed)?;
    let before = incarnation(testbed, position)?;
    testbed.write_file("patch.json", &patch_document(0, 2))?;
    let start = Instant::now();
    testbed.cluster.members[position].kill();
    // Resend the patch until a new leader accepts it. The CLI retries only once by itself, which
    // may not outlast the election.
    let patch = ["stack", "patch", STACK, "-f", "patch.json"];
    let ((), _) = testbed.poll_until("a new leader accepts a patch", start, || {
        Ok(testbed.timed_with_wait(&patch).is_ok().then_some(()))
    })?;
    let recovery_time = start.elapsed();
    testbed.cluster.members[position].restart();
    wait_for_all_voters(testbed)?;
    // Wait until the restarted member's engine has registered again, because it receives no
    // assignments before then. The member must first load its state, which takes seconds for a
    // large stack.
    testbed.poll_until(
        "the restarted member's engine is registered",
        Instant::now(),
        || {
            let now = incarnation(testbed, position)?;
            Ok((now.is_some() && now != before).then_some(()))
        },
    )?;
    Ok(recovery_time)
}

/// Returns the incarnation number of the engine on the member at `position`, or `None` if the
/// engine has no live lease. The number changes when a restarted engine registers.
fn incarnation(testbed: &Testbed, position: usize) -> Result<Option<u64>, String> {
    let address = testbed.cluster.members[position].address();
    let engines = testbed.json(&["engine", "list"])?;
    let mut engines = engines.as_array().into_iter().flatten();
    let live = engines.find(|engine| engine["address"] == *address && engine["lease"] == "live");
    Ok(live.and_then(|engine| engine["incarnation"].as_u64()))
}

fn kill_engine(testbed: &mut Testbed) -> Result<Duration, String> {
    testbed.write_file("slow.json", &slow_template())?;
    let position = follower(testbed)?;
    let address = testbed.cluster.members[position].address().to_owned();
    testbed.timed_commit("slow", "slow.json")?;
    testbed.poll_until("the engine has actions in flight", Instant::now(), || {
        let engines = testbed.json(&["engine", "list"])?;
        let busy =
            engines.as_array().into_iter().flatten().any(|engine| {
                engine["address"] == *address && engine["in_flight"].as_u64() > Some(0)
            });
        Ok(busy.then_some(()))
    })?;
    let start = Instant::now();
    testbed.cluster.members[position].kill();
    testbed.poll_until("a lost action runs on another engine", start, || {
        let events = testbed.json(&["stack", "events", "slow"])?;
        let mut events = events.as_array().into_iter().flatten();
        let lost = events.find(|event| event["kind"] == "unknown");
        let Some(name) = lost.and_then(|event| event["resource"].as_str()) else {
            return Ok(None);
        };
        // Wait until the interrupted action runs again. Anneal normally reads the object's state
        // before a retry. `OS::Heat::Delay` has no external object, so that read is skipped.
        let shown = testbed.json(&["resource", "show", "slow", name])?;
        let runs = ["in_flight", "settled"].map(|phase| shown["phase"] == phase);
        Ok(runs.contains(&true).then_some(()))
    })?;
    Ok(start.elapsed())
}

fn slow_template() -> String {
    let delay = format!(
        "{{\"type\": \"OS::Heat::Delay\", \"properties\": {{\"min_wait\": {ACTION_SECONDS}}}}}"
    );
    let resources: Vec<_> = (0..ACTIONS).map(|n| format!("\"d{n}\": {delay}")).collect();
    format!(
        "{{\"heat_template_version\": \"2021-04-16\", \"resources\": {{{}}}}}",
        resources.join(", ")
    )
}

fn wait_for_all_voters(testbed: &Testbed) -> Result<(), String> {
    let count = testbed.cluster.members.len();
    catch_panic(|| testbed.cluster.wait_for_voters(count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_template_is_valid_json() {
        let read: serde_json::Value = serde_json::from_str(&slow_template()).expect("JSON");
        let resources = read["resources"].as_object().expect("resources");
        assert_eq!(resources.len(), ACTIONS);
    }
}
