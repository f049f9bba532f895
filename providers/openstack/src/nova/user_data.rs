//! Encodes a server's user data in Heat's three formats.
//!
//! `RAW` leaves the data unchanged. `HEAT_CFNTOOLS` and `SOFTWARE_CONFIG` wrap the data in a MIME
//! message for cloud-init. Unlike Heat, Anneal does not bundle Heat's helper tools in that message.
//!
//! `SOFTWARE_CONFIG` also adds the configuration of the server's [agent](super::agent), as a MIME
//! part. An Ignition document is not wrapped, so the agent's files are added to its JSON.

use anneal_provider_core::mime::{Part, message, raw_parts};
use anneal_provider_core::value::as_text;
use anneal_provider_core::{Failure, Values};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::Value;

use super::agent::AgentPart;

/// Nova's size limit for base64-encoded user data.
const MAX_BYTES: usize = 65_535;

/// Combines the `user_data` property with the deployment agent's configuration, and encodes the
/// result as base64. Returns `None` if the server has neither.
pub(super) fn encoded(
    properties: &Values,
    agent: Option<AgentPart>,
) -> Result<Option<String>, Failure> {
    let given = properties
        .get("user_data")
        .and_then(as_text)
        .unwrap_or_default();
    if given.is_empty() && agent.is_none() {
        return Ok(None);
    }
    let format = properties.get("user_data_format").and_then(as_text);
    let text = match (format.as_deref(), agent) {
        (Some("RAW"), _) => given,
        (_, Some(agent)) => with_agent(&given, &agent)?,
        (Some("SOFTWARE_CONFIG"), None) if ignition(&given).is_some() => given,
        // Pass a multipart message to cloud-init without wrapping it again.
        _ if is_multipart(&given) => with_version(given),
        _ => wrap_multipart(&given),
    };
    let encoded = BASE64.encode(text);
    if encoded.len() > MAX_BYTES {
        let message = format!(
            "`user_data` is {} bytes after base64 encoding, which exceeds Nova's limit of \
             {MAX_BYTES}",
            encoded.len()
        );
        return Err(Failure::refused(message));
    }
    Ok(Some(encoded))
}

fn with_agent(text: &str, agent: &AgentPart) -> Result<String, Failure> {
    if let Some(mut document) = ignition(text) {
        agent.add_to_ignition(&mut document)?;
        return Ok(Value::Object(document).to_string());
    }
    let mut parts = parts(text);
    parts.push(agent.to_boot_script());
    Ok(message(&parts))
}

/// Parses `text` as an Ignition document, which is a JSON object with an `ignition.version`.
fn ignition(text: &str) -> Option<Values> {
    let document: Values = serde_json::from_str(text).ok()?;
    let version = as_text(document.get("ignition")?.get("version")?)?;
    (!version.is_empty()).then_some(document)
}

fn wrap_multipart(text: &str) -> String {
    message(&[part(text)])
}

/// Wraps `text` in a MIME part whose subtype depends on the first line.
fn part(text: &str) -> Part {
    Part::Text {
        subtype: subtype(text).to_owned(),
        filename: Some("user-data".to_owned()),
        text: text.to_owned(),
    }
}

fn parts(text: &str) -> Vec<Part> {
    match raw_parts(text).filter(|_| is_multipart(text)) {
        Some(parts) => parts
            .into_iter()
            .map(|part| Part::Whole(part.to_owned()))
            .collect(),
        None if text.is_empty() => Vec::new(),
        None => vec![part(text)],
    }
}

/// Returns whether `text` is a MIME multipart message. Text that starts with `#` is a script, even
/// if the script contains such a message.
fn is_multipart(text: &str) -> bool {
    !text.trim_start().starts_with('#') && raw_parts(text).is_some()
}

/// Number of leading bytes in which cloud-init searches for the `MIME-Version` header.
const MIME_VERSION_SEARCH_BYTES: usize = 4096;

fn with_version(message: String) -> String {
    let start = &message[..message.floor_char_boundary(MIME_VERSION_SEARCH_BYTES)];
    if start.to_ascii_lowercase().contains("mime-version:") {
        message
    } else {
        format!("MIME-Version: 1.0\n{message}")
    }
}

