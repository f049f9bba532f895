//! Parses the scenario syntax for resources and types. This module does not depend on the state
//! machine's behaviour.
//!
//! A resource is written as `name:type`, followed by these optional parts:
//!
//! - `=content`. The content `in_PLACE` selects the provider's realm.
//! - `<-` and a list of references: `dir.path` for an attribute, `dir` for the reference id.
//! - `!after_NAME` for a dependency without a reference, and `!on_HOST` for a placement.
//! - Policies: `!protect`, `!delete_first`, `!create_first`, `!retain`, `!was_NAME` (previous
//!   name), `!at_HOOK`, `!no_replace`, `!no_update`, `!renewed`, `!stateless`, `!read_only`,
//!   `!ignoring`, `!heal`, `!opt_in` (allows destructive repairs), and `!off` (the condition is
//!   false).

use anneal_statemachine::command::{
    Blob, Consent, Definition, DeletionPolicy, Difference, DriftPolicy, ExistingObject, Hook,
    Import, OnFailure, Policy, Reference, ReplacementPolicy, SetResource, StackAction,
    StackOptions, TypeTraits,
};
use anneal_statemachine::digest::{blob_digest, definition_digest};
use bytes::Bytes;

use super::{consent, recorded};

/// Returns the `TypeTraits` for a resource type name used in scenarios.
pub(crate) fn traits(type_name: &str) -> TypeTraits {
    let plain = TypeTraits {
        can_probe: true,
        ..TypeTraits::default()
    };
    match type_name {
        // A host-bound type, like files and processes.
        "file" | "Anneal::Directory" | "Anneal::File" => TypeTraits {
            host_bound: true,
            id_is_name: true,
            ..plain
        },
        // A cloud API that honours idempotency keys.
        "server" => TypeTraits {
            honours_keys: true,
            lag_ms: 1000,
            ..plain
        },
        // A provider that rejects stale fencing tokens.
        "fenced" => TypeTraits {
            fences: true,
            ..plain
        },
        // A provider with neither idempotency keys nor fencing.
        "plain" => TypeTraits {
            lag_ms: 2000,
            ..plain
        },
        // A built-in type. Names without `::` count as the types of plugins.
        "Anneal::Command" | "Shop::Job" => plain,
        "blind" => TypeTraits {
            can_probe: false,
            ..plain
        },
        // A provider that can read an object only by its physical id.
        "by_id" => TypeTraits {
            by_id_only: true,
            ..plain
        },
        // A step that a worker implements as a function and an undo function. Such a step cannot be
        // updated in place, and can be probed only by id.
        "step" => TypeTraits {
            by_id_only: true,
            replace_only: true,
            ..plain
        },
        // Like `step`, this type cannot be updated in place. However, the provider can find the
        // object without knowing its id.
        "task" => TypeTraits {
            replace_only: true,
            ..plain
        },
        // A type whose provider calls keep running after the calling engine dies.
        "kept" => TypeTraits {
            outlives_engine: true,
            ..plain
        },
        // A reference to an externally managed object.
        "external" => plain.for_reference(),
        "value" => TypeTraits {
            derived_id: true,
            ..plain
        },
        other => panic!("unknown type `{other}` in scenario"),
    }
}

pub(crate) const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// All resource types available in scenarios.
pub(crate) const TYPES: [&str; 14] = [
    "Anneal::Command",
    "Anneal::Directory",
    "Anneal::File",
    "blind",
    "by_id",
    "external",
    "fenced",
    "file",
    "kept",
    "plain",
    "server",
    "step",
    "task",
    "value",
];

pub(crate) fn blob(text: &str) -> Blob {
    Blob {
        digest: blob_digest(text.as_bytes()),
        bytes: Bytes::copy_from_slice(text.as_bytes()),
    }
}

/// Returns the number of the provider region (realm) that `spec` selects. For example, `=in_east`
/// yields a hash of `east`. Returns 0 if `spec` has no `=in_` part.
fn realm(spec: &str) -> u32 {
    let place = spec.split_once("=in_").map_or("", |(_, place)| place);
    place
        .bytes()
        .fold(0, |number, byte| number * 31 % 65_521 + u32::from(byte))
}

