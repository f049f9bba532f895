//! Authenticates a caller from the connection and request headers, and resolves the caller's roles.

use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use anneal_changes::submission::AUTHOR_LIMIT;
use anneal_oidc::{Identity as OidcUser, Session, Verifier, is_oidc_token};
use anneal_statemachine::{
    StateMachine,
    access::{Cutoff, Grant, Role},
    digest::Digest,
};
use anneal_store::{
    network::{PeerCertificate, Tls, roles::CertificateRoles},
    replica::Replica,
};
use anneal_telemetry::clock::{now_ms, unix_millis};
use rustix::process::geteuid;
use tonic::{
    Status,
    codegen::http::{HeaderMap, HeaderName, HeaderValue},
};

use super::{
    connection_info::ConnectionInfo,
    credentials::{BEARER, unauthenticated},
    external_user::ExternalUser,
    oidc, token,
};

const ROOT: u32 = 0;
/// Header that carries a bearer token.
pub const AUTHORIZATION: &str = "authorization";
/// Header that a member sets when forwarding a request, to identify the original caller's
/// credential. The value is `token ID`, `certificate DIGEST` or, for a user of an external identity
/// service, `visitor UNTIL`, where `UNTIL` is the expiry in Unix milliseconds.
pub const FORWARDED_CREDENTIAL: &str = "anneal-for";
const TOKEN: &str = "token";
const CERTIFICATE: &str = "certificate";
const EXTERNAL_USER: &str = "visitor";

/// An authenticated caller and the roles granted to that caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub(crate) auth_method: AuthMethod,
    pub(crate) grants: Arc<[Grant]>,
    /// Whether the caller may use the RPCs that are reserved for cluster members.
    pub is_member: bool,
    /// Expiry time of the caller's credential, in milliseconds since the Unix epoch.
    pub(crate) expires_ms: Option<u64>,
}

/// The method by which a caller was authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AuthMethod {
    /// A local process, with the user id that the kernel reports for its socket.
    LocalUser(u32),
    /// A client certificate, identified by its common name.
    Certificate {
        name: String,
        fingerprint: String,
        /// Digest of the signed part of the certificate. See `Identity::tbs_digest`.
        tbs_digest: String,
    },
    /// An access token issued by this cluster.
    Token { name: String, id: String },
    /// A token issued by an external identity service such as Keystone.
    ExternalUser(Arc<ExternalUser>),
    /// A token signed by a configured OIDC issuer.
    Oidc(Arc<OidcUser>),
    /// No credentials. The caller has full access with `--insecure`, and no roles otherwise.
    Anonymous,
}

/// Start-up options that relax authentication.
#[derive(Clone, Copy, Debug, Default)]
pub struct AuthPolicy {
    /// Grants full access to every local user.
    pub trust_local_users: bool,
    /// Grants full access to every client that can reach the port.
    pub trust_everyone: bool,
    /// If `true`, a CA-signed certificate that lists no roles is trusted as both an administrator
    /// and a cluster member.
    pub trust_any_certificate: bool,
}

/// The credentials presented with a call, retained so that they can be revalidated while the call
/// is open.
#[derive(Debug, Default)]
pub struct CallCredentials {
    connection: Option<ConnectionInfo>,
    headers: HeaderMap,
    /// Renews the OIDC token of a browser that used single sign-on.
    pub oidc_session: Option<Arc<Session>>,
    oidc_user: Option<Arc<OidcUser>>,
}

impl CallCredentials {
    /// Records the OIDC user of `caller`, if any. When that user's token is renewed,
    /// [`Self::renew`] uses this record to find the user's running calls.
    #[must_use]
    pub fn of(mut self, caller: &Caller) -> Self {
        if let AuthMethod::Oidc(user) = &caller.auth_method {
            self.oidc_user = Some(Arc::clone(user));
        }
        self
    }

