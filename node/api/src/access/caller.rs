//! Who a caller is, by what the connection and the request show, and what that gives.

use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use anneal_planner::submit::AUTHOR_LIMIT;
use anneal_statemachine::{
    StateMachine,
    access::{Grant, Role},
    digest::Digest,
};
use anneal_store::{
    network::{Shown, Tls, roles::Roles},
    replica::Replica,
};
use anneal_telemetry::clock::{now_ms, since_1970};
use rustix::process::geteuid;
use tonic::{
    Status,
    codegen::http::{HeaderMap, HeaderName, HeaderValue},
};

use super::{line::Line, permit::unknown, token, visitor::Visitor};

const ROOT: u32 = 0;
/// How a token comes with a request.
pub const AUTHORIZATION: &str = "authorization";
pub const BEARER: &str = "Bearer ";
/// By what a member has let somebody in whose call it passes on: `token ID`, `certificate DIGEST` or `visitor UNTIL`.
pub const PASSED_ON_FOR: &str = "anneal-for";
const TOKEN: &str = "token";
const CERTIFICATE: &str = "certificate";
const VISITOR: &str = "visitor";

/// Somebody who calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub(crate) by: KnownBy,
    pub(crate) grants: Arc<[Grant]>,
    /// Whether it may do what only members do.
    pub is_member: bool,
    /// When what it shows ends, since 1970.
    pub(crate) expires_ms: Option<u64>,
}

/// What tells who a caller is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KnownBy {
    /// The kernel: a process of this user on this machine.
    User(u32),
    /// A certificate, by its common name.
    Certificate {
        name: String,
        fingerprint: String,
        /// See `Identity::signed`.
        signed: String,
    },
    /// A token, by its name and id.
    Token { name: String, id: String },
    /// A token of another service.
    Visitor(Arc<Visitor>),
    /// Nothing: the member was started so that anybody may do anything.
    Nothing,
}

/// How a member was started, as far as that lets callers in who show nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Open {
    /// Every user of this machine may do anything.
    pub to_loopback: bool,
    /// Whoever reaches the port may.
    pub to_all: bool,
    /// Every certificate of the authority is one of an administrator, and of a member.
    pub to_any_certificate: bool,
}

/// What shows who makes a call, for as long as that is open.
#[derive(Debug, Default)]
pub struct Proof {
    line: Option<Line>,
    headers: HeaderMap,
}

impl Proof {
    /// It was shown on a connection that is encrypted.
    pub(crate) fn is_secure(&self) -> bool {
        self.line.as_ref().is_some_and(|line| line.is_secure)
    }
}

/// Finds out who calls; clones share it.
#[derive(Clone)]
pub struct Callers {
    replica: Replica,
    tls: Option<Tls>,
    open: Open,
    own_user: u32,
}

impl Callers {
    pub fn new(replica: Replica, tls: Option<Tls>, open: Open) -> Self {
        Self {
            replica,
            tls,
            open,
            own_user: geteuid().as_raw(),
        }
    }

    /// What is shown on purpose counts before what the kernel tells, so that root can try out what a token is good for.
    ///
    /// # Errors
    /// Nothing tells who it is, or what does is not valid; says what to do.
    pub fn find(&self, line: &Line, headers: &HeaderMap) -> Result<Caller, Status> {
        if let Some(given) = headers.get(AUTHORIZATION) {
            return self.by_token(given.to_str().unwrap_or_default());
        }
        if let Some(visitor) = &line.visitor {
            return by_visitor(visitor);
        }
        if let Some(shown) = line.certificate.as_deref() {
            let caller = self.by_certificate(shown).map_err(|why| unknown(&why))?;
            if caller.is_member {
                self.check_passed_on(headers)?;
            }
            return Ok(caller);
        }
        if self.open.to_all {
            return Ok(Caller::of_all(KnownBy::Nothing));
        }
        match line.user {
            Some(user) if user == ROOT || user == self.own_user || self.open.to_loopback => {
                self.check_passed_on(headers)?;
                Ok(Caller::of_all(KnownBy::User(user)))
            }
            user => Err(unknown(&needs(user))),
        }
    }

    /// What shows who makes a call.
    pub fn proof(line: Line, headers: &HeaderMap) -> Proof {
        let shown = [AUTHORIZATION, PASSED_ON_FOR].into_iter();
        let shown = shown
            .filter_map(|name| Some((HeaderName::from_static(name), headers.get(name)?.clone())));
        Proof {
            line: Some(line),
            headers: shown.collect(),
        }
    }

