//! Handles commands that users know from other tools: supports `help`, and suggests Anneal's
//! equivalent for the rest.
//!
//! This module depends only on the command tree, not on the commands' implementations.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, Error};
use clap::{Command, CommandFactory};

use crate::command::Cli;

/// Commands and flags from other tools, with the tip to print for each group.
const TIPS: &[(&[&str], &str)] = &[
    (
        &["plan", "diff", "--dry-run"],
        "to preview changes, run: anneal up --preview",
    ),
    (
        &["apply", "deploy"],
        "to create or update a stack, run: anneal up -f FILE",
    ),
    (
        &["destroy", "delete", "rm", "remove"],
        "to delete a stack and its resources, run: anneal down STACK",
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
        &["init"],
        "no initialization is needed; run: anneal up -f FILE",
    ),
    (
        &["start", "server", "daemon", "agent"],
        "to start a cluster member, run: anneal serve --data-dir DIR",
    ),
];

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
        ContextValue::String(word) => Some(word.as_str()),
        _ => None,
    };
    // An unexpected positional argument may be an ordinary name, so only flags get a tip.
    let flag = || unknown(ContextKind::InvalidArg).filter(|word| word.starts_with('-'));
    let tip = unknown(ContextKind::InvalidSubcommand)
        .or_else(flag)
        .and_then(tip);
    if let Some(tip) = tip {
        // Remove clap's spelling suggestions, which would distract from the tip.
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        let tips = ContextValue::StyledStrs(vec![tip.into()]);
        error.insert(ContextKind::Suggested, tips);
    }
    error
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

    #[test]
    fn tips_do_not_shadow_existing_commands() {
        let tree = Cli::command();
        for word in TIPS.iter().flat_map(|(words, _)| *words) {
            assert!(tree.find_subcommand(word).is_none(), "{word}");
        }
    }
}
