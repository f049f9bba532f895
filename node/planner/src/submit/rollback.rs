//! The rollback to an earlier revision: what the changes since then replaced, put together. The newest change is
//! undone first, so what an older one replaced wins. Pure, over stored rows.

use std::collections::BTreeMap;

use anneal_definition::{Frontend, Needs, nested::refuse_used};
use anneal_statemachine::{
    command::{Blob, Definition, Difference, Policy, SetResource},
    digest::{Digest, definition_digest},
    id::{Revision, StackId, Text},
    row::DesiredRow,
};

use super::{
    prepare::values as values_now,
    reading::{StackNow, Stored, each_desired},
    refusal::Refused,
    stored::{parameters, read_parameters, stored_head},
};

/// The difference that leads from the newest revision back to `to`.
///
/// # Errors
/// If a change since then is not kept any more, or rows can't be read.
pub fn rollback_difference(
    frontend: &dyn Frontend,
    stored: &dyn Stored,
    now: &StackNow,
    to: Revision,
) -> Result<Difference, Refused> {
    if to == Revision(0) {
        return Ok(to_nothing(stored, now));
    }
    Back::to(stored, now, to)?.difference(frontend, stored, now)
}

/// What a stack declared at an earlier revision.
pub struct Then {
    pub head: Option<Digest>,
    pub parameters: Option<Digest>,
    /// Those that have changed since; `None`: there was none of this name.
    pub resources: BTreeMap<Text, Option<DesiredRow>>,
}

/// # Errors
/// If a change since then is not kept any more, or rows can't be read.
pub fn then(stored: &dyn Stored, now: &StackNow, at: Revision) -> Result<Then, Refused> {
    let back = Back::to(stored, now, at)?;
    Ok(Then {
        head: back.head,
        parameters: back.parameters,
        resources: back.resources,
    })
}

/// Before the first revision nothing was.
fn to_nothing(stored: &dyn Stored, now: &StackNow) -> Difference {
    let mut remove = Vec::new();
    each_desired(stored, now.id, |name, _| remove.push(name));
    Difference {
        remove,
        ..Difference::default()
    }
}

/// What the stack declared, as far as that was touched since. How the stack is run, its options, is no part of it: who asked for
/// rollbacks wants them the next time too.
struct Back {
    head: Option<Digest>,
    parameters: Option<Digest>,
    resources: BTreeMap<Text, Option<DesiredRow>>,
}

impl Back {
    fn to(stored: &dyn Stored, now: &StackNow, to: Revision) -> Result<Self, Refused> {
        let mut back = Self {
            head: now.head,
            parameters: now.parameters,
            resources: BTreeMap::new(),
        };
        for undone in (to.0 + 1..=now.revision.0).rev().map(Revision) {
            back.undo(stored, now.id, undone)?;
        }
        Ok(back)
    }

    fn undo(
        &mut self,
        stored: &dyn Stored,
        stack: StackId,
        undone: Revision,
    ) -> Result<(), Refused> {
        // A revision is forgotten before what it replaced: if it is still there afterwards, this was all of it.
        let past = stored.past(stack, undone)?;
        let replaced = stored
            .revision(stack, undone)?
            .ok_or(Refused::RevisionGone(undone.0.saturating_sub(1)))?;
        self.head = replaced.head;
        self.parameters = replaced.parameters;
        self.resources.extend(past);
        Ok(())
    }

    fn difference(
        self,
        frontend: &dyn Frontend,
        stored: &dyn Stored,
        now: &StackNow,
    ) -> Result<Difference, Refused> {
        let parameters = self.parameters_again(frontend, stored, now)?;
        let mut set = Vec::new();
        let mut remove = Vec::new();
        for (name, was) in self.resources {
            let is = stored.desired(now.id, &name);
            match (was, is) {
                (None, None) => {}
                (None, Some(_)) => remove.push(name),
                (Some(was), is) if is.as_ref().is_some_and(|is| is_as_it_was(is, &was)) => {}
                (Some(was), _) => set.push(set_again(stored, name, was)?),
            }
        }
        Ok(Difference {
            set: in_order(set),
            remove,
            head: blob_again(stored, now.head, self.head)?,
            parameters,
            ..Difference::default()
        })
    }

