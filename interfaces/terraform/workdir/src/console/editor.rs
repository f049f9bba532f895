//! Reads lines from a terminal, with cursor keys and a history.

use std::io::{self, Write};

use console::{Key, Term, measure_text_width};

const CTRL_D: char = '\u{4}';
const CTRL_K: char = '\u{b}';
const CTRL_U: char = '\u{15}';

#[derive(Debug, PartialEq)]
pub(super) enum Line {
    Text(String),
    /// The user pressed Ctrl-C.
    Cancelled {
        was_empty: bool,
    },
    /// The user pressed Ctrl-D on an empty line.
    End,
}

/// The line being edited, split at the cursor, and the earlier lines of the session.
#[derive(Default)]
struct Buffer {
    before: String,
    after: String,
    history: Vec<String>,
    /// Position in `history` while the user browses earlier lines, counted back from the newest
    /// line.
    recalled: usize,
}

pub(super) struct Editor {
    terminal: Term,
    buffer: Buffer,
}

impl Editor {
    pub(super) fn new() -> Self {
        Self {
            terminal: Term::stderr(),
            buffer: Buffer::default(),
        }
    }

    pub(super) fn read_line(&mut self, prompt: &str) -> io::Result<Line> {
        if !self.terminal.is_term() || console::is_dumb() {
            write!(self.terminal, "{prompt}")?;
            let line = io::stdin().lines().next().transpose()?;
            return Ok(line.map_or(Line::End, Line::Text));
        }
        loop {
            self.draw(prompt)?;
            let whole = format!("{}{}", self.buffer.before, self.buffer.after);
            if let Some(line) = self.buffer.press(self.terminal.read_key_raw()?) {
                self.terminal.clear_line()?;
                self.terminal.write_line(&format!("{prompt}{whole}"))?;
                return Ok(line);
            }
        }
    }

    /// Shows the part of the line around the cursor that fits in a single row.
    fn draw(&self, prompt: &str) -> io::Result<()> {
        let room = usize::from(self.terminal.size().1).saturating_sub(prompt.len() + 1);
        let before = fitting(self.buffer.before.chars().rev(), room);
        let before: String = before.chars().rev().collect();
        let room = room.saturating_sub(measure_text_width(&before));
        let after = fitting(self.buffer.after.chars(), room);
        self.terminal.clear_line()?;
        self.terminal
            .write_str(&format!("{prompt}{before}{after}"))?;
        self.terminal.move_cursor_left(measure_text_width(&after))
    }
}

/// Returns the leading characters that fit in `room` columns.
fn fitting(characters: impl Iterator<Item = char>, room: usize) -> String {
    let mut width = 0;
    let fits = |character: &char| {
        width += measure_text_width(character.encode_utf8(&mut [0; 4]));
        width <= room
    };
    characters.take_while(fits).collect()
}

impl Buffer {
    /// Handles a key press. Returns `Some` if the key ends the input of this line, as Enter does.
    fn press(&mut self, key: Key) -> Option<Line> {
        let was_empty = self.before.is_empty() && self.after.is_empty();
        match key {
            Key::Enter => {
                let line = self.take();
                if !was_empty && self.history.last() != Some(&line) {
                    self.history.push(line.clone());
                }
                return Some(Line::Text(line));
            }
            Key::CtrlC => {
                self.take();
                return Some(Line::Cancelled { was_empty });
            }
            Key::Char(CTRL_D) if was_empty => return Some(Line::End),
            Key::Char(CTRL_D) | Key::Del => drop(self.pop_after()),
            Key::Char(CTRL_K) => self.after.clear(),
            Key::Char(CTRL_U) => self.before.clear(),
            Key::Char(character) if !character.is_control() => self.before.push(character),
            Key::Tab => self.before.push(' '),
            Key::Backspace => drop(self.before.pop()),
            Key::ArrowLeft => self
                .after
                .insert_str(0, &String::from_iter(self.before.pop())),
            Key::ArrowRight => {
                let character = self.pop_after();
                self.before.extend(character);
            }
            Key::Home => self.after.insert_str(0, &std::mem::take(&mut self.before)),
            Key::End => self.before.push_str(&std::mem::take(&mut self.after)),
            Key::ArrowUp if self.recalled < self.history.len() => self.recall(self.recalled + 1),
            Key::ArrowDown if self.recalled > 0 => self.recall(self.recalled - 1),
            _ => {}
        }
        None
    }

    fn pop_after(&mut self) -> Option<char> {
        (!self.after.is_empty()).then(|| self.after.remove(0))
    }

    fn take(&mut self) -> String {
        self.recalled = 0;
        std::mem::take(&mut self.before) + &std::mem::take(&mut self.after)
    }

    fn recall(&mut self, recalled: usize) {
        let entry = self.history.get(self.history.len() - recalled);
        self.before = entry.cloned().unwrap_or_default();
        self.after.clear();
        self.recalled = recalled;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_line_can_be_recalled_and_edited() {
        let mut buffer = Buffer::default();
        let mut press = |keys: &[Key]| keys.iter().find_map(|key| buffer.press(key.clone()));
        let text = |text: &str| Some(Line::Text(text.to_owned()));
        assert_eq!(
            press(&[Key::Char('é'), Key::Char('2'), Key::Enter]),
            text("é2")
        );
        let edit = [
            Key::ArrowUp,
            Key::ArrowUp,
            Key::ArrowLeft,
            Key::Backspace,
            Key::Char('1'),
        ];
        assert_eq!(press(&edit), None);
        assert_eq!(press(&[Key::Enter]), text("12"));
        assert_eq!(press(&[Key::Char(CTRL_D)]), Some(Line::End));
    }
}
