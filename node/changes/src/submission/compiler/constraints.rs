//! Checks custom constraints, which verify that a value names an existing external object, such as
//! a flavor.
//!
//! Providers are called only if the submission is otherwise valid. Only changed resources and
//! parameters are checked, and each value is checked once.

mod unknown;

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    fmt,
    sync::Arc,
    time::Duration,
};

use anneal_definition::{CustomCheck, Evaluator, Frontend, Limits, ParameterValues};
use anneal_definition::{ProblemCode, ProblemMessage};
use anneal_proto::v1;
use anneal_provider_core::{
    Constraint, ConstraintCheck, Nested, PropertyPath, PropertySchema, Provider, Registry,
    TypeSchema, Values,
};
use anneal_resource::{
    config::{self, ResolvedConfig},
    secrets::masked,
};
use anneal_statemachine::{command::Difference, digest::Digest};
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use super::{
    define::{MAX_LISTED_PROBLEMS, RESOURCE_PATH_DEPTH, UnknownValues, document_path},
    prepare::Compiler,
};
use crate::submission::error::{self, InvalidTemplate, SubmitError};

/// Maximum number of concurrent constraint checks.
const MAX_CONCURRENT_CHECKS: usize = 32;
/// Timeout for all checks of a submission, because a user is waiting. Unfinished checks become
/// warnings.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of values checked per submission. Exceeding the limit produces a warning.
const MAX_CHECKS: usize = 10_000;
/// Maximum number of characters of a value to quote in a message.
const MAX_QUOTED_CHARS: usize = 40;

/// Maps each custom constraint to the provider that checks it. If several providers support a
/// constraint, the first in type order is used.
#[derive(Clone, Default)]
pub struct ConstraintCheckers(BTreeMap<&'static str, Arc<dyn Provider>>);

impl ConstraintCheckers {
    /// Collects the constraints that the providers in `registry` support.
    pub fn of(registry: &Registry) -> Self {
        let mut checkers = BTreeMap::new();
        let providers = registry
            .schemas()
            .filter_map(|schema| registry.provider(&schema.name));
        for provider in providers {
            for constraint in provider.constraints() {
                let checker = checkers.entry(*constraint);
                checker.or_insert_with(|| Arc::clone(provider));
            }
        }
        Self(checkers)
    }

    /// Removes the constraints of the providers that `is_allowed` rejects.
    pub(super) fn retain(&mut self, is_allowed: impl Fn(&dyn Provider) -> bool) {
        self.0.retain(|_, provider| is_allowed(&**provider));
    }
}

/// The custom constraint checks that a submission needs.
#[derive(Clone, Default)]
pub struct ConstraintChecks {
    checks: Vec<PendingCheck>,
    /// Distinct provider configurations used by the checks.
    configured: Vec<Arc<ResolvedConfig>>,
    /// Configuration index, constraint and value of each queued check, for deduplication.
    queued: HashSet<(usize, String, String)>,
    /// Whether checks were dropped because of [`MAX_CHECKS`].
    is_truncated: bool,
    /// Custom constraints that no provider can check. Maps each name to the first place where the
    /// template uses the constraint.
    unsupported: BTreeMap<String, v1::Problem>,
}

#[derive(Clone)]
struct PendingCheck {
    provider: Arc<dyn Provider>,
    configured: Arc<ResolvedConfig>,
    constraint: String,
    value: Value,
    location: ValueLocation,
}

/// The location of a checked value in the template.
#[derive(Clone)]
struct ValueLocation {
    problem: v1::Problem,
    /// Resource name and property path, if the line and column still have to be resolved.
    property: Option<(String, PropertyPath)>,
    secret: bool,
    /// The constraint's `description` from the template.
    description: Option<String>,
}

/// The failed and inconclusive checks of a submission.
#[derive(Default)]
pub struct ConstraintResults {
    violations: Vec<(ValueLocation, ProblemMessage)>,
    /// The inconclusive checks, grouped by the reason why they gave no answer. Each value holds the
    /// template location of the first such check, and the names of the constraints involved.
    inconclusive: BTreeMap<String, (v1::Problem, BTreeSet<String>)>,
}

impl fmt::Debug for ConstraintChecks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} constraint checks", self.checks.len())
    }
}