    /// Passes a renewed OIDC token on to the calls that are still running on the same connection.
    /// Each entry of `open_calls` that holds an older token of the same user is replaced with
    /// `self`.
    ///
    /// Without this, a long call such as a plan would be cut off when its original token expires.
    pub fn renew<'a>(self: &Arc<Self>, open_calls: impl Iterator<Item = &'a mut Arc<Self>>) {
        let Some(user) = &self.oidc_user else {
            return;
        };
        for call in open_calls {
            if call.oidc_user.as_ref().is_some_and(|old| user.renews(old)) {
                *call = Arc::clone(self);
            }
        }
    }

    /// Whether the credentials were presented over TLS.
    pub(crate) fn is_secure(&self) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|connection| connection.is_secure)
    }
}

/// Authenticates callers. Clones share the same replica and TLS state.
#[derive(Clone)]
pub struct Authenticator {
    replica: Replica,
    tls: Option<Tls>,
    policy: AuthPolicy,
    own_user: u32,
    oidc: Option<Arc<Verifier>>,
}

impl Authenticator {
    pub fn new(
        replica: Replica,
        tls: Option<Tls>,
        policy: AuthPolicy,
        oidc: Option<Arc<Verifier>>,
    ) -> Self {
        Self {
            replica,
            tls,
            policy,
            own_user: geteuid().as_raw(),
            oidc,
        }
    }

    /// Authenticates the caller of a request.
    ///
    /// Explicit credentials take precedence over the local user id, so that root can test the
    /// permissions of a token.
    ///
    /// # Errors
    ///
    /// Returns `Unauthenticated`, with a hint for the user, if credentials are missing or invalid.
    pub fn authenticate(
        &self,
        connection: &ConnectionInfo,
        headers: &HeaderMap,
    ) -> Result<Caller, Status> {
        if let Some(given) = headers.get(AUTHORIZATION) {
            return self.authenticate_token(given.to_str().unwrap_or_default());
        }
        if let Some(external_user) = &connection.external_user {
            return authenticate_external_user(external_user);
        }
        if let Some(presented) = connection.certificate.as_deref() {
            let caller = self
                .authenticate_certificate(presented)
                .map_err(|reason| unauthenticated(&reason))?;
            if caller.is_member {
                self.check_forwarded_credential(headers)?;
            }
            return Ok(caller);
        }
        if self.policy.trust_everyone {
            return Ok(Caller::with_full_access(AuthMethod::Anonymous));
        }
        match connection.local_user {
            Some(user)
                if user == ROOT || user == self.own_user || self.policy.trust_local_users =>
            {
                self.check_forwarded_credential(headers)?;
                Ok(Caller::with_full_access(AuthMethod::LocalUser(user)))
            }
            user => Err(self.missing_credentials(user)),
        }
    }

    /// Verifies a connection's certificate again if it was rejected. The verdict depends on the
    /// clock and on the trusted CAs, and either may have been corrected since.
    pub fn retry_rejected_certificate(&self, connection: &mut ConnectionInfo) {
        if let Some(tls) = &self.tls
            && let Some(PeerCertificate::Invalid(_)) = connection.certificate.as_deref()
        {
            connection.verify_certificate(tls);
        }
    }

    /// Captures the credentials of a call for later revalidation.
    pub fn capture_credentials(connection: ConnectionInfo, headers: &HeaderMap) -> CallCredentials {
        let presented = [AUTHORIZATION, FORWARDED_CREDENTIAL].into_iter();
        let presented = presented
            .filter_map(|name| Some((HeaderName::from_static(name), headers.get(name)?.clone())));
        CallCredentials {
            connection: Some(connection),
            headers: presented.collect(),
            oidc_session: None,
            oidc_user: None,
        }
    }

    /// Whether the credentials would still be accepted now.
    pub fn is_still_valid(&self, credentials: &CallCredentials) -> bool {
        let presented = self.reverify(credentials);
        presented
            .is_none_or(|(connection, headers)| self.authenticate(&connection, &headers).is_ok())
    }

    /// Re-verifies the certificate chain of stored credentials, and returns their connection info
    /// and headers.
    pub fn reverify(&self, credentials: &CallCredentials) -> Option<(ConnectionInfo, HeaderMap)> {
        let mut connection = credentials.connection.clone()?;
        if let Some(tls) = &self.tls {
            connection.verify_certificate(tls);
        }
        Some((connection, credentials.headers.clone()))
    }

