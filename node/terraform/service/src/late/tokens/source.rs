//! Signs tokens with the cluster's key, and renders them by the rules of their namespace.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anneal_issuer::keys::IssuerError;
use anneal_issuer::rules::{Delivery, Rendered, RuleKey};
use anneal_issuer::token::Subject;
use anneal_planner::{RulesError, StoredStacks};

/// Why a run has no valid tokens.
#[derive(Debug, thiserror::Error)]
pub(in crate::late) enum TokenError {
    #[error(transparent)]
    Issuer(#[from] IssuerError),
    #[error(transparent)]
    Rules(#[from] RulesError),
    #[error("the stack no longer exists")]
    NoStack,
    #[error("{0}")]
    User(String),
    #[error("cannot write to the run's home directory: {0}{hint}", hint = disk_hint(.0))]
    Home(#[from] io::Error),
}

fn disk_hint(error: &io::Error) -> &'static str {
    if error.kind() == io::ErrorKind::StorageFull {
        ". An administrator can find the host with `anneal cluster alarms`, and must free space \
         there or drain it"
    } else {
        ""
    }
}

/// Whom tokens name, and by which rules they are issued.
#[derive(Clone, PartialEq)]
pub(in crate::late) struct Terms {
    pub(in crate::late) subject: Subject,
    pub(in crate::late) rules: Vec<RuleKey>,
}

/// The log indexes at which the issuer and a namespace's rules last changed.
pub(super) type Version = [Option<u64>; 2];

/// New tokens, and how programs get them.
pub(in crate::late) struct Grant {
    pub(super) rendered: Rendered,
    pub(super) tokens: Vec<String>,
    /// A digest of `rendered` without the tokens.
    pub(super) settings: String,
    pub(super) lifetime: Duration,
    pub(super) replaces_secret: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

pub(in crate::late) trait TokenSource: Send + Sync {
    /// Returns a value that changes whenever the tokens of `namespace` must be replaced at once.
    fn version(&self, namespace: &str) -> Version;

    /// Fails if [`Self::issue`] is bound to fail.
    fn check(&self, terms: &Terms) -> Result<(), TokenError>;

    fn issue(&self, terms: &Terms, home: &Path, now: Duration) -> Result<Grant, TokenError>;
}

impl TokenSource for Arc<dyn StoredStacks> {
    fn version(&self, namespace: &str) -> Version {
        self.token_versions(namespace)
    }

    fn check(&self, terms: &Terms) -> Result<(), TokenError> {
        delivery(self.as_ref(), terms)?;
        self.signer()?;
        Ok(())
    }

    fn issue(&self, terms: &Terms, home: &Path, now: Duration) -> Result<Grant, TokenError> {
        let delivery = delivery(self.as_ref(), terms)?;
        let signer = self.signer()?;
        let mut tokens = Vec::new();
        let rendered = delivery.render(home, |audience| {
            let token = signer.sign(&terms.subject, audience, now)?;
            tokens.push(token.clone());
            Ok::<_, IssuerError>(token)
        })?;
        let blank = delivery.render(home, |audience| Ok::<_, IssuerError>(audience.to_owned()))?;
        let settings = serde_json::json!([blank.files, blank.variables]).to_string();
        Ok(Grant {
            rendered,
            tokens,
            settings: blake3::hash(settings.as_bytes()).to_string(),
            lifetime: signer.lifetime(),
            replaces_secret: Arc::new(move |name| delivery.replaces_secret(name)),
        })
    }
}

fn delivery(stacks: &dyn StoredStacks, terms: &Terms) -> Result<Delivery, RulesError> {
    let subject = &terms.subject;
    let rules = stacks.rules(&subject.namespace)?;
    Ok(Delivery::of(
        &rules,
        &terms.rules,
        &subject.stack,
        subject.phase,
    )?)
}
