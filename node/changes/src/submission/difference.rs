//! Computes the difference between a compiled declaration and the stored stack by comparing
//! digests. Has no side effects and does not parse templates.

use std::collections::HashMap;

use anneal_proto::v1;
use anneal_statemachine::{
    command::{
        Blob, Difference, DriftPolicy, OnFailure, Policy, ReplacementPolicy, SetResource,
        StackOptions,
    },
    id::{StackId, Text},
    level::Feature,
    row::DesiredRow,
};

use crate::submission::{
    error::SubmitError,
    reader::{CurrentStack, StackReader, each_desired},
    template_link,
};

/// Maximum length of a tag in characters, as in Heat.
const MAX_TAG_CHARS: usize = 80;

/// The compiled declaration of a whole stack.
#[derive(Debug, Clone)]
pub struct StackDeclaration {
    /// Desired resources, in dependency order.
    pub resources: Vec<SetResource>,
    pub head: Blob,
    pub parameters: Blob,
    pub options: StackOptions,
    /// Groups and nested templates whose contents are not known yet.
    pub deferred: Vec<String>,
}

/// Returns whether the resource `name` is inside a group or nested template whose contents are not
/// known yet. Such a resource must not be removed in the meantime.
fn is_inside_deferred(name: &str, deferred: &[String]) -> bool {
    let is_within = |outer: &String| {
        let rest = name.strip_prefix(outer.as_str());
        rest.is_some_and(|rest| rest.starts_with('/'))
    };
    deferred.iter().any(is_within)
}

/// Converts a compiled declaration to the change that creates the stack, in which every resource is
/// new.
pub fn for_new_stack(declared: StackDeclaration) -> Difference {
    Difference {
        set: declared.resources,
        remove: Vec::new(),
        head: Some(declared.head),
        parameters: Some(declared.parameters),
        options: Some(declared.options),
        ..Difference::default()
    }
}

/// Returns the difference between the stored stack and `declared`.
pub fn for_existing_stack(
    stored: &dyn StackReader,
    current: &CurrentStack,
    mut declared: StackDeclaration,
) -> Difference {
    let (set, remove) = diff_resources(stored, current.id, declared.resources);
    declared.resources = set;
    of_changes(current, declared, remove)
}

/// Builds the `Difference` to apply to `current` when the changes are already known. `declared`
/// lists only the changed resources, and `remove` names the removed resources.
pub fn of_changes(
    current: &CurrentStack,
    declared: StackDeclaration,
    mut remove: Vec<Text>,
) -> Difference {
    remove.retain(|name| !is_inside_deferred(name, &declared.deferred));
    Difference {
        set: declared.resources,
        remove,
        head: Some(declared.head).filter(|head| current.head != Some(head.digest)),
        parameters: Some(declared.parameters)
            .filter(|parameters| current.parameters != Some(parameters.digest)),
        options: Some(declared.options).filter(|options| current.options != *options),
        ..Difference::default()
    }
}

fn diff_resources(
    stored: &dyn StackReader,
    stack: StackId,
    declared: Vec<SetResource>,
) -> (Vec<SetResource>, Vec<Text>) {
    let positions: HashMap<Text, usize> = declared
        .iter()
        .enumerate()
        .map(|(position, set)| (set.name.clone(), position))
        .collect();
    let mut unchanged = vec![false; declared.len()];
    let mut remove = Vec::new();
    each_desired(stored, stack, |name, desired| match positions.get(&name) {
        Some(&position) => unchanged[position] = is_unchanged(&desired, &declared[position]),
        None => remove.push(name),
    });
    let mut unchanged = unchanged.into_iter();
    let set = declared
        .into_iter()
        .filter(|_| !unchanged.next().unwrap_or_default())
        .collect();
    (set, remove)
}

/// Returns whether applying `set` would leave the desired state unchanged.
pub fn is_unchanged(desired: &DesiredRow, set: &SetResource) -> bool {
    let same_source =
        desired.fragment == set.fragment.digest && *desired.parameters_used == *set.parameters_used;
    let same_definition = match &set.definition {
        None => desired.definition.is_none(),
        Some(definition) => {
            desired.definition == Some(definition.digest)
                && *desired.depends_on == *definition.depends_on
                && is_same_policy(desired.policy.as_deref(), &definition.policy)
                && desired.traits == definition.traits
        }
    };
    same_source && same_definition
}

