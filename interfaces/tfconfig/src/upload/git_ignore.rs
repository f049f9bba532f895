//! Keeps the files that Git ignores, such as `.env`, out of an upload unless the configuration may
//! need them. Members and saved plans would otherwise hold the user's own credentials.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use anneal_hcl_config::Config;
use anneal_hcl_syntax::{Diagnostic, Diagnostics, printable};
use anneal_proto::v1::VariableSource;

use super::ignore::{Rules, names_below};
use super::normalized;
use super::scripts::{file_name, mentioned_names};
use super::walk::{IGNORE_FILE, Selection};

/// Maximum length of a string that is checked for being a path, in bytes.
const MAX_PATH_BYTES: usize = 1024;
/// Maximum number of paths that the warning names.
const MAX_LISTED: usize = 5;
/// Maximum size of a file that is searched for a private key, in bytes. A key with its certificates
/// fits, but a bundled program that parses keys does not.
const MAX_KEY_BYTES: u64 = 32 << 10;
/// The text that marks a private key in the formats of PEM, OpenPGP, PuTTY, age and kubeconfig.
const KEY_MARKERS: [&str; 5] = [
    "PRIVATE KEY-----",
    "PRIVATE KEY BLOCK-----",
    "PuTTY-User-Key-File-",
    "AGE-SECRET-KEY-",
    "client-key-data:",
];
/// The parts of a file name that suggest credentials, as in `prod.env` or `id_rsa`.
const CREDENTIAL_WORDS: &str = "credential creds ecdsa ed25519 env jks key kubeconfig openrc p12 \
    password pem pfx private rsa secret token";
/// The names of credentials inside an ignored directory. [`CREDENTIAL_WORDS`] would also match
/// parts of a build product, such as `token.js`.
const CREDENTIAL_FILES: &str = ".env .env.local .netrc .pgpass credentials kubeconfig";
const CREDENTIAL_EXTENSIONS: &str = "env key p12 pfx";
/// Source code contains [`KEY_MARKERS`] in order to parse keys.
const SOURCE_EXTENSIONS: &str = "cjs go html java js map md mjs php py rb sh ts";
/// Directories of published packages, whose keys are test data.
const PACKAGE_DIRECTORIES: &str = "node_modules site-packages vendor";
/// Hidden paths that hold no credentials, and that a packed directory may contain.
const HIDDEN_PRODUCTS: &str = ".aws-sam .build .dist .ds_store .next .nuxt .open-next .output \
    .python_packages .svelte-kit .webpack .well-known";

/// The `.gitignore` files of a repository, each read once.
#[derive(Default)]
pub(super) struct GitIgnore(BTreeMap<PathBuf, Rules>);

impl GitIgnore {
    /// Returns whether a rule matches `name` itself. `repository` and `name` are relative to `top`.
    pub(super) fn ignores(
        &mut self,
        (top, repository): (&Path, &Path),
        name: &Path,
        is_directory: bool,
    ) -> bool {
        let parents = name.ancestors().skip(1);
        let mut parents = parents.take_while(|parent| parent.starts_with(repository));
        let decision = parents.find_map(|parent| {
            let rules = self.0.entry(parent.to_owned());
            let rules = rules.or_insert_with(|| read_rules(&top.join(parent)));
            rules.ignores_entry(&names_below(parent, name), is_directory)
        });
        decision == Some(true)
    }
}

/// Reads the `.gitignore` of `directory`. A `!` rule in `.terraformignore` overrides that file.
fn read_rules(directory: &Path) -> Rules {
    let read = |name| fs::read_to_string(directory.join(name)).unwrap_or_default();
    let (git, terraform) = (read(".gitignore"), read(IGNORE_FILE));
    let kept = terraform.lines().filter(|line| line.starts_with('!'));
    Rules::parse(&Vec::from_iter(git.lines().chain(kept)).join("\n"))
}

/// Adds the ignored paths that the configuration may read, although the scan did not find them.
/// `root` is the name of the root module. Returns warnings about the paths that were guessed.
pub(super) fn add_needed(
    selection: &mut Selection,
    root: &Path,
    config: &Config,
    variables: &[VariableSource],
) -> Result<Diagnostics, Diagnostic> {
    if selection.git_ignored.is_empty() {
        return Ok(Vec::new());
    }
    for node in config.modules() {
        selection.add_ignored(&normalized(&root.join(&*node.directory)), true)?;
        for source in &node.module.sources {
            add_strings(selection, root, source.text(), &node.directory)?;
        }
    }
    for source in variables {
        add_strings(selection, root, &source.text, ".")?;
    }
    if !selection.has_unknown_path && !runs_programs(config) {
        return Ok(Vec::new());
    }
    let mut unnamed = Vec::from_iter(selection.git_ignored.iter().cloned());
    unnamed.retain(|name| selection.has_unread(name));
    let mut withheld = unnamed.clone();
    withheld.retain(|name| is_personal(name) || has_private_key(&selection.top.join(name)));
    let mentioned = mentioned_names(selection);
    withheld.retain(|name| !mentioned.contains(file_name(name)));
    unnamed.retain(|name| withheld.binary_search(name).is_err());
    let needed = BTreeSet::from_iter(selection.files.keys().cloned());
    for name in &unnamed {
        selection.add_path(name)?;
    }
    for name in nested_credentials(selection, &needed) {
        selection.remove(&name)?;
        withheld.push(name);
    }
    unnamed.retain(|name| selection.is_uploaded(name));
    let warnings = [warning("contains", &unnamed), warning("omits", &withheld)];
    Ok(warnings.into_iter().flatten().collect())
}

