//! Samples of every durable type. Fields have non-default values, so that a field lost in encoding
//! fails the round trip.

mod access;
mod call_states;
mod check_pauses;
mod chosen_heal;
pub(crate) mod commands;
mod consent;
mod edges;
pub(crate) mod entries;
pub(crate) mod events;
mod hosts;
mod last_apply;
mod lost_creates;
mod permits;
mod recorded;
mod records;
pub(crate) mod rows;
mod templates;

use anneal_statemachine::{
    command::{
        DeletionPolicy, DriftPolicy, ExistingObject, Hooks, Import, OnFailure, Placement, Policy,
        Reference, ReplacementPolicy, RestrictedActions, Settings, StackOptions, TypeTraits,
    },
    digest::Digest,
    id::{EngineRef, RequestId},
};
use bytes::Bytes;

/// A value and its name in the golden file.
pub(crate) struct Sample<T> {
    pub(crate) name: &'static str,
    pub(crate) value: T,
}

pub(crate) fn sample<T>(name: &'static str, value: T) -> Sample<T> {
    Sample { name, value }
}

pub(crate) const ENGINE: EngineRef = EngineRef {
    member: 3,
    incarnation: 300,
};

pub(crate) fn request() -> RequestId {
    RequestId(*b"\x01\x93\x5f\x00\x00\x00\x70\x00\x80request")
}

pub(crate) fn digest(byte: u8) -> Digest {
    Digest([byte; 32])
}

pub(crate) fn policy() -> Policy {
    Policy {
        deletion: DeletionPolicy::Retain,
        replacement: ReplacementPolicy::DeleteFirst,
        protect: true,
        drift: Some(DriftPolicy::Report),
        placement: Placement {
            host: Some("host-a".into()),
            labels: vec![("zone".into(), "b".into())],
        },
        timeout_ms: Some(90_000),
        moved_from: None,
        hooks: Hooks::default(),
        restricted: RestrictedActions::default(),
        ..Policy::default()
    }
}

pub(crate) fn traits() -> TypeTraits {
    TypeTraits {
        host_bound: true,
        derived_id: true,
        honours_keys: true,
        fences: true,
        can_probe: true,
        id_is_name: true,
        cancellable: true,
        lag_ms: 250,
        by_id_only: false,
        replace_only: false,
        outlives_engine: false,
        realm: 0,
        stateless: false,
    }
}

pub(crate) fn options() -> StackOptions {
    StackOptions {
        on_failure: OnFailure::Rollback,
        timeout_ms: Some(60_000),
        drift: DriftPolicy::Report,
        observe_interval_ms: 1000,
        parallelism: Some(7),
        protect: true,
        ..StackOptions::default()
    }
}

/// Returns stack options that also set the fields added after the first release.
pub(crate) fn extended_options() -> StackOptions {
    StackOptions {
        tags: ["blue".into(), "shop".into()].into(),
        suspended: true,
        ..options()
    }
}

pub(crate) fn settings() -> Settings {
    Settings {
        request_window_ms: 1,
        stage_lifetime_ms: 2,
        max_resources: 3,
        retry_base_ms: 4,
        retry_max_ms: 5,
        transient_attempts: 6,
        quota_attempts: 7,
        permanent_attempts: 8,
        conflict_attempts: 9,
        items_per_entry: 10,
        tells_per_entry: 11,
        heat_reports_drift: false,
        heat_recreates_missing: false,
    }
}

/// Returns sample settings that the first release's format can represent. That format has no
/// `items_per_entry` or `tells_per_entry`, so both fields get that release's fixed values.
pub(crate) fn first_release_settings() -> Settings {
    Settings {
        items_per_entry: 500,
        tells_per_entry: 2500,
        ..settings()
    }
}

pub(crate) fn imports() -> Vec<Import> {
    vec![Import {
        resource: "web".into(),
        object: ExistingObject {
            physical_id: "i-1".into(),
            private: Bytes::from_static(b"private"),
        },
    }]
}

pub(crate) fn references() -> Vec<Reference> {
    vec![
        Reference {
            resource: "db".into(),
            attribute: Some("address".into()),
        },
        Reference {
            resource: "net".into(),
            attribute: None,
        },
    ]
}
