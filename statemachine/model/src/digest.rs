//! Content digests and fingerprints. Each kind of content is hashed with BLAKE3 using its own
//! domain separator, so digests of different kinds never collide.

use crate::id::Text;
use std::cmp::Ordering;
use std::fmt;

/// A 32-byte BLAKE3 digest.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// Returns the digest as big-endian words, which sort like its bytes.
    #[inline]
    pub fn words(&self) -> (u64, u64, u64, u64) {
        let word = |at: usize| u64::from_be_bytes(self.0.as_chunks().0[at]);
        (word(0), word(1), word(2), word(3))
    }
}

// Implemented by hand for speed. `#[derive(Ord)]` gives the same order, but calls `memcmp` for
// every comparison in a B-tree lookup.
impl Ord for Digest {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.words().cmp(&other.words())
    }
}

impl PartialOrd for Digest {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for byte in &self.0[..4] {
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for byte in &self.0 {
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

/// A hasher that prefixes each field with its length, so that two different lists of fields never
/// produce the same hash input.
struct FieldHasher(blake3::Hasher);

impl FieldHasher {
    fn new(domain: &str) -> FieldHasher {
        let mut fields = FieldHasher(blake3::Hasher::new());
        fields.add(domain.as_bytes());
        fields
    }

    fn add(&mut self, bytes: &[u8]) {
        self.0.update(&(bytes.len() as u64).to_le_bytes());
        self.0.update(bytes);
    }

    fn finish(&self) -> Digest {
        Digest(*self.0.finalize().as_bytes())
    }
}

/// Computes the digest of a definition from its type and body only. The body holds the properties,
/// with parameters, conditions and files already substituted.
pub fn definition_digest(type_name: &str, body: &[u8]) -> Digest {
    let mut fields = FieldHasher::new("anneal definition 1");
    fields.add(type_name.as_bytes());
    fields.add(body);
    fields.finish()
}

/// Computes the digest of a blob: a template without its resources, a template fragment, or a set
/// of parameter values.
pub fn blob_digest(bytes: &[u8]) -> Digest {
    let mut fields = FieldHasher::new("anneal blob 1");
    fields.add(bytes);
    fields.finish()
}

/// Computes the digest of an attribute value or of a `get_resource` value. `bytes` must be in the
/// canonical encoding.
pub fn value_digest(bytes: &[u8]) -> Digest {
    let mut fields = FieldHasher::new("anneal value 1");
    fields.add(bytes);
    fields.finish()
}

/// Returns the placeholder digest for an attribute that the provider did not report.
pub fn missing_value() -> Digest {
    FieldHasher::new("anneal missing value 1").finish()
}

/// Computes a fingerprint, which is a digest of a definition and of all the values that it
/// references.
///
/// A reference without a matching input is hashed as [`missing_value`]. Unreferenced inputs are
/// ignored.
pub fn fingerprint(definition: Digest, references: &[Reference], inputs: &[Input]) -> Digest {
    // Sort the inputs and match them with the references in a single pass. A group has one input
    // per member, so searching for each reference separately would take quadratic time.
    fn key(input: &Input) -> (&Text, Option<&Text>) {
        (&input.resource, input.attribute.as_ref())
    }
    let mut inputs: Vec<&Input> = inputs.iter().collect();
    // If a reference has several inputs, the stable sort ensures that the first is used.
    inputs.sort_by_key(|input| key(input));
    let mut inputs = inputs.into_iter().peekable();
    fingerprint_with(definition, references, |resource, attribute| {
        let wanted = (resource, attribute);
        while inputs.next_if(|input| key(input) < wanted).is_some() {}
        Some(inputs.next_if(|input| key(input) == wanted)?.digest)
    })
}

/// Computes a [`fingerprint`], calling `value` to get the digest of each referenced value. The
/// calls are in ascending order of the references, without duplicates.
pub fn fingerprint_with(
    definition: Digest,
    references: &[Reference],
    mut value: impl FnMut(&Text, Option<&Text>) -> Option<Digest>,
) -> Digest {
    let mut order: Vec<&Reference> = references.iter().collect();
    order.sort();
    order.dedup();
    // BLAKE3 hashes several chunks in parallel only if it receives them in one piece, which is
    // several times faster than hashing field by field.
    let mut fields = Vec::with_capacity(TYPICAL_REFERENCE_BYTES * (order.len() + 1));
    let mut add = |bytes: &[u8]| {
        fields.extend_from_slice(&(bytes.len() as u64).to_le_bytes());
        fields.extend_from_slice(bytes);
    };
    add(b"anneal fingerprint 1");
    add(&definition.0);
    for reference in order {
        add(reference.resource.as_bytes());
        // Hash a distinct tag for each case, so that `Some("")` and `None` produce different
        // fingerprints.
        match &reference.attribute {
            Some(attribute) => {
                add(b"attribute");
                add(attribute.as_bytes());
            }
            None => add(b"reference"),
        }
        let digest = value(&reference.resource, reference.attribute.as_ref());
        add(&digest.unwrap_or_else(missing_value).0);
    }
    Digest(*blake3::hash(&fields).as_bytes())
}

/// The bytes that a reference with short names adds to the input of a fingerprint.
const TYPICAL_REFERENCE_BYTES: usize = 96;

/// A reference from a definition to a value of another resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    /// Name of the referenced resource, in the same stack.
    pub resource: Text,
    /// The top-level attribute, or `None` for the resource's reference id (`get_resource`).
    pub attribute: Option<Text>,
}

/// Identifies an attribute value that an action read from a dependency. Holds only the value's
/// digest, which goes into the resource's fingerprint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Input {
    /// The dependency's name, as referenced in the definition.
    pub resource: Text,
    /// The attribute name, or `None` for the value that `get_resource` returns.
    pub attribute: Option<Text>,
    /// Digest of the value, or [`crate::digest::missing_value`] if the attribute was missing.
    pub digest: Digest,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_hashes_length_prefixed_fields() {
        let references = [("a", None), ("b", Some("ip"))].map(|(resource, attribute)| Reference {
            resource: resource.into(),
            attribute: attribute.map(Into::into),
        });
        let (definition, known) = (Digest([1; 32]), Digest([2; 32]));
        let mut expected = FieldHasher::new("anneal fingerprint 1");
        expected.add(&definition.0);
        for field in [&b"a"[..], b"reference", &known.0, b"b", b"attribute", b"ip"] {
            expected.add(field);
        }
        expected.add(&missing_value().0);
        let value = |_: &Text, attribute: Option<&Text>| attribute.is_none().then_some(known);
        let actual = fingerprint_with(definition, &references, value);
        assert_eq!(actual, expected.finish());
    }
}
