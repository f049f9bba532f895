//! Looks for what C and C++ libraries below this workspace are built with, and says in one sentence what to install where something is
//! missing. Without it, cargo would end with the panic of one of their build scripts.
//!
//! It belongs to this crate since others stand on it and it on no other: so it comes before the bindings of RocksDB.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio, exit},
};

fn main() {
    let mut missing = Vec::new();
    if !runs("CC", "cc") {
        missing.push(("a C compiler", "gcc"));
    }
    if !has_libclang() {
        missing.push(("libclang", "libclang1-14 libclang-common-14-dev"));
    }
    match env::var_os("ROCKSDB_LIB_DIR") {
        Some(dir) if !has_library(Path::new(&dir), "librocksdb.", 0) => {
            missing.push((
                "RocksDB in the directory that ROCKSDB_LIB_DIR names",
                "librocksdb-dev",
            ));
        }
        // It is compiled then.
        None if !runs("CXX", "c++") => missing.push(("a C++ compiler", "g++")),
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

/// Whether a compiler is named by its variable, or starts.
fn runs(variable: &str, usual: &str) -> bool {
    let mut version = Command::new(usual);
    version
        .arg("--version")
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    env::var_os(variable).is_some() || version.status().is_ok()
}

/// Looks where the bindings' generator does.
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

/// Whether a directory, or one that is at most so deep in it, has a library whose file is called like this.
fn has_library(dir: &Path, start: &str, deep: u8) -> bool {
    entries(dir).into_iter().any(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_it = name.starts_with(start) && (name.contains(".so") || name.ends_with(".a"));
        is_it || deep > 0 && path.is_dir() && has_library(&path, start, deep - 1)
    })
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    let found = fs::read_dir(dir).into_iter().flatten().flatten();
    found.map(|entry| entry.path()).collect()
}
