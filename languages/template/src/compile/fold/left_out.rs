//! Parts that a condition leaves out. They are stored all the same, and a later change of a parameter folds them from there: so the
//! files that they include are kept, and what counts as it is written is noted as if they had been folded.

use anneal_definition::PropertySchema;
use anneal_definition::value::Value;

use super::{Folder, counts_as_written, included_files};
use crate::function::Function;
use crate::tree::{Entry, NodeKind, NodeRef};

impl<'t> Folder<'_, 't, '_> {
    /// Notes all that of a part, given what is said of its value.
    pub(crate) fn leave_out(&mut self, node: NodeRef<'t>, schema: Option<&PropertySchema>) {
        for (path, _) in included_files(node) {
            if let Some(content) = self.scope.files.get(path) {
                self.uses.files.insert(path.to_owned(), content.clone());
            }
        }
        self.note_written(node, schema);
    }

    fn note_written(&mut self, node: NodeRef<'t>, schema: Option<&PropertySchema>) {
        match node.kind() {
            NodeKind::List => {
                let inner = schema.and_then(PropertySchema::of_items);
                self.note_items(node, inner);
            }
            NodeKind::Map => {
                let first = node.entries().into_iter().flatten().next();
                let call = first.filter(|_| node.len() == 1);
                if let Some((entry, function)) =
                    call.and_then(|entry| Some((entry, Function::named(entry.name())?)))
                {
                    return self.note_call(function, entry, schema);
                }
                for entry in node.entries().into_iter().flatten() {
                    let inner = schema.and_then(|schema| schema.of_key(entry.name()));
                    self.note_written(entry.value, inner);
                }
            }
            NodeKind::Bool(_) | NodeKind::Int | NodeKind::Float => {
                if counts_as_written(node, schema) {
                    self.uses.written.push(node.index());
                }
            }
            NodeKind::Null | NodeKind::Text => {}
        }
    }

    fn note_items(&mut self, list: NodeRef<'t>, inner: Option<&PropertySchema>) {
        for item in list.items().into_iter().flatten() {
            self.note_written(item, inner);
        }
    }

    /// What a function hands on as it is given is read as what the function stands for.
    fn note_call(&mut self, function: Function, entry: Entry<'t>, schema: Option<&PropertySchema>) {
        let arguments = entry.value;
        match (function, arguments.kind()) {
            (Function::GetParam, _) => self.note_parameter(entry, schema),
            (Function::If, NodeKind::List) => {
                for (index, branch) in arguments.items().into_iter().flatten().enumerate() {
                    self.note_written(branch, schema.filter(|_| index > 0));
                }
            }
            (Function::MapMerge | Function::ListConcat, NodeKind::List) => {
                self.note_items(arguments, schema);
            }
            (Function::ListConcatUnique, _) => {
                self.is_to_be_told_apart(arguments);
                match arguments.kind() {
                    NodeKind::List => self.note_items(arguments, schema),
                    _ => self.note_written(arguments, None),
                }
            }
            (Function::Repeat, NodeKind::Map) if arguments.len() > 1 => {
                for argument in arguments.entries().into_iter().flatten() {
                    let item = schema.and_then(PropertySchema::of_items);
                    let inner = item.filter(|_| argument.name() == "template");
                    self.note_written(argument.value, inner);
                }
            }
            _ => self.note_written(arguments, None),
        }
    }

    /// Of a parameter only what was read is known later, so that it has to be told now if that is not what is written.
    fn note_parameter(&mut self, entry: Entry<'t>, schema: Option<&PropertySchema>) {
        let Some(schema) = schema else { return };
        let steps = match entry.value.kind() {
            NodeKind::List => entry.value.items().into_iter().flatten().collect(),
            _ => vec![entry.value],
        };
        let [name, path @ ..] = steps.as_slice() else {
            return;
        };
        let step = |node: &NodeRef<'_>| match node.number() {
            Some(number) => Some(Value::Number(number)),
            None => node.text().map(|key| Value::Text(key.to_owned())),
        };
        let path: Option<Vec<Value>> = path.iter().map(step).collect();
        let (Some(name), Some(path)) = (name.text(), path) else {
            return;
        };
        if let Some(Some(parameter)) = self.scope.parameters.get(name) {
            // It is told; what comes of the part is nothing in any case.
            let _ = self.check_written(name, &path, parameter.hidden, schema, entry);
        }
    }
}
