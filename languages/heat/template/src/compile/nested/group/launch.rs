//! Translates the groups that have a launch configuration, `OS::Heat::InstanceGroup` and
//! `AWS::AutoScaling::AutoScalingGroup`, into an `OS::Heat::AutoScalingGroup`.

use anneal_definition::value::{Entries, Value};
use serde_json::{Map, Value as Json, json};

use super::{Group, GroupProperties, GroupResult, Members, PreviousGroup, auto_scaling};
use crate::compile::nested::batches::short_digest;

/// The property that references the launch configuration.
pub(in crate::compile::nested) const LAUNCH_CONFIG: &str = "LaunchConfigurationName";
/// The attribute that lists the addresses of the members.
pub(in crate::compile::nested) const INSTANCE_LIST: &str = "InstanceList";
/// Maps each size property of a group with a launch configuration to the equivalent property of
/// `OS::Heat::AutoScalingGroup`.
pub(in crate::compile::nested) const SIZES: [(&str, &str); 6] = [
    ("MinSize", "min_size"),
    ("MaxSize", "max_size"),
    ("Size", "min_size"),
    ("Size", "max_size"),
    ("DesiredCapacity", "desired_capacity"),
    ("Cooldown", "cooldown"),
];
const POLICY: &str = "update_policy";
/// Length of the digest of `AvailabilityZones`, in bytes before hex encoding.
const ZONES_BYTES: usize = 8;

pub(super) fn members(
    group: Group,
    properties: &Entries,
    update_policy: &Json,
    previous: &PreviousGroup<'_>,
) -> GroupResult<Members> {
    let sizes = SIZES
        .iter()
        .filter(|(own, _)| properties.contains_key(*own));
    let mut translated: Entries = (sizes.clone())
        .map(|(own, name)| ((*name).to_owned(), properties[*own].clone()))
        .collect();
    translated.insert("resource".to_owned(), member(properties, previous)?);
    let updates = rolling_updates(group, update_policy)?;
    translated.insert("rolling_updates".to_owned(), Value::from_json(&updates));
    // A change of availability zones replaces the group. Ignore zones that are known only after
    // apply, because they may turn out to be unchanged.
    let zones = properties.get("AvailabilityZones");
    let zones = zones.filter(|zones| !zones.is_pending());
    let zones = zones.map(|it| short_digest(it.to_json().to_string().as_bytes(), ZONES_BYTES));
    auto_scaling::members(&GroupProperties(&translated), zones, previous).map_err(
        |(name, message)| {
            let own = sizes.clone().find(|(_, it)| *it == name).map(|it| it.0);
            let own = own.unwrap_or(if name.is_empty() { name } else { POLICY });
            (own, message)
        },
    )
}

/// Builds the member definition from the launch configuration.
fn member(properties: &Entries, previous: &PreviousGroup<'_>) -> GroupResult<Value> {
    let Some(config) = &previous.group_context.launch_config else {
        let message = "must reference an AWS::AutoScaling::LaunchConfiguration in the same \
                       template, with `Ref` or `get_resource`";
        return Err((LAUNCH_CONFIG, message.into()));
    };
    let mut own = config.properties.clone();
    let name = &previous.group_context.stack_name;
    own.insert("Tags".to_owned(), tags(properties.get("Tags"), name));
    if let Some(subnets) = properties.get("VPCZoneIdentifier") {
        let (Value::List(subnets), is_secret) = subnets.unmarked() else {
            return Err(("VPCZoneIdentifier", "must be a literal list".into()));
        };
        let [subnet] = subnets.as_slice() else {
            return Err(("VPCZoneIdentifier", "must list exactly one subnet".into()));
        };
        own.insert("SubnetId".to_owned(), subnet.clone().marked(is_secret));
    }
    let type_name = Value::Text("AWS::EC2::Instance".to_owned());
    Ok(Value::Map(Entries::from([
        ("type".to_owned(), type_name),
        ("properties".to_owned(), Value::Map(own)),
        ("metadata".to_owned(), config.metadata.clone()),
    ])))
}

/// Adds a tag with the group's name for metering, unless `given` already has a metering tag.
fn tags(given: Option<&Value>, group_name: &str) -> Value {
    let mut tags = match given {
        None => Vec::new(),
        Some(Value::List(tags)) => tags.clone(),
        Some(other) => return other.clone(),
    };
    let is_metering = |tag: &Value| {
        let key = tag.to_json()["Key"].take();
        key.as_str().is_some_and(|key| key.starts_with("metering."))
    };
    if !tags.iter().any(is_metering) {
        let tag = json!({ "Key": "metering.groupname", "Value": group_name });
        tags.push(Value::from_json(&tag));
    }
    Value::List(tags)
}

fn rolling_updates(group: Group, update_policy: &Json) -> GroupResult<Json> {
    let expected = match group {
        Group::Instance => "RollingUpdate",
        _ => "AutoScalingRollingUpdate",
    };
    let unknown = |key: &str, hint: &str| {
        let message = format!("unknown key {key:?}; {hint}");
        Err((POLICY, message.into()))
    };
    let mut keys = update_policy.as_object().into_iter().flat_map(Map::keys);
    if let Some(key) = keys.find(|key| *key != expected) {
        return unknown(key, &format!("expected {expected}"));
    }
    let mut updates = json!({});
    for (key, value) in update_policy[expected].as_object().into_iter().flatten() {
        match key.as_str() {
            "MaxBatchSize" => updates["max_batch_size"] = value.clone(),
            "MinInstancesInService" => updates["min_in_service"] = value.clone(),
            "PauseTime" => {
                let message = format!("PauseTime must be a duration such as PT1M30S, not {value}");
                let seconds = value.as_str().and_then(duration_seconds);
                updates["pause_time"] = seconds.ok_or((POLICY, message.into()))?.into();
            }
            _ => {
                return unknown(
                    key,
                    "expected one of MaxBatchSize, MinInstancesInService, PauseTime",
                );
            }
        }
    }
    Ok(updates)
}

/// Parses an ISO 8601 duration of the form `PT#H#M#S`, in which each part is optional.
fn duration_seconds(text: &str) -> Option<u64> {
    let mut rest = text.strip_prefix("PT")?;
    let mut seconds = 0;
    for (unit, factor) in [('H', 3600), ('M', 60), ('S', 1)] {
        if let Some((number, after)) = rest.split_once(unit) {
            seconds += u64::from(number.parse::<u32>().ok()?) * factor;
            rest = after;
        }
    }
    rest.is_empty().then_some(seconds)
}
