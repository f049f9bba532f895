//! Lets a stack (the *reader*) use the outputs of other stacks (its *sources*).
//!
//! The compiler inlines the output values into the reader's resources as constants. The values are
//! also saved in the reader's hidden parameters, for two purposes. First, comparing them with a
//! source's current outputs shows whether the reader is out of date. Second, an automatic
//! recompilation of the reader reuses the saved values.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value as Json, json};

use crate::definition::{ParameterValue, ParameterValues};

/// Prefix of the hidden parameter that records the non-sensitive outputs read from another stack.
/// The full name is `$stack_outputs.STACK`, where `STACK` is the name by which this stack refers to
/// the other stack.
pub const RECORD_PREFIX: &str = "$stack_outputs.";

/// Prefix of the hidden parameter that holds the sensitive outputs read from another stack. As with
/// any hidden parameter, these values are masked wherever they occur in a response.
const SECRETS_PREFIX: &str = "$stack_secrets.";

/// Name of the hidden parameter that records a stack's Terraform backend. The value identifies the
/// state that Terraform would use for the same configuration.
pub const BACKEND: &str = "$backend";

/// Name of the hidden parameter with the fingerprint of the Terraform state that a stack imported.
pub const IMPORTED_STATE: &str = "$imported_state";

/// The hidden parameter from which the lineage and the serial of a stack's state file follow.
pub const STATE_VERSION: &str = "$state_version";

/// Name of the hidden parameter that lists the [`IMPORTED_STATE`] of each stack that a reader has
/// ever read, separated by spaces.
pub const SOURCE_IMPORTED_STATES: &str = "$frozen_states";

/// Name of the hidden parameter that lists the sensitive strings that a stack has read from state
/// files. Definitions do not mark these strings, so they are masked in every resource.
pub const STATE_FILE_SECRETS: &str = "$state_file_secrets";

/// Returns whether `name` is a hidden parameter that stores outputs read from another stack.
pub fn is_record(name: &str) -> bool {
    name.starts_with(RECORD_PREFIX) || name.starts_with(SECRETS_PREFIX)
}

/// The outputs of a `SourceStack`, by name.
pub type SourceOutputs = BTreeMap<String, SourceOutput>;

/// An output of another stack: either the value, or the reason why the user cannot read it.
#[derive(Clone, Debug, PartialEq)]
pub enum SourceOutput {
    Known(OutputValue),
    /// The output is sensitive, and the user is not allowed to read the secrets of the stack that
    /// provides the output.
    Withheld,
    /// The output has no value at the moment, for the given reason.
    Unavailable(String),
}

/// The value of an output.
#[derive(Clone, Debug, PartialEq)]
pub struct OutputValue {
    pub value: Json,
    /// The output's type, in the JSON notation of Terraform state files. Null if the output comes
    /// from a HOT template.
    pub ty: Json,
    pub is_sensitive: bool,
    /// JSON pointers to the parts of a planned `value` that are not known yet, and so are null.
    pub unknown: Vec<String>,
}

/// A stack that supplies outputs to another stack, called the consumer. Tracks which outputs are
/// read while the consumer is compiled.
#[derive(Debug)]
pub struct SourceStack {
    pub namespace: String,
    pub name: String,
    pub id: u64,
    outputs: SourceOutputs,
    used: RefCell<BTreeSet<String>>,
    /// Whether the whole map of outputs was read, as opposed to individual outputs. If so, an added
    /// output also counts as a change.
    uses_all: Cell<bool>,
}

impl SourceStack {
    pub fn new(namespace: String, name: String, id: u64, outputs: SourceOutputs) -> Self {
        Self {
            namespace,
            name,
            id,
            outputs,
            used: RefCell::default(),
            uses_all: Cell::new(false),
        }
    }

    /// Returns all outputs, without marking them as used.
    pub fn outputs(&self) -> &SourceOutputs {
        &self.outputs
    }

    /// Returns the value of this stack's output `name`, or `None` if no such output exists. Records
    /// the read, so that later changes to the output can be detected.
    ///
    /// # Errors
    ///
    /// Returns a message if the user is not allowed to read the output, or if the output currently
    /// has no value.
    pub fn use_output(&self, name: &str) -> Result<Option<&OutputValue>, String> {
        self.used.borrow_mut().insert(name.to_owned());
        let (stack, namespace) = (&self.name, &self.namespace);
        match self.outputs.get(name) {
            None => Ok(None),
            Some(SourceOutput::Known(value)) => Ok(Some(value)),
            Some(SourceOutput::Withheld) => Err(format!(
                "output {name} of stack {stack} is sensitive, so reading it requires the operator \
                 role in namespace {namespace}"
            )),
            Some(SourceOutput::Unavailable(reason)) => Err(format!(
                "output {name} of stack {stack} is not available: {reason}; try again when \
                 {stack} has converged"
            )),
        }
    }

