//! Custom constraints: whether there is outside what a value names, such as a flavour. Providers are asked when nothing else is
//! wrong with a submission, of what it changes, and of each value once.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    fmt,
    sync::Arc,
    time::Duration,
};

use anneal_definition::{
    self as template, CustomCheck, Evaluator, Frontend, Limits, ParameterValues,
};
use anneal_definition::{ProblemCode, ProblemMessage};
use anneal_proto::v1;
use anneal_provider::{
    Checked, Constraint, Nested, PropertyPath, PropertySchema, Provider, Registry, TypeSchema,
    Values,
};
use anneal_resource::{
    config::{self, Configured},
    secrets::masked,
};
use anneal_statemachine::{command::Difference, digest::Digest};
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use super::{
    define::{NothingKnown, PROBLEMS_LISTED, RESOURCE_STEPS, steps},
    prepare::Compiler,
    refusal::{self, Invalid, Refused},
};

/// Questions that providers are asked at a time.
const AT_A_TIME: usize = 32;
/// What has no answer by then is not known: a user waits for it.
const ANSWERED_WITHIN: Duration = Duration::from_secs(20);
/// Values that are asked about for one submission; the rest is not known.
const MOST: usize = 10_000;
/// Characters of a value that a message repeats.
const SHOWN_CHARACTERS: usize = 40;

/// Who checks which custom constraint. Of providers that can check the same one, the first by its types is asked.
#[derive(Clone, Default)]
pub struct Checkers(BTreeMap<&'static str, Arc<dyn Provider>>);

impl Checkers {
    /// Those among the providers of a registry.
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
}

/// What providers are to be asked about a submission.
#[derive(Clone, Default)]
pub struct Questions {
    questions: Vec<Question>,
    /// How the providers are configured that are asked.
    configured: Vec<Arc<Configured>>,
    /// Constraints and values that are asked about already, and of which of these.
    asked: HashSet<(usize, String, String)>,
    /// Some are beyond [`MOST`].
    is_cut: bool,
}

#[derive(Clone)]
struct Question {
    provider: Arc<dyn Provider>,
    configured: Arc<Configured>,
    constraint: String,
    value: Value,
    place: Place,
}

/// Where a value is given.
#[derive(Clone)]
struct Place {
    problem: v1::Problem,
    /// The resource and what of it, if the position is still to be found.
    property: Option<(String, PropertyPath)>,
    secret: bool,
    /// What the template says of the constraint.
    description: Option<String>,
}

/// What providers said against a submission.
#[derive(Default)]
pub struct Answers {
    refused: Vec<(Place, ProblemMessage)>,
    /// By the reason for which it is not known: where first, and constraints.
    not_known: BTreeMap<String, (v1::Problem, BTreeSet<String>)>,
}

impl fmt::Debug for Questions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} questions", self.questions.len())
    }
}

impl Questions {
    /// What to ask about the parameters and resources that a change sets. `document`: the name of the text. `values`: all parameter
    /// values, with the secrets of providers.
    ///
    /// # Errors
    /// [`Refused::Invalid`]: a parameter names a constraint that no provider knows.
    pub(crate) fn about(
        compiler: &Compiler,
        document: &str,
        difference: &Difference,
        parameters: Vec<CustomCheck>,
        values: &ParameterValues,
    ) -> Result<Self, Refused> {
        let (registry, checkers) = (&*compiler.registry, &compiler.checkers);
        let mut questions = Self::default();
        let unknown = parameters
            .iter()
            .filter(|it| !checkers.0.contains_key(it.constraint.as_str()));
        let problems: Vec<v1::Problem> = unknown.map(|it| no_such(checkers, it)).collect();
        if !problems.is_empty() {
            let total = problems.len();
            return Err(Invalid { problems, total }.into());
        }
        if difference.parameters.is_some() {
            for check in parameters {
                let place = Place {
                    problem: refusal::problem(&check.given),
                    property: None,
                    secret: check.hidden,
                    description: check.description,
                };
                let checker = checkers.0.get(check.constraint.as_str());
                let asked_of =
                    checker.and_then(|it| configured_for(it, registry, difference, values));
                let asked_of = questions.configured(asked_of.unwrap_or_default());
                questions.ask(
                    checkers,
                    &check.constraint,
                    &check.value,
                    (asked_of, &place),
                );
            }
        }
        questions.add_resources(
            &*compiler.frontend,
            registry,
            checkers,
            document,
            difference,
            values,
        )?;
        Ok(questions)
    }

