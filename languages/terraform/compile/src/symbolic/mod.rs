//! Evaluates the expressions of a configuration to terms: partly known values that may still
//! reference the attributes of resources.

mod blocks;
mod effects;
mod expression;
mod iteration;
mod names;
mod omitted;
mod passed;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::budget;
use anneal_tf_modules::address::{InstanceAddress, InstanceKey, ModuleInstance};
use anneal_tf_modules::{Module, ModuleNode};
use anneal_tf_plan::{Context, PlannedChanges};
use anneal_tf_syntax::{Diagnostic, Expr};
use anneal_tf_value::{Name, Value};

pub(crate) use self::effects::Effects;
use self::names::Symbol;
use self::omitted::OmittedBlocks;
use self::passed::WithoutPassed;
use crate::term::Term;

/// Maximum depth of the expression tree (`Term`) for a variable, local or other named value.
/// Encoding and dropping a `Term` are recursive, so a deeper tree could overflow the stack.
const MAX_HEIGHT: usize = 500;

/// Maximum recursion depth at which a named value, such as a local, is evaluated in place. Beyond
/// this depth, the evaluator unwinds, evaluates that value first and starts over, so that a long
/// chain of locals cannot overflow the stack.
const MAX_INLINE_DEPTH: usize = 32;

pub(crate) enum Interruption {
    /// A fatal error, which even `try` cannot suppress. Other errors are [`Term::failure`].
    Error(Box<Diagnostic>),
    /// The expression uses this variable, local or other symbol, which has not been evaluated yet.
    /// `Symbolic::run` evaluates the symbol and then retries the expression.
    Needs(Box<(ModuleInstance, Symbol)>),
    /// Requests that the enclosing `for` loop be unrolled.
    ///
    /// A loop over a non-constant collection normally runs during the apply. That is impossible if
    /// its body calls a compile-time function such as `file` with a non-constant argument. The
    /// innermost such loop must then be compiled once per element, using the collection's value
    /// from the plan.
    NeedsElements,
}

impl From<Diagnostic> for Interruption {
    fn from(error: Diagnostic) -> Self {
        Self::Error(Box::new(error))
    }
}

pub(crate) type Outcome<T = Term> = Result<T, Interruption>;

/// The names that are visible to an expression.
#[derive(Clone)]
pub(crate) struct Site<'a> {
    module: ModuleInstance,
    node: &'a ModuleNode,
    /// The key of the instance being evaluated, which expressions read as `count.index` or
    /// `each.key`.
    key: InstanceKey,
    /// The `for_each` argument of the enclosing block.
    for_each: Option<&'a Expr>,
    /// Iteration variables, innermost last.
    bindings: Vec<(Name, Term)>,
    /// Number of enclosing `for` expressions that will be evaluated during the apply. Loops that
    /// are unrolled at compile time do not count.
    level: usize,
    /// Identifies the current iteration of each enclosing loop, and each enclosing template call.
    /// Mixed into the random seed, so that `uuid()` returns a different result in each iteration.
    position: Vec<usize>,
    /// The resource name and the value of the object that a destroy provisioner reads as `self`.
    /// The planned object of that name is the successor, if there is one.
    pub(crate) deleted: Option<(String, Value)>,
}

impl<'a> Site<'a> {
    /// Returns the evaluation context for the block instance with `key`. `key` and `for_each`
    /// supply the values of `count.index`, `each.key` and `each.value`.
    pub(crate) fn instance(&self, key: &InstanceKey, for_each: Option<&'a Expr>) -> Self {
        Self {
            key: key.clone(),
            for_each,
            ..self.clone()
        }
    }

    pub(crate) fn declarations(&self) -> &'a Module {
        &self.node.module
    }

    /// Returns a copy in which `name` has the value `term`.
    pub(crate) fn bind(&self, name: &str, term: Term) -> Self {
        let mut site = self.clone();
        site.bindings.push((name.into(), term));
        site
    }
}

pub(crate) struct Symbolic<'a> {
    context: Context<'a>,
    plan: &'a PlannedChanges,
    /// The value of each resource and data source instance.
    instances: BTreeMap<&'a InstanceAddress, Term>,
    pub(crate) omitted: OmittedBlocks<'a>,
    named: RefCell<BTreeMap<(ModuleInstance, Symbol), Term>>,
    /// Caches the subexpressions that have the same value for all instances of a block. The key is
    /// the memory address of the syntax node and the module instance. Without this cache, a splat
    /// in a block with `count` would take quadratic time.
    shared: RefCell<BTreeMap<(usize, ModuleInstance), Term>>,
    /// The sensitive strings that folding constants has computed in each module, such as a field of
    /// a decoded secret.
    derived_secrets: RefCell<BTreeMap<ModuleInstance, BTreeSet<String>>>,
    depth: Cell<usize>,
    effects: Effects<'a>,
    /// The syntax trees of parsed templates, keyed by source text. `self.shared` caches results by
    /// the memory address of an `Expr`, so these trees must live as long as `self.shared`.
    templates: RefCell<BTreeMap<String, Expr>>,
    /// Counts the calls that draw random bytes. An expression that makes such a call must not be
    /// cached in `shared`, because each instance needs its own result.
    random_calls: Cell<usize>,
    /// Counts the failures that `try` and `can` must not hide. An expression with such a failure
    /// is not cached in `shared`, so that every enclosing `try` sees the count change.
    uncatchable_failures: Cell<usize>,
    /// Whether ephemeral values compile to placeholders that are filled in during the apply. If
    /// false, an expression that uses an ephemeral value cannot be stored, and yields an
    /// `Obstacle`.
    has_late_inputs: bool,
    /// If set, replaces the context's host.
    without_passed: Option<WithoutPassed<'a>>,
}

