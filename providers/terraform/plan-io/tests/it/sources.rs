//! Reading the source files of a module.

use std::os::unix::fs::symlink;

use anneal_tf_plan_io::sources::Reader;
use anneal_tf_syntax::{Diagnostic, MAX_SOURCE_BYTES};

use crate::project::{Project, assert_fails};

/// Reads a root module that has a single file.
fn read(name: &str, content: &[u8]) -> Result<String, Diagnostic> {
    let project = Project::new();
    project.write(name, content);
    let sources = Reader::new(&project.root).module(".")?;
    Ok(sources[0].text().to_owned())
}

#[test]
fn module_consists_of_the_configuration_files_of_one_directory() {
    let project = Project::new();
    for name in [
        "z.tf",
        "a.tf.json",
        "both.tf",
        "both.tofu",
        ".hidden.tf",
        "notes.txt",
        "directory.tf/inner.tf",
        "child/main.tf",
    ] {
        project.write(name, "");
    }
    let names = |directory| {
        let sources = Reader::new(&project.root).module(directory).unwrap();
        Vec::from_iter(sources.iter().map(|source| source.name().to_owned()))
    };
    assert_eq!(names("."), ["a.tf.json", "both.tofu", "z.tf"]);
    assert_eq!(names("child"), ["child/main.tf"]);
}

// An empty module would plan the deletion of all its objects.
#[test]
fn unreadable_module_is_an_error_instead_of_an_empty_module() {
    let project = Project::new();
    symlink("gone", project.root.join("main.tf")).unwrap();
    let mut reader = Reader::new(&project.root);
    assert_fails(reader.module("."), "cannot read main.tf");
    assert_fails(reader.module("gone"), "cannot read module directory gone");
}

#[test]
fn confined_reader_refuses_sources_outside_the_upload() {
    let project = Project::new();
    project.write("../shared/main.tf", "locals {}");
    symlink("../shared/main.tf", project.root.join("link.tf")).unwrap();
    for directory in [".", "../shared"] {
        let mut reader = Reader::new(&project.root);
        assert_eq!(reader.module(directory).unwrap()[0].text(), "locals {}");
        let mut reader = reader.with_access(project.confined());
        assert_fails(reader.module(directory), "host-access");
    }
}

#[test]
fn invalid_utf8_is_accepted_only_in_comments() {
    assert_eq!(read("a.tf", b"# caf\xe9\n").unwrap(), "# caf\u{fffd}\n");
    for (name, content) in [
        ("a.tf", &b"# caf\xe9\nlocals { a = \"caf\xe9\" }\n"[..]),
        ("a.tf", b"a = <<END\ncaf\xe9\nEND\n"),
        ("a.tf.json", b"{\n\"//\": \"caf\xe9\"}"),
    ] {
        assert_fails(read(name, content), "line 2 is not valid UTF-8");
    }
}

#[test]
fn utf16_is_refused_with_or_without_a_byte_order_mark() {
    for content in [&b"\xff\xfe#\0"[..], b"\xfe\xff\0#", b"#\0", b"\0#"] {
        assert_fails(read("a.tf", content), "encoded as UTF-16");
    }
}

#[test]
fn comment_cannot_hide_a_file_with_cr_line_endings() {
    assert_fails(read("a.tf", b"# note\rlocals {}\r"), "CR line endings");
    read("a.tf", b"# note\r\nlocals {}\r\n").unwrap();
}

#[test]
fn oversized_file_is_refused_instead_of_truncated() {
    let content = vec![b' '; MAX_SOURCE_BYTES + 1];
    assert_fails(read("a.tf", &content), "the file is larger than");
    assert_eq!(read("a.tf", &content[1..]).unwrap().len(), MAX_SOURCE_BYTES);
}
