//! Evaluates function calls that use files, providers, the time or randomness. These calls run at
//! compile time, because a stored body is evaluated without access to any of those.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::budget;
use anneal_tf_syntax::{Body, Call, Diagnostic, Expr, Source, parse_template};
use anneal_tf_value::{Name, Value};
use sha2::{Digest, Sha256};

use super::{Interruption, Outcome, Site, Symbolic};
use crate::encode::encode_nodes;
use crate::evaluator::evaluate_nodes;
use crate::late::is_late_value;
use crate::operation::{AttributeRef, FixedEffects, Obstacle, Operation, call_of_positions};
use crate::term::{Term, as_key};

/// Maximum depth of nested template calls, which stops a template that includes itself. Each
/// enclosing loop also counts as one level.
const MAX_TEMPLATE_NESTING: usize = 32;

/// Inputs for evaluating impure functions at compile time, such as `file`, `timestamp`, `uuid` and
/// provider functions.
#[derive(Clone, Default)]
pub(crate) struct Effects<'a> {
    /// The planned object of each resource, by name.
    pub(crate) planned: BTreeMap<Arc<str>, &'a Value>,
    /// The result of `timestamp`, in seconds since the Unix epoch.
    pub(crate) time: i64,
    /// The secret seed from which `uuid` and `bcrypt` derive their random bytes.
    pub(crate) seed: [u8; 32],
}

