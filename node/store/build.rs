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
/// Prefixes of the sources in `utilities/` that Anneal never calls. The linker discards the C
/// bindings that refer to them, and reports an undefined symbol if one comes into use.
const UNUSED_UTILITIES: [&str; 14] = [
    "agg_merge/",
    "backup/",
    "blob_db/",
    "cache_dump_",
    "cassandra/",
    "env_mirror",
    "fault_injection_",
    "persistent_cache/",
    "simulator_cache/",
    "transactions/lock/",
    "transactions/optimistic_",
    "transactions/pessimistic_",
    "transactions/transaction_",
    "transactions/write_",
];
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
    let build = choose_build(&package)?;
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

/// Returns the compiler settings. Optimizing takes several times as long, so the demo and the tests
/// share an unoptimized library, unless a release build has already cached the optimized one.
fn choose_build(package: &Path) -> io::Result<cc::Build> {
    let optimized = configure(package, 2);
    let key = cache_key(&optimized, package)?;
    let is_cached = cache().is_some_and(|cache| cache.join(key).join(LIBRARY).exists());
    let is_release = cargo_variable("PROFILE") == "release" && cargo_variable("OPT_LEVEL") != "0";
    Ok(if is_release || is_cached {
        optimized
    } else {
        configure(package, 0)
    })
}

fn configure(package: &Path, opt_level: u32) -> cc::Build {
    let mut build = cc::Build::new();
    build
        .cpp(true)
        .std("c++20")
        .opt_level(opt_level)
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
    (release, SNAPPY_SOURCES, UNUSED_UTILITIES).hash(&mut hasher);
    (cargo_variable("TARGET"), compiler.args(), version.stdout).hash(&mut hasher);
    Ok(format!("{:016x}", hasher.finish()))
}

fn cache() -> Option<PathBuf> {
    env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .filter(|cache| cache.is_absolute())
        .or_else(|| Some(env::home_dir()?.join(".cache")))
        .map(|cache| cache.join("anneal/rocksdb"))
}

/// Creates the directory for the library, and waits until no other build is using it. Falls back to
/// the target directory if the user has no writable cache.
fn lock_directory(key: &str) -> io::Result<(PathBuf, File)> {
    let lock = |root: PathBuf| {
        let directory = root.join(key);
        fs::create_dir_all(&directory)?;
        let file = File::create(directory.join("lock"))?;
        file.lock()?;
        Ok((directory, file))
    };
    cache()
        .and_then(|cache| lock(cache).ok())
        .map_or_else(|| lock(cargo_variable("OUT_DIR").into()), Ok)
}

fn is_unused(source: &str) -> bool {
    source
        .strip_prefix("utilities/")
        .is_some_and(|name| UNUSED_UTILITIES.iter().any(|it| name.starts_with(it)))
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
        .collect();
    for (number, sources) in sources.chunks(sources.len().div_ceil(UNITS)).enumerate() {
        let includes: Vec<_> = sources
            .iter()
            .filter(|source| !is_unused(source))
            .map(|source| format!("#include \"{source}\"\n"))
            .collect();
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
