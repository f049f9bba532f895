//! The cloud's object store. It uses neither the clock nor the network, and returns each call's
//! effect as a value.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::{Deserialize, Serialize};

use super::journal::{Body, CallEffect, Operation};

/// An object in the cloud.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    /// A unique id, which is never reused.
    pub id: String,
    /// The ownership tag set at creation.
    pub instance: String,
    /// The fields set by the caller.
    #[serde(flatten)]
    pub body: Body,
}

/// A parsed request.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) operation: Operation,
    /// The tag that identifies the Anneal instance that owns the object. Empty if the call looks up
    /// objects by resource name instead.
    pub(crate) instance: String,
    /// The stack name and resource name.
    pub(crate) resource: (String, String),
    pub(crate) key: Option<String>,
    /// The fencing token, if the caller asks the cloud to enforce it.
    pub(crate) fence: Option<u64>,
    pub(crate) id: Option<String>,
    pub(crate) body: Option<Body>,
}

/// All objects, with the state for idempotency keys and fencing.
#[derive(Debug, Default)]
pub struct World {
    objects: BTreeMap<String, Object>,
    /// Ids of existing objects that reads falsely report as missing.
    hidden: HashSet<String>,
    created_count: u64,
    /// The first response for each idempotency key.
    responses: HashMap<String, Object>,
    /// The highest fencing token seen for each ownership tag.
    token_by_tag: HashMap<String, u64>,
    /// For each `(stack, resource name)`, the highest fencing token among the requests that
    /// searched for that name.
    ///
    /// The cloud rejects a create for that name with a lower token. Otherwise, a delayed create
    /// could produce an object after a search had reported that none exists.
    token_by_name: HashMap<(String, String), u64>,
}

impl World {
    /// Returns all existing objects.
    pub fn inventory(&self) -> Vec<Object> {
        self.objects.values().cloned().collect()
    }

    /// Applies a call, and returns its effect and the objects for the response.
    pub(crate) fn apply(
        &mut self,
        call: &Call,
        honours_keys: bool,
        fences: bool,
    ) -> (CallEffect, Vec<Object>) {
        if let Some(token) = call.fence.filter(|_| fences) {
            let lookup_token = match call.operation {
                Operation::Create => self.token_by_name.get(&call.resource).copied(),
                _ => None,
            };
            let seen = if call.instance.is_empty() {
                self.token_by_name.entry(call.resource.clone()).or_default()
            } else {
                self.token_by_tag.entry(call.instance.clone()).or_default()
            };
            let least = lookup_token.unwrap_or_default().max(*seen);
            if token < least {
                return (CallEffect::Fenced { seen: least }, Vec::new());
            }
            *seen = token;
        }
        match call.operation {
            Operation::Find => {
                let (stack, name) = &call.resource;
                let is_match = |object: &&Object| {
                    if call.instance.is_empty() {
                        object.body.stack == *stack && object.body.name == *name
                    } else {
                        object.instance == call.instance
                    }
                };
                let visible = self.objects.values();
                let visible = visible.filter(|object| !self.hidden.contains(&object.id));
                let found: Vec<_> = visible.filter(is_match).cloned().collect();
                (CallEffect::Looked { found: found.len() }, found)
            }
            Operation::Read => match self.named(call) {
                Some(object) => (CallEffect::Looked { found: 1 }, vec![object]),
                None => (CallEffect::Missing, Vec::new()),
            },
            Operation::Create => self.create(call, honours_keys),
            Operation::Update => self.update(call),
            Operation::Delete => {
                let gone = call.id.as_ref().and_then(|id| self.objects.remove(id));
                match gone {
                    Some(Object { id, .. }) => (CallEffect::Deleted { id }, Vec::new()),
                    None => (CallEffect::Missing, Vec::new()),
                }
            }
        }
    }

    fn named(&self, call: &Call) -> Option<Object> {
        let id = call.id.as_ref().filter(|id| !self.hidden.contains(*id))?;
        self.objects.get(id).cloned()
    }

