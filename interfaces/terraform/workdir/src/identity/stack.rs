//! Derives the identity of a stack from the effective settings of its backend.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anneal_tf_functions::Host;
use anneal_tf_modules::backend::{Backend, normalized, url_location};
use anneal_tf_modules::{InputValues, Module, backend_settings};
use anneal_tf_syntax::Diagnostic;
use serde_json::Value as Json;

use super::key::{Scope, StackKey};
use super::settings::{self, Settings};
use super::{
    BACKEND_TAG, DEFAULT_WORKSPACE, IDENTITY_TAG, Identity, Initialized, SOURCE_TAG, Storage,
    data_dir, digest, init, repository_root, terragrunt,
};
use crate::environment::Environment;

/// The directory that records the last apply of each stack, within the data directory.
pub(crate) const RECORDS: &str = "anneal-applied";

/// Maximum number of characters in a stack's tag.
const MAX_TAG_CHARS: usize = 80;

/// Maximum number of characters that a backend's settings add to a stack's name.
const MAX_LABEL_CHARS: usize = 40;

/// Number of digest characters that make a stack's name unique.
const NAME_DIGEST_CHARS: usize = 8;

/// Maximum number of directories in a stack's name. Terragrunt's units are commonly nested as
/// `ACCOUNT/REGION/ENVIRONMENT/UNIT`.
const NAME_DIRECTORIES: usize = 4;

/// Stands for the state of a backend whose settings do not name one.
pub(super) const INCOMPLETE: &str = "(incomplete)";

/// The inputs of [`StackIdentity::new`].
pub(crate) struct Request<'a> {
    pub(crate) module: &'a Identity,
    pub(crate) root: &'a Arc<Module>,
    pub(crate) inputs: &'a InputValues,
    pub(crate) host: &'a dyn Host,
    /// The command's environment, in the root module's directory.
    pub(crate) environment: &'a Environment,
    /// Whether the stack is in the local state, which is stored inside the module's directory.
    pub(crate) is_local: bool,
}

/// Determines which stack a configuration belongs to. Contains no credentials.
#[derive(Clone, Debug)]
pub struct StackIdentity {
    /// The key with the backend's path as the module spells it.
    pub(super) written: StackKey,
    /// The key of a new stack. Release 0.3.0 gave every stack the `written` key.
    resolved: StackKey,
    /// The tag that the directory had before its repository got a remote.
    pub(super) unversioned_tag: String,
    /// The state that `terraform_remote_state` would name, or empty if settings are missing.
    pub reference: String,
    /// The state in the form for messages. `None` without a backend block.
    pub(crate) backend: Option<String>,
    /// Whether an identifying setting is not a constant in the backend block. One directory can
    /// then have several environments.
    pub(super) is_parameterized: bool,
    /// The readable location and workspace.
    source: String,
    /// Another location that starts with this text shows that the root module has moved. `None` if
    /// no location shows that.
    pub(super) former_prefix: Option<String>,
    /// The names for a new stack, in order of preference.
    pub(super) names: Vec<String>,
    /// The name that the user has declared for a new stack, which then gets none of `names`.
    pub(super) declared_name: Option<String>,
    module: Identity,
    /// The default name of a stack that was created before stacks had identities.
    pub(super) legacy_name: String,
    pub(super) is_local: bool,
    /// The identity tag of the stack that this checkout last applied with this backend and workspace.
    pub(super) last_applied: Option<String>,
    /// The identity tags from before this checkout's `backend` block was added or removed.
    pub(super) former_tags: Vec<String>,
    pub storage: Storage,
}