impl ConstraintChecks {
    /// Collects the custom constraints to check for the parameters and resources in a change.
    /// `document` is the template's name, and `values` holds all parameter values, including
    /// provider secrets.
    ///
    /// # Errors
    ///
    /// Returns [`SubmitError::Invalid`] if a parameter uses a misspelled constraint.
    pub(crate) fn for_change(
        compiler: &Compiler,
        document: &str,
        difference: &Difference,
        parameters: Vec<CustomCheck>,
        values: &ParameterValues,
    ) -> Result<Self, SubmitError> {
        let (registry, checkers) = (&*compiler.registry, &compiler.checkers);
        let mut checks = Self::default();
        let mut problems = Vec::new();
        let unknown = parameters.iter();
        for check in unknown.filter(|it| !checkers.0.contains_key(it.constraint.as_str())) {
            if unknown::is_misspelled(checkers, &check.constraint) {
                problems.push(unknown::error(checkers, check));
            } else {
                let entry = checks.unsupported.entry(check.constraint.clone());
                entry.or_insert_with(|| error::problem_to_proto(&check.declared));
            }
        }
        if !problems.is_empty() {
            let total = problems.len();
            return Err(InvalidTemplate { problems, total }.into());
        }
        if difference.parameters.is_some() {
            for check in parameters {
                let location = ValueLocation {
                    problem: error::problem_to_proto(&check.given),
                    property: None,
                    secret: check.hidden,
                    description: check.description,
                };
                let checker = checkers.0.get(check.constraint.as_str());
                let config_index =
                    checker.and_then(|it| configured_for(it, registry, difference, values));
                let config_index = checks.configured(config_index.unwrap_or_default());
                checks.enqueue(
                    checkers,
                    &check.constraint,
                    &check.value,
                    (config_index, &location),
                );
            }
        }
        checks.add_resources(
            &*compiler.frontend,
            registry,
            checkers,
            document,
            difference,
            values,
        )?;
        Ok(checks)
    }

    fn add_resources(
        &mut self,
        evaluator: &dyn Evaluator,
        registry: &Registry,
        checkers: &ConstraintCheckers,
        document: &str,
        difference: &Difference,
        values: &ParameterValues,
    ) -> Result<(), SubmitError> {
        let has_any = |schema: &&TypeSchema| schema.properties.iter().any(has_custom_constraint);
        let types: BTreeMap<&str, &TypeSchema> = registry
            .schemas()
            .filter(has_any)
            .map(|schema| (schema.name.as_str(), schema))
            .collect();
        if types.is_empty() {
            return Ok(());
        }
        let mut seen: HashSet<Digest> = HashSet::new();
        for resource in &difference.set {
            let Some(definition) = &resource.definition else {
                continue;
            };
            let Some(schema) = types.get(&*definition.type_name) else {
                continue;
            };
            if !seen.insert(definition.digest) {
                continue;
            }
            let known = evaluator
                .evaluate_partial(&definition.body, &UnknownValues)
                .map_err(|error| SubmitError::Internal(error.to_string()))?;
            let configured = config::declared_config(Some(schema), &definition.body);
            let configured =
                configured.and_then(|raw_config| ResolvedConfig::resolve(raw_config, values));
            let config_index = self.configured(configured.unwrap_or_default());
            let mut collector = CheckCollector {
                checks: self,
                checkers,
                config_index,
                location: ValueLocation {
                    problem: v1::Problem {
                        severity: "error".to_owned(),
                        source: document.to_owned(),
                        ..Default::default()
                    },
                    property: Some((resource.name.to_string(), PropertyPath::default())),
                    secret: !known.sensitive.is_empty(),
                    description: None,
                },
            };
            let path = PropertyPath::property("properties");
            collector.visit_properties(&schema.properties, &known.properties, &path);
        }
        Ok(())
    }

    /// Returns the index of a provider configuration, adding the configuration if it is new.
    fn configured(&mut self, configured: ResolvedConfig) -> usize {
        let mut known = self.configured.iter();
        if let Some(number) = known.position(|it| it.config == configured.config) {
            return number;
        }
        self.configured.push(Arc::new(configured));
        self.configured.len() - 1
    }