    /// Returns the log index of the last change to tokens or revocations.
    pub fn last_access_change(&self) -> u64 {
        self.replica.read(StateMachine::access_changed)
    }

    /// Returns the `TBSCertificate` digests of all revoked certificates.
    pub fn revoked_digests(&self) -> HashSet<String> {
        let revoked = |state: &StateMachine| {
            let all = state.revoked_certificates();
            all.map(|certificate| certificate.fingerprint.to_string())
                .collect()
        };
        self.replica.read(revoked)
    }

    /// Revalidates the original caller's credential in a forwarded request. This member may know of
    /// a revocation that the forwarding member has not applied yet.
    fn check_forwarded_credential(&self, headers: &HeaderMap) -> Result<(), Status> {
        let Some(by) = headers.get(FORWARDED_CREDENTIAL) else {
            return Ok(());
        };
        let (kind, id) = by
            .to_str()
            .unwrap_or_default()
            .split_once(' ')
            .unwrap_or_default();
        let is_valid = self.replica.read(|state| match kind {
            TOKEN => state
                .token(id)
                .is_some_and(|token| token.expires_ms.is_none_or(|end| end > now_ms())),
            EXTERNAL_USER => id.parse().is_ok_and(|end: u64| end > now_ms()),
            _ => parse_digest(id).is_none_or(|signed| state.revoked(&signed).is_none()),
        });
        if is_valid {
            Ok(())
        } else {
            Err(unauthenticated(&format!(
                "the caller's credential ({kind}) has been revoked or has expired"
            )))
        }
    }

    /// Verifies an OIDC token with cached signing keys only. The listener downloads any missing key
    /// before this method is called.
    fn authenticate_oidc(&self, token: &str) -> Result<Caller, Status> {
        let verifier = self.oidc.as_ref().ok_or_else(|| {
            unauthenticated(
                "this member accepts no OIDC tokens: start the member with --oidc-config",
            )
        })?;
        let user = verifier.verify_cached(token).map_err(oidc::to_status)?;
        let grants = user.roles.iter().map(|role| oidc::parse_grant(role));
        let grants: Result<_, _> = grants.collect();
        Ok(Caller {
            grants: grants.map_err(|reason| unauthenticated(&reason))?,
            is_member: false,
            expires_ms: Some(user.expires_ms),
            auth_method: AuthMethod::Oidc(Arc::new(user)),
        })
    }

    fn missing_credentials(&self, user: Option<u32>) -> Status {
        let login = self
            .oidc
            .as_ref()
            .and_then(|oidc| oidc.registrations().next());
        match login {
            Some(_) => unauthenticated(
                "authentication required: run `anneal login`, or set ANNEAL_TOKEN to a token",
            ),
            None => unauthenticated(&missing_credentials_message(user)),
        }
    }

