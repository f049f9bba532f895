//! Test data for the unit tests of the services.

use anneal_statemachine::{
    command::{Blob, Definition, SetResource},
    digest::{blob_digest, definition_digest},
};
use bytes::Bytes;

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
