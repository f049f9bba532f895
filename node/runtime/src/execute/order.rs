//! From a duty to a question for a provider: definition, values, what there was before, and the surroundings.
//!
//! Reads rows; decides nothing that `facts` has not. Knows nothing of how the call is made.

use std::path::Path;
use std::sync::Arc;

use anneal_definition::{EvaluateError, Evaluator, body::external_id};
use anneal_provider::{
    ActionKind, Aim, Applied, ApplyRequest, BootTime, CallContext, Certain, Heard, ImportRequest,
    LookUpRequest, Prior, Progress, Provider, ReadRequest, Registry, Seals, Signal,
    Values as Properties, shown_id,
};
use anneal_resource::{
    config::{self, Configured},
    parameters::read_parameters,
    refer::question,
    secrets::{Secrets, masked, texts_at, texts_of},
    values::{Produced, Stored, Unreadable, Values, canonical},
};
use anneal_statemachine::command::{ActionResult, Done, Existing, Looked};
use anneal_statemachine::digest::fingerprint;
use anneal_statemachine::row::{Action, DefinitionRow};
use anneal_store::{cluster_id::when_made, replica::Rows};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::before::Before;
use super::call::{Ask, Said};
use super::facts::{Behind, Facts, NotBegun, Walked};
use super::verdict::{self, Sought, Used};
use super::{import, nested, refer, signals};

/// What all calls of one engine have in common.
#[derive(Clone)]
pub struct Surroundings {
    /// Computes the properties of a definition.
    pub evaluator: Arc<dyn Evaluator>,
    /// The providers.
    pub registry: Arc<Registry>,
    /// Names the cluster in what providers tag.
    pub cluster_id: Arc<str>,
    /// Where engines of this host share records and locks.
    pub host_dir: Arc<Path>,
    /// With what the records there are sealed.
    pub seals: Seals,
    /// The end of the lease.
    pub lease: watch::Receiver<BootTime>,
    /// Where what runs elsewhere signals resources.
    pub signal_url: Arc<str>,
    /// Finds the dependents that a replacement affects.
    pub replaced_along: super::ReplacedAlong,
}

/// Properties with all values put in, at most: a scalar of the default bound fits, and a report with them fits into a log
/// entry.
const MAX_PROPERTIES_BYTES: usize = 20 << 20;

/// A question ready to be asked.
pub(crate) struct Order {
    /// What memory said.
    pub(crate) facts: Facts,
    /// Whom to ask.
    pub(crate) provider: Arc<dyn Provider>,
    registry: Arc<Registry>,
    evaluator: Arc<dyn Evaluator>,
    definition: Arc<DefinitionRow>,
    properties: Properties,
    used: Option<Used>,
    /// What is secret among properties that a look is not told, since they may not be those of the lost action.
    secrets: Secrets,
    /// What is certain of the aim of a look although its inputs are not known any more, and the names of the rest.
    certain: Option<(Properties, Vec<String>)>,
    configured: Configured,
    /// The id of the object that it only stands for.
    external_id: Option<String>,
    before: Before,
    /// What it was signalled, if it waits for that.
    signals: Vec<Signal>,
    /// By what it is known, if it stands for a nested stack.
    nested_id: Option<String>,
}

/// What became of preparing an order.
pub(crate) enum Prepared {
    /// Ask.
    Ask(Box<Order>),
    /// There is nothing to ask: this is how it ended.
    Ended(ActionResult),
}

