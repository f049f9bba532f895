//! Validates a template and describes its parameters, without creating a stack.

mod nested;

use anneal_client::{RequestId, Text, chunks};
use anneal_proto::v1::{self, text_part::Kind};
use anneal_template::{Budget, Limits, document, to_hot_json};
use axum::http::StatusCode;
use serde_json::{Value, json};
use tonic::Status;

use crate::{
    call::{ApiResult, Call, JsonObject, json_response, parse_bool},
    failure::ApiError,
    formatting::format_parameter,
    stack::submission::{TEMPLATE, into_source, take_environments, take_files},
};

/// Placeholder stack name for validation. The stack does not need to exist.
const PLACEHOLDER_STACK_NAME: &str = "validated";

/// Memory budget for the parsed documents of a request, in bytes. Sufficient for a body of the
/// maximum size.
const WORKING_BYTES: usize = 512 << 20;

/// Handles `POST /validate`.
pub(crate) async fn validate(call: Call) -> ApiResult {
    let mut body = call.body()?;
    let template = body.remove(TEMPLATE).and_then(into_source);
    let template = template.ok_or_else(|| ApiError::bad_request("No template specified"))?;
    let files = take_files(&mut body)?;
    let environments = take_environments(&mut body, &files)?;
    let inputs = (template.clone(), environments.clone());
    let (parsed_template, parsed_environments) = run_with_budget(move || {
        let parsed_template = to_hot_json(&inputs.0, &Limits::default())?;
        Ok((parsed_template, parse_environments(&inputs.1)))
    })
    .await?;
    let nested = call.bool_param("show_nested")?.then(|| files.clone());
    let mut texts = vec![(Kind::Template, Text::new(TEMPLATE, template))];
    texts.extend(
        environments
            .into_iter()
            .map(|item| (Kind::Environment, item)),
    );
    texts.extend(files.into_iter().map(|item| (Kind::File, item)));
    let header = v1::SubmitHeader {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: call.project.clone(),
        name: PLACEHOLDER_STACK_NAME.to_owned(),
        verb: v1::Verb::Up.into(),
        ..Default::default()
    };
    let reply = call.member.stacks().validate(chunks(header, texts)).await?;
    let ignored = call.query("ignore_errors").unwrap_or_default();
    let problems = reply.into_inner().problems;
    // Clients validate a template to discover its parameters, so missing values are not errors.
    let is_error = |problem: &&v1::Problem| {
        problem.severity != "warning"
            && problem.code != anneal_template::ProblemCode::MissingParameter.as_str()
    };
    let errors: Vec<v1::Problem> = problems.iter().filter(is_error).cloned().collect();
    if !errors.is_empty() && ignored.is_empty() {
        return Err(ApiError::invalid_template(&errors, ""));
    }
    run_with_budget(move || {
        let mut rendered =
            render_template(&parsed_template, &parameter_values(&parsed_environments));
        if let Some(files) = nested {
            let nested = nested::NestedDescriber::new(&files, &parsed_environments)
                .describe(&parsed_template, "")?;
            if !nested.is_empty() {
                rendered["NestedParameters"] = nested.into();
            }
        }
        Ok(json_response(StatusCode::OK, &rendered))
    })
    .await
}

/// Runs a template-parsing job on a blocking thread, with a budget that limits its work and memory.
/// Dropping the future cancels the job.
async fn run_with_budget<T: Send + 'static>(
    job: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, ApiError> {
    struct CancelOnDrop(Budget);
    impl Drop for CancelOnDrop {
        fn drop(&mut self) {
            self.0.cancel();
        }
    }
    let budget = Budget::new(&Limits {
        working_bytes: WORKING_BYTES,
        ..Limits::default()
    });
    let _cancel = CancelOnDrop(budget.clone());
    let parsed = tokio::task::spawn_blocking(move || {
        let result = budget.run(job);
        budget
            .exhausted()
            .map_or(result, |reason| Err(reason.to_string()))
    });
    let parsed = parsed
        .await
        .map_err(|error| Status::internal(error.to_string()))?;
    parsed.map_err(|reason| ApiError::new(StatusCode::BAD_REQUEST, "StackValidationFailed", reason))
}

