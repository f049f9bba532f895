//! Parses patch documents.

use std::collections::BTreeMap;

use anneal_definition::body::write_text;
use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::{Moved, ParameterValues, StackView};
use serde_json::Value as Json;

use super::write_json;
use crate::environment::{self, Environment};
use crate::literal::Reporter;
use crate::moved::moved;
use crate::parameter::{self, Parameters, SuppliedValue};
use crate::tree::{Entry, NodeKind, NodeRef};
use anneal_definition::ProblemCode;

const SECTIONS: &[&str] = &["resources", "remove", "moved", "parameters", "outputs"];

/// A parsed patch document.
#[derive(Default)]
pub(super) struct PatchDocument<'t> {
    /// Resources to add or redefine.
    pub(super) resources: Vec<Entry<'t>>,
    /// Resources to remove, each with the node that requests the removal.
    pub(super) removed: BTreeMap<&'t str, NodeRef<'t>>,
    /// Outputs to set. A null value removes the output.
    pub(super) outputs: BTreeMap<&'t str, Entry<'t>>,
    /// Resource renames. The old names are also added to `removed`.
    pub(super) moved: Moved,
    parameters: BTreeMap<String, SuppliedValue>,
}

impl<'t> PatchDocument<'t> {
    pub(super) fn read(root: NodeRef<'t>, reporter: &mut Reporter<'_>) -> Option<Self> {
        let mut document = Self::default();
        let Some(sections) = root.entries() else {
            reporter.error(
                root,
                "",
                format!(
                    "a patch must be a map with the sections {}, not {}",
                    SECTIONS.join(", "),
                    root.describe_type()
                ),
            );
            return None;
        };
        let mut renamed = None;
        for section in sections {
            match section.name() {
                "heat_template_version" => {}
                "parameters" => environment::values(section, &mut document.parameters, reporter),
                "remove" => document.read_removed(section.value, reporter),
                "moved" => renamed = Some(section.value),
                "resources" | "outputs" => document.read_entries(section, reporter),
                other => {
                    reporter.unknown(
                        section.key,
                        other,
                        "patch section",
                        other,
                        SECTIONS.iter().copied(),
                    );
                }
            }
        }
        let declared = document.resources.iter().map(|entry| entry.name());
        document.moved = moved(renamed, declared, reporter);
        for entry in renamed.and_then(NodeRef::entries).into_iter().flatten() {
            if document.moved.contains_key(entry.name()) {
                document.removed.entry(entry.name()).or_insert(entry.key);
            }
        }
        for entry in &document.resources {
            if document.removed.contains_key(entry.name()) {
                reporter.error(
                    entry.key,
                    format!("resources.{}", entry.name()),
                    "the patch both sets and removes this resource",
                );
            }
        }
        Some(document)
    }

    fn read_entries(&mut self, section: Entry<'t>, reporter: &mut Reporter<'_>) {
        let node = section.value;
        match node.entries() {
            Some(entries) if section.name() == "resources" => self.resources = entries.collect(),
            Some(entries) => self.outputs = entries.map(|entry| (entry.name(), entry)).collect(),
            None if node.kind() == NodeKind::Null => {}
            None => {
                reporter.error(
                    node,
                    section.name(),
                    format!("must be a map, not {}", node.describe_type()),
                );
            }
        }
    }

    fn read_removed(&mut self, section: NodeRef<'t>, reporter: &mut Reporter<'_>) {
        match section.kind() {
            NodeKind::Null => {}
            NodeKind::Text => {
                self.removed.insert(section.raw_text(), section);
            }
            NodeKind::List => {
                for (index, item) in section.items().into_iter().flatten().enumerate() {
                    match item.text() {
                        Some(name) => {
                            self.removed.insert(name, item);
                        }
                        None => {
                            let message = format!(
                                "must be the name of a resource, not {}",
                                item.describe_type()
                            );
                            reporter.error(item, format!("remove[{index}]"), message);
                        }
                    }
                }
            }
            _ => {
                reporter.error(
                    section,
                    "remove",
                    format!("must be a list of names, not {}", section.describe_type()),
                );
            }
        }
    }

    /// Returns the parameter values that the patch sets.
    pub(super) fn given(&self) -> impl Iterator<Item = (&String, &Json)> {
        let given = self.parameters.iter();
        given.map(|(name, given)| (name, &given.value))
    }

    pub(super) fn add_parameters(&mut self, overrides: &BTreeMap<String, Json>, source: SourceId) {
        for (name, value) in overrides {
            self.parameters.insert(
                name.clone(),
                SuppliedValue {
                    value: value.clone(),
                    source,
                    position: None,
                    misread: Vec::new(),
                },
            );
        }
    }

    /// Resolves all declared parameters, using the patch's value if set and the stored value
    /// otherwise.
    pub(super) fn parameters(
        &self,
        section: Option<NodeRef<'_>>,
        environment: &Environment,
        stored: &ParameterValues,
        reporter: &mut Reporter<'_>,
    ) -> Parameters {
        let declared = section
            .map(|section| parameter::declarations(section, reporter))
            .unwrap_or_default();
        let (changed, unchanged): (Vec<_>, Vec<_>) = declared
            .into_iter()
            .partition(|d| self.parameters.contains_key(&d.name) || !stored.contains_key(&d.name));
        let mut parameters = Parameters::default();
        for declaration in unchanged {
            let value = stored.get(&declaration.name).cloned();
            parameters.set(&declaration, value);
        }
        let (given, defaults) = (&self.parameters, &environment.defaults);
        let (source, collector) = (reporter.source, &mut *reporter.collector);
        parameter::resolve_into(
            &mut parameters,
            &changed,
            given,
            defaults,
            Some(stored),
            source,
            collector,
        );
        parameters
    }

    /// Reports removals of resources that do not exist.
    pub(super) fn check_removed(
        &self,
        view: &dyn StackView,
        source: SourceId,
        collector: &mut Collector,
    ) {
        for (name, node) in &self.removed {
            if view.type_of(name).is_none() && view.fragment(name).is_none() {
                let known = std::iter::empty();
                let message = format!("unknown resource {name:?}");
                let message = ProblemCode::UnknownResource
                    .message(message)
                    .with("name", name);
                collector.unknown_word(
                    source,
                    node.position(),
                    "remove".to_owned(),
                    message,
                    name,
                    known,
                );
            }
        }
    }

    /// Merges the patch's outputs into `old`, the stored `outputs` section, and returns the result
    /// as JSON. Returns `None` if the patch has no outputs. `written` lists the nodes of the patch
    /// that need special serialization; see [`write_json`].
    pub(super) fn merged_outputs(
        &self,
        old: Option<NodeRef<'_>>,
        written: &[u32],
    ) -> Option<String> {
        if self.outputs.is_empty() {
            return None;
        }
        let mut merged = String::from("{");
        let mut put = |entry: Entry<'_>, written: &[u32]| {
            if entry.value.kind() == NodeKind::Null {
                return;
            }
            if merged.len() > 1 {
                merged.push(',');
            }
            write_text(entry.name(), &mut merged);
            merged.push(':');
            write_json(entry.value, written, &mut merged);
        };
        let mut old_names = std::collections::BTreeSet::new();
        for entry in old.into_iter().filter_map(|node| node.entries()).flatten() {
            old_names.insert(entry.name());
            match self.outputs.get(entry.name()) {
                Some(new) => put(*new, written),
                None => put(entry, &[]),
            }
        }
        self.outputs
            .values()
            .filter(|entry| !old_names.contains(entry.name()))
            .for_each(|entry| put(*entry, written));
        merged.push('}');
        Some(merged)
    }
}
