//! Support for compiling an *excerpt*: a source from which unchanged resources are omitted.

use crate::problem::Position;

/// The boundaries of the resources in a source, found without parsing the source.
///
/// A layout is only a guess until [`ExcerptContext::start`] confirms the names and positions.
#[derive(Debug, Default)]
pub struct SourceLayout<'t> {
    /// The text before the first entry.
    pub prefix: &'t str,
    /// The resources in source order. No text lies between two entries.
    pub entries: Vec<SourceEntry<'t>>,
    /// The text after the last entry.
    pub suffix: &'t str,
    /// The sections outside the resource list (in `prefix` and `suffix`) that can affect how a
    /// resource compiles.
    pub shared: Vec<&'t str>,
    /// Text that is inserted where an excerpt omits entries. The marker ends the preceding value,
    /// so that the whitespace that replaces the entries is not parsed as part of that value.
    pub gap_marker: &'static str,
    /// The length to which an excerpt is padded, for parsers that treat short documents specially.
    pub min_excerpt_bytes: usize,
}

/// The source of one resource.
#[derive(Clone, Copy, Debug)]
pub struct SourceEntry<'t> {
    /// The resource's name.
    pub name: &'t str,
    /// The text from the resource's key up to the next key.
    pub text: &'t str,
    /// The position of the key.
    pub position: Position,
    /// Whether every excerpt must contain the entry. Always set for the first and the last entry.
    pub is_required: bool,
}

impl SourceLayout<'_> {
    /// Returns a copy of the source that contains only the resources at the indices in `included`.
    /// The indices must be ascending and include every entry with `is_required`. Omitted resources
    /// are replaced with whitespace, so the remaining text keeps its line and column numbers.
    pub fn excerpt(&self, included: &[usize]) -> String {
        let mut text = self.prefix.to_owned();
        let mut next = 0;
        for &index in included {
            if index > next {
                let (from, to) = (self.entries[next].position, self.entries[index].position);
                let column = if to.line > from.line { 1 } else { from.column };
                text.push_str(self.gap_marker);
                pad(&mut text, "\n", (to.line - from.line) as usize);
                pad(&mut text, " ", (to.column - column) as usize);
            }
            text.push_str(self.entries[index].text);
            next = index + 1;
        }
        text.push_str(self.suffix);
        let missing = self.min_excerpt_bytes.saturating_sub(text.len());
        pad(&mut text, " ", missing);
        text
    }

    /// Checks the layout against a parsed excerpt. Returns whether the parsed resource `keys` have
    /// exactly the names and positions of the entries at the indices in `included`.
    pub fn matches<'k>(
        &self,
        included: &[usize],
        keys: impl Iterator<Item = (&'k str, Position)>,
    ) -> bool {
        let expected = included.iter().map(|index| &self.entries[*index]);
        let mut keys = keys.fuse();
        let mut expected = expected.map(|entry| (entry.name, entry.position));
        expected.all(|key| keys.next() == Some(key)) && keys.next().is_none()
    }
}

fn pad(text: &mut String, byte: &str, count: usize) {
    /// Padding is appended in chunks of this size, which is faster than appending single bytes and
    /// needs no large temporary string.
    const BLOCK_BYTES: usize = 4096;
    let block = byte.repeat(count.min(BLOCK_BYTES));
    text.reserve(count);
    for _ in 0..count / BLOCK_BYTES {
        text.push_str(&block);
    }
    text.push_str(&block[..count % BLOCK_BYTES]);
}

/// Describes a resource that is omitted from an excerpt, in enough detail to compile references to
/// the resource.
#[derive(Clone, Copy, Debug)]
pub enum OmittedResource<'a> {
    /// The resource's condition is false.
    Disabled,
    /// The resource has this resolved type.
    Defined(&'a str),
}

/// Supports a front end that compiles an excerpt, which is a source with unchanged resources
/// omitted. The front end uses this trait to look up the omitted resources, and to report which
/// resources later excerpts may omit. A complete source is treated as an excerpt that omits
/// nothing.
pub trait ExcerptContext {
    /// Returns whether any resource is omitted.
    fn is_partial(&self) -> bool;

    /// Returns `None` unless the resource `name` is omitted.
    fn omitted(&self, name: &str) -> Option<OmittedResource<'_>>;

    /// Returns the names of all resources in source order, for spelling suggestions.
    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_>;

    /// Receives the names and positions of the parsed resources in `keys`, and the normalized text
    /// of the sections that affect all resources in `shared`.
    ///
    /// The front end calls this method only if every resource can be compiled from its own source,
    /// the shared sections and the types of the other resources.
    fn start(&self, shared: &str, keys: &mut dyn Iterator<Item = (&str, Position)>);

    /// Prevents later excerpts from omitting the resource at `position`. Called if compiling the
    /// resource looked up a name that is not among its dependencies.
    fn pin(&self, position: Position);
}
