//! Timestamps in the proleptic Gregorian calendar, with a fixed offset from UTC.

use std::fmt;
use std::ops::RangeInclusive;

pub(crate) const NANOS_PER_SECOND: i128 = 1_000_000_000;
const SECONDS_PER_DAY: i64 = 86_400;
/// Days in 400 years, after which the calendar repeats.
const DAYS_PER_CYCLE: i64 = 146_097;
/// Days from 0000-01-01 to 1970-01-01.
const EPOCH_DAY: i64 = 719_528;

/// Formats `seconds` since 1970 as an RFC 3339 timestamp in UTC.
pub fn format_unix_time(seconds: i64) -> String {
    Timestamp::from_unix(seconds).to_string()
}

/// The forms of timestamps that different functions accept.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    /// RFC 3339, except that leap seconds and a lowercase `t` or `z` are rejected.
    Strict,
    /// RFC 3339, but also allows a single-digit hour, a comma before fractional seconds, and UTC
    /// offsets of up to 24:60.
    Lenient,
    /// The timestamp syntax of YAML. Like `Lenient`, but every field except the year may be a
    /// single digit, and the time or the UTC offset may be omitted.
    Yaml,
}

#[derive(Clone, Copy)]
pub(crate) struct Timestamp {
    /// Nanoseconds since the Unix epoch.
    pub(crate) nanos: i128,
    pub(crate) offset_minutes: i64,
}

/// The fields of a timestamp in its own time zone.
pub(crate) struct Civil {
    pub(crate) year: i64,
    pub(crate) month: i64,
    pub(crate) day: i64,
    /// Days since Sunday.
    pub(crate) weekday: i64,
    pub(crate) hour: i64,
    pub(crate) minute: i64,
    pub(crate) second: i64,
}

fn days_in_month(year: i64, month: i64) -> i64 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Returns the days from the Unix epoch to the first day of `year`.
fn year_start(year: i64) -> i64 {
    let multiples = |period: i64| (year + period - 1).div_euclid(period);
    year * 365 + multiples(4) - multiples(100) + multiples(400) - EPOCH_DAY
}

struct Scanner<'a>(&'a str);

impl Scanner<'_> {
    fn eat(&mut self, c: char) -> Option<()> {
        self.0 = self.0.strip_prefix(c)?;
        Some(())
    }

    fn digits(&mut self) -> &str {
        let (digits, rest) = self
            .0
            .split_at(self.0.bytes().take_while(u8::is_ascii_digit).count());
        self.0 = rest;
        digits
    }

    fn number(&mut self, width: RangeInclusive<usize>, range: RangeInclusive<i64>) -> Option<i64> {
        let digits = Some(self.digits()).filter(|digits| width.contains(&digits.len()))?;
        digits.parse().ok().filter(|number| range.contains(number))
    }

    /// Consumes a date, and returns the days since the Unix epoch.
    fn date(&mut self, min_width: usize) -> Option<i64> {
        let year = self.number(4..=4, 0..=9999)?;
        self.eat('-')?;
        let month = self.number(min_width..=2, 1..=12)?;
        self.eat('-')?;
        let day = self.number(min_width..=2, 1..=days_in_month(year, month))?;
        let earlier_months: i64 = (1..month).map(|month| days_in_month(year, month)).sum();
        Some(year_start(year) + earlier_months + day - 1)
    }

    /// Consumes a time of day, and returns the nanoseconds since midnight.
    fn time(&mut self, min_width: usize, strict: bool) -> Option<i128> {
        let hour = self.number(if strict { 2..=2 } else { 1..=2 }, 0..=23)?;
        self.eat(':')?;
        let minute = self.number(min_width..=2, 0..=59)?;
        self.eat(':')?;
        let second = self.number(min_width..=2, 0..=59)?;
        let mut nanos = 0;
        if self.eat('.').is_some() || (!strict && self.eat(',').is_some()) {
            let digits = Some(self.digits()).filter(|digits| !digits.is_empty())?;
            nanos = format!("{digits:0<9.9}").parse().ok()?;
        }
        Some(i128::from(hour * 3600 + minute * 60 + second) * NANOS_PER_SECOND + nanos)
    }

    fn offset_minutes(&mut self, strict: bool) -> Option<i64> {
        if self.eat('Z').is_some() {
            return Some(0);
        }
        let sign = self
            .eat('+')
            .map(|()| 1)
            .or_else(|| self.eat('-').map(|()| -1))?;
        let slack = i64::from(!strict);
        let hours = self.number(2..=2, 0..=23 + slack)?;
        self.eat(':')?;
        Some(sign * (hours * 60 + self.number(2..=2, 0..=59 + slack)?))
    }
}