impl Order {
    /// Prepares one.
    ///
    /// # Errors
    /// If rows can't be read; the member is about to stop then.
    pub(crate) fn prepare(
        surroundings: &Surroundings,
        rows: &Rows<'_>,
        definition: Arc<DefinitionRow>,
        facts: Facts,
        walked: &Walked,
    ) -> std::io::Result<Prepared> {
        let type_name = &definition.type_name;
        let Some(provider) = surroundings.registry.provider(type_name) else {
            let reason = NotBegun::NoProvider(type_name.clone());
            return Ok(Prepared::Ended(verdict::declined(reason.to_string())));
        };
        let before = Before::read(rows, &facts)?;
        let signals = signals::read(rows, &facts)?;
        let nested_id = nested::id(&surroundings.cluster_id, rows, &definition, &facts)?;
        let mut order = Self {
            provider: Arc::clone(provider),
            registry: Arc::clone(&surroundings.registry),
            evaluator: Arc::clone(&surroundings.evaluator),
            properties: Properties::new(),
            used: None,
            secrets: Secrets::default(),
            certain: None,
            configured: Configured::default(),
            external_id: external_id(&definition.body),
            before,
            signals,
            nested_id,
            facts,
            definition,
        };
        if let Some(result) = order.keep_off(rows)? {
            return Ok(Prepared::Ended(result));
        }
        let moved_from = order.moved_from(rows)?;
        if moved_from.is_some() && order.facts.assignment.action == Action::Update {
            let because = "the place that its provider is configured for";
            return Ok(Prepared::Ended(verdict::replaced(because)));
        }
        let made_from = moved_from.as_ref().unwrap_or(&*order.definition);
        let schema = surroundings.registry.schema(&made_from.type_name);
        let parameters = order.facts.parameters;
        match Configured::read(rows, schema, &made_from.body, parameters)? {
            Some(configured) => order.configured = configured,
            None => {
                let reason = "the secrets of its provider's configuration are not there";
                return Ok(Prepared::Ended(verdict::declined(reason)));
            }
        }
        let ended = match order.facts.assignment.action {
            Action::Delete => {
                order.secrets_of_made(rows, walked)?;
                None
            }
            Action::Create | Action::Update => order.evaluate(rows, walked)?,
            Action::Look => order.prepare_look(rows, walked)?,
        };
        if moved_from.is_some() {
            // What is found is where it was, not what the lost update aimed at.
            order.forget_aim();
        }
        Ok(match ended {
            Some(result) => Prepared::Ended(result),
            None => Prepared::Ask(Box::new(order)),
        })
    }

    /// How an action ends that would touch what somebody else has made.
    fn keep_off(&self, rows: &Rows<'_>) -> std::io::Result<Option<ActionResult>> {
        let facts = &self.facts;
        let stands_for = |digest| {
            let definition = rows.definition(digest)?;
            Ok::<_, std::io::Error>(definition.and_then(|it| external_id(&it.body)))
        };
        let left_alone = || Some(ActionResult::Done(Done::default()));
        Ok(match facts.assignment.action {
            Action::Delete if self.external_id.is_some() => left_alone(),
            // Its resource stands for this very object by now.
            Action::Delete => match (facts.desired, &facts.assignment.physical_id) {
                (Some(desired), Some(id)) if desired != facts.assignment.definition => {
                    let referred = stands_for(desired)?;
                    referred
                        .filter(|it| **it == *shown_id(id))
                        .and_then(|_| left_alone())
                }
                _ => None,
            },
            Action::Update if facts.traits.is_reference() || self.external_id.is_some() => {
                let before = stands_for(facts.made_from)?;
                (before != self.external_id).then(|| verdict::replaced("external_id"))
            }
            _ => None,
        })
    }

    /// What the object was made from, if it is in another place than the one that the definition means now.
    fn moved_from(&self, rows: &Rows<'_>) -> std::io::Result<Option<DefinitionRow>> {
        let assignment = &self.facts.assignment;
        let updates = assignment.lost_action.unwrap_or(assignment.action) == Action::Update;
        let schema = self.registry.schema(&self.definition.type_name);
        let configured = schema.is_some_and(|schema| schema.source.is_some());
        if !updates || !configured || self.facts.made_from == assignment.definition {
            return Ok(None);
        }
        let made_from = rows.definition(self.facts.made_from)?;
        Ok(made_from.filter(|made_from| {
            let before = config::open(schema, &made_from.body);
            let now = config::open(schema, &self.definition.body);
            before != now && !self.provider.is_same_place(&before, &now)
        }))
    }

    /// Whatever a look finds is not what the lost action aimed at.
    fn forget_aim(&mut self) {
        if let Some(used) = self.used.take() {
            self.secrets = used.secrets;
        }
        self.certain = None;
    }

    /// Every value that the definition refers to, as far as it is there.
    fn values(
        &self,
        rows: &Rows<'_>,
        walked: &Walked,
    ) -> std::io::Result<Result<Values, Unreadable>> {
        let sources = &self.facts.sources;
        let mut failed = None;
        let values = Values::collect(
            self.facts.assignment.stack.to_string(),
            &self.definition.references,
            &walked.produced,
            |reference| {
                let (_, source) = sources.iter().find(|(asked, _)| asked == reference)?;
                let stored = rows.attribute((*source)?, reference.attribute.as_ref());
                Some(
                    stored
                        .unwrap_or_else(|error| {
                            failed = Some(error);
                            None
                        })
                        .map(Stored::from),
                )
            },
        );
        match failed {
            Some(error) => Err(error),
            None => Ok(values),
        }
    }

