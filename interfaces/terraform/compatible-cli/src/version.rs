//! The output of `version`, from which tools decide which flags and formats to use.

use std::env::consts::{ARCH, OS};

use anneal_tf_modules::LANGUAGE_VERSION;
use serde_json::json;

use crate::{Mode, Program};

/// The newest release of Terraform whose language Anneal implements.
const TERRAFORM_VERSION: &str = "1.11.5";

/// Formats the version. Tools parse only the first line of the text.
pub fn text(mode: Mode) -> String {
    let product = mode.program.product();
    let version = match mode.program {
        Program::Terraform => TERRAFORM_VERSION.to_owned(),
        Program::Tofu | Program::Subcommand => LANGUAGE_VERSION.to_string(),
    };
    let (platform, anneal) = (platform(), env!("CARGO_PKG_VERSION"));
    if !mode.json {
        return format!(
            "{product} v{version}\non {platform}\nThis is Anneal {anneal}, in compatible mode.\n"
        );
    }
    let document = json!({
        "terraform_version": version,
        "platform": platform,
        "provider_selections": {},
        "terraform_outdated": false,
        "anneal_version": anneal,
    });
    format!("{document:#}\n")
}

/// Returns the operating system and the processor under Go's names.
fn platform() -> String {
    let processor = match ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    format!("{}_{processor}", OS.replace("macos", "darwin"))
}
