//! `templatefile`, on a fake file system.

use anneal_tf_eval::EmptyScope;
use anneal_tf_functions::{FileError, FileKind, Host, NoHost};
use anneal_tf_syntax::Diagnostic;

use crate::console_in;

struct Files;

impl Host for Files {
    fn read_file(&self, path: &str) -> Result<Option<Vec<u8>>, FileError> {
        let text = match path {
            "hosts" => "%{ for host in hosts ~}\n${host}\n%{ endfor ~}\n",
            "plain" => "text",
            "value" => "${a}",
            "outer" => "<${templatefile(\"value\", {a = b})}>",
            "untaken" => "line\n${true ? 1 : missing}",
            "indirect" => "${file(\"forbidden\")}",
            "forbidden" | "./forbidden" => {
                return Err(FileError::Unavailable("access is forbidden".into()));
            }
            _ => return Ok(None),
        };
        Ok(Some(text.into()))
    }

    fn file_kind(&self, path: &str) -> Result<Option<FileKind>, FileError> {
        Ok(self.read_file(path)?.map(|_| FileKind::File))
    }

    fn list_directory(&self, path: &str) -> Result<Vec<String>, FileError> {
        NoHost.list_directory(path)
    }

    fn working_directory(&self) -> Result<String, String> {
        NoHost.working_directory()
    }

    fn home_directory(&self) -> Result<String, String> {
        NoHost.home_directory()
    }

    fn now(&self) -> Option<i64> {
        None
    }

    fn plan_time(&self) -> Option<i64> {
        None
    }

    fn random_bytes(&self) -> Option<[u8; 16]> {
        None
    }
}

fn console(input: &str) -> Result<String, Diagnostic> {
    console_in(&EmptyScope(&Files), input)
}

#[test]
fn templatefile_renders_with_unknown_and_sensitive_arguments() {
    let cases = [
        (
            r#"templatefile("hosts", {hosts = ["a", "b"]}) == "a\nb\n""#,
            "true",
        ),
        (r#"type(templatefile("value", {a = 1}))"#, "number"),
        (r#"templatefile("outer", {b = 1})"#, r#""<1>""#),
        (r#"templatefile("plain", {a = uuid()})"#, r#""text""#),
        (
            r#"templatefile("value", {a = uuid()})"#,
            "(known after apply)",
        ),
        (r#"templatefile(uuid(), {})"#, "(known after apply)"),
        (
            r#"templatefile("plain", {a = sensitive(1)})"#,
            "(sensitive value)",
        ),
        (
            r#"templatefile(sensitive("plain"), {})"#,
            "(sensitive value)",
        ),
        (r#"try(templatefile("absent", {}), 0)"#, "0"),
        (
            r#"[for a in [1] : can(templatefile("value", {}))][0]"#,
            "false",
        ),
    ];
    for (input, output) in cases {
        assert_eq!(console(input).unwrap(), output, "{input}");
    }
}

#[test]
fn only_an_untaken_branch_hides_an_unavailable_file() {
    for input in [
        r#"try(file("forbidden"), "")"#,
        r#"can(fileexists("forbidden"))"#,
        r#"try(fileset("forbidden", "*"), [])"#,
        r#"try(try(1 + length(filemd5("forbidden")), 0), 0)"#,
        r#"try(templatefile("indirect", {}), "")"#,
        r#"can(templatefile(sensitive("indirect"), {}))"#,
    ] {
        assert!(!console(input).unwrap_err().is_catchable, "{input}");
    }
    assert_eq!(console(r#"false ? file("forbidden") : 1"#).unwrap(), "1");
    assert_eq!(console(r#"try(1, file("forbidden"))"#).unwrap(), "1");
}

#[test]
fn error_names_both_the_template_and_the_call() {
    let error = console(r#"templatefile("untaken", {})"#).unwrap_err();
    let text = error.to_string();
    for part in ["`missing`", "untaken:2:14", "function call at test.tf:1:1"] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn sensitive_variable_does_not_hide_an_unrelated_error() {
    let error = console(r#"templatefile("hosts", {hosts = 1, key = sensitive("k")})"#);
    assert_eq!(error.unwrap_err().summary, "cannot iterate over a number");
}
