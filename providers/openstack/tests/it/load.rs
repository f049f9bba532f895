//! Tests that the load on the cloud grows only with the size of the stack, regardless of how many
//! other objects the project has.

use std::time::Duration;

use anneal_openstack_fake::{FakeOpenStack, Fault, Options};
use anneal_provider::Applied;
use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::engine::{Engine, Resource, VOLUME};
use crate::front::Front;
use crate::support::{Cloud, values};

const SERVER: &str = "OS::Nova::Server";
/// Number of objects that other stacks have in the project.
const CROWD: usize = 60;

/// Returns an engine whose requests to Nova, Cinder and Neutron pass through `front`.
fn observed<'a>(engine: &Engine<'a>, front: &Front) -> Engine<'a> {
    engine.with(|config| {
        for service in ["compute", "volume", "network"] {
            let url = format!("{}/{service}", front.url);
            config[format!("{service}_endpoint_override")] = url.into();
        }
    })
}

/// Returns the number of requests for `collection` since the previous call, and the number of
/// objects in the responses.
fn cost(front: &Front, collection: &str) -> (usize, usize) {
    let mut exchanges = front.take_exchanges();
    exchanges.retain(|it| it.path.contains(&format!("/{collection}")));
    let objects = |body: &Value| body[collection].as_array().map_or(1, Vec::len);
    let returned = exchanges.iter().map(|it| objects(&it.response)).sum();
    (exchanges.len(), returned)
}

