//! Verifies bearer tokens against the configured issuers.

use std::sync::Arc;

use jsonwebtoken::{Header, Validation, errors::ErrorKind};
use serde_json::Value;
use tokio::task::JoinSet;

use crate::{
    config::{Config, IssuerConfig},
    crypto,
    error::{Error, quoted},
    identity::Identity,
    keys::KeyCache,
    login::{LoginClient, Registration},
    rules, token,
};

/// How far the identity provider's clock may be ahead of the local clock, in seconds. The tolerance
/// applies to a token's not-before time (`nbf`), but not to its expiry (`exp`).
const CLOCK_SKEW_SECONDS: u64 = 60;
/// Maximum size of a token's `sub` claim, in bytes. OIDC limits the claim to 255, but CI systems
/// include branch names in the claim and can exceed that limit.
const MAX_SUBJECT_BYTES: usize = 1024;

/// Verifies tokens, and keeps the issuers' keys up to date until dropped.
pub struct Verifier {
    issuers: Vec<Arc<Issuer>>,
    _downloads: JoinSet<()>,
}

struct Issuer {
    config: IssuerConfig,
    keys: KeyCache,
}

impl Verifier {
    /// Starts downloading keys on the current Tokio runtime, without waiting for any provider.
    pub fn start(config: &Config) -> Self {
        let (mut issuers, mut downloads) = (Vec::new(), JoinSet::new());
        for config in config.issuers.iter().cloned() {
            let issuer = Arc::new(Issuer {
                keys: KeyCache::new(config.provider.clone()),
                config,
            });
            issuers.push(Arc::clone(&issuer));
            downloads.spawn(async move { issuer.keys.maintain().await });
        }
        Self {
            issuers,
            _downloads: downloads,
        }
    }

    /// Verifies a token. If no cached key matches the signature, downloads the issuer's keys first.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] if the token is invalid or matches no rule, and
    /// [`Error::Unavailable`] if the download fails.
    pub async fn verify(&self, token: &str) -> Result<Identity, Error> {
        let issuer = self.issuer_of(token)?;
        if let Some(claims) = issuer.decode(token)? {
            return issuer.identify(&claims);
        }
        issuer.keys.refresh().await?;
        self.verify_cached(token)
    }

    /// Verifies a token with the cached keys, without I/O.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] if the token is invalid or matches no rule.
    pub fn verify_cached(&self, token: &str) -> Result<Identity, Error> {
        let issuer = self.issuer_of(token)?;
        let claims = issuer.decode(token)?.ok_or_else(|| {
            let url = &issuer.config.provider.issuer;
            rejected(&format!(
                "the OIDC token is not signed with a current key of {url}: request a new token"
            ))
        })?;
        issuer.identify(&claims)
    }

    /// Returns the issuers through which users can sign in.
    pub fn registrations(&self) -> impl Iterator<Item = &Registration> {
        self.issuers
            .iter()
            .filter_map(|issuer| issuer.config.registration.as_ref())
    }

    /// Returns the login client of the issuer with this name.
    ///
    /// # Errors
    ///
    /// Returns an error if no such issuer has a client id, or discovery fails.
    pub async fn login_client(&self, name: &str) -> Result<LoginClient, Error> {
        let found = self
            .issuers
            .iter()
            .find(|issuer| issuer.config.name == name);
        let found = found.and_then(|issuer| Some((issuer, issuer.config.registration.clone()?)));
        let (issuer, registration) = found.ok_or_else(|| {
            Error::Rejected(format!(
                "cannot sign in: --oidc-config has no issuer \
                 named {} with a `client-id`",
                quoted(name)
            ))
        })?;
        let keys = match issuer.keys.current() {
            Some(keys) => keys,
            None => issuer.keys.refresh().await?,
        };
        Ok(LoginClient {
            registration,
            provider: issuer.config.provider.clone(),
            metadata: keys.metadata.clone(),
        })
    }

