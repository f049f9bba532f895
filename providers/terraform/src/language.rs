//! Terraform's configuration files, as far as they can be read without evaluating them: which blocks and arguments there are, and
//! the values that are written out.
//!
//! Whatever an expression computes is left as text.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};

mod expression;

pub use expression::{Access, Expression};

/// Blocks within blocks, and brackets within brackets, go no deeper.
const DEPTH_MAX: usize = 64;

/// What a file says, or a block in it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Body {
    /// Arguments with their expressions, as written.
    pub arguments: BTreeMap<String, String>,
    /// Blocks in their order.
    pub blocks: Vec<Block>,
}

/// `resource "aws_vpc" "main" { … }`.
#[derive(Clone, Debug, PartialEq)]
pub struct Block {
    /// Its first word.
    pub kind: String,
    /// The texts after it.
    pub labels: Vec<String>,
    /// What is in it.
    pub body: Body,
}

/// Reads a whole file.
///
/// # Errors
/// What is not understood, with its line.
pub fn read(text: &str) -> Result<Body, String> {
    let mut reader = Reader::of(text);
    let read = reader.body(None, 0);
    read.map_err(|why| format!("line {}: {why}", reader.line()))
}

/// The value of an expression that computes nothing.
pub fn literal(expression: &str) -> Option<Json> {
    let mut reader = Reader::of(expression);
    let value = reader.literal(0)?;
    reader.skip(true).ok()?;
    reader.rest().is_empty().then_some(value)
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Reader<'a> {
    fn of(text: &'a str) -> Self {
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

    fn takes(&mut self, wanted: &str) -> bool {
        let is_next = self.rest().starts_with(wanted);
        if is_next {
            self.at += wanted.len();
        }
        is_next
    }

    fn until(&mut self, end: &str) -> Result<(), String> {
        let found = self.rest().find(end);
        self.at += found.ok_or(format!("`{end}` is missing"))? + end.len();
        Ok(())
    }

    /// Passes spaces and remarks; the ends of lines only if `lines`.
    fn skip(&mut self, lines: bool) -> Result<(), String> {
        loop {
            let rest = self.rest();
            let kept = rest.trim_start_matches(|c: char| c.is_whitespace() && (lines || c != '\n'));
            self.at += rest.len() - kept.len();
            if kept.starts_with('#') || kept.starts_with("//") {
                self.at += kept.find('\n').unwrap_or(kept.len());
            } else if kept.starts_with("/*") {
                self.until("*/")?;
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

    /// Up to the closing brace, or the end of the file.
    fn body(&mut self, end: Option<char>, depth: usize) -> Result<Body, String> {
        if depth > DEPTH_MAX {
            return Err(format!("there are more than {DEPTH_MAX} levels"));
        }
        let mut body = Body::default();
        loop {
            self.skip(true)?;
            match self.next() {
                found if found == end => {
                    self.at += end.map_or(0, char::len_utf8);
                    return Ok(body);
                }
                None => return Err("`}` is missing at the end".to_owned()),
                Some(found) => {
                    let word = self.word();
                    let word = word.ok_or(format!("a name is expected, and not `{found}`"))?;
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
            if self.takes("{") {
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
                    self.quoted()?;
                    let written = self.text.get(from..self.at).unwrap_or_default();
                    written.trim_matches('"').to_owned()
                }
                _ => self.word().unwrap_or_default().to_owned(),
            };
            if label.is_empty() {
                return Err(format!("after `{word}` there is neither `=` nor `{{`"));
            }
            labels.push(label);
        }
    }

    /// Up to the end of the line, or of the block that it is in. Whatever is within brackets belongs to it.
    fn expression(&mut self) -> Result<&'a str, String> {
        self.skip(false)?;
        let from = self.at;
        let mut open = 0_usize;
        loop {
            match self.next() {
                None if open > 0 => {
                    // The end of the file says nothing of where to look.
                    self.at = from;
                    return Err("a bracket of this value is never closed".to_owned());
                }
                None => break,
                Some('"') => self.quoted()?,
                Some('#') => self.skip(false)?,
                Some('/') if self.rest().starts_with("//") || self.rest().starts_with("/*") => {
                    self.skip(false)?;
                }
                Some('<') if self.rest().starts_with("<<") => self.lines()?,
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
            true => Err("a value is missing".to_owned()),
            false => Ok(written),
        }
    }

    /// Passes a text in quotes, with the expressions in it, which may have texts too.
    fn quoted(&mut self) -> Result<(), String> {
        self.at += 1;
        // Of each text or expression that is open, whether it is a text.
        let mut open = vec![true];
        while let Some(is_text) = open.last().copied() {
            if open.len() > DEPTH_MAX {
                return Err(format!("there are more than {DEPTH_MAX} levels"));
            }
            let found = self.next().ok_or("a text does not end")?;
            if is_text && (self.takes("$${") || self.takes("%%{")) {
                continue;
            }
            if is_text && (self.takes("${") || self.takes("%{")) {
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

    /// Passes a text of several lines: `<<EOT`.
    fn lines(&mut self) -> Result<(), String> {
        self.at += 2;
        self.takes("-");
        let Some(end) = self.word() else {
            return Ok(());
        };
        for line in self.rest().split_inclusive('\n') {
            self.at += line.len();
            if line.trim() == end {
                // What follows begins on a line of its own.
                self.at -= line.len() - line.trim_end().len();
                return Ok(());
            }
        }
        Err(format!("`{end}` is missing at the end of a text"))
    }

    fn literal(&mut self, depth: usize) -> Option<Json> {
        if depth > DEPTH_MAX {
            return None;
        }
        self.skip(true).ok()?;
        match self.next()? {
            '"' => {
                let from = self.at;
                self.quoted().ok()?;
                let written = self.text.get(from..self.at)?;
                // An expression in it computes something.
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
                    if self.takes("]") {
                        return Some(Json::Array(items));
                    }
                    items.push(self.literal(depth + 1)?);
                    self.skip(true).ok()?;
                    if !self.takes(",") && self.next()? != ']' {
                        return None;
                    }
                }
            }
            '{' => {
                self.at += 1;
                let mut entries = Map::new();
                loop {
                    self.skip(true).ok()?;
                    if self.takes("}") {
                        return Some(Json::Object(entries));
                    }
                    let key = match self.next()? {
                        '"' => self.literal(depth + 1)?.as_str()?.to_owned(),
                        _ => self.word()?.to_owned(),
                    };
                    self.skip(false).ok()?;
                    if !self.takes("=") && !self.takes(":") {
                        return None;
                    }
                    entries.insert(key, self.literal(depth + 1)?);
                    self.skip(true).ok()?;
                    self.takes(",");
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
    fn blocks_and_arguments_are_found_whatever_their_expressions_are() {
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
        let body = read(text).expect("a file");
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
    fn only_what_is_written_out_is_a_value() {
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
    fn what_is_damaged_is_told_with_its_line() {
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
            let error = read(text).expect_err("an error");
            assert!(error.starts_with(&format!("line {line}: ")), "{error}");
        }
    }
}
