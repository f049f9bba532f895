//! The `Secrets` service: write-only credentials of a namespace.

use std::collections::BTreeMap;

use anneal_changes::submission::{SubmitError, namespace, request_id};
use anneal_proto::v1::{self, secrets_client::SecretsClient, secrets_server::Secrets};
use anneal_resource::credentials;
use anneal_statemachine::{
    StateMachine,
    command::CommandKind,
    record::{RecordAudit, RecordKey, RecordKind, RecordWrite},
};
use bytes::Bytes;
use tonic::{Code, Request, Response, Status};

use super::{
    Api,
    forward::{CallRoute, on_leader, route_call},
    reads::begin_read,
};
use crate::{
    access::permit::authorize,
    status::{status, to_status},
};

const MAX_NAME_BYTES: usize = 128;
/// Maximum size of a secret's value. Large enough for a certificate chain, and below Linux's size
/// limit for an environment variable.
const MAX_VALUE_BYTES: usize = 64 * 1024;
/// Maximum total size of a namespace's secrets, counting names and values. The secrets must fit
/// into a process's environment variables.
const MAX_NAMESPACE_BYTES: usize = 256 * 1024;

const MAX_SECRETS_PER_REQUEST: usize = 64;

/// The new value of each secret, or `None` to delete the secret.
type NewValues = BTreeMap<RecordKey, Option<Bytes>>;

#[tonic::async_trait]
impl Secrets for Api {
    async fn set(
        &self,
        request: Request<v1::SetSecretRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let given = request.get_ref();
        self.check_may_configure(&request, &given.namespace).await?;
        let message = on_leader!(self, request, SecretsClient, set);
        let secrets = [(message.name, message.value)];
        self.set_secrets(&message.request_id, &message.namespace, secrets)
            .await
    }

    async fn set_many(
        &self,
        request: Request<v1::SetSecretsRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let given = request.get_ref();
        self.check_may_configure(&request, &given.namespace).await?;
        let message = on_leader!(self, request, SecretsClient, set_many);
        let secrets = message
            .secrets
            .into_iter()
            .map(|secret| (secret.name, secret.value));
        self.set_secrets(&message.request_id, &message.namespace, secrets)
            .await
    }

    async fn delete(
        &self,
        request: Request<v1::DeleteSecretRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, SecretsClient, delete);
        let key = secret_key(&message.namespace, &message.name)?;
        begin_read(&self.replica, false).await?;
        self.write_secrets(&message.request_id, [(key, None)].into())
            .await
    }

    async fn list(
        &self,
        request: Request<v1::ListSecretsRequest>,
    ) -> Result<Response<v1::ListSecretsReply>, Status> {
        let message = authorize(request)?;
        let namespace = namespace(&message.namespace).map_err(to_status)?;
        begin_read(&self.replica, false).await?;
        let secrets = self.replica.read(|state| {
            credentials::records(state, namespace)
                .map(|(name, record)| v1::SecretInfo {
                    name: name.to_owned(),
                    updated_ms: record.updated_ms,
                })
                .collect()
        });
        Ok(Response::new(v1::ListSecretsReply { secrets }))
    }
}

impl Api {
    /// Rejects the request if a member would store `secret` in plain text. Unreachable members are
    /// skipped, so that a leaked credential can be rotated during an outage.
    pub(super) async fn require_encryption(&self, secret: &str) -> Result<(), Status> {
        let membership = self.replica.membership();
        for (id, node) in membership.nodes() {
            let progress = self.replica.progress_of(*id, &node.address).await;
            if progress.is_some_and(|progress| progress.encryption.unwrap_or(0) == 0) {
                let message = format!(
                    "cannot store {secret}, because member {id} does not encrypt its data: start \
                     every member with --encryption-key-file or ANNEAL_ENCRYPTION_KEY"
                );
                return Err(status(
                    Code::FailedPrecondition,
                    "encryption_required",
                    &message,
                ));
            }
        }
        Ok(())
    }

    async fn set_secrets(
        &self,
        request: &str,
        namespace: &str,
        secrets: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let mut values = NewValues::new();
        for (name, value) in secrets {
            let key = secret_key(namespace, &name)?;
            check_value(&name, &value)?;
            if values.insert(key, Some(value.into())).is_some() {
                return Err(invalid_argument(format!(
                    "the secret {name} is given twice"
                )));
            }
        }
        if values.is_empty() || values.len() > MAX_SECRETS_PER_REQUEST {
            return Err(invalid_argument(format!(
                "give 1 to {MAX_SECRETS_PER_REQUEST} secrets"
            )));
        }
        self.require_encryption("a secret").await?;
        begin_read(&self.replica, false).await?;
        self.replica.read(|state| check_capacity(state, &values))?;
        self.write_secrets(request, values).await
    }

