//! Nova's key pairs API. Each key pair belongs to a user.

use md5::{Digest as _, Md5};
use serde_json::{Value, json};

use super::{
    Compute,
    errors::{bad_request, error_response, no_route, validate_body},
};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, ok_response},
    table::text,
    time::now_in_micros,
};

impl Compute {
    pub(super) fn has_key(&self, user: &str, name: &str) -> bool {
        self.keypairs
            .contains_key(&(user.to_owned(), name.to_owned()))
    }
}

pub(super) fn handle(compute: &mut Compute, request: &ApiRequest, name: Option<&str>) -> ApiResult {
    let user = match request.query_param("user_id") {
        Some(user) if request.version >= 10 && request.caller.admin => user.to_owned(),
        _ => request.caller.user.clone(),
    };
    let key = |name: &str| (user.clone(), name.to_owned());
    match (request.method.as_str(), name) {
        ("GET", None) => {
            let own = compute
                .keypairs
                .iter()
                .filter(|((owner, _), _)| *owner == user);
            let mut own: Vec<&Value> = own.map(|(_, pair)| pair).collect();
            own.sort_by(|a, b| text(&a["name"]).cmp(text(&b["name"])));
            let marker = request
                .query_param("marker")
                .filter(|_| request.version >= 35);
            let at = marker.and_then(|name| own.iter().position(|pair| pair["name"] == name));
            let limit = request
                .query_param("limit")
                .and_then(|limit| limit.parse().ok())
                .unwrap_or(1000);
            let page = own.into_iter().skip(at.map_or(0, |at| at + 1)).take(limit);
            let rendered = page.map(|pair| {
                let names: &[&str] = &["name", "public_key", "fingerprint", "type"];
                json!({ "keypair": select_fields(request, pair, names) })
            });
            ok_response("keypairs", rendered.collect::<Value>())
        }
        ("POST", None) => create(compute, request, &user),
        ("GET", Some(name)) => match compute.keypairs.get(&key(name)) {
            Some(pair) => {
                let all: Vec<&str> = pair
                    .as_object()
                    .into_iter()
                    .flat_map(|pair| pair.keys())
                    .map(String::as_str)
                    .collect();
                ok_response("keypair", select_fields(request, pair, &all))
            }
            None => Err(not_found(&user, name)),
        },
        ("DELETE", Some(name)) => match compute.keypairs.shift_remove(&key(name)) {
            Some(_) => Ok(ApiResponse::empty(if request.version < 2 {
                202
            } else {
                204
            })),
            None => Err(not_found(&user, name)),
        },
        _ => Err(no_route()),
    }
}

fn not_found(user: &str, name: &str) -> Box<ApiResponse> {
    error_response(404, format!("Keypair {name} not found for user {user}"))
}

/// Returns the fields in `names`, omitting `type` below microversion 2.2.
fn select_fields(request: &ApiRequest, pair: &Value, names: &[&str]) -> Value {
    let names = names
        .iter()
        .filter(|name| **name != "type" || request.version >= 2);
    let fields = names.map(|name| ((*name).to_owned(), pair[*name].clone()));
    Value::Object(fields.collect())
}

fn create(compute: &mut Compute, request: &ApiRequest, user: &str) -> ApiResult {
    let known = ["name", "public_key", "type", "user_id"];
    let needed = if request.version >= 92 {
        &known[..2]
    } else {
        &known[..1]
    };
    let spec = validate_body(&request.body, "keypair", needed, &known)?;
    let name = text(&spec["name"]);
    let user = match spec["user_id"].as_str() {
        Some(other) if other != user && !request.caller.admin => {
            let text = "Policy doesn't allow os_compute_api:os-keypairs:create to be performed.";
            return Err(error_response(403, text));
        }
        spec => spec.unwrap_or(user),
    };

    let kind = spec["type"].as_str().unwrap_or("ssh");
    let public = match spec["public_key"].as_str() {
        Some(key) => key.to_owned(),

        None => "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAAAgQC7 Generated-by-Nova".to_owned(),
    };
    let Some(fingerprint) = fingerprint(&public) else {
        return Err(bad_request(
            "Keypair data is invalid: failed to generate fingerprint",
        ));
    };
    if compute.has_key(user, name) {
        return Err(error_response(
            409,
            format!("Key pair '{name}' already exists."),
        ));
    }
    let pair = json!({
        "name": name, "public_key": public, "fingerprint": fingerprint, "type": kind, "user_id": user,
        "id": compute.keypairs.len() + 1, "created_at": now_in_micros(), "updated_at": null, "deleted": false, "deleted_at": null,
    });
    let mut rendered = select_fields(
        request,
        &pair,
        &["name", "public_key", "fingerprint", "type", "user_id"],
    );
    if spec["public_key"].is_null() {
        rendered["private_key"] =
            "-----BEGIN RSA PRIVATE KEY-----\nof a stand-in\n-----END RSA PRIVATE KEY-----\n"
                .into();
    }
    compute
        .keypairs
        .insert((user.to_owned(), name.to_owned()), pair);
    let status = if request.version < 2 { 200 } else { 201 };
    Ok(ApiResponse::new(status, json!({ "keypair": rendered })))
}

/// Returns the key's MD5 fingerprint as printed by `ssh-keygen -E md5`, or `None` if the key is
/// invalid.
fn fingerprint(public: &str) -> Option<String> {
    let mut words = public.split_whitespace();
    let kind = words.next()?;
    let blob = base64_decode(words.next()?)?;
    let known = kind.starts_with("ssh-") || kind.starts_with("ecdsa-") || kind.starts_with("sk-");
    if !known || blob.is_empty() {
        return None;
    }
    let digest = Md5::digest(&blob);
    let bytes: Vec<String> = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    Some(bytes.join(":"))
}

fn base64_decode(text: &str) -> Option<Vec<u8>> {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let (mut bits, mut bit_count, mut out) = (0_u32, 0, Vec::new());
    for symbol in text.trim_end_matches('=').bytes() {
        let value = ALPHABET.iter().position(|item| *item == symbol)?;
        bits = bits << 6 | u32::try_from(value).ok()?;
        bit_count += 6;
        if bit_count >= 8 {
            bit_count -= 8;
            out.push((bits >> bit_count & 0xff).try_into().ok()?);
        }
    }
    Some(out)
}
