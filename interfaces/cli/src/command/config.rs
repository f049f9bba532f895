//! `anneal config`: validates and documents a member's configuration file without contacting a
//! cluster.

use std::path::{Path, PathBuf};

use anneal_mask::MASK;
use clap::{Args, Parser, Subcommand};
use serde::Serialize;

use super::Command;
use crate::cli::OutputFormat;
use crate::command::Cli;
use crate::command::settings::{Origin, Setting, Settings, example};
use crate::context::CliContext;
use crate::encryption_key;
use crate::exit::{Failure, Outcome};
use crate::limits::TemplateLimits;
use crate::output::{self, Out, columns};

/// Path at which the distribution packages install the configuration file.
const DEFAULT_CONFIG_PATH: &str = "/etc/anneal/anneal.toml";

/// Subcommands of `anneal config`.
#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Validate the configuration and show each effective value with its source
    Check(Check),
    /// Print an example configuration file with all keys and their defaults
    Example(Example),
}

/// Arguments of `anneal config check`.
#[derive(Debug, Args)]
#[command(
    after_help = "Certificates and the encryption key are loaded, and environment variables are applied, \
     as they would be by `anneal serve`. Exits with code 1 if the configuration is invalid."
)]
pub(crate) struct Check {
    /// Configuration file [default: ANNEAL_CONFIG, or /etc/anneal/anneal.toml if it exists]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
}

/// Arguments of `anneal config example`.
#[derive(Debug, Args)]
pub(crate) struct Example {}

#[derive(Serialize)]
struct SettingJson {
    key: String,
    value: serde_json::Value,
    source: &'static str,
    place: Option<String>,
}

impl Config {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        match self {
            Self::Check(check) => check.run(ctx).await,
            Self::Example(_) => {
                let mut out = Out::new();
                out.text(&example())?;
                out.finish()
            }
        }
    }
}

impl Check {
    async fn run(self, ctx: &CliContext) -> Outcome {
        let from_env = std::env::var_os("ANNEAL_CONFIG").filter(|name| !name.is_empty());
        let default_path = || {
            Some(PathBuf::from(DEFAULT_CONFIG_PATH)).filter(|default_path| default_path.exists())
        };
        let file = self
            .file
            .or(from_env.map(PathBuf::from))
            .or_else(default_path);
        let settings = Settings::load(file.as_deref());
        let settings = settings.map_err(|problems| Failure::new(problems.to_string()))?;
        let mut out = Out::new();
        show(&mut out, ctx.format(), &settings, file.as_deref())?;
        out.finish()?;
        check_startup(&settings).await?;
        if matches!(ctx.format(), OutputFormat::Table) {
            output::note("the configuration is valid");
        }
        Ok(())
    }
}

/// Validates `settings` as `anneal serve` does at startup, but without opening the data directory.
async fn check_startup(settings: &Settings) -> Outcome {
    let command = ["anneal", "serve"].into_iter().map(Into::into);
    let cli = Cli::try_parse_from(command.chain(settings.to_flags()));
    let cli = cli.map_err(|error| Failure::new(clap_error_summary(&error.to_string())))?;
    let Command::Serve(serve) = cli.command else {
        return Err(Failure::new("not a valid member configuration"));
    };
    let ctx = CliContext::new(
        cli.common,
        crate::duration::FOREVER,
        TemplateLimits::default(),
    );
    let checked = serve.check(&ctx).await;
    checked.map_err(|failure| match failure {
        // `anneal serve` reports invalid settings as usage errors. Convert them to ordinary
        // failures, because `anneal config check` itself was invoked correctly.
        Failure::Usage(reason) => Failure::new(reason),
        other => other,
    })
}

/// Extracts the message from a clap error, dropping the usage text of `anneal serve`.
fn clap_error_summary(error: &str) -> String {
    let first = error.split("\n\n").next().unwrap_or_default();
    let words: Vec<&str> = first.split_whitespace().collect();
    words.join(" ").trim_start_matches("error: ").to_owned()
}

fn show(out: &mut Out, format: OutputFormat, settings: &Settings, file: Option<&Path>) -> Outcome {
    let visible = settings.0.iter();
    let visible = visible.filter(|setting| !setting.is_hidden || setting.origin != Origin::Default);
    let file = file
        .map(|file| file.display().to_string())
        .unwrap_or_default();
    let mut listed: Vec<SettingJson> = visible
        .map(|setting| setting_json(setting, &file))
        .collect();
    if encryption_key::from_env().is_some() {
        listed.push(SettingJson {
            key: "(encryption key)".into(),
            value: MASK.into(),
            source: "environment",
            place: Some("ANNEAL_ENCRYPTION_KEY".into()),
        });
    }
    match format {
        OutputFormat::Json => out.json(&listed),
        OutputFormat::Table => {
            let is_set = |value: &serde_json::Value| {
                !value.is_null() && value.as_array().is_none_or(|list| !list.is_empty())
            };
            let set = listed.iter().filter(|entry| is_set(&entry.value));
            let rows = set.map(|entry| {
                let from = entry.place.clone().unwrap_or_else(|| entry.source.into());
                vec![entry.key.clone(), format_value(&entry.value), from]
            });
            out.text(&columns::listing(
                &["key", "value", "source"],
                rows.collect(),
                "no settings",
            ))
        }
    }
}

fn setting_json(setting: &Setting, file: &str) -> SettingJson {
    let (source, place) = match &setting.origin {
        Origin::Default => ("default", None),
        Origin::File(line) => ("file", Some(format!("{file}:{line}"))),
        Origin::Variable(name) => ("environment", Some(name.clone())),
        Origin::Flag => ("flag", None),
    };
    let first = setting.values.first();
    let value = match first {
        _ if setting.is_list => setting.values.clone().into(),
        None => serde_json::Value::Null,
        Some(_) if setting.is_secret => MASK.into(),
        Some(value) if setting.is_switch => (value == "true").into(),
        Some(value) => value.clone().into(),
    };
    SettingJson {
        key: setting.name.clone(),
        value,
        source,
        place,
    }
}

fn format_value(value: &serde_json::Value) -> String {
    match value {
        serde_json::Value::String(text) => text.clone(),
        serde_json::Value::Array(list) => {
            let list: Vec<String> = list.iter().map(format_value).collect();
            list.join(", ")
        }
        other => other.to_string(),
    }
}
