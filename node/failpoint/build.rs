//! Checks for the tools needed to build the workspace's C and C++ dependencies, and prints the
//! packages to install if any are missing. Otherwise the build would fail with an obscure panic in
//! a dependency's build script.
//!
//! The check lives in this crate because it has no dependencies, so it is built before the RocksDB
//! bindings, and because the client, which needs no C++, does not contain it.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio, exit},
};

/// The value of `ROCKSDB_LIB_DIR` in `.cargo/config.toml`, with which `anneal-store` compiles RocksDB.
const USE_CACHE: &str = "/nonexistent/anneal-cache";
/// The major version of RocksDB that the `rocksdb` crate is written for.
const ROCKSDB_MAJOR: u32 = 11;

fn main() {
    let mut missing = Vec::new();
    if !has_compiler("CC", "cc") {
        missing.push(("a C compiler", "gcc"));
    }
    if !has_compiler("CXX", "c++") {
        missing.push(("a C++ compiler", "g++"));
    }
    if !has_libclang() {
        missing.push(("libclang", "libclang-dev"));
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
    let uses_own_rocksdb = env::var_os("ROCKSDB_LIB_DIR").is_some_and(|dir| dir != USE_CACHE);
    if uses_own_rocksdb && own_rocksdb_major().is_none_or(|major| major < ROCKSDB_MAJOR) {
        eprintln!(
            "ROCKSDB_LIB_DIR is set, but ROCKSDB_INCLUDE_DIR does not contain the headers of \
             RocksDB {ROCKSDB_MAJOR} or later. Unset both variables to compile the bundled RocksDB."
        );
        exit(1);
    }
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    println!("cargo::rerun-if-env-changed=ROCKSDB_INCLUDE_DIR");
}

/// Reads the major version from the headers in `ROCKSDB_INCLUDE_DIR`.
fn own_rocksdb_major() -> Option<u32> {
    let headers = PathBuf::from(env::var_os("ROCKSDB_INCLUDE_DIR")?);
    let header = fs::read_to_string(headers.join("rocksdb/version.h")).ok()?;
    let mut lines = header.lines();
    let major = lines.find_map(|line| line.strip_prefix("#define ROCKSDB_MAJOR "))?;
    major.trim().parse().ok()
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
