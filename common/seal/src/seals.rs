//! Sealing and opening.

use std::{
    collections::{HashMap, hash_map::Entry},
    fmt, fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard},
};

use ring::aead::{Aad, NONCE_LEN, Nonce};

use crate::{
    KeyError, Master, WriteKey,
    data_key::{DataKey, KEY_BYTES, is_sealed, key_of, random},
    ring_file::{RingFile, Wrapped},
};

/// Seals and opens what belongs to one file of keys; clones share it.
#[derive(Clone, Default)]
pub struct Seals {
    /// None: nothing is sealed.
    shared: Option<Arc<Shared>>,
}

struct Shared {
    path: PathBuf,
    keys: RwLock<Keys>,
    /// Held by whoever writes the file: who seals or opens meanwhile does not wait for the disk.
    writing: Mutex<()>,
}

#[derive(Clone)]
struct Keys {
    master: Master,
    current: Arc<DataKey>,
    /// Those of other files among them, once they were needed.
    all: HashMap<u32, Arc<DataKey>>,
    /// As they are listed in the file.
    order: Vec<u32>,
}

impl Seals {
    /// Takes the keys of this file, made if it is not there. Of the master keys the first seals data keys from now on, and any of
    /// them opens them.
    ///
    /// # Errors
    /// If none of them opens what is there, or the file can't be read or written.
    pub fn open(path: &Path, masters: &[Master]) -> Result<Self, KeyError> {
        let Some(first) = masters.first() else {
            return match RingFile::read(path)? {
                None => Ok(Self::default()),
                Some(_) => Err(KeyError::NoKey(told(path))),
            };
        };
        let (mut keys, mut is_new) = match RingFile::read(path)? {
            None => (Keys::first(first.clone()), true),
            Some(file) => {
                let opened = masters.iter().find_map(|master| Keys::read(&file, master));
                let mut keys = opened.ok_or_else(|| KeyError::WrongKey(told(path)))?;
                let is_other = keys.master != *first;
                if is_other {
                    keys.renew(first.clone());
                }
                (keys, is_other)
            }
        };
        // Who wrote those may be gone, and nobody would give them a later master key.
        for file in files_beside(path) {
            let theirs = masters.iter().find_map(|master| Keys::read(&file, master));
            is_new |= theirs.is_some_and(|theirs| keys.take(theirs));
        }
        if is_new {
            keys.write(path)?;
        }
        Ok(Self::of(path, keys))
    }

    /// Opens what was sealed with the keys of such a file, which came from elsewhere (`from`) and stays as it is.
    ///
    /// # Errors
    /// If it is none, or none of the master keys opens it.
    pub fn of_copy(file: &[u8], from: &Path, masters: &[Master]) -> Result<Self, KeyError> {
        let name = || from.display().to_string();
        let file = RingFile::of(file).ok_or_else(|| KeyError::Damaged(name()))?;
        let keys = masters.iter().find_map(|master| Keys::read(&file, master));
        let keys = keys.ok_or_else(|| match masters.is_empty() {
            true => KeyError::NoKey(name()),
            false => KeyError::WrongKey(name()),
        })?;
        Ok(Self::of(Path::new(""), keys))
    }

    fn of(path: &Path, keys: Keys) -> Self {
        let shared = Shared {
            path: path.to_owned(),
            keys: RwLock::new(keys),
            writing: Mutex::new(()),
        };
        Self {
            shared: Some(Arc::new(shared)),
        }
    }

    /// Whether anything is sealed.
    pub fn is_on(&self) -> bool {
        self.shared.is_some()
    }

    /// The data key of what is sealed now; 0: nothing is.
    pub fn current(&self) -> u32 {
        let keys = self.shared.as_ref().map(|shared| shared.read());
        keys.map_or(0, |keys| keys.current.id)
    }

    /// The id of the oldest data key, which stays the same for as long as the file does; 0: there is none.
    pub fn first(&self) -> u32 {
        let keys = self.shared.as_ref().map(|shared| shared.read());
        keys.and_then(|keys| keys.order.first().copied())
            .unwrap_or(0)
    }

