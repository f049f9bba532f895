//! Layered configuration for `anneal serve`: flags override environment variables, which override
//! the configuration file.
//!
//! No setting is listed here. Every flag of `anneal serve` automatically becomes a file key
//! (`data-dir`) and an environment variable (`ANNEAL_DATA_DIR`).

pub(super) mod example;
mod file;
mod keys;
mod layers;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::CommandFactory;
use clap::parser::ValueSource;

pub(crate) use example::example;
pub(crate) use file::ConfigErrors;
pub(crate) use layers::{Origin, Setting, Settings};

use crate::command::Cli;
use keys::ConfigKeys;

/// The only subcommand whose flags can also come from the environment or a file.
const COMMAND: &str = "serve";

/// Extends the arguments of `anneal serve` with settings from the environment and the configuration
/// file. Arguments of other commands are returned unchanged.
pub(crate) fn merge_into_arguments(
    arguments: Vec<OsString>,
) -> Result<Vec<OsString>, ConfigErrors> {
    if !arguments.iter().any(|word| word == COMMAND) {
        return Ok(arguments);
    }
    let keys = ConfigKeys::load();
    let (plain, off) = keys.normalize_switches(&arguments);
    let lenient = Cli::command().mut_subcommand(COMMAND, |serve| serve.mut_args(keys::optional));
    // If parsing fails, return the arguments without merging. The caller parses them again, and
    // then reports the error or prints `--help`.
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
    let settings = Settings::load_with_flags(&keys, file.map(PathBuf::as_path), &given)?;
    // Insert the extra flags before any `--` separator.
    let end = plain.iter().position(|word| word == "--");
    let (before, after) = plain.split_at(end.unwrap_or(plain.len()));
    let mut all = before.to_vec();
    all.extend(settings.to_flags());
    all.extend_from_slice(after);
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged_arguments(file: &str, flags: &[&str]) -> Vec<String> {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("anneal.toml");
        std::fs::write(&path, file).expect("a file");
        let path = path.to_str().expect("the path should be UTF-8");
        let words = [&["anneal", "serve", "--config", path], flags].concat();
        let words = merge_into_arguments(words.into_iter().map(OsString::from).collect());
        let words = words
            .expect("the settings should be valid")
            .into_iter()
            .skip(4);
        words
            .map(|word| word.into_string().expect("text"))
            .collect()
    }

    #[test]
    fn flag_overrides_file_setting() {
        let file = "join = ['a:1', 'b:1']\ninsecure = true\ncapacity = 3\n";
        assert_eq!(
            merged_arguments(file, &[]),
            ["--join=a:1", "--join=b:1", "--insecure", "--capacity=3"]
        );
        assert_eq!(
            merged_arguments(file, &["--join", "c:1", "--insecure=false"]),
            ["--join", "c:1", "--capacity=3"]
        );
    }

    #[test]
    fn file_setting_satisfies_flag_requirement() {
        assert_eq!(
            merged_arguments(
                "backup-dir = 'b'\nbackup-every = '2h'",
                &["--backup-keep=5"]
            ),
            ["--backup-keep=5", "--backup-dir=b", "--backup-every=2h"]
        );
    }

    #[test]
    fn other_commands_are_unchanged() {
        for words in [
            vec!["anneal", "stack", "show", "serve"],
            vec!["anneal", "up"],
        ] {
            let words: Vec<OsString> = words.into_iter().map(OsString::from).collect();
            assert_eq!(merge_into_arguments(words.clone()), Ok(words));
        }
    }
}
