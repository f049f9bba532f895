//! Support for compiling an *excerpt*: a source from which unchanged resources are omitted.

use crate::problem::Position;

/// A template's text, split into its resources without running the parser.
///
/// The split may be wrong. Rely on it only after [`Self::matches`] has compared it with the
/// names and positions that the parser found.
#[derive(Debug, Default)]
pub struct SourceLayout<'t> {
    /// The text before the first entry.
    pub prefix: &'t str,
    /// The resources in source order. No text lies between two entries.
    pub entries: Vec<SourceEntry<'t>>,
    /// The template's text after the last resource.
    pub suffix: &'t str,
    /// The template sections, other than `resources`, that can affect how any resource compiles.
    /// Each is a slice of `prefix` or `suffix`.
    pub shared: Vec<&'t str>,
    /// Text to insert where resources are left out of the source.
    ///
    /// An omitted resource is replaced by whitespace. Without this marker, the parser could read
    /// that whitespace as part of the preceding value.
    pub gap_marker: &'static str,
    /// Minimum length of an excerpt, which is the template's source with some resources omitted. A
    /// shorter excerpt is padded, because the parser may treat short documents differently.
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
    /// Whether this resource must always be parsed, even when unchanged resources are left out of
    /// the source. Always `true` for the first and the last resource.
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

    /// Verifies that the parser found the resources that this layout predicts, with the same names
    /// and positions.
    ///
    /// `included` holds the indexes of the entries that were passed to the parser. `keys` yields
    /// the resources that the parser found.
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
    /// Append the padding in blocks. Appending byte by byte is slow, and building all the padding
    /// at once needs a large temporary string.
    const BLOCK_BYTES: usize = 4096;
    let block = byte.repeat(count.min(BLOCK_BYTES));
    text.reserve(count);
    for _ in 0..count / BLOCK_BYTES {
        text.push_str(&block);
    }
    text.push_str(&block[..count % BLOCK_BYTES]);
}
