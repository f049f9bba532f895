//! People create and revoke access tokens, and revoke certificates. What must come of each request is worked out from
//! the rows that it meets.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anneal_statemachine::access::{Grant, Revoked, Role, Token};
use anneal_statemachine::command::CommandKind;
use anneal_statemachine::digest::{Digest, blob_digest};
use anneal_statemachine::id::Text;
use anneal_statemachine::level::Feature;
use anneal_statemachine::outcome::{Outcome, Rejection};

use crate::dice::Dice;
use crate::laws::{Broken, broken};
use crate::reference::Reference;
use crate::sim::Sim;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// All that people may do, and may no more.
#[derive(Clone, Debug, PartialEq)]
struct Access {
    tokens: BTreeMap<Text, Token>,
    revoked: BTreeMap<Digest, Revoked>,
    changed: u64,
}

impl Access {
    fn of(now: &Reference<'_>) -> Access {
        let tokens = now.tokens.iter();
        let revoked = now.revoked.iter();
        Access {
            tokens: tokens.map(|(id, it)| (id.clone(), (*it).clone())).collect(),
            revoked: revoked.map(|(id, it)| (*id, (*it).clone())).collect(),
            changed: now.access_changed,
        }
    }

    /// What a request must be answered, and leave. Fewer things end in a history than one entry forgets.
    fn ask(&mut self, kind: &CommandKind, wall_ms: u64, index: u64) -> Outcome {
        match kind.clone() {
            CommandKind::CreateToken { token, .. } => {
                if self.tokens.contains_key(&token.id) {
                    return Outcome::Rejected(Rejection::TokenExists { id: token.id });
                }
                let kept = |end_ms: u64| end_ms + 30 * DAY_MS >= wall_ms;
                self.tokens
                    .retain(|_, token| token.expires_ms.is_none_or(kept));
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
                    return Outcome::Taken;
                }
                self.revoked
                    .retain(|_, it| it.not_after_ms + DAY_MS >= wall_ms);
                let revoked_ms = wall_ms;
                let certificate = Revoked {
                    revoked_ms,
                    ..certificate
                };
                self.revoked.insert(fingerprint, certificate);
            }
            other => unreachable!("{other:?} changes nobody's access"),
        }
        self.changed = index;
        Outcome::Taken
    }
}

/// A time at which something ends: long ago, of late, or some day. A history itself lasts for minutes.
fn some_end(wall_ms: u64, dice: &mut Dice) -> u64 {
    wall_ms - 40 * DAY_MS + dice.below(60 * DAY_MS)
}

fn some_token(id: Text, wall_ms: u64, dice: &mut Dice) -> Token {
    let grant = |dice: &mut Dice| Grant {
        role: *dice.pick(&Role::ALL).expect("there are roles"),
        namespace: dice.percent(50).then(|| "default".into()),
    };
    Token {
        secret: blob_digest(&dice.next_u64().to_be_bytes()),
        name: "somebody".into(),
        grants: (0..dice.within(1, 2)).map(|_| grant(dice)).collect(),
        created_ms: dice.next_u64(),
        expires_ms: dice.percent(80).then(|| some_end(wall_ms, dice)),
        by: dice.percent(50).then(|| "ann".into()),
        id,
    }
}

fn some_certificate(name: Text, wall_ms: u64, dice: &mut Dice) -> Revoked {
    Revoked {
        fingerprint: blob_digest(name.as_bytes()),
        not_after_ms: some_end(wall_ms, dice),
        revoked_ms: dice.next_u64(),
        by: dice.percent(50).then(|| "ann".into()),
        name,
    }
}

impl Sim {
    /// Some requests in a row, each of which is now and then sent again.
    pub fn change_access(&mut self, dice: &mut Dice) -> Result<(), Broken> {
        // The leader proposes none of them below the level that has them.
        if self.reference().level < Feature::AccessIsKept.since() {
            return Ok(());
        }
        for _ in 0..dice.within(1, 8) {
            let request = self.next_request();
            let wall_ms = self.wall_ms();
            let name: Text = format!("a{}", dice.below(5)).into();
            let kind = match dice.below(5) {
                0 | 1 => CommandKind::CreateToken {
                    request,
                    token: some_token(name, wall_ms, dice),
                },
                2 => CommandKind::RevokeToken { request, id: name },
                _ => CommandKind::RevokeCertificate {
                    request,
                    certificate: some_certificate(name, wall_ms, dice),
                },
            };
            self.ask_for_access(&kind)?;
            if dice.percent(20) {
                self.ask_for_access_again(kind)?;
            }
        }
        Ok(())
    }

    fn ask_for_access(&mut self, kind: &CommandKind) -> Result<(), Broken> {
        let before = Access::of(&self.reference());
        let mut expected = before.clone();
        let answer = expected.ask(kind, self.wall_ms(), self.index + 1);
        let outcome = self.propose(kind.clone())?;
        let after = Access::of(&self.reference());
        if outcome != answer || after != expected {
            let text = format!("{outcome:?}, not {answer:?}: {after:#?}, not {expected:#?}");
            return broken("who may do what is what was asked for", text);
        }
        self.note_access(kind, &outcome, &before, &after);
        Ok(())
    }

    fn note_access(&mut self, kind: &CommandKind, answer: &Outcome, was: &Access, is: &Access) {
        let taken = *answer == Outcome::Taken;
        let what = match kind {
            CommandKind::CreateToken { .. } if taken => "an access token is created",
            CommandKind::RevokeToken { .. } if taken => "an access token is revoked",
            CommandKind::RevokeCertificate { .. } if was == is => {
                "a certificate is revoked once more"
            }
            CommandKind::RevokeCertificate { .. } => "a certificate is revoked",
            _ => "a request for access is refused",
        };
        self.coverage.note(what);
        let left = |id: &&Text| !is.tokens.contains_key(*id);
        let gone: BTreeSet<&Text> = was.tokens.keys().filter(left).collect();
        if matches!(kind, CommandKind::CreateToken { .. }) && !gone.is_empty() {
            self.coverage.note("an expired access token is forgotten");
        }
        if was.revoked.keys().any(|id| !is.revoked.contains_key(id)) {
            let what = "a revocation is forgotten after the certificate's end";
            self.coverage.note(what);
        }
    }

    fn ask_for_access_again(&mut self, kind: CommandKind) -> Result<(), Broken> {
        let rows = Rc::clone(&self.rows);
        self.propose(kind)?;
        match rows == self.rows {
            true => Ok(()),
            false => broken(
                "the same request gets the first answer",
                "a request for access did something twice",
            ),
        }
    }
}
