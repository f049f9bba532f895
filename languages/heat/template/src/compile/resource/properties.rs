//! Constant-folds a resource's properties and validates them against the schema of its type.

use std::collections::BTreeSet;

use crate::eval::{Coercer, PathStep, SchemaViolation, function::Function};
use anneal_definition::problem::Reported;
use anneal_definition::value::{Entries, Value};
use anneal_definition::{Kind, Nested, PropertySchema, TypeSchema};

use crate::compile::fold::Folder;
use crate::field_path::{FieldPath, Step};
use crate::tree::{Entry, NodeKind, NodeRef};
use anneal_definition::ProblemCode;

/// Reads a resource's properties and validates them against its schema.
pub(super) struct PropertyReader<'x, 'a, 't, 'c> {
    pub(super) schema: &'x TypeSchema,
    /// True for an external resource, which is never created and so has no required properties.
    pub(super) is_external: bool,
    pub(super) folder: &'x mut Folder<'a, 't, 'c>,
}

/// Scans the properties of a disabled resource for included files and for scalars that must keep
/// their source text.
pub(super) fn scan_disabled<'t>(
    section: NodeRef<'t>,
    schema: &TypeSchema,
    folder: &mut Folder<'_, 't, '_>,
) {
    if is_function(section, schema) {
        return folder.scan_disabled(section, Some(&all_properties(schema)));
    }
    for entry in section.entries().into_iter().flatten() {
        folder.scan_disabled(entry.value, schema.properties.get(entry.name()));
    }
}

/// Returns whether the whole `properties` section is a function call.
fn is_function(section: NodeRef<'_>, schema: &TypeSchema) -> bool {
    let first = section.entries().into_iter().flatten().next();
    section.len() == 1
        && first.is_some_and(|entry| {
            Function::from_name(entry.name()).is_some()
                && !schema.properties.contains_key(entry.name())
        })
}

/// Returns a schema for the whole `properties` section as a map.
fn all_properties(schema: &TypeSchema) -> PropertySchema {
    PropertySchema {
        nested: Some(Nested::Keys(schema.properties.clone())),
        ..PropertySchema::of(Kind::Map)
    }
}

impl<'x, 't> PropertyReader<'x, '_, 't, '_> {
    /// Reads all properties and reports missing required properties. If `section` is absent, errors
    /// are reported at `resource`.
    pub(super) fn read(&mut self, section: Option<Entry<'t>>, resource: Entry<'t>) -> Entries {
        let mut read = Entries::new();
        let mut given = BTreeSet::new();
        if let Some(section) = section {
            self.folder.place.enter(Step::Key("properties"));
            match section.value.kind() {
                NodeKind::Null => {}
                NodeKind::Map if is_function(section.value, self.schema) => {
                    self.computed(section, &mut read, &mut given)
                }
                NodeKind::Map => {
                    for entry in section.value.entries().into_iter().flatten() {
                        self.written(entry, &mut read, &mut given);
                    }
                }
                _ => {
                    self.folder.error(
                        section.value,
                        format!("must be a map, not {}", section.value.describe_type()),
                    );
                }
            }
            self.folder.place.leave();
        }
        let at = section.map_or(resource.key, |section| section.key);
        self.check_required(&given, at);
        read
    }

    /// Like [`Self::read`], but takes constant-folded values instead of syntax nodes.
    pub(super) fn read_values(&mut self, properties: Entries, resource: Entry<'t>) -> Entries {
        let mut read = Entries::new();
        let mut given = BTreeSet::new();
        self.folder.place.enter(Step::Key("properties"));
        for (name, value) in properties {
            let schema = self.property(&name, resource.key, &mut given);
            self.coerce_and_insert(&name, value, schema, resource.key, &mut read);
        }
        self.folder.place.leave();
        self.check_required(&given, resource.key);
        read
    }

