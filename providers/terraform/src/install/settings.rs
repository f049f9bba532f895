//! What Terraform's own settings say of where providers come from: its CLI configuration files and variables.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use reqwest::Url;

use super::address::{Address, read_host};
use super::error::Error;
use super::reach::Reach;
use super::syntax::{self, Item, Value};

/// Names the configuration file in place of the usual one.
const FILE_VARIABLES: [&str; 2] = ["TF_CLI_CONFIG_FILE", "TERRAFORM_CONFIG"];
/// Where Terraform keeps what it has downloaded; goes before what files say.
const CACHE_VARIABLE: &str = "TF_PLUGIN_CACHE_DIR";
/// Begins the name of a variable with the token for a host.
const TOKEN_PREFIX: &str = "TF_TOKEN_";
/// The service that a registry of providers has to offer.
pub(super) const PROVIDERS_SERVICE: &str = "providers.v1";

/// The variables of an environment.
pub(super) type Variables = BTreeMap<OsString, OsString>;

/// All that is said of providers.
#[derive(Clone, Debug, Default)]
pub(super) struct Settings {
    /// What Terraform has downloaded.
    pub(super) cache: Option<PathBuf>,
    /// Directories of programs that their developers build.
    pub(super) overrides: BTreeMap<Address, PathBuf>,
    /// Where providers come from; none if nothing is said of it.
    pub(super) methods: Option<Vec<(Method, Reach)>>,
    /// How registries are asked.
    pub(super) services: Services,
    /// Set if the environment names a configuration file that does not exist.
    pub(super) warning: Option<String>,
}

/// A way to get providers.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Method {
    /// A folder in one of the known layouts.
    Folder(PathBuf),
    /// A server that speaks the protocol for mirrors.
    Mirror(Url),
    /// The registry that a provider's address names.
    Registry,
}

/// What is known of registries before they are asked.
#[derive(Clone, Debug, Default)]
pub(super) struct Services {
    /// By host: where its service for providers is.
    pub(super) providers: BTreeMap<String, Url>,
    /// By host: who asks.
    pub(super) tokens: BTreeMap<String, Token>,
}

impl Services {
    /// Who asks a host.
    pub(super) fn token(&self, host: &str, port: Option<u16>) -> Option<&Token> {
        match port {
            None => self.tokens.get(host),
            Some(port) => self.tokens.get(&format!("{host}:{port}")),
        }
    }
}

/// A secret; never shown.
#[derive(Clone)]
pub(super) struct Token(pub(super) String);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

/// A variable that is set to something.
pub(super) fn given(variables: &Variables, name: &str) -> Option<PathBuf> {
    let value = variables.get(&OsString::from(name))?;
    (!value.is_empty()).then(|| PathBuf::from(value))
}

impl Settings {
    /// What the files say that this environment names, and the environment itself.
    pub(super) fn read(variables: &Variables) -> Result<Self, Error> {
        let mut settings = Self::default();
        let named = FILE_VARIABLES
            .into_iter()
            .find_map(|name| Some((name, given(variables, name)?)));
        if let Some((variable, file)) = named {
            // As in Terraform, the default files are not read in place of a missing one.
            if matches!(file.try_exists(), Ok(false)) {
                settings.warning = Some(format!(
                    "{variable} names {}, which does not exist; using the default provider settings",
                    file.display()
                ));
            } else {
                settings.add_file(&file, variables)?;
            }
        } else if let Some(home) = given(variables, "HOME") {
            let dir = home.join(".terraform.d");
            for file in std::iter::once(home.join(".terraformrc")).chain(files_in(&dir)) {
                if file.exists() {
                    settings.add_file(&file, variables)?;
                }
            }
        }
        if let Some(cache) = given(variables, CACHE_VARIABLE) {
            settings.cache = Some(cache);
        }
        settings.add_tokens(variables);
        Ok(settings)
    }

    fn add_file(&mut self, file: &Path, variables: &Variables) -> Result<(), Error> {
        let text =
            fs::read_to_string(file).map_err(|error| Error::of_path("read", file, &error))?;
        let added = syntax::read(&text).and_then(|items| self.add(&items, variables));
        added.map_err(|error| {
            let message = format!("{}, {}", file.display(), error.message());
            Error::lasting(
                message,
                "correct this file, or name another in TF_CLI_CONFIG_FILE",
            )
        })
    }

    fn add(&mut self, items: &[Item], variables: &Variables) -> Result<(), Error> {
        for item in items {
            match item.name.as_str() {
                "plugin_cache_dir" => {
                    self.cache = Some(expanded(text(item)?, variables));
                }
                "provider_installation" => {
                    let methods = self.methods.get_or_insert_default();
                    for method in blocks(item)? {
                        add_method(methods, &mut self.overrides, method)?;
                    }
                }
                "host" => {
                    for host in blocks(item)? {
                        self.add_host(host)?;
                    }
                }
                "credentials" => {
                    for host in blocks(item)? {
                        for said in blocks(host)?.filter(|said| said.name == "token") {
                            let token = Token(text(said)?.to_owned());
                            self.services.tokens.insert(host_name(host)?, token);
                        }
                    }
                }
                // The rest is not about providers.
                _ => {}
            }
        }
        Ok(())
    }

