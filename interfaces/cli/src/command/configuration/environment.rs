//! Warns about the ways in which the members of a cluster differ from the user's shell.

use anneal_tfconfig::usage::Usage;

use crate::context::CliContext;
use crate::output;

/// On a cluster, prints the names of the variables that are set here, and that `usage` reads.
pub(crate) fn warn_about_unused_variables(ctx: &CliContext, usage: &Usage) {
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let names = Vec::from_iter(
        usage
            .shell_variables
            .iter()
            .map(String::as_str)
            .filter(is_set),
    );
    if ctx.has_endpoints() && !names.is_empty() {
        output::warn(&format!(
            "commands run on the cluster's members, where your {} may be empty\n  to pass \
             a value, set the provisioner's `environment` or the program's `query`\n",
            names.join(", ")
        ));
    }
    let mut names = usage.provider_variables();
    names.retain(is_set);
    if ctx.has_endpoints() && !names.is_empty() {
        output::note(&format!(
            "warning: providers run on the cluster's members, and do not use your {}\n  to select \
             an account, a region or a server, set the arguments of the `provider` block\n",
            names.join(", ")
        ));
    }
}

/// Tells the user of a compatible command, who expects local effects, that they happen elsewhere.
pub(crate) fn warn_about_local_effects(ctx: &CliContext, usage: &Usage) {
    if ctx.compatible.is_some() && ctx.has_endpoints() && usage.has_local_effects {
        output::note(
            "warning: local files are written, and local-exec commands run, on a member of the \
             cluster, not in this directory\n  commands see only the uploaded files\n",
        );
    }
}

/// Returns a variable whose arguments limit a plan, an apply or a destroy to some resources.
pub(super) fn variable_with_targets() -> Option<String> {
    let names = ["_destroy", "_apply", "_plan", ""].map(|suffix| format!("TF_CLI_ARGS{suffix}"));
    names.into_iter().find(|name| {
        let text = std::env::var_os(name).unwrap_or_default();
        let text = text.to_string_lossy();
        text.contains("-target") || text.contains("-exclude")
    })
}
