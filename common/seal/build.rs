//! Checks for the tools needed to build the workspace's C and C++ dependencies, and prints the
//! packages to install if any are missing. Otherwise the build would fail with an obscure panic in
//! a dependency's build script.
//!
//! The check lives in this crate because it has no workspace dependencies, so it is built before
//! the RocksDB bindings.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio, exit},
};

fn main() {
    let mut missing = Vec::new();
    if !has_compiler("CC", "cc") {
        missing.push(("a C compiler", "gcc"));
    }
    if !has_libclang() {
        missing.push(("libclang", "libclang1-14 libclang-common-14-dev"));
    }
    match env::var_os("ROCKSDB_LIB_DIR") {
        Some(dir) if !has_library(Path::new(&dir), "librocksdb.", 0) => {
            missing.push((
                "the RocksDB library (not found in ROCKSDB_LIB_DIR)",
                "librocksdb-dev",
            ));
        }
        // `ROCKSDB_LIB_DIR` is unset, so RocksDB will be built from source. That build needs a C++
        // compiler.
        None if !has_compiler("CXX", "c++") => missing.push(("a C++ compiler", "g++")),
        _ => {}
    }
    if !missing.is_empty() {
        let (names, packages): (Vec<_>, Vec<_>) = missing.into_iter().unzip();
        eprintln!(
            "Anneal can't be built without {}. On Debian: apt-get install {}",
            names.join(" and "),
            packages.join(" ")
        );
        exit(1);
    }
    println!("cargo::rerun-if-changed=build.rs");
}

/// Returns whether a compiler is available: either `variable` is set, or `default_command` can be
/// started.
fn has_compiler(variable: &str, default_command: &str) -> bool {
    let mut version = Command::new(default_command);
    version
        .arg("--version")
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    env::var_os(variable).is_some() || version.status().is_ok()
}

/// Searches for libclang in the same locations as bindgen.
fn has_libclang() -> bool {
    let named = env::var_os("LD_LIBRARY_PATH").unwrap_or_default();
    let named = env::split_paths(&named).any(|dir| has_library(&dir, "libclang", 0));
    let roots = ["/usr", "/usr/local"]
        .into_iter()
        .flat_map(|root| entries(Path::new(root)));
    let mut libraries = roots.filter(|dir| {
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with("lib") || name.starts_with("llvm")
    });
    env::var_os("LIBCLANG_PATH").is_some()
        || named
        || Command::new("llvm-config")
            .arg("--version")
            .stdout(Stdio::null())
            .status()
            .is_ok()
        || libraries.any(|dir| has_library(&dir, "libclang", 2))
}

/// Returns whether `dir`, or a subdirectory at most `depth` levels below, contains a library whose
/// file name starts with `prefix`.
fn has_library(dir: &Path, prefix: &str, depth: u8) -> bool {
    entries(dir).into_iter().any(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_match = name.starts_with(prefix) && (name.contains(".so") || name.ends_with(".a"));
        is_match || depth > 0 && path.is_dir() && has_library(&path, prefix, depth - 1)
    })
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    let found = fs::read_dir(dir).into_iter().flatten().flatten();
    found.map(|entry| entry.path()).collect()
}