impl<'a> Symbolic<'a> {
    pub(crate) fn planned_object(&self, name: &str) -> Option<&'a Value> {
        self.effects.planned.get(name).copied()
    }

    /// Evaluates `term` at compile time, taking resource attributes from the plan.
    ///
    /// If part of the result is unknown, returns a `Term::blocked`, which defers the enclosing
    /// block to a later plan. `user` names the construct that needs the value, for use in the
    /// message.
    pub(super) fn planned(&self, site: &Site<'a>, term: &Term, user: &str) -> Outcome {
        if term.known().is_some() {
            return Ok(term.clone());
        }
        // `term` is inside a `for` loop that would run during the apply, so the loop variables have
        // no values yet. Ask the caller to unroll the loop first.
        if site.level > 0 {
            return Err(Interruption::NeedsElements);
        }
        let mut references = BTreeSet::new();
        let nodes = match encode_nodes(term, &mut references) {
            Ok(_) if references.iter().any(|it| is_late_value(&it.resource)) => {
                return Ok(Term::blocked(Obstacle::EPHEMERAL));
            }
            Ok(nodes) => nodes,
            Err(obstacle) => return Ok(Term::blocked(obstacle)),
        };
        let mut read = |reference: &AttributeRef| {
            let object = match &site.deleted {
                Some((name, object)) if name.as_str() == &*reference.resource => Some(object),
                _ => self.planned_object(&reference.resource),
            };
            let value = object.and_then(|object| object.get(&reference.attribute));
            let value = value.cloned().or_else(|| self.omitted_value(reference));
            let unknown = reference.unknown();
            Ok(value.map_or(unknown.clone(), |value| value.with_marks(unknown.marks())))
        };
        Ok(match evaluate_nodes(&nodes, &mut read) {
            Ok(value) if value.is_wholly_known() => value.into(),
            Ok(_) => deferred(user),
            Err(error) => Term::failure(error.to_string()),
        })
    }

    /// Calls the function `name` at compile time. Resource attributes in the arguments are replaced
    /// by their planned values.
    pub(super) fn planned_call(
        &self,
        site: &Site<'a>,
        name: &str,
        arguments: &[Term],
        expand_last: bool,
    ) -> Outcome {
        let user = format!("`{name}`");
        let mut bindings = Vec::new();
        for (position, argument) in arguments.iter().enumerate() {
            let argument = self.planned(site, argument, &user)?;
            if argument.known().is_none() {
                return Ok(argument);
            }
            bindings.push((position.to_string().into(), argument));
        }
        let site = Site {
            bindings,
            ..site.clone()
        };
        let expr = call_of_positions(name, arguments.len(), expand_last);
        let result = self.constant(&site, &expr, &expr.traversals())?;
        Ok(result.unwrap_or_else(|| deferred(&user)))
    }

    /// Maps the path of each file that a function call in `body` reads to the file's SHA-256 digest.
    /// Omits the paths that are secret, or that use the variable of a `for` expression.
    pub(crate) fn file_digests(
        &self,
        site: &Site<'a>,
        body: &Body,
    ) -> Outcome<BTreeMap<Name, Term>> {
        let mut digests = BTreeMap::new();
        for expr in body.expressions() {
            let free = expr.traversals();
            for call in expr.calls() {
                let name = call.name.as_str();
                let reads =
                    name == "templatefile" || (name.starts_with("file") && name != "fileexists");
                let Some(path) = call.args.first().filter(|_| reads) else {
                    continue;
                };
                let mut used = path.traversals().into_iter();
                if !used.all(|used| free.iter().any(|free| std::ptr::eq(*free, used))) {
                    continue;
                }
                let path = self.planned(site, &self.evaluate(site, path)?, name)?;
                let public = path.known().filter(|path| !path.contains_marks());
                let Some(text) = public.and_then(Value::as_str).map(Name::from) else {
                    continue;
                };
                let digest = self.planned_call(site, "filesha256", &[path], false)?;
                digests.extend(digest.known().is_some().then_some((text, digest)));
            }
        }
        Ok(digests)
    }

    /// Compiles a call of `templatefile` or `templatestring` by inlining the template. The compiled
    /// resource then references only the attributes that the template actually uses. `arguments`
    /// are the template's path or text, and its variables.
    pub(super) fn template(
        &self,
        site: &Site<'a>,
        call: &Call,
        name: &str,
        arguments: Vec<Term>,
    ) -> Outcome {
        let variables = &arguments[1];
        let (text, marks) = match name {
            "templatefile" => {
                let text = self.planned_call(site, "file", &arguments[..1], false)?;
                (text, variables.estimate().deep_marks())
            }
            _ => (arguments[0].clone(), variables.estimate().marks()),
        };
        let Some(template) = text.known().and_then(|text| self.parsed(&as_key(text)?)) else {
            return Ok(Term::call(
                "templatestring",
                vec![text, variables.clone()],
                false,
            ));
        };
        if site.position.len() > MAX_TEMPLATE_NESTING {
            let summary =
                format!("templates are nested more than {MAX_TEMPLATE_NESTING} levels deep");
            return Err(Diagnostic::error(summary).at(&call.name.span).into());
        }
        let mut inner = Site {
            bindings: Vec::new(),
            ..site.clone()
        };
        inner.position.push(call.name.span.range().start);
        let used = template.traversals().into_iter();
        for name in used.map(|it| &it.root.name).collect::<BTreeSet<_>>() {
            let value = variables.clone().index(Value::string(&**name));
            if value.is_failure() {
                return Ok(value);
            }
            inner.bindings.push((name.clone(), value));
        }
        let result = self.evaluate(&inner, &template)?;
        Ok(result.marked(marks | text.estimate().marks()))
    }

    fn parsed(&self, text: &str) -> Option<Expr> {
        let mut templates = self.templates.borrow_mut();
        if !templates.contains_key(text) {
            budget::spend_bytes(text.len()).ok()?;
            let template = parse_template(&Source::new("<template>", text)).ok()?;
            templates.insert(text.to_owned(), template);
        }
        templates.get(text).cloned()
    }

    /// Evaluates `timestamp`, `uuid` or `bcrypt`. The time and the random bytes are fixed at
    /// compile time, so retries and drift repair apply the same value as the first attempt.
    pub(super) fn impure_call(
        &self,
        site: &Site<'a>,
        call: &Call,
        name: &str,
        arguments: Vec<Term>,
    ) -> Outcome {
        if name != "timestamp" {
            // Random values are generated at compile time, and each loop iteration needs its own
            // value. Inside a `for` expression, request that the loop be unrolled first.
            if site.level > 0 {
                return Err(Interruption::NeedsElements);
            }
            self.random_calls.update(|count| count + 1);
        }
        let (time, random) = (self.effects.time, self.random_bytes(site, call));
        Ok(match name {
            "bcrypt" if call.expand_last => {
                let error = Diagnostic::error(
                    "`bcrypt` does not support expanding a list into \
                     arguments with `...`",
                );
                return Err(error
                    .with_detail("Pass each argument separately, as in `bcrypt(var.password, 10)`.")
                    .at(&call.name.span)
                    .into());
            }
            "bcrypt" => Term::apply(Operation::Bcrypt(random), arguments),
            _ => (FixedEffects { time, random }.call(name, &[]))
                .map_or_else(|error| Term::failure(error.to_string()), Term::from),
        })
    }

    /// Derives pseudorandom bytes for a `uuid` or `bcrypt` call from the compilation's seed. The
    /// bytes differ for each resource instance, call site and loop iteration.
    fn random_bytes(&self, site: &Site<'a>, call: &Call) -> [u8; 16] {
        let span = &call.name.span;
        let (file, offset) = (span.source().name(), span.range().start);
        let place = format!(
            "{}\0{}\0{file}\0{offset}\0{:?}",
            site.module, site.key, site.position
        );
        let digest = Sha256::new()
            .chain_update(self.effects.seed)
            .chain_update(place)
            .finalize();
        std::array::from_fn(|at| digest[at])
    }
}

fn deferred(expression: &str) -> Term {
    Term::blocked(Obstacle::Deferred(format!(
        "{expression} needs a value that is not known until apply"
    )))
}
