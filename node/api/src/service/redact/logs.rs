//! Redacts the output of commands and processes.
//!
//! A secret is only recognized if it appears in full within one response. A caller who could choose
//! where a response starts or ends could therefore read the secret in pieces. To prevent this,
//! redacted responses always consist of whole lines, and their cursors are signed.

use std::sync::LazyLock;

use anneal_proto::v1;
use anneal_resource::credentials;
use anneal_statemachine::id::InstanceId;
use tonic::Status;

use super::Redactor;
use crate::access::permit::permission_denied;

/// Per-process key for signing log cursors. A cursor signed by another member, or before a restart,
/// is ignored. The request then returns the tail of the log, like a request without a cursor.
static CURSOR_KEY: LazyLock<[u8; 32]> = LazyLock::new(rand::random);

fn signature(instance: InstanceId, cursor: &str) -> blake3::Hash {
    blake3::keyed_hash(&CURSOR_KEY, format!("{instance} {cursor}").as_bytes())
}

impl Redactor {
    /// Returns whether the log of `instance` may contain an old secret that the cluster no longer
    /// stores. Masking searches for the secret's value, so such a secret cannot be masked.
    fn has_outlived_secrets(&self, instance: InstanceId) -> bool {
        let loaded = self.loaded.borrow();
        let predates_history = loaded.batch.horizon.is_some_and(|(_, horizon_ms)| {
            self.replica.read(|state| {
                // An instance that was never updated still uses its original secrets. Its log can
                // therefore be masked, even if the instance is older than the retained revisions.
                let row = state.instance(instance).map(|it| it.row);
                row.is_none_or(|row| {
                    row.updated_s > 0 && u64::from(row.created_s) * 1000 <= horizon_ms
                })
            })
        });
        let predates_rotation = self.replica.read(|state| {
            let namespace = &state.stack(self.stack)?.row.namespace;
            let created_ms = u64::from(state.instance(instance)?.row.created_s) * 1000;
            Some(created_ms <= credentials::last_rotation_ms(state, namespace)?)
        });
        predates_rotation == Some(true)
            || loaded.newest_generator > Some(instance)
            || (predates_history && loaded.secrets.len() > 0)
    }

    /// Restricts a log request, so that the caller cannot evade masking by reading a secret in
    /// pieces. The response will consist of whole lines, and can resume only from a cursor that
    /// this process issued.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the log may contain an old secret that the cluster no longer
    /// stores, and so cannot mask.
    pub(in crate::service) fn logs_request(
        &self,
        instance: InstanceId,
        request: &mut v1::LogsRequest,
    ) -> Result<(), Status> {
        self.load_resource(&request.name);
        if self.has_outlived_secrets(instance) {
            return Err(permission_denied(&format!(
                "reading the log of resource {} requires the operator role, because the log may \
                 contain an old secret that can no longer be masked",
                request.name
            )));
        }
        let signed = request.after.rsplit_once('.').filter(|(cursor, given)| {
            blake3::Hash::from_hex(given).is_ok_and(|given| given == signature(instance, cursor))
        });
        request.after = signed.map_or("", |(cursor, _)| cursor).to_owned();
        (request.max_bytes, request.whole_lines) = (0, true);
        Ok(())
    }

    /// Masks the secrets in a log response, and signs its end cursor. [`Self::logs_request`]
    /// verifies that signature when the client requests more output.
    pub(in crate::service) fn logs_reply(&self, instance: InstanceId, reply: &mut v1::LogsReply) {
        self.text(&mut reply.text);
        reply.end = format!("{}.{}", reply.end, signature(instance, &reply.end));
    }
}