fn subtype(text: &str) -> &'static str {
    let start = text.trim_start();
    if start.starts_with('#') && !start.starts_with("#!") {
        // For `text/plain`, cloud-init detects the type from the first line, and supports more
        // types than this module.
        "plain"
    } else {
        // Heat treats all other content as a shell script.
        "x-shellscript"
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn sent(properties: serde_json::Value) -> String {
        let properties = properties
            .as_object()
            .cloned()
            .expect("the literal is a JSON object");
        let encoded = encoded(&properties, None).expect("short").expect("given");
        String::from_utf8(BASE64.decode(encoded).expect("base64")).expect("text")
    }

    #[test]
    fn raw_format_is_unchanged_and_other_formats_are_wrapped() {
        let text = "#!/bin/sh\necho hello\n";
        assert_eq!(
            sent(json!({"user_data": text, "user_data_format": "RAW"})),
            text
        );
        let sent = sent(json!({"user_data": text}));
        assert!(sent.contains("Content-Type: text/x-shellscript"), "{sent}");
        assert!(sent.contains(&BASE64.encode(text)), "{sent}");
    }

    #[test]
    fn multipart_user_data_is_not_wrapped_again() {
        let parts = "boundary=\"x\"\n\n--x\nContent-Type: text/cloud-config\n\n{}\n--x--\n";
        let expected = format!("MIME-Version: 1.0\nContent-Type: multipart/mixed; {parts}");
        let heads = [
            expected.clone(),
            format!("Content-Type: multipart/mixed; {parts}"),
        ];
        for text in heads {
            let properties = json!({"user_data": text, "user_data_format": "SOFTWARE_CONFIG"});
            assert_eq!(sent(properties), expected);
        }
    }

    #[test]
    fn cloud_init_directives_are_not_sent_as_scripts() {
        for text in [
            "#cloud-config\n{}\n",
            "\n#cloud-config\n{}\n",
            "## template: jinja\n#cloud-config\n{}\n",
            "#Include\nhttps://example.com/\n",
        ] {
            let sent = sent(json!({"user_data": text}));
            assert!(sent.contains("Content-Type: text/plain"), "{text}: {sent}");
        }
        let prints =
            "#!/bin/sh\necho 'Content-Type: multipart/mixed; boundary=x'\n\necho '--x--'\n";
        let sent = sent(json!({"user_data": prints}));
        assert!(sent.contains("Content-Type: text/x-shellscript"), "{sent}");
    }

    #[test]
    fn agent_part_follows_declared_user_data() {
        let hook = AgentPart::new("http://cluster", "token");
        let parts = "Content-Type: multipart/mixed; boundary=\"x\"\n\n--x\nContent-Type: text/cloud-config\n\n{}\n--x--\n";
        for (given, first) in [
            ("", None),
            ("#!/bin/sh\n", Some("text/x-shellscript")),
            (parts, Some("text/cloud-config")),
        ] {
            let properties = json!({"user_data": given, "user_data_format": "SOFTWARE_CONFIG"});
            let properties = properties
                .as_object()
                .expect("the literal is a JSON object");
            let encoded = encoded(properties, Some(hook.clone())).expect("short");
            let sent = BASE64
                .decode(encoded.expect("the agent's part is present"))
                .expect("base64");
            let sent = String::from_utf8(sent).expect("text");
            let found = raw_parts(&sent).expect("the user data is multipart");
            let kinds = first.into_iter().chain(["text/cloud-boothook"]);
            assert!(
                kinds.zip(&found).all(|(kind, part)| part.contains(kind)),
                "{sent}"
            );
            assert_eq!(found.len(), 1 + usize::from(first.is_some()), "{sent}");
        }
    }

    fn sent_with_agent(user_data: &Value) -> Result<Vec<u8>, Failure> {
        let properties =
            json!({"user_data": user_data.to_string(), "user_data_format": "SOFTWARE_CONFIG"});
        let agent = AgentPart::new("http://cluster", "token");
        let encoded = encoded(properties.as_object().unwrap(), Some(agent))?;
        Ok(BASE64.decode(encoded.unwrap()).unwrap())
    }

    #[test]
    fn ignition_stays_json_and_gains_the_agent_files() {
        let own = json!({"path": "/etc/motd"});
        let given = json!({"ignition": {"version": "3.0.0"}, "storage": {"files": [own]}});
        let document: Value = serde_json::from_slice(&sent_with_agent(&given).unwrap()).unwrap();
        assert_eq!(document["ignition"], given["ignition"]);
        let files = document["storage"]["files"].as_array().unwrap();
        assert_eq!((files.len(), &files[0]), (3, &own));
        assert_eq!(files[1]["path"], "/var/lib/heat-cfntools/cfn-init-data");
        assert_eq!(files[2]["path"], "/var/lib/cloud/data/cfn-init-data");
        let source = files[1]["contents"]["source"].as_str().unwrap();
        assert!(source.starts_with("data:,%7B"), "{source}");
        assert!(source.contains("metadata%2Ftoken"), "{source}");

        let text = given.to_string();
        let without_agent = json!({"user_data": text, "user_data_format": "SOFTWARE_CONFIG"});
        assert_eq!(sent(without_agent), text);
    }

    #[test]
    fn json_without_an_ignition_version_is_wrapped() {
        for given in [json!({"ignition": {}}), json!({"ignition": 3}), json!([1])] {
            let sent = String::from_utf8(sent_with_agent(&given).unwrap()).unwrap();
            assert_eq!(raw_parts(&sent).unwrap().len(), 2, "{sent}");
        }
    }

    #[test]
    fn malformed_ignition_storage_is_rejected() {
        for (storage, expected) in [
            (json!([]), "`storage` must be a map"),
            (json!({"files": {}}), "`storage.files` must be a list"),
        ] {
            let given = json!({"ignition": {"version": "3.0.0"}, "storage": storage});
            let failure = sent_with_agent(&given).unwrap_err();
            assert!(failure.message.contains(expected), "{failure}");
        }
    }

    #[test]
    fn long_script_within_size_limit_is_sent() {
        let text = "#!/bin/sh\n".to_owned() + &"echo hello\n".repeat(4_000);
        assert!(sent(json!({"user_data": text})).contains(&text));
    }

    #[test]
    fn oversized_user_data_is_rejected_with_the_limit() {
        let properties = json!({"user_data": "x".repeat(60_000)});
        let failure = encoded(
            properties
                .as_object()
                .expect("the literal is a JSON object"),
            None,
        )
        .expect_err("the user data exceeds the limit");
        assert!(failure.message.contains("65535"), "{failure}");
    }
}
