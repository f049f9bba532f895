//! Bearer tokens that authorize sending signals to a resource, in the format
//! `signal_INSTANCE_SECRET`.
//!
//! A token is generated when the resource instance is created. The bearer can only signal that
//! instance and read its pending deployments. To validate a token, its digest is compared with the
//! values that the instance exposes.

use rand::RngExt;

use crate::call::CallContext;
use crate::read_values::digest;

const TOKEN_PREFIX: &str = "signal_";
/// Length of the secret. 44 alphanumeric characters provide more than 256 bits of entropy.
const SECRET_CHARACTERS: usize = 44;
/// The path of the signal endpoint, relative to the cluster URL.
pub const SIGNAL_PATH: &str = "/v1/signal";
/// The path from which agents fetch their deployments, relative to the cluster URL. The agent's
/// token follows as the next segment.
pub const METADATA_PATH: &str = "/v1/metadata";

/// Generates a new signal token for the calling instance.
pub fn signal_token(ctx: &CallContext) -> String {
    let instance = ctx.instance_id.rsplit('-').next().unwrap_or_default();
    let letters = rand::rng().sample_iter(rand::distr::Alphanumeric);
    let secret: String = letters.take(SECRET_CHARACTERS).map(char::from).collect();
    format!("{TOKEN_PREFIX}{instance}_{secret}")
}

/// Returns the digest of a token. The digest is not secret, so an instance may expose it in place
/// of the token.
pub fn token_digest(token: &str) -> String {
    digest(token.as_bytes())
}

/// Returns the instance number in a signal token, or `None` if the token is malformed.
pub fn signalled_instance(token: &str) -> Option<u64> {
    let (instance, secret) = token.strip_prefix(TOKEN_PREFIX)?.split_once('_')?;
    let is_secret = secret.len() == SECRET_CHARACTERS
        && secret.bytes().all(|byte| byte.is_ascii_alphanumeric());
    instance.parse().ok().filter(|_| is_secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_tokens_are_rejected() {
        let token = format!("signal_17_{}", "aB3d".repeat(11));
        assert_eq!(signalled_instance(&token), Some(17));
        for invalid in [
            "",
            "signal_17_",
            &token[..token.len() - 1],
            &token.replace("17", "x"),
            &token.replace("aB3d", "a-3d"),
        ] {
            assert_eq!(signalled_instance(invalid), None, "{invalid}");
        }
    }
}
