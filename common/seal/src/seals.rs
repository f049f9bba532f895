//! Encrypts and decrypts data with the keys of a key file.

use std::{
    collections::{HashMap, hash_map::Entry},
    fmt, fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard},
};

use ring::aead::{Aad, NONCE_LEN, Nonce};

use crate::{
    KeyError, Master, WriteKey,
    data_key::{DataKey, KEY_BYTES, is_sealed, key_id, random},
    key_file::{KeyFile, WrappedKey},
};

/// Encrypts and decrypts data with the data keys of a key file. Clones share the same keys.
#[derive(Clone, Default)]
pub struct Seals {
    /// The encryption keys, shared by all clones. `None` if encryption is disabled.
    shared: Option<Arc<SharedKeyRing>>,
}

struct SharedKeyRing {
    path: PathBuf,
    keys: RwLock<KeyRing>,
    /// Serializes writes of the key file. Separate from `keys`, so that encryption and decryption
    /// never wait for the disk.
    write_lock: Mutex<()>,
}

#[derive(Clone)]
struct KeyRing {
    master: Master,
    current: Arc<DataKey>,
    /// Data keys by id. Includes keys that were loaded on demand from other processes' key files in
    /// the same directory.
    all: HashMap<u32, Arc<DataKey>>,
    /// The ids of the data keys, in the order in which the key file lists them.
    order: Vec<u32>,
}

impl Seals {
    /// Loads the key file at `path`, creating it if needed. The existing data keys may be wrapped
    /// with any key in `masters`, and are rewrapped with the first.
    ///
    /// # Errors
    ///
    /// Returns an error if no master key can unwrap the data keys, or the file cannot be read or
    /// written.
    pub fn open(path: &Path, masters: &[Master]) -> Result<Self, KeyError> {
        let Some(first) = masters.first() else {
            return match KeyFile::read(path)? {
                None => Ok(Self::default()),
                Some(_) => Err(KeyError::NoKey(directory_name(path))),
            };
        };
        let (mut keys, mut needs_write) = match KeyFile::read(path)? {
            None => (KeyRing::generate(first.clone()), true),
            Some(file) => {
                let opened = masters
                    .iter()
                    .find_map(|master| KeyRing::unwrap_file(&file, master));
                let mut keys = opened.ok_or_else(|| KeyError::WrongKey(directory_name(path)))?;
                let master_changed = keys.master != *first;
                if master_changed {
                    keys.rotate(first.clone());
                }
                (keys, master_changed)
            }
        };
        // Each process that uses this directory has its own key file. After a process exits, its
        // file is never re-encrypted, so a master key rotation would make that file unreadable.
        // Copy the data keys from the other files, so that the keys survive.
        for file in sibling_key_files(path) {
            let sibling_keys = masters
                .iter()
                .find_map(|master| KeyRing::unwrap_file(&file, master));
            needs_write |= sibling_keys.is_some_and(|sibling_keys| keys.merge(sibling_keys));
        }
        if needs_write {
            keys.write(path)?;
        }
        Ok(Self::from_key_ring(path, keys))
    }

    /// Loads a read-only copy of a key file. `from` names the file's origin in error messages.
    ///
    /// # Errors
    ///
    /// Returns an error if `file` is not a valid key file, or no master key can unwrap its data
    /// keys.
    pub fn of_copy(file: &[u8], from: &Path, masters: &[Master]) -> Result<Self, KeyError> {
        let name = || from.display().to_string();
        let file = KeyFile::parse(file).ok_or_else(|| KeyError::Damaged(name()))?;
        let keys = masters
            .iter()
            .find_map(|master| KeyRing::unwrap_file(&file, master));
        let keys = keys.ok_or_else(|| {
            if masters.is_empty() {
                KeyError::NoKey(name())
            } else {
                KeyError::WrongKey(name())
            }
        })?;
        Ok(Self::from_key_ring(Path::new(""), keys))
    }

    fn from_key_ring(path: &Path, keys: KeyRing) -> Self {
        let shared = SharedKeyRing {
            path: path.to_owned(),
            keys: RwLock::new(keys),
            write_lock: Mutex::new(()),
        };
        Self {
            shared: Some(Arc::new(shared)),
        }
    }

    /// Returns whether encryption is enabled.
    pub fn is_on(&self) -> bool {
        self.shared.is_some()
    }

    /// Returns the id of the data key used for new writes, or 0 if encryption is disabled.
    pub fn current(&self) -> u32 {
        let keys = self.shared.as_ref().map(|shared| shared.read());
        keys.map_or(0, |keys| keys.current.id)
    }

    /// Returns the id of the oldest data key, which is stable for the lifetime of the key file, or
    /// 0 if encryption is disabled.
    pub fn first(&self) -> u32 {
        let keys = self.shared.as_ref().map(|shared| shared.read());
        keys.and_then(|keys| keys.order.first().copied())
            .unwrap_or(0)
    }