    fn authenticate_token(&self, header: &str) -> Result<Caller, Status> {
        let bearer = header.strip_prefix(BEARER).unwrap_or_default();
        let presented = token::PresentedToken::parse(bearer);
        if presented.is_none() && is_oidc_token(bearer) {
            return self.authenticate_oidc(bearer);
        }
        let presented = presented.ok_or_else(|| {
            unauthenticated("malformed access token: expected the format anneal_ID_SECRET")
        })?;
        let found = self
            .replica
            .read(|state| state.token(&presented.id).cloned());
        let token = found.filter(|token| token.secret == presented.digest);
        let token = token.ok_or_else(|| {
            let id = &presented.id;
            unauthenticated(&format!(
                "access token {id} is unknown or has been revoked: ask an administrator for \
                 a new token"
            ))
        })?;
        if let Some(expired_ms) = token.expires_ms.filter(|end| *end <= now_ms()) {
            let at =
                humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(expired_ms));
            return Err(unauthenticated(&format!(
                "access token {} expired at {at}: ask an administrator for a new token",
                token.name
            )));
        }
        Ok(Caller {
            auth_method: AuthMethod::Token {
                name: token.name.to_string(),
                id: presented.id,
            },
            grants: token.grants.into(),
            is_member: false,
            expires_ms: token.expires_ms,
        })
    }

    fn authenticate_certificate(&self, presented: &PeerCertificate) -> Result<Caller, String> {
        let certificate = match presented {
            PeerCertificate::Valid(certificate) => certificate,
            PeerCertificate::Invalid(reason) => return Err(reason.clone()),
        };
        let name = certificate.name();
        let signed = parse_digest(&certificate.tbs_digest);
        let revoked = |state: &StateMachine| state.revoked(&signed?).map(drop);
        if self.replica.read(revoked).is_some() {
            return Err(format!("the certificate of {name} was revoked"));
        }
        let CertificateRoles { grants, is_member } = CertificateRoles::parse(certificate)?;
        let acts_as_member = is_member || (grants.is_empty() && self.policy.trust_any_certificate);
        let begins_ms = unix_millis(certificate.valid_from());
        let is_cut_off = |kind| self.replica.read(|state| state.is_cut_off(kind, begins_ms));
        if is_cut_off(Cutoff::All) || (!acts_as_member && is_cut_off(Cutoff::Clients)) {
            let kind = if is_member { "member" } else { "client" };
            return Err(format!(
                "the certificate of {name} was issued before the cluster was restored from a backup, \
                 and may have been revoked since: issue a new one with `anneal tls {kind} --renew`"
            ));
        }
        let by = AuthMethod::Certificate {
            name: name.to_owned(),
            fingerprint: certificate.fingerprint.clone(),
            tbs_digest: certificate.tbs_digest.clone(),
        };
        if acts_as_member {
            return Ok(Caller::with_full_access(by));
        }
        if grants.is_empty() {
            Err(format!(
                "the certificate of {name} grants no role in this cluster: issue a \
                 certificate with `anneal tls client`, or start the members with \
                 --any-certificate to accept certificates without roles"
            ))
        } else {
            Ok(Caller {
                auth_method: by,
                grants: grants.into(),
                is_member,
                expires_ms: Some(unix_millis(certificate.valid_until())),
            })
        }
    }
}

impl Caller {
    /// Creates a caller with full access, including the RPCs reserved for members.
    fn with_full_access(by: AuthMethod) -> Self {
        let all = Grant {
            role: Role::Admin,
            namespace: None,
        };
        Self {
            auth_method: by,
            grants: [all].into(),
            is_member: true,
            expires_ms: None,
        }
    }

    /// Creates an unauthenticated caller without any role.
    pub fn anonymous() -> Self {
        Self {
            auth_method: AuthMethod::Anonymous,
            grants: [].into(),
            is_member: false,
            expires_ms: None,
        }
    }

    /// Whether the caller has at least `role` in `namespace`, or in all namespaces if `namespace`
    /// is `None`.
    pub(crate) fn has_role(&self, role: Role, namespace: Option<&str>) -> bool {
        self.grants.iter().any(|grant| {
            let covers = match (&grant.namespace, namespace) {
                (None, _) => true,
                (Some(own), Some(requested)) => **own == *requested,
                (Some(_), None) => false,
            };
            grant.role >= role && covers
        })
    }

    /// Whether the caller's changes are restricted in a namespace that has no complete policy.
    ///
    /// The changes of a Keystone user are not, because they must manage the user's cloud objects.
    /// They can use only that user's credentials, and run nothing on a member.
    pub(crate) fn is_limited(&self) -> bool {
        !self.has_role(Role::Operator, None)
            && !matches!(self.auth_method, AuthMethod::ExternalUser(_))
    }

    /// Whether the caller has at least `role` in any namespace.
    pub(crate) fn has_role_in_any_namespace(&self, role: Role) -> bool {
        self.grants.iter().any(|grant| grant.role >= role)
    }

