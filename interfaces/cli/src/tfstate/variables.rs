//! The values that variables and locals of a configuration have, as far as they are written out where Terraform looks by itself.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anneal_terraform::language::{self, Body, literal};
use serde_json::{Map, Value as Json};

use super::configuration::{left_aside, read_text};

/// What stands for an expression, by that.
pub(super) type Values = BTreeMap<String, Valued>;

/// The value of a variable or a local.
#[derive(Debug, Clone)]
pub(super) struct Valued {
    pub(super) value: Json,
    /// A variable that is marked as sensitive.
    pub(super) is_secret: bool,
    /// It is the variable's default, and nobody has given another.
    pub(super) is_default: bool,
}

/// The values of variables and locals that are written out.
pub(super) fn known(dir: &Path, bodies: &[Body], notes: &mut Vec<String>) -> Values {
    let mut values = Values::new();
    let given = given(dir, notes);
    for block in bodies.iter().flat_map(|body| &body.blocks) {
        let arguments = &block.body.arguments;
        match (block.kind.as_str(), block.labels.as_slice()) {
            ("variable", [name]) => {
                let is_text = arguments.get("type").is_none_or(|it| it == "string");
                let named = std::env::var(format!("TF_VAR_{name}")).ok();
                let named = named.map(|text| match literal(&text) {
                    Some(value) if !is_text => value,
                    _ => Json::String(text),
                });
                let given = given.get(name).cloned().or(named);
                let is_default = given.is_none();
                let default = arguments.get("default").and_then(|it| literal(it));
                let valued = given.or(default).map(|value| Valued {
                    value,
                    is_secret: arguments.get("sensitive").is_some_and(|it| it == "true"),
                    is_default,
                });
                values.extend(valued.map(|valued| (format!("var.{name}"), valued)));
            }
            ("locals", []) => {
                let valued = |value| Valued {
                    value,
                    is_secret: false,
                    is_default: false,
                };
                let locals = arguments.iter();
                let locals = locals
                    .filter_map(|(name, it)| Some((format!("local.{name}"), valued(literal(it)?))));
                values.extend(locals);
            }
            _ => {}
        }
    }
    values
}

/// What files give variables without being named, the later ones counting more.
fn given(dir: &Path, notes: &mut Vec<String>) -> BTreeMap<String, Json> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let mut names: Vec<String> = names
        .filter(|name| name.ends_with(".auto.tfvars") || name.ends_with(".auto.tfvars.json"))
        .collect();
    names.sort();
    let usual = ["terraform.tfvars", "terraform.tfvars.json"].map(str::to_owned);
    let mut given = BTreeMap::new();
    let paths = usual.into_iter().chain(names).map(|name| dir.join(name));
    for path in paths.filter(|path| path.exists()) {
        match values_in(&path) {
            Ok(values) => given.extend(values),
            Err(why) => notes.push(left_aside(&path, &why)),
        }
    }
    given
}

fn values_in(path: &Path) -> Result<Map<String, Json>, String> {
    let text = read_text(path)?;
    if path.extension().is_some_and(|it| it == "json") {
        return serde_json::from_str(&text).map_err(|error| error.to_string());
    }
    let values = language::read(&text)?.arguments.into_iter();
    Ok(values
        .filter_map(|(name, it)| Some((name, literal(&it)?)))
        .collect())
}
