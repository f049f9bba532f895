//! Scenario commands for access control: `create_token ID GRANT … lasts=TIME`, `revoke_token ID`,
//! `revoke_certificate NAME lasts=TIME`, and `access`, which prints the current state.

use super::runner::ScenarioRunner;
use super::script::{DAY_MS, milliseconds};
use anneal_statemachine::StateMachine;
use anneal_statemachine::access::{Grant, Revocation, Role, Token};
use anneal_statemachine::command::CommandKind;
use anneal_statemachine::digest::blob_digest;

/// Returns the expiry time given by a `lasts=TIME` argument, if present.
fn expiry_ms(runner: &ScenarioRunner, words: &[&str]) -> Option<u64> {
    let lasts = words.iter().find_map(|word| word.strip_prefix("lasts="));
    lasts.map(|time| runner.now_ms + milliseconds(time))
}

/// Parses a grant such as `operator` or `operator/web`.
fn grant(word: &str) -> Grant {
    let (role, namespace) = match word.split_once('/') {
        Some((role, namespace)) => (role, Some(namespace.into())),
        None => (word, None),
    };
    let role = Role::from_name(role).unwrap_or_else(|| panic!("unknown role `{role}` in scenario"));
    Grant { role, namespace }
}

pub(crate) fn create_token(runner: &mut ScenarioRunner, id: &str, words: &[&str]) -> Vec<String> {
    let grants = words.iter().filter(|word| !word.contains('='));
    let token = Token {
        id: id.into(),
        secret: blob_digest(id.as_bytes()),
        name: format!("for {id}").into(),
        grants: grants.map(|word| grant(word)).collect(),
        // The state machine must overwrite this value with the entry's timestamp.
        created_ms: u64::MAX,
        expires_ms: expiry_ms(runner, words),
        created_by: Some("ann".into()),
        owner: None,
    };
    let request = runner.request();
    runner.apply(CommandKind::CreateToken { request, token })
}

pub(crate) fn revoke_token(runner: &mut ScenarioRunner, id: &str) -> Vec<String> {
    let request = runner.request();
    let id = id.into();
    runner.apply(CommandKind::RevokeToken { request, id })
}

pub(crate) fn revoke_certificate(
    runner: &mut ScenarioRunner,
    name: &str,
    words: &[&str],
) -> Vec<String> {
    let certificate = Revocation {
        fingerprint: blob_digest(name.as_bytes()),
        name: name.into(),
        not_after_ms: expiry_ms(runner, words).expect("`revoke_certificate` requires `lasts=TIME`"),
        // The state machine must overwrite this value with the entry's timestamp.
        revoked_ms: u64::MAX,
        revoked_by: Some("ann".into()),
    };
    let request = runner.request();
    runner.apply(CommandKind::RevokeCertificate {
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
    let revoked = |revoked: &Revocation| {
        let (since, end) = (day(revoked.revoked_ms), day(revoked.not_after_ms));
        format!(
            "certificate {}: revoked on {since}, expires on {end}",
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
