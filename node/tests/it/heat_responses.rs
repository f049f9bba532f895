//! Tests for Heat API responses that differ from the native API.

use crate::service::TestServer;
use anneal_client::{NewToken, Read, ResourceName, StackName, v1};
use anneal_test_support::eventually_async;
use futures_util::future::join_all;
use serde_json::{Value, json};

/// Sends a request such as `GET stacks`, relative to the project URL, and returns the status code
/// and JSON body.
pub(crate) async fn call(world: &TestServer, call: &str, body: Value) -> (u16, Value) {
    call_as(world, "", call, body).await
}

/// Like [`call`], but authenticates with `token`.
async fn call_as(world: &TestServer, token: &str, call: &str, body: Value) -> (u16, Value) {
    let address = world.member.address();
    let (method, path) = call.split_once(' ').expect("a method and a path");
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let request = format!(
        "{method} /v1/default/{path} HTTP/1.1\r\nHost: {address}\r\nX-Auth-Token: {token}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let (head, body) = world.http(&request).await;
    let status = head
        .split(' ')
        .nth(1)
        .and_then(|status| status.parse().ok());
    let body = serde_json::from_str(&body).unwrap_or_default();
    (status.expect("a status"), body)
}

/// Waits until the stack at `path` has the status `state`, and returns the stack.
pub(crate) async fn until_status(world: &TestServer, path: &str, state: &str) -> Value {
    eventually_async(&format!("{path} is {state}"), async || {
        let (_, mut shown) = call(world, &format!("GET {path}"), Value::Null).await;
        if shown["stack"]["stack_status"] == state {
            Ok(shown["stack"].take())
        } else {
            Err(shown.to_string())
        }
    })
    .await
}

/// Creates a stack, waits for `state`, and returns the stack's URL path.
pub(crate) async fn create_stack(
    world: &TestServer,
    name: &str,
    mut body: Value,
    state: &str,
) -> String {
    body["stack_name"] = name.into();
    let (status, created) = call(world, "POST stacks", body).await;
    assert_eq!(status, 201, "{created}");
    let id = created["stack"]["id"].as_str().expect("an id");
    let path = format!("stacks/{name}/{id}");
    until_status(world, &path, state).await;
    path
}

fn outputs(stack: &Value) -> Vec<&Value> {
    let outputs = stack["outputs"].as_array().into_iter().flatten();
    outputs.map(|output| &output["output_value"]).collect()
}

async fn physical_id(world: &TestServer, path: &str, resource: &str) -> Value {
    let (status, mut shown) = call(
        world,
        &format!("GET {path}/resources/{resource}"),
        Value::Null,
    )
    .await;
    assert_eq!(status, 200, "{shown}");
    shown["resource"]["physical_resource_id"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_parameter_values_are_shown_to_operators_but_not_viewers() {
    let world = TestServer::new().await;
    let template = json!({
        "heat_template_version": "2021-04-16",
        "parameters": { "word": { "type": "string", "hidden": true, "default": "xyzzy" } },
        "resources": { "a": { "type": "OS::Heat::TestResource", "properties": { "value": { "get_param": "word" } } } },
        "outputs": { "a": { "value": { "get_attr": ["a", "output"] } }, "b": { "value": { "get_param": "word" } } },
    });
    let body = json!({ "template": template });
    let path = create_stack(&world, "web", body, "CREATE_COMPLETE").await;
    let stack = until_status(&world, &path, "CREATE_COMPLETE").await;
    assert_eq!(outputs(&stack), ["xyzzy", "xyzzy"]);
    assert_eq!(stack["parameters"]["word"], "******");
    let (_, shown) = call(&world, &format!("GET {path}/resources/a"), Value::Null).await;
    assert_eq!(shown["resource"]["attributes"]["output"], "xyzzy");
    let (_, fetched) = call(&world, &format!("GET {path}/template"), Value::Null).await;
    assert_eq!(fetched, template);
    let token = NewToken::generate();
    let viewer = v1::Grant {
        role: "viewer".to_owned(),
        namespace: Some("default".to_owned()),
    };
    let (client, request) = (&world.client, crate::service::id());
    let created = client.create_token(&request, &token, "ann", vec![viewer], None);
    created.await.unwrap();
    let get = format!("GET {path}");
    let (_, viewed) = call_as(&world, token.text(), &get, Value::Null).await;
    assert_eq!(outputs(&viewed["stack"]), ["******", "******"], "{viewed}");
    assert_eq!(viewed["stack"]["parameters"]["word"], "******");
    let own = world.show("web").await;
    assert_eq!(
        own.outputs[0].json, "\"******\"",
        "the native API should mask the value"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_parameter_defaults_are_masked_but_keep_their_values() {
    let world = TestServer::new().await;
    let template = |name: &str, resources: Value| {
        json!({
            "heat_template_version": "2021-04-16",
            "parameters": { name: { "type": "string", "hidden": true }, "size": { "type": "number" } },
            "resources": resources,
            "outputs": { "a": { "value": { "get_param": name } } },
        })
    };
    let body = json!({
        "template": template("outer", json!({ "db": { "type": "db.yaml" } })),
        "files": { "db.yaml": template("inner", json!({})).to_string() },
        "environment": { "parameter_defaults": { "outer": "xyzzy", "inner": "plugh", "size": 1 } },
    });
    let path = create_stack(&world, "web", body, "CREATE_COMPLETE").await;
    let masked = json!({ "outer": "******", "inner": "******", "size": 1 });
    let (_, shown) = call(&world, &format!("GET {path}/environment"), Value::Null).await;
    assert_eq!(shown["parameter_defaults"], masked);
    let (_, taken) = call(&world, &format!("POST {path}/snapshots"), json!({})).await;
    let request = format!("GET {path}/snapshots/{}", taken["id"].as_str().unwrap());
    let (_, shown) = call(&world, &request, Value::Null).await;
    let environment = &shown["snapshot"]["data"]["environment"];
    assert_eq!(environment["parameter_defaults"], masked);

    let everything = json!({ "outer": "xyzzy", "inner": "plugh", "size": 1 });
    for (show_secrets, expected) in [(false, json!({ "size": 1 })), (true, everything)] {
        let read = Read {
            show_secrets,
            ..Read::default()
        };
        let stack = StackName::within("default", "web");
        let export = world.client.export_stack(&stack, read).await.unwrap();
        let export: Value = serde_json::from_slice(&export).unwrap();
        assert_eq!(export["environment"]["parameter_defaults"], expected);
    }

    call(&world, &format!("PATCH {path}"), json!({})).await;
    let stack = until_status(&world, &path, "UPDATE_COMPLETE").await;
    assert_eq!(outputs(&stack), ["xyzzy"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn cloudformation_template_is_returned_unchanged() {
    let world = TestServer::new().await;
    let template = json!({
        "HeatTemplateFormatVersion": "2012-12-12",
        "Parameters": { "P": { "Type": "String", "Default": "x" } },
        "Resources": { "A": { "Type": "OS::Heat::TestResource", "Properties": { "value": { "Ref": "P" } } } },
        "Outputs": { "O": { "Value": { "Fn::GetAtt": ["A", "output"] } } },
    });
    let path = create_stack(
        &world,
        "old",
        json!({ "template": template }),
        "CREATE_COMPLETE",
    )
    .await;
    let get = format!("GET {path}/template");
    assert_eq!(
        call(&world, &get, Value::Null).await,
        (200, template.clone())
    );
    let changed = json!({ "parameters": { "P": "y" } });
    assert_eq!(call(&world, &format!("PATCH {path}"), changed).await.0, 202);
    let stack = until_status(&world, &path, "UPDATE_COMPLETE").await;
    assert_eq!(outputs(&stack), ["y"]);
    let parameters = stack["parameters"].as_object().expect("parameters");
    let mut names: Vec<&String> = parameters.keys().collect();
    names.sort();
    assert_eq!(
        names,
        ["AWS::Region", "AWS::StackId", "AWS::StackName", "P"]
    );
    assert_eq!(call(&world, &get, Value::Null).await, (200, template));
    // After a patch, the original CloudFormation document is outdated and must not be returned.
    let patch = "resources: {B: {type: OS::Heat::None}}";
    let reply = world.patch("old", patch).await.unwrap();
    world.wait_converged("old", &reply).await;
    let (_, fetched) = call(&world, &get, Value::Null).await;
    assert_eq!(
        fetched["resources"]["B"]["type"], "OS::Heat::None",
        "{fetched}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn adopted_stack_keeps_ids_unless_already_in_use() {
    let world = TestServer::new().await;
    let types = [
        "TestResource",
        "RandomString",
        "None",
        "WaitConditionHandle",
    ];
    let resource = |name: &&str| {
        let resource = json!({ "type": format!("OS::Heat::{name}") });
        (name.to_string(), resource)
    };
    let mut resources: serde_json::Map<String, Value> = types.iter().map(resource).collect();
    let group = json!({ "type": "OS::Heat::ResourceGroup", "properties": { "count": 1, "resource_def": { "type": "OS::Heat::TestResource" } } });
    resources.insert("group".to_owned(), group);
    let template = json!({ "heat_template_version": "2021-04-16", "resources": resources });
    let path = create_stack(
        &world,
        "web",
        json!({ "template": template }),
        "CREATE_COMPLETE",
    )
    .await;
    let mut ids = Vec::new();
    for name in types {
        ids.push(physical_id(&world, &path, name).await);
    }
    let member = ResourceName::new(StackName::new("web"), "group/0");
    let of_member = async || {
        let shown = world.client.show_resource(&member, Read::default()).await;
        shown.unwrap().physical_id
    };
    let member_id = of_member().await;

    let (status, export) = call(&world, &format!("DELETE {path}/abandon"), Value::Null).await;
    assert_eq!(status, 200, "{export}");
    until_status(&world, &path, "DELETE_COMPLETE").await;
    let adopted = json!({ "adopt_stack_data": export.to_string() });
    let path = create_stack(&world, "web", adopted.clone(), "ADOPT_COMPLETE").await;
    let copy = create_stack(&world, "copy", adopted, "ADOPT_COMPLETE").await;
    for (name, id) in types.iter().zip(ids) {
        assert_eq!(physical_id(&world, &path, name).await, id, "{name}");
        assert_ne!(physical_id(&world, &copy, name).await, id, "{name}");
    }
    assert_eq!(of_member().await, member_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn test_resource_accepts_any_external_id() {
    let world = TestServer::new().await;
    let template = json!({
        "heat_template_version": "2021-04-16",
        "resources": { "a": { "type": "OS::Heat::TestResource", "external_id": "other" } },
        "outputs": { "a": { "value": { "get_resource": "a" } } },
    });
    let path = create_stack(
        &world,
        "web",
        json!({ "template": template }),
        "CREATE_COMPLETE",
    )
    .await;
    let stack = until_status(&world, &path, "CREATE_COMPLETE").await;
    assert_eq!(outputs(&stack), ["other"]);
    let (_, shown) = call(&world, &format!("GET {path}/resources/a"), Value::Null).await;
    let resource = &shown["resource"];
    assert_eq!(
        (
            &resource["physical_resource_id"],
            &resource["resource_status"]
        ),
        (&"other".into(), &"CHECK_COMPLETE".into())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn check_fails_if_a_resource_has_failed() {
    let world = TestServer::new().await;
    let broken = json!({ "type": "OS::Heat::TestResource", "properties": { "fail": true } });
    let template = json!({ "heat_template_version": "rocky", "resources": { "broken": broken } });
    let body = json!({ "template": template });
    let path = create_stack(&world, "s", body, "CREATE_FAILED").await;
    call(
        &world,
        &format!("POST {path}/actions"),
        json!({ "check": null }),
    )
    .await;
    until_status(&world, &path, "CHECK_FAILED").await;
    let (_, shown) = call(&world, &format!("GET {path}/resources/broken"), Value::Null).await;
    assert_eq!(shown["resource"]["resource_status"], "CHECK_FAILED");
}

#[tokio::test(flavor = "multi_thread")]
async fn events_of_the_stack_itself_are_listed_under_its_name() {
    let world = TestServer::new().await;
    let body = json!({ "template": group_template() });
    let path = create_stack(&world, "s", body, "CREATE_COMPLETE").await;
    let (_, listed) = call(
        &world,
        &format!("GET {path}/resources/s/events"),
        Value::Null,
    )
    .await;
    let events = listed["events"].as_array().into_iter().flatten();
    let reasons: Vec<&Value> = events.map(|it| &it["resource_status_reason"]).collect();
    let expected = [
        "Stack CREATE completed successfully",
        "Stack CREATE started",
    ];
    assert_eq!(reasons, expected, "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn software_config_has_defaults_and_is_undeletable_while_deployed() {
    let world = TestServer::new().await;
    let payload = json!({ "name": "c", "config": "true", "inputs": [{ "name": "i" }], "outputs": [{ "name": "o" }] });
    let (_, created) = call(&world, "POST software_configs", payload).await;
    let config = &created["software_config"];
    let input = json!({ "name": "i", "type": "String", "description": null, "default": null });
    assert_eq!(config["inputs"], json!([input]));
    let output =
        json!({ "name": "o", "type": "String", "description": null, "error_output": false });
    assert_eq!(config["outputs"], json!([output]));
    let config_id = config["id"].as_str().expect("an id");

    let payload = json!({ "config_id": config_id, "server_id": "s-1", "status": "IN_PROGRESS", "status_reason": "soon" });
    let (_, created) = call(&world, "POST software_deployments", payload).await;
    let deployment = &created["software_deployment"];
    assert_eq!(deployment["status_reason"], "soon", "{created}");
    assert_eq!(deployment["updated_time"], Value::Null);
    let path = format!(
        "software_deployments/{}",
        deployment["id"].as_str().expect("an id")
    );
    let (_, fetched) = call(&world, "GET software_deployments/metadata/s-1", Value::Null).await;
    assert_eq!(fetched["metadata"][0]["id"], config_id);

    let delete_config = format!("DELETE software_configs/{config_id}");
    assert_eq!(call(&world, &delete_config, Value::Null).await.0, 400);
    let ended =
        json!({ "status": "COMPLETE", "status_reason": "done", "output_values": { "o": 1 } });
    let (_, ended) = call(&world, &format!("PUT {path}"), ended).await;
    let deployment = &ended["software_deployment"];
    assert_eq!(deployment["status_reason"], "done", "{ended}");
    assert!(deployment["updated_time"].is_string(), "{ended}");
    assert_eq!(
        call(&world, &format!("DELETE {path}"), Value::Null).await.0,
        204
    );
    assert_eq!(call(&world, &delete_config, Value::Null).await.0, 204);
}

/// Deletes a stack, retrying if the member is temporarily unavailable.
async fn delete(world: &TestServer, path: &str) {
    eventually_async(&format!("{path} is deleted"), async || {
        match call(world, &format!("DELETE {path}"), Value::Null).await {
            (204 | 404, _) => Ok(()),
            (503, body) => Err(body.to_string()),
            (status, body) => panic!("{status}: {body}"),
        }
    })
    .await;
}

/// Returns a template with a group that an output and another resource refer to.
fn group_template() -> Value {
    json!({
        "heat_template_version": "2021-04-16",
        "resources": {
            "group": {
                "type": "OS::Heat::ResourceGroup",
                "properties": { "count": 2, "resource_def": { "type": "OS::Heat::None" } },
            },
            "last": { "type": "OS::Heat::None", "depends_on": "group" },
        },
        "outputs": { "refs": { "value": { "get_attr": ["group", "refs"] } } },
    })
}

#[tokio::test]
async fn nested_stack_is_visible_while_parent_is_deleted() {
    let world = TestServer::new().await;
    let held =
        json!({ "resource_registry": { "resources": { "last": { "hooks": "pre-delete" } } } });
    let body = json!({ "template": group_template(), "environment": held });
    let path = create_stack(&world, "shop", body, "CREATE_COMPLETE").await;
    let (_, listed) = call(&world, "GET stacks?show_nested=true", Value::Null).await;
    let [name, id] = ["stack_name", "id"].map(|key| listed["stacks"][1][key].as_str().unwrap());
    delete(&world, &path).await;
    until_status(&world, &path, "DELETE_IN_PROGRESS").await;
    for path in [
        format!("stacks/{name}/{id}"),
        format!("{path}/resources/group"),
    ] {
        let (status, shown) = call(&world, &format!("GET {path}"), Value::Null).await;
        assert_eq!(status, 200, "{path}: {shown}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_during_deletion_return_ok_or_not_found() {
    let world = TestServer::new().await;
    for _ in 0..20 {
        let body = json!({ "template": group_template() });
        let path = create_stack(&world, "shop", body, "CREATE_COMPLETE").await;
        let (always, until_deleted): (&[u16], &[u16]) = (&[200], &[200, 404]);
        let requests = [
            (path.clone(), always),
            ("stacks?show_nested=true".to_owned(), always),
            (format!("{path}/events?nested_depth=2"), always),
            (format!("{path}/resources?nested_depth=2"), until_deleted),
            (format!("{path}/resources/group"), until_deleted),
            (format!("{path}/template"), until_deleted),
            (format!("{path}/export"), until_deleted),
        ];
        let poll = async |(path, allowed): &(String, &[u16])| loop {
            let (status, response) = call(&world, &format!("GET {path}"), Value::Null).await;
            // On a busy machine, the member can stall, fail to confirm its leadership and return
            // 503. Tolerate that. A 503 that blames a concurrent change to the stack must still
            // fail the test.
            let text = response.to_string();
            let is_conflict =
                text.contains("the stack changed") || text.contains("modified concurrently");
            let is_stalled = status == 503 && !is_conflict;
            assert!(
                allowed.contains(&status) || is_stalled,
                "{path}: {response}"
            );
        };
        let deleted = async {
            delete(&world, &path).await;
            until_status(&world, &path, "DELETE_COMPLETE").await;
        };
        tokio::select! {
            _ = join_all(requests.iter().map(poll)) => {}
            () = deleted => {}
        }
    }
}
