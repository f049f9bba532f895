//! Runs the commands of the guide that moves a repository from OpenTofu to a cluster.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex};

use anneal_test_fleet::{Edit, Finished, Fleet, PROVIDER, Role, Root, Team};
use anneal_test_harness::cloud::JournalEvent;
use axum::Router;
use axum::body::Bytes;
use axum::http::{Method, StatusCode, Uri};
use serde_json::Value;
use tokio::{net::TcpListener, runtime::Runtime};

const GUIDE: &str = include_str!("../../../../../docs/guides/move-a-repository.md");

/// The states of an `http` backend, by their paths.
type States = Arc<Mutex<BTreeMap<String, Bytes>>>;

#[test]
fn guide_leads_from_states_in_a_backend_to_plans_and_drift_checks() {
    let root = |name: &str| Root {
        name: name.to_owned(),
        ..Root::plain(Team::Web, 0)
    };
    let [network, shop] = ["network", "shop"].map(root);
    let mut fleet = crate::start_with(vec![network.clone(), shop.clone()]);
    let runtime = Runtime::new().unwrap();
    let states = move_states_to_a_backend(&fleet, &runtime);
    let [
        issuer,
        namespace,
        exports,
        preview,
        import,
        pull_request,
        merge,
        check,
        repair,
    ] = blocks()[..]
    else {
        panic!("the guide has other commands than this test");
    };

    let mut home = fleet.job(&network, Role::Operator);
    home.take_variable("ANNEAL_TOKEN").unwrap();
    home.take_variable("ANNEAL_NAMESPACE").unwrap();
    let authority = home.take_variable("ANNEAL_TLS_CA").unwrap();
    for (name, value) in fleet.admin_variables() {
        home.set_variable(&name, &value);
    }
    home.run_script(issuer).succeeded();
    // The fleet's provider takes the place of the AWS provider.
    let namespace = namespace.replace("hashicorp/aws", PROVIDER);
    home.run_script(&namespace).succeeded();
    fleet.add_credential_rule(Team::Web);
    fs::copy(authority, home.checkout().join("ca.crt")).unwrap();
    let run = |token: &str, script: &str| {
        let mut job = fleet.job(&network, Role::Operator);
        let endpoints = job.take_variable("ANNEAL_ENDPOINTS").unwrap();
        for name in ["ANNEAL_TOKEN", "ANNEAL_TLS_CA", "ANNEAL_NAMESPACE"] {
            job.take_variable(name).unwrap();
        }
        job.set_variable("HOME", home.checkout().to_str().unwrap());
        let exports = exports.replace("apply.token", token);
        let script = format!("{exports}ANNEAL_ENDPOINTS={endpoints}\n{}", answer(script));
        job.run_script(&script).succeeded()
    };

    let records = fleet.cloud.journal().len();
    assert_says(&run("apply.token", preview), "2 roots");
    assert_says(&run("apply.token", import), "2 applied");
    let is_change = |what: &JournalEvent| matches!(what, JournalEvent::In { operation, .. } if !operation.is_read_only());
    let journal = fleet.cloud.journal();
    assert!(!journal[records..].iter().any(|it| is_change(&it.what)));

    fleet.repository.push(&shop, &[Edit::ResizeApp]);
    assert_says(&run("plan.token", pull_request), "1 skipped");
    let imported = serial(&states, &shop);
    assert_says(&run("apply.token", merge), "1 applied");
    assert_eq!(fleet.differences(), [""; 0]);
    assert!(serial(&states, &shop) > imported);

    let objects = fleet.cloud.objects();
    let object = objects.iter().find(|it| it.body.stack == network.name);
    fleet.cloud.change_by_hand(&object.unwrap().id, 99);
    assert_says(&run("apply.token", check), "drifted");
    assert_says(&run("plan.token", pull_request), "1 drifted");
    run("apply.token", repair);
    assert_eq!(fleet.differences(), [""; 0]);
}

fn blocks() -> Vec<&'static str> {
    let starts = GUIDE.split("```sh\n").skip(1);
    starts.map(|it| it.split_once("```").unwrap().0).collect()
}

/// Approves in advance what a person would approve at the prompt.
fn answer(script: &str) -> String {
    if script.contains("--yes") {
        return script.to_owned();
    }
    script.replace("anneal apply", "anneal apply --yes")
}

#[track_caller]
fn assert_says(finished: &Finished, text: &str) {
    assert!(finished.out.contains(text), "no {text:?} in {finished}");
}

fn serial(states: &States, root: &Root) -> u64 {
    let state = &states.lock().unwrap()[&format!("/{}", root.name)];
    let state: Value = serde_json::from_slice(state).unwrap();
    state["serial"].as_u64().unwrap()
}

/// Leaves the repository as OpenTofu would: the objects exist, and only a backend knows them.
fn move_states_to_a_backend(fleet: &Fleet, runtime: &Runtime) -> States {
    let states = States::default();
    let roots = fleet.repository.roots();
    for root in roots {
        let job = fleet.job(root, Role::Operator);
        job.ok(&["apply", "--yes"]);
        let state = job.ok(&["tofu", "state", "pull"]).out;
        job.ok(&["stack", "abandon", &root.name, "--yes", "--wait"]);
        let path = format!("/{}", root.name);
        states.lock().unwrap().insert(path, state.into());
    }
    let served = Arc::clone(&states);
    let backend = async move |method: Method, uri: Uri, body: Bytes| {
        let mut states = served.lock().unwrap();
        if method == Method::POST {
            states.insert(uri.path().to_owned(), body);
        }
        states.get(uri.path()).cloned().ok_or(StatusCode::NOT_FOUND)
    };
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap();
    runtime.spawn(async { axum::serve(listener, Router::new().fallback(backend)).await });
    fleet.repository.push_file(roots, "backend.tf", |root| {
        let url = format!("http://{address}/{}", root.name);
        format!("terraform {{\n  backend \"http\" {{ address = \"{url}\" }}\n}}\n")
    });
    states
}
