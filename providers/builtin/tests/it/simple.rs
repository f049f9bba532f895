//! Tests for `SimpleProvider`, which builds a custom resource type from three functions.

use std::{collections::BTreeMap, sync::Mutex};

use crate::support::{
    Host, create, delete, expect_done, expect_present, prior, probe, read, update, values,
};
use anneal_provider::{
    ActionKind, Aim, Applied, CallContext, Failure, Kind, ObjectState, Objects, Observed,
    PlanRequest, PlannedAction, PropertyPath, PropertySchema, Provider, SimpleProvider, TypeSchema,
    Values,
};
use async_trait::async_trait;
use serde_json::json;

const NOTE: &str = "notes::Note";

#[derive(Default)]
struct Notes(Mutex<BTreeMap<String, Values>>);

#[async_trait]
impl Objects for Notes {
    async fn make(&self, ctx: &CallContext, wanted: &Values) -> Result<ObjectState, Failure> {
        let mut notes = self.0.lock().unwrap();
        notes.insert(ctx.instance_id.clone(), wanted.clone());
        Ok(ObjectState::named(&ctx.instance_id))
    }

    async fn find(&self, ctx: &CallContext) -> Result<Option<ObjectState>, Failure> {
        let exists = self.0.lock().unwrap().contains_key(&ctx.instance_id);
        Ok(exists.then(|| ObjectState::named(&ctx.instance_id)))
    }

    async fn delete(&self, ctx: &CallContext) -> Result<(), Failure> {
        self.0.lock().unwrap().remove(&ctx.instance_id);
        Ok(())
    }
}

fn notes() -> SimpleProvider<Notes> {
    let mut schema = TypeSchema::new(NOTE, "");
    schema.properties = vec![PropertySchema::new("text", &[Kind::String], "")];
    SimpleProvider::new(schema, Notes::default())
}

#[tokio::test]
async fn change_requires_replacement_and_lost_create_is_found() {
    let (host, notes) = (Host::new(), notes());
    let call = host.call("1", 1);
    let (text, other) = (json!({"text": "a"}), json!({"text": "b"}));
    let (text, other) = (values(text), values(other));
    let created = expect_done(create(&notes, &call, NOTE, &text).await);
    let again = update(&notes, &call, NOTE, &created, &text).await;
    assert_eq!(expect_done(again), created);
    let because = vec![PropertyPath::property("text")];
    let changed = update(&notes, &call, NOTE, &created, &other).await;
    assert_eq!(changed, Ok(Applied::NeedsReplace { because }));

    let aim = Aim::new(ActionKind::Create, Some(&text));
    let found = expect_present(probe(&notes, &call, NOTE, aim).await);
    assert_eq!(
        found.made, created,
        "the probe should recover the original properties"
    );
    assert!(found.as_aimed);

    assert_eq!(
        delete(&notes, &call, NOTE, &created).await,
        Ok(Applied::Deleted)
    );
    assert_eq!(
        read(&notes, &call, NOTE, &created).await,
        Observed::absent()
    );
    let gone = update(&notes, &call, NOTE, &created, &text).await;
    assert_eq!(gone, Ok(Applied::Gone));
}

#[tokio::test]
async fn unknown_property_is_planned_as_replacement() {
    let (host, notes) = (Host::new(), notes());
    let text = values(json!({"text": "a"}));
    let created = expect_done(create(&notes, &host.call("1", 1), NOTE, &text).await);
    let text_is_unknown = [PropertyPath::property("text")];
    for (unknown, expected) in [
        (&[][..], PlannedAction::Nothing),
        (
            &text_is_unknown[..],
            PlannedAction::Replace {
                because: text_is_unknown.to_vec(),
            },
        ),
    ] {
        let request = PlanRequest {
            type_name: NOTE,
            prior: Some(prior(&created)),
            properties: &text,
            unknown,
            config: &serde_json::Value::Null,
        };
        assert_eq!(notes.plan(request).await.unwrap().action, expected);
    }
}
