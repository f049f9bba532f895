//! Numbers.
//!
//! Each number has its own precision, because the precision shows in results: literals have 512
//! bits, lengths and indexes 64, and the results of `pow` and `log` 53. An operation rounds to the
//! larger precision of its operands, to the nearest value, with ties to even.

mod arithmetic;
mod format;
mod parse;

use std::cmp::Ordering;
use std::sync::Arc;

use anneal_budget as budget;
use num_bigint::{BigInt, BigUint, Sign};
use num_traits::float::FloatCore;
use num_traits::{Signed, ToPrimitive, Zero};

const LITERAL_PRECISION: u32 = 512;
const INTEGER_PRECISION: u32 = 64;
/// Maximum magnitude of the binary exponent, about 4,900 decimal digits. Numbers are printed
/// without an exponent, and printing takes quadratic time.
const MAX_EXPONENT: i64 = 1 << 14;
/// Converting between binary and decimal costs `digits^2 / SQUARED_DIGITS_PER_STEP` budget steps.
const SQUARED_DIGITS_PER_STEP: u64 = 16 << 10;

/// A binary floating-point number or an infinity, but never NaN.
///
/// `Display` gives the result of `tostring`: the fewest digits that identify the number, without an
/// exponent. `Eq` and `Ord` compare exact values; see also [`Number::is_equivalent`].
#[derive(Clone)]
pub struct Number {
    repr: Repr,
    /// Mantissa size in bits.
    precision: u32,
}

/// The storage of a number's value. The form is canonical: a given value always uses the same
/// variant with the same contents.
#[derive(Clone)]
enum Repr {
    Small(i64),
    NegativeZero,
    /// Any other finite number. The mantissa is odd.
    Large(Arc<Exact>),
    Infinite {
        negative: bool,
    },
}

/// The unrounded value `mantissa * 2^exponent`.
#[derive(Clone)]
struct Exact {
    mantissa: BigInt,
    exponent: i64,
}

impl Exact {
    fn integer(mantissa: impl Into<BigInt>) -> Self {
        Self {
            mantissa: mantissa.into(),
            exponent: 0,
        }
    }

    /// Returns the smallest `n` for which the magnitude is below `2^n`.
    fn magnitude(&self) -> i64 {
        self.mantissa.bits() as i64 + self.exponent
    }

    /// Returns the mantissa that represents the same value with the given `exponent`. The caller
    /// must ensure that rescaling to a larger exponent drops only zero bits.
    fn scaled_to(&self, exponent: i64) -> BigInt {
        match self.exponent - exponent {
            shift @ 0.. => &self.mantissa << shift,
            shift => &self.mantissa >> -shift,
        }
    }

    /// Divides by a nonzero number, with enough bits to round correctly to `precision`.
    fn divide(&self, divisor: &Self, precision: u32) -> Self {
        let shift = u64::from(precision) + 2 + divisor.mantissa.bits();
        let dividend = &self.mantissa << shift;
        let quotient = &dividend / &divisor.mantissa;
        let inexact = &quotient * &divisor.mantissa != dividend;
        // Append a sticky bit that is set if the division has a remainder. Rounding can then
        // distinguish an exact tie from a slightly larger quotient.
        let sticky = quotient.signum() * u8::from(inexact);
        Self {
            mantissa: (quotient << 1) + sticky,
            exponent: self.exponent - divisor.exponent - shift as i64 - 1,
        }
    }

    fn round(self, precision: u32) -> Number {
        let (sign, mut digits) = self.mantissa.into_parts();
        let mut exponent = self.exponent;
        let excess = digits.bits().saturating_sub(precision.into());
        if excess > 0 {
            let above_half = digits.trailing_zeros() < Some(excess - 1);
            let up = digits.bit(excess - 1) && (above_half || digits.bit(excess));
            digits = (digits >> excess) + u8::from(up);
            exponent += excess as i64;
        }
        let Some(zeros) = digits.trailing_zeros() else {
            return Number::zero(false, precision);
        };
        let exact = Self {
            mantissa: BigInt::from_biguint(sign, digits >> zeros),
            exponent: exponent + zeros as i64,
        };
        let small = (exact.exponent >= 0 && exact.magnitude() <= 64)
            .then(|| exact.scaled_to(0).to_i64())
            .flatten();
        let repr = small.map_or_else(|| Repr::Large(Arc::new(exact)), Repr::Small);
        Number { repr, precision }
    }
}

impl Number {
    fn zero(negative: bool, precision: u32) -> Self {
        let repr = if negative {
            Repr::NegativeZero
        } else {
            Repr::Small(0)
        };
        Self { repr, precision }
    }

    /// Returns positive or negative infinity.
    pub fn infinity(negative: bool) -> Self {
        Self {
            repr: Repr::Infinite { negative },
            precision: f64::MANTISSA_DIGITS,
        }
    }

    /// Converts a float, keeping its 53 bits of precision. Returns `None` for NaN.
    pub fn from_f64(value: f64) -> Option<Self> {
        if value.is_infinite() {
            return Some(Self::infinity(value < 0.0));
        }
        if value == 0.0 {
            return Some(Self::zero(value.is_sign_negative(), f64::MANTISSA_DIGITS));
        }
        let (mantissa, exponent, sign) = value.integer_decode();
        let exact = Exact {
            mantissa: BigInt::from(mantissa) * sign,
            exponent: exponent.into(),
        };
        (!value.is_nan()).then(|| exact.round(f64::MANTISSA_DIGITS))
    }

