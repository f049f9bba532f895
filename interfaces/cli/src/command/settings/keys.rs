//! What can be set, as the command line defines it.

use std::collections::BTreeSet;
use std::ffi::OsString;

use clap::builder::Resettable;
use clap::error::ContextKind;
use clap::{Arg, ArgAction, Args, Command, ValueHint};

use super::COMMAND;
use crate::cli::Tls;
use crate::command::serve::Serve;

/// Prefix of every variable.
const PREFIX: &str = "ANNEAL_";
/// Names the file, and can't be in it.
const FILE: &str = "config";

/// All flags of a member: those of `anneal serve`, and of its certificates.
pub(super) struct Keys(Command);

/// How many values a key has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It is true or false.
    Switch,
    /// One.
    One,
    /// Any number.
    List,
}

/// The same flag, neither required nor requiring another: each may be set in another place, and all are checked together at the end.
pub(super) fn optional(argument: Arg) -> Arg {
    argument.required(false).requires(Resettable::Reset)
}

impl Keys {
    pub(super) fn known() -> Self {
        let command = Tls::augment_args(Serve::augment_args(Command::new(COMMAND)));
        let mut command = command.mut_args(optional);
        command.build();
        Self(command)
    }

    /// Each of them, as it is listed in the help.
    pub(super) fn all(&self) -> impl Iterator<Item = Key<'_>> {
        let arguments = self.0.get_arguments();
        let keys = arguments.filter_map(|argument| Key::of(argument, &self.0));
        keys.filter(|key| !["help", "version", FILE].contains(&key.name))
    }

    pub(super) fn get(&self, name: &str) -> Option<Key<'_>> {
        self.all().find(|key| key.name == name)
    }

    /// The names of those whose argument is one of these.
    pub(super) fn names_of(&self, is_one: impl Fn(&str) -> bool) -> Vec<String> {
        let keys = self
            .all()
            .filter(|key| is_one(key.argument.get_id().as_str()));
        keys.map(|key| key.name.to_owned()).collect()
    }

    /// `--insecure=false` says that something set elsewhere is not to be so, and `--insecure=true` is `--insecure`. The words without
    /// them, and what was switched off.
    pub(super) fn without_values_of_switches(
        &self,
        arguments: &[OsString],
    ) -> (Vec<OsString>, BTreeSet<String>) {
        let (mut words, mut off) = (Vec::new(), BTreeSet::new());
        for word in arguments {
            let flag = word.to_str().and_then(|word| word.strip_prefix("--"));
            let switch = flag.and_then(|flag| flag.split_once('='));
            let is_switch = |name| self.get(name).is_some_and(|key| key.kind() == Kind::Switch);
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

/// One of them.
#[derive(Clone, Copy)]
pub(super) struct Key<'a> {
    /// That of the flag, without dashes.
    pub(super) name: &'a str,
    pub(super) argument: &'a Arg,
    command: &'a Command,
}

impl<'a> Key<'a> {
    fn of(argument: &'a Arg, command: &'a Command) -> Option<Self> {
        Some(Self {
            name: argument.get_long()?,
            argument,
            command,
        })
    }

    pub(super) fn kind(&self) -> Kind {
        match self.argument.get_action() {
            ArgAction::SetTrue => Kind::Switch,
            ArgAction::Append => Kind::List,
            _ => Kind::One,
        }
    }

    /// The variable that sets it too.
    pub(super) fn variable(&self) -> String {
        match self.argument.get_env() {
            Some(own) => own.to_string_lossy().into_owned(),
            None => PREFIX.to_owned() + &self.name.replace('-', "_").to_uppercase(),
        }
    }

    /// A command may have a password in it.
    pub(super) fn is_secret(&self) -> bool {
        self.argument.get_value_hint() == ValueHint::CommandString
    }

    /// Whether only one of both can be given.
    pub(super) fn excludes(&self, other: &Self) -> bool {
        let names = |one: &Self, other: &Self| {
            let excluded = one.command.get_arg_conflicts_with(one.argument);
            excluded
                .iter()
                .any(|argument| argument.get_id() == other.argument.get_id())
        };
        names(self, other) || names(other, self)
    }

    /// What its flag says of a value, if it does not take it.
    pub(super) fn objection(&self, value: &str) -> Option<String> {
        // What else is in the environment is not asked about.
        let alone = self
            .command
            .clone()
            .mut_args(|argument| argument.env(Resettable::Reset));
        let word = format!("--{}={value}", self.name);
        let error = alone.try_get_matches_from([COMMAND, &word]).err()?;
        let why = std::error::Error::source(&error).map(ToString::to_string);
        let choices = || Some(format!("expected {}", error.get(ContextKind::ValidValue)?));
        Some(
            why.or_else(choices)
                .unwrap_or_else(|| "expected a value".into()),
        )
    }
}