    /// Marks every output as used, for an expression that reads the whole map of outputs. Returns a
    /// warning if the user is not allowed to read some sensitive outputs.
    ///
    /// # Errors
    ///
    /// Returns a message if an output is unavailable.
    pub fn use_all(&self) -> Result<Option<String>, String> {
        self.uses_all.set(true);
        let mut withheld = Vec::new();
        for (name, output) in &self.outputs {
            match self.use_output(name) {
                Err(_) if *output == SourceOutput::Withheld => withheld.push(name.as_str()),
                result => drop(result?),
            }
        }
        Ok((!withheld.is_empty()).then(|| {
            format!(
                "the sensitive outputs of stack {} are left out ({}), because reading them \
                 requires the operator role in namespace {}",
                self.name,
                withheld.join(", "),
                self.namespace
            )
        }))
    }

    /// Returns a copy of this stack, of which only the outputs `names` have been read.
    #[must_use]
    pub fn with_uses(&self, names: &BTreeSet<String>) -> Self {
        let (namespace, name) = (self.namespace.clone(), self.name.clone());
        Self {
            used: RefCell::new(names.clone()),
            ..Self::new(namespace, name, self.id, self.outputs.clone())
        }
    }

    /// Returns whether the output `name` has been read, individually or as part of the whole map.
    /// [`Self::changes`] ignores outputs that were not read.
    pub fn is_used(&self, name: &str) -> bool {
        self.uses_all.get() || self.used.borrow().contains(name)
    }

    /// Returns the names of the outputs that have been read, including those that do not exist.
    pub fn used_names(&self) -> BTreeSet<String> {
        self.used.borrow().clone()
    }

    /// Returns whether the whole map of outputs has been read.
    pub fn uses_all(&self) -> bool {
        self.uses_all.get()
    }

    /// Compares the outputs that were read earlier with their `current` values. Returns the names
    /// of the changed outputs, or `None` if nothing changed. An unavailable output counts as
    /// unchanged, and an output with unknown parts as changed.
    ///
    /// If all outputs were read, a new output also counts as a change. Its name is omitted, to
    /// avoid revealing it to users who have no access to the source stack.
    pub fn changes(&self, current: &SourceOutputs) -> Option<Vec<String>> {
        let is_changed = |name: &&String| {
            let pair = (self.outputs.get(*name), current.get(*name));
            matches!(pair.1, Some(SourceOutput::Known(it)) if !it.unknown.is_empty())
                || comparable(pair.0)
                    .zip(comparable(pair.1))
                    .is_some_and(|(old, new)| old != new)
                || is_sensitive(pair.0)
                    .zip(is_sensitive(pair.1))
                    .is_some_and(|(old, new)| old != new)
        };
        let used = self.used.borrow();
        let changed: Vec<_> = used.iter().filter(is_changed).cloned().collect();
        let has_added = self.uses_all.get() && current.keys().any(|name| is_changed(&name));
        (has_added || !changed.is_empty()).then_some(changed)
    }

    /// Saves the outputs that were read from this stack into `values`, the parameters of the
    /// consuming stack. `reference` is the name by which the consuming stack refers to this stack.
    pub fn store(&self, reference: &str, values: &mut ParameterValues) {
        let (mut outputs, mut secrets) = (Map::new(), Map::new());
        for name in self.used.borrow().iter() {
            let entry = match self.outputs.get(name) {
                None => Json::Null,
                Some(SourceOutput::Known(output)) if output.is_sensitive => {
                    secrets.insert(name.clone(), output.value.clone());
                    json!({ "type": output.ty })
                }
                Some(SourceOutput::Known(output)) => {
                    json!({ "type": output.ty, "value": output.value })
                }
                Some(SourceOutput::Withheld | SourceOutput::Unavailable(_)) => json!({}),
            };
            outputs.insert(name.clone(), entry);
        }
        let record = json!({
            "all": self.uses_all.get(),
            "id": self.id,
            "name": self.name,
            "namespace": self.namespace,
            "outputs": outputs,
        });
        values.insert(format!("{RECORD_PREFIX}{reference}"), hidden(record));
        if !secrets.is_empty() {
            let name = format!("{SECRETS_PREFIX}{reference}");
            values.insert(name, hidden(secrets.into()));
        }
    }

    /// Reads the record that [`Self::store`] wrote.
    pub fn load(reference: &str, values: &ParameterValues) -> Option<Self> {
        let record = &values.get(&format!("{RECORD_PREFIX}{reference}"))?.value;
        let secrets = values.get(&format!("{SECRETS_PREFIX}{reference}"));
        let entries = record["outputs"].as_object()?;
        let outputs = entries.iter().filter(|(_, entry)| !entry.is_null());
        let outputs = outputs.map(|(name, entry)| {
            let secret = secrets.and_then(|it| it.value.get(name));
            let known = secret.or(entry.get("value")).map(|value| OutputValue {
                value: value.clone(),
                ty: entry["type"].clone(),
                // Release 0.3.0 stored a public output among the secrets if its input had one.
                is_sensitive: secret.is_some() && entry["unmarked"] != true,
                unknown: Vec::new(),
            });
            let output = known.map_or(SourceOutput::Withheld, SourceOutput::Known);
            (name.clone(), output)
        });
        Some(Self {
            namespace: record["namespace"].as_str()?.to_owned(),
            name: record["name"].as_str()?.to_owned(),
            id: record["id"].as_u64()?,
            outputs: outputs.collect(),
            used: RefCell::new(entries.keys().cloned().collect()),
            uses_all: Cell::new(record["all"].as_bool()?),
        })
    }