impl StackIdentity {
    pub(crate) fn new(request: &Request<'_>) -> Result<Self, Diagnostic> {
        let (module, block) = (request.module, request.root.backend.as_ref());
        let workspace = module.workspace.as_str();
        let written = Backend::of_block(block, workspace);
        let kind = written.kind;
        let settings = effective_settings(request, kind)?;
        let constants = settings::extract(kind, &written.settings);
        let mut parameters = settings.clone();
        parameters.retain(|name, text| constants.get(&**name) != Some(&Some(text.clone())));
        let backend = Backend {
            settings: settings::to_object(&settings),
            ..written
        };
        let location = module.location();
        let reference = backend.identity(Path::new(&location)).unwrap_or_default();
        let state = state(&backend, &settings, &reference);
        let (place, mut bases) = place(request)?;
        let is_global = !reference.is_empty() && is_unique(kind, &settings);
        let local_file = backend.local_path().ok().filter(|_| kind == "local");
        let storage = storage(module, local_file.as_ref().map(Path::new), is_global)?;
        let distant = local_file.filter(|_| !request.is_local);
        let distant = distant.and_then(|file| StackKey::of_distant_file(module, Path::new(&file)));
        let scope = if is_global { Scope::Global } else { place };
        let written = StackKey { scope, state };
        let unversioned = StackKey {
            scope: Scope::Directory(module.home().display().to_string()),
            ..written.clone()
        };
        let mut identity = Self {
            unversioned_tag: unversioned.tag(),
            storage,
            backend: block.map(|_| written.state[0].clone()),
            resolved: distant.unwrap_or_else(|| written.clone()),
            written,
            reference,
            is_parameterized: !parameters.is_empty(),
            source: module.with_workspace(if request.is_local { "." } else { &location }, '@'),
            former_prefix: former_prefix(request, &location),
            names: Vec::new(),
            declared_name: None,
            module: module.clone(),
            legacy_name: module.stack_name(&module.directory_name()),
            is_local: request.is_local,
            last_applied: None,
            // `init` reports a damaged record.
            former_tags: (Initialized::read(request.environment).unwrap_or_default())
                .former_tags(block.is_some(), workspace),
        };
        identity.last_applied = last_identity(request.environment, &identity, &module.directory);
        if storage == Storage::Cache && terragrunt::unit(&module.directory).is_none() {
            // Only the backend tells which unit uses this copy.
            (bases, parameters) = (vec!["unit".to_owned()], settings.clone());
        }
        let name = module.stack_name(&bases[0]);
        let labelled =
            |settings| label(kind, settings, &name).map(|label| format!("{name}-{label}"));
        let digest = &identity.tag()[IDENTITY_TAG.len()..][..NAME_DIGEST_CHARS];
        let names = [
            Some(labelled(&parameters).unwrap_or_else(|| name.clone())),
            labelled(&settings),
        ];
        let longer = bases[1..].iter().map(|base| module.stack_name(base));
        let names = names.into_iter().flatten().chain(longer);
        identity.names = names.chain([format!("{name}-{digest}")]).collect();
        Ok(identity)
    }

    /// Returns the name of a new stack, unless another stack has that name.
    pub fn default_name(&self) -> &str {
        &self.new_names()[0]
    }

    /// Returns the names that a new stack can get, in order of preference.
    pub(super) fn new_names(&self) -> &[String] {
        match &self.declared_name {
            Some(name) => std::slice::from_ref(name),
            None => &self.names,
        }
    }

    /// Makes `name` the only name that a new stack can get.
    pub fn set_name(&mut self, name: String) {
        self.declared_name = Some(name);
    }

    /// Returns whether [`Self::default_name`] comes from the directory, and not from the user.
    pub fn has_derived_name(&self) -> bool {
        self.declared_name.is_none()
    }

    /// Returns the canonical directory that stands for the root module, and the workspace.
    pub fn root(&self) -> (&Path, &str) {
        (self.module.home(), &self.module.workspace)
    }

    /// Returns whether the backend lacks a setting that selects the state, as it does before `init`.
    pub fn is_incomplete(&self) -> bool {
        self.reference.is_empty()
    }

    /// Returns a digest of the backend's settings and the workspace.
    pub(crate) fn state_digest(&self) -> String {
        self.written.digest(&Scope::Global, "")
    }

    /// Returns whether this checkout records an apply with this backend and workspace.
    pub(crate) fn was_applied(&self) -> bool {
        self.last_applied.is_some()
    }

