//! Test data for the unit tests of the services.

use anneal_statemachine::{
    StateMachine,
    command::{Blob, Command, CommandKind, Definition, SetResource, Stamp},
    digest::{blob_digest, definition_digest},
    level::NEWEST,
};
use bytes::Bytes;

/// Returns the state of a new cluster, whose only entry, at index 1, has set the feature level.
pub(super) fn new_state_machine() -> StateMachine {
    let mut state = StateMachine::new();
    let command = Command {
        stamp: Stamp::default(),
        kind: CommandKind::FeatureLevel { level: NEWEST },
    };
    state.apply(1, command);
    state
}

/// Returns a resource of type `T` whose definition and source text are both `body`.
pub(super) fn resource(name: &str, body: &'static str) -> SetResource {
    let body = Bytes::from(body);
    SetResource {
        name: name.into(),
        definition: Some(Definition {
            digest: definition_digest("T", &body),
            type_name: "T".into(),
            body: body.clone(),
            references: Vec::new(),
            depends_on: Vec::new(),
            policy: Default::default(),
            traits: Default::default(),
        }),
        fragment: Blob {
            digest: blob_digest(&body),
            bytes: body,
        },
        parameters_used: Vec::new(),
    }
}
