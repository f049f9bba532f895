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
    /// The parts of the prefix and the suffix that can affect a resource.
    pub shared: Vec<&'t str>,
    /// Written before the whitespace that replaces entries, to end the preceding value.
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
    /// Returns the source with only the entries at the ascending indices `included`, which must
    /// cover the required entries. All remaining text keeps its line and column.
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

    /// Returns whether `keys`, which a parser found in an excerpt, are the `included` entries.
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
    /// Copying blocks is faster than pushing bytes, and needs no large temporary string.
    const BLOCK_BYTES: usize = 4096;
    let block = byte.repeat(count.min(BLOCK_BYTES));
    text.reserve(count);
    for _ in 0..count / BLOCK_BYTES {
        text.push_str(&block);
    }
    text.push_str(&block[..count % BLOCK_BYTES]);
}

/// The facts about an omitted resource that other resources can depend on.
#[derive(Clone, Copy, Debug)]
pub enum OmittedResource<'a> {
    /// The resource's condition is false.
    Disabled,
    /// The resource has this resolved type.
    Defined(&'a str),
}

/// Describes the omitted resources to a front end, and learns which resources a later excerpt may
/// omit. A whole source is an excerpt that omits nothing.
pub trait ExcerptContext {
    /// Returns whether any resource is omitted.
    fn is_partial(&self) -> bool;

    /// Returns `None` unless the resource `name` is omitted.
    fn omitted(&self, name: &str) -> Option<OmittedResource<'_>>;

    /// Returns the names of all resources in source order, for spelling suggestions.
    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_>;

    /// Reports the parsed resource keys, and the normalized sections that all resources share.
    ///
    /// Called only if a resource's definition depends on no more than the types of other resources.
    fn start(&self, shared: &str, keys: &mut dyn Iterator<Item = (&str, Position)>);

    /// Reports that the resource at `position` looked up a name that is not among its dependencies.
    fn pin(&self, position: Position);
}
