//! Finds the keys of the two outermost levels of a JSON document.

use anneal_definition::Position;

use super::LayoutBuilder;

pub(super) fn scan(builder: &mut LayoutBuilder<'_, '_>, section: &str) -> Option<()> {
    let (text, bytes) = (builder.text, builder.text.as_bytes());
    let is_ascii = text.is_ascii();
    let (mut offset, mut depth, mut is_in_section) = (0, 0_usize, false);
    // `position` is the line and column of the byte at offset `counted`.
    let (mut position, mut counted) = (Position { line: 1, column: 1 }, 0);
    while let Some(byte) = bytes.get(offset) {
        let start = offset;
        offset += 1;
        match byte {
            b'"' => {
                offset = string_end(bytes, offset)?;
                let is_relevant = depth == 1 || (depth == 2 && is_in_section);
                if !is_relevant || !bytes[offset..].trim_ascii_start().starts_with(b":") {
                    continue;
                }
                let name = &text[start + 1..offset - 1];
                if name.as_bytes().contains(&b'\\') {
                    return None;
                }
                if depth == 1 {
                    is_in_section = name == section;
                    builder.start_section(name, start)?;
                    continue;
                }
                position.column += if is_ascii {
                    start - counted
                } else {
                    text[counted..start].chars().count()
                } as u32;
                counted = start;
                builder.start_entry(name, start, position)?;
            }
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.checked_sub(1)?,
            b'\n' => (position.line, position.column, counted) = (position.line + 1, 1, offset),
            _ => {}
        }
    }
    (depth == 0).then_some(())
}

/// Returns the offset after the quote that closes the string at `offset`.
fn string_end(bytes: &[u8], mut offset: usize) -> Option<usize> {
    loop {
        match bytes.get(offset)? {
            b'"' => return Some(offset + 1),
            b'\\' => offset += 2,
            _ => offset += 1,
        }
    }
}
