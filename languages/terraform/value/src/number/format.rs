//! Formats numbers as decimal text.

use std::fmt;

use num_bigint::BigUint;

use super::{Exact, Number, Repr, power_of_five};

/// The magnitude `0.DIGITS * 10^point`. The digits are ASCII, without leading or trailing zeros.
#[derive(Default)]
struct Decimal {
    digits: Vec<u8>,
    point: i64,
}

impl Decimal {
    /// Converts `mantissa * 2^exponent` without rounding.
    fn exact(mantissa: &BigUint, exponent: i64) -> Self {
        let scaled = if exponent < 0 {
            mantissa * power_of_five(exponent.unsigned_abs())
        } else {
            mantissa << exponent
        };
        let digits = scaled.to_string().into_bytes();
        let point = digits.len() as i64 + exponent.min(0);
        Self { digits, point }.trimmed()
    }

    /// Returns the shortest decimal that rounds back to `exact` at `precision` bits. `exact` must
    /// not be zero.
    fn shortest(exact: &Exact, precision: u32) -> Self {
        // Fast path: a decimal digit needs fewer than four bits. If `precision` has room for all
        // digits, every digit is significant, so the exact form is also the shortest.
        let digit_limit = exact.mantissa.bits() + exact.exponent.unsigned_abs();
        if digit_limit * 4 < u64::from(precision) {
            return Self::exact(exact.mantissa.magnitude(), exact.exponent);
        }
        let exponent = exact.magnitude() - i64::from(precision) - 1;
        let middle = exact.scaled_to(exponent).into_parts().1;
        // `lower` and `upper` lie halfway between this number and its neighbouring floats. Any
        // decimal between them parses back to this number. Ties round to even, so the bounds are
        // inclusive only if this number's mantissa is even.
        let inclusive = !middle.bit(1);
        let lower = Self::exact(&(&middle - 1u8), exponent);
        let upper = Self::exact(&(&middle + 1u8), exponent);
        let middle = Self::exact(&middle, exponent);
        for place in (middle.last_place()..upper.point).rev() {
            let [low, digit, high] = [&lower, &middle, &upper].map(|number| number.digit(place));
            let down = low != digit || (inclusive && place == lower.last_place());
            let up = digit != high && (inclusive || digit + 1 < high || place > upper.last_place());
            match (down, up) {
                (true, true) => return middle.round(place),
                (false, false) => {}
                _ => return middle.cut(place, up),
            }
        }
        middle
    }

    fn trimmed(mut self) -> Self {
        while self.digits.pop_if(|digit| *digit == b'0').is_some() {}
        if self.digits.is_empty() {
            Self::default()
        } else {
            self
        }
    }

    /// Returns the power of ten of the last digit.
    fn last_place(&self) -> i64 {
        self.point - self.digits.len() as i64
    }

    /// Returns the digit for `10^place`.
    fn digit(&self, place: i64) -> u8 {
        let index = usize::try_from(self.point - 1 - place).ok();
        *index
            .and_then(|index| self.digits.get(index))
            .unwrap_or(&b'0')
    }

    /// Rounds to a multiple of `10^place`, with ties to even.
    fn round(self, place: i64) -> Self {
        let next = self.digit(place - 1);
        let is_tie = next == b'5' && self.last_place() == place - 1;
        let up = if is_tie {
            self.digit(place) % 2 == 1
        } else {
            next >= b'5'
        };
        self.cut(place, up)
    }

    /// Drops the digits below `10^place`, and adds `10^place` if `up` is set.
    fn cut(mut self, place: i64, up: bool) -> Self {
        self.digits.truncate((self.point - place).max(0) as usize);
        if up {
            while self.digits.pop_if(|digit| *digit == b'9').is_some() {}
            match self.digits.last_mut() {
                Some(digit) => *digit += 1,
                None => (self.digits, self.point) = (vec![b'1'], self.point + 1),
            }
        }
        self.trimmed()
    }

    /// Writes the digits for the places `10^first` down to `10^units`. If `decimals` is positive,
    /// appends a decimal point and that many further digits.
    fn write(&self, out: &mut String, first: i64, units: i64, decimals: i64) {
        for place in (units - decimals.max(0)..=first).rev() {
            if place == units - 1 {
                out.push('.');
            }
            out.push(self.digit(place).into());
        }
    }

    fn write_fixed(&self, out: &mut String, decimals: i64) {
        self.write(out, (self.point - 1).max(0), 0, decimals);
    }

    fn write_scientific(&self, out: &mut String, decimals: i64, uppercase: bool) {
        let exponent = self.point - i64::from(!self.digits.is_empty());
        self.write(out, exponent, exponent, decimals);
        out.push(if uppercase { 'E' } else { 'e' });
        out.push_str(&format!("{exponent:+03}"));
    }
}

impl Number {
    /// Formats the number for the verbs `e`, `E`, `f`, `g` and `G` of the `format` function.
    /// Without a `precision`, uses the fewest digits that identify the number.
    pub fn format(&self, verb: char, precision: Option<usize>) -> String {
        let mut out = String::from(if self.has_minus_sign() { "-" } else { "" });
        let Some(exact) = self.exact() else {
            return String::from(if out.is_empty() { "+Inf" } else { "-Inf" });
        };
        let precision = precision.map(|digits| digits as i64);
        let decimal = match precision {
            _ if self.is_zero() => Decimal::default(),
            None => Decimal::shortest(&exact, self.precision),
            Some(digits) => {
                let decimal = Decimal::exact(exact.mantissa.magnitude(), exact.exponent);
                let place = match verb {
                    'f' => -digits,
                    'e' | 'E' => decimal.point - 1 - digits,
                    _ => decimal.point - digits.max(1),
                };
                decimal.round(place)
            }
        };
        let (fraction, after_first) = (-decimal.last_place(), decimal.digits.len() as i64 - 1);
        let fixed_range = -3..=precision.map_or(6, |digits| digits.max(1));
        match verb {
            'f' => decimal.write_fixed(&mut out, precision.unwrap_or(fraction)),
            'e' | 'E' => {
                decimal.write_scientific(&mut out, precision.unwrap_or(after_first), verb == 'E');
            }
            _ if fixed_range.contains(&decimal.point) => decimal.write_fixed(&mut out, fraction),
            _ => decimal.write_scientific(&mut out, after_first, verb == 'G'),
        }
        out
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.repr {
            Repr::Small(value) if value.unsigned_abs().checked_ilog2() < Some(self.precision) => {
                write!(f, "{value}")
            }
            _ => f.write_str(&self.format('f', None)),
        }
    }
}

impl fmt::Debug for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
