//! The difference between what was declared and what the stack is, by digest. Pure; knows nothing of texts.

use std::collections::HashMap;

use anneal_proto::v1;
use anneal_statemachine::{
    command::{
        Blob, Difference, Drift, OnFailure, Policy, ReplacementPolicy, SetResource, StackOptions,
    },
    id::{StackId, Text},
    row::DesiredRow,
};

use super::{
    reading::{StackNow, Stored, each_desired},
    refusal::Refused,
};

/// Characters of a tag, as in Heat.
const TAG_LIMIT: usize = 80;

/// A whole declaration, compiled.
#[derive(Debug, Clone)]
pub(crate) struct Declared {
    /// What every resource should be, in dependency order.
    pub(crate) resources: Vec<SetResource>,
    pub(crate) head: Blob,
    pub(crate) parameters: Blob,
    pub(crate) options: StackOptions,
    /// Resources that stand for others which are not known yet.
    pub(crate) awaiting: Vec<String>,
}

/// Whether a resource that is not declared stays all the same, until it is known whether it is.
fn may_be_declared(name: &str, awaiting: &[String]) -> bool {
    let is_within = |outer: &String| {
        let rest = name.strip_prefix(outer.as_str());
        rest.is_some_and(|rest| rest.starts_with('/'))
    };
    awaiting.iter().any(is_within)
}

/// What leads from nothing to what was declared.
pub(crate) fn from_nothing(declared: Declared) -> Difference {
    Difference {
        set: declared.resources,
        remove: Vec::new(),
        head: Some(declared.head),
        parameters: Some(declared.parameters),
        options: Some(declared.options),
        ..Difference::default()
    }
}

/// What leads from what the stack is to what was declared.
pub(crate) fn from_now(stored: &dyn Stored, now: &StackNow, declared: Declared) -> Difference {
    let (set, mut remove) = resources(stored, now.id, declared.resources);
    remove.retain(|name| !may_be_declared(name, &declared.awaiting));
    Difference {
        set,
        remove,
        head: Some(declared.head).filter(|head| now.head != Some(head.digest)),
        parameters: Some(declared.parameters)
            .filter(|parameters| now.parameters != Some(parameters.digest)),
        options: Some(declared.options).filter(|options| now.options != *options),
        ..Difference::default()
    }
}

fn resources(
    stored: &dyn Stored,
    stack: StackId,
    declared: Vec<SetResource>,
) -> (Vec<SetResource>, Vec<Text>) {
    let places: HashMap<Text, usize> = declared
        .iter()
        .enumerate()
        .map(|(place, set)| (set.name.clone(), place))
        .collect();
    let mut unchanged = vec![false; declared.len()];
    let mut remove = Vec::new();
    each_desired(stored, stack, |name, desired| match places.get(&name) {
        Some(&place) => unchanged[place] = is_same(&desired, &declared[place]),
        None => remove.push(name),
    });
    let mut unchanged = unchanged.into_iter();
    let set = declared
        .into_iter()
        .filter(|_| !unchanged.next().unwrap_or_default())
        .collect();
    (set, remove)
}

/// Whether setting it would change nothing at all.
pub(crate) fn is_same(desired: &DesiredRow, set: &SetResource) -> bool {
    let beside =
        desired.fragment == set.fragment.digest && *desired.parameters_used == *set.parameters_used;
    let within = match &set.definition {
        None => desired.definition.is_none(),
        Some(definition) => {
            desired.definition == Some(definition.digest)
                && *desired.depends_on == *definition.depends_on
                && is_same_policy(desired.policy.as_deref(), &definition.policy)
                && desired.traits == definition.traits
        }
    };
    beside && within
}

