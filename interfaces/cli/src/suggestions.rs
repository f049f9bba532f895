//! Handles commands that users know from other tools. `help` works as usual. Other such commands
//! fail with a tip that names Anneal's equivalent.
//!
//! This module depends only on the command tree, not on the commands' implementations.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, Error};
use clap::{Command, CommandFactory};

use crate::command::Cli;

/// Tips for users who type a command or flag from another tool. Each entry pairs a list of such
/// words with the tip to print.
const TIPS: &[(&[&str], &str)] = &[
    (&["diff", "preview"], "to preview changes, run: anneal plan"),
    (
        &["--dry-run"],
        "to preview changes, run: anneal plan, or pass --preview if the command has that flag",
    ),
    (
        &["deploy", "create", "update"],
        "to create or update a stack, run: anneal apply",
    ),
    (
        &["delete", "rm", "remove"],
        "to delete a stack and its resources, run: anneal destroy --stack STACK",
    ),
    (
        &["refresh", "drift"],
        "to detect drift, run: anneal stack check STACK --report-only",
    ),
    (
        &["import"],
        "to import an object, run: anneal apply --import RESOURCE=ID, or write an `import` block",
    ),
    (
        &["--var-file"],
        "to read parameters from an environment file, pass -e FILE",
    ),
    (
        &["--target"],
        "a plan always covers the whole stack; to replace one resource, pass --replace RESOURCE",
    ),
    (
        &[
            "--from-module",
            "--get",
            "--invoke",
            "--plugin-dir",
            "--policies",
        ],
        "Anneal does not support this flag of Terraform",
    ),
    (
        &["--minimal-refresh"],
        "Anneal does not support this flag of Terraform; on a cluster, a plan already skips the \
         unchanged objects that a drift check has read",
    ),
    (
        &["--json-into"],
        "only the commands of `anneal tofu` take this flag; for JSON alone, pass -o json",
    ),
    (
        &["--generate-config-out", "query"],
        "to generate the configuration of existing objects, write `import` blocks and run: anneal \
         plan --generate-config-out FILE",
    ),
    (
        &["--show-sensitive"],
        "only `plan`, `apply` and `destroy` take this flag; to print a sensitive output, pass its \
         name to `anneal output`",
    ),
    (
        &["--migrate-state"],
        "to link a stack to a changed backend, run: anneal apply --stack NAME --move-identity",
    ),
    (
        &["--backend-config"],
        "pass this flag to `anneal init`, which remembers it",
    ),
    (
        &["--state"],
        "Anneal does not support this flag of Terraform; to adopt the objects of a state file, \
         pass --import-state FILE",
    ),
    (
        &["--stack"],
        "`anneal stack` and `anneal resource` take the stack's name as an argument, without a flag",
    ),
    (&["fmt"], "to format .tf files, run: anneal tofu fmt"),
    (
        &["taint"],
        "to replace a resource, run: anneal apply --replace RESOURCE",
    ),
    (
        &["state"],
        "to list a stack's resources, run: anneal stack resources STACK; to export the state: \
         anneal stack export STACK",
    ),
    (
        &["workspace"],
        "to keep environments apart, set TF_WORKSPACE for .tf files, give the stacks different \
         names, or pass --namespace NAME",
    ),
    (
        &["ps", "ls", "list", "status", "get"],
        "to list stacks, run: anneal stack list; to list a stack's resources: anneal stack \
         resources STACK",
    ),
    (
        &["show", "describe", "inspect"],
        "to show a stack, run: anneal stack show STACK; to show a resource: anneal resource \
         show STACK RESOURCE",
    ),
    (
        &["logs", "log", "events"],
        "to show a resource's output, run: anneal resource logs STACK RESOURCE; to list \
         events: anneal stack events STACK",
    ),
    (
        &["restart"],
        "to restart a process, run: anneal resource restart STACK RESOURCE",
    ),
    (
        &["history", "rollback", "undo"],
        "to list revisions, run: anneal stack history STACK; to roll back: anneal stack \
         rollback STACK",
    ),
    (
        &["start", "server", "daemon", "agent"],
        "to start a cluster member, run: anneal serve --data-dir DIR",
    ),
];

/// [`TIPS`] are offered for unknown subcommands of `anneal`, `anneal stack` and `anneal resource`.
/// Elsewhere the tips would mislead, because a word such as `delete` does not refer to a stack.
const STACK_GROUPS: [&str; 2] = ["stack", "resource"];

/// Groups of verbs with the same meaning. If the user types a verb that is not a subcommand, a
/// synonym that is a subcommand is suggested.
const SYNONYMS: &[&[&str]] = &[
    &["list", "ls", "ps", "members"],
    &["delete", "destroy", "rm", "remove", "revoke"],
    &["show", "describe", "inspect", "get", "status"],
    &["create", "add", "new"],
];

