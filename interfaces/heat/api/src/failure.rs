//! Error responses in Heat's format. Clients display the `message` field and match on the `type`
//! field.

mod reason;

use anneal_proto::v1::{ErrorDetail, Problem};
use anneal_template::ProblemCode;
use axum::{
    http::StatusCode,
    response::{IntoResponse, Response},
};
use prost::Message as _;
use serde_json::json;
use tonic::{Code, Status};

use crate::{advice, response::json_response};

/// An error response of Heat's API.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    /// Heat's exception name, returned as the error's `type`.
    pub(crate) kind: &'static str,
    pub(crate) message: String,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, kind: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            kind,
            message: message.into(),
        }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "HTTPBadRequest", message)
    }

    pub(crate) fn internal(message: impl Into<String>) -> Self {
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        Self::new(status, "HTTPInternalServerError", message)
    }

    pub(crate) fn unknown_path() -> Self {
        let text = "The resource could not be found.";
        Self::new(StatusCode::NOT_FOUND, "HTTPNotFound", text)
    }

    pub(crate) fn method_not_allowed() -> Self {
        let text = "The method specified is not allowed for this resource.";
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "HTTPMethodNotAllowed", text)
    }

    pub(crate) fn stack_not_found(name: &str) -> Self {
        let text = format!("The Stack ({name}) could not be found.");
        Self::new(StatusCode::NOT_FOUND, "EntityNotFound", text)
    }

    pub(crate) fn resource_not_found(stack: &str, name: &str) -> Self {
        let text = format!("The Resource ({name}) could not be found in Stack {stack}.");
        Self::new(StatusCode::NOT_FOUND, "ResourceNotFound", text)
    }

    /// Returns a function that converts a gRPC status into Heat's error for the stack `name`.
    pub(crate) fn for_stack(name: &str) -> impl Fn(Status) -> Self {
        move |status| {
            let reason = error_detail(&status).reason;
            match &*reason {
                "stack_not_found" => Self::stack_not_found(name),
                "stack_exists" => {
                    let text = format!("The Stack ({name}) already exists.");
                    Self::new(StatusCode::CONFLICT, "StackExists", text)
                }
                "deleting" => {
                    let text = format!("Stack {name} already has an action (DELETE) in progress.");
                    Self::new(StatusCode::CONFLICT, "ActionInProgress", text)
                }
                "base_moved" | "too_busy" | "stage_incomplete" => {
                    let text = format!("Stack {name} already has an action (UPDATE) in progress.");
                    Self::new(StatusCode::CONFLICT, "ActionInProgress", text)
                }
                _ => status.into(),
            }
        }
    }
}

impl ApiError {
    /// Builds the error for an invalid template, environment or parameters. The message lists all
    /// errors, and the first error determines the `type`.
    pub(crate) fn invalid_template(problems: &[Problem], message: &str) -> Self {
        let errors = problems
            .iter()
            .filter(|candidate| candidate.severity != "warning");
        let errors: Vec<&Problem> = errors.collect();
        let Some(first) = errors.first() else {
            return Self::new(StatusCode::BAD_REQUEST, "StackValidationFailed", message);
        };
        let (immutable, others): (Vec<&Problem>, Vec<&Problem>) = errors
            .iter()
            .partition(|problem| exception_name(problem) == IMMUTABLE);
        let mut texts = Vec::new();
        if !immutable.is_empty() {
            let names = immutable
                .iter()
                .filter_map(|problem| parameter_name(problem));
            let names: Vec<&str> = names.collect();
            texts.push(format!(
                "The following parameters are immutable and may not be updated: {}",
                names.join(", ")
            ));
        }
        texts.extend(others.into_iter().map(format_problem));
        Self::new(
            StatusCode::BAD_REQUEST,
            exception_name(first),
            texts.join("\n"),
        )
    }
}

fn error_detail(status: &Status) -> ErrorDetail {
    ErrorDetail::decode(status.details()).unwrap_or_default()
}

