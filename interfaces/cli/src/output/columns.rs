//! Tables laid out: columns that are lined up, and lines that fit the terminal without breaking a word.
//!
//! Knows nothing of what is in them.

use comfy_table::{ColumnConstraint, ContentArrangement, Table, Width, presets};
use rustix::termios::tcgetwinsize;

use super::text::cell;

/// Blanks between two columns.
const GAP: u16 = 2;
/// With less room than this beside the others, the last column goes below them.
const LEAST: usize = 24;
/// Blanks before what stands below its row.
const MARGIN: usize = 4;

/// Widths of columns in characters, carried from page to page so that the columns of a long listing stay lined up.
#[derive(Debug, Default)]
pub(crate) struct Widths(Vec<u16>);

/// One page of a listing, with the header if it is the first, as wide as it becomes; on a terminal its lines fit.
pub(crate) fn page(header: Option<&[&str]>, rows: Vec<Vec<String>>, widths: &mut Widths) -> String {
    page_within(header, rows, widths, terminal_columns())
}

/// A listing: a header and one line for each row; `none` when there is no row.
pub(crate) fn listing(header: &[&str], rows: Vec<Vec<String>>, none: &str) -> String {
    if rows.is_empty() {
        return format!("{none}\n");
    }
    page(Some(header), rows, &mut Widths::default())
}

/// A text behind a margin, in lines that fit the terminal.
pub(crate) fn paragraph(text: &str, margin: usize) -> String {
    let room = terminal_columns().map_or(usize::MAX, |columns| columns.saturating_sub(margin));
    let blanks = " ".repeat(margin);
    let lines = wrapped(text, room).into_iter();
    lines.map(|line| format!("{blanks}{line}\n")).collect()
}

/// The width of the terminal that shows the answer. Programs get lines of any length.
fn terminal_columns() -> Option<usize> {
    if !super::on_terminal() {
        return None;
    }
    let size = tcgetwinsize(std::io::stdout()).ok()?;
    Some(usize::from(size.ws_col)).filter(|columns| *columns > 0)
}

fn page_within(
    header: Option<&[&str]>,
    rows: Vec<Vec<String>>,
    widths: &mut Widths,
    room: Option<usize>,
) -> String {
    let upper = |words: &[&str]| -> Vec<String> {
        let words = words.iter().map(|word| word.to_uppercase());
        words.collect()
    };
    let cells = |row: Vec<String>| -> Vec<String> { row.iter().map(|text| cell(text)).collect() };
    let header = header.map(upper).into_iter();
    let mut rows: Vec<Vec<String>> = header.chain(rows.into_iter().map(cells)).collect();
    let full = lines(&rows, widths);
    let fits = |room: usize| full.iter().all(|line| line.chars().count() <= room);
    let Some(room) = room.filter(|room| !fits(*room)) else {
        return full.iter().map(|line| format!("{line}\n")).collect();
    };
    // The last column is the one with the long texts: it is wrapped, and the others stay as they are.
    let last = rows.iter_mut().map(|row| row.pop().unwrap_or_default());
    let last: Vec<String> = last.collect();
    let before = widths.0.len().saturating_sub(1);
    let start = widths.0.iter().take(before);
    let start: usize = start.map(|width| usize::from(width + GAP)).sum();
    let mut others = Widths(widths.0.iter().copied().take(before).collect());
    let others = lines(&rows, &mut others);
    let mut text = String::new();
    for (line, last) in others.iter().zip(&last) {
        text.push_str(&beside_or_below(line, last, start, room));
    }
    text
}

/// A line with the last cell of its row, wrapped between words.
fn beside_or_below(line: &str, last: &str, start: usize, room: usize) -> String {
    let is_beside = start + LEAST.min(last.chars().count()) <= room;
    let margin = match is_beside {
        true => start,
        false => line.chars().take_while(|c| *c == ' ').count() + MARGIN,
    };
    let blanks = " ".repeat(margin);
    let mut parts = wrapped(last, room.saturating_sub(margin)).into_iter();
    let mut text = line.to_owned();
    if is_beside && let Some(first) = parts.next() {
        let missing = start.saturating_sub(line.chars().count());
        text.push_str(&" ".repeat(missing));
        text.push_str(&first);
    }
    text.push('\n');
    for part in parts {
        text.push_str(&format!("{blanks}{part}\n"));
    }
    text
}

/// A text in lines of so many characters, broken between words. A word that is longer has a line of its own.
fn wrapped(text: &str, room: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= room => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Rows as lines, their columns lined up, without blanks at the end.
fn lines(rows: &[Vec<String>], widths: &mut Widths) -> Vec<String> {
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
        // The boundary counts the padding too.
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

    fn shown(rows: &[[&str; 3]], room: Option<usize>) -> String {
        let rows = rows
            .iter()
            .map(|row| row.map(String::from).to_vec())
            .collect();
        let header = ["type", "host", "description"];
        page_within(Some(&header), rows, &mut Widths::default(), room)
    }

    #[test]
    fn listings_have_no_trailing_blanks() {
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
        let text = shown(&rows, Some(40));
        assert_eq!(
            text,
            "TYPE     HOST  DESCRIPTION\n\
             A::File  here  a file with the content\n               that is declared\n"
        );
        assert_eq!(shown(&rows, None).lines().count(), 2);
    }

    #[test]
    fn without_room_beside_the_others_it_goes_below() {
        let host = "0123456789abcdef0123456789abcdef";
        let rows = [
            ["A", host, "zone=a disk=ssd rack=12 room=north"],
            ["B", host, ""],
        ];
        assert_eq!(
            shown(&rows, Some(50)),
            format!(
                "TYPE  HOST\n    DESCRIPTION\nA     {host}\n    zone=a disk=ssd rack=12 room=north\nB     {host}\n"
            )
        );
    }

    #[test]
    fn a_terminal_without_room_for_anything_loses_nothing() {
        for room in [1, 2, 5] {
            let text = shown(&[["A", "b", "c d"]], Some(room));
            for word in ["A", "b", "c", "d"] {
                assert!(text.contains(word), "{text}");
            }
        }
    }
}