    /// Queues a check for `value`, or for each item of a list. Null and the empty string are not
    /// checked.
    fn enqueue(
        &mut self,
        checkers: &ConstraintCheckers,
        constraint: &str,
        value: &Value,
        (config_index, location): (usize, &ValueLocation),
    ) {
        match value {
            Value::Null => return,
            Value::String(text) if text.is_empty() => return,
            Value::Array(items) => {
                let run_check =
                    |item| self.enqueue(checkers, constraint, item, (config_index, location));
                return items.iter().for_each(run_check);
            }
            _ => {}
        }
        let Some(provider) = checkers.0.get(constraint) else {
            return;
        };
        if !self
            .queued
            .insert((config_index, constraint.to_owned(), value.to_string()))
        {
            return;
        }
        if self.checks.len() >= MAX_CHECKS {
            self.is_truncated = true;
            return;
        }
        self.checks.push(PendingCheck {
            // Capture the sandbox now. `Sandbox::current` is only valid inside the compilation job,
            // and the check runs after that job has finished.
            provider: anneal_provider_core::Sandbox::current().wrap(provider),
            configured: Arc::clone(&self.configured[config_index]),
            constraint: constraint.to_owned(),
            value: value.clone(),
            location: location.clone(),
        });
    }

    /// Runs the checks concurrently.
    pub async fn run(self) -> ConstraintResults {
        self.run_with_timeout(CHECK_TIMEOUT).await
    }

    async fn run_with_timeout(self, time: Duration) -> ConstraintResults {
        let deadline = Instant::now() + time;
        let run_check = |check: PendingCheck| async move {
            let PendingCheck {
                provider,
                configured,
                constraint,
                value,
                ..
            } = &check;
            let result = provider.check_constraint(&configured.config, constraint, value);
            let result = timeout_at(deadline, result).await.unwrap_or_else(|_| {
                ConstraintCheck::NotKnown(format!(
                    "the provider did not respond within {} seconds",
                    time.as_secs()
                ))
            });
            (check, result)
        };
        let mut results = ConstraintResults::default();
        let mut given = stream::iter(self.checks)
            .map(run_check)
            .buffered(MAX_CONCURRENT_CHECKS);
        while let Some((check, result)) = given.next().await {
            results.add(check, result);
        }
        for (constraint, location) in self.unsupported {
            let entry = results
                .inconclusive
                .entry("no provider supports these constraints".to_owned());
            let (_, constraints) = entry.or_insert_with(|| (location, BTreeSet::new()));
            constraints.insert(constraint);
        }
        if self.is_truncated {
            let reason = format!("more than {MAX_CHECKS} distinct values have custom constraints");
            results.inconclusive.insert(reason, Default::default());
        }
        results
    }
}

impl ConstraintResults {
    /// Returns whether every check passed.
    pub fn is_empty(&self) -> bool {
        self.violations.is_empty() && self.inconclusive.is_empty()
    }

    fn add(&mut self, check: PendingCheck, result: ConstraintCheck) {
        let PendingCheck {
            configured,
            constraint,
            value,
            location,
            ..
        } = check;
        let result = match result {
            ConstraintCheck::Fits => ConstraintCheck::Fits,
            ConstraintCheck::Refused(detail) => {
                ConstraintCheck::Refused(masked(detail, &configured.secrets))
            }
            ConstraintCheck::NotKnown(detail) => {
                ConstraintCheck::NotKnown(masked(detail, &configured.secrets))
            }
        };
        match result {
            ConstraintCheck::Fits => {}
            ConstraintCheck::Refused(detail) => {
                let shown = quote_value(&value);
                let message = if location.secret {
                    // Omit the provider's message, which may quote the secret.
                    format!("the value does not satisfy custom_constraint: {constraint}")
                } else {
                    format!("{shown} does not satisfy custom_constraint: {constraint}: {detail}")
                };
                let message = ProblemCode::ConstraintViolated
                    .message(message)
                    .with("constraint", "custom_constraint")
                    .with_optional("value", (!location.secret).then_some(shown))
                    .described(location.description.as_deref());
                self.violations.push((location, message));
            }
            ConstraintCheck::NotKnown(detail) => {
                let (_, constraints) = self
                    .inconclusive
                    .entry(detail)
                    .or_insert_with(|| (location.problem, BTreeSet::new()));
                constraints.insert(constraint);
            }
        }
    }

