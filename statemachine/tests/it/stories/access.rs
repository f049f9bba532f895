//! Who may do what, in a story: `create_token ID GRANT … lasts=TIME`, `revoke_token ID`, `revoke_certificate NAME
//! lasts=TIME`, and `access`, which shows all of it.

use super::script::{DAY_MS, milliseconds};
use super::teller::Teller;
use anneal_statemachine::StateMachine;
use anneal_statemachine::access::{Grant, Revoked, Role, Token};
use anneal_statemachine::command::CommandKind;
use anneal_statemachine::digest::blob_digest;

/// When what lasts for the time that a word says is over.
fn end_ms(teller: &Teller, words: &[&str]) -> Option<u64> {
    let lasts = words.iter().find_map(|word| word.strip_prefix("lasts="));
    lasts.map(|time| teller.now_ms + milliseconds(time))
}

/// `operator` or `operator/web`.
fn grant(word: &str) -> Grant {
    let (role, namespace) = match word.split_once('/') {
        Some((role, namespace)) => (role, Some(namespace.into())),
        None => (word, None),
    };
    let role = Role::of(role).unwrap_or_else(|| panic!("no story knows the role {role}"));
    Grant { role, namespace }
}

pub(crate) fn create_token(teller: &mut Teller, id: &str, words: &[&str]) -> Vec<String> {
    let grants = words.iter().filter(|word| !word.contains('='));
    let token = Token {
        id: id.into(),
        secret: blob_digest(id.as_bytes()),
        name: format!("for {id}").into(),
        grants: grants.map(|word| grant(word)).collect(),
        // Not what counts.
        created_ms: u64::MAX,
        expires_ms: end_ms(teller, words),
        by: Some("ann".into()),
    };
    let request = teller.request();
    teller.apply(CommandKind::CreateToken { request, token })
}

pub(crate) fn revoke_token(teller: &mut Teller, id: &str) -> Vec<String> {
    let request = teller.request();
    let id = id.into();
    teller.apply(CommandKind::RevokeToken { request, id })
}

pub(crate) fn revoke_certificate(teller: &mut Teller, name: &str, words: &[&str]) -> Vec<String> {
    let certificate = Revoked {
        fingerprint: blob_digest(name.as_bytes()),
        name: name.into(),
        not_after_ms: end_ms(teller, words).expect("a certificate has an end"),
        // Not what counts.
        revoked_ms: u64::MAX,
        by: Some("ann".into()),
    };
    let request = teller.request();
    teller.apply(CommandKind::RevokeCertificate {
        request,
        certificate,
    })
}

pub(crate) fn show(machine: &StateMachine) -> Vec<String> {
    let token = |token: &Token| {
        let grants: Vec<String> = token.grants.iter().map(Grant::to_string).collect();
        let end = token.expires_ms.map(|ms| format!(" to {}", day(ms)));
        format!(
            "token {}: {}, from {}{}",
            token.id,
            grants.join(" and "),
            day(token.created_ms),
            end.unwrap_or_default()
        )
    };
    let revoked = |revoked: &Revoked| {
        let (since, end) = (day(revoked.revoked_ms), day(revoked.not_after_ms));
        format!(
            "certificate {}: revoked on {since}, ends on {end}",
            revoked.name
        )
    };
    let mut lines: Vec<String> = machine.tokens().map(token).collect();
    lines.extend(machine.revoked_certificates().map(revoked));
    lines.push(format!(
        "last changed by entry {}",
        machine.access_changed()
    ));
    lines
}

fn day(ms: u64) -> String {
    format!("day {}", ms / DAY_MS)
}
