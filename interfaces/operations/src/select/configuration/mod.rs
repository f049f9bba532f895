//! Loads a directory of Terraform configuration files, and finds the stack of that directory.
//!
//! `anneal_tf_workdir` reads the directory.

mod environment;
pub(crate) mod former_remote;
mod stack;

use std::path::Path;

use anneal_report::exit::{FAILURE, Failure, Outcome};
use anneal_tf_workdir::identity::StackIdentity;
use anneal_tf_workdir::run::{
    self, Invocation, Prepared, Reported, RequestOptions, VariableOption,
};

pub(crate) use self::stack::{check_deletion_by_name, enter, existing_stack};
pub use self::stack::{find_stack, refused, related_hint, require_lasting_state, select_stack};
use crate::context::Context;
use crate::terminal::Notice;

pub const ENVIRONMENT_ERROR: &str = "-e does not apply to a Terraform configuration\n  to \
    read variables from a file, pass --var-file FILE";

/// Loads the `.tf` files in `directory` and their variables, and returns them in a form that is
/// ready for planning.
pub fn prepare(
    ctx: &Context<'_>,
    directory: &Path,
    variables: &[VariableOption],
    options: &RequestOptions<'_>,
) -> Outcome<Prepared> {
    let invocation = invocation(ctx, directory, variables);
    let prepared = load(ctx, || run::prepare(&invocation, options));
    prepared.ok_or(Failure::Silent(FAILURE))
}

/// Returns the identity of the stack of the `.tf` files in `directory`, and selects its local state.
pub fn identify(
    ctx: &Context<'_>,
    directory: &Path,
    variables: &[VariableOption],
) -> Outcome<StackIdentity> {
    let invocation = invocation(ctx, directory, variables);
    let identity = load(ctx, || run::identify(&invocation, !ctx.has_endpoints()));
    let identity = identity.ok_or(Failure::Silent(FAILURE))?;
    enter(ctx, directory)?;
    Ok(identity)
}

/// Like [`identify`], but fails if the stack cannot exist, because there is no state at all.
pub fn locate(
    ctx: &Context<'_>,
    directory: &Path,
    variables: &[VariableOption],
) -> Outcome<StackIdentity> {
    let identity = identify(ctx, directory, variables)?;
    if !ctx.has_state() {
        return Err(Failure::with_hint(
            "this directory has no local state",
            "run `anneal apply` first, or select a cluster with --endpoints",
        ));
    }
    Ok(identity)
}

pub fn invocation(ctx: &Context<'_>, directory: &Path, variables: &[VariableOption]) -> Invocation {
    Invocation {
        directory: directory.into(),
        original_directory: ctx.original_directory.map(Path::to_owned),
        variables: variables.to_vec(),
        limits: ctx.limits.clone(),
        environment: ctx.environment.clone(),
        runtime: tokio::runtime::Handle::current(),
        is_compatible: ctx.compatible.is_some(),
    }
}

/// Runs `work`, which reads files, and passes on its notices. Returns `None` if they include errors.
pub(crate) fn load<T>(ctx: &Context<'_>, work: impl FnOnce() -> Reported<T>) -> Option<T> {
    let reported = tokio::task::block_in_place(work);
    ctx.notify(Notice::Loaded(&reported.notices));
    reported.value
}
