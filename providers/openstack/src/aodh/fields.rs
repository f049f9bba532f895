//! Maps the properties of an alarm to the fields of Aodh's API, and back.

use anneal_provider_core::value::as_text;
use anneal_provider_core::{SIGNAL_PATH, Values};
use serde_json::{Value, json};

use crate::cloud::exchange::url_encode;
use crate::object::tag::TagLocation;

/// Pairs of template properties that Aodh stores in a single field. For example, the URLs in
/// `alarm_actions` and the Zaqar queues in `alarm_queues` both go into Aodh's `alarm_actions`
/// field.
pub(super) const ACTION_LISTS: [(&str, &str); 3] = [
    ("alarm_actions", "alarm_queues"),
    ("ok_actions", "ok_queues"),
    ("insufficient_data_actions", "insufficient_data_queues"),
];

/// Top-level fields of an alarm, other than its action lists. All other fields belong to the rule.
const TOP_LEVEL_FIELDS: [&str; 6] = [
    "composite_rule",
    "description",
    "enabled",
    "repeat_actions",
    "severity",
    "time_constraints",
];

/// Converts between template properties and Aodh API fields, for a single alarm type.
pub(super) struct AlarmFields {
    /// Aodh's name for the type, such as `event`.
    pub(super) alarm_type: &'static str,
}

/// Returns the field that stores `property`. Several properties can share a field.
fn field_of(property: &str) -> &str {
    let list = ACTION_LISTS.iter().find(|(_, queues)| *queues == property);
    match property {
        "matching_metadata" => "query",
        "pool" => "pool_id",
        "stack" => "stack_id",
        _ => list.map_or(property, |(actions, _)| actions),
    }
}

fn is_top_level(field: &str) -> bool {
    TOP_LEVEL_FIELDS.contains(&field) || ACTION_LISTS.iter().any(|(name, _)| *name == field)
}

fn items<'a>(properties: &'a Values, name: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    let list = properties.get(name).and_then(Value::as_array);
    list.into_iter().flatten()
}

/// Removes the `trust+` prefix from an alarm action whose URL sends a signal to Anneal.
///
/// The prefix makes Aodh create a Keystone trust to authenticate the call. That fails if Anneal
/// itself is logged in through a trust. The trust is also unnecessary, because a signal URL
/// contains its own token.
fn without_needless_trust(action: String) -> String {
    match action.strip_prefix("trust+") {
        Some(url) if url.contains(&format!("{SIGNAL_PATH}/")) => url.to_owned(),
        _ => action,
    }
}

impl AlarmFields {
    fn rule_field(&self) -> String {
        format!("{}_rule", self.alarm_type)
    }

    /// Returns the initial request body for a new alarm, before the template's properties are
    /// added.
    pub(super) fn new_alarm(&self, name: &str) -> Values {
        Values::from_iter([
            ("name".to_owned(), name.into()),
            ("type".to_owned(), self.alarm_type.into()),
            (self.rule_field(), json!({})),
        ])
    }

    /// Converts an alarm that was read from Aodh into the body of an update request. The body
    /// repeats the alarm's current settings, with the ownership tag removed from the description.
    pub(super) fn editable(&self, alarm: &Value) -> Values {
        let rule = self.rule_field();
        let mut body = alarm.as_object().cloned().unwrap_or_default();
        // Aodh resets the state of an alarm if the request omits the state.
        body.retain(|field, _| {
            is_top_level(field) || ["name", "type", "state", &rule].contains(&field.as_str())
        });
        if let Some(description) = body.get_mut("description") {
            *description = TagLocation::Description.strip("description", description);
        }
        if let Some(query) = body.get_mut(&rule).and_then(|rule| rule.get_mut("query"))
            && let Some(unscoped) = self.resource_query(query)
        {
            *query = unscoped.into();
        }
        body
    }

    /// Sets the field of `property` in a request body. If the property is not declared, removes the
    /// field, so that Aodh applies its default.
    pub(super) fn write(&self, body: &mut Values, properties: &Values, property: &str) {
        let field = field_of(property);
        let fields = if is_top_level(field) {
            Some(body)
        } else {
            let rule = body.entry(self.rule_field()).or_insert_with(|| json!({}));
            rule.as_object_mut()
        };
        let Some(fields) = fields else { return };
        match self.declared(properties, property) {
            Some(value) => fields.insert(field.to_owned(), value),
            None => fields.remove(field),
        };
    }

