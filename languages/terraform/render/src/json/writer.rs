//! A streaming JSON writer. `serde_json` cannot write numbers of arbitrary precision.

use std::fmt::{Display, Write as _};
use std::io::{self, Write};

use anneal_tf_value::json::write_string;

/// The amount of buffered output at which the buffer is written.
const CHUNK_BYTES: usize = 64 << 10;

/// A streaming writer of compact JSON. Its methods do not return I/O errors: the first error is
/// stored, and [`Json::finish`] returns it.
pub(super) struct Json<'a> {
    out: &'a mut dyn Write,
    buffer: String,
    chunks_written: usize,
    /// Whether the current object or array already has an item, so that the next item needs a comma
    /// first.
    needs_comma: bool,
    error: Option<io::Error>,
}

impl<'a> Json<'a> {
    pub(super) fn new(out: &'a mut dyn Write) -> Self {
        Self {
            out,
            buffer: String::new(),
            chunks_written: 0,
            needs_comma: false,
            error: None,
        }
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        self.buffer.push('\n');
        self.write_chunk();
        self.error.map_or_else(|| self.out.flush(), Err)
    }

    pub(super) fn fail(&mut self, reason: impl Into<String>) {
        self.error.get_or_insert(io::Error::other(reason.into()));
    }

    fn write_chunk(&mut self) {
        if self.error.is_none() {
            self.error = self.out.write_all(self.buffer.as_bytes()).err();
        }
        self.buffer.clear();
        self.chunks_written += 1;
    }

    fn next_item(&mut self) -> &mut String {
        if std::mem::replace(&mut self.needs_comma, true) {
            self.buffer.push(',');
        }
        &mut self.buffer
    }

    /// Writes text that is already valid JSON, such as a number or a boolean.
    pub(super) fn literal(&mut self, value: impl Display) {
        let _ = write!(self.next_item(), "{value}");
    }

    pub(super) fn string(&mut self, text: &str) {
        write_string(self.next_item(), text);
    }

    /// Writes the displayed form of a value as a string.
    pub(super) fn display(&mut self, value: impl Display) {
        self.string(&value.to_string());
    }

    pub(super) fn key(&mut self, key: &str) -> &mut Self {
        self.string(key);
        self.buffer.push(':');
        self.needs_comma = false;
        self
    }

    fn enclose(&mut self, [open, close]: [char; 2], content: impl FnOnce(&mut Self)) {
        self.next_item().push(open);
        self.needs_comma = false;
        content(self);
        // Do not flush an empty object or array (`needs_comma` is `false`), because `Self::unless`
        // may still need to remove it from the buffer.
        if self.needs_comma && self.buffer.len() >= CHUNK_BYTES {
            self.write_chunk();
        }
        self.buffer.push(close);
        self.needs_comma = true;
    }

    pub(super) fn object(&mut self, fields: impl FnOnce(&mut Self)) {
        self.enclose(['{', '}'], fields);
    }

    pub(super) fn array<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T),
    ) {
        self.list(|json| items.into_iter().for_each(|item| write(json, item)));
    }

    pub(super) fn list(&mut self, items: impl FnOnce(&mut Self)) {
        self.enclose(['[', ']'], items);
    }

    pub(super) fn map<K: AsRef<str>, T>(
        &mut self,
        entries: impl IntoIterator<Item = (K, T)>,
        mut write: impl FnMut(&mut Self, T),
    ) {
        self.object(|json| {
            for (key, value) in entries {
                write(json.key(key.as_ref()), value);
            }
        });
    }

    /// Writes the field `key`, using the closure `value` to write its value. Removes the field
    /// again if the resulting JSON text equals an entry of `omitted`, such as `{}`.
    pub(super) fn unless(&mut self, omitted: &[&str], key: &str, value: impl FnOnce(&mut Self)) {
        let (chunks, start, needs_comma) =
            (self.chunks_written, self.buffer.len(), self.needs_comma);
        let value_start = self.key(key).buffer.len();
        value(self);
        if self.chunks_written == chunks && omitted.contains(&&self.buffer[value_start..]) {
            self.buffer.truncate(start);
            self.needs_comma = needs_comma;
        }
    }

    /// Writes the field `key`, using the closure `value` to write its value. Omits the field if the
    /// closure writes `{}`, `[]` or no text at all.
    pub(super) fn unless_empty(&mut self, key: &str, value: impl FnOnce(&mut Self)) {
        self.unless(&["", "{}", "[]"], key, value);
    }

    /// Writes a string field, unless the string is missing or empty.
    pub(super) fn optional(&mut self, key: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.unless(&["\"\""], key, |json| json.display(value));
        }
    }

    /// Writes a boolean field, unless the value is false.
    pub(super) fn flag(&mut self, key: &str, value: bool) {
        if value {
            self.key(key).literal(true);
        }
    }
}
