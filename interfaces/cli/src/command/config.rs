//! `anneal config …`: the configuration file of a member, checked and explained. Asks no cluster.

use std::path::{Path, PathBuf};

use clap::{Args, Parser, Subcommand};
use serde::Serialize;

use super::Command;
use crate::call::Call;
use crate::cli::Form;
use crate::command::Cli;
use crate::command::settings::{Origin, Setting, Settings, example};
use crate::encryption_key;
use crate::exit::{Failure, Outcome};
use crate::limits::TemplateLimits;
use crate::output::{self, Out, columns};

/// Where packages have it.
const USUAL: &str = "/etc/anneal/anneal.toml";
/// Stands for what nobody should read.
const MASK: &str = "***";

/// What to do with the configuration.
#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Say whether a member could start with it, and show what counts and where each value comes from
    Check(Check),
    /// Print a configuration file with every key, its meaning and its default
    Example(Example),
}

/// Checks a configuration.
#[derive(Debug, Args)]
#[command(
    after_help = "Certificates and the encryption key are read as a member would do. Variables of this shell count too, as they would \
for `anneal serve`. Exit code 1 when something is wrong."
)]
pub(crate) struct Check {
    /// The file [default: that of ANNEAL_CONFIG, else /etc/anneal/anneal.toml if it is there]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
}

/// Arguments: none.
#[derive(Debug, Args)]
pub(crate) struct Example {}

#[derive(Serialize)]
struct Json {
    key: String,
    value: serde_json::Value,
    source: &'static str,
    place: Option<String>,
}

impl Config {
    /// Does it.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        match self {
            Self::Check(check) => check.run(call).await,
            Self::Example(_) => {
                let mut out = Out::new();
                out.text(&example())?;
                out.done()
            }
        }
    }
}

impl Check {
    async fn run(self, call: &Call) -> Outcome {
        let named = std::env::var_os("ANNEAL_CONFIG").filter(|name| !name.is_empty());
        let usual = || Some(PathBuf::from(USUAL)).filter(|usual| usual.exists());
        let file = self.file.or(named.map(PathBuf::from)).or_else(usual);
        let settings = Settings::of(file.as_deref());
        let settings = settings.map_err(|problems| Failure::refused(problems.to_string()))?;
        let mut out = Out::new();
        show(&mut out, call.form(), &settings, file.as_deref())?;
        out.done()?;
        could_start(&settings).await?;
        if matches!(call.form(), Form::Table) {
            output::note("a member can start with this");
        }
        Ok(())
    }
}

/// Goes the way of a member until it would open its directory.
async fn could_start(settings: &Settings) -> Outcome {
    let command = ["anneal", "serve"].into_iter().map(Into::into);
    let cli = Cli::try_parse_from(command.chain(settings.words()));
    let cli = cli.map_err(|error| Failure::refused(in_short(&error.to_string())))?;
    let Command::Serve(serve) = cli.command else {
        return Err(Failure::refused("this is no configuration of a member"));
    };
    let call = Call::new(cli.common, crate::duration::FAR, TemplateLimits::default());
    let checked = serve.check(&call).await;
    checked.map_err(|failure| match failure {
        // No flag of this command is wrong.
        Failure::Usage(why) => Failure::refused(why),
        other => other,
    })
}

/// What is wrong, without the usage of another command.
fn in_short(error: &str) -> String {
    let first = error.split("\n\n").next().unwrap_or_default();
    let words: Vec<&str> = first.split_whitespace().collect();
    words.join(" ").trim_start_matches("error: ").to_owned()
}

fn show(out: &mut Out, form: Form, settings: &Settings, file: Option<&Path>) -> Outcome {
    let shown = settings.0.iter();
    let shown = shown.filter(|setting| !setting.is_hidden || setting.origin != Origin::Default);
    let file = file
        .map(|file| file.display().to_string())
        .unwrap_or_default();
    let mut listed: Vec<Json> = shown.map(|setting| listed(setting, &file)).collect();
    if encryption_key::given().is_some() {
        listed.push(Json {
            key: "(encryption key)".into(),
            value: MASK.into(),
            source: "environment",
            place: Some("ANNEAL_ENCRYPTION_KEY".into()),
        });
    }
    match form {
        Form::Json => out.json(&listed),
        Form::Table => {
            let is_set = |value: &serde_json::Value| {
                !value.is_null() && value.as_array().is_none_or(|list| !list.is_empty())
            };
            let set = listed.iter().filter(|one| is_set(&one.value));
            let rows = set.map(|one| {
                let from = one.place.clone().unwrap_or_else(|| one.source.into());
                vec![one.key.clone(), in_words(&one.value), from]
            });
            out.text(&columns::listing(
                &["key", "value", "from"],
                rows.collect(),
                "nothing",
            ))
        }
    }
}

fn listed(setting: &Setting, file: &str) -> Json {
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
    Json {
        key: setting.name.clone(),
        value,
        source,
        place,
    }
}

fn in_words(value: &serde_json::Value) -> String {
    match value {
        serde_json::Value::String(text) => text.clone(),
        serde_json::Value::Array(list) => {
            let list: Vec<String> = list.iter().map(in_words).collect();
            list.join(", ")
        }
        other => other.to_string(),
    }
}