    /// Returns the value of a finite number.
    fn exact(&self) -> Option<Exact> {
        match &self.repr {
            Repr::Small(value) => Some(Exact::integer(*value)),
            Repr::NegativeZero => Some(Exact::integer(0)),
            Repr::Large(exact) => Some((**exact).clone()),
            Repr::Infinite { .. } => None,
        }
    }

    fn is_in_range(&self) -> bool {
        !matches!(&self.repr, Repr::Large(exact) if exact.magnitude().abs() > MAX_EXPONENT)
    }

    /// Returns the value if it is an integer that fits.
    pub fn to_i64(&self) -> Option<i64> {
        match self.repr {
            Repr::Small(value) => Some(value),
            Repr::NegativeZero => Some(0),
            _ => None,
        }
    }

    /// Returns the value if it is an integer that fits.
    pub fn to_u64(&self) -> Option<u64> {
        self.to_bigint()?.to_u64()
    }

    /// Returns the value if it is an integer that fits.
    pub fn to_usize(&self) -> Option<usize> {
        self.to_i64()?.try_into().ok()
    }

    /// Returns the value if it is an integer.
    pub fn to_bigint(&self) -> Option<BigInt> {
        let exact = self.exact().filter(|exact| exact.exponent >= 0)?;
        Some(exact.scaled_to(0))
    }

    /// Returns the nearest float, which is infinite if the number is too large.
    pub fn to_f64(&self) -> f64 {
        let sign = if self.has_minus_sign() { -1.0 } else { 1.0 };
        match &self.repr {
            Repr::Small(value) => *value as f64,
            Repr::NegativeZero => -0.0,
            Repr::Infinite { .. } => sign * f64::INFINITY,
            Repr::Large(exact) => {
                let mantissa = exact.mantissa.to_f64().filter(|float| float.is_finite());
                let scale = i32::try_from(exact.exponent).ok();
                match (mantissa, scale.filter(|scale| scale.abs() < 1000)) {
                    (Some(mantissa), Some(scale)) => mantissa * 2f64.powi(scale),
                    // The mantissa or exponent is too extreme for the multiplication above. Convert
                    // through a decimal string instead, because the standard parser handles
                    // subnormal results correctly.
                    _ => (self.format('e', Some(40)).parse()).unwrap_or(sign * f64::INFINITY),
                }
            }
        }
    }

    /// Returns `true` for finite numbers without a fraction.
    pub fn is_integer(&self) -> bool {
        match &self.repr {
            Repr::Small(_) | Repr::NegativeZero => true,
            Repr::Large(exact) => exact.exponent >= 0,
            Repr::Infinite { .. } => false,
        }
    }

    /// Returns `true` for positive or negative infinity.
    pub fn is_infinite(&self) -> bool {
        matches!(self.repr, Repr::Infinite { .. })
    }

    /// Returns `true` for zero and negative zero.
    pub fn is_zero(&self) -> bool {
        self.to_i64() == Some(0)
    }

    /// Returns `true` if the number is less than zero.
    pub fn is_negative(&self) -> bool {
        self.has_minus_sign() && !self.is_zero()
    }

    fn has_minus_sign(&self) -> bool {
        match &self.repr {
            Repr::Small(value) => *value < 0,
            Repr::NegativeZero => true,
            Repr::Large(exact) => exact.mantissa.is_negative(),
            Repr::Infinite { negative } => *negative,
        }
    }

    /// The language's `==`. Fractions are equal if they print the same, so the literal `0.1` equals
    /// the less precise `0.1` that a provider returns.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        if self.precision == other.precision || self.is_integer() || other.is_integer() {
            self == other
        } else {
            self.to_string() == other.to_string()
        }
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Self) -> Ordering {
        if let (Some(a), Some(b)) = (self.to_i64(), other.to_i64()) {
            return a.cmp(&b);
        }
        let rank = |number: &Self| match number.repr {
            Repr::Infinite { negative: true } => -1,
            Repr::Infinite { negative: false } => 1,
            _ => 0,
        };
        let (Some(a), Some(b)) = (self.exact(), other.exact()) else {
            return rank(self).cmp(&rank(other));
        };
        let exponent = a.exponent.min(b.exponent);
        a.scaled_to(exponent).cmp(&b.scaled_to(exponent))
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Number {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Number {}

impl From<BigInt> for Number {
    fn from(value: BigInt) -> Self {
        let bits = u32::try_from(value.bits()).unwrap_or(u32::MAX);
        Exact::integer(value).round(bits.max(INTEGER_PRECISION))
    }
}

macro_rules! from_integer {
    ($($integer:ty),*) => {$(
        impl From<$integer> for Number {
            fn from(value: $integer) -> Self {
                match value.to_i64() {
                    Some(small) => Self { repr: Repr::Small(small), precision: INTEGER_PRECISION },
                    None => BigInt::from(value).into(),
                }
            }
        }
    )*};
}

from_integer!(i32, i64, u32, u64, usize);

/// Computes `5^exponent` for converting between binary and decimal (`10^n = 2^n * 5^n`), and
/// charges the budget for that conversion.
fn power_of_five(exponent: u64) -> BigUint {
    // Ignoring the error is safe: the budget stays exhausted, so the caller's next charge fails.
    let _ = budget::spend((exponent * exponent / SQUARED_DIGITS_PER_STEP) as usize);
    BigUint::from(5u8).pow(exponent as u32)
}

fn signed(negative: bool, magnitude: BigUint) -> BigInt {
    if negative && !magnitude.is_zero() {
        BigInt::from_biguint(Sign::Minus, magnitude)
    } else {
        magnitude.into()
    }
}
