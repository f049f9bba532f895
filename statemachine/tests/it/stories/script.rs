//! The words of a story: how resources and types are written. Knows nothing of the state machine's
//! behaviour.
//!
//! A resource is `name:type`, `=content` after it, then `<-` and what it refers to (`dir.path`: an
//! attribute, `dir`: the reference id), then policies (content `in_PLACE`: its provider leads there): `!protect`, `!delete_first`, `!create_first`,
//! `!retain`, `!was_NAME` for the name that it had before, `!at_HOOK`, `!no_replace`, `!renewed`; `!off`: its condition is false.

use anneal_statemachine::command::{
    Blob, Definition, DeletionPolicy, Difference, Drift, Existing, Hook, Import, OnFailure, Policy,
    Reference, ReplacementPolicy, SetResource, StackAction, StackOptions, TypeTraits,
};
use anneal_statemachine::digest::{blob_digest, definition_digest};
use bytes::Bytes;

/// What a type in a story can do, by its name.
pub(crate) fn traits(type_name: &str) -> TypeTraits {
    let plain = TypeTraits {
        can_look: true,
        ..TypeTraits::default()
    };
    match type_name {
        // Files and processes of one machine.
        "file" => TypeTraits {
            host_bound: true,
            named: true,
            ..plain
        },
        // A cloud that honours keys.
        "server" => TypeTraits {
            honours_keys: true,
            lag_ms: 1000,
            ..plain
        },
        // One that refuses smaller tokens.
        "fenced" => TypeTraits {
            fences: true,
            ..plain
        },
        // One that promises nothing.
        "plain" => TypeTraits {
            lag_ms: 2000,
            ..plain
        },
        "blind" => TypeTraits {
            can_look: false,
            ..plain
        },
        // Looks at what it knows the id of.
        "by_id" => TypeTraits {
            by_id_only: true,
            ..plain
        },
        // One of a worker that undoes it, and can't change it.
        "step" => TypeTraits {
            by_id_only: true,
            made_anew: true,
            ..plain
        },
        // The same, and it finds what it has made.
        "task" => TypeTraits {
            made_anew: true,
            ..plain
        },
        // One whose calls go on when their engine is lost.
        "kept" => TypeTraits {
            outlives_engine: true,
            ..plain
        },
        // An object that somebody else has made.
        "external" => plain.of_reference(),
        "value" => TypeTraits {
            derived_id: true,
            ..plain
        },
        other => panic!("no story knows the type {other}"),
    }
}

pub(crate) const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Every type of the stories.
pub(crate) const TYPES: [&str; 11] = [
    "blind", "by_id", "external", "fenced", "file", "kept", "plain", "server", "step", "task",
    "value",
];

pub(crate) fn blob(text: &str) -> Blob {
    Blob {
        digest: blob_digest(text.as_bytes()),
        bytes: Bytes::copy_from_slice(text.as_bytes()),
    }
}

/// A number for the place of `=in_PLACE`.
fn realm(what: &str) -> u32 {
    let place = what.split_once("=in_").map_or("", |(_, place)| place);
    place
        .bytes()
        .fold(0, |number, byte| number * 31 % 65_521 + u32::from(byte))
}

fn resource(text: &str) -> SetResource {
    let mut parts = text.split('!');
    let declared = parts.next().expect("there is always a first part");
    let mut policy = Policy::default();
    let mut is_on = true;
    for word in parts {
        match word {
            "off" => is_on = false,
            "protect" => policy.protect = true,
            "delete_first" => policy.replacement = ReplacementPolicy::DeleteFirst,
            "create_first" => policy.replacement = ReplacementPolicy::CreateFirst,
            "retain" => policy.deletion = DeletionPolicy::Retain,
            "no_replace" => policy.restricted.replace = true,
            "renewed" => policy.renewed = true,
            other => match (other.strip_prefix("was_"), other.strip_prefix("at_")) {
                (Some(name), _) => policy.moved_from = Some(name.into()),
                (_, Some(hook)) => {
                    let hook = Hook::of(hook).expect("there is such a hook");
                    policy.hooks = policy.hooks.iter().chain([hook]).collect();
                }
                _ => panic!("no story knows the policy {other}"),
            },
        }
    }
    let (declared, refers) = declared.split_once("<-").unwrap_or((declared, ""));
    let (name, what) = declared.split_once(':').expect("a resource is name:type");
    let type_name = what
        .split('=')
        .next()
        .expect("there is always a first part");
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
    let body = format!("{what}<-{refers}");
    SetResource {
        name: name.into(),
        definition: is_on.then(|| Definition {
            digest: definition_digest(type_name, body.as_bytes()),
            type_name: type_name.into(),
            body: body.clone().into(),
            references: references.collect(),
            depends_on: Vec::new(),
            policy,
            traits: TypeTraits {
                realm: realm(what),
                ..traits(type_name)
            },
        }),
        fragment: blob(text),
        parameters_used: Vec::new(),
    }
}

/// Resources, removals (`-name`), objects that are taken over (`import=name=id`) and options (`on_failure=…`, `timeout=…`,
/// `drift=…`) of a change. `goes_on`: nobody has declared it; `suspend`: the stack is to sleep.
pub(crate) fn difference(words: &[&str]) -> Difference {
    let mut difference = Difference::default();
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
                other => panic!("no story knows on_failure {other}"),
            };
        } else if let Some(taken) = word.strip_prefix("import=") {
            let (resource, id) = taken.split_once('=').expect("an import is name=id");
            let object = Existing {
                physical_id: id.into(),
                ..Existing::default()
            };
            let resource = resource.into();
            difference.imports.push(Import { resource, object });
        } else if *word == "goes_on" {
            difference.goes_on = true;
        } else if *word == "suspend" {
            difference.action = Some(StackAction::Suspend);
        } else if let Some(value) = word.strip_prefix("drift=") {
            difference
                .options
                .get_or_insert_with(StackOptions::default)
                .drift = match value {
                "heal" => Drift::Heal,
                "report" => Drift::Report,
                other => panic!("no story knows drift {other}"),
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

/// `5s`, `250ms` or `30d`.
pub(crate) fn milliseconds(text: &str) -> u64 {
    let (number, unit) = match (text.strip_suffix("ms"), text.strip_suffix('d')) {
        (Some(number), _) => (number, 1),
        (_, Some(number)) => (number, DAY_MS),
        _ => (text.trim_end_matches('s'), 1000),
    };
    number
        .parse::<u64>()
        .expect("a time is a number with a unit")
        * unit
}