    /// The parameter values of then, with the secrets that providers are given now, and what was heard of signals since.
    fn parameters_again(
        &self,
        frontend: &dyn Frontend,
        stored: &dyn Stored,
        now: &StackNow,
    ) -> Result<Option<Blob>, Refused> {
        let again = blob_again(stored, now.parameters, self.parameters)?;
        let (Some(again), Some(head)) = (&again, self.head) else {
            return Ok(again);
        };
        let before = read_parameters(&again.bytes)?;
        let head = stored_head(stored, head)?;
        let mut values = before.clone();
        let texts = [&*head.template, &*head.environment];
        let present = values_now(stored, now)?;
        frontend.keep_across_rollback(&mut values, &present, texts, &|policy| {
            self.has(stored, now, policy)
        });
        let brought = (values != before).then(|| parameters(&values));
        Ok(Some(brought.unwrap_or_else(|| again.clone()))
            .filter(|blob| now.parameters != Some(blob.digest)))
    }

    /// Whether there was a resource of this name.
    fn has(&self, stored: &dyn Stored, now: &StackNow, name: &str) -> bool {
        match self.resources.get(name) {
            Some(was) => was.is_some(),
            None => stored.desired(now.id, name).is_some(),
        }
    }
}

/// The revision that said so does not matter.
fn is_as_it_was(is: &DesiredRow, was: &DesiredRow) -> bool {
    DesiredRow {
        revision: was.revision,
        ..is.clone()
    } == *was
}

pub(super) fn set_again(
    stored: &dyn Stored,
    name: Text,
    was: DesiredRow,
) -> Result<SetResource, Refused> {
    let definition = match was.definition {
        None => None,
        Some(digest) => {
            let kept = stored.definition(digest)?;
            Some(Definition {
                digest,
                type_name: kept.type_name,
                body: kept.body,
                references: kept.references.into(),
                depends_on: was.depends_on.into(),
                policy: was.policy.map_or_else(Policy::default, |policy| *policy),
                traits: was.traits,
            })
        }
    };
    Ok(SetResource {
        name,
        definition,
        fragment: Blob {
            digest: was.fragment,
            bytes: stored.blob(was.fragment)?,
        },
        parameters_used: was.parameters_used.into(),
    })
}

/// A stack that had no head, before its first revision, keeps the one it has: nothing can be less than nothing.
fn blob_again(
    stored: &dyn Stored,
    is: Option<Digest>,
    was: Option<Digest>,
) -> Result<Option<Blob>, Refused> {
    match was {
        Some(digest) if is != Some(digest) => {
            let bytes = stored.blob(digest)?;
            Ok(Some(Blob { digest, bytes }))
        }
        _ => Ok(None),
    }
}

/// Makes a way back from what has failed one that is not left again at once: what the stack knows that says which resources there are may
/// still be what has just failed. What hangs on it says so, until it is something else.
pub(crate) fn refuse_what_failed(
    frontend: &dyn Frontend,
    stored: &dyn Stored,
    now: &StackNow,
    difference: &mut Difference,
) -> Result<(), Refused> {
    let Some(blob) = &mut difference.parameters else {
        return Ok(());
    };
    let why = format!(
        "what it is known to be now has failed in revision {}",
        now.revision
    );
    let mut values = read_parameters(&blob.bytes)?;
    let refused = refuse_used(&mut values, &values_now(stored, now)?, &why);
    if refused.is_empty() {
        return Ok(());
    }
    *blob = parameters(&values);
    if now.parameters == Some(blob.digest) {
        difference.parameters = None;
    }
    for set in &mut difference.set {
        if let Some(definition) = &mut set.definition
            && refused.iter().any(|name| **name == *set.name)
            && let Some(body) = frontend.refusing(&definition.body, &why)
        {
            definition.digest = definition_digest(&definition.type_name, &body);
            definition.body = body.into();
        }
    }
    Ok(())
}

