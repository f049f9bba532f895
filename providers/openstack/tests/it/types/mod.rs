//! Lifecycle tests of the less common resource types: create, read, update or replace, and delete.
//! They run against the fake cloud, or against a real cloud with `make compare NAME=openstack` if
//! admin credentials are configured.

mod alarms;
mod balancers;
pub(crate) mod contract;
mod dns;
mod identity;
mod keys;
mod lost;
mod networks;
mod object_store;
mod servers;

use crate::support::{Cloud, done, format_differences, found};
use anneal_provider::{Applied, ObjectState, Observed};
use serde_json::{Value, json};

/// A UUID that no object has.
const UNKNOWN_ID: &str = "00000000-0000-4000-8000-000000000000";

/// The inputs and expected results of a lifecycle test for a resource type.
struct Lifecycle {
    type_name: &'static str,
    initial: Value,
    /// Properties to update in place. The service must then report the fields in `expected`.
    changed: Value,
    expected: Value,
    /// Properties whose change must force a replacement.
    replaced: Value,
}

/// Returns `properties` with `overrides` applied.
fn with(properties: &Value, overrides: &Value) -> Value {
    let mut all = properties.clone();
    for (name, value) in overrides.as_object().into_iter().flatten() {
        all[name.as_str()] = value.clone();
    }
    all
}

/// Returns whether `actual` contains every field of `expected`, recursively.
fn contains_fields(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => expected.iter().all(|(key, value)| {
            actual
                .get(key)
                .is_some_and(|existing| contains_fields(existing, value))
        }),
        // Neutron reports some numbers as strings.
        (Value::String(actual), Value::Number(expected)) => *actual == expected.to_string(),
        (actual, expected) => actual == expected,
    }
}

impl Lifecycle {
    /// Creates and updates the resource, checking each step, but does not delete it.
    async fn create_and_update(&self, cloud: &Cloud) -> ObjectState {
        let (name, type_name) = (self.type_name, self.type_name);
        let object = cloud.create(name, type_name, &self.initial).await;
        let read = found(cloud.read(name, type_name, &object).await);
        assert_eq!(
            format_differences(&read),
            Vec::<String>::new(),
            "{name} should have no drift"
        );
        let again = done(cloud.update(name, type_name, &object, &self.initial).await);
        assert_eq!(
            again.physical_id, object.physical_id,
            "{name} should keep its physical ID"
        );

        let changed = with(&self.initial, &self.changed);
        let object = done(cloud.update(name, type_name, &again, &changed).await);
        assert_eq!(
            object.physical_id, again.physical_id,
            "{name} should be updated in place"
        );
        let read = found(cloud.read(name, type_name, &object).await);
        assert_eq!(
            format_differences(&read),
            Vec::<String>::new(),
            "{name} should have no drift"
        );
        let shows = &read.made.attributes["show"];
        assert!(
            contains_fields(shows, &self.expected),
            "{name} has unexpected fields: {shows}"
        );

        if self.replaced != json!({}) {
            let other = with(&changed, &self.replaced);
            let replaced = cloud.update(name, type_name, &object, &other).await;
            assert!(
                matches!(replaced, Applied::NeedsReplace { .. }),
                "{name}: {replaced:?}"
            );
        }
        object
    }

    /// Runs the whole lifecycle, including deletion.
    async fn run(&self, cloud: &Cloud) {
        let object = self.create_and_update(cloud).await;
        self.delete(cloud, &object).await;
    }

    async fn delete(&self, cloud: &Cloud, object: &ObjectState) {
        let (name, type_name) = (self.type_name, self.type_name);
        cloud.delete(name, type_name, object).await;
        let read = cloud.read(name, type_name, object).await;
        assert!(
            matches!(read, Observed::Absent { .. }),
            "{name} should be deleted"
        );
        // Deleting an absent object must succeed.
        cloud.delete(name, type_name, object).await;
    }
}

fn lifecycle(
    type_name: &'static str,
    initial: Value,
    changed: Value,
    expected: Value,
    replaced: Value,
) -> Lifecycle {
    Lifecycle {
        type_name,
        initial,
        changed,
        expected,
        replaced,
    }
}

/// Returns a name that is unique to this test run.
fn unique_name(cloud: &Cloud, word: &str) -> String {
    cloud.call(word).instance_id
}
