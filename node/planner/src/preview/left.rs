//! What a lost cluster has left of the resources that are to take it over: looked for now, from this member. Changes nothing.

use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};

use anneal_definition::{Evaluator, Lookup};
use anneal_proto::v1;
use anneal_provider::{BootTime, CallContext, LookUpRequest, Provider, Registry, Values};
use anneal_resource::{
    config::{Configured, said},
    secrets::{Secrets, masked},
};
use anneal_statemachine::{
    StateMachine,
    command::Difference,
    digest::Digest,
    id::{StackId, Text},
    row::Observed,
};
use anneal_store::replica::Replica;
use futures_util::{StreamExt as _, stream};
use tokio::{sync::watch, time::sleep};

use super::looking::{AT_A_TIME, looking};
use crate::submit::{
    PAGE, Refused, Stored as _, read_parameters,
    values::{Secret, StackValues},
};

/// What is not found within this is looked for when it is made: a person waits for the preview.
const FOUND_WITHIN: Duration = Duration::from_secs(20);

/// So many are looked for at once: more would not be found within that time, and each takes memory until then.
const LOOKED_FOR: usize = 10_000;
const TOO_LONG: &str = "there was no time to look for it";

/// What is to be looked for.
#[derive(Default)]
pub(crate) struct Left {
    sought: Vec<Sought>,
    found: Found,
}

/// What was found, by the resource's name.
#[derive(Default)]
pub struct Found {
    /// The ids of what is there.
    pub left: HashMap<String, String>,
    /// Why it isn't known whether there is something.
    pub unsure: HashMap<String, String>,
    /// Resources for which nothing was found although an object may exist, with the reason.
    pub may_duplicate: HashMap<String, String>,
    /// Resources of an existing stack that will be created without a search.
    pub unsearched: Vec<String>,
}

struct Sought {
    name: String,
    type_name: String,
    provider: Arc<dyn Provider>,
    properties: Values,
    /// Texts among them that are not to be shown.
    secrets: Vec<String>,
    host_bound: bool,
    configured: Configured,
    /// Another host than this member's, which alone can tell.
    elsewhere: Option<Text>,
}

impl Left {
    /// Of the resources that take over whatever is left, as far as their properties are known (`values`).
    ///
    /// # Errors
    /// If what was compiled can't be read.
    pub(super) fn of(
        evaluator: &dyn Evaluator,
        registry: &Registry,
        replica: &Replica,
        difference: &Difference,
        values: &dyn Lookup,
    ) -> Result<Self, Refused> {
        let imports = difference.imports.iter();
        let sought: Vec<_> = imports
            .filter(|import| import.object.is_whatever_is_left())
            .collect();
        if sought.is_empty() {
            return Ok(Self::default());
        }
        let set = difference.set.iter();
        let definitions: HashMap<_, _> = set
            .filter_map(|set| Some((&set.name, set.definition.as_ref()?)))
            .collect();
        let parameters = match &difference.parameters {
            Some(blob) => read_parameters(&blob.bytes)?,
            None => Default::default(),
        };
        let own_host = own_host(replica);
        let mut left = Self::default();
        for import in sought {
            let Some(definition) = definitions.get(&import.resource) else {
                continue;
            };
            if !left.has_room_for(&import.resource) {
                continue;
            }
            let named = (&*import.resource, &*definition.type_name);
            let body = &definition.body;
            let configured = said(registry.schema(named.1), body);
            let configured = configured.and_then(|said| Configured::of(said, &parameters));
            let host = definition.policy.placement.host.as_ref();
            let sought = Sought::of(evaluator, registry, named, body, values, configured)?;
            left.add(named, sought.map(|it| it.on(host, own_host.as_ref())));
        }
        Ok(left)
    }

