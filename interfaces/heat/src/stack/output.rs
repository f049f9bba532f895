//! The outputs of a stack.

use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};

use crate::{
    call::{Answer, Call, found},
    failure::Failure,
    words::or,
};

/// `GET S/outputs`.
pub(crate) async fn list(call: Call) -> Answer {
    let stack = call.with_inside(call.living_stack().await?).await?;
    let named = |output: &v1::Output| json!({ "output_key": output.name, "description": description(output) });
    found(
        "outputs",
        stack.outputs.iter().map(named).collect::<Vec<Value>>(),
    )
}

/// `GET S/outputs/{key}`.
pub(crate) async fn show(call: Call) -> Answer {
    let stack = call.with_inside(call.living_stack().await?).await?;
    let name = call.name("output");
    let output = stack.outputs.iter().find(|output| output.name == name);
    let output = output.ok_or_else(|| {
        let text = format!("Specified output key {name} not found.");
        Failure::new(StatusCode::NOT_FOUND, "NotFound", text)
    })?;
    found("output", shown(output))
}

/// One output with its value, or why it has none.
pub(crate) fn shown(output: &v1::Output) -> Value {
    let value = serde_json::from_str(&output.json).unwrap_or(Value::Null);
    let mut shown = json!({
        "output_key": output.name,
        "output_value": value,
        "description": description(output),
    });
    if !output.error.is_empty() {
        let error = format!("Error in parent output {}: {}", output.name, output.error);
        shown["output_error"] = error.into();
    }
    shown
}

fn description(output: &v1::Output) -> &str {
    or(&output.description, "No description given")
}
