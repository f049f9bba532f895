//! Tests that changes outside of Anneal are detected and repaired automatically.

mod unreported;

use std::{fs, path::Path};

use anneal_test_harness::{Anneal, Cluster, TEST_TIMEOUT, eventually};
use serde_json::{Value, json};

use crate::rest_service::{RestService, write_template};

fn template(dir: &Path) -> String {
    let dir = dir.display();
    format!(
        "heat_template_version: 2021-04-16
resources:
  home:
    type: Anneal::Directory
    properties: {{ path: {dir}/home }}
  page:
    type: Anneal::File
    properties:
      path: {{ list_join: ['/', [{{ get_attr: [home, path] }}, page.txt]] }}
      content: as declared
  note:
    type: Anneal::File
    properties:
      path: {dir}/note
      content: {{ get_attr: [page, digest] }}
"
    )
}

fn create(cluster: &Cluster, flags: &[&str]) -> Anneal {
    fs::write(cluster.dir().join("stack.yaml"), template(cluster.dir())).expect("a template");
    let anneal = cluster.anneal();
    anneal.ok(&[&["up", "kept", "-f", "stack.yaml", "--wait=60s"], flags].concat());
    anneal
}

fn content(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|e| e.to_string())
}

fn wait_for_repair(page: &Path) {
    eventually("the file is repaired", TEST_TIMEOUT, || {
        match content(page)? {
            text if text == "as declared" => Ok(()),
            text => Err(text),
        }
    });
}

#[test]
fn edited_file_is_repaired_in_background() {
    let cluster = Cluster::start(1, &[]);
    create(&cluster, &["--observe-interval", "500ms"]);
    let page = cluster.dir().join("home/page.txt");
    assert_eq!(content(&page).as_deref(), Ok("as declared"));
    fs::write(&page, "edited by hand").expect("an edit");
    wait_for_repair(&page);
    fs::remove_file(&page).expect("a removal");
    wait_for_repair(&page);
}

#[test]
fn check_without_drift_logs_only_its_result_and_its_time() {
    let cluster = Cluster::start(1, &[]);
    let anneal = create(&cluster, &["--observe-interval", "0"]);
    let index = |anneal: &Anneal| {
        let status = anneal.json(&["cluster", "status"]).expect("a status");
        status["last_log_index"].as_u64().expect("an index")
    };
    let before = index(&anneal);
    let checked = anneal.ok(&["stack", "check", "kept"]);
    assert_eq!(index(&anneal), before + 2, "{}{}", checked.out, checked.err);
}

#[test]
fn report_only_drift_lists_changed_properties() {
    let cluster = Cluster::start(1, &[]);
    let anneal = create(&cluster, &["--observe-interval", "0", "--drift", "report"]);
    let page = cluster.dir().join("home/page.txt");
    fs::write(&page, "edited by hand").expect("an edit");
    let check = anneal.run(&["stack", "check", "kept"]);
    assert!(
        check.out.contains("page") && check.out.contains("content"),
        "{}{}",
        check.out,
        check.err
    );
    let events = anneal.json(&["stack", "events", "kept"]).expect("events");
    let drifted = events.as_array().into_iter().flatten().any(|e| {
        e["resource"] == "page" && e["kind"].as_str().is_some_and(|k| k.contains("drift"))
    });
    assert!(drifted, "{events}");
    assert_eq!(content(&page).as_deref(), Ok("edited by hand"));
}

#[test]
fn exited_process_is_restarted_without_periodic_refresh() {
    let cluster = Cluster::start(1, &[]);
    fs::write(
        cluster.dir().join("stack.yaml"),
        "heat_template_version: 2021-04-16
resources:
  sleeper:
    type: Anneal::Process
    properties: { command: [sleep, '100000'], restart: never }
outputs:
  pid: { value: { get_attr: [sleeper, pid] } }
",
    )
    .expect("a template");
    let anneal = cluster.anneal();
    anneal.ok(&[
        "up",
        "kept",
        "-f",
        "stack.yaml",
        "--wait=60s",
        "--observe-interval",
        "0",
    ]);
    let pid = |anneal: &Anneal| -> Result<i64, String> {
        let shown = anneal.json(&["resource", "show", "kept", "sleeper"])?;
        shown["attributes"]["pid"]
            .as_i64()
            .ok_or_else(|| shown.to_string())
    };
    let first = pid(&anneal).expect("a pid");
    let process =
        rustix::process::Pid::from_raw(i32::try_from(first).expect("a pid")).expect("a pid");
    rustix::process::kill_process(process, rustix::process::Signal::KILL)
        .expect("the process is running");
    let second = eventually("another process runs", TEST_TIMEOUT, || {
        match pid(&anneal)? {
            second if second != first && Path::new(&format!("/proc/{second}")).exists() => {
                Ok(second)
            }
            same => Err(format!("{same}")),
        }
    });
    anneal.ok(&["stack", "delete", "kept", "--wait=60s"]);
    assert!(
        !Path::new(&format!("/proc/{second}")).exists(),
        "the process must exit when its resource is deleted"
    );
    assert_eq!(anneal.json(&["stack", "list"]), Ok(Value::Array(vec![])));
}

/// Creates the stack `kept` with `count` HTTP objects, each in a collection of its own.
fn create_http_objects(cluster: &Cluster, service: &RestService, count: usize, interval: &str) {
    let names = (0..count).map(|number| format!("item{number}"));
    let resources = names.map(|name| (name.clone(), service.resource(&name, &name, json!({}))));
    let file = write_template(cluster, "kept", &resources.collect());
    let up = [
        "up",
        "kept",
        "-f",
        &file,
        "--drift=heal",
        "--observe-interval",
        interval,
    ];
    cluster.anneal().ok(&up);
}

#[test]
fn no_object_is_recreated_if_many_vanish_at_once() {
    for interval in ["0", "500ms"] {
        let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
        create_http_objects(&cluster, &service, 6, interval);
        service.remove("/");
        if interval == "0" {
            cluster.anneal().run(&["stack", "check", "kept"]);
        }
        eventually("all repairs are held", TEST_TIMEOUT, || {
            assert_eq!(service.names(), [""; 0], "interval {interval}");
            let shown = cluster.anneal().json(&["stack", "show", "kept"])?;
            (shown["drifted"] == 6)
                .then_some(())
                .ok_or(shown.to_string())
        });
    }
}

#[test]
fn healing_stack_recreates_a_single_vanished_object_in_background() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    create_http_objects(&cluster, &service, 6, "500ms");
    service.remove("/item3/");
    eventually("the object is recreated", TEST_TIMEOUT, || {
        let names = service.names();
        (names.len() == 6).then_some(()).ok_or(names.join(", "))
    });
}
