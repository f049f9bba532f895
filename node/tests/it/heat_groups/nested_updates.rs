//! Tests for direct updates of nested stacks.

use super::*;

async fn server_ids(heat: &Heat, group: &str) -> Vec<String> {
    let mut ids = Vec::new();
    for member in heat.list(group, "resource_name").await {
        let member = heat.nested(group, &member).await;
        ids.push(heat.list(&member, "physical_resource_id").await.remove(1));
    }
    ids
}

#[tokio::test(flavor = "multi_thread")]
async fn members_can_be_updated_one_by_one_before_their_parent() {
    let heat = two_groups().await;
    let group = heat.nested(&heat.root, "a").await;
    let names = heat.list(&group, "resource_name").await;
    let before = server_ids(&heat, &group).await;
    let mut members = heat.get(&format!("{group}/template")).await;
    for name in &names[..2] {
        members["resources"][name]["properties"]["flavor"] = "large".into();
        heat.update(&group, json!({ "template": members })).await;
    }
    assert_eq!(heat.get(&format!("{group}/template")).await, members);
    let rolled = server_ids(&heat, &group).await;
    assert!(rolled[0] != before[0] && rolled[1] != before[1] && rolled[2] == before[2]);
    let member = heat.nested(&group, &names[0]).await;
    let login = heat.get(&format!("{member}/resources/login")).await;
    assert_eq!(login["resource"]["attributes"]["value"], "swordfish");

    let larger = json!({ "parameters": { "size": 4 } });
    let stack = heat.update(&heat.root, larger).await;
    let mixed = json!(["large", "large", "small", "small"]);
    assert_eq!(output(&stack, "flavors"), mixed);
    let flavor = |flavor: &str| json!({ "parameters": { "flavor": flavor } });
    heat.update(&heat.root, flavor("large")).await;
    assert_eq!(server_ids(&heat, &group).await[..2], rolled[..2]);
    let stack = heat.update(&heat.root, flavor("small")).await;
    assert_eq!(output(&stack, "flavors"), json!(vec!["small"; 4]));
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_changes_to_a_group_are_rejected() {
    let heat = two_groups().await;
    let group = heat.nested(&heat.root, "a").await;
    let name = heat.list(&group, "resource_name").await.remove(0);
    let members = heat.get(&format!("{group}/template")).await;
    let with = |property: &str, value: Value| {
        let mut members = members.clone();
        members["resources"][&name]["properties"][property] = value;
        json!({ "template": members })
    };
    for (body, expected) in [
        (json!({ "template": { "resources": {} } }), "add or remove"),
        (with("flavor", json!({ "get_param": "x" })), "literal"),
        (with("flavor", "a ******".into()), "hidden value"),
        (with("colour", "red".into()), "colour"),
        (json!({ "files": { "unit.yaml": "{}" } }), "unit.yaml"),
        (
            json!({ "parameters": { "size": 1 } }),
            "Cannot set parameters",
        ),
    ] {
        let (status, body) = call(&heat.world, &format!("PATCH {group}"), body).await;
        assert_eq!(status, 400, "{body}");
        assert!(body.to_string().contains(expected), "{body}");
    }
    assert_eq!(heat.world.show("s").await.revision, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_template_is_overridden_until_its_parent_is_updated() {
    let parent = template(
        "
resources: { unit: { type: unit.yaml, properties: { flavor: small } } }
outputs: { flavor: { value: { get_attr: [unit, flavor] } } }
",
    );
    let heat = Heat::create(json!({ "template": parent, "files": { "unit.yaml": UNIT } })).await;
    heat.until("CREATE_COMPLETE").await;
    let unit = heat.nested(&heat.root, "unit").await;
    let large = json!({ "parameters": { "flavor": "large" } });
    heat.update(&unit, large).await;
    let mut changed = heat.get(&format!("{unit}/template")).await;
    changed["resources"]["disk"] = json!({ "type": "OS::Heat::None" });
    let stack = heat.update(&unit, json!({ "template": changed })).await;
    assert_eq!(output(&stack, "flavor"), "large");
    assert_eq!(
        heat.list(&unit, "resource_name").await,
        ["disk", "login", "vm"]
    );
    assert_eq!(heat.get(&format!("{unit}/template")).await, changed);

    let stack = heat.update(&heat.root, json!({})).await;
    assert_eq!(output(&stack, "flavor"), "small");
    assert_eq!(heat.list(&unit, "resource_name").await, ["login", "vm"]);
    let restored = heat.get(&format!("{unit}/template")).await;
    assert_eq!(restored["resources"]["disk"], Value::Null);
}