    pub(super) fn keys(&self) -> [StackKey; 2] {
        [self.written.clone(), self.resolved.clone()]
    }

    /// Returns a file name that is unique to the backend, the workspace and `directory`.
    pub(crate) fn record_name(&self, directory: &Path) -> String {
        (self.written).digest(&Scope::Directory(directory.display().to_string()), "")
    }

    /// Returns whether the stack `name`, which has the identity `tag`, belongs to this identity.
    pub(crate) fn owns(&self, name: &str, tag: &str) -> bool {
        tag == self.tag() || tag == self.written_tag() || tag == self.named_tag(name)
    }

    /// Returns the tag of the stack that commands select without `--stack`.
    pub(crate) fn tag(&self) -> String {
        self.resolved.tag()
    }

    /// Returns [`Self::tag`] as release 0.3.0 computed it.
    pub(crate) fn written_tag(&self) -> String {
        self.written.tag()
    }

    pub(super) fn named_tag(&self, name: &str) -> String {
        self.written.named_tag(name)
    }

    pub(super) fn source_tag(&self) -> String {
        readable_tag(SOURCE_TAG, &self.source)
    }

    /// A digest replaces the start of a long state, so that the tags of two buckets still differ.
    pub(super) fn backend_tag(&self) -> Option<String> {
        let state = self.backend.as_ref()?;
        let mut prefix = BACKEND_TAG.to_owned();
        if prefix.len() + readable(state).len() > MAX_TAG_CHARS {
            prefix = format!("{prefix}{}...", &digest(&[state])[..NAME_DIGEST_CHARS]);
        }
        Some(readable_tag(&prefix, state))
    }
}

/// An absolute `location` also changes with the place of the checkout, which a CI system may choose
/// again for each job. Updating the stack for that would make every apply a change.
fn former_prefix(request: &Request<'_>, location: &str) -> Option<String> {
    let home = request.module.home();
    if request.is_local || terragrunt::is_cached(home) {
        None
    } else if location.starts_with('/') {
        Some(repository_root(home)?.display().to_string())
    } else {
        Some(String::new())
    }
}

/// Combines the backend block, the settings that `init` remembered, and environment variables.
fn effective_settings(request: &Request<'_>, kind: &str) -> Result<Settings, Diagnostic> {
    let workspace = request.module.workspace.as_str();
    let is_wanted = |name: &str| settings::is_identifying(kind, name);
    let block = backend_settings(
        request.root,
        request.inputs,
        request.host,
        workspace,
        is_wanted,
    );
    let block = block
        .map(|block| settings::extract(kind, &block))
        .unwrap_or_default();
    let known = block
        .iter()
        .filter_map(|(name, text)| Some(((*name).to_owned(), text.clone()?)));
    let mut settings: Settings = known.collect();
    // A partial block often has empty placeholders. Only a prefix can really be empty.
    let is_set = |name: &String, text: &mut String| !text.is_empty() || name.ends_with("prefix");
    settings.retain(is_set);
    init::apply(request, kind, &mut settings)?;
    settings.retain(is_set);
    let mut unknown = block.iter().filter(|(_, text)| text.is_none());
    if let Some((name, _)) = unknown.find(|(name, _)| !settings.contains_key(**name)) {
        let summary = format!("cannot select a stack, because the backend's `{name}` is not known");
        return Err(Diagnostic::error(summary).with_detail(
            "The value must be a string that depends only on locals and on variables that are set \
             and are not sensitive. Set the variables, or run `anneal init -backend-config`.",
        ));
    }
    for (name, variables) in settings::identifying(kind) {
        if let Some(text) = variables
            .iter()
            .find_map(|name| request.environment.setting(name))
        {
            let text = settings::without_credentials(name, &text.to_string_lossy());
            settings.entry((*name).to_owned()).or_insert(text);
        }
    }
    if let Some(name) = settings.get("workspaces.name")
        && ![DEFAULT_WORKSPACE, name].contains(&workspace)
    {
        let summary =
            format!("the workspace {workspace} is selected, but the backend names {name}");
        let detail = "Unset TF_WORKSPACE, or change the `workspaces` block.";
        return Err(Diagnostic::error(summary).with_detail(detail));
    }
    Ok(settings)
}

