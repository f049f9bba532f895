//! Reads the properties of one resource against the schema of its type. Knows nothing of its neighbours.

use std::collections::BTreeSet;

use anneal_definition::problem::Reported;
use anneal_definition::value::{Entries, Value};
use anneal_definition::{Kind, Nested, PropertySchema, TypeSchema};

use crate::compile::fold::Folder;
use crate::fit::{Fitting, Misfit, PathStep};
use crate::function::Function;
use crate::place::{Place, Step};
use crate::tree::{Entry, NodeKind, NodeRef};
use anneal_definition::ProblemCode;

/// Reads the properties of a resource against its schema.
pub(super) struct PropertyReader<'x, 'a, 't, 'c> {
    pub(super) schema: &'x TypeSchema,
    /// Nothing is made of them, so none has to be there.
    pub(super) made_already: bool,
    pub(super) folder: &'x mut Folder<'a, 't, 'c>,
}

/// Notes what has to be known of the properties of a resource that a condition leaves out.
pub(super) fn leave_out<'t>(
    section: NodeRef<'t>,
    schema: &TypeSchema,
    folder: &mut Folder<'_, 't, '_>,
) {
    if is_function(section, schema) {
        return folder.leave_out(section, Some(&all_properties(schema)));
    }
    for entry in section.entries().into_iter().flatten() {
        folder.leave_out(entry.value, schema.properties.get(entry.name()));
    }
}

/// Whether the properties are all one function's result.
fn is_function(section: NodeRef<'_>, schema: &TypeSchema) -> bool {
    let first = section.entries().into_iter().flatten().next();
    section.len() == 1
        && first.is_some_and(|entry| {
            Function::named(entry.name()).is_some() && !schema.properties.contains_key(entry.name())
        })
}

/// What is said of all properties as one map.
fn all_properties(schema: &TypeSchema) -> PropertySchema {
    PropertySchema {
        nested: Some(Nested::Keys(schema.properties.clone())),
        ..PropertySchema::of(Kind::Map)
    }
}

impl<'x, 't> PropertyReader<'x, '_, 't, '_> {
    /// All properties; that of a missing one is told. `resource`: where to tell it if there is no section.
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
                        format!("must be a map, not {}", section.value.in_words()),
                    );
                }
            }
            self.folder.place.leave();
        }
        let at = section.map_or(resource.key, |section| section.key);
        self.check_required(&given, at);
        read
    }

    /// The same of properties that are values already.
    pub(super) fn read_values(&mut self, properties: Entries, resource: Entry<'t>) -> Entries {
        let mut read = Entries::new();
        let mut given = BTreeSet::new();
        self.folder.place.enter(Step::Key("properties"));
        for (name, value) in properties {
            let schema = self.property(&name, resource.key, &mut given);
            self.keep(&name, value, schema, resource.key, &mut read);
        }
        self.folder.place.leave();
        self.check_required(&given, resource.key);
        read
    }

    fn check_required(&mut self, given: &BTreeSet<String>, at: NodeRef<'t>) {
        for (name, property) in &self.schema.properties {
            if self.made_already {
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
                    "must be a map whose keys are known here, not {}",
                    other.in_words()
                );
                self.folder.error(section.value, message);
                given.extend(self.schema.properties.keys().cloned());
                return;
            }
        };
        for (name, value) in entries {
            let schema = self.property(&name, section.value, given);
            self.keep(&name, value.marked(secret), schema, section.value, read);
        }
    }

    fn written(&mut self, entry: Entry<'t>, read: &mut Entries, given: &mut BTreeSet<String>) {
        self.folder.place.enter(Step::Key(entry.name()));
        let schema = self.property(entry.name(), entry.key, given);
        match self.folder.fold(entry.value, schema) {
            Ok(Some(value)) => {
                let whole = schema.and_then(|schema| schema.whole.as_deref());
                let value = self.folder.whole(value, whole);
                let null = schema.and_then(|schema| schema.null.as_ref());
                if value == Value::Null && null.is_none() {
                    given.remove(entry.name());
                }
                self.keep(entry.name(), value, schema, entry.value, read);
            }
            Ok(None) => {
                given.remove(entry.name());
            }
            Err(Reported) => {}
        }
        self.folder.place.leave();
    }

    /// The schema of a property; none if any is taken. That it is unknown is told.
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
        if let Some(reason) = &property.refused {
            self.folder.error(at, reason.clone());
        }
        given.insert(name.to_owned());
        Some(property)
    }

    fn keep(
        &mut self,
        name: &str,
        value: Value,
        schema: Option<&PropertySchema>,
        at: NodeRef<'t>,
        read: &mut Entries,
    ) {
        // Null is as if it were not there, unless the type says what it means.
        let null = schema.and_then(|schema| schema.null.as_ref());
        let value = match (value, null) {
            (Value::Null, None) => return,
            (Value::Null, Some(said)) => Value::from_json(said),
            (value, _) => value,
        };
        let value = match schema {
            None => value,
            Some(schema) => {
                let mut fitting = Fitting::default();
                let fitted = fitting.fit(value, schema, false);
                for misfit in fitting.misfits {
                    self.tell(misfit, at);
                }
                fitted
            }
        };
        read.insert(name.to_owned(), value);
    }

    /// Tells a misfit, as near to its spot as the text goes: inside of a function's result there is none.
    fn tell(&mut self, misfit: Misfit, value: NodeRef<'t>) {
        let mut at = value;
        for step in &misfit.path {
            let inner = match step {
                PathStep::Key(key) => at.get(key),
                PathStep::Index(index) => at.items().into_iter().flatten().nth(*index),
            };
            match inner {
                Some(inner) => at = inner,
                None => break,
            }
        }
        let mut path: Place<'_> = self.folder.place.clone();
        for step in &misfit.path {
            path.enter(step.as_step());
        }
        let (collector, source) = (
            &mut *self.folder.reporter.collector,
            self.folder.reporter.source,
        );
        match misfit.unknown {
            Some((word, known)) => {
                let known = known.iter().map(String::as_str);
                collector.unknown_word(
                    source,
                    at.position(),
                    path.text(),
                    misfit.message,
                    &word,
                    known,
                );
            }
            None => {
                collector.error(source, at.position(), path.text(), misfit.message);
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

    /// What becomes of the properties of a subnet, whose gateway may be none.
    fn compiled(properties: &str) -> String {
        compiled_with(or_none(PropertySchema::of(Kind::String)), properties)
    }

    fn or_none(gateway: PropertySchema) -> PropertySchema {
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
        });
        let compiled = compiled.unwrap_or_else(|problems| panic!("{problems}"));
        let definition = compiled.resources[0].definition.as_ref();
        String::from_utf8_lossy(&definition.expect("a definition").body).into_owned()
    }

    #[test]
    fn a_null_that_means_something_is_kept_and_others_are_not() {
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
            compiled_with(or_none(required), "{ gateway: null }"),
            closed
        );
        let open = r#"{"properties":{},"type":"Test::Subnet","v":1}"#;
        assert_eq!(compiled("{ name: null }"), open);
    }

    #[test]
    fn a_null_can_be_the_value_itself() {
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
