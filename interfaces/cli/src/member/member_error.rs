//! Converts the error of a member that failed into a failure with a hint.

use anneal_node::{member::MemberError, replica::StartError};

use anneal_output::exit::Failure;

const CORRUPTION_HINT: &str = "if the other members are healthy, start a new member with an empty \
    data directory and --join HOST:PORT, then run `anneal cluster replace` for the old member; if \
    this is the only member, restore a backup with `anneal cluster restore`";

/// Converts the reason for which a running member stopped into a CLI failure.
pub(crate) fn fatal(reason: &str) -> Failure {
    let hint = if mentions_corruption(reason) {
        CORRUPTION_HINT
    } else {
        ""
    };
    Failure::with_hint(
        format!("the member stopped after a fatal error: {reason}"),
        hint,
    )
}

/// Converts a member's startup error into a CLI failure with a hint.
pub(crate) fn failure(error: MemberError) -> Failure {
    use anneal_node::storage::directory::DirectoryError;
    if let MemberError::LeftBehind(reason) = error {
        return Failure::Excluded(reason);
    }
    let hint = match &error {
        MemberError::Directory(DirectoryError::InUse { .. }) => {
            "only one process can use a data directory at a time; stop the other process or \
             use another directory"
        }
        MemberError::Directory(DirectoryError::Newer { .. }) => {
            "use the newer release with this data directory"
        }
        MemberError::Listen { .. } => {
            "choose another address with --listen HOST:PORT, or stop the process that is \
             using the port"
        }
        MemberError::OtherCluster { .. } => {
            "omit --join to keep this data; to join the other cluster, use a new data directory"
        }
        _ if is_corruption(&error) => CORRUPTION_HINT,
        _ => "",
    };
    Failure::with_hint(error.to_string(), hint)
}

/// Returns `true` if the error indicates data corruption, as opposed to a full disk or missing
/// permissions.
fn is_corruption(error: &MemberError) -> bool {
    let (MemberError::Storage(error) | MemberError::Start(StartError::Storage(error))) = error
    else {
        return false;
    };
    // RocksDB reports a missing manifest only in its error text.
    let message = error.to_string();
    error.kind() == std::io::ErrorKind::InvalidData
        || mentions_corruption(&message)
        || message.contains("MANIFEST")
}

/// Returns whether `message` quotes RocksDB's report of damage. Raft keeps only the text of an error.
fn mentions_corruption(message: &str) -> bool {
    message.contains("Corruption")
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;

    #[test]
    fn damaged_state_is_corruption_but_a_full_disk_is_not() {
        let error = |kind: ErrorKind| MemberError::Start(StartError::Storage(kind.into()));
        assert!(is_corruption(&error(ErrorKind::InvalidData)));
        assert!(!is_corruption(&error(ErrorKind::StorageFull)));
    }
}
