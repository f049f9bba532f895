//! Validates a template and describes its parameters, without creating a stack.

mod environment;
mod nested;
mod parameter;

use anneal_client::{RequestId, Text, chunks};
use anneal_proto::v1::{self, text_part::Kind};
use anneal_template::{Budget, Limits, ProblemCode, to_hot_json};
use axum::http::StatusCode;
use tonic::Status;

use self::{environment::MergedEnvironment, parameter::render_template};
use crate::{
    call::{ApiResult, Call, json_response},
    failure::ApiError,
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
    let (parsed_template, environment) = run_with_budget(move || {
        let parsed_template = to_hot_json(&inputs.0, &Limits::default())?;
        Ok((parsed_template, MergedEnvironment::of(&inputs.1)))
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
    let errors: Vec<v1::Problem> = problems.into_iter().filter(is_error).collect();
    if !errors.is_empty() && ignored.is_empty() {
        return Err(ApiError::invalid_template(&errors, ""));
    }
    run_with_budget(move || {
        let mut rendered = render_template(&parsed_template, &environment.parameters, &environment);
        rendered["Environment"] = environment.render(&parsed_template);
        if let Some(files) = nested {
            let nested =
                nested::NestedDescriber::new(&files, &environment).describe(&parsed_template)?;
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

/// Returns whether `problem` makes the validation fail.
///
/// Clients validate a template to discover its parameters, before the user has chosen any values.
/// Like Heat, this check therefore ignores missing values and failed lookups of values in the
/// cloud. Problems with the properties in nested templates are ignored too, because Heat does not
/// check them.
fn is_error(problem: &v1::Problem) -> bool {
    let is_nested_property = !problem.within.is_empty() && problem.field.contains(".properties");
    problem.severity != "warning"
        && problem.code != ProblemCode::MissingParameter.as_str()
        && problem.argument("constraint") != Some("custom_constraint")
        && !is_nested_property
}