    fn add_resources(
        &mut self,
        evaluator: &dyn Evaluator,
        registry: &Registry,
        checkers: &Checkers,
        document: &str,
        difference: &Difference,
        values: &ParameterValues,
    ) -> Result<(), Refused> {
        let has_any = |schema: &&TypeSchema| schema.properties.iter().any(asks);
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
                .evaluate_partial(&definition.body, &NothingKnown)
                .map_err(|error| Refused::Internal(error.to_string()))?;
            let configured = config::said(Some(schema), &definition.body);
            let configured = configured.and_then(|said| Configured::of(said, values));
            let asked_of = self.configured(configured.unwrap_or_default());
            let mut asking = Asking {
                questions: self,
                checkers,
                asked_of,
                place: Place {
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
            asking.properties(&schema.properties, &known.properties, &path);
        }
        Ok(())
    }

    /// The number of a configuration among those that providers are asked with.
    fn configured(&mut self, configured: Configured) -> usize {
        let mut known = self.configured.iter();
        if let Some(number) = known.position(|it| it.config == configured.config) {
            return number;
        }
        self.configured.push(Arc::new(configured));
        self.configured.len() - 1
    }

    /// Asks about a value, of a list about each item. Nothing and the empty text are no values.
    fn ask(
        &mut self,
        checkers: &Checkers,
        constraint: &str,
        value: &Value,
        (asked_of, place): (usize, &Place),
    ) {
        match value {
            Value::Null => return,
            Value::String(text) if text.is_empty() => return,
            Value::Array(items) => {
                let ask = |item| self.ask(checkers, constraint, item, (asked_of, place));
                return items.iter().for_each(ask);
            }
            _ => {}
        }
        let Some(provider) = checkers.0.get(constraint) else {
            return;
        };
        if !self
            .asked
            .insert((asked_of, constraint.to_owned(), value.to_string()))
        {
            return;
        }
        if self.questions.len() >= MOST {
            self.is_cut = true;
            return;
        }
        self.questions.push(Question {
            provider: Arc::clone(provider),
            configured: Arc::clone(&self.configured[asked_of]),
            constraint: constraint.to_owned(),
            value: value.clone(),
            place: place.clone(),
        });
    }

    /// Asks the providers, many at a time.
    pub async fn answers(self) -> Answers {
        self.answers_within(ANSWERED_WITHIN).await
    }

    async fn answers_within(self, time: Duration) -> Answers {
        let until = Instant::now() + time;
        let ask = |question: Question| async move {
            let Question {
                provider,
                configured,
                constraint,
                value,
                ..
            } = &question;
            let answer = provider.check_constraint(&configured.config, constraint, value);
            let answer = timeout_at(until, answer).await.unwrap_or_else(|_| {
                Checked::NotKnown(format!("no answer within {} seconds", time.as_secs()))
            });
            (question, answer)
        };
        let mut answers = Answers::default();
        let mut given = stream::iter(self.questions).map(ask).buffered(AT_A_TIME);
        while let Some((question, answer)) = given.next().await {
            answers.add(question, answer);
        }
        if self.is_cut {
            let reason = format!("more than {MOST} different values");
            answers.not_known.insert(reason, Default::default());
        }
        answers
    }
}

impl Answers {
    /// Whether every value is as it should be.
    pub fn is_empty(&self) -> bool {
        self.refused.is_empty() && self.not_known.is_empty()
    }

    fn add(&mut self, question: Question, answer: Checked) {
        let Question {
            configured,
            constraint,
            value,
            place,
            ..
        } = question;
        let answer = match answer {
            Checked::Fits => Checked::Fits,
            Checked::Refused(why) => Checked::Refused(masked(why, &configured.secrets)),
            Checked::NotKnown(why) => Checked::NotKnown(masked(why, &configured.secrets)),
        };
        match answer {
            Checked::Fits => {}
            Checked::Refused(why) => {
                let shown = shown(&value);
                let message = match place.secret {
                    // What the provider says may repeat it.
                    true => format!("the value does not satisfy custom_constraint: {constraint}"),
                    false => {
                        format!("{shown} does not satisfy custom_constraint: {constraint}: {why}")
                    }
                };
                let message = ProblemCode::ConstraintViolated
                    .message(message)
                    .with("constraint", "custom_constraint")
                    .with_optional("value", (!place.secret).then_some(shown))
                    .described(place.description.as_deref());
                self.refused.push((place, message));
            }
            Checked::NotKnown(why) => {
                let (_, constraints) = self
                    .not_known
                    .entry(why)
                    .or_insert_with(|| (place.problem, BTreeSet::new()));
                constraints.insert(constraint);
            }
        }
    }

