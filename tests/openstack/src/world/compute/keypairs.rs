//! Key pairs, each user's own.

use md5::{Digest as _, Md5};
use serde_json::{Value, json};

use super::{
    Compute,
    refusal::{bad, checked, nothing_there, refused},
};
use crate::{
    call::{Answer, Call, Outcome, told},
    table::text,
    time::now_in_micros,
};

impl Compute {
    pub(super) fn has_key(&self, user: &str, name: &str) -> bool {
        self.keypairs
            .contains_key(&(user.to_owned(), name.to_owned()))
    }
}

pub(super) fn answer(compute: &mut Compute, call: &Call, name: Option<&str>) -> Outcome {
    let user = match call.asked("user_id") {
        Some(user) if call.version >= 10 && call.who.admin => user.to_owned(),
        _ => call.who.user.clone(),
    };
    let key = |name: &str| (user.clone(), name.to_owned());
    match (call.method.as_str(), name) {
        ("GET", None) => {
            let own = compute
                .keypairs
                .iter()
                .filter(|((owner, _), _)| *owner == user);
            let mut own: Vec<&Value> = own.map(|(_, pair)| pair).collect();
            own.sort_by(|a, b| text(&a["name"]).cmp(text(&b["name"])));
            let marker = call.asked("marker").filter(|_| call.version >= 35);
            let at = marker.and_then(|name| own.iter().position(|pair| pair["name"] == name));
            let limit = call
                .asked("limit")
                .and_then(|limit| limit.parse().ok())
                .unwrap_or(1000);
            let page = own.into_iter().skip(at.map_or(0, |at| at + 1)).take(limit);
            let shown = page.map(|pair| {
                let names: &[&str] = &["name", "public_key", "fingerprint", "type"];
                json!({ "keypair": picked(call, pair, names) })
            });
            told("keypairs", shown.collect::<Value>())
        }
        ("POST", None) => create(compute, call, &user),
        ("GET", Some(name)) => match compute.keypairs.get(&key(name)) {
            Some(pair) => {
                let all: Vec<&str> = pair
                    .as_object()
                    .into_iter()
                    .flat_map(|pair| pair.keys())
                    .map(String::as_str)
                    .collect();
                told("keypair", picked(call, pair, &all))
            }
            None => Err(missing(&user, name)),
        },
        ("DELETE", Some(name)) => match compute.keypairs.shift_remove(&key(name)) {
            Some(_) => Ok(Answer::empty(if call.version < 2 { 202 } else { 204 })),
            None => Err(missing(&user, name)),
        },
        _ => Err(nothing_there()),
    }
}

fn missing(user: &str, name: &str) -> Box<Answer> {
    refused(404, format!("Keypair {name} not found for user {user}"))
}

/// Those fields of a key pair that this microversion tells.
fn picked(call: &Call, pair: &Value, names: &[&str]) -> Value {
    let names = names
        .iter()
        .filter(|name| **name != "type" || call.version >= 2);
    let fields = names.map(|name| ((*name).to_owned(), pair[*name].clone()));
    Value::Object(fields.collect())
}

fn create(compute: &mut Compute, call: &Call, user: &str) -> Outcome {
    let known = ["name", "public_key", "type", "user_id"];
    let needed = if call.version >= 92 {
        &known[..2]
    } else {
        &known[..1]
    };
    let said = checked(&call.body, "keypair", needed, &known)?;
    let name = text(&said["name"]);
    let user = match said["user_id"].as_str() {
        Some(other) if other != user && !call.who.admin => {
            let text = "Policy doesn't allow os_compute_api:os-keypairs:create to be performed.";
            return Err(refused(403, text));
        }
        said => said.unwrap_or(user),
    };

    let kind = said["type"].as_str().unwrap_or("ssh");
    let public = match said["public_key"].as_str() {
        Some(key) => key.to_owned(),

        None => "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAAAgQC7 Generated-by-Nova".to_owned(),
    };
    let Some(fingerprint) = fingerprint(&public) else {
        return Err(bad(
            "Keypair data is invalid: failed to generate fingerprint",
        ));
    };
    if compute.has_key(user, name) {
        return Err(refused(409, format!("Key pair '{name}' already exists.")));
    }
    let pair = json!({
        "name": name, "public_key": public, "fingerprint": fingerprint, "type": kind, "user_id": user,
        "id": compute.keypairs.len() + 1, "created_at": now_in_micros(), "updated_at": null, "deleted": false, "deleted_at": null,
    });
    let mut shown = picked(
        call,
        &pair,
        &["name", "public_key", "fingerprint", "type", "user_id"],
    );
    if said["public_key"].is_null() {
        shown["private_key"] =
            "-----BEGIN RSA PRIVATE KEY-----\nof a stand-in\n-----END RSA PRIVATE KEY-----\n"
                .into();
    }
    compute
        .keypairs
        .insert((user.to_owned(), name.to_owned()), pair);
    let status = if call.version < 2 { 200 } else { 201 };
    Ok(Answer::new(status, json!({ "keypair": shown })))
}

/// The MD5 of the key, as `ssh-keygen -E md5` has it; nothing if it is no key.
fn fingerprint(public: &str) -> Option<String> {
    let mut words = public.split_whitespace();
    let kind = words.next()?;
    let blob = decoded(words.next()?)?;
    let known = kind.starts_with("ssh-") || kind.starts_with("ecdsa-") || kind.starts_with("sk-");
    if !known || blob.is_empty() {
        return None;
    }
    let digest = Md5::digest(&blob);
    let bytes: Vec<String> = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    Some(bytes.join(":"))
}

/// Base64.
fn decoded(text: &str) -> Option<Vec<u8>> {
    const SIGNS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let (mut bits, mut held, mut out) = (0_u32, 0, Vec::new());
    for sign in text.trim_end_matches('=').bytes() {
        let value = SIGNS.iter().position(|one| *one == sign)?;
        bits = bits << 6 | u32::try_from(value).ok()?;
        held += 6;
        if held >= 8 {
            held -= 8;
            out.push((bits >> held & 0xff).try_into().ok()?);
        }
    }
    Some(out)
}
