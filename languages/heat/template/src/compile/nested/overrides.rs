//! Applies the changes that a client has made to a nested stack directly. The changes are stored as
//! described in [`anneal_definition::nested::store_override`].

use crate::eval::function::Function;
use anneal_definition::ParameterValue;
use anneal_definition::nested::{OVERRIDE_BASE, OVERRIDE_PREFIX};
use anneal_definition::value::{Entries, Value};
use serde_json::{Map, Value as Json};

use super::CompositeKind;
use super::expand::{Composite, ExpandedResources};
use super::group::{Member, Members};
use super::template::LoadedTemplate;
use crate::compile::fold::{Scope, Uses};
use crate::compile::resource::ResourceCompiler;

impl ResourceCompiler<'_, '_> {
    /// Applies the changes that a client has made directly to a nested stack, updating
    /// `properties`. `declared` is the template that the parent specifies. If the client supplied a
    /// different template, returns that template. Problems are added to `self.collector`.
    pub(super) fn override_template(
        &mut self,
        declared: &LoadedTemplate,
        properties: &mut Entries,
        composite: &Composite<'_>,
        scope: Scope<'_>,
        expanded: &mut ExpandedResources,
        uses: &mut Uses,
    ) -> Option<CompositeKind> {
        let change = self.stored_state(OVERRIDE_PREFIX, &composite.name).1?;
        expanded.keep(OVERRIDE_PREFIX, &composite.name, change.clone());
        let mut replacement = None;
        if let Some(file) = change["template"].as_str() {
            let defaults = &self.context.environment.defaults;
            let loaded = self.templates.load(file, defaults, scope, self.collector);
            let loaded = loaded.map_err(|message| self.report_error(composite, "", message));
            let loaded = loaded.ok()??;
            // Keep storing the `declared` template and its includes. A client has overridden that
            // template, but the parent still refers to its file.
            uses.files.extend(declared.included.clone());
            properties.retain(|name, _| loaded.schema.properties.contains_key(name));
            replacement = Some(loaded);
        }
        set_properties(properties, &change["parameters"]);
        let schema = &replacement.as_deref().unwrap_or(declared).schema;
        *properties = self.read_values(std::mem::take(properties), schema, composite.entry, scope);
        replacement.map(CompositeKind::Template)
    }

    /// Updates the members in `found` with any changes that a client has made directly to the
    /// group's nested stack. Problems are reported to the collector.
    pub(super) fn override_members(
        &mut self,
        found: &mut Members,
        composite: &Composite<'_>,
        expanded: &mut ExpandedResources,
    ) -> Option<()> {
        let Some(change) = self.stored_state(OVERRIDE_PREFIX, &composite.name).1 else {
            return Some(());
        };
        let base = found.definition_digest.as_deref();
        if change
            .get(OVERRIDE_BASE)
            .is_some_and(|it| it.as_str() != base)
        {
            return Some(());
        }
        let mut members = Map::new();
        for member in found.members.individually() {
            let Some(own) = change["members"].get(&member.name) else {
                continue;
            };
            if let Some(function) = own.as_object()?.values().find_map(function_in) {
                let message = format!(
                    "group member {} uses the function {function}, but an update of the group's \
                     nested stack accepts only literal values; change the parent template \
                     instead",
                    member.name
                );
                self.report_error(composite, "", message);
                return None;
            }
            change_member(member, own);
            members.insert(member.name.clone(), own.clone());
        }
        if !members.is_empty() {
            let mut change = Map::from_iter([("members".to_owned(), members.into())]);
            change.extend(base.map(|base| (OVERRIDE_BASE.to_owned(), base.into())));
            expanded.keep(OVERRIDE_PREFIX, &composite.name, change.into());
        }
        Some(())
    }
}

impl ExpandedResources {
    /// Saves `value` in the hidden parameter `{prefix}{path}`, from which the compilation of the
    /// next revision can read it.
    pub(super) fn keep(&mut self, prefix: &str, path: &str, value: Json) {
        let value = ParameterValue {
            value,
            hidden: true,
            given: false,
        };
        self.internal_state.insert(format!("{prefix}{path}"), value);
    }
}

fn change_member(member: &mut Member, change: &Json) {
    if let Some(type_name) = change["type"].as_str() {
        type_name.clone_into(&mut member.type_name);
    }
    if let Some(metadata) = change.get("metadata") {
        member.metadata = Value::from_json(metadata).marked(member.metadata.is_marked());
    }
    set_properties(&mut member.properties, &change["properties"]);
}

/// Sets the properties in `values`, and removes those that are null. A value is sensitive if the
/// value that it replaces was sensitive.
fn set_properties(properties: &mut Entries, values: &Json) {
    for (name, value) in values.as_object().into_iter().flatten() {
        let is_secret = properties.get(name).is_some_and(Value::is_marked);
        match value {
            Json::Null => properties.shift_remove(name),
            value => properties.insert(name.clone(), Value::from_json(value).marked(is_secret)),
        };
    }
}

/// Searches the items or map values of `value` for a call of a template function, such as
/// `get_attr`. Returns the name of the first function found.
fn function_in(value: &Json) -> Option<&str> {
    match value {
        Json::Array(items) => items.iter().find_map(call_in),
        Json::Object(entries) => entries.values().find_map(call_in),
        _ => None,
    }
}

fn call_in(value: &Json) -> Option<&str> {
    let single = value.as_object().filter(|entries| entries.len() == 1);
    let name = single.and_then(|entries| entries.keys().next());
    let name = name.filter(|name| Function::from_name(name).is_some());
    name.map(String::as_str).or_else(|| function_in(value))
}
