//! Goes through what a difference touches and, from there, through whatever refers to it: each resource when what it
//! refers to has been weighed. What no change reaches is unchanged.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque},
    sync::Arc,
};

use anneal_definition::{Evaluator, Lookup, ParameterValues};
use anneal_proto::v1;
use anneal_provider::{Made, Provider, Registry, TypeSchema, Values, is_hosted};
use anneal_resource::config::{self, Configured};
use anneal_statemachine::{
    command::{Definition, DeletionPolicy, Policy, Reference},
    digest::Digest,
    id::{InstanceId, StackId, Text},
    row::{InstanceRow, Observed},
    view::Phase,
};
use anneal_store::replica::Replica;
use bytes::Bytes;

use super::{
    ahead::Ahead,
    change::VALUES_BYTES,
    indirect, protected_among,
    refresh::Refreshed,
    taken::{self, Taken},
    weigh::{There, Weighed, evaluate},
};
use crate::submit::{
    Compiler, PAGE, Prepared, Refused, StackNow, Stored as _, read_parameters,
    values::{Secret, StackValues},
};

/// A resource is weighed again when something that it refers to turns out to change. Circles there are none; this
/// often is enough for any order in which the news may come.
const WEIGHED_AGAIN: u32 = 3;

const ON_HOLD: &str = "it is on hold until a person decides: anneal resource resolve";

/// The outcome of a walk.
pub(super) struct Foreseen {
    /// In the order of names.
    pub(super) resources: Vec<v1::PreviewResource>,
    /// Digests of the values that would be changed in objects of Terraform's providers.
    pub(super) found: Vec<Digest>,
    /// Why no plan of this can be applied: a provider has given none.
    pub(super) unplanned: Option<Refused>,
}

pub(super) struct Walk<'a> {
    pub(super) evaluator: &'a dyn Evaluator,
    registry: &'a Registry,
    replica: &'a Replica,
    base: Option<StackNow>,
    /// What the difference sets: the definition, or that a condition leaves it out.
    set: HashMap<Text, Option<Definition>>,
    order: Vec<Text>,
    remove: Vec<Text>,
    /// Resources that keep what was made under another name, with that name.
    names_before: HashMap<Text, Text>,
    /// The stored names of the resources that are marked unhealthy. Set only for a full preview.
    marked: BTreeSet<Text>,
    weighed: BTreeMap<Text, (Weighed, Text)>,
    times: HashMap<Text, u32>,
    /// The parameter values, with the secrets of providers.
    parameters: ParameterValues,
    /// Objects that somebody else has managed so far.
    taken: Taken,
    /// Objects of Terraform's providers, as they are by now. `None`: they are not read.
    pub(super) refreshed: Option<Refreshed>,
    /// Bytes that old and new values may still take.
    pub(super) room: Cell<usize>,
}

impl<'a> Walk<'a> {
    /// # Errors
    /// If rows can't be read.
    pub(super) fn new(
        compiler: &'a Compiler,
        replica: &'a Replica,
        prepared: Prepared,
    ) -> Result<Self, Refused> {
        let difference = prepared.difference;
        let evaluator = &*compiler.frontend;
        let (registry, base) = (&compiler.registry, prepared.base);
        let stored = match &difference.parameters {
            Some(changed) => Self::with(
                evaluator,
                registry,
                replica,
                base,
                read_parameters(&changed.bytes)?,
            ),
            None => Self::of_stored(evaluator, registry, replica, base)?,
        };
        let order = difference.set.iter().map(|set| set.name.clone()).collect();
        let names_before = difference.set.iter().filter_map(|set| {
            let before = set.definition.as_ref()?.policy.moved_from.clone()?;
            let goes = difference.remove.contains(&before);
            goes.then(|| (set.name.clone(), before))
        });
        let names_before = names_before.collect();
        let set = difference.set.into_iter();
        let known = taken::known(difference.imports);
        let mut walk = Self {
            set: set.map(|set| (set.name, set.definition)).collect(),
            order,
            remove: difference.remove,
            names_before,
            ..stored
        };
        walk.taken = walk.read_known(known);
        Ok(walk)
    }

