//! What clients send to create or change a stack, as a submission.

use std::collections::HashMap;

use anneal_client::{RequestId, Text, chunks};
use anneal_proto::v1::{self, text_part::Kind};
use axum::http::StatusCode;
use futures_util::Stream;
use serde_json::{Value, json};

use crate::{
    call::{Call, Object, truth},
    failure::Failure,
};

/// Names under which messages know what came in the body.
pub(crate) const TEMPLATE: &str = "template";
const ENVIRONMENT: &str = "environment";
/// The timeout that a stack has with Heat if nobody says one.
const TIMEOUT_MS: u64 = 3_600_000;

/// How much of a stack a request says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// A new stack.
    Create,
    /// All of it: what is absent is gone.
    Replace,
    /// What is absent stays.
    Alter,
}

/// A request to create or change a stack.
#[derive(Clone)]
pub(crate) struct Submission {
    pub(crate) header: v1::SubmitHeader,
    texts: Vec<(Kind, Text)>,
}

impl Submission {
    /// Of the stack with this name.
    ///
    /// # Errors
    /// The body is none of Heat's.
    pub(crate) fn read(
        call: &Call,
        mut body: Object,
        name: &str,
        extent: Extent,
    ) -> Result<Self, Failure> {
        if body.contains_key("files_container") && !body["files_container"].is_null() {
            let text = "files_container: files come with the request here, and not from Swift";
            return Err(Failure::bad_request(text));
        }
        let mut texts: Vec<(Kind, Text)> = document(&mut body, extent)?.into_iter().collect();
        let files = files(&mut body)?;
        let environments = environments(&mut body, &files)?;
        texts.extend(
            environments
                .into_iter()
                .map(|text| (Kind::Environment, text)),
        );
        texts.extend(files.into_iter().map(|text| (Kind::File, text)));
        let header = v1::SubmitHeader {
            request_id: RequestId::fresh().as_str().to_owned(),
            namespace: call.project.clone(),
            name: name.to_owned(),
            verb: match extent {
                Extent::Create => v1::Verb::Create,
                Extent::Replace | Extent::Alter => v1::Verb::Update,
            }
            .into(),
            options: Some(options(&body, extent)?),
            tags: tags(&body, extent)?,
            keep_absent: extent == Extent::Alter,
            clear_parameters: names(&body, "clear_parameters")?,
            usual_timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        Ok(Self { header, texts })
    }

    /// As it goes to the services.
    pub(crate) fn chunks(self) -> impl Stream<Item = v1::SubmitChunk> + Send + 'static {
        chunks(self.header, self.texts)
    }
}

/// The template, or the exported stack that is to be adopted.
fn document(body: &mut Object, extent: Extent) -> Result<Option<(Kind, Text)>, Failure> {
    let adopted = body.remove("adopt_stack_data").and_then(text);
    if let Some(export) = adopted.filter(|_| extent == Extent::Create) {
        return Ok(Some((Kind::Export, Text::new("adopt_stack_data", export))));
    }
    match body.remove(TEMPLATE).and_then(text) {
        Some(template) => Ok(Some((Kind::Template, Text::new(TEMPLATE, template)))),
        None if extent == Extent::Alter => Ok(None),
        None if body.get("template_url").is_some_and(|url| !url.is_null()) => {
            Err(Failure::bad_request(
                "template_url: send the template itself; nothing is fetched from elsewhere",
            ))
        }
        None => Err(Failure::bad_request("No template specified")),
    }
}

/// What may come as text or as an object; `None`: it does not come.
pub(crate) fn text(value: Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text),
        other => Some(other.to_string()),
    }
}

/// All files by name.
pub(crate) fn files(body: &mut Object) -> Result<Vec<Text>, Failure> {
    let files = match body.remove("files") {
        None | Some(Value::Null) => return Ok(Vec::new()),
        Some(Value::Object(files)) => files,
        Some(_) => {
            return Err(Failure::bad_request(
                "files: expected a map of names to texts",
            ));
        }
    };
    let texts = files.into_iter().map(|(name, content)| {
        let content = text(content).unwrap_or_default();
        Text::new(name, content)
    });
    Ok(texts.collect())
}

