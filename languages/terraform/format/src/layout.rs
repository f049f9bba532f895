//! Indents lines, and aligns the `=` signs and the trailing comments of consecutive lines.
//!
//! The layout changes only the spaces between tokens. It never adds or removes a line break.

use unicode_segmentation::UnicodeSegmentation;

use crate::{
    spacing::is_spaced,
    token::{Kind, Token, scan},
};

const INDENT: &str = "  ";

/// Text, with its width in user-perceived characters.
#[derive(Default)]
struct Cell {
    text: String,
    width: usize,
}

impl Cell {
    fn push(&mut self, text: &str) {
        self.text.push_str(text);
        self.width += text.graphemes(true).count();
    }

    fn of(tokens: &[Token<'_>]) -> Self {
        let mut cell = Self::default();
        for (index, token) in tokens.iter().enumerate() {
            if is_spaced(&tokens[..index], token) {
                cell.push(" ");
            }
            cell.push(token.text);
        }
        cell
    }

    /// Appends `next`, so that it starts after `column` characters.
    fn append_at(&mut self, column: usize, next: &Self) {
        self.text.push_str(&" ".repeat(column - self.width));
        self.text.push_str(&next.text);
        self.width = column + next.width;
    }
}

/// A line whose parts are not joined yet.
struct Row {
    start: Cell,
    /// From the `=` to the end of a value that is complete on this line.
    value: Option<Cell>,
    comment: Option<Cell>,
}

impl Row {
    fn new(line: &[Token<'_>], indentation: &mut Indentation) -> Self {
        let (code, comment) = match line {
            [code @ .., last] if last.kind == Kind::Comment && !code.is_empty() => {
                (code, Some(Cell::of(&[*last])))
            }
            _ => (line, None),
        };
        let equals = (1..code.len()).find(|index| code[*index].is("="));
        let equals = equals.filter(|index| balance(&code[*index..]) == 0);
        let (head, value) = code.split_at(equals.unwrap_or(code.len()));

        // Brackets that open within a heredoc do not indent the lines that follow.
        let heredoc = head
            .iter()
            .position(|token| token.kind == Kind::HeredocStart);
        let level = indentation.advance(balance(&head[..heredoc.unwrap_or(head.len())]));
        let is_blank = matches!(line, [only] if only.kind == Kind::LineBreak);
        let column = if is_blank { 0 } else { level * INDENT.len() };
        let mut start = Cell::default();
        start.append_at(column, &Cell::of(head));
        Self {
            start,
            value: equals.map(|_| Cell::of(value)),
            comment,
        }
    }
}

/// Returns the number of brackets that `tokens` open, minus the number that they close.
fn balance(tokens: &[Token<'_>]) -> isize {
    let count = |token: &Token<'_>| match token.kind {
        Kind::Open => 1,
        Kind::Close => -1,
        _ => 0,
    };
    tokens.iter().map(count).sum()
}

/// The level of indentation of each open bracket. Brackets that were opened on the same line share
/// a level, so that `foo([{` indents once.
#[derive(Default)]
struct Indentation(Vec<usize>);

impl Indentation {
    fn level(&self) -> usize {
        self.0.last().copied().unwrap_or(0)
    }

    /// Records a line with this `balance` of brackets, and returns the line's own level.
    fn advance(&mut self, balance: isize) -> usize {
        let (before, open) = (self.level(), self.0.len().saturating_add_signed(balance));
        self.0.resize(open, before + 1);
        before.min(self.level())
    }
}

/// Joins one part to the start of each row. Consecutive rows that have the part share a column.
fn align(rows: &mut [Row], part: fn(&mut Row) -> Option<Cell>) {
    let mut pending: Vec<_> = rows.iter_mut().map(|row| (part(row), row)).collect();
    for run in pending.chunk_by_mut(|above, below| above.0.is_some() && below.0.is_some()) {
        let widest = run.iter().map(|(_, row)| row.start.width).max();
        for (cell, row) in run {
            if let Some(cell) = cell {
                row.start.append_at(widest.unwrap_or(0) + 1, cell);
            }
        }
    }
}

pub(crate) fn lay_out(source: &str) -> String {
    let tokens = scan(source);
    let mut indentation = Indentation::default();
    let lines = tokens.split_inclusive(Token::ends_line);
    let mut rows: Vec<Row> = lines.map(|line| Row::new(line, &mut indentation)).collect();
    align(&mut rows, |row| row.value.take());
    align(&mut rows, |row| row.comment.take());

    let text: String = rows.into_iter().map(|row| row.start.text).collect();
    // OpenTofu turns each byte after the last token into a space, even a lone byte order mark.
    text + &" ".repeat(source.len() - tokens.last().map_or(0, Token::end))
}
