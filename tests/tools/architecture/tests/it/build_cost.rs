//! Guards against changes that make the tests slow to compile.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use serde_json::Value;

fn cargo(arguments: &[&str]) -> String {
    let output = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()))
        .args(arguments)
        .args(["--locked", "--offline"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    String::from_utf8(output.stdout).expect("cargo prints UTF-8")
}

/// Returns each dependency of the selected packages with its enabled features.
fn dependencies(selection: &[&str]) -> BTreeSet<String> {
    let tree = [
        "tree",
        "--all-features",
        "--prefix=none",
        "--format={p} [{f}]",
    ];
    cargo(&[&tree, selection].concat())
        .lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .filter(|line| !line.is_empty())
        .collect()
}

#[test]
fn dependency_features_match_the_workspace() {
    let workspace = dependencies(&["--workspace"]);
    let selected = dependencies(&["-p", "anneal-test-features"]);
    assert!(workspace.len() > 100, "{workspace:?}");
    // The selection may lack a crate of the workspace, but must not build one with fewer features.
    let is_ours = |line: &&String| line.starts_with("anneal");
    let external = workspace.difference(&selected).filter(|it| !is_ours(it));
    let ours = selected.difference(&workspace).filter(is_ours);
    let missing: Vec<_> = external.chain(ours).collect();
    assert!(
        missing.is_empty(),
        "`make test CRATE=…` would recompile these crates with other features. Add the dependency \
         that enables the features to tests/tools/features/Cargo.toml: {missing:#?}"
    );
}

#[test]
fn each_crate_has_at_most_one_integration_test_binary() {
    let metadata = cargo(&["metadata", "--no-deps", "--format-version=1"]);
    let metadata: Value = serde_json::from_str(&metadata).expect("cargo prints JSON");
    let packages = metadata["packages"].as_array().expect("packages");
    let (shared, extra): (Vec<_>, Vec<_>) = packages
        .iter()
        .flat_map(|package| package["targets"].as_array().expect("targets"))
        .filter(|target| target["kind"][0] == "test")
        .map(|target| target["src_path"].as_str().expect("a path"))
        .partition(|path| path.ends_with("/tests/it/main.rs"));
    assert!(!shared.is_empty());
    assert!(
        extra.is_empty(),
        "each of these files is linked as a separate binary. Make each one a module of the crate's \
         tests/it/main.rs: {extra:#?}"
    );
}

/// Returns whether a Rust file at or below `path` declares a test.
fn declares_tests(path: &Path) -> bool {
    if let Ok(entries) = path.read_dir() {
        return entries.flatten().any(|entry| declares_tests(&entry.path()));
    }
    let is_source = path.extension().is_some_and(|extension| extension == "rs");
    let is_test = |line: &str| {
        ["#[test]", "#[tokio::test"]
            .iter()
            .any(|it| line.trim().starts_with(it))
    };
    is_source && fs::read_to_string(path).unwrap().lines().any(is_test)
}

/// Without `test = false`, Cargo compiles a library twice, and links a program that runs nothing.
/// With that setting, the library's unit tests would silently not run.
#[test]
fn only_libraries_with_unit_tests_have_a_test_program() {
    let metadata = cargo(&["metadata", "--no-deps", "--format-version=1"]);
    let metadata: Value = serde_json::from_str(&metadata).expect("cargo prints JSON");
    let packages = metadata["packages"].as_array().expect("packages");
    let targets = packages
        .iter()
        .flat_map(|package| package["targets"].as_array().expect("targets"));
    let mut wrong = Vec::new();
    for library in targets.filter(|target| target["kind"][0] == "lib") {
        let root = Path::new(library["src_path"].as_str().expect("a path"));
        let has_tests = declares_tests(root.parent().expect("a directory"));
        if library["test"] != has_tests {
            wrong.push(format!(
                "{} needs `test = {has_tests}` in [lib]",
                library["name"]
            ));
        }
    }
    assert_eq!(wrong, Vec::<String>::new());
}

#[test]
fn tests_do_not_compile_a_second_tls_library() {
    let all = dependencies(&["--workspace"]);
    assert!(all.iter().any(|line| line.starts_with("ring ")), "{all:?}");
    let found: Vec<_> = all
        .iter()
        .filter(|line| line.starts_with("aws-lc"))
        .collect();
    assert!(found.is_empty(), "these take minutes to compile: {found:?}");
}

/// A file without a `mod` declaration is never compiled, so its tests would silently not run.
#[test]
fn every_integration_test_file_is_a_module() {
    let members = cargo(&["tree", "--workspace", "--depth=0", "--prefix=none"]);
    let crates = members.lines().filter_map(|line| line.split_once(" ("));
    let mut directories: Vec<_> = crates
        .map(|(_, path)| Path::new(path.trim_end_matches(')')).join("tests/it"))
        .filter(|directory| directory.is_dir())
        .collect();
    assert!(!directories.is_empty(), "{members}");
    while let Some(directory) = directories.pop() {
        let inside = ["main.rs", "mod.rs"].map(|name| directory.join(name));
        let parents = inside.into_iter().chain([directory.with_extension("rs")]);
        let parent: String = parents.flat_map(fs::read_to_string).collect();
        for entry in directory.read_dir().unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_stem().unwrap().to_str().unwrap();
            let is_source = path.extension().is_some_and(|extension| extension == "rs");
            if (is_source || path.is_dir()) && !["main", "mod"].contains(&name) {
                let item = format!("mod {name};");
                assert!(parent.contains(&item), "{path:?} needs `{item}`");
            }
            if path.is_dir() {
                directories.push(path);
            }
        }
    }
}