fn resource(text: &str) -> SetResource {
    let mut parts = text.split('!');
    let declared = parts
        .next()
        .expect("`split` should yield at least one part");
    let mut policy = Policy::default();
    let mut enabled = true;
    let mut depends_on = Vec::new();
    for word in parts {
        if let Some(name) = word.strip_prefix("after_") {
            depends_on.push(name.into());
            continue;
        }
        if let Some(host) = word.strip_prefix("on_") {
            policy.placement.host = Some(host.into());
            continue;
        }
        match word {
            "off" => enabled = false,
            "protect" => policy.protect = true,
            "delete_first" => policy.replacement = ReplacementPolicy::DeleteFirst,
            "create_first" => policy.replacement = ReplacementPolicy::CreateFirst,
            "retain" => policy.deletion = DeletionPolicy::Retain,
            "no_replace" => policy.restricted.replace = true,
            "no_update" => policy.restricted.update = true,
            "stateless" => policy.stateful = Some(false),
            "ignoring" => policy.ignore_changes = vec!["/size".into()],
            "heal" => policy.drift = Some(DriftPolicy::Heal),
            "read_only" => policy.read_only = true,
            "opt_in" => policy.allow_destructive_repair = Some(true),
            "renewed" => policy.always_update = true,
            other => match (other.strip_prefix("was_"), other.strip_prefix("at_")) {
                (Some(name), _) => policy.moved_from = Some(name.into()),
                (_, Some(hook)) => {
                    let hook = Hook::from_name(hook).expect("the hook name should be valid");
                    policy.hooks = policy.hooks.iter().chain([hook]).collect();
                }
                _ => panic!("unknown policy `{other}` in scenario"),
            },
        }
    }
    let (declared, refers) = declared.split_once("<-").unwrap_or((declared, ""));
    let (name, spec) = declared
        .split_once(':')
        .expect("a resource should have the form `name:type`");
    let type_name = spec
        .split('=')
        .next()
        .expect("`split` should yield at least one part");
    let references = refers
        .split(',')
        .filter(|refers| !refers.is_empty())
        .map(|refers| {
            let (resource, attribute) = match refers.split_once('.') {
                Some((resource, attribute)) => (resource, Some(attribute.into())),
                None => (refers, None),
            };
            Reference {
                resource: resource.into(),
                attribute,
            }
        });
    let body = format!("{spec}<-{refers}");
    SetResource {
        name: name.into(),
        definition: enabled.then(|| Definition {
            digest: definition_digest(type_name, body.as_bytes()),
            type_name: type_name.into(),
            body: body.clone().into(),
            references: references.collect(),
            depends_on,
            policy,
            traits: TypeTraits {
                realm: realm(spec),
                ..traits(type_name)
            },
        }),
        fragment: blob(text),
        parameters_used: Vec::new(),
    }
}

/// Parses the arguments of a change: resources, removals (`-name`), imports (`import=name=id`) and
/// options (`on_failure=…`, `timeout=…`, `drift=…`).
///
/// The keyword `automatic` marks a revision that no user submitted. `suspend` marks the first
/// revision of suspending a stack, and `suspended` marks the last. `opt_in` allows destructive
/// repairs, and `replace_lost` the replacement of lost creates. See [`consent::parse`] for the
/// kinds of consent, and [`recorded`] for `record=` and `first=`.
pub(crate) fn difference(default_consent: Consent, words: &[&str]) -> Difference {
    let mut difference = Difference::new(default_consent);
    for word in words {
        if let Some(name) = word.strip_prefix('-') {
            difference.remove.push(name.into());
        } else if let Some(value) = word.strip_prefix("on_failure=") {
            difference
                .options
                .get_or_insert_with(StackOptions::default)
                .on_failure = match value {
                "continue" => OnFailure::Continue,
                "halt" => OnFailure::Halt,
                "rollback" => OnFailure::Rollback,
                other => panic!("unknown `on_failure` value `{other}` in scenario"),
            };
        } else if let Some(import) = word.strip_prefix("import=") {
            let (resource, id) = import
                .split_once('=')
                .expect("an import should have the form `name=id`");
            let object = ExistingObject {
                physical_id: id.into(),
                ..ExistingObject::default()
            };
            let resource = resource.into();
            difference.imports.push(Import { resource, object });
        } else if let Some(record) = word.strip_prefix("record=") {
            let (status, text) = record
                .split_once('=')
                .expect("a record should have the form `status=resource`");
            recorded::add(&mut difference.consent, status, resource(text));
        } else if let Some(name) = word.strip_prefix("first=") {
            recorded::delete_before(&mut difference.consent, name);
        } else if *word == "automatic" {
            difference.automatic = true;
        } else if let Some(consent) = consent::parse(word) {
            difference.consent = consent;
        } else if let Some(host) = word.strip_prefix("home=") {
            consent::set_home(&mut difference.consent, host);
        } else if *word == "opt_in" {
            let options = difference.options.get_or_insert_with(StackOptions::default);
            options.allow_destructive_repair = true;
        } else if *word == "replace_lost" {
            let options = difference.options.get_or_insert_with(StackOptions::default);
            options.replaces_lost_creates = true;
        } else if *word == "suspended" {
            let options = difference.options.get_or_insert_with(StackOptions::default);
            options.suspended = true;
            difference.action = Some(StackAction::Expand);
        } else if *word == "suspend" {
            difference.action = Some(StackAction::Suspend);
        } else if let Some(value) = word.strip_prefix("drift=") {
            let options = difference.options.get_or_insert_with(StackOptions::default);
            options.recreates_missing = value == "heal";
            options.drift = match value {
                "heal" | "repair" => DriftPolicy::Heal,
                "report" => DriftPolicy::Report,
                other => panic!("unknown `drift` value `{other}` in scenario"),
            };
        } else if let Some(value) = word.strip_prefix("timeout=") {
            difference
                .options
                .get_or_insert_with(StackOptions::default)
                .timeout_ms = Some(milliseconds(value));
        } else {
            difference.set.push(resource(word));
        }
    }
    difference
}

/// Parses a duration such as `5s`, `250ms` or `30d` into milliseconds.
pub(crate) fn milliseconds(text: &str) -> u64 {
    let (number, unit) = match (text.strip_suffix("ms"), text.strip_suffix('d')) {
        (Some(number), _) => (number, 1),
        (_, Some(number)) => (number, DAY_MS),
        _ => (text.trim_end_matches('s'), 1000),
    };
    number
        .parse::<u64>()
        .expect("a duration should be a number with a unit")
        * unit
}
