//! What a program that read an old answer misses in a new one: its exit code, a field, the kind of a value, a word.

use serde_json::Value;

use crate::program::Ended;

/// What `stack.yaml` holds in the recordings.
pub(crate) const TEMPLATE: &str =
    "heat_template_version: 2021-04-16\nresources:\n  a: { type: OS::Heat::Nome }\n";

/// An answer as it was.
pub(crate) struct Recorded {
    code: i32,
    /// What was said in JSON: one value, or one a line.
    said: Option<Vec<Value>>,
}

impl Recorded {
    /// Reads it from a recording: standard output, then standard error after `! `, then the exit code.
    pub(crate) fn read(text: &str) -> Self {
        let lines = text.lines().filter(|line| !line.starts_with("! "));
        let (codes, output): (Vec<&str>, Vec<&str>) =
            lines.partition(|line| line.starts_with("exit "));
        let code = codes
            .last()
            .and_then(|line| line["exit ".len()..].parse().ok());
        Self {
            code: code.expect("an exit code ends an answer"),
            said: json(&output.join("\n")),
        }
    }
}

fn json(text: &str) -> Option<Vec<Value>> {
    if let Ok(whole) = serde_json::from_str(text) {
        return Some(vec![whole]);
    }
    let lines = text.lines().map(serde_json::from_str);
    lines.collect::<Result<Vec<Value>, _>>().ok()
}

/// What is missing now.
pub(crate) fn lost(then: &Recorded, now: &Ended) -> Vec<String> {
    let mut lost = Vec::new();
    if now.code != then.code {
        let why = now.stderr.trim_end();
        lost.push(format!("exit code {} was {}: {why}", now.code, then.code));
    }
    if let Some(said) = &then.said {
        match json(&now.stdout) {
            None => lost.push(format!("no JSON any more: {}", now.stdout)),
            Some(now) => compare("", &said.clone().into(), &now.into(), &mut lost),
        }
    }
    lost
}

fn compare(at: &str, then: &Value, now: &Value, lost: &mut Vec<String>) {
    match (then, now) {
        // Nothing was there then; what is there now may be of any kind.
        (Value::Null, _)
        | (Value::Number(_), Value::Number(_))
        | (Value::Bool(_), Value::Bool(_)) => {}
        (Value::String(then), Value::String(now)) => {
            if is_word(then) && then != now {
                lost.push(format!("{at} was {then:?}, and is {now:?}"));
            }
        }
        (Value::Object(then), Value::Object(now)) => {
            for (name, then) in then {
                match now.get(name) {
                    None => lost.push(format!("{at}.{name} is gone")),
                    Some(now) => compare(&format!("{at}.{name}"), then, now, lost),
                }
            }
        }
        (Value::Array(then), Value::Array(now)) => {
            if now.len() < then.len() {
                lost.push(format!(
                    "{at} had {} items, and has {}",
                    then.len(),
                    now.len()
                ));
            }
            for (place, (then, now)) in then.iter().zip(now).enumerate() {
                compare(&format!("{at}[{place}]"), then, now, lost);
            }
        }
        _ => lost.push(format!("{at} was {then}, and is {now}")),
    }
}

/// Programs compare words such as `converged`; sentences are for people, and may be put better.
fn is_word(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte == b'_')
}
