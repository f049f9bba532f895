//! Scans the parts of a template that are disabled by a false condition.
//!
//! These parts are not evaluated, but they are stored, because a later parameter change can enable
//! them. The scan finds the data to store with them: included files, and the original spelling of
//! scalars such as the file mode `0644`.

use crate::eval::function::Function;
use anneal_definition::PropertySchema;
use anneal_definition::value::Value;

use super::{Folder, included_files, is_verbatim};
use crate::tree::{Entry, NodeKind, NodeRef};

impl<'t> Folder<'_, 't, '_> {
    /// Scans a node that is disabled by a false condition, without evaluating it. A later parameter
    /// change may enable the node, so this records its included files and the original spelling of
    /// scalars such as `0644`.
    pub(crate) fn scan_disabled(&mut self, node: NodeRef<'t>, schema: Option<&PropertySchema>) {
        for (path, _) in included_files(node) {
            if let Some(content) = self.scope.files.get(path) {
                self.uses.files.insert(path.to_owned(), content.clone());
            }
        }
        self.record_verbatim(node, schema);
    }

    fn record_verbatim(&mut self, node: NodeRef<'t>, schema: Option<&PropertySchema>) {
        match node.kind() {
            NodeKind::List => {
                let inner = schema.and_then(PropertySchema::item_schema);
                self.record_items(node, inner);
            }
            NodeKind::Map => {
                let first = node.entries().into_iter().flatten().next();
                let call = first.filter(|_| node.len() == 1);
                if let Some((entry, function)) =
                    call.and_then(|entry| Some((entry, Function::from_name(entry.name())?)))
                {
                    return self.record_call(function, entry, schema);
                }
                for entry in node.entries().into_iter().flatten() {
                    let inner = schema.and_then(|schema| schema.key_schema(entry.name()));
                    self.record_verbatim(entry.value, inner);
                }
            }
            NodeKind::Bool(_) | NodeKind::Int | NodeKind::Float => {
                if is_verbatim(node, schema) {
                    self.uses.verbatim_nodes.push(node.index());
                }
            }
            NodeKind::Null | NodeKind::Text => {}
        }
    }

    fn record_items(&mut self, list: NodeRef<'t>, inner: Option<&PropertySchema>) {
        for item in list.items().into_iter().flatten() {
            self.record_verbatim(item, inner);
        }
    }

    /// Scans a function call in a disabled part of the template. Records the unquoted scalars that
    /// must be stored as written, such as the file mode `0644`.
    ///
    /// `schema` describes the call's result. The same schema applies to arguments that end up in
    /// the result, such as the branches of `if`.
    fn record_call(
        &mut self,
        function: Function,
        entry: Entry<'t>,
        schema: Option<&PropertySchema>,
    ) {
        let arguments = entry.value;
        match (function, arguments.kind()) {
            (Function::GetParam, _) => self.check_disabled_parameter(entry, schema),
            (Function::If, NodeKind::List) => {
                for (index, branch) in arguments.items().into_iter().flatten().enumerate() {
                    self.record_verbatim(branch, schema.filter(|_| index > 0));
                }
            }
            (Function::MapMerge | Function::ListConcat, NodeKind::List) => {
                self.record_items(arguments, schema);
            }
            (Function::ListConcatUnique, _) => {
                self.needs_keep_first_marker(arguments);
                match arguments.kind() {
                    NodeKind::List => self.record_items(arguments, schema),
                    _ => self.record_verbatim(arguments, None),
                }
            }
            (Function::Repeat, NodeKind::Map) if arguments.len() > 1 => {
                for argument in arguments.entries().into_iter().flatten() {
                    let item = schema.and_then(PropertySchema::item_schema);
                    let inner = item.filter(|_| argument.name() == "template");
                    self.record_verbatim(argument.value, inner);
                }
            }
            _ => self.record_verbatim(arguments, None),
        }
    }

    /// Validates a `get_param` call in a branch that is disabled by a false condition. Reports an
    /// error if YAML parsing altered a value that must be used as written, such as the file mode
    /// `0644` (see `check_verbatim`).
    ///
    /// The check cannot wait until the branch is enabled, because only the parsed value (`420`) is
    /// stored.
    fn check_disabled_parameter(&mut self, entry: Entry<'t>, schema: Option<&PropertySchema>) {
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
            // Ignore the result: `check_verbatim` has already reported any error.
            let _ = self.check_verbatim(name, &path, parameter.hidden, schema, entry);
        }
    }
}