/// Of one text of a resource. What says `create_first` was stored as if it said nothing before the cluster's level knew the
/// difference (see `statemachine/src/level.rs`): that alone is no change.
fn is_same_policy(stored: Option<&Policy>, declared: &Policy) -> bool {
    let mut stored = stored.cloned().unwrap_or_default();
    let (was, is) = (stored.replacement, declared.replacement);
    if (was, is) == (ReplacementPolicy::ByType, ReplacementPolicy::CreateFirst) {
        stored.replacement = is;
    }
    // To have been called otherwise once is no change.
    stored.moved_from.clone_from(&declared.moved_from);
    stored == *declared
}

/// The options as they are to be: what is not given stays.
pub(crate) fn options(given: Option<v1::StackOptions>, before: StackOptions) -> StackOptions {
    let given = given.unwrap_or_default();
    let on_failure = match given.on_failure() {
        v1::OnFailure::Unspecified => before.on_failure,
        v1::OnFailure::Continue => OnFailure::Continue,
        v1::OnFailure::Halt => OnFailure::Halt,
        v1::OnFailure::Rollback => OnFailure::Rollback,
    };
    let drift = match given.drift() {
        v1::DriftPolicy::Unspecified => before.drift,
        v1::DriftPolicy::Heal => Drift::Heal,
        v1::DriftPolicy::Report => Drift::Report,
    };
    let some_unless_zero = |given: u64| Some(given).filter(|given| *given > 0);
    StackOptions {
        on_failure,
        timeout_ms: given.timeout_ms.map_or(before.timeout_ms, some_unless_zero),
        drift,
        observe_interval_ms: given
            .observe_interval_ms
            .unwrap_or(before.observe_interval_ms),
        parallelism: match given.parallelism {
            None => before.parallelism,
            Some(0) => None,
            some => some,
        },
        protect: given.protect.unwrap_or(before.protect),
        tags: before.tags,
        suspended: before.suspended,
    }
}

