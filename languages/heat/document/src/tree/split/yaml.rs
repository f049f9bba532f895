//! Finds the keys of the two outermost levels of a block-style YAML document by their indentation.
//!
//! A line inside a quoted string or between brackets can look like a key. The caller detects such a
//! mistake by comparing the entries with the keys that the parser finds.

use anneal_definition::Position;

use super::LayoutBuilder;

pub(super) fn scan(builder: &mut LayoutBuilder<'_, '_>, section: &str) -> Option<()> {
    let text = builder.text;
    // Give up if the text has a `\r` without a following `\n`. The YAML parser treats that as a
    // line break, but this scanner splits lines only at `\n`.
    if text.split('\r').skip(1).any(|it| !it.starts_with('\n')) {
        return None;
    }
    let may_have_anchors = text.contains('&');
    let (mut end, mut is_in_section, mut key_indent) = (0, false, None);
    for (line, source) in (1..).zip(text.split_inclusive('\n')) {
        let indent = source.bytes().take_while(|byte| *byte == b' ').count();
        let (content, offset) = (&source[indent..], end + indent);
        end += source.len();
        match content.as_bytes().first() {
            None | Some(b'\n' | b'\r' | b'#') => {}
            // An unindented `-` starts a list item or the `---` marker, not a top-level key.
            Some(b'-') if indent == 0 && !is_in_section => {}
            _ if indent == 0 => {
                let name = key(content)?;
                is_in_section = name == section;
                // Splitting lets the caller omit entries before parsing. That is unsafe if the
                // section has a YAML anchor, as in `resources: &all`, because the alias `*all`
                // needs every entry.
                if is_in_section && content.contains('&') {
                    return None;
                }
                builder.start_section(name, offset)?;
            }
            _ if !is_in_section || indent > *key_indent.get_or_insert(indent) => {}
            _ if Some(indent) == key_indent => {
                let column = indent as u32 + 1;
                builder.start_entry(key(content)?, offset, Position { line, column })?;
            }
            _ => return None,
        }
        if may_have_anchors
            && is_in_section
            && let Some(entry) = builder.layout.entries.last_mut()
        {
            entry.is_required |= may_have_anchor_or_alias(content);
        }
    }
    Some(())
}

/// Returns `name` if `line` starts with `name:`, with or without quotes around the name. Returns
/// `None` if the key contains a backslash or starts with special YAML syntax, such as `&` or `?`.
fn key(line: &str) -> Option<&str> {
    let (name, rest) = match line.chars().next()? {
        quote @ ('"' | '\'') => line[1..].split_once(quote)?,
        first if first.is_alphanumeric() || first == '_' => line.split_at(line.find(':')?),
        _ => return None,
    };
    let is_key = matches!(rest.as_bytes(), [b':'] | [b':', b' ' | b'\r' | b'\n', ..]);
    (is_key && !name.as_bytes().contains(&b'\\')).then_some(name)
}

/// Returns whether `line` has a `&` or `*` in a place where a node can start.
fn may_have_anchor_or_alias(line: &str) -> bool {
    let (mut can_start_node, mut has_tag) = (true, false);
    for byte in line.bytes() {
        match byte {
            b'&' | b'*' if can_start_node || has_tag => return true,
            b' ' | b'\t' => {}
            b'!' => has_tag = true,
            _ => can_start_node = matches!(byte, b':' | b'-' | b'?' | b',' | b'[' | b'{'),
        }
    }
    false
}