/// Returns the credentials that came with an ignored directory, and are not among the `needed` files.
/// A command that names a directory may copy all of its files, so these stay in the upload.
fn nested_credentials(selection: &Selection, needed: &BTreeSet<PathBuf>) -> Vec<PathBuf> {
    let mentioned = mentioned_names(selection);
    let is_wanted = |path: &Path| {
        let (name, mut ancestors) = (file_name(path), path.ancestors());
        (mentioned.contains(name) || has_word(PACKAGE_DIRECTORIES, name))
            && ancestors.any(|ancestor| selection.git_ignored.contains(ancestor))
    };
    let guessed = selection
        .files
        .keys()
        .filter(|name| !needed.contains(*name) && !name.ancestors().any(is_wanted));
    let found = guessed.filter(|name| {
        let extension = name.extension().and_then(OsStr::to_str).unwrap_or_default();
        !has_word(SOURCE_EXTENSIONS, extension)
            && (has_word(CREDENTIAL_FILES, file_name(name))
                || has_word(CREDENTIAL_EXTENSIONS, extension)
                || has_private_key(&selection.top.join(name)))
    });
    found.cloned().collect()
}

fn has_word(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

/// Returns whether an ignored path is hidden, or is named like credentials. Other ignored paths are
/// usually build products, which a program may open without naming them.
fn is_personal(name: &Path) -> bool {
    let name = file_name(name).to_ascii_lowercase();
    let is_credential = |part: &str| {
        let mut words = CREDENTIAL_WORDS.split(' ');
        words.any(|word| matches!(part.strip_prefix(word), Some("" | "s")))
    };
    let is_package = matches!(name.rsplit('.').next(), Some("gz" | "jar" | "tgz" | "zip"));
    let is_product = has_word(HIDDEN_PRODUCTS, &name);
    (name.starts_with('.') && !is_product)
        || (!is_package && name.split(['.', '-', '_']).any(is_credential))
}

fn has_private_key(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|file| file.is_file() && file.len() <= MAX_KEY_BYTES)
        && fs::read_to_string(path)
            .is_ok_and(|text| KEY_MARKERS.iter().any(|marker| text.contains(marker)))
}

/// Adds the ignored paths that the strings in `text` spell out. Any argument may be a path to a
/// provider. A plain word that matches a directory does not count, because it is more likely a name.
fn add_strings(
    selection: &mut Selection,
    root: &Path,
    text: &str,
    module: &str,
) -> Result<(), Diagnostic> {
    let is_path = |string: &&str| string.len() <= MAX_PATH_BYTES && !string.contains('\n');
    for string in text.split('"').filter(is_path) {
        let path = string.replace("${path.module}", module);
        let path = path.replace("${path.root}", ".");
        selection.add_ignored(&normalized(&root.join(&path)), path.contains('/'))?;
    }
    Ok(())
}

/// Returns whether the configuration runs a program, which may open any file.
pub(super) fn runs_programs(config: &Config) -> bool {
    config.modules().any(|node| {
        let mut removed = node.module.removed.iter();
        removed.any(|block| !block.provisioners.is_empty())
            || node.module.resources.values().any(|resource| {
                !resource.provisioners.is_empty()
                    || matches!(resource.address.implied_provider(), "external" | "shell")
            })
    })
}

fn warning(verb: &str, names: &[PathBuf]) -> Option<Diagnostic> {
    let listed = names.iter().take(MAX_LISTED);
    let listed = Vec::from_iter(listed.map(|name| printable(&name.to_string_lossy())));
    let mut listed = listed.join(", ");
    if let others @ 1.. = names.len().saturating_sub(MAX_LISTED) {
        listed = format!("{listed} and {others} more");
    }
    let summary = format!("the upload {verb} paths that Git ignores: {listed}");
    let detail = "The configuration runs a program or has a path that is not known yet, and so may \
        need these paths. List each in .terraformignore: `PATH` omits the path, and `!PATH` sends \
        the path to the cluster and to every saved plan.";
    (!names.is_empty()).then(|| Diagnostic::warning(summary).with_detail(detail))
}

#[cfg(test)]
mod tests {
    #[test]
    fn hidden_build_directory_is_not_personal() {
        let names = ["web/.next", ".DS_Store", "dist", ".aws", "web/.env"];
        let personal = names.map(|name| super::is_personal(name.as_ref()));
        assert_eq!(personal, [false, false, false, true, true]);
    }
}