    /// Of the resources that a stack has already, and that wait for the cluster to go on.
    pub(crate) fn waiting(
        evaluator: &dyn Evaluator,
        registry: &Registry,
        replica: &Replica,
        stack: StackId,
    ) -> Result<Self, Refused> {
        let values = StackValues {
            replica,
            registry,
            stack,
            secret: Secret::Any,
        };
        let parameters = replica.read(|state| state.stack(stack)?.row.parameters);
        let rows = replica.rows();
        let own_host = own_host(replica);
        let mut left = Self::default();
        let mut after = None;
        loop {
            let unsearched = &mut left.found.unsearched;
            let (seen, page) =
                replica.read(|state| waiting_after(state, stack, after.as_ref(), unsearched));
            for (name, definition, host) in page {
                if !left.has_room_for(&name) {
                    continue;
                }
                let definition = replica.definition(definition)?;
                let named = (&*name, &*definition.type_name);
                let body = &definition.body;
                let schema = registry.schema(named.1);
                let configured = Configured::read(&rows.newest(), schema, body, parameters);
                let configured = configured.map_err(Refused::storage)?;
                let sought = Sought::of(evaluator, registry, named, body, &values, configured)?;
                let sought = sought.map(|it| it.on(host.as_ref(), own_host.as_ref()));
                left.add(named, sought);
            }
            match seen {
                None => return Ok(left),
                seen => after = seen,
            }
        }
    }

    pub(super) fn and(mut self, others: Self) -> Self {
        self.sought.extend(others.sought);
        self.found.unsure.extend(others.found.unsure);
        self.found.may_duplicate.extend(others.found.may_duplicate);
        self
    }

    /// Adds a resource to search for. `sought` is `None` if this member has no provider of the type,
    /// which is the case for the types of workers.
    fn add(&mut self, (name, type_name): (&str, &str), sought: Option<Sought>) {
        let risk = match &sought {
            Some(sought) => (sought.provider).duplicate_risk(type_name, &sought.properties),
            None => Some(format!("objects of {type_name} cannot be searched for")),
        };
        let risk = risk.map(|why| (name.to_owned(), why));
        self.found.may_duplicate.extend(risk);
        self.sought.extend(sought);
    }

    /// Whether one more is looked for.
    fn has_room_for(&mut self, name: &str) -> bool {
        let has_room = self.sought.len() < LOOKED_FOR;
        if !has_room {
            let unsure = &mut self.found.unsure;
            unsure.insert(name.to_owned(), TOO_LONG.to_owned());
        }
        has_room
    }

    pub(crate) async fn find(self, replica: &Replica, stack: &str) -> Found {
        let mut found = self.found;
        // Until it was looked for.
        let names = self.sought.iter().map(|sought| &sought.name);
        let unsure = names.map(|name| (name.clone(), TOO_LONG.to_owned()));
        found.unsure.extend(unsure);
        let looks = self.sought.into_iter().map(|sought| async move {
            let answer = sought.look(replica, stack).await;
            let hidden = |text| masked(text, &sought.secrets);
            let answer = answer.map(|id| id.map(hidden)).map_err(hidden);
            (sought.name, answer)
        });
        let looks = stream::iter(looks).buffer_unordered(AT_A_TIME);
        let mut looks = pin!(looks.take_until(sleep(FOUND_WITHIN)));
        while let Some((name, answer)) = looks.next().await {
            found.unsure.remove(&name);
            match answer {
                Ok(None) => {}
                Ok(Some(id)) => {
                    found.may_duplicate.remove(&name);
                    found.left.insert(name, id);
                }
                Err(why) => drop(found.unsure.insert(name, why)),
            }
        }
        found
    }

    /// Says of each resource whose object is there that it takes it back.
    pub(crate) async fn note(
        self,
        replica: &Replica,
        stack: &str,
        resources: &mut [v1::PreviewResource],
    ) {
        let found = self.find(replica, stack).await;
        for resource in resources {
            if let Some(id) = found.left.get(&resource.name) {
                resource.action = "take_back".to_owned();
                resource.because = format!("a lost cluster has left it: {id}");
            } else if let Some(why) = found.unsure.get(&resource.name) {
                resource.because = format!("unless a lost cluster has left it: {why}");
            } else if let Some(why) = found.may_duplicate.get(&resource.name) {
                resource.because = format!("may duplicate an object of a lost cluster: {why}");
            }
        }
    }
}

