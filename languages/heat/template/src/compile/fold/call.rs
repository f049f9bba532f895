//! Folds function calls. A call is evaluated immediately if all of its arguments are known.

use crate::eval::function::{self, Function, stack_id};
use anneal_definition::problem::Reported;
use anneal_definition::value::{Entries, Value};
use anneal_definition::{BASE64, PropertySchema, budget};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::newer::is_valid_call;
use super::{Folded, Folder, contains_call};
use crate::compile::condition::{ConditionResolver, EvaluatedConditions, holds};
use crate::compile::nested::references_in;
use crate::field_path::Step;
use crate::misread::{ExpectedType, Misread};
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
                self.substitute(entry, get).map(Some)
            }
            Function::GetFile => {
                let get = |folder: &mut Self, entry| folder.get_file(entry, schema);
                self.substitute(entry, get).map(Some)
            }
            Function::ResourceFacade => self.substitute(entry, Self::facade).map(Some),
            Function::GetResource => self.get_resource(entry).map(Some),
            Function::GetAttr => self.get_attr(entry).map(Some),
            _ => {
                let compute = |folder: &mut Self, entry| folder.computed(function, entry, schema);
                self.substitute(entry, compute).map(Some)
            }
        };
        self.place.leave();
        folded
    }

    /// Computes a function result with `compute`, and charges the result against the total size
    /// limit.
    fn substitute(
        &mut self,
        entry: Entry<'t>,
        compute: impl FnOnce(&mut Self, Entry<'t>) -> Result<Value, Reported>,
    ) -> Result<Value, Reported> {
        let limit = self.scope.limits.gathered_bytes;
        if self.uses.gathered_bytes > limit {
            // The error was reported when the limit was first exceeded.
            return Err(Reported);
        }
        if let Err(exhausted) = budget::spend(0) {
            return Err(self.error(entry.key, exhausted));
        }
        let value = compute(self, entry)?;
        function::check_depth(&value, self.scope.limits)
            .map_err(|reason| self.error(entry.key, reason))?;
        let weight = value.weight();
        self.uses.gathered_bytes += weight;
        if let Err(exhausted) = function::charge_result(weight, self.uses.gathered_bytes) {
            return Err(self.error(entry.key, exhausted));
        }
        if self.uses.gathered_bytes > limit {
            let message = format!("function results exceed the total size limit of {limit} bytes");
            Err(self.error(entry.key, message))
        } else {
            Ok(value)
        }
    }

    fn computed(
        &mut self,
        function: Function,
        entry: Entry<'t>,
        schema: Option<&PropertySchema>,
    ) -> Result<Value, Reported> {
        let mut arguments = self.arguments(function, entry.value, schema)?;
        if let Some(version) = self.newer_version(function) {
            if !is_valid_call(function, &arguments) {
                return Ok(self.newer_call_as_data(entry, version, arguments));
            }
            self.warn_about_newer_call(entry, version);
        }
        if let Value::Map(entries) = &mut arguments {
            self.remove_unknown_keys(function, entry, entries);
        }
        if function == Function::ListConcatUnique && self.needs_keep_first_marker(entry.value) {
            arguments = self
                .add_keep_first_marker(entry.value, arguments)
                .map_err(|message| self.error(entry.key, message))?;
        }
        if function.interpolates_params() {
            self.warn_about_params(entry.value);
        }
        if let Err(message) = function::validate_arguments(function, &arguments) {
            let is_computed = contains_call(entry.value);
            return Err(
                if function::fails_lazily(function, &arguments, is_computed) {
                    self.lazy_error(entry.key, message)
                } else {
                    self.error(entry.key, message)
                },
            );
        }
        if arguments.is_pending() {
            return Ok(Value::call(function, arguments));
        }
        function::apply(function, arguments, self.scope.limits)
            .map_err(|message| self.lazy_error(entry.key, message))
    }

    /// Constant-folds a function's arguments. `schema` describes the function's result, and also
    /// applies to arguments that end up in the result. For example, a file mode `0644` inside
    /// `map_merge` keeps its source text.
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
            // The `template` argument of `repeat` produces the items of the result, so it gets the
            // item schema. Skip single-key maps, which may be nested function calls.
            (Function::Repeat, NodeKind::Map) if node.len() > 1 => {
                let item = schema.and_then(PropertySchema::item_schema);
                let arguments = self.entries(node, |name| item.filter(|_| name == "template"))?;
                Ok(arguments.unwrap_or(Value::Null))
            }
            _ => self.fold_present(node),
        }
    }

    /// Removes unknown argument keys. Heat ignores such keys silently; this also emits a warning.
    fn remove_unknown_keys(
        &mut self,
        function: Function,
        entry: Entry<'t>,
        arguments: &mut Entries,
    ) {
        let known = function.argument_keys();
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

    /// Returns whether to rewrite the arguments of `list_concat_unique` from `[a, b]` to `[null, a,
    /// b]`. If so, also records the node so that the stored source gets the same rewrite.
    ///
    /// The null is a marker that makes the function keep the first of several duplicates, as Heat
    /// does. Without the marker, the function keeps the last, so that definitions stored by early
    /// releases still give the same result.
    pub(super) fn needs_keep_first_marker(&mut self, lists: NodeRef<'t>) -> bool {
        let first = lists.items().into_iter().flatten().next();
        let has_marker = first.is_some_and(|first| first.kind() == NodeKind::Null);
        let is_stored = !self.reporter.collector.has_positions(self.reporter.source);
        // Prepend `null` to the arguments only if the stored source can be rewritten too.
        // Otherwise, recompiling that source would give a different result. Provider configurations
        // and other constant expressions are always stored unmodified.
        if has_marker || is_stored || self.constant.is_some() || self.place.is_in("providers") {
            return false;
        }
        self.uses.verbatim_nodes.push(lists.index());
        true
    }

    /// Rewrites the arguments of `list_concat_unique` from `[a, b]` to `[null, a, b]`. The null
    /// tells the function to keep the first of several duplicates instead of the last.
    ///
    /// If the arguments are computed instead of written as a list, the result is `[null,
    /// list_concat(arguments)]`.
    fn add_keep_first_marker(&self, node: NodeRef<'t>, arguments: Value) -> Result<Value, String> {
        let lists = match (arguments, node.kind()) {
            (Value::List(mut lists), NodeKind::List) => {
                lists.insert(0, Value::Null);
                lists
            }
            (arguments, _) if arguments.is_pending() => {
                function::validate_arguments(Function::ListConcat, &arguments)?;
                vec![Value::Null, Value::call(Function::ListConcat, arguments)]
            }
            (arguments, _) => {
                let whole = function::apply(Function::ListConcat, arguments, self.scope.limits)?;
                vec![Value::Null, whole]
            }
        };
        Ok(Value::List(lists))
    }

    /// Warns if YAML parsing changes an unquoted value in the `params` argument of a function such
    /// as `str_replace`. For example, `0644` would be inserted as `420`.
    fn warn_about_params(&mut self, arguments: NodeRef<'t>) {
        let params = arguments.get("params").and_then(NodeRef::entries);
        for misread in params
            .into_iter()
            .flatten()
            .filter_map(|param| Misread::of(param.value))
        {
            // Some scalars look like a mistake in any context, and the method `unquoted` has
            // already warned about those. Warn only about the others.
            if !misread.surprises(ExpectedType::Anything) {
                let (source, path) = (self.reporter.source, self.place.text());
                let collector = &mut *self.reporter.collector;
                collector.warning(source, misread.position, path, misread.message());
            }
        }
    }

    fn if_then_else(&mut self, entry: Entry<'t>, schema: Option<&PropertySchema>) -> Folded {
        let Some(conditions) = self.conditions else {
            return Err(self.error(entry.key, "`if` cannot be used in a condition"));
        };
        let branches: Vec<NodeRef<'t>> = entry.value.items().into_iter().flatten().collect();
        let has_branches = (2..=3).contains(&branches.len());
        if let Some(version) = self.newer_version(Function::If) {
            let is_condition = |node: NodeRef<'_>| match node.kind() {
                NodeKind::Text => EvaluatedConditions(conditions).is_defined(node.raw_text()),
                kind => matches!(kind, NodeKind::Null | NodeKind::Bool(_) | NodeKind::Map),
            };
            if !has_branches || !is_condition(branches[0]) {
                let value = self.fold_present(entry.value)?;
                return Ok(Some(self.newer_call_as_data(entry, version, value)));
            }
            self.warn_about_newer_call(entry, version);
        }
        if !has_branches {
            return Err(self.error(
                entry.value,
                "`if` expects [condition, value if true] or [condition, value if true, value if \
                 false]",
            ));
        }
        let lazy_errors = self.uses.lazy_errors;
        let is_true = match branches[0].kind() {
            NodeKind::Null => Ok(true),
            _ => holds(branches[0], self, &mut EvaluatedConditions(conditions)),
        };
        // Reset `lazy_errors`, so that errors in the condition are reported even if the result of
        // the `if` is never used. Heat does the same.
        self.uses.lazy_errors = lazy_errors;
        let chosen = if is_true? { 1 } else { 2 };
        // Scan the branch that is not taken, because a later parameter change may select it.
        if let Some(other) = branches.get(3 - chosen) {
            self.scan_disabled(*other, schema);
        }
        let Some(branch) = branches.get(chosen) else {
            return Ok(None);
        };
        self.place.enter(Step::Index(chosen));
        let folded = self.fold(*branch, schema);
        self.place.leave();
        folded
    }

    /// Rejects a name that comes from a hidden parameter, because names are displayed unmasked.
    pub(super) fn reject_hidden_name(&mut self, entry: Entry<'t>) -> Reported {
        self.error(
            entry.value,
            "the name of a resource, attribute or parameter must not come from \
             a hidden parameter, because names are displayed unmasked",
        )
    }

    /// Folds `resource_facade`, which reads a setting of the parent resource of a nested template.
    fn facade(&mut self, entry: Entry<'t>) -> Result<Value, Reported> {
        let Some(meta) = self.scope.level.facade else {
            let message = "resource_facade can be used only in a nested template";
            return Err(self.error(entry.key, message));
        };
        match entry.value.text() {
            Some("metadata") => {
                references_in(&meta.metadata, &mut self.uses.references);
                match (&meta.metadata, self.constant) {
                    (Value::Null, _) => Ok(Value::Map(Entries::new())),
                    (metadata, Some(subject)) if metadata.is_pending() => {
                        let message = format!(
                            "{subject} cannot use the parent's metadata, because the \
                             metadata references resources that do not exist yet"
                        );
                        Err(self.error(entry.value, message))
                    }
                    (metadata, _) => Ok(metadata.clone()),
                }
            }
            Some("deletion_policy") => Ok(Value::Text(meta.deletion_policy.as_str().to_owned())),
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
        if let Some(subject) = self.constant.filter(|_| self.conditions.is_none()) {
            return Err(self.error(entry.key, format!("{subject} cannot use files")));
        }
        let Some(path) = entry.value.text() else {
            return Err(self.error(
                entry.value,
                format!(
                    "get_file requires a literal path, not {}",
                    entry.value.describe_type()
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
                    "the file {path:?} is {} bytes long, but the limit is {limit}",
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
            format!("the file {path:?} is not valid UTF-8, so it is base64-encoded, as in Heat");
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
            return Err(self.reject_hidden_name(entry));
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
        match name {
            parameter::STACK_NAME => return Ok(Value::Text(self.scope.stack_name.to_owned())),
            parameter::PROJECT_ID => return Ok(Value::Text(self.scope.namespace.to_owned())),
            parameter::STACK_ID => {
                return match self.constant {
                    Some(subject) => Err(self.error(entry.value, format!("{subject} cannot use OS::stack_id, because the stack id is not assigned \
                     until after compilation"))),
                    None => Ok(stack_id::call(self.scope.uuid_tag, self.scope.level.path)),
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
                .chain(parameter::PSEUDO_PARAMETERS.iter().copied());
            let code = ProblemCode::UnknownParameter;
            let reported =
                self.reporter
                    .unknown_as(code, entry.value, at, "parameter", name, known);
            return Err(self.mark_lazy(reported));
        };
        self.uses.parameters.insert(name.to_owned());
        // The parameter's own error has already been reported.
        let parameter = parameter.ok_or(Reported)?;
        if let Some(schema) = schema {
            self.check_verbatim(name, path, parameter.hidden, schema, entry)?;
        }
        if let Some(value) = self.scope.parameters.expression(name) {
            references_in(value, &mut self.uses.references);
            return match self.constant {
                Some(subject) => {
                    let message = format!(
                        "{subject} cannot use the parameter {name:?}, because its value \
                         comes from a resource that does not exist yet"
                    );
                    Err(self.error(entry.value, message))
                }
                None if path.is_empty() => Ok(value.clone()),
                None => Ok(deferred_lookup(value.clone(), path)),
            };
        }
        let value = self.scope.parameters.decode(name, parameter);
        if path.is_empty() {
            return Ok(value);
        }
        if path.iter().any(Value::is_pending) {
            return Ok(deferred_lookup(value, path));
        }
        // Charge the budget for copying the whole parameter value. The caller charges only for the
        // part that `path` selects.
        budget::spend_bytes(value.weight())
            .map_err(|exhausted| self.error(entry.key, exhausted))?;
        Ok(function::select_parameter(&value, path))
    }

    /// Rejects a parameter value that lost its original spelling in YAML parsing, if the property
    /// needs that spelling. For example, the unquoted file mode `0644` is parsed as a number. The
    /// text cannot be recovered later, because only the parsed value is stored.
    pub(super) fn check_verbatim(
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
                let yaml_conversion = if hidden {
                    "YAML converts an unquoted value to a type other than string".to_owned()
                } else {
                    misread.describe()
                };
                let message = format!(
                    "{yaml_conversion} in the parameter {name:?}, but this property needs the \
                     literal text: quote the parameter value"
                );
                return Err(self.error(entry.value, message));
            }
        }
        Ok(())
    }
}

/// Builds an unevaluated `get_param` call that selects `path` from the parameter's `value`. The
/// call is evaluated later, when the value and the path are both known.
fn deferred_lookup(value: Value, path: &[Value]) -> Value {
    let parts = std::iter::once(value).chain(path.iter().cloned());
    Value::call(Function::GetParam, Value::List(parts.collect()))
}
