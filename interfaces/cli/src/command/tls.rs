//! `anneal tls`: creates and inspects a cluster's certificates. These commands use only local files
//! and never contact a cluster.

mod show;

use std::path::{Path, PathBuf};

use crate::certificates::authority::{self, Authority};
use crate::certificates::host::Host;
use crate::certificates::pair::{CertificateFiles, IssuedCertificate};
use crate::certificates::subject::{self, CA_FILE_STEM, CertificateSubject, ROLES};
use crate::certificates::{describe, now, pem};
use anneal_request::check_namespace;
use clap::builder::PossibleValuesParser;
use clap::{Arg, Args, Subcommand, value_parser};
use serde::Serialize;

use crate::cli::{GlobalArgs, OutputFormat};
use crate::command::namespaces::Namespaces;
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};
use crate::output::Out;

/// Default directory for certificates and keys.
const DEFAULT_DIRECTORY: &str = "tls";
/// Default listen port of a member.
const DEFAULT_PORT: u16 = 7400;
/// Maximum validity of a certificate, in days (100 years).
const MAX_VALIDITY_DAYS: i64 = 36_525;

/// Subcommands of `anneal tls`.
#[derive(Debug, Subcommand)]
pub(crate) enum Tls {
    /// Create the cluster's certificate authority (CA); run this once, before issuing certificates
    Ca(Ca),
    /// Issue a certificate for a member
    Member(Member),
    /// Issue a certificate for a client, such as a user or a CI job
    Client(Client),
    /// Show each certificate's identity, purpose and validity, and whether its key matches
    Show(show::Show),
}

/// Arguments of `anneal tls ca`.
#[derive(Debug, Args)]
#[command(
    after_help = "Writes the CA certificate to DIR/ca.crt, which every member and client needs, and the \
     signing key to DIR/ca.key. Anyone with the key can grant access to the cluster, so keep \
     it offline or only on the machine that issues certificates. An existing CA is never \
     overwritten."
)]
pub(crate) struct Ca {
    /// Common name of the CA (informational only)
    #[arg(long, default_value = "Anneal CA", value_parser = subject::parse_ca_name)]
    name: String,

    /// Validity in days. Certificates signed by the CA expire with the CA at the latest
    #[arg(long, value_name = "N", default_value_t = 3650, value_parser = value_parser!(u32).range(1..=MAX_VALIDITY_DAYS))]
    days: u32,

    #[command(flatten)]
    directory: Directory,
}

/// Arguments of `anneal tls member`.
#[derive(Debug, Args)]
#[command(
    after_help = "Writes DIR/HOST.crt and DIR/HOST.key, named after the first HOST. Issue a certificate \
     for each member, and copy both files and ca.crt to that member. Do not copy \
     ca.key.\n\nThe certificate always includes localhost, 127.0.0.1 and ::1 for local \
     connections."
)]
pub(crate) struct Member {
    /// Host names and IP addresses at which clients and other members reach the member, without
    /// ports
    #[arg(required = true, value_name = "HOST", value_parser = Host::parse)]
    hosts: Vec<Host>,

    #[command(flatten)]
    signing: Signing,
}

/// Arguments of `anneal tls client`.
#[derive(Debug, Args)]
#[command(
    after_help = "Writes DIR/NAME.crt and DIR/NAME.key. Pass the files to other commands with --tls-ca, \
     --tls-cert and --tls-key, or with ANNEAL_TLS_CA, ANNEAL_TLS_CERT and \
     ANNEAL_TLS_KEY.\n\nWithout --namespace, the role applies to all namespaces and to the \
     cluster itself."
)]
pub(crate) struct Client {
    /// Name of the client, such as alice or ci
    #[arg(value_parser = subject::parse_client_name)]
    name: String,

    /// Role to grant: a viewer can read, a planner can also plan, an operator can also change
    /// stacks, and an admin has full access
    #[arg(long, value_name = "ROLE", value_parser = PossibleValuesParser::new(ROLES))]
    role: String,

    #[command(flatten)]
    namespaces: Namespaces,

    #[command(flatten)]
    signing: Signing,
}

/// The `--dir` flag.
#[derive(Debug, Args)]
struct Directory {
    /// Directory for certificates and keys, created if it does not exist
    #[arg(long = "dir", value_name = "DIR", default_value = DEFAULT_DIRECTORY)]
    path: PathBuf,
}

/// Options for signing and writing a certificate.
#[derive(Debug, Args)]
struct Signing {
    /// Validity in days, limited by the CA's expiry
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = value_parser!(u32).range(1..=MAX_VALIDITY_DAYS))]
    days: u32,

    /// Replace the existing certificate and key of the same name. Each file is replaced atomically,
    /// the key first, so reloading after the certificate changes yields a matching pair
    #[arg(long)]
    renew: bool,

    #[command(flatten)]
    directory: Directory,

    /// Certificate of the signing CA [default: DIR/ca.crt]
    #[arg(long, value_name = "FILE")]
    ca_cert: Option<PathBuf>,

    /// Private key of the signing CA [default: the .key file next to the CA certificate]
    #[arg(long, value_name = "FILE")]
    ca_key: Option<PathBuf>,
}

