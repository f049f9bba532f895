//! Verifies the stack that a client selected for a configuration. The client selects by tags, which
//! another client may have changed before this member plans.

use crate::submission::{CurrentStack, SubmitError};
use anneal_definition::source_stack::BACKEND;
use anneal_plan_summary::Stale;
use anneal_proto::link::{self, LinkTag};
use anneal_proto::v1;
use anneal_statemachine::{command::StackOptions, id::Text};
use anneal_store::replica::Replica;

use super::StoredStack;

/// Returns whether a submission without an identity changes a stack that has one.
pub(super) fn is_ignored(header: &v1::SubmitHeader, current: &CurrentStack) -> bool {
    (header.configuration.as_ref()).is_some_and(|settings| settings.identity.is_empty())
        && LinkTag::Identity.find(&current.options.tags).is_some()
}

/// Returns the user's tags from `given`, followed by the link tags from `stored`.
pub(super) fn keep_link(given: &[Text], stored: &[Text]) -> Box<[Text]> {
    let is_link = |tag: &&Text| LinkTag::of(tag).is_some();
    let user_tags = given.iter().filter(|tag| !is_link(tag));
    user_tags
        .chain(stored.iter().filter(is_link))
        .cloned()
        .collect()
}

/// Returns whether the client must read Terraform's state before each plan. Unless the stack
/// publishes, only the client can see that Terraform has changed the backend.
fn needs_backend_check(options: &StackOptions) -> bool {
    let imported = LinkTag::Imported.find(&options.tags);
    !options.publishes_state && imported.is_some_and(|version| !version.ends_with(link::FROM_FILE))
}

/// Fails if the stack belongs to another configuration or environment.
pub(super) fn check(
    header: &v1::SubmitHeader,
    base: Option<(&CurrentStack, &StoredStack)>,
) -> Result<(), SubmitError> {
    if let Some((current, _)) = base
        && is_ignored(header, current)
        && needs_backend_check(&current.options)
    {
        return Err(SubmitError::Argument(format!(
            "stack {} needs a check of Terraform's state before each plan: upgrade the client",
            header.name
        )));
    }
    let settings = header.configuration.as_ref();
    let Some(settings) = settings.filter(|settings| !settings.identity.is_empty()) else {
        return Ok(());
    };
    let Some((current, stack)) = base else {
        // A client sends tags for a new stack, so the selected stack has been deleted.
        let is_new = header.tags.is_some() || settings.destroy;
        return is_new.then_some(()).ok_or(Stale::StackChanged.into());
    };
    let mut tags = current.options.tags.iter();
    let stored = stack.parameters.get(BACKEND);
    let stored = stored.and_then(|stored| stored.value.as_str());
    match tags.find(|tag| LinkTag::of(tag) == Some(LinkTag::Identity)) {
        _ if settings.moves_identity => Ok(()),
        Some(tag) if **tag == *settings.identity => Ok(()),
        Some(_) => Err(outdated("the stack now belongs to another configuration")),
        None if is_same_backend(stored.unwrap_or_default(), settings) => Ok(()),
        None => Err(SubmitError::Argument(format!(
            "stack {name} was last applied with {}, and may belong to another environment: if it \
             belongs to this one, run `anneal apply --stack {name} --move-identity`; to create a \
             separate stack, pass --stack with another name",
            stored.map_or("unknown backend settings".into(), |state| format!(
                "the state {state}"
            )),
            name = header.name,
        ))),
    }
}

/// Compares the backend of a stack that has no identity yet. The directory of a `local` backend may
/// differ with local state, and for an explicitly named stack outside a Git repository.
fn is_same_backend(stored: &str, settings: &v1::Configuration) -> bool {
    let is_named = is_named(std::slice::from_ref(&settings.identity)) == Some(true);
    let may_move =
        !settings.local_directory.is_empty() || (is_named && settings.location.starts_with('/'));
    let directory = format!("local:{}", settings.location);
    match settings.backend.strip_prefix(&directory) {
        Some(file) if may_move => stored.starts_with("local:") && stored.ends_with(file),
        _ => stored == settings.backend,
    }
}

/// Returns whether the identity among `tags` includes the stack's name.
fn is_named(tags: &[impl AsRef<str>]) -> Option<bool> {
    Some(LinkTag::Identity.find(tags)?.starts_with(link::NAMED))
}

/// Fails if a new stack imports the version of a backend's state that another stack has imported.
fn check_unclaimed(replica: &Replica, header: &v1::SubmitHeader) -> Result<(), SubmitError> {
    let tags = header.tags.as_ref().map_or(&[][..], |tags| &tags.tags);
    let Some(version) = link::imported_backend_state(tags) else {
        return Ok(());
    };
    let owner = replica.read(|state| {
        let id = state.stacks_after(&header.namespace, "").find(|id| {
            let imported = LinkTag::Imported.find(state.tags(*id));
            imported.is_some_and(|other| other.trim_end_matches(link::FROM_FILE) == version)
        })?;
        Some(state.stack(id)?.row.name.clone())
    });
    owner.map_or(Ok(()), |name| {
        Err(outdated(&format!(
            "stack {name} has imported the same state"
        )))
    })
}

/// Fails if the submission gives its stack an identity or a state that another stack already has.
pub(super) fn check_unique(
    replica: &Replica,
    header: &v1::SubmitHeader,
    base: Option<&CurrentStack>,
) -> Result<(), SubmitError> {
    let settings = header.configuration.as_ref();
    let identity = settings.map_or("", |settings| &settings.identity);
    if identity.is_empty()
        && base.is_none()
        && let Some(name) = overlooked_stack(replica, header)
    {
        return Err(SubmitError::Argument(format!(
            "this directory already has stack {name}: upgrade the client, or pass --stack {name}"
        )));
    }
    if base.is_none() {
        check_unclaimed(replica, header)?;
    }
    let has_identity = |tags: &[Text]| tags.iter().any(|tag| **tag == *identity);
    if identity.is_empty() || base.is_some_and(|current| has_identity(&current.options.tags)) {
        return Ok(());
    }
    let is_taken = replica.read(|state| {
        let mut stacks = state.stacks_after(&header.namespace, "");
        stacks.any(|id| has_identity(state.tags(id)))
    });
    if is_taken {
        return Err(outdated("this configuration now has another stack"));
    }
    Ok(())
}

/// Returns the directory's main stack, if a client without identities is about to create another
/// stack under the directory's default name.
fn overlooked_stack(replica: &Replica, header: &v1::SubmitHeader) -> Option<Text> {
    let settings = header.configuration.as_ref()?;
    let directory = settings.root.rsplit('/').next()?;
    if header.name != directory && header.name != format!("{directory}-{}", settings.workspace) {
        return None;
    }
    let source = LinkTag::Source.find(&header.tags.as_ref()?.tags)?;
    replica.read(|state| {
        let id = state.stacks_after(&header.namespace, "").find(|id| {
            let tags = state.tags(*id);
            is_named(tags) == Some(false) && LinkTag::Source.find(tags) == Some(source)
        })?;
        Some(state.stack(id)?.row.name.clone())
    })
}

fn outdated(reason: &str) -> SubmitError {
    SubmitError::PlanOutdated(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_tags_keep_the_link() {
        let tags = |text: &str| Vec::from_iter(text.split(' ').map(Text::from));
        let kept = keep_link(
            &tags("new tf-source=b"),
            &tags("old tf-identity=1 tf-source=a"),
        );
        assert_eq!(kept.into_vec(), tags("new tf-identity=1 tf-source=a"));
    }
}
