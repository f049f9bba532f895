//! `anneal tls show`: what certificates say, in words.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;

use super::DIRECTORY;
use crate::call::Call;
use crate::certificates::pem::{self, Certificate, Key};
use crate::certificates::{now, words};
use crate::cli::Form;
use crate::exit::{Failure, Outcome, REFUSED};
use crate::output::{self, Out, table};

/// Explains certificates.
#[derive(Debug, Args)]
#[command(
    after_help = "Takes certificates of any maker, as PEM or DER. The key of FILE.crt is looked for in FILE.key. Who signed a \
certificate is not checked."
)]
pub(crate) struct Show {
    /// The certificates [default: every .crt in --dir]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,

    /// Where certificates are looked for if none is named
    #[arg(long = "dir", value_name = "DIR", default_value = DIRECTORY)]
    directory: PathBuf,
}

#[derive(Serialize)]
struct Json<'a> {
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
    /// Null without a key beside it that can be read.
    key_fits: Option<bool>,
    fingerprint: &'a str,
}

/// A certificate, and where it was found.
struct Found {
    file: PathBuf,
    certificate: Certificate,
    key_file: PathBuf,
    key: Key,
}

impl Show {
    pub(super) fn run(self, call: &Call) -> Outcome {
        let files = match self.files.is_empty() {
            true => within(&self.directory)?,
            false => self.files,
        };
        let (mut found, mut failed) = (Vec::new(), false);
        for file in files {
            match look(&file) {
                Ok(certificates) => found.extend(certificates),
                Err(failure) => {
                    output::complain(&failure);
                    failed = true;
                }
            }
        }
        if found.is_empty() {
            return Err(Failure::Silent(REFUSED));
        }
        let mut out = Out::new();
        match call.form() {
            Form::Json => out.json(&found.iter().map(Found::json).collect::<Vec<_>>())?,
            Form::Table => {
                let blocks: Vec<String> = found.iter().map(Found::block).collect();
                out.text(&blocks.join("\n"))?;
            }
        }
        out.done()?;
        match failed {
            true => Err(Failure::Silent(REFUSED)),
            false => Ok(()),
        }
    }
}

/// The certificates of a directory, by name.
fn within(directory: &Path) -> Outcome<Vec<PathBuf>> {
    let shown = directory.display();
    let entries = std::fs::read_dir(directory).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries.map_err(|error| {
        Failure::refused_with(
            format!("cannot read {shown}: {error}"),
            "name the certificates, or where they are: --dir DIR",
        )
    })?;
    let paths = entries.iter().map(std::fs::DirEntry::path);
    let mut files: Vec<PathBuf> = paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "crt"))
        .collect();
    files.sort();
    match files.is_empty() {
        true => Err(Failure::refused(format!(
            "there is no certificate (.crt) in {shown}"
        ))),
        false => Ok(files),
    }
}

fn look(file: &Path) -> Outcome<Vec<Found>> {
    let key_file = file.with_extension("key");
    let key = pem::key(&key_file);
    let found = pem::certificates(file)?
        .into_iter()
        .map(|certificate| Found {
            file: file.to_owned(),
            certificate,
            key_file: key_file.clone(),
            key: key.clone(),
        });
    Ok(found.collect())
}

impl Found {
    fn key_fits(&self) -> Option<bool> {
        match &self.key {
            Key::Public(public) => Some(*public == self.certificate.identity.public_key),
            Key::Missing | Key::Unreadable(_) => None,
        }
    }

    fn block(&self) -> String {
        let identity = &self.certificate.identity;
        let file = self.key_file.display();
        let key = match &self.key {
            Key::Missing => format!("there is no {file}"),
            Key::Unreadable(why) => format!("{file} can't be used: {why}"),
            Key::Public(_) if self.key_fits() == Some(true) => format!("{file} fits"),
            Key::Public(_) => format!("{file} does not fit: it is another certificate's"),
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
            ("purpose", words::purpose(identity).into()),
            ("identity", words::role(identity)),
            ("reached as", words::hosts(identity)),
            ("valid from", words::time(identity.not_before)),
            (
                "valid until",
                format!(
                    "{}, {}",
                    words::time(identity.not_after),
                    words::end(identity, now())
                ),
            ),
            ("key", key),
            ("fingerprint", identity.fingerprint.clone()),
        ])
    }

    fn json(&self) -> Json<'_> {
        let identity = &self.certificate.identity;
        Json {
            file: self.file.display().to_string(),
            common_name: identity.common_name.as_deref(),
            purpose: words::purpose(identity),
            is_authority: identity.is_authority,
            for_servers: identity.for_servers,
            for_clients: identity.for_clients,
            uris: &identity.uris,
            dns_names: &identity.dns_names,
            addresses: identity.addresses.iter().map(ToString::to_string).collect(),
            begins: words::time(identity.not_before),
            ends: words::time(identity.not_after),
            key_fits: self.key_fits(),
            fingerprint: &identity.fingerprint,
        }
    }
}
