//! Validations, preconditions, postconditions and `check` blocks.

use std::collections::BTreeMap;
use std::fmt::Display;

use anneal_tf_eval::evaluate;
use anneal_tf_modules::address::ModuleInstance;
use anneal_tf_modules::{Check, Condition};
use anneal_tf_syntax::{Diagnostic, Expr, Severity};
use anneal_tf_value::{Type, Value, convert};

use super::{Mode, Walk};
use crate::changes::{CheckKind, CheckResult, CheckStatus, InstanceCheck};
use crate::graph::{NodeId, NodeKind};
use crate::scope::InstanceScope;

/// The results of the conditions checked so far, keyed by block address and kind, and then by
/// instance address.
#[derive(Default)]
pub(super) struct Results(BTreeMap<(String, CheckKind), BTreeMap<String, InstanceCheck>>);

impl Results {
    pub(super) fn finish(self) -> Vec<CheckResult> {
        let blocks = self.0.into_iter();
        let results = blocks.map(|((address, kind), instances)| CheckResult {
            kind,
            address,
            instances: instances.into_values().collect(),
        });
        results.collect()
    }
}

/// The block whose conditions are checked.
pub(super) struct Subject<'a> {
    pub(super) kind: CheckKind,
    /// The address within the module, such as `var.zone`.
    pub(super) name: &'a dyn Display,
    /// The error summary to report if a condition evaluates to false.
    pub(super) failure: &'a str,
    /// Whether the block is an ephemeral resource. No resource of the stack can check its
    /// conditions, so they are enforced whenever the apply opens the resource.
    pub(super) is_ephemeral: bool,
}