    fn check_required(&mut self, given: &BTreeSet<String>, at: NodeRef<'t>) {
        for (name, property) in &self.schema.properties {
            if self.is_external {
                break;
            }
            if property.required && property.default.is_none() && !given.contains(name.as_str()) {
                let path = self.folder.place.text_with("properties");
                let message = format!("the property {name:?} is required");
                let message = ProblemCode::MissingProperty.message(message);
                self.folder
                    .reporter
                    .error(at, path, message.with("name", name));
            }
        }
    }

    fn computed(&mut self, section: Entry<'t>, read: &mut Entries, given: &mut BTreeSet<String>) {
        let Ok(value) = self
            .folder
            .fold(section.value, Some(&all_properties(self.schema)))
        else {
            given.extend(self.schema.properties.keys().cloned());
            return;
        };
        let (entries, secret) = match value.as_ref().map(Value::unmarked) {
            None | Some((Value::Null, _)) => return,
            Some((Value::Map(entries), secret)) => (entries.clone(), secret),
            Some((other, _)) => {
                let message = format!(
                    "must be a map whose keys are known at compile time, not {}",
                    other.describe_type()
                );
                self.folder.error(section.value, message);
                given.extend(self.schema.properties.keys().cloned());
                return;
            }
        };
        for (name, value) in entries {
            let schema = self.property(&name, section.value, given);
            self.coerce_and_insert(&name, value.marked(secret), schema, section.value, read);
        }
    }

    fn written(&mut self, entry: Entry<'t>, read: &mut Entries, given: &mut BTreeSet<String>) {
        self.folder.place.enter(Step::Key(entry.name()));
        let schema = self.property(entry.name(), entry.key, given);
        match self.folder.fold(entry.value, schema) {
            Ok(Some(value)) => {
                let whole = schema.and_then(|schema| schema.reference_attribute.as_deref());
                let value = self.folder.substitute_attribute(value, whole);
                let null = schema.and_then(|schema| schema.null.as_ref());
                if value == Value::Null && null.is_none() {
                    given.remove(entry.name());
                }
                self.coerce_and_insert(entry.name(), value, schema, entry.value, read);
            }
            Ok(None) => {
                given.remove(entry.name());
            }
            Err(Reported) => {}
        }
        self.folder.place.leave();
    }