impl From<Status> for ApiError {
    fn from(status: Status) -> Self {
        let detail = error_detail(&status);
        let message = status.message();
        if detail.reason == "invalid_template" {
            return Self::invalid_template(&detail.problems, message);
        }
        let (status, kind) = match (&*detail.reason, status.code()) {
            ("too_large", _) => (StatusCode::BAD_REQUEST, "RequestLimitExceeded"),
            ("too_many_resources", _) => (StatusCode::FORBIDDEN, "StackResourceLimitExceeded"),
            ("stack_not_found", _) => (StatusCode::NOT_FOUND, "EntityNotFound"),
            ("resource_not_found", _) => (StatusCode::NOT_FOUND, "ResourceNotFound"),
            (_, Code::Unauthenticated) => (StatusCode::UNAUTHORIZED, "HTTPUnauthorized"),
            (_, Code::PermissionDenied) => (StatusCode::FORBIDDEN, "HTTPForbidden"),
            (_, Code::NotFound) => (StatusCode::NOT_FOUND, "NotFound"),
            (_, Code::InvalidArgument | Code::OutOfRange) => {
                (StatusCode::BAD_REQUEST, "StackValidationFailed")
            }
            (_, Code::AlreadyExists) => (StatusCode::CONFLICT, "StackExists"),
            (_, Code::Aborted) => (StatusCode::CONFLICT, "ActionInProgress"),
            (_, Code::FailedPrecondition) => (StatusCode::BAD_REQUEST, "NotSupported"),
            (_, Code::Unimplemented) => (StatusCode::NOT_IMPLEMENTED, "NotSupported"),
            (_, Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded) => {
                (StatusCode::SERVICE_UNAVAILABLE, "HTTPServiceUnavailable")
            }
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "HTTPInternalServerError"),
        };
        Self::new(status, kind, message)
    }
}

const IMMUTABLE: &str = "ImmutableParameterModified";

/// Returns the name of the parameter that `problem` refers to, if any.
fn parameter_name(problem: &Problem) -> Option<&str> {
    problem.field.strip_prefix("parameters.")
}

fn exception_name(problem: &Problem) -> &'static str {
    if problem.field == "heat_template_version" {
        return "InvalidTemplateVersion";
    }
    match (ProblemCode::parse(&problem.code), parameter_name(problem)) {
        (Some(ProblemCode::UnknownParameter), None) if split_property(&problem.field).is_some() => {
            "StackValidationFailed"
        }
        (Some(ProblemCode::MissingParameter), _) | (Some(ProblemCode::UnknownParameter), None) => {
            "UserParameterMissing"
        }
        (Some(ProblemCode::ImmutableParameter), _) => IMMUTABLE,
        _ if reason::unsupported_service(problem).is_some() => "ResourceTypeUnavailable",
        (Some(ProblemCode::UnknownParameter), Some(_)) => "UnknownUserParameter",
        (Some(ProblemCode::DependencyCycle), _) => "CircularDependencyException",
        _ => "StackValidationFailed",
    }
}

/// Formats a problem. Uses Heat's exact wording for messages that clients match on, and the
/// location and message for all others.
fn format_problem(problem: &Problem) -> String {
    let name = problem.argument("name").unwrap_or_default();
    match exception_name(problem) {
        "UserParameterMissing" => format!("The Parameter ({name}) was not provided."),
        "UnknownUserParameter" => {
            format!("The Parameter ({name}) was not defined in template.")
        }
        "InvalidTemplateVersion" => {
            format!("The template version is invalid: {}", problem.message)
        }
        _ => format_located(problem),
    }
}

/// Splits a field path such as `resources.web.properties.size` into `resources.web` and `size`.
/// Returns `None` for any other form.
fn split_property(field: &str) -> Option<(&str, &str)> {
    field
        .split_once(".properties.")
        .filter(|_| field.starts_with("resources."))
}

fn format_located(problem: &Problem) -> String {
    let message = reason::heat_message(problem);
    let within = &problem.within;
    match (
        ProblemCode::parse(&problem.code),
        split_property(&problem.field),
    ) {
        (Some(ProblemCode::FacadeMismatch), _) if within.is_empty() => message,
        // For a property of the wrong type in a nested template, Heat reports the resource as the
        // error's location instead of the property.
        (Some(ProblemCode::WrongType), Some((resource, property))) if !within.is_empty() => {
            format!("{within}.{resource}: : {message} (property {property})")
        }
        _ => format!("{}{message}", location_prefix(problem)),
    }
}

