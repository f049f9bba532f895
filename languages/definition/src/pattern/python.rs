//! Translates Python `re` syntax to the syntax of Rust's regex crates, where the two differ.
//!
//! Invalid syntax is copied unchanged, so that the regex crates report it.

use super::MAX_PATTERN_BYTES;

/// How a counted repetition of a character class, such as `\w{1,255}`, is compiled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Repetitions {
    /// A repetition such as `\w{100}` compiles to 100 copies of `\w`.
    Unrolled,
    /// A repetition such as `\w{100}` compiles to one copy of `\w`, which the backtracking regex
    /// engine matches in a loop.
    Counted,
}

/// Translates a Python pattern to Rust syntax.
pub(super) fn translate_python(pattern: &str, repetitions: Repetitions) -> String {
    let mut translator = Translator {
        rest: pattern,
        out: String::with_capacity(pattern.len()),
        repetitions,
        group: Group::default(),
        enclosing: Vec::new(),
        atom: None,
    };
    while let Some(c) = translator.next() {
        translator.token(c);
    }
    translator.out
}

/// A group whose closing parenthesis has not been read yet, or the whole pattern.
#[derive(Clone, Copy, Default)]
struct Group {
    /// Offset of the opening parenthesis in the output.
    start: usize,
    is_look_around: bool,
    /// Whether the group contains anything that can match a character.
    consumes: bool,
    /// The `x` flag: whitespace and comments are ignored.
    is_verbose: bool,
    /// The `a` flag: `\w`, `\d` and `\s` match only ASCII.
    is_ascii: bool,
}

/// The kind of expression that a quantifier applies to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Atom {
    Class,
    /// A group that matches no characters, such as a look-ahead.
    EmptyGroup,
    Other,
}

struct Translator<'p> {
    rest: &'p str,
    out: String,
    repetitions: Repetitions,
    group: Group,
    enclosing: Vec<Group>,
    /// The expression to which a following quantifier would apply: its start offset in `out`, and
    /// its kind.
    atom: Option<(usize, Atom)>,
}

impl<'p> Translator<'p> {
    fn next(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Consumes up to `max` ASCII characters that satisfy `accepts`.
    fn take(&mut self, max: usize, accepts: impl Fn(&u8) -> bool) -> &'p str {
        let length = self.rest.bytes().take(max).take_while(accepts).count();
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }

