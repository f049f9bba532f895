//! With what a member is started: a flag counts before its variable, and that before the configuration file.
//!
//! Knows no single flag: each one of `anneal serve` is a key of the file (`data-dir`) and a variable (`ANNEAL_DATA_DIR`) by being
//! defined there.

mod example;
mod file;
mod keys;
mod layers;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Args, CommandFactory};

pub(crate) use example::example;
pub(crate) use file::Problems;
pub(crate) use layers::{Origin, Setting, Settings};

use crate::command::Cli;
use keys::Keys;

/// The command whose flags can be set elsewhere.
const COMMAND: &str = "serve";

/// The flag that names the file. It is read before all others, so that they can come from there.
#[derive(Debug, Clone, Args)]
pub(crate) struct File {
    /// A TOML file whose keys are these flags without their dashes: data-dir = "/var/lib/anneal/member". Flags count before it,
    /// and so do variables: ANNEAL_DATA_DIR. `anneal config` checks one, and prints an example
    #[arg(
        id = "config",
        long = "config",
        value_name = "FILE",
        env = "ANNEAL_CONFIG",
        hide_env_values = true
    )]
    pub(crate) path: Option<PathBuf>,
}

/// The arguments of `anneal serve` with all that the environment and the configuration file add to them; those of other commands as
/// they are.
pub(crate) fn completed(arguments: Vec<OsString>) -> Result<Vec<OsString>, Problems> {
    if !arguments.iter().any(|word| word == COMMAND) {
        return Ok(arguments);
    }
    let keys = Keys::known();
    let (plain, off) = keys.without_values_of_switches(&arguments);
    let lenient = Cli::command().mut_subcommand(COMMAND, |serve| serve.mut_args(keys::optional));
    // What is wrong with them is said when they are parsed for good, and so is the help that is asked for.
    let Ok(parsed) = lenient.try_get_matches_from(&plain) else {
        return Ok(plain);
    };
    let Some((COMMAND, serve)) = parsed.subcommand() else {
        return Ok(arguments);
    };
    let is_given = |id: &str| serve.value_source(id) == Some(ValueSource::CommandLine);
    let mut given = off;
    given.extend(keys.names_of(is_given));
    let file = serve.get_one::<PathBuf>("config");
    let settings = Settings::gather(&keys, file.map(PathBuf::as_path), &given)?;
    // Flags end where `--` is.
    let end = plain.iter().position(|word| word == "--");
    let (before, after) = plain.split_at(end.unwrap_or(plain.len()));
    let mut all = before.to_vec();
    all.extend(settings.words());
    all.extend_from_slice(after);
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completed_by(file: &str, flags: &[&str]) -> Vec<String> {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("anneal.toml");
        std::fs::write(&path, file).expect("a file");
        let path = path.to_str().expect("its name is plain");
        let words = [&["anneal", "serve", "--config", path], flags].concat();
        let words = completed(words.into_iter().map(OsString::from).collect());
        let words = words.expect("nothing is wrong").into_iter().skip(4);
        words
            .map(|word| word.into_string().expect("text"))
            .collect()
    }

    #[test]
    fn a_flag_hides_what_the_file_says_of_it() {
        let file = "join = ['a:1', 'b:1']\ninsecure = true\ncapacity = 3\n";
        assert_eq!(
            completed_by(file, &[]),
            ["--join=a:1", "--join=b:1", "--insecure", "--capacity=3"]
        );
        assert_eq!(
            completed_by(file, &["--join", "c:1", "--insecure=false"]),
            ["--join", "c:1", "--capacity=3"]
        );
    }

    #[test]
    fn a_flag_may_require_what_the_file_says() {
        assert_eq!(
            completed_by(
                "backup-dir = 'b'\nbackup-every = '2h'",
                &["--backup-keep=5"]
            ),
            ["--backup-keep=5", "--backup-dir=b", "--backup-every=2h"]
        );
    }

    #[test]
    fn other_commands_are_left_alone() {
        for words in [
            vec!["anneal", "stack", "show", "serve"],
            vec!["anneal", "up"],
        ] {
            let words: Vec<OsString> = words.into_iter().map(OsString::from).collect();
            assert_eq!(completed(words.clone()), Ok(words));
        }
    }
}