    /// Converts the inconclusive checks to warnings, merging those with the same cause. `document`
    /// is the template source, used to resolve positions.
    ///
    /// # Errors
    ///
    /// Returns [`SubmitError::Invalid`] with the values that violate a constraint.
    pub fn into_warnings(
        self,
        frontend: &dyn Frontend,
        document: &[u8],
        limits: &Limits,
    ) -> Result<Vec<v1::Problem>, SubmitError> {
        if self.violations.is_empty() {
            let warnings = self.inconclusive.into_iter();
            return Ok(warnings
                .map(|(detail, (location, names))| warning(&detail, location, &names))
                .collect());
        }
        let total = self.violations.len();
        let positions = frontend.locator(str::from_utf8(document).unwrap_or_default(), limits);
        let listed = self.violations.into_iter().take(MAX_LISTED_PROBLEMS);
        let problems = listed.map(|(location, message)| {
            let mut problem = v1::Problem {
                message: message.text,
                code: ProblemCode::ConstraintViolated.to_string(),
                arguments: message.arguments,
                ..location.problem
            };
            if let Some(property) = &location.property {
                problem.field = format!("resources.{}.{}", property.0, property.1);
                if let Some(found) = positions.find(&document_path(property), RESOURCE_PATH_DEPTH) {
                    (problem.line, problem.column) = (found.line, found.column);
                }
            }
            problem
        });
        let problems = problems.collect();
        Err(InvalidTemplate { problems, total }.into())
    }
}

/// Traverses the properties of one resource and queues their checks.
struct CheckCollector<'q> {
    checks: &'q mut ConstraintChecks,
    checkers: &'q ConstraintCheckers,
    /// Index of the resource's provider configuration.
    config_index: usize,
    location: ValueLocation,
}

impl CheckCollector<'_> {
    fn visit_properties(
        &mut self,
        schemas: &[PropertySchema],
        values: &Values,
        path: &PropertyPath,
    ) {
        for schema in schemas
            .iter()
            .filter(|schema| has_custom_constraint(schema))
        {
            let Some(value) = values.get(&schema.name) else {
                continue;
            };
            let path = path.clone().name(&schema.name);
            for constraint in &schema.constraints {
                let Constraint::Custom(constraint) = constraint else {
                    continue;
                };
                let mut location = self.location.clone();
                location.secret |= schema.secret;
                location
                    .property
                    .iter_mut()
                    .for_each(|it| it.1 = path.clone());
                let config_index = (self.config_index, &location);
                self.checks
                    .enqueue(self.checkers, constraint, value, config_index);
            }
            match (&schema.nested, value) {
                (Some(Nested::Keys(keys)), Value::Object(values)) => {
                    self.visit_properties(keys, values, &path);
                }
                (Some(Nested::ListOfKeys(keys)), Value::Array(items)) => {
                    for (index, item) in items.iter().enumerate() {
                        if let Value::Object(values) = item {
                            self.visit_properties(keys, values, &path.clone().index(index));
                        }
                    }
                }
                _ => {}
            }
        }
    }
}

/// Returns the configuration of `provider` from the first resource that uses it. Used for
/// parameters, which have no provider configuration of their own.
fn configured_for(
    provider: &Arc<dyn Provider>,
    registry: &Registry,
    difference: &Difference,
    values: &ParameterValues,
) -> Option<ResolvedConfig> {
    let mut definitions = difference
        .set
        .iter()
        .filter_map(|it| it.definition.as_ref());
    let found = definitions.find_map(|definition| {
        let candidate = registry.provider(&definition.type_name)?;
        if !Arc::ptr_eq(candidate, provider) {
            return None;
        }
        let schema = registry.schema(&definition.type_name);
        ResolvedConfig::resolve(config::declared_config(schema, &definition.body)?, values)
    });
    found.or_else(|| {
        let source = provider.schemas().first()?.source.as_deref()?;
        ResolvedConfig::from_delegation(source, values)
    })
}

/// Returns whether the property, or any nested property, has a custom constraint.
fn has_custom_constraint(schema: &PropertySchema) -> bool {
    let custom = |constraint: &Constraint| matches!(constraint, Constraint::Custom(_));
    schema.constraints.iter().any(custom)
        || match &schema.nested {
            Some(Nested::Keys(keys) | Nested::ListOfKeys(keys)) => {
                keys.iter().any(has_custom_constraint)
            }
            Some(Nested::EachOf(_)) | None => false,
        }
}

fn warning(detail: &str, location: v1::Problem, constraints: &BTreeSet<String>) -> v1::Problem {
    let names: Vec<&str> = constraints.iter().map(String::as_str).collect();
    let of = if names.is_empty() {
        String::new()
    } else {
        format!(" ({})", names.join(", "))
    };
    v1::Problem {
        severity: "warning".to_owned(),
        message: format!("some custom constraints could not be checked{of}: {detail}"),
        code: ProblemCode::ConstraintNotChecked.to_string(),
        ..location
    }
}

/// Formats a value for a message, truncating long values.
fn quote_value(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(MAX_QUOTED_CHARS) {
        None => text,
        Some((end, _)) => format!("{}…", &text[..end]),
    }
}

#[cfg(test)]
mod tests;
