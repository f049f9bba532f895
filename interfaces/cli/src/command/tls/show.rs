//! `anneal tls show`: prints a human-readable description of certificates.

use std::path::{Path, PathBuf};

use crate::certificates::pem::{self, Certificate, KeyStatus};
use crate::certificates::{describe, now};
use clap::Args;
use serde::Serialize;

use super::DEFAULT_DIRECTORY;
use crate::cli::OutputFormat;
use crate::context::CliContext;
use crate::exit::{FAILURE, Failure, Outcome};
use crate::output::{self, Out, table};

/// Arguments of `anneal tls show`.
#[derive(Debug, Args)]
#[command(
    after_help = "Accepts PEM or DER certificates from any issuer. The key for FILE.crt is read from \
     FILE.key. Signatures are not verified."
)]
pub(crate) struct Show {
    /// Certificate files [default: all .crt files in --dir]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,

    /// Directory to search if no FILE is given
    #[arg(long = "dir", value_name = "DIR", default_value = DEFAULT_DIRECTORY)]
    directory: PathBuf,
}

#[derive(Serialize)]
struct CertificateJson<'a> {
    file: String,
    common_name: Option<&'a str>,
    purpose: &'static str,
    is_authority: bool,
    for_servers: bool,
    for_clients: bool,
    uris: &'a [String],
    dns_names: &'a [String],
    addresses: Vec<String>,
    begins: String,
    ends: String,
    /// Whether the private key stored next to the certificate matches the certificate. Null if that
    /// key file is missing or unreadable.
    key_fits: Option<bool>,
    fingerprint: &'a str,
}

/// A certificate and its key, with the paths from which they were read.
struct LoadedCertificate {
    file: PathBuf,
    certificate: Certificate,
    key_file: PathBuf,
    key: KeyStatus,
}

impl Show {
    pub(super) fn run(self, ctx: &CliContext) -> Outcome {
        let files = if self.files.is_empty() {
            certificate_files_in(&self.directory)?
        } else {
            self.files
        };
        let (mut found, mut failed) = (Vec::new(), false);
        for file in files {
            match load_certificates(&file) {
                Ok(certificates) => found.extend(certificates),
                Err(failure) => {
                    output::print_failure(&failure);
                    failed = true;
                }
            }
        }
        if found.is_empty() {
            return Err(Failure::Silent(FAILURE));
        }
        let mut out = Out::new();
        match ctx.format() {
            OutputFormat::Json => out.json(
                &found
                    .iter()
                    .map(LoadedCertificate::json)
                    .collect::<Vec<_>>(),
            )?,
            OutputFormat::Table => {
                let blocks: Vec<String> = found.iter().map(LoadedCertificate::block).collect();
                out.text(&blocks.join("\n"))?;
            }
        }
        out.finish()?;
        if failed {
            Err(Failure::Silent(FAILURE))
        } else {
            Ok(())
        }
    }
}

/// Lists the `.crt` files in a directory, sorted by name.
fn certificate_files_in(directory: &Path) -> Outcome<Vec<PathBuf>> {
    let display_path = directory.display();
    let entries = std::fs::read_dir(directory).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries.map_err(|error| {
        Failure::with_hint(
            format!("cannot read {display_path}: {error}"),
            "pass the certificate files, or their directory with --dir DIR",
        )
    })?;
    let paths = entries.iter().map(std::fs::DirEntry::path);
    let mut files: Vec<PathBuf> = paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "crt"))
        .collect();
    files.sort();
    if files.is_empty() {
        Err(Failure::new(format!(
            "no .crt files found in {display_path}"
        )))
    } else {
        Ok(files)
    }
}

fn load_certificates(file: &Path) -> Outcome<Vec<LoadedCertificate>> {
    let key_file = file.with_extension("key");
    let key = pem::read_key(&key_file);
    let found = pem::read_certificates(file)?
        .into_iter()
        .map(|certificate| LoadedCertificate {
            file: file.to_owned(),
            certificate,
            key_file: key_file.clone(),
            key: key.clone(),
        });
    Ok(found.collect())
}

impl LoadedCertificate {
    fn key_matches(&self) -> Option<bool> {
        match &self.key {
            KeyStatus::Public(public) => Some(*public == self.certificate.identity.public_key),
            KeyStatus::Missing | KeyStatus::Unreadable(_) => None,
        }
    }

    fn block(&self) -> String {
        let identity = &self.certificate.identity;
        let file = self.key_file.display();
        let key = match &self.key {
            KeyStatus::Missing => format!("{file} not found"),
            KeyStatus::Unreadable(reason) => format!("{file} cannot be used: {reason}"),
            KeyStatus::Public(_) if self.key_matches() == Some(true) => format!("{file} matches"),
            KeyStatus::Public(_) => format!("{file} does not match this certificate"),
        };
        table::block(&[
            ("file", self.file.display().to_string()),
            (
                "name",
                identity
                    .common_name
                    .clone()
                    .unwrap_or_else(|| "none".into()),
            ),
            ("purpose", describe::purpose(identity).into()),
            ("identity", describe::role(identity)),
            ("hosts", describe::hosts(identity)),
            ("valid from", describe::time(identity.not_before)),
            (
                "valid until",
                format!(
                    "{}, {}",
                    describe::time(identity.not_after),
                    describe::validity(identity, now())
                ),
            ),
            ("key", key),
            ("fingerprint", identity.fingerprint.clone()),
        ])
    }

    fn json(&self) -> CertificateJson<'_> {
        let identity = &self.certificate.identity;
        CertificateJson {
            file: self.file.display().to_string(),
            common_name: identity.common_name.as_deref(),
            purpose: describe::purpose(identity),
            is_authority: identity.is_authority,
            for_servers: identity.for_servers,
            for_clients: identity.for_clients,
            uris: &identity.uris,
            dns_names: &identity.dns_names,
            addresses: identity.addresses.iter().map(ToString::to_string).collect(),
            begins: describe::time(identity.not_before),
            ends: describe::time(identity.not_after),
            key_fits: self.key_matches(),
            fingerprint: &identity.fingerprint,
        }
    }
}
