//! Shared checks of lifecycle, drift repair, recovery from a lost create response, and adoption.
//! Used for the resource types of optional OpenStack services, such as Aodh.

use anneal_openstack_fake::Fault;
use anneal_provider::{FailureEffect, ObjectState, Observed, PlannedAction, Provider};
use anneal_test_support::skip;
use serde_json::{Value, json};

use super::{Lifecycle, with};
use crate::support::{Cloud, Resource, done, format_differences, found, values};

/// Type name prefixes of the services that a cloud may lack. The `imports` tests skip these types,
/// and this module covers them instead.
pub(crate) const OPTIONAL_SERVICES: [&str; 7] = [
    "OS::Aodh::",
    "OS::Barbican::",
    "OS::Ceilometer::",
    "OS::Designate::",
    "OS::Heat::SwiftSignal",
    "OS::Metering::",
    "OS::Swift::",
];

/// Returns the cloud. Skips the test on a real cloud that lacks the service of `type_name`.
pub(super) async fn cloud_with(type_name: &str) -> Cloud {
    let cloud = Cloud::start().await;
    let request = anneal_provider::LookUpRequest {
        type_name,
        properties: Some(&values(&json!({}))),
    };
    let found = cloud.provider.look_up(&cloud.call("none"), request).await;
    let is_missing = found.is_err_and(|it| it.message.contains("catalog has no"));
    if is_missing && cloud.fake.is_none() {
        skip(format!("needs a cloud that offers {type_name}"));
    }
    cloud
}

/// Returns the messages of the validation errors, joined into one string.
pub(super) async fn errors(cloud: &Cloud, type_name: &str, properties: Value) -> String {
    let properties = values(&properties);
    let found = cloud.provider.validate(type_name, &properties, &[]).await;
    found.into_iter().map(|it| it.message).collect()
}

/// Asserts that the fake cloud has no objects of this kind.
pub(super) fn assert_none_left(cloud: &Cloud, kind: &str) {
    if let Some(fake) = &cloud.fake {
        assert_eq!(fake.inventory()[kind], json!([]));
    }
}

/// Sends a create request and makes the fake cloud drop the response. On a real cloud, does nothing
/// and returns `false`.
pub(super) async fn lose_create(
    cloud: &Cloud,
    service: &str,
    type_name: &str,
    properties: &Value,
) -> bool {
    let method = match service {
        // Drop the response to the request that writes the ownership tag. For a Swift container
        // with a generated name, that is the initial `PUT`. With a declared name, it is a separate
        // `POST`.
        "object-store" if properties["name"].is_null() => "PUT",
        _ => "POST",
    };
    if !cloud.fault(Fault::on(service, method, ".").fail_after(504).times(1)) {
        return false;
    }
    let lost = cloud.try_create("lost", type_name, properties).await;
    let lost = lost.expect_err("the response should be lost");
    assert_eq!(lost.verdict, FailureEffect::Unknown, "{type_name}: {lost}");
    true
}

async fn is_present(cloud: &Cloud, type_name: &str, state: &ObjectState) -> bool {
    let observed = cloud.read("reader", type_name, state).await;
    matches!(observed, Observed::Present(_))
}

impl Lifecycle {
    /// Checks the lifecycle, drift repair, recovery from a lost create, and adoption.
    pub(super) async fn check_contract(&self, cloud: &Cloud, service: &str) {
        self.run(cloud).await;
        self.check_drift(cloud).await;
        self.check_lost_create(cloud, service).await;
        self.check_adoption(cloud).await;
    }

    async fn check_drift(&self, cloud: &Cloud) {
        let type_name = self.type_name;
        let mut expected: Vec<String> = values(&self.changed).keys().cloned().collect();
        expected.retain(|name| self.initial.get(name).is_some());
        expected.sort();
        if expected.is_empty() {
            return;
        }
        let mut resource = Resource::create(cloud, "drift", type_name, self.initial.clone()).await;
        let edited = with(&self.initial, &self.changed);
        done(
            cloud
                .update("drift", type_name, &resource.made, &edited)
                .await,
        );
        let mut drift = resource.drift().await;
        drift.sort();
        assert_eq!(drift, expected, "{type_name}");
        let before = resource.made.clone();
        resource.update().await;
        let repaired = found(cloud.read("drift", type_name, &before).await);
        assert_eq!(format_differences(&repaired), [""; 0], "{type_name}");
        resource.delete().await;
    }

    pub(super) async fn check_lost_create(&self, cloud: &Cloud, service: &str) {
        let (type_name, properties) = (self.type_name, &self.initial);
        let before = cloud.probe("lost", type_name, properties).await;
        assert!(matches!(before, Observed::Absent { .. }), "{type_name}");
        if !lose_create(cloud, service, type_name, properties).await {
            // A real cloud cannot drop a response. Create normally and discard the result, which
            // looks the same to the probe.
            cloud.create("lost", type_name, properties).await;
        }
        let other = cloud.probe("other", type_name, properties).await;
        assert!(matches!(other, Observed::Absent { .. }), "{type_name}");
        let probed = found(cloud.probe("lost", type_name, properties).await).made;
        let state = done(cloud.update("lost", type_name, &probed, properties).await);
        assert_eq!(state.physical_id, probed.physical_id, "{type_name}");
        cloud.delete("lost", type_name, &state).await;
        assert!(!is_present(cloud, type_name, &state).await, "{type_name}");
    }

    async fn check_adoption(&self, cloud: &Cloud) {
        let type_name = self.type_name;
        let original = Resource::create(cloud, "adopted", type_name, self.initial.clone()).await;
        let state = original.made.clone();
        let mut adopted = original.in_new_cluster();
        assert_eq!(adopted.leftover().await, Ok(Some(original.id())));
        let heat_id = match type_name {
            "OS::Designate::RecordSet" => state.reference_id.as_ref().expect("Heat's ID"),
            _ => &state.physical_id,
        };
        adopted.import(heat_id).await;
        assert_eq!(adopted.id(), original.id());
        assert_eq!(adopted.drift().await, [""; 0], "{type_name}");
        assert_eq!(adopted.plan().await, PlannedAction::Nothing, "{type_name}");
        if self.replaced != json!({}) {
            let mut conflicting = original.in_new_cluster();
            conflicting.declared = with(&self.initial, &self.replaced);
            let refused = conflicting.try_import(heat_id).await;
            refused.expect_err("an immutable property differs");
        }
        // The previous owner must not be able to delete the adopted object. Skip Barbican
        // containers, which have no ownership tag to record the new owner.
        if !(type_name.starts_with("OS::Barbican") && type_name.ends_with("Container")) {
            original.delete().await;
            assert!(is_present(cloud, type_name, &state).await, "{type_name}");
        }
        adopted.delete().await;
        assert!(!is_present(cloud, type_name, &state).await, "{type_name}");
    }
}