impl<'a> Symbolic<'a> {
    pub(crate) fn new(
        context: Context<'a>,
        plan: &'a PlannedChanges,
        instances: BTreeMap<&'a InstanceAddress, Term>,
        effects: Effects<'a>,
    ) -> Self {
        Self {
            context,
            plan,
            instances,
            omitted: OmittedBlocks::new(),
            named: RefCell::default(),
            shared: RefCell::default(),
            derived_secrets: RefCell::default(),
            depth: Cell::new(0),
            effects,
            templates: RefCell::default(),
            random_calls: Cell::new(0),
            uncatchable_failures: Cell::new(0),
            has_late_inputs: false,
            without_passed: None,
        }
    }

    /// Returns a new evaluator for which a value that comes from a passed file is not a constant.
    pub(crate) fn without_passed_files(&self) -> Self {
        let (instances, effects) = (self.instances.clone(), self.effects.clone());
        Self {
            without_passed: Some(WithoutPassed {
                host: self.context.host,
                has_withheld: Cell::new(false),
            }),
            ..Self::new(self.context, self.plan, instances, effects)
        }
    }

    /// Returns whether an expression has asked this evaluator for a passed file in vain.
    pub(crate) fn has_withheld_file(&self) -> bool {
        (self.without_passed.as_ref()).is_some_and(|host| host.has_withheld.get())
    }

    /// Returns a new evaluator for compiling provisioners that use ephemeral values. The evaluator
    /// emits placeholders for those values, which are filled in when the provisioner runs.
    pub(crate) fn with_late_inputs(&self) -> Self {
        let (instances, effects) = (self.instances.clone(), self.effects.clone());
        Self {
            has_late_inputs: true,
            omitted: self.omitted.clone(),
            ..Self::new(self.context, self.plan, instances, effects)
        }
    }

    pub(crate) fn site(&self, module: &ModuleInstance) -> Result<Site<'a>, Diagnostic> {
        let node = self.context.config.module(&module.path());
        Ok(Site {
            module: module.clone(),
            node: node.ok_or_else(|| not_planned(module))?,
            key: InstanceKey::None,
            for_each: None,
            bindings: Vec::new(),
            level: 0,
            position: Vec::new(),
            deleted: None,
        })
    }

    /// Runs `job`. Whenever `job` is interrupted because it needs a named value, such as a local,
    /// evaluates that value and runs `job` again.
    pub(crate) fn run<T>(&self, job: impl Fn() -> Outcome<T>) -> Result<T, Diagnostic> {
        let mut waiting: Vec<(ModuleInstance, Symbol)> = Vec::new();
        loop {
            let interruption = match waiting.last() {
                None => match job() {
                    Ok(result) => return Ok(result),
                    Err(interruption) => interruption,
                },
                Some((module, symbol)) => match self.named(module, symbol) {
                    Ok(_) => {
                        waiting.pop();
                        continue;
                    }
                    Err(interruption) => interruption,
                },
            };
            match interruption {
                // Queue the missing value for evaluation. This cannot loop forever: planning has
                // already rejected reference cycles, and the evaluation budget also limits the
                // iterations.
                Interruption::Needs(name) => waiting.push(*name),
                Interruption::Error(error) => return Err(*error),
                Interruption::NeedsElements => return Err(not_planned(&"for")),
            }
        }
    }

    fn named(&self, module: &ModuleInstance, symbol: &Symbol) -> Outcome {
        let key = (module.clone(), symbol.clone());
        if let Some(term) = self.named.borrow().get(&key) {
            return Ok(term.clone());
        }
        if self.depth.get() > MAX_INLINE_DEPTH {
            return Err(Interruption::Needs(Box::new(key)));
        }
        budget::credit_resource();
        let term = self.deeper(|| self.define(&self.site(module)?, symbol))?;
        if term.height() > MAX_HEIGHT {
            let summary = format!(
                "the expression is too complex: with its references expanded, it nests more than \
                 {MAX_HEIGHT} operations"
            );
            return Err(Diagnostic::error(summary).into());
        }
        self.named.borrow_mut().insert(key, term.clone());
        Ok(term)
    }

    fn deeper(&self, job: impl FnOnce() -> Outcome) -> Outcome {
        budget::spend(1).map_err(|error| Diagnostic::error(error.to_string()))?;
        self.depth.update(|depth| depth + 1);
        let result = job();
        self.depth.update(|depth| depth - 1);
        result
    }
}

pub(crate) fn not_planned(address: &dyn std::fmt::Display) -> Diagnostic {
    Diagnostic::error(format!(
        "internal error: the plan does not cover `{address}`"
    ))
    .with_detail("This is a bug in Anneal.")
}
