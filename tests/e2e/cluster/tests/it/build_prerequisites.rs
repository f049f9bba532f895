//! Tests that a missing build prerequisite produces a one-sentence error that names the package to
//! install.

use std::{fs, os::unix::fs::symlink, process::Command};

use tempfile::TempDir;

#[test]
fn missing_prerequisite_names_package_to_install() {
    let directory = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
    let check = directory.path().join("check");
    let source = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../node/failpoint/build.rs"
    );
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
    let headers = directory.path().to_str().unwrap();
    let version = directory.path().join("rocksdb/version.h");
    fs::create_dir(version.parent().unwrap()).unwrap();
    for (major, code) in [(7, 1), (11, 0)] {
        fs::write(&version, format!("#define ROCKSDB_MAJOR {major}\n")).unwrap();
        let own = [
            ("ROCKSDB_LIB_DIR", "/usr/lib"),
            ("ROCKSDB_INCLUDE_DIR", headers),
            libclang,
        ];
        let (status, error) = run(&own);
        assert_eq!(status, Some(code), "{error}");
        assert_eq!(error.contains("RocksDB 11 or later"), code == 1, "{error}");
    }
    assert_eq!(
        run(&[("CC", "cc"), ("CXX", "c++"), libclang]),
        (Some(0), String::new())
    );
}

#[test]
fn setup_without_apt_lists_what_is_missing() {
    let path = TempDir::with_prefix("anneal-test-").unwrap();
    for present in ["cargo", "cc", "git"] {
        symlink("/bin/true", path.path().join(present)).unwrap();
    }
    let output = Command::new("/bin/bash")
        .arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../scripts/setup.sh"
        ))
        .args(["git", "protobuf-compiler"])
        .env_clear()
        .env("PATH", path.path())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(
        String::from_utf8_lossy(&output.stderr),
        "setup: install the following, then try again:
  a C++20 compiler (c++)
  libclang and its headers
  protoc
On Debian: apt-get install g++ libclang-dev protobuf-compiler
"
    );
}

#[test]
fn setup_requires_a_current_node_js() {
    let advice = "setup: install Node.js 26 or newer, with npm, from https://nodejs.org";
    for (version, expected) in [
        (None, format!("{advice}\n")),
        (Some("v18.20.4"), format!("{advice} (found v18.20.4)\n")),
        (Some("v26.0.0"), String::new()),
    ] {
        let path = TempDir::with_prefix("anneal-test-").unwrap();
        symlink("/bin/true", path.path().join("npm")).unwrap();
        if let Some(version) = version {
            let script = format!("#!/bin/sh\necho {version}\n");
            anneal_test_support::write_executable(path.path().join("node"), &script);
        }
        let output = Command::new("/bin/bash")
            .arg(concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/../../../scripts/setup.sh"
            ))
            .arg("--node")
            .env_clear()
            .env("PATH", path.path())
            .output()
            .unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stderr), expected);
        assert_eq!(output.status.success(), expected.is_empty());
    }
}
