//! Searches the members' files as someone who has the encryption key.
//!
//! A search of the encrypted bytes would find nothing, whatever the members had stored. This module
//! finds each sealed value by its header, and so needs to know no file format.

use std::{fs, path::Path};

use anneal_seal::{Master, Seals};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

/// A zero byte and the id of the data key. The nonce and the ciphertext follow.
const MARKER_BYTES: usize = 5;
/// RocksDB starts each block of its write-ahead log with a header, also in the middle of a value.
const LOG_BLOCK_BYTES: usize = 32 << 10;
const LOG_HEADER_BYTES: usize = 7;

#[derive(Default)]
pub(crate) struct DataKeys(Vec<(Vec<u8>, LessSafeKey)>);

impl DataKeys {
    pub(crate) fn add(&mut self, key_file: &Path, encryption_key: &str) {
        let masters = Master::parse_list(encryption_key).unwrap();
        let seals = Seals::of_copy(&fs::read(key_file).unwrap(), key_file, &masters).unwrap();
        for (id, key) in seals.give() {
            let marker = [&[0][..], &id.to_le_bytes()].concat();
            let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).unwrap());
            self.0.push((marker, key));
        }
    }

    /// Returns the files at or below `path`, as they are and decrypted.
    pub(crate) fn read_all(&self, path: &Path) -> String {
        if path.is_dir() {
            let entries = fs::read_dir(path).unwrap();
            return entries
                .map(|it| self.read_all(&it.unwrap().path()))
                .collect();
        }
        if !path.is_file() {
            return String::new();
        }
        let stored = fs::read(path).unwrap();
        let is_database_log = path.extension().is_some_and(|it| it == "log")
            && path.with_file_name("CURRENT").exists();
        let plain = if is_database_log {
            let blocks = stored.chunks(LOG_BLOCK_BYTES);
            let contents = blocks.map(|block| block.get(LOG_HEADER_BYTES..).unwrap_or_default());
            self.decrypt(&Vec::from_iter(contents).concat())
        } else {
            self.decrypt(&stored)
        };
        String::from_utf8_lossy(&[stored, plain].concat()).into_owned()
    }

    /// Decrypts from each marker to the next. GCM adds a key stream that depends only on the key
    /// and the nonce, so encrypting again decrypts, without the value's length or associated data.
    fn decrypt(&self, stored: &[u8]) -> Vec<u8> {
        let windows = stored.windows(MARKER_BYTES).enumerate();
        let starts = Vec::from_iter(windows.filter_map(|(start, window)| {
            let (_, key) = self.0.iter().find(|(marker, _)| marker == window)?;
            Some((start, key))
        }));
        let mut plain = Vec::new();
        for (number, (start, key)) in starts.iter().enumerate() {
            let end = starts.get(number + 1).map_or(stored.len(), |next| next.0);
            let sealed = stored.get(start + MARKER_BYTES..end).unwrap_or_default();
            if let Some((nonce, value)) = sealed.split_first_chunk::<NONCE_LEN>() {
                let nonce = Nonce::assume_unique_for_key(*nonce);
                let mut value = value.to_vec();
                let _tag = key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut value);
                plain.extend(value);
            }
        }
        plain
    }
}
