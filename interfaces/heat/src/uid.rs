//! Ids as Heat's clients know them: UUIDs. The numbers by which the cluster counts stand in them, so nothing has to be kept or
//! searched to know what one means.

use uuid::Uuid;

/// Bytes of each of the two numbers: log indexes and what is counted by them stay far below 2^48.
const NUMBER_BYTES: usize = 6;

/// After everything that there is.
pub(crate) const LAST: (u64, u64) = ((1 << (8 * NUMBER_BYTES)) - 1, 0);

/// The ids of one cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Uids {
    /// 26 bits of the cluster's own id, in their places.
    mark: [u8; 4],
}

impl Uids {
    pub(crate) fn of(cluster_id: &str) -> Self {
        // One that began anew from a backup keeps the ids that people know.
        let first = cluster_id.split('.').next();
        let id = first.and_then(|id| Uuid::parse_str(id).ok());
        let id = id.unwrap_or_default();
        let [.., a, b, c, d] = *id.as_bytes();
        // A version for ids of one's own making (8), and the variant that all have.
        let mark = [a & 0x0f | 0x80, b, c & 0x3f | 0x80, d];
        Self { mark }
    }

    /// The first number stands in front with its last byte first: people tell ids apart by how they begin.
    pub(crate) fn write(self, first: u64, second: u64) -> String {
        let mut bytes = [0; 16];
        bytes[..NUMBER_BYTES].copy_from_slice(&first.to_le_bytes()[..NUMBER_BYTES]);
        bytes[NUMBER_BYTES..10].copy_from_slice(&self.mark);
        bytes[10..].copy_from_slice(&second.to_be_bytes()[8 - NUMBER_BYTES..]);
        Uuid::from_bytes(bytes).to_string()
    }

    /// `None`: it is none of this cluster's.
    pub(crate) fn read(self, text: &str) -> Option<(u64, u64)> {
        let id = Uuid::parse_str(text).ok()?;
        let bytes = id.as_bytes();
        if bytes[NUMBER_BYTES..10] != self.mark {
            return None;
        }
        let (mut first, mut second) = ([0; 8], [0; 8]);
        first[..NUMBER_BYTES].copy_from_slice(&bytes[..NUMBER_BYTES]);
        second[8 - NUMBER_BYTES..].copy_from_slice(&bytes[10..]);
        Some((u64::from_le_bytes(first), u64::from_be_bytes(second)))
    }

    pub(crate) fn stack(self, id: u64) -> String {
        self.write(id, 0)
    }
}

/// Whether it has the form of an id, of whichever cluster.
pub(crate) fn is_uid(text: &str) -> bool {
    Uuid::parse_str(text).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: &str = "0198f3a0-1111-7222-8333-444455556666";

    #[test]
    fn an_id_says_what_it_means_and_whose_it_is() {
        let uids = Uids::of(CLUSTER);
        for numbers in [(1, 0), (7_000_001, 3), ((1 << 48) - 1, (1 << 48) - 1)] {
            let text = uids.write(numbers.0, numbers.1);
            assert_eq!(uids.read(&text), Some(numbers), "{text}");
            assert_eq!(Uuid::parse_str(&text).unwrap().get_version_num(), 8);
            let other = Uids::of("0198f3a0-1111-7222-8333-444455556667");
            assert_eq!(other.read(&text), None);
        }
    }

    #[test]
    fn ids_that_follow_each_other_begin_differently() {
        let uids = Uids::of(CLUSTER);
        assert_ne!(uids.stack(1)[..8], uids.stack(2)[..8]);
    }
}