    /// Tells the present master key from others, and gives nothing of it away; 0: nothing is sealed. Elsewhere (`at`), the same key has
    /// another mark.
    pub fn mark(&self, at: &str) -> u64 {
        let Some(shared) = &self.shared else {
            return 0;
        };
        let mark = blake3::keyed_hash(&shared.read().master.0, at.as_bytes());
        let (first, _) = mark.as_bytes().split_first_chunk().expect("it is longer");
        u64::from_le_bytes(*first).max(1)
    }

    /// The [id](Master::id) of the current master key; `None` if nothing is sealed.
    pub fn master_id(&self) -> Option<String> {
        Some(self.shared.as_ref()?.read().master.id())
    }

    /// Takes another master key, with a new data key for what is sealed from now on. Whether it is another one.
    ///
    /// # Errors
    /// If the file can't be written; then nothing has changed.
    pub fn renew(&self, master: &Master) -> Result<bool, KeyError> {
        let Some(shared) = &self.shared else {
            return Ok(false);
        };
        let _writing = shared.writing.lock();
        let mut renewed = shared.read().clone();
        if renewed.master == *master {
            return Ok(false);
        }
        renewed.renew(master.clone());
        renewed.write(&shared.path)?;
        *shared.keys.write().unwrap_or_else(PoisonError::into_inner) = renewed;
        Ok(true)
    }

    /// The bytes as they may be stored: sealed, if there are keys. Opened again only under the same place, such as the name of
    /// what they belong to.
    pub fn seal(&self, place: &[u8], plain: &[u8]) -> Vec<u8> {
        let mut stored = Vec::new();
        self.seal_onto(place, plain, &mut stored);
        stored
    }

    /// The same, put behind what the buffer holds.
    pub fn seal_onto(&self, place: &[u8], plain: &[u8], stored: &mut Vec<u8>) {
        let Some(shared) = &self.shared else {
            return stored.extend_from_slice(plain);
        };
        let current = Arc::clone(&shared.read().current);
        current.seal_onto(place, plain, stored);
    }

    /// The plain bytes of stored ones, sealed or not.
    ///
    /// # Errors
    /// If there is no key for them, or they are not what was sealed for this place.
    pub fn unseal(&self, place: &[u8], mut stored: Vec<u8>) -> Result<Vec<u8>, KeyError> {
        if !is_sealed(&stored) {
            return Ok(stored);
        }
        let length = self.key_of(&stored)?.unseal(place, &mut stored)?;
        stored.truncate(length);
        Ok(stored)
    }

    fn key_of(&self, sealed: &[u8]) -> Result<Arc<DataKey>, KeyError> {
        let id = key_of(sealed)?;
        let shared = self.shared.as_ref();
        let known = shared.and_then(|shared| shared.read().all.get(&id).cloned());
        let key = known.or_else(|| shared?.find_beside(id));
        key.ok_or(KeyError::Unreadable("its key is not there"))
    }

    /// A key for another process that only writes; none if nothing is sealed.
    pub fn write_key(&self) -> Option<WriteKey> {
        let shared = self.shared.as_ref()?;
        let current = Arc::clone(&shared.read().current);
        Some(WriteKey::of(&current))
    }

    /// What a [`WriteKey`] has sealed.
    ///
    /// # Errors
    /// If there is no key for it, or it is not what was sealed for this place.
    pub fn unseal_written(&self, place: &[u8], sealed: &[u8]) -> Result<Vec<u8>, KeyError> {
        WriteKey::unseal(place, sealed, |sealed| self.key_of(sealed))
    }

    /// All data keys, for somebody who gets what they have sealed, over a line that is safe.
    pub fn give(&self) -> Vec<(u32, Vec<u8>)> {
        let Some(shared) = &self.shared else {
            return Vec::new();
        };
        let keys = shared.read();
        let all = keys.all.values();
        all.map(|key| (key.id, key.bytes.to_vec())).collect()
    }

