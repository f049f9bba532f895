//! Tests that a missing build prerequisite produces a one-sentence error that names the package to
//! install.

use std::process::Command;

use tempfile::TempDir;

#[test]
fn missing_prerequisite_names_package_to_install() {
    let directory = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
    let check = directory.path().join("check");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../common/seal/build.rs");
    let compiler = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let mut compile = Command::new(compiler);
    compile
        .args(["--edition", "2024", source, "-o"])
        .arg(&check);
    assert!(compile.status().expect("rustc starts").success());
    let run = |variables: &[(&str, &str)]| {
        let mut run = Command::new(&check);
        run.env_remove("CC")
            .env_remove("CXX")
            .env_remove("ROCKSDB_LIB_DIR");
        let output = run.envs(variables.iter().copied()).output();
        let output = output.expect("the process starts");
        let stderr = String::from_utf8(output.stderr).expect("text");
        (output.status.code(), stderr)
    };
    let libclang = ("LIBCLANG_PATH", "/somewhere");
    assert_eq!(
        run(&[("PATH", "/nowhere"), libclang]),
        (
            Some(1),
            "Anneal can't be built without a C compiler and a C++ compiler. On Debian: apt-get install gcc g++\n".into()
        )
    );
    assert_eq!(
        run(&[("CC", "cc"), ("ROCKSDB_LIB_DIR", "/nowhere"), libclang]),
        (
            Some(1),
            "Anneal can't be built without the RocksDB library (not found in ROCKSDB_LIB_DIR). \
             On Debian: apt-get install librocksdb-dev\n"
                .into()
        )
    );
    assert_eq!(
        run(&[("CC", "cc"), ("CXX", "c++"), libclang]),
        (Some(0), String::new())
    );
}
