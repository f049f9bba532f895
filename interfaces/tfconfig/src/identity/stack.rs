//! Derives the identity of a stack from the effective settings of its backend.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;

use anneal_hcl_config::backend::{Backend, normalized, url_location};
use anneal_hcl_config::{InputValues, Module, backend_settings};
use anneal_hcl_functions::Host;
use anneal_hcl_syntax::Diagnostic;

use super::repository::Remote;
use super::settings::{self, Settings};
use super::{
    BACKEND_TAG, DEFAULT_WORKSPACE, IDENTITY_TAG, Identity, SOURCE_TAG, Storage, digest, init,
    terragrunt,
};

/// The directory that records the last apply of each stack, within the data directory.
pub(crate) const RECORDS: &str = "anneal-applied";

/// Maximum number of characters in a stack's tag.
pub(super) const MAX_TAG_CHARS: usize = 80;

/// Maximum number of characters that a backend's settings add to a stack's name.
const MAX_LABEL_CHARS: usize = 40;

/// Number of digest characters that make a stack's name unique.
const NAME_DIGEST_CHARS: usize = 8;

/// Number of directories in the name of a Terragrunt unit's stack. Units are commonly nested as
/// `ACCOUNT/REGION/ENVIRONMENT/UNIT`.
const UNIT_NAME_DIRECTORIES: usize = 4;

/// Marks an identity that includes the stack's name.
pub(super) const NAMED: &str = "named:";

/// Stands for the state of a backend whose settings do not name one.
pub(super) const INCOMPLETE: &str = "(incomplete)";

/// The inputs of [`StackIdentity::new`].
pub(crate) struct Request<'a> {
    pub(crate) module: &'a Identity,
    pub(crate) root: &'a Arc<Module>,
    pub(crate) inputs: &'a InputValues,
    pub(crate) host: &'a dyn Host,
    pub(crate) data_dir: &'a Path,
    pub(crate) environment: &'a dyn Fn(&str) -> Option<OsString>,
    /// Whether the stack is in the local state, which is stored inside the module's directory.
    pub(crate) is_local: bool,
}

/// Determines which stack a configuration belongs to. Contains no credentials.
#[derive(Clone, Debug)]
pub struct StackIdentity {
    /// The backend and the workspace.
    state: Vec<String>,
    pub(super) scope: Scope,
    pub(super) module: Identity,
    /// The state that `terraform_remote_state` would name, or empty if settings are missing.
    pub reference: String,
    /// The state in the form for messages. `None` without a backend block.
    pub(crate) backend: Option<String>,
    /// Whether an identifying setting is not a constant in the backend block. One directory can
    /// then have several environments.
    pub(super) is_parameterized: bool,
    /// The identifying settings that are constants in the backend block.
    constants: Vec<String>,
    /// The addresses of the resources and module calls in the root module.
    pub(super) blocks: BTreeSet<String>,
    /// The readable location and workspace.
    source: String,
    /// The names for a new stack, in order of preference.
    pub(super) names: Vec<String>,
    /// The default name of a stack that was created before stacks had identities.
    pub(super) legacy_name: String,
    pub(super) is_local: bool,
    /// The identity tag of the stack that this checkout last applied with this backend and workspace.
    pub(super) last_applied: Option<String>,
    pub storage: Storage,
}

/// The place within which [`StackIdentity::state`] is unique.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// The settings of a remote backend name the state completely.
    Global,
    /// The directory of the local state, wherever that directory is moved.
    LocalState,
    /// A repository's address and a path in the repository.
    Repository(String),
    /// An absolute path that is not in a Git repository with a remote.
    Directory(String),
}

