//! Reads a backend's settings, with their defaults from environment variables.

use serde_json::{Map, Value as Json};

use crate::environment::Environment;
use crate::error::Error;

/// The settings of a backend, or of an object within them. Null and empty values count as unset.
#[derive(Clone)]
pub(crate) struct Settings {
    values: Map<String, Json>,
    pub(crate) environment: Environment,
}

impl Settings {
    /// Refuses every setting that is not among the space-separated names in `supported`, because
    /// such a setting may select another object or identity.
    pub(crate) fn new(
        values: &Map<String, Json>,
        supported: &str,
        environment: &Environment,
    ) -> Result<Self, Error> {
        let mut values = values.clone();
        values.retain(|_, value| !value.is_null() && *value != "");
        let is_unsupported = |name: &&String| !supported.split(' ').any(|known| known == *name);
        if let Some(name) = values.keys().find(is_unsupported) {
            return Err(unsupported(name));
        }
        Ok(Self {
            values,
            environment: environment.clone(),
        })
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Json> {
        self.values.get(name)
    }

    pub(crate) fn text(&self, name: &str) -> Result<Option<String>, Error> {
        let text = |value| scalar(value).ok_or_else(|| invalid(name, "a string"));
        self.get(name).map(text).transpose()
    }

    /// Returns the setting `name`, or else the first of `variables` that is set.
    pub(crate) fn text_or(&self, name: &str, variables: &[&str]) -> Result<Option<String>, Error> {
        let default = || self.environment.variable(variables).map(str::to_owned);
        Ok(self.text(name)?.or_else(default))
    }

    pub(crate) fn required(&self, name: &str, variables: &[&str]) -> Result<String, Error> {
        self.text_or(name, variables)?
            .ok_or_else(|| Error::Settings(format!("the setting `{name}` is required")))
    }

    /// Returns a required setting that becomes part of a host name or of a path.
    pub(crate) fn label(&self, name: &str, variables: &[&str]) -> Result<String, Error> {
        let text = self.required(name, variables)?;
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        if text.chars().all(is_allowed) && !text.starts_with('.') {
            Ok(text)
        } else {
            Err(invalid(name, "a name of letters, digits, `-`, `.` and `_`"))
        }
    }

    pub(crate) fn flag(&self, name: &str) -> Result<bool, Error> {
        Ok(self.flag_or(name, &[])?.unwrap_or(false))
    }

    pub(crate) fn flag_or(&self, name: &str, variables: &[&str]) -> Result<Option<bool>, Error> {
        let parse = |text: String| match text.to_lowercase().as_str() {
            "true" | "1" => Ok(true),
            "false" | "0" => Ok(false),
            _ => Err(invalid(name, "true or false")),
        };
        self.text_or(name, variables)?.map(parse).transpose()
    }

    pub(crate) fn list(&self, name: &str) -> Result<Vec<String>, Error> {
        let Some(value) = self.get(name) else {
            return Ok(Vec::new());
        };
        let items = value.as_array();
        let items = items.and_then(|items| items.iter().map(scalar).collect());
        items.ok_or_else(|| invalid(name, "a list of strings"))
    }

    pub(crate) fn map(&self, name: &str) -> Result<Vec<(String, String)>, Error> {
        let Some(value) = self.get(name) else {
            return Ok(Vec::new());
        };
        let entry = |(key, value): (&String, &Json)| Some((key.clone(), scalar(value)?));
        let entries = value.as_object();
        let entries = entries.and_then(|entries| entries.iter().map(entry).collect());
        entries.ok_or_else(|| invalid(name, "a map of strings"))
    }

    /// Returns the nested object `name`, which may also be written as a list of one object.
    pub(crate) fn object(&self, name: &str, supported: &str) -> Result<Option<Self>, Error> {
        let values = match self.get(name) {
            None => return Ok(None),
            Some(Json::Array(items)) => match &items[..] {
                [] => return Ok(None),
                [only] => only.as_object(),
                _ => None,
            },
            Some(value) => value.as_object(),
        };
        let values = values.ok_or_else(|| invalid(name, "a single object"))?;
        Self::new(values, supported, &self.environment).map(Some)
    }

    /// Fails if one of `variables` is set, which are the defaults of an unsupported setting.
    pub(crate) fn refuse_variables(&self, variables: &[&str]) -> Result<(), Error> {
        let is_set = |name: &&&str| self.environment.variable(&[**name]).is_some();
        (variables.iter().find(is_set)).map_or(Ok(()), |name| Err(unsupported(name)))
    }
}

fn scalar(value: &Json) -> Option<String> {
    match value {
        Json::String(text) => Some(text.clone()),
        Json::Bool(_) | Json::Number(_) => Some(value.to_string()),
        _ => None,
    }
}

pub(crate) fn unsupported(name: &str) -> Error {
    Error::Settings(format!("Anneal does not support the setting `{name}`"))
}

pub(crate) fn invalid(name: &str, expected: &str) -> Error {
    Error::Settings(format!("the setting `{name}` must be {expected}"))
}

/// Joins the parts of an object's key as Terraform does, without empty and `.` segments.
pub(crate) fn join_key(parts: &[&str]) -> String {
    let segments = parts.iter().flat_map(|part| part.split('/'));
    let segments: Vec<_> = segments
        .filter(|segment| !matches!(*segment, "" | "."))
        .collect();
    segments.join("/")
}
