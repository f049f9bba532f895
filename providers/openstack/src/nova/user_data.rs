//! What a server is told at its first start, in Heat's three formats.
//!
//! `HEAT_CFNTOOLS` and `SOFTWARE_CONFIG` carry what was declared, as parts that cloud-init runs, and none of Heat's own tools. With
//! `SOFTWARE_CONFIG` a part for the server's [agent](super::agent) is among them.

use anneal_provider::mime::{Part, message, raw_parts};
use anneal_provider::value::as_text;
use anneal_provider::{Failure, Values};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

/// Nova takes no more.
const MAX_BYTES: usize = 65_535;

/// The user data as Nova takes them, with a part for the agent; none if there are none.
pub(super) fn encoded(properties: &Values, agent: Option<Part>) -> Result<Option<String>, Failure> {
    let given = properties
        .get("user_data")
        .and_then(as_text)
        .unwrap_or_default();
    if given.is_empty() && agent.is_none() {
        return Ok(None);
    }
    let format = properties.get("user_data_format").and_then(as_text);
    let text = match format.as_deref() {
        Some("RAW") => given,
        _ if agent.is_some() => {
            message(&parts(&given).into_iter().chain(agent).collect::<Vec<_>>())
        }
        // Several parts already: they are what cloud-init is to see.
        _ if has_parts(&given) => with_version(given),
        _ => in_parts(&given),
    };
    let encoded = BASE64.encode(text);
    if encoded.len() > MAX_BYTES {
        let message = format!(
            "`user_data` has {} bytes in base64; Nova takes {MAX_BYTES}",
            encoded.len()
        );
        return Err(Failure::refused(message));
    }
    Ok(Some(encoded))
}

fn in_parts(text: &str) -> String {
    message(&[part(text)])
}

/// The type of a part is what its first line says.
fn part(text: &str) -> Part {
    Part::Text {
        subtype: subtype(text).to_owned(),
        filename: Some("user-data".to_owned()),
        text: text.to_owned(),
    }
}

fn parts(text: &str) -> Vec<Part> {
    match raw_parts(text).filter(|_| has_parts(text)) {
        Some(parts) => parts
            .into_iter()
            .map(|part| Part::Whole(part.to_owned()))
            .collect(),
        None if text.is_empty() => Vec::new(),
        None => vec![part(text)],
    }
}

/// Whether it is a message of several parts. A script may print one, but begins otherwise.
fn has_parts(text: &str) -> bool {
    !text.trim_start().starts_with('#') && raw_parts(text).is_some()
}

/// Where cloud-init looks for the version by which it knows a message.
const VERSION_WITHIN: usize = 4096;

fn with_version(message: String) -> String {
    let start = &message[..message.floor_char_boundary(VERSION_WITHIN)];
    match start.to_ascii_lowercase().contains("mime-version:") {
        true => message,
        false => format!("MIME-Version: 1.0\n{message}"),
    }
}

fn subtype(text: &str) -> &'static str {
    let start = text.trim_start();
    if start.starts_with('#') && !start.starts_with("#!") {
        // cloud-init looks at the first line itself, and knows more of them than are known here.
        "plain"
    } else {
        // Heat runs whatever else there is.
        "x-shellscript"
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn sent(properties: serde_json::Value) -> String {
        let properties = properties.as_object().cloned().expect("a map");
        let encoded = encoded(&properties, None).expect("short").expect("given");
        String::from_utf8(BASE64.decode(encoded).expect("base64")).expect("text")
    }

    #[test]
    fn raw_goes_as_it_is_and_everything_else_as_a_part_that_runs() {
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
    fn what_has_parts_already_keeps_them_whatever_its_head_begins_with() {
        let parts = "boundary=\"x\"\n\n--x\nContent-Type: text/cloud-config\n\n{}\n--x--\n";
        let told = format!("MIME-Version: 1.0\nContent-Type: multipart/mixed; {parts}");
        let heads = [
            told.clone(),
            format!("Content-Type: multipart/mixed; {parts}"),
        ];
        for text in heads {
            let properties = json!({"user_data": text, "user_data_format": "SOFTWARE_CONFIG"});
            assert_eq!(sent(properties), told);
        }
    }

    #[test]
    fn what_cloud_init_knows_by_its_first_line_is_no_script() {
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
    fn what_the_agent_is_told_stands_behind_what_was_declared() {
        let hook = Part::Text {
            subtype: "cloud-boothook".to_owned(),
            filename: None,
            text: "#!/bin/sh\ntrue\n".to_owned(),
        };
        let parts = "Content-Type: multipart/mixed; boundary=\"x\"\n\n--x\nContent-Type: text/cloud-config\n\n{}\n--x--\n";
        for (given, first) in [
            ("", None),
            ("#!/bin/sh\n", Some("text/x-shellscript")),
            (parts, Some("text/cloud-config")),
        ] {
            let properties = json!({"user_data": given, "user_data_format": "SOFTWARE_CONFIG"});
            let properties = properties.as_object().expect("a map");
            let encoded = encoded(properties, Some(hook.clone())).expect("short");
            let sent = BASE64
                .decode(encoded.expect("there is the agent's part"))
                .expect("base64");
            let sent = String::from_utf8(sent).expect("text");
            let found = raw_parts(&sent).expect("it has parts");
            let kinds = first.into_iter().chain(["text/cloud-boothook"]);
            assert!(
                kinds.zip(&found).all(|(kind, part)| part.contains(kind)),
                "{sent}"
            );
            assert_eq!(found.len(), 1 + usize::from(first.is_some()), "{sent}");
        }
    }

    #[test]
    fn a_long_script_is_sent_if_nova_takes_it() {
        let text = "#!/bin/sh\n".to_owned() + &"echo hello\n".repeat(4_000);
        assert!(sent(json!({"user_data": text})).contains(&text));
    }

    #[test]
    fn more_than_nova_takes_is_refused_with_its_size() {
        let properties = json!({"user_data": "x".repeat(60_000)});
        let failure = encoded(properties.as_object().expect("a map"), None).expect_err("too much");
        assert!(failure.message.contains("65535"), "{failure}");
    }
}
