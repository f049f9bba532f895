//! Builds the stored rules from an administrator's request.

use anneal_proto::v1::NamespacePolicy;
use anneal_proto::v1::namespace_policy::{AllowList, Approval};

use crate::allow_list::{PROVIDER_TYPES, matches_address, matches_type};
use crate::violation::Rule;

/// Maximum number of patterns per allow-list. Limited because every action is matched against the
/// patterns.
const MAX_PATTERNS: usize = 256;
/// Maximum length of an allow-list pattern, an engine pool name or a Unix user name, in bytes. Long
/// enough for a pattern to spell out any resource type name in use.
const MAX_NAME_BYTES: usize = 256;
/// The smallest limit on memory or storage. A smaller value is a number whose unit was forgotten.
const MIN_SIZE_BYTES: u64 = 1 << 20;
const PROVISIONERS: [&str; 3] = ["local-exec", "remote-exec", "file"];
/// The resource types that the `restricted` preset allows. These patterns also match types with
/// side effects, but such types stay blocked: they need a provider, and the preset allows no
/// providers.
pub(crate) const RESTRICTED_TYPES: [&str; 3] = ["OS::*", "AWS::*", PROVIDER_TYPES];

/// The validation error for a policy whose rules are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid policy: {0}")]
pub struct InvalidPolicy(String);

/// Adds the rules of the named `preset` to `rules`, and validates the result. An empty name selects
/// no preset.
pub fn complete_rules(
    mut rules: NamespacePolicy,
    preset: &str,
) -> Result<NamespacePolicy, InvalidPolicy> {
    match preset {
        "" => {}
        "restricted" => rules = restrict(rules),
        _ => {
            let problem = format!("unknown preset {preset:?}: the only preset is `restricted`");
            return Err(InvalidPolicy(problem));
        }
    }
    validate(&rules).map_err(InvalidPolicy)?;
    Ok(rules)
}

/// Returns whether `rules` decide what a role that is limited to namespaces may run: they give it a
/// Unix user, or have all three allow-lists. Setting a quota, for example, grants nothing.
pub fn is_complete(rules: &NamespacePolicy) -> bool {
    rules.user.is_some()
        || (rules.types.is_some() && rules.providers.is_some() && rules.provisioners.is_some())
}

/// Adds the rules of the `restricted` preset to `rules`.
fn restrict(mut rules: NamespacePolicy) -> NamespacePolicy {
    let types = &mut rules.types.get_or_insert_default().patterns;
    types.splice(0..0, RESTRICTED_TYPES.map(String::from));
    rules.providers.get_or_insert_default();
    rules.provisioners.get_or_insert_default();
    rules.deny_host_access = true;
    rules
}

/// Returns a warning for each exclusion that is probably misspelled, given the built-in `types`. Such
/// rules are valid, because a worker or a later release can add a type.
pub fn ineffective_exclusions(rules: &NamespacePolicy, types: &[&str]) -> Vec<(Rule, String)> {
    let mut warnings = Vec::new();
    for pattern in exclusions(rules.types.as_ref()) {
        let lower = pattern.to_lowercase();
        let is_built_in = ["anneal:", "os:", "aws:"]
            .iter()
            .any(|prefix| lower.starts_with(prefix));
        if is_built_in && !types.iter().any(|name| matches_type(pattern, name)) {
            let message = format!("!{pattern} denies no built-in type: check the spelling");
            warnings.push((Rule::Types, message));
        }
    }
    for pattern in exclusions(rules.providers.as_ref()) {
        if !pattern.contains('/') && !matches_address(pattern, "openstack") {
            let message =
                format!("!{pattern} denies no plugin: use an address such as */{pattern}");
            warnings.push((Rule::Providers, message));
        }
    }
    warnings
}

fn exclusions(list: Option<&AllowList>) -> impl Iterator<Item = &str> {
    let patterns = list.into_iter().flat_map(|list| &list.patterns);
    patterns.filter_map(|pattern| pattern.strip_prefix('!'))
}

