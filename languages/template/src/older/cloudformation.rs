//! The sections of a CloudFormation template, and what is in them, by what they are called today.

use anneal_definition::problem::nearest;

use super::Translator;
use crate::literal::Reporter;
use crate::tree::{Entry, NodeKind, NodeRef};

/// What tells that a template is one, and which version of the form there is.
pub(crate) const VERSIONS: [(&str, &str); 2] = [
    ("AWSTemplateFormatVersion", "2010-09-09"),
    ("HeatTemplateFormatVersion", "2012-12-12"),
];
/// The version in whose words it is said.
const TODAY: &str = "2021-04-16";

/// Keys, and what they are called today.
type Words = &'static [(&'static str, &'static str)];

const SECTIONS: Words = &[
    ("Description", "description"),
    ("Parameters", "parameters"),
    ("Conditions", "conditions"),
    ("Resources", "resources"),
    ("Outputs", "outputs"),
];
const RESOURCE: Words = &[
    ("Type", "type"),
    ("Properties", "properties"),
    ("Metadata", "metadata"),
    ("DependsOn", "depends_on"),
    ("DeletionPolicy", "deletion_policy"),
    ("UpdatePolicy", "update_policy"),
    ("Description", "description"),
    ("Condition", "condition"),
];
const OUTPUT: Words = &[
    ("Description", "description"),
    ("Value", "value"),
    ("Condition", "condition"),
];
const PARAMETER: Words = &[
    ("Type", "type"),
    ("Default", "default"),
    ("NoEcho", "hidden"),
    ("Description", "description"),
    ("Label", "label"),
];
const PARAMETER_TYPES: Words = &[
    ("String", "string"),
    ("Number", "number"),
    ("CommaDelimitedList", "comma_delimited_list"),
    ("Json", "json"),
    ("Boolean", "boolean"),
];
/// A constraint, the bounds in it, and where these are written.
type Constraint = (&'static str, &'static [(&'static str, &'static str)]);
const CONSTRAINTS: &[Constraint] = &[
    ("length", &[("MinLength", "min"), ("MaxLength", "max")]),
    ("range", &[("MinValue", "min"), ("MaxValue", "max")]),
    ("allowed_values", &[("AllowedValues", "")]),
    ("allowed_pattern", &[("AllowedPattern", "")]),
];
const CONSTRAINT_DESCRIPTION: &str = "ConstraintDescription";

impl<'t> Translator<'t> {
    /// A whole template.
    pub(super) fn template(&mut self, root: NodeRef<'t>, reporter: &mut Reporter<'_>) {
        let open = self.out.open(NodeKind::Map, root.position());
        self.out.word("heat_template_version", root.position());
        self.out.word(TODAY, root.position());
        let mut count = 1;
        for section in root.entries().into_iter().flatten() {
            let name = section.name();
            if let Some((_, version)) = VERSIONS.iter().find(|(key, _)| *key == name) {
                if section.value.written() != *version {
                    let message = format!("there is only {version} of this form");
                    reporter.error(section.value, name, message);
                }
                continue;
            }
            if name == "Mappings" {
                continue;
            }
            let Some(word) = self.word_for(section, SECTIONS, "section", "", reporter) else {
                continue;
            };
            self.out.word(word, section.key.position());
            count += 1;
            match word {
                "parameters" => {
                    self.each(section, reporter, |this, entry, reporter| {
                        this.parameter(entry, reporter);
                    });
                }
                "conditions" => match section.value.kind() {
                    NodeKind::Map => self.map(section.value, Self::condition),
                    _ => self.out.copy(section.value),
                },
                "resources" => self.each(section, reporter, |this, entry, reporter| {
                    this.fields(name, entry, RESOURCE, reporter);
                }),
                "outputs" => self.each(section, reporter, |this, entry, reporter| {
                    this.fields(name, entry, OUTPUT, reporter);
                }),
                _ => self.out.copy(section.value),
            }
        }
        self.out.close(open, count);
    }

