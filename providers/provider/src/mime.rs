//! Messages of several parts, as cloud-init reads them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::read_values::digest;

/// One part of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// A text that gets a head.
    Text {
        /// What it is: `x-shellscript`, `cloud-config`. Of `plain` the reader looks at the first line.
        subtype: String,
        /// The name under which it is kept, if it has one.
        filename: Option<String>,
        /// All of it.
        text: String,
    },
    /// A part of another message, with its head.
    Whole(String),
}

/// How long a line may be.
const LINE: usize = 76;
/// Letters of the digest that parts are told apart by.
const BOUNDARY: usize = 24;

/// Nova takes 65,535 bytes of base64 for a server, which carry no more than these.
const MAX_BYTES: usize = 49_149;
/// How long a line may be that is not encoded.
const PLAIN_LINE: usize = 998;

/// A message with these parts: the same each time, so that nothing changes that was not changed.
pub fn message(parts: &[Part]) -> String {
    let encoded = written(parts, false);
    if encoded.len() <= MAX_BYTES {
        return encoded;
    }
    // No server could have had it so: none sees its user data change.
    written(parts, true)
}

/// Parts are encoded, unless those that need not be `may_be_plain`.
fn written(parts: &[Part], may_be_plain: bool) -> String {
    let all: String = parts
        .iter()
        .map(|part| match part {
            Part::Text { text, .. } | Part::Whole(text) => text.as_str(),
        })
        .collect();
    let boundary = format!("==={}==", &digest(all.as_bytes())[..BOUNDARY]);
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
                write_head(subtype, filename.as_deref(), encoding, &mut message);
                if is_plain {
                    message.push('\n');
                    // The line end that follows each part is the text's own.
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

/// Whether a text passes every reader as it is.
fn is_plain(text: &str) -> bool {
    text.bytes()
        .all(|byte| matches!(byte, b'\t' | b'\n' | b' '..=b'~'))
        && text.lines().all(|line| line.len() <= PLAIN_LINE)
}

fn write_head(subtype: &str, filename: Option<&str>, encoding: &str, message: &mut String) {
    let subtype = word(subtype);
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
    for line in BASE64.encode(text).as_bytes().chunks(LINE) {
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

/// A subtype is one word, whatever was declared.
fn word(subtype: &str) -> String {
    let kept = subtype
        .chars()
        .filter(|letter| letter.is_ascii_alphanumeric() || "-+._".contains(*letter));
    kept.collect()
}

/// The parts of a message, as they stand in it; none if it is no message of several parts.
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
    let sign = format!("--{boundary}");
    let whole = body.split(sign.as_str()).skip(1);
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
    fn parts_come_back_as_they_were_put_in() {
        let script = "#!/bin/sh\necho é\n".repeat(20);
        let message = message(&[part("x-shellscript", &script), part("plain", "")]);
        let parts = raw_parts(&message).expect("several parts");
        assert_eq!(parts.len(), 2);
        let (head, body) = parts[0].split_once("\n\n").expect("a head");
        assert!(head.contains("text/x-shellscript"), "{head}");
        let encoded: String = body.split_whitespace().collect();
        assert_eq!(BASE64.decode(encoded).expect("base64"), script.as_bytes());
    }

    #[test]
    fn a_text_that_would_be_too_long_for_a_server_is_not_encoded() {
        let long = "#!/bin/sh\n".to_owned() + &"echo hello\n".repeat(4_000);
        let short = message(&[part("x-shellscript", "#!/bin/sh\n")]);
        assert!(short.contains("base64"), "as it always was: {short}");
        let message = message(&[part("x-shellscript", &long), part("plain", "é")]);
        assert!(message.len() <= MAX_BYTES, "{}", message.len());
        assert!(message.contains(&format!("7bit\n\n{long}\n--")));
        let parts = raw_parts(&message).expect("several parts");
        assert!(parts[0].ends_with(long.trim_end()), "{}", parts[0]);
        assert!(parts[1].contains("base64"), "{}", parts[1]);
    }

    #[test]
    fn what_was_declared_cannot_end_a_line_of_the_head() {
        let odd = Part::Text {
            subtype: "plain\nX: y".to_owned(),
            filename: Some("a\"\nX: y".to_owned()),
            text: "text".to_owned(),
        };
        let message = message(&[odd]);
        assert!(!message.contains("\nX: y"), "{message}");
    }

    #[test]
    fn parts_of_one_message_go_into_another_as_they_are() {
        let inner = message(&[part("plain", "one"), part("plain", "two")]);
        let whole = raw_parts(&inner).expect("several parts");
        let whole: Vec<Part> = whole
            .into_iter()
            .map(|part| Part::Whole(part.to_owned()))
            .collect();
        let outer = message(&whole);
        assert_eq!(raw_parts(&outer), raw_parts(&inner));
    }

    #[test]
    fn other_text_has_no_parts() {
        assert_eq!(raw_parts("#!/bin/sh\n\necho"), None);
        assert_eq!(raw_parts(""), None);
    }
}