    /// What is not known, as warnings. `document`: the text, to find places in it.
    ///
    /// # Errors
    /// [`Refused::Invalid`]: every value that is refused.
    pub fn told(
        self,
        frontend: &dyn Frontend,
        document: &[u8],
        limits: &Limits,
    ) -> Result<Vec<v1::Problem>, Refused> {
        if self.refused.is_empty() {
            let warnings = self.not_known.into_iter();
            return Ok(warnings
                .map(|(why, (place, names))| warning(&why, place, &names))
                .collect());
        }
        let total = self.refused.len();
        let places = frontend.locator(str::from_utf8(document).unwrap_or_default(), limits);
        let told = self.refused.into_iter().take(PROBLEMS_LISTED);
        let problems = told.map(|(place, message)| {
            let mut problem = v1::Problem {
                message: message.text,
                code: ProblemCode::ConstraintViolated.to_string(),
                arguments: message.arguments,
                ..place.problem
            };
            if let Some(property) = &place.property {
                problem.field = format!("resources.{}.{}", property.0, property.1);
                if let Some(found) = places.find(&steps(property), RESOURCE_STEPS) {
                    (problem.line, problem.column) = (found.line, found.column);
                }
            }
            problem
        });
        let problems = problems.collect();
        Err(Invalid { problems, total }.into())
    }
}

/// The way through the properties of one resource.
struct Asking<'q> {
    questions: &'q mut Questions,
    checkers: &'q Checkers,
    /// The number of the configuration of the resource's provider.
    asked_of: usize,
    place: Place,
}

impl Asking<'_> {
    fn properties(&mut self, schemas: &[PropertySchema], values: &Values, path: &PropertyPath) {
        for schema in schemas.iter().filter(|schema| asks(schema)) {
            let Some(value) = values.get(&schema.name) else {
                continue;
            };
            let path = path.clone().name(&schema.name);
            for constraint in &schema.constraints {
                let Constraint::Custom(constraint) = constraint else {
                    continue;
                };
                let mut place = self.place.clone();
                place.secret |= schema.secret;
                place.property.iter_mut().for_each(|it| it.1 = path.clone());
                let asked_of = (self.asked_of, &place);
                self.questions
                    .ask(self.checkers, constraint, value, asked_of);
            }
            match (&schema.nested, value) {
                (Some(Nested::Keys(keys)), Value::Object(values)) => {
                    self.properties(keys, values, &path);
                }
                (Some(Nested::ListOfKeys(keys)), Value::Array(items)) => {
                    for (index, item) in items.iter().enumerate() {
                        if let Value::Object(values) = item {
                            self.properties(keys, values, &path.clone().index(index));
                        }
                    }
                }
                _ => {}
            }
        }
    }
}

/// How a provider is configured for the first resource that has it: a parameter does not say for which it is.
fn configured_for(
    provider: &Arc<dyn Provider>,
    registry: &Registry,
    difference: &Difference,
    values: &ParameterValues,
) -> Option<Configured> {
    let mut definitions = difference
        .set
        .iter()
        .filter_map(|it| it.definition.as_ref());
    let found = definitions.find_map(|definition| {
        let its = registry.provider(&definition.type_name)?;
        if !Arc::ptr_eq(its, provider) {
            return None;
        }
        let schema = registry.schema(&definition.type_name);
        Configured::of(config::said(schema, &definition.body)?, values)
    });
    found.or_else(|| {
        let source = provider.schemas().first()?.source.as_deref()?;
        Configured::of_rights(source, values)
    })
}

/// Whether a property has a custom constraint, or anything in it.
fn asks(schema: &PropertySchema) -> bool {
    let custom = |constraint: &Constraint| matches!(constraint, Constraint::Custom(_));
    schema.constraints.iter().any(custom)
        || match &schema.nested {
            Some(Nested::Keys(keys) | Nested::ListOfKeys(keys)) => keys.iter().any(asks),
            Some(Nested::EachOf(_)) | None => false,
        }
}

fn no_such(checkers: &Checkers, check: &CustomCheck) -> v1::Problem {
    let checked = checkers.0.keys().copied();
    let known: BTreeSet<&str> = checked.chain(template::text_constraints()).collect();
    let known: Vec<&str> = known.into_iter().collect();
    let nearest = anneal_provider::nearest(&check.constraint, known.iter().copied());
    v1::Problem {
        message: format!(
            "unknown custom constraint {:?}; there are {}",
            check.constraint,
            known.join(", ")
        ),
        suggestion: nearest.unwrap_or_default().to_owned(),
        code: ProblemCode::UnknownConstraint.to_string(),
        arguments: [("name".to_owned(), check.constraint.clone())].into(),
        ..refusal::problem(&check.declared)
    }
}

fn warning(why: &str, place: v1::Problem, constraints: &BTreeSet<String>) -> v1::Problem {
    let names: Vec<&str> = constraints.iter().map(String::as_str).collect();
    let of = match names.is_empty() {
        true => String::new(),
        false => format!(" ({})", names.join(", ")),
    };
    v1::Problem {
        severity: "warning".to_owned(),
        message: format!("not every custom constraint could be checked{of}: {why}"),
        code: ProblemCode::ConstraintNotChecked.to_string(),
        ..place
    }
}

/// The value in a message.
fn shown(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(SHOWN_CHARACTERS) {
        None => text,
        Some((end, _)) => format!("{}…", &text[..end]),
    }
}

#[cfg(test)]
mod tests;