fn own_host(replica: &Replica) -> Option<Text> {
    replica.read(|state| Some(state.engine(replica.member_id())?.row.host.clone()))
}

/// A resource that waits, what it should be, and on which host.
type Waiting = (Text, Digest, Option<Text>);

/// Returns the last name in the page of resources that follows `after` (`None` if the page is
/// empty), and the resources that adopt any leftover object. Adds to `unsearched` the resources
/// that have no object and import none.
fn waiting_after(
    state: &StateMachine,
    stack: StackId,
    after: Option<&Text>,
    unsearched: &mut Vec<String>,
) -> (Option<Text>, Vec<Waiting>) {
    let mut last = None;
    let mut waiting = Vec::new();
    let page = state.resources_after(stack, after).take(PAGE);
    for resource in page.filter_map(|id| state.resource(id)) {
        last = Some(resource.name.clone());
        let definition = resource.desired.and_then(|desired| desired.definition);
        let has_outside = resource.desired.is_some_and(|it| !it.traits.derived_id);
        let is_absent = resource
            .current
            .is_none_or(|it| it.row.observed == Observed::Absent);
        if definition.is_some() && has_outside && is_absent && resource.import.is_none() {
            unsearched.push(resource.name.to_string());
        }
        if let (Some(import), Some(definition)) = (resource.import, definition)
            && import.is_whatever_is_left()
        {
            let policy = resource
                .desired
                .and_then(|desired| desired.policy.as_deref());
            let host = policy.and_then(|policy| policy.placement.host.clone());
            waiting.push((resource.name.clone(), definition, host));
        }
    }
    (last, waiting)
}

impl Sought {
    /// `None`: this member has no such type.
    fn of(
        evaluator: &dyn Evaluator,
        registry: &Registry,
        (name, type_name): (&str, &str),
        body: &[u8],
        values: &dyn Lookup,
        configured: Option<Configured>,
    ) -> Result<Option<Self>, Refused> {
        let (Some(schema), Some(provider)) =
            (registry.schema(type_name), registry.provider(type_name))
        else {
            return Ok(None);
        };
        let known = evaluator.evaluate_partial(body, values);
        let known = known.map_err(|error| Refused::Internal(error.to_string()))?;
        Ok(Some(Self {
            name: name.to_owned(),
            type_name: type_name.to_owned(),
            provider: Arc::clone(provider),
            host_bound: schema.is_host_bound(&known.properties),
            secrets: Secrets::at(&known.properties, &known.sensitive).texts,
            properties: known.properties,
            configured: configured.unwrap_or_default(),
            elsewhere: None,
        }))
    }

    /// That it is to be on this host; what is bound to none can be looked for from everywhere.
    fn on(mut self, host: Option<&Text>, own: Option<&Text>) -> Self {
        self.elsewhere = host
            .filter(|host| self.host_bound && Some(*host) != own)
            .cloned();
        self
    }

    /// The id of what is there, or why that can't be told now.
    async fn look(&self, replica: &Replica, stack: &str) -> Result<Option<String>, String> {
        if let Some(host) = &self.elsewhere {
            return Err(format!("{host} is asked when the cluster goes on"));
        }
        let cluster_id = &replica.addressee().cluster_id;
        let (_lease, lease) = watch::channel(BootTime::NEVER);
        let ctx = CallContext {
            instance_id: format!("{cluster_id}-0"),
            host_bound: self.host_bound,
            stack: stack.into(),
            ..looking(replica, &self.name, &self.configured, FOUND_WITHIN, lease)
        };
        let request = LookUpRequest {
            type_name: &self.type_name,
            properties: Some(&self.properties),
        };
        let found = self.provider.left_by_another_cluster(&ctx, request).await;
        found.map_err(|failure| failure.message)
    }
}
