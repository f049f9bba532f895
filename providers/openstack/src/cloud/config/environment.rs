//! Reads the engine's `OS_*` variables, and finds and merges its configuration files.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::{env, fs};

use anneal_provider_core::Sandbox;
use serde_json::{Value, json};

use super::settings::Settings;
use super::yaml;
use crate::cloud::transport::expand_home;

const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// The OpenStack configuration files, as `(base name, environment variable that overrides the
/// path)`. Later files take precedence.
const FILES: [(&str, Option<&str>); 3] = [
    ("clouds-public", None),
    ("clouds", Some("OS_CLIENT_CONFIG_FILE")),
    ("secure", Some("OS_CLIENT_SECURE_FILE")),
];

/// The variables of a process, and the directories that may hold its `clouds.yaml`.
pub(crate) struct Environment {
    pub(super) variables: BTreeMap<String, String>,
    /// The directories to search for configuration files such as `clouds.yaml`, highest precedence
    /// first.
    pub(super) directories: Vec<PathBuf>,
    pub(super) sandbox: Sandbox,
}

impl Environment {
    /// Captures the environment of this process.
    pub(crate) fn current() -> Self {
        let variables = env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let mut environment = Self {
            variables: variables.collect(),
            directories: Vec::new(),
            sandbox: Sandbox::default(),
        };
        let user = environment.variable("XDG_CONFIG_HOME").map(PathBuf::from);
        let site = environment.variable("XDG_CONFIG_DIRS");
        let bases = user
            .into_iter()
            .chain(env::home_dir().map(|home| home.join(".config")))
            .chain(env::split_paths(site.unwrap_or("/etc/xdg")))
            .chain([PathBuf::from("/etc")]);
        let shared = bases.map(|base| base.join("openstack"));
        environment.directories = env::current_dir().into_iter().chain(shared).collect();
        environment
    }

    /// Builds the environment for a namespace, with the namespace's secrets as variables. If
    /// `sandbox` allows it, this process's variables are inherited too, and the secrets take
    /// precedence.
    pub(crate) fn of(sandbox: &Sandbox) -> Self {
        let Self {
            mut variables,
            directories,
            ..
        } = Self::current();
        if !sandbox.inherits_environment() {
            variables.clear();
        } else if sandbox.secrets().contains_key("OS_AUTH_URL") {
            // A namespace secret overrides `OS_AUTH_URL`. The engine's password must not be sent to
            // that URL, so inherit only the variables that locate configuration files.
            variables.retain(|name, _| {
                name.starts_with("OS_CLIENT_CONFIG_") || name == "OS_CLIENT_SECURE_FILE"
            });
        }
        variables.extend(sandbox.secrets().clone());
        Self {
            variables,
            directories,
            sandbox: sandbox.clone(),
        }
    }

    /// Returns a variable, unless the variable is unset or empty.
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        let value = self.variables.get(name).map(String::as_str);
        value.filter(|value| !value.is_empty())
    }

    /// Converts every `OS_*` variable to the setting of the same name.
    pub(super) fn settings(&self) -> Settings {
        Settings::from_pairs(self.variables.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix("OS_")?.to_lowercase(), value.clone()))
        }))
    }

    /// Reads and merges the OpenStack configuration files. Later files override earlier files.
    ///
    /// The files in `OS_CLIENT_CONFIG_PATH` come first. Then, for each name in `FILES`, the first
    /// readable file with that name is merged in.
    pub(super) fn read_files(&self) -> Result<Value, String> {
        if !self.sandbox.inherits_environment() {
            let namespace = self.sandbox.namespace().unwrap_or_default();
            return Err(format!(
                "namespace {namespace} cannot use the member's clouds.yaml or cloud credentials; \
                 set OS_AUTH_URL and the related variables with `anneal secret set --namespace \
                 {namespace}`, and remove `cloud` from `providers`"
            ));
        }
        let mut merged = json!({});
        let extra = self.variable("OS_CLIENT_CONFIG_PATH").into_iter();
        for path in extra.flat_map(|paths| paths.split(':')).map(expand_home) {
            if path.is_dir() {
                for stem in ["clouds", "secure"] {
                    merge(&mut merged, read_first(candidates(&path, stem))?);
                }
            } else {
                merge(&mut merged, read_first([path].into_iter())?);
            }
        }
        for (stem, variable) in FILES {
            let named = variable.and_then(|name| self.variable(name));
            let directories = self.directories.iter();
            let searched = directories.flat_map(|directory| candidates(directory, stem));
            let paths = named.map(expand_home).into_iter().chain(searched);
            merge(&mut merged, read_first(paths)?);
        }
        Ok(merged)
    }
}

fn candidates(directory: &Path, stem: &str) -> impl Iterator<Item = PathBuf> + use<> {
    let paths = EXTENSIONS.map(|extension| directory.join(format!("{stem}.{extension}")));
    paths.into_iter()
}

/// Parses the first of `paths` that exists and is readable. Returns null if there is none.
fn read_first(paths: impl Iterator<Item = PathBuf>) -> Result<Value, String> {
    use ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied};
    for path in paths {
        let parsed = match fs::read_to_string(&path) {
            Ok(source) => serde_json::from_str(&source).or_else(|_| yaml::parse(&source)),
            Err(error) => match error.kind() {
                NotFound | NotADirectory | IsADirectory | PermissionDenied => continue,
                _ => Err(error.to_string()),
            },
        };
        return parsed.map_err(|reason| format!("cannot read {}: {reason}", path.display()));
    }
    Ok(Value::Null)
}

/// Merges maps recursively. Other values of `layer`, except null, replace those of `base`.
fn merge(base: &mut Value, layer: Value) {
    match (base, layer) {
        (_, Value::Null) => {}
        (Value::Object(base), Value::Object(layer)) => {
            for (key, value) in layer {
                merge(base.entry(key).or_insert(Value::Null), value);
            }
        }
        (base, layer) => *base = layer,
    }
}
