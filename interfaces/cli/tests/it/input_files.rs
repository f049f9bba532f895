//! Tests for real-world input files: binary content, UTF-16 templates, relative paths and deep
//! nesting.

use std::fs;
use std::path::Path;

use crate::program::{CliOutput, Member, command};

/// Runs `anneal` in `dir`, with the host directory (`ANNEAL_HOST_DIR`) inside `dir`.
fn run_isolated(dir: &Path, arguments: &[&str]) -> CliOutput {
    let host = dir.join("host");
    let output = command()
        .env("ANNEAL_HOST_DIR", host)
        .current_dir(dir)
        .args(arguments)
        .output();
    output.expect("the binary starts").into()
}

fn assert_success(result: &CliOutput) {
    assert_eq!(result.code, 0, "{}{}", result.stdout, result.stderr);
}

#[test]
fn binary_file_is_written_unchanged() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let template = format!(
        "heat_template_version: 2021-04-16
resources:
  logo:
    type: Anneal::File
    properties: {{ path: {}/made.png, mode: 0640, content: {{ get_file: logo.png }} }}
outputs: {{ digest: {{ value: {{ get_attr: [logo, digest] }} }} }}
",
        dir.display()
    );
    fs::write(dir.join("site.yaml"), template).expect("a template");
    for bytes in [&b"\x89PNG\r\n\x1a\n\x00\xff"[..], b"text", b"\xff\xfe\x00"] {
        fs::write(dir.join("logo.png"), bytes).expect("a file");
        let up = run_isolated(dir, &["up", "site.yaml"]);
        assert_success(&up);
        assert_eq!(up.stderr, "", "no warnings are expected");
        assert_eq!(
            fs::read(dir.join("made.png")).expect("the path exists"),
            bytes
        );
    }
    let again = run_isolated(dir, &["up", "site.yaml"]);
    assert!(again.stdout.contains("No changes. "), "{}", again.stdout);
    assert_success(&run_isolated(dir, &["destroy", "site.yaml", "--yes"]));
    assert!(!dir.join("made.png").exists());
}

#[test]
fn utf16_template_is_accepted_by_validate_and_up() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let text = "\u{feff}heat_template_version: 2021-04-16\r\nresources:\r\n  town: { type: OS::Heat::Value, properties: { \
                value: Köln } }\r\noutputs: { town: { value: { get_attr: [town, value] } } }\r\n";
    let encoded: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(dir.join("town.yaml"), encoded).expect("a template");
    assert_success(&run_isolated(dir, &["validate", "town.yaml"]));
    let up = run_isolated(dir, &["up", "town.yaml"]);
    assert_success(&up);
    assert!(up.stdout.contains("Köln"), "{}", up.stdout);
}

#[test]
fn raised_limits_apply_to_embedded_member() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let levels = 140;
    let template = format!(
        r#"{{"heat_template_version": "2021-04-16", "resources": {{"a": {{"type": "OS::Heat::None", "metadata": {{"m": {}{}}}}}}}}}"#,
        "[".repeat(levels),
        "]".repeat(levels)
    );
    fs::write(dir.join("deep.json"), template).expect("a template");
    let rejected = run_isolated(dir, &["up", "deep.json"]);
    assert_eq!(rejected.code, 1);
    assert!(
        rejected.stderr.contains("nested deeper than 128 levels"),
        "{}",
        rejected.stderr
    );
    assert_success(&run_isolated(
        dir,
        &["up", "--max-nesting", "150", "deep.json"],
    ));
    assert_success(&run_isolated(dir, &["stack", "show", "deep", "--template"]));
}

/// Starts a member in `working_dir`, with its data and host directories under `home`.
fn start_member(home: &Path, working_dir: &Path) -> Member {
    let mut serve = command();
    serve.env("ANNEAL_HOST_DIR", home.join("host"));
    serve.args(["serve", "--data-dir"]).arg(home.join("data"));
    Member::spawn(serve.current_dir(working_dir))
}

#[test]
fn relative_path_is_stable_across_working_directories() {
    let directory = tempfile::tempdir().expect("a directory");
    let home = directory.path();
    let [first, second] = ["first", "second"].map(|name| home.join(name));
    for dir in [&first, &second] {
        fs::create_dir(dir).expect("a directory");
    }
    let template = "heat_template_version: 2021-04-16
parameters: { text: { type: string } }
resources:
  note: { type: Anneal::File, properties: { path: note.txt, content: { get_param: text } } }
";
    fs::write(home.join("note.yaml"), template).expect("a template");
    for (working_dir, text) in [(&first, "one"), (&second, "two")] {
        let member = start_member(home, working_dir);
        let parameter = format!("text={text}");
        assert_success(&run_isolated(
            home,
            &[
                "--endpoints",
                &member.address,
                "up",
                "note.yaml",
                "-p",
                &parameter,
            ],
        ));
        let note = fs::read_to_string(first.join("note.txt"));
        assert_eq!(note.expect("the path exists"), text);
    }
    assert!(!second.join("note.txt").exists());
}