/// Returns whether a resource's stored policy matches the policy recompiled from the same source.
///
/// A stored `ByType` matches a declared `CreateFirst`, because older feature levels replaced
/// `CreateFirst` with that default (see `statemachine/src/level.rs`).
fn is_same_policy(stored: Option<&Policy>, declared: &Policy) -> bool {
    let mut stored = stored.cloned().unwrap_or_default();
    let (old, new) = (stored.replacement, declared.replacement);
    if (old, new) == (ReplacementPolicy::ByType, ReplacementPolicy::CreateFirst) {
        stored.replacement = new;
    }
    // Ignore `moved_from`, because a rename that has already happened is not a change.
    stored.moved_from.clone_from(&declared.moved_from);
    stored == *declared
}

/// Applies the given options to the previous ones. Omitted options keep their values.
pub fn merge_options(given: Option<v1::StackOptions>, before: StackOptions) -> StackOptions {
    let given = given.unwrap_or_default();
    let on_failure = match given.on_failure() {
        v1::OnFailure::Unspecified => before.on_failure,
        v1::OnFailure::Continue => OnFailure::Continue,
        v1::OnFailure::Halt => OnFailure::Halt,
        v1::OnFailure::Rollback => OnFailure::Rollback,
    };
    let drift = match given.drift() {
        v1::DriftPolicy::Unspecified => before.drift,
        v1::DriftPolicy::Heal | v1::DriftPolicy::Repair => DriftPolicy::Heal,
        v1::DriftPolicy::Report => DriftPolicy::Report,
    };
    let some_unless_zero = |given: u64| Some(given).filter(|given| *given > 0);
    StackOptions {
        on_failure,
        timeout_ms: given.timeout_ms.map_or(before.timeout_ms, some_unless_zero),
        drift,
        recreates_missing: before.recreates_missing,
        observe_interval_ms: given
            .observe_interval_ms
            .unwrap_or(before.observe_interval_ms),
        parallelism: match given.parallelism {
            None => before.parallelism,
            Some(0) => None,
            some => some,
        },
        protect: given.protect.unwrap_or(before.protect),
        allow_destructive_repair: given
            .allow_destructive_repair
            .unwrap_or(before.allow_destructive_repair),
        tags: before.tags,
        suspended: before.suspended,
        uuid_tag: before.uuid_tag,
        publishes_state: before.publishes_state,
        lacks_check_credentials: before.lacks_check_credentials,
        source: before.source,
        has_limited_author: before.has_limited_author,
        reviews_when_out_of_date: (given.review_when_out_of_date)
            .unwrap_or(before.reviews_when_out_of_date),
        replaces_lost_creates: (given.replace_lost_creates).unwrap_or(before.replaces_lost_creates),
    }
}

/// Like [`merge_options`], but also records whether the user of a template has chosen `heal`.
pub(crate) fn merge_template_options(
    given: Option<v1::StackOptions>,
    before: StackOptions,
    stored: &dyn StackReader,
) -> StackOptions {
    let drift = given.unwrap_or_default().drift();
    let mut options = merge_options(given, before);
    if drift != v1::DriftPolicy::Unspecified && stored.has_feature(Feature::ChosenRecreation) {
        options.recreates_missing = drift == v1::DriftPolicy::Heal;
    }
    options
}