fn validate(rules: &NamespacePolicy) -> Result<(), String> {
    let hint = format!("use a name such as OS::Nova::*, or {PROVIDER_TYPES}");
    check_list("types", rules.types.as_ref(), &hint, |it| {
        it == PROVIDER_TYPES || is_name(it, "_-.:*")
    })?;
    let hint = "use an address such as hashicorp/aws, or openstack";
    check_list("providers", rules.providers.as_ref(), hint, |it| {
        is_name(it, "_-.:/*")
    })?;
    let hint = format!("use {} or *", PROVISIONERS.join(", "));
    check_list("provisioners", rules.provisioners.as_ref(), &hint, |it| {
        is_name(it, "-*") && (it.contains('*') || PROVISIONERS.contains(&it))
    })?;
    if let Some(pool) = rules.pool.as_ref().filter(|it| !is_name(it, "_-.")) {
        return Err(format!(
            "{pool:?} is not a pool name: use letters, digits, `_`, `-` and `.`"
        ));
    }
    if let Some(user) = &rules.user {
        check_user(user)?;
    }
    if let Some(plan_user) = &rules.plan_user {
        check_plan_user(plan_user, rules.user.as_deref())?;
    }
    if rules.max_concurrent_actions == Some(0) {
        return Err("max-concurrent-actions must be at least 1".to_owned());
    }
    if rules.max_cpus == Some(0) || rules.max_processes == Some(0) {
        return Err("max-cpus and max-processes must be at least 1".to_owned());
    }
    let sizes = [
        ("max-memory", rules.max_memory_bytes),
        ("max-storage", rules.max_storage_bytes),
    ];
    for (rule, bytes) in sizes {
        if bytes.is_some_and(|bytes| bytes < MIN_SIZE_BYTES) {
            return Err(format!("{rule} must be at least 1MiB"));
        }
    }
    let approval = Approval::try_from(rules.approval);
    approval.map(drop).map_err(|it| format!("approval: {it}"))
}

fn check_user(user: &str) -> Result<(), String> {
    if !is_name(user, "_-.:@") || user.starts_with('-') {
        return Err(format!("{user:?} is not a user name or a numeric user id"));
    }
    let is_root = |part: &str| part == "root" || part.parse() == Ok(0_u32);
    if user.split(':').any(is_root) {
        return Err(
            "a namespace cannot run as root, because root can access the Anneal server's \
            own data: choose an unprivileged user"
                .to_owned(),
        );
    }
    Ok(())
}

fn check_plan_user(plan_user: &str, user: Option<&str>) -> Result<(), String> {
    check_user(plan_user)?;
    let user = user.ok_or(
        "`plan-user` needs `user`, which runs the applies: set both, or add --clear plan-user",
    )?;
    let group = |user: &str| user.split_once(':')?.1.parse::<u32>().ok();
    if is_same_account(user, plan_user)
        || group(user).is_some_and(|it| Some(it) == group(plan_user))
    {
        return Err(format!(
            "the plan user {plan_user} could read the files of the user {user}: give --plan-user \
             another UID and GID"
        ));
    }
    Ok(())
}

/// Returns whether two users of policies have the same name or uid. Only a member can tell whether
/// a name and a uid are the same account.
pub fn is_same_account(one: &str, other: &str) -> bool {
    fn account(user: &str) -> Result<u32, &str> {
        let name = user.split(':').next().unwrap_or_default();
        name.parse().map_err(|_| name)
    }
    account(one) == account(other)
}

fn check_list(
    rule: &str,
    list: Option<&AllowList>,
    hint: &str,
    is_valid: impl Fn(&str) -> bool,
) -> Result<(), String> {
    let patterns = list.map_or(&[][..], |list| &list.patterns);
    if patterns.len() > MAX_PATTERNS {
        return Err(format!(
            "`{rule}` has more than {MAX_PATTERNS} patterns: combine names with `*`"
        ));
    }
    let mut names = patterns.iter().map(|it| it.strip_prefix('!').unwrap_or(it));
    match names.find(|name| !is_valid(name)) {
        Some(name) => Err(format!("{name:?} is not a pattern for `{rule}`: {hint}")),
        None => Ok(()),
    }
}

fn is_name(text: &str, punctuation: &str) -> bool {
    let is_allowed = |c: char| c.is_alphanumeric() || punctuation.contains(c);
    (1..=MAX_NAME_BYTES).contains(&text.len()) && text.chars().all(is_allowed)
}
