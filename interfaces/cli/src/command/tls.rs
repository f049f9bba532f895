//! `anneal tls …`: makes and explains the certificates of a cluster. Works on files of this machine, and asks no cluster.

mod show;

use std::path::{Path, PathBuf};

use anneal_node::submit;
use clap::builder::PossibleValuesParser;
use clap::{Arg, Args, Subcommand, value_parser};
use serde::Serialize;

use crate::call::Call;
use crate::certificates::authority::{self, Authority, Made};
use crate::certificates::holder::{self, AUTHORITY, Holder, ROLES};
use crate::certificates::host::Host;
use crate::certificates::pair::Pair;
use crate::certificates::{now, pem, words};
use crate::cli::{Common, Form};
use crate::command::namespaces::Namespaces;
use crate::exit::{Failure, Outcome};
use crate::output::Out;

/// Where certificates are, unless it is said.
const DIRECTORY: &str = "tls";
/// The port on which members listen by default.
const PORT: u16 = 7400;
/// Longest time for which a certificate is made: a hundred years.
const MOST_DAYS: i64 = 36_525;

/// What to do with certificates.
#[derive(Debug, Subcommand)]
pub(crate) enum Tls {
    /// Make the authority of a cluster, which signs all other certificates: once, before them
    Ca(Ca),
    /// Make the certificate of a member
    Member(Member),
    /// Make the certificate of somebody who calls the cluster: a person or a program
    Client(Client),
    /// Explain certificates: whose they are, for what, until when, and whether the key beside them fits
    Show(show::Show),
}

/// Makes an authority.
#[derive(Debug, Args)]
#[command(
    after_help = "Writes DIR/ca.crt, which every member and client needs, and DIR/ca.key, which signs. Whoever has the key can let \
anybody in: keep it on the one machine where certificates are made, or offline. Never overwrites an authority."
)]
pub(crate) struct Ca {
    /// What it is called; nothing depends on it
    #[arg(long, default_value = "Anneal CA", value_parser = holder::authority_name)]
    name: String,

    /// Days until it ends, and everything with it that it has signed
    #[arg(long, value_name = "N", default_value_t = 3650, value_parser = value_parser!(u32).range(1..=MOST_DAYS))]
    days: u32,

    #[command(flatten)]
    directory: Directory,
}

/// Makes the certificate of a member.
#[derive(Debug, Args)]
#[command(
    after_help = "Writes DIR/HOST.crt and DIR/HOST.key, named after the first HOST. Make one for each member, and bring it there with \
ca.crt; ca.key stays here.\n\n\
A member is also reached as localhost, 127.0.0.1 and ::1 on its own machine, so these are always in the certificate."
)]
pub(crate) struct Member {
    /// Every name and address by which clients and other members call it, without a port
    #[arg(required = true, value_name = "HOST", value_parser = Host::parse)]
    hosts: Vec<Host>,

    #[command(flatten)]
    signing: Signing,
}

/// Makes the certificate of a client.
#[derive(Debug, Args)]
#[command(
    after_help = "Writes DIR/NAME.crt and DIR/NAME.key. Commands take them from --tls-ca, --tls-cert and --tls-key, or from \
ANNEAL_TLS_CA, ANNEAL_TLS_CERT and ANNEAL_TLS_KEY.\n\n\
Without --namespace the role holds in all namespaces and for the cluster itself."
)]
pub(crate) struct Client {
    /// Whose it is, such as alice or ci
    #[arg(value_parser = holder::client_name)]
    name: String,

    /// What they may do: a viewer looks, an operator also changes stacks, an admin does everything
    #[arg(long, value_name = "ROLE", value_parser = PossibleValuesParser::new(ROLES))]
    role: String,

    #[command(flatten)]
    namespaces: Namespaces,

    #[command(flatten)]
    signing: Signing,
}

/// Where the files are.
#[derive(Debug, Args)]
struct Directory {
    /// Where the certificates and keys are; made if it is not there
    #[arg(long = "dir", value_name = "DIR", default_value = DIRECTORY)]
    path: PathBuf,
}

