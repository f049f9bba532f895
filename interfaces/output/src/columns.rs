//! Table layout: aligns columns and wraps text to the terminal width without breaking words.
//!
//! This module does not depend on the contents of a table.

use comfy_table::{ColumnConstraint, ContentArrangement, Table, Width, presets};
use rustix::termios::tcgetwinsize;

use super::text::{cell, indented, truncated};

/// Number of spaces between columns.
const GAP: u16 = 2;
/// Minimum width of the last column. If less space is left, the last cell is printed below its row.
const MIN_LAST_COLUMN_WIDTH: usize = 24;
/// Indentation of a cell that is printed below its row.
const MARGIN: usize = 4;
/// Name of the column that explains a status, and the maximum number of characters in its cells.
/// The limit is high because truncation cuts off the most useful part: a reason ends with the
/// provider's error and the suggested command.
const REASON_COLUMN: (&str, usize) = ("reason", 400);

/// The columns of a listing, carried across pages so that a long listing stays aligned.
#[derive(Debug, Default)]
pub struct ColumnWidths {
    names: Vec<String>,
    /// The width of each column, in characters.
    widths: Vec<u16>,
}

/// Renders a page of a listing. Pass `header` for the first page only. Lines are wrapped only on a
/// terminal.
pub fn page(header: Option<&[&str]>, rows: Vec<Vec<String>>, widths: &mut ColumnWidths) -> String {
    page_with_width(header, rows, widths, terminal_columns())
}

/// Renders a complete table, or the message `none` if `rows` is empty.
pub fn listing(header: &[&str], rows: Vec<Vec<String>>, none: &str) -> String {
    if rows.is_empty() {
        return format!("{none}\n");
    }
    page(Some(header), rows, &mut ColumnWidths::default())
}

/// Indents `text` by `margin` spaces and wraps the lines to the terminal width.
pub fn paragraph(text: &str, margin: usize) -> String {
    let width = terminal_columns().map_or(usize::MAX, |columns| columns.saturating_sub(margin));
    let indent = " ".repeat(margin);
    let lines = wrap_words(text, width).into_iter();
    lines.map(|line| format!("{indent}{line}\n")).collect()
}

/// Sanitizes `text` and wraps its lines to the terminal width. Lines after the first are indented
/// by `margin` spaces. The first line leaves room for a prefix of up to `margin` characters.
pub fn fit_to_terminal(text: &str, margin: usize) -> String {
    fit_to_width(text, margin, terminal_columns())
}

fn fit_to_width(text: &str, margin: usize, columns: Option<usize>) -> String {
    let width = columns.map_or(usize::MAX, |columns| columns.saturating_sub(margin));
    let fit = |line: &str| {
        if line.chars().count() <= width {
            line.to_owned()
        } else {
            wrap_words(line, width).join("\n")
        }
    };
    indented(
        &text.lines().map(fit).collect::<Vec<_>>().join("\n"),
        margin,
    )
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
    columns: &mut ColumnWidths,
    max_width: Option<usize>,
) -> String {
    if let Some(header) = header {
        columns.names = header.iter().map(|name| (*name).to_owned()).collect();
    }
    let names = &columns.names;
    let cells = |row: Vec<String>| -> Vec<String> {
        let limited = |(index, text): (usize, &String)| match names.get(index) {
            Some(name) if name == REASON_COLUMN.0 => truncated(text, REASON_COLUMN.1),
            _ => cell(text),
        };
        row.iter().enumerate().map(limited).collect()
    };
    let titles = header.map(|_| names.iter().map(|name| name.to_uppercase()).collect());
    let rows: Vec<Vec<String>> = titles
        .into_iter()
        .chain(rows.into_iter().map(cells))
        .collect();
    let full = lines(&rows, &mut columns.widths);
    let fits = |max_width: usize| full.iter().all(|line| line.chars().count() <= max_width);
    match max_width.filter(|max_width| !fits(*max_width)) {
        None => full.iter().map(|line| format!("{line}\n")).collect(),
        Some(width) => narrow_page(&rows, header.is_some(), columns, width),
    }
}

