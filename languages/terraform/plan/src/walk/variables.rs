//! Input variables and outputs.

use anneal_tf_eval::evaluate;
use anneal_tf_modules::{Output, Variable};
use anneal_tf_syntax::{Diagnostic, Span};
use anneal_tf_value::{Marks, Type, Value};

use super::conditions::Subject;
use super::{Mode, Walk};
use crate::body::charge_traversal;
use crate::changes::{Action, CheckKind, OutputChange};
use crate::graph::{NodeId, ROOT};
use crate::report::{explain, token_error};
use crate::scope::InstanceScope;

/// A value that a caller gives to a variable.
struct VariableInput<'a> {
    value: Value,
    span: &'a Span,
    /// For a root variable, describes where the value was set, such as `TF_VAR_zone`.
    origin: Option<&'a str>,
}

impl<'a> Walk<'a> {
    pub(super) fn variable(&mut self, id: NodeId, variable: &'a Variable) {
        self.store(id, |walk, scope| {
            walk.accept(scope, walk.variable_value(variable, scope))
        });
        let module = self.graph.nodes[id].module;
        let subject = Subject {
            kind: CheckKind::Variable,
            name: &format!("var.{}", variable.name),
            failure: &format!("invalid value for variable `{}`", variable.name),
            is_ephemeral: false,
        };
        for site in self.values.sites(module) {
            self.check(&variable.validations, &self.scope(site), &subject);
        }
        if self.mode == Mode::Validate {
            self.values.nodes[id].fill(unknown(variable));
        } else if module == ROOT && !variable.ephemeral {
            let value = self.values.nodes[id][0].clone();
            self.plan.variables.insert(variable.name.clone(), value);
        }
    }

    fn variable_value(
        &self,
        variable: &'a Variable,
        scope: &InstanceScope<'_>,
    ) -> Result<Value, Diagnostic> {
        let name = &variable.name;
        let is_root = scope.site.module == ROOT;
        if is_root && self.mode == Mode::Validate {
            return Ok(unknown(variable));
        }
        let value = match (self.given(variable, scope)?, &variable.default) {
            (Some(given), _) => convert(variable, &given)?,
            (None, Some(default)) => default.clone(),
            (None, None) if self.mode == Mode::Console => unknown(variable),
            (None, None) => {
                let hint = format!("Set it with -var {name}=VALUE, -var-file or TF_VAR_{name}.");
                return Err(Diagnostic::error(format!("variable `{name}` has no value"))
                    .with_detail(hint)
                    .at(&variable.span));
            }
        };
        Ok(value.with_marks(variable.marks()))
    }

    fn given(
        &self,
        variable: &'a Variable,
        scope: &InstanceScope<'_>,
    ) -> Result<Option<VariableInput<'a>>, Diagnostic> {
        let name = &variable.name;
        let given = match self.graph.modules[scope.site.module].caller {
            Some((_, call)) => match call.arguments.get(name) {
                Some(argument) => Some(VariableInput {
                    value: evaluate(&argument.expr, &scope.caller())?,
                    span: argument.expr.span(),
                    origin: None,
                }),
                None => None,
            },
            None => self.options.variables.get(name).map(|input| VariableInput {
                value: input.value.clone(),
                span: input.span.as_ref().unwrap_or(&variable.span),
                origin: Some(&input.origin),
            }),
        };
        if let (Some(given), Some(message)) = (&given, &variable.deprecated)
            && !given.value.is_null()
        {
            let warning = Diagnostic::warning(format!("variable `{name}` is deprecated"));
            (self.report).push(warning.with_detail(message.clone()).at(given.span));
        }
        Ok(given)
    }

    pub(super) fn output(&mut self, id: NodeId, output: &Output) {
        let is_root = self.graph.nodes[id].module == ROOT;
        if is_root && matches!(self.mode, Mode::Destroy | Mode::Console) {
            return;
        }
        let subject = Subject {
            kind: CheckKind::Output,
            name: &format!("output.{}", output.name),
            failure: "precondition failed",
            is_ephemeral: false,
        };
        self.store(id, |walk, scope| {
            (walk.check(&output.preconditions, scope, &subject))
                .then(|| walk.accept(scope, output_value(output, scope)))?
        });
        if is_root && self.mode == Mode::Plan && !self.needs_omitted_instance(id) {
            let mut after = self.values.nodes[id][0].clone();
            let before = self.prior.outputs.get(&output.name).cloned();
            // No action of a refresh-only plan makes the value known, so it would be stored as null.
            let stays_unknown = self.options.refresh_only && !after.is_wholly_known();
            if let Some(known) = before.as_ref().filter(|_| stays_unknown) {
                after = known.clone().with_marks(after.deep_marks());
            }
            (self.plan.outputs).insert(output.name.clone(), output_change(before, after));
            let checked = self.graph.checked_outputs(id);
            (self.plan.checked_outputs).insert(output.name.clone(), checked);
        }
    }

    pub(super) fn plan_output_deletions(&mut self) {
        let declared = &self.graph.modules[ROOT].outputs;
        for (name, before) in &self.prior.outputs {
            let is_deleted = self.mode == Mode::Destroy || !declared.contains_key(&**name);
            if is_deleted && !self.options.is_limited() {
                let change = OutputChange {
                    action: Action::Delete,
                    before: before.clone(),
                    after: Value::null(Type::Dynamic),
                };
                self.plan.outputs.insert(name.clone(), change);
            }
        }
    }
}

