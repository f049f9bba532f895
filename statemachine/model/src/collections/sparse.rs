//! Saves memory by boxing fields that usually have their default value.
//!
//! Every member holds all resources and instances in memory. With a million resources, an ordinary
//! field is stored a million times, even if no resource uses it.

use std::fmt;
use std::ops::Deref;

/// A type that provides a `'static` reference to its default value, so that callers need not
/// construct one.
pub trait SharedDefault: Default + PartialEq + 'static {
    /// Returns a value that equals `Self::default()`.
    fn shared_default() -> &'static Self;
}

/// A `T` that takes one word, and allocates only while its value differs from the default.
///
/// `DerefMut` is not implemented, because a plain reference could not free the allocation when the
/// value returns to the default. Use [`Sparse::edit`].
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Sparse<T>(Option<Box<T>>);

impl<T: SharedDefault> Sparse<T> {
    #[inline]
    pub fn new(value: T) -> Self {
        Sparse((value != T::default()).then(|| Box::new(value)))
    }

    /// Modifies the value and returns the result of `change`.
    #[inline]
    pub fn edit<R>(&mut self, change: impl FnOnce(&mut T) -> R) -> R {
        let Some(value) = &mut self.0 else {
            let mut value = T::default();
            let result = change(&mut value);
            *self = Sparse::new(value);
            return result;
        };
        let result = change(value);
        if **value == T::default() {
            self.0 = None;
        }
        result
    }
}

impl<T: SharedDefault> Deref for Sparse<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or_else(|| T::shared_default())
    }
}

impl<T: SharedDefault + fmt::Debug> fmt::Debug for Sparse<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}

/// Implements `Deref` from `$owner` to the `Sparse<$fields>` in `$owner.$field`. Code can then read
/// `row.host` instead of `row.extras.host`, without knowing which fields are stored out of line.
#[macro_export]
macro_rules! sparse_fields {
    ($owner:ident . $field:ident : $fields:ty) => {
        impl std::ops::Deref for $owner {
            type Target = $fields;

            #[inline]
            fn deref(&self) -> &$fields {
                &self.$field
            }
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    impl SharedDefault for (u8, u8) {
        fn shared_default() -> &'static Self {
            &(0, 0)
        }
    }

    #[test]
    fn only_a_value_other_than_the_default_is_allocated() {
        let mut pair = Sparse::new((0, 0));
        assert_eq!(pair.0, None);
        pair.edit(|pair| pair.0 = 0);
        assert_eq!((*pair, &pair.0), ((0, 0), &None));
        pair.edit(|pair| pair.0 = 1);
        pair.edit(|pair| pair.1 = 2);
        assert_eq!(pair.edit(|pair| std::mem::take(&mut pair.0)), 1);
        assert_eq!(*pair, (0, 2));
        pair.edit(|pair| pair.1 = 0);
        assert_eq!(pair.0, None);
    }
}
