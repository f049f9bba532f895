//! Refinements: constraints on an unknown value, such as being non-null or having a known prefix.

use unicode_segmentation::UnicodeSegmentation;

use super::{Data, Value, to_nfc};
use crate::number::Number;
use crate::types::Type;

/// An unknown list whose length is certain is expanded to `[unknown, unknown, ...]`, up to this
/// many elements.
const MAX_EXPANDED_LENGTH: usize = 1 << 20;
/// Characters that Unicode normalization never combines with a following character. The known
/// prefix of an unknown string can safely end with any of them.
const DELIMITERS: &str = "-_:;/\\,.(){}[]|?!~ \t@#$%^&*+\"'";

/// Constraints that an unknown value will satisfy once known, such as a string prefix or a numeric
/// range. The default has no constraints. Unless `not_null` is set, the value may still turn out to
/// be null.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Refinement {
    /// The value will not be null.
    pub not_null: bool,
    /// A prefix that the unknown string is guaranteed to have once its value is known. See
    /// [`Refinement::stable_prefix`].
    pub prefix: String,
    /// The lower bound of a number.
    pub min: Option<Bound>,
    /// The upper bound of a number.
    pub max: Option<Bound>,
    /// The minimum length of a list, set or map.
    pub min_length: usize,
    /// The maximum length of a list, set or map.
    pub max_length: Option<usize>,
}

/// A lower or upper limit for a number whose exact value is not known yet.
#[derive(Clone, Debug, PartialEq)]
pub struct Bound {
    /// The limit.
    pub value: Number,
    /// The number may equal the limit.
    pub inclusive: bool,
}

impl Bound {
    /// Creates a bound that includes `value`.
    pub fn inclusive(value: impl Into<Number>) -> Self {
        Self {
            value: value.into(),
            inclusive: true,
        }
    }
}

impl Refinement {
    /// Returns the prefix of `text` that survives Unicode normalization, whatever is appended
    /// later. The last character is dropped, because an appended combining accent could merge with
    /// that character. Common delimiters never merge, and are kept.
    pub fn stable_prefix(text: &str) -> String {
        let text = to_nfc(text);
        let mut graphemes = text.grapheme_indices(true);
        let Some((start, last)) = graphemes.next_back() else {
            return String::new();
        };
        let line_break = graphemes.find(|(_, grapheme)| matches!(*grapheme, "\n" | "\r"));
        let end = match line_break {
            // Reproduce a quirk of OpenTofu: a multi-line prefix is cut at its first line break.
            // The quirk does not apply if the last character could combine with a following accent.
            Some((position, _)) if !is_combinable(last) => position,
            _ if last.len() == 1 && DELIMITERS.contains(last) => text.len(),
            _ => start,
        };
        text[..end].to_owned()
    }

    /// Drops the constraints that are meaningless for a value of type `ty`, such as a string prefix
    /// on a number.
    fn restricted_to(self, ty: &Type) -> Self {
        let mut kept = Self {
            not_null: self.not_null && !ty.is_dynamic(),
            ..Self::default()
        };
        match ty {
            Type::String => kept.prefix = self.prefix,
            Type::Number => {
                kept.min = self.min.filter(|bound| !bound.value.is_infinite());
                kept.max = self.max.filter(|bound| !bound.value.is_infinite());
            }
            _ if ty.is_collection() => {
                kept.min_length = self.min_length;
                kept.max_length = self.max_length;
            }
            _ => {}
        }
        kept
    }

    /// Returns a known value if the constraints determine the value or its shape. For example, a
    /// non-null number with equal inclusive bounds must be that number.
    fn implied_value(&self, ty: &Type) -> Option<Value> {
        if !self.not_null {
            return None;
        }
        if let (Some(min), Some(max)) = (&self.min, &self.max) {
            return (min.inclusive && min == max).then(|| Value::number(min.value.clone()));
        }
        let length = self.max_length.filter(|max| *max == self.min_length)?;
        let element = ty.element()?.clone();
        let unknowns = std::iter::repeat_n(Value::unknown(element.clone()), length);
        match (ty, length) {
            (Type::List(_), ..=MAX_EXPANDED_LENGTH) => Some(Value::list(element, unknowns)),
            (Type::Set(_), 0 | 1) => Some(Value::set(element, unknowns)),
            (Type::Map(_), 0) => Some(Value::map(element, super::Entries::new())),
            _ => None,
        }
    }
}

