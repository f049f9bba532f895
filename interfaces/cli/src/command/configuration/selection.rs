//! Decides whether the arguments of a command refer to a Terraform configuration.
//!
//! Arguments that refer to a template or to an existing stack keep that meaning, even if a
//! directory of `.tf` files also matches.

use std::path::{Path, PathBuf};

use anneal_node::submit::check_name;
use anneal_tfconfig::run::is_configuration;

use crate::command::target::{DEFAULT_TEMPLATE, is_existing_stack};
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};

/// Returns the current directory if the directory has `.tf` files and no default template.
pub(crate) fn implicit_directory() -> Option<PathBuf> {
    let directory = Path::new(".");
    (!Path::new(DEFAULT_TEMPLATE).exists() && is_configuration(directory)).then(|| directory.into())
}

/// Returns the directory of `.tf` files that the positional `argument` or `--file` selects.
pub(crate) async fn select(
    ctx: &CliContext,
    argument: Option<&str>,
    file: Option<&Path>,
) -> Outcome<Option<PathBuf>> {
    let directory = match (argument, file) {
        (None, None) => return Ok(implicit_directory()),
        (_, Some(file)) => file,
        (Some(argument), None) => Path::new(argument),
    };
    if !is_configuration(directory) {
        return Ok(None);
    }
    let is_stack = match argument {
        Some(name) if file.is_some() => {
            return Err(Failure::Usage(format!(
                "unexpected argument {name}: the plan of a Terraform configuration has no stack"
            )));
        }
        Some(name) if check_name("stack name", name).is_ok() => {
            Path::new(DEFAULT_TEMPLATE).exists() || is_existing_stack(ctx, name).await?
        }
        _ => false,
    };
    Ok((!is_stack).then(|| directory.into()))
}

/// Fails if the arguments of a command that applies changes select a directory of `.tf` files.
pub(crate) async fn reject(
    ctx: &CliContext,
    argument: Option<&str>,
    file: Option<&Path>,
) -> Outcome {
    match select(ctx, argument.filter(|_| file.is_none()), file).await? {
        Some(_) => Err(cannot_apply()),
        None => Ok(()),
    }
}

pub(crate) fn cannot_apply() -> Failure {
    Failure::Usage(
        "Anneal cannot apply a Terraform configuration (.tf files) yet\n  nothing was changed; to \
         preview the changes, run `anneal plan`; to apply a template, pass -f FILE"
            .into(),
    )
}
