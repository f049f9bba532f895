//! Compiles RocksDB once per machine, for builds from a checkout.
//!
//! `librocksdb-sys` compiles its 340 source files one by one, in every target directory and for
//! every profile. `.cargo/config.toml` turns that off. This script instead compiles the same
//! sources in a few large units, which parses the shared headers less often, and keeps the library
//! in the user's cache directory. `cargo install --git` does not read `.cargo/config.toml`, so
//! there this script does nothing.

use std::{
    env,
    fs::{self, File},
    hash::{DefaultHasher, Hash, Hasher},
    io,
    path::{Path, PathBuf},
    time::SystemTime,
};

/// The value of `ROCKSDB_LIB_DIR` in `.cargo/config.toml`.
const USE_CACHE: &str = "/nonexistent/anneal-cache";
/// Number of translation units. Fewer units take less CPU time, but each needs more memory: with
/// this value, up to 2.5 GiB.
const UNITS: usize = 8;
const LIBRARY: &str = "librocksdb.a";
const SNAPPY_SOURCES: [&str; 2] = ["snappy/snappy.cc", "snappy/snappy-sinksource.cc"];
/// The definitions that `librocksdb-sys` uses on Linux.
const DEFINITIONS: [&str; 11] = [
    "NDEBUG",
    "SNAPPY",
    "HAVE_ALIGNED_NEW",
    "HAVE_UINT128_EXTENSION",
    "OS_LINUX",
    "ROCKSDB_PLATFORM_POSIX",
    "ROCKSDB_LIB_IO_POSIX",
    "ROCKSDB_SCHED_GETCPU_PRESENT",
    "ROCKSDB_AUXV_GETAUXVAL_PRESENT",
    "ROCKSDB_FALLOCATE_PRESENT",
    "ROCKSDB_RANGESYNC_PRESENT",
];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    if env::var_os("ROCKSDB_LIB_DIR").is_none_or(|directory| directory != USE_CACHE) {
        return Ok(());
    }
    let package = PathBuf::from(cargo_variable("DEP_ROCKSDB_CARGO_MANIFEST_DIR"));
    let build = configure(&package);
    let (directory, _lock) = lock_directory(&cache_key(&build, &package)?)?;
    let library = directory.join(LIBRARY);
    if !library.exists() {
        compile(build, &package, &directory)?;
    }
    println!("cargo::rerun-if-changed={}", library.display());
    println!("cargo::rustc-link-search=native={}", directory.display());
    Ok(())
}

fn cargo_variable(name: &str) -> String {
    env::var(name).unwrap_or_else(|_| panic!("Cargo did not set {name}"))
}

/// Returns the compiler settings. Tests and releases share an optimized library, because opening a
/// database dominates many tests. Only the demo's profile trades that speed for a shorter build.
fn configure(package: &Path) -> cc::Build {
    let is_demo = cargo_variable("PROFILE") == "release" && cargo_variable("OPT_LEVEL") == "0";
    let mut build = cc::Build::new();
    build
        .cpp(true)
        .std("c++20")
        .opt_level(if is_demo { 0 } else { 2 })
        .debug(false)
        .warnings(false)
        .cargo_metadata(false)
        .flags(["-include", "cstdint"])
        .includes(["", "rocksdb", "rocksdb/include", "snappy"].map(|path| package.join(path)));
    for name in DEFINITIONS {
        build.define(name, None);
    }
    build
}

/// Identifies the sources, the compiler and its arguments.
fn cache_key(build: &cc::Build, package: &Path) -> io::Result<String> {
    let release = fs::read(package.join("rocksdb/include/rocksdb/version.h"))?;
    let compiler = build.get_compiler();
    let version = compiler.to_command().arg("--version").output()?;
    let mut hasher = DefaultHasher::new();
    (release, SNAPPY_SOURCES).hash(&mut hasher);
    (cargo_variable("TARGET"), compiler.args(), version.stdout).hash(&mut hasher);
    Ok(format!("{:016x}", hasher.finish()))
}

/// Creates the directory for the library, and waits until no other build is using it. Falls back to
/// the target directory if the user has no writable cache.
fn lock_directory(key: &str) -> io::Result<(PathBuf, File)> {
    let lock = |root: PathBuf| {
        let directory = root.join("anneal/rocksdb").join(key);
        fs::create_dir_all(&directory)?;
        let file = File::create(directory.join("lock"))?;
        file.lock()?;
        Ok((directory, file))
    };
    env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .filter(|cache| cache.is_absolute())
        .or_else(|| Some(env::home_dir()?.join(".cache")))
        .and_then(|cache| lock(cache).ok())
        .map_or_else(|| lock(cargo_variable("OUT_DIR").into()), Ok)
}

/// Compiles the library into `directory`. An interrupted build leaves no library.
fn compile(mut build: cc::Build, package: &Path, directory: &Path) -> io::Result<()> {
    let work = directory.join("unfinished");
    if work.exists() {
        fs::remove_dir_all(&work)?;
    }
    fs::create_dir(&work)?;
    let list = fs::read_to_string(package.join("rocksdb_lib_sources.txt"))?;
    // The package has a generated copy of this file in its root.
    let sources: Vec<_> = list
        .split_whitespace()
        .map(|source| match source {
            "util/build_version.cc" => "build_version.cc",
            source => source,
        })
        .map(|source| format!("#include \"{source}\"\n"))
        .collect();
    for (number, includes) in sources.chunks(sources.len().div_ceil(UNITS)).enumerate() {
        let unit = work.join(format!("unit{number}.cc"));
        fs::write(&unit, includes.concat())?;
        build.file(unit);
    }
    // `librocksdb-sys` also compiles Snappy, but its copy precedes this library on the linker's
    // command line, where GNU ld does not find it.
    build.files(SNAPPY_SOURCES.map(|source| package.join(source)));
    build.out_dir(&work).compile(LIBRARY);

    let library = File::options().write(true).open(work.join(LIBRARY))?;
    // Cargo would take a library that is newer than the start of this script for a changed input.
    library.set_modified(SystemTime::UNIX_EPOCH)?;
    library.sync_all()?;
    fs::rename(work.join(LIBRARY), directory.join(LIBRARY))?;
    fs::remove_dir_all(work)
}
