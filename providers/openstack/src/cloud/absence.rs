//! Decides whether an error response proves that an object does not exist.
//!
//! A mistake is costly, because Anneal recreates or stops tracking an object that seems to be
//! missing. A 404 alone is not proof. An existing object can also yield a 404 from a proxy, from
//! the root application in front of an API, or from Neutron's policy engine. So can a missing
//! extension or an unsupported microversion.

use serde_json::Value;

use crate::cloud::Service;

/// The 404 messages that web frameworks return for an unknown URL path. These messages do not prove
/// that an object is missing.
///
/// Nova, Cinder and Glance report an unknown path and a missing object in the same JSON structure,
/// so only the message text tells the two apart.
const GENERIC_MESSAGES: [&str; 2] = ["The resource could not be found", "Not Found"];

/// Length of a UUID with dashes, in bytes.
const UUID_BYTES: usize = 36;

/// Returns whether a 404 response came from `service` itself and confirms that the requested object
/// is missing.
///
/// `request` is the path and body that were sent. A missing parent also counts if the request names
/// the parent, because OpenStack deletes child objects together with their parent.
pub(crate) fn is_proven(service: Service, body: &Value, request: &str) -> bool {
    not_found_message(service, body)
        .is_some_and(|message| !is_generic(message) && !names_other_object(message, request))
}

/// Extracts the message from the error envelope that `service` uses for a missing object.
fn not_found_message(service: Service, body: &Value) -> Option<&str> {
    match service {
        Service::Network => {
            // Ignore the generic error type `HTTPNotFound`, which does not prove that the object is
            // missing. Neutron uses that type for an unknown path, and for an object that policy
            // hides from this user.
            let error = &body["NeutronError"];
            let is_specific = error["type"].as_str()? != "HTTPNotFound";
            error["message"].as_str().filter(|_| is_specific)
        }
        Service::Compute | Service::Volume => body["itemNotFound"]["message"].as_str(),
        Service::Image => {
            let is_envelope = body["code"] == "404 Not Found" && body["title"].is_string();
            body["message"].as_str().filter(|_| is_envelope)
        }
        Service::Identity => {
            let error = &body["error"];
            let is_envelope = error["code"] == 404 && error["title"].is_string();
            error["message"].as_str().filter(|_| is_envelope)
        }
        Service::LoadBalancer if body["faultcode"].is_string() => body["faultstring"].as_str(),
        // If the parent object is missing, Octavia fails while routing the URL. Its web framework
        // then produces the error, with the message in `description` instead of `faultstring`.
        Service::LoadBalancer => body["description"]
            .as_str()
            .filter(|message| uuids(message).next().is_some()),
        Service::Alarming => body["error_message"]["faultstring"].as_str(),
        Service::Dns => body["type"]
            .as_str()
            .filter(|kind| body["code"] == 404 && kind.ends_with("_not_found")),
        // Barbican also returns this 404 for a secret that exists but has no payload, so exclude
        // messages about the payload.
        Service::KeyManager => body["description"]
            .as_str()
            .filter(|text| body["code"] == 404 && !text.contains("payload")),
        Service::ObjectStore | Service::Orchestration => None,
    }
}

fn is_generic(message: &str) -> bool {
    let text = message.split("<br").next().unwrap_or_default();
    let text = text.trim().trim_end_matches('.');
    text.is_empty() || GENERIC_MESSAGES.contains(&text)
}

/// Returns whether a "not found" message contains UUIDs, none of which appear in the request. Such
/// a message is about a different object, such as the encryption key of the requested volume.
fn names_other_object(message: &str, request: &str) -> bool {
    let request = request.to_ascii_lowercase();
    let is_requested = |id: &str| request.contains(&id.to_ascii_lowercase());
    // Key pairs are an exception. They are requested by name, and their "not found" message
    // contains the user's UUID, which would be mistaken for a different missing object.
    let is_key_pair = request.starts_with("os-keypairs/");
    !is_key_pair && uuids(message).next().is_some() && !uuids(message).any(is_requested)
}

/// Returns the hyphenated UUIDs in `text`.
pub(crate) fn uuids(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_hexdigit() && c != '-')
        .filter(|word| word.len() == UUID_BYTES && crate::cloud::find::is_uuid(word))
}