impl Scope {
    pub(super) fn repository(remote: &Remote, path: &Path) -> Self {
        Self::Repository(format!("{}//{}", remote.address(), path.display()))
    }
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
        let (place, mut base) = place(request)?;
        let is_global = !reference.is_empty() && is_unique(kind, &settings);
        let local_file = backend.local_path().ok().filter(|_| kind == "local");
        let storage = storage(module, local_file.as_ref().map(Path::new), is_global)?;
        let resources = request.root.resources.keys().map(ToString::to_string);
        let calls = request
            .root
            .module_calls
            .keys()
            .map(|name| format!("module.{name}"));
        let mut identity = Self {
            blocks: resources.chain(calls).collect(),
            storage,
            backend: block.map(|_| state[0].clone()),
            state,
            scope: if is_global { Scope::Global } else { place },
            module: module.clone(),
            reference,
            is_parameterized: !parameters.is_empty(),
            constants: constants.into_values().flatten().collect(),
            source: module.with_workspace(if request.is_local { "." } else { &location }, '@'),
            names: Vec::new(),
            legacy_name: module.stack_name(&module.directory_name()),
            is_local: request.is_local,
            last_applied: None,
        };
        let record_name = identity.record_name(&module.directory);
        identity.last_applied = last_identity(request.data_dir, &record_name);
        if storage == Storage::Cache && terragrunt::unit(&module.directory).is_none() {
            // Only the backend tells which unit uses this copy.
            (base, parameters) = ("unit".to_owned(), settings.clone());
        }
        let name = module.stack_name(&base);
        let labelled =
            |settings| label(kind, settings, &name).map(|label| format!("{name}-{label}"));
        let digest = &identity.tag()[IDENTITY_TAG.len()..][..NAME_DIGEST_CHARS];
        let names = [
            Some(labelled(&parameters).unwrap_or_else(|| name.clone())),
            labelled(&settings),
            Some(format!("{name}-{digest}")),
        ];
        identity.names = names.into_iter().flatten().collect();
        Ok(identity)
    }

    /// Returns the name of a new stack, unless another stack has that name.
    pub fn default_name(&self) -> &str {
        &self.names[0]
    }

    /// Returns whether the backend lacks a setting that selects the state, as it does before `init`.
    pub fn is_incomplete(&self) -> bool {
        self.reference.is_empty()
    }

    /// Returns a digest of the backend's settings and the workspace.
    pub(crate) fn state_digest(&self) -> String {
        self.digest(&Scope::Global, "")
    }

    /// Returns a file name that is unique to the backend, the workspace and `directory`.
    pub(crate) fn record_name(&self, directory: &Path) -> String {
        self.digest(&Scope::Directory(directory.display().to_string()), "")
    }

    /// Returns whether the stack `name`, which has the identity `tag`, belongs to this identity.
    pub(crate) fn owns(&self, name: &str, tag: &str) -> bool {
        tag == self.tag() || tag == self.named_tag(name)
    }

    /// Returns the tag of the stack that commands select without `--stack`.
    pub(crate) fn tag(&self) -> String {
        format!("{IDENTITY_TAG}{}", self.digest(&self.scope, ""))
    }

    /// Returns the tag of a stack that only `--stack NAME` selects. Outside a repository, the name
    /// takes the place of the absolute path, which may differ for every job.
    pub(super) fn named_tag(&self, name: &str) -> String {
        let scope = match &self.scope {
            Scope::Directory(_) => &Scope::Directory(String::new()),
            scope => scope,
        };
        format!("{IDENTITY_TAG}{NAMED}{}", self.digest(scope, name))
    }

    /// Stacks store this digest, so its inputs must never change.
    fn digest(&self, scope: &Scope, name: &str) -> String {
        let (kind, place) = match scope {
            Scope::Global => ("global", ""),
            Scope::LocalState => ("local", ""),
            Scope::Repository(place) => ("repository", place.as_str()),
            Scope::Directory(place) => ("directory", place.as_str()),
        };
        let state = self.state.iter().map(String::as_str);
        digest(&Vec::from_iter(
            [kind, place, name].into_iter().chain(state),
        ))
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

    /// Returns whether other parameters alone may select the state that a stack's `tags` name.
    /// Otherwise, the backend block was added or edited, or its server has another address.
    pub(super) fn may_be_other_environment(&self, tags: &[String]) -> bool {
        let find = |prefix| tags.iter().find(|tag| tag.starts_with(prefix));
        let Some((ours, theirs)) = self.backend_tag().zip(find(BACKEND_TAG)) else {
            // The backend of a legacy stack is unknown. Any other stack has no backend block.
            return self.is_parameterized && find(IDENTITY_TAG).is_none();
        };
        // A full tag may have lost its start, which names the backend's type and bucket.
        let is_whole = ours.len().max(theirs.len()) < MAX_TAG_CHARS;
        let is_other_kind = is_whole && ours.split(':').next() != theirs.split(':').next();
        let is_alias = ours == *theirs && !self.is_incomplete();
        let delimited = |text: &str| format!("/{}/", text.replace([':', '='], "/"));
        let (ours, theirs) = (delimited(&ours), delimited(theirs));
        let mut constants = self.constants.iter().map(|text| delimited(&readable(text)));
        let is_edited =
            constants.any(|constant| ours.contains(&constant) && !theirs.contains(&constant));
        self.is_parameterized && !(is_edited || is_other_kind || is_alias)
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
            .find_map(|name| (request.environment)(name))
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

/// Returns the scope of the root module, and the module's name, which is the same in every clone.
fn place(request: &Request<'_>) -> Result<(Scope, String), Diagnostic> {
    let module = request.module;
    if request.is_local {
        return Ok((Scope::LocalState, module.directory_name()));
    }
    let remote = module
        .remote()
        .map_err(|error| Diagnostic::error(error.to_string()))?;
    // All environments have units with the same names, so a unit's name includes its parents.
    let is_unit = module.home() != module.directory;
    let name = |path: &Path, directories| {
        let names = Vec::from_iter(path.iter().map(|name| name.to_string_lossy()));
        let count = if is_unit { directories } else { 1 };
        names[names.len().saturating_sub(count)..].join("-")
    };
    let Some((remote, path)) = remote else {
        let home = module.home();
        let name = home.file_name().map(|_| name(home, 2));
        let scope = Scope::Directory(home.display().to_string());
        return Ok((scope, name.unwrap_or_else(|| module.directory_name())));
    };
    let scope = Scope::repository(&remote, path);
    let name = path.file_name().map(|_| name(path, UNIT_NAME_DIRECTORIES));
    Ok((scope, name.unwrap_or_else(|| remote.name().to_owned())))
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
pub(super) fn readable(text: &str) -> String {
    text.replace(|c: char| c == ',' || !c.is_ascii_graphic(), "_")
}

/// Builds a tag from the end of `text`. The tag need not be unique.
pub(super) fn readable_tag(prefix: &str, text: &str) -> String {
    let text = readable(text);
    let excess = (prefix.len() + text.len()).saturating_sub(MAX_TAG_CHARS);
    format!("{prefix}{}", &text[excess..])
}

/// Returns the identity tag in the record `name`. The `origin` module reports a damaged record.
fn last_identity(data_dir: &Path, name: &str) -> Option<String> {
    let bytes = std::fs::read(data_dir.join(RECORDS).join(name)).ok()?;
    let record: serde_json::Value = serde_json::from_slice(&bytes).ok()?;
    record["identity"].as_str().map(str::to_owned)
}
