//! Warns about the ways in which the members of a cluster differ from the user's shell.

use anneal_client::v1::PassedNames;
use anneal_tf_workdir::usage::Usage;

use crate::context::Context;

/// On a cluster, reports the names of the variables that are set here but not `passed`, and that
/// `usage` reads.
pub(crate) fn warn_about_unused_variables(ctx: &Context<'_>, usage: &Usage, passed: &PassedNames) {
    let is_set = |name: &&str| ctx.environment.setting(name).is_some() && !passed.matches(name);
    let names = Vec::from_iter(
        usage
            .shell_variables
            .iter()
            .map(String::as_str)
            .filter(is_set),
    );
    if ctx.has_endpoints() && !names.is_empty() {
        ctx.warn(&format!(
            "commands run on the cluster's members, where your {} may be empty\n  to pass \
             a value, use --pass-env, the provisioner's `environment` or the program's `query`\n",
            names.join(", ")
        ));
    }
    let mut names = usage.provider_variables();
    names.retain(is_set);
    if ctx.has_endpoints() && !names.is_empty() {
        ctx.note(&format!(
            "warning: providers run on the cluster's members, and do not use your {}\n  to run with \
             your credentials instead of the cluster's, add --pass-env '{}'\n",
            names.join(", "),
            suggested_patterns(&names)
        ));
    }
}

/// Returns patterns for `names` and their relatives, because a key is useless without its secret.
fn suggested_patterns(names: &[&str]) -> String {
    let pattern = |name: &&str| match name.split_once('_') {
        Some((start, _)) => format!("{start}_*"),
        None => (*name).to_owned(),
    };
    let mut patterns = Vec::from_iter(names.iter().map(pattern));
    patterns.dedup();
    patterns.join(",")
}

/// Returns a variable whose arguments limit a plan, an apply or a destroy to some resources.
pub(super) fn variable_with_targets(ctx: &Context<'_>) -> Option<String> {
    let names = ["_destroy", "_apply", "_plan", ""].map(|suffix| format!("TF_CLI_ARGS{suffix}"));
    names.into_iter().find(|name| {
        let text = ctx.environment.variable(name).unwrap_or_default();
        let text = text.to_string_lossy();
        text.contains("-target") || text.contains("-exclude")
    })
}
