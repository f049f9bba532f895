//! Tags of any object.

use serde_json::{Value, json};

use super::{
    refusal::{bad, refused},
    touch,
};
use crate::{
    call::{Answer, Call, Outcome, told},
    table::{Table, items},
};

/// `…/tags` and `…/tags/{tag}`.
pub(super) fn answer(table: &mut Table, call: &Call, id: &str, tag: Option<&str>) -> Outcome {
    let Some(object) = table.get_mut(id) else {
        return Ok(Answer::empty(404));
    };
    let has = |tag: &str| items(&object["tags"]).iter().any(|one| one == tag);
    let missing = |tag: &str| refused(404, "TagNotFound", format!("Tag {tag} could not be found."));
    let answer = match (call.method.as_str(), tag) {
        ("GET", None) => return told("tags", object["tags"].clone()),
        ("GET", Some(tag)) if has(tag) => return Ok(Answer::empty(204)),
        ("GET", Some(tag)) => return Err(missing(tag)),
        ("PUT", None) => {
            let Some(tags) = call.body["tags"].as_array() else {
                return Err(bad("Invalid tags body"));
            };
            let mut kept: Vec<Value> = Vec::new();
            for tag in tags {
                if !kept.contains(tag) {
                    kept.push(tag.clone());
                }
            }
            object["tags"] = kept.into();
            Answer::new(200, json!({ "tags": object["tags"] }))
        }
        ("PUT", Some(tag)) => {
            if !has(tag)
                && let Some(tags) = object["tags"].as_array_mut()
            {
                tags.push(tag.into());
            }
            Answer::empty(201)
        }
        ("DELETE", None) => {
            object["tags"] = json!([]);
            Answer::empty(204)
        }
        ("DELETE", Some(tag)) if !has(tag) => return Err(missing(tag)),
        ("DELETE", Some(tag)) => {
            if let Some(tags) = object["tags"].as_array_mut() {
                tags.retain(|one| one != tag);
            }
            Answer::empty(204)
        }
        _ => return Ok(Answer::empty(405)),
    };
    touch(table, id);
    Ok(answer)
}
