//! Finds changes in a command's output that would break a script: a different exit code, a missing
//! field, a different JSON type or a different keyword.

use serde_json::Value;

use crate::program::CliOutput;

/// Contents of `stack.yaml` when the answers were recorded.
pub(crate) const TEMPLATE: &str =
    "heat_template_version: 2021-04-16\nresources:\n  a: { type: OS::Heat::Nome }\n";

/// The recorded result of a command in the latest release.
pub(crate) struct RecordedOutput {
    code: i32,
    /// Standard output as a single JSON document or one document per line. `None` if the output is
    /// not JSON.
    json: Option<Vec<Value>>,
}

impl RecordedOutput {
    /// Parses a recorded block: stdout, then stderr lines prefixed with `! `, then the exit code.
    pub(crate) fn parse(text: &str) -> Self {
        let lines = text.lines().filter(|line| !line.starts_with("! "));
        let (codes, output): (Vec<&str>, Vec<&str>) =
            lines.partition(|line| line.starts_with("exit "));
        let code = codes
            .last()
            .and_then(|line| line["exit ".len()..].parse().ok());
        Self {
            code: code.expect("a recorded block ends with an exit code"),
            json: parse_json(&output.join("\n")),
        }
    }
}

fn parse_json(text: &str) -> Option<Vec<Value>> {
    if let Ok(document) = serde_json::from_str(text) {
        return Some(vec![document]);
    }
    let lines = text.lines().map(serde_json::from_str);
    lines.collect::<Result<Vec<Value>, _>>().ok()
}

/// Describes each incompatibility between the recorded output and the current output.
pub(crate) fn find_regressions(old: &RecordedOutput, new: &CliOutput) -> Vec<String> {
    let mut regressions = Vec::new();
    if new.code != old.code {
        let stderr = new.stderr.trim_end();
        regressions.push(format!("exit code {} was {}: {stderr}", new.code, old.code));
    }
    if let Some(old_json) = &old.json {
        match parse_json(&new.stdout) {
            None => regressions.push(format!("output is no longer JSON: {}", new.stdout)),
            Some(new) => compare("", &old_json.clone().into(), &new.into(), &mut regressions),
        }
    }
    regressions
}

fn compare(path: &str, old: &Value, new: &Value, regressions: &mut Vec<String>) {
    match (old, new) {
        // A value that used to be null may now have any type.
        (Value::Null, _)
        | (Value::Number(_), Value::Number(_))
        | (Value::Bool(_), Value::Bool(_)) => {}
        (Value::String(old), Value::String(new)) => {
            if is_keyword(old) && old != new {
                regressions.push(format!("{path} was {old:?}, and is {new:?}"));
            }
        }
        (Value::Object(old), Value::Object(new)) => {
            for (name, old) in old {
                match new.get(name) {
                    None => regressions.push(format!("{path}.{name} is missing")),
                    Some(new) => compare(&format!("{path}.{name}"), old, new, regressions),
                }
            }
        }
        (Value::Array(old), Value::Array(new)) => {
            if new.len() < old.len() {
                regressions.push(format!(
                    "{path} had {} items, and has {}",
                    old.len(),
                    new.len()
                ));
            }
            for (index, (old, new)) in old.iter().zip(new).enumerate() {
                compare(&format!("{path}[{index}]"), old, new, regressions);
            }
        }
        _ => regressions.push(format!("{path} was {old}, and is {new}")),
    }
}

/// Returns whether `text` is a keyword such as `converged`. Scripts compare keywords, whereas
/// sentences may be reworded.
fn is_keyword(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte == b'_')
}
