//! Tests each kind of call, in both protocol versions.

use std::fs;

use anneal_tf_modules::address::ResourceMode;
use anneal_tf_plan::{
    ImportRequest, MoveRequest, ReadRequest, RefreshRequest, UpgradeRequest, ValidateRequest,
};

use super::*;
use crate::cloud::start_cloud;

const THING: &str = "rehearsal_thing.a";

#[test]
fn batch_responses_keep_request_order() {
    for protocol in ["5", "6"] {
        let workspace = Workspace::new(protocol);
        let plugins = workspace.configured(json!({}));
        let names: Vec<String> = (0..50).map(|number| format!("n{number}")).collect();
        let requests: Vec<_> = names
            .iter()
            .map(|name| creation(&plugins, THING, name))
            .collect();
        let planned: Vec<_> = plugins.plan(&requests).into_iter().map(ok).collect();
        let found = planned
            .iter()
            .map(|it| it.value.part("name").as_str().unwrap());
        assert_eq!(found.collect::<Vec<_>>(), names);
        assert_eq!(planned[0].value.part("id"), &Value::unknown(Type::String));
        assert_eq!(planned[0].value.get("address").is_some(), protocol == "6");
    }
}

#[test]
fn warnings_and_errors_keep_their_attribute_paths() {
    for protocol in ["5", "6"] {
        let workspace = Workspace::new(protocol);
        let plugins = workspace.plugins();
        let request = |given| ValidateRequest {
            provider: instance(None),
            address: THING.parse().unwrap(),
            config: body(&plugins, &THING.parse().unwrap(), given),
        };
        let requests = [
            json!({"comment": "deprecated"}),
            json!({"value": 2_000_000}),
        ]
        .map(request);
        let [warned, rejected] = &plugins.validate(&requests)[..] else {
            panic!("expected two responses");
        };
        assert_eq!(
            messages(warned),
            ["warning .comment: this comment is deprecated: Write another comment."]
        );
        assert_eq!(
            messages(rejected),
            ["error .value: 2000000 is more than 1000000: "]
        );
        assert_eq!((warned.value, rejected.value), (Some(()), None));
        ok(plugins.validate_provider(&provider(), &value(json!({}))));
        let configured = plugins.configure(&instance(None), &value(json!({"token": "wrong"})));
        assert_eq!(
            messages(&configured),
            ["error .token: the token is wrong: "]
        );
    }
}

#[test]
fn only_the_legacy_sdk_may_deviate_from_the_configuration() {
    let workspace = Workspace::new("5");
    let plugins = workspace.configured(json!({}));
    let requests = [THING, "rehearsal_old.a"].map(|address| creation(&plugins, address, "hunter2"));
    fs::write(workspace.path("mode"), "rename_in_plan").unwrap();
    let [strict, legacy]: [_; 2] = plugins.plan(&requests).try_into().unwrap();
    let message = messages(&strict).concat();
    assert!(
        message.contains("invalid plan: name: the provider planned")
            && !message.contains("hunter2"),
        "{message}"
    );
    assert!(strict.value.is_none());
    assert_eq!(ok(legacy).value.part("name").as_str(), Some("another"));

    fs::write(workspace.path("mode"), "null_plan").unwrap();
    assert!(
        plugins
            .plan(&requests)
            .iter()
            .all(|response| response.value.is_none())
    );
}

#[test]
fn provider_meta_reaches_the_provider() {
    let workspace = Workspace::new("6");
    let plugins = workspace.configured(json!({}));
    let schema = plugins.meta_schema(&provider()).unwrap().unwrap();
    assert!(schema.block.attributes.contains_key("comment"));
    let request = PlanRequest {
        provider_meta: Some(value(json!({"comment": "from a module"}))),
        ..creation(&plugins, THING, "a")
    };
    let planned = ok(plugins.plan(&[request]).remove(0));
    assert_eq!(
        planned.value.part("comment").as_str(),
        Some("from a module")
    );
}

#[test]
fn functions_run_in_the_root_module_without_a_configuration() {
    for protocol in ["5", "6"] {
        let workspace = Workspace::new(protocol);
        let plugins = workspace.plugins();
        let schema = plugins
            .function_schema(&provider(), "repeat")
            .unwrap()
            .unwrap();
        assert_eq!(schema.parameters[1].ty, Type::Number);
        assert_eq!(plugins.function_schema(&provider(), "../$config"), Ok(None));
        let repeat = |count| {
            plugins.call_function(&provider(), "repeat", &["ab".into(), Value::number(count)])
        };
        assert_eq!(repeat(2), Ok("abab".into()));
        assert_eq!(
            repeat(-1).unwrap_err(),
            "invalid value for `count`: must be a whole number from 0 to 100"
        );
        let directory = plugins
            .call_function(&provider(), "working_directory", &[])
            .unwrap();
        assert_eq!(
            directory.as_str(),
            workspace.dir.path().canonicalize().unwrap().to_str()
        );
    }
}

