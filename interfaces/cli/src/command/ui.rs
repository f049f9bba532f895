//! `anneal ui`: the pages of the cluster, in a browser that is signed in as whoever runs this.

use std::io::{self, Write as _};
use std::process::Stdio;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::process::Command;
use tokio::time::sleep;

use crate::call::Call;
use crate::cli::{CallLimit, Form};
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::interrupt::Interrupts;
use crate::output::{self, Out};
use crate::refusal::failure;

/// What opens an address in the browser that somebody uses.
const OPENER: &str = "xdg-open";
/// A browser that has to be started has read its first page by then.
const READ_WITHIN: Duration = Duration::from_secs(5);

/// Opens the pages.
#[derive(Debug, Args)]
#[command(
    after_help = "The address that it prints signs one browser in, once, within five minutes, as whom you are here: `anneal whoami`. The pages \
themselves are at /ui/ of every member. Without a cluster, those of ./.anneal are there until Ctrl-C."
)]
pub(crate) struct Ui {
    /// Print the address, and open no browser
    #[arg(long)]
    no_browser: bool,

    #[command(flatten)]
    pub(crate) limit: CallLimit,
}

#[derive(Serialize)]
struct Address {
    url: String,
}

impl Ui {
    /// Does it.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        // Where another command has the embedded member, that one is asked.
        let session = match call.open(Purpose::Act).await {
            Ok(session) => session,
            Err(_) => call.open(Purpose::Look).await?,
        };
        let shown = async {
            let signed_in = session.client.sign_in().await.map_err(failure)?;
            let scheme = if signed_in.secure { "https" } else { "http" };
            let url = format!(
                "{scheme}://{}/ui/#code={}",
                signed_in.address, signed_in.code
            );
            let mut out = Out::new();
            match call.form() {
                Form::Json => out.json(&Address { url: url.clone() })?,
                Form::Table => out.line(&url)?,
            }
            out.done()?;
            if !self.no_browser && has_display() {
                open(&url).await;
            }
            if session.is_embedded() {
                output::note("these pages are there until Ctrl-C");
                Interrupts::listen()?.next().await;
            }
            Ok(())
        };
        let shown = shown.await;
        session.close().await;
        shown
    }
}

/// Over SSH, a browser would be opened where nobody sees it.
fn has_display() -> bool {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    (is_set("DISPLAY") || is_set("WAYLAND_DISPLAY")) && !is_set("SSH_CONNECTION")
}

/// The address was printed in any case.
async fn open(url: &str) {
    if let Err(error) = try_open(url).await {
        output::note(&format!("no browser was opened: {error}"));
    }
}

/// Every user of this machine can read the arguments of a program, and the address signs in whoever opens it first: so the browser is
/// given a file that leads there.
async fn try_open(url: &str) -> io::Result<()> {
    let mut page = tempfile::Builder::new()
        .prefix("anneal-")
        .suffix(".html")
        .tempfile()?;
    writeln!(
        page,
        "<!doctype html><meta http-equiv=\"refresh\" content=\"0;url={url}\"><title>Anneal</title>"
    )?;
    page.flush()?;
    let mut opener = Command::new(OPENER);
    opener
        .arg(page.path())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    opener.status().await?;
    // The opener has handed it on, and the browser may only be starting.
    sleep(READ_WITHIN).await;
    Ok(())
}