/// Parses the environments, skipping invalid documents. The compiler reports their errors
/// separately.
fn parse_environments(environments: &[Text]) -> Vec<Value> {
    let parsed = environments.iter().filter_map(|environment| {
        let text = String::from_utf8_lossy(&environment.data);
        document(&text, &Limits::default()).ok()
    });
    parsed.collect()
}

/// Returns the parameter values that the environments set.
fn parameter_values(environments: &[Value]) -> JsonObject {
    let parameters = environments.iter().map(|item| &item["parameters"]);
    let given = parameters.filter_map(Value::as_object).flatten();
    given
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

fn render_template(template: &Value, given: &JsonObject) -> Value {
    let declared = template["parameters"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    let parameters: JsonObject = declared
        .iter()
        .map(|(name, declared)| {
            (
                name.clone(),
                render_parameter(name, declared, given.get(name)),
            )
        })
        .collect();
    let mut rendered = json!({
        "Description": template["description"].as_str().unwrap_or("No description"),
        "Parameters": parameters,
        "Environment": {
            "parameters": given,
            "parameter_defaults": {},
            "resource_registry": { "resources": {} },
            "event_sinks": [],
        },
    });
    if let groups @ Value::Array(_) = &template["parameter_groups"] {
        rendered["ParameterGroups"] = groups.clone();
    }
    rendered
}

/// Renders a parameter declaration. Heat's API uses CloudFormation's field names here.
fn render_parameter(name: &str, declared: &Value, given: Option<&Value>) -> Value {
    let kind = match declared["type"].as_str().unwrap_or_default() {
        "number" => "Number",
        "boolean" => "Boolean",
        "json" => "Json",
        "comma_delimited_list" => "CommaDelimitedList",
        _ => "String",
    };
    let hidden = &declared["hidden"];
    let hidden = hidden.as_bool().or_else(|| parse_bool(hidden.as_str()?));
    let hidden = hidden.unwrap_or_default();
    let mut rendered = json!({
        "Type": kind,
        "Label": declared["label"].as_str().unwrap_or(name),
        "Description": declared["description"].as_str().unwrap_or_default(),
        "NoEcho": if hidden { "true" } else { "false" },
    });
    if let default @ (Value::Bool(_)
    | Value::Number(_)
    | Value::String(_)
    | Value::Array(_)
    | Value::Object(_)) = &declared["default"]
    {
        rendered["Default"] = default.clone();
    }
    if let Some(value) = given {
        rendered["Value"] = format_parameter(&value.to_string()).into();
    }
    add_constraints(&mut rendered, &declared["constraints"]);
    rendered
}

fn add_constraints(rendered: &mut Value, constraints: &Value) {
    for constraint in constraints.as_array().into_iter().flatten() {
        if let description @ Value::String(_) = &constraint["description"] {
            rendered["ConstraintDescription"] = description.clone();
        }
        let bounds = [
            ("length", "min", "MinLength"),
            ("length", "max", "MaxLength"),
            ("range", "min", "MinValue"),
            ("range", "max", "MaxValue"),
        ];
        for (kind, bound, field) in bounds {
            if !constraint[kind][bound].is_null() {
                rendered[field] = constraint[kind][bound].clone();
            }
        }
        for (kind, field) in [
            ("allowed_values", "AllowedValues"),
            ("allowed_pattern", "AllowedPattern"),
            ("custom_constraint", "CustomConstraint"),
        ] {
            if !constraint[kind].is_null() {
                rendered[field] = constraint[kind].clone();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cloudformation_template_is_described_in_the_same_format() {
        let text = r#"{"AWSTemplateFormatVersion": "2010-09-09", "Description": "old", "Parameters": {
            "Key": {"Type": "String", "NoEcho": "true", "MinLength": 2}, "Size": {"Type": "Number", "Default": 1}}}"#;
        let template = to_hot_json(text, &Limits::default()).expect("the template is valid");
        let rendered = render_template(&template, &JsonObject::new());
        assert_eq!(rendered["Description"], "old");
        let key = json!({
            "Type": "String", "Label": "Key", "Description": "", "NoEcho": "true", "MinLength": 2,
        });
        assert_eq!(rendered["Parameters"]["Key"], key);
        assert_eq!(rendered["Parameters"]["Size"]["Default"], 1);
    }
}