    /// Through a stack as it is declared, without a difference.
    ///
    /// # Errors
    /// If rows can't be read.
    pub(super) fn of_stored(
        evaluator: &'a dyn Evaluator,
        registry: &'a Registry,
        replica: &'a Replica,
        base: Option<StackNow>,
    ) -> Result<Self, Refused> {
        let parameters = match base.as_ref().and_then(|now| now.parameters) {
            Some(digest) => read_parameters(&replica.blob(digest)?)?,
            None => ParameterValues::new(),
        };
        Ok(Self::with(evaluator, registry, replica, base, parameters))
    }

    fn with(
        evaluator: &'a dyn Evaluator,
        registry: &'a Registry,
        replica: &'a Replica,
        base: Option<StackNow>,
        parameters: ParameterValues,
    ) -> Self {
        Self {
            evaluator,
            registry,
            replica,
            base,
            set: HashMap::new(),
            order: Vec::new(),
            remove: Vec::new(),
            names_before: HashMap::new(),
            marked: BTreeSet::new(),
            weighed: BTreeMap::new(),
            times: HashMap::new(),
            parameters,
            taken: Taken::new(),
            refreshed: Some(Refreshed::default()),
            room: Cell::new(VALUES_BYTES),
        }
    }

    /// What would become of a resource, if it has been weighed.
    pub(super) fn weighed(&self, name: &str) -> Option<&(Weighed, Text)> {
        self.weighed.get(name)
    }

    /// Weighs one resource of a stack that is under way, by those that were weighed before. `is_replaced`: that is known already.
    pub(super) fn weigh_next(&mut self, name: &Text, is_replaced: bool) -> Result<(), Refused> {
        let Some(definition) = self.stored(name)? else {
            return Ok(());
        };
        let lookup = Ahead::of(self);
        let mut weighed = match is_replaced {
            true => Weighed::plain("replace"),
            false => self.weigh(name, &definition, &self.there(name), &lookup)?,
        };
        if !is_hosted(&definition.type_name) {
            // Its provider does not tell which values will change, and nothing is deleted on a guess.
            weighed.attributes = None;
        } else if is_replaced || matches!(weighed.action, "create" | "take_back") {
            // A created object may be the successor of one that has gone already.
            let after = evaluate(self.evaluator, &definition.body, &lookup)?;
            self.plan_successor(&definition, &after, &mut weighed);
            self.note_secrets(&definition, &after, &mut weighed);
        }
        self.weighed
            .insert(name.clone(), (weighed, definition.type_name));
        Ok(())
    }

    /// What the difference sets a resource to.
    pub(super) fn declared(&self, name: &Text) -> Option<&Definition> {
        self.set.get(name)?.as_ref()
    }

    pub(super) fn taken(&self, name: &Text) -> Option<&Result<Made, String>> {
        self.taken.get(name)
    }

    /// `None`: the stack is a new one.
    pub(super) fn stack(&self) -> Option<StackId> {
        self.base.as_ref().map(|now| now.id)
    }

    pub(super) fn replica(&self) -> &Replica {
        self.replica
    }

    pub(super) fn provider(&self, type_name: &str) -> Option<&Arc<dyn Provider>> {
        self.registry.provider(type_name)
    }

    /// Weighs what is set, and whatever its changes reach.
    fn follow(&mut self) -> Result<(), Refused> {
        self.refresh_all(&self.order);
        let mut queue: VecDeque<Text> = self.order.clone().into();
        while let Some(name) = queue.pop_front() {
            let times = self.times.entry(name.clone()).or_default();
            *times += 1;
            if *times > WEIGHED_AGAIN {
                continue;
            }
            let Some((weighed, type_name)) = self.weigh_named(&name)? else {
                continue;
            };
            let news = weighed.attributes.is_some();
            let before = self
                .weighed
                .insert(name.clone(), (weighed.clone(), type_name));
            let is_news = before.is_none_or(|(before, _)| before != weighed);
            if let (true, true, Some(now)) = (news, is_news, &self.base) {
                queue.extend(self.replica.dependents(now.id, &name));
            }
        }
        Ok(())
    }

