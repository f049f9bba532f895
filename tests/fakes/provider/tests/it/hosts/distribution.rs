//! Tests the distribution of provider plugins between members.

use std::fs;

use anneal_test_harness::{TEST_TIMEOUT, eventually};

use super::fixture::{MultiHostFixture, install};

const THING: &str = "  it: { type: rehearsal_thing, properties: { name: it } }\n";

#[test]
fn member_fetches_missing_provider_from_peer() {
    let fixture = MultiHostFixture::without_provider(3, &[]);
    install(&fixture.plugins(1), "1.0.0");
    let anneal = fixture.anneal();
    let listing = fixture
        .cluster
        .list_members()
        .expect("failed to list the members");
    let members: Vec<String> = listing.iter().map(|it| it["id"].to_string()).collect();
    // Make every member run the provider once. For each `member`, drain all the others and create a
    // stack. The leader must then assign the create to `member`.
    for member in &members {
        for other in members.iter().filter(|other| *other != member) {
            anneal.ok(&["cluster", "drain", other]);
        }
        let stack = format!("of-{member}");
        fixture.declare(&stack, THING);
        let file = format!("{stack}.yaml");
        anneal.ok(&["up", &stack, "-f", &file]);
        for other in members.iter().filter(|other| *other != member) {
            anneal.ok(&["cluster", "undrain", other]);
        }
    }
    assert_eq!(fixture.created().len(), 3);
    for position in [0, 2] {
        let provider_dir = fixture.host_dir(position).join("providers");
        let names = fs::read_dir(provider_dir)
            .expect("failed to read the provider directory")
            .flatten();
        let names: Vec<_> = names.map(|entry| entry.file_name()).collect();
        assert_eq!(
            names,
            ["registry.terraform.io"],
            "no partial download should remain"
        );
    }
}

#[test]
fn missing_provider_error_suggests_install_command() {
    let mut fixture = MultiHostFixture::new(2, &[]);
    let anneal = fixture.anneal();
    fixture.declare("stack", THING);
    anneal.ok(&["up", "stack", "-f", "stack.yaml"]);
    for position in 0..2 {
        fixture.cluster.members[position].kill();
        fs::remove_dir_all(fixture.plugins(position))
            .expect("failed to remove the plugin directory");
        // Also remove any copy fetched from another member.
        let _ = fs::remove_dir_all(fixture.host_dir(position).join("providers"));
    }
    for member in &mut fixture.cluster.members {
        member.restart();
    }
    fixture.cluster.wait_for_voters(2);
    let expected = "anneal provider install registry.terraform.io/anneal/rehearsal@1.0.0";
    eventually(
        "the error suggests the install command",
        TEST_TIMEOUT,
        || {
            let rejected = anneal.try_submit(&["stack.yaml"]);
            let is_reported = rejected.as_ref().is_err_and(|it| it.contains(expected));
            is_reported
                .then_some(())
                .ok_or_else(|| format!("{rejected:?}"))
        },
    );
    // Installing the provider on a single member is enough for the whole cluster.
    install(&fixture.plugins(0), "1.0.0");
    fixture.declare(
        "stack",
        "  it: { type: rehearsal_thing, properties: { name: it, value: 2 } }\n",
    );
    anneal.ok(&["up", "stack", "-f", "stack.yaml", "--no-refresh"]);
}

#[test]
fn get_resource_is_rejected_for_type_without_id() {
    let fixture = MultiHostFixture::new(1, &[("REHEARSAL_TYPES", "1")]);
    let things = "  plain: { type: rehearsal_0 }
  user: { type: rehearsal_thing, properties: { name: user, place: { get_resource: plain } } }
";
    fixture.declare("stack", things);
    let rejected = fixture.anneal().run(&["up", "stack.yaml"]);
    assert_eq!(rejected.code, 1, "{}", rejected.out);
    assert!(rejected.err.contains("plain has no id"), "{}", rejected.err);
}
