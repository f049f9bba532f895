//! Decides whether a command's arguments refer to a directory of `.tf` files or to an Anneal
//! template.
//!
//! If the arguments are ambiguous, the template takes precedence. The `.tf` files are also ignored
//! if the arguments name an existing stack that was created from a template.

use std::path::{Path, PathBuf};

use anneal_node::submit::check_name;
use anneal_tfconfig::run::{is_configuration, is_module_file};

use super::selects_template;
use crate::command::target::{DEFAULT_TEMPLATE, did_you_mean, is_existing_stack};
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};

/// Returns the current directory if the directory has `.tf` files and no default template.
pub(crate) fn implicit_directory() -> Option<PathBuf> {
    let directory = Path::new(".");
    (!Path::new(DEFAULT_TEMPLATE).exists() && is_configuration(directory)).then(|| directory.into())
}

/// Returns the directory of `.tf` files named by `--file` or the positional `argument`. With
/// neither, tries the current directory. Returns `None` if the arguments do not select a Terraform
/// configuration.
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
                "unexpected argument {name}: to name the stack, pass --stack NAME"
            )));
        }
        Some(name) if could_be_stack_name(name) => {
            Path::new(DEFAULT_TEMPLATE).exists() || selects_template(ctx, Some(name)).await?
        }
        _ => false,
    };
    Ok((!is_stack).then(|| directory.into()))
}

/// Fails if `argument` does not exist and was probably meant as a directory of `.tf` files. Either
/// `argument` ends with `/`, or a directory with a similar name contains `.tf` files.
pub(crate) async fn reject_missing(ctx: &CliContext, argument: &str) -> Outcome {
    let (path, may_be_stack) = (Path::new(argument), could_be_stack_name(argument));
    if path.exists() || (may_be_stack && Path::new(DEFAULT_TEMPLATE).exists()) {
        return Ok(());
    }
    match did_you_mean(argument, is_configuration) {
        Some(_) if may_be_stack && is_existing_stack(ctx, argument).await? => Ok(()),
        Some(hint) => Err(Failure::with_hint(no_configuration(path), hint)),
        None if argument.ends_with('/') => Err(Failure::new(no_configuration(path))),
        None => Ok(()),
    }
}

/// Explains why `path` cannot be used as a Terraform configuration. Covers two common mistakes: a
/// directory without `.tf` files, and a single `.tf` file instead of its directory. Returns `None`
/// otherwise.
pub(crate) fn wrong_path(path: &Path) -> Option<String> {
    if path.is_dir() {
        return Some(no_configuration(path));
    }
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    is_module_file(path).then(|| {
        format!(
            "{} is part of a Terraform configuration; pass its directory `{}` instead",
            path.display(),
            parent.unwrap_or(Path::new(".")).display()
        )
    })
}

pub(crate) fn no_configuration(directory: &Path) -> String {
    match directory.to_str() {
        Some(".") => "no .tf files in this directory".into(),
        _ if !directory.exists() => format!("{} does not exist", directory.display()),
        _ => format!("no .tf files in {}", directory.display()),
    }
}

pub(crate) fn could_be_stack_name(argument: &str) -> bool {
    check_name("stack name", argument).is_ok()
}

/// Rejects `anneal up` on a directory of `.tf` files, because `up` accepts only templates.
/// `directory` is `Some` if the arguments selected such a directory.
pub(crate) fn reject(directory: Option<PathBuf>) -> Outcome {
    directory.map_or(Ok(()), |directory| {
        Err(Failure::Usage(format!(
            "`anneal up` takes a template, not a Terraform configuration\n  to review and apply \
             the configuration, run: anneal apply {}",
            directory.display()
        )))
    })
}