    /// Finds the configured issuer that matches the token's `iss` claim. The claim is not verified
    /// yet, so it is only compared with the configuration and never fetched as a URL.
    fn issuer_of(&self, token: &str) -> Result<&Arc<Issuer>, Error> {
        let claims = token::unverified_claims(token).unwrap_or_default();
        let url = claims["iss"]
            .as_str()
            .ok_or_else(|| rejected("the OIDC token is malformed"))?;
        let found = self
            .issuers
            .iter()
            .find(|issuer| issuer.config.provider.issuer == url);
        found.ok_or_else(|| {
            rejected(&format!(
                "the OIDC token is from the issuer {}, which is not in this member's \
                 --oidc-config",
                quoted(url)
            ))
        })
    }
}

impl Issuer {
    /// Returns the validated claims, or `None` if no cached key matches the signature.
    fn decode(&self, token: &str) -> Result<Option<Value>, Error> {
        let header = jsonwebtoken::decode_header(token).ok();
        let header = header
            .filter(|header| crypto::is_supported(header.alg))
            .ok_or_else(|| {
                rejected(
                    "the OIDC token has an unsupported algorithm: expected RSA, ES256, ES384 \
                    or EdDSA",
                )
            })?;
        let (validation, cached) = (self.validation(&header), self.keys.current());
        let keys = cached.iter().flat_map(|cached| &cached.keys);
        for key in keys.filter(|key| key.fits(&header)) {
            let error = match jsonwebtoken::decode(token, &key.key, &validation) {
                Ok(decoded) => return Ok(Some(decoded.claims)),
                Err(error) => error,
            };
            return Err(rejected(&match error.kind() {
                ErrorKind::InvalidSignature => continue,
                ErrorKind::InvalidAudience => format!(
                    "the OIDC token is meant for another audience: request a token for {}",
                    self.config.audiences.join(" or ")
                ),
                ErrorKind::ImmatureSignature => {
                    "the OIDC token is not valid yet: check the member's clock".into()
                }
                ErrorKind::MissingRequiredClaim(claim) => {
                    format!("the OIDC token has no valid `{claim}` claim")
                }
                _ => format!(
                    "the OIDC token is malformed: {}",
                    quoted(&error.to_string())
                ),
            }));
        }
        Ok(None)
    }

    fn validation(&self, header: &Header) -> Validation {
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["iss", "sub", "aud", "exp"]);
        validation.set_issuer(&[&self.config.provider.issuer]);
        validation.set_audience(&self.config.audiences);
        validation.leeway = CLOCK_SKEW_SECONDS;
        validation.validate_nbf = true;
        // Disable the expiry check of `jsonwebtoken`, which would accept an expired token for
        // another `leeway` seconds. `identify` checks the exact expiry time instead.
        validation.validate_exp = false;
        validation
    }

    fn identify(&self, claims: &Value) -> Result<Identity, Error> {
        let expires_ms = token::expires_ms(claims).unwrap_or_default();
        if expires_ms <= token::now_ms() {
            return Err(rejected(
                "the OIDC token has expired: run `anneal login`, or request a new token",
            ));
        }
        let text = |claim: &str| {
            rules::find(claims, claim)?
                .as_str()
                .filter(|text| !text.is_empty())
        };
        let subject = text("sub").filter(|subject| subject.len() <= MAX_SUBJECT_BYTES);
        let config = &self.config;
        let identity = Identity {
            issuer_name: config.name.clone(),
            issuer_url: config.provider.issuer.clone(),
            subject: subject
                .ok_or_else(|| rejected("the OIDC token has no valid `sub` claim"))?
                .to_owned(),
            name: config
                .name_claims
                .iter()
                .find_map(|claim| text(claim))
                .map(str::to_owned),
            roles: rules::roles(&config.rules, claims),
            expires_ms,
            claims: claims.to_string(),
        };
        if identity.roles.is_empty() {
            let names = claims
                .as_object()
                .into_iter()
                .flat_map(|claims| claims.keys().cloned());
            return Err(rejected(&format!(
                "the OIDC token of {identity} is valid, but no rule grants a role: ask an \
                 administrator to add a rule to --oidc-config (the token has the claims {})",
                quoted(&names.collect::<Vec<_>>().join(", "))
            )));
        }
        Ok(identity)
    }
}

fn rejected(message: &str) -> Error {
    Error::Rejected(message.to_owned())
}
