//! An update that says only what is to be otherwise: what it leaves out is put in as the stack has it. That is the template, and
//! each parameter, file and part of the environment. Knows no template language.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use anneal_definition::{Frontend, Limits};
use anneal_proto::v1;
use serde_json::{Map, Value};

use super::{
    prepare::values,
    reading::{StackNow, Stored, each_desired},
    receive::{Received, Text},
    refusal::Refused,
    stored::{read_fragment, stored_head},
};

/// What messages call what comes from the stack.
const AS_IT_IS: &str = "(the stack as it is)";

/// The whole submission; `None`: it is whole.
///
/// # Errors
/// If rows can't be read, or a parameter to be cleared is not known.
pub(super) fn complete(
    frontend: &dyn Frontend,
    received: &Received,
    stored: &dyn Stored,
    now: Option<&StackNow>,
) -> Result<Option<Received>, Refused> {
    let header = &received.header;
    if header.verb() == v1::Verb::Patch && header.keep_absent {
        let message = "a patch keeps what it does not say, and can't be told to";
        return Err(Refused::Argument(message.to_owned()));
    }
    if !header.keep_absent {
        return match header.clear_parameters.is_empty() {
            true => Ok(None),
            false => Err(Refused::Argument(
                "parameters are cleared by an update that keeps what it does not say; any other gives all parameters anew"
                    .to_owned(),
            )),
        };
    }
    let Some(now) = now else {
        return Err(Refused::Argument(
            "there is no stack yet of which something could be kept".to_owned(),
        ));
    };
    let head = now.head.map(|digest| stored_head(stored, digest));
    let head = head.transpose()?.unwrap_or_default();
    let mut files: BTreeMap<String, Arc<[u8]>> = BTreeMap::new();
    for file in &head.files {
        files.insert(file.path.clone(), Arc::from(&*file.content));
    }
    let mut names = Vec::new();
    each_desired(stored, now.id, |name, desired| {
        names.push((name, desired.fragment))
    });
    let mut fragments = Vec::with_capacity(names.len());
    for (name, fragment) in names {
        let fragment = read_fragment(&stored.blob(fragment)?)?;
        received.memory.take(fragment.text.len())?;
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
        true if !head.written.is_empty() => Text {
            name: AS_IT_IS.to_owned(),
            data: head.written.clone().into(),
        },
        true => Text {
            name: AS_IT_IS.to_owned(),
            data: frontend
                .render(&head.template, &mut fragments.into_iter())
                .map_err(Refused::storage)?
                .into(),
        },
        false => received.document.clone(),
    };
    let kept = Text {
        name: AS_IT_IS.to_owned(),
        data: environment(
            &head.environment,
            &parameters(frontend, received, stored, now)?,
        )?
        .into(),
    };
    let environments = std::iter::once(kept);
    Ok(Some(Received {
        document,
        environments: environments
            .chain(received.environments.iter().cloned())
            .collect(),
        files,
        ..received.clone()
    }))
}

/// What was given, and is not to be cleared.
fn parameters(
    frontend: &dyn Frontend,
    received: &Received,
    stored: &dyn Stored,
    now: &StackNow,
) -> Result<Map<String, Value>, Refused> {
    let values = values(stored, now)?;
    let clear = &received.header.clear_parameters;
    let unknown: Vec<&str> = clear
        .iter()
        .filter(|name| !values.contains_key(*name))
        .map(String::as_str)
        .collect();
    if !unknown.is_empty() {
        let message = format!("the stack has no parameter {}", unknown.join(", "));
        return Err(Refused::Argument(message));
    }
    // What a new template does not declare any more is of no use.
    let declared = match received.document.data.is_empty() {
        true => None,
        false => declared(frontend, &received.document.data),
    };
    let is_declared = |name: &String| declared.as_ref().is_none_or(|known| known.contains(name));
    let kept = values
        .into_iter()
        .filter(|(name, value)| value.given && !clear.contains(name) && is_declared(name));
    Ok(kept.map(|(name, value)| (name, value.value)).collect())
}

/// The parameters that a template declares; `None`: it can't be read, which is told when it is compiled.
fn declared(frontend: &dyn Frontend, template: &[u8]) -> Option<BTreeSet<String>> {
    let text = std::str::from_utf8(template).ok()?;
    frontend.declared_parameters(text, &Limits::default())
}

/// The stored environment with these parameters.
fn environment(stored: &str, parameters: &Map<String, Value>) -> Result<String, Refused> {
    let mut environment: Map<String, Value> = match stored {
        "" => Map::new(),
        text => serde_json::from_str(text).map_err(Refused::storage)?,
    };
    environment.insert("parameters".to_owned(), Value::Object(parameters.clone()));
    Ok(Value::Object(environment).to_string())
}
