//! Words that people bring from other tools: `help` is understood, for the others there is a tip.
//!
//! Knows the tree of commands and nothing of what they do.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, Error};
use clap::{Command, CommandFactory};

use crate::command::Cli;

/// What is called otherwise here, and how.
const TIPS: &[(&[&str], &str)] = &[
    (
        &["plan", "diff", "--dry-run"],
        "to see what would happen: anneal up --preview",
    ),
    (
        &["apply", "deploy"],
        "to create or update a stack: anneal up -f FILE",
    ),
    (
        &["destroy", "delete", "rm", "remove"],
        "to delete a stack and what it made: anneal down STACK",
    ),
    (
        &["ps", "ls", "list", "status", "get"],
        "the stacks, and the resources of one: anneal stack list, anneal stack resources STACK",
    ),
    (
        &["show", "describe", "inspect"],
        "a stack, or one of its resources: anneal stack show STACK, anneal resource show STACK RESOURCE",
    ),
    (
        &["logs", "log", "events"],
        "what a resource has printed: anneal resource logs STACK RESOURCE; what happened: anneal stack events STACK",
    ),
    (
        &["restart"],
        "to start a process anew: anneal resource restart STACK RESOURCE",
    ),
    (
        &["history", "rollback", "undo"],
        "earlier revisions: anneal stack history STACK, anneal stack rollback STACK",
    ),
    (
        &["init"],
        "nothing has to be set up first: anneal up -f FILE",
    ),
    (
        &["start", "server", "daemon", "agent"],
        "to run a member of a cluster: anneal serve --data-dir DIR",
    ),
];

/// The arguments as they are meant: `help stack show`, and `stack help`, ask for the help of a command.
pub(crate) fn as_meant(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let Some(at) = arguments.iter().position(|word| word == "help") else {
        return arguments;
    };
    let tree = Cli::command();
    let before = arguments.get(1..at).unwrap_or_default();
    let is_asked = command_at(&tree, before).is_some_and(Command::has_subcommands);
    if at > 0 && is_asked {
        arguments.remove(at);
        arguments.push("--help".into());
    }
    arguments
}

/// The command that these words name, if they name one and nothing else.
fn command_at<'a>(tree: &'a Command, words: &[OsString]) -> Option<&'a Command> {
    let mut words = words.iter();
    words.try_fold(tree, |command, word| command.find_subcommand(word))
}

/// Adds a tip to what is said of a word that is not known here.
pub(crate) fn with_tip(mut error: Error) -> Error {
    let unknown = |kind| match error.get(kind)? {
        ContextValue::String(word) => Some(word.as_str()),
        _ => None,
    };
    // A word too many may be a name like any other; a flag is none.
    let flag = || unknown(ContextKind::InvalidArg).filter(|word| word.starts_with('-'));
    let tip = unknown(ContextKind::InvalidSubcommand)
        .or_else(flag)
        .and_then(tip);
    if let Some(tip) = tip {
        // Words that merely look alike would only distract.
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

    fn meant(arguments: &str) -> String {
        let words = arguments.split(' ').map(OsString::from).collect();
        let meant: Vec<String> = as_meant(words)
            .into_iter()
            .map(|word| word.into_string().expect("text"))
            .collect();
        meant.join(" ")
    }

    #[test]
    fn help_is_a_command_where_commands_are_and_a_name_elsewhere() {
        assert_eq!(meant("anneal help"), "anneal --help");
        assert_eq!(meant("anneal help stack show"), "anneal stack show --help");
        assert_eq!(meant("anneal stack help"), "anneal stack --help");
        for name in [
            "anneal stack show help",
            "anneal up -f help",
            "anneal nothing help",
        ] {
            assert_eq!(meant(name), name);
        }
    }

    #[test]
    fn no_tip_is_about_a_command_that_there_is() {
        let tree = Cli::command();
        for word in TIPS.iter().flat_map(|(words, _)| *words) {
            assert!(tree.find_subcommand(word).is_none(), "{word}");
        }
    }
}
