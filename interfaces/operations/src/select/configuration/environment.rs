//! Reads the options that the user's environment adds to a command.

use crate::context::Context;

/// Returns a variable whose arguments limit a plan, an apply or a destroy to some resources.
pub(super) fn variable_with_targets(ctx: &Context<'_>) -> Option<String> {
    let names = ["_destroy", "_apply", "_plan", ""].map(|suffix| format!("TF_CLI_ARGS{suffix}"));
    names.into_iter().find(|name| {
        let text = ctx.environment.variable(name).unwrap_or_default();
        let text = text.to_string_lossy();
        text.contains("-target") || text.contains("-exclude")
    })
}
