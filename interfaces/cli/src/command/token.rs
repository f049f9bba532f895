//! `anneal token` manages access tokens, and `anneal whoami` shows the caller's identity.

use std::time::{Duration, SystemTime};

use crate::certificates::subject::ROLES;
use anneal_client::{NewToken, RequestId, v1};
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};

use super::namespaces::Namespaces;
use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::context::CliContext;
use crate::duration;
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::output::listing::Listing;
use crate::output::{self, Out, access};

/// Subcommands of `anneal token`.
#[derive(Debug, Subcommand)]
pub(crate) enum Token {
    /// Create a token and print it; the token cannot be shown again
    Create(Create),
    /// List tokens with their roles, expiry and creator
    List(List),
    /// Revoke a token
    Revoke(Revoke),
}

/// Arguments of `anneal token create`.
#[derive(Debug, Args)]
#[command(
    after_help = "To use the token, set ANNEAL_TOKEN, or save the token to a file and pass \
     --token-file:\n  anneal token create deploy --role operator --namespace web > \
     web.token\n\nUntil the namespace has a policy (see `anneal namespace`), such a token can use \
     no providers, commands or files. Without --namespace, the role applies to all namespaces and \
     to the cluster itself, and an operator can run commands on the members' machines."
)]
pub(crate) struct Create {
    /// Name that describes the token's purpose [default: the role]
    name: Option<String>,

    /// Role to grant: a viewer can read, a planner can also plan, an operator can also change
    /// stacks, and an admin has full access
    #[arg(long, value_name = "ROLE", value_parser = PossibleValuesParser::new(ROLES))]
    role: String,

    #[command(flatten)]
    namespaces: Namespaces,

    /// Also grant the viewer role in this namespace, for example to read the outputs of its stacks.
    /// May be repeated
    #[arg(long = "viewer-of", value_name = "NAMESPACE")]
    viewed: Vec<String>,

    /// Lifetime of the token, or `never` to keep the token valid until it is revoked
    #[arg(long, value_name = "DURATION", default_value = "90d", value_parser = lifetime)]
    expires: Lifetime,

    #[command(flatten)]
    limit: RequestTimeout,
}

/// Arguments of `anneal token list`.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// Read from the contacted member's local replica, which may be stale
    #[arg(long)]
    local: bool,

    #[command(flatten)]
    limit: RequestTimeout,
}

/// Arguments of `anneal token revoke`.
#[derive(Debug, Args)]
pub(crate) struct Revoke {
    /// Token ID, as shown by `anneal token list`, or the token itself
    id: String,

    #[command(flatten)]
    limit: RequestTimeout,
}

/// Arguments of `anneal whoami`.
#[derive(Debug, Args)]
pub(crate) struct WhoAmI {
    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

#[derive(Clone, Copy, Debug)]
struct Lifetime(Option<Duration>);

fn lifetime(text: &str) -> Result<Lifetime, String> {
    match text {
        "never" => Ok(Lifetime(None)),
        _ => match duration::parse(text)? {
            Duration::ZERO => Err("the lifetime must be greater than zero".into()),
            time => Ok(Lifetime(Some(time))),
        },
    }
}

impl Token {
    /// Returns the request timeout, if `--timeout` was given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Create(create) => create.limit.timeout,
            Self::List(list) => list.limit.timeout,
            Self::Revoke(revoke) => revoke.limit.timeout,
        }
    }

    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        match self {
            Self::Create(create) => create.run(ctx).await,
            Self::List(list) => list.run(ctx).await,
            Self::Revoke(revoke) => revoke.run(ctx).await,
        }
    }
}

