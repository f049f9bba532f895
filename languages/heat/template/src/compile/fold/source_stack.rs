//! Evaluates `get_attr` calls that read the outputs of another, existing stack. The calls are
//! replaced with constants at compile time. The unknown parts of a planned output stay pending.

use crate::eval::function;
use anneal_definition::problem::Reported;
use anneal_definition::push_pointer;
use anneal_definition::source_stack::{OutputValue, SourceOutput, SourceStack};
use anneal_definition::value::Value;

use super::Folder;
use crate::tree::Entry;

const OUTPUTS: &str = "outputs";
const STACK_NAME: &str = "stack_name";

impl<'t> Folder<'_, 't, '_> {
    /// Evaluates a `get_attr` call that reads the outputs of the existing stack `source`. `parts`
    /// holds the arguments after the resource's name.
    pub(super) fn source_attribute(
        &mut self,
        source: &SourceStack,
        parts: &[Value],
        entry: Entry<'t>,
    ) -> Result<Value, Reported> {
        if parts.iter().any(Value::is_pending) {
            let message = "to read another stack's output, the get_attr arguments must not depend \
                           on other resources";
            return Err(self.error(entry.value, message));
        }
        let (value, path) = match parts {
            [Value::Text(attribute), Value::Text(name), path @ ..] if attribute == OUTPUTS => {
                (self.source_output(source, name, entry)?, path)
            }
            [Value::Text(attribute)] if attribute == OUTPUTS => {
                (self.source_outputs(source, entry)?, &[][..])
            }
            [Value::Text(attribute), path @ ..] if attribute == STACK_NAME => {
                (Value::Text(source.name.clone()), path)
            }
            _ => {
                let message = "to read from another stack, get_attr takes [resource, outputs, \
                               NAME, …], [resource, outputs] or [resource, stack_name]";
                return Err(self.error(entry.value, message));
            }
        };
        self.uses.attribute_bytes += value.weight();
        let charged = function::charge_result(value.weight(), self.uses.attribute_bytes);
        charged.map_err(|exhausted| self.error(entry.key, exhausted))?;
        Ok(select(value, path))
    }

    fn source_output(
        &mut self,
        source: &SourceStack,
        name: &str,
        entry: Entry<'t>,
    ) -> Result<Value, Reported> {
        match source.use_output(name) {
            Ok(Some(output)) => Ok(constant(source, name, output)),
            Ok(None) => {
                let (path, category) = (self.place.text(), format!("output of {}:", source.name));
                let known = source.outputs().keys().map(String::as_str);
                Err((self.reporter).unknown(entry.value, path, &category, name, known))
            }
            Err(message) => Err(self.error(entry.value, message)),
        }
    }

    fn source_outputs(
        &mut self,
        source: &SourceStack,
        entry: Entry<'t>,
    ) -> Result<Value, Reported> {
        let used = source.use_all();
        if let Some(warning) = used.map_err(|message| self.error(entry.value, message))? {
            (self.reporter).warning(entry.value, self.place.text(), warning);
        }
        let outputs = source.outputs().iter();
        let known = outputs.filter_map(|(name, output)| match output {
            SourceOutput::Known(output) => Some((name.clone(), constant(source, name, output))),
            SourceOutput::Withheld | SourceOutput::Unavailable(_) => None,
        });
        Ok(Value::Map(known.collect()))
    }
}

fn constant(source: &SourceStack, name: &str, output: &OutputValue) -> Value {
    let mut value = Value::from_json(&output.value);
    if !output.unknown.is_empty() {
        let pending = function::unknown_output(&source.name, name);
        replace_parts(&mut value, &mut String::new(), &output.unknown, &pending);
    }
    value.marked(output.is_sensitive)
}

/// Replaces the parts at `pointers` with `pending`. `pointer` is the location of `value`.
fn replace_parts(value: &mut Value, pointer: &mut String, pointers: &[String], pending: &Value) {
    if pointers.contains(pointer) {
        return value.clone_from(pending);
    }
    let mut visit = |key: &str, child: &mut Value| {
        let length = pointer.len();
        push_pointer(pointer, key);
        replace_parts(child, pointer, pointers, pending);
        pointer.truncate(length);
    };
    match value {
        Value::List(items) => {
            (items.iter_mut().enumerate())
                .for_each(|(index, item)| visit(&index.to_string(), item));
        }
        Value::Map(entries) => entries.iter_mut().for_each(|(key, item)| visit(key, item)),
        _ => {}
    }
}

/// Returns the value at `path`, as `get_attr` does. Every part of an unknown value is unknown.
fn select(mut value: Value, path: &[Value]) -> Value {
    if !value.is_pending() {
        return function::select(&value, path);
    }
    for step in path.chunks(1) {
        if matches!(value.unmarked().0, Value::Call(_)) {
            break;
        }
        value = function::select(&value, step);
    }
    value
}