impl Walk<'_> {
    /// Evaluates conditions and records the result. Returns `false` if an error was reported.
    pub(super) fn check(
        &self,
        conditions: &[Condition],
        scope: &InstanceScope<'_>,
        subject: &Subject<'_>,
    ) -> bool {
        if conditions.is_empty() {
            return true;
        }
        let key = scope.item.map(|item| item.key.clone()).unwrap_or_default();
        let name = subject.name;
        let mut result = InstanceCheck {
            address: qualified(scope.module(), format!("{name}{key}")),
            status: CheckStatus::Pass,
            messages: Vec::new(),
        };
        let errors = self.report.error_count();
        for condition in conditions {
            if let Some(diagnostic) = self.check_condition(condition, scope, subject, &mut result) {
                (self.report).push(
                    diagnostic
                        .in_module(scope.module())
                        .for_address(&result.address),
                );
            }
        }
        if self.mode == Mode::Plan {
            self.record(qualified(scope.module().path(), name), subject.kind, result);
        }
        self.report.error_count() == errors
    }

    fn check_condition(
        &self,
        condition: &Condition,
        scope: &InstanceScope<'_>,
        subject: &Subject<'_>,
        result: &mut InstanceCheck,
    ) -> Option<Diagnostic> {
        let is_assertion = subject.kind == CheckKind::Check;
        let is_planning = self.mode == Mode::Plan;
        let is_enforced = is_planning
            || matches!(subject.kind, CheckKind::Variable | CheckKind::Output)
            || (self.mode == Mode::Late && subject.is_ephemeral);
        let (status, diagnostic) = match operands(condition, scope) {
            Err(error) => (CheckStatus::Error, Some(error)),
            Ok((Some(true), _)) => (CheckStatus::Pass, None),
            Ok((None, _)) => {
                let warning = || Diagnostic::warning("the assertion is not known until apply");
                (
                    CheckStatus::Unknown,
                    (is_assertion && is_planning).then(warning),
                )
            }
            Ok((Some(false), text)) => {
                let message = message(&text);
                result
                    .messages
                    .extend((!text.contains_marks()).then(|| message.clone()));
                let error = Diagnostic::error(subject.failure.to_owned()).with_detail(message);
                (CheckStatus::Fail, is_enforced.then_some(error))
            }
        };
        result.status = result.status.max(status);
        let mut diagnostic = diagnostic?.or_at(condition.condition.span());
        // Drift must be recordable even if it breaks a condition.
        let is_tolerated = self.options.refresh_only && subject.kind != CheckKind::Variable;
        if (is_assertion || is_tolerated) && status != CheckStatus::Error {
            diagnostic.severity = Severity::Warning;
        }
        Some(diagnostic)
    }

    fn record(&self, block: String, kind: CheckKind, mut result: InstanceCheck) {
        let mut results = self.checks.borrow_mut();
        let instances = results.0.entry((block, kind)).or_default();
        if let Some(earlier) = instances.remove(&result.address) {
            result.status = result.status.max(earlier.status);
            result.messages.splice(..0, earlier.messages);
        }
        instances.insert(result.address.clone(), result);
    }

    /// Adds an empty check result for each planned block with conditions, so that the plan lists
    /// the block even if it has no instances.
    pub(super) fn declare_checks(&mut self) {
        for id in (0..self.selected.len()).filter(|id| self.selected[*id]) {
            if let Some(block) = self.checked_block(id).filter(|_| self.mode == Mode::Plan) {
                self.checks.borrow_mut().0.entry(block).or_default();
            }
        }
    }

    /// Removes a deferred block from the check results. Its empty result would otherwise count as a
    /// pass.
    pub(super) fn omit_check(&mut self, id: NodeId) {
        if let Some(block) = self.checked_block(id) {
            self.checks.get_mut().0.remove(&block);
        }
    }

    fn checked_block(&self, id: NodeId) -> Option<(String, CheckKind)> {
        let kind = match &self.graph.nodes[id].kind {
            NodeKind::Variable(it) if !it.validations.is_empty() => CheckKind::Variable,
            NodeKind::Output(it) if !it.preconditions.is_empty() => CheckKind::Output,
            NodeKind::Resource(it) if it.has_conditions() => CheckKind::Resource,
            NodeKind::Check(_) => CheckKind::Check,
            _ => return None,
        };
        Some((self.graph.describe(id).0, kind))
    }

    /// Marks the `check` block named `check` as failed, because its nested data source could not be
    /// read.
    pub(super) fn fail_check(&self, check: &str, module: &ModuleInstance) {
        let name = format!("check.{check}");
        let result = InstanceCheck {
            address: qualified(module, &name),
            status: CheckStatus::Fail,
            messages: Vec::new(),
        };
        self.record(qualified(module.path(), name), CheckKind::Check, result);
    }

    pub(super) fn check_block(&self, id: NodeId, check: &Check) {
        if !matches!(self.mode, Mode::Validate | Mode::Plan) {
            return;
        }
        let subject = Subject {
            kind: CheckKind::Check,
            name: &format!("check.{}", check.name),
            failure: "assertion failed",
            is_ephemeral: false,
        };
        for site in self.values.sites(self.graph.nodes[id].module) {
            self.check(&check.assertions, &self.scope(site), &subject);
        }
    }
}

fn qualified(module: impl Display, name: impl Display) -> String {
    match module.to_string() {
        module if module.is_empty() => name.to_string(),
        module => format!("{module}.{name}"),
    }
}

/// Evaluates the `condition` and `error_message` arguments of a condition block. The boolean is
/// `None` if the condition's value is unknown.
fn operands(
    condition: &Condition,
    scope: &InstanceScope<'_>,
) -> Result<(Option<bool>, Value), Diagnostic> {
    let operand = |expr: &Expr, name: &str, ty: Type| {
        let value = convert(&evaluate(expr, scope)?, &ty).ok();
        value.filter(|value| !value.is_null()).ok_or_else(|| {
            Diagnostic::error(format!("`{name}` must be a {ty} that is not null")).at(expr.span())
        })
    };
    let holds = operand(&condition.condition, "condition", Type::Bool)?;
    let text = operand(&condition.error_message, "error_message", Type::String)?;
    Ok((holds.as_bool(), text))
}

fn message(text: &Value) -> String {
    let message = match text.as_str() {
        _ if text.contains_marks() => {
            "The message is hidden because it contains a sensitive value."
        }
        Some(text) => text.trim(),
        None => "The condition's `error_message` is not known until apply.",
    };
    message.to_owned()
}
