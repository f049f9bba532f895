//! Tests for the responses of Heat's validation and preview requests.

use serde_json::{Value, json};

use crate::heat_responses::{call, until_status};
use crate::service::TestServer;

fn template(sections: &str) -> String {
    format!("heat_template_version: 2021-04-16\n{sections}")
}

#[tokio::test(flavor = "multi_thread")]
async fn validation_describes_values_environments_and_nested_parameters() {
    let world = TestServer::new().await;
    let root = template(
        "parameters:\n  size: {type: number, default: 1, tags: [t], constraints: [\
         {modulo: {step: 2, offset: 1}, description: Odd.}, {range: {min: 1}, description: Big.}]}\n\
         resources: {web: {type: web.yaml, properties: {count: {get_param: size}}}}",
    );
    let web = template("parameters: {count: {type: number}, zone: {type: string}}");
    let body = json!({
        "template": root,
        "files": {"web.yaml": web},
        "environment": {"parameters": {"size": 5}, "parameter_defaults": {"zone": "a"}},
    });
    let (status, response) = call(&world, "POST validate?show_nested=true", body).await;
    let expected = json!({
        "Description": "No description",
        "Parameters": {"size": {
            "Type": "Number", "Label": "size", "Description": "", "NoEcho": "false", "Default": 1,
            "Value": 5, "Tags": ["t"], "Step": 2, "Offset": 1, "MinValue": 1,
            "ConstraintDescription": "Odd. Big.",
        }},
        "NestedParameters": {"web": {
            "Type": "web.yaml",
            "Description": "No description",
            "Parameters": {
                "count": {
                    "Type": "Number", "Label": "count", "Description": "", "NoEcho": "false",
                    "Value": 5,
                },
                "zone": {
                    "Type": "String", "Label": "zone", "Description": "", "NoEcho": "false",
                    "Default": "a",
                },
            },
        }},
        "Environment": {
            "parameters": {"size": 5},
            "parameter_defaults": {"zone": "a"},
            "resource_registry": {"resources": {}, "web.yaml": "web.yaml"},
            "event_sinks": [],
        },
    });
    assert_eq!((status, response), (200, expected));
}

#[tokio::test(flavor = "multi_thread")]
async fn previews_place_resources_in_their_nested_stacks() {
    let world = TestServer::new().await;
    let inner = template("resources: {key: {type: OS::Heat::RandomString}}");
    let body = |web: &str| {
        let root = template(&format!("resources: {{web: {web}}}"));
        json!({"stack_name": "shop", "template": root, "files": {"web.yaml": inner}})
    };
    let (nested, plain) = ("{type: web.yaml}", "{type: OS::Heat::None}");
    let (_, preview) = call(&world, "POST stacks/preview", body(nested)).await;
    let key = &preview["stack"]["resources"][0][0];
    assert_eq!(key["parent_resource"], "web", "{preview}");
    assert_eq!(key["stack_name"], "shop-web");
    assert_eq!(key["attributes"], json!({"value": null}));

    let (_, created) = call(&world, "POST stacks", body(nested)).await;
    let path = format!("stacks/shop/{}", created["stack"]["id"].as_str().unwrap());
    until_status(&world, &path, "CREATE_COMPLETE").await;
    let changes = async |web: &str| {
        let request = format!("PUT {path}/preview?show_nested=true");
        let (_, preview) = call(&world, &request, body(web)).await;
        let mut changes = Vec::new();
        for (category, resources) in preview["resource_changes"].as_object().unwrap() {
            let name = |it: &Value| format!("{category} {}", it["resource_name"].as_str().unwrap());
            changes.extend(resources.as_array().unwrap().iter().map(name));
        }
        changes.sort();
        changes
    };
    assert_eq!(changes(nested).await, ["unchanged key", "updated web"]);
    assert_eq!(changes(plain).await, ["deleted key", "replaced web"]);
    let disabled = "{type: web.yaml, condition: false}";
    assert_eq!(changes(disabled).await, ["deleted key", "deleted web"]);

    call(&world, &format!("PUT {path}"), body(plain)).await;
    until_status(&world, &path, "UPDATE_COMPLETE").await;
    assert_eq!(changes(nested).await, ["added key", "replaced web"]);
}