/// Lists the values that distinguish a state from other states. The first value is readable.
fn state(backend: &Backend<'_>, settings: &Settings, reference: &str) -> Vec<String> {
    if backend.kind == "local" {
        let path = backend.local_path().unwrap_or_default();
        return vec![Backend::local_identity(&normalized(Path::new(&path)))];
    }
    if reference.is_empty() {
        let settings = settings.iter().map(|(name, text)| format!("{name}={text}"));
        let head = [
            format!("{}:{INCOMPLETE}", backend.kind),
            backend.workspace.to_owned(),
        ];
        return head.into_iter().chain(settings).collect();
    }
    // A bucket's name is unique within AWS, but another S3 service may use the same name.
    let endpoint = settings.get("endpoints.s3").or(settings.get("endpoint"));
    let endpoint = endpoint.map(|url| url_location(url).trim_end_matches('/'));
    let endpoint = endpoint.filter(|url| !url.ends_with(".amazonaws.com"));
    let kubeconfig = settings.get("config_path").map(String::as_str);
    let kubeconfig = kubeconfig.filter(|_| !settings.contains_key("host"));
    let parts = [Some(reference), endpoint, kubeconfig]
        .into_iter()
        .flatten();
    let parts = parts.map(str::to_owned);
    parts.chain(database_defaults(settings)).collect()
}

/// Returns the values from libpq's environment variables that `conn_str` does not override.
fn database_defaults(settings: &Settings) -> impl Iterator<Item = String> {
    let text = settings.get("conn_str").map_or("", String::as_str);
    let location = text.contains("://").then(|| url_location(text));
    let (authority, database) =
        location.map_or(("", ""), |it| it.split_once('/').unwrap_or((it, "")));
    let overridden = [
        ("host", !authority.is_empty()),
        ("port", authority.contains(':')),
        ("dbname", !database.is_empty()),
    ];
    overridden.into_iter().filter_map(move |(name, is_in_url)| {
        let value = settings.get(&format!("libpq.{name}"))?;
        let is_set = is_in_url || text.contains(&format!("{name}="));
        (!is_set).then(|| format!("{name}={value}"))
    })
}

/// Returns `false` if unrelated configurations may have the same settings, because the server is
/// whichever one the user's machine connects to, or because the setting that tells their states
/// apart has its default value until `init` sets it.
fn is_unique(kind: &str, settings: &Settings) -> bool {
    match kind {
        "local" | "swift" => false,
        "kubernetes" => settings.contains_key("host"),
        "consul" => settings.contains_key("address"),
        "gcs" | "oss" | "cos" => settings.contains_key("prefix") || settings.contains_key("key"),
        "pg" => settings.contains_key("schema_name"),
        _ => true,
    }
}

/// Classifies the place of the state. Fails for a copy in Terragrunt's cache if the identity would
/// change with the cache, or could be that of another unit.
fn storage(
    module: &Identity,
    local_file: Option<&Path>,
    is_global: bool,
) -> Result<Storage, Diagnostic> {
    let directory = &module.directory;
    let is_outside = |file: &Path| file.is_absolute() && !file.starts_with(directory);
    let is_elsewhere = local_file.is_none_or(is_outside);
    if !terragrunt::is_cached(directory) {
        return Ok(if is_elsewhere {
            Storage::Backend
        } else {
            Storage::Directory
        });
    }
    let is_stable = is_elsewhere && terragrunt::unit(directory).is_some();
    let is_in_cache = local_file.is_some_and(|file| file.is_absolute() && !is_elsewhere);
    if is_global || is_stable || (terragrunt::belongs_to_unit(directory) && !is_in_cache) {
        return Ok(Storage::Cache);
    }
    let summary = "cannot tell to which unit this copy in Terragrunt's cache belongs";
    let detail = "Give each unit a remote backend with its own key, or leave `download_dir` unset.";
    Err(Diagnostic::error(summary).with_detail(detail))
}

