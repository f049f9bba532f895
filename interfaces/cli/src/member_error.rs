//! Converts the error of a member that failed to start into a failure with a hint.

use anneal_node::member::MemberError;

use crate::exit::Failure;

/// Why a member did not start, and what to do.
pub(crate) fn failure(error: MemberError) -> Failure {
    use anneal_node::storage::directory::DirectoryError;
    if let MemberError::LeftBehind(why) = error {
        return Failure::LeftOut(why);
    }
    let hint = match &error {
        MemberError::Directory(DirectoryError::InUse { .. }) => {
            "one process has a data directory at a time: end the other one, or use another directory"
        }
        MemberError::Directory(DirectoryError::Newer { .. }) => "start the newer release on it",
        MemberError::Listen { .. } => {
            "choose another address with --listen HOST:PORT, or end what listens there"
        }
        MemberError::OtherCluster { .. } => {
            "join with an empty data directory, or leave --join out"
        }
        _ if is_damage(&error) => {
            "if the other members are well, put a new one in its place: start it with an empty data directory and --join HOST:PORT, then \
             `anneal cluster replace` the old one; if this is the only one, go on from a backup (`anneal cluster restore`)"
        }
        _ => "",
    };
    Failure::refused_with(error.to_string(), hint)
}

/// Files that can't be read as they were written, and not a lack of room or rights.
fn is_damage(error: &MemberError) -> bool {
    let MemberError::Storage(error) = error else {
        return false;
    };
    let says = error.to_string();
    error.kind() == std::io::ErrorKind::InvalidData
        || ["Corruption", "MANIFEST", "damaged"]
            .iter()
            .any(|word| says.contains(word))
}
