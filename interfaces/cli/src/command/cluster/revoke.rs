//! `anneal cluster revoke`: a certificate that fell into other hands, or whose holder has left, is good for nothing from now on.

use std::path::PathBuf;

use anneal_client::{Client, RequestId, v1};
use clap::Args;

use crate::call::Call;
use crate::certificates::pem;
use crate::cli::{CallLimit, Form};
use crate::exit::{Failure, Outcome};
use crate::output::listing::Listing;
use crate::output::{Out, access};
use crate::refusal::failure;

/// Revokes a certificate.
#[derive(Debug, Args)]
#[command(
    after_help = "Members refuse it from now on, whoever shows it, and end its connections. Without its key the file is no secret: keep what \
`anneal tls` has made."
)]
pub(crate) struct Revoke {
    /// The certificate's file
    certificate: PathBuf,

    #[command(flatten)]
    pub(super) limit: CallLimit,
}

impl Revoke {
    pub(super) async fn run(self, call: &Call, client: &Client) -> Outcome {
        let revoked = self.request()?;
        let name = revoked.name.clone();
        let answer = client
            .revoke_certificate(&RequestId::fresh(), revoked)
            .await;
        answer.map_err(failure)?;
        let mut out = Out::new();
        match call.form() {
            Form::Table => out.line(&format!("{name}: revoked"))?,
            Form::Json => out.json(&access::Gone::of(&name))?,
        }
        out.done()
    }

    fn request(&self) -> Outcome<v1::RevokeCertificateRequest> {
        let found = pem::certificates(&self.certificate)?;
        // The first is the holder's; those after it are of authorities in between.
        let identity = &found[0].identity;
        if identity.is_authority {
            return Err(Failure::refused_with(
                format!(
                    "{} is an authority's, and vouches for others",
                    self.certificate.display()
                ),
                "start members with another --tls-ca to trust it no more",
            ));
        }
        Ok(v1::RevokeCertificateRequest {
            fingerprint: bytes(&identity.signed).unwrap_or_default().into(),
            name: identity.name().to_owned(),
            not_after_ms: u64::try_from(identity.not_after).unwrap_or_default() * 1000,
            ..Default::default()
        })
    }
}

/// From hexadecimal.
fn bytes(digits: &str) -> Option<Vec<u8>> {
    let byte = |at: usize| u8::from_str_radix(digits.get(2 * at..2 * at + 2)?, 16).ok();
    (0..digits.len() / 2).map(byte).collect()
}

/// Lists what was revoked.
pub(super) async fn list(call: &Call, client: &Client, local: bool) -> Outcome {
    let known = client.access(local).await.map_err(failure)?;
    let mut listing = Listing::open(call.form(), access::REVOKED);
    listing.page(known.revoked, access::revoked_row, access::Revoked::from)?;
    listing.close("no certificate was revoked")
}
