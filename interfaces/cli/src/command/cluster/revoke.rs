//! `anneal cluster revoke`: revokes a certificate that was compromised or whose owner has left.

use std::path::PathBuf;

use crate::certificates::pem;
use anneal_client::{Client, RequestId, v1};
use clap::Args;

use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};
use crate::output::listing::Listing;
use crate::output::{Out, access};

/// Arguments of `anneal cluster revoke`.
#[derive(Debug, Args)]
#[command(
    after_help = "Members reject the certificate from now on and close the connections that use it. \
     Revoking requires the certificate file, so keep a copy of each certificate that `anneal \
     tls` issues. A certificate without its key is not secret."
)]
pub(crate) struct Revoke {
    /// Certificate file
    certificate: PathBuf,

    #[command(flatten)]
    pub(super) limit: RequestTimeout,
}

impl Revoke {
    pub(super) async fn run(self, ctx: &CliContext, client: &Client) -> Outcome {
        let revoked = self.request()?;
        let name = revoked.name.clone();
        let response = client
            .revoke_certificate(&RequestId::fresh(), revoked)
            .await;
        response.map_err(failure)?;
        let mut out = Out::new();
        match ctx.format() {
            OutputFormat::Table => out.line(&format!("{name}: revoked"))?,
            OutputFormat::Json => out.json(&access::Revocation::new(&name))?,
        }
        out.finish()
    }

    fn request(&self) -> Outcome<v1::RevokeCertificateRequest> {
        let found = pem::read_certificates(&self.certificate)?;
        // The first certificate is the leaf. Any further certificates belong to intermediate CAs.
        let identity = &found[0].identity;
        if identity.is_authority {
            return Err(Failure::with_hint(
                format!(
                    "{} is a CA certificate and cannot be revoked",
                    self.certificate.display()
                ),
                "to stop trusting this CA, restart the members with a different --tls-ca",
            ));
        }
        Ok(v1::RevokeCertificateRequest {
            fingerprint: decode_hex(&identity.tbs_digest).unwrap_or_default().into(),
            name: identity.name().to_owned(),
            not_after_ms: u64::try_from(identity.not_after).unwrap_or_default() * 1000,
            ..Default::default()
        })
    }
}

/// Decodes a hexadecimal string.
fn decode_hex(digits: &str) -> Option<Vec<u8>> {
    let byte = |at: usize| u8::from_str_radix(digits.get(2 * at..2 * at + 2)?, 16).ok();
    (0..digits.len() / 2).map(byte).collect()
}

/// Lists the revoked certificates.
pub(super) async fn list(ctx: &CliContext, client: &Client, local: bool) -> Outcome {
    let reply = client.access(local).await.map_err(failure)?;
    let mut listing = Listing::open(ctx.format(), access::REVOKED_COLUMNS);
    listing.page(reply.revoked, access::revoked_row, access::Revoked::from)?;
    listing.close("no revoked certificates")
}
