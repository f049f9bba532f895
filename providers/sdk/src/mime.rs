//! Builds and parses MIME multipart messages for cloud-init.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::read_values::digest;

/// A part of a multipart message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// Text content, for which the part headers are generated.
    Text {
        /// The MIME subtype, such as `x-shellscript` or `cloud-config`. For `plain`, cloud-init
        /// infers the type from the first line.
        subtype: String,
        /// The file name for the `Content-Disposition` header, if any.
        filename: Option<String>,
        /// The content of the part.
        text: String,
    },
    /// A part that is copied verbatim, with its headers, from an existing MIME message.
    Whole(String),
}

/// Line length of base64-encoded content.
const BASE64_LINE_CHARS: usize = 76;
/// Number of digest characters in the boundary string.
const BOUNDARY_CHARS: usize = 24;

/// Maximum size of user data before encoding. Nova accepts at most 65,535 bytes of base64.
const MAX_BYTES: usize = 49_149;
/// Maximum line length of unencoded (`7bit`) content.
const PLAIN_LINE_MAX_BYTES: usize = 998;

/// Builds a multipart message. The output is deterministic, so unchanged parts never cause an
/// update.
pub fn message(parts: &[Part]) -> String {
    let encoded = render(parts, false);
    if encoded.len() <= MAX_BYTES {
        return encoded;
    }
    // The message exceeds Nova's size limit, so save space by skipping base64 where possible.
    //
    // Changing the encoding would normally update existing servers. That cannot happen here,
    // because Nova would have refused to create a server with the oversized message.
    render(parts, true)
}

/// Renders the message with base64-encoded parts. If `may_be_plain` is set, parts that are valid
/// `7bit` content are left unencoded.
fn render(parts: &[Part], may_be_plain: bool) -> String {
    let all: String = parts
        .iter()
        .map(|part| match part {
            Part::Text { text, .. } | Part::Whole(text) => text.as_str(),
        })
        .collect();
    let boundary = format!("==={}==", &digest(all.as_bytes())[..BOUNDARY_CHARS]);
    let mut message =
        format!("Content-Type: multipart/mixed; boundary=\"{boundary}\"\nMIME-Version: 1.0\n");
    for part in parts {
        message.push_str(&format!("\n--{boundary}\n"));
        match part {
            Part::Whole(part) => message.push_str(part),
            Part::Text {
                subtype,
                filename,
                text,
            } => {
                let is_plain = may_be_plain && is_plain(text);
                let encoding = if is_plain { "7bit" } else { "base64" };
                write_headers(subtype, filename.as_deref(), encoding, &mut message);
                if is_plain {
                    message.push('\n');
                    // A newline is appended after each part, so strip the text's own trailing
                    // newline.
                    message.push_str(text.strip_suffix('\n').unwrap_or(text));
                } else {
                    write_encoded(text, &mut message);
                }
            }
        }
        message.push('\n');
    }
    message.push_str(&format!("\n--{boundary}--\n"));
    message
}

/// Returns `true` if `text` can be sent unencoded: only printable ASCII, with no overlong lines.
fn is_plain(text: &str) -> bool {
    text.bytes()
        .all(|byte| matches!(byte, b'\t' | b'\n' | b' '..=b'~'))
        && text.lines().all(|line| line.len() <= PLAIN_LINE_MAX_BYTES)
}

fn write_headers(subtype: &str, filename: Option<&str>, encoding: &str, message: &mut String) {
    let subtype = sanitize_subtype(subtype);
    message.push_str(&format!(
        "Content-Type: text/{subtype}; charset=\"utf-8\"\nMIME-Version: 1.0\n\
         Content-Transfer-Encoding: {encoding}\n"
    ));
    if let Some(name) = filename {
        let name = name.replace(['"', '\r', '\n'], "_");
        message.push_str(&format!(
            "Content-Disposition: attachment; filename=\"{name}\"\n"
        ));
    }
}

fn write_encoded(text: &str, message: &mut String) {
    for line in BASE64.encode(text).as_bytes().chunks(BASE64_LINE_CHARS) {
        message.push('\n');
        message.extend(line.iter().copied().map(char::from));
    }
}

