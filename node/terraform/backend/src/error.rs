//! The errors of a backend.

use std::fmt;

/// Why a backend could not be used. A message never contains a credential, a URL's query, or the
/// body of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// A setting is missing, invalid or unsupported.
    Settings(String),
    /// No usable credentials were found.
    Credentials(String),
    /// The server has refused the credentials, or their absence.
    Denied(String),
    /// The server has reported a temporary failure.
    Unavailable(String),
    /// A request failed, or the server rejected the request for another reason.
    Request(String),
    /// The object exists, but is not a readable state.
    State(String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Settings(message)
        | Self::Credentials(message)
        | Self::Denied(message)
        | Self::Unavailable(message)
        | Self::Request(message)
        | Self::State(message)) = self;
        f.write_str(message)
    }
}

impl std::error::Error for Error {}
