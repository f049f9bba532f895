//! Masks secrets in the descriptions of actions that await approval.

use anneal_proto::v1;
use anneal_statemachine::id::InstanceId;

use super::{Redactor, messages::redact};

impl Redactor {
    pub(in crate::service) fn held_action(&self, action: &mut v1::HeldAction) {
        self.load_resource(&action.resource);
        self.physical_id(InstanceId(action.instance), &mut action.physical_id);
        if let Some(reason) = &mut action.reason {
            redact(reason, |text| self.text(text));
        }
    }
}
