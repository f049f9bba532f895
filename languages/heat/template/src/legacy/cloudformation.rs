//! Translates the sections and keys of a CloudFormation template to their HOT equivalents.

use anneal_definition::problem::nearest;

use super::Translator;
use crate::literal::Reporter;
use crate::tree::{Entry, NodeKind, NodeRef};

/// Top-level keys that identify a CloudFormation template, each with its only valid version.
pub(crate) const VERSIONS: [(&str, &str); 2] = [
    ("AWSTemplateFormatVersion", "2010-09-09"),
    ("HeatTemplateFormatVersion", "2012-12-12"),
];
/// The HOT version of the translated template.
const TARGET_VERSION: &str = "2021-04-16";

/// Pairs of a CloudFormation key and its HOT equivalent.
type KeyMapping = &'static [(&'static str, &'static str)];

const SECTIONS: KeyMapping = &[
    ("Description", "description"),
    ("Parameters", "parameters"),
    ("Conditions", "conditions"),
    ("Resources", "resources"),
    ("Outputs", "outputs"),
];
const RESOURCE: KeyMapping = &[
    ("Type", "type"),
    ("Properties", "properties"),
    ("Metadata", "metadata"),
    ("DependsOn", "depends_on"),
    ("DeletionPolicy", "deletion_policy"),
    ("UpdatePolicy", "update_policy"),
    ("Description", "description"),
    ("Condition", "condition"),
];
const OUTPUT: KeyMapping = &[
    ("Description", "description"),
    ("Value", "value"),
    ("Condition", "condition"),
];
const PARAMETER: KeyMapping = &[
    ("Type", "type"),
    ("Default", "default"),
    ("NoEcho", "hidden"),
    ("Description", "description"),
    ("Label", "label"),
];
const PARAMETER_TYPES: KeyMapping = &[
    ("String", "string"),
    ("Number", "number"),
    ("CommaDelimitedList", "comma_delimited_list"),
    ("Json", "json"),
    ("Boolean", "boolean"),
];
/// A HOT constraint name, with a `(CloudFormation key, HOT key)` pair for each of its bounds.
type Constraint = (&'static str, &'static [(&'static str, &'static str)]);
const CONSTRAINTS: &[Constraint] = &[
    ("length", &[("MinLength", "min"), ("MaxLength", "max")]),
    ("range", &[("MinValue", "min"), ("MaxValue", "max")]),
    ("allowed_values", &[("AllowedValues", "")]),
    ("allowed_pattern", &[("AllowedPattern", "")]),
];
const CONSTRAINT_DESCRIPTION: &str = "ConstraintDescription";

impl<'t> Translator<'t> {
    /// Translates a complete CloudFormation template.
    pub(super) fn template(&mut self, root: NodeRef<'t>, reporter: &mut Reporter<'_>) {
        let open = self.out.open(NodeKind::Map, root.position());
        self.out
            .push_string("heat_template_version", root.position());
        self.out.push_string(TARGET_VERSION, root.position());
        let mut count = 1;
        for section in root.entries().into_iter().flatten() {
            let name = section.name();
            if let Some((_, version)) = VERSIONS.iter().find(|(key, _)| *key == name) {
                if section.value.raw_text() != *version {
                    let message = format!("unsupported format version; expected {version}");
                    reporter.error(section.value, name, message);
                }
                continue;
            }
            if name == "Mappings" {
                continue;
            }
            let Some(hot_key) = self.translate_key(section, SECTIONS, "section", "", reporter)
            else {
                continue;
            };
            self.out.push_string(hot_key, section.key.position());
            count += 1;
            match hot_key {
                "parameters" => {
                    self.translate_entries(section, reporter, |this, entry, reporter| {
                        this.parameter(entry, reporter);
                    });
                }
                "conditions" => match section.value.kind() {
                    NodeKind::Map => self.map(section.value, Self::condition),
                    _ => self.out.copy(section.value),
                },
                "resources" => {
                    self.translate_entries(section, reporter, |this, entry, reporter| {
                        this.fields(name, entry, RESOURCE, reporter);
                    })
                }
                "outputs" => self.translate_entries(section, reporter, |this, entry, reporter| {
                    this.fields(name, entry, OUTPUT, reporter);
                }),
                _ => self.out.copy(section.value),
            }
        }
        self.out.close(open, count);
    }

