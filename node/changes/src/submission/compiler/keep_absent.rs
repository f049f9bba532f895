//! Completes a partial update (`keep_absent`). Any template, parameter, file or environment section
//! that the update omits is taken from the stored stack. Does not interpret the template language.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use anneal_definition::{Frontend, Limits};
use anneal_proto::v1;
use serde_json::{Map, Value};

use super::prepare::stored_parameters;
use crate::submission::{
    blobs::{read_fragment, stored_head},
    error::SubmitError,
    reader::{CurrentStack, StackReader, each_top_level},
    receive::{ReceivedSubmission, SubmittedFile},
};

/// Source name that diagnostics use for content taken from the stored stack.
const STORED_SOURCE_NAME: &str = "(the current stack)";

/// Fills in the omitted parts of a submission. Returns `None` if the submission is not a partial
/// update.
///
/// # Errors
/// Returns an error if the options are inconsistent, storage cannot be read, or a parameter to
/// clear does not exist.
pub(super) fn complete(
    frontend: &dyn Frontend,
    received: &ReceivedSubmission,
    stored: &dyn StackReader,
    current: Option<&CurrentStack>,
) -> Result<Option<ReceivedSubmission>, SubmitError> {
    let header = &received.header;
    if header.verb() == v1::Verb::Patch && header.keep_absent {
        let message = "remove `keep_absent` from the request: a patch always keeps existing values";
        return Err(SubmitError::Argument(message.to_owned()));
    }
    if !header.keep_absent {
        return if header.clear_parameters.is_empty() {
            Ok(None)
        } else {
            Err(SubmitError::Argument(
                "`clear_parameters` requires `keep_absent`; to reset a parameter in a full \
                 update, omit the parameter"
                    .to_owned(),
            ))
        };
    }
    let Some(current) = current else {
        return Err(SubmitError::Argument(
            "cannot keep existing values: the stack does not exist yet".to_owned(),
        ));
    };
    let head = current.head.map(|digest| stored_head(stored, digest));
    let head = head.transpose()?.unwrap_or_default();
    let mut files: BTreeMap<String, Arc<[u8]>> = BTreeMap::new();
    for file in &head.files {
        files.insert(file.path.clone(), Arc::from(&*file.content));
    }
    let mut names = Vec::new();
    each_top_level(stored, current.id, |name, desired| {
        names.push((name, desired.fragment))
    });
    let mut fragments = Vec::with_capacity(names.len());
    for (name, fragment) in names {
        let fragment = read_fragment(&stored.blob(fragment)?)?;
        received.memory.allocate(fragment.text.len())?;
        files.extend(
            fragment
                .files
                .into_iter()
                .map(|file| (file.path, file.content)),
        );
        fragments.push((name, fragment.text));
    }
    files.extend(received.files.clone());
    let document = match received.document.data.is_empty() {
        true if !head.written.is_empty() => SubmittedFile {
            name: STORED_SOURCE_NAME.to_owned(),
            data: head.written.clone().into(),
        },
        true => SubmittedFile {
            name: STORED_SOURCE_NAME.to_owned(),
            data: frontend
                .render(&head.template, &mut fragments.into_iter())
                .map_err(SubmitError::storage)?
                .into(),
        },
        false => received.document.clone(),
    };
    let retained = SubmittedFile {
        name: STORED_SOURCE_NAME.to_owned(),
        data: environment_with_parameters(
            &head.environment,
            &retained_parameters(frontend, received, stored, current)?,
        )?
        .into(),
    };
    let environments = std::iter::once(retained);
    Ok(Some(ReceivedSubmission {
        document,
        environments: environments
            .chain(received.environments.iter().cloned())
            .collect(),
        files,
        ..received.clone()
    }))
}

/// Returns the previously supplied parameter values, except those that the update clears.
fn retained_parameters(
    frontend: &dyn Frontend,
    received: &ReceivedSubmission,
    stored: &dyn StackReader,
    current: &CurrentStack,
) -> Result<Map<String, Value>, SubmitError> {
    let values = stored_parameters(stored, current)?;
    let clear = &received.header.clear_parameters;
    let unknown: Vec<&str> = clear
        .iter()
        .filter(|name| !values.contains_key(*name))
        .map(String::as_str)
        .collect();
    if !unknown.is_empty() {
        let message = format!("the stack has no parameter {}", unknown.join(", "));
        return Err(SubmitError::Argument(message));
    }
    // Drop parameters that the new template no longer declares.
    let declared = if received.document.data.is_empty() {
        None
    } else {
        parse_parameter_declarations(frontend, &received.document.data)
    };
    let is_declared = |name: &String| declared.as_ref().is_none_or(|known| known.contains(name));
    let retained = values
        .iter()
        .filter(|&(name, value)| value.given && !clear.contains(name) && is_declared(name))
        .map(|(name, kept)| {
            let secret = super::secret_parameters::rotated(&values, name);
            (name.clone(), secret.unwrap_or_else(|| kept.value.clone()))
        });
    Ok(retained.collect())
}

/// Returns the parameters that `template` declares, or `None` if parsing fails. The compiler
/// reports that error later.
fn parse_parameter_declarations(
    frontend: &dyn Frontend,
    template: &[u8],
) -> Option<BTreeSet<String>> {
    let text = std::str::from_utf8(template).ok()?;
    frontend.declared_parameters(text, &Limits::default())
}

/// Returns the stored environment with its `parameters` section replaced.
fn environment_with_parameters(
    stored: &str,
    parameters: &Map<String, Value>,
) -> Result<String, SubmitError> {
    let mut environment: Map<String, Value> = match stored {
        "" => Map::new(),
        text => serde_json::from_str(text).map_err(SubmitError::storage)?,
    };
    environment.insert("parameters".to_owned(), Value::Object(parameters.clone()));
    Ok(Value::Object(environment).to_string())
}