    /// Returns the caller's name for messages, reviews, the audit log and the web UI.
    pub fn name(&self) -> String {
        match &self.auth_method {
            AuthMethod::LocalUser(user) => super::local_user::user_name(*user),
            AuthMethod::Certificate { name, .. } => format!("certificate {name}"),
            AuthMethod::Token { name, .. } => format!("token {name}"),
            AuthMethod::ExternalUser(external_user) => external_user.identity.name.clone(),
            AuthMethod::Oidc(user) => format!("oidc {user}"),
            AuthMethod::Anonymous => "anonymous".to_owned(),
        }
    }

    /// Describes the caller's credential in a header for a request that is forwarded to the leader.
    /// The leader uses the header to check that the credential is still valid.
    ///
    /// Returns `None` if the caller is a cluster member, or if the leader does not check this kind
    /// of credential.
    pub fn forwarded_credential(&self) -> Option<HeaderValue> {
        let text = match &self.auth_method {
            _ if self.is_member => return None,
            AuthMethod::Token { id, .. } => format!("{TOKEN} {id}"),
            AuthMethod::Certificate {
                tbs_digest: signed, ..
            } => format!("{CERTIFICATE} {signed}"),
            AuthMethod::ExternalUser(external_user) => {
                format!("{EXTERNAL_USER} {}", external_user.identity.expires_ms)
            }
            // Do not ask the leader to revalidate an OIDC token. The client sends renewed tokens
            // only to this member, so the leader would not know the current expiry time. This
            // member enforces expiry instead, by closing the client's connection, which also
            // cancels the forwarded call.
            AuthMethod::Oidc(_) => return None,
            AuthMethod::LocalUser(_) | AuthMethod::Anonymous => return None,
        };
        text.parse().ok()
    }

    /// Returns the author to record with a change: the name that the client supplied, followed by
    /// the authenticated identity.
    pub(crate) fn annotate_author(&self, claimed: &str) -> String {
        if self.is_member {
            // Another cluster member forwarded this request, and has already appended the original
            // caller's identity to `claimed`.
            return claimed.to_owned();
        }
        if matches!(
            self.auth_method,
            AuthMethod::LocalUser(_) | AuthMethod::Anonymous
        ) {
            return claimed.to_owned();
        }
        let identity = self.name();
        match claimed {
            "" => identity,
            claimed => {
                let room = AUTHOR_LIMIT.saturating_sub(identity.chars().count() + 3);
                match claimed.char_indices().nth(room) {
                    // Truncate `claimed` so that `claimed (identity)` fits in `AUTHOR_LIMIT`.
                    // Exception: if `claimed` alone exceeds the limit, return it unchanged, so that
                    // validation rejects the request.
                    Some(_) if claimed.chars().count() > AUTHOR_LIMIT => claimed.to_owned(),
                    Some((end, _)) => format!("{} ({identity})", &claimed[..end]),
                    None => format!("{claimed} ({identity})"),
                }
            }
        }
    }
}

fn authenticate_external_user(external_user: &Arc<ExternalUser>) -> Result<Caller, Status> {
    let identity = &external_user.identity;
    if identity.expires_ms <= now_ms() {
        return Err(unauthenticated(
            "the token has expired: request a new token",
        ));
    }
    Ok(Caller {
        auth_method: AuthMethod::ExternalUser(Arc::clone(external_user)),
        grants: identity.grants.as_slice().into(),
        is_member: false,
        expires_ms: Some(identity.expires_ms),
    })
}

fn missing_credentials_message(user: Option<u32>) -> String {
    match user {
        Some(user) => format!(
            "the user with id {user} has no access to this member: set ANNEAL_TOKEN to an \
             access token, which root or the user running the member can create with `anneal \
             token create`"
        ),
        None => "authentication required: provide a client certificate (--tls-cert, --tls-key) \
             or an access token (ANNEAL_TOKEN)"
            .to_owned(),
    }
}

/// Parses a hexadecimal SHA-256 digest.
pub(super) fn parse_digest(text: &str) -> Option<Digest> {
    let byte = |at: usize| u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok();
    let bytes: Option<Vec<u8>> = (0..32).map(byte).collect();
    Some(Digest(bytes?.try_into().ok()?))
}
