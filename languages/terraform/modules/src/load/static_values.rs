//! Evaluates expressions while the module tree is being built.
//!
//! Such expressions may use only variables, locals, `path` and the workspace. Dependencies are
//! evaluated from an explicit stack, so that a long chain of locals cannot overflow the call stack.

use std::collections::{BTreeMap, BTreeSet};

use anneal_tf_eval::{Resolved, Scope, evaluate};
use anneal_tf_functions::Host;
use anneal_tf_syntax::{Diagnostic, Expr, Traversal};
use anneal_tf_value::{Type, Value, convert};

use crate::address::Name;
use crate::config::ModuleNode;
use crate::inputs::InputValues;
use crate::module::Variable;

/// Identifies a variable or a local. `level` is the index of the declaring module in
/// [`StaticValues::modules`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Symbol {
    level: usize,
    is_local: bool,
    name: Name,
}

pub(super) struct StaticValues<'a> {
    inputs: &'a InputValues,
    host: &'a dyn Host,
    workspace: &'a str,
    /// The current module and its ancestors, starting with the root module.
    modules: Vec<ModuleNode>,
    values: BTreeMap<Symbol, Value>,
}

impl<'a> StaticValues<'a> {
    pub(super) fn new(inputs: &'a InputValues, host: &'a dyn Host, workspace: &'a str) -> Self {
        Self {
            inputs,
            host,
            workspace,
            modules: Vec::new(),
            values: BTreeMap::new(),
        }
    }

    pub(super) fn enter(&mut self, child: ModuleNode) {
        self.modules.push(child);
    }

    pub(super) fn leave(&mut self) {
        self.modules.pop();
        self.values.split_off(&Symbol {
            level: self.modules.len(),
            is_local: false,
            name: "".into(),
        });
    }

    /// Evaluates an expression of the current module to a known string, or `None` for null.
    pub(super) fn string(
        &mut self,
        expr: &Expr,
        usage: &str,
    ) -> Result<Option<String>, Diagnostic> {
        let value = self.evaluate(expr, usage)?;
        let error = match convert(&value, &Type::String) {
            _ if value.contains_marks() => {
                Diagnostic::error(format!("{usage} cannot be sensitive or ephemeral")).with_detail(
                    "The value would be exposed in messages and in the list of \
                         installed modules.",
                )
            }
            Ok(value) if value.is_known() => return Ok(value.as_str().map(str::to_owned)),
            Ok(_) => {
                Diagnostic::error(format!("{usage} is not known")).with_detail(self.unset_hint())
            }
            Err(_) => Diagnostic::error(format!("{usage} must be a string")),
        };
        Err(error.at(expr.span()))
    }

    fn unset_hint(&self) -> String {
        let mut values = self.values.iter();
        match values.find(|(it, value)| it.level == 0 && !it.is_local && value.is_unknown()) {
            Some((Symbol { name, .. }, _)) => {
                format!(
                    "Variable `{name}` has no value. Set one with -var, -var-file or TF_VAR_{name}."
                )
            }
            None => "The value is needed before planning, when the results of functions \
                 such as `timestamp` and `uuid` are not known yet."
                .to_owned(),
        }
    }

    /// Evaluates `expr` in the module that is currently being loaded. Unset root variables evaluate
    /// to unknown. `usage` describes the expression in error messages.
    pub(super) fn evaluate(&mut self, expr: &Expr, usage: &str) -> Result<Value, Diagnostic> {
        let level = self.modules.len() - 1;
        self.define(symbols(level, expr), usage)?;
        self.evaluate_at(level, expr, usage)
    }

    /// Checks that the value of a `const` variable of the current module is available before
    /// planning.
    pub(super) fn check_const(&mut self, name: &Name) -> Result<(), Diagnostic> {
        let symbol = Symbol {
            level: self.modules.len() - 1,
            is_local: false,
            name: name.clone(),
        };
        self.define(
            [symbol].into_iter(),
            &format!("the `const` variable `{name}`"),
        )
    }