/// The tags as they are to be, by Heat's rules: what is not given stays.
///
/// # Errors
/// All that can be none.
pub(crate) fn tags(given: Option<&v1::Tags>, before: Box<[Text]>) -> Result<Box<[Text]>, Refused> {
    let Some(given) = given else {
        return Ok(before);
    };
    let mut tags: Vec<Text> = Vec::new();
    let mut wrong = Vec::new();
    for tag in given.tags.iter().map(|tag| tag.trim()) {
        let fits = (1..=TAG_LIMIT).contains(&tag.chars().count());
        if !fits || tag.contains(',') || tag.contains(char::is_control) {
            wrong.push(format!("`{tag}`"));
        } else if !tags.iter().any(|known| **known == *tag) {
            tags.push(tag.into());
        }
    }
    match wrong.is_empty() {
        true => Ok(tags.into()),
        false => Err(Refused::Argument(format!(
            "a tag has 1 to {TAG_LIMIT} characters, and no commas: {}",
            wrong.join(", ")
        ))),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use anneal_statemachine::{
        command::{Definition, TypeTraits},
        digest::definition_digest,
        id::Revision,
    };
    use bytes::Bytes;

    use super::*;
    use crate::submit::{fake::Shelf, stored::blob};

    pub(crate) fn resource(name: &str, body: &'static str) -> SetResource {
        SetResource {
            name: name.into(),
            definition: Some(Definition {
                digest: definition_digest("T", body.as_bytes()),
                type_name: "T".into(),
                body: Bytes::from(body),
                references: Vec::new(),
                depends_on: Vec::new(),
                policy: Policy::default(),
                traits: TypeTraits::default(),
            }),
            fragment: blob(body.as_bytes().to_vec()),
            parameters_used: Vec::new(),
        }
    }

    pub(crate) fn declared(resources: Vec<SetResource>) -> Declared {
        Declared {
            resources,
            head: blob(b"head".to_vec()),
            parameters: blob(b"parameters".to_vec()),
            options: StackOptions::default(),
            awaiting: Vec::new(),
        }
    }

    #[test]
    fn tags_are_kept_replaced_or_taken_away_and_all_wrong_ones_are_told() {
        let before: Box<[Text]> = ["old".into()].into();
        let given = |tags: &[&str]| v1::Tags {
            tags: tags.iter().map(ToString::to_string).collect(),
        };
        assert_eq!(tags(None, before.clone()), Ok(before.clone()));
        assert_eq!(tags(Some(&given(&[])), before.clone()), Ok(Box::default()));
        let two: Box<[Text]> = ["b".into(), "a".into()].into();
        let twice = given(&["b", " a ", "b"]);
        assert_eq!(tags(Some(&twice), before.clone()), Ok(two));
        let long = "x".repeat(81);
        let refused = tags(Some(&given(&["a,b", "ok", "", &long])), before);
        let said = refused.unwrap_err().to_string();
        assert!(
            said.contains("`a,b`, ``, `xxx") && !said.contains("ok"),
            "{said}"
        );
    }

    fn names(set: &[SetResource]) -> Vec<&str> {
        set.iter().map(|set| &*set.name).collect()
    }

    #[test]
    fn the_same_declaration_again_is_no_difference() {
        let resources = || {
            (0..1200)
                .map(|n| resource(&format!("r{n}"), "body"))
                .collect()
        };
        let shelf = Shelf::with(from_nothing(declared(resources())));
        let now = shelf.stack("default", "web").unwrap();
        let difference = from_now(&shelf, &now, declared(resources()));
        assert_eq!(difference, Difference::default());
    }

    #[test]
    fn only_what_is_new_gone_or_different_is_in_the_difference() {
        let shelf = Shelf::with(from_nothing(declared(vec![
            resource("a", "1"),
            resource("b", "1"),
            resource("c", "1"),
        ])));
        let now = shelf.stack("default", "web").unwrap();
        let declaration = declared(vec![
            resource("d", "1"),
            resource("b", "2"),
            resource("c", "1"),
        ]);
        let difference = from_now(&shelf, &now, declaration);
        assert_eq!(
            names(&difference.set),
            ["d", "b"],
            "in the order of the declaration"
        );
        assert_eq!(difference.remove, ["a".into()]);
        assert_eq!((difference.head, difference.options), (None, None));
    }

    #[test]
    fn a_policy_alone_is_a_difference_and_the_default_one_is_none() {
        let shelf = Shelf::with(from_nothing(declared(vec![resource("a", "1")])));
        let before = shelf.desired(StackId(1), "a").unwrap();
        let mut after = resource("a", "1");
        assert!(is_same(&before, &after));
        after.definition.as_mut().unwrap().policy.protect = true;
        assert!(!is_same(&before, &after));
        after.definition = None;
        assert!(!is_same(&before, &after));
        let left_out = DesiredRow {
            definition: None,
            revision: Revision(9),
            ..before
        };
        assert!(is_same(&left_out, &after));
    }

    #[test]
    fn an_order_that_the_log_could_not_say_yet_is_no_difference() {
        let shelf = Shelf::with(from_nothing(declared(vec![resource("a", "1")])));
        let before = shelf.desired(StackId(1), "a").unwrap();
        let with = |replacement| {
            let mut after = resource("a", "1");
            after.definition.as_mut().unwrap().policy.replacement = replacement;
            after
        };
        assert!(is_same(&before, &with(ReplacementPolicy::CreateFirst)));
        assert!(!is_same(&before, &with(ReplacementPolicy::DeleteFirst)));
    }

    #[test]
    fn options_that_are_not_given_stay_and_zero_means_none() {
        let before = StackOptions {
            timeout_ms: Some(5),
            parallelism: Some(3),
            protect: true,
            ..StackOptions::default()
        };
        assert_eq!(options(None, before.clone()), before);
        let given = v1::StackOptions {
            timeout_ms: Some(0),
            parallelism: Some(0),
            on_failure: v1::OnFailure::Halt.into(),
            ..Default::default()
        };
        let after = options(Some(given), before);
        assert_eq!((after.timeout_ms, after.parallelism), (None, None));
        assert_eq!(after.on_failure, OnFailure::Halt);
        assert!(after.protect);
    }
}
