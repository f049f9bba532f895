//! Derives the configuration keys from the clap definition of `anneal serve`.

use std::collections::BTreeSet;
use std::ffi::OsString;

use clap::builder::Resettable;
use clap::error::ContextKind;
use clap::{Arg, ArgAction, Args, Command, ValueHint};

use super::COMMAND;
use crate::cli::TlsArgs;
use crate::command::serve::Serve;

/// Prefix of the environment variables that set configuration keys, as in `ANNEAL_DATA_DIR`.
const PREFIX: &str = "ANNEAL_";
/// The flag that selects the configuration file, which is not a valid key inside the file.
const CONFIG_FLAG: &str = "config";

/// The keys that a member's configuration file accepts. Wraps the clap definitions of the `anneal
/// serve` flags and the TLS flags, because each flag corresponds to a key.
pub(super) struct ConfigKeys(Command);

/// Whether a configuration key holds a boolean, a single value or a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueKind {
    /// A boolean.
    Switch,
    /// The key takes one value.
    Single,
    /// The key takes a list of values.
    List,
}

/// Makes a flag optional and independent of other flags. A required value may come from the
/// environment or the configuration file instead, so these constraints are checked only after all
/// sources are merged.
pub(super) fn optional(argument: Arg) -> Arg {
    argument.required(false).requires(Resettable::Reset)
}

impl ConfigKeys {
    pub(super) fn load() -> Self {
        let command = TlsArgs::augment_args(Serve::augment_args(Command::new(COMMAND)));
        let mut command = command.mut_args(optional);
        command.build();
        Self(command)
    }

    /// Iterates over the configuration keys, in the order in which `--help` lists their flags.
    pub(super) fn all(&self) -> impl Iterator<Item = ConfigKey<'_>> {
        let arguments = self.0.get_arguments();
        let keys = arguments.filter_map(|argument| ConfigKey::of(argument, &self.0));
        keys.filter(|key| !["help", "version", CONFIG_FLAG].contains(&key.name))
    }

    pub(super) fn get(&self, name: &str) -> Option<ConfigKey<'_>> {
        self.all().find(|key| key.name == name)
    }

    /// Calls `predicate` with the clap argument ID of each configuration key, and returns the flag
    /// names of the matching keys.
    pub(super) fn names_of(&self, predicate: impl Fn(&str) -> bool) -> Vec<String> {
        let keys = self
            .all()
            .filter(|key| predicate(key.argument.get_id().as_str()));
        keys.map(|key| key.name.to_owned()).collect()
    }

    /// Rewrites boolean flags that are written with `=true` or `=false`.
    ///
    /// `--insecure=true` becomes `--insecure`, and `--insecure=false` is removed. Returns the new
    /// arguments and the names of the removed flags. Those flags must stay off even if the
    /// environment or the configuration file enables them.
    pub(super) fn normalize_switches(
        &self,
        arguments: &[OsString],
    ) -> (Vec<OsString>, BTreeSet<String>) {
        let (mut words, mut off) = (Vec::new(), BTreeSet::new());
        for word in arguments {
            let flag = word.to_str().and_then(|word| word.strip_prefix("--"));
            let switch = flag.and_then(|flag| flag.split_once('='));
            let is_switch = |name| {
                self.get(name)
                    .is_some_and(|key| key.kind() == ValueKind::Switch)
            };
            match switch {
                Some((name, "false")) if is_switch(name) => {
                    off.insert(name.to_owned());
                }
                Some((name, "true")) if is_switch(name) => words.push(format!("--{name}").into()),
                _ => words.push(word.clone()),
            }
        }
        (words, off)
    }
}

/// A configuration key and its corresponding flag.
#[derive(Clone, Copy)]
pub(super) struct ConfigKey<'a> {
    /// The flag's long name, without the leading dashes.
    pub(super) name: &'a str,
    pub(super) argument: &'a Arg,
    command: &'a Command,
}

impl<'a> ConfigKey<'a> {
    fn of(argument: &'a Arg, command: &'a Command) -> Option<Self> {
        Some(Self {
            name: argument.get_long()?,
            argument,
            command,
        })
    }

    pub(super) fn kind(&self) -> ValueKind {
        match self.argument.get_action() {
            ArgAction::SetTrue => ValueKind::Switch,
            ArgAction::Append => ValueKind::List,
            _ => ValueKind::Single,
        }
    }

    /// Returns the environment variable that sets this configuration key, such as `ANNEAL_DATA_DIR`
    /// for `data-dir`.
    pub(super) fn variable(&self) -> String {
        match self.argument.get_env() {
            Some(explicit) => explicit.to_string_lossy().into_owned(),
            None => PREFIX.to_owned() + &self.name.replace('-', "_").to_uppercase(),
        }
    }

    /// Returns `true` if the value is a shell command, which may contain a password.
    pub(super) fn is_secret(&self) -> bool {
        self.argument.get_value_hint() == ValueHint::CommandString
    }

    /// Returns `true` if the two keys are mutually exclusive.
    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        let names = |one: &Self, other: &Self| {
            let excluded = one.command.get_arg_conflicts_with(one.argument);
            excluded
                .iter()
                .any(|argument| argument.get_id() == other.argument.get_id())
        };
        names(self, other) || names(other, self)
    }

    /// Validates `value` with the flag's parser, and returns the error message if it is invalid.
    pub(super) fn validation_error(&self, value: &str) -> Option<String> {
        // To validate `value`, parse a command line with only this flag. Disable environment
        // variables first, so that an invalid variable for another flag is not blamed on `value`.
        let isolated = self
            .command
            .clone()
            .mut_args(|argument| argument.env(Resettable::Reset));
        let word = format!("--{}={value}", self.name);
        let error = isolated.try_get_matches_from([COMMAND, &word]).err()?;
        let reason = std::error::Error::source(&error).map(ToString::to_string);
        let choices = || Some(format!("expected {}", error.get(ContextKind::ValidValue)?));
        Some(
            reason
                .or_else(choices)
                .unwrap_or_else(|| "expected a value".into()),
        )
    }
}
