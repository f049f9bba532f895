//! Decides which credentials survive a restore.
//!
//! A backup does not record the tokens and certificates that were revoked after it was written. By
//! default, `anneal cluster restore` therefore revokes all tokens and client certificates. The
//! certificates of members are revoked only on request, because they need them to form the cluster.
//!
//! The issuer's keys are treated like tokens. A key in the backup may have been retired or stolen
//! since, and a restored copy of a cluster must not sign for the original by accident.

use std::time::Duration;

use anneal_issuer::{
    keys::{self, IssuerError},
    lifecycle,
};
use anneal_statemachine::{
    StateMachine,
    access::{CERTIFICATE_BACKDATING_MS, Cutoff, Token},
    command::CommandKind,
    id::RequestId,
    record::RecordAudit,
};
use anneal_telemetry::clock::now_ms;

use crate::member::RebootstrapError;

/// Selects which certificates from before a restore stay valid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RetainedCertificates {
    /// Every member and client needs a new certificate.
    #[default]
    None,
    /// Every client needs a new certificate.
    Members,
    /// Even a certificate that was revoked after the backup is valid.
    All,
}

/// Selects which credentials of the previous cluster stay valid after a restore. By default, none
/// do.
#[derive(Clone, Debug, Default)]
pub struct RetainedCredentials {
    /// Keep every token in the backup, and the issuer's signing keys.
    pub all_tokens: bool,
    /// Keep the tokens with these ids.
    pub token_ids: Vec<String>,
    /// The certificates that stay valid although they were issued before the restore.
    pub certificates: RetainedCertificates,
}

impl RetainedCredentials {
    pub(super) fn all() -> Self {
        Self {
            all_tokens: true,
            token_ids: Vec::new(),
            certificates: RetainedCertificates::All,
        }
    }

    /// Partitions the tokens of a backup into kept and revoked tokens.
    pub(super) fn split(
        &self,
        tokens: Vec<Token>,
    ) -> Result<(Vec<Token>, Vec<Token>), RebootstrapError> {
        let exists = |id: &str| tokens.iter().any(|token| *token.id == *id);
        if let Some(unknown) = self.token_ids.iter().find(|id| !exists(id)) {
            return Err(RebootstrapError::UnknownToken(unknown.clone()));
        }
        let is_kept =
            |token: &Token| self.all_tokens || self.token_ids.iter().any(|id| **id == *token.id);
        Ok(tokens.into_iter().partition(is_kept))
    }

    /// Returns the commands that revoke `tokens`, and the certificates that are not kept.
    pub(super) fn revocations(&self, tokens: &[Token], by: &str, wall_ms: u64) -> Vec<CommandKind> {
        let tokens = tokens.iter().map(|token| CommandKind::RevokeToken {
            request: request(),
            id: token.id.clone(),
        });
        let cutoff = match self.certificates {
            RetainedCertificates::None => Some((Cutoff::All, "all certificates")),
            RetainedCertificates::Members => Some((Cutoff::Clients, "client certificates")),
            RetainedCertificates::All => None,
        };
        // Backdate the cutoff like a certificate, so that one issued after the restore is accepted.
        let cutoff_ms = wall_ms.saturating_sub(CERTIFICATE_BACKDATING_MS);
        let certificates = cutoff.map(|(cutoff, which)| {
            let name = format!("{which} issued before the restore");
            CommandKind::RevokeCertificate {
                request: request(),
                certificate: cutoff.revocation(cutoff_ms, name.into(), Some(by.into())),
            }
        });
        let revocations = tokens.chain(certificates);
        revocations.map(|kind| audited(kind, by)).collect()
    }

    /// Waits until a new certificate is later than the cutoff of a restore at `restored_ms`. The
    /// dates of a certificate are whole seconds, so one from the same second would be revoked too.
    pub(super) async fn outlast_cutoff(&self, restored_ms: u64) {
        if self.certificates != RetainedCertificates::All {
            let next_second_ms = (restored_ms + 1).next_multiple_of(1000);
            let remaining_ms = next_second_ms.saturating_sub(now_ms()).min(1000);
            tokio::time::sleep(Duration::from_millis(remaining_ms)).await;
        }
    }

    /// Returns the command that discards the issuer's keys, unless they are kept or the issuer is
    /// off. Members that join later copy the result, like the rest of the restored state.
    pub(super) fn issuer_key_discard(&self, state: &StateMachine, by: &str) -> Option<CommandKind> {
        if self.all_tokens {
            return None;
        }
        let issuer = match keys::stored(state) {
            Ok((issuer, _)) => Some(lifecycle::discard_keys(&issuer)),
            Err(IssuerError::Disabled) => return None,
            // A record that cannot be read may still contain a key.
            Err(_) => None,
        };
        let discard = CommandKind::WriteRecords {
            request: Some(request()),
            writes: vec![keys::write(issuer.as_ref(), keys::version(state))],
            audit: Some(RecordAudit {
                action: "discard_issuer_keys".into(),
                ..RecordAudit::default()
            }),
        };
        Some(audited(discard, by))
    }
}

fn request() -> RequestId {
    RequestId(uuid::Uuid::now_v7().into_bytes())
}

fn audited(kind: CommandKind, by: &str) -> CommandKind {
    CommandKind::Audited {
        caller: by.into(),
        trace: None,
        kind: Box::new(kind),
    }
}