/// Returns whether Unicode normalization (NFC) could alter `grapheme` if a combining accent were
/// appended. For example, `e` and an acute accent merge into `é`.
fn is_combinable(grapheme: &str) -> bool {
    let mut accented = ('\u{300}'..='\u{338}').map(|accent| format!("{grapheme}{accent}"));
    accented.any(|text| to_nfc(&text) != text)
}

impl Value {
    /// Creates an unknown value with the constraints of `refinement` that apply to `ty`. If the
    /// constraints determine the value or its shape, the result is known. For example, a non-null
    /// list of length 2 becomes a known list of two unknown elements.
    pub fn unknown_with(ty: Type, refinement: Refinement) -> Self {
        let refinement = refinement.restricted_to(&ty);
        let implied = refinement.implied_value(&ty);
        implied.unwrap_or_else(|| Self::new(ty, Data::Unknown(Box::new(refinement))))
    }

    /// Creates an unknown value that will not be null.
    pub fn unknown_not_null(ty: Type) -> Self {
        Self::unknown(ty).refine_not_null()
    }

    /// Records that an unknown value will not be null. Known values are returned unchanged.
    #[must_use]
    pub fn refine_not_null(self) -> Self {
        self.refine(|refinement| refinement.not_null = true)
    }

    /// Edits the refinement of an unknown value. Known values are returned unchanged.
    #[must_use]
    pub fn refine(self, edit: impl FnOnce(&mut Refinement)) -> Self {
        let Some(mut refinement) = self.refinement().cloned() else {
            return self;
        };
        edit(&mut refinement);
        Self::unknown_with(self.ty().clone(), refinement).with_marks(self.marks)
    }

    /// Returns the refinement of an unknown value.
    pub fn refinement(&self) -> Option<&Refinement> {
        match self.data() {
            Data::Unknown(refinement) => Some(refinement),
            _ => None,
        }
    }

    /// Returns `true` if the value is known and not null, or unknown and refined as not null.
    pub fn is_definitely_not_null(&self) -> bool {
        (self.refinement()).map_or(!self.is_null(), |refinement| refinement.not_null)
    }

    /// Returns the constraints that hold for a known or unknown value. For a known number, both
    /// bounds equal the number. For a known string, the prefix is the whole string.
    pub fn range(&self) -> Refinement {
        let mut range = Refinement {
            not_null: !self.is_null(),
            ..Refinement::default()
        };
        match self.data() {
            Data::Unknown(refinement) => return (**refinement).clone(),
            Data::String(text) => range.prefix.clone_from(text),
            Data::Number(number) => {
                range.min = Some(Bound::inclusive(number.clone()));
                range.max.clone_from(&range.min);
            }
            Data::Null | Data::Bool(_) => {}
            Data::Set(_) if self.known_length().is_none() => {}
            _ => (range.min_length, range.max_length) = self.length_bounds(),
        }
        range
    }

    /// Returns the minimum and maximum number of children. The unknown elements of a set may turn
    /// out to be duplicates.
    pub fn length_bounds(&self) -> (usize, Option<usize>) {
        let length = match (self.data(), self.ty()) {
            (_, Type::Tuple(elements)) => elements.len(),
            (_, Type::Object(attributes)) => attributes.len(),
            (Data::Unknown(range), _) => return (range.min_length, range.max_length),
            (Data::Set(items), _) if !self.is_wholly_known() => return (1, Some(items.len())),
            _ => self.items().len() + self.entries().len(),
        };
        (length, Some(length))
    }

    /// Returns the number of children, if that number is known.
    pub fn known_length(&self) -> Option<usize> {
        let (min, max) = self.length_bounds();
        max.filter(|max| *max == min)
    }

    /// Returns the number of elements as a `Value` with the marks of `self`. If the length is not
    /// known yet, the result is an unknown number with the minimum and maximum possible length as
    /// bounds.
    pub fn length(&self) -> Self {
        let (min, max) = self.length_bounds();
        let refinement = Refinement {
            not_null: true,
            min: Some(Bound::inclusive(min)),
            max: Some(max.map_or(Bound::inclusive(i64::MAX), Bound::inclusive)),
            ..Refinement::default()
        };
        Self::unknown_with(Type::Number, refinement).with_marks(self.marks)
    }
}
