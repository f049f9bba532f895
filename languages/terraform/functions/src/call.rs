//! The arguments that the body of a function receives.

use anneal_tf_value::{Number, Type, Value};

use crate::error::{Error, Result};
use crate::host::Host;

/// A call whose arguments have passed the checks of their [`Param`](crate::Param)s.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    /// The arguments, converted to the parameter types. The argument count has been checked, so
    /// indexing by the position of a non-variadic parameter cannot panic.
    pub args: &'a [Value],
    /// The return type for these arguments.
    pub return_type: &'a Type,
    /// Gives the function access to files, the current time and randomness.
    pub host: &'a dyn Host,
}

impl<'a> Call<'a> {
    /// Returns the string argument at `index`.
    pub fn string(&self, index: usize) -> Result<&'a str> {
        let text = self.args.get(index).and_then(Value::as_str);
        text.ok_or_else(|| Error::argument(index, "a string is required"))
    }

    /// Returns the number argument at `index`.
    pub fn number(&self, index: usize) -> Result<&'a Number> {
        let number = self.args.get(index).and_then(Value::as_number);
        number.ok_or_else(|| Error::argument(index, "a number is required"))
    }

    /// Returns the number argument at `index`, which must be a 64-bit integer.
    pub fn integer(&self, index: usize) -> Result<i64> {
        let integer = self.number(index)?.to_i64();
        integer
            .ok_or_else(|| Error::argument(index, "a whole number of at most 64 bits is required"))
    }

    /// Returns an unknown value of the return type.
    pub fn unknown(&self) -> Value {
        Value::unknown(self.return_type.clone())
    }
}
