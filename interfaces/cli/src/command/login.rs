//! `anneal login` and `anneal logout`: single sign-on through the cluster's identity provider.

use std::process::Stdio;

use anneal_client::v1;
use anneal_oidc::{Error, LoginCache, LoginClient, Loopback, Registration, SavedLogin, Tokens};
use clap::Args;
use serde_json::json;
use tokio::process::Command;

use super::ui::{OPENER, has_display};
use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};
use crate::output::{self, Out, access, text};
use crate::sign_on::login_cache;

/// Arguments of `anneal login`.
#[derive(Debug, Args)]
#[command(
    after_help = "The login is saved in ~/.config/anneal/logins and renewed automatically. Later commands \
     use the login if they have the same --endpoints and --tls-ca, and no token or client \
     certificate. CI jobs need no login: set ANNEAL_TOKEN to the job's OIDC token, or \
     ANNEAL_TOKEN_COMMAND to a shell command that prints the token."
)]
pub(crate) struct Login {
    /// Identity provider to use, if the cluster offers several
    #[arg(long, value_name = "NAME")]
    issuer: Option<String>,

    /// Sign in by entering a code in a browser on any machine, for example when working over SSH
    #[arg(long)]
    device: bool,

    /// Print the URL without opening a browser
    #[arg(long)]
    no_browser: bool,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

/// Arguments of `anneal logout`.
#[derive(Debug, Args)]
pub(crate) struct Logout {}

impl Login {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let (cache, endpoints) = (required_cache()?, ctx.endpoints_or_default());
        let cluster = ctx.login_cluster(&endpoints)?;
        let anonymous = ctx.client_with_token(&endpoints, None)?;
        let issuer = self.select(anonymous.login_issuers().await.map_err(failure)?)?;
        let tokens = self.sign_in(&issuer).await.map_err(oidc_failure)?;
        // Check that the cluster accepts the new token before saving the login.
        let client = ctx.client_with_token(&endpoints, Some(&tokens.id_token))?;
        let identity = client.who_am_i().await.map_err(failure)?;
        if tokens.refresh_token.is_none() {
            output::note(
                "note: the identity provider issued no refresh token, so this login cannot be renewed",
            );
        }
        let login = SavedLogin {
            cluster,
            issuer,
            tokens,
        };
        cache.save(&login).await.map_err(oidc_failure)?;
        if ctx.has_explicit_credentials() {
            output::note("note: your token or client certificate takes precedence over this login");
        }
        let mut out = Out::new();
        match ctx.format() {
            OutputFormat::Table => out.text(&access::whoami(&identity))?,
            OutputFormat::Json => out.json(&access::WhoAmI::from(identity))?,
        }
        out.finish()
    }

    fn select(&self, mut issuers: Vec<v1::LoginIssuer>) -> Outcome<Registration> {
        if issuers.is_empty() {
            return Err(Failure::with_hint(
                "this cluster does not offer single sign-on",
                "add an issuer with a client-id to the members' --oidc-config, or set ANNEAL_TOKEN",
            ));
        }
        let names: Vec<_> = issuers.iter().map(|issuer| issuer.name.clone()).collect();
        issuers.retain(|issuer| self.issuer.as_ref().is_none_or(|name| *name == issuer.name));
        let [issuer] = <[_; 1]>::try_from(issuers).map_err(|_| {
            Failure::Usage(format!("--issuer must be one of: {}", names.join(", ")))
        })?;
        Ok(Registration {
            name: issuer.name,
            url: issuer.url,
            client_id: issuer.client_id,
            public_client_secret: issuer.public_client_secret,
            scopes: issuer.scopes,
            redirect_port: issuer.redirect_port.try_into().unwrap_or_default(),
            ca_pem: issuer.ca_pem,
        })
    }

    async fn sign_in(&self, issuer: &Registration) -> Result<Tokens, Error> {
        let client = LoginClient::discover(issuer).await?;
        if self.device {
            let login = client.begin_device().await?;
            let (code, url) = (&login.user_code, &login.verification_uri);
            output::note(&text::printable(&format!(
                "To sign in, enter the code {code} at {url}"
            )));
            return client.finish_device(&login).await;
        }
        let login = Loopback::begin(&client).await?;
        output::note(
            "To sign in, open this URL on this machine (or use --device on a remote machine):",
        );
        output::note(login.url());
        if !self.no_browser && has_display() {
            open_browser(login.url());
        }
        login.finish().await
    }
}

/// Starts the program that opens `url` in a browser. Does not wait for that program, which may run
/// until the browser exits.
fn open_browser(url: &str) {
    let mut opener = Command::new(OPENER);
    opener
        .arg(url)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    if let Err(error) = opener.spawn() {
        output::note(&format!("cannot open a browser: {error}"));
    }
}

impl Logout {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let endpoints = ctx.endpoints_or_default();
        let removed = required_cache()?
            .remove(&ctx.login_cluster(&endpoints)?)
            .await;
        let removed = removed.map_err(oidc_failure)?;
        for login in &removed {
            let revoke = async {
                LoginClient::discover(&login.issuer)
                    .await?
                    .revoke(&login.tokens)
                    .await
            };
            if let Err(error) = revoke.await {
                output::note(&format!(
                    "warning: the refresh token was deleted, but not revoked: {error}"
                ));
            }
        }
        let mut out = Out::new();
        match (ctx.format(), removed.is_empty()) {
            (OutputFormat::Json, is_empty) => out.json(&json!({ "changed": !is_empty }))?,
            (OutputFormat::Table, true) => out.line(&format!("Not signed in to {endpoints}."))?,
            (OutputFormat::Table, false) => out.line(&format!("Signed out of {endpoints}."))?,
        }
        out.finish()
    }
}

fn required_cache() -> Outcome<LoginCache> {
    login_cache()
        .ok_or_else(|| Failure::new("cannot locate saved logins: set HOME or XDG_CONFIG_HOME"))
}

fn oidc_failure(error: Error) -> Failure {
    Failure::new(error.to_string())
}