    /// Returns the schema of a property. An undeclared property yields `None`, and is an error
    /// unless the type accepts any property.
    fn property(
        &mut self,
        name: &str,
        at: NodeRef<'t>,
        given: &mut BTreeSet<String>,
    ) -> Option<&'x PropertySchema> {
        let schema: &'x TypeSchema = self.schema;
        let Some(property) = schema.properties.get(name) else {
            if !schema.any_property {
                let path = self.folder.place.text();
                self.folder.reporter.unknown_as(
                    ProblemCode::UnknownProperty,
                    at,
                    path,
                    "property",
                    name,
                    schema.properties.keys().map(String::as_str),
                );
            }
            return None;
        };
        if let Some(reason) = &property.unsupported {
            self.folder.error(at, reason.clone());
        }
        given.insert(name.to_owned());
        Some(property)
    }

    fn coerce_and_insert(
        &mut self,
        name: &str,
        value: Value,
        schema: Option<&PropertySchema>,
        at: NodeRef<'t>,
        read: &mut Entries,
    ) {
        // A null value counts as unset, unless the schema defines a meaning for null.
        let null = schema.and_then(|schema| schema.null.as_ref());
        let value = match (value, null) {
            (Value::Null, None) => return,
            (Value::Null, Some(replacement)) => Value::from_json(replacement),
            (value, _) => value,
        };
        let value = match schema {
            None => value,
            Some(schema) => {
                let mut coercer = Coercer::default();
                let fitted = coercer.coerce(value, schema, false);
                if coercer.has_truncated {
                    let path = self.folder.place.text();
                    let message = "an integer is required, so the fraction is dropped";
                    self.folder.reporter.warning(at, path, message);
                }
                for violation in coercer.violations {
                    self.report_violation(violation, at);
                }
                fitted
            }
        };
        read.insert(name.to_owned(), value);
    }

    /// Reports a schema violation at the closest source node. Values inside a function result have
    /// no node of their own.
    fn report_violation(&mut self, violation: SchemaViolation, value: NodeRef<'t>) {
        let mut at = value;
        for step in &violation.path {
            let inner = match step {
                PathStep::Key(key) => at.get(key),
                PathStep::Index(index) => at.items().into_iter().flatten().nth(*index),
            };
            match inner {
                Some(inner) => at = inner,
                None => break,
            }
        }
        let mut path: FieldPath<'_> = self.folder.place.clone();
        for step in &violation.path {
            path.enter(match step {
                PathStep::Key(key) => Step::Key(key),
                PathStep::Index(index) => Step::Index(*index),
            });
        }
        let (collector, source) = (
            &mut *self.folder.reporter.collector,
            self.folder.reporter.source,
        );
        match violation.unknown {
            Some((word, known)) => {
                let known = known.iter().map(String::as_str);
                collector.unknown_word(
                    source,
                    at.position(),
                    path.text(),
                    violation.message,
                    &word,
                    known,
                );
            }
            None => {
                collector.error(source, at.position(), path.text(), violation.message);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;
    use crate::compile;
    use anneal_definition::{Input, Limits, MapCatalog, SourceText};

    /// Compiles a subnet with a nullable gateway and returns its body.
    fn compiled(properties: &str) -> String {
        compiled_with(nullable(PropertySchema::of(Kind::String)), properties)
    }

    fn nullable(gateway: PropertySchema) -> PropertySchema {
        PropertySchema {
            null: Some(json!("")),
            ..gateway
        }
    }

    fn compiled_with(gateway: PropertySchema, properties: &str) -> String {
        let name = PropertySchema::of(Kind::String);
        let known = [("gateway", gateway), ("name", name)];
        let schema = TypeSchema {
            properties: known.map(|(name, known)| (name.to_owned(), known)).into(),
            ..TypeSchema::default()
        };
        let catalog = MapCatalog {
            types: [("Test::Subnet".to_owned(), schema)].into(),
        };
        let text = format!(
            "heat_template_version: 2021-04-16\nresources:\n  subnet:\n    type: Test::Subnet\n    properties: {properties}\n"
        );
        let compiled = compile(&Input {
            stack_name: "shop",
            namespace: "default",
            template: SourceText {
                name: "shop.yaml",
                text: &text,
            },
            environments: &[],
            parameters: &BTreeMap::new(),
            files: &BTreeMap::new(),
            previous: None,
            delegated: None,
            catalog: &catalog,
            limits: &Limits::default(),
            uuid_tag: None,
        });
        let compiled = compiled.unwrap_or_else(|problems| panic!("{problems}"));
        let definition = compiled.resources[0].definition.as_ref();
        String::from_utf8_lossy(&definition.expect("a definition").body).into_owned()
    }

    #[test]
    fn null_is_dropped_unless_the_schema_defines_it() {
        let closed = r#"{"properties":{"gateway":""},"type":"Test::Subnet","v":1}"#;
        for null in [
            "null",
            "~",
            "",
            "{ if: [{ equals: [a, b] }, 10.0.0.1, null] }",
        ] {
            let properties = format!("{{ gateway: {null}, name: null }}");
            assert_eq!(compiled(&properties), closed, "{null:?}");
        }
        let required = PropertySchema::of(Kind::String).required();
        assert_eq!(
            compiled_with(nullable(required), "{ gateway: null }"),
            closed
        );
        let open = r#"{"properties":{},"type":"Test::Subnet","v":1}"#;
        assert_eq!(compiled("{ name: null }"), open);
    }

    #[test]
    fn schema_can_pass_null_through() {
        let any = PropertySchema {
            null: Some(json!(null)),
            ..PropertySchema::of(Kind::Any).required()
        };
        assert_eq!(
            compiled_with(any, "{ gateway: null }"),
            r#"{"properties":{"gateway":null},"type":"Test::Subnet","v":1}"#
        );
    }
}
