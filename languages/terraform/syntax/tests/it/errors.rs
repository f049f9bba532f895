//! Error recovery, limits and the rendering of diagnostics.

use anneal_tf_syntax::{
    Diagnostic, Diagnostics, MAX_DEPTH, MAX_ERRORS, MAX_SOURCE_BYTES, Source, parse_file,
};

fn errors(name: &str, text: &str) -> Diagnostics {
    parse_file(&Source::new(name, text)).1
}

#[test]
fn each_mistake_is_reported_once_and_valid_items_are_kept() {
    let text = r#"
resource "a" "b" {
  one = [1, 2
  two = "open
  kept = 1
  kept = 2
  three = {
    a = 1 +
    b = 2
  }
  four = <<EOT
${ 1 2 }
x = (
EOT
}
variable "c" "${d}" {
  e = 1
}
last {
"#;
    let (body, errors) = parse_file(&Source::new("a.tf", text));
    let lines = errors
        .iter()
        .map(|error| error.span.as_ref().unwrap().start().line);
    assert_eq!(lines.collect::<Vec<_>>(), [4, 4, 6, 8, 12, 16, 19]);
    let names: Vec<_> = body.names().map(|name| name.as_str()).collect();
    assert_eq!(names, ["resource", "last"]);
    assert_eq!(body.expressions().len(), 1);
}

#[test]
fn diagnostic_shows_file_line_excerpt_and_module() {
    let source = Source::new("net/main.tf", "a {\n\tzone = \"é\u{1b}\" + var.zone\n}\n");
    let start = source.text().find("var").unwrap();
    let error = Diagnostic::error("unknown variable `zone`")
        .with_detail("Declare the variable.\nOr remove the reference.")
        .at(&source.span(start..start + 8))
        .in_module("module.net")
        .for_address("a.b[0]");
    let expected = r#"error: unknown variable `zone`
  --> net/main.tf:2:16
   |
 2 |   zone = "é\u{1b}" + var.zone
   |                      ^^^^^^^^
   = in module.net: a.b[0]
   = Declare the variable.
     Or remove the reference."#;
    assert_eq!(error.to_string(), expected);
}

#[test]
fn excerpt_of_a_long_line_is_cut_around_the_error() {
    let filler = "1,".repeat(5_000);
    let text = errors("a.json", &format!("{{\"a\": [{filler}oops,{filler}1]}}"))[0].to_string();
    let lines: Vec<&str> = text.lines().collect();
    assert!(text.len() < 400, "{text}");
    assert_eq!(lines[3].find("oops"), lines[4].find('^'), "{text}");
}

#[test]
fn invalid_json_is_rejected() {
    for text in [
        "",
        "1",
        "[1]",
        "{} {}",
        "{\"a\":1,}",
        "{\"a\":[1,]}",
        "{a:1}",
        "{\"a\":01}",
        "{\"a\":1.}",
        "{\"a\":\"\n\"}",
        "{\"a\":\"\\x\"}",
        "{\"a\":nul}",
        "{/**/}",
        "{\"a\":\"",
    ] {
        assert_eq!(errors("a.json", text).len(), 1, "{text}");
    }
}

#[test]
fn deep_input_is_rejected_within_a_small_stack() {
    let shapes = [
        ("a.tf", "a = ", "(", "1", ")", ""),
        ("a.tf", "a = ", "[", "1", "]", ""),
        ("a.tf", "a = ", "{b=", "1", "}", ""),
        ("a.tf", "a = ", "f(", "1", ")", ""),
        ("a.tf", "a = ", "b[", "1", "]", ""),
        ("a.tf", "a = ", "!", "b", "", ""),
        ("a.tf", "a = ", "1+", "1", "", ""),
        ("a.tf", "a = ", "b?1:", "1", "", ""),
        ("a.tf", "a = ", "[for b in ", "c", ":1]", ""),
        ("a.tf", "a = b", "[*]", "", "", ""),
        ("a.tf", "a = ", "\"${", "1", "}\"", ""),
        ("a.tf", "a = ", "<<E\n${", "1", "~}\nE\n", ""),
        ("a.tf", "a = \"", "%{if b}", "", "%{endif}", "\""),
        ("a.tf", "", "a {\n", "", "}\n", ""),
        ("a.json", "{\"a\":", "[", "1", "]", "}"),
    ];
    let check = move || {
        for (name, prefix, open, core, close, suffix) in shapes {
            let parse = |levels: usize| {
                let (open, close) = (open.repeat(levels), close.repeat(levels));
                errors(name, &format!("{prefix}{open}{core}{close}{suffix}"))
            };
            assert_eq!(parse(MAX_DEPTH / 2 - 2), [], "{open}");
            assert!(parse(20_000)[0].summary.contains("levels deep"), "{open}");
        }
    };
    let thread = std::thread::Builder::new().stack_size(1 << 20).spawn(check);
    thread.unwrap().join().unwrap();
}

#[test]
fn size_and_number_of_errors_are_limited() {
    assert_eq!(errors("a.tf", &"a = ?\n".repeat(1_000)).len(), MAX_ERRORS);
    let large = errors("a.tf", &" ".repeat(MAX_SOURCE_BYTES + 1));
    assert_eq!(large[0].summary, "a.tf is larger than 16 MiB");
}
