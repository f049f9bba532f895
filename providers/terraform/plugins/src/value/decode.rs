//! Decodes MessagePack values from providers, guided by the expected type. Errors include the path
//! of the invalid value.

use anneal_provider_core::Step;
use anneal_tf_value::{Name, Number};
use rmp::Marker;
use rmp::decode;

use super::{Entries, Malformed, Type, TypeExt as _, Value};
use super::{list_of, map_of, number, refinement, set_of};

/// Maximum nesting depth, greater than that of any real schema. Without a limit, a dynamic value
/// could overflow the stack.
const DEPTH_MAX: usize = 128;

pub(super) fn value(bytes: &[u8], of: &Type) -> Result<Value, Malformed> {
    let mut reader = Reader::new(bytes);
    let value = reader.value(of)?;
    if reader.rest.is_empty() {
        Ok(value)
    } else {
        Err(Malformed::new("unexpected data after the value"))
    }
}

pub(super) struct Reader<'a> {
    pub(super) rest: &'a [u8],
    depth: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            depth: 0,
        }
    }

    fn value(&mut self, of: &Type) -> Result<Value, Malformed> {
        match self.marker()? {
            Marker::Null => {
                self.take(1)?;
                Ok(Value::null(of.clone()))
            }
            // Terraform uses MessagePack extension types only for unknown values. One extension
            // type also carries refinements, such as "not null".
            marker if is_extension(marker) => {
                let meta = decode::read_ext_meta(&mut self.rest).map_err(|_| truncated())?;
                let payload = self.take(meta.size as usize)?;
                Ok(match meta.typeid {
                    refinement::EXTENSION => {
                        Value::unknown_with(of.clone(), refinement::read(payload))
                    }
                    _ => Value::unknown(of.clone()),
                })
            }
            marker => self.known(marker, of),
        }
    }

    fn known(&mut self, marker: Marker, of: &Type) -> Result<Value, Malformed> {
        if self.depth == DEPTH_MAX {
            return Err(Malformed::new("the value is nested too deeply"));
        }
        self.depth += 1;
        let value = match of {
            Type::Bool => decode::read_bool(&mut self.rest)
                .map(Value::bool)
                .map_err(|_| unexpected(marker, "a boolean")),
            Type::Number => self.number().map(Value::number),
            Type::String => self.text("text").map(Value::string),
            Type::List(item) => self.items(item).map(|items| list_of(item, items)),
            Type::Set(item) => self.items(item).map(|items| set_of(item, items)),
            Type::Tuple(items) => self.tuple(items),
            Type::Map(item) => self.map(item),
            Type::Object(attributes) => self
                .object(attributes)
                .map(|values| Value::object_like(of, values)),
            Type::Dynamic => self.dynamic(),
        };
        self.depth -= 1;
        value
    }

    pub(super) fn number(&mut self) -> Result<Number, Malformed> {
        let marker = self.marker()?;
        let not_a_number = || unexpected(marker, "a number");
        let float = match marker {
            Marker::F32 => f64::from(decode::read_f32(&mut self.rest).map_err(|_| truncated())?),
            Marker::F64 => decode::read_f64(&mut self.rest).map_err(|_| truncated())?,
            marker if is_text(marker) => {
                let text = self.text("a number")?;
                return number::parse(text).ok_or_else(not_a_number);
            }
            _ => {
                let whole: i128 = decode::read_int(&mut self.rest).map_err(|_| not_a_number())?;
                let signed = i64::try_from(whole).map(Number::from);
                let number = signed.or_else(|_| u64::try_from(whole).map(Number::from));
                return number.map_err(|_| not_a_number());
            }
        };
        let number = number::from_float(float).and_then(|text| number::parse(&text));
        number.ok_or_else(|| Malformed::new("the number is infinite"))
    }

    pub(super) fn text(&mut self, wanted: &str) -> Result<&'a str, Malformed> {
        let marker = self.marker()?;
        let bytes = self.bytes(wanted)?;
        std::str::from_utf8(bytes)
            .map_err(|_| Malformed::new(format!("{} is not valid UTF-8", describe_marker(marker))))
    }

    /// Reads a string or a binary value, because some encoders do not distinguish the two.
    fn bytes(&mut self, wanted: &str) -> Result<&'a [u8], Malformed> {
        let marker = self.marker()?;
        let length = if is_text(marker) {
            decode::read_str_len(&mut self.rest).ok()
        } else {
            decode::read_bin_len(&mut self.rest).ok()
        };
        let length = length.ok_or_else(|| unexpected(marker, wanted))?;
        self.take(length as usize)
    }

    fn items(&mut self, of: &Type) -> Result<Vec<Value>, Malformed> {
        (0..self.array_length()?)
            .map(|position| self.item(position, of))
            .collect()
    }

    fn tuple(&mut self, items: &[Type]) -> Result<Value, Malformed> {
        let length = self.array_length()?;
        if length != items.len() {
            let wanted = items.len();
            return Err(Malformed::new(format!(
                "expected {wanted} elements, found {length}"
            )));
        }
        let items = items.iter().enumerate();
        let read = items.map(|(position, of)| self.item(position, of));
        read.collect::<Result<Vec<_>, _>>().map(Value::tuple)
    }

    fn item(&mut self, position: usize, of: &Type) -> Result<Value, Malformed> {
        self.value(of)
            .map_err(|error| error.within(Step::Index(position)))
    }

    fn map(&mut self, of: &Type) -> Result<Value, Malformed> {
        let mut values = Vec::new();
        for _ in 0..self.map_length()? {
            let name = self.text("a name")?;
            values.push((name, self.value(of).map_err(|error| error.under(name))?));
        }
        Ok(map_of(of, values))
    }

    fn object(
        &mut self,
        attributes: &std::collections::BTreeMap<Name, Type>,
    ) -> Result<Entries, Malformed> {
        let mut values = Entries::new();
        for _ in 0..self.map_length()? {
            let name = self.text("a name")?;
            let (name, of) = attributes
                .get_key_value(name)
                .ok_or_else(|| Malformed::new("the attribute is not in the schema").under(name))?;
            let value = self.value(of).map_err(|error| error.under(name))?;
            values.insert(name.clone(), value);
        }
        match attributes.keys().find(|name| !values.contains_key(*name)) {
            Some(missing) => Err(Malformed::new("the attribute is missing").under(missing)),
            None => Ok(values),
        }
    }

    /// Reads a dynamic value, which is encoded as a pair of type and value.
    fn dynamic(&mut self) -> Result<Value, Malformed> {
        if self.array_length()? != 2 {
            return Err(Malformed::new(
                "expected a [type, value] pair for a dynamically typed attribute",
            ));
        }
        let of = Type::from_json(self.bytes("a type")?)?;
        self.value(&of)
    }

    fn array_length(&mut self) -> Result<usize, Malformed> {
        let marker = self.marker()?;
        let length = decode::read_array_len(&mut self.rest);
        Ok(length.map_err(|_| unexpected(marker, "a list"))? as usize)
    }

    fn map_length(&mut self) -> Result<usize, Malformed> {
        let marker = self.marker()?;
        let length = decode::read_map_len(&mut self.rest);
        Ok(length.map_err(|_| unexpected(marker, "a map"))? as usize)
    }

    fn marker(&self) -> Result<Marker, Malformed> {
        let first = self.rest.first().ok_or_else(truncated)?;
        Ok(Marker::from_u8(*first))
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or_else(truncated)?;
        self.rest = rest;
        Ok(taken)
    }
}

fn is_extension(marker: Marker) -> bool {
    matches!(
        marker,
        Marker::FixExt1
            | Marker::FixExt2
            | Marker::FixExt4
            | Marker::FixExt8
            | Marker::FixExt16
            | Marker::Ext8
            | Marker::Ext16
            | Marker::Ext32
    )
}

fn is_text(marker: Marker) -> bool {
    matches!(
        marker,
        Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32
    )
}

fn truncated() -> Malformed {
    Malformed::new("the value is truncated")
}

fn unexpected(marker: Marker, wanted: &str) -> Malformed {
    Malformed::new(format!(
        "expected {wanted}, found {}",
        describe_marker(marker)
    ))
}

fn describe_marker(marker: Marker) -> &'static str {
    match marker {
        Marker::Null => "null",
        Marker::True | Marker::False => "a boolean",
        Marker::F32 | Marker::F64 => "a floating-point number",
        Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => "a list",
        Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => "a map",
        Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => "binary data",
        marker if is_text(marker) => "text",
        marker if is_extension(marker) => "an unknown value",
        Marker::Reserved => "an invalid MessagePack type byte (0xc1)",
        _ => "an integer",
    }
}
