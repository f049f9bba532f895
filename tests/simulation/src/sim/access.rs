//! Simulates operators who create and revoke access tokens and revoke certificates.
//!
//! The expected result of each request is computed from the rows as they were before the request.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anneal_statemachine::access::{Grant, Revocation, Role, Token};
use anneal_statemachine::command::CommandKind;
use anneal_statemachine::digest::{Digest, blob_digest};
use anneal_statemachine::id::Text;
use anneal_statemachine::outcome::{Outcome, Rejection};

use crate::invariants::{Violation, violated};
use crate::old_levels;
use crate::reference::ReferenceModel;
use crate::rng::SimRng;
use crate::sim::Sim;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The access control state: valid tokens and revoked certificates.
#[derive(Clone, Debug, PartialEq)]
struct AccessModel {
    tokens: BTreeMap<Text, Token>,
    revoked: BTreeMap<Digest, Revocation>,
    changed: u64,
}

impl AccessModel {
    fn from_reference(model: &ReferenceModel<'_>) -> AccessModel {
        let tokens = model.tokens.iter();
        let revoked = model.revoked.iter();
        AccessModel {
            tokens: tokens.map(|(id, it)| (id.clone(), (*it).clone())).collect(),
            revoked: revoked.map(|(id, it)| (*id, (*it).clone())).collect(),
            changed: model.access_changed,
        }
    }

    /// Applies an access control request to this model and returns the expected outcome.
    ///
    /// The model removes all outdated tokens and revocations at once, whereas the state machine
    /// removes a limited number per log entry. A simulation run never reaches that limit, so the
    /// results are the same.
    fn apply(&mut self, kind: &CommandKind, wall_ms: u64, index: u64) -> Outcome {
        match kind.clone() {
            CommandKind::CreateToken { token, .. } => {
                if self.tokens.contains_key(&token.id) {
                    return Outcome::Rejected(Rejection::TokenExists { id: token.id });
                }
                let is_retained = |end_ms: u64| end_ms + 30 * DAY_MS >= wall_ms;
                self.tokens
                    .retain(|_, token| token.expires_ms.is_none_or(is_retained));
                let created_ms = wall_ms;
                let token = Token {
                    created_ms,
                    ..token
                };
                self.tokens.insert(token.id.clone(), token);
            }
            CommandKind::RevokeToken { id, .. } => {
                if self.tokens.remove(&id).is_none() {
                    return Outcome::Rejected(Rejection::TokenNotFound { id });
                }
            }
            CommandKind::RevokeCertificate { certificate, .. } => {
                let fingerprint = certificate.fingerprint;
                if self.revoked.contains_key(&fingerprint) {
                    return Outcome::Accepted;
                }
                self.revoked
                    .retain(|_, it| it.not_after_ms + DAY_MS >= wall_ms);
                let revoked_ms = wall_ms;
                let certificate = Revocation {
                    revoked_ms,
                    ..certificate
                };
                self.revoked.insert(fingerprint, certificate);
            }
            other => unreachable!("{other:?} is not an access control command"),
        }
        self.changed = index;
        Outcome::Accepted
    }
}

/// Returns a random expiry time between 40 days ago and 20 days from now. A simulation run covers
/// only minutes, so expired tokens would never be tested without times in the past.
fn random_expiry(wall_ms: u64, rng: &mut SimRng) -> u64 {
    wall_ms - 40 * DAY_MS + rng.below(60 * DAY_MS)
}

fn random_token(id: Text, wall_ms: u64, rng: &mut SimRng) -> Token {
    let grant = |rng: &mut SimRng| Grant {
        role: *rng
            .pick(&Role::ALL)
            .expect("`Role::ALL` should not be empty"),
        namespace: rng.percent(50).then(|| "default".into()),
    };
    Token {
        secret: blob_digest(&rng.next_u64().to_be_bytes()),
        name: "user".into(),
        grants: (0..rng.between(1, 2)).map(|_| grant(rng)).collect(),
        created_ms: rng.next_u64(),
        expires_ms: rng.percent(80).then(|| random_expiry(wall_ms, rng)),
        created_by: rng.percent(50).then(|| "ann".into()),
        owner: None,
        id,
    }
}