    /// Returns a fingerprint of the current master key, or 0 if encryption is disabled.
    ///
    /// The fingerprint is a keyed hash of `scope`, so it does not reveal the key. Two fingerprints
    /// are comparable only if they use the same `scope`.
    pub fn mark(&self, scope: &str) -> u64 {
        let Some(shared) = &self.shared else {
            return 0;
        };
        let mark = blake3::keyed_hash(&shared.read().master.0, scope.as_bytes());
        let (first, _) = mark
            .as_bytes()
            .split_first_chunk()
            .expect("a BLAKE3 hash is longer than 8 bytes");
        u64::from_le_bytes(*first).max(1)
    }

    /// Returns the [id](Master::id) of the current master key, or `None` if encryption is disabled.
    pub fn master_id(&self) -> Option<String> {
        Some(self.shared.as_ref()?.read().master.id())
    }

    /// Rotates to a new master key and generates a new data key for later writes. Returns whether
    /// the master key changed.
    ///
    /// # Errors
    ///
    /// Returns an error if the key file cannot be written, in which case the old keys remain in
    /// use.
    pub fn renew(&self, master: &Master) -> Result<bool, KeyError> {
        let Some(shared) = &self.shared else {
            return Ok(false);
        };
        let _writing = shared.write_lock.lock();
        let mut renewed = shared.read().clone();
        if renewed.master == *master {
            return Ok(false);
        }
        renewed.rotate(master.clone());
        renewed.write(&shared.path)?;
        *shared.keys.write().unwrap_or_else(PoisonError::into_inner) = renewed;
        Ok(true)
    }

    /// Encrypts `plaintext` for storage, or copies it unchanged if encryption is disabled.
    ///
    /// `context` is authenticated data, such as the name of the owning record. Decryption requires
    /// the same context.
    pub fn seal(&self, context: &[u8], plaintext: &[u8]) -> Vec<u8> {
        let mut stored = Vec::new();
        self.seal_onto(context, plaintext, &mut stored);
        stored
    }

    /// Like [`Self::seal`], but appends the result to `stored`.
    pub fn seal_onto(&self, context: &[u8], plaintext: &[u8], stored: &mut Vec<u8>) {
        let Some(shared) = &self.shared else {
            return stored.extend_from_slice(plaintext);
        };
        let current = Arc::clone(&shared.read().current);
        current.seal_onto(context, plaintext, stored);
    }

    /// Decrypts stored bytes. Unencrypted input is returned unchanged.
    ///
    /// # Errors
    ///
    /// Returns an error if the data key is unknown, or the data is corrupt or was encrypted for a
    /// different context.
    pub fn unseal(&self, context: &[u8], mut stored: Vec<u8>) -> Result<Vec<u8>, KeyError> {
        if !is_sealed(&stored) {
            return Ok(stored);
        }
        let length = self.data_key_for(&stored)?.unseal(context, &mut stored)?;
        stored.truncate(length);
        Ok(stored)
    }

    fn data_key_for(&self, sealed: &[u8]) -> Result<Arc<DataKey>, KeyError> {
        let id = key_id(sealed)?;
        let shared = self.shared.as_ref();
        let known = shared.and_then(|shared| shared.read().all.get(&id).cloned());
        let key = known.or_else(|| shared?.find_in_sibling_files(id));
        key.ok_or(KeyError::Unreadable(
            "the data key that was used to encrypt the data is missing",
        ))
    }

    /// Derives a separate key from the current data key, so that another process can encrypt data
    /// without learning the data key. Returns `None` if encryption is disabled.
    pub fn write_key(&self) -> Option<WriteKey> {
        let shared = self.shared.as_ref()?;
        let current = Arc::clone(&shared.read().current);
        Some(WriteKey::derive(&current))
    }

    /// Decrypts data that was encrypted with a [`WriteKey`].
    ///
    /// # Errors
    ///
    /// Returns an error if the data key is unknown, or the data is corrupt or was encrypted for a
    /// different context.
    pub fn unseal_written(&self, context: &[u8], sealed: &[u8]) -> Result<Vec<u8>, KeyError> {
        WriteKey::unseal(context, sealed, |sealed| self.data_key_for(sealed))
    }

    /// Exports all data encryption keys as `(id, plaintext key)` pairs. A process that receives a
    /// copy of the encrypted data needs these keys to decrypt the copy. Send the keys only over a
    /// secure channel.
    pub fn give(&self) -> Vec<(u32, Vec<u8>)> {
        let Some(shared) = &self.shared else {
            return Vec::new();
        };
        let keys = shared.read();
        let all = keys.all.values();
        all.map(|key| (key.id, key.bytes.to_vec())).collect()
    }

    /// Builds a `Seals` from the raw data keys that [`Self::give`] exported. The keys are not saved
    /// to disk, so use the result only to decrypt.
    ///
    /// # Errors
    ///
    /// Returns an error if a key has the wrong length.
    pub fn given(keys: &[(u32, Vec<u8>)]) -> Result<Self, KeyError> {
        let mut all = HashMap::new();
        for (id, bytes) in keys {
            let bytes = bytes.as_slice().try_into();
            let bytes = bytes.map_err(|_| {
                KeyError::Damaged("the received list of encryption keys".to_owned())
            })?;
            all.insert(*id, Arc::new(DataKey::new(*id, bytes)));
        }
        let Some(current) = all.values().next().cloned() else {
            return Ok(Self::default());
        };
        let keys = KeyRing {
            master: Master(random()),
            current,
            order: all.keys().copied().collect(),
            all,
        };
        Ok(Self::from_key_ring(Path::new(""), keys))
    }
}