    /// Consumes the input up to and including `end`, or all input if `end` does not occur.
    fn take_through(&mut self, end: char) -> &'p str {
        let length = self.rest.find(end).map_or(self.rest.len(), |at| at + 1);
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }

    fn token(&mut self, c: char) {
        let start = self.out.len();
        let atom = match c {
            ' ' | '\t'..='\r' if self.group.is_verbose => return,
            '#' if self.group.is_verbose => {
                self.take_through('\n');
                return;
            }
            '(' => return self.open_group(),
            ')' => return self.close_group(),
            '*' | '?' | '+' => return self.quantify(&c.to_string(), c != '+'),
            '{' if self.counted_repetition() => return,
            '|' | '^' | '$' => {
                self.out.push(c);
                None
            }
            '[' => {
                self.class();
                Some(Atom::Class)
            }
            '\\' => self.escape(false),
            '.' => {
                self.out.push(c);
                Some(Atom::Class)
            }
            _ => {
                self.literal(c);
                Some(Atom::Other)
            }
        };
        self.group.consumes |= atom.is_some();
        self.atom = atom.map(|atom| (start, atom));
    }

    fn literal(&mut self, c: char) {
        if r"\.+*?()|[]{}^$&-~".contains(c) {
            self.out.push('\\');
        }
        self.out.push(c);
    }

    /// Translates `{m,n}` after its opening brace. Returns `false` if the brace is a literal.
    fn counted_repetition(&mut self) -> bool {
        let before = self.rest;
        let min = self.take(usize::MAX, u8::is_ascii_digit);
        let max = self
            .eat(",")
            .then(|| self.take(usize::MAX, u8::is_ascii_digit));
        if (min.is_empty() && max.is_none()) || !self.eat("}") {
            self.rest = before;
            return false;
        }
        if let (Some((start, Atom::Class)), Repetitions::Counted) = (self.atom, self.repetitions) {
            // Wrap the character class in an atomic group, `(?>…)`, which does not change what the
            // class matches. `fancy_regex` then runs the repetition itself, instead of building an
            // automaton with a copy of the class per repetition.
            self.out.insert_str(start, "(?>");
            self.out.push(')');
        }
        let min = if min.is_empty() { "0" } else { min };
        let quantifier = match max {
            Some(max) => format!("{{{min},{max}}}"),
            None => format!("{{{min}}}"),
        };
        self.quantify(&quantifier, min.bytes().all(|digit| digit == b'0'));
        true
    }

    fn quantify(&mut self, quantifier: &str, is_optional: bool) {
        let mode = self.take(1, |c| b"?+".contains(c));
        match self.atom.take() {
            // The next three arms handle a quantifier on a group that consumes no characters, such
            // as `(?=a)+`. The regex crates reject that syntax. Repeating such a group has no
            // effect, so drop the quantifier. If zero repetitions are allowed, write `(?:GROUP|)`
            // instead.
            Some((start, Atom::EmptyGroup)) if self.out.len() - start > MAX_PATTERN_BYTES => {
                // Do not rewrite the group. The pattern already exceeds `MAX_PATTERN_BYTES`, and
                // repeatedly inserting text before long groups could take quadratic time.
                self.out.push_str(quantifier);
            }
            Some((start, Atom::EmptyGroup)) if is_optional => {
                self.out.insert_str(start, "(?:");
                self.out.push_str("|)");
            }
            Some((_, Atom::EmptyGroup)) => {}
            _ => self.out.extend([quantifier, mode]),
        }
    }

    fn open_group(&mut self) {
        if self.rest.starts_with("?#") {
            if !self.take_through(')').ends_with(')') {
                self.out.push('(');
            }
            return;
        }
        let start = self.out.len();
        let mut group = Group {
            start,
            is_look_around: false,
            consumes: false,
            ..self.group
        };
        self.atom = None;
        if self.eat("?P=") {
            let name = self.take_through(')');
            self.out.extend(["(?P=", name]);
            self.group.consumes = true;
            self.atom = Some((start, Atom::Other));
            return;
        }
        let look_around = ["?=", "?!", "?<=", "?<!"];
        if let Some(prefix) = look_around.into_iter().find(|prefix| self.eat(prefix)) {
            group.is_look_around = true;
            self.out.extend(["(", prefix]);
        } else if self.rest.starts_with("?P<") || self.rest.starts_with("?<") {
            let name = self.take_through('>');
            self.out.extend(["(", name]);
        } else if self.eat("?>") {
            self.out.push_str("(?>");
        } else if self.eat("?(") {
            let condition = self.take_through(')').trim_end_matches(')');
            if condition.bytes().all(|c| c.is_ascii_digit()) {
                self.out.extend(["(?(", condition, ")"])
            } else {
                self.out.extend(["(?(<", condition, ">)"])
            }
        } else if !self.eat("?") {
            self.out.push('(');
        } else if self.flags(&mut group) {
            (self.group.is_verbose, self.group.is_ascii) = (group.is_verbose, group.is_ascii);
            return;
        }
        self.enclosing
            .push(std::mem::replace(&mut self.group, group));
    }

    /// Translates the flags after `(?`. Returns whether they apply to the rest of the pattern, as
    /// in `(?i)`, instead of opening a group.
    fn flags(&mut self, group: &mut Group) -> bool {
        let flags = self.take(usize::MAX, |c| c.is_ascii_alphabetic() || *c == b'-');
        let (set, cleared) = flags.split_once('-').unwrap_or((flags, ""));
        group.is_verbose = (group.is_verbose || set.contains('x')) && !cleared.contains('x');
        group.is_ascii = (group.is_ascii || set.contains('a')) && !set.contains('u');
        let remaining = flags.replace(['a', 'u', 'x'], "");
        let remaining = remaining.trim_end_matches('-');
        let is_global = !flags.is_empty() && self.eat(")");
        match is_global {
            true if remaining.is_empty() => {}
            true => self.out.extend(["(?", remaining, ")"]),
            false => {
                let colon = self.take(1, |c| *c == b':');
                self.out.extend(["(?", remaining, colon]);
            }
        }
        is_global
    }

    fn close_group(&mut self) {
        self.out.push(')');
        let Some(outer) = self.enclosing.pop() else {
            return;
        };
        let closed = std::mem::replace(&mut self.group, outer);
        let consumes = closed.consumes && !closed.is_look_around;
        self.group.consumes |= consumes;
        let atom = if consumes {
            Atom::Other
        } else {
            Atom::EmptyGroup
        };
        self.atom = Some((closed.start, atom));
    }

    /// Translates a character class after its opening bracket. Python has no nested classes or set
    /// operators, and treats a leading `]` and a `-` outside a range as literals.
    fn class(&mut self) {
        let opening = if self.eat("^") { "[^" } else { "[" };
        self.out.push_str(opening);
        let mut is_first = true;
        while let Some(c) = self.next() {
            if c == ']' && !is_first {
                return self.out.push(']');
            }
            is_first = false;
            self.class_item(c);
            if !self.rest.starts_with("-]") && self.eat("-") {
                self.out.push('-');
                if let Some(end) = self.next() {
                    self.class_item(end);
                }
            }
        }
    }

    fn class_item(&mut self, c: char) {
        match c {
            '\\' => {
                self.escape(true);
            }
            // Python does not support POSIX classes such as `[[:alpha:]]`, but Rust does. The user
            // almost certainly means the POSIX class, so pass it through unchanged.
            '[' if is_posix_class(self.rest) => {
                let name = self.take_through(']');
                self.out.extend(["[", name]);
            }
            _ => self.literal(c),
        }
    }

    /// Translates an escape sequence after its backslash. Returns `None` for an anchor.
    fn escape(&mut self, in_class: bool) -> Option<Atom> {
        if let Some(c) = self.octal(in_class) {
            self.literal(c);
            return Some(Atom::Other);
        }
        match self.next() {
            None => self.out.push('\\'),
            Some('b') if in_class => self.literal('\u{8}'),
            Some(c @ ('A' | 'b' | 'B' | 'z' | 'Z')) => {
                self.out.extend(['\\', if c == 'Z' { 'z' } else { c }]);
                return None;
            }
            Some(c @ ('w' | 'W' | 'd' | 'D' | 's' | 'S')) => {
                self.shorthand_class(c);
                return Some(Atom::Class);
            }
            Some(c @ ('x' | 'u' | 'U' | 'p' | 'P')) => {
                let argument = match c {
                    _ if self.rest.starts_with('{') => self.take_through('}'),
                    'x' => self.take(2, u8::is_ascii_hexdigit),
                    'u' => self.take(4, u8::is_ascii_hexdigit),
                    'U' => self.take(8, u8::is_ascii_hexdigit),
                    _ => "",
                };
                self.out.extend(['\\', c]);
                self.out.push_str(argument);
            }
            // Python reads at most two digits as a back-reference. Wrap the reference in a group,
            // so that a following digit is not parsed as part of its number.
            Some(c @ '1'..='9') if !in_class => {
                let second = self.take(1, u8::is_ascii_digit);
                self.out.push_str(&format!("(?:\\{c}{second})"));
            }
            Some(c) if c.is_ascii_alphanumeric() => self.out.extend(['\\', c]),
            Some(c) => self.literal(c),
        }
        Some(Atom::Other)
    }

    fn shorthand_class(&mut self, letter: char) {
        if !self.group.is_ascii {
            return self.out.extend(['\\', letter]);
        }
        let members = match letter.to_ascii_lowercase() {
            'w' => "0-9A-Za-z_",
            'd' => "0-9",
            _ => r" \t-\r",
        };
        let opening = if letter.is_uppercase() { "[^" } else { "[" };
        self.out.extend([opening, members, "]"]);
    }

    /// Consumes the digits of an octal escape. Outside a class, digits are a back-reference unless
    /// they start with zero or there are three of them.
    fn octal(&mut self, in_class: bool) -> Option<char> {
        let before = self.rest;
        let digits = self.take(3, |c| (b'0'..=b'7').contains(c));
        let is_octal = in_class || digits.starts_with('0') || digits.len() == 3;
        let code = u8::from_str_radix(digits, 8).ok().filter(|_| is_octal);
        if code.is_none() {
            self.rest = before;
        }
        code.map(char::from)
    }
}

/// Returns whether the input after a `[` continues as a POSIX class, such as `[:alpha:]`.
fn is_posix_class(rest: &str) -> bool {
    let name = rest.strip_prefix(':');
    name.is_some_and(|name| {
        let end = name.trim_start_matches(|c: char| c.is_ascii_lowercase() || c == '^');
        end.starts_with(":]")
    })
}