    /// Computes and stores the values of `wanted`, and of their dependencies.
    fn define(
        &mut self,
        wanted: impl Iterator<Item = Symbol>,
        usage: &str,
    ) -> Result<(), Diagnostic> {
        // Each entry is `(symbol, is_ready)`. A symbol is popped twice: first to push its
        // dependencies, and then, with `is_ready` set, to be evaluated.
        let mut stack: Vec<_> = wanted.map(|symbol| (symbol, false)).collect();
        let mut started = BTreeSet::new();
        while let Some((symbol, is_ready)) = stack.pop() {
            if self.values.contains_key(&symbol) {
                continue;
            }
            if let Some(variable) = self.variable(&symbol)
                && variable.is_const == Some(false)
            {
                let summary = format!("{usage} cannot depend on `var.{}`", variable.name);
                let detail = "The value is needed before planning, and the variable has \
                              `const = false`.";
                return Err(Diagnostic::error(summary)
                    .with_detail(detail)
                    .at(&variable.span));
            }
            let definition = self.definition(&symbol);
            if let (Some((level, expr)), false) = (&definition, is_ready) {
                if !started.insert(symbol.clone()) {
                    let summary = format!("local value `{}` depends on itself", symbol.name);
                    return Err(Diagnostic::error(summary).at(expr.span()));
                }
                stack.push((symbol, true));
                stack.extend(symbols(*level, expr).map(|it| (it, false)));
                continue;
            }
            let given = definition.map(|(level, expr)| self.evaluate_at(level, &expr, usage));
            let value = match self.variable(&symbol) {
                Some(variable) => {
                    Some(self.variable_value(&symbol, variable, given.transpose()?)?)
                }
                None => given.transpose()?,
            };
            self.values.extend(value.map(|value| (symbol, value)));
        }
        Ok(())
    }

    fn evaluate_at(&self, level: usize, expr: &Expr, usage: &str) -> Result<Value, Diagnostic> {
        let scope = StaticScope {
            values: self,
            level,
            usage,
        };
        evaluate(expr, &scope)
    }

    fn variable(&self, symbol: &Symbol) -> Option<&Variable> {
        let variables = &self.modules[symbol.level].module.variables;
        variables.get(&symbol.name).filter(|_| !symbol.is_local)
    }

    /// Returns `(level, expr)`, where `expr` defines `symbol` and must be evaluated in
    /// `modules[level]`. For a variable, `expr` is the argument that the calling module passes.
    fn definition(&self, symbol: &Symbol) -> Option<(usize, Expr)> {
        let node = &self.modules[symbol.level];
        if symbol.is_local {
            return Some((
                symbol.level,
                node.module.locals.get(&symbol.name)?.expr.clone(),
            ));
        }
        let level = symbol.level.checked_sub(1)?;
        let calls = &self.modules[level].module.module_calls;
        let call = calls.get(node.path.names().last()?)?;
        Some((level, call.arguments.get(&symbol.name)?.expr.clone()))
    }

    fn variable_value(
        &self,
        symbol: &Symbol,
        variable: &Variable,
        argument: Option<Value>,
    ) -> Result<Value, Diagnostic> {
        let input = self.inputs.get(&symbol.name).filter(|_| symbol.level == 0);
        let given = argument.or_else(|| input.map(|input| input.value.clone()));
        let given = given.filter(|value| variable.nullable || !value.is_null());
        let value = given.or_else(|| variable.default.clone());
        let value = value
            .unwrap_or_else(Value::dynamic)
            .with_marks(variable.marks());
        variable.convert(&value).map_err(|error| {
            let summary = format!("invalid value for variable `{}`: {error}", variable.name);
            Diagnostic::error(summary).at(&variable.span)
        })
    }
}

fn symbol(level: usize, traversal: &Traversal) -> Option<Symbol> {
    let root = traversal.root.as_str();
    let name = traversal
        .attr(0)
        .filter(|_| matches!(root, "var" | "local"))?;
    Some(Symbol {
        level,
        is_local: root == "local",
        name: name.into(),
    })
}

fn symbols(level: usize, expr: &Expr) -> impl Iterator<Item = Symbol> {
    let traversals = expr.traversals().into_iter();
    traversals.filter_map(move |traversal| symbol(level, traversal))
}

struct StaticScope<'a> {
    values: &'a StaticValues<'a>,
    level: usize,
    /// Describes the argument that is being evaluated, for error messages.
    usage: &'a str,
}

impl Scope for StaticScope<'_> {
    fn resolve(&self, traversal: &Traversal) -> Result<Resolved, Diagnostic> {
        let error = |summary: String| Diagnostic::error(summary).at(&traversal.span());
        let value = match (traversal.root.as_str(), traversal.attr(0)) {
            (root @ ("var" | "local"), Some(name)) => {
                let value =
                    symbol(self.level, traversal).and_then(|it| self.values.values.get(&it));
                let undeclared = || error(format!("`{root}.{name}` is not declared"));
                value.cloned().ok_or_else(undeclared)?
            }
            ("path", Some("module")) => Value::string(&*self.values.modules[self.level].directory),
            ("path", Some("root")) => Value::string(super::ROOT_DIRECTORY),
            ("path", Some("cwd")) => Value::string(self.host().working_directory().map_err(error)?),
            ("terraform" | "tofu", Some("workspace")) => Value::string(self.values.workspace),
            _ => {
                let summary = format!("{} cannot depend on `{traversal}`", self.usage);
                return Err(error(summary).with_detail(
                    "The value is needed before planning, so it can use only variables, locals, \
                     `path` and `terraform.workspace`.",
                ));
            }
        };
        Ok(Resolved { value, consumed: 1 })
    }

    fn host(&self) -> &dyn Host {
        self.values.host
    }
}