/// How a certificate is signed and written.
#[derive(Debug, Args)]
struct Signing {
    /// Days until it ends, at most until the authority does
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = value_parser!(u32).range(1..=MOST_DAYS))]
    days: u32,

    /// Replace the certificate and key of the same name by new ones: first the key, then the certificate, each at once. Whoever
    /// reads both again when the certificate has changed gets two that fit
    #[arg(long)]
    renew: bool,

    #[command(flatten)]
    directory: Directory,

    /// The certificate of the authority that signs [default: DIR/ca.crt]
    #[arg(long, value_name = "FILE")]
    ca_cert: Option<PathBuf>,

    /// The key of that authority [default: the one beside its certificate]
    #[arg(long, value_name = "FILE")]
    ca_key: Option<PathBuf>,
}

#[derive(Serialize)]
struct Json<'a> {
    certificate: String,
    key: String,
    ca: String,
    ends: String,
    fingerprint: &'a str,
}

impl Tls {
    /// Does it.
    pub(crate) fn run(self, call: &Call) -> Outcome {
        match self {
            Self::Ca(ca) => ca.run(call),
            Self::Member(member) => member.run(call),
            Self::Client(client) => client.run(call),
            Self::Show(show) => show.run(call),
        }
    }
}

/// What concerns calls to a cluster is taken here as everywhere, but has no place in the help of commands that call nobody.
pub(crate) fn of_calls() -> Vec<Arg> {
    let common = Common::augment_args(clap::Command::new(""));
    let calls = common
        .get_arguments()
        .filter(|arg| arg.get_id() != "output");
    let taken = |arg: Arg| match arg.get_id().as_str().starts_with("tls_") {
        true => arg
            .env(None::<&'static str>)
            .value_parser(refuse_connection),
        false => arg,
    };
    calls.cloned().map(|arg| taken(arg.hide(true))).collect()
}

/// Whoever gives `--tls-ca` here means the authority that signs, and must not get the certificate of another.
fn refuse_connection(_: &str) -> Result<PathBuf, String> {
    Err("that is for calls, and this calls nobody; --ca-cert and --ca-key name the authority that signs".into())
}

impl Ca {
    fn run(self, call: &Call) -> Outcome {
        let files = Pair::within(&self.directory.path, AUTHORITY);
        refuse_to_replace(
            &files,
            "another authority belongs in another directory: --dir DIR",
        )?;
        let made = authority::found(&self.name, self.days)?;
        files.create(&made)?;
        let (certificate, key) = (files.certificate.display(), files.key.display());
        let next = format!("anneal tls member HOST{}", self.directory.flag());
        answer(
            call,
            &files,
            &files.certificate,
            &made,
            &[
                format!(
                    "{certificate}: {}, {}; every member and client needs it",
                    self.name,
                    until(&made)
                ),
                format!("{key}: its key; keep it secret, for whoever has it can let anybody in"),
                format!("next, for each member: {next}"),
            ],
        )
    }
}

impl Member {
    fn run(self, call: &Call) -> Outcome {
        let listen = self.hosts.first().map(|host| host.with_port(PORT));
        let holder = Holder::member(self.hosts)?;
        let signed = self.signing.sign(&holder)?;
        let next = format!(
            "anneal serve --data-dir data --listen {} {}",
            listen.unwrap_or_default(),
            signed.flags()
        );
        let hosts = words::hosts(&signed.made.identity);
        signed.answer(
            call,
            &format!("a member that is reached as {hosts}"),
            &format!("next, there: {next}"),
        )
    }
}

impl Client {
    fn run(self, call: &Call) -> Outcome {
        let namespaces = self.namespaces.0;
        for namespace in &namespaces {
            submit::namespace(namespace).map_err(|refused| Failure::Usage(refused.to_string()))?;
        }
        let holder = Holder::client(self.name, &self.role, &namespaces);
        let signed = self.signing.sign(&holder)?;
        let mut next = format!(
            "anneal stack list --endpoints HOST:{PORT} {}",
            signed.flags()
        );
        let sees_default = namespaces.is_empty() || namespaces.iter().any(|name| name == "default");
        if let Some(first) = namespaces.first().filter(|_| !sees_default) {
            next.push_str(&format!(" --namespace {first}"));
        }
        let role = words::role(&signed.made.identity);
        signed.answer(
            call,
            &format!("{}, {role}", holder.name),
            &format!("next: {next}"),
        )
    }
}

/// A certificate that was made and written.
struct Signed {
    files: Pair,
    ca: PathBuf,
    made: Made,
    /// Whether it ends earlier than was asked for, with its authority.
    is_cut: bool,
}

impl Signing {
    fn sign(self, holder: &Holder) -> Outcome<Signed> {
        let files = Pair::within(&self.directory.path, &holder.name);
        if self.renew {
            refuse_other_kind(&files, holder)?;
        } else {
            refuse_to_replace(&files, "to put a new certificate in its place: --renew")?;
        }
        let ca = self.authority();
        if !ca.certificate.exists() {
            let make = format!(
                "make the authority first: anneal tls ca{}",
                self.directory.flag()
            );
            let missing = format!("there is no {}", ca.certificate.display());
            return Err(Failure::refused_with(missing, make));
        }
        let authority = Authority::read(&ca)?;
        let made = authority.sign(holder, self.days)?;
        match self.renew {
            true => files.replace(&made)?,
            false => files.create(&made)?,
        }
        Ok(Signed {
            files,
            ca: ca.certificate,
            is_cut: made.identity.not_after == authority.ends,
            made,
        })
    }

    fn authority(&self) -> Pair {
        let own = Pair::within(&self.directory.path, AUTHORITY);
        let beside = self.ca_cert.as_ref().map(|path| path.with_extension("key"));
        Pair {
            certificate: self.ca_cert.clone().unwrap_or(own.certificate),
            key: self.ca_key.clone().or(beside).unwrap_or(own.key),
        }
    }
}

impl Signed {
    /// The flags with which a command uses it.
    fn flags(&self) -> String {
        let word = |path: &Path| shell_word(&path.display().to_string());
        format!(
            "--tls-ca {} --tls-cert {} --tls-key {}",
            word(&self.ca),
            word(&self.files.certificate),
            word(&self.files.key)
        )
    }

    fn answer(&self, call: &Call, whose: &str, next: &str) -> Outcome {
        let cut = if self.is_cut {
            ", when its authority ends"
        } else {
            ""
        };
        let (certificate, key) = (self.files.certificate.display(), self.files.key.display());
        answer(
            call,
            &self.files,
            &self.ca,
            &self.made,
            &[
                format!("{certificate}, {key}: {whose}; {}{cut}", until(&self.made)),
                next.into(),
            ],
        )
    }
}

impl Directory {
    /// The flag with which another command finds the same directory.
    fn flag(&self) -> String {
        match self.path.as_path() == Path::new(DIRECTORY) {
            true => String::new(),
            false => format!(" --dir {}", shell_word(&self.path.display().to_string())),
        }
    }
}

fn answer(call: &Call, files: &Pair, ca: &Path, made: &Made, lines: &[String]) -> Outcome {
    let mut out = Out::new();
    match call.form() {
        Form::Table => lines.iter().try_for_each(|line| out.line(line))?,
        Form::Json => out.json(&Json {
            certificate: files.certificate.display().to_string(),
            key: files.key.display().to_string(),
            ca: ca.display().to_string(),
            ends: words::time(made.identity.not_after),
            fingerprint: &made.identity.fingerprint,
        })?,
    }
    out.done()
}

fn until(made: &Made) -> String {
    format!("until {}", words::time(made.identity.not_after))
}

/// Says what there is already.
fn refuse_to_replace(files: &Pair, hint: &str) -> Outcome {
    let found = files.found();
    let Some(first) = found.first() else {
        return Ok(());
    };
    let what = match pem::certificates(first).as_deref() {
        Ok([certificate, ..]) => {
            let identity = &certificate.identity;
            let name = identity.common_name.as_deref().unwrap_or("without a name");
            format!(" ({name}, {})", words::end(identity, now()))
        }
        _ => String::new(),
    };
    let path = first.display();
    Err(Failure::refused_with(
        format!("{path} is there already{what}"),
        hint,
    ))
}

/// A certificate is renewed by one of its kind: a member would not start with a client's.
fn refuse_other_kind(files: &Pair, holder: &Holder) -> Outcome {
    if !files.certificate.exists() {
        return Ok(());
    }
    let found = pem::certificates(&files.certificate)?;
    let is_same = |identity: &anneal_node::access::certificate::Identity| {
        !identity.is_authority && identity.for_servers == holder.is_member()
    };
    match found
        .iter()
        .find(|certificate| !is_same(&certificate.identity))
    {
        None => Ok(()),
        Some(other) => Err(Failure::refused_with(
            format!(
                "{} is {}",
                files.certificate.display(),
                words::purpose(&other.identity)
            ),
            "only a certificate of the same kind takes its place: choose another name or --dir",
        )),
    }
}

/// A text as a shell takes it for one word.
fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+,:@%=".contains(c);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}
