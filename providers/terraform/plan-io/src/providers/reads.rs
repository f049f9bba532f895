//! Keeps the reads of a preview for an apply that follows at once, which plans again.
//!
//! The reads belong to a plugin process. They therefore serve only the same plan, provider
//! configuration and credentials, and expire with the process.

use std::collections::BTreeMap;

use anneal_terraform::wire::{DynamicValue, ReadResourceRequest, ReadResourceResponse};
use anneal_tf_modules::address::InstanceAddress;

/// Maximum total size of the states that a process keeps, which is enough for over 10,000 typical
/// cloud objects. Further objects are read again.
const MAX_BYTES: usize = 64 << 20;

#[derive(Default)]
pub(super) struct KeptReads {
    reads: BTreeMap<InstanceAddress, (ReadResourceRequest, ReadResourceResponse)>,
    bytes: usize,
}

impl KeptReads {
    /// Returns the response to an identical request. The request differs if the object's stored
    /// state has changed since.
    pub(super) fn get(
        &self,
        address: &InstanceAddress,
        request: &ReadResourceRequest,
    ) -> Option<ReadResourceResponse> {
        let (earlier, response) = self.reads.get(address)?;
        (earlier == request).then(|| response.clone())
    }

    pub(super) fn keep(
        &mut self,
        address: &InstanceAddress,
        request: &ReadResourceRequest,
        response: &ReadResourceResponse,
    ) {
        let states = request.current_state.iter().chain(&response.new_state);
        let size = |state: &DynamicValue| state.msgpack.len() + state.json.len();
        let bytes = self.bytes + states.map(size).sum::<usize>();
        if bytes <= MAX_BYTES {
            self.bytes = bytes;
            (self.reads).insert(address.clone(), (request.clone(), response.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(state: Vec<u8>) -> ReadResourceRequest {
        let state = DynamicValue {
            msgpack: state.into(),
            ..DynamicValue::default()
        };
        ReadResourceRequest {
            current_state: Some(state),
            ..ReadResourceRequest::default()
        }
    }

    #[test]
    fn read_is_reused_only_for_the_same_stored_state_and_within_the_limit() {
        let [a, b]: [InstanceAddress; 2] = ["t.a", "t.b"].map(|text| text.parse().unwrap());
        let (mut reads, response) = (KeptReads::default(), ReadResourceResponse::default());
        reads.keep(&a, &request(vec![1]), &response);
        assert!(reads.get(&a, &request(vec![1])).is_some());
        assert!(reads.get(&a, &request(vec![2])).is_none());
        assert!(reads.get(&b, &request(vec![1])).is_none());

        let large = request(vec![0; MAX_BYTES]);
        reads.keep(&b, &large, &response);
        assert!(reads.get(&b, &large).is_none());
    }
}