    /// Opens what was sealed with keys that somebody gave. It seals nothing worth keeping: its keys are in no file.
    ///
    /// # Errors
    /// If one is no key.
    pub fn given(keys: &[(u32, Vec<u8>)]) -> Result<Self, KeyError> {
        let mut all = HashMap::new();
        for (id, bytes) in keys {
            let bytes = bytes.as_slice().try_into();
            let bytes = bytes.map_err(|_| KeyError::Damaged("a key that was given".to_owned()))?;
            all.insert(*id, Arc::new(DataKey::new(*id, bytes)));
        }
        let Some(current) = all.values().next().cloned() else {
            return Ok(Self::default());
        };
        let keys = Keys {
            master: Master(random()),
            current,
            order: all.keys().copied().collect(),
            all,
        };
        Ok(Self::of(Path::new(""), keys))
    }
}

impl fmt::Debug for Seals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Seals({:08x})", self.current())
    }
}

impl Shared {
    fn read(&self) -> RwLockReadGuard<'_, Keys> {
        self.keys.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// A data key of another file of keys in the same directory. Several processes may share what is sealed there: each writes
    /// its own file, so that none loses a key of another, and opens what was sealed by those with the same master key.
    fn find_beside(&self, id: u32) -> Option<Arc<DataKey>> {
        let master = self.read().master.clone();
        let mut files = files_beside(&self.path).into_iter();
        let found = files.find_map(|file| Keys::read(&file, &master)?.all.remove(&id))?;
        let mut keys = self.keys.write().unwrap_or_else(PoisonError::into_inner);
        keys.all.insert(id, Arc::clone(&found));
        Some(found)
    }
}

/// The files of keys of others who share the directory: of the same name up to the first dash.
fn files_beside(path: &Path) -> Vec<RingFile> {
    let own = path.file_name().and_then(|name| name.to_str());
    let kind = own.and_then(|name| name.split_once('-'));
    let files = path.parent().and_then(|parent| fs::read_dir(parent).ok());
    let (Some((kind, _)), Some(files)) = (kind, files) else {
        return Vec::new();
    };
    let is_one = |name: &str| {
        name.strip_prefix(kind)
            .is_some_and(|rest| rest.starts_with('-'))
    };
    let files = files.flatten().filter(|file| {
        let name = file.file_name();
        let name = name.to_str();
        name != own && name.is_some_and(is_one)
    });
    let read = |file: fs::DirEntry| RingFile::read(&file.path()).ok()?;
    files.filter_map(read).collect()
}

impl Keys {
    /// Keeps what others have too. Whether any of it was new.
    fn take(&mut self, others: Self) -> bool {
        let known = self.order.len();
        for (id, key) in others.all {
            if let Entry::Vacant(place) = self.all.entry(id) {
                place.insert(key);
                // The newest stays last.
                self.order.insert(0, id);
            }
        }
        self.order.len() > known
    }

    fn first(master: Master) -> Self {
        let current = Arc::new(DataKey::draw(&[]));
        Self {
            master,
            all: HashMap::from([(current.id, Arc::clone(&current))]),
            order: vec![current.id],
            current,
        }
    }

    /// `None`: another master key has sealed them.
    fn read(file: &RingFile, master: &Master) -> Option<Self> {
        let wrapping = DataKey::new(0, master.0);
        let mut all = HashMap::new();
        let mut order = Vec::new();
        for wrapped in &file.keys {
            let mut sealed = wrapped.sealed.clone();
            let nonce = Nonce::try_assume_unique_for_key(&wrapped.nonce).ok()?;
            let place = Aad::from(wrapped.id.to_le_bytes());
            let opened = wrapping.key.open_in_place(nonce, place, &mut sealed).ok()?;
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

    fn renew(&mut self, master: Master) {
        let current = Arc::new(DataKey::draw(&self.order));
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
            let place = Aad::from(id.to_le_bytes());
            let unique = Nonce::assume_unique_for_key(nonce);
            let done = wrapping
                .key
                .seal_in_place_append_tag(unique, place, &mut sealed);
            done.expect("a key is short");
            Wrapped {
                id: *id,
                nonce: nonce.to_vec(),
                sealed,
            }
        };
        RingFile::new(self.order.iter().map(wrap).collect()).write(path)
    }
}

fn told(path: &Path) -> String {
    let directory = path.parent().unwrap_or(path);
    directory.display().to_string()
}
