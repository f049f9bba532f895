//! Access tokens and revoked certificates: how many there may be, and how many go with one entry.

use anneal_statemachine::StateMachine;
use anneal_statemachine::access::{Revoked, Token};
use anneal_statemachine::command::{Command, CommandKind, Stamp};
use anneal_statemachine::digest::{Digest, blob_digest};
use anneal_statemachine::id::RequestId;
use anneal_statemachine::outcome::{Outcome, Rejection};
use anneal_statemachine::row::{RowKey, RowValue};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// When everything here is asked for.
const NOW_MS: u64 = 1000 * DAY_MS;

fn token(n: u64, expires_ms: Option<u64>) -> Token {
    Token {
        id: format!("{n:05}").into(),
        secret: Digest::default(),
        name: "somebody".into(),
        grants: [].into(),
        created_ms: 0,
        expires_ms,
        by: None,
    }
}

fn certificate(n: u64, not_after_ms: u64) -> Revoked {
    Revoked {
        fingerprint: blob_digest(&n.to_be_bytes()),
        name: n.to_string().into(),
        not_after_ms,
        revoked_ms: 0,
        by: None,
    }
}

fn with_tokens(tokens: impl Iterator<Item = Token>) -> StateMachine {
    let row = |token: Token| {
        let key = RowKey::Token(token.id.clone());
        (key, RowValue::Token(token.into()))
    };
    StateMachine::load(tokens.map(row)).expect("tokens need nothing else")
}

/// Applies what a request of this number asks for, which is the entry of this index too.
fn ask(machine: &mut StateMachine, n: u8, kind: impl FnOnce(RequestId) -> CommandKind) -> Outcome {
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
    ask(machine, n, |request| CommandKind::CreateToken {
        request,
        token,
    })
}

#[test]
fn there_are_at_most_ten_thousand_tokens() {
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
    ask(&mut machine, 2, |request| CommandKind::RevokeToken {
        request,
        id,
    });
    let created = create(&mut machine, 3, token(10_000, None));
    assert_eq!((created, machine.access_changed()), (Outcome::Taken, 3));
}

#[test]
fn what_expired_long_ago_takes_no_room() {
    let expires = |n: u64| (n == 0).then_some(NOW_MS - 31 * DAY_MS);
    let mut machine = with_tokens((0..10_000).map(|n| token(n, expires(n))));
    assert_eq!(create(&mut machine, 1, token(10_000, None)), Outcome::Taken);
    assert!(machine.token("00000").is_none() && machine.token("10000").is_some());
}

#[test]
fn an_entry_forgets_a_hundred_tokens_the_longest_expired_first() {
    // The last in order of id expired first.
    let mut machine = with_tokens((0..250).map(|n| token(n, Some(1000 - n))));
    for (n, (left, last)) in (1..).zip([(150, "00149"), (50, "00049")]) {
        assert_eq!(
            create(&mut machine, n, token(900 + u64::from(n), None)),
            Outcome::Taken
        );
        let old = machine.tokens().filter(|token| token.expires_ms.is_some());
        let old: Vec<&str> = old.map(|token| &*token.id).collect();
        assert_eq!((old.len(), old.last()), (left, Some(&last)));
    }
}

#[test]
fn an_entry_forgets_a_hundred_revocations_the_longest_ended_first() {
    let row = |certificate: Revoked| {
        let key = RowKey::RevokedCertificate(certificate.fingerprint);
        (key, RowValue::RevokedCertificate(certificate.into()))
    };
    let rows = (0..250).map(|n| row(certificate(n, 1000 - n)));
    let mut machine = StateMachine::load(rows).expect("revocations need nothing else");
    let last = certificate(900, NOW_MS);
    let certificate = last.clone();
    ask(&mut machine, 1, |request| CommandKind::RevokeCertificate {
        request,
        certificate,
    });
    assert!(machine.revoked(&last.fingerprint).is_some());
    let left = machine.revoked_certificates();
    let ends: Vec<u64> = left.map(|it| it.not_after_ms).collect();
    assert_eq!((ends.len(), ends.iter().min()), (151, Some(&851)));
}
