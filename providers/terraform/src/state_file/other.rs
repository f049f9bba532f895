//! What people take for a state file, and what it is instead.

use std::borrow::Cow;

use serde_json::Value as Json;

use super::{NoState, VERSION};

const PULL: &str = "`terraform state pull` writes the state as it is needed here";

fn no_state(message: &str, advice: &str) -> NoState {
    NoState {
        message: message.to_owned(),
        advice: advice.to_owned(),
    }
}

/// The text of it: PowerShell writes UTF-16 where other shells write UTF-8.
pub(super) fn text(data: &[u8]) -> Result<Cow<'_, str>, NoState> {
    if data.iter().all(u8::is_ascii_whitespace) {
        let advice = "the state may be kept elsewhere, where `terraform state pull` finds it";
        return Err(no_state("it is empty", advice));
    }
    if data.starts_with(b"PK\x03\x04") {
        let message = "it is a plan of Terraform, or another zip file, and no state";
        return Err(no_state(message, PULL));
    }
    let units = |of: fn([u8; 2]) -> u16| -> Option<String> {
        let units = data.chunks_exact(2).filter_map(|pair| pair.try_into().ok());
        let text: Result<String, _> = char::decode_utf16(units.map(of)).collect();
        text.ok()
    };
    let text = match data {
        [0xff, 0xfe, ..] => units(u16::from_le_bytes).map(Cow::Owned),
        [0xfe, 0xff, ..] => units(u16::from_be_bytes).map(Cow::Owned),
        _ => std::str::from_utf8(data).ok().map(Cow::Borrowed),
    };
    let text = text.ok_or_else(|| no_state("it is no text, and so no state file", PULL))?;
    Ok(match text {
        Cow::Borrowed(text) => Cow::Borrowed(text.trim_start_matches('\u{feff}')),
        Cow::Owned(text) => Cow::Owned(text.trim_start_matches('\u{feff}').to_owned()),
    })
}

/// Why a text is no state of the known version.
pub(super) fn refuse(text: &str) -> Option<NoState> {
    let json: Json = match serde_json::from_str(text) {
        Ok(json) => json,
        Err(error) if text.trim_start().starts_with('{') => {
            let message = format!("it is JSON that breaks off, or is damaged: {error}");
            return Some(no_state(&message, PULL));
        }
        Err(_) => return Some(no_state("it is no state file, which is JSON", PULL)),
    };
    let has = |key: &str| json.get(key).is_some();
    if has("encrypted_data") {
        let message = "it is a state that OpenTofu has encrypted";
        let advice = "`tofu state pull`, where its key is configured, writes it in clear: pipe that into `--tfstate -`";
        return Some(no_state(message, advice));
    }
    if has("format_version") {
        let what = match has("planned_values") || has("resource_changes") {
            true => "a plan",
            false => "a state",
        };
        let message = format!("it is {what} as `terraform show -json` tells it to other programs");
        return Some(no_state(&message, PULL));
    }
    if has("backend") && !has("resources") {
        let message = "it only says where Terraform keeps the state";
        let advice = "in the directory of the configuration: `terraform state pull | anneal stack import STACK --tfstate -`";
        return Some(no_state(message, advice));
    }
    match json.get("version").and_then(Json::as_u64) {
        Some(VERSION) => None,
        Some(older) if older < VERSION => Some(no_state(
            &format!("it is a state of version {older}, which Terraform wrote before release 0.12"),
            "`terraform apply -refresh-only` of a release from 0.12 on writes it anew; 0.12 itself calls that `terraform refresh`",
        )),
        Some(newer) => Some(no_state(
            &format!("it is a state of version {newer}, and only version {VERSION} is known here"),
            "a newer release of Anneal may read it",
        )),
        None => Some(no_state("it is JSON, but no state file", PULL)),
    }
}
