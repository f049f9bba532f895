//! Renders a stored template as YAML that compiles to the same result. The rendering is purely
//! syntactic.

use anneal_definition::body::write_text;
use anneal_definition::nested::is_nested;
use anneal_definition::{Limits, RenderError};

use crate::compile::provider::is_secret_name;
use crate::literal::write_json;
use crate::scalar::{self, Scalar};
use crate::tree::{Entry, NodeKind, NodeRef, Tree};

/// Spaces per level.
const INDENT: usize = 2;

/// Renders a stored template incrementally, so that a large template need not be held in memory.
#[derive(Debug)]
pub struct TemplateRenderer {
    /// The rendered `outputs` section, which follows the resources.
    outputs: String,
    has_resources: bool,
}

impl TemplateRenderer {
    /// Starts rendering a template by writing the sections that come before `resources`. `head` is
    /// the stored template without its resources ([`Head::text`](crate::Head)).
    ///
    /// # Errors
    ///
    /// Returns an error if `head` cannot be parsed.
    pub fn begin(head: &str, out: &mut String) -> Result<Self, RenderError> {
        let head = stored_tree("the head", head)?;
        let mut outputs = String::new();
        for entry in head.root().entries().into_iter().flatten() {
            let out = match entry.name() {
                "outputs" => &mut outputs,
                _ => &mut *out,
            };
            write_entry(entry.name(), entry.value, 0, out);
        }
        Ok(Self {
            outputs,
            has_resources: false,
        })
    }

    /// Writes the next resource. `fragment` is the resource's stored source text
    /// ([`Fragment::text`](crate::Fragment)).
    ///
    /// # Errors
    ///
    /// Returns an error if `fragment` cannot be parsed.
    pub fn resource(
        &mut self,
        name: &str,
        fragment: &str,
        out: &mut String,
    ) -> Result<(), RenderError> {
        // Skip resources inside nested templates and groups. The root template declares only their
        // parent.
        if is_nested(name) {
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_resources, true) {
            out.push_str("resources:\n");
        }
        let fragment = stored_tree(name, fragment)?;
        indent(INDENT, out);
        write_entry(name, fragment.root(), INDENT, out);
        Ok(())
    }

    /// Writes the sections that follow the resources.
    pub fn end(self, out: &mut String) {
        if !self.has_resources {
            out.push_str("resources: {}\n");
        }
        out.push_str(&self.outputs);
    }
}

/// Reassembles a stored template as YAML. `head` holds every section except `resources`.
/// `fragments` yields the name and source of each resource, in output order.
pub fn render_template<N: AsRef<str>, F: AsRef<str>>(
    head: &str,
    fragments: impl IntoIterator<Item = (N, F)>,
) -> Result<String, RenderError> {
    let mut out = String::new();
    let mut rendering = TemplateRenderer::begin(head, &mut out)?;
    for (name, text) in fragments {
        rendering.resource(name.as_ref(), text.as_ref(), &mut out)?;
    }
    rendering.end(&mut out);
    Ok(out)
}

/// Converts a YAML or JSON document to JSON.
///
/// # Errors
///
/// Returns an error if the document cannot be parsed.
pub fn as_json(text: &str) -> Result<String, RenderError> {
    let tree = stored_tree("the head", text)?;
    let mut out = String::new();
    write_json(tree.root(), &[], &mut out);
    Ok(out)
}

/// Renders `head`, the template without its `resources` section, for a user who may not see
/// secrets. Omits provider secrets and the defaults of hidden parameters. To submit the result as a
/// template, the user must supply values for those parameters.
///
/// # Errors
///
/// Returns an error if `head` cannot be parsed.
pub fn hide_defaults(head: &str) -> Result<String, RenderError> {
    let head = stored_tree("the head", head)?;
    let mut out = String::new();
    for entry in head.root().entries().into_iter().flatten() {
        if entry.name() == "providers" {
            write_without_secrets(entry, 0, &mut out);
            continue;
        }
        let parameters = entry
            .value
            .entries()
            .filter(|_| entry.name() == "parameters");
        let Some(parameters) = parameters else {
            write_entry(entry.name(), entry.value, 0, &mut out);
            continue;
        };
        out.push_str("parameters:\n");
        for parameter in parameters {
            indent(INDENT, &mut out);
            if is_hidden(parameter.value) {
                write_without_default(parameter, &mut out)
            } else {
                write_entry(parameter.name(), parameter.value, INDENT, &mut out)
            }
        }
    }
    Ok(out)
}

