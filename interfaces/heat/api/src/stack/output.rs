//! Handlers for the outputs of a stack.

use anneal_proto::v1;
use axum::http::StatusCode;
use serde_json::{Value, json};

use crate::{
    advice,
    call::{ApiResult, Call, wrapped_response},
    failure::ApiError,
    formatting::non_empty_or,
};

/// Handles `GET /stacks/{stack}/{id}/outputs`.
pub(crate) async fn list(call: Call) -> ApiResult {
    let stack = call.load_details(call.live_stack().await?).await?;
    let summarize = |output: &v1::Output| json!({ "output_key": output.name, "description": description(output) });
    wrapped_response(
        "outputs",
        stack.outputs.iter().map(summarize).collect::<Vec<Value>>(),
    )
}

/// Handles `GET /stacks/{stack}/{id}/outputs/{output}`.
pub(crate) async fn show(call: Call) -> ApiResult {
    let stack = call.load_details(call.live_stack().await?).await?;
    let name = call.path_param("output");
    let output = stack.outputs.iter().find(|output| output.name == name);
    let output = output.ok_or_else(|| {
        let text = format!("Specified output key {name} not found.");
        ApiError::new(StatusCode::NOT_FOUND, "NotFound", text)
    })?;
    wrapped_response("output", render_output(output))
}

/// Renders an output with its value, or with the error that prevents evaluation.
pub(crate) fn render_output(output: &v1::Output) -> Value {
    let value = serde_json::from_str(&output.json).unwrap_or(Value::Null);
    let mut rendered = json!({
        "output_key": output.name,
        "output_value": value,
        "description": description(output),
    });
    if !output.error.is_empty() {
        rendered["output_error"] = advice::for_heat(&output.error).into();
    }
    rendered
}

fn description(output: &v1::Output) -> &str {
    non_empty_or(&output.description, "No description given")
}
