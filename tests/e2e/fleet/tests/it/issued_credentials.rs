//! A fleet whose cluster issues the cloud tokens.

use std::{
    collections::BTreeSet,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Mutex},
};

use anneal_mask::TOKEN_PREFIX;
use anneal_test_fleet::{Call, Edit, Fleet, Role, Root};
use anneal_test_harness::{TEST_TIMEOUT, eventually};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::Value;

use crate::{APPLY, decrypt::DataKeys, request_review, start};

const TOKEN_FILE: &str = ".anneal-tokens/cloud/token";
/// Prints the token in both of its forms, and writes a file without it and a file with it.
const CARELESS: &str = r#"resource "terraform_data" "careless" {
  input = "stored-${"value"}"
  provisioner "local-exec" {
    command = "echo $REHEARSAL_TOKEN; cat ~/.anneal-tokens/cloud/token; printf 'generated-%s' file >out.txt; echo $REHEARSAL_TOKEN >copied.txt"
  }
}"#;

#[test]
fn issued_tokens_serve_each_phase_and_reach_no_plan_disk_or_log() {
    let mut fleet = start(3);
    let roots = fleet.repository.roots().to_vec();
    fleet.job(&roots[0], Role::Operator).ok(APPLY);

    fleet.issue_credentials();
    let calls = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&calls);
    let _recorder = fleet.gate.hold(move |call| {
        recorded.lock().unwrap().push(call.clone());
        false
    });
    let switch = [APPLY, &["--cluster-credentials"]].concat();
    fleet.job(&roots[0], Role::Operator).ok(&switch);
    fleet.apply_all(1);
    fleet
        .admin()
        .ok(&["stack", "check", &roots[0].name, "--namespace=web"]);

    let printed = print_the_token(&fleet, &roots[2]);
    plan_beside_an_apply(&fleet, &roots[2]);
    fleet.repository.push(&roots[0], &[Edit::ResizeDatabase]);
    let review = request_review(&fleet, &roots[0]);
    fleet
        .job(&roots[0], Role::Operator)
        .merge(&review)
        .succeeded();
    fleet.apply_all(1);
    assert_eq!(fleet.differences(), [""; 0]);

    let calls = calls.lock().unwrap().clone();
    let phases = BTreeSet::from_iter(calls.iter().map(|call| phase(&call.token)));
    assert_eq!(Vec::from_iter(phases), ["apply", "check", "plan"]);
    for call in calls.iter().filter(|call| call.is_change()) {
        let subject = format!("namespace:web:stack:{}:phase:apply", call.stack);
        assert_eq!(claims(&call.token)["sub"], subject);
    }
    assert!(
        calls
            .iter()
            .all(|call| call.token.starts_with(TOKEN_PREFIX))
    );
    assert!(!printed.contains(TOKEN_PREFIX), "{printed}");
    // All tokens have one header. Executables contain the shorter prefix, by which they mask
    // tokens.
    let (header, _) = calls[0].token.split_once('.').unwrap();
    assert_nothing_stores(&fleet, header);
}

fn claims(token: &str) -> Value {
    let payload = URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap());
    serde_json::from_slice(&payload.unwrap()).unwrap()
}

fn phase(token: &str) -> String {
    claims(token)["phase"].as_str().unwrap().to_owned()
}

/// Returns what the job has printed.
fn print_the_token(fleet: &Fleet, root: &Root) -> String {
    let roots = std::slice::from_ref(root);
    fleet
        .repository
        .push_file(roots, "careless.tf", |_| CARELESS.to_owned());
    let finished = fleet.job(root, Role::Operator).ok(APPLY).to_string();
    assert!(finished.contains("******"), "{finished}");
    finished
}

fn plan_beside_an_apply(fleet: &Fleet, root: &Root) {
    fleet.repository.push(root, &[Edit::ResizeApp]);
    let mut apply_job = fleet.job(root, Role::Operator);
    apply_job.set_variable("ANNEAL_CLEAN_WORKDIR", "false");
    let update = fleet.gate.hold(Call::is_change);
    let apply = apply_job.start(APPLY);
    let call = update.wait();
    let environment = format!("/proc/{}/environ", call.pid);
    let variables = fs::read_to_string(&environment).unwrap();
    let home = variables
        .split('\0')
        .find_map(|it| it.strip_prefix("HOME="));
    let token_file = Path::new(home.unwrap()).join(TOKEN_FILE);
    assert_eq!(phase(&fs::read_to_string(&token_file).unwrap()), "apply");

    let reports = fleet.dir().join("reports");
    fs::create_dir(&reports).unwrap();
    fs::set_permissions(&reports, Permissions::from_mode(0o777)).unwrap();
    let script = format!(
        "cat out.txt copied.txt >{0}/generated; \
         cd {0}; id -u >user; cat ~/{TOKEN_FILE} >own; LC_ALL=C cat {1} {environment} >other 2>&1",
        reports.display(),
        token_file.display(),
    );
    let mut plan_job = fleet.job(root, Role::Planner);
    fs::write(plan_job.directory().join("lookup.sh"), script).unwrap();
    plan_job.set_variable("ANNEAL_CLEAN_WORKDIR", "false");
    plan_job.ok(&["plan"]);

    let report = |name: &str| fs::read_to_string(reports.join(name)).unwrap();
    assert_eq!(report("user").trim(), root.team.plan_user());
    assert_eq!(phase(&report("own")), "plan");
    assert_eq!(report("generated"), "generated-file");
    let other = report("other");
    assert_eq!(other.matches("Permission denied").count(), 2, "{other}");
    drop(update);
    apply.wait().succeeded();
}

fn assert_nothing_stores(fleet: &Fleet, token: &str) {
    let backup = fleet.dir().join("cluster.backup");
    fleet
        .admin()
        .ok(&["cluster", "backup", backup.to_str().unwrap()]);
    let disks: Vec<PathBuf> = fleet.measure(|host| host.disk().to_owned());
    let ids = fleet.measure(|host| host.id().to_owned());
    eventually("the plans have ended", TEST_TIMEOUT, || {
        let plans = fleet.plans()?;
        plans.is_empty().then_some(()).ok_or(format!("{plans:?}"))
    });
    fleet.change_hosts(|hosts| ids.iter().for_each(|id| hosts.host(id).freeze()));

    let mut keys = DataKeys::default();
    for disk in &disks {
        keys.add(&disk.join("data/KEYS"), &fleet.encryption_key());
    }
    let mut stored = Vec::from_iter(disks.iter().map(|disk| disk.join("data")));
    stored.push(backup);
    for path in &stored {
        let content = keys.read_all(path);
        // These texts are only ever stored encrypted, so finding them shows that the search works.
        assert!(content.contains("stored-value"), "{}", path.display());
        assert!(!content.contains(token), "{}", path.display());
    }
    assert!(keys.read_all(&stored[3]).contains("generated-file"));
    for disk in &disks {
        // Only the private homes of the runs may hold a token, besides the provisioner's own copy.
        let mut find = Command::new("find");
        find.arg(disk.join("host"));
        find.args(["-name", "copied.txt", "-delete"]);
        assert!(find.status().unwrap().success());
        let entries = fs::read_dir(disk.join("host")).unwrap();
        let entries = entries.map(|entry| entry.unwrap().path());
        let others = entries.filter(|path| !path.ends_with("runs"));
        for path in others.chain([disk.with_extension("log"), disk.join("tmp")]) {
            assert!(!keys.read_all(&path).contains(token), "{}", path.display());
        }
    }
}
