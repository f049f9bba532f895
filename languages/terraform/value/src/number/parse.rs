//! Parses numbers from text.

use num_bigint::BigUint;
use num_traits::Zero;

use super::{Exact, LITERAL_PRECISION, MAX_EXPONENT, Number, Repr, power_of_five, signed};

/// Maximum length of a number in bytes. Parsing takes quadratic time.
const MAX_LENGTH: usize = 2 * MAX_EXPONENT as usize;

impl Number {
    /// Parses a literal, or a string as `tonumber` does: an optional sign, then `Inf` or decimal
    /// digits with an optional fraction and exponent. Returns `None` for any other text, and for a
    /// number that is out of range.
    pub fn parse(text: &str) -> Option<Self> {
        if let Some(small) = text.parse().ok().filter(|small| *small != 0) {
            return Some(Self {
                repr: Repr::Small(small),
                precision: LITERAL_PRECISION,
            });
        }
        let (negative, text) = split_sign(text);
        if matches!(text, "Inf" | "inf") {
            return Some(Self::infinity(negative).into_literal());
        }
        let (mantissa, exponent) = text.split_once(['e', 'E', 'p', 'P']).unwrap_or((text, "0"));
        let exponent: i64 = exponent.parse().ok()?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = parse_digits(&[whole, fraction].concat(), 10)?;
        if digits.is_zero() {
            return Some(Self::zero(negative, LITERAL_PRECISION));
        }
        if exponent.unsigned_abs() > MAX_LENGTH as u64 {
            return None;
        }
        // Compute `digits * 2^twos * 5^fives`. A decimal exponent (`e`) contributes to both powers,
        // whereas a binary exponent (`p`) contributes only to `twos`.
        let twos = exponent - fraction.len() as i64;
        let fives = twos
            - if text.contains(['p', 'P']) {
                exponent
            } else {
                0
            };
        let mut exact = Exact {
            mantissa: signed(negative, digits),
            exponent: twos,
        };
        let scale = Exact::integer(power_of_five(fives.unsigned_abs()));
        if fives < 0 {
            exact = exact.divide(&scale, LITERAL_PRECISION)
        } else {
            exact.mantissa *= scale.mantissa
        }
        Some(exact.round(LITERAL_PRECISION)).filter(Self::is_in_range)
    }

    /// Parses an optionally signed integer in a base from 2 to 62. Up to base 36 the case of
    /// letters is ignored; in larger bases, uppercase letters follow lowercase letters.
    pub fn parse_radix(text: &str, radix: u32) -> Option<Self> {
        let (negative, text) = split_sign(text);
        Some(signed(negative, parse_digits(text, radix)?).into()).filter(Self::is_in_range)
    }

    fn into_literal(self) -> Self {
        Self {
            precision: LITERAL_PRECISION,
            ..self
        }
    }
}

fn split_sign(text: &str) -> (bool, &str) {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    (text.starts_with('-'), unsigned)
}

fn parse_digits(text: &str, radix: u32) -> Option<BigUint> {
    if text.is_empty() || text.len() > MAX_LENGTH || !(2..=62).contains(&radix) {
        return None;
    }
    let digit = |character: char| {
        let offset = u32::from(radix > 36 && character.is_ascii_uppercase()) * 26;
        Some((character.to_digit(36)? + offset) as u8)
    };
    let digits: Vec<u8> = text.chars().map(digit).collect::<Option<_>>()?;
    BigUint::from_radix_be(&digits, radix)
}