fn random_certificate(name: Text, wall_ms: u64, rng: &mut SimRng) -> Revocation {
    Revocation {
        fingerprint: blob_digest(name.as_bytes()),
        not_after_ms: random_expiry(wall_ms, rng),
        revoked_ms: rng.next_u64(),
        revoked_by: rng.percent(50).then(|| "ann".into()),
        name,
    }
}

impl Sim {
    /// Sends several access control requests in a row, occasionally resending a request.
    pub fn change_access(&mut self, rng: &mut SimRng) -> Result<(), Violation> {
        // Skip this step if the cluster's feature level is too old for access control. A real
        // leader would not propose these commands either.
        if self.reference().level < old_levels::ACCESS_CONTROL {
            return Ok(());
        }
        for _ in 0..rng.between(1, 8) {
            let request = self.next_request();
            let wall_ms = self.wall_ms();
            let name: Text = format!("a{}", rng.below(5)).into();
            let kind = match rng.below(5) {
                0 | 1 => CommandKind::CreateToken {
                    request,
                    token: random_token(name, wall_ms, rng),
                },
                2 => CommandKind::RevokeToken { request, id: name },
                _ => CommandKind::RevokeCertificate {
                    request,
                    certificate: random_certificate(name, wall_ms, rng),
                },
            };
            self.request_access_change(&kind)?;
            if rng.percent(20) {
                self.resend_access_change(kind)?;
            }
        }
        Ok(())
    }

    fn request_access_change(&mut self, kind: &CommandKind) -> Result<(), Violation> {
        let before = AccessModel::from_reference(&self.reference());
        let mut expected = before.clone();
        let expected_outcome = expected.apply(kind, self.wall_ms(), self.index + 1);
        let outcome = self.propose(kind.clone())?;
        let after = AccessModel::from_reference(&self.reference());
        if outcome != expected_outcome || after != expected {
            let text = format!(
                "got {outcome:?}, expected {expected_outcome:?}; state is {after:#?}, expected \
             {expected:#?}"
            );
            return violated("access control state matches the requests", text);
        }
        self.record_access_coverage(kind, &outcome, &before, &after);
        Ok(())
    }

    fn record_access_coverage(
        &mut self,
        kind: &CommandKind,
        outcome: &Outcome,
        before: &AccessModel,
        after: &AccessModel,
    ) {
        let accepted = *outcome == Outcome::Accepted;
        let label = match kind {
            CommandKind::CreateToken { .. } if accepted => "an access token is created",
            CommandKind::RevokeToken { .. } if accepted => "an access token is revoked",
            CommandKind::RevokeCertificate { .. } if before == after => {
                "a certificate is revoked again"
            }
            CommandKind::RevokeCertificate { .. } => "a certificate is revoked",
            _ => "an access control request is rejected",
        };
        self.coverage.record(label);
        let left = |id: &&Text| !after.tokens.contains_key(*id);
        let gone: BTreeSet<&Text> = before.tokens.keys().filter(left).collect();
        if matches!(kind, CommandKind::CreateToken { .. }) && !gone.is_empty() {
            self.coverage.record("an expired access token is removed");
        }
        if before
            .revoked
            .keys()
            .any(|id| !after.revoked.contains_key(id))
        {
            let label = "the revocation of an expired certificate is removed";
            self.coverage.record(label);
        }
    }

    fn resend_access_change(&mut self, kind: CommandKind) -> Result<(), Violation> {
        let rows = Rc::clone(&self.rows);
        self.propose(kind)?;
        if rows == self.rows {
            Ok(())
        } else {
            violated(
                "a resent request returns the original outcome",
                "a resent access control request changed the rows",
            )
        }
    }
}