/// Number of characters per tolerated typo in a "did you mean" suggestion. For example, a word of 8
/// characters may contain 2 typos.
const CHARACTERS_PER_TYPO: usize = 4;

/// Rewrites `help stack show` and `stack help` to the equivalent `--help` invocations.
pub(crate) fn rewrite_help(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let Some(at) = arguments.iter().position(|word| word == "help") else {
        return arguments;
    };
    let tree = Cli::command();
    let before = arguments.get(1..at).unwrap_or_default();
    let is_help_command = command_at(&tree, before).is_some_and(Command::has_subcommands);
    if at > 0 && is_help_command {
        arguments.remove(at);
        arguments.push("--help".into());
    }
    arguments
}

/// Resolves `words` to a subcommand. Returns `None` if any word is not a subcommand name.
fn command_at<'a>(tree: &'a Command, words: &[OsString]) -> Option<&'a Command> {
    let mut words = words.iter();
    words.try_fold(tree, |command, word| command.find_subcommand(word))
}

/// Adds a tip to a clap error about an unknown subcommand or flag.
pub(crate) fn with_tip(mut error: Error) -> Error {
    let unknown = |kind| match error.get(kind)? {
        ContextValue::String(word) => Some(word.clone()),
        _ => None,
    };
    let tip = match unknown(ContextKind::InvalidSubcommand) {
        Some(word) => {
            // Discard clap's own suggestion, because its matching is too loose. For example, clap
            // considers `output` similar to `up`.
            error.remove(ContextKind::SuggestedSubcommand);
            subcommand_tip(&Cli::command(), &command_path(&error), &word)
        }
        // Clap uses `InvalidArg` for both unknown flags and extra positional arguments. Look up a
        // tip only for flags. Otherwise, a stack named `diff` would get the tip that is meant for
        // users who type `anneal diff`.
        None => unknown(ContextKind::InvalidArg)
            .filter(|word| word.starts_with('-'))
            .and_then(|word| tip(&word).or_else(|| flag_tip(&error)).map(String::from)),
    };
    if let Some(tip) = tip {
        error.remove(ContextKind::SuggestedArg);
        let tips = ContextValue::StyledStrs(vec![tip.into()]);
        error.insert(ContextKind::Suggested, tips);
    }
    error
}

/// Returns a tip for `-o FILE`, or in place of clap's suggestion of a hidden flag.
fn flag_tip(error: &Error) -> Option<&'static str> {
    let text = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let value = text(ContextKind::InvalidValue);
    match text(ContextKind::SuggestedArg).as_str() {
        "--json" => Some("for JSON output, pass -o json"),
        "--destroy" if command_path(error) == ["apply"] => tip("delete"),
        _ => (text(ContextKind::InvalidArg).starts_with("--output ") && value.contains("plan"))
            .then_some("to save a plan, run: anneal plan --out FILE"),
    }
}

/// Returns the subcommands that precede the unknown word, such as `stack snapshot`. Clap reports
/// them only in its usage line, after `Usage:` and the program's name.
fn command_path(error: &Error) -> Vec<OsString> {
    let usage = error.get(ContextKind::Usage).map(ToString::to_string);
    let usage = usage.unwrap_or_default();
    let words = usage.split_whitespace().skip(2);
    let names = words.take_while(|word| !word.starts_with(['[', '<', '-']));
    names.map(OsString::from).collect()
}

/// Returns a tip for the unknown subcommand `word`. `path` holds the preceding subcommands. For
/// `anneal stack ls`, `path` is `["stack"]` and `word` is `ls`.
fn subcommand_tip(tree: &Command, path: &[OsString], word: &str) -> Option<String> {
    let group = command_at(tree, path)?;
    if path == ["cluster"] && matches!(word, "add" | "add-member" | "join") {
        let command = "anneal serve --data-dir DIR --listen HOST:PORT --join MEMBER_HOST:PORT";
        return Some(format!("to add a member, run on its machine: {command}"));
    }
    let visible = group.get_subcommands().filter(|it| !it.is_hide_set());
    let names: Vec<&str> = visible.map(Command::get_name).collect();
    let sibling = |name: &str| {
        let words = path.iter().map(|word| format!("{} ", word.display()));
        format!("did you mean: anneal {}{name}", words.collect::<String>())
    };
    let synonyms = SYNONYMS.iter().find(|verbs| verbs.contains(&word));
    let synonym = synonyms.and_then(|verbs| verbs.iter().find(|verb| names.contains(verb)));
    // `stack delete` shows no plan and asks nothing, so its synonyms lead to `destroy` instead.
    let synonym = synonym.filter(|verb| !(path == ["stack"] && **verb == "delete"));
    let is_about_stacks = match path {
        [] => true,
        [group] => STACK_GROUPS.iter().any(|it| group == it),
        _ => false,
    };
    let other_group = || {
        tip(word)
            .map(String::from)
            .or_else(|| misplaced(tree, word))
    };
    synonym
        .map(|verb| sibling(verb))
        .or_else(|| is_about_stacks.then(other_group).flatten())
        .or_else(|| misspelled(word, &names).map(sibling))
}

