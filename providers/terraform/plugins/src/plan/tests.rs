//! Property tests for the planning functions.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::schema::examples::{block, computed, nested, objects, text, text_or_computed};
use crate::schema::{Attribute, AttributeKind, Block, Members, NestedBlock, Nesting};
use crate::value::{Value, ValueExt as _, null};

/// Builds a schema with blocks of every nesting mode, `depth` levels deep.
fn schema(depth: usize) -> Block {
    let login = [
        ("id", computed()),
        ("name", text()),
        ("zone", text_or_computed()),
    ];
    let mut all = block(
        [
            ("id", computed()),
            ("logins", objects(Nesting::Map, login.clone())),
            ("many", objects(Nesting::List, login)),
            ("name", text()),
            ("zone", text_or_computed()),
        ],
        [],
    );
    if depth > 0 {
        for (name, nesting) in [
            ("group", Nesting::Group),
            ("list", Nesting::List),
            ("map", Nesting::Map),
            ("set", Nesting::Set),
            ("single", Nesting::Single),
        ] {
            all.blocks
                .insert(name.to_owned(), nested(nesting, schema(depth - 1)));
        }
    }
    all
}

/// Generates values from a sequence of random bytes.
struct ValueGenerator<'d> {
    bytes: std::iter::Cycle<std::slice::Iter<'d, u8>>,
    /// Whether to generate a state, which includes read-only attributes, rather than a
    /// configuration.
    is_state: bool,
}

impl ValueGenerator<'_> {
    fn next(&mut self) -> u8 {
        self.bytes.next().copied().unwrap_or(0)
    }

    /// Generates a random value for `block`. A round trip through the wire encoding gives the value
    /// exactly the type that the schema implies.
    fn typed(&mut self, block: &Block) -> Value {
        let of = block.implied_type();
        let wire = self
            .members(block.into())
            .to_wire(&of)
            .expect("a value of the type");
        Value::from_wire(Some(&wire), &of).expect("a value of the type")
    }

    fn members(&mut self, of: Members<'_>) -> Value {
        let mut values = BTreeMap::new();
        for (name, attribute) in of.attributes {
            values.insert(name.clone(), self.attribute(attribute));
        }
        for (name, nested) in of.blocks {
            values.insert(name.clone(), self.blocks(nested));
        }
        Value::object(values)
    }

    fn attribute(&mut self, attribute: &Attribute) -> Value {
        let dice = self.next();
        match &attribute.kind {
            _ if attribute.is_read_only() && !self.is_state || dice < 80 => null().clone(),
            AttributeKind::Value(_) => Value::string((dice % 4).to_string()),
            AttributeKind::Nested {
                nesting,
                attributes,
            } => self.many(*nesting, attributes.into()),
        }
    }

    fn blocks(&mut self, nested: &NestedBlock) -> Value {
        if nested.nesting == Nesting::Single && self.next() < 128 {
            return null().clone();
        }
        self.many(nested.nesting, (&nested.block).into())
    }

    fn many(&mut self, nesting: Nesting, of: Members<'_>) -> Value {
        let count = self.next() % 3;
        match nesting {
            Nesting::List | Nesting::Set => Value::tuple((0..count).map(|_| self.members(of))),
            Nesting::Map => {
                let one = |_| (self.next().to_string(), self.members(of));
                Value::object((0..count).map(one))
            }
            Nesting::Single | Nesting::Group => self.members(of),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn proposed_state_is_a_valid_plan(thrown in proptest::collection::vec(any::<u8>(), 1..200)) {
        let schema = schema(2);
        let dice = |is_state| ValueGenerator { bytes: thrown.iter().cycle(), is_state };
        let config = dice(false).typed(&schema);
        for prior in [null().clone(), dice(true).typed(&schema)] {
            let planned = proposed(&schema, &prior, &config);
            let none: [&str; 0] = [];
            prop_assert_eq!(plan_faults(&schema, &prior, &config, &planned), none);
            prop_assert_eq!(result_faults(&schema, &planned, &planned), none);
            prop_assert_eq!(normalised(&schema, &planned), planned.clone());
            prop_assert_eq!(proposed(&schema, &planned, &config), planned.clone());
            prop_assert_eq!(storable(&schema, &planned), planned.clone());
            prop_assert!(differences(&schema, &planned, &planned).is_empty());
            prop_assert!(planned.to_wire(&schema.implied_type()).is_ok());
        }
    }
}