    /// Stores or deletes secrets of one namespace in a single log entry.
    async fn write_secrets(
        &self,
        request: &str,
        values: NewValues,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let request = request_id(request).map_err(to_status)?;
        // After the first execution, the values below would look unchanged.
        if let Some(original) = self.submitter.accepted_request(request) {
            return Ok(Response::new(v1::ChangeReply {
                changed: true,
                index: original.index,
                ..Default::default()
            }));
        }
        let write = |(key, value): (RecordKey, Option<Bytes>)| {
            let stored = self
                .replica
                .read(|state| state.record(key.kind, &key.namespace, &key.name).cloned());
            // Skip an unchanged value, because a write restarts the namespace's plugins.
            (stored.as_ref().map(|record| &record.value) != value.as_ref()).then(|| RecordWrite {
                key,
                value,
                expected_version: Some(stored.map_or(0, |record| record.version)),
            })
        };
        let mut writes: Vec<_> = values.into_iter().filter_map(write).collect();
        let Some(first) = writes.first() else {
            return Ok(Response::new(v1::ChangeReply::default()));
        };
        let names: Vec<_> = writes.iter().map(|write| &*write.key.name).collect();
        let audit = RecordAudit {
            action: first
                .value
                .as_ref()
                .map_or("delete_secret", |_| "set_secret")
                .into(),
            namespace: first.key.namespace.clone(),
            target: names.join(",").into(),
            ..RecordAudit::default()
        };
        if writes.iter().any(|write| write.expected_version != Some(0)) {
            let rotation = (self.replica)
                .read(|state| credentials::record_rotation(state, &audit.namespace, &writes));
            writes.push(rotation);
        }
        self.commit(CommandKind::WriteRecords {
            request: Some(request),
            writes,
            audit: Some(audit),
        })
        .await
    }
}

fn invalid_argument(message: String) -> Status {
    to_status(SubmitError::Argument(message))
}

fn secret_key(namespace_name: &str, name: &str) -> Result<RecordKey, Status> {
    let is_identifier = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if !is_identifier || name.len() > MAX_NAME_BYTES {
        // Do not quote the name in the error, because the user may have passed the secret's value
        // as the name by mistake.
        return Err(invalid_argument(format!(
            "invalid secret name: use up to {MAX_NAME_BYTES} letters, digits and underscores, and \
             do not start with a digit"
        )));
    }
    if anneal_proto::passed::is_reserved_variable(name) {
        return Err(invalid_argument(format!(
            "the environment variable {name} is reserved: choose another name for the secret"
        )));
    }
    Ok(RecordKey {
        kind: RecordKind::Secret,
        namespace: namespace(namespace_name).map_err(to_status)?.into(),
        name: name.into(),
    })
}

fn check_value(name: &str, value: &str) -> Result<(), Status> {
    let problem = if value.is_empty() {
        format!("the value of {name} is empty: to remove a secret, run `anneal secret delete`")
    } else if value.len() > MAX_VALUE_BYTES {
        format!(
            "the value of {name} exceeds the limit of {} KiB",
            MAX_VALUE_BYTES / 1024
        )
    } else if value.contains('\0') {
        format!(
            "the value of {name} contains a NUL byte: save text as UTF-8, and encode binary \
         data as base64"
        )
    } else {
        return Ok(());
    };
    Err(invalid_argument(problem))
}

fn check_capacity(state: &StateMachine, values: &NewValues) -> Result<(), Status> {
    let Some(namespace) = values.keys().next().map(|key| &key.namespace) else {
        return Ok(());
    };
    let stored = credentials::records(state, namespace);
    let mut sizes: BTreeMap<_, _> = stored
        .map(|(name, record)| (name, record.value.len()))
        .collect();
    sizes.extend(
        values
            .iter()
            .map(|(key, value)| (&*key.name, value.as_ref().map_or(0, Bytes::len))),
    );
    let bytes: usize = sizes.iter().map(|(name, size)| name.len() + size).sum();
    if bytes <= MAX_NAMESPACE_BYTES {
        return Ok(());
    }
    let message = format!(
        "the secrets of namespace {} would exceed {} KiB: delete unused secrets",
        namespace,
        MAX_NAMESPACE_BYTES / 1024
    );
    Err(status(
        Code::ResourceExhausted,
        "too_many_secrets",
        &message,
    ))
}