    /// What a key is called today; none if it is not known, which is told.
    fn word_for(
        &mut self,
        key: Entry<'t>,
        words: Words,
        what: &str,
        path: &str,
        reporter: &mut Reporter<'_>,
    ) -> Option<&'static str> {
        let found = words.iter().find(|(old, _)| *old == key.name());
        if found.is_none() {
            let path = format!("{path}{}", key.name());
            let known = words.iter().map(|(old, _)| *old);
            reporter.unknown(key.key, path, what, key.name(), known);
        }
        found.map(|(_, new)| *new)
    }

    /// Each entry of a section that is a map of maps. What is none is told where it is read.
    fn each(
        &mut self,
        section: Entry<'t>,
        reporter: &mut Reporter<'_>,
        mut say: impl FnMut(&mut Self, Entry<'t>, &mut Reporter<'_>),
    ) {
        let Some(entries) = section.value.entries() else {
            return self.out.copy(section.value);
        };
        let open = self.out.open(NodeKind::Map, section.value.position());
        for entry in entries {
            self.out.copy(entry.key);
            match entry.value.kind() {
                NodeKind::Map => say(self, entry, reporter),
                _ => self.out.copy(entry.value),
            }
        }
        self.out.close(open, section.value.len());
    }

    /// A resource or an output.
    fn fields(
        &mut self,
        section: &str,
        entry: Entry<'t>,
        words: Words,
        reporter: &mut Reporter<'_>,
    ) {
        let open = self.out.open(NodeKind::Map, entry.value.position());
        let mut count = 0;
        let path = format!("{section}.{}.", entry.name());
        for field in entry.value.entries().into_iter().flatten() {
            let Some((_, word)) = words.iter().find(|(old, _)| *old == field.name()) else {
                let mut message = "Heat has no such key here, and ignores it".to_owned();
                let known = words.iter().map(|(old, _)| *old);
                if let Some(word) = nearest(field.name(), known) {
                    message.push_str(&format!("; did you mean {word}?"));
                }
                reporter.warning(field.key, format!("{path}{}", field.name()), message);
                continue;
            };
            self.out.word(word, field.key.position());
            match *word {
                "condition" => self.condition(field.value),
                _ => self.part(field.value),
            }
            count += 1;
        }
        self.out.close(open, count);
    }

    fn parameter(&mut self, entry: Entry<'t>, reporter: &mut Reporter<'_>) {
        let open = self.out.open(NodeKind::Map, entry.value.position());
        let mut count = 0;
        let path = format!("Parameters.{}.", entry.name());
        let mut is_bound = false;
        for field in entry.value.entries().into_iter().flatten() {
            let names_bound =
                |(_, bounds): &Constraint| bounds.iter().any(|(old, _)| *old == field.name());
            if CONSTRAINTS.iter().any(names_bound) {
                is_bound = true;
                continue;
            }
            if field.name() == CONSTRAINT_DESCRIPTION {
                continue;
            }
            let Some(word) = self.word_for(field, PARAMETER, "key", &path, reporter) else {
                continue;
            };
            self.out.word(word, field.key.position());
            count += 1;
            let kind = PARAMETER_TYPES
                .iter()
                .find(|(old, _)| word == "type" && *old == field.value.written());
            match kind {
                Some((_, kind)) => self.out.word(kind, field.value.position()),
                None => self.out.copy(field.value),
            }
        }
        if is_bound {
            self.out.word("constraints", entry.value.position());
            self.constraints(entry.value);
            count += 1;
        }
        self.out.close(open, count);
    }

    fn constraints(&mut self, parameter: NodeRef<'t>) {
        let list = self.out.open(NodeKind::List, parameter.position());
        let mut count = 0;
        for (constraint, bounds) in CONSTRAINTS {
            let given: Vec<(&str, NodeRef<'t>)> = bounds
                .iter()
                .filter_map(|(old, new)| Some((*new, parameter.get(old)?)))
                .collect();
            let Some((_, first)) = given.first() else {
                continue;
            };
            let position = first.position();
            let item = self.out.open(NodeKind::Map, position);
            self.out.word(constraint, position);
            match given[..] {
                [("", value)] => self.out.copy(value),
                _ => {
                    let map = self.out.open(NodeKind::Map, position);
                    for (name, bound) in &given {
                        self.out.word(name, bound.position());
                        self.out.copy(*bound);
                    }
                    self.out.close(map, given.len());
                }
            }
            let description = parameter.get(CONSTRAINT_DESCRIPTION);
            if let Some(description) = description {
                self.out.word("description", description.position());
                self.out.copy(description);
            }
            self.out.close(item, 1 + usize::from(description.is_some()));
            count += 1;
        }
        self.out.close(list, count);
    }
}
