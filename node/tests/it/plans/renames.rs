//! Tests which renamed resources keep their objects.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use anneal_client::{PlanOptions, Submission};
use serde_json::{Value, json};

use super::{Fixture, PreviewedChange, STACK, document, group, id_of, rejection};
use crate::service::up;

fn resource(type_name: &str, properties: Value) -> Value {
    json!({"type": type_name, "properties": properties})
}

fn random() -> Value {
    resource("OS::Heat::RandomString", json!({}))
}

/// Returns an HTTP resource that only its whole definition identifies.
fn posted(url: &str, input: Value) -> Value {
    let body = json!({"input": input});
    let properties = json!({"url": url, "body": body, "create": {}, "delete": {}});
    resource("Anneal::Http", properties)
}

fn with_moved(resources: &Value, moved: Value) -> Submission {
    let mut template = document(resources);
    template["moved"] = moved;
    up(STACK, &template.to_string())
}

/// Returns the renames in `plan`, each as `OLD -> NEW`.
fn renames(plan: &PreviewedChange) -> Vec<String> {
    let renames = plan.resources.values().filter_map(|resource| {
        let rest = resource.because.strip_prefix("renamed from ")?;
        Some(format!("{} -> {}", rest.split(';').next()?, resource.name))
    });
    renames.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_entries_are_validated() {
    let fixture = Fixture::with(&json!({"a": random(), "b": random()})).await;
    let plan = |resources: Value, moved: Value| {
        fixture.try_plan(with_moved(&resources, moved), PlanOptions::default())
    };
    let moved = plan(json!({"c": random()}), json!({"a": "c"})).await;
    assert_eq!(renames(&moved.unwrap()), ["a -> c"]);
    let unlisted = plan(json!({"c": random()}), json!({})).await;
    assert_eq!(renames(&unlisted.unwrap()), [""; 0]);

    let other_type = json!({"c": resource("OS::Heat::None", json!({}))});
    let (_, message) = rejection(plan(other_type, json!({"a": "c"})).await);
    let expected = "the object has type OS::Heat::RandomString, but c has type OS::Heat::None";
    assert!(message.ends_with(expected), "{message}");
    let (_, message) = rejection(plan(json!({"b": random()}), json!({"a": "b"})).await);
    let expected = "moved.a: cannot move the object to b: a resource named b already exists";
    assert!(message.ends_with(expected), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn renames_are_detected_by_identifying_properties() {
    let url = accepting_server();
    let fixture = Fixture::new().await;
    let file = |path: &str, content: &str| {
        let properties = json!({"path": fixture.server.path(path), "content": content});
        resource("Anneal::File", properties)
    };
    let nothing = resource("OS::Heat::None", json!({}));
    let same = posted(&url, json!("x"));
    let before = json!({"a": file("a", "1"), "b": file("b", "1"), "p": same, "n": nothing});
    fixture.converge(&with_moved(&before, json!({}))).await;
    let after = json!({"c": file("a", "2"), "d": file("d", "1"), "q": same, "m": nothing});
    assert_eq!(renames(&fixture.plan(&after).await), ["a -> c", "p -> q"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn references_match_across_renames() {
    let server = accepting_server();
    let [db, app, job] = ["db", "app", "job"].map(|path| format!("{server}/{path}"));
    let value = |name: &str| json!({"get_attr": [name, "value"]});
    let fixture = Fixture::with(&json!({
        "key": random(), "other": random(),
        "db": posted(&db, value("key")), "app": posted(&app, id_of("db")), "job": posted(&job, value("other")),
    }))
    .await;
    let after = json!({
        "secret": random(), "other": random(),
        "db2": posted(&db, value("secret")), "app2": posted(&app, id_of("db2")),
        "job2": posted(&job, id_of("other")),
    });
    let submission = with_moved(&after, json!({"key": "secret"}));
    let plan = fixture.try_plan(submission, PlanOptions::default());
    let plan = plan.await.unwrap();
    let expected = ["app -> app2", "db -> db2", "key -> secret"];
    assert_eq!(renames(&plan), expected);
    assert_eq!((plan.summary.replace, plan.summary.may_replace), (0, 0));
    fixture.apply(&plan).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_group_member_does_not_take_over_a_removed_member() {
    let url = accepting_server();
    let mut resources =
        json!({"key": random(), "all": group(json!(1), posted(&url, id_of("key")))});
    let fixture = Fixture::with(&resources).await;
    resources["all"]["properties"]["removal_policies"] = json!([{"resource_list": ["0"]}]);
    assert_eq!(renames(&fixture.plan(&resources).await), [""; 0]);
}

/// Starts an HTTP server that accepts every request, and returns its URL.
fn accepting_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            lines.find(String::is_empty);
            let response = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}";
            let _ = (&stream).write_all(response.as_bytes());
            lines.for_each(drop);
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread")]
async fn edited_http_resource_keeps_the_object_at_the_url_of_its_put() {
    let url = accepting_server();
    let http = |method: &str, path: &str, size: u32| {
        let create = json!({"method": method, "path": path});
        let properties = json!({
            "url": url, "body": {"size": size}, "adopt": true,
            "create": create, "update": {"path": path}, "delete": {"path": path},
        });
        resource("Anneal::Http", properties)
    };
    let before =
        json!({"a": http("PUT", "/a", 1), "b": http("PUT", "/b", 1), "c": http("POST", "/c", 1)});
    let fixture = Fixture::with(&before).await;
    let after =
        json!({"x": http("PUT", "/a", 2), "y": http("PUT", "/y", 1), "z": http("POST", "/c", 2)});
    let plan = fixture.plan(&after).await;
    assert_eq!(renames(&plan), ["a -> x"]);
    assert_eq!(plan.resources["x"].action, "update");
}

#[tokio::test(flavor = "multi_thread")]
async fn late_move_to_a_resource_that_is_already_declared_is_rejected() {
    use super::{cloud::IMPOSSIBLE, object};
    let resources = |name: &str, zone: &str| json!({name: object(json!({"zone": zone})), "user": object(json!({"image": id_of(name)}))});
    let fixture = Fixture::with(&resources("old", "a")).await;
    fixture.fail(&resources("new", IMPOSSIBLE)).await;
    let mut template = document(&resources("new", "a"));
    template["moved"] = json!({"old": "new"});
    let change = up(STACK, &template.to_string());
    let (_, message) = rejection(fixture.server.client.submit(&change).await);
    assert!(message.contains("moved.old: cannot move"), "{message}");
}