#[derive(Serialize)]
struct IssuedJson<'a> {
    certificate: String,
    key: String,
    ca: String,
    ends: String,
    fingerprint: &'a str,
}

impl Tls {
    pub(crate) fn run(self, ctx: &CliContext) -> Outcome {
        match self {
            Self::Ca(ca) => ca.run(ctx),
            Self::Member(member) => member.run(ctx),
            Self::Client(client) => client.run(ctx),
            Self::Show(show) => show.run(ctx),
        }
    }
}

/// Returns hidden copies of the global connection flags. The `tls` commands never connect to a
/// cluster, so their help omits these flags.
pub(crate) fn hidden_connection_args() -> Vec<Arg> {
    let common = GlobalArgs::augment_args(clap::Command::new(""));
    let connection_args = common
        .get_arguments()
        .filter(|arg| arg.get_id() != "output");
    let reject_if_tls = |arg: Arg| {
        if arg.get_id().as_str().starts_with("tls_") {
            arg.env(None::<&'static str>).value_parser(reject_tls_flag)
        } else {
            arg
        }
    };
    connection_args
        .cloned()
        .map(|arg| reject_if_tls(arg.hide(true)))
        .collect()
}

/// A clap value parser that always fails, to reject the `--tls-*` flags in `anneal tls`.
///
/// A user may pass `--tls-ca` expecting to select the signing CA. Ignoring the flag would silently
/// sign with a different CA.
fn reject_tls_flag(_: &str) -> Result<PathBuf, String> {
    Err(
        "this flag applies only to cluster connections; use --ca-cert and --ca-key to select the \
     signing CA"
            .into(),
    )
}

impl Ca {
    fn run(self, ctx: &CliContext) -> Outcome {
        let files = CertificateFiles::in_directory(&self.directory.path, CA_FILE_STEM);
        ensure_absent(
            &files,
            "to create another CA, choose a different directory with --dir DIR",
        )?;
        let issued = authority::create_ca(&self.name, self.days)?;
        files.create(&issued)?;
        let (certificate, key) = (files.certificate.display(), files.key.display());
        let next = format!("anneal tls member HOST{}", self.directory.flag());
        print_issued(
            ctx,
            &files,
            &files.certificate,
            &issued,
            &[
                format!(
                    "{certificate}: {}, {}; copy this file to every member and client",
                    self.name,
                    valid_until(&issued)
                ),
                format!(
                    "{key}: CA private key; keep it secret, because it can grant access to the \
                 cluster"
                ),
                format!("next, issue a certificate for each member: {next}"),
            ],
        )
    }
}

impl Member {
    fn run(self, ctx: &CliContext) -> Outcome {
        let listen = self.hosts.first().map(|host| host.with_port(DEFAULT_PORT));
        let subject = CertificateSubject::member(self.hosts)?;
        let signed = self.signing.sign(&subject)?;
        let next = format!(
            "anneal serve --data-dir data --listen {} {}",
            listen.unwrap_or_default(),
            signed.flags()
        );
        let hosts = describe::hosts(&signed.issued.identity);
        signed.print(
            ctx,
            &format!("member certificate for {hosts}"),
            &format!(
                "to join an existing cluster, add --join ADDRESS to the following command\n\
                 next, run on the member: {next}"
            ),
        )
    }
}

impl Client {
    fn run(self, ctx: &CliContext) -> Outcome {
        self.namespaces.reject_unused_variable()?;
        let namespaces = self.namespaces.0;
        for namespace in &namespaces {
            check_namespace(namespace).map_err(|error| Failure::Usage(error.to_string()))?;
        }
        let subject = CertificateSubject::client(self.name, &self.role, &namespaces);
        let signed = self.signing.sign(&subject)?;
        let mut next = format!(
            "anneal stack list --endpoints HOST:{DEFAULT_PORT} {}",
            signed.flags()
        );
        let sees_default = namespaces.is_empty() || namespaces.iter().any(|name| name == "default");
        if let Some(first) = namespaces.first().filter(|_| !sees_default) {
            next.push_str(&format!(" --namespace {first}"));
        }
        let role = describe::role(&signed.issued.identity);
        signed.print(
            ctx,
            &format!("{}, {role}", subject.name),
            &format!("next: {next}"),
        )
    }
}

/// A certificate that has been issued and written to disk.
struct SignedCertificate {
    files: CertificateFiles,
    ca: PathBuf,
    issued: IssuedCertificate,
    /// Whether the validity was shortened to match the CA's expiry.
    is_capped: bool,
}

impl Signing {
    fn sign(self, subject: &CertificateSubject) -> Outcome<SignedCertificate> {
        let files = CertificateFiles::in_directory(&self.directory.path, &subject.name);
        if self.renew {
            ensure_same_kind(&files, subject)?;
        } else {
            ensure_absent(&files, "to replace the certificate, pass --renew")?;
        }
        let ca = self.authority();
        if !ca.certificate.exists() {
            let hint = format!(
                "create the CA first with `anneal tls ca{}`",
                self.directory.flag()
            );
            let missing = format!("CA certificate {} does not exist", ca.certificate.display());
            return Err(Failure::with_hint(missing, hint));
        }
        let authority = Authority::read(&ca)?;
        let issued = authority.sign(subject, self.days)?;
        if self.renew {
            files.replace(&issued)?
        } else {
            files.create(&issued)?
        }
        Ok(SignedCertificate {
            files,
            ca: ca.certificate,
            is_capped: issued.identity.not_after == authority.not_after,
            issued,
        })
    }

    fn authority(&self) -> CertificateFiles {
        let own = CertificateFiles::in_directory(&self.directory.path, CA_FILE_STEM);
        let beside = self.ca_cert.as_ref().map(|path| path.with_extension("key"));
        CertificateFiles {
            certificate: self.ca_cert.clone().unwrap_or(own.certificate),
            key: self.ca_key.clone().or(beside).unwrap_or(own.key),
        }
    }
}

impl SignedCertificate {
    /// Returns the `--tls-*` flags that select this certificate.
    fn flags(&self) -> String {
        let quote = |path: &Path| crate::output::text::shell_quote(&path.display().to_string());
        format!(
            "--tls-ca {} --tls-cert {} --tls-key {}",
            quote(&self.ca),
            quote(&self.files.certificate),
            quote(&self.files.key)
        )
    }

    fn print(&self, ctx: &CliContext, description: &str, next: &str) -> Outcome {
        let cap_note = if self.is_capped {
            " (a certificate cannot outlive its CA)"
        } else {
            ""
        };
        let (certificate, key) = (self.files.certificate.display(), self.files.key.display());
        print_issued(
            ctx,
            &self.files,
            &self.ca,
            &self.issued,
            &[
                format!(
                    "{certificate}, {key}: {description}; {}{cap_note}",
                    valid_until(&self.issued)
                ),
                next.into(),
            ],
        )
    }
}

impl Directory {
    /// Returns the `--dir` flag for a suggested command, or an empty string for the default
    /// directory.
    fn flag(&self) -> String {
        if self.path.as_path() == Path::new(DEFAULT_DIRECTORY) {
            String::new()
        } else {
            format!(
                " --dir {}",
                crate::output::text::shell_quote(&self.path.display().to_string())
            )
        }
    }
}

fn print_issued(
    ctx: &CliContext,
    files: &CertificateFiles,
    ca: &Path,
    issued: &IssuedCertificate,
    lines: &[String],
) -> Outcome {
    let mut out = Out::new();
    match ctx.format() {
        OutputFormat::Table => lines.iter().try_for_each(|line| out.line(line))?,
        OutputFormat::Json => out.json(&IssuedJson {
            certificate: files.certificate.display().to_string(),
            key: files.key.display().to_string(),
            ca: ca.display().to_string(),
            ends: describe::time(issued.identity.not_after),
            fingerprint: &issued.identity.fingerprint,
        })?,
    }
    out.finish()
}

fn valid_until(issued: &IssuedCertificate) -> String {
    format!("valid until {}", describe::time(issued.identity.not_after))
}

/// Fails with a description of the existing file if the certificate or key already exists.
fn ensure_absent(files: &CertificateFiles, hint: &str) -> Outcome {
    let found = files.existing();
    let Some(first) = found.first() else {
        return Ok(());
    };
    let details = match pem::read_certificates(first).as_deref() {
        Ok([certificate, ..]) => {
            let identity = &certificate.identity;
            let name = identity.common_name.as_deref().unwrap_or("unnamed");
            format!(" ({name}, {})", describe::validity(identity, now()))
        }
        _ => String::new(),
    };
    let path = first.display();
    Err(Failure::with_hint(
        format!("{path} already exists{details}"),
        hint,
    ))
}

/// Prevents `--renew` from changing the kind of a certificate. A member cannot start with a client
/// certificate.
fn ensure_same_kind(files: &CertificateFiles, subject: &CertificateSubject) -> Outcome {
    if !files.certificate.exists() {
        return Ok(());
    }
    let found = pem::read_certificates(&files.certificate)?;
    let is_same = |identity: &anneal_x509::Identity| {
        !identity.is_authority && identity.for_servers == subject.is_member()
    };
    match found
        .iter()
        .find(|certificate| !is_same(&certificate.identity))
    {
        None => Ok(()),
        Some(other) => Err(Failure::with_hint(
            format!(
                "{} is {}",
                files.certificate.display(),
                describe::purpose(&other.identity)
            ),
            "--renew cannot change a certificate's kind (member, client or CA); choose another \
             name or --dir",
        )),
    }
}
