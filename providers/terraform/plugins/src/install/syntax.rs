//! Parses Terraform CLI configuration files, which consist of blocks, strings, booleans and lists.
//!
//! Both HCL 1, which allows quoted names, and JSON are accepted. The parser does not know any
//! specific setting.

use super::error::Error;

/// Maximum nesting depth of blocks and lists. Real settings use four levels.
const DEPTH_MAX: usize = 16;

/// A named argument or block.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Item {
    pub(super) name: String,
    pub(super) line: usize,
    pub(super) value: Value,
}

/// The value of an argument, or the body of a block.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    Text(String),
    /// An unquoted boolean or number, in source form.
    Word(String),
    List(Vec<Self>),
    /// A block body. Labels become nested blocks, so `host "a" { ... }` is parsed as `host { a {
    /// ... } }`.
    Block(Vec<Item>),
}

/// Parses a whole file.
///
/// # Errors
///
/// Returns an error if the syntax is invalid. The message includes the line number.
pub(super) fn read(text: &str) -> Result<Vec<Item>, Error> {
    let mut reader = Reader {
        rest: text.trim_start_matches('\u{feff}'),
        line: 1,
        depth: 0,
    };
    let read = reader.file();
    read.map_err(|reason| Error::permanent(format!("line {}: {reason}", reader.line), ""))
}

struct Reader<'a> {
    rest: &'a str,
    line: usize,
    depth: usize,
}

type Read<T> = Result<T, String>;

