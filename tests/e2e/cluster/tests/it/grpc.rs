//! Uses the gRPC API with the tools of other languages: `protoc`, and `grpcurl`, which is built on
//! Go's gRPC library.

use std::{
    env, fs,
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anneal_test_harness::{Cluster, TEST_TIMEOUT, binary};
use anneal_test_support::skip;

const GUIDE: &str = include_str!("../../../../../docs/guides/grpc-api.md");
const GUIDE_ADDRESS: &str = "127.0.0.1:7400";
const TEMPLATE: &str = "heat_template_version: 2021-04-16
resources:
  word: { type: OS::Heat::Value, properties: { value: a text that needs several lines of Base64 } }
";

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

#[test]
fn protoc_compiles_every_schema() {
    let schemas = repository().join("proto/proto");
    let files = fs::read_dir(&schemas).unwrap();
    let output = Command::new("protoc")
        .args(["--fatal_warnings", "--descriptor_set_out=/dev/null"])
        .args(files.map(|file| file.unwrap().file_name()))
        .current_dir(&schemas)
        .output()
        .unwrap_or_else(|error| skip(format_args!("needs protoc: {error}")));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
}

/// Installs `grpcurl` in the target directory, and returns a search path that includes it.
fn path_with_grpcurl() -> String {
    let prefix = binary().ancestors().nth(2).unwrap().join("grpcurl");
    let installed = Command::new(repository().join("scripts/conda.sh"))
        .arg(&prefix)
        .arg("grpcurl")
        .output()
        .unwrap();
    let path = format!("{}/bin:{}", prefix.display(), env::var("PATH").unwrap());
    if !env::split_paths(&path).any(|directory| directory.join("grpcurl").exists()) {
        let reason = String::from_utf8_lossy(&installed.stderr);
        skip(format_args!("needs grpcurl: {}", reason.trim()));
    }
    path
}

fn guide_blocks(language: &str) -> Vec<&'static str> {
    let blocks = GUIDE.split("```");
    let blocks = blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    blocks.collect()
}

#[test]
fn grpcurl_commands_of_the_guide_work() {
    let path = path_with_grpcurl();
    let cluster = Cluster::start(1, &[]);
    fs::write(cluster.dir().join("web.yaml"), TEMPLATE).unwrap();
    let shell = |script: &str| {
        let script = script.replace(GUIDE_ADDRESS, cluster.members[0].address());
        let mut command = Command::new("bash");
        command.args(["-ec", &script]).env("PATH", &path);
        command.current_dir(cluster.dir());
        command
    };
    let [create, watch] = guide_blocks("bash")[..] else {
        panic!("the guide should have a block that creates a stack, and one that watches it");
    };

    let created = shell(create).output().unwrap();
    assert!(created.status.success(), "{created:?}");
    let bounded = format!("exec grpcurl -max-time {}", TEST_TIMEOUT.as_secs());
    let mut watcher = shell(&watch.replace("grpcurl", &bounded));
    let mut watcher = watcher.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watcher.stdout.take().unwrap()).lines();
    let has_converged = lines.any(|line| line.unwrap().contains(r#""kind": "converged""#));
    watcher.kill().unwrap();
    watcher.wait().unwrap();
    assert!(has_converged);

    let (show, expected) = guide_blocks("console")[0].split_once('\n').unwrap();
    let shown = shell(show.trim_start_matches("$ ")).output().unwrap();
    let shown = String::from_utf8_lossy(&shown.stderr);
    assert!(
        shown.split_whitespace().eq(expected.split_whitespace()),
        "{shown}"
    );
}
