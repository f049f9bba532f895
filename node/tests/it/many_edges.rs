//! Tests with a real dispatcher and engine, for dependencies that exceed the limits of a log entry.

use anneal_statemachine::command::Settings;

use crate::service::{TestServer, template};

/// Returns a hub, 12 leaves that depend on the hub, and a sink that depends on the leaves. The hub
/// and the leaves have the given types, and are deleted before they are replaced.
fn diamond(hub: &str, leaf: &str) -> String {
    let policy = "replacement_policy: delete_first, properties: {value: 0}";
    let leaves: Vec<String> = (0..12).map(|n| format!("leaf{n}")).collect();
    let mut body = format!("resources:\n  hub: {{type: OS::Heat::{hub}, {policy}}}\n");
    for name in &leaves {
        body += &format!("  {name}: {{type: OS::Heat::{leaf}, {policy}, depends_on: hub}}\n");
    }
    let leaves = leaves.join(", ");
    template(&format!(
        "{body}  sink: {{type: OS::Heat::None, depends_on: [{leaves}]}}\n"
    ))
}

#[tokio::test(flavor = "multi_thread")]
async fn replacements_converge_if_edges_exceed_the_limits_of_an_entry() {
    let server = TestServer::with(|config| {
        config.settings = Settings {
            items_per_entry: 3,
            tells_per_entry: 3,
            ..Settings::default()
        };
    })
    .await;
    for (hub, leaf, instances_so_far) in [
        ("None", "None", 14),
        ("Value", "None", 15),
        ("Value", "Value", 27),
    ] {
        server.up_and_converge("web", &diamond(hub, leaf)).await;
        let instances: Vec<_> = server
            .member
            .replica()
            .read(|state| state.instances().collect());
        assert_eq!((instances.len(), instances[13].0), (14, instances_so_far));
    }
    server
        .up_and_converge("web", &template("resources: {}\n"))
        .await;
    assert_eq!(
        server
            .member
            .replica()
            .read(|state| state.instances().count()),
        0
    );
}
