//! Decides which credentials survive a restore.
//!
//! A backup does not record the tokens and certificates that were revoked after it was written. By
//! default, `anneal cluster restore` therefore revokes all tokens. Certificates are revoked only on
//! request, because members need theirs to form the cluster.
//!
//! The issuer's keys are treated like tokens. A key in the backup may have been retired or stolen
//! since, and a restored copy of a cluster must not sign for the original by accident.

use anneal_issuer::{
    keys::{self, IssuerError},
    lifecycle,
};
use anneal_statemachine::{
    StateMachine,
    access::{Revocation, Token},
    command::CommandKind,
    id::RequestId,
    record::RecordAudit,
};

use crate::member::RebootstrapError;

/// How far `anneal tls` backdates a new certificate to allow for clock skew, in milliseconds.
///
/// Restoring a backup revokes the certificates dated before the restore. That cutoff is moved back
/// by this amount, so that certificates issued just after the restore are accepted.
const CERTIFICATE_BACKDATING_MS: u64 = 5 * 60 * 1000;

/// Selects which credentials of the previous cluster stay valid after a restore. By default, none
/// do.
#[derive(Clone, Debug, Default)]
pub struct RetainedCredentials {
    /// Keep every token in the backup, and the issuer's signing keys.
    pub all_tokens: bool,
    /// Keep the tokens with these ids.
    pub token_ids: Vec<String>,
    /// Keep accepting certificates that were issued before the restore.
    pub certificates: bool,
}

impl RetainedCredentials {
    pub(super) fn all() -> Self {
        Self {
            all_tokens: true,
            token_ids: Vec::new(),
            certificates: true,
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

    /// Returns the commands that revoke `tokens`. Unless certificates are kept, the commands also
    /// revoke every certificate issued before the restore.
    pub(super) fn revocations(&self, tokens: &[Token], by: &str, now_ms: u64) -> Vec<CommandKind> {
        let tokens = tokens.iter().map(|token| CommandKind::RevokeToken {
            request: request(),
            id: token.id.clone(),
        });
        let certificates = (!self.certificates).then(|| CommandKind::RevokeCertificate {
            request: request(),
            certificate: Revocation::all_until(
                now_ms.saturating_sub(CERTIFICATE_BACKDATING_MS),
                "all certificates issued before the restore".into(),
                Some(by.into()),
            ),
        });
        let revocations = tokens.chain(certificates);
        revocations.map(|kind| audited(kind, by)).collect()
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