impl Create {
    async fn run(self, ctx: &CliContext) -> Outcome {
        self.namespaces.reject_unused_variable()?;
        let grants = self.grants();
        let name = self.name.clone().unwrap_or_else(|| access::grants(&grants));
        let token = NewToken::generate();
        ctx.with_session(Purpose::CommitOnly, async |client| {
            let request = RequestId::fresh();
            let created =
                client.create_token(&request, &token, &name, grants.clone(), self.expires.0);
            created.await.map_err(failure)?;
            explain_missing_policies(client, &grants).await;
            let mut out = Out::new();
            match ctx.format() {
                OutputFormat::Table => {
                    out.line(token.text())?;
                    let expiry = self
                        .expires
                        .0
                        .and_then(|time| SystemTime::now().checked_add(time));
                    let until = expiry.map_or("revoked".to_owned(), |expiry| {
                        humantime::format_rfc3339_seconds(expiry).to_string()
                    });
                    let text = format!(
                        "created token {} for {name}, valid until {until}. Save the token \
                         now: it cannot be shown again",
                        token.id
                    );
                    output::note(&text);
                }
                OutputFormat::Json => {
                    out.json(&access::CreatedToken::new(&token, &name, grants))?
                }
            }
            out.finish()
        })
        .await
    }

    fn grants(&self) -> Vec<v1::Grant> {
        let grant = |namespace: Option<&String>| v1::Grant {
            role: self.role.clone(),
            namespace: namespace.cloned(),
        };
        let mut grants = match self.namespaces.0.as_slice() {
            [] => vec![grant(None)],
            some => some
                .iter()
                .map(|namespace| grant(Some(namespace)))
                .collect(),
        };
        grants.extend(self.viewed.iter().map(|namespace| v1::Grant {
            role: "viewer".to_owned(),
            namespace: Some(namespace.clone()),
        }));
        grants
    }
}

/// Tells what a new token can do in a namespace that has no policy.
async fn explain_missing_policies(client: &anneal_client::Client, grants: &[v1::Grant]) {
    for grant in grants {
        let name = grant
            .namespace
            .as_deref()
            .unwrap_or(super::policy::DEFAULT_POLICY);
        let message = match (grant.role.as_str(), &grant.namespace) {
            ("operator", None) => {
                "warning: the token can use any namespace that has no policy, so \
                 its holder can run commands as the OS user of the cluster members, which is often \
                 root; restrict the token to one namespace with --namespace"
                    .to_owned()
            }
            ("operator" | "admin", Some(_)) => format!(
                "namespace {name} has no policy, so the token can use no providers, commands or \
                 files there. To allow them, run `anneal namespace set {name} --user UID`"
            ),
            _ => continue,
        };
        // The token exists already, so a failed read leads to the message instead of an error.
        let info = client.get_namespace(name).await;
        if !info.is_ok_and(|info| info.policy.is_some()) {
            output::note(&message);
        }
    }
}

impl List {
    async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| {
            let reply = client.access(self.local).await.map_err(failure)?;
            let mut listing = Listing::open(ctx.format(), access::TOKEN_COLUMNS);
            listing.page(reply.tokens, access::token_row, access::Token::from)?;
            listing.close("no tokens")
        })
        .await
    }
}

impl Revoke {
    async fn run(self, ctx: &CliContext) -> Outcome {
        let id = match self.id.strip_prefix("anneal_") {
            Some(rest) => rest.split('_').next().unwrap_or_default(),
            None => &self.id,
        };
        if id.is_empty() {
            return Err(Failure::Usage("the token ID is empty".into()));
        }
        ctx.with_session(Purpose::CommitOnly, async |client| {
            let revoked = client.revoke_token(&RequestId::fresh(), id).await;
            revoked.map_err(failure)?;
            let mut out = Out::new();
            match ctx.format() {
                OutputFormat::Table => out.line(&format!("{id}: revoked"))?,
                OutputFormat::Json => out.json(&access::Revocation::new(id))?,
            }
            out.finish()
        })
        .await
    }
}

impl WhoAmI {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        ctx.with_session(Purpose::RequestOnly, async |client| {
            let reply = client.who_am_i().await.map_err(failure)?;
            let mut out = Out::new();
            match ctx.format() {
                OutputFormat::Table => out.text(&access::whoami(&reply))?,
                OutputFormat::Json => out.json(&access::WhoAmI::from(reply))?,
            }
            out.finish()
        })
        .await
    }
}
