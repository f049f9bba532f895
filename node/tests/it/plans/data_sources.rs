//! Tests plans whose changes use values from read-only resources (data sources). Such a plan is
//! valid only for the values that were read during planning.

use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::{Fixture, STACK, group, object, rejection, submission};
use crate::service::id;

/// An HTTP service that answers every request with the same JSON document.
pub(super) struct Service {
    pub(super) url: String,
    document: Arc<Mutex<Value>>,
    task: JoinHandle<()>,
}

impl Service {
    pub(super) async fn start(document: Value) -> Self {
        let document = Arc::new(Mutex::new(document));
        let served = Arc::clone(&document);
        let respond = move || std::future::ready(served.lock().unwrap().to_string());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/objects", listener.local_addr().unwrap());
        let router = axum::Router::new().fallback(respond);
        let task = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        Self {
            url,
            document,
            task,
        }
    }

    fn set(&self, field: &str, value: Value) {
        self.document.lock().unwrap()[field] = value;
    }

    /// Returns a read-only resource with the attributes `value` and `time`.
    fn lookup(&self) -> Value {
        let attributes = json!({"value": "/value", "time": "/time"});
        let properties = json!({"url": self.url, "read": {"path": ""}, "attributes": attributes});
        json!({"type": "Anneal::Http", "properties": properties})
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn looked_up() -> Value {
    json!({"get_attr": ["lookup", "value"]})
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_resource_is_reread_for_each_plan() {
    let service = Service::start(json!({"value": "a", "time": 0})).await;
    let resources =
        json!({"lookup": service.lookup(), "server": object(json!({"zone": looked_up()}))});
    let fixture = Fixture::with(&resources).await;
    let plan = fixture.plan(&resources).await;
    assert!(!plan.summary.has_changes, "{plan:#?}");

    service.set("value", json!("b"));
    let plan = fixture.plan(&resources).await;
    assert_eq!(plan.actions(), ["replace server"]);
    assert_eq!(plan.resources["server"].changes[0].after, "\"b\"");
    let effects = fixture.apply(&plan).await;
    assert_eq!(effects, ["create server", "delete server"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_is_stale_if_a_result_that_a_change_uses_has_changed() {
    for dependent in [
        object(json!({"zone": looked_up()})),
        object(json!({"size": looked_up()})),
        group(looked_up(), object(json!({}))),
    ] {
        let service = Service::start(json!({"value": 3, "time": 0})).await;
        let resources = json!({"lookup": service.lookup(), "dependent": dependent});
        let fixture = Fixture::with(&resources).await;
        service.set("value", json!(2));
        let plan = fixture.plan(&resources).await;
        service.set("value", json!(1));
        assert_eq!(rejection(fixture.submit(&plan).await).0, "plan_stale");
        assert_eq!(fixture.cloud.take_effects(), [""; 0]);
        service.set("value", json!(2));
        assert_ne!(fixture.apply(&plan).await, [""; 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn result_that_no_change_uses_does_not_make_a_plan_stale() {
    let service = Service::start(json!({"value": "a", "time": 0})).await;
    let resources = |size: u32| {
        let mut stamped = object(json!({"size": size, "image": {"get_attr": ["lookup", "time"]}}));
        stamped["ignore_changes"] = json!(["image"]);
        json!({
            "lookup": service.lookup(),
            "server": object(json!({"zone": looked_up(), "size": size})),
            "stamped": stamped,
        })
    };
    let fixture = Fixture::with(&resources(1)).await;
    let plan = fixture.plan(&resources(2)).await;
    service.set("time", json!(1));
    let mut effects = fixture.apply(&plan).await;
    effects.sort();
    assert_eq!(effects, ["update server", "update stamped"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_stores_the_planned_result_instead_of_reading_again() {
    let service = Service::start(json!({"value": 1, "time": 0})).await;
    let resources =
        json!({"lookup": service.lookup(), "server": object(json!({"size": looked_up()}))});
    let fixture = Fixture::with(&resources).await;
    let client = &fixture.server.client;
    service.set("value", json!(2));
    let plan = fixture.plan(&resources).await;
    client.pause_cluster(&id()).await.unwrap();
    let reply = fixture.submit(&plan).await.unwrap();
    service.set("value", json!(3));
    client.resume_cluster(&id()).await.unwrap();
    fixture.server.wait_converged(STACK, &reply).await;
    let size = || {
        fixture
            .cloud
            .state()
            .objects
            .values()
            .next()
            .unwrap()
            .properties["size"]
            .clone()
    };
    assert_eq!(size(), 2);

    fixture.converge(&submission(&resources)).await;
    assert_eq!(size(), 3);
}