    /// Whether whoever has shown this would still be let in.
    pub fn may_go_on(&self, proof: &Proof) -> bool {
        let shown = self.shown(proof);
        shown.is_none_or(|(line, headers)| self.find(&line, &headers).is_ok())
    }

    /// What was shown, as of now.
    pub fn shown(&self, proof: &Proof) -> Option<(Line, HeaderMap)> {
        let mut line = proof.line.clone()?;
        if let Some(tls) = &self.tls {
            line.judge(tls);
        }
        Some((line, proof.headers.clone()))
    }

    /// The log index at which tokens or revocations changed last.
    pub fn changed(&self) -> u64 {
        self.replica.read(StateMachine::access_changed)
    }

    /// Certificates that were revoked, by the digest of what was signed.
    pub fn revoked(&self) -> HashSet<String> {
        let revoked = |state: &StateMachine| {
            let all = state.revoked_certificates();
            all.map(|certificate| certificate.fingerprint.to_string())
                .collect()
        };
        self.replica.read(revoked)
    }

    /// Another member has let somebody in, and passes on what that was by. This one may know better.
    fn check_passed_on(&self, headers: &HeaderMap) -> Result<(), Status> {
        let Some(by) = headers.get(PASSED_ON_FOR) else {
            return Ok(());
        };
        let (kind, id) = by
            .to_str()
            .unwrap_or_default()
            .split_once(' ')
            .unwrap_or_default();
        let holds = self.replica.read(|state| match kind {
            TOKEN => state
                .token(id)
                .is_some_and(|token| token.expires_ms.is_none_or(|end| end > now_ms())),
            VISITOR => id.parse().is_ok_and(|end: u64| end > now_ms()),
            _ => read_digest(id).is_none_or(|signed| state.revoked(&signed).is_none()),
        });
        match holds {
            true => Ok(()),
            false => Err(unknown(&format!("the {kind} was revoked, or has ended"))),
        }
    }

    fn by_token(&self, header: &str) -> Result<Caller, Status> {
        let shown = header.strip_prefix(BEARER).and_then(token::Shown::read);
        let shown =
            shown.ok_or_else(|| unknown("this is no token: one looks like anneal_ID_SECRET"))?;
        let found = self.replica.read(|state| state.token(&shown.id).cloned());
        let token = found.filter(|token| token.secret == shown.digest);
        let token = token.ok_or_else(|| {
            let id = &shown.id;
            unknown(&format!(
                "there is no token {id}, or not any more: ask for a new one"
            ))
        })?;
        if let Some(ended) = token.expires_ms.filter(|end| *end <= now_ms()) {
            let at = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(ended));
            return Err(unknown(&format!(
                "the token {} ended at {at}: ask for a new one",
                token.name
            )));
        }
        Ok(Caller {
            by: KnownBy::Token {
                name: token.name.to_string(),
                id: shown.id,
            },
            grants: token.grants.into(),
            is_member: false,
            expires_ms: token.expires_ms,
        })
    }

    fn by_certificate(&self, shown: &Shown) -> Result<Caller, String> {
        let certificate = match shown {
            Shown::Good(certificate) => certificate,
            Shown::Bad(why) => return Err(why.clone()),
        };
        let name = certificate.name();
        let signed = read_digest(&certificate.signed);
        let revoked = |state: &StateMachine| state.revoked(&signed?).map(drop);
        if self.replica.read(revoked).is_some() {
            return Err(format!("the certificate of {name} was revoked"));
        }
        let begins_ms = since_1970(certificate.begins());
        if self
            .replica
            .read(|state| state.revoked_by_cutoff(begins_ms).is_some())
        {
            return Err(format!(
                "the certificate of {name} was issued before the cluster was restored from a backup, \
                 and may have been revoked since: issue a new one with `anneal tls client --renew` \
                 or `anneal tls member --renew`"
            ));
        }
        let by = KnownBy::Certificate {
            name: name.to_owned(),
            fingerprint: certificate.fingerprint.clone(),
            signed: certificate.signed.clone(),
        };
        let Roles { grants, is_member } = Roles::of(certificate)?;
        if is_member || (grants.is_empty() && self.open.to_any_certificate) {
            return Ok(Caller::of_all(by));
        }
        match grants.is_empty() {
            true => Err(format!(
                "the certificate of {name} has no role here: make one with `anneal tls client`, or start members with \
                 --any-certificate as long as there are such"
            )),
            false => Ok(Caller {
                by,
                grants: grants.into(),
                is_member,
                expires_ms: Some(since_1970(certificate.ends())),
            }),
        }
    }
}

