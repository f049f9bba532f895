//! Tests of the Aodh types.

use anneal_provider::{LookUpRequest, Provider};
use serde_json::{Value, json};

use super::contract::{assert_none_left, cloud_with, errors};
use super::{Lifecycle, UNKNOWN_ID, lifecycle, with};
use crate::support::Resource;

const EVENT: &str = "OS::Aodh::EventAlarm";

/// Builds a test case that creates, updates and replaces an alarm. The alarm is disabled, so that a
/// real Aodh never calls its action URLs.
fn alarm(type_name: &'static str, rule: Value, changed: Value, expected: Value) -> Lifecycle {
    let common = json!({
        "enabled": false, "description": "first", "alarm_actions": ["http://127.0.0.1:9/a"],
        "time_constraints": [{ "name": "night", "start": "0 23 * * *", "duration": 60 }],
    });
    let actions = json!({ "alarm_actions": ["http://127.0.0.1:9/b"], "severity": "critical" });
    let replaced = json!({ "time_constraints": [] });
    let (changed, expected) = (with(&actions, &changed), with(&actions, &expected));
    lifecycle(type_name, with(&common, &rule), changed, expected, replaced)
}

fn gnocchi_alarms() -> Vec<Lifecycle> {
    let threshold = json!({ "threshold": 5, "aggregation_method": "mean" });
    let metric = with(
        &threshold,
        &json!({ "metric": "cpu", "resource_type": "instance" }),
    );
    let by_metrics = with(&threshold, &json!({ "metrics": [UNKNOWN_ID] }));
    let part = with(
        &by_metrics,
        &json!({ "type": "gnocchi_aggregation_by_metrics_threshold" }),
    );
    let composite =
        |operator| json!({ "composite_rule": { "operator": operator, "rules": [part, part] } });
    vec![
        alarm(
            "OS::Aodh::GnocchiResourcesAlarm",
            with(&metric, &json!({ "resource_id": UNKNOWN_ID })),
            json!({ "threshold": 7.5, "description": "second" }),
            json!({ "gnocchi_resources_threshold_rule": { "threshold": 7.5, "metric": "cpu" } }),
        ),
        alarm(
            "OS::Ceilometer::GnocchiAggregationByResourcesAlarm",
            with(
                &metric,
                &json!({ "query": r#"{"=": {"server_group": "a"}}"# }),
            ),
            json!({ "granularity": 300 }),
            json!({ "gnocchi_aggregation_by_resources_threshold_rule": { "granularity": 300 } }),
        ),
        alarm(
            "OS::Aodh::GnocchiAggregationByMetricsAlarm",
            by_metrics,
            json!({ "aggregation_method": "max" }),
            json!({ "gnocchi_aggregation_by_metrics_threshold_rule": { "aggregation_method": "max" } }),
        ),
        alarm(
            "OS::Aodh::CompositeAlarm",
            composite("or"),
            composite("and"),
            json!({ "type": "composite" }),
        ),
    ]
}

#[tokio::test]
async fn gnocchi_alarms_keep_the_contract() {
    let cloud = cloud_with(EVENT).await;
    for alarm in gnocchi_alarms() {
        alarm.check_contract(&cloud, "alarming").await;
    }
    assert_none_left(&cloud, "alarms");
}

#[tokio::test]
async fn other_alarms_keep_the_contract() {
    let cloud = cloud_with(EVENT).await;
    let query = json!([{ "field": "traits.state", "op": "eq", "value": "error" }]);
    let alarms = [
        alarm(
            EVENT,
            json!({ "event_type": "compute.*", "query": query }),
            json!({ "event_type": "volume.*" }),
            json!({ "event_rule": { "event_type": "volume.*" } }),
        ),
        alarm(
            "OS::Aodh::PrometheusAlarm",
            json!({ "query": "up", "threshold": 1 }),
            json!({ "query": "down", "comparison_operator": "gt" }),
            json!({ "prometheus_rule": { "query": "down", "comparison_operator": "gt" } }),
        ),
        alarm(
            "OS::Aodh::LBMemberHealthAlarm",
            json!({ "pool": UNKNOWN_ID, "stack": "s", "autoscaling_group_id": "a" }),
            json!({ "autoscaling_group_id": "b" }),
            json!({ "loadbalancer_member_health_rule": { "pool_id": UNKNOWN_ID, "stack_id": "s" } }),
        ),
    ];
    for alarm in alarms {
        alarm.check_contract(&cloud, "alarming").await;
    }
    assert_none_left(&cloud, "alarms");
}

/// Current releases of Aodh have no threshold alarms, so this test needs the fake cloud.
#[tokio::test]
async fn threshold_alarm_converts_metadata_and_queues() {
    let cloud = cloud_with(EVENT).await;
    cloud.require_fake();
    for (type_name, meter, prefix) in [
        ("OS::Ceilometer::Alarm", "cpu_util", "user_metadata"),
        ("OS::Aodh::Alarm", "requests", "metering"),
    ] {
        let field = format!("metadata.{prefix}.stack");
        let alarm = alarm(
            type_name,
            json!({ "meter_name": meter, "threshold": 1, "matching_metadata": { "metadata.metering.stack": 7 } }),
            json!({ "ok_queues": ["a b"] }),
            json!({
                "ok_actions": ["trust+zaqar://?queue_name=a%20b"],
                "threshold_rule": { "query": [{ "field": field, "op": "eq", "value": "7" }] },
            }),
        );
        alarm.check_contract(&cloud, "alarming").await;
    }
}

#[tokio::test]
async fn suspension_disables_an_alarm_and_resuming_restores_the_declared_state() {
    let cloud = cloud_with(EVENT).await;
    for enabled in [true, false] {
        let mut alarm = Resource::create(&cloud, "a", EVENT, json!({ "enabled": enabled })).await;
        for suspended in [true, false] {
            alarm.declared["suspended"] = suspended.into();
            alarm.update().await;
            let shown = alarm.attribute("show").await;
            assert_eq!(shown["enabled"], enabled && !suspended);
            assert_eq!(alarm.drift().await, [""; 0]);
        }
        alarm.delete().await;
    }
    let named = errors(&cloud, EVENT, json!({ "ok_actions": ["policy"] })).await;
    assert!(named.contains("signal_url"), "{named}");
}

#[tokio::test]
async fn trust_prefix_is_removed_only_from_signal_urls() {
    let cloud = cloud_with(EVENT).await;
    let (signal, other) = (
        "http://127.0.0.1:9/v1/signal/t",
        "trust+http://127.0.0.1:9/a",
    );
    let declared = json!({ "enabled": false, "alarm_actions": [format!("trust+{signal}"), other] });
    let alarm = Resource::create(&cloud, "a", EVENT, declared).await;
    let shown = alarm.attribute("show").await;
    assert_eq!(shown["alarm_actions"], json!([signal, other]));
    alarm.delete().await;
}

#[tokio::test]
async fn probe_finds_an_alarm_after_its_resource_was_renamed() {
    let cloud = cloud_with(EVENT).await;
    let alarm = Resource::create(&cloud, "old", EVENT, json!({ "enabled": false })).await;
    let mut renamed = cloud.call("old");
    renamed.resource = "new".into();
    let request = LookUpRequest {
        type_name: EVENT,
        properties: None,
    };
    let found = cloud.provider.look_up(&renamed, request).await;
    assert_eq!(found, Ok(Some(alarm.id())));
    alarm.delete().await;
}