    fn declared(&self, properties: &Values, property: &str) -> Option<Value> {
        let field = field_of(property);
        if let Some((actions, queues)) = ACTION_LISTS.iter().find(|(name, _)| *name == field) {
            let urls = items(properties, actions).filter_map(as_text);
            let urls = urls.map(without_needless_trust);
            let queues = items(properties, queues).filter_map(as_text);
            let queues = queues.map(|it| format!("trust+zaqar://?queue_name={}", url_encode(&it)));
            return Some(urls.filter(|url| !url.is_empty()).chain(queues).collect());
        }
        if field == "query" && self.alarm_type == "threshold" {
            return Some(sample_query(properties));
        }
        let value = properties.get(property).filter(|value| **value != "")?;
        Some(match field {
            "composite_rule" => json!({ value["operator"].as_str()?: value["rules"] }),
            _ => value.clone(),
        })
    }

    /// Returns the value of the alarm field that stores `property`. Strips Anneal's ownership tag,
    /// and the project restriction that Aodh adds to a query.
    pub(super) fn read(&self, alarm: &Value, property: &str) -> Option<Value> {
        let field = field_of(property);
        if is_top_level(field) {
            return Some(TagLocation::Description.strip(field, alarm.get(field)?));
        }
        let value = alarm[self.rule_field()].get(field)?;
        let query = self.resource_query(value).filter(|_| field == "query");
        Some(query.map_or_else(|| value.clone(), Value::from))
    }

    /// Returns an alarm's Gnocchi resource query as normalized JSON, or `None` if this alarm type
    /// has no such query.
    ///
    /// On every write, Aodh wraps the query in an `and` with a project filter. All these wrappers
    /// are removed.
    fn resource_query(&self, query: &Value) -> Option<String> {
        let text = query.as_str();
        let text = text.filter(|_| self.alarm_type == super::BY_RESOURCES)?;
        let mut query: Value = serde_json::from_str(text).ok()?;
        while let Some([scope, inner]) = query["and"].as_array().map(Vec::as_slice)
            && [scope, &scope["or"][0]]
                .iter()
                .any(|it| it["="]["created_by_project_id"].is_string())
        {
            query = inner.clone();
        }
        Some(query.to_string())
    }
}

/// Builds the query of a Ceilometer threshold alarm from `query` and `matching_metadata`.
fn sample_query(properties: &Values) -> Value {
    let meter = properties.get("meter_name").and_then(Value::as_str);
    let prefix = if meter.is_some_and(is_server_meter) {
        "user_metadata"
    } else {
        "metering"
    };
    let metadata = properties.get("matching_metadata");
    let metadata = metadata.and_then(Value::as_object).into_iter().flatten();
    let conditions = metadata.map(|(key, value)| {
        let key = key.strip_prefix("metadata.").unwrap_or(key);
        let bare = key.strip_prefix("metering.");
        let key = bare.or(key.strip_prefix("user_metadata.")).unwrap_or(key);
        let value = as_text(value).unwrap_or_else(|| value.to_string());
        json!({ "field": format!("metadata.{prefix}.{key}"), "op": "eq", "value": value })
    });
    let query = items(properties, "query").cloned();
    query.chain(conditions).collect()
}

/// Returns whether `meter` is a Ceilometer metric of Nova servers. Samples of these metrics use a
/// different prefix for metadata keys than other samples do.
fn is_server_meter(meter: &str) -> bool {
    let parts: Vec<&str> = meter.trim_end_matches(".rate").split('.').collect();
    matches!(
        parts[..],
        ["instance" | "cpu" | "cpu_util" | "vcpus" | "memory"]
            | ["memory", "usage" | "resident"]
            | ["disk", "root" | "ephemeral", "size"]
            | ["disk", "read" | "write", "requests" | "bytes"]
            | ["disk", "device", "read" | "write", "requests" | "bytes"]
            | ["network", "incoming" | "outgoing", "bytes" | "packets"]
    )
}