    /// Weighs every resource.
    pub(super) fn resources(mut self) -> Result<Foreseen, Refused> {
        if let Some(stack) = self.stack() {
            self.marked = indirect::marked(self.replica, stack);
            let removed: HashSet<&Text> = self.remove.iter().collect();
            let is_untouched = |it: &&Text| !removed.contains(it) && !self.set.contains_key(*it);
            let untouched = self.marked.iter().filter(is_untouched).cloned();
            self.order.extend(untouched);
        }
        self.follow()?;
        self.removals()?;
        self.unchanged()?;
        self.refusals();
        let unplanned = self.weighed.iter().find_map(|(name, (weighed, _))| {
            let (name, why) = (name.to_string(), weighed.unplanned.clone()?);
            Some(Refused::Unplanned { name, why })
        });
        let hosted = self
            .weighed
            .values()
            .filter(|(_, type_name)| is_hosted(type_name));
        let found = hosted.filter_map(|(weighed, _)| weighed.found).collect();
        let shown = |(name, (weighed, type_name)): (Text, (Weighed, Text))| v1::PreviewResource {
            name: name.to_string(),
            r#type: type_name.to_string(),
            action: weighed.action.to_owned(),
            properties: weighed.properties,
            because: weighed.because,
            depends_on_unknown: weighed.unknown,
            changes: weighed.changes,
            ..Default::default()
        };
        Ok(Foreseen {
            resources: self.weighed.into_iter().map(shown).collect(),
            found,
            unplanned,
        })
    }

