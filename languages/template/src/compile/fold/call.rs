//! Functions where they are called: their arguments are folded, and what can be computed is.

use anneal_definition::problem::Reported;
use anneal_definition::value::{Entries, Value};
use anneal_definition::{BASE64, PropertySchema, budget};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::{Folded, Folder};
use crate::compile::condition::{Decided, holds};
use crate::compile::nested::references_in;
use crate::function::{self, Function};
use crate::misread::{Misread, Wanted};
use crate::place::Step;
use crate::tree::{Entry, NodeKind, NodeRef};
use crate::{files, parameter};
use anneal_definition::ProblemCode;

impl<'t> Folder<'_, 't, '_> {
    pub(super) fn call(
        &mut self,
        function: Function,
        entry: Entry<'t>,
        schema: Option<&PropertySchema>,
    ) -> Folded {
        self.place.enter(Step::Key(entry.name()));
        let folded = match function {
            Function::If => self.if_then_else(entry, schema),
            Function::GetParam => {
                let get = |folder: &mut Self, entry| folder.get_param(entry, schema);
                self.put_in(entry, get).map(Some)
            }
            Function::GetFile => {
                let get = |folder: &mut Self, entry| folder.get_file(entry, schema);
                self.put_in(entry, get).map(Some)
            }
            Function::ResourceFacade => self.put_in(entry, Self::facade).map(Some),
            Function::GetResource => self.get_resource(entry).map(Some),
            Function::GetAttr => self.get_attr(entry).map(Some),
            _ => {
                let compute = |folder: &mut Self, entry| folder.computed(function, entry, schema);
                self.put_in(entry, compute).map(Some)
            }
        };
        self.place.leave();
        folded
    }