/// Returns the scope of the root module, and the module's names with more and more of its parent
/// directories. The names are the same in every clone.
fn place(request: &Request<'_>) -> Result<(Scope, Vec<String>), Diagnostic> {
    let (module, home) = (request.module, request.module.home());
    if request.is_local {
        return Ok((Scope::LocalState, vec![module.directory_name()]));
    }
    let remote = module
        .remote()
        .map_err(|error| Diagnostic::error(error.to_string()))?;
    // All environments have units with the same names, so a unit's name includes its parents.
    let is_unit = home != module.directory;
    let names = |path: &Path, unit_directories: usize, fallback: String| {
        let parts = path.iter().filter(|part| *part != "/");
        let parts = Vec::from_iter(parts.map(|part| part.to_string_lossy()));
        let least = if is_unit { unit_directories } else { 1 }.min(parts.len());
        let name = |count| match count {
            0 => fallback.clone(),
            _ => parts[parts.len() - count..].join("-"),
        };
        Vec::from_iter((least..=parts.len().min(NAME_DIRECTORIES)).map(name))
    };
    Ok(match remote {
        Some((remote, path)) => {
            let names = names(path, NAME_DIRECTORIES, remote.name().to_owned());
            (Scope::repository(&remote, path), names)
        }
        None => {
            let scope = Scope::Directory(home.display().to_string());
            (scope, names(home, 2, module.directory_name()))
        }
    })
}

/// Returns the words of the most specific setting that adds something to the stack's `name`. For
/// the name `web`, the key `web/prod.tfstate` gives `prod`.
fn label(kind: &str, settings: &Settings, name: &str) -> Option<String> {
    let is_separator = |character: char| !character.is_ascii_alphanumeric();
    let is_useful = |word: &&str| {
        !["", "terraform", "tfstate", "state", "http", "https"].contains(word)
            && !name.split(is_separator).any(|known| known == *word)
    };
    settings::identifying(kind)
        .iter()
        .rev()
        .filter(|(setting, _)| !setting.starts_with("endpoint"))
        .find_map(|(setting, _)| {
            let words = settings
                .get(*setting)?
                .split(is_separator)
                .filter(is_useful);
            let label = Vec::from_iter(words).join("-");
            let label =
                label[label.len().saturating_sub(MAX_LABEL_CHARS)..].trim_start_matches('-');
            (!label.is_empty()).then(|| label.to_owned())
        })
}

/// Replaces the characters that a tag cannot contain.
fn readable(text: &str) -> String {
    text.replace(|c: char| c == ',' || !c.is_ascii_graphic(), "_")
}

/// Builds a tag from the end of `text`. The tag need not be unique.
pub(super) fn readable_tag(prefix: &str, text: &str) -> String {
    let text = readable(text);
    let excess = (prefix.len() + text.len()).saturating_sub(MAX_TAG_CHARS);
    format!("{prefix}{}", &text[excess..])
}

/// Returns the identity tag with which `directory` was last applied to the state of `identity`, even
/// if the directory has been moved since. The `origin` module reports a damaged record.
fn last_identity(
    environment: &Environment,
    identity: &StackIdentity,
    directory: &Path,
) -> Option<String> {
    let records = environment.path(data_dir(environment).join(RECORDS));
    let read = |file: &Path| serde_json::from_slice::<Json>(&fs::read(file).ok()?).ok();
    let moved = || {
        fs::read_dir(&records).ok()?.flatten().find_map(|entry| {
            let record = read(&entry.path())?;
            let former = Path::new(record["directory"].as_str()?);
            // The original of a copied directory still has the record.
            let original = former
                .join(data_dir(environment))
                .join(RECORDS)
                .join(entry.file_name());
            (entry.file_name() == *identity.record_name(former) && !original.exists())
                .then_some(record)
        })
    };
    let record = read(&records.join(identity.record_name(directory))).or_else(moved)?;
    record["identity"].as_str().map(str::to_owned)
}
