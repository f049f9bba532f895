//! Compiles and validates references to other resources: `get_resource` and `get_attr`.

use crate::eval::function::{self, Function};
use anneal_definition::body::GET_RESOURCE;
use anneal_definition::problem::Reported;
use anneal_definition::value::{Entries, Value};
use anneal_definition::{Reference, TypeSchema};

use super::{Folder, Neighbour};
use crate::compile::nested::{CompositeKind, MEMBER_PREFIX};
use crate::tree::Entry;
use anneal_definition::ProblemCode;

/// Estimated memory usage of a `get_attr` call in bytes, excluding its names.
const ATTRIBUTE_CALL_BYTES: usize = 400;

impl<'a> Neighbour<'a> {
    /// Returns the resource's schema, or `None` if the resource has no known type.
    fn schema(&self) -> Option<&'a TypeSchema> {
        match self {
            Self::Typed(schema) | Self::Placeholder(schema) => Some(schema),
            Self::Composite(nest) => Some(nest.schema()),
            Self::Missing | Self::Disabled | Self::Untyped | Self::SourceStack(_) => None,
        }
    }
}

impl<'a, 't> Folder<'a, 't, '_> {
    pub(super) fn get_resource(&mut self, entry: Entry<'t>) -> Result<Value, Reported> {
        let mut argument = self.fold_present(entry.value)?;
        if argument.strip() {
            return Err(self.reject_hidden_name(entry));
        }
        let Value::Text(resource) = argument else {
            return Err(self.error(
                entry.value,
                format!(
                    "get_resource takes the name of a resource, not {}",
                    argument.describe_type()
                ),
            ));
        };
        let neighbour = self
            .neighbour(&resource, entry)
            .map_err(|reported| match self.constant {
                Some(_) => reported,
                None => self.mark_lazy_reference(reported),
            });
        let schema = neighbour?.schema();
        if schema.is_some_and(|schema| schema.no_reference_id) {
            let message = format!(
                "{resource} has no id for get_resource to return; use an attribute instead, \
                 such as get_attr: [{resource}, name]"
            );
            return Err(self.error(entry.value, message));
        }
        let resource = self.scope.level.qualified_name(&resource);
        self.uses.references.insert(Reference {
            resource: resource.clone(),
            attribute: None,
        });
        Ok(Value::call(Function::GetResource, Value::Text(resource)))
    }

    pub(super) fn get_attr(&mut self, entry: Entry<'t>) -> Result<Value, Reported> {
        let form = "get_attr takes [resource, attribute, key or index, …]";
        let Value::List(mut parts) = self.fold_present(entry.value)? else {
            return Err(self.error(entry.value, form));
        };
        if parts.iter().take(2).any(|part| part.unmarked().1) {
            return Err(self.reject_hidden_name(entry));
        }
        let resource = match parts.first() {
            Some(Value::Text(resource)) => resource.clone(),
            Some(other) if other.is_pending() => {
                return Err(self.error(
                    entry.value,
                    "the resource name in a reference cannot be computed from another resource",
                ));
            }
            _ => return Err(self.error(entry.value, form)),
        };
        let neighbour = self.neighbour(&resource, entry)?;
        if let Neighbour::SourceStack(source) = neighbour {
            return self.source_attribute(source, &parts[1..], entry);
        }
        if let (Neighbour::Composite(nest), Some(Value::Text(_))) = (&neighbour, parts.get(1)) {
            nest.join_attribute_name(&mut parts);
        }
        if let Some(Value::Text(attribute)) = parts.get(1) {
            let has_attribute =
                |it: &TypeSchema| it.any_attribute || it.attributes.contains_key(attribute);
            // In Heat, every type has the attribute `show`, which may be null.
            if attribute == "show" && !neighbour.schema().is_none_or(has_attribute) {
                let message = format!("the attribute \"show\" of {resource:?} is always null");
                self.reporter
                    .warning(entry.value, self.place.text(), message);
                return Ok(Value::Null);
            }
            self.check_attribute(&resource, attribute, &neighbour, entry)?;
        }
        let resource = self.scope.level.qualified_name(&resource);
        parts[0] = Value::Text(resource.clone());
        match parts.get(1) {
            None => self.all_attributes(&resource, &neighbour, entry),
            Some(Value::Text(attribute)) => {
                let attribute = Some(attribute.clone());
                self.uses.references.insert(Reference {
                    resource,
                    attribute,
                });
                Ok(Value::call(Function::GetAttr, Value::List(parts)))
            }
            Some(other) if other.is_pending() => Err(self.error(
                entry.value,
                "the name of the attribute must not depend on resources",
            )),
            Some(_) => Err(self.error(entry.value, form)),
        }
    }

    /// Rewrites `{get_resource: R}` to `{get_attr: [R, attribute]}` if `R` has that attribute. Used
    /// for properties that accept `get_resource` but need more data than the id, such as a
    /// deployment's `config`.
    pub(crate) fn substitute_attribute(&mut self, value: Value, attribute: Option<&str>) -> Value {
        let (Some(attribute), Value::Call(call)) = (attribute, &value) else {
            return value;
        };
        let (GET_RESOURCE, Value::Text(resource)) = (call.function.name, &call.arguments) else {
            return value;
        };
        // Convert the full path `resource`, such as `web/server`, to a name within this template.
        // The result is `None` for a resource of a parent template, passed in through a parameter.
        let own = resource.strip_prefix(self.scope.level.path);
        let Some(Neighbour::Typed(schema)) = own.map(|name| self.scope.neighbours.neighbour(name))
        else {
            return value;
        };
        if !schema.attributes.contains_key(attribute) {
            return value;
        }
        self.uses.references.insert(Reference {
            resource: resource.clone(),
            attribute: Some(attribute.to_owned()),
        });
        let parts = [resource.as_str(), attribute].map(|part| Value::Text(part.to_owned()));
        Value::call(Function::GetAttr, Value::List(parts.into()))
    }

    fn check_attribute(
        &mut self,
        resource: &str,
        attribute: &str,
        neighbour: &Neighbour<'_>,
        entry: Entry<'t>,
    ) -> Result<(), Reported> {
        match neighbour.schema() {
            Some(schema) if !schema.any_attribute && !schema.attributes.contains_key(attribute) => {
                if matches!(neighbour, Neighbour::Composite(_))
                    && attribute.starts_with(MEMBER_PREFIX)
                {
                    return Ok(());
                }
                let path = self.place.text();
                let at = entry
                    .value
                    .items()
                    .into_iter()
                    .flatten()
                    .nth(1)
                    .unwrap_or(entry.value);
                let known = schema.attributes.keys().map(String::as_str);
                let category = format!("attribute of {resource:?}:");
                let reported = self.reporter.unknown(at, path, &category, attribute, known);
                Err(match neighbour {
                    // Mark the error as lazy, so that it can be downgraded to a warning if it
                    // occurs in an output. Heat allows an update to remove a nested template's
                    // output while the parent's outputs still reference it.
                    Neighbour::Composite(CompositeKind::Template(_)) => {
                        self.mark_lazy_reference(reported)
                    }
                    _ => reported,
                })
            }
            _ => Ok(()),
        }
    }

    /// Returns a map of all attributes that the resource's type declares.
    fn all_attributes(
        &mut self,
        resource: &str,
        neighbour: &Neighbour<'_>,
        entry: Entry<'t>,
    ) -> Result<Value, Reported> {
        // The error about the unknown type has already been reported.
        let schema = neighbour.schema().ok_or(Reported)?;
        if let Neighbour::Placeholder(_) = neighbour {
            return Ok(Value::Map(Entries::new()));
        }
        if schema.any_attribute && schema.attributes.is_empty() {
            return Err(self.error(entry.value, format!("the type of {resource:?} does not declare its attributes; specify an attribute name")));
        }
        let each = ATTRIBUTE_CALL_BYTES + 2 * resource.len();
        let bytes: usize = schema
            .attributes
            .keys()
            .map(|name| each + 3 * name.len())
            .sum();
        self.uses.attribute_bytes += bytes;
        let charged = function::charge_result(bytes, self.uses.attribute_bytes);
        charged.map_err(|exhausted| self.error(entry.key, exhausted))?;
        let mut all = Entries::new();
        for attribute in schema.attributes.keys() {
            self.uses.references.insert(Reference {
                resource: resource.to_owned(),
                attribute: Some(attribute.clone()),
            });
            let parts = vec![
                Value::Text(resource.to_owned()),
                Value::Text(attribute.clone()),
            ];
            all.insert(
                attribute.clone(),
                Value::call(Function::GetAttr, Value::List(parts)),
            );
        }
        Ok(Value::Map(all))
    }

    /// Looks up a referenced resource, and reports an error if the reference is not allowed.
    fn neighbour(&mut self, resource: &str, entry: Entry<'t>) -> Result<Neighbour<'a>, Reported> {
        if let Some(subject) = self.constant {
            return Err(self.error(entry.key, format!("{subject} cannot refer to resources")));
        }
        match self.scope.neighbours.neighbour(resource) {
            found @ (Neighbour::Typed(_)
            | Neighbour::Placeholder(_)
            | Neighbour::Untyped
            | Neighbour::SourceStack(_)
            | Neighbour::Composite(_)) => Ok(found),
            Neighbour::Disabled => Err(self.error(
                entry.value,
                format!("the resource {resource:?} is disabled because its condition is false"),
            )),
            Neighbour::Missing => {
                let path = self.place.text();
                let names = self.scope.neighbours.names();
                Err(self.reporter.unknown_as(
                    ProblemCode::UnknownResource,
                    entry.value,
                    path,
                    "resource",
                    resource,
                    names,
                ))
            }
        }
    }
}
