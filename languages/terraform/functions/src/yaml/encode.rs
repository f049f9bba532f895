//! Writes YAML in block style, with the layout of OpenTofu's `yamlencode`.

use anneal_budget as budget;
use anneal_tf_value::{Data, Entries, Value};

use crate::error::Result;
use crate::output;

const INDENT: usize = 2;
/// A quoted string is folded at the first space after this column.
const FOLD_COLUMN: usize = 80;
/// Longer keys are written on their own line after `?`.
const MAX_SIMPLE_KEY_BYTES: usize = 128;

/// The place at which a YAML value is written, such as after `key:` or `-`. Determines whether a
/// collection can start on the same line.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Root,
    /// The value is written directly after `key:` in a mapping.
    AfterKey,
    /// After `-`, `?` or the `:` of a complex key, where a collection can start on the same line.
    AfterIndicator,
}

#[derive(Default)]
struct Emitter {
    out: String,
    column: usize,
}

pub(super) fn encode(value: &Value) -> Result<String> {
    budget::spend(value.size())?;
    let mut emitter = Emitter::default();
    emitter.node(value, Position::Root, 0)?;
    emitter.start_line(0);
    if matches!(value.data(), Data::Null | Data::Bool(_) | Data::Number(_)) {
        emitter.write("...\n");
    }
    Ok(emitter.out)
}

fn is_break(c: char) -> bool {
    matches!(c, '\n' | '\r' | '\u{85}' | '\u{2028}' | '\u{2029}')
}

fn is_printable(c: char) -> bool {
    matches!(c, '\n' | ' '..='~' | '\u{a0}'..='\u{fffd}') && c != '\u{feff}'
}

/// Returns whether to write `text` as a YAML literal block (`|`). The text must contain a line
/// break, no unprintable characters, and no line that ends in a space.
fn suits_block(text: &str) -> bool {
    text.contains('\n')
        && text.chars().all(is_printable)
        && !text.split(is_break).any(|line| line.ends_with(' '))
}

fn escape(c: char) -> String {
    let letter = match c {
        '\0' => '0',
        '\x07' => 'a',
        '\x08' => 'b',
        '\t' => 't',
        '\n' => 'n',
        '\x0b' => 'v',
        '\x0c' => 'f',
        '\r' => 'r',
        '\x1b' => 'e',
        '"' | '\\' => c,
        '\u{85}' => 'N',
        '\u{a0}' => '_',
        '\u{2028}' => 'L',
        '\u{2029}' => 'P',
        ..='\u{ff}' => return format!("\\x{:02X}", u32::from(c)),
        '\u{100}'..='\u{ffff}' => return format!("\\u{:04X}", u32::from(c)),
        _ => return format!("\\U{:08X}", u32::from(c)),
    };
    format!("\\{letter}")
}

impl Emitter {
    fn put(&mut self, c: char) {
        self.out.push(c);
        self.column = if is_break(c) { 0 } else { self.column + 1 };
    }

    fn write(&mut self, text: &str) {
        text.chars().for_each(|c| self.put(c));
    }

    fn start_line(&mut self, indent: usize) {
        if self.column > 0 {
            self.put('\n');
        }
        self.out.extend(std::iter::repeat_n(' ', indent));
        self.column = indent;
    }

    fn separate(&mut self, position: Position) {
        if position != Position::Root {
            self.put(' ');
        }
    }

    /// Writes the space or the indented new line that precedes an entry of a collection.
    fn start_entry(&mut self, index: usize, position: Position, indent: usize) {
        if index == 0 && position == Position::AfterIndicator {
            self.put(' ')
        } else {
            self.start_line(indent)
        }
    }

    /// Writes a node. `outer` is the indentation of the enclosing collection.
    fn node(&mut self, value: &Value, position: Position, outer: usize) -> Result<()> {
        let inner = if position == Position::Root {
            0
        } else {
            outer + INDENT
        };
        let plain = match value.data() {
            Data::String(text) => return self.string(text, position, outer),
            Data::Bool(value) => value.to_string(),
            Data::Number(number) => number.to_string(),
            Data::Null | Data::Unknown(_) => "null".into(),
            Data::Map(entries) | Data::Object(entries) if entries.is_empty() => "{}".into(),
            Data::Map(entries) | Data::Object(entries) => {
                return self.mapping(entries, position, inner);
            }
            _ if value.items().is_empty() => "[]".into(),
            _ if position == Position::AfterKey => {
                return self.sequence(value.items(), position, outer);
            }
            _ => return self.sequence(value.items(), position, inner),
        };
        self.separate(position);
        self.write(&plain);
        output::check_length(self.out.len())
    }

    fn sequence(&mut self, items: &[Value], position: Position, indent: usize) -> Result<()> {
        for (index, item) in items.iter().enumerate() {
            self.start_entry(index, position, indent);
            self.put('-');
            self.node(item, Position::AfterIndicator, indent)?;
        }
        Ok(())
    }

    fn mapping(&mut self, entries: &Entries, position: Position, indent: usize) -> Result<()> {
        for (index, (key, value)) in entries.iter().enumerate() {
            self.start_entry(index, position, indent);
            let position = if key.len() <= MAX_SIMPLE_KEY_BYTES && !key.contains(is_break) {
                self.quoted(key, None)?;
                Position::AfterKey
            } else {
                self.put('?');
                self.string(key, Position::AfterIndicator, indent)?;
                self.start_line(indent);
                Position::AfterIndicator
            };
            self.put(':');
            self.node(value, position, indent)?;
        }
        Ok(())
    }

    fn string(&mut self, text: &str, position: Position, outer: usize) -> Result<()> {
        output::charge_parsing(text.len())?;
        self.separate(position);
        if suits_block(text) {
            self.block(text, outer + INDENT)
        } else {
            self.quoted(text, Some(outer + INDENT))
        }
    }

    fn block(&mut self, text: &str, indent: usize) -> Result<()> {
        self.put('|');
        if text.starts_with(|c| c == ' ' || is_break(c)) {
            self.write(&INDENT.to_string());
        }
        match text.strip_suffix(is_break) {
            None => self.put('-'),
            Some(rest) if rest.is_empty() || rest.ends_with(is_break) => self.put('+'),
            Some(_) => {}
        }
        self.put('\n');
        for line in text.split_inclusive(is_break) {
            if !line.starts_with(is_break) {
                self.start_line(indent);
            }
            self.write(line);
            output::check_length(self.out.len())?;
        }
        Ok(())
    }

    /// Writes a double-quoted string. Long lines are folded if `fold_indent` is given.
    fn quoted(&mut self, text: &str, fold_indent: Option<usize>) -> Result<()> {
        self.put('"');
        // OpenTofu escapes every character of a string that starts with a byte order mark.
        let escape_all = text.starts_with('\u{feff}');
        for (offset, c) in text.char_indices() {
            let may_fold = c == ' '
                && !escape_all
                && self.column > FOLD_COLUMN
                && (1..text.len() - 1).contains(&offset)
                && !text[..offset].ends_with(' ');
            if let Some(indent) = fold_indent.filter(|_| may_fold) {
                self.start_line(indent);
                if text[offset + 1..].starts_with(' ') {
                    self.put('\\');
                }
                output::check_length(self.out.len())?;
            } else if escape_all || !is_printable(c) || is_break(c) || matches!(c, '"' | '\\') {
                self.write(&escape(c));
            } else {
                self.put(c);
            }
        }
        self.put('"');
        output::check_length(self.out.len())
    }
}