impl Caller {
    /// One who may do everything.
    fn of_all(by: KnownBy) -> Self {
        let all = Grant {
            role: Role::Admin,
            namespace: None,
        };
        Self {
            by,
            grants: [all].into(),
            is_member: true,
            expires_ms: None,
        }
    }

    /// One who may do nothing by what is known of them.
    pub fn stranger() -> Self {
        Self {
            by: KnownBy::Nothing,
            grants: [].into(),
            is_member: false,
            expires_ms: None,
        }
    }

    /// Whether it has the role in this namespace; `None`: in all.
    pub(crate) fn has(&self, role: Role, namespace: Option<&str>) -> bool {
        self.grants.iter().any(|grant| {
            let covers = match (&grant.namespace, namespace) {
                (None, _) => true,
                (Some(own), Some(asked)) => **own == *asked,
                (Some(_), None) => false,
            };
            grant.role >= role && covers
        })
    }

    /// Whether it has the role anywhere.
    pub(crate) fn has_somewhere(&self, role: Role) -> bool {
        self.grants.iter().any(|grant| grant.role >= role)
    }

    /// For messages.
    pub fn name(&self) -> String {
        match &self.by {
            KnownBy::User(user) => format!("the user with id {user}"),
            KnownBy::Certificate { name, .. } => format!("the certificate {name}"),
            KnownBy::Token { name, .. } => format!("the token {name}"),
            KnownBy::Visitor(visitor) => visitor.known.name.clone(),
            KnownBy::Nothing => "anybody".to_owned(),
        }
    }

    /// What is passed on with a call that another member answers. Members say it of others, and nothing of themselves.
    pub fn passed_on(&self) -> Option<HeaderValue> {
        let text = match &self.by {
            _ if self.is_member => return None,
            KnownBy::Token { id, .. } => format!("{TOKEN} {id}"),
            KnownBy::Certificate { signed, .. } => format!("{CERTIFICATE} {signed}"),
            KnownBy::Visitor(visitor) => format!("{VISITOR} {}", visitor.known.expires_ms),
            KnownBy::User(_) | KnownBy::Nothing => return None,
        };
        text.parse().ok()
    }

    /// What stands with the changes that it makes: what it says of itself, and what is known.
    pub(crate) fn signed(&self, said: &str) -> String {
        if self.is_member {
            // It passes on what somebody else has signed.
            return said.to_owned();
        }
        let known = match &self.by {
            KnownBy::Certificate { name, .. } => format!("certificate {name}"),
            KnownBy::Token { name, .. } => format!("token {name}"),
            KnownBy::Visitor(visitor) => visitor.known.name.clone(),
            KnownBy::User(_) | KnownBy::Nothing => return said.to_owned(),
        };
        match said {
            "" => known,
            said => {
                let room = AUTHOR_LIMIT.saturating_sub(known.chars().count() + 3);
                match said.char_indices().nth(room) {
                    // As long as that it is refused anyway.
                    Some(_) if said.chars().count() > AUTHOR_LIMIT => said.to_owned(),
                    Some((end, _)) => format!("{} ({known})", &said[..end]),
                    None => format!("{said} ({known})"),
                }
            }
        }
    }
}

fn by_visitor(visitor: &Arc<Visitor>) -> Result<Caller, Status> {
    let known = &visitor.known;
    if known.expires_ms <= now_ms() {
        return Err(unknown("the token has ended: ask for a new one"));
    }
    Ok(Caller {
        by: KnownBy::Visitor(Arc::clone(visitor)),
        grants: known.grants.as_slice().into(),
        is_member: false,
        expires_ms: Some(known.expires_ms),
    })
}

fn needs(user: Option<u32>) -> String {
    match user {
        Some(user) => format!(
            "the user with id {user} has no access to this member: set ANNEAL_TOKEN to a token, which root or the member's own \
             user makes by `anneal token create`"
        ),
        None => {
            "show a client certificate (--tls-cert, --tls-key) or a token (ANNEAL_TOKEN)".to_owned()
        }
    }
}

/// From hexadecimal.
fn read_digest(text: &str) -> Option<Digest> {
    let byte = |at: usize| u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok();
    let bytes: Option<Vec<u8>> = (0..32).map(byte).collect();
    Some(Digest(bytes?.try_into().ok()?))
}
