//! Decides whether a backend's state may be replaced, and builds its successor. Performs no I/O.

use anneal_changes::configuration::publication::{Destination, digest};
use anneal_proto::stored::v1::Publication;
use anneal_terraform::state_file::StateFile;
use anneal_tf_state_export::ExportedConfiguration;

/// The objects and outputs to publish.
pub(crate) struct Objects {
    exported: ExportedConfiguration,
    is_destroyed: bool,
    /// Lets another cluster see that the published objects already belong to a stack, and lets a
    /// reader see whether that stack has changed since.
    pub(crate) publisher: Option<anneal_tf_backend::Publisher>,
}

impl Objects {
    pub(crate) fn read(export: &[u8], is_destroyed: bool) -> Result<Self, String> {
        let exported = ExportedConfiguration::read(export).map_err(|error| error.message)?;
        Ok(Self {
            exported,
            is_destroyed,
            publisher: None,
        })
    }
}

pub(crate) struct NextState {
    /// Equal to the previous bytes if nothing has changed.
    pub(crate) bytes: Vec<u8>,
    pub(crate) serial: u64,
}

/// Returns the state that replaces `before`, or the reason why `before` belongs to someone else.
pub(crate) fn compute(
    objects: Objects,
    before: &[u8],
    progress: &Publication,
    destination: &Destination,
) -> Result<NextState, String> {
    let Objects {
        exported,
        is_destroyed,
        publisher,
    } = objects;
    let mut previous = previous_state(before, progress, destination)?;
    let mut outputs = previous
        .as_ref()
        .map(|state| state.outputs.clone())
        .unwrap_or_default();
    // As in Terraform, an output keeps its value if a failed apply could not compute the new one.
    outputs.retain(|name, _| exported.unknown_outputs.contains(name));
    // The stack lists every object that remains, including the deposed ones.
    previous
        .iter_mut()
        .for_each(|state| state.resources.clear());
    let mut state = exported.into_state(previous);
    state.anneal_publisher = publisher.map(|publisher| serde_json::json!(publisher));
    state.outputs.append(&mut outputs);
    if is_destroyed {
        state.outputs.clear();
    }
    let encode = |state: &StateFile| {
        let text = state.write().map_err(|_| "the state cannot be encoded")?;
        Ok::<_, String>(NextState {
            bytes: text.into_bytes(),
            serial: state.serial,
        })
    };
    state.serial -= 1;
    let unchanged = encode(&state)?;
    if digest(&unchanged.bytes) == digest(before) {
        let bytes = before.to_vec();
        return Ok(NextState { bytes, ..unchanged });
    }
    state.serial += 1;
    encode(&state)
}

/// Returns whether `content` is a Terraform state of any version, or an encrypted one.
pub(crate) fn is_state(content: &[u8]) -> bool {
    let json: serde_json::Value = serde_json::from_slice(content).unwrap_or_default();
    json["version"].is_u64() || json.get("encrypted_data").is_some()
}

/// Parses `before`, or returns the reason why `before` belongs to someone else.
pub(crate) fn previous_state(
    before: &[u8],
    progress: &Publication,
    destination: &Destination,
) -> Result<Option<StateFile>, String> {
    let may_overwrite = destination.may_overwrite(before, progress);
    if before.is_empty() {
        return may_overwrite
            .then_some(None)
            .ok_or_else(|| "the state no longer exists".to_owned());
    }
    // The parser's own message could quote a secret.
    let state = anneal_tf_backend::State::parse(before.to_vec()).map_err(|error| error.to_string());
    let state = state.and_then(|state| {
        StateFile::read(&state.bytes).map_err(|_| "the state is malformed".to_owned())
    })?;
    if !may_overwrite {
        return Err(format!(
            "someone else has written serial {} of the state",
            state.serial
        ));
    }
    Ok(Some(state))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a state with an object that the exported stack lacks.
    fn state(serial: u64) -> Vec<u8> {
        let resource = json!({
            "mode": "managed", "type": "a_b", "name": "c", "instances": [{ "attributes": {} }],
        });
        let state =
            json!({ "version": 4, "lineage": "l", "serial": serial, "resources": [resource] });
        state.to_string().into_bytes()
    }

    fn next(
        before: &[u8],
        progress: &Publication,
        planned: Option<u64>,
    ) -> Result<NextState, String> {
        let export = br#"{"language":"","id":"1","objects":[],"outputs":[]}"#;
        let destination = Destination {
            name: String::new(),
            backend: String::new(),
            generation: 0,
            replaces: planned.map(|serial| digest(&state(serial))),
        };
        compute(
            Objects::read(export, false).unwrap(),
            before,
            progress,
            &destination,
        )
    }

    #[test]
    fn first_publication_replaces_only_an_absent_or_the_planned_state() {
        let first = |before: &[u8], planned| {
            next(before, &Publication::default(), planned).map(|next| next.serial)
        };
        assert_eq!(first(b"", None), Ok(1));
        assert_eq!(first(&state(7), Some(7)), Ok(8));
        for (before, planned, reason) in [
            (state(8), Some(7), "written serial 8"),
            (state(7), None, "written serial 7"),
            (br#"{"encrypted_data":"x"}"#.to_vec(), None, "encrypted"),
        ] {
            assert!(
                first(&before, planned).unwrap_err().contains(reason),
                "{reason}"
            );
        }
    }

    #[test]
    fn only_a_state_counts_as_a_write() {
        let contents = [
            "",
            "<html>",
            r#"{"error":1}"#,
            r#"{"version":3}"#,
            r#"{"encrypted_data":""}"#,
        ];
        let found = contents.map(|content| is_state(content.as_bytes()));
        assert_eq!(found, [false, false, false, true, true]);
    }

    #[test]
    fn later_publication_replaces_only_own_writes() {
        let progress = Publication {
            digest: digest(&state(7)),
            unconfirmed: vec![digest(&state(8))],
            ..Publication::default()
        };
        let later = |before: &[u8]| {
            next(before, &progress, Some(6))
                .map(|next| next.serial)
                .ok()
        };
        let results =
            [state(6), state(7), state(8), state(9), Vec::new()].map(|before| later(&before));
        assert_eq!(results, [None, Some(8), Some(9), None, None]);
    }

    #[test]
    fn unchanged_state_keeps_its_serial() {
        let written = next(&state(7), &Publication::default(), Some(7))
            .unwrap()
            .bytes;
        assert_eq!(StateFile::read(&written).unwrap().lineage, "l");
        let progress = Publication {
            digest: digest(&written),
            ..Publication::default()
        };
        assert_eq!(next(&written, &progress, None).unwrap().bytes, written);
        // Some `http` servers store the JSON value instead of the text.
        let value: serde_json::Value = serde_json::from_slice(&written).unwrap();
        let reformatted = value.to_string().into_bytes();
        assert_eq!(next(&reformatted, &progress, None).unwrap().serial, 8);
    }
}
