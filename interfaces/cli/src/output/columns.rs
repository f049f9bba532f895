//! Table layout: aligns columns and wraps text to the terminal width without breaking words.
//!
//! This module does not depend on the contents of a table.

use comfy_table::{ColumnConstraint, ContentArrangement, Table, Width, presets};
use rustix::termios::tcgetwinsize;

use super::text::cell;

/// Number of spaces between columns.
const GAP: u16 = 2;
/// Minimum width of the last column. If less space is left, the last cell is printed below its row.
const MIN_LAST_COLUMN_WIDTH: usize = 24;
/// Indentation of a last cell that is printed below its row.
const MARGIN: usize = 4;

/// Column widths in characters, carried across pages so that a long listing stays aligned.
#[derive(Debug, Default)]
pub(crate) struct ColumnWidths(Vec<u16>);

/// Renders a page of a listing. Pass `header` for the first page only. Lines are wrapped only on a
/// terminal.
pub(crate) fn page(
    header: Option<&[&str]>,
    rows: Vec<Vec<String>>,
    widths: &mut ColumnWidths,
) -> String {
    page_with_width(header, rows, widths, terminal_columns())
}

/// Renders a complete table, or the message `none` if `rows` is empty.
pub(crate) fn listing(header: &[&str], rows: Vec<Vec<String>>, none: &str) -> String {
    if rows.is_empty() {
        return format!("{none}\n");
    }
    page(Some(header), rows, &mut ColumnWidths::default())
}

/// Indents `text` by `margin` spaces and wraps the lines to the terminal width.
pub(crate) fn paragraph(text: &str, margin: usize) -> String {
    let width = terminal_columns().map_or(usize::MAX, |columns| columns.saturating_sub(margin));
    let indent = " ".repeat(margin);
    let lines = wrap_words(text, width).into_iter();
    lines.map(|line| format!("{indent}{line}\n")).collect()
}

/// Returns the terminal width, or `None` if standard output is not a terminal and lines must not be
/// wrapped.
fn terminal_columns() -> Option<usize> {
    if !super::is_interactive() {
        return None;
    }
    let size = tcgetwinsize(std::io::stdout()).ok()?;
    Some(usize::from(size.ws_col)).filter(|columns| *columns > 0)
}

fn page_with_width(
    header: Option<&[&str]>,
    rows: Vec<Vec<String>>,
    widths: &mut ColumnWidths,
    max_width: Option<usize>,
) -> String {
    let upper = |words: &[&str]| -> Vec<String> {
        let words = words.iter().map(|word| word.to_uppercase());
        words.collect()
    };
    let cells = |row: Vec<String>| -> Vec<String> { row.iter().map(|text| cell(text)).collect() };
    let header = header.map(upper).into_iter();
    let mut rows: Vec<Vec<String>> = header.chain(rows.into_iter().map(cells)).collect();
    let full = lines(&rows, widths);
    let fits = |max_width: usize| full.iter().all(|line| line.chars().count() <= max_width);
    let Some(max_width) = max_width.filter(|max_width| !fits(*max_width)) else {
        return full.iter().map(|line| format!("{line}\n")).collect();
    };
    // Wrap only the last column, which holds the long text.
    let last = rows.iter_mut().map(|row| row.pop().unwrap_or_default());
    let last: Vec<String> = last.collect();
    let before = widths.0.len().saturating_sub(1);
    let start = widths.0.iter().take(before);
    let start: usize = start.map(|width| usize::from(width + GAP)).sum();
    let mut others = ColumnWidths(widths.0.iter().copied().take(before).collect());
    let others = lines(&rows, &mut others);
    let mut text = String::new();
    for (line, last) in others.iter().zip(&last) {
        text.push_str(&append_last_cell(line, last, start, max_width));
    }
    text
}

/// Appends the word-wrapped last cell to its row, or places the cell below the row if space is
/// short.
fn append_last_cell(line: &str, last: &str, start: usize, width: usize) -> String {
    let is_beside = start + MIN_LAST_COLUMN_WIDTH.min(last.chars().count()) <= width;
    let margin = match is_beside {
        true => start,
        false => line.chars().take_while(|c| *c == ' ').count() + MARGIN,
    };
    let indent = " ".repeat(margin);
    let mut parts = wrap_words(last, width.saturating_sub(margin)).into_iter();
    let mut text = line.to_owned();
    if is_beside && let Some(first) = parts.next() {
        let missing = start.saturating_sub(line.chars().count());
        text.push_str(&" ".repeat(missing));
        text.push_str(&first);
    }
    text.push('\n');
    for part in parts {
        text.push_str(&format!("{indent}{part}\n"));
    }
    text
}

/// Wraps `text` at word boundaries to `width` characters. A longer word gets its own line.
fn wrap_words(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Renders rows as aligned lines without trailing whitespace.
fn lines(rows: &[Vec<String>], widths: &mut ColumnWidths) -> Vec<String> {
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_content_arrangement(ContentArrangement::Disabled);
    for row in rows {
        table.add_row(row);
    }
    let now = table.column_max_content_widths();
    for (index, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, GAP));
        let before = widths.0.get(index).copied().unwrap_or(0);
        let width = before.max(now.get(index).copied().unwrap_or(0));
        // The lower boundary includes the padding.
        column.set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(width + GAP)));
        match widths.0.get_mut(index) {
            Some(known) => *known = width,
            None => widths.0.push(width),
        }
    }
    table
        .lines()
        .map(|line| line.trim_end().to_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(rows: &[[&str; 3]], width: Option<usize>) -> String {
        let rows = rows
            .iter()
            .map(|row| row.map(String::from).to_vec())
            .collect();
        let header = ["type", "host", "description"];
        page_with_width(Some(&header), rows, &mut ColumnWidths::default(), width)
    }

    #[test]
    fn listings_have_no_trailing_whitespace() {
        let text = listing(
            &["name", "reason"],
            vec![
                vec!["a".into(), String::new()],
                vec!["bb".into(), "x".into()],
            ],
            "none",
        );
        assert_eq!(text, "NAME  REASON\na\nbb    x\n");
        assert_eq!(listing(&["name"], Vec::new(), "no stacks"), "no stacks\n");
    }

    #[test]
    fn a_long_last_column_is_wrapped_between_words() {
        let rows = [[
            "A::File",
            "here",
            "a file with the content that is declared",
        ]];
        let text = render(&rows, Some(40));
        assert_eq!(
            text,
            "TYPE     HOST  DESCRIPTION\n\
             A::File  here  a file with the content\n               that is declared\n"
        );
        assert_eq!(render(&rows, None).lines().count(), 2);
    }

    #[test]
    fn last_column_moves_below_row_when_space_is_short() {
        let host = "0123456789abcdef0123456789abcdef";
        let rows = [
            ["A", host, "zone=a disk=ssd rack=12 room=north"],
            ["B", host, ""],
        ];
        assert_eq!(
            render(&rows, Some(50)),
            format!(
                "TYPE  HOST\n    DESCRIPTION\nA     {host}\n    zone=a disk=ssd rack=12 room=north\nB     {host}\n"
            )
        );
    }

    #[test]
    fn very_narrow_terminal_loses_no_text() {
        for width in [1, 2, 5] {
            let text = render(&[["A", "b", "c d"]], Some(width));
            for word in ["A", "b", "c", "d"] {
                assert!(text.contains(word), "{text}");
            }
        }
    }
}
