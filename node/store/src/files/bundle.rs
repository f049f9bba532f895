//! Bundles: the units in which files are committed, referenced and kept.

use std::{collections::BTreeMap, io};

use anneal_proto::peer::v1::{BundledFile, StoredBundle};
use bytes::Bytes;
use prost::Message as _;

use super::FileId;

/// A set of files, with data that describes them. A bundle is stored as a file, its *listing*, and
/// has the id of that file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bundle {
    /// The size of each file, in bytes.
    pub files: BTreeMap<FileId, u64>,
    /// Data that only the bundle's owner interprets, such as the paths of the files.
    pub data: Vec<u8>,
}

impl Bundle {
    /// Returns the total size of the files, in bytes.
    pub fn bytes(&self) -> u64 {
        self.files.values().sum()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let files = self.files.iter().map(|(id, bytes)| BundledFile {
            id: id.to_bytes(),
            bytes: *bytes,
        });
        let stored = StoredBundle {
            files: files.collect(),
            data: Bytes::copy_from_slice(&self.data),
        };
        stored.encode_to_vec()
    }

    pub(super) fn decode(listing: Vec<u8>) -> io::Result<Self> {
        let invalid = || io::Error::new(io::ErrorKind::InvalidData, "the file is not a bundle");
        let stored = StoredBundle::decode(Bytes::from(listing)).map_err(|_| invalid())?;
        let files = stored.files.iter().map(|file| {
            let id = FileId::try_from(&*file.id).map_err(|_| invalid())?;
            Ok((id, file.bytes))
        });
        Ok(Self {
            files: files.collect::<io::Result<_>>()?,
            data: stored.data.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listing_has_stable_bytes() {
        let bundle = Bundle {
            files: BTreeMap::from([(FileId([7; 32]), 300)]),
            data: b"ab".to_vec(),
        };
        let golden = [
            &b"\x0a\x25\x0a\x20"[..],
            &[7; 32],
            b"\x10\xac\x02\x12\x02ab",
        ]
        .concat();
        assert_eq!(bundle.encode(), golden);
        assert_eq!(Bundle::decode(golden).unwrap(), bundle);
    }
}