/// Validates and deduplicates the given tags by Heat's rules. If `given` is `None`, keeps the
/// previous tags. Always keeps the link to the template.
///
/// # Errors
/// Returns an error that lists every invalid tag.
pub fn merge_tags(
    given: Option<&v1::Tags>,
    before: Box<[Text]>,
) -> Result<Box<[Text]>, SubmitError> {
    let Some(given) = given else {
        return Ok(before);
    };
    let mut tags: Vec<Text> = Vec::new();
    let mut invalid = Vec::new();
    for tag in given.tags.iter().map(|tag| tag.trim()) {
        let fits = (1..=MAX_TAG_CHARS).contains(&tag.chars().count());
        if !fits
            || template_link::is_reserved(tag)
            || tag.contains(',')
            || tag.contains(char::is_control)
        {
            invalid.push(format!("`{tag}`"));
        } else if !tags.iter().any(|known| **known == *tag) {
            tags.push(tag.into());
        }
    }
    if invalid.is_empty() {
        tags.extend((before.iter().filter(|tag| template_link::is_reserved(tag))).cloned());
        Ok(tags.into())
    } else {
        Err(SubmitError::Argument(format!(
            "invalid tags (a tag must have 1 to {MAX_TAG_CHARS} characters and no commas or \
             control characters): {}",
            invalid.join(", ")
        )))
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
    use crate::submission::{blobs::blob, fake::FakeStore};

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

    pub(crate) fn declared(resources: Vec<SetResource>) -> StackDeclaration {
        StackDeclaration {
            resources,
            head: blob(b"head".to_vec()),
            parameters: blob(b"parameters".to_vec()),
            options: StackOptions::default(),
            deferred: Vec::new(),
        }
    }

    #[test]
    fn tags_are_kept_replaced_cleared_and_validated() {
        let before: Box<[Text]> = ["old".into()].into();
        let given = |tags: &[&str]| v1::Tags {
            tags: tags.iter().map(ToString::to_string).collect(),
        };
        assert_eq!(merge_tags(None, before.clone()), Ok(before.clone()));
        assert_eq!(
            merge_tags(Some(&given(&[])), before.clone()),
            Ok(Box::default())
        );
        let two: Box<[Text]> = ["b".into(), "a".into()].into();
        let twice = given(&["b", " a ", "b"]);
        assert_eq!(merge_tags(Some(&twice), before.clone()), Ok(two));
        let long = "x".repeat(81);
        let refused = merge_tags(Some(&given(&["a,b", "ok", "", &long])), before);
        let message = refused.unwrap_err().to_string();
        assert!(
            message.contains("`a,b`, ``, `xxx") && !message.contains("ok"),
            "{message}"
        );
    }

    fn names(set: &[SetResource]) -> Vec<&str> {
        set.iter().map(|set| &*set.name).collect()
    }

    #[test]
    fn identical_declaration_yields_empty_difference() {
        let resources = || {
            (0..1200)
                .map(|n| resource(&format!("r{n}"), "body"))
                .collect()
        };
        let store = FakeStore::with(for_new_stack(declared(resources())));
        let current = store.stack("default", "web").unwrap();
        let difference = for_existing_stack(&store, &current, declared(resources()));
        assert_eq!(difference, Difference::default());
    }

    #[test]
    fn difference_contains_only_added_changed_and_removed_resources() {
        let store = FakeStore::with(for_new_stack(declared(vec![
            resource("a", "1"),
            resource("b", "1"),
            resource("c", "1"),
        ])));
        let current = store.stack("default", "web").unwrap();
        let declaration = declared(vec![
            resource("d", "1"),
            resource("b", "2"),
            resource("c", "1"),
        ]);
        let difference = for_existing_stack(&store, &current, declaration);
        assert_eq!(
            names(&difference.set),
            ["d", "b"],
            "resources should be in declaration order"
        );
        assert_eq!(difference.remove, ["a".into()]);
        assert_eq!((difference.head, difference.options), (None, None));
    }

    #[test]
    fn policy_change_is_a_difference_but_default_policy_is_not() {
        let store = FakeStore::with(for_new_stack(declared(vec![resource("a", "1")])));
        let before = store.desired(StackId(1), "a").unwrap();
        let mut after = resource("a", "1");
        assert!(is_unchanged(&before, &after));
        after.definition.as_mut().unwrap().policy.protect = true;
        assert!(!is_unchanged(&before, &after));
        after.definition = None;
        assert!(!is_unchanged(&before, &after));
        let excluded = DesiredRow {
            definition: None,
            revision: Revision(9),
            ..before
        };
        assert!(is_unchanged(&excluded, &after));
    }

    #[test]
    fn create_first_stored_as_default_is_not_a_difference() {
        let store = FakeStore::with(for_new_stack(declared(vec![resource("a", "1")])));
        let before = store.desired(StackId(1), "a").unwrap();
        let with = |replacement| {
            let mut after = resource("a", "1");
            after.definition.as_mut().unwrap().policy.replacement = replacement;
            after
        };
        assert!(is_unchanged(&before, &with(ReplacementPolicy::CreateFirst)));
        assert!(!is_unchanged(
            &before,
            &with(ReplacementPolicy::DeleteFirst)
        ));
    }

    #[test]
    fn omitted_options_are_kept_and_zero_clears_them() {
        let before = StackOptions {
            timeout_ms: Some(5),
            parallelism: Some(3),
            protect: true,
            ..StackOptions::default()
        };
        assert_eq!(merge_options(None, before.clone()), before);
        let given = v1::StackOptions {
            timeout_ms: Some(0),
            parallelism: Some(0),
            on_failure: v1::OnFailure::Halt.into(),
            ..Default::default()
        };
        let after = merge_options(Some(given), before);
        assert_eq!((after.timeout_ms, after.parallelism), (None, None));
        assert_eq!(after.on_failure, OnFailure::Halt);
        assert!(after.protect);
    }
}