impl Reader<'_> {
    fn file(&mut self) -> Read<Vec<Item>> {
        // A file that starts with `{` is JSON, and its items end at the matching `}`. In an HCL
        // file, the items extend to the end of the input.
        let items = if self.consume('{')? {
            self.items('}')?
        } else {
            return self.items('\0');
        };
        self.skip()?;
        match self.rest.chars().next() {
            None => Ok(items),
            Some(more) => Err(format!("unexpected `{more}` after the closing `}}`")),
        }
    }

    /// Parses items up to the closing character `end`, where `\0` means the end of the file.
    fn items(&mut self, end: char) -> Read<Vec<Item>> {
        let mut items = Vec::new();
        loop {
            self.skip()?;
            match self.rest.chars().next() {
                None if end == '\0' => return Ok(items),
                None => return Err(format!("`{end}` is missing at the end of the file")),
                Some(found) if found == end => {
                    self.advance(1);
                    return Ok(items);
                }
                Some(_) => items.push(self.item()?),
            }
            self.consume(',')?;
        }
    }

    fn item(&mut self) -> Read<Item> {
        let line = self.line;
        let name = self.name()?;
        let value = if self.consume('=')? || self.consume(':')? {
            self.value()?
        } else if self.consume('{')? {
            self.block()?
        } else {
            self.skip()?;
            if !self.rest.starts_with(|c: char| c == '"' || is_word(c)) {
                return Err(format!("expected `=` or `{{` after `{name}`"));
            }
            self.nested(|reader| Ok(Value::Block(vec![reader.item()?])))?
        };
        Ok(Item { name, line, value })
    }

    fn value(&mut self) -> Read<Value> {
        if self.consume('{')? {
            return self.block();
        }
        if self.consume('[')? {
            return self.nested(Self::list);
        }
        if self.rest.starts_with('"') {
            return Ok(Value::Text(self.text()?));
        }
        if self.rest.starts_with("<<") {
            return Err("heredoc strings (`<<`) are not supported".to_owned());
        }
        Ok(Value::Word(self.word()?))
    }

    fn block(&mut self) -> Read<Value> {
        self.nested(|reader| Ok(Value::Block(reader.items('}')?)))
    }

    fn list(&mut self) -> Read<Value> {
        let mut values = Vec::new();
        while !self.consume(']')? {
            values.push(self.value()?);
            if !self.consume(',')? && !self.rest.starts_with(']') {
                return Err("expected `,` or `]` in a list".to_owned());
            }
        }
        Ok(Value::List(values))
    }

    fn nested(&mut self, read: impl FnOnce(&mut Self) -> Read<Value>) -> Read<Value> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(format!("nesting exceeds {DEPTH_MAX} levels"));
        }
        let value = read(self)?;
        self.depth -= 1;
        Ok(value)
    }

    fn name(&mut self) -> Read<String> {
        self.skip()?;
        if self.rest.starts_with('"') {
            self.text()
        } else {
            self.word()
        }
    }

    fn word(&mut self) -> Read<String> {
        let end = self.rest.find(|c: char| !is_word(c));
        let word = self.rest[..end.unwrap_or(self.rest.len())].to_owned();
        if word.is_empty() {
            return Err(match self.rest.chars().next() {
                Some(found) => format!("expected a name or a value, found `{found}`"),
                None => "a name or a value is missing at the end of the file".to_owned(),
            });
        }
        self.advance(word.len());
        Ok(word)
    }

    fn text(&mut self) -> Read<String> {
        let mut text = String::new();
        let mut chars = self.rest.char_indices().skip(1);
        while let Some((at, found)) = chars.next() {
            match found {
                '"' => {
                    self.advance(at + 1);
                    return Ok(text);
                }
                '\n' => break,
                '\\' => match chars.next() {
                    Some((_, 'n')) => text.push('\n'),
                    Some((_, 't')) => text.push('\t'),
                    Some((_, kept @ ('"' | '\\' | '/'))) => text.push(kept),
                    Some((_, 'u')) => {
                        let digits: String = chars.by_ref().take(4).map(|(_, c)| c).collect();
                        let code = u32::from_str_radix(&digits, 16).ok();
                        let meant = code.and_then(char::from_u32);
                        text.push(
                            meant.ok_or(format!("`\\u{digits}` is not a valid Unicode escape"))?,
                        );
                    }
                    _ => {
                        let reason = "invalid escape: `\\` must be followed by `\"`, `\\`, `/`, `n`, `t` \
                         or `u`";
                        return Err(reason.to_owned());
                    }
                },
                other => text.push(other),
            }
        }
        Err("unterminated string".to_owned())
    }

    /// Consumes `wanted` if it is the next character after whitespace and comments.
    fn consume(&mut self, wanted: char) -> Read<bool> {
        self.skip()?;
        let is_next = self.rest.starts_with(wanted);
        if is_next {
            self.advance(wanted.len_utf8());
            self.skip()?;
        }
        Ok(is_next)
    }

    /// Skips whitespace and comments.
    fn skip(&mut self) -> Read<()> {
        loop {
            let spaces = self.rest.len() - self.rest.trim_start().len();
            self.advance(spaces);
            if self.rest.starts_with('#') || self.rest.starts_with("//") {
                self.advance(self.rest.find('\n').unwrap_or(self.rest.len()));
            } else if self.rest.starts_with("/*") {
                let end = self.rest.find("*/");
                self.advance(end.ok_or("unterminated `/*` comment")? + 2);
            } else {
                return Ok(());
            }
        }
    }

    fn advance(&mut self, bytes: usize) {
        let (passed, rest) = self.rest.split_at(bytes);
        self.line += passed.matches('\n').count();
        self.rest = rest;
    }
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-' | '.')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Value {
        Value::Text(text.to_owned())
    }

    #[test]
    fn parses_blocks_labels_and_quoted_names() {
        let items = read(
            "# one\ndisable_checkpoint = true // two\n/* three\n */ credentials \"a.b\" {\n  token = \"x\\\"\\u0079\"\n}\nlist = [\n \
             \"1\", \"2\",\n]\nmap = { \"a/b\" = \"/c\" }",
        );
        let items = items.unwrap();
        let lines: Vec<_> = items
            .iter()
            .map(|item| (item.name.as_str(), item.line))
            .collect();
        assert_eq!(
            lines,
            [
                ("disable_checkpoint", 2),
                ("credentials", 4),
                ("list", 7),
                ("map", 10)
            ]
        );
        assert_eq!(items[0].value, Value::Word("true".to_owned()));
        let Value::Block(labels) = &items[1].value else {
            panic!("{items:?}")
        };
        assert_eq!(labels[0].name, "a.b");
        let Value::Block(within) = &labels[0].value else {
            panic!("{items:?}")
        };
        assert_eq!(within[0].value, text("x\"y"));
        assert_eq!(items[2].value, Value::List(vec![text("1"), text("2")]));
    }

    #[test]
    fn json_and_hcl_parse_to_same_items() {
        let one = read("credentials \"a.b\" { token = \"x\" }").unwrap();
        let other = read(r#"{"credentials": {"a.b": {"token": "x"}}}"#).unwrap();
        assert_eq!(one, other);
    }

    #[test]
    fn syntax_error_reports_line_number() {
        let deep = "a {".repeat(1_000_000);
        for (written, line, part) in [
            ("a = 1\nb ? 2", 2, "expected `=` or `{`"),
            ("a {\n\n", 3, "`}` is missing"),
            ("a = \"x\ny\"", 1, "unterminated string"),
            ("\n\na = [\"b\" \"c\"]", 3, "in a list"),
            ("a = <<EOT\nx\nEOT", 1, "heredoc strings"),
            ("/* a", 1, "unterminated `/*` comment"),
            ("}", 1, "found `}`"),
            ("a =", 1, "missing at the end"),
            (deep.as_str(), 1, "levels"),
        ] {
            let error = read(written).unwrap_err().to_string();
            let shown = &written[..written.len().min(20)];
            assert!(
                error.starts_with(&format!("line {line}: ")),
                "{shown}: {error}"
            );
            assert!(error.contains(part), "{shown}: {error}");
        }
    }
}
