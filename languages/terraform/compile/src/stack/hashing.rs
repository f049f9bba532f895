//! Hashes values and partly evaluated expressions (`Term`). The digests are derived from secrets,
//! among other data, and must never be shown.

use std::collections::BTreeMap;

use anneal_definition::body;
use anneal_definition::value::Value as Plain;
use anneal_tf_value::{Data, Value};
use sha2::{Digest as _, Sha256};

use crate::term::{Kind, Term};

pub(super) type Digest = [u8; 32];

/// Hashes a sequence of fields including their boundaries, so `"ab", "c"` differs from `"a", "bc"`.
#[derive(Clone, Default)]
pub(super) struct Fields(Sha256);

impl Fields {
    pub(super) fn add(&mut self, field: impl AsRef<[u8]>) -> &mut Self {
        self.0.update(field.as_ref().len().to_le_bytes());
        self.0.update(field);
        self
    }

    pub(super) fn list(&mut self, items: impl IntoIterator<Item: ToString>) -> &mut Self {
        for item in items {
            self.add("item").add(item.to_string());
        }
        self.add("end")
    }

    pub(super) fn finish(self) -> Digest {
        self.0.finalize().into()
    }
}

/// Caches digests by memory address, so that a shared value or term is hashed once. The cache holds
/// each hashed item to prevent its address from being reused.
#[derive(Default)]
pub(super) struct Digests {
    values: BTreeMap<(*const Data, [u8; 2]), (Digest, Value)>,
    terms: BTreeMap<usize, (Digest, Term)>,
}

impl Digests {
    pub(super) fn value(&mut self, value: &Value) -> Digest {
        let marks = [value.marks().sensitive, value.marks().ephemeral].map(u8::from);
        let key = (std::ptr::from_ref(value.data()), marks);
        if let Some((digest, _)) = self.values.get(&key) {
            return *digest;
        }
        let mut fields = Fields::default();
        match value.data() {
            Data::Null => fields.add("null"),
            Data::Unknown(refinement) => fields.add("unknown").add(format!("{refinement:?}")),
            Data::Bool(flag) => fields.add("bool").add([u8::from(*flag)]),
            Data::Number(number) => fields.add("number").add(number.to_string()),
            Data::String(text) => fields.add("string").add(text),
            Data::List(_) => fields.add("list"),
            Data::Set(_) => fields.add("set"),
            Data::Tuple(_) => fields.add("tuple"),
            Data::Map(entries) => fields.add("map").list(entries.keys()),
            Data::Object(entries) => fields.add("object").list(entries.keys()),
        };
        fields.add(marks);
        if value.children().next().is_none() {
            fields.add(format!("{:?}", value.ty()));
        }
        for child in value.children() {
            fields.add(self.value(child));
        }
        let digest = fields.finish();
        self.values.insert(key, (digest, value.clone()));
        digest
    }

    /// Hashes a partially evaluated expression. Returns `None` if the expression contains a
    /// `Kind::Blocked` part, which cannot be stored in a resource definition.
    pub(super) fn term(&mut self, term: &Term) -> Option<Digest> {
        if let Some((digest, _)) = self.terms.get(&term.identity()) {
            return Some(*digest);
        }
        let (estimate, mut fields) = (self.value(term.estimate()), Fields::default());
        let (_, parts) = match term.kind() {
            Kind::Known => return Some(estimate),
            Kind::Blocked(_) => return None,
            Kind::Resource(name) => (fields.add("resource").add(&**name), Vec::new()),
            Kind::Sequence(parts) => (fields.add("sequence"), parts.iter().collect()),
            Kind::Mapping(parts) => (fields.list(parts.keys()), parts.values().collect()),
            Kind::Pending(operation, operands) => {
                let operation = body::encode_output(&Plain::List(operation.encode().into()));
                (fields.add(operation), operands.iter().collect())
            }
        };
        fields.add(estimate);
        for part in parts {
            fields.add(self.term(part)?);
        }
        let digest = fields.finish();
        self.terms.insert(term.identity(), (digest, term.clone()));
        Some(digest)
    }
}
