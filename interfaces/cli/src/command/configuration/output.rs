//! `anneal output`: prints the outputs of a stack as Terraform does.

use std::path::Path;

use anneal_client::{Read, StackName, v1};
use anneal_tf_workdir::origin::{EMPTY_BACKEND_TAG, is_import_tag};
use anneal_tf_workdir::outputs;
use clap::Args;

use super::{PipelineFlags, Variables, find_stack};
use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::command::target::{self, Intent, Target};
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::locate::Inputs;
use crate::output::{self, Out};

/// Arguments of `anneal output`.
#[derive(Debug, Args)]
#[command(
    after_help = "With --stack, or in a directory with .tf files or anneal.yaml, a single word is the \
        NAME of an output.\n\nAs in Terraform, sensitive values are masked when all outputs are listed. They \
        are printed in clear text if you pass an output name, -o json or --raw."
)]
pub(crate) struct Output {
    /// Template file, directory of .tf files or name of the stack [default: as for `anneal destroy`]
    #[arg(value_name = "FILE|DIR|STACK")]
    source: Option<String>,

    /// Print only the value of this output
    #[arg(conflicts_with = "stack")]
    name: Option<String>,

    /// Name of the stack [default: the stack of this directory]
    #[arg(long, value_name = "NAME")]
    stack: Option<String>,

    #[arg(long, hide = true)]
    pub(crate) json: bool,

    /// Print a string, number or boolean without quotes or a newline
    #[arg(long, requires = "source", conflicts_with = "json")]
    raw: bool,

    #[command(flatten)]
    pipeline: PipelineFlags,

    // The `backend` block may use variables.
    #[command(flatten)]
    variables: Variables,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

impl Output {
    pub(crate) async fn run(mut self, ctx: &CliContext) -> Outcome {
        let mut target = self.select(ctx).await?;
        target.locate(ctx, || Inputs::Any).await?;
        if self.raw && self.name.is_none() {
            return Err(Failure::Usage("--raw needs the name of an output".into()));
        }
        let (session, stack) = target
            .open(ctx, &self.variables, Purpose::RequestOnly)
            .await?;
        let (name, json) = (self.name.as_ref(), ctx.format() == OutputFormat::Json);
        let found = fetch_outputs(&session, &stack, name, name.is_some() || json).await;
        session.close().await;
        let text = format_outputs(&found?, name, self.raw, json)?;
        if text.is_empty() && !self.raw {
            output::note("note: the stack has no outputs");
        }
        print_outputs(&text)
    }

    /// Determines the stack. Moves a single argument to `name` if the argument names an output.
    async fn select(&mut self, ctx: &CliContext) -> Outcome<Target> {
        let default = match self.stack.clone() {
            Some(name) => Target::Stack(name),
            None => Target::default_in(Path::new(".")),
        };
        let Some(argument) = self.source.take() else {
            return Ok(default);
        };
        let is_path = Target::of_path(&argument).is_some();
        let selects_stack = self.name.is_some()
            || match default {
                Target::Stack(_) => false,
                Target::Unspecified => is_path || target::may_be_stack(ctx, &argument).await,
                // A module's directory often has the same name as an output.
                _ => is_path && argument.contains(['.', '/']),
            };
        if selects_stack {
            return target::resolve(ctx, &argument, Intent::Manage).await;
        }
        self.name = Some(argument);
        Ok(default)
    }
}

/// Fetches the output `name`, or else all outputs.
pub(crate) async fn fetch_outputs(
    session: &Session,
    stack: &StackName,
    name: Option<&String>,
    prints_secrets: bool,
) -> Outcome<Vec<v1::Output>> {
    let names = name.map_or(&[][..], std::slice::from_ref);
    let mut read = Read::default();
    let found = session.client.outputs(stack, names, read).await;
    let mut found = found.map_err(failure)?;
    // Reading secret outputs requires a more privileged role. Repeat the request with
    // `show_secrets` only if a secret value will actually be printed.
    read.show_secrets = prints_secrets && found.iter().any(|output| output.hidden);
    if read.show_secrets {
        found = (session.client.outputs(stack, names, read).await).map_err(failure)?;
    }
    // Omit an output only where Terraform would lack it too: after a failed first apply or destroy.
    // Terragrunt replaces a missing output with a mock value, so any other listing must fail.
    if name.is_none()
        && prints_secrets
        && found.iter().any(|output| !output.error.is_empty())
        && (find_stack(&session.client, stack).await?).is_some_and(|stack| {
            let is_imported =
                (stack.tags.iter()).any(|tag| is_import_tag(tag) && tag != EMPTY_BACKEND_TAG);
            let has_failed = (stack.status == "failed" && stack.revision == 1 && !is_imported)
                || (stack.status == "deleting" && stack.action_status == "failed");
            has_failed && !stack.language.is_empty()
        })
    {
        for v1::Output { name, error, .. } in
            found.extract_if(.., |output| !output.error.is_empty())
        {
            output::note(&format!("warning: output {name} has no value: {error}"));
        }
    }
    Ok(found)
}

/// Formats the output `name`, or else all outputs.
pub(crate) fn format_outputs(
    found: &[v1::Output],
    name: Option<&String>,
    raw: bool,
    json: bool,
) -> Outcome<String> {
    let named = name.map(|name| {
        let output = found
            .iter()
            .find(|it| it.name == *name && !outputs::is_null(it));
        output.ok_or_else(|| Failure::new(format!("output {name} does not exist or is null")))
    });
    let text = match named.transpose()? {
        Some(output) if raw => outputs::raw(output),
        Some(output) if json => outputs::json_value(output).map(|it| it + "\n"),
        Some(output) => outputs::expression(output).map(|it| it + "\n"),
        None if json => outputs::json_listing(found).map(|it| it + "\n"),
        None => Ok(outputs::listing(found)),
    };
    text.map_err(Failure::new)
}

/// Prints formatted outputs. A script receives the exact bytes, and a terminal only safe text.
pub(crate) fn print_outputs(text: &str) -> Outcome {
    let mut out = Out::new();
    if output::is_interactive() {
        out.text(text)?
    } else {
        out.bytes(text.as_bytes())?
    }
    out.finish()
}
