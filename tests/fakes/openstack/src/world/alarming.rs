//! Fake Aodh: stores alarms, and never evaluates them.

use serde_json::{Value, json};

use crate::{
    api::{ApiRequest, ApiResponse, ApiResult},
    table::{merge, text},
    time::{new_id, now_in_micros},
    world::World,
};

fn error(status: u16, message: String) -> Box<ApiResponse> {
    let fault = json!({ "faultcode": "Client", "faultstring": message, "debuginfo": null });
    Box::new(ApiResponse::new(status, json!({ "error_message": fault })))
}

pub(crate) fn handle(world: &mut World, request: &ApiRequest) -> ApiResult {
    let project = world.identity.authenticate(&world.url, request)?.project;
    let alarms = &mut world.alarms;
    let (method, path) = request.route();
    let (status, body) = match (method, path.as_slice()) {
        ("GET", ["v2", "alarms"]) => {
            let filter = request.query_param("q.field");
            let filter = filter.zip(request.query_param("q.value"));
            let own = alarms.filter_by("project_id", &project);
            let found = own.filter(|it| filter.is_none_or(|(field, value)| it[field] == value));
            (200, found.map(shown).collect())
        }
        ("POST", ["v2", "alarms"]) => {
            let alarm = alarm(&new_id(), &project, &request.body)?;
            (201, shown(&alarms.add(alarm)))
        }
        (_, ["v2", "alarms", id]) => {
            let found = alarms.get(id).filter(|it| it["project_id"] == project);
            let found = found.ok_or_else(|| error(404, format!("Alarm {id} not found")))?;
            match method {
                "GET" => (200, shown(found)),
                "PUT" => (200, shown(&alarms.add(alarm(id, &project, &request.body)?))),
                "DELETE" => {
                    alarms.remove(id);
                    (204, Value::Null)
                }
                _ => (405, Value::Null),
            }
        }
        _ => (
            404,
            json!({ "error_message": { "code": 404, "title": "Not Found" } }),
        ),
    };
    Ok(ApiResponse::new(status, body))
}

/// Renames the table's `id` field to Aodh's `alarm_id`.
fn shown(alarm: &Value) -> Value {
    let mut fields = alarm.as_object().cloned().unwrap_or_default();
    let id = fields.remove("id").unwrap_or_default();
    fields.insert("alarm_id".to_owned(), id);
    fields.into()
}

/// Builds an alarm from a `POST` or `PUT` body. Both reset omitted fields to their defaults.
fn alarm(id: &str, project: &str, body: &Value) -> Result<Value, Box<ApiResponse>> {
    let kind = text(&body["type"]);
    let rule = format!("{kind}_rule");
    if !body[&rule].is_object() {
        return Err(error(
            400,
            format!("{rule} must be set for {kind} type alarm"),
        ));
    }
    let mut alarm = json!({
        "id": id, "project_id": project, "description": format!("{kind} alarm rule"), "enabled": true,
        "alarm_actions": [], "ok_actions": [], "insufficient_data_actions": [], "repeat_actions": false,
        "time_constraints": [], "severity": "low", "state": "insufficient data", "timestamp": now_in_micros(),
    });
    merge(&mut alarm, body);
    let rule = &mut alarm[&rule];
    if let Some(threshold) = rule["threshold"].as_f64() {
        rule["threshold"] = threshold.into();
    }
    if kind == "gnocchi_aggregation_by_resources_threshold" {
        let query: Value = serde_json::from_str(text(&rule["query"]))
            .map_err(|_| error(400, "Invalid input for field/attribute rule/query.".into()))?;
        let scope = json!({ "or": [{ "=": { "created_by_project_id": project } }] });
        rule["query"] = json!({ "and": [scope, query] }).to_string().into();
    }
    Ok(alarm)
}
