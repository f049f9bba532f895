//! What Heat's API answers, where it says more or other things than the cluster's own one does.

use crate::service::World;
use anneal_client::{NewToken, Read, ResourceName, StackName, v1};
use anneal_test_support::eventually_async;
use futures_util::future::join_all;
use serde_json::{Value, json};

/// What a call below the project gets: its status, and the JSON in it.
async fn call(world: &World, call: &str, body: Value) -> (u16, Value) {
    call_as(world, "", call, body).await
}

/// The same for whoever has a token.
async fn call_as(world: &World, token: &str, call: &str, body: Value) -> (u16, Value) {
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

/// The stack at a path, once it is in this state.
async fn until(world: &World, path: &str, state: &str) -> Value {
    eventually_async(&format!("{path} is {state}"), async || {
        let (_, mut shown) = call(world, &format!("GET {path}"), Value::Null).await;
        match shown["stack"]["stack_status"] == state {
            true => Ok(shown["stack"].take()),
            false => Err(shown.to_string()),
        }
    })
    .await
}

/// Makes a stack, and gives the path to it.
async fn make(world: &World, name: &str, mut body: Value, state: &str) -> String {
    body["stack_name"] = name.into();
    let (status, made) = call(world, "POST stacks", body).await;
    assert_eq!(status, 201, "{made}");
    let id = made["stack"]["id"].as_str().expect("an id");
    let path = format!("stacks/{name}/{id}");
    until(world, &path, state).await;
    path
}

fn outputs(stack: &Value) -> Vec<&Value> {
    let outputs = stack["outputs"].as_array().into_iter().flatten();
    outputs.map(|output| &output["output_value"]).collect()
}

async fn id_of(world: &World, path: &str, resource: &str) -> Value {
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
async fn operators_see_values_computed_from_hidden_parameters_and_viewers_do_not() {
    let world = World::new().await;
    let template = json!({
        "heat_template_version": "2021-04-16",
        "parameters": { "word": { "type": "string", "hidden": true, "default": "xyzzy" } },
        "resources": { "a": { "type": "OS::Heat::TestResource", "properties": { "value": { "get_param": "word" } } } },
        "outputs": { "a": { "value": { "get_attr": ["a", "output"] } }, "b": { "value": { "get_param": "word" } } },
    });
    let body = json!({ "template": template });
    let path = make(&world, "web", body, "CREATE_COMPLETE").await;
    let stack = until(&world, &path, "CREATE_COMPLETE").await;
    assert_eq!(outputs(&stack), ["xyzzy", "xyzzy"]);
    assert_eq!(stack["parameters"]["word"], "******");
    let (_, shown) = call(&world, &format!("GET {path}/resources/a"), Value::Null).await;
    assert_eq!(shown["resource"]["attributes"]["output"], "xyzzy");
    let (_, told) = call(&world, &format!("GET {path}/template"), Value::Null).await;
    assert_eq!(told, template);
    let token = NewToken::draw();
    let viewer = v1::Grant {
        role: "viewer".to_owned(),
        namespace: Some("default".to_owned()),
    };
    let (client, request) = (&world.client, crate::service::id());
    let made = client.create_token(&request, &token, "ann", vec![viewer], None);
    made.await.unwrap();
    let get = format!("GET {path}");
    let (_, seen) = call_as(&world, token.text(), &get, Value::Null).await;
    assert_eq!(outputs(&seen["stack"]), ["******", "******"], "{seen}");
    assert_eq!(seen["stack"]["parameters"]["word"], "******");
    let own = world.show("web").await;
    assert_eq!(
        own.outputs[0].json, "\"******\"",
        "the cluster's own API hides it"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_template_of_cloudformation_comes_back_as_it_came() {
    let world = World::new().await;
    let template = json!({
        "HeatTemplateFormatVersion": "2012-12-12",
        "Parameters": { "P": { "Type": "String", "Default": "x" } },
        "Resources": { "A": { "Type": "OS::Heat::TestResource", "Properties": { "value": { "Ref": "P" } } } },
        "Outputs": { "O": { "Value": { "Fn::GetAtt": ["A", "output"] } } },
    });
    let path = make(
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
    let stack = until(&world, &path, "UPDATE_COMPLETE").await;
    assert_eq!(outputs(&stack), ["y"]);
    let parameters = stack["parameters"].as_object().expect("parameters");
    let mut names: Vec<&String> = parameters.keys().collect();
    names.sort();
    assert_eq!(
        names,
        ["AWS::Region", "AWS::StackId", "AWS::StackName", "P"]
    );
    assert_eq!(call(&world, &get, Value::Null).await, (200, template));
    // What a patch says is not in what came.
    let patch = "resources: {B: {type: OS::Heat::None}}";
    let reply = world.patch("old", patch).await.unwrap();
    world.converges("old", &reply).await;
    let (_, told) = call(&world, &get, Value::Null).await;
    assert_eq!(told["resources"]["B"]["type"], "OS::Heat::None", "{told}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_adopted_stack_keeps_the_ids_that_nobody_else_has() {
    let world = World::new().await;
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
    let path = make(
        &world,
        "web",
        json!({ "template": template }),
        "CREATE_COMPLETE",
    )
    .await;
    let mut ids = Vec::new();
    for name in types {
        ids.push(id_of(&world, &path, name).await);
    }
    let member = ResourceName::new(StackName::new("web"), "group/0");
    let of_member = async || {
        let shown = world.client.show_resource(&member, Read::default()).await;
        shown.unwrap().physical_id
    };
    let member_id = of_member().await;

    let (status, export) = call(&world, &format!("DELETE {path}/abandon"), Value::Null).await;
    assert_eq!(status, 200, "{export}");
    until(&world, &path, "DELETE_COMPLETE").await;
    let adopted = json!({ "adopt_stack_data": export.to_string() });
    let path = make(&world, "web", adopted.clone(), "ADOPT_COMPLETE").await;
    let copy = make(&world, "copy", adopted, "ADOPT_COMPLETE").await;
    for (name, id) in types.iter().zip(ids) {
        assert_eq!(id_of(&world, &path, name).await, id, "{name}");
        assert_ne!(id_of(&world, &copy, name).await, id, "{name}");
    }
    assert_eq!(of_member().await, member_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_test_resource_may_stand_for_anything() {
    let world = World::new().await;
    let template = json!({
        "heat_template_version": "2021-04-16",
        "resources": { "a": { "type": "OS::Heat::TestResource", "external_id": "other" } },
        "outputs": { "a": { "value": { "get_resource": "a" } } },
    });
    let path = make(
        &world,
        "web",
        json!({ "template": template }),
        "CREATE_COMPLETE",
    )
    .await;
    let stack = until(&world, &path, "CREATE_COMPLETE").await;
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
async fn a_config_is_told_whole_and_stays_while_it_is_deployed() {
    let world = World::new().await;
    let asked = json!({ "name": "c", "config": "true", "inputs": [{ "name": "i" }], "outputs": [{ "name": "o" }] });
    let (_, made) = call(&world, "POST software_configs", asked).await;
    let config = &made["software_config"];
    let input = json!({ "name": "i", "type": "String", "description": null, "default": null });
    assert_eq!(config["inputs"], json!([input]));
    let output =
        json!({ "name": "o", "type": "String", "description": null, "error_output": false });
    assert_eq!(config["outputs"], json!([output]));
    let config_id = config["id"].as_str().expect("an id");

    let asked = json!({ "config_id": config_id, "server_id": "s-1", "status": "IN_PROGRESS", "status_reason": "soon" });
    let (_, made) = call(&world, "POST software_deployments", asked).await;
    let deployment = &made["software_deployment"];
    assert_eq!(deployment["status_reason"], "soon", "{made}");
    assert_eq!(deployment["updated_time"], Value::Null);
    let path = format!(
        "software_deployments/{}",
        deployment["id"].as_str().expect("an id")
    );
    let (_, told) = call(&world, "GET software_deployments/metadata/s-1", Value::Null).await;
    assert_eq!(told["metadata"][0]["id"], config_id);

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

/// Asks for a deletion, again if the member was stalled.
async fn delete(world: &World, path: &str) {
    eventually_async(&format!("{path} is deleted"), async || {
        match call(world, &format!("DELETE {path}"), Value::Null).await {
            (204 | 404, _) => Ok(()),
            (503, body) => Err(body.to_string()),
            (status, body) => panic!("{status}: {body}"),
        }
    })
    .await;
}

/// A group that an output and another resource refer to.
fn with_a_group() -> Value {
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
async fn a_nested_stack_is_shown_while_the_whole_is_deleted() {
    let world = World::new().await;
    let held =
        json!({ "resource_registry": { "resources": { "last": { "hooks": "pre-delete" } } } });
    let body = json!({ "template": with_a_group(), "environment": held });
    let path = make(&world, "shop", body, "CREATE_COMPLETE").await;
    let (_, listed) = call(&world, "GET stacks?show_nested=true", Value::Null).await;
    let [name, id] = ["stack_name", "id"].map(|key| listed["stacks"][1][key].as_str().unwrap());
    delete(&world, &path).await;
    until(&world, &path, "DELETE_IN_PROGRESS").await;
    for path in [
        format!("stacks/{name}/{id}"),
        format!("{path}/resources/group"),
    ] {
        let (status, shown) = call(&world, &format!("GET {path}"), Value::Null).await;
        assert_eq!(status, 200, "{path}: {shown}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn whatever_is_asked_of_a_stack_that_goes_is_answered_or_not_found() {
    let world = World::new().await;
    for _ in 0..20 {
        let body = json!({ "template": with_a_group() });
        let path = make(&world, "shop", body, "CREATE_COMPLETE").await;
        let (always, while_there): (&[u16], &[u16]) = (&[200], &[200, 404]);
        let questions = [
            (path.clone(), always),
            ("stacks?show_nested=true".to_owned(), always),
            (format!("{path}/events?nested_depth=2"), always),
            (format!("{path}/resources?nested_depth=2"), while_there),
            (format!("{path}/resources/group"), while_there),
            (format!("{path}/template"), while_there),
            (format!("{path}/export"), while_there),
        ];
        let ask = async |(path, answers): &(String, &[u16])| loop {
            let (status, said) = call(&world, &format!("GET {path}"), Value::Null).await;
            // A member that is kept from running for long can't be sure that it still leads.
            let is_stalled = status == 503 && !said.to_string().contains("was changed");
            assert!(answers.contains(&status) || is_stalled, "{path}: {said}");
        };
        let deleted = async {
            delete(&world, &path).await;
            until(&world, &path, "DELETE_COMPLETE").await;
        };
        tokio::select! {
            _ = join_all(questions.iter().map(ask)) => {}
            () = deleted => {}
        }
    }
}
