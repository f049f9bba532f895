//! Translates RE2 syntax to the syntax of the `regex` crate.
//!
//! The dialects look alike but differ. In RE2, `\d`, `\s`, `\w` and `\b` are ASCII only, classes do
//! not nest, a stray brace is a literal, and `\Q...\E` and octal escapes exist. The translation
//! therefore writes every literal as a code point, and rejects all syntax that RE2 lacks.

/// Maximum `n` in a repetition `x{n}`. Nested counts are multiplied, so `(a{10}){20}` counts as
/// 200.
const MAX_REPEAT: usize = 1000;
/// Maximum length of a pattern.
const MAX_SOURCE_BYTES: usize = 64 << 10;
/// Maximum estimated size of a compiled pattern. See `Translation::weight`.
const MAX_WEIGHT: usize = 1 << 20;
/// Weight of a Unicode class, which compiles to hundreds of states.
const UNICODE_CLASS_WEIGHT: usize = 200;
const POSIX_CLASSES: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "word", "xdigit",
];

type Result<T> = std::result::Result<T, &'static str>;

/// A translated pattern, in which all capture groups are unnamed.
#[derive(Default)]
pub(super) struct Translation {
    pub(super) pattern: String,
    pub(super) group_names: Vec<Option<String>>,
    /// An estimate of the pattern's compiled size: the number of atoms, such as literals and
    /// classes, after expanding counted repetitions like `a{3}` to `aaa`.
    pub(super) weight: usize,
}

#[derive(Clone, Copy, Default)]
struct Size {
    weight: usize,
    /// The largest total repetition count of any subpattern. Nested counts multiply, so
    /// `(a{10}){20}` gives 200.
    repeats: usize,
}

struct Translator<'a> {
    rest: &'a str,
    out: Translation,
    /// The estimated size of the regex group being parsed, up to the current position. Excludes the
    /// most recent atom, whose size is in `operand`.
    group: Size,
    outer_groups: Vec<Size>,
    /// The size of the most recent atom or group, to which a following `*` or `{n}` would apply.
    /// `None` if no repetition is allowed at this position.
    operand: Option<Size>,
}

pub(super) fn translate(source: &str) -> Result<Translation> {
    if source.len() > MAX_SOURCE_BYTES {
        return Err("the pattern is longer than 64 KiB");
    }
    let mut translator = Translator {
        rest: source,
        out: Translation::default(),
        group: Size::default(),
        outer_groups: Vec::new(),
        operand: None,
    };
    while let Some(c) = translator.next() {
        translator.token(c)?;
        if translator.group.weight > MAX_WEIGHT {
            return Err("the pattern is too large");
        }
    }
    if !translator.outer_groups.is_empty() {
        return Err("a closing parenthesis is missing");
    }
    translator.finish_operand();
    Ok(Translation {
        weight: translator.group.weight,
        ..translator.out
    })
}

fn literal(c: char) -> String {
    format!("\\x{{{:x}}}", u32::from(c))
}

