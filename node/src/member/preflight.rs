//! Validates the configuration of a member before the member starts.

use super::MemberError;
use super::config::{Config, check_exposure, read_tls};

/// Validates a configuration without opening the data directory or binding the port.
///
/// Reads the certificates and the encryption key, and checks that the member would not expose a
/// plaintext listener.
///
/// # Errors
///
/// Returns the error with which the member would fail to start.
pub async fn check(config: &Config) -> Result<(), MemberError> {
    anneal_provider::choose_tls();
    read_tls(config)?;
    check_exposure(config)?;
    super::formation::check(config)?;
    if let Some(key) = &config.encryption {
        super::encryption::read_keys(key).await?;
    }
    Ok(())
}
