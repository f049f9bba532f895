//! Tests that an object is reported absent only if its own service confirms the absence.

use anneal_openstack_fake::Fault;
use anneal_provider::FailureClass;
use serde_json::{Value, json};

use crate::engine::{Engine, NET, Resource, VOLUME};
use crate::support::Cloud;

/// Creates a resource in each service, and pairs it with the fake cloud's name for that service.
async fn resource_per_service(admin: &Engine<'_>) -> Vec<(&'static str, Resource)> {
    let image = json!({
        "location": "http://images.invalid/disk", "disk_format": "raw", "container_format": "bare",
    });
    let cases = [
        ("network", NET, json!({})),
        ("volume", VOLUME, json!({ "size": 1 })),
        ("compute", "OS::Nova::ServerGroup", json!({})),
        ("image", "OS::Glance::WebImage", image),
        ("identity", "OS::Keystone::Project", json!({})),
        (
            "load-balancer",
            "OS::Octavia::LoadBalancer",
            json!({ "vip_subnet": "private-subnet" }),
        ),
    ];
    let mut resources = Vec::new();
    for (service, type_name, properties) in cases {
        resources.push((service, admin.create(service, type_name, properties).await));
    }
    resources
}

/// Returns responses that could be mistaken for "not found" although the object exists.
fn misleading_responses() -> Vec<(u16, Value)> {
    let generic = "The resource could not be found.";
    let other = "Secret 0b1e7a52-3c64-4d7f-9a10-5e2f8c6d4b33 could not be found.";
    let mut responses: Vec<(u16, Value)> = [
        json!("<html>404 Not Found</html>"),
        json!({ "message": "no Route matched with those values" }),
        json!({ "error": { "code": 404, "message": "No such backend", "status": "NOT_FOUND" } }),
        json!({ "code": 404, "title": "Not Found", "description": null }),
        json!({ "NeutronError": { "type": "HTTPNotFound", "message": generic, "detail": "" } }),
        json!({ "itemNotFound": { "code": 404, "message": generic } }),
        json!({ "itemNotFound": { "code": 404, "message": other } }),
        json!({ "code": "404 Not Found", "title": "Not Found", "message": format!("{generic}<br />") }),
        json!({ "faultcode": "Client", "faultstring": generic }),
    ]
    .map(|body| (404, body))
    .into();
    responses.push((410, json!({ "computeFault": { "message": "Removed." } })));
    responses.push((200, json!("<html>Down for maintenance</html>")));
    responses
}

#[tokio::test]
async fn only_the_services_own_error_proves_absence() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    let admin = engine.as_user("admin", "admin");
    for (service, resource) in resource_per_service(&admin).await {
        for (status, body) in misleading_responses() {
            let fault = Fault::on(service, "*", &resource.made.physical_id);
            fake.fault(fault.responds(status, body.clone()));
            let failure = admin.assert_refuses(&resource).await;
            assert_eq!(failure.class, FailureClass::Transient, "{service}: {body}");
            fake.clear_faults();
        }
        assert_eq!(admin.exists(&resource).await, Ok(true), "{service}");
        admin
            .delete(&resource)
            .await
            .expect("the delete should succeed");
        assert_eq!(admin.exists(&resource).await, Ok(false), "{service}");
    }
}

#[tokio::test]
async fn another_services_envelope_does_not_prove_absence() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    let net = engine.create("net", NET, json!({})).await;
    let nova = json!({ "itemNotFound": { "code": 404, "message": "Network not found" } });
    fake.fault(Fault::on("network", "*", "/networks/").responds(404, nova));
    engine.assert_refuses(&net).await;
}

#[tokio::test]
async fn unavailable_version_document_causes_no_unversioned_request() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    let net = engine.create("net", NET, json!({})).await;
    fake.fault(Fault::on("network", "GET", "^/$").refused(503));
    let restarted = engine.with(|_| {});
    assert_eq!(restarted.exists(&net).await, Ok(true));

    // A session keeps its endpoints when its token expires.
    fake.expire_tokens();
    for _ in 0..2 {
        assert_eq!(engine.exists(&net).await, Ok(true));
    }
    let mut journal = fake.journal().into_iter();
    assert!(!journal.any(|entry| entry.path.starts_with("/networks")));
}

#[tokio::test]
async fn versioned_catalog_url_works_without_discovery() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    fake.fault(Fault::on("volume", "GET", "^/(v3(/[0-9a-f]*)?/?)?$").refused(403));
    let volume = engine.create("data", VOLUME, json!({ "size": 1 })).await;
    assert_eq!(engine.exists(&volume).await, Ok(true));
}

#[tokio::test]
async fn incomplete_listing_does_not_prove_that_a_lost_create_failed() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    let admin = engine.as_user("admin", "admin");
    let net = admin.create("net", NET, json!({})).await;
    let project = "OS::Keystone::Project";
    let project = admin.create("project", project, json!({})).await;
    let next = json!([{ "rel": "next", "href": "/networks?marker=ignored" }]);
    let cases = [
        ("network", &net, json!("<html>Down for maintenance</html>")),
        ("network", &net, json!({ "versions": [] })),
        (
            "network",
            &net,
            json!({ "networks": [], "networks_links": next }),
        ),
        (
            "identity",
            &project,
            json!({ "projects": [], "truncated": true }),
        ),
    ];
    for (service, resource, body) in cases {
        let find = || admin.find(resource.name, resource.type_name, &resource.properties);
        fake.fault(Fault::on(service, "GET", "s$").responds(200, body.clone()));
        assert!(find().await.is_err(), "{body}");
        fake.clear_faults();
        assert_eq!(find().await, Ok(Some(resource.made.physical_id.clone())));
    }
}
