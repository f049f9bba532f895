use std::io;

/// Why something can't be sealed or read.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// A text that can't be a master key.
    #[error(
        "the encryption key has {0} characters, and needs at least 32: `openssl rand -hex 32` makes one"
    )]
    TooShort(usize),
    /// There is no key at all.
    #[error("the encryption key is empty: `openssl rand -hex 32` makes one")]
    Empty,
    /// What is there was sealed, and no key was given.
    #[error("{0} is encrypted: give the key with which it was")]
    NoKey(String),
    /// What is there was sealed with another key.
    #[error("the given encryption key does not open {0}: it was encrypted with another one")]
    WrongKey(String),
    /// A file of keys that can't be understood.
    #[error("{0} is damaged: it does not hold encryption keys")]
    Damaged(String),
    /// Sealed bytes that are not what was written, or not at that place.
    #[error("encrypted data can't be read: {0}")]
    Unreadable(&'static str),
    /// The file of keys can't be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: String,
        /// What the system says.
        source: io::Error,
    },
}

impl From<KeyError> for io::Error {
    fn from(error: KeyError) -> Self {
        match error {
            KeyError::Io { source, path } => {
                io::Error::new(source.kind(), format!("{path}: {source}"))
            }
            other => io::Error::new(io::ErrorKind::InvalidData, other),
        }
    }
}
