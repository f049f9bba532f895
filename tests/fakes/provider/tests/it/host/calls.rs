//! Tests every provider RPC in protocol versions 5 and 6.

use anneal_terraform::Version;
use anneal_terraform::value::{Value, ValueExt as _};
use anneal_terraform::wire::{
    ApplyResourceChangeRequest, ImportResourceStateRequest, PlanResourceChangeRequest, RawState,
    ReadDataSourceRequest, ReadResourceRequest, UpgradeResourceStateRequest, ValidateConfigRequest,
};
use serde_json::json;

use super::fixture::{PluginFixture, SchemaCodec, encode};

const THING: &str = "rehearsal_thing";

fn text(text: &str) -> Value {
    Value::string(text)
}

#[tokio::test]
async fn both_protocol_versions_support_all_calls() {
    let fixture = PluginFixture::new().await;
    let versions = [("5", Version::V5), ("6", Version::V6)];
    for (protocol, version) in versions {
        let provider = fixture.provider(&[("REHEARSAL_PROTOCOL", protocol)]);
        let client = fixture.connect(&fixture.host(), &provider).await;
        assert_eq!(client.version(), version);
        let types = SchemaCodec::fetch(&client).await;
        let prepared = client.prepare_config(types.config(&json!({}))).await;
        assert!(prepared.unwrap().config.is_some());
        let request = ValidateConfigRequest {
            type_name: THING.to_owned(),
            config: Some(types.thing(&json!({"name": "a", "value": 10_000_000}))),
            client_capabilities: None,
        };
        let validated = client.validate_resource(&request);
        assert_eq!(validated.await.unwrap().diagnostics.len(), 1);

        let name = format!("in version {protocol}");
        let attributes = json!({"name": name, "value": 7, "password": "swordfish", "port": [{"number": 80}],
            "disk": {"size": 1}, "label": {"a": {"text": "b"}}, "rule": [{"name": "r"}]});
        let creation = types.plan_create(&client, &attributes).await;
        let created = client.apply("a", &creation).await.unwrap();
        assert_eq!(created.diagnostics, []);
        client.acknowledge("a").await.unwrap();
        let state = types.decode_thing(created.new_state.as_ref());
        assert!(state.is_wholly_known() && state.get("password").unwrap().is_null());
        assert_eq!(state.get("password_length"), Some(&Value::number(9)));
        let Some(id) = state.part("id").as_str().map(str::to_owned) else {
            panic!("no id: {state:?}");
        };

        let request = ReadResourceRequest {
            type_name: THING.to_owned(),
            current_state: created.new_state.clone(),
            private: created.private.clone(),
            ..ReadResourceRequest::default()
        };
        let read = client.read(&request);
        let read = read.await.unwrap();
        assert_eq!(types.decode_thing(read.new_state.as_ref()), state);

        let request = ImportResourceStateRequest {
            type_name: THING.to_owned(),
            id,
            ..ImportResourceStateRequest::default()
        };
        let found = client.import(&request);
        assert_eq!(found.await.unwrap().imported_resources.len(), 1);

        let source = &types.0.data_sources[THING];
        let request = ReadDataSourceRequest {
            provider_meta: None,
            type_name: THING.to_owned(),
            config: Some(encode(source, &json!({ "name": name }))),
            client_capabilities: None,
        };
        let data = client.read_data_source(&request);
        let data = data.await.unwrap();
        let data = Value::from_wire(data.state.as_ref(), &source.block.implied_type()).unwrap();
        assert_eq!(data.get("value"), Some(&Value::number(7)));

        let request = UpgradeResourceStateRequest {
            type_name: THING.to_owned(),
            version: 0,
            raw_state: Some(RawState {
                json: r#"{"title": "of old"}"#.into(),
                ..RawState::default()
            }),
        };
        let upgraded = client.upgrade_state(&request);
        let upgraded = types.decode_thing(upgraded.await.unwrap().upgraded_state.as_ref());
        assert_eq!(upgraded.get("name"), Some(&text("of old")));

        let elsewhere = types.thing(&json!({"name": name, "place": "elsewhere"}));
        let request = PlanResourceChangeRequest {
            type_name: THING.to_owned(),
            prior_state: created.new_state.clone(),
            proposed_new_state: Some(elsewhere.clone()),
            config: Some(elsewhere),
            prior_private: created.private.clone(),
            ..PlanResourceChangeRequest::default()
        };
        let replaced = client.plan(&request);
        assert_eq!(replaced.await.unwrap().requires_replace.len(), 1);

        let deletion = ApplyResourceChangeRequest {
            type_name: THING.to_owned(),
            prior_state: created.new_state,
            planned_private: created.private,
            ..ApplyResourceChangeRequest::default()
        };
        let deleted = client.apply("b", &deletion).await.unwrap();
        assert_eq!(deleted.diagnostics, []);
        assert!(types.decode_thing(deleted.new_state.as_ref()).is_null());
        client.acknowledge("b").await.unwrap();
        assert_eq!(client.stop().await, Ok(None));
    }
    fixture.finish().await;
}

#[tokio::test]
async fn injected_faults_have_expected_effects() {
    let fixture = PluginFixture::new().await;
    let client = fixture
        .connect(&fixture.host(), &fixture.provider(&[]))
        .await;
    let types = SchemaCodec::fetch(&client).await;
    // For each fault, the expected values are: whether the call returns an error, whether it
    // returns a state, and the total number of objects created so far.
    let faults = [
        ("fail_before", (true, false, 0)),
        ("fail_after", (true, true, 1)),
        ("inconsistent", (false, true, 2)),
        ("fail_before@delete", (false, true, 3)),
    ];
    for (fault, expected) in faults {
        let attributes = json!({"name": fault, "fault": fault});
        let creation = types.plan_create(&client, &attributes).await;
        let result = client.apply(fault, &creation).await.unwrap();
        let state = types.decode_thing(result.new_state.as_ref());
        let found = (
            !result.diagnostics.is_empty(),
            !state.is_null(),
            fixture.created_count(),
        );
        assert_eq!(found, expected, "{fault}");
        let is_as_planned = state.is_null() || state.get("name") == Some(&text(fault));
        assert_eq!(is_as_planned, fault != "inconsistent");
        client.acknowledge(fault).await.unwrap();
    }

    let old = &types.0.resources["rehearsal_old"];
    let config = encode(old, &json!({"name": "old"}));
    let request = PlanResourceChangeRequest {
        type_name: "rehearsal_old".to_owned(),
        proposed_new_state: Some(config.clone()),
        config: Some(config),
        ..PlanResourceChangeRequest::default()
    };
    let planned = client.plan(&request).await.unwrap();
    let ty = old.block.implied_type();
    let note = Value::from_wire(planned.planned_state.as_ref(), &ty).unwrap();
    assert!(planned.legacy_type_system);
    assert_eq!(note.get("note"), Some(&text("")));
    drop(client);
    fixture.finish().await;
}

#[tokio::test]
async fn loads_schema_with_thousands_of_types() {
    let fixture = PluginFixture::new().await;
    let provider = fixture.provider(&[("REHEARSAL_TYPES", "3000")]);
    let client = fixture.connect(&fixture.host(), &provider).await;
    assert_eq!(SchemaCodec::fetch(&client).await.0.resources.len(), 3002);
    drop(client);
    fixture.finish().await;
}
