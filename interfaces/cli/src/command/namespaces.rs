//! `--namespace` where roles are given. Elsewhere it names one namespace and has a default; here it may be given several
//! times, and without it there is no bound.

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};

/// The one that every command has: what is defined under the same name takes its place.
const NAME: &str = "namespace";

/// The namespaces that were typed, as they are.
#[derive(Debug)]
pub(crate) struct Namespaces(pub(crate) Vec<String>);

impl Args for Namespaces {
    fn augment_args(command: Command) -> Command {
        command.arg(
            Arg::new(NAME)
                .long(NAME)
                .value_name("NAME")
                .action(ArgAction::Append)
                .help("The role holds only in this namespace; may be given several times"),
        )
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Namespaces {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        // The default of other commands, and ANNEAL_NAMESPACE, say where stacks are looked for, and not who may see them.
        let typed = matches.value_source(NAME) == Some(ValueSource::CommandLine);
        let given = matches.get_many::<String>(NAME).filter(|_| typed);
        Ok(Self(given.into_iter().flatten().cloned().collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