/// Suggests the full command if `word` exists elsewhere in the command tree, such as `anneal stack
/// list` for `anneal list`. Searches the top level and the [`STACK_GROUPS`].
fn misplaced(tree: &Command, word: &str) -> Option<String> {
    let has_word = |group: &Command| {
        group
            .find_subcommand(word)
            .is_some_and(|found| !found.is_hide_set())
    };
    if has_word(tree) {
        return Some(format!("did you mean: anneal {word}"));
    }
    let mut groups = STACK_GROUPS.into_iter();
    let group = groups.find(|name| tree.find_subcommand(name).is_some_and(has_word))?;
    Some(format!("did you mean: anneal {group} {word}"))
}

/// Returns the entry of `names` that the user most likely meant by `word`. A name qualifies if it
/// starts with `word`, or differs by only a few typos.
fn misspelled<'a>(word: &str, names: &[&'a str]) -> Option<&'a str> {
    let distance = |name: &&str| strsim::damerau_levenshtein(word, name);
    let tolerated = (word.chars().count() / CHARACTERS_PER_TYPO).max(1);
    let is_near = |name: &&str| distance(name) <= tolerated || name.starts_with(word);
    names.iter().copied().filter(is_near).min_by_key(distance)
}

fn tip(word: &str) -> Option<&'static str> {
    let known = TIPS.iter().find(|(words, _)| words.contains(&word));
    known.map(|(_, tip)| *tip)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewrite(arguments: &str) -> String {
        let words = arguments.split(' ').map(OsString::from).collect();
        let rewritten: Vec<String> = rewrite_help(words)
            .into_iter()
            .map(|word| word.into_string().expect("text"))
            .collect();
        rewritten.join(" ")
    }

    #[test]
    fn help_is_rewritten_only_in_subcommand_position() {
        assert_eq!(rewrite("anneal help"), "anneal --help");
        assert_eq!(
            rewrite("anneal help stack show"),
            "anneal stack show --help"
        );
        assert_eq!(rewrite("anneal stack help"), "anneal stack --help");
        for name in [
            "anneal stack show help",
            "anneal up -f help",
            "anneal nothing help",
        ] {
            assert_eq!(rewrite(name), name);
        }
    }

    /// Returns the tip that is printed for a command line, or an empty string.
    fn tip_for(arguments: &str) -> String {
        let arguments = ["anneal"].into_iter().chain(arguments.split(' '));
        let error = Cli::command().try_get_matches_from(arguments);
        let text = with_tip(error.expect_err("an unknown command")).to_string();
        let tip = text
            .lines()
            .find_map(|line| line.trim().strip_prefix("tip: "));
        tip.unwrap_or_default().to_owned()
    }

    #[test]
    fn suggestions_name_the_command_with_the_same_meaning() {
        for (arguments, command) in [
            ("outputs", "anneal output"),
            ("explain", "anneal stack explain"),
            ("refresh", "anneal stack check"),
            ("state", "anneal stack resources"),
            ("taint", "--replace"),
            ("plan -o web.plan", "--out FILE"),
            ("plan --jsno", "-o json"),
            ("apply --destory", "anneal destroy"),
            ("stack show --stack web", "as an argument"),
            ("stack apply", "anneal apply"),
            ("create", "anneal apply"),
            ("stack up", "anneal up"),
            ("stack rm", "anneal destroy"),
            ("stack ls", "anneal stack list"),
            ("stack lsit", "anneal stack list"),
            ("stacks", "anneal stack"),
            ("token rm", "anneal token revoke"),
            ("cluster list", "anneal cluster members"),
            ("cluster add", "--join"),
            ("stack snapshot rm", "anneal stack snapshot delete"),
        ] {
            let tip = tip_for(arguments);
            assert!(tip.contains(command), "{arguments}: {tip}");
        }
    }

    #[test]
    fn unrelated_commands_are_not_suggested() {
        for arguments in ["upload", "stack upload", "engine delete", "tls logs"] {
            assert_eq!(tip_for(arguments), "", "{arguments}");
        }
    }

    #[test]
    fn tips_do_not_shadow_existing_commands() {
        let tree = Cli::command();
        for word in TIPS.iter().flat_map(|(words, _)| *words) {
            assert!(tree.find_subcommand(word).is_none(), "{word}");
        }
    }
}