/// Renders rows that are wider than the terminal. The leading columns that fit stay aligned, and
/// the last column is wrapped beside them if possible. Otherwise, the remaining cells are printed
/// below their row as `name: value`.
fn narrow_page(
    rows: &[Vec<String>],
    has_header: bool,
    columns: &ColumnWidths,
    width: usize,
) -> String {
    let widths = &columns.widths;
    let last = widths.len().saturating_sub(1);
    let start_of = |index: usize| -> usize {
        let before = widths.iter().take(index);
        before.map(|width| usize::from(width + GAP)).sum()
    };
    let fits = |count: &usize| start_of(*count) <= width + usize::from(GAP);
    let aligned = (1..=last).rev().find(fits).unwrap_or(1);
    let start = start_of(aligned);
    let is_beside = aligned == last && start + MIN_LAST_COLUMN_WIDTH <= width;
    let leading = rows
        .iter()
        .map(|row| row.iter().take(aligned).cloned().collect());
    let mut leading_widths = widths.iter().copied().take(aligned).collect();
    let leading = lines(&leading.collect::<Vec<_>>(), &mut leading_widths);
    let mut text = String::new();
    for (number, (line, row)) in leading.iter().zip(rows).enumerate() {
        let rest = row.iter().enumerate().skip(aligned);
        let rest = rest.filter(|(_, cell)| !cell.is_empty());
        text.push_str(line);
        for (index, cell) in rest {
            if is_beside {
                text.push_str(&" ".repeat(start.saturating_sub(line.chars().count())));
                text.push_str(&fit_to_width(cell, start, Some(width)));
            } else if number > 0 || !has_header {
                let margin = line.chars().take_while(|c| *c == ' ').count() + MARGIN;
                let labelled = match columns.names.get(index) {
                    Some(name) => format!("{name}: {cell}"),
                    None => cell.clone(),
                };
                let labelled = fit_to_width(&labelled, margin, Some(width));
                text.push_str(&format!("\n{}{labelled}", " ".repeat(margin)));
            }
        }
        text.push('\n');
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
fn lines(rows: &[Vec<String>], widths: &mut Vec<u16>) -> Vec<String> {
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
        let before = widths.get(index).copied().unwrap_or(0);
        let width = before.max(now.get(index).copied().unwrap_or(0));
        // Add `GAP`, because the table library counts padding as part of a column's minimum width.
        column.set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(width + GAP)));
        match widths.get_mut(index) {
            Some(known) => *known = width,
            None => widths.push(width),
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
    fn table_without_a_header_keeps_every_cell_in_a_narrow_terminal() {
        let row = [
            "create",
            "string or list",
            "required",
            "The command that creates the object.",
        ];
        for width in 20..80 {
            let rows = vec![row.map(String::from).to_vec()];
            let text = page_with_width(None, rows, &mut ColumnWidths::default(), Some(width));
            let words: Vec<_> = text.split_whitespace().collect();
            assert_eq!(words.join(" "), row.join(" "), "width {width}");
        }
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
            render(&rows, Some(52)),
            format!(
                "TYPE  HOST\nA     {host}\n    description: zone=a disk=ssd rack=12 room=north\nB     {host}\n"
            )
        );
    }

    #[test]
    fn no_line_exceeds_the_terminal_and_no_word_is_broken() {
        let id = "/srv/applications/storefront/releases/current/site/about.html";
        let error = "failed after 5 attempts: the directory is not empty ".repeat(4);
        let row = [
            "announcement",
            "OS::Heat::RandomString",
            "settled",
            id,
            &error,
        ];
        let header = ["name", "type", "phase", "physical id", "reason"];
        for width in 66..=140 {
            let rows = vec![row.map(String::from).to_vec()];
            let columns = &mut ColumnWidths::default();
            let text = page_with_width(Some(&header), rows, columns, Some(width));
            assert!(
                text.lines().all(|line| line.len() <= width),
                "{width}:\n{text}"
            );
            let mut printed = text.split_whitespace();
            for word in row.iter().flat_map(|cell| cell.split_whitespace()) {
                assert!(printed.any(|it| it == word), "{word} at {width}:\n{text}");
            }
        }
    }

    #[test]
    fn block_values_keep_their_lines_and_wrap_between_words() {
        let text = fit_to_width("one two three\na  b", 4, Some(12));
        assert_eq!(text, "one two\n    three\n    a  b");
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
