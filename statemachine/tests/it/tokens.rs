//! Tests the limit on access tokens. Also tests that applying a log entry cleans up expired tokens
//! and certificate revocations.

use anneal_statemachine::StateMachine;
use anneal_statemachine::access::{Revocation, Token};
use anneal_statemachine::command::{Command, CommandKind, Stamp};
use anneal_statemachine::digest::{Digest, blob_digest};
use anneal_statemachine::id::RequestId;
use anneal_statemachine::outcome::{Outcome, Rejection};
use anneal_statemachine::row::{RowKey, RowValue};

use crate::member::Member;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// The wall-clock time of every request in these tests.
const NOW_MS: u64 = 1000 * DAY_MS;

fn token(n: u64, expires_ms: Option<u64>) -> Token {
    Token {
        id: format!("{n:05}").into(),
        secret: Digest::default(),
        name: "user".into(),
        grants: [].into(),
        created_ms: 0,
        expires_ms,
        created_by: None,
        owner: None,
    }
}

fn certificate(n: u64, not_after_ms: u64) -> Revocation {
    Revocation {
        fingerprint: blob_digest(&n.to_be_bytes()),
        name: n.to_string().into(),
        not_after_ms,
        revoked_ms: 0,
        revoked_by: None,
    }
}

fn with_tokens(tokens: impl Iterator<Item = Token>) -> StateMachine {
    let row = |token: Token| {
        let key = RowKey::Token(token.id.clone());
        (key, RowValue::Token(token.into()))
    };
    load(tokens.map(row))
}

/// Returns a state machine at the newest feature level whose only other rows are `rows`.
fn load(rows: impl Iterator<Item = (RowKey, RowValue)>) -> StateMachine {
    let rows = Member::new().rows.into_iter().chain(rows);
    StateMachine::load(rows).expect("the rows should load")
}

/// Applies a command, using `n` as both the request number and the log index.
fn apply_request(
    machine: &mut StateMachine,
    n: u8,
    kind: impl FnOnce(RequestId) -> CommandKind,
) -> Outcome {
    let mut request = [n; 16];
    request[..6].copy_from_slice(&NOW_MS.to_be_bytes()[2..]);
    let stamp = Stamp {
        state_ms: 0,
        wall_ms: NOW_MS,
    };
    let kind = kind(RequestId(request));
    machine.apply(n.into(), Command { stamp, kind }).outcome
}

fn create(machine: &mut StateMachine, n: u8, token: Token) -> Outcome {
    apply_request(machine, n, |request| CommandKind::CreateToken {
        request,
        token,
    })
}

#[test]
fn token_count_is_limited_to_ten_thousand() {
    let mut machine = with_tokens((0..10_000).map(|n| token(n, None)));
    let limit = 10_000;
    assert_eq!(
        create(&mut machine, 1, token(10_000, None)),
        Outcome::Rejected(Rejection::TooManyTokens { limit })
    );
    assert_eq!(
        (machine.tokens().count(), machine.access_changed()),
        (10_000, 0)
    );
    let id = "00007".into();
    apply_request(&mut machine, 2, |request| CommandKind::RevokeToken {
        request,
        id,
    });
    let created = create(&mut machine, 3, token(10_000, None));
    assert_eq!((created, machine.access_changed()), (Outcome::Accepted, 3));
}

#[test]
fn long_expired_tokens_do_not_count_towards_limit() {
    let expires = |n: u64| (n == 0).then_some(NOW_MS - 31 * DAY_MS);
    let mut machine = with_tokens((0..10_000).map(|n| token(n, expires(n))));
    assert_eq!(
        create(&mut machine, 1, token(10_000, None)),
        Outcome::Accepted
    );
    assert!(machine.token("00000").is_none() && machine.token("10000").is_some());
}

#[test]
fn entry_removes_hundred_oldest_expired_tokens() {
    // Tokens with higher ids expired earlier.
    let mut machine = with_tokens((0..250).map(|n| token(n, Some(1000 - n))));
    for (n, (left, last)) in (1..).zip([(150, "00149"), (50, "00049")]) {
        assert_eq!(
            create(&mut machine, n, token(900 + u64::from(n), None)),
            Outcome::Accepted
        );
        let old = machine.tokens().filter(|token| token.expires_ms.is_some());
        let old: Vec<&str> = old.map(|token| &*token.id).collect();
        assert_eq!((old.len(), old.last()), (left, Some(&last)));
    }
}

#[test]
fn entry_removes_hundred_oldest_expired_revocations() {
    let row = |certificate: Revocation| {
        let key = RowKey::RevokedCertificate(certificate.fingerprint);
        (key, RowValue::RevokedCertificate(certificate.into()))
    };
    let rows = (0..250).map(|n| row(certificate(n, 1000 - n)));
    let mut machine = load(rows);
    let last = certificate(900, NOW_MS);
    let certificate = last.clone();
    apply_request(&mut machine, 1, |request| CommandKind::RevokeCertificate {
        request,
        certificate,
    });
    assert!(machine.revoked(&last.fingerprint).is_some());
    let left = machine.revoked_certificates();
    let ends: Vec<u64> = left.map(|it| it.not_after_ms).collect();
    assert_eq!((ends.len(), ends.iter().min()), (151, Some(&851)));
}