/// What one requires comes before it; what is not set here exists.
pub(super) fn in_order(set: Vec<SetResource>) -> Vec<SetResource> {
    let mut needs = Needs::among(set.len());
    let places: BTreeMap<&str, usize> = set.iter().map(|set| &*set.name).zip(0..).collect();
    for (place, set) in set.iter().enumerate() {
        let Some(definition) = &set.definition else {
            continue;
        };
        let referred = definition
            .references
            .iter()
            .map(|reference| &reference.resource);
        for name in referred.chain(&definition.depends_on) {
            if let Some(required) = places.get(&**name) {
                needs.add(place, *required);
            }
        }
    }
    let Ok(order) = needs.order() else {
        // An earlier revision was accepted without a circle; the check at the proposal says so if not.
        return set;
    };
    let mut set: Vec<Option<SetResource>> = set.into_iter().map(Some).collect();
    order
        .into_iter()
        .filter_map(|place| set[place].take())
        .collect()
}

#[cfg(test)]
mod tests {
    use anneal_definition::{ParameterValue, ParameterValues};
    use anneal_statemachine::command::{OnFailure, Reference};
    use anneal_template::Hot;
    use serde_json::json;

    use super::*;
    use crate::submit::{
        difference::{
            Declared, from_nothing, from_now,
            tests::{declared, resource},
        },
        fake::Shelf,
        stored::blob,
    };

    fn change(shelf: &mut Shelf, resources: Vec<SetResource>) {
        let now = shelf.stack("default", "web").unwrap();
        let difference = from_now(shelf, &now, declared(resources));
        shelf.take(difference);
    }

    #[test]
    fn three_changes_are_undone_at_once_and_what_came_and_went_is_not_there() {
        let mut first = vec![resource("a", "1"), resource("b", "1")];
        let mut shelf = Shelf::with(from_nothing(declared(first.clone())));
        let before = shelf.content();
        change(
            &mut shelf,
            vec![resource("a", "2"), resource("passing", "1")],
        );
        change(&mut shelf, vec![resource("a", "3"), resource("new", "1")]);
        change(&mut shelf, vec![resource("a", "1"), resource("new", "1")]);

        let now = shelf.stack("default", "web").unwrap();
        let difference = rollback_difference(&Hot, &shelf, &now, Revision(1)).unwrap();
        assert_eq!(
            difference.set,
            [first.remove(1)],
            "`a` is already as it was"
        );
        assert_eq!(difference.remove, ["new".into()]);
        shelf.take(difference);
        assert_eq!(shelf.content(), before);
    }

    #[test]
    fn what_was_declared_then_is_known() {
        let mut shelf = Shelf::with(from_nothing(declared(vec![resource("a", "1")])));
        change(&mut shelf, vec![resource("a", "2"), resource("new", "1")]);
        let now = shelf.stack("default", "web").unwrap();
        let then = then(&shelf, &now, Revision(1)).unwrap();
        let was = then.resources[&Text::from("a")].as_ref().unwrap();
        assert_eq!(was.fragment, blob(b"1".to_vec()).digest);
        assert_eq!(then.resources[&Text::from("new")], None);
    }

    #[test]
    fn options_belong_to_the_stack_and_stay() {
        let mut shelf = Shelf::with(from_nothing(declared(vec![resource("a", "1")])));
        let now = shelf.stack("default", "web").unwrap();
        let mut second = declared(vec![resource("a", "2")]);
        second.options.on_failure = OnFailure::Rollback;
        let difference = from_now(&shelf, &now, second);
        assert!(difference.options.is_some());
        shelf.take(difference);
        let now = shelf.stack("default", "web").unwrap();
        let difference = rollback_difference(&Hot, &shelf, &now, Revision(1)).unwrap();
        assert_eq!((difference.set.len(), difference.options), (1, None));
    }