    fn add_host(&mut self, host: &Item) -> Result<(), Error> {
        for services in blocks(host)?.filter(|said| said.name == "services") {
            for service in blocks(services)?.filter(|said| said.name == PROVIDERS_SERVICE) {
                let url = url(service)?;
                self.services.providers.insert(host_name(host)?, url);
            }
        }
        Ok(())
    }

    /// `TF_TOKEN_app_terraform_io`; two underscores stand for a dash.
    fn add_tokens(&mut self, variables: &Variables) {
        for (name, value) in variables {
            let host = name
                .to_str()
                .and_then(|name| name.strip_prefix(TOKEN_PREFIX));
            if let (Some(host), Some(token)) = (host, value.to_str()) {
                let host = host.replace("__", "-").replace('_', ".");
                let token = Token(token.to_owned());
                self.services.tokens.insert(host.to_lowercase(), token);
            }
        }
    }
}

fn add_method(
    methods: &mut Vec<(Method, Reach)>,
    overrides: &mut BTreeMap<Address, PathBuf>,
    said: &Item,
) -> Result<(), Error> {
    if said.name == "dev_overrides" {
        for dir in blocks(said)? {
            let source = dir
                .name
                .parse()
                .map_err(|error: Error| at(dir, error.message()))?;
            overrides.insert(source, text(dir)?.into());
        }
        return Ok(());
    }
    let known: Vec<&Item> = blocks(said)?.collect();
    let find = |name: &str| {
        let found = known.iter().find(|item| item.name == name);
        found.ok_or_else(|| at(said, &format!("`{}` has no `{name}`", said.name)))
    };
    let method = match said.name.as_str() {
        "filesystem_mirror" => Method::Folder(text(find("path")?)?.into()),
        "network_mirror" => Method::Mirror(url(find("url")?)?),
        "direct" => Method::Registry,
        other => {
            let why = format!(
                "`{other}` is no way to install: filesystem_mirror, network_mirror, direct and dev_overrides are"
            );
            return Err(at(said, &why));
        }
    };
    let mut reach = Reach::default();
    for item in known {
        let patterns = match item.name.as_str() {
            "include" => &mut reach.include,
            "exclude" => &mut reach.exclude,
            _ => continue,
        };
        for pattern in texts(item)? {
            patterns.push(pattern.parse().map_err(|why: String| at(item, &why))?);
        }
    }
    methods.push((method, reach));
    Ok(())
}

/// Files beside the main one: `*.tfrc` and `*.tfrc.json`, where `terraform login` keeps tokens.
fn files_in(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let mut files: Vec<_> = entries
        .unwrap_or_default()
        .into_iter()
        .map(|entry| entry.path())
        .filter(|path| {
            let name = path.to_string_lossy();
            name.ends_with(".tfrc") || name.ends_with(".tfrc.json")
        })
        .collect();
    files.sort();
    files
}

fn at(item: &Item, why: &str) -> Error {
    Error::lasting(format!("line {}: {why}", item.line), "")
}

fn text(item: &Item) -> Result<&str, Error> {
    match &item.value {
        Value::Text(text) => Ok(text),
        _ => Err(at(item, &format!("`{}` has to be a text", item.name))),
    }
}

fn texts(item: &Item) -> Result<Vec<&str>, Error> {
    let wrong = || at(item, &format!("`{}` has to be a list of texts", item.name));
    let Value::List(values) = &item.value else {
        return Err(wrong());
    };
    let texts = values.iter().map(|value| match value {
        Value::Text(text) => Ok(text.as_str()),
        _ => Err(wrong()),
    });
    texts.collect()
}

/// What stands in a block, or in each of a list of them, which JSON needs to keep their order.
fn blocks(item: &Item) -> Result<impl Iterator<Item = &Item>, Error> {
    let all = match &item.value {
        Value::List(all) => all.as_slice(),
        one => std::slice::from_ref(one),
    };
    let mut found = Vec::new();
    for one in all {
        match one {
            Value::Block(items) => found.extend(items),
            _ => return Err(at(item, &format!("`{}` has to be a block", item.name))),
        }
    }
    Ok(found.into_iter())
}

fn host_name(item: &Item) -> Result<String, Error> {
    read_host(&item.name).map_err(|why| at(item, &why))
}

fn url(item: &Item) -> Result<Url, Error> {
    let text = text(item)?;
    super::fetch::read_url(text).map_err(|why| at(item, &why))
}

/// A path with `$NAME` and `${NAME}` put in, as Terraform does for this one.
fn expanded(path: &str, variables: &Variables) -> PathBuf {
    let mut parts = path.split('$');
    let mut full = OsString::from(parts.next().unwrap_or_default());
    for part in parts {
        let braced = part.strip_prefix('{').and_then(|part| part.split_once('}'));
        let (name, rest) = braced.unwrap_or_else(|| {
            let end = part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            part.split_at(end.unwrap_or(part.len()))
        });
        full.push(
            variables
                .get(&OsString::from(name))
                .cloned()
                .unwrap_or_default(),
        );
        full.push(rest);
    }
    full.into()
}
