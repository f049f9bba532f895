//! Tests of the functions that use files, the time or randomness through the `Host` trait.

use anneal_tf_functions::{FileError, FileKind, Host};
use anneal_tf_value::{Type, Value};

use crate::support::{call, check_recorded, evaluate};

/// The files in the working directory when `recorded/files.txt` was recorded.
const FILES: [(&str, &[u8]); 7] = [
    ("a.txt", b"hello\n"),
    (".hidden", b""),
    ("b.bin", b"\xff\x00"),
    ("[x].txt", b""),
    ("d/a.txt", b"nested"),
    ("d/e/c.md", b""),
    ("d/e/f.txt", b""),
];

struct FakeHost;

/// Normalizes `path` to the form `a/b/`, resolving `.` and `..`. The working directory itself
/// becomes the empty string.
fn normalize(path: &str) -> String {
    let mut names = Vec::new();
    for name in path.split('/').filter(|name| !matches!(*name, "" | ".")) {
        match name {
            ".." => drop(names.pop()),
            _ => names.push(format!("{name}/")),
        }
    }
    names.concat()
}

impl Host for FakeHost {
    fn read_file(&self, path: &str) -> Result<Option<Vec<u8>>, FileError> {
        let file = FILES
            .iter()
            .find(|(name, _)| normalize(name) == normalize(path));
        Ok(file.map(|(_, content)| content.to_vec()))
    }

    fn file_kind(&self, path: &str) -> Result<Option<FileKind>, FileError> {
        Ok(match self.read_file(path)? {
            Some(_) => Some(FileKind::File),
            None => self
                .list_directory(path)?
                .first()
                .map(|_| FileKind::Directory),
        })
    }

    fn list_directory(&self, path: &str) -> Result<Vec<String>, FileError> {
        let inside = FILES
            .iter()
            .filter_map(|(name, _)| name.strip_prefix(&normalize(path)));
        Ok(inside
            .filter_map(|rest| rest.split('/').next())
            .map(String::from)
            .collect())
    }

    fn working_directory(&self) -> Result<String, String> {
        Ok("/srv/stack".into())
    }

    fn home_directory(&self) -> Result<String, String> {
        Ok("/home/ada".into())
    }

    fn now(&self) -> Option<i64> {
        Some(1_709_210_096)
    }

    fn plan_time(&self) -> Option<i64> {
        Some(0)
    }

    fn random_bytes(&self) -> Option<[u8; 16]> {
        Some([0; 16])
    }
}

#[test]
fn file_cases_match_opentofu() {
    check_recorded(&FakeHost, "files");
}

#[test]
fn paths_time_and_randomness_come_from_the_host() {
    for (expression, expected) in [
        (r#"abspath("../x/.")"#, "/srv/x"),
        (r#"pathexpand("~/a/../b/")"#, "/home/ada/b"),
        ("timestamp()", "2024-02-29T12:34:56Z"),
        ("plantimestamp()", "1970-01-01T00:00:00Z"),
        ("uuid()", "00000000-0000-0000-0000-000000000000"),
        (
            r#"bcrypt("secret", 4)"#,
            "$2a$04$....................../dCAsp4PpJoDgv6BeaLP6BKrXlBV1oi",
        ),
    ] {
        assert_eq!(evaluate(&FakeHost, expression), format!("{expected:?}"));
    }
    assert_eq!(evaluate(&FakeHost, r#"bcrypt("secret", 32)"#), "error");
}

#[test]
fn impure_functions_are_unknown_without_time_and_randomness() {
    let unknown = Value::unknown_not_null(Type::String);
    for name in ["timestamp", "plantimestamp", "uuid"] {
        assert_eq!(call(name, &[]).unwrap(), unknown);
    }
    assert_eq!(call("bcrypt", &["secret".into()]).unwrap(), unknown);
}