/// Recursively writes the `providers` section, omitting secrets. The caller has already indented
/// the key of `entry`.
fn write_without_secrets(entry: Entry<'_>, level: usize, out: &mut String) {
    let inner = entry.value.entries().filter(|_| entry.value.len() > 0);
    let Some(inner) = inner else {
        return write_entry(entry.name(), entry.value, level, out);
    };
    write_scalar_text(entry.name(), None, out);
    out.push_str(":\n");
    for entry in inner.filter(|entry| !reveals_secret(*entry)) {
        indent(level + INDENT, out);
        write_without_secrets(entry, level + INDENT, out);
    }
}

/// Returns whether `entry` contains a literal secret. A call such as `get_param` reveals only
/// a name, and does not count.
fn reveals_secret(entry: Entry<'_>) -> bool {
    let value = entry.value;
    if is_secret_name(entry.name()) {
        let indirections = ["get_param", "get_file", "get_attr", "get_resource"];
        let is_indirect =
            value.len() == 1 && indirections.iter().any(|name| value.get(name).is_some());
        return !is_indirect && value.kind() != NodeKind::Null;
    }
    value.kind() == NodeKind::List && has_secret(value)
}

fn has_secret(node: NodeRef<'_>) -> bool {
    let mut items = node.items().into_iter().flatten();
    let mut entries = node.entries().into_iter().flatten();
    items.any(has_secret) || entries.any(|entry| reveals_secret(entry) || has_secret(entry.value))
}

fn is_hidden(parameter: NodeRef<'_>) -> bool {
    let hidden = parameter.get("hidden");
    hidden.is_some_and(|hidden| !matches!(hidden.kind(), NodeKind::Bool(false)))
}

fn write_without_default(parameter: Entry<'_>, out: &mut String) {
    write_scalar_text(parameter.name(), None, out);
    out.push_str(":\n");
    for entry in parameter.value.entries().into_iter().flatten() {
        if entry.name() != "default" {
            indent(2 * INDENT, out);
            write_entry(entry.name(), entry.value, 2 * INDENT, out);
        }
    }
}

/// Parses a document that an earlier compilation stored.
pub(crate) fn stored_tree(of: &str, text: &str) -> Result<Tree, RenderError> {
    // A stored document must remain readable even if the limits have been lowered since.
    let limits = Limits {
        scalar_bytes: usize::MAX,
        text_bytes: usize::MAX,
        nesting: Limits::MAX_NESTING,
        ..Limits::default()
    };
    Tree::read(text, &limits).map_err(|error| RenderError {
        of: of.to_owned(),
        message: error.message,
    })
}

pub(crate) fn indent(spaces: usize, out: &mut String) {
    out.extend(std::iter::repeat_n(' ', spaces));
}

/// Writes a key and its value. The caller has already indented the key.
pub(crate) fn write_entry(key: &str, value: NodeRef<'_>, level: usize, out: &mut String) {
    write_scalar_text(key, None, out);
    out.push(':');
    if is_block(value) {
        out.push('\n');
        indent(level + INDENT, out);
        write_block(value, level + INDENT, out);
    } else {
        out.push(' ');
        write_scalar(value, level + INDENT, out);
        out.push('\n');
    }
}

fn is_block(value: NodeRef<'_>) -> bool {
    matches!(value.kind(), NodeKind::List | NodeKind::Map) && value.len() > 0
}

/// Writes a non-empty list or map. The caller has already indented the first line.
fn write_block(value: NodeRef<'_>, level: usize, out: &mut String) {
    let mut first = true;
    let mut next_line = |out: &mut String| {
        if !std::mem::take(&mut first) {
            indent(level, out);
        }
    };
    for entry in value.entries().into_iter().flatten() {
        next_line(out);
        write_entry(entry.name(), entry.value, level, out);
    }
    for item in value.items().into_iter().flatten() {
        next_line(out);
        out.push_str("- ");
        if is_block(item) {
            write_block(item, level + INDENT, out);
        } else {
            write_scalar(item, level + INDENT, out);
            out.push('\n');
        }
    }
}

/// Writes a scalar or an empty collection. `level` is the indentation for multi-line strings.
fn write_scalar(value: NodeRef<'_>, level: usize, out: &mut String) {
    match value.kind() {
        NodeKind::Null => out.push_str("null"),
        // Use the source text, so that the value round-trips even where a string is expected.
        NodeKind::Bool(_) | NodeKind::Int | NodeKind::Float => out.push_str(value.raw_text()),
        NodeKind::Text => write_scalar_text(value.raw_text(), Some(level), out),
        NodeKind::List => out.push_str("[]"),
        NodeKind::Map => out.push_str("{}"),
    }
}

