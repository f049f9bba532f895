//! `anneal secret` manages the write-only credentials of a namespace.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, IsTerminal, Read};
use std::time::Duration;

use anneal_client::{RequestId, v1};
use clap::{Args, Subcommand};
use console::Term;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::json;

use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::output::listing::Listing;
use crate::output::{self, Out, text};

/// Maximum number of bytes to read from standard input, which may be endless. Longer input is
/// truncated. The result is still far above the server's size limit, so the server rejects a
/// truncated secret instead of storing it.
const MAX_INPUT_BYTES: u64 = 1 << 20;

/// Subcommands of `anneal secret`.
#[derive(Debug, Subcommand)]
pub(crate) enum Secret {
    /// Create or rotate a secret, reading its value from standard input
    #[command(
        after_help = "The namespace's providers and commands receive each secret as an \
            environment variable. A secret named TF_VAR_x also sets the Terraform variable x. A \
            secret named PARAM_x sets the template parameter x, if x is hidden and has no \
            default.\n\nExample:\n  \
            anneal secret set AWS_SECRET_ACCESS_KEY --namespace web < key.txt"
    )]
    Set(SetArgs),
    /// List the names of the namespace's secrets
    List(RequestTimeout),
    /// Delete a secret
    Delete(SecretName),
}

#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    /// Name of the secret and of its environment variable
    #[arg(required_unless_present = "json")]
    name: Option<String>,

    /// Read a JSON object of names and values, and set all of these secrets at once
    #[arg(long, conflicts_with = "name")]
    json: bool,

    #[command(flatten)]
    limit: RequestTimeout,
}

#[derive(Debug, Args)]
pub(crate) struct SecretName {
    /// Name of the secret and of its environment variable
    name: String,

    #[command(flatten)]
    limit: RequestTimeout,
}

impl Secret {
    /// Returns the request timeout, if `--timeout` was given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Set(args) => args.limit.timeout,
            Self::Delete(secret) => secret.limit.timeout,
            Self::List(limit) => limit.timeout,
        }
    }

    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        match self {
            Self::Set(SetArgs {
                name: Some(name), ..
            }) => set(ctx, &name).await,
            Self::Set(_) => set_many(ctx).await,
            Self::List(_) => list(ctx).await,
            Self::Delete(secret) => delete(ctx, &secret.name).await,
        }
    }
}

async fn set(ctx: &CliContext, name: &str) -> Outcome {
    if name.contains('=') {
        let advice = "pass the value on standard input, because other users can see command \
                      lines: anneal secret set NAME < FILE";
        return Err(Failure::Usage(advice.into()));
    }
    let value = read_value()
        .map_err(|error| Failure::Usage(format!("cannot read the secret's value: {error}")))?;
    if value.trim() != value {
        output::note("warning: the value starts or ends with whitespace, which is stored too");
    }
    ctx.with_session(Purpose::CommitOnly, async |client| {
        let request = RequestId::fresh();
        let reply = client.set_secret(&request, ctx.namespace(), name, &value);
        report(
            ctx,
            name,
            &reply.await.map_err(failure)?,
            ["was set", "is unchanged"],
        )
    })
    .await
}

/// The entries of a JSON object. A map would silently keep only the last value of a repeated name.
#[derive(Default)]
struct Entries(Vec<(String, String)>);

impl<'de> Visitor<'de> for Entries {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object of strings")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(entry) = map.next_entry()? {
            self.0.push(entry);
        }
        Ok(self)
    }
}

impl<'de> Deserialize<'de> for Entries {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

async fn set_many(ctx: &CliContext) -> Outcome {
    let input = io::read_to_string(io::stdin().take(MAX_INPUT_BYTES))
        .map_err(|error| Failure::Usage(format!("cannot read the secrets: {error}")))?;
    // The parser's own message could quote a value.
    let Entries(secrets) =
        serde_json::from_str(input.trim_start_matches('\u{feff}')).map_err(|error| {
            let (line, column) = (error.line(), error.column());
            Failure::Usage(format!(
                "expected a JSON object of strings (line {line}, column {column})"
            ))
        })?;
    let mut names = BTreeSet::new();
    if let Some((name, _)) = secrets.iter().find(|(name, _)| !names.insert(name)) {
        let name = text::one_line(name);
        return Err(Failure::Usage(format!("secret {name} is given twice")));
    }
    ctx.with_session(Purpose::CommitOnly, async |client| {
        let reply = client
            .set_secrets(&RequestId::fresh(), ctx.namespace(), &secrets)
            .await;
        let changed = reply.map_err(failure)?.changed;
        let names: Vec<_> = secrets.iter().map(|(name, _)| name.as_str()).collect();
        let (namespace, mut out) = (ctx.namespace(), Out::new());
        match ctx.format() {
            OutputFormat::Table => {
                let result = if changed { "were set" } else { "are unchanged" };
                out.line(&format!(
                    "secrets {} {result} in namespace {namespace}",
                    names.join(", ")
                ))?;
            }
            OutputFormat::Json => {
                out.json(&json!({"namespace": namespace, "names": names, "changed": changed}))?
            }
        }
        out.finish()
    })
    .await
}

async fn delete(ctx: &CliContext, name: &str) -> Outcome {
    ctx.with_session(Purpose::CommitOnly, async |client| {
        let request = RequestId::fresh();
        let reply = client.delete_secret(&request, ctx.namespace(), name);
        report(
            ctx,
            name,
            &reply.await.map_err(failure)?,
            ["was deleted", "does not exist"],
        )
    })
    .await
}

async fn list(ctx: &CliContext) -> Outcome {
    ctx.with_session(Purpose::RequestOnly, async |client| {
        let secrets = client.list_secrets(ctx.namespace()).await;
        let mut listing = Listing::open(ctx.format(), &["name", "updated"]);
        listing.page(
            secrets.map_err(failure)?,
            |secret| vec![secret.name.clone(), text::time(secret.updated_ms)],
            |secret| json!({"name": secret.name, "updated_ms": secret.updated_ms}),
        )?;
        listing.close("no secrets")
    })
    .await
}

/// Prompts without echo on a terminal. Otherwise reads standard input, without the byte order mark
/// and the final line break that editors add.
fn read_value() -> io::Result<String> {
    if io::stdin().is_terminal() {
        let terminal = Term::stderr();
        terminal.write_str("Value (not shown): ")?;
        return terminal.read_secure_line();
    }
    let input = io::read_to_string(io::stdin().take(MAX_INPUT_BYTES))?;
    let input = input.strip_prefix('\u{feff}').unwrap_or(&input);
    let line = input.strip_suffix("\r\n").or(input.strip_suffix('\n'));
    Ok(line.unwrap_or(input).to_owned())
}

fn report(
    ctx: &CliContext,
    name: &str,
    reply: &v1::ChangeReply,
    [changed, unchanged]: [&str; 2],
) -> Outcome {
    let (namespace, mut out) = (ctx.namespace(), Out::new());
    match ctx.format() {
        OutputFormat::Table => {
            let result = if reply.changed { changed } else { unchanged };
            out.line(&format!("secret {name} {result} in namespace {namespace}"))?;
        }
        OutputFormat::Json => {
            out.json(&json!({"namespace": namespace, "name": name, "changed": reply.changed}))?;
        }
    }
    out.finish()
}