    /// The first of what is set that would be replaced, and why.
    pub(super) fn first_replaced(mut self) -> Result<Option<(String, String)>, Refused> {
        // No submission waits for a cloud: a replacement that drift causes is refused when its turn comes.
        self.refreshed = None;
        for name in &self.order {
            match self.weigh_named(name)? {
                Some((weighed, _)) if weighed.action == "replace" => {
                    return Ok(Some((name.to_string(), weighed.because)));
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// The first of these that would be replaced, and why; also for the sake of what it refers to.
    pub(super) fn first_replaced_among(
        mut self,
        is_one: impl Fn(&Text) -> bool,
    ) -> Result<Option<(String, String)>, Refused> {
        self.refreshed = None;
        self.follow()?;
        let mut weighed = self.weighed.into_iter();
        let first = weighed.find(|(name, (it, _))| it.action == "replace" && is_one(name));
        Ok(first.map(|(name, (weighed, _))| (name.to_string(), weighed.because)))
    }

    /// Says of what is protected that it would not be done.
    fn refusals(&mut self) {
        let Some(now) = &self.base else { return };
        let going = self.weighed.iter();
        let going =
            going.filter(|(_, (weighed, _))| matches!(weighed.action, "replace" | "delete"));
        let protected = protected_among(self.replica, now.id, going.map(|(name, _)| name));
        for (name, (weighed, _)) in &mut self.weighed {
            let declared = self.set.get(name).and_then(Option::as_ref);
            let will_be = declared.is_some_and(|it| it.policy.protect);
            let refused = match weighed.action {
                "replace" => now.options.protect || will_be || protected.contains(name),
                "delete" => protected.contains(name),
                _ => false,
            };
            if refused {
                let because = match weighed.because.as_str() {
                    "" => String::new(),
                    because => format!("{because}; "),
                };
                weighed.because = format!("{because}it is protected, so this would be refused");
            }
        }
    }

    fn weigh_named(&self, name: &Text) -> Result<Option<(Weighed, Text)>, Refused> {
        let there = self.there(name);
        let own;
        let definition = match self.set.get(name) {
            Some(Some(definition)) => definition,
            // Left out by a condition.
            Some(None) => {
                return Ok(there
                    .current
                    .map(|(_, _, it)| (Weighed::plain("delete"), it)));
            }
            None => match self.stored(name)? {
                Some(definition) => {
                    own = definition;
                    &own
                }
                None => return Ok(None),
            },
        };
        let lookup = Ahead::of(self);
        let mut weighed = self.weigh(name, definition, &there, &lookup)?;
        let is_marked = self.marked.contains(self.stored_name(name));
        if is_marked && matches!(weighed.action, "unchanged" | "update") {
            weighed = self.replacing(definition);
            weighed.because = "it is marked unhealthy".to_owned();
        }
        if weighed.unknown && weighed.because.is_empty() {
            weighed.because = self.not_known(&definition.references);
        }
        if let Some(before) = self.names_before.get(name)
            && there.current.is_some()
        {
            weighed.is_called_otherwise(before);
        }
        Ok(Some((weighed, definition.type_name.clone())))
    }

    /// Which values are not known yet.
    fn not_known(&self, references: &[Reference]) -> String {
        let lookup = Ahead::of(self);
        let unknown = references.iter().filter(|reference| {
            let found = match &reference.attribute {
                Some(attribute) => lookup.attribute(&reference.resource, attribute),
                None => lookup.reference_id(&reference.resource),
            };
            found.is_none()
        });
        let names: Vec<String> = unknown
            .map(|reference| match &reference.attribute {
                Some(attribute) => format!("{attribute} of {}", reference.resource),
                None => format!("the id of {}", reference.resource),
            })
            .collect();
        format!("depends on a value not known yet: {}", names.join(", "))
    }

    fn removals(&mut self) -> Result<(), Refused> {
        let renamed: HashSet<Text> = self.names_before.values().cloned().collect();
        for name in std::mem::take(&mut self.remove) {
            let Some(now) = &self.base else { break };
            if renamed.contains(&name) {
                continue;
            }
            let desired = self.replica.desired(now.id, &name);
            let Some(desired) = desired else { continue };
            let policy = desired
                .policy
                .as_deref()
                .unwrap_or(&Policy::default())
                .deletion;
            let type_name = match desired.definition {
                Some(digest) => self.replica.definition(digest)?.type_name,
                None => continue,
            };
            let because = match policy {
                DeletionPolicy::Retain => "it is forgotten and left where it is".to_owned(),
                DeletionPolicy::Delete => String::new(),
            };
            let weighed = Weighed {
                because,
                ..Weighed::plain("delete")
            };
            self.weighed.insert(name, (weighed, type_name));
        }
        Ok(())
    }

    /// The rest, page by page. What is not as it should be, whatever the reason, is weighed: it acts by itself.
    fn unchanged(&mut self) -> Result<(), Refused> {
        let Some(now) = &self.base else { return Ok(()) };
        // They are told of under their new names.
        let renamed: HashSet<Text> = self.names_before.values().cloned().collect();
        let (stack, mut after) = (now.id, None::<Text>);
        loop {
            let page: Vec<(Text, Option<Text>, Option<Phase>)> = self.replica.read(|state| {
                state
                    .resources_after(stack, after.as_ref())
                    .take(PAGE)
                    .filter_map(|id| {
                        let view = state.resource(id)?;
                        let desired = view.desired.is_some_and(|it| it.definition.is_some());
                        let type_name = view.type_name.filter(|_| desired);
                        Some((view.name.clone(), type_name.cloned(), view.phase))
                    })
                    .collect()
            });
            let Some((last, ..)) = page.last() else {
                return Ok(());
            };
            after = Some(last.clone());
            for (name, type_name, phase) in page {
                let Some(type_name) = type_name else { continue };
                if self.weighed.contains_key(&name) || renamed.contains(&name) {
                    continue;
                }
                let weighed = match phase {
                    Some(Phase::Settled) => None,
                    _ => self.weigh_named(&name)?,
                };
                let unchanged = || (Weighed::plain("unchanged"), type_name);
                let mut weighed = weighed.unwrap_or_else(unchanged);
                if phase == Some(Phase::OnHold) && weighed.0.because.is_empty() {
                    weighed.0.because = ON_HOLD.to_owned();
                }
                self.weighed.insert(name, weighed);
            }
        }
    }

    /// The name under which the state knows what belongs to a resource.
    pub(super) fn stored_name<'n>(&'n self, name: &'n str) -> &'n str {
        self.names_before.get(name).map_or(name, |before| before)
    }

    pub(super) fn there(&self, name: &str) -> There {
        let name = self.stored_name(name);
        let Some(now) = &self.base else {
            return There::default();
        };
        let found = self.replica.read(|state| {
            let id = state.resource_named(now.id, name)?;
            let current = state.resource(id)?.current.and_then(|current| {
                let (type_name, _) = state.definition(current.row.definition)?;
                Some((current.id, current.row.clone(), type_name.clone()))
            });
            let healthy = |row: &InstanceRow| {
                row.observed == Observed::Present { healthy: true }
                    && !row.delete_begun
                    && !row.condemned
            };
            let deposed = state
                .deposed(id)
                .map(|it| it.row)
                .filter(|row| healthy(row));
            Some(There {
                current,
                deposed: deposed.cloned().collect(),
            })
        });
        found.unwrap_or_default()
    }

    /// What a resource that the difference does not touch should be.
    fn stored(&self, name: &str) -> Result<Option<Definition>, Refused> {
        let Some(now) = &self.base else {
            return Ok(None);
        };
        let desired = self.replica.desired(now.id, name);
        let Some((desired, digest)) = desired.and_then(|it| it.definition.map(|d| (it, d))) else {
            return Ok(None);
        };
        let kept = self.replica.definition(digest)?;
        Ok(Some(Definition {
            digest,
            type_name: kept.type_name,
            body: kept.body,
            references: kept.references.into(),
            depends_on: desired.depends_on.into(),
            policy: desired.policy.map(|policy| *policy).unwrap_or_default(),
            traits: desired.traits,
        }))
    }

    pub(super) fn stored_definition(&self, row: &InstanceRow) -> Result<Bytes, Refused> {
        Ok(self.replica.definition(row.definition)?.body)
    }

    /// The properties that an instance was last made from, as far as they are kept.
    pub(super) fn replica_properties(&self, id: InstanceId) -> Result<Option<Values>, Refused> {
        let rows = self.replica.rows();
        let bytes = rows.newest().properties(id).map_err(Refused::storage)?;
        Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    pub(super) fn private(&self, id: InstanceId) -> Result<Bytes, Refused> {
        let rows = self.replica.rows();
        let private = rows.newest().private(id).map_err(Refused::storage)?;
        Ok(private.unwrap_or_default())
    }

    pub(super) fn schema(&self, type_name: &str) -> Option<&TypeSchema> {
        self.registry.schema(type_name)
    }

    /// Whether what was made from one body can't be where another one means.
    pub(super) fn moves(&self, type_name: &str, made_from: &[u8], wanted: &[u8]) -> bool {
        let registry = self.registry;
        let schema = registry.schema(type_name);
        let (before, now) = (
            config::open(schema, made_from),
            config::open(schema, wanted),
        );
        let provider = registry.provider(type_name);
        before != now && provider.is_some_and(|it| !it.is_same_place(&before, &now))
    }

    /// What the provider of a definition is told of where and as whom it would act.
    pub(super) fn configured(&self, definition: &Definition) -> Configured {
        let schema = self.schema(&definition.type_name);
        let said = config::said(schema, &definition.body);
        let configured = said.and_then(|said| Configured::of(said, &self.parameters));
        configured.unwrap_or_default()
    }

    /// The same of a body, with the parameters that the stack has so far. `None`: its secrets are not among them.
    pub(super) fn configured_before(
        &self,
        type_name: &str,
        body: &[u8],
    ) -> Result<Option<Configured>, Refused> {
        let parameters = self.base.as_ref().and_then(|now| now.parameters);
        let rows = self.replica.rows();
        Configured::read(&rows.newest(), self.schema(type_name), body, parameters)
            .map_err(Refused::storage)
    }

    pub(super) fn values(&self) -> StackValues<'_> {
        StackValues {
            replica: self.replica,
            registry: self.registry,
            stack: self.stack().unwrap_or_default(),
            secret: Secret::Any,
        }
    }
}