/// The environments, later ones winning.
pub(crate) fn environments(body: &mut Object, files: &[Text]) -> Result<Vec<Text>, Failure> {
    let parameters = match body.remove("parameters") {
        None | Some(Value::Null) => None,
        Some(Value::Object(given)) if given.is_empty() => None,
        Some(given @ Value::Object(_)) => {
            let given = json!({ "parameters": given }).to_string();
            Some(Text::new("parameters", given))
        }
        Some(_) => return Err(Failure::bad_request("parameters: expected a map")),
    };
    let named = names(body, "environment_files")?;
    if named.is_empty() {
        let environment = body.remove(ENVIRONMENT).and_then(text);
        let environment = environment.filter(|text| !text.trim().is_empty());
        let environment = environment.map(|text| Text::new(ENVIRONMENT, text));
        return Ok(environment.into_iter().chain(parameters).collect());
    }
    let by_name: HashMap<&String, &Text> = files.iter().map(|file| (&file.name, file)).collect();
    let find = |name: &String| {
        let file = by_name.get(name).copied().cloned();
        file.ok_or_else(|| {
            let text = format!("environment_files: {name} is not among the files");
            Failure::bad_request(text)
        })
    };
    let named = named.iter().map(find);
    parameters.into_iter().map(Ok).chain(named).collect()
}

/// A list of names, which may be absent.
fn names(body: &Object, key: &str) -> Result<Vec<String>, Failure> {
    let wrong = || Failure::bad_request(format!("{key}: expected a list of names"));
    match body.get(key) {
        None | Some(Value::Null) => Ok(Vec::new()),
        Some(Value::Array(names)) => {
            let name = |name: &Value| name.as_str().map(str::to_owned).ok_or_else(wrong);
            names.iter().map(name).collect()
        }
        Some(_) => Err(wrong()),
    }
}

/// In place of those that the stack has; `None`: they stay.
fn tags(body: &Object, extent: Extent) -> Result<Option<v1::Tags>, Failure> {
    let tags = match body.get("tags") {
        None | Some(Value::Null) if extent == Extent::Alter => return Ok(None),
        None | Some(Value::Null) => Vec::new(),
        Some(Value::String(text)) if text.is_empty() => Vec::new(),
        Some(Value::String(text)) => text.split(',').map(str::to_owned).collect(),
        Some(_) => names(body, "tags")?,
    };
    if extent == Extent::Create && tags.is_empty() {
        return Ok(None);
    }
    Ok(Some(v1::Tags { tags }))
}

fn options(body: &Object, extent: Extent) -> Result<v1::StackOptions, Failure> {
    let given = |key: &str| body.get(key).filter(|value| !value.is_null());
    let on_failure = match given("disable_rollback") {
        None if extent == Extent::Create => v1::OnFailure::Halt,
        None => v1::OnFailure::Unspecified,
        Some(value) => {
            let flag = value.as_bool().or_else(|| truth(value.as_str()?));
            match flag {
                // As in Heat, what runs is finished and nothing new starts.
                Some(true) => v1::OnFailure::Halt,
                Some(false) => v1::OnFailure::Rollback,
                None => {
                    let text = format!(
                        "Unrecognized value \"{value}\" for \"disable_rollback\", acceptable values are: true, false"
                    );
                    return Err(Failure::bad_request(text));
                }
            }
        }
    };
    let timeout_ms = match given("timeout_mins") {
        None => None,
        Some(value) => {
            let minutes = value.as_u64().or_else(|| value.as_str()?.parse().ok());
            let minutes = minutes.filter(|minutes| *minutes <= u64::from(u32::MAX));
            let minutes = minutes.ok_or_else(|| {
                let text = format!("Only integer is allowed by timeout_mins: {value}");
                Failure::new(StatusCode::BAD_REQUEST, "HTTPBadRequest", text)
            })?;
            Some(minutes * 60_000)
        }
    };
    Ok(v1::StackOptions {
        on_failure: on_failure.into(),
        timeout_ms,
        ..Default::default()
    })
}
