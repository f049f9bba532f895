//! Arithmetic and rounding.

use super::{Exact, LITERAL_PRECISION, Number, Repr};
use crate::error::Error;

impl Number {
    /// Adds two numbers. Fails for infinities of opposite signs, and if the sum is out of range.
    pub fn checked_add(&self, other: &Self) -> Result<Self, Error> {
        let precision = self.precision.max(other.precision);
        let same_sign = self.has_minus_sign() == other.has_minus_sign();
        if self.is_zero() && other.is_zero() {
            return Ok(Self::zero(same_sign && self.has_minus_sign(), precision));
        }
        if let Some(sum) = self.small_result(other, i64::checked_add) {
            return Ok(sum);
        }
        match (self.exact(), other.exact()) {
            (Some(a), Some(b)) => {
                let exponent = a.exponent.min(b.exponent);
                let mantissa = a.scaled_to(exponent) + b.scaled_to(exponent);
                Exact { mantissa, exponent }.round(precision).in_range()
            }
            (None, None) if !same_sign => Err(Error::new("infinity minus infinity is undefined")),
            (None, _) => Ok(self.clone()),
            (_, None) => Ok(other.clone()),
        }
    }

    /// Subtracts `other`. Fails like [`Number::checked_add`].
    pub fn checked_sub(&self, other: &Self) -> Result<Self, Error> {
        self.checked_add(&other.negate())
    }

    /// Multiplies two numbers. The precision grows as needed to hold the product, up to
    /// `LITERAL_PRECISION` bits. Fails for zero times infinity, and if the product is out of range.
    pub fn checked_mul(&self, other: &Self) -> Result<Self, Error> {
        if let Some(product) = self.small_result(other, i64::checked_mul) {
            return Ok(product);
        }
        let mut product = self.multiply(other, LITERAL_PRECISION)?;
        let needed = product.exact().map_or(0, |exact| {
            exact.mantissa.bits() - exact.mantissa.trailing_zeros().unwrap_or(0)
        });
        product.precision = self.precision.max(other.precision).max(needed as u32);
        Ok(product)
    }

    fn multiply(&self, other: &Self, precision: u32) -> Result<Self, Error> {
        let negative = self.has_minus_sign() != other.has_minus_sign();
        match (
            self.exact(),
            other.exact(),
            self.is_zero() || other.is_zero(),
        ) {
            (Some(_), Some(_), true) => Ok(Self::zero(negative, precision)),
            (Some(a), Some(b), false) => {
                let product = Exact {
                    mantissa: a.mantissa * b.mantissa,
                    exponent: a.exponent + b.exponent,
                };
                product.round(precision).in_range()
            }
            (_, _, true) => Err(Error::new("zero times infinity is undefined")),
            (_, _, false) => Ok(Self::infinity(negative)),
        }
    }

    /// Divides by `other`. Dividing a nonzero number by zero gives an infinity. Fails for two
    /// zeros, for two infinities, and if the quotient is out of range.
    pub fn checked_div(&self, other: &Self) -> Result<Self, Error> {
        let precision = self.precision.max(other.precision);
        let negative = self.has_minus_sign() != other.has_minus_sign();
        match (self.exact(), other.exact()) {
            (None, None) => Err(Error::new("infinity divided by infinity is undefined")),
            _ if self.is_zero() && other.is_zero() => {
                Err(Error::new("zero divided by zero is undefined"))
            }
            _ if self.is_zero() || other.is_infinite() => Ok(Self::zero(negative, precision)),
            (Some(a), Some(b)) if !other.is_zero() => {
                a.divide(&b, precision).round(precision).in_range()
            }
            _ => Ok(Self {
                precision,
                ..Self::infinity(negative)
            }),
        }
    }

    /// Returns the remainder of truncating division, which has the sign and the precision of
    /// `self`. The remainder of a division by zero is `self`. Fails for infinities.
    pub fn checked_rem(&self, other: &Self) -> Result<Self, Error> {
        if other.is_zero() {
            return Ok(self.clone());
        }
        if self.is_infinite() || other.is_infinite() {
            return Err(Error::new("the remainder is undefined for infinity"));
        }
        let precision = self.precision;
        if let Some(remainder) = self.small_result(other, i64::checked_rem)
            && precision >= super::INTEGER_PRECISION
        {
            return Ok(remainder.with_precision(precision));
        }
        let quotient = self.checked_div(other)?.trunc().with_precision(precision);
        let multiple = other.multiply(&quotient, precision)?;
        self.checked_sub(&multiple)
    }

    /// Fast path that applies `operation` to two `i64` values without allocating. Returns `None` if
    /// an operand is not an `i64`, or if the result overflows, is zero or needs rounding.
    fn small_result(&self, other: &Self, operation: fn(i64, i64) -> Option<i64>) -> Option<Self> {
        let precision = self.precision.max(other.precision);
        let result = operation(self.to_i64()?, other.to_i64()?)?;
        (result.unsigned_abs().checked_ilog2()? < precision).then_some(Self {
            repr: Repr::Small(result),
            precision,
        })
    }

    fn with_precision(self, precision: u32) -> Self {
        match self.exact() {
            Some(exact) if precision < self.precision && !self.is_zero() => exact.round(precision),
            _ => Self { precision, ..self },
        }
    }

    fn in_range(self) -> Result<Self, Error> {
        if self.is_in_range() {
            Ok(self)
        } else {
            Err(Error::new(
                "the result is out of range: numbers can have about 4,900 digits",
            ))
        }
    }

    /// Changes the sign. Zero becomes negative zero, which prints as `-0`.
    #[must_use]
    pub fn negate(&self) -> Self {
        let precision = self.precision;
        let repr = match &self.repr {
            Repr::Small(0) => Repr::NegativeZero,
            Repr::NegativeZero => Repr::Small(0),
            Repr::Small(i64::MIN) => return Exact::integer(1u64 << 63).round(precision),
            Repr::Small(value) => Repr::Small(-value),
            Repr::Infinite { negative } => Repr::Infinite {
                negative: !negative,
            },
            Repr::Large(exact) => {
                let (mantissa, exponent) = (-&exact.mantissa, exact.exponent);
                return Exact { mantissa, exponent }.round(precision);
            }
        };
        Self { repr, precision }
    }

    /// Removes the sign.
    #[must_use]
    pub fn abs(&self) -> Self {
        if self.has_minus_sign() {
            self.negate()
        } else {
            self.clone()
        }
    }

    /// Rounds towards negative infinity.
    #[must_use]
    pub fn floor(&self) -> Self {
        self.to_integer(false)
    }

    /// Rounds towards positive infinity.
    #[must_use]
    pub fn ceil(&self) -> Self {
        self.to_integer(true)
    }

    /// Rounds towards zero.
    #[must_use]
    pub fn trunc(&self) -> Self {
        self.to_integer(self.is_negative())
    }

    fn to_integer(&self, up: bool) -> Self {
        match &self.repr {
            Repr::NegativeZero => self.negate(),
            Repr::Large(exact) if exact.exponent < 0 => {
                let floor = &exact.mantissa >> -exact.exponent;
                Exact::integer(floor + u8::from(up)).round(self.precision)
            }
            _ => self.clone(),
        }
    }
}