async fn create_many(
    engine: &Engine<'_>,
    name: &'static str,
    (type_name, properties): (&'static str, &Value),
    count: usize,
) -> Vec<Resource> {
    join_all((0..count).map(|_| engine.create(name, type_name, properties.clone()))).await
}

async fn read_all(engine: &Engine<'_>, resources: &[Resource]) {
    let reads = join_all(resources.iter().map(|it| engine.exists(it))).await;
    assert!(reads.iter().all(|it| *it == Ok(true)), "{reads:?}");
}

async fn delete_all(engine: &Engine<'_>, resources: &[Resource]) {
    for result in join_all(resources.iter().map(|it| engine.delete(it))).await {
        assert_eq!(result, Ok(Applied::Deleted));
    }
}

/// Starts a fake cloud in which a server's build and deletion each last for several polls.
async fn slow_cloud() -> Cloud {
    let options = Options {
        tick: Duration::from_millis(600),
        ..Options::default()
    };
    let mut cloud = Cloud::start().await;
    if let Some(fake) = &mut cloud.fake {
        *fake = FakeOpenStack::start_with(options)
            .await
            .expect("a free port");
    }
    cloud
}

/// Returns the status code of each request that read a server in full.
fn server_reads(fake: &FakeOpenStack) -> Vec<u16> {
    let mut reads = fake.journal();
    reads.retain(|it| {
        let last = it.path.split_once("/servers/").map(|(_, rest)| rest);
        it.method == "GET" && last.is_some_and(|last| !last.contains('/'))
    });
    reads.iter().map(|it| it.status).collect()
}

fn polled_types() -> [(&'static str, &'static str, Value); 2] {
    let networks = json!([{ "network": "private" }]);
    let server = json!({ "image": "tiny", "flavor": "m1.nano", "networks": networks });
    [
        ("servers", SERVER, server),
        ("volumes", VOLUME, json!({ "size": 1 })),
    ]
}

#[tokio::test]
async fn waiting_and_refreshing_cost_in_proportion_to_the_stack() {
    let cloud = Cloud::start().await;
    let (others, fake) = Engine::on(&cloud);
    let front = Front::start(fake).await;
    let engine = observed(&others, &front);
    for (collection, type_name, properties) in polled_types() {
        let kind = (type_name, &properties);
        let old = create_many(&engine, "old", kind, 12).await;
        front.take_exchanges();
        create_many(&others, "crowd", kind, CROWD).await;

        // While four objects are created and deleted, the list requests that poll them must return
        // only those four, and none of the project's other objects.
        let four = create_many(&engine, "four", kind, 4).await;
        delete_all(&engine, &four).await;
        let exchanges = front.take_exchanges();
        let listings = exchanges.iter().map(|it| &it.response[collection]);
        for object in listings.filter_map(Value::as_array).flatten() {
            let is_awaited = four.iter().any(|it| object["id"] == it.made.physical_id);
            assert!(is_awaited, "{object}");
        }

        // Reads are batched into a request that lists the newest objects, two for each read.
        // Reading 12 new objects therefore costs 1 request that returns 24 objects.
        let new = create_many(&engine, "new", kind, 12).await;
        front.take_exchanges();
        read_all(&engine, &new).await;
        assert_eq!(cost(&front, collection), (1, 24), "{collection}");

        // The 12 old objects are not among the newest 24, so the list request misses them and each
        // is read individually. The cost is 1 + 12 requests and 24 + 12 objects.
        read_all(&engine, &old).await;
        assert_eq!(cost(&front, collection), (13, 36), "{collection}");
    }
}

#[tokio::test]
async fn server_is_read_only_when_its_build_or_deletion_has_ended() {
    let cloud = slow_cloud().await;
    let (engine, fake) = Engine::on(&cloud);
    let [(_, type_name, properties), _] = polled_types();
    let servers = create_many(&engine, "vm", (type_name, &properties), 4).await;
    assert_eq!(server_reads(fake), [200; 4]);
    delete_all(&engine, &servers).await;
    assert_eq!(server_reads(fake)[4..], [404; 4]);
}

#[tokio::test]
async fn servers_are_polled_individually_if_nova_rejects_the_filters() {
    let cloud = slow_cloud().await;
    let (engine, fake) = Engine::on(&cloud);
    fake.fault(Fault::on("compute", "GET", "/servers$").refused(406));
    let [(_, type_name, properties), _] = polled_types();
    let server = [engine.create("vm", type_name, properties).await];
    delete_all(&engine, &server).await;
    assert_eq!(fake.inventory()["servers"], json!([]));
    let rejected = fake.journal().into_iter().filter(|it| it.status == 406);
    assert_eq!(rejected.count(), 2, "each filter is tried once");
}

#[tokio::test]
async fn empty_listing_does_not_end_the_wait_for_a_server() {
    let cloud = slow_cloud().await;
    let (engine, fake) = Engine::on(&cloud);
    // Return an empty server list although the server exists, as Nova does when the server's cell
    // is unreachable.
    fake.fault(Fault::on("compute", "GET", "/servers$").responds(200, json!({ "servers": [] })));
    let [(_, type_name, properties), _] = polled_types();
    let server = [engine.create("vm", type_name, properties).await];
    assert_eq!(server[0].made.attributes["show"]["status"], "ACTIVE");
    delete_all(&engine, &server).await;
    assert_eq!(fake.inventory()["servers"], json!([]));
}

#[tokio::test]
async fn server_imported_by_another_cluster_survives_a_failed_metadata_request() {
    let cloud = Cloud::start().await;
    let (engine, fake) = Engine::on(&cloud);
    let [(_, type_name, properties), _] = polled_types();
    let original = [engine.create("original", type_name, properties).await];
    let imported = [engine.import("imported", &original[0]).await];
    delete_all(&engine, &original).await;
    for status in [403, 404, 500] {
        fake.fault(Fault::on("compute", "GET", "/metadata$").refused(status));
        delete_all(&engine, &original).await;
        fake.clear_faults();
    }
    read_all(&engine, &imported).await;
}

#[tokio::test]
async fn creating_a_port_takes_a_single_call() {
    let cloud = Cloud::start().await;
    let (others, fake) = Engine::on(&cloud);
    let front = Front::start(fake).await;
    let port = ("OS::Neutron::Port", &json!({ "network": "private" }));
    create_many(&observed(&others, &front), "port", port, 4).await;
    assert_eq!(cost(&front, "ports"), (4, 4));
}

#[tokio::test]
async fn probe_after_a_lost_create_does_not_list_the_project() {
    let cloud = Cloud::start().await;
    let (others, fake) = Engine::on(&cloud);
    let front = Front::start(fake).await;
    let engine = observed(&others, &front);
    let address = json!({ "floating_network": "public" });
    let port = json!({ "network": "private", "name": "declared" });
    let neutron = [
        ("floatingips", "OS::Neutron::FloatingIP", address),
        ("ports", "OS::Neutron::Port", port),
    ];
    for (collection, type_name, properties) in polled_types().into_iter().chain(neutron) {
        create_many(&others, "crowd", (type_name, &properties), 5).await;
        let own = others.create("own", type_name, properties.clone()).await;
        let properties = values(&properties);
        let found = engine.find("own", type_name, &properties).await;
        assert_eq!(found, Ok(Some(own.made.physical_id)), "{collection}");
        assert_eq!(cost(&front, collection).1, 1, "{collection}");
        let found = engine.find("never-created", type_name, &properties).await;
        assert_eq!(found, Ok(None));
        // Searching for an object that was never created should cost one request, which returns no
        // objects. Floating IPs cost more. They are searched by resource name, and the resource may
        // have been renamed, so a miss falls back to listing all floating IPs.
        let cost = cost(&front, collection);
        assert!(
            cost == (1, 0) || collection == "floatingips",
            "{collection}: {cost:?}"
        );
    }
}

#[tokio::test]
async fn concurrent_creates_resolve_each_name_once() {
    let cloud = Cloud::start().await;
    let (others, fake) = Engine::on(&cloud);
    let front = Front::start(fake).await;
    let [(_, type_name, properties), _] = polled_types();
    let engine = observed(&others, &front);
    create_many(&engine, "vm", (type_name, &properties), 4).await;
    assert_eq!(cost(&front, "flavors").0, 1);
}
