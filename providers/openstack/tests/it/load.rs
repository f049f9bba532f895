//! Tests that the load on the cloud depends on the size of the stack, and not of the project.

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
    let Some((others, fake)) = Engine::on(&cloud) else {
        return;
    };
    let front = Front::start(fake).await;
    let engine = observed(&others, &front);
    for (collection, type_name, properties) in polled_types() {
        let kind = (type_name, &properties);
        let old = create_many(&engine, "old", kind, 12).await;
        front.take_exchanges();
        create_many(&others, "crowd", kind, CROWD).await;

        // While waiting for four objects, no response has more than one object.
        let mut new = create_many(&engine, "new", kind, 4).await;
        let (calls, returned) = cost(&front, collection);
        assert_eq!(returned, calls, "{collection}");

        // A larger batch of recent objects shares a short listing.
        new.extend(create_many(&engine, "new", kind, 8).await);
        front.take_exchanges();
        read_all(&engine, &new).await;
        assert_eq!(cost(&front, collection), (1, 24), "{collection}");

        // Objects beyond that listing are read individually.
        read_all(&engine, &old).await;
        assert_eq!(cost(&front, collection), (13, 36), "{collection}");
    }
}

#[tokio::test]
async fn probe_after_a_lost_create_does_not_list_the_project() {
    let cloud = Cloud::start().await;
    let Some((others, fake)) = Engine::on(&cloud) else {
        return;
    };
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
        // A floating IP's description contains the resource's name, which may have changed, so
        // only a full listing proves that the address was never created.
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
    let Some((others, fake)) = Engine::on(&cloud) else {
        return;
    };
    let front = Front::start(fake).await;
    let [(_, type_name, properties), _] = polled_types();
    let engine = observed(&others, &front);
    create_many(&engine, "vm", (type_name, &properties), 4).await;
    assert_eq!(cost(&front, "flavors").0, 1);
}