#[test]
fn ephemeral_resource_is_closed_at_the_end() {
    let workspace = Workspace::new("5");
    let plugins = workspace.configured(json!({}));
    assert_eq!(
        plugins.resource_types(&provider(), ResourceMode::Ephemeral),
        ["rehearsal_token"]
    );
    let address = "ephemeral.rehearsal_token.a".parse().unwrap();
    let request = ReadRequest {
        provider: instance(None),
        config: body(&plugins, &address, json!({"name": "eve"})),
        address,
        provider_meta: None,
    };
    let token = ok(plugins.read(&[request]).remove(0));
    assert_eq!(token.part("value").as_str(), Some("token of eve"));
    assert_eq!(workspace.calls("CloseEphemeral").len(), 0);
    drop(plugins);
    assert_eq!(workspace.calls("CloseEphemeral").len(), 1);
}

#[test]
fn stored_object_is_upgraded_moved_and_replaced() {
    let workspace = Workspace::new("5");
    let plugins = workspace.configured(json!({}));
    let upgrade = |schema_version| {
        let request = UpgradeRequest {
            provider: instance(None),
            address: THING.parse().unwrap(),
            schema_version,
            stored: value(json!({"id": "1", "title": "a", "place": "west"})),
        };
        plugins.upgrade(&[request]).remove(0)
    };
    assert!(messages(&upgrade(2))[0].contains("newer provider version"));
    let prior = ProviderObject {
        value: ok(upgrade(0)),
        private: b"of a rehearsal".to_vec(),
        identity: None,
    };
    assert_eq!(prior.value.part("name").as_str(), Some("a"));
    assert_eq!(prior.value.part("port").to_json(), json!([]));

    let mut request = PlanRequest {
        prior,
        ..creation(&plugins, THING, "a")
    };
    let planned = ok(plugins.plan(std::slice::from_ref(&request)).remove(0));
    assert_eq!(planned.requires_replace[0].to_string(), ".place");
    assert_eq!(planned.value.part("id").as_str(), Some("1"));
    request.config = Value::null(Type::Dynamic);
    assert!(ok(plugins.plan(&[request]).remove(0)).value.is_null());
    assert_eq!(workspace.calls("PlanResourceChange").len(), 1);

    let moved = ok(plugins.move_state(&MoveRequest {
        provider: instance(None),
        address: THING.parse().unwrap(),
        source_provider: provider(),
        source_type: "rehearsal_old".to_owned(),
        source_schema_version: 0,
        source: ProviderObject {
            value: value(json!({"id": "2", "name": "b"})),
            private: vec![7],
            identity: None,
        },
    }));
    assert_eq!(
        (moved.value.part("id").as_str(), &moved.private[..]),
        (Some("2"), &[7][..])
    );
}

#[test]
fn moved_object_carries_the_type_of_a_dynamic_attribute() {
    let workspace = Workspace::new("6");
    let plugins = workspace.configured(json!({"endpoint": "http://127.0.0.1:1"}));
    let builtin = ProviderAddress::builtin();
    let schema = anneal_tf_plan::resource_schema(
        &plugins,
        &builtin,
        ResourceMode::Managed,
        "terraform_data",
    );
    let schema = schema.unwrap().unwrap();
    let stored = r#"{"id": "2", "input": {"value": "a", "type": "string"}}"#;
    let source = anneal_tf_value::json::decode_typed(stored, &schema.block.implied_type());
    let moved = ok(plugins.move_state(&MoveRequest {
        provider: instance(None),
        address: THING.parse().unwrap(),
        source_provider: builtin,
        source_type: "terraform_data".to_owned(),
        source_schema_version: schema.version,
        source: ProviderObject {
            value: source.unwrap(),
            private: Vec::new(),
            identity: None,
        },
    }));
    let sent: Json = serde_json::from_str(moved.value.part("comment").as_str().unwrap()).unwrap();
    assert_eq!(sent, json!({"type": "string", "value": "a"}));
}

#[test]
fn missing_object_refreshes_to_null_and_fails_a_data_source() {
    let workspace = Workspace::new("6");
    let plugins =
        workspace.configured(json!({"endpoint": start_cloud(&workspace.path("cloud.jsonl"))}));
    let address: InstanceAddress = THING.parse().unwrap();
    let request = ImportRequest {
        provider: instance(None),
        address: address.clone(),
        id: "7".to_owned(),
        identity: None,
    };
    let object = ok(plugins.import(&[request]).remove(0));
    assert_eq!(object.value.part("id").as_str(), Some("7"));
    let request = [RefreshRequest {
        provider: instance(None),
        address,
        object,
        provider_meta: None,
    }];
    assert!(ok(plugins.refresh(&request).remove(0)).value.is_null());
    fs::write(workspace.path("mode"), "defer_read").unwrap();
    assert!(messages(&plugins.refresh(&request)[0])[0].contains("deferred"));

    let address = "data.rehearsal_thing.a".parse().unwrap();
    let config = body(&plugins, &address, json!({"name": "nobody"}));
    let request = ReadRequest {
        provider: instance(None),
        address,
        config,
        provider_meta: None,
    };
    assert_eq!(
        messages(&plugins.read(&[request])[0]),
        ["error .name: no object has this name: "]
    );
}