impl Translator<'_> {
    fn next(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest
            .strip_prefix(prefix)
            .map(|rest| self.rest = rest)
            .is_some()
    }

    fn finish_operand(&mut self) {
        if let Some(operand) = self.operand.take() {
            self.group.weight += operand.weight;
            self.group.repeats = self.group.repeats.max(operand.repeats);
        }
    }

    fn atom(&mut self, text: &str) {
        self.finish_operand();
        self.out.pattern.push_str(text);
        let unicode_classes = text.matches("\\p").count();
        let weight = 1 + unicode_classes * UNICODE_CLASS_WEIGHT;
        self.operand = Some(Size { weight, repeats: 1 });
    }

    fn token(&mut self, c: char) -> Result<()> {
        match c {
            '(' => self.open_group()?,
            ')' => {
                self.finish_operand();
                let outer = self
                    .outer_groups
                    .pop()
                    .ok_or("an opening parenthesis is missing")?;
                self.operand = Some(std::mem::replace(&mut self.group, outer));
                self.out.pattern.push(')');
            }
            '|' => {
                self.finish_operand();
                self.out.pattern.push('|');
            }
            '*' | '+' | '?' => self.repeat(&c.to_string(), 1)?,
            '{' => self.brace()?,
            '^' | '$' | '.' => self.atom(&c.to_string()),
            '[' => {
                let class = self.class()?;
                self.atom(&class);
            }
            '\\' => self.escape()?,
            _ => self.atom(&literal(c)),
        }
        Ok(())
    }

    fn open_group(&mut self) -> Result<()> {
        self.finish_operand();
        if self.eat("?P<") || self.eat("?<") {
            let is_word = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            let (name, rest) = (self.rest.split_once('>'))
                .filter(|(name, _)| !name.is_empty() && is_word(name))
                .ok_or("the name of a group is invalid; look-behind is not supported")?;
            self.rest = rest;
            self.out.group_names.push(Some(name.into()));
            self.out.pattern.push('(');
        } else if self.eat("?") {
            let flags = self.flags()?;
            if self.eat(")") {
                if !flags.is_empty() {
                    self.out.pattern.push_str(&format!("(?{flags})"));
                }
                return Ok(());
            }
            if !self.eat(":") {
                return Err("the syntax after `(?` is invalid; look-ahead is not supported");
            }
            self.out.pattern.push_str(&format!("(?{flags}:"));
        } else {
            self.out.group_names.push(None);
            self.out.pattern.push('(');
        }
        self.outer_groups.push(std::mem::take(&mut self.group));
        Ok(())
    }

    /// Consumes flags such as `is-m`, and returns them without duplicates.
    fn flags(&mut self) -> Result<String> {
        const FLAGS: [char; 4] = ['i', 'm', 's', 'U'];
        let end = self.rest.find(|c| c != '-' && !FLAGS.contains(&c));
        let (written, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        let (on, off) = written.split_once('-').unwrap_or((written, ""));
        if written.ends_with('-') || off.contains('-') {
            return Err("a flag must follow `-`");
        }
        let on = FLAGS
            .into_iter()
            .filter(|flag| on.contains(*flag) && !off.contains(*flag));
        let minus = (!off.is_empty()).then_some('-');
        let off = FLAGS.into_iter().filter(|flag| off.contains(*flag));
        Ok(on.chain(minus).chain(off).collect())
    }

    fn brace(&mut self) -> Result<()> {
        let end = self.rest.find(|c: char| !c.is_ascii_digit() && c != ',');
        let (bounds, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        let (min, max) = match bounds.split_once(',') {
            Some((min, "")) => (min, min),
            split => split.unwrap_or((bounds, bounds)),
        };
        let count = |text: &str| {
            let valid =
                !text.is_empty() && !text.contains(',') && (text == "0" || !text.starts_with('0'));
            valid.then(|| text.parse().unwrap_or(usize::MAX))
        };
        let (Some(min), Some(max), Some(rest)) = (count(min), count(max), rest.strip_prefix('}'))
        else {
            self.atom(&literal('{'));
            return Ok(());
        };
        if min > max || max > MAX_REPEAT {
            return Err("the bounds of a repetition must be in order and at most 1000");
        }
        self.rest = rest;
        self.repeat(&format!("{{{bounds}}}"), max)
    }

    fn repeat(&mut self, operator: &str, count: usize) -> Result<()> {
        let operand = (self.operand.as_mut())
            .ok_or("a repetition must follow a character, class or group")?;
        operand.weight = operand.weight.saturating_mul(count.max(1));
        operand.repeats = operand.repeats.max(1) * count;
        if operand.repeats > MAX_REPEAT {
            return Err("nested repetitions must not exceed a total count of 1000");
        }
        self.finish_operand();
        self.out.pattern.push_str(operator);
        if self.eat("?") {
            self.out.pattern.push('?');
        }
        Ok(())
    }

    fn escape(&mut self) -> Result<()> {
        let assertions = [
            ("A", r"\A"),
            ("z", r"\z"),
            ("b", r"(?-u:\b)"),
            ("B", r"(?-u:\B)"),
        ];
        if let Some((_, text)) = assertions.into_iter().find(|(letter, _)| self.eat(letter)) {
            self.atom(text);
        } else if self.eat("Q") {
            let (quoted, rest) = self.rest.split_once("\\E").unwrap_or((self.rest, ""));
            self.rest = rest;
            quoted.chars().for_each(|c| self.atom(&literal(c)));
        } else if let Some(class) = self.class_escape()? {
            self.atom(&class);
        } else {
            let c = self.escaped_char()?;
            self.atom(&literal(c));
        }
        Ok(())
    }

    /// Consumes a class such as `d` or `p{Greek}` after a backslash, if present.
    fn class_escape(&mut self) -> Result<Option<String>> {
        let Some(letter) = self.rest.chars().next().filter(|c| "dDsSwWpP".contains(*c)) else {
            return Ok(None);
        };
        self.next();
        let mut negated = letter.is_ascii_uppercase();
        let members = match letter.to_ascii_lowercase() {
            'd' => "0-9".into(),
            's' => r"\t\n\f\r\x20".into(),
            'w' => "0-9A-Za-z_".into(),
            _ => {
                const INVALID: &str = "the name of a Unicode class is invalid";
                let split = if self.eat("{") {
                    self.rest.split_once('}')
                } else {
                    self.rest.split_at_checked(1)
                };
                let (name, rest) = split.ok_or(INVALID)?;
                self.rest = rest;
                negated ^= name.starts_with('^');
                let name = name.strip_prefix('^').unwrap_or(name);
                if !name
                    .chars()
                    .all(|c| c.is_ascii_alphabetic() || "_- ".contains(c))
                {
                    return Err(INVALID);
                }
                format!("\\p{{{name}}}")
            }
        };
        Ok(Some(format!(
            "[{}{members}]",
            if negated { "^" } else { "" }
        )))
    }

    /// Consumes a single character's escape sequence after a backslash.
    fn escaped_char(&mut self) -> Result<char> {
        const INVALID: &str = "an escape sequence is invalid; back-references are not supported";
        let octal = self
            .rest
            .bytes()
            .take(3)
            .take_while(|b| (b'0'..=b'7').contains(b))
            .count();
        let (split, radix) = if octal > 1 || self.rest.starts_with('0') {
            (self.rest.split_at_checked(octal), 8)
        } else if self.eat("x{") {
            (self.rest.split_once('}'), 16)
        } else if self.eat("x") {
            (self.rest.split_at_checked(2), 16)
        } else {
            return match self.next().ok_or("the pattern ends with a backslash")? {
                'a' => Ok('\x07'),
                'f' => Ok('\x0c'),
                'n' => Ok('\n'),
                'r' => Ok('\r'),
                't' => Ok('\t'),
                'v' => Ok('\x0b'),
                c if c.is_ascii() && !c.is_ascii_alphanumeric() => Ok(c),
                _ => Err(INVALID),
            };
        };
        let (digits, rest) = split
            .filter(|(digits, _)| !digits.starts_with('+'))
            .ok_or(INVALID)?;
        self.rest = rest;
        let code = u32::from_str_radix(digits, radix).ok();
        code.and_then(char::from_u32).ok_or(INVALID)
    }

    /// Consumes a bracketed class after its opening bracket.
    fn class(&mut self) -> Result<String> {
        let mut class = String::from(if self.eat("^") { "[^" } else { "[" });
        loop {
            class.push_str(&self.class_member()?);
            if self.eat("]") {
                return Ok(class + "]");
            }
        }
    }

    fn class_member(&mut self) -> Result<String> {
        let posix = self
            .rest
            .strip_prefix("[:")
            .and_then(|rest| rest.split_once(":]"));
        if let Some((name, rest)) = posix {
            if !POSIX_CLASSES.contains(&name.strip_prefix('^').unwrap_or(name)) {
                return Err("the name of a POSIX class is unknown");
            }
            self.rest = rest;
            return Ok(format!("[:{name}:]"));
        }
        let start = self.rest;
        if self.eat("\\")
            && let Some(class) = self.class_escape()?
        {
            return Ok(class);
        }
        self.rest = start;
        let low = self.class_char()?;
        if self.rest.starts_with("-]") || !self.eat("-") {
            return Ok(literal(low));
        }
        match self.class_char()? {
            high if high < low => Err("a range in a class is in the wrong order"),
            high => Ok(format!("{}-{}", literal(low), literal(high))),
        }
    }

    fn class_char(&mut self) -> Result<char> {
        match self.next().ok_or("a closing bracket is missing")? {
            '\\' => self.escaped_char(),
            c => Ok(c),
        }
    }
}
