//! What was set by flags, variables and the file, laid over each other.

use std::collections::BTreeSet;
use std::env;
use std::ffi::OsString;
use std::path::Path;

use super::file::{self, Problems};
use super::keys::{Key, Keys, Kind};

/// Where a value comes from; what is further down here counts more.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// Nobody has set it.
    Default,
    /// The configuration file, at this line.
    File(usize),
    /// This variable.
    Variable(String),
    /// The command line.
    Flag,
}

impl Origin {
    /// The order in which they count; two lines of the file are alike.
    fn rank(&self) -> u8 {
        match self {
            Self::Default => 0,
            Self::File(_) => 1,
            Self::Variable(_) => 2,
            Self::Flag => 3,
        }
    }
}

/// A key and what counts for it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    /// The flag without its dashes.
    pub(crate) name: String,
    /// None of them: it is not set. Of what is on the command line, the command line knows the values.
    pub(crate) values: Vec<String>,
    /// Who says so.
    pub(crate) origin: Origin,
    /// Whether it has any number of values.
    pub(crate) is_list: bool,
    /// Whether it is true or false.
    pub(crate) is_switch: bool,
    /// Whether nobody should see the value.
    pub(crate) is_secret: bool,
    /// Whether the help is silent about it.
    pub(crate) is_hidden: bool,
    /// The command line looks at its variable by itself.
    is_read_there: bool,
}

/// All keys.
#[derive(Debug)]
pub(crate) struct Settings(pub(crate) Vec<Setting>);

impl Settings {
    /// What a member gets from the environment and this file.
    pub(crate) fn of(file: Option<&Path>) -> Result<Self, Problems> {
        Self::gather(&Keys::known(), file, &BTreeSet::new())
    }

    /// The same, where these flags are given.
    pub(super) fn gather(
        keys: &Keys,
        file: Option<&Path>,
        given: &BTreeSet<String>,
    ) -> Result<Self, Problems> {
        let entries = match file {
            Some(path) => file::read(keys, path)?,
            None => Vec::new(),
        };
        let (mut found, mut problems) = (Vec::new(), Vec::new());
        for key in keys.all() {
            let entry = entries.iter().find(|entry| entry.name == key.name);
            let set = match (given.contains(key.name), variable(&key), entry) {
                (true, ..) => Some((Vec::new(), Origin::Flag)),
                (_, Err(why), _) => {
                    problems.push(why);
                    None
                }
                (_, Ok(Some(values)), _) => Some((values, Origin::Variable(key.variable()))),
                (_, _, Some(entry)) => Some((entry.values.clone(), Origin::File(entry.line))),
                _ => None,
            };
            found.push((key, set));
        }
        if !problems.is_empty() {
            return Err(Problems(problems));
        }
        let gives_way = |key: &Key<'_>, origin: &Origin| {
            let mut others = found.iter();
            others.any(|(other, set)| match set {
                Some((_, of)) => of.rank() > origin.rank() && key.excludes(other),
                None => false,
            })
        };
        let settings = found.iter().map(|(key, set)| match set {
            Some((values, origin)) if !gives_way(key, origin) => {
                Setting::new(key, values.clone(), origin.clone())
            }
            _ => Setting::new(key, defaults(key), Origin::Default),
        });
        Ok(Self(settings.collect()))
    }

    /// What the command line does not have yet, as flags.
    pub(crate) fn words(&self) -> Vec<OsString> {
        let missing = self.0.iter().filter(|setting| match &setting.origin {
            Origin::Default | Origin::Flag => false,
            Origin::File(_) => true,
            Origin::Variable(_) => !setting.is_read_there,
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
    fn new(key: &Key<'_>, values: Vec<String>, origin: Origin) -> Self {
        Self {
            name: key.name.to_owned(),
            values,
            origin,
            is_list: key.kind() == Kind::List,
            is_switch: key.kind() == Kind::Switch,
            is_secret: key.is_secret(),
            is_hidden: key.argument.is_hide_set(),
            is_read_there: key.argument.get_env().is_some(),
        }
    }
}

fn defaults(key: &Key<'_>) -> Vec<String> {
    let values = key.argument.get_default_values().iter();
    values
        .map(|value| value.to_string_lossy().into_owned())
        .collect()
}

/// What the variable of a key says. One that is empty is not set, as in files that list all of them.
fn variable(key: &Key<'_>) -> Result<Option<Vec<String>>, String> {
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
        Kind::Switch => {
            let on = switch(&text).ok_or_else(|| format!("{name}: expected true or false"))?;
            return Ok(Some(vec![on.to_string()]));
        }
        Kind::One => vec![text],
        Kind::List => text.split(',').map(|one| one.trim().to_owned()).collect(),
    };
    match values.iter().find_map(|value| key.objection(value)) {
        Some(why) => Err(format!("{name}: {why}")),
        None => Ok(Some(values)),
    }
}

fn switch(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}
