//! Reads the language of Terraform's CLI configuration files, as far as such files go: blocks, texts, truths and lists.
//!
//! That is the first version of HCL, whose names may be quoted, and JSON. Knows no setting by name.

use super::error::Error;

/// Blocks within blocks, and lists within lists, go no deeper. Settings have four levels.
const DEPTH_MAX: usize = 16;

/// A name and what it is set to, or the block that it begins.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Item {
    pub(super) name: String,
    pub(super) line: usize,
    pub(super) value: Value,
}

/// What stands for a name.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    Text(String),
    /// A truth or a number, as written.
    Word(String),
    List(Vec<Self>),
    /// A block. A label is a block within, as JSON has it.
    Block(Vec<Item>),
}

/// Reads a whole file.
///
/// # Errors
/// What is not understood, with its line.
pub(super) fn read(text: &str) -> Result<Vec<Item>, Error> {
    let mut reader = Reader {
        rest: text.trim_start_matches('\u{feff}'),
        line: 1,
        depth: 0,
    };
    let read = reader.file();
    read.map_err(|why| Error::lasting(format!("line {}: {why}", reader.line), ""))
}

struct Reader<'a> {
    rest: &'a str,
    line: usize,
    depth: usize,
}

type Read<T> = Result<T, String>;

impl Reader<'_> {
    fn file(&mut self) -> Read<Vec<Item>> {
        // JSON is one block around all.
        let items = if self.takes('{')? {
            self.items('}')?
        } else {
            return self.items('\0');
        };
        self.skip()?;
        match self.rest.chars().next() {
            None => Ok(items),
            Some(more) => Err(format!(
                "nothing is expected after the last `}}`, and not `{more}`"
            )),
        }
    }

    /// Everything up to the closing character; `\0` stands for the end of the file.
    fn items(&mut self, end: char) -> Read<Vec<Item>> {
        let mut items = Vec::new();
        loop {
            self.skip()?;
            match self.rest.chars().next() {
                None if end == '\0' => return Ok(items),
                None => return Err(format!("`{end}` is missing at the end")),
                Some(found) if found == end => {
                    self.pass(1);
                    return Ok(items);
                }
                Some(_) => items.push(self.item()?),
            }
            self.takes(',')?;
        }
    }

    fn item(&mut self) -> Read<Item> {
        let line = self.line;
        let name = self.name()?;
        let value = if self.takes('=')? || self.takes(':')? {
            self.value()?
        } else if self.takes('{')? {
            self.block()?
        } else {
            self.skip()?;
            if !self.rest.starts_with(|c: char| c == '"' || is_word(c)) {
                return Err(format!("after `{name}` there is neither `=` nor `{{`"));
            }
            self.within(|reader| Ok(Value::Block(vec![reader.item()?])))?
        };
        Ok(Item { name, line, value })
    }

    fn value(&mut self) -> Read<Value> {
        if self.takes('{')? {
            return self.block();
        }
        if self.takes('[')? {
            return self.within(Self::list);
        }
        if self.rest.starts_with('"') {
            return Ok(Value::Text(self.text()?));
        }
        if self.rest.starts_with("<<") {
            return Err("texts of several lines (`<<`) are not read here".to_owned());
        }
        Ok(Value::Word(self.word()?))
    }

    fn block(&mut self) -> Read<Value> {
        self.within(|reader| Ok(Value::Block(reader.items('}')?)))
    }

    fn list(&mut self) -> Read<Value> {
        let mut values = Vec::new();
        while !self.takes(']')? {
            values.push(self.value()?);
            if !self.takes(',')? && !self.rest.starts_with(']') {
                return Err("`,` or `]` is missing in a list".to_owned());
            }
        }
        Ok(Value::List(values))
    }

    fn within(&mut self, read: impl FnOnce(&mut Self) -> Read<Value>) -> Read<Value> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(format!("there are more than {DEPTH_MAX} levels"));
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
                Some(found) => format!("a name or a value is expected, and not `{found}`"),
                None => "a name or a value is missing at the end".to_owned(),
            });
        }
        self.pass(word.len());
        Ok(word)
    }

    fn text(&mut self) -> Read<String> {
        let mut text = String::new();
        let mut chars = self.rest.char_indices().skip(1);
        while let Some((at, found)) = chars.next() {
            match found {
                '"' => {
                    self.pass(at + 1);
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
                        text.push(meant.ok_or(format!("`\\u{digits}` is no character"))?);
                    }
                    _ => {
                        let why = "`\\` is known before `\"`, `\\`, `/`, `n`, `t` and `u`";
                        return Err(why.to_owned());
                    }
                },
                other => text.push(other),
            }
        }
        Err("a text does not end on its line".to_owned())
    }

    /// Passes a character, if it is the next that means something.
    fn takes(&mut self, wanted: char) -> Read<bool> {
        self.skip()?;
        let is_next = self.rest.starts_with(wanted);
        if is_next {
            self.pass(wanted.len_utf8());
            self.skip()?;
        }
        Ok(is_next)
    }

    /// Passes spaces and remarks.
    fn skip(&mut self) -> Read<()> {
        loop {
            let spaces = self.rest.len() - self.rest.trim_start().len();
            self.pass(spaces);
            if self.rest.starts_with('#') || self.rest.starts_with("//") {
                self.pass(self.rest.find('\n').unwrap_or(self.rest.len()));
            } else if self.rest.starts_with("/*") {
                let end = self.rest.find("*/");
                self.pass(end.ok_or("a remark (`/*`) does not end")? + 2);
            } else {
                return Ok(());
            }
        }
    }

    fn pass(&mut self, bytes: usize) {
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
    fn blocks_labels_and_quoted_names_are_read() {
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
    fn json_says_the_same() {
        let one = read("credentials \"a.b\" { token = \"x\" }").unwrap();
        let other = read(r#"{"credentials": {"a.b": {"token": "x"}}}"#).unwrap();
        assert_eq!(one, other);
    }

    #[test]
    fn what_is_not_understood_is_told_with_its_line() {
        let deep = "a {".repeat(1_000_000);
        for (written, line, part) in [
            ("a = 1\nb ? 2", 2, "neither `=` nor `{`"),
            ("a {\n\n", 3, "`}` is missing"),
            ("a = \"x\ny\"", 1, "does not end on its line"),
            ("\n\na = [\"b\" \"c\"]", 3, "in a list"),
            ("a = <<EOT\nx\nEOT", 1, "several lines"),
            ("/* a", 1, "does not end"),
            ("}", 1, "not `}`"),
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