impl Timestamp {
    pub(crate) fn from_unix(seconds: i64) -> Self {
        Self {
            nanos: i128::from(seconds) * NANOS_PER_SECOND,
            offset_minutes: 0,
        }
    }

    pub(crate) fn parse(text: &str, syntax: Syntax) -> Option<Self> {
        let (strict, yaml) = (syntax == Syntax::Strict, syntax == Syntax::Yaml);
        let min_width = if yaml { 1 } else { 2 };
        let mut scanner = Scanner(text);
        let days = scanner.date(min_width)?;
        let (time, offset_minutes) = if yaml && scanner.0.is_empty() {
            (0, 0)
        } else if yaml && scanner.eat(' ').is_some() {
            scanner.0 = scanner.0.trim_start_matches(' ');
            (scanner.time(min_width, strict)?, 0)
        } else {
            scanner
                .eat('T')
                .or_else(|| scanner.eat('t').filter(|()| yaml))?;
            (
                scanner.time(min_width, strict)?,
                scanner.offset_minutes(strict)?,
            )
        };
        let midnight = Self::from_unix(days * SECONDS_PER_DAY - offset_minutes * 60);
        scanner.0.is_empty().then_some(Self {
            nanos: midnight.nanos + time,
            offset_minutes,
        })
    }

    pub(crate) fn civil(self) -> Civil {
        let seconds = self.nanos.div_euclid(NANOS_PER_SECOND) as i64 + self.offset_minutes * 60;
        let (days, time) = (
            seconds.div_euclid(SECONDS_PER_DAY),
            seconds.rem_euclid(SECONDS_PER_DAY),
        );
        // Estimate the year from the average year length. The estimate is off by at most one, so
        // start a year later and step back.
        let mut year = ((days + EPOCH_DAY) * 400).div_euclid(DAYS_PER_CYCLE) + 1;
        while year_start(year) > days {
            year -= 1;
        }
        let (mut month, mut day) = (1, days - year_start(year) + 1);
        while day > days_in_month(year, month) {
            day -= days_in_month(year, month);
            month += 1;
        }
        let weekday = (days + 4).rem_euclid(7);
        Civil {
            year,
            month,
            day,
            weekday,
            hour: time / 3600,
            minute: time / 60 % 60,
            second: time % 60,
        }
    }

    /// Formats the offset with a sign, and `separator` between hours and minutes.
    pub(crate) fn offset(self, separator: &str) -> String {
        let sign = if self.offset_minutes < 0 { '-' } else { '+' };
        let minutes = self.offset_minutes.abs();
        format!("{sign}{:02}{separator}{:02}", minutes / 60, minutes % 60)
    }
}

/// Formats as RFC 3339, without fractions of a second.
impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Civil {
            year,
            month,
            day,
            hour,
            minute,
            second,
            ..
        } = self.civil();
        let (sign, year) = (if year < 0 { "-" } else { "" }, year.abs());
        write!(
            f,
            "{sign}{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}"
        )?;
        match self.offset_minutes {
            0 => f.write_str("Z"),
            _ => f.write_str(&self.offset(":")),
        }
    }
}
