//! Stores the location of the template after which a stack is named, so that the CLI can tell
//! `staging/db.yaml` from `prod/db.yaml`.
//!
//! The link is a reserved tag. Programs that do not ask for the link neither see nor remove the
//! tag, and the tag affects no plan id.

use anneal_proto::v1;
use anneal_request::MOVE_TEMPLATE_TAG;
pub use anneal_request::TEMPLATE_TAG;
use anneal_statemachine::{
    command::{Difference, StackOptions},
    id::Text,
};

use crate::error::SubmitError;

/// Maximum length of a location in bytes, which is the limit of a path on Linux.
const MAX_LOCATION_BYTES: usize = 4096;

/// Returns whether `tag` belongs to the link instead of the user.
pub fn is_reserved(tag: &str) -> bool {
    tag.starts_with(TEMPLATE_TAG) || tag == MOVE_TEMPLATE_TAG
}

/// Returns the tags that the user has set.
pub fn user_tags<T: AsRef<str>>(tags: &[T]) -> Vec<String> {
    let tags = tags.iter().map(T::as_ref).filter(|tag| !is_reserved(tag));
    tags.map(str::to_owned).collect()
}

/// Returns the user's tags in a submission, or `None` if the stack keeps its tags. A link alone
/// keeps the tags, and a link with an empty tag removes them.
pub fn submitted_tags(given: Option<&v1::Tags>) -> Option<Vec<String>> {
    let given = &given?.tags;
    let tags = user_tags(given);
    match (location(given), &tags[..]) {
        (Some(_), []) => None,
        (Some(_), [only]) if only.is_empty() => Some(Vec::new()),
        _ => Some(tags),
    }
}

/// Returns the location of the linked template.
pub fn location<T: AsRef<str>>(tags: &[T]) -> Option<&str> {
    (tags.iter()).find_map(|tag| tag.as_ref().strip_prefix(TEMPLATE_TAG))
}

/// Returns `options` with a link to `location`, or without a link.
pub(crate) fn with_location(options: &StackOptions, location: Option<&str>) -> StackOptions {
    let link = location.map(|location| format!("{TEMPLATE_TAG}{location}"));
    let tags = user_tags(&options.tags).into_iter().chain(link);
    StackOptions {
        tags: tags.map(|tag| Text::from(tag.as_str())).collect(),
        ..options.clone()
    }
}

/// Adds the submitted link to `difference`. Only a move creates a revision by itself, so that an
/// unchanged template still has no changes.
pub(crate) fn record(
    given: Option<&v1::Tags>,
    before: Option<&StackOptions>,
    difference: &mut Difference,
) -> Result<(), SubmitError> {
    let given = given.map_or(&[][..], |given| &given.tags);
    let old = before.and_then(|options| location(&options.tags));
    let Some(new) = location(given).filter(|new| old != Some(new)) else {
        return Ok(());
    };
    if new.len() > MAX_LOCATION_BYTES || new.contains(char::is_control) {
        let message = "the template's location is too long, or has control characters";
        return Err(SubmitError::Argument(message.into()));
    }
    let is_move = given.iter().any(|tag| tag == MOVE_TEMPLATE_TAG);
    // Another client may have linked the stack since this client checked. Only a client can compare
    // absolute paths, which may differ for every job.
    if let Some(old) = old.filter(|old| !is_move && !old.starts_with('/')) {
        let message = format!("the stack now belongs to the template {old}; nothing was changed");
        return Err(SubmitError::Argument(message));
    }
    if is_move || *difference != Difference::default() {
        let options = difference.options.as_ref().or(before);
        difference.options = options.map(|options| with_location(options, Some(new)));
    }
    Ok(())
}
