//! Merges settings from flags, environment variables and the configuration file.

use std::collections::BTreeSet;
use std::env;
use std::ffi::OsString;
use std::path::Path;

use super::file::{self, ConfigErrors};
use super::keys::{ConfigKey, ConfigKeys, ValueKind};
use crate::misspelling;

/// The source of a value, in increasing order of precedence.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// The key is not set.
    Default,
    /// The configuration file, with the line number.
    File(usize),
    /// The named environment variable.
    Variable(String),
    /// A command-line flag.
    Flag,
}

impl Origin {
    /// Returns the precedence of this source of settings, where a higher number wins. The line
    /// number in `File` does not affect the precedence.
    fn rank(&self) -> u8 {
        match self {
            Self::Default => 0,
            Self::File(_) => 1,
            Self::Variable(_) => 2,
            Self::Flag => 3,
        }
    }
}

/// The value of a configuration key after merging flags, environment variables and the
/// configuration file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    /// The flag's long name, without the leading dashes.
    pub(crate) name: String,
    /// The setting's values, taken from the environment or the configuration file. Empty if the
    /// setting is unset, or if it was given as a flag, which clap parses directly.
    pub(crate) values: Vec<String>,
    pub(crate) origin: Origin,
    pub(crate) is_list: bool,
    /// Whether the setting's value is a boolean.
    pub(crate) is_switch: bool,
    /// Whether the value must be masked in output.
    pub(crate) is_secret: bool,
    /// Whether the flag is hidden from `--help`.
    pub(crate) is_hidden: bool,
    /// Whether clap itself reads the key's environment variable.
    is_read_by_clap: bool,
}

/// The effective settings for all keys.
#[derive(Debug)]
pub(crate) struct Settings(pub(crate) Vec<Setting>);

impl Settings {
    /// Loads the settings from the environment and the optional configuration file.
    pub(crate) fn load(file: Option<&Path>) -> Result<Self, ConfigErrors> {
        Self::load_with_flags(&ConfigKeys::load(), file, &BTreeSet::new())
    }

    /// Loads the settings, treating the keys in `given` as set on the command line.
    pub(super) fn load_with_flags(
        keys: &ConfigKeys,
        file: Option<&Path>,
        given: &BTreeSet<String>,
    ) -> Result<Self, ConfigErrors> {
        let entries = match file {
            Some(path) => file::read(keys, path)?,
            None => Vec::new(),
        };
        let (mut found, mut problems) = (Vec::new(), Vec::new());
        for key in keys.all() {
            let entry = entries.iter().find(|entry| entry.name == key.name);
            let set = match (given.contains(key.name), read_env_value(&key), entry) {
                (true, ..) => Some((Vec::new(), Origin::Flag)),
                (_, Err(reason), _) => {
                    problems.push(reason);
                    None
                }
                (_, Ok(Some(values)), _) => Some((values, Origin::Variable(key.variable()))),
                (_, _, Some(entry)) => Some((entry.values.clone(), Origin::File(entry.line))),
                _ => {
                    misspelling::warn_about_unset(&key.variable());
                    None
                }
            };
            found.push((key, set));
        }
        if !problems.is_empty() {
            return Err(ConfigErrors(problems));
        }
        let is_overridden = |key: &ConfigKey<'_>, origin: &Origin| {
            let mut others = found.iter();
            others.any(|(other, set)| match set {
                Some((_, of)) => of.rank() > origin.rank() && key.conflicts_with(other),
                None => false,
            })
        };
        let settings = found.iter().map(|(key, set)| match set {
            Some((values, origin)) if !is_overridden(key, origin) => {
                Setting::new(key, values.clone(), origin.clone())
            }
            _ => Setting::new(key, defaults(key), Origin::Default),
        });
        Ok(Self(settings.collect()))
    }

    /// Converts settings into command-line flags, so that clap can parse them. Covers only the
    /// values that clap would otherwise miss: those from the configuration file, and those from
    /// environment variables that clap does not read.
    pub(crate) fn to_flags(&self) -> Vec<OsString> {
        let missing = self.0.iter().filter(|setting| match &setting.origin {
            Origin::Default | Origin::Flag => false,
            Origin::File(_) => true,
            Origin::Variable(_) => !setting.is_read_by_clap,
        });
        let words = missing.flat_map(|setting| {
            let name = &setting.name;
            setting.values.iter().filter_map(move |value| {
                match (setting.is_switch, value.as_str()) {
                    (true, "true") => Some(format!("--{name}").into()),
                    (true, _) => None,
                    (false, value) => Some(format!("--{name}={value}").into()),
                }
            })
        });
        words.collect()
    }
}

impl Setting {
    fn new(key: &ConfigKey<'_>, values: Vec<String>, origin: Origin) -> Self {
        Self {
            name: key.name.to_owned(),
            values,
            origin,
            is_list: key.kind() == ValueKind::List,
            is_switch: key.kind() == ValueKind::Switch,
            is_secret: key.is_secret(),
            is_hidden: key.argument.is_hide_set(),
            is_read_by_clap: key.argument.get_env().is_some(),
        }
    }
}

fn defaults(key: &ConfigKey<'_>) -> Vec<String> {
    let values = key.argument.get_default_values().iter();
    values
        .map(|value| value.to_string_lossy().into_owned())
        .collect()
}

/// Reads and validates the environment variable for the setting `key`. An empty value counts as
/// unset, because environment files often list unused variables with blank values.
fn read_env_value(key: &ConfigKey<'_>) -> Result<Option<Vec<String>>, String> {
    let name = key.variable();
    let Some(value) = env::var_os(&name).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    if key.argument.get_env().is_some() {
        return Ok(Some(vec![value.to_string_lossy().into_owned()]));
    }
    let text = value
        .into_string()
        .map_err(|_| format!("{name}: expected UTF-8"))?;
    let values = match key.kind() {
        ValueKind::Switch => {
            let on =
                parse_switch(&text).ok_or_else(|| format!("{name}: expected true or false"))?;
            return Ok(Some(vec![on.to_string()]));
        }
        ValueKind::Single => vec![text],
        ValueKind::List => text.split(',').map(|item| item.trim().to_owned()).collect(),
    };
    match values.iter().find_map(|value| key.validation_error(value)) {
        Some(reason) => Err(format!("{name}: {reason}")),
        None => Ok(Some(values)),
    }
}

fn parse_switch(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}