fn unknown(variable: &Variable) -> Value {
    let ty = (variable.constraint.as_ref()).map_or(Type::Dynamic, |it| it.ty().clone());
    Value::unknown(ty).with_marks(variable.marks())
}

fn convert(variable: &Variable, given: &VariableInput<'_>) -> Result<Value, Diagnostic> {
    let error = |problem: &str| {
        let origin = given.origin.map(|origin| format!(" from {origin}"));
        let (name, origin) = (&variable.name, origin.unwrap_or_default());
        Diagnostic::error(format!(
            "invalid value for variable `{name}`{origin}: {problem}"
        ))
        .at(given.span)
    };
    let marks = given.value.deep_marks();
    if marks.ephemeral && !marks.token && !variable.ephemeral {
        return Err(error("the value is ephemeral")
            .with_detail("Add `ephemeral = true` to the `variable` block."));
    }
    let marked = given.value.clone().with_marks(variable.marks());
    let value = (variable.convert(&marked)).map_err(|reason| error(&explain(&reason, &marked)))?;
    if value.is_null() && !variable.nullable {
        (variable.default.clone()).ok_or_else(|| error("the variable is not nullable"))
    } else {
        Ok(value)
    }
}

fn output_value(output: &Output, scope: &InstanceScope<'_>) -> Result<Value, Diagnostic> {
    let value = evaluate(&output.value, scope)?;
    let name = &output.name;
    let value = output.convert(&value).map_err(|reason| {
        // The output's own mark keeps the keys of its value out of the message.
        let marks = Marks::new(output.sensitive, output.ephemeral);
        let reason = explain(&reason, &value.clone().with_marks(marks));
        Diagnostic::error(format!("invalid value for output `{name}`: {reason}"))
            .at(output.value.span())
    })?;
    let marks = value.deep_marks();
    let error = |mark: &str| {
        Diagnostic::error(format!("output `{name}` contains {mark} value")).at(output.value.span())
    };
    if scope.site.module == ROOT {
        if output.ephemeral {
            let summary = format!("output `{name}` of the root module cannot be ephemeral");
            return Err(Diagnostic::error(summary).at(&output.span));
        }
        if marks.token {
            return Err(token_error(&format!("output `{name}`")).at(output.value.span()));
        }
        charge_traversal(&value, output.value.span())?;
    }
    if marks.ephemeral && !marks.token && !output.ephemeral {
        return Err(error("an ephemeral").with_detail(
            "To return an ephemeral value, add `ephemeral = true` to the `output` \
                 block. Only child modules can have ephemeral outputs.",
        ));
    }
    if marks.sensitive && !output.sensitive && scope.site.module == ROOT {
        return Err(
            error("a sensitive").with_detail("Add `sensitive = true` to the `output` block.")
        );
    }
    Ok(value.with_marks(Marks::new(output.sensitive, output.ephemeral)))
}

fn output_change(before: Option<Value>, after: Value) -> OutputChange {
    let action = match &before {
        None if after.is_null() => Action::NoOp,
        None => Action::Create,
        Some(before) if before.marks() != after.marks() => Action::Update,
        Some(before) if before.known_equals(&after) == Some(true) => Action::NoOp,
        Some(_) => Action::Update,
    };
    OutputChange {
        action,
        before: before.unwrap_or_else(|| Value::null(Type::Dynamic)),
        after,
    }
}
