//! `anneal token …`: who else may use the cluster, and for what. `anneal whoami`: as whom this command is taken.

use std::time::{Duration, SystemTime};

use anneal_client::{NewToken, RequestId, v1};
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};

use super::namespaces::Namespaces;
use crate::call::Call;
use crate::certificates::holder::ROLES;
use crate::cli::{CallLimit, Form};
use crate::duration;
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::output::listing::Listing;
use crate::output::{self, Out, access};
use crate::refusal::failure;

/// What to do with tokens.
#[derive(Debug, Subcommand)]
pub(crate) enum Token {
    /// Make one, and print it: it is shown this once
    Create(Create),
    /// List tokens: what each is good for, until when, and who made it
    List(List),
    /// Make one good for nothing, from now on
    Revoke(Revoke),
}

/// Makes a token.
#[derive(Debug, Args)]
#[command(
    after_help = "Whoever gets the token sets ANNEAL_TOKEN, or names a file that has it with --token-file:\n  \
anneal token create deploy --role operator --namespace web > web.token\n\n\
An operator can run commands on the members' machines, as any template can. Without --namespace the role holds in all \
namespaces and for the cluster itself."
)]
pub(crate) struct Create {
    /// What it is for [default: its role]
    name: Option<String>,

    /// What its bearer may do: a viewer looks, an operator also changes stacks, an admin does everything
    #[arg(long, value_name = "ROLE", value_parser = PossibleValuesParser::new(ROLES))]
    role: String,

    #[command(flatten)]
    namespaces: Namespaces,

    /// How long it is good, or never to have it end only when it is revoked
    #[arg(long, value_name = "DURATION", default_value = "90d", value_parser = lifetime)]
    expires: Lifetime,

    #[command(flatten)]
    limit: CallLimit,
}

/// Lists tokens.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// Read the asked member's copy as it is; it may be behind
    #[arg(long)]
    local: bool,

    #[command(flatten)]
    limit: CallLimit,
}

/// Revokes a token.
#[derive(Debug, Args)]
pub(crate) struct Revoke {
    /// Its id, as `token list` shows it; the token itself will do too
    id: String,

    #[command(flatten)]
    limit: CallLimit,
}

/// As whom.
#[derive(Debug, Args)]
pub(crate) struct WhoAmI {
    #[command(flatten)]
    pub(crate) limit: CallLimit,
}

#[derive(Clone, Copy, Debug)]
struct Lifetime(Option<Duration>);

fn lifetime(text: &str) -> Result<Lifetime, String> {
    match text {
        "never" => Ok(Lifetime(None)),
        _ => match duration::parse(text)? {
            Duration::ZERO => Err("a token that ends at once is good for nothing".into()),
            time => Ok(Lifetime(Some(time))),
        },
    }
}

impl Token {
    /// The limit of one call, if given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Create(create) => create.limit.timeout,
            Self::List(list) => list.limit.timeout,
            Self::Revoke(revoke) => revoke.limit.timeout,
        }
    }

    /// Does it.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        match self {
            Self::Create(create) => create.run(call).await,
            Self::List(list) => list.run(call).await,
            Self::Revoke(revoke) => revoke.run(call).await,
        }
    }
}

impl Create {
    async fn run(self, call: &Call) -> Outcome {
        let grants = self.grants();
        let name = self.name.clone().unwrap_or_else(|| access::grants(&grants));
        let token = NewToken::draw();
        call.with(Purpose::Look, async |client| {
            let request = RequestId::fresh();
            let made = client.create_token(&request, &token, &name, grants.clone(), self.expires.0);
            made.await.map_err(failure)?;
            let mut out = Out::new();
            match call.form() {
                Form::Table => {
                    out.line(token.text())?;
                    let end = self
                        .expires
                        .0
                        .and_then(|time| SystemTime::now().checked_add(time));
                    let until = end.map_or("it is revoked".to_owned(), |end| {
                        humantime::format_rfc3339_seconds(end).to_string()
                    });
                    let text = format!(
                        "token {} is made, for {name}, until {until}. It is shown this once",
                        token.id
                    );
                    output::note(&text);
                }
                Form::Json => out.json(&access::Made::of(&token, &name, grants))?,
            }
            out.done()
        })
        .await
    }

    fn grants(&self) -> Vec<v1::Grant> {
        let grant = |namespace: Option<&String>| v1::Grant {
            role: self.role.clone(),
            namespace: namespace.cloned(),
        };
        match self.namespaces.0.as_slice() {
            [] => vec![grant(None)],
            some => some
                .iter()
                .map(|namespace| grant(Some(namespace)))
                .collect(),
        }
    }
}

impl List {
    async fn run(self, call: &Call) -> Outcome {
        call.with(Purpose::Look, async |client| {
            let known = client.access(self.local).await.map_err(failure)?;
            let mut listing = Listing::open(call.form(), access::TOKENS);
            listing.page(known.tokens, access::token_row, access::Token::from)?;
            listing.close("no tokens")
        })
        .await
    }
}

impl Revoke {
    async fn run(self, call: &Call) -> Outcome {
        let id = match self.id.strip_prefix("anneal_") {
            Some(rest) => rest.split('_').next().unwrap_or_default(),
            None => &self.id,
        };
        if id.is_empty() {
            return Err(Failure::Usage("the id of a token is missing".into()));
        }
        call.with(Purpose::Look, async |client| {
            let revoked = client.revoke_token(&RequestId::fresh(), id).await;
            revoked.map_err(failure)?;
            let mut out = Out::new();
            match call.form() {
                Form::Table => out.line(&format!("{id}: revoked"))?,
                Form::Json => out.json(&access::Gone::of(id))?,
            }
            out.done()
        })
        .await
    }
}

impl WhoAmI {
    /// Does it.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        call.with(Purpose::Look, async |client| {
            let known = client.who_am_i().await.map_err(failure)?;
            let mut out = Out::new();
            match call.form() {
                Form::Table => out.text(&access::whoami(&known))?,
                Form::Json => out.json(&access::WhoAmI::from(known))?,
            }
            out.done()
        })
        .await
    }
}