/// Writes a string. Uses a block scalar for multiple lines if `level` is set, a plain scalar if
/// that round-trips, and quotes otherwise.
fn write_scalar_text(text: &str, level: Option<usize>, out: &mut String) {
    match level {
        Some(level) if fits_block_scalar(text) => write_lines(text, level, out),
        _ if is_plain(text) => out.push_str(text),
        _ => write_quoted(text, out),
    }
}

fn is_plain(text: &str) -> bool {
    let starts = text.starts_with(|c: char| {
        c.is_ascii_alphanumeric() || matches!(c, '/' | '_' | '$' | '.' | '(')
    });
    starts
        && text.len() <= 200
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || " /_$.()+-=:,@;<>^~".contains(c))
        && !text.contains(": ")
        && !text.ends_with([':', ' '])
        && !text.starts_with("...")
        && scalar::resolve(text) == Scalar::Text
}

fn fits_block_scalar(text: &str) -> bool {
    let printable = |c: char| c == '\n' || c == '\t' || !(c.is_control() || is_break_or_mark(c));
    text.contains('\n')
        && !text.starts_with([' ', '\t', '\n'])
        && text.chars().all(printable)
        && text
            .split('\n')
            .all(|line| line.is_empty() || !line.trim().is_empty())
}

/// Returns whether some YAML parsers drop `c` or treat it as a line break.
fn is_break_or_mark(c: char) -> bool {
    matches!(
        c,
        '\u{85}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}'
    )
}

fn write_lines(text: &str, level: usize, out: &mut String) {
    let body = text.trim_end_matches('\n');
    out.push_str(match text.len() - body.len() {
        0 => "|-",
        1 => "|",
        _ => "|+",
    });
    for line in text.strip_suffix('\n').unwrap_or(text).split('\n') {
        out.push('\n');
        if !line.is_empty() {
            indent(level, out);
            out.push_str(line);
        }
    }
}

fn write_quoted(text: &str, out: &mut String) {
    if !text
        .chars()
        .any(|c| is_break_or_mark(c) || ('\u{80}'..='\u{9f}').contains(&c))
    {
        return write_text(text, out);
    }
    let mut quoted = String::new();
    write_text(text, &mut quoted);
    for c in quoted.chars() {
        if is_break_or_mark(c) || ('\u{80}'..='\u{9f}').contains(&c) {
            out.push_str(&format!("\\u{:04x}", c as u32));
        } else {
            out.push(c);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renders_readable_yaml() {
        let head = r#"{"heat_template_version":"2021-04-16","outputs":{"o":{"value":[1,{"a":"b","c":[]},["x"]]}}}"#;
        let web = r#"{"type":"A::B","properties":{"mode":"0644","yes":"yes","t":"a\n b\n","u":"a: b","n":null,"f":1.5}}"#;
        let text = render_template(head, [("web", web)]).unwrap();
        let expected = r#"heat_template_version: 2021-04-16
resources:
  web:
    type: A::B
    properties:
      mode: "0644"
      "yes": "yes"
      t: |
        a
         b
      u: "a: b"
      n: null
      f: 1.5
outputs:
  o:
    value:
      - 1
      - a: b
        c: []
      - - x
"#;
        assert_eq!(text, expected);
        let none: [(&str, &str); 0] = [];
        assert_eq!(render_template("{}", none).unwrap(), "resources: {}\n");
    }

    proptest::proptest! {
        #[test]
        fn any_text_reads_back_the_same(text in "[a-z:#\\-\\[{}>|%@`!&*'\"\\\\ \t\n\r0-9.~,?=<\u{85}\u{2028}é😀]{0,12}") {
            let mut json = String::from("{\"k\":");
            write_text(&text, &mut json);
            json.push_str(",\"l\":[");
            write_text(&text, &mut json);
            json.push_str("]}");
            let rendered = render_template(&json, [("r", &json)]).unwrap();
            let tree = Tree::read(&rendered, &Limits::default()).map_err(|e| proptest::test_runner::TestCaseError::fail(format!("{e:?}\n{rendered}")))?;
            for map in [tree.root(), tree.root().get("resources").unwrap().get("r").unwrap()] {
                proptest::prop_assert_eq!(map.get("k").and_then(NodeRef::text), Some(text.as_str()), "{}", rendered);
                let item = map.get("l").unwrap().items().unwrap().next().unwrap();
                proptest::prop_assert_eq!(item.text(), Some(text.as_str()), "{}", rendered);
            }
        }
    }

    #[test]
    fn hide_defaults_removes_only_hidden_defaults() {
        let head = "parameters:\n  secret:\n    type: string\n    hidden: true\n    default: swordfish\n  open:\n    type: string\n    default: x\noutputs:\n  o:\n    value: 1\n";
        let expected = head.replace("    default: swordfish\n", "");
        assert_eq!(hide_defaults(head).unwrap(), expected);
    }
}