    /// The parameter values of a stack with a policy and a group, and one whose count is known to be this.
    fn scaled(heard: Option<u64>, scaled_ms: Option<u64>, known: u64) -> ParameterValues {
        let value = |value| ParameterValue {
            value,
            hidden: true,
            given: false,
        };
        let mut values = ParameterValues::from([
            (
                "$group.group".to_owned(),
                value(json!({"size": 1, "scaled_ms": scaled_ms})),
            ),
            ("$known.counted".to_owned(), value(json!({"count": known}))),
        ]);
        let heard = heard.map(|heard| ("$scaled.policy".to_owned(), value(json!(heard))));
        values.extend(heard);
        values
    }

    fn stack(values: &ParameterValues, resources: Vec<SetResource>) -> Declared {
        Declared {
            head: blob(Vec::new()),
            parameters: parameters(values),
            ..declared(resources)
        }
    }

    #[test]
    fn what_was_heard_of_signals_stays_heard_and_what_failed_is_not_used_again() {
        let policy = || resource("policy", "1");
        let before = stack(&scaled(None, None, 1), vec![policy()]);
        let mut shelf = Shelf::with(from_nothing(before));
        let now = shelf.stack("default", "web").unwrap();
        let after = stack(
            &scaled(Some(7), Some(9), 2),
            vec![policy(), resource("more", "1")],
        );
        let difference = from_now(&shelf, &now, after);
        shelf.take(difference);

        let now = shelf.stack("default", "web").unwrap();
        let mut difference = rollback_difference(&Hot, &shelf, &now, Revision(1)).unwrap();
        assert_eq!(difference.remove, ["more".into()]);
        let read = |difference: &Difference| {
            read_parameters(&difference.parameters.as_ref().unwrap().bytes).unwrap()
        };
        assert_eq!(read(&difference), scaled(Some(7), Some(9), 1));
        refuse_what_failed(&Hot, &shelf, &now, &mut difference).unwrap();
        let refused = &read(&difference)["$refused.counted"].value;
        assert_eq!(refused["known"], json!({"count": 2}));
    }

    #[test]
    fn back_to_nothing_removes_everything() {
        let shelf = Shelf::with(from_nothing(declared(vec![resource("a", "1")])));
        let now = shelf.stack("default", "web").unwrap();
        let difference = rollback_difference(&Hot, &shelf, &now, Revision(0)).unwrap();
        assert_eq!(difference.remove, ["a".into()]);
        assert!(difference.set.is_empty() && difference.head.is_none());
    }

    #[test]
    fn a_revision_that_is_not_kept_is_said_to_be_gone() {
        let mut shelf = Shelf::with(from_nothing(declared(vec![resource("a", "1")])));
        change(&mut shelf, vec![resource("a", "2")]);
        change(&mut shelf, vec![resource("a", "3")]);
        shelf.forget(2);
        let now = shelf.stack("default", "web").unwrap();
        assert_eq!(
            rollback_difference(&Hot, &shelf, &now, Revision(1)),
            Err(Refused::RevisionGone(1))
        );
        assert!(rollback_difference(&Hot, &shelf, &now, Revision(2)).is_ok());
    }

    #[test]
    fn what_comes_back_comes_after_what_it_requires() {
        let mut dependent = resource("a", "1");
        let definition = dependent.definition.as_mut().unwrap();
        definition.references.push(Reference {
            resource: "z".into(),
            attribute: None,
        });
        definition.digest = anneal_statemachine::digest::definition_digest("T", b"a");
        let mut shelf = Shelf::with(from_nothing(declared(vec![resource("z", "1"), dependent])));
        change(&mut shelf, Vec::new());
        let now = shelf.stack("default", "web").unwrap();
        let set = rollback_difference(&Hot, &shelf, &now, Revision(1))
            .unwrap()
            .set;
        let names: Vec<&str> = set.iter().map(|set| &*set.name).collect();
        assert_eq!(names, ["z", "a"]);
        assert_eq!(set[0].fragment, blob(b"1".to_vec()));
    }
}
