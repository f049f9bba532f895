//! Parses Terraform configuration files into blocks, arguments and literal values.
//!
//! Expressions are not evaluated, and are returned as source text.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};

mod expression;

pub use expression::{Access, Expression};

/// Maximum nesting depth of blocks and brackets.
const DEPTH_MAX: usize = 64;

/// The contents of a file or block.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Body {
    /// The source text of each argument's expression, by argument name.
    pub arguments: BTreeMap<String, String>,
    /// Nested blocks, in source order.
    pub blocks: Vec<Block>,
}

/// A block, such as `resource "aws_vpc" "main" { … }`.
#[derive(Clone, Debug, PartialEq)]
pub struct Block {
    /// The block type, such as `resource`.
    pub kind: String,
    /// The labels that follow the block type.
    pub labels: Vec<String>,
    /// The contents between the braces.
    pub body: Body,
}

/// Parses a whole file.
///
/// # Errors
///
/// Returns an error if the syntax is invalid. The message includes the line number.
pub fn read(text: &str) -> Result<Body, String> {
    let mut reader = Reader::new(text);
    let read = reader.body(None, 0);
    read.map_err(|reason| format!("line {}: {reason}", reader.line()))
}

/// Returns the value of `expression` if the expression consists only of literals.
pub fn literal(expression: &str) -> Option<Json> {
    let mut reader = Reader::new(expression);
    let value = reader.literal(0)?;
    reader.skip(true).ok()?;
    reader.rest().is_empty().then_some(value)
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Reader<'a> {
    fn new(text: &'a str) -> Self {
        let text = text.trim_start_matches('\u{feff}');
        Self { text, at: 0 }
    }

    fn rest(&self) -> &'a str {
        self.text.get(self.at..).unwrap_or_default()
    }

    fn next(&self) -> Option<char> {
        self.rest().chars().next()
    }

    fn line(&self) -> usize {
        let read = self.text.get(..self.at).unwrap_or_default();
        read.matches('\n').count() + 1
    }

    fn consume(&mut self, wanted: &str) -> bool {
        let is_next = self.rest().starts_with(wanted);
        if is_next {
            self.at += wanted.len();
        }
        is_next
    }

    fn skip_past(&mut self, end: &str) -> Result<(), String> {
        let found = self.rest().find(end);
        self.at += found.ok_or(format!("`{end}` is missing"))? + end.len();
        Ok(())
    }

    /// Skips whitespace and comments. Newlines are skipped only if `lines` is set.
    fn skip(&mut self, lines: bool) -> Result<(), String> {
        loop {
            let rest = self.rest();
            let trimmed =
                rest.trim_start_matches(|c: char| c.is_whitespace() && (lines || c != '\n'));
            self.at += rest.len() - trimmed.len();
            if trimmed.starts_with('#') || trimmed.starts_with("//") {
                self.at += trimmed.find('\n').unwrap_or(trimmed.len());
            } else if trimmed.starts_with("/*") {
                self.skip_past("*/")?;
            } else {
                return Ok(());
            }
        }
    }

    fn word(&mut self) -> Option<&'a str> {
        let rest = self.rest();
        let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == '-';
        let end = rest.find(|c| !is_part(c)).unwrap_or(rest.len());
        self.at += end;
        rest.get(..end).filter(|word| !word.is_empty())
    }

    /// Parses arguments and blocks up to the character `end`, or to the end of the file if `end` is
    /// `None`.
    fn body(&mut self, end: Option<char>, depth: usize) -> Result<Body, String> {
        if depth > DEPTH_MAX {
            return Err(format!("nesting exceeds {DEPTH_MAX} levels"));
        }
        let mut body = Body::default();
        loop {
            self.skip(true)?;
            match self.next() {
                found if found == end => {
                    self.at += end.map_or(0, char::len_utf8);
                    return Ok(body);
                }
                None => return Err("`}` is missing at the end of the file".to_owned()),
                Some(found) => {
                    let word = self.word();
                    let word = word.ok_or(format!("expected a name, found `{found}`"))?;
                    self.item(word, &mut body, depth)?;
                }
            }
        }
    }

    fn item(&mut self, word: &str, body: &mut Body, depth: usize) -> Result<(), String> {
        self.skip(false)?;
        if self.rest().starts_with('=') && !self.rest().starts_with("==") {
            self.at += 1;
            let expression = self.expression()?;
            body.arguments
                .insert(word.to_owned(), expression.to_owned());
            return Ok(());
        }
        let mut labels = Vec::new();
        loop {
            self.skip(false)?;
            if self.consume("{") {
                let body_within = self.body(Some('}'), depth + 1)?;
                body.blocks.push(Block {
                    kind: word.to_owned(),
                    labels,
                    body: body_within,
                });
                return Ok(());
            }
            let label = match self.next() {
                Some('"') => {
                    let from = self.at;
                    self.skip_quoted()?;
                    let written = self.text.get(from..self.at).unwrap_or_default();
                    written.trim_matches('"').to_owned()
                }
                _ => self.word().unwrap_or_default().to_owned(),
            };
            if label.is_empty() {
                return Err(format!("expected `=` or `{{` after `{word}`"));
            }
            labels.push(label);
        }
    }

    /// Returns the source of an expression, which extends to the end of the line or of the
    /// enclosing block. Bracketed parts may span lines.
    fn expression(&mut self) -> Result<&'a str, String> {
        self.skip(false)?;
        let from = self.at;
        let mut open = 0_usize;
        loop {
            match self.next() {
                None if open > 0 => {
                    // Report the line where the expression starts, which is more useful than the
                    // end of the file.
                    self.at = from;
                    return Err("unclosed bracket in this expression".to_owned());
                }
                None => break,
                Some('"') => self.skip_quoted()?,
                Some('#') => self.skip(false)?,
                Some('/') if self.rest().starts_with("//") || self.rest().starts_with("/*") => {
                    self.skip(false)?;
                }
                Some('<') if self.rest().starts_with("<<") => self.skip_heredoc()?,
                Some('(' | '[' | '{') => {
                    open += 1;
                    self.at += 1;
                }
                Some('}' | '\n' | ',') if open == 0 => break,
                Some(')' | ']' | '}') => {
                    open = open.saturating_sub(1);
                    self.at += 1;
                }
                Some(other) => self.at += other.len_utf8(),
            }
        }
        let written = self.text.get(from..self.at).unwrap_or_default().trim();
        match written.is_empty() {
            true => Err("expected a value".to_owned()),
            false => Ok(written),
        }
    }

    /// Skips a quoted string, including interpolations, which may contain further strings.
    fn skip_quoted(&mut self) -> Result<(), String> {
        self.at += 1;
        // A stack of open constructs: `true` for a string, `false` for an interpolation or brace.
        let mut open = vec![true];
        while let Some(is_text) = open.last().copied() {
            if open.len() > DEPTH_MAX {
                return Err(format!("nesting exceeds {DEPTH_MAX} levels"));
            }
            let found = self.next().ok_or("unterminated string")?;
            if is_text && (self.consume("$${") || self.consume("%%{")) {
                continue;
            }
            if is_text && (self.consume("${") || self.consume("%{")) {
                open.push(false);
                continue;
            }
            self.at += found.len_utf8();
            match (is_text, found) {
                (true, '\\') => self.at += self.next().map_or(0, char::len_utf8),
                (true, '"') | (false, '}') => drop(open.pop()),
                (false, '"') => open.push(true),
                (false, '{') => open.push(false),
                _ => {}
            }
        }
        Ok(())
    }

    /// Skips a heredoc string (`<<EOT`).
    fn skip_heredoc(&mut self) -> Result<(), String> {
        self.at += 2;
        self.consume("-");
        let Some(end) = self.word() else {
            return Ok(());
        };
        for line in self.rest().split_inclusive('\n') {
            self.at += line.len();
            if line.trim() == end {
                // Leave the newline unread, because it terminates the argument.
                self.at -= line.len() - line.trim_end().len();
                return Ok(());
            }
        }
        Err(format!("unterminated heredoc: `{end}` is missing"))
    }

    fn literal(&mut self, depth: usize) -> Option<Json> {
        if depth > DEPTH_MAX {
            return None;
        }
        self.skip(true).ok()?;
        match self.next()? {
            '"' => {
                let from = self.at;
                self.skip_quoted().ok()?;
                let written = self.text.get(from..self.at)?;
                // A string with interpolations or directives is not a literal.
                if written.contains("${") || written.contains("%{") {
                    return None;
                }
                serde_json::from_str(written).ok()
            }
            '[' => {
                self.at += 1;
                let mut items = Vec::new();
                loop {
                    self.skip(true).ok()?;
                    if self.consume("]") {
                        return Some(Json::Array(items));
                    }
                    items.push(self.literal(depth + 1)?);
                    self.skip(true).ok()?;
                    if !self.consume(",") && self.next()? != ']' {
                        return None;
                    }
                }
            }
            '{' => {
                self.at += 1;
                let mut entries = Map::new();
                loop {
                    self.skip(true).ok()?;
                    if self.consume("}") {
                        return Some(Json::Object(entries));
                    }
                    let key = match self.next()? {
                        '"' => self.literal(depth + 1)?.as_str()?.to_owned(),
                        _ => self.word()?.to_owned(),
                    };
                    self.skip(false).ok()?;
                    if !self.consume("=") && !self.consume(":") {
                        return None;
                    }
                    entries.insert(key, self.literal(depth + 1)?);
                    self.skip(true).ok()?;
                    self.consume(",");
                }
            }
            _ => {
                let rest = self.rest();
                let is_part = |c: char| c.is_alphanumeric() || "_-+.".contains(c);
                let end = rest.find(|c| !is_part(c)).unwrap_or(rest.len());
                let word = rest.get(..end)?;
                self.at += end;
                let value: Json = serde_json::from_str(word).ok()?;
                Some(value)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parses_blocks_and_arguments_with_arbitrary_expressions() {
        let text = r##"
# a remark with a { in it
provider "aws" { region = "eu-west-1" }
resource "aws_instance" "web" { // another "one
  for_each  = { for k, v in var.all : k => v if v != "}" }
  user_data = <<-EOT
    echo "${var.x}" }
  EOT
  name = "a-${var.names["b"]}-}" /* { */
  tags = merge(var.tags, {
    Name = "x"
  })
  lifecycle {
    prevent_destroy = true
  }
  dynamic "disk" {
    for_each = []
    content { size = 1 }
  }
}
"##;
        let body = read(text).expect("the file should parse");
        assert_eq!(body.blocks.len(), 2);
        assert_eq!(body.blocks[0].body.arguments["region"], "\"eu-west-1\"");
        let web = &body.blocks[1];
        assert_eq!((web.kind.as_str(), web.labels.len()), ("resource", 2));
        let names: Vec<&str> = web.body.arguments.keys().map(String::as_str).collect();
        assert_eq!(names, ["for_each", "name", "tags", "user_data"]);
        assert!(web.body.arguments["tags"].ends_with("})"));
        let blocks: Vec<&str> = web.body.blocks.iter().map(|it| it.kind.as_str()).collect();
        assert_eq!(blocks, ["lifecycle", "dynamic"]);
        assert_eq!(web.body.blocks[1].labels, ["disk"]);
    }

    #[test]
    fn only_literal_expressions_have_a_value() {
        let known = [
            ("\"a\\n\"", json!("a\n")),
            ("-1.5", json!(-1.5)),
            ("true", json!(true)),
            ("[\"a\", 1, ] # x", json!(["a", 1])),
            ("{ a = 1\n \"b\" : [] }", json!({"a": 1, "b": []})),
        ];
        for (text, value) in known {
            assert_eq!(literal(text), Some(value), "{text}");
        }
        for text in [
            "var.a",
            "\"${var.a}\"",
            "1 + 1",
            "f(1)",
            "[a]",
            "",
            "{a}",
            "\"a",
        ] {
            assert_eq!(literal(text), None, "{text}");
        }
    }

    #[test]
    fn syntax_error_reports_line_number() {
        let deep = "a {".repeat(100_000);
        for (text, line) in [
            ("a = 1\nb {", 2),
            ("a = <<X\nb", 2),
            ("a = 1\nb = [{ c = 2 }\nd = 3\n", 2),
            ("a = \"b", 1),
            (&deep, 1),
            ("?", 1),
            ("a", 1),
        ] {
            let error = read(text).expect_err("the file should be rejected");
            assert!(error.starts_with(&format!("line {line}: ")), "{error}");
        }
    }
}
