//! Templates, looked at before there is a stack.

mod nested;

use anneal_client::{RequestId, Text, chunks};
use anneal_proto::v1::{self, text_part::Kind};
use anneal_template::{Budget, Limits, document, today};
use axum::http::StatusCode;
use serde_json::{Value, json};
use tonic::Status;

use crate::{
    call::{Answer, Call, Object, answer, truth},
    failure::Failure,
    stack::submission::{TEMPLATE, environments, files, text},
    words::parameter,
};

/// The stack that the template would be of: it need not be there.
const NOBODY: &str = "validated";

/// Memory for the parsed documents of one request, in bytes: enough for a body of the largest size.
const WORKING_BYTES: usize = 512 << 20;

/// `POST /validate`.
pub(crate) async fn validate(call: Call) -> Answer {
    let mut body = call.body()?;
    let template = body.remove(TEMPLATE).and_then(text);
    let template = template.ok_or_else(|| Failure::bad_request("No template specified"))?;
    let files = files(&mut body)?;
    let environments = environments(&mut body, &files)?;
    let inputs = (template.clone(), environments.clone());
    let (described, read) = parse(move || {
        let described = today(&inputs.0, &Limits::default())?;
        Ok((described, read(&inputs.1)))
    })
    .await?;
    let nested = call.flag("show_nested")?.then(|| files.clone());
    let mut texts = vec![(Kind::Template, Text::new(TEMPLATE, template))];
    texts.extend(environments.into_iter().map(|it| (Kind::Environment, it)));
    texts.extend(files.into_iter().map(|it| (Kind::File, it)));
    let header = v1::SubmitHeader {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: call.project.clone(),
        name: NOBODY.to_owned(),
        verb: v1::Verb::Up.into(),
        ..Default::default()
    };
    let reply = call.member.stacks().validate(chunks(header, texts)).await?;
    let ignored = call.query("ignore_errors").unwrap_or_default();
    let problems = reply.into_inner().problems;
    // It is asked which parameters there are: values need not be given yet.
    let is_grave = |problem: &&v1::Problem| {
        problem.severity != "warning"
            && problem.code != anneal_template::ProblemCode::MissingParameter.as_str()
    };
    let grave: Vec<v1::Problem> = problems.iter().filter(is_grave).cloned().collect();
    if !grave.is_empty() && ignored.is_empty() {
        return Err(Failure::invalid(&grave, ""));
    }
    parse(move || {
        let mut shown = shown(&described, &given(&read));
        if let Some(files) = nested {
            let nested = nested::Nested::new(&files, &read).of(&described, "")?;
            if !nested.is_empty() {
                shown["NestedParameters"] = nested.into();
            }
        }
        Ok(answer(StatusCode::OK, &shown))
    })
    .await
}

/// Runs a job that parses templates on a blocking thread, within a budget. Dropping the future
/// cancels the job.
async fn parse<T: Send + 'static>(
    job: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, Failure> {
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
            .map_or(result, |why| Err(why.to_string()))
    });
    let parsed = parsed
        .await
        .map_err(|error| Status::internal(error.to_string()))?;
    parsed.map_err(|why| Failure::new(StatusCode::BAD_REQUEST, "StackValidationFailed", why))
}

/// Those environments that can be read. Whoever compiles the others says what is wrong.
fn read(environments: &[Text]) -> Vec<Value> {
    let read = environments.iter().filter_map(|environment| {
        let text = String::from_utf8_lossy(&environment.data);
        document(&text, &Limits::default()).ok()
    });
    read.collect()
}

/// Values that the request gives, by parameter.
fn given(environments: &[Value]) -> Object {
    let parameters = environments.iter().map(|it| &it["parameters"]);
    let given = parameters.filter_map(Value::as_object).flatten();
    given
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

fn shown(template: &Value, given: &Object) -> Value {
    let declared = template["parameters"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    let parameters: Object = declared
        .iter()
        .map(|(name, declared)| (name.clone(), declaration(name, declared, given.get(name))))
        .collect();
    let mut shown = json!({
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
        shown["ParameterGroups"] = groups.clone();
    }
    shown
}

/// A parameter as the template declares it. CloudFormation's words, which Heat has kept here.
fn declaration(name: &str, declared: &Value, given: Option<&Value>) -> Value {
    let kind = match declared["type"].as_str().unwrap_or_default() {
        "number" => "Number",
        "boolean" => "Boolean",
        "json" => "Json",
        "comma_delimited_list" => "CommaDelimitedList",
        _ => "String",
    };
    let hidden = &declared["hidden"];
    let hidden = hidden.as_bool().or_else(|| truth(hidden.as_str()?));
    let hidden = hidden.unwrap_or_default();
    let mut shown = json!({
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
        shown["Default"] = default.clone();
    }
    if let Some(value) = given {
        shown["Value"] = parameter(&value.to_string()).into();
    }
    constrain(&mut shown, &declared["constraints"]);
    shown
}

fn constrain(shown: &mut Value, constraints: &Value) {
    for constraint in constraints.as_array().into_iter().flatten() {
        if let description @ Value::String(_) = &constraint["description"] {
            shown["ConstraintDescription"] = description.clone();
        }
        let bounds = [
            ("length", "min", "MinLength"),
            ("length", "max", "MaxLength"),
            ("range", "min", "MinValue"),
            ("range", "max", "MaxValue"),
        ];
        for (kind, bound, word) in bounds {
            if !constraint[kind][bound].is_null() {
                shown[word] = constraint[kind][bound].clone();
            }
        }
        for (kind, word) in [
            ("allowed_values", "AllowedValues"),
            ("allowed_pattern", "AllowedPattern"),
            ("custom_constraint", "CustomConstraint"),
        ] {
            if !constraint[kind].is_null() {
                shown[word] = constraint[kind].clone();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_of_cloudformation_is_described_in_the_same_words() {
        let text = r#"{"AWSTemplateFormatVersion": "2010-09-09", "Description": "old", "Parameters": {
            "Key": {"Type": "String", "NoEcho": "true", "MinLength": 2}, "Size": {"Type": "Number", "Default": 1}}}"#;
        let template = today(text, &Limits::default()).expect("it can be read");
        let shown = shown(&template, &Object::new());
        assert_eq!(shown["Description"], "old");
        let key = json!({
            "Type": "String", "Label": "Key", "Description": "", "NoEcho": "true", "MinLength": 2,
        });
        assert_eq!(shown["Parameters"]["Key"], key);
        assert_eq!(shown["Parameters"]["Size"]["Default"], 1);
    }
}
