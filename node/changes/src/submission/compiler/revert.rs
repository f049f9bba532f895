//! Prepares the changes that take no template: deleting a stack, and rolling a stack back.

use anneal_definition::Moved;
use anneal_proto::v1;
use anneal_statemachine::{command::Difference, id::Revision, outcome::Rejection};

use super::{
    constraints::ConstraintChecks,
    prepare::{Compiler, PreparedChange},
    renamed::{self, detect_renames},
    rollback::{reject_failed_values, rollback_difference},
    suspend::set_suspended,
};
use crate::submission::{
    error::SubmitError,
    language::check_prevent_destroy,
    reader::{CurrentStack, StackReader, each_desired},
    receive::is_by_cluster,
    snapshot_data::kept_snapshot_data,
};

impl Compiler {
    /// Prepares a submission with the verb `Delete` or `Rollback`.
    pub(super) fn prepare_revert(
        &self,
        header: &v1::SubmitHeader,
        stored: &dyn StackReader,
        current: CurrentStack,
    ) -> Result<PreparedChange, SubmitError> {
        let stack = (&*header.namespace, &*header.name);
        let to = match header.verb() {
            v1::Verb::Delete => {
                check_prevent_destroy(stored, stack)?;
                Revision(0)
            }
            _ => rollback_target(stored, &current, header.to_revision.map(Revision))?,
        };
        if to == Revision(0) {
            check_deletable(stored, &current, &header.name)?;
        }
        let warnings = if header.verb() == v1::Verb::Delete {
            kept_snapshot_data(stored, stack, None)
        } else {
            Vec::new()
        };
        Ok(PreparedChange {
            difference: self.revert_to(stored, &current, to, false)?,
            base: Some(current),
            constraint_checks: ConstraintChecks::default(),
            warnings,
        })
    }

    /// Returns the difference that restores revision `to`. Set `has_failed` for the automatic
    /// rollback of a failed revision.
    pub fn revert_to(
        &self,
        stored: &dyn StackReader,
        current: &CurrentStack,
        to: Revision,
        has_failed: bool,
    ) -> Result<Difference, SubmitError> {
        let frontend = &*self.frontend;
        let mut difference = rollback_difference(frontend, stored, current, to)?;
        if has_failed {
            reject_failed_values(frontend, stored, current, &mut difference)?;
        }
        let set = difference.set.iter_mut();
        for definition in set.filter_map(|set| set.definition.as_mut()) {
            set_suspended(&self.registry, definition, current.options.suspended);
        }
        let moved = &Moved::new();
        detect_renames(
            frontend,
            &self.registry,
            stored,
            current,
            (moved, renamed::Origin::EarlierRevision),
            &mut difference,
        )?;
        if to != Revision(0) {
            self.require_same_endpoints(stored, current, &difference, true)?;
        }
        Ok(difference)
    }
}

/// Returns the revision that a rollback actually restores. `to` is the requested revision, and
/// defaults to the last revision that converged. If none has, only the last change is undone.
///
/// After a user's revision, the cluster may create further revisions to expand groups or nested
/// templates. The rollback then restores the last of those revisions.
///
/// # Errors
///
/// Returns an error if the revision does not exist, or storage cannot be read.
pub fn rollback_target(
    stored: &dyn StackReader,
    current: &CurrentStack,
    to: Option<Revision>,
) -> Result<Revision, SubmitError> {
    let mut to = to.unwrap_or(match current.settled_revision {
        Revision(0) => current.undo_target,
        settled => settled,
    });
    if to > current.revision {
        return Err(Rejection::RevisionNotFound(to).into());
    }
    while to > Revision(0) && to < current.revision {
        let next = Revision(to.0 + 1);
        let is_automatic = stored.revision(current.id, next)?.is_some_and(|row| {
            row.rollback_to.is_none() && row.author.as_deref().is_some_and(is_by_cluster)
        });
        if !is_automatic {
            break;
        }
        to = next;
    }
    Ok(to)
}

/// Fails if the stack or any of its resources is protected against deletion. Mirrors the state
/// machine's check, so that a preview shows the same error.
fn check_deletable(
    stored: &dyn StackReader,
    current: &CurrentStack,
    name: &str,
) -> Result<(), Rejection> {
    if current.options.protect {
        return Err(Rejection::StackProtected { name: name.into() });
    }
    let mut protected = None;
    each_desired(stored, current.id, |name, desired| {
        if protected.is_none() && desired.is_protected() {
            protected = Some(name);
        }
    });
    protected.map_or(Ok(()), |name| Err(Rejection::ResourceProtected { name }))
}
