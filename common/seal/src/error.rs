use std::io;

/// An error while loading keys or decrypting data.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The master key is shorter than the minimum length.
    #[error(
        "the encryption key has {0} characters, but needs at least 32; generate a key with \
         `openssl rand -hex 32`"
    )]
    TooShort(usize),
    /// The master key is empty.
    #[error("the encryption key is empty; generate a key with `openssl rand -hex 32`")]
    Empty,
    /// The data is encrypted, but no master key was provided.
    #[error("{0} is encrypted, but no encryption key was provided")]
    NoKey(String),
    /// The data was encrypted with a different master key.
    #[error("failed to decrypt {0}: it was encrypted with a different key")]
    WrongKey(String),
    /// The key file cannot be parsed.
    #[error("{0} is corrupt: it does not contain valid encryption keys")]
    Damaged(String),
    /// The ciphertext is corrupt, was encrypted for a different context, or uses an unknown data
    /// key.
    #[error("failed to decrypt data: {0}")]
    Unreadable(&'static str),
    /// Reading or writing the key file failed.
    #[error("{path}: {source}")]
    Io {
        /// Path of the key file.
        path: String,
        /// The underlying I/O error.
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
