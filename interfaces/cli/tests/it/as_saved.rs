//! Files as people have them, from the template to the disk: bytes, texts of other editors, relative paths, large texts.

use std::fs;
use std::path::Path;

use crate::program::{Ended, Member, command};

/// Runs it in a directory that also keeps what the host knows.
fn anneal_at(here: &Path, arguments: &[&str]) -> Ended {
    let host = here.join("host");
    let output = command()
        .env("ANNEAL_HOST_DIR", host)
        .current_dir(here)
        .args(arguments)
        .output();
    output.expect("the binary starts").into()
}

fn done(ended: &Ended) {
    assert_eq!(ended.code, 0, "{}{}", ended.stdout, ended.stderr);
}

#[test]
fn a_file_of_bytes_is_written_byte_by_byte() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let template = format!(
        "heat_template_version: 2021-04-16
resources:
  logo:
    type: Anneal::File
    properties: {{ path: {}/made.png, mode: 0640, content: {{ get_file: logo.png }} }}
outputs: {{ digest: {{ value: {{ get_attr: [logo, digest] }} }} }}
",
        here.display()
    );
    fs::write(here.join("site.yaml"), template).expect("a template");
    for bytes in [&b"\x89PNG\r\n\x1a\n\x00\xff"[..], b"text", b"\xff\xfe\x00"] {
        fs::write(here.join("logo.png"), bytes).expect("a file");
        let up = anneal_at(here, &["up", "site.yaml"]);
        done(&up);
        assert_eq!(up.stderr, "", "nothing to warn of");
        assert_eq!(fs::read(here.join("made.png")).expect("it was made"), bytes);
    }
    let again = anneal_at(here, &["up", "site.yaml"]);
    assert!(again.stdout.contains("nothing to do"), "{}", again.stdout);
    done(&anneal_at(here, &["down", "site.yaml"]));
    assert!(!here.join("made.png").exists());
}

#[test]
fn a_template_that_an_editor_saved_as_utf_16_is_taken_by_every_command() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let text = "\u{feff}heat_template_version: 2021-04-16\r\nresources:\r\n  town: { type: OS::Heat::Value, properties: { \
                value: Köln } }\r\noutputs: { town: { value: { get_attr: [town, value] } } }\r\n";
    let saved: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(here.join("town.yaml"), saved).expect("a template");
    done(&anneal_at(here, &["validate", "town.yaml"]));
    let up = anneal_at(here, &["up", "town.yaml"]);
    done(&up);
    assert!(up.stdout.contains("Köln"), "{}", up.stdout);
}

#[test]
fn bounds_that_are_raised_hold_for_the_member_of_the_directory_too() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let levels = 140;
    let template = format!(
        r#"{{"heat_template_version": "2021-04-16", "resources": {{"a": {{"type": "OS::Heat::None", "metadata": {{"m": {}{}}}}}}}}}"#,
        "[".repeat(levels),
        "]".repeat(levels)
    );
    fs::write(here.join("deep.json"), template).expect("a template");
    let refused = anneal_at(here, &["up", "deep.json"]);
    assert_eq!(refused.code, 1);
    assert!(
        refused.stderr.contains("nested deeper than 128 levels"),
        "{}",
        refused.stderr
    );
    done(&anneal_at(
        here,
        &["up", "--max-nesting", "150", "deep.json"],
    ));
    done(&anneal_at(here, &["stack", "show", "deep", "--template"]));
}

/// A member that runs in `from`, with all that it keeps in `home`.
fn member(home: &Path, from: &Path) -> Member {
    let mut serve = command();
    serve.env("ANNEAL_HOST_DIR", home.join("host"));
    serve.args(["serve", "--data-dir"]).arg(home.join("data"));
    Member::run(serve.current_dir(from))
}

#[test]
fn a_relative_path_leads_to_the_same_file_wherever_the_member_is_started_later() {
    let directory = tempfile::tempdir().expect("a directory");
    let home = directory.path();
    let [first, second] = ["first", "second"].map(|name| home.join(name));
    for place in [&first, &second] {
        fs::create_dir(place).expect("a directory");
    }
    let template = "heat_template_version: 2021-04-16
parameters: { text: { type: string } }
resources:
  note: { type: Anneal::File, properties: { path: note.txt, content: { get_param: text } } }
";
    fs::write(home.join("note.yaml"), template).expect("a template");
    for (from, text) in [(&first, "one"), (&second, "two")] {
        let member = member(home, from);
        let text_is = format!("text={text}");
        done(&anneal_at(
            home,
            &[
                "--endpoints",
                &member.address,
                "up",
                "note.yaml",
                "-p",
                &text_is,
            ],
        ));
        let note = fs::read_to_string(first.join("note.txt"));
        assert_eq!(note.expect("it is there"), text);
    }
    assert!(!second.join("note.txt").exists());
}
