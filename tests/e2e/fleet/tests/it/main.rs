//! Tests of a cluster that two teams use from CI. `make bench NAME=fleet` runs 200 roots.

mod decrypt;
mod issued_credentials;
mod migration;
mod random_edits;
mod workflow;

use anneal_test_fleet::{Call, Edit, Fleet, Outcome, Role, Root, Settings, Usage, in_parallel};
use anneal_test_harness::{TEST_TIMEOUT, binary, eventually, provider, skip};
use rustix::process::Signal;

const ROOTS: usize = 10;
const RUNNERS: usize = 3;
const APPLY: &[&str] = &["apply", "--yes"];
const MIGRATION: &str = r#"resource "terraform_data" "migration" {
  provisioner "local-exec" { command = "@COMMAND@" }
}"#;

fn start(roots: usize) -> Fleet {
    start_with(Root::mixed(roots))
}

fn start_with(roots: Vec<Root>) -> Fleet {
    if !rustix::process::geteuid().is_root() {
        skip("needs root, to switch users");
    }
    Fleet::start(Settings {
        anneal: binary().to_owned(),
        provider: provider().to_owned(),
        init: env!("CARGO_BIN_EXE_fleet").into(),
        flags: vec!["--takeover-after=10s".to_owned()],
        roots,
        ..Settings::default()
    })
}

/// The steps share a fleet, because starting the cluster and creating the stacks takes longest.
#[test]
fn teams_deploy_through_reviews_a_cancellation_and_lost_hosts() {
    let fleet = start(ROOTS);
    fleet.apply_all(RUNNERS);
    assert_eq!(fleet.differences(), [""; 0]);

    review_a_change_of_the_shared_module(&fleet);
    outdate_a_review(&fleet);
    cancel_a_hung_plan(&fleet);
    lose_a_host_during_an_update(&fleet);
    lose_a_host_during_a_provisioner(&fleet);

    fleet.apply_all(RUNNERS);
    assert_eq!(fleet.differences(), [""; 0]);
    eventually("the jobs leave nothing behind", TEST_TIMEOUT, || {
        let leftovers = fleet.leftovers();
        (leftovers.is_empty().then_some(())).ok_or_else(|| leftovers.join("\n"))
    });
}

fn request_review(fleet: &Fleet, root: &Root) -> String {
    let review = fleet.job(root, Role::Planner).request_review("17");
    review.unwrap_or_else(|finished| panic!("{finished}"))
}

/// Returns a root that reads the other team's root and has a provisioner, and that root's source.
fn reader_and_source(fleet: &Fleet) -> (&Root, &Root) {
    let link = fleet.repository.roots().iter().find_map(|reader| {
        let source = reader.source.as_deref()?;
        (source.team != reader.team).then_some((reader, source))
    });
    link.expect("a link between the teams")
}

fn review_a_change_of_the_shared_module(fleet: &Fleet) {
    let roots = fleet.repository.roots();
    fleet.repository.push_module_change();
    let replaced = request_review(fleet, &roots[0]);
    fleet.repository.push_module_change();
    let reviews = in_parallel(roots, RUNNERS, |root| {
        (root.clone(), request_review(fleet, root))
    });
    let open = fleet.admin().json(&["review", "list", "--all-namespaces"]);
    assert_eq!(open.unwrap().as_array().unwrap().len(), ROOTS);
    assert_ne!(
        fleet.job(&roots[0], Role::Operator).merge(&replaced).code,
        Some(0)
    );
    assert_eq!(fleet.differences().len(), ROOTS);

    in_parallel(&reviews, RUNNERS, |(root, id)| {
        fleet.job(root, Role::Operator).merge(id).succeeded()
    });
    assert_eq!(fleet.differences(), [""; 0]);
}

fn outdate_a_review(fleet: &Fleet) {
    let (reader, source) = reader_and_source(fleet);
    fleet.repository.push(reader, &[Edit::Rebuild]);
    let review = request_review(fleet, reader);
    fleet.repository.push(source, &[Edit::ResizeDatabase]);
    fleet.job(source, Role::Operator).ok(APPLY);

    let job = fleet.job(reader, Role::Operator);
    let approval = job.run(&["review", "approve", &review, "--yes"]);
    let outcome = job.classify(&approval, Some(&review));
    assert_eq!(outcome, Outcome::Stale, "{approval}");
}

fn cancel_a_hung_plan(fleet: &Fleet) {
    let root = &fleet.repository.roots()[0];
    let job = fleet.job(root, Role::Planner);
    let token = job.cloud_token();
    let hold = (fleet.gate).hold(move |call| call.is_lookup() && call.token == token);
    let mut plan = job.start(&["plan"]);
    hold.wait();
    assert_eq!(fleet.plans().unwrap().len(), 1);
    fleet.job(root, Role::Planner).ok(&["plan"]);

    plan.signal(Signal::KILL);
    eventually("the plan and its plugin end", TEST_TIMEOUT, || {
        match (fleet.plans()?, hold.calls()) {
            (plans, calls) if plans.is_empty() && calls.is_empty() => Ok(()),
            left => Err(format!("{left:?}")),
        }
    });
}

fn lose_a_host_during_an_update(fleet: &Fleet) {
    let (reader, source) = reader_and_source(fleet);
    fleet.job(reader, Role::Operator).ok(APPLY);
    fleet.repository.push(source, &[Edit::ResizeDatabase]);
    let job = fleet.job(source, Role::Operator);
    let update = fleet.gate.hold(Call::is_change);
    let apply = job.start(APPLY);
    let lost = fleet.host_of(&update.wait()).unwrap();

    // The outcome of the update stays unknown for as long as the next host cannot read the object.
    let name = source.name.clone();
    let refresh = fleet.gate.hold(move |call| call.stack == name);
    fleet.change_hosts(|hosts| hosts.host(&lost).lose());
    refresh.wait();
    (fleet.job(reader, Role::Planner)).ok(&["plan", "--detailed-exitcode"]);

    drop((update, refresh));
    apply.wait().succeeded();
    replace_host(fleet, &lost);
}

fn lose_a_host_during_a_provisioner(fleet: &Fleet) {
    let roots = &fleet.repository.roots()[..1];
    let push = |command: &str| {
        fleet.repository.push_file(roots, "migration.tf", |_| {
            MIGRATION.replace("@COMMAND@", command)
        });
    };
    push("sleep 600");
    let job = fleet.job(&roots[0], Role::Operator);
    let apply = job.start(APPLY);
    let lost = eventually("the provisioner runs", TEST_TIMEOUT, || {
        let hosts = fleet.measure(|host| (host.id().to_owned(), Usage::of(host).job_programs));
        let is_provisioner = |command: &String| command.starts_with("sleep 600");
        let found = hosts.iter().find(|it| it.1.iter().any(is_provisioner));
        found.map(|it| it.0.clone()).ok_or(format!("{hosts:?}"))
    });
    fleet.change_hosts(|hosts| hosts.host(&lost).lose());
    replace_host(fleet, &lost);

    let finished = apply.wait();
    let outcome = job.classify(&finished, None);
    assert_eq!(outcome, Outcome::Interrupted, "{finished}");

    // A provisioner that fails by itself must not be excused by the earlier interruption.
    push("false");
    let job = fleet.job(&roots[0], Role::Operator);
    let finished = job.run(APPLY);
    assert_eq!(job.classify(&finished, None), Outcome::Failed, "{finished}");
    push("true");
}

fn replace_host(fleet: &Fleet, lost: &str) {
    fleet.change_hosts(|hosts| {
        hosts.replace(lost);
        hosts.wait_until_healthy();
    });
}