    /// Returns the HOT equivalent of `key`. Reports an error and returns `None` if the key is
    /// unknown.
    fn translate_key(
        &mut self,
        key: Entry<'t>,
        mapping: KeyMapping,
        key_kind: &str,
        path: &str,
        reporter: &mut Reporter<'_>,
    ) -> Option<&'static str> {
        let found = mapping.iter().find(|(old, _)| *old == key.name());
        if found.is_none() {
            let path = format!("{path}{}", key.name());
            let known = mapping.iter().map(|(old, _)| *old);
            reporter.unknown(key.key, path, key_kind, key.name(), known);
        }
        found.map(|(_, new)| *new)
    }

    /// Translates each entry of a section that is a map of maps. Malformed parts are copied
    /// unchanged, and a later pass reports them.
    fn translate_entries(
        &mut self,
        section: Entry<'t>,
        reporter: &mut Reporter<'_>,
        mut translate: impl FnMut(&mut Self, Entry<'t>, &mut Reporter<'_>),
    ) {
        let Some(entries) = section.value.entries() else {
            return self.out.copy(section.value);
        };
        let open = self.out.open(NodeKind::Map, section.value.position());
        for entry in entries {
            self.out.copy(entry.key);
            match entry.value.kind() {
                NodeKind::Map => translate(self, entry, reporter),
                _ => self.out.copy(entry.value),
            }
        }
        self.out.close(open, section.value.len());
    }

    /// Translates the fields of a resource or an output.
    fn fields(
        &mut self,
        section: &str,
        entry: Entry<'t>,
        mapping: KeyMapping,
        reporter: &mut Reporter<'_>,
    ) {
        let open = self.out.open(NodeKind::Map, entry.value.position());
        let mut count = 0;
        let path = format!("{section}.{}.", entry.name());
        for field in entry.value.entries().into_iter().flatten() {
            let Some((_, hot_key)) = mapping.iter().find(|(old, _)| *old == field.name()) else {
                let mut message = "unknown key is ignored, as in Heat".to_owned();
                let known = mapping.iter().map(|(old, _)| *old);
                if let Some(hot_key) = nearest(field.name(), known) {
                    message.push_str(&format!("; did you mean {hot_key}?"));
                }
                reporter.warning(field.key, format!("{path}{}", field.name()), message);
                continue;
            };
            self.out.push_string(hot_key, field.key.position());
            match *hot_key {
                "condition" => self.condition(field.value),
                _ => self.translate_value(field.value),
            }
            count += 1;
        }
        self.out.close(open, count);
    }

    fn parameter(&mut self, entry: Entry<'t>, reporter: &mut Reporter<'_>) {
        let open = self.out.open(NodeKind::Map, entry.value.position());
        let mut count = 0;
        let path = format!("Parameters.{}.", entry.name());
        let mut has_constraints = false;
        for field in entry.value.entries().into_iter().flatten() {
            let matches_field =
                |(_, bounds): &Constraint| bounds.iter().any(|(old, _)| *old == field.name());
            if CONSTRAINTS.iter().any(matches_field) {
                has_constraints = true;
                continue;
            }
            if field.name() == CONSTRAINT_DESCRIPTION {
                continue;
            }
            let Some(hot_key) = self.translate_key(field, PARAMETER, "key", &path, reporter) else {
                continue;
            };
            self.out.push_string(hot_key, field.key.position());
            count += 1;
            let kind = PARAMETER_TYPES
                .iter()
                .find(|(old, _)| hot_key == "type" && *old == field.value.raw_text());
            match kind {
                Some((_, kind)) => self.out.push_string(kind, field.value.position()),
                None => self.out.copy(field.value),
            }
        }
        if has_constraints {
            self.out.push_string("constraints", entry.value.position());
            self.constraints(entry.value);
            count += 1;
        }
        self.out.close(open, count);
    }

    fn constraints(&mut self, parameter: NodeRef<'t>) {
        let list = self.out.open(NodeKind::List, parameter.position());
        let mut count = 0;
        for (constraint, bounds) in CONSTRAINTS {
            let present: Vec<(&str, NodeRef<'t>)> = bounds
                .iter()
                .filter_map(|(old, new)| Some((*new, parameter.get(old)?)))
                .collect();
            let Some((_, first)) = present.first() else {
                continue;
            };
            let position = first.position();
            let item = self.out.open(NodeKind::Map, position);
            self.out.push_string(constraint, position);
            match present[..] {
                [("", value)] => self.out.copy(value),
                _ => {
                    let map = self.out.open(NodeKind::Map, position);
                    for (name, bound) in &present {
                        self.out.push_string(name, bound.position());
                        self.out.copy(*bound);
                    }
                    self.out.close(map, present.len());
                }
            }
            let description = parameter.get(CONSTRAINT_DESCRIPTION);
            if let Some(description) = description {
                self.out.push_string("description", description.position());
                self.out.copy(description);
            }
            self.out.close(item, 1 + usize::from(description.is_some()));
            count += 1;
        }
        self.out.close(list, count);
    }
}