/// Returns the decoded bodies of the base64 parts that occur anywhere in `text`.
pub fn decoded_parts(text: &str) -> impl Iterator<Item = String> {
    let parts = text.split("Content-Transfer-Encoding: base64\n").skip(1);
    parts.filter_map(|part| {
        let after_head = part.lines().skip_while(|line| !line.is_empty()).skip(1);
        let body = after_head.take_while(|line| !line.is_empty() && !line.starts_with("--"));
        let bytes = BASE64.decode(body.collect::<String>()).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    })
}

/// Removes all characters that are not allowed in a MIME subtype.
fn sanitize_subtype(subtype: &str) -> String {
    let allowed = subtype
        .chars()
        .filter(|letter| letter.is_ascii_alphanumeric() || "-+._".contains(*letter));
    allowed.collect()
}

/// Splits a multipart message into its raw parts, including their headers. Returns `None` if
/// `message` is not multipart.
pub fn raw_parts(message: &str) -> Option<Vec<&str>> {
    let (head, body) = message
        .split_once("\n\n")
        .or_else(|| message.split_once("\r\n\r\n"))?;
    if !head
        .to_ascii_lowercase()
        .contains("content-type: multipart/")
    {
        return None;
    }
    let (_, after) = head.split_once("boundary=")?;
    let boundary = after.trim_start_matches('"');
    let boundary = boundary.split(['"', ';', '\r', '\n']).next()?;
    let delimiter = format!("--{boundary}");
    let whole = body.split(delimiter.as_str()).skip(1);
    Some(
        whole
            .take_while(|part| !part.starts_with("--"))
            .map(|part| part.trim_matches(['\r', '\n']))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(subtype: &str, text: &str) -> Part {
        Part::Text {
            subtype: subtype.to_owned(),
            filename: None,
            text: text.to_owned(),
        }
    }

    #[test]
    fn parts_round_trip() {
        let script = "#!/bin/sh\necho é\n".repeat(20);
        let message = message(&[part("x-shellscript", &script), part("plain", "")]);
        let parts = raw_parts(&message).expect("the message is multipart");
        assert_eq!(parts.len(), 2);
        let (head, body) = parts[0].split_once("\n\n").expect("the part has headers");
        assert!(head.contains("text/x-shellscript"), "{head}");
        let encoded: String = body.split_whitespace().collect();
        assert_eq!(BASE64.decode(encoded).expect("base64"), script.as_bytes());
    }

    #[test]
    fn oversized_message_falls_back_to_plain_encoding() {
        let long = "#!/bin/sh\n".to_owned() + &"echo hello\n".repeat(4_000);
        let short = message(&[part("x-shellscript", "#!/bin/sh\n")]);
        assert!(
            short.contains("base64"),
            "a short message should stay base64-encoded: {short}"
        );
        let message = message(&[part("x-shellscript", &long), part("plain", "é")]);
        assert!(message.len() <= MAX_BYTES, "{}", message.len());
        assert!(message.contains(&format!("7bit\n\n{long}\n--")));
        let parts = raw_parts(&message).expect("the message is multipart");
        assert!(parts[0].ends_with(long.trim_end()), "{}", parts[0]);
        assert!(parts[1].contains("base64"), "{}", parts[1]);
    }

    #[test]
    fn subtype_and_filename_cannot_inject_headers() {
        let malicious = Part::Text {
            subtype: "plain\nX: y".to_owned(),
            filename: Some("a\"\nX: y".to_owned()),
            text: "text".to_owned(),
        };
        let message = message(&[malicious]);
        assert!(!message.contains("\nX: y"), "{message}");
    }

    #[test]
    fn raw_parts_are_embedded_unchanged() {
        let inner = message(&[part("plain", "one"), part("plain", "two")]);
        let whole = raw_parts(&inner).expect("the message is multipart");
        let whole: Vec<Part> = whole
            .into_iter()
            .map(|part| Part::Whole(part.to_owned()))
            .collect();
        let outer = message(&whole);
        assert_eq!(raw_parts(&outer), raw_parts(&inner));
    }

    #[test]
    fn non_multipart_text_has_no_parts() {
        assert_eq!(raw_parts("#!/bin/sh\n\necho"), None);
        assert_eq!(raw_parts(""), None);
    }
}
