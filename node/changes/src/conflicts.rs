//! Keeps a request from passing over the conflicts that a member has found while planning it.

use anneal_planner::SubmitError;
use anneal_proto::conflict::Conflict;
use anneal_proto::v1;

/// Fails unless the request with `header` accepts each of the `conflicts`.
pub(crate) fn require_accepted(
    header: &v1::SubmitHeader,
    mut conflicts: Vec<Conflict>,
) -> Result<(), SubmitError> {
    conflicts.retain(|conflict| !conflict.is_covered_by(&header.accepted_conflicts));
    if conflicts.is_empty() {
        return Ok(());
    }
    Err(SubmitError::Unaccepted(conflicts))
}

/// Returns whether the plan has a conflict that nobody may accept. Such a plan gets no id, because
/// its apply need not find the conflict again: an apply has other credentials, for example.
pub(crate) fn forbids_apply(summary: &v1::PreviewSummary) -> bool {
    let mut conflicts = summary.warnings.iter().filter_map(Conflict::of);
    conflicts.any(|conflict| !conflict.is_acceptable)
}

#[cfg(test)]
mod tests {
    use anneal_proto::conflict::ConflictCode;

    use super::*;

    #[test]
    fn request_must_name_each_conflict() {
        let first = Conflict::new(ConflictCode::RemoteChanged, "moved", "move it");
        let second = Conflict::new(ConflictCode::OtherRepository, "taken", "name it");
        let header = v1::SubmitHeader {
            accepted_conflicts: vec![first.code.clone()],
            ..Default::default()
        };
        assert_eq!(require_accepted(&header, vec![first.clone()]), Ok(()));
        assert_eq!(
            require_accepted(&header, vec![first, second.clone()]),
            Err(SubmitError::Unaccepted(vec![second]))
        );
    }
}