    /// Loads all `SourceStack` records from `values`, the parameters of the stack that consumes
    /// their outputs.
    pub fn load_all(values: &ParameterValues) -> impl Iterator<Item = Self> {
        let names = values.keys();
        names.filter_map(|name| Self::load(name.strip_prefix(RECORD_PREFIX)?, values))
    }
}

/// Returns the value and type of an output, for detecting changes. An output that does not exist
/// compares as null. Returns `None` if the output exists but cannot be read, so that no comparison
/// is possible.
fn comparable(output: Option<&SourceOutput>) -> Option<(&Json, &Json)> {
    match output {
        Some(SourceOutput::Known(it)) if !it.value.is_null() => Some((&it.value, &it.ty)),
        Some(SourceOutput::Known(_)) | None => Some((&Json::Null, &Json::Null)),
        Some(SourceOutput::Withheld | SourceOutput::Unavailable(_)) => None,
    }
}

fn is_sensitive(output: Option<&SourceOutput>) -> Option<bool> {
    match output? {
        SourceOutput::Known(it) => Some(it.is_sensitive),
        SourceOutput::Withheld => Some(true),
        SourceOutput::Unavailable(_) => None,
    }
}

/// Wraps `value` as a stack parameter that Anneal sets internally. The parameter is marked as
/// hidden, and as not given by the user.
pub fn hidden(value: Json) -> ParameterValue {
    ParameterValue {
        value,
        hidden: true,
        given: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outputs(entries: &[(&str, &str)]) -> SourceOutputs {
        let output = |(name, text): &(&str, &str)| {
            let output = match *text {
                "withheld" => SourceOutput::Withheld,
                "unavailable" => SourceOutput::Unavailable("pending".to_owned()),
                text => SourceOutput::Known(OutputValue {
                    value: text.into(),
                    ty: "string".into(),
                    is_sensitive: *name == "password",
                    unknown: Vec::new(),
                }),
            };
            ((*name).to_owned(), output)
        };
        entries.iter().map(output).collect()
    }

    fn source(entries: &[(&str, &str)]) -> SourceStack {
        SourceStack::new("default".to_owned(), "net".to_owned(), 7, outputs(entries))
    }

    fn recorded(source: &SourceStack) -> (SourceStack, ParameterValues) {
        let mut values = ParameterValues::new();
        source.store("net", &mut values);
        (SourceStack::load("net", &values).unwrap(), values)
    }

    #[test]
    fn record_holds_only_used_outputs_and_keeps_secrets_apart() {
        let source = source(&[("zone", "a"), ("password", "hunter2"), ("unused", "x")]);
        for name in ["zone", "password", "missing"] {
            source.use_output(name).unwrap();
        }
        let (loaded, values) = recorded(&source);
        assert_eq!(
            values["$stack_outputs.net"].value["outputs"],
            json!({
                "missing": null,
                "password": { "type": "string" },
                "zone": { "type": "string", "value": "a" },
            })
        );
        let secrets = &values["$stack_secrets.net"].value;
        assert_eq!(*secrets, json!({ "password": "hunter2" }));
        let expected = outputs(&[("zone", "a"), ("password", "hunter2")]);
        assert_eq!(*loaded.outputs(), expected);
        assert_eq!(recorded(&loaded).1, values);
    }

    #[test]
    fn only_used_outputs_count_as_changes() {
        let source = source(&[("zone", "a"), ("unused", "x")]);
        source.use_output("zone").unwrap();
        source.use_output("size").unwrap();
        let changes = |now| recorded(&source).0.changes(&outputs(now));
        assert_eq!(changes(&[("zone", "a"), ("new", "y")]), None);
        assert_eq!(changes(&[("zone", "unavailable")]), None);
        assert_eq!(changes(&[("size", "1")]).unwrap(), ["size", "zone"]);
    }

    #[test]
    fn output_that_becomes_sensitive_has_changed() {
        let source = source(&[("zone", "a")]);
        source.use_output("zone").unwrap();
        let mut marked = outputs(&[("zone", "a")]);
        if let Some(SourceOutput::Known(zone)) = marked.get_mut("zone") {
            zone.is_sensitive = true;
        }
        for now in [marked, outputs(&[("zone", "withheld")])] {
            assert_eq!(recorded(&source).0.changes(&now).unwrap(), ["zone"]);
        }
    }

    #[test]
    fn reader_of_all_outputs_notices_additions_without_naming_them() {
        let source = source(&[("zone", "a"), ("password", "withheld")]);
        assert!(source.use_all().unwrap().unwrap().contains("(password)"));
        let changes = |now| recorded(&source).0.changes(&outputs(now));
        assert_eq!(changes(&[("zone", "a"), ("password", "p")]), None);
        assert_eq!(changes(&[("zone", "a"), ("new", "y")]), Some(Vec::new()));
    }
}