    fn evaluate(
        &mut self,
        rows: &Rows<'_>,
        walked: &Walked,
    ) -> std::io::Result<Option<ActionResult>> {
        let values = match self.values(rows, walked)? {
            Ok(values) => values,
            Err(unreadable) => return Ok(Some(verdict::refused(unreadable.to_string()))),
        };
        let evaluated = match self.evaluator.evaluate(&self.definition.body, &values) {
            Ok(evaluated) => evaluated,
            Err(error @ (EvaluateError::NotKnown(_) | EvaluateError::StackIdNotKnown)) => {
                return Ok(Some(verdict::declined(error.to_string())));
            }
            Err(error) => return Ok(Some(verdict::refused(error.to_string()))),
        };
        let properties = serde_json::Value::Object(evaluated.properties);
        let bytes = canonical(&properties);
        if bytes.len() > MAX_PROPERTIES_BYTES {
            return Ok(Some(verdict::refused(format!(
                "its properties come to {} MiB with all values put in; at most {} MiB can be",
                bytes.len() >> 20,
                MAX_PROPERTIES_BYTES >> 20
            ))));
        }
        let secrets = self.secrets(rows, &values, &properties, &evaluated.sensitive)?;
        self.used = Some(Used {
            properties: Some(bytes),
            inputs: values.inputs().to_vec(),
            secrets,
        });
        if let serde_json::Value::Object(properties) = properties {
            self.properties = properties;
        }
        Ok(None)
    }

    /// An object is looked at and deleted by what it was made from: secrets in that must not show in what is said.
    fn secrets_of_made(&mut self, rows: &Rows<'_>, walked: &Walked) -> std::io::Result<()> {
        let Some(made_from) = &self.before.properties else {
            return Ok(());
        };
        let Ok(values) = self.values(rows, walked)? else {
            return Ok(());
        };
        if let Ok(evaluated) = self
            .evaluator
            .evaluate_partial(&self.definition.body, &values)
        {
            let made_from = serde_json::Value::Object(made_from.clone());
            let secrets = self.secrets(rows, &values, &made_from, &evaluated.sensitive)?;
            self.used = Some(Used {
                secrets,
                ..Used::default()
            });
        }
        Ok(())
    }

    /// The texts that must not come out: what is secret among the properties as it stands there, and what that may have
    /// been put together from.
    fn secrets(
        &self,
        rows: &Rows<'_>,
        values: &Values,
        properties: &serde_json::Value,
        sensitive: &[String],
    ) -> std::io::Result<Secrets> {
        if sensitive.is_empty() {
            return Ok(Secrets::default());
        }
        let mut texts = texts_at(properties, sensitive);
        let mut add = |secret: &serde_json::Value| texts.extend(texts_of(secret));
        values.sensitive().for_each(&mut add);
        if let Some(parameters) = self.facts.parameters {
            let stored = rows.blob(parameters)?.unwrap_or_default();
            // Unreadable ones were never put into a definition.
            let parameters = read_parameters(&stored).unwrap_or_default();
            let hidden = parameters.values().filter(|parameter| parameter.hidden);
            hidden.for_each(|parameter| add(&parameter.value));
        }
        Ok(Secrets {
            texts,
            at: sensitive.to_vec(),
        })
    }

    /// The aim of a look is known if what the lost action used can be put together again: the fingerprint tells.
    fn prepare_look(
        &mut self,
        rows: &Rows<'_>,
        walked: &Walked,
    ) -> std::io::Result<Option<ActionResult>> {
        let lost = self.facts.assignment.lost_action;
        if !matches!(lost, Some(Action::Create | Action::Update)) {
            self.secrets_of_made(rows, walked)?;
            self.secrets = self
                .used
                .take()
                .map(|used| used.secrets)
                .unwrap_or_default();
            return Ok(None);
        }
        let unknown = self.evaluate(rows, walked)?.is_some();
        if !unknown && self.import().is_some() {
            return Ok(None);
        }
        let inputs = self.used.as_ref().map_or(&[][..], |used| &used.inputs);
        let definition = self.facts.assignment.definition;
        let found = fingerprint(definition, &self.definition.references, inputs);
        let known = match (self.facts.assignment.aim, &self.facts.lost_behind) {
            // It was to be built on just what is there.
            (None, Some(Behind::These(required))) => {
                let mut sources = self.facts.sources.iter();
                sources.all(|(_, source)| source.is_some_and(|source| required.contains(&source)))
            }
            (aim, _) => aim == Some(found),
        };
        if unknown || !known {
            self.secrets = self
                .used
                .take()
                .map(|used| used.secrets)
                .unwrap_or_default();
            self.certain = self.certain();
        }
        Ok(None)
    }

