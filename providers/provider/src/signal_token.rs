//! The token of a resource that takes signals: `signal_INSTANCE_SECRET`. It is drawn with the object, and good for nothing but signals to
//! it, and for reading what there is to do there. Whoever checks it compares digests: it is right if the instance offers it as a value.

use rand::RngExt;

use crate::call::CallContext;
use crate::read_values::digest;

const WORD: &str = "signal_";
/// Of 62 letters each: more than 256 bits.
const SECRET_CHARACTERS: usize = 44;
/// Where tokens are shown, below the cluster's URL.
pub const SIGNAL_PATH: &str = "/v1/signal";
/// Where agents read what there is to do, below the cluster's URL and with their token behind it.
pub const METADATA_PATH: &str = "/v1/metadata";

/// Draws one for the instance of a call.
pub fn signal_token(ctx: &CallContext) -> String {
    let instance = ctx.instance_id.rsplit('-').next().unwrap_or_default();
    let letters = rand::rng().sample_iter(rand::distr::Alphanumeric);
    let secret: String = letters.take(SECRET_CHARACTERS).map(char::from).collect();
    format!("{WORD}{instance}_{secret}")
}

/// What may be seen of a token: an instance can offer this in place of the token itself.
pub fn token_digest(token: &str) -> String {
    digest(token.as_bytes())
}

/// The number of the instance that a token is for; `None`: that is none.
pub fn signalled_instance(token: &str) -> Option<u64> {
    let (instance, secret) = token.strip_prefix(WORD)?.split_once('_')?;
    let is_secret = secret.len() == SECRET_CHARACTERS
        && secret.bytes().all(|byte| byte.is_ascii_alphanumeric());
    instance.parse().ok().filter(|_| is_secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_told_from_everything_else() {
        let token = format!("signal_17_{}", "aB3d".repeat(11));
        assert_eq!(signalled_instance(&token), Some(17));
        for none in [
            "",
            "signal_17_",
            &token[..token.len() - 1],
            &token.replace("17", "x"),
            &token.replace("aB3d", "a-3d"),
        ] {
            assert_eq!(signalled_instance(none), None, "{none}");
        }
    }
}
