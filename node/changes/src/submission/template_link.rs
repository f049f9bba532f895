//! Stores the location of the template after which a stack is named, so that the CLI can tell
//! `staging/db.yaml` from `prod/db.yaml`.
//!
//! The link is stored as a reserved tag. Clients neither see nor remove that tag, and the tag affects
//! no plan id.

use anneal_proto::v1;
use anneal_statemachine::{
    command::{Difference, StackOptions},
    id::Text,
};

use crate::submission::{error::SubmitError, reader::CurrentStack};

const TEMPLATE_TAG: &str = StackOptions::TEMPLATE_TAG;
/// Maximum length of a location in bytes, which is the limit of a path on Linux.
const MAX_LOCATION_BYTES: usize = 4096;

/// Returns whether `tag` belongs to the link instead of the user.
pub(crate) fn is_reserved(tag: &str) -> bool {
    tag.starts_with(TEMPLATE_TAG)
}

/// Returns the tags that the user has set.
pub fn user_tags<T: AsRef<str>>(tags: &[T]) -> Vec<String> {
    let tags = tags.iter().map(T::as_ref).filter(|tag| !is_reserved(tag));
    tags.map(str::to_owned).collect()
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

/// Returns whether `difference` only gives the stack its first link, which creates no revision.
pub fn is_only_change(base: Option<&CurrentStack>, difference: &Difference) -> bool {
    let only_options = Difference {
        options: difference.options.clone(),
        ..Difference::default()
    };
    let options = difference.options.as_ref().zip(base);
    options.is_some_and(|(new, base)| new.only_adds_link(&base.options))
        && *difference == only_options
}

/// Adds the submitted link to `difference`. Replacing a link needs a revision, and so waits for a
/// move or another change.
pub(crate) fn record(
    header: &v1::SubmitHeader,
    base: Option<&CurrentStack>,
    difference: &mut Difference,
) -> Result<(), SubmitError> {
    let Some(given) = &header.template_link else {
        return Ok(());
    };
    let before = base.map(|current| &current.options);
    let old = before.and_then(|options| location(&options.tags));
    let (new, is_move) = (given.location.as_str(), given.is_move);
    if old == Some(new) {
        return Ok(());
    }
    if new.len() > MAX_LOCATION_BYTES || new.contains(char::is_control) {
        let message = "the template's location is too long, or has control characters";
        return Err(SubmitError::Argument(message.into()));
    }
    // Another client may have linked the stack since this client checked. Only a client can compare
    // paths outside a repository, which may differ for every job.
    if let Some(old) = old.filter(|old| !is_move && old.starts_with("git:")) {
        let message = format!("the stack now belongs to the template {old}; nothing was changed");
        return Err(SubmitError::Argument(message));
    }
    if is_move || old.is_none() || *difference != Difference::default() {
        let options = difference.options.as_ref().or(before);
        difference.options = options.map(|options| with_location(options, Some(new)));
    }
    Ok(())
}