    /// The properties that refer to nothing are those of the lost action, whatever has changed since.
    fn certain(&self) -> Option<(Properties, Vec<String>)> {
        let stack = self.facts.assignment.stack.to_string();
        let nothing = Values::collect(stack, &[], &Produced::default(), |_| None).ok()?;
        let evaluated = self
            .evaluator
            .evaluate_partial(&self.definition.body, &nothing)
            .ok()?;
        let top = |pointer: &String| {
            let name = pointer.split('/').nth(1).unwrap_or_default();
            name.replace("~1", "/").replace("~0", "~")
        };
        let mut left_out: Vec<String> = evaluated.unknown.iter().map(top).collect();
        left_out.sort();
        left_out.dedup();
        let mut properties = evaluated.properties;
        properties.retain(|name, _| left_out.binary_search(name).is_err());
        Some((properties, left_out))
    }

    /// The question.
    pub(crate) fn ask(&self) -> Ask<'_> {
        let type_name = &*self.definition.type_name;
        let prior = self.prior();
        if let Some(object) = self.import() {
            if object.is_whatever_is_left() {
                return Ask::Adopt(LookUpRequest {
                    type_name,
                    properties: Some(&self.properties),
                });
            }
            return Ask::Import(ImportRequest {
                type_name,
                physical_id: &object.physical_id,
                properties: &self.properties,
                private: &object.private,
            });
        }
        if let Some(id) = &self.external_id {
            return Ask::Refer(question(type_name, id, &self.properties, prior));
        }
        match self.facts.assignment.action {
            Action::Create => Ask::Apply(ApplyRequest::Create {
                type_name,
                properties: &self.properties,
            }),
            Action::Update => {
                let update = ApplyRequest::Update {
                    type_name,
                    prior,
                    properties: &self.properties,
                    heard: self.facts.awaits.as_ref().map(|awaits| Heard {
                        signals: &self.signals,
                        time_is_over: awaits.is_over,
                    }),
                };
                match self.facts.no_update {
                    true => Ask::Replace(update),
                    false => Ask::Apply(update),
                }
            }
            Action::Delete => Ask::Apply(ApplyRequest::Delete {
                type_name,
                prior,
                half_made: self.facts.half_made,
            }),
            Action::Look => Ask::Look(ReadRequest {
                type_name,
                prior,
                aim: self.facts.assignment.lost_action.map(|lost| Aim {
                    action: kind(lost),
                    properties: self.used.as_ref().map(|_| &self.properties),
                    certain: self.certain.as_ref().map(|(properties, left_out)| Certain {
                        properties,
                        left_out,
                    }),
                }),
            }),
        }
    }

    /// The object that is taken over: also where that was begun before, and nobody knows how it ended.
    fn import(&self) -> Option<&Existing> {
        let assignment = &self.facts.assignment;
        let creates = assignment.lost_action.unwrap_or(assignment.action) == Action::Create;
        let object = self.facts.import.as_ref();
        object.filter(|object| {
            // What was taken over from a lost cluster, or made since there was nothing, carries this instance's mark: it is looked
            // for as any other.
            let looks = assignment.action == Action::Look && object.is_whatever_is_left();
            creates && self.used.is_some() && !looks
        })
    }

    /// Who has made what is in the way may want it to be this resource's.
    fn say_how_to_import(&self, applied: Applied) -> Applied {
        let Applied::Conflict {
            physical_id,
            message,
        } = applied
        else {
            return applied;
        };
        let (stack, resource) = (&self.facts.stack_name, &self.facts.assignment.name);
        Applied::Conflict {
            message: format!(
                "{message}. To have it taken over: `anneal stack import {stack} {resource} {physical_id}`; after a lost cluster, \
                 `anneal up --adopt` does that for all"
            ),
            physical_id,
        }
    }

    fn prior(&self) -> Prior<'_> {
        Prior {
            properties: self.before.properties.as_ref(),
            attributes: Some(&self.before.attributes),
            physical_id: self.facts.assignment.physical_id.as_deref(),
            private: &self.before.private,
        }
    }

    /// Whether its call can be cut off half-way without harm.
    pub(crate) fn cancels_safely(&self) -> bool {
        let schema = self.registry.schema(&self.definition.type_name);
        schema.is_some_and(|schema| schema.may_cut_off(&self.properties))
    }

    /// What the call is told of its surroundings.
    pub(crate) fn context(
        &self,
        surroundings: &Surroundings,
        not_after: BootTime,
        cancel: CancellationToken,
        progress: Option<Arc<dyn Progress>>,
    ) -> CallContext {
        let cluster = |instance| when_made(&surroundings.cluster_id, instance);
        let assignment = &self.facts.assignment;
        let (origin, instance, key) = (assignment.origin, assignment.instance, assignment.key);
        let action = assignment.lost_action.unwrap_or(assignment.action);
        CallContext {
            instance_id: format!("{}-{origin}", cluster(origin)),
            idempotency_key: format!("{}-{instance}-{action}-{key}", cluster(instance)),
            fencing_token: assignment.token.0,
            host_bound: self.facts.traits.host_bound || self.facts.is_told_here,
            stack: self.facts.stack_name.clone(),
            resource: assignment.name.clone(),
            not_after,
            lease: surroundings.lease.clone(),
            cancel,
            host_dir: Arc::clone(&surroundings.host_dir),
            seals: surroundings.seals.clone(),
            signal_url: Arc::clone(&surroundings.signal_url),
            config: Arc::clone(&self.configured.config),
            nested_id: self.nested_id.clone(),
            progress,
        }
    }

    /// What a provider says of the action, for people.
    pub(crate) fn without_secrets(&self, text: String) -> String {
        let used = self.used.iter().flat_map(|used| &used.secrets.texts);
        let all = used
            .chain(&self.secrets.texts)
            .chain(&self.configured.secrets);
        masked(text, &all.cloned().collect::<Vec<_>>())
    }

    /// The end of the action, from the provider's answer.
    pub(crate) fn end(mut self, said: Said) -> ActionResult {
        let secrets = self.configured.secrets.iter();
        self.secrets.texts.extend(secrets.clone().cloned());
        let asked = !matches!(said, Said::Observed(_));
        if asked || self.used.is_some() {
            let used = self.used.get_or_insert_default();
            used.secrets.texts.extend(secrets.cloned());
        }
        let schema = self.registry.schema(&self.definition.type_name);
        let schema = schema.expect("a type with a provider has a schema");
        match said {
            Said::Imported(applied) => import::result(schema, &self.facts, self.used, applied),
            Said::Applied(Ok(Applied::NeedsReplace { because })) if self.before.is_fresh_import => {
                verdict::refused(import::not_replaced(&because))
            }
            Said::Applied(answer) => {
                let answer = answer.map(|applied| self.say_how_to_import(applied));
                let imports = self.import().is_some();
                let mut used = self.used.unwrap_or_default();
                if !imports {
                    return verdict::of_apply(schema, used, answer);
                }
                // It is as it was found: what is wanted of it comes with an update.
                used.properties = None;
                let ended = verdict::of_apply(schema, used, answer);
                match self.facts.assignment.action {
                    Action::Look => verdict::looked_by_import(ended),
                    _ => ended,
                }
            }
            Said::Observed(answer) if self.external_id.is_some() => {
                let id = self.external_id.unwrap_or_default();
                refer::of_answer(schema, self.used.unwrap_or_default(), &id, answer)
            }
            Said::Observed(answer) => {
                let sought = match self.facts.assignment.lost_action {
                    None => Sought::Made(self.secrets),
                    Some(_) => self
                        .used
                        .map_or(Sought::Unknown(self.secrets), Sought::Aimed),
                };
                match verdict::of_look(schema, sought, answer) {
                    ActionResult::Looked(Looked::CannotLook { .. })
                        if self.facts.lost_behind == Some(Behind::Nothing) =>
                    {
                        ActionResult::Looked(Looked::Absent)
                    }
                    found => found,
                }
            }
        }
    }
}

fn kind(action: Action) -> ActionKind {
    match action {
        Action::Create => ActionKind::Create,
        Action::Update | Action::Look => ActionKind::Update,
        Action::Delete => ActionKind::Delete,
    }
}
