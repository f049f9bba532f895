//! gRPC metadata attached to every RPC between members.
//!
//! The target cluster and member let a recipient reject misdirected requests. The sender's feature
//! level lets the cluster exclude members whose release is too old.

use anneal_statemachine::level::NEWEST;
use tonic::{
    Request, Status,
    metadata::{Ascii, MetadataMap, MetadataValue},
};

const CLUSTER_HEADER: &str = "anneal-cluster";
const MEMBER_HEADER: &str = "anneal-member";
const LEVEL_HEADER: &str = "anneal-level";

/// Adds the highest feature level that this release supports to `metadata`.
pub(crate) fn advertise_level(metadata: &mut MetadataMap) {
    metadata.insert(LEVEL_HEADER, MetadataValue::from(NEWEST));
}

/// Returns the highest feature level that the sender supports, or 0 if it names none.
pub fn advertised_level(metadata: &MetadataMap) -> u32 {
    let header = metadata
        .get(LEVEL_HEADER)
        .and_then(|value| value.to_str().ok());
    header.and_then(|level| level.parse().ok()).unwrap_or(0)
}

/// Identifies a member of a specific cluster as the target of an RPC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addressee {
    pub cluster_id: String,
    pub member_id: u64,
}

impl Addressee {
    /// Wraps `message` in a request addressed to this member.
    pub fn address<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let cluster: MetadataValue<Ascii> = self
            .cluster_id
            .parse()
            .expect("a cluster ID contains only hexadecimal digits and dots");
        request.metadata_mut().insert(CLUSTER_HEADER, cluster);
        request
            .metadata_mut()
            .insert(MEMBER_HEADER, MetadataValue::from(self.member_id));
        advertise_level(request.metadata_mut());
        request
    }

    /// Rejects a request that is addressed to a different member or has no addressee.
    pub fn check(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let cluster = metadata
            .get(CLUSTER_HEADER)
            .and_then(|value| value.to_str().ok());
        let member = metadata
            .get(MEMBER_HEADER)
            .and_then(|value| value.to_str().ok());
        let is_me = cluster == Some(self.cluster_id.as_str())
            && member.and_then(|member| member.parse().ok()) == Some(self.member_id);
        if is_me {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "this is member {} of cluster {}, not member {} of cluster {}",
            self.member_id,
            self.cluster_id,
            member.unwrap_or("(unnamed)"),
            cluster.unwrap_or("(unnamed)"),
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(cluster: &str, member_id: u64) -> Addressee {
        Addressee {
            cluster_id: cluster.into(),
            member_id,
        }
    }

    #[test]
    fn request_for_other_member_or_cluster_is_rejected() {
        let call = member("c1", 4).address(());
        assert!(member("c1", 4).check(call.metadata()).is_ok());
        assert!(member("c1", 9).check(call.metadata()).is_err());
        assert!(member("c2", 4).check(call.metadata()).is_err());
        assert!(member("c1", 4).check(Request::new(()).metadata()).is_err());
    }

    #[test]
    fn missing_level_header_means_level_zero() {
        assert_eq!(
            advertised_level(member("c1", 4).address(()).metadata()),
            NEWEST
        );
        assert_eq!(advertised_level(Request::new(()).metadata()), 0);
    }
}