impl fmt::Debug for Seals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Seals({:08x})", self.current())
    }
}

impl SharedKeyRing {
    fn read(&self) -> RwLockReadGuard<'_, KeyRing> {
        self.keys.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Searches the other key files in the directory for a data key.
    ///
    /// Several processes may share a directory. Each writes its own key file to avoid overwriting
    /// the others' keys, but can decrypt the data of any process that uses the same master key.
    fn find_in_sibling_files(&self, id: u32) -> Option<Arc<DataKey>> {
        let master = self.read().master.clone();
        let mut files = sibling_key_files(&self.path).into_iter();
        let found = files.find_map(|file| KeyRing::unwrap_file(&file, &master)?.all.remove(&id))?;
        let mut keys = self.keys.write().unwrap_or_else(PoisonError::into_inner);
        keys.all.insert(id, Arc::clone(&found));
        Some(found)
    }
}

/// Reads the other key files in the directory of `path`. Key files share a name prefix that ends at
/// the first dash: if `path` is `KEYS-1`, all other `KEYS-*` files are read.
fn sibling_key_files(path: &Path) -> Vec<KeyFile> {
    let own = path.file_name().and_then(|name| name.to_str());
    let kind = own.and_then(|name| name.split_once('-'));
    let files = path.parent().and_then(|parent| fs::read_dir(parent).ok());
    let (Some((kind, _)), Some(files)) = (kind, files) else {
        return Vec::new();
    };
    let is_key_file = |name: &str| {
        name.strip_prefix(kind)
            .is_some_and(|rest| rest.starts_with('-'))
    };
    let files = files.flatten().filter(|file| {
        let name = file.file_name();
        let name = name.to_str();
        name != own && name.is_some_and(is_key_file)
    });
    let read = |file: fs::DirEntry| KeyFile::read(&file.path()).ok()?;
    files.filter_map(read).collect()
}

impl KeyRing {
    /// Adds the data keys of `other`. Returns whether any key was new.
    fn merge(&mut self, other: Self) -> bool {
        let known = self.order.len();
        for (id, key) in other.all {
            if let Entry::Vacant(entry) = self.all.entry(id) {
                entry.insert(key);
                // New data is encrypted with the last key in `order`. Insert at the front, so that
                // the last key stays the same.
                self.order.insert(0, id);
            }
        }
        self.order.len() > known
    }

    fn generate(master: Master) -> Self {
        let current = Arc::new(DataKey::generate(&[]));
        Self {
            master,
            all: HashMap::from([(current.id, Arc::clone(&current))]),
            order: vec![current.id],
            current,
        }
    }

    /// Decrypts the data keys in `file` with `master`. Returns `None` if the keys were encrypted
    /// with a different master key.
    fn unwrap_file(file: &KeyFile, master: &Master) -> Option<Self> {
        let wrapping = DataKey::new(0, master.0);
        let mut all = HashMap::new();
        let mut order = Vec::new();
        for wrapped in &file.keys {
            let mut sealed = wrapped.sealed.clone();
            let nonce = Nonce::try_assume_unique_for_key(&wrapped.nonce).ok()?;
            let context = Aad::from(wrapped.id.to_le_bytes());
            let opened = wrapping
                .key
                .open_in_place(nonce, context, &mut sealed)
                .ok()?;
            let bytes = <[u8; KEY_BYTES]>::try_from(&*opened).ok()?;
            all.insert(wrapped.id, Arc::new(DataKey::new(wrapped.id, bytes)));
            order.push(wrapped.id);
        }
        let current = all.get(order.last()?).cloned()?;
        Some(Self {
            master: master.clone(),
            current,
            all,
            order,
        })
    }

    fn rotate(&mut self, master: Master) {
        let current = Arc::new(DataKey::generate(&self.order));
        self.master = master;
        self.order.push(current.id);
        self.all.insert(current.id, Arc::clone(&current));
        self.current = current;
    }

    fn write(&self, path: &Path) -> Result<(), KeyError> {
        let wrapping = DataKey::new(0, self.master.0);
        let wrap = |id: &u32| {
            let nonce: [u8; NONCE_LEN] = random();
            let mut sealed = self.all[id].bytes.to_vec();
            let context = Aad::from(id.to_le_bytes());
            let unique = Nonce::assume_unique_for_key(nonce);
            let result = wrapping
                .key
                .seal_in_place_append_tag(unique, context, &mut sealed);
            result.expect("a key is below the AES-GCM size limit");
            WrappedKey {
                id: *id,
                nonce: nonce.to_vec(),
                sealed,
            }
        };
        KeyFile::new(self.order.iter().map(wrap).collect()).write(path)
    }
}

fn directory_name(path: &Path) -> String {
    let directory = path.parent().unwrap_or(path);
    directory.display().to_string()
}