/// Formats the location of a problem as a message prefix, including the enclosing templates.
fn location_prefix(problem: &Problem) -> String {
    if problem.code == ProblemCode::UnknownResource.as_str() {
        return String::new();
    }
    // Heat reports an error in `resources.web.type` at `resources.web`, so drop the `.type` suffix.
    let field = problem.field.trim_end_matches(".type");
    let field = field.strip_suffix(".get_param").unwrap_or(field);
    let path = match problem.within.as_str() {
        "" => field.to_owned(),
        within => format!("{within}.{field}"),
    };
    match field.strip_prefix("resources.") {
        _ if path.is_empty() => path,
        None if problem.field.starts_with("parameters.") => {
            let name = parameter_name(problem).unwrap_or_default();
            format!("Parameter '{name}' is invalid: ")
        }
        None => format!("{path}: "),
        Some(resource) if resource.contains(".properties") => {
            format!("Property error: : {path}: : ")
        }
        Some(_) => format!("{path}: : "),
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let title = self.status.canonical_reason().unwrap_or_default();
        let explanation = match self.status {
            StatusCode::NOT_FOUND => "The resource could not be found.",
            StatusCode::CONFLICT => "There was a conflict when trying to complete your request.",
            StatusCode::FORBIDDEN => "Access was denied to this resource.",
            status if status.is_server_error() => "The server could not complete the request.",
            _ => {
                "The server could not comply with the request since it is either malformed or otherwise incorrect."
            }
        };
        let body = json!({
            "code": self.status.as_u16(),
            "title": title,
            "explanation": explanation,
            "error": { "type": self.kind, "message": advice::for_heat(&self.message), "traceback": null },
        });
        json_response(self.status, &body)
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, sync::Arc};

    use anneal_template::{
        AttributeSchema, Files, Input, Kind, Limits, MapCatalog, ParameterValue, ParameterValues,
        PropertySchema, SourceText, TypeSchema, compile,
    };

    use super::*;

    /// Compiles an invalid template and returns its problems in wire format.
    fn problems(template: &str, environment: &str) -> Vec<Problem> {
        problems_with(template, environment, None)
    }

    /// Like `problems`, with an optional nested template `page.yaml`. Type `T` has a required
    /// integer `size` and an attribute `value`; the previous revision has the parameters `a` and
    /// `b`.
    fn problems_with(template: &str, environment: &str, page: Option<&str>) -> Vec<Problem> {
        let size = PropertySchema::of(Kind::Integer).required();
        let schema = TypeSchema {
            properties: [("size".to_owned(), size)].into(),
            attributes: [("value".to_owned(), AttributeSchema::default())].into(),
            ..TypeSchema::default()
        };
        let catalog = MapCatalog {
            types: [("T".to_owned(), schema)].into(),
        };
        let file = |text: &str| ("page.yaml".to_owned(), Arc::from(text.as_bytes()));
        let value = ParameterValue {
            value: 1.into(),
            hidden: false,
            given: true,
        };
        let before = ["a", "b"].map(|name| (name.to_owned(), value.clone()));
        let input = Input {
            stack_name: "s",
            namespace: "default",
            template: SourceText {
                name: "template",
                text: template,
            },
            environments: &[SourceText {
                name: "environment",
                text: environment,
            }],
            parameters: &BTreeMap::new(),
            files: &page.map(file).into_iter().collect::<Files>(),
            previous: Some(&ParameterValues::from(before)),
            delegated: None,
            catalog: &catalog,
            limits: &Limits::default(),
            uuid_tag: None,
        };
        let problems = compile(&input).expect_err("the template should be rejected");
        let wire = |problem: &anneal_template::Problem| Problem {
            severity: "error".to_owned(),
            field: problem.path.clone(),
            message: problem.message.clone(),
            within: problem.within.clone(),
            code: problem.code.to_string(),
            arguments: problem.arguments.clone(),
            ..Default::default()
        };
        problems.list.iter().map(wire).collect()
    }

    #[test]
    fn parameter_and_version_errors_use_heats_wording() {
        let head = "heat_template_version: 2021-04-16\n";
        let cases = [
            (
                format!("{head}parameters: {{ size: {{ type: number }} }}"),
                "{}",
                "UserParameterMissing",
                "The Parameter (size) was not provided.",
            ),
            (
                head.to_owned(),
                "parameters: { colour: red }",
                "UnknownUserParameter",
                "The Parameter (colour) was not defined in template.",
            ),
            (
                format!(
                    "{head}resources: {{ web: {{ type: T, properties: {{ size: {{ get_param: zz }} }} }} }}"
                ),
                "{}",
                "StackValidationFailed",
                "Property error: : resources.web.properties.size: : The Parameter (zz) was not",
            ),
            (
                "heat_template_version: 1999-01-01".to_owned(),
                "{}",
                "InvalidTemplateVersion",
                "The template version is invalid",
            ),
        ];
        for (template, environment, kind, text) in cases {
            let failure = ApiError::invalid_template(&problems(&template, environment), "");
            assert_eq!(failure.kind, kind);
            assert!(failure.message.starts_with(text), "{}", failure.message);
        }
    }

    #[test]
    fn resource_errors_include_the_path_through_nested_templates() {
        let head = "heat_template_version: 2021-04-16\n";
        let page =
            format!("{head}resources: {{ inner: {{ type: T, properties: {{ size: x }} }} }}");
        let message = |template: &str, environment: &str, page: &str| {
            let template = format!("{head}{template}");
            ApiError::invalid_template(&problems_with(&template, environment, Some(page)), "")
                .message
        };
        let own = "resources: { web: { type: T, properties: { size: x } } }";
        assert_eq!(
            message(own, "{}", &page),
            "Property error: : resources.web.properties.size: : Value 'x' is not an integer"
        );
        let group = "resources: { all: { type: OS::Heat::ResourceGroup, properties: { resource_def: { type: page.yaml } } } }";
        assert_eq!(
            message(group, "{}", &page),
            "resources.all<nested_stack>.resources.0<page.yaml>.resources.inner: : Value 'x' is not an integer (property size)"
        );
        let page = format!("{head}resources: {{ inner: {{ type: Unknown }} }}");
        let nested = "resources: { web: { type: page.yaml } }";
        assert_eq!(
            message(nested, "{}", &page),
            "resources.web<page.yaml>.resources.inner: : The Resource Type (Unknown) could not be found."
        );
    }

    #[test]
    fn provider_template_must_match_its_facade_type() {
        let template = "heat_template_version: 2021-04-16\nresources: { web: { type: T } }";
        let lacking = |page: &str| {
            let page = format!("heat_template_version: 2021-04-16\n{page}");
            let registry = "resource_registry: { T: page.yaml }";
            ApiError::invalid_template(&problems_with(template, registry, Some(&page)), "").message
        };
        assert!(lacking("").contains("Required property size for facade T missing in provider"));
        let declared = "parameters: { size: { type: number } }";
        assert!(lacking(declared).contains("Attribute value for facade T missing in provider"));
    }

    #[test]
    fn heat_texts_do_not_depend_on_the_compilers_wording() {
        let size = |constraint: &str| {
            format!(
                "parameters: {{ p: {{ type: number, default: 0, constraints: [{constraint}] }} }}"
            )
        };
        let web = |properties: &str| {
            format!("resources: {{ web: {{ type: T, properties: {{ {properties} }} }} }}")
        };
        let group = |sizes: &str| {
            format!(
                "resources: {{ g: {{ type: OS::Heat::AutoScalingGroup, properties: {{ {sizes}, resource: {{ type: T, properties: {{ size: 1 }} }} }} }} }}"
            )
        };
        for (template, expected) in [
            (
                size("{ range: { min: 1, max: 512 } }"),
                "0 is out of range (min: 1, max: 512)",
            ),
            (
                size("{ allowed_values: [1, 2] }"),
                "0 is not an allowed value [1, 2]",
            ),
            (
                size("{ range: { min: 1 }, description: too (very) small }"),
                "is invalid: too (very) small",
            ),
            (web(""), "Property size not assigned"),
            (web("size: 1, colour: red"), "Unknown Property colour"),
            (
                web("size: { get_attr: [db, value] }"),
                "The specified reference \"db\"",
            ),
            (
                web("size: { get_attr: [web, value] }"),
                "Circular Dependency Found: web → web",
            ),
            (
                group("min_size: 2, max_size: 1"),
                "MinSize can not be greater than MaxSize",
            ),
            (
                group("min_size: 1, max_size: 2, desired_capacity: 3"),
                "DesiredCapacity must be between MinSize and MaxSize",
            ),
        ] {
            let mut found = problems(
                &format!("heat_template_version: 2021-04-16\n{template}"),
                "{}",
            );
            found.iter_mut().for_each(|problem| problem.message.clear());
            let message = ApiError::invalid_template(&found, "").message;
            assert!(message.contains(expected), "{template}: {message}");
        }
    }

    #[test]
    fn immutable_parameters_are_listed_on_one_line() {
        let declared = "{ type: number, immutable: true }";
        let template = format!(
            "heat_template_version: 2021-04-16\nparameters: {{ a: {declared}, b: {declared} }}"
        );
        let failure =
            ApiError::invalid_template(&problems(&template, "parameters: { a: 2, b: 2 }"), "");
        assert_eq!(failure.kind, IMMUTABLE);
        assert_eq!(
            failure.message,
            "The following parameters are immutable and may not be updated: a, b"
        );
    }
}