    /// What stands in the place of a function, as long as all of that together has a bound.
    fn put_in(
        &mut self,
        entry: Entry<'t>,
        make: impl FnOnce(&mut Self, Entry<'t>) -> Result<Value, Reported>,
    ) -> Result<Value, Reported> {
        let limit = self.scope.limits.gathered_bytes;
        if self.uses.gathered_bytes > limit {
            // That was told.
            return Err(Reported);
        }
        if let Err(exhausted) = budget::spend(0) {
            return Err(self.error(entry.key, exhausted));
        }
        let value = make(self, entry)?;
        function::check_depth(&value, self.scope.limits)
            .map_err(|why| self.error(entry.key, why))?;
        let weight = value.weight();
        self.uses.gathered_bytes += weight;
        if let Err(exhausted) = function::charge_result(weight, self.uses.gathered_bytes) {
            return Err(self.error(entry.key, exhausted));
        }
        match self.uses.gathered_bytes > limit {
            true => {
                let message =
                    format!("what is put together up to here has more than {limit} bytes");
                Err(self.error(entry.key, message))
            }
            false => Ok(value),
        }
    }

    fn computed(
        &mut self,
        function: Function,
        entry: Entry<'t>,
        schema: Option<&PropertySchema>,
    ) -> Result<Value, Reported> {
        let mut arguments = self.arguments(function, entry.value, schema)?;
        if let Value::Map(entries) = &mut arguments {
            self.take_out_unknown(function, entry, entries);
        }
        if function == Function::ListConcatUnique && self.is_to_be_told_apart(entry.value) {
            arguments = self
                .let_first_stay(entry.value, arguments)
                .map_err(|message| self.error(entry.key, message))?;
        }
        if function.makes_text_of_params() {
            self.warn_of_params(entry.value);
        }
        let result = if arguments.is_pending() {
            function::check_form(function, &arguments).map(|()| Value::call(function, arguments))
        } else {
            function::apply(function, arguments, self.scope.limits)
        };
        result.map_err(|message| self.error(entry.key, message))
    }

    /// What a function is given. Where that is handed on as it is, it is read as what the function stands for: a mode in maps
    /// that are merged is still one.
    fn arguments(
        &mut self,
        function: Function,
        node: NodeRef<'t>,
        schema: Option<&PropertySchema>,
    ) -> Result<Value, Reported> {
        match (function, node.kind()) {
            (
                Function::MapMerge | Function::ListConcat | Function::ListConcatUnique,
                NodeKind::List,
            ) => self.list(node, schema),
            // A map of one may be a function itself.
            (Function::Repeat, NodeKind::Map) if node.len() > 1 => {
                let item = schema.and_then(PropertySchema::of_items);
                let arguments = self.entries(node, |name| item.filter(|_| name == "template"))?;
                Ok(arguments.unwrap_or(Value::Null))
            }
            _ => self.fold_present(node),
        }
    }

    /// Heat ignores keys that a function does not know. So is done here, but not in silence.
    fn take_out_unknown(&mut self, function: Function, entry: Entry<'t>, arguments: &mut Entries) {
        let known = function.keys();
        if known.is_empty() {
            return;
        }
        for key in entry.value.entries().into_iter().flatten() {
            let name = key.name();
            if !known.contains(&name) && arguments.shift_remove(name).is_some() {
                let message = format!(
                    "{} takes {}; {name:?} is ignored",
                    function.name(),
                    known.join(", ")
                );
                let path = self.place.text();
                self.reporter.warning(key.key, path, message);
            }
        }
    }

    /// Of equal items the first stays, as in Heat. The first releases kept the last, and what they have stored must come out as
    /// it did, so what is read and stored from now on begins with null, which adds nothing to any list. Notes that, if so.
    pub(super) fn is_to_be_told_apart(&mut self, lists: NodeRef<'t>) -> bool {
        let first = lists.items().into_iter().flatten().next();
        let is_told_apart = first.is_some_and(|first| first.kind() == NodeKind::Null);
        let is_stored = !self.reporter.collector.is_placed(self.reporter.source);
        // What is read for once is stored as it is written.
        if is_told_apart || is_stored || self.constant.is_some() {
            return false;
        }
        self.uses.written.push(lists.index());
        true
    }

    /// The lists with null before them. Where they are not written one by one, they are one list.
    fn let_first_stay(&self, node: NodeRef<'t>, arguments: Value) -> Result<Value, String> {
        let lists = match (arguments, node.kind()) {
            (Value::List(mut lists), NodeKind::List) => {
                lists.insert(0, Value::Null);
                lists
            }
            (arguments, _) if arguments.is_pending() => {
                function::check_form(Function::ListConcat, &arguments)?;
                vec![Value::Null, Value::call(Function::ListConcat, arguments)]
            }
            (arguments, _) => {
                let whole = function::apply(Function::ListConcat, arguments, self.scope.limits)?;
                vec![Value::Null, whole]
            }
        };
        Ok(Value::List(lists))
    }

    /// What is put into a text is meant as it is written.
    fn warn_of_params(&mut self, arguments: NodeRef<'t>) {
        let params = arguments.get("params").and_then(NodeRef::entries);
        for misread in params
            .into_iter()
            .flatten()
            .filter_map(|param| Misread::of(param.value))
        {
            // The others are told where they are read.
            if !misread.surprises(Wanted::Anything) {
                let (source, path) = (self.reporter.source, self.place.text());
                let collector = &mut *self.reporter.collector;
                collector.warning(source, misread.position, path, misread.message());
            }
        }
    }

    fn if_then_else(&mut self, entry: Entry<'t>, schema: Option<&PropertySchema>) -> Folded {
        let Some(conditions) = self.conditions else {
            return Err(self.error(entry.key, "if cannot be used in a condition"));
        };
        let branches: Vec<NodeRef<'t>> = entry.value.items().into_iter().flatten().collect();
        if !(2..=3).contains(&branches.len()) {
            return Err(self.error(
                entry.value,
                "if takes [condition, value if true, value if false?]",
            ));
        }
        let chosen = if holds(branches[0], self, &mut Decided(conditions))? {
            1
        } else {
            2
        };
        // Another parameter value may choose the other branch.
        if let Some(other) = branches.get(3 - chosen) {
            self.leave_out(*other, schema);
        }
        let Some(branch) = branches.get(chosen) else {
            return Ok(None);
        };
        self.place.enter(Step::Index(chosen));
        let folded = self.fold(*branch, schema);
        self.place.leave();
        folded
    }

    /// A name that comes from a hidden parameter would be shown by whatever names it.
    pub(super) fn hidden_name(&mut self, entry: Entry<'t>) -> Reported {
        self.error(entry.value, "a name must not come from a hidden parameter")
    }

    /// What the resource says that the template stands for.
    fn facade(&mut self, entry: Entry<'t>) -> Result<Value, Reported> {
        let Some(meta) = self.scope.level.facade else {
            let message =
                "resource_facade has a meaning only in a template that stands for a resource";
            return Err(self.error(entry.key, message));
        };
        match entry.value.text() {
            Some("metadata") => {
                references_in(&meta.metadata, &mut self.uses.references);
                match (&meta.metadata, self.constant) {
                    (Value::Null, _) => Ok(Value::Map(Entries::new())),
                    (metadata, Some(what)) if metadata.is_pending() => {
                        let message = format!(
                            "{what} cannot use these metadata: they refer to resources, which are not there yet"
                        );
                        Err(self.error(entry.value, message))
                    }
                    (metadata, _) => Ok(metadata.clone()),
                }
            }
            Some("deletion_policy") => Ok(Value::Text(meta.deletion_policy.word().to_owned())),
            Some("update_policy") => Ok(Value::Map(Entries::new())),
            _ => {
                let message = "resource_facade takes metadata, deletion_policy or update_policy";
                Err(self.error(entry.value, message))
            }
        }
    }

    fn get_file(
        &mut self,
        entry: Entry<'t>,
        schema: Option<&PropertySchema>,
    ) -> Result<Value, Reported> {
        if let Some(what) = self.constant.filter(|_| self.conditions.is_none()) {
            return Err(self.error(entry.key, format!("{what} cannot use files")));
        }
        let Some(path) = entry.value.text() else {
            return Err(self.error(
                entry.value,
                format!(
                    "get_file takes a path as it is, not {}",
                    entry.value.in_words()
                ),
            ));
        };
        let folder = self.scope.level.folder;
        let Some((path, content)) = files::find(self.scope.files, folder, path) else {
            let message =
                ProblemCode::MissingFile.message(format!("the file {path:?} was not supplied"));
            return Err(self.error(entry.value, message.with("path", path)));
        };
        if content.len() > self.scope.limits.scalar_bytes {
            let limit = self.scope.limits.scalar_bytes;
            return Err(self.error(
                entry.value,
                format!(
                    "the file {path:?} is {} bytes long; at most {limit} are taken",
                    content.len()
                ),
            ));
        }
        self.uses.files.insert(path.clone(), content.clone());
        if let Ok(text) = std::str::from_utf8(content) {
            return Ok(Value::Text(text.to_owned()));
        }
        let bytes = Value::Text(STANDARD.encode(content));
        if schema.is_some_and(PropertySchema::takes_bytes) {
            return Ok(Value::Map(Entries::from_iter([(BASE64.to_owned(), bytes)])));
        }
        let message =
            format!("the file {path:?} is not text in UTF-8: it is given in base64, as in Heat");
        let at = self.place.text();
        self.reporter.warning(entry.value, at, message);
        Ok(bytes)
    }

    fn get_param(
        &mut self,
        entry: Entry<'t>,
        schema: Option<&PropertySchema>,
    ) -> Result<Value, Reported> {
        let mut arguments = self.fold_present(entry.value)?;
        if arguments.strip() {
            return Err(self.hidden_name(entry));
        }
        let (name, path) = match &arguments {
            Value::Text(name) => (name.as_str(), &[][..]),
            Value::List(parts) => match parts.as_slice() {
                [Value::Text(name), path @ ..] => (name.as_str(), path),
                _ => {
                    return Err(self.error(
                        entry.value,
                        "get_param takes a name, or [name, key or index, …]",
                    ));
                }
            },
            _ => {
                return Err(self.error(
                    entry.value,
                    "get_param takes a name, or [name, key or index, …]",
                ));
            }
        };
        if path.iter().any(Value::is_pending) {
            return Err(self.error(
                entry.value,
                "the path of get_param must not depend on resources",
            ));
        }
        match name {
            parameter::STACK_NAME => return Ok(Value::Text(self.scope.stack_name.to_owned())),
            parameter::PROJECT_ID => return Ok(Value::Text(self.scope.namespace.to_owned())),
            parameter::STACK_ID => {
                return match self.constant {
                    Some(what) => Err(self.error(entry.value, format!("{what} cannot use OS::stack_id: the id does not exist yet when it is needed"))),
                    None => Ok(Value::call(Function::StackId, Value::Null)),
                };
            }
            _ => {}
        }
        let Some(parameter) = self.scope.parameters.get(name) else {
            let at = self.place.text();
            let known = self
                .scope
                .parameters
                .names()
                .chain(parameter::PSEUDO.iter().copied());
            return Err(self.reporter.unknown_as(
                ProblemCode::UnknownParameter,
                entry.value,
                at,
                "parameter",
                name,
                known,
            ));
        };
        self.uses.parameters.insert(name.to_owned());
        // Its own problem has been told.
        let parameter = parameter.ok_or(Reported)?;
        if let Some(schema) = schema {
            self.check_written(name, path, parameter.hidden, schema, entry)?;
        }
        if let Some(value) = self.scope.parameters.expression(name) {
            references_in(value, &mut self.uses.references);
            return match self.constant {
                Some(what) => {
                    let message = format!(
                        "{what} cannot use the parameter {name:?} here: its value comes from a resource, which is not there yet"
                    );
                    Err(self.error(entry.value, message))
                }
                None if path.is_empty() => Ok(value.clone()),
                None => {
                    let path = path.iter().cloned();
                    let parts = std::iter::once(value.clone()).chain(path).collect();
                    Ok(Value::call(Function::GetParam, Value::List(parts)))
                }
            };
        }
        let value = Value::from_json(&parameter.value).marked(parameter.hidden);
        if path.is_empty() {
            return Ok(value);
        }
        // The whole value was copied, but the caller only charges for the selected part.
        budget::spend_bytes(value.weight())
            .map_err(|exhausted| self.error(entry.key, exhausted))?;
        Ok(function::select_parameter(&value, path))
    }

    /// A mode counts as it is written, and of a parameter only what was read is known.
    pub(super) fn check_written(
        &mut self,
        name: &str,
        path: &[Value],
        hidden: bool,
        schema: &PropertySchema,
        entry: Entry<'t>,
    ) -> Result<(), Reported> {
        let parameters = self.scope.parameters;
        for misread in parameters.misread(name) {
            let Some(inside) = misread.below(path) else {
                continue;
            };
            if schema.at(inside).is_some_and(|schema| schema.as_written) {
                let what = match hidden {
                    true => "it is not read as it is written".to_owned(),
                    false => misread.in_words(),
                };
                let message = format!(
                    "{what} in the parameter {name:?}, but here it counts as it is written: quote it there"
                );
                return Err(self.error(entry.value, message));
            }
        }
        Ok(())
    }
}
