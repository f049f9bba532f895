//! Discovers the crates and files of the workspace. All paths are relative to the workspace root.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use serde_json::Value;

/// A member of the workspace.
pub(super) struct Crate {
    pub(super) name: String,
    pub(super) directory: PathBuf,
    /// The crate root files of the library and the binaries, such as `src/lib.rs` and
    /// `src/main.rs`.
    pub(super) roots: Vec<PathBuf>,
    /// Dependencies on other workspace crates, without dev and build dependencies.
    pub(super) dependencies: Vec<String>,
}

impl Crate {
    /// Returns the Rust files under the crate's `src/`.
    pub(super) fn sources(&self) -> Vec<PathBuf> {
        let directory = self.directory.join("src");
        if self.roots.is_empty() && !root().join(&directory).exists() {
            return Vec::new();
        }
        files(&directory, &["rs"])
    }
}

static METADATA: LazyLock<Value> = LazyLock::new(|| {
    let output = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()))
        .args(["metadata", "--no-deps", "--format-version=1", "--offline"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    serde_json::from_slice(&output.stdout).expect("cargo prints JSON")
});

pub(super) fn root() -> &'static Path {
    Path::new(string(&METADATA["workspace_root"]))
}

pub(super) fn crates() -> Vec<Crate> {
    let crates: Vec<_> = array(&METADATA["packages"]).map(parse_package).collect();
    assert!(!crates.is_empty(), "cargo lists no workspace members");
    crates
}

fn parse_package(package: &Value) -> Crate {
    let manifest = relative(Path::new(string(&package["manifest_path"])));
    let is_library_or_binary = |kind: &Value| kind == "lib" || kind == "bin";
    Crate {
        name: string(&package["name"]).to_owned(),
        directory: manifest.parent().expect("a directory").to_owned(),
        roots: array(&package["targets"])
            .filter(|target| array(&target["kind"]).any(is_library_or_binary))
            .map(|target| relative(Path::new(string(&target["src_path"]))))
            .collect(),
        dependencies: array(&package["dependencies"])
            .filter(|dependency| dependency["kind"].is_null() && dependency["path"].is_string())
            .map(|dependency| string(&dependency["name"]).to_owned())
            .collect(),
    }
}

fn string(value: &Value) -> &str {
    value.as_str().expect("a string in cargo's metadata")
}

fn array(value: &Value) -> impl Iterator<Item = &Value> {
    value
        .as_array()
        .expect("an array in cargo's metadata")
        .iter()
}

fn relative(path: &Path) -> PathBuf {
    let path = path.strip_prefix(root());
    path.expect("a path inside the workspace").to_owned()
}

pub(super) fn read(path: impl AsRef<Path>) -> String {
    let path = path.as_ref();
    fs::read_to_string(root().join(path))
        .unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()))
}

/// Returns the files under `directory` that have one of the extensions, sorted by path.
///
/// Hidden directories and Cargo's build directories are skipped.
pub(super) fn files(directory: &Path, extensions: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut pending = vec![directory.to_owned()];
    while let Some(directory) = pending.pop() {
        let entries = fs::read_dir(root().join(&directory))
            .unwrap_or_else(|error| panic!("cannot list {}: {error}", directory.display()));
        for entry in entries {
            let entry = entry.expect("a directory entry");
            let path = directory.join(entry.file_name());
            let file_type = entry.file_type().expect("a file type");
            let extension = path.extension().unwrap_or_default();
            if file_type.is_dir() && !is_ignored(&entry.path()) {
                pending.push(path);
            } else if file_type.is_file() && extensions.iter().any(|wanted| extension == *wanted) {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

fn is_ignored(directory: &Path) -> bool {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    let has_sibling_manifest = directory.with_file_name("Cargo.toml").exists();
    name.starts_with('.')
        || (name == "target" && has_sibling_manifest)
        || directory.join("CACHEDIR.TAG").exists()
}

/// Returns the part of a source file that precedes its first `#[cfg(test)]` module body.
pub(super) fn without_test_module(source: &str) -> &str {
    const MARKER: &str = "#[cfg(test)]\nmod ";
    let has_body = |start: &usize| {
        let declaration = source[start + MARKER.len()..].lines().next();
        declaration.is_some_and(|line| line.contains('{'))
    };
    let mut starts = source.match_indices(MARKER).map(|(start, _)| start);
    &source[..starts.find(has_body).unwrap_or(source.len())]
}

#[test]
fn test_module_declaration_does_not_hide_the_code_after_it() {
    let code = "#[cfg(test)]\nmod fakes;\nfn f() {}\n";
    let source = format!("{code}#[cfg(test)]\nmod tests {{\n}}\n");
    assert_eq!(without_test_module(&source), code);
}

/// `anneal` on crates.io is an unrelated project, and the public crates are used from Git.
#[test]
fn no_crate_can_be_published() {
    // Cargo reports `publish = false` as an empty list of registries.
    let violations: Vec<_> = array(&METADATA["packages"])
        .filter(|package| !package["publish"].as_array().is_some_and(Vec::is_empty))
        .map(|package| string(&package["manifest_path"]))
        .map(|manifest| format!("{manifest} lacks `publish.workspace = true`"))
        .collect();
    super::assert_no_violations(&violations);
}
