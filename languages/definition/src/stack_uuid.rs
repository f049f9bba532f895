//! Encodes the cluster's numeric ids as the UUIDs that Heat clients expect. The encoding is
//! reversible, so no mapping has to be stored.

use uuid::Uuid;

/// Each UUID encodes two numbers of this many bytes. Six bytes are enough, because Raft log indexes
/// and the ids derived from them stay far below 2^48.
const NUMBER_BYTES: usize = 6;

/// An event position (log index, position within the entry) that sorts after every real event.
/// Positions are encoded in event UUIDs, so the index is the largest number that the encoding
/// allows.
pub const LAST_POSITION: (u64, u64) = ((1 << (8 * NUMBER_BYTES)) - 1, 0);

/// Converts between numeric ids and UUIDs for one cluster.
#[derive(Clone, Copy, Debug)]
pub struct UuidCodec {
    /// Four bytes that appear in every UUID of this cluster, so that ids from other clusters can be
    /// rejected. Holds 26 bits of the cluster id, plus the UUID version and variant bits.
    cluster_tag: [u8; 4],
}

impl UuidCodec {
    /// Returns the codec of the cluster with this id.
    pub fn for_cluster(cluster_id: &str) -> Self {
        // Restoring from a backup appends a suffix to the cluster id, after a dot. Ignore that
        // suffix, so that the UUIDs that clients already hold stay valid.
        let first = cluster_id.split('.').next();
        let id = first.and_then(|id| Uuid::parse_str(id).ok());
        let id = id.unwrap_or_default();
        let [.., a, b, c, d] = *id.as_bytes();
        // Set UUID version 8 (custom) and the standard variant.
        let cluster_tag = [a & 0x0f | 0x80, b, c & 0x3f | 0x80, d];
        Self { cluster_tag }
    }

    /// Returns the cluster's part of each UUID.
    pub fn tag(self) -> u32 {
        u32::from_be_bytes(self.cluster_tag)
    }

    /// The inverse of [`Self::tag`].
    pub fn from_tag(tag: u32) -> Self {
        let cluster_tag = tag.to_be_bytes();
        Self { cluster_tag }
    }

    /// Encodes two numbers as a UUID. The first number is little-endian, so that consecutive ids
    /// differ in their leading digits and are easy to tell apart.
    pub fn encode(self, first: u64, second: u64) -> String {
        let mut bytes = [0; 16];
        bytes[..NUMBER_BYTES].copy_from_slice(&first.to_le_bytes()[..NUMBER_BYTES]);
        bytes[NUMBER_BYTES..10].copy_from_slice(&self.cluster_tag);
        bytes[10..].copy_from_slice(&second.to_be_bytes()[8 - NUMBER_BYTES..]);
        Uuid::from_bytes(bytes).to_string()
    }

    /// Replaces the first number of a UUID from [`Self::encode`].
    pub fn with_first(text: &str, first: u64) -> Option<String> {
        let mut bytes = Uuid::parse_str(text).ok()?.into_bytes();
        bytes[..NUMBER_BYTES].copy_from_slice(&first.to_le_bytes()[..NUMBER_BYTES]);
        Some(Uuid::from_bytes(bytes).to_string())
    }

    /// Decodes a UUID. Returns `None` if the UUID is malformed or belongs to another cluster.
    pub fn decode(self, text: &str) -> Option<(u64, u64)> {
        let id = Uuid::parse_str(text).ok()?;
        let bytes = id.as_bytes();
        if bytes[NUMBER_BYTES..10] != self.cluster_tag {
            return None;
        }
        let (mut first, mut second) = ([0; 8], [0; 8]);
        first[..NUMBER_BYTES].copy_from_slice(&bytes[..NUMBER_BYTES]);
        second[8 - NUMBER_BYTES..].copy_from_slice(&bytes[10..]);
        Some((u64::from_le_bytes(first), u64::from_be_bytes(second)))
    }

    /// Returns the UUID of a root stack.
    pub fn stack_id(self, id: u64) -> String {
        self.encode(id, 0)
    }
}

/// Returns the numeric id of the stack that the Heat API reports under the UUID `text`.
pub fn stack_id_from_uuid(cluster_id: &str, text: &str) -> Option<u64> {
    let (id, nested) = UuidCodec::for_cluster(cluster_id).decode(text)?;
    (nested == 0).then_some(id)
}

/// Returns whether `text` has the syntax of a UUID. Does not check that the UUID belongs to this
/// cluster.
pub fn is_uid(text: &str) -> bool {
    Uuid::parse_str(text).is_ok()
}

/// Hashes a path or resource name into a 48-bit number for use in a UUID. The low 47 bits come from
/// FNV-1a. The top bit is always set, because 0 is reserved for the root stack.
pub fn path_id(path: &str) -> u64 {
    (fnv1a(path) >> 17) | 1 << 47
}

/// Returns the 64-bit FNV-1a hash of `path`.
pub fn fnv1a(path: &str) -> u64 {
    let step = |digest: u64, byte| (digest ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    path.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: &str = "0198f3a0-1111-7222-8333-444455556666";

    #[test]
    fn id_round_trips_and_is_specific_to_its_cluster() {
        let uids = UuidCodec::for_cluster(CLUSTER);
        for numbers in [(1, 0), (7_000_001, 3), ((1 << 48) - 1, (1 << 48) - 1)] {
            let text = uids.encode(numbers.0, numbers.1);
            assert_eq!(uids.decode(&text), Some(numbers), "{text}");
            assert_eq!(Uuid::parse_str(&text).unwrap().get_version_num(), 8);
            let other = UuidCodec::for_cluster("0198f3a0-1111-7222-8333-444455556667");
            assert_eq!(other.decode(&text), None);
        }
    }

    #[test]
    fn consecutive_ids_have_different_prefixes() {
        let uids = UuidCodec::for_cluster(CLUSTER);
        assert_ne!(uids.stack_id(1)[..8], uids.stack_id(2)[..8]);
    }
}
