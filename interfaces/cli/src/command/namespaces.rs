//! The `--namespace` flag of commands that grant roles.
//!
//! Other commands accept a single namespace with a default. Here the flag may be repeated, and
//! omitting it grants the role in all namespaces.

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};

use crate::exit::{Failure, Outcome};

/// The clap ID of the global `--namespace` flag, which takes a single value. `Namespaces` reuses
/// this ID to override the global flag with a repeatable version.
const NAME: &str = "namespace";

/// The namespaces given on the command line, not yet validated.
#[derive(Debug)]
pub(crate) struct Namespaces(pub(crate) Vec<String>);

impl Namespaces {
    /// Fails if `ANNEAL_NAMESPACE` suggests a restriction that the new role would not have.
    pub(crate) fn reject_unused_variable(&self) -> Outcome {
        let selected = std::env::var("ANNEAL_NAMESPACE").unwrap_or_default();
        if self.0.is_empty() && !selected.is_empty() {
            return Err(Failure::Usage(format!(
                "ANNEAL_NAMESPACE is set, but does not restrict a role; pass --namespace \
                 {selected}, or unset the variable to grant the role for the whole cluster"
            )));
        }
        Ok(())
    }
}

impl Args for Namespaces {
    fn augment_args(command: Command) -> Command {
        command.arg(
            Arg::new(NAME)
                .long(NAME)
                .value_name("NAME")
                .action(ArgAction::Append)
                .help("Restrict the role to this namespace. May be repeated"),
        )
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Namespaces {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        // Use only namespaces that were typed on the command line. The default namespace and
        // `ANNEAL_NAMESPACE` select where stacks are looked up, and must not decide in which
        // namespaces a role is granted.
        let typed = matches.value_source(NAME) == Some(ValueSource::CommandLine);
        let given = matches.get_many::<String>(NAME).filter(|_| typed);
        Ok(Self(given.into_iter().flatten().cloned().collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Whether the global `--namespace` flag was typed, for commands that otherwise cover all namespaces.
#[derive(Debug)]
pub(crate) struct NamespaceGiven(pub(crate) bool);

impl Args for NamespaceGiven {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl FromArgMatches for NamespaceGiven {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        Ok(Self(
            matches.value_source(NAME) == Some(ValueSource::CommandLine),
        ))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