    fn create(&mut self, call: &Call, honours_keys: bool) -> (CallEffect, Vec<Object>) {
        let Some(body) = call.body.clone() else {
            return (CallEffect::Refused, Vec::new());
        };
        let key = call.key.as_ref().filter(|_| honours_keys);
        if let Some(first) = key.and_then(|key| self.responses.get(key)) {
            let id = first.id.clone();
            return (CallEffect::Replayed { id }, vec![first.clone()]);
        }
        self.created_count += 1;
        let object = Object {
            id: format!("o{}", self.created_count),
            instance: call.instance.clone(),
            body: body.clone(),
        };
        self.objects.insert(object.id.clone(), object.clone());
        if let Some(key) = key {
            self.responses.insert(key.clone(), object.clone());
        }
        let id = object.id.clone();
        (CallEffect::Created { id, body }, vec![object])
    }

    fn update(&mut self, call: &Call) -> (CallEffect, Vec<Object>) {
        let Some(body) = call.body.clone() else {
            return (CallEffect::Refused, Vec::new());
        };
        match call.id.as_ref().and_then(|id| self.objects.get_mut(id)) {
            Some(object) => {
                object.body = body.clone();
                let id = object.id.clone();
                (CallEffect::Updated { id, body }, vec![object.clone()])
            }
            None => (CallEffect::Missing, Vec::new()),
        }
    }

    /// Starts or stops reporting an object as missing in reads and lookups. Writes are unaffected.
    pub fn set_hidden(&mut self, id: &str, is_hidden: bool) {
        if is_hidden {
            self.hidden.insert(id.to_owned())
        } else {
            self.hidden.remove(id)
        };
    }

    /// Deletes an object out of band, and returns whether the object existed.
    pub fn remove_by_hand(&mut self, id: &str) -> bool {
        self.objects.remove(id).is_some()
    }

    /// Changes an object's value out of band, and returns whether the object existed.
    pub fn change_by_hand(&mut self, id: &str, value: u64) -> bool {
        let object = self.objects.get_mut(id);
        object.map(|object| object.body.value = value).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(key: &str, token: u64) -> Call {
        Call {
            operation: Operation::Create,
            instance: "i".to_owned(),
            resource: ("s".to_owned(), "r".to_owned()),
            key: Some(key.to_owned()),
            fence: Some(token),
            id: None,
            body: Some(Body::default()),
        }
    }

    #[test]
    fn idempotency_key_deduplicates_only_when_honoured() {
        let mut world = World::default();
        world.apply(&create("k", 1), true, true);
        let (again, _) = world.apply(&create("k", 2), true, true);
        assert_eq!(again, CallEffect::Replayed { id: "o1".into() });
        let (careless, _) = world.apply(&create("k", 3), false, true);
        assert!(matches!(careless, CallEffect::Created { .. }));
        assert_eq!(world.inventory().len(), 2);
    }

    #[test]
    fn read_with_token_fences_smaller_tokens() {
        let mut world = World::default();
        let lookup = Call {
            operation: Operation::Find,
            body: None,
            ..create("k", 5)
        };
        world.apply(&lookup, true, true);
        let (late, _) = world.apply(&create("k", 4), true, true);
        assert_eq!(late, CallEffect::Fenced { seen: 5 });
        let (open, _) = world.apply(&create("k", 4), true, false);
        assert!(matches!(open, CallEffect::Created { .. }));
    }
    #[test]
    fn lookup_by_name_finds_object_and_fences_older_creates() {
        let mut world = World::default();
        let body = Body {
            stack: "s".to_owned(),
            name: "r".to_owned(),
            ..Body::default()
        };
        let first_create = Call {
            body: Some(body),
            ..create("k", 1)
        };
        world.apply(&first_create, true, true);
        let lookup = Call {
            operation: Operation::Find,
            instance: String::new(),
            ..create("k", 5)
        };
        let (found, _) = world.apply(&lookup, true, true);
        assert_eq!(found, CallEffect::Looked { found: 1 });
        let (late, _) = world.apply(&create("l", 4), true, true);
        assert_eq!(late, CallEffect::Fenced { seen: 5 });
    }
}
