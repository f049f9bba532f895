//! Builds the record that a revision keeps: the submission's note and its plan.

use anneal_proto::v1;
use anneal_statemachine::command::Blob;
use prost::Message as _;

use crate::submission::{SubmitError, blobs::blob};

/// Maximum size of a message, in bytes. A commit message usually fits.
const MAX_MESSAGE_BYTES: usize = 4096;
/// Maximum size of the name of a commit or a branch, in bytes.
const MAX_NAME_BYTES: usize = 255;

/// Checks the sizes of the parts of `note`.
///
/// # Errors
///
/// Names the part that is too long.
pub fn check(note: &v1::ChangeNote) -> Result<(), SubmitError> {
    let parts = [
        ("message", &note.message, MAX_MESSAGE_BYTES),
        ("commit", &note.commit, MAX_NAME_BYTES),
        ("branch", &note.branch, MAX_NAME_BYTES),
    ];
    match parts.iter().find(|(_, text, limit)| text.len() > *limit) {
        Some((name, text, limit)) => Err(SubmitError::Argument(format!(
            "the {name} of the change has {} bytes, but at most {limit} are allowed",
            text.len()
        ))),
        None => Ok(()),
    }
}

/// Encodes the record of the revision that `header` creates. Returns `None` if there is nothing to
/// keep.
///
/// # Errors
///
/// Fails if the note is too long.
pub fn revision_record(
    header: &v1::SubmitHeader,
    plan: Option<v1::RecordedPlan>,
) -> Result<Option<Blob>, SubmitError> {
    let note = header.note.clone().filter(|note| note.encoded_len() > 0);
    note.iter().try_for_each(check)?;
    let bytes = v1::RevisionRecord { note, plan }.encode_to_vec();
    Ok((!bytes.is_empty()).then(|| blob(bytes)))
}
