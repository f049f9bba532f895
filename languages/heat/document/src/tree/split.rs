//! Splits a top-level section of a document, such as `resources`, into the source text of its
//! entries without fully parsing the document. The scanners do not validate syntax, and return
//! `None` for unusual formatting.

mod json;
mod yaml;

use std::ops::Range;

use anneal_definition::excerpt::{SourceEntry, SourceLayout};
use anneal_definition::{Limits, Position};

use super::json::{MAX_FLOW_STYLE_BYTES, read as read_json};

/// Maximum number of top-level keys. A template has fewer than ten.
const MAX_SECTIONS: usize = 64;
/// Memory is reserved from the budget in batches of this many entries, instead of for each entry.
const ENTRIES_PER_GRANT: usize = 1024;

/// Splits the top-level map named `section` into the source text of its entries. The other
/// top-level sections go into [`SourceLayout::shared`], except for those named in `unrelated`.
pub fn split<'t>(
    text: &'t str,
    section: &str,
    unrelated: &[&str],
    limits: &Limits,
) -> Option<SourceLayout<'t>> {
    if text.len() > limits.text_bytes.min(u32::MAX as usize - 1) {
        return None;
    }
    let mut builder = LayoutBuilder {
        text,
        limits,
        layout: SourceLayout::default(),
        sections: Vec::new(),
        entry_start: 0,
    };
    if text.trim_ascii_start().starts_with('{') {
        json::scan(&mut builder, section)?;
        // The caller later parses an excerpt, which is this document with some entries removed.
        // Both must be read by the same parser, because JSON and YAML interpret some scalars
        // differently.
        //
        // Invalid JSON falls back to the YAML parser, but only up to `MAX_FLOW_STYLE_BYTES`. A
        // larger document never falls back, so pad its excerpts to stay above that size. A smaller
        // document is split only if it is valid JSON.
        if text.len() > MAX_FLOW_STYLE_BYTES {
            builder.layout.min_excerpt_bytes = MAX_FLOW_STYLE_BYTES + 1;
        } else {
            read_json(text, limits).ok()?;
        }
    } else {
        yaml::scan(&mut builder, section)?;
        // Entries that need no parsing are later replaced with blank lines. A preceding `|+` block
        // scalar would include those lines in its value. Put a `#` before the blank lines to end
        // such a scalar.
        builder.layout.gap_marker = "#";
    }
    builder.finish(section, unrelated)
}

struct LayoutBuilder<'t, 'l> {
    text: &'t str,
    limits: &'l Limits,
    layout: SourceLayout<'t>,
    /// The name and byte range of each top-level section. A range covers both the key and the
    /// value.
    sections: Vec<(&'t str, Range<usize>)>,
    /// Byte offset of the latest entry.
    entry_start: usize,
}

impl<'t> LayoutBuilder<'t, '_> {
    fn start_section(&mut self, name: &'t str, offset: usize) -> Option<()> {
        if self.sections.len() == MAX_SECTIONS || self.sections.iter().any(|it| it.0 == name) {
            return None;
        }
        if let Some((_, range)) = self.sections.last_mut() {
            range.end = offset;
        }
        self.sections.push((name, offset..self.text.len()));
        Some(())
    }

    fn start_entry(&mut self, name: &'t str, offset: usize, position: Position) -> Option<()> {
        let entries = &mut self.layout.entries;
        let has_memory = !entries.len().is_multiple_of(ENTRIES_PER_GRANT)
            || (self.limits.memory).grants(ENTRIES_PER_GRANT * size_of::<SourceEntry<'_>>());
        if entries.len() >= self.limits.resources || !has_memory {
            return None;
        }
        match entries.last_mut() {
            Some(previous) => previous.text = &self.text[self.entry_start..offset],
            None => self.layout.prefix = &self.text[..offset],
        }
        entries.push(SourceEntry {
            name,
            text: "",
            position,
            is_required: entries.is_empty(),
        });
        self.entry_start = offset;
        Some(())
    }

    fn finish(mut self, section: &str, unrelated: &[&str]) -> Option<SourceLayout<'t>> {
        let end = self.sections.iter().find(|it| it.0 == section)?.1.end;
        // The scanner only guesses where entries end. A guess is verified when the parser finds the
        // next entry's key at the expected position. The last entry has no next key, so that entry
        // must always be parsed.
        let last = self.layout.entries.last_mut()?;
        last.text = &self.text[self.entry_start..end];
        last.is_required = true;
        self.layout.suffix = &self.text[end..];
        for (name, range) in self.sections {
            if name != section && !unrelated.contains(&name) {
                self.layout.shared.push(&self.text[range]);
            }
        }
        Some(self.layout)
    }
}
