//! Every call, in both versions of the protocol.

use anneal_terraform::Version;
use anneal_terraform::value::Value;
use anneal_terraform::wire::{
    ApplyResourceChangeRequest, ImportResourceStateRequest, PlanResourceChangeRequest, RawState,
    ReadDataSourceRequest, ReadResourceRequest, UpgradeResourceStateRequest, ValidateConfigRequest,
};
use serde_json::json;

use super::stage::{Stage, Types, wire};

const THING: &str = "rehearsal_thing";

fn text(text: &str) -> Value {
    Value::String(text.to_owned())
}

#[tokio::test]
async fn both_versions_answer_all_calls() {
    let stage = Stage::new().await;
    let versions = [("5", Version::V5), ("6", Version::V6)];
    for (protocol, version) in versions {
        let provider = stage.provider(&[("REHEARSAL_PROTOCOL", protocol)]);
        let client = stage.connect(&stage.host(), &provider).await;
        assert_eq!(client.version(), version);
        let types = Types::of(&client).await;
        let prepared = client.prepare_config(types.config(&json!({}))).await;
        assert!(prepared.unwrap().config.is_some());
        let asked = ValidateConfigRequest {
            type_name: THING.to_owned(),
            config: Some(types.thing(&json!({"name": "a", "value": 10_000_000}))),
            client_capabilities: None,
        };
        let validated = client.validate_resource(&asked);
        assert_eq!(validated.await.unwrap().diagnostics.len(), 1);

        let name = format!("in version {protocol}");
        let given = json!({"name": name, "value": 7, "password": "swordfish", "port": [{"number": 80}],
            "disk": {"size": 1}, "label": {"a": {"text": "b"}}, "rule": [{"name": "r"}]});
        let creation = types.creation(&client, &given).await;
        let made = client.apply("a", &creation).await.unwrap();
        assert_eq!(made.diagnostics, []);
        client.taken("a").await.unwrap();
        let state = types.read(made.new_state.as_ref());
        assert!(state.is_wholly_known() && state.get("password").unwrap().is_null());
        assert_eq!(
            state.get("password_length"),
            Some(&Value::Number("9".to_owned()))
        );
        let Some(Value::String(id)) = state.get("id").cloned() else {
            panic!("no id: {state:?}");
        };

        let asked = ReadResourceRequest {
            type_name: THING.to_owned(),
            current_state: made.new_state.clone(),
            private: made.private.clone(),
            ..ReadResourceRequest::default()
        };
        let read = client.read(&asked);
        let read = read.await.unwrap();
        assert_eq!(types.read(read.new_state.as_ref()), state);

        let asked = ImportResourceStateRequest {
            type_name: THING.to_owned(),
            id,
            ..ImportResourceStateRequest::default()
        };
        let found = client.import(&asked);
        assert_eq!(found.await.unwrap().imported_resources.len(), 1);

        let source = &types.0.data_sources[THING];
        let asked = ReadDataSourceRequest {
            type_name: THING.to_owned(),
            config: Some(wire(source, &json!({ "name": name }))),
            client_capabilities: None,
        };
        let data = client.read_data_source(&asked);
        let data = data.await.unwrap();
        let data = Value::from_wire(data.state.as_ref(), &source.block.implied_type()).unwrap();
        assert_eq!(data.get("value"), Some(&Value::Number("7".to_owned())));

        let asked = UpgradeResourceStateRequest {
            type_name: THING.to_owned(),
            version: 0,
            raw_state: Some(RawState {
                json: r#"{"title": "of old"}"#.into(),
                ..RawState::default()
            }),
        };
        let upgraded = client.upgrade_state(&asked);
        let upgraded = types.read(upgraded.await.unwrap().upgraded_state.as_ref());
        assert_eq!(upgraded.get("name"), Some(&text("of old")));

        let elsewhere = types.thing(&json!({"name": name, "place": "elsewhere"}));
        let asked = PlanResourceChangeRequest {
            type_name: THING.to_owned(),
            prior_state: made.new_state.clone(),
            proposed_new_state: Some(elsewhere.clone()),
            config: Some(elsewhere),
            prior_private: made.private.clone(),
            ..PlanResourceChangeRequest::default()
        };
        let replaced = client.plan(&asked);
        assert_eq!(replaced.await.unwrap().requires_replace.len(), 1);

        let deletion = ApplyResourceChangeRequest {
            type_name: THING.to_owned(),
            prior_state: made.new_state,
            planned_private: made.private,
            ..ApplyResourceChangeRequest::default()
        };
        let deleted = client.apply("b", &deletion).await.unwrap();
        assert_eq!(deleted.diagnostics, []);
        assert!(types.read(deleted.new_state.as_ref()).is_null());
        client.taken("b").await.unwrap();
        assert_eq!(client.stop().await, Ok(None));
    }
    stage.end().await;
}

#[tokio::test]
async fn faults_are_as_they_are_told() {
    let stage = Stage::new().await;
    let client = stage.connect(&stage.host(), &stage.provider(&[])).await;
    let types = Types::of(&client).await;
    // Whether there is an error, whether there is a state, and how many objects there are then.
    let faults = [
        ("fail_before", (true, false, 0)),
        ("fail_after", (true, true, 1)),
        ("inconsistent", (false, true, 2)),
        ("fail_before@delete", (false, true, 3)),
    ];
    for (fault, expected) in faults {
        let given = json!({"name": fault, "fault": fault});
        let creation = types.creation(&client, &given).await;
        let answer = client.apply(fault, &creation).await.unwrap();
        let state = types.read(answer.new_state.as_ref());
        let found = (
            !answer.diagnostics.is_empty(),
            !state.is_null(),
            stage.made(),
        );
        assert_eq!(found, expected, "{fault}");
        let is_as_planned = state.is_null() || state.get("name") == Some(&text(fault));
        assert_eq!(is_as_planned, fault != "inconsistent");
        client.taken(fault).await.unwrap();
    }

    let old = &types.0.resources["rehearsal_old"];
    let config = wire(old, &json!({"name": "old"}));
    let asked = PlanResourceChangeRequest {
        type_name: "rehearsal_old".to_owned(),
        proposed_new_state: Some(config.clone()),
        config: Some(config),
        ..PlanResourceChangeRequest::default()
    };
    let planned = client.plan(&asked).await.unwrap();
    let of = old.block.implied_type();
    let note = Value::from_wire(planned.planned_state.as_ref(), &of).unwrap();
    assert!(planned.legacy_type_system);
    assert_eq!(note.get("note"), Some(&text("")));
    drop(client);
    stage.end().await;
}

#[tokio::test]
async fn schemas_may_be_as_large_as_those_of_the_largest_clouds() {
    let stage = Stage::new().await;
    let provider = stage.provider(&[("REHEARSAL_TYPES", "3000")]);
    let client = stage.connect(&stage.host(), &provider).await;
    assert_eq!(Types::of(&client).await.0.resources.len(), 3002);
    drop(client);
    stage.end().await;
}
