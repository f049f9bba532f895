//! Lists of volumes and snapshots: filters and pages.

use serde_json::{Value, json};

use crate::{
    call::{Answer, Call},
    table::{text, written},
    world::compute::refusal::{bad, refused},
};

/// What a query says that is no filter.
const MANNERS: [&str; 8] = [
    "all_tenants",
    "limit",
    "marker",
    "offset",
    "sort",
    "sort_key",
    "sort_dir",
    "with_count",
];

/// The objects that the caller asks for, the newest first.
pub(super) fn chosen<'a>(
    call: &Call,
    objects: impl DoubleEndedIterator<Item = &'a Value>,
) -> Vec<&'a Value> {
    let everybody = call.who.admin && call.asked("all_tenants").is_some_and(|word| word != "0");
    let mine = |object: &&Value| everybody || object["project_id"] == call.who.project.as_str();
    let matches = |object: &&Value| {
        call.query
            .iter()
            .all(|(name, wanted)| is(object, name, wanted))
    };
    objects.rev().filter(mine).filter(matches).collect()
}

fn is(object: &Value, name: &str, wanted: &str) -> bool {
    if MANNERS.contains(&name) {
        return true;
    }
    if name == "metadata" {
        let pairs = wanted.trim_matches(['{', '}']).split(',');
        let mut pairs = pairs.filter_map(|pair| pair.split_once(':'));
        let clean = |word: &str| word.trim().trim_matches(['\'', '"']).to_owned();
        return pairs.all(|(key, value)| object["metadata"][clean(key)] == clean(value));
    }
    if let Some(name) = name.strip_suffix('~') {
        return text(&object[name]).contains(wanted);
    }
    let name = if name == "display_name" { "name" } else { name };
    match &object[name] {
        Value::Bool(flag) => flag.to_string() == wanted.to_lowercase(),
        Value::Null => object.get(name).is_none(),
        other => written(other) == wanted,
    }
}

/// One page, with the link to the next.
pub(super) fn page(
    call: &Call,
    url: &str,
    many: &str,
    objects: Vec<&Value>,
    show: impl Fn(&Value) -> Value,
) -> Result<Answer, Box<Answer>> {
    let count = objects.len();
    let number = |name: &str| match call.asked(name).map(str::parse::<usize>) {
        None => Ok(None),
        Some(Ok(number)) => Ok(Some(number)),
        Some(Err(_)) => Err(bad(format!("{name} param must be an integer"))),
    };
    let mut start = number("offset")?.unwrap_or(0);
    if let Some(marker) = call.asked("marker") {
        let at = objects.iter().position(|object| object["id"] == marker);
        start +=
            1 + at.ok_or_else(|| refused(404, format!("Volume {marker} could not be found.")))?;
    }
    let limit = number("limit")?.unwrap_or(1000);
    let page: Vec<&Value> = objects.into_iter().skip(start).take(limit).collect();
    let mut body = json!({ many: page.iter().map(|object| show(object)).collect::<Value>() });
    if let Some(last) = page.last()
        && page.len() == limit
    {
        let rest = call.query_after(text(&last["id"]));
        let href = format!("{url}/volume/{}?{rest}", call.path.join("/"));
        body[format!("{many}_links")] = json!([{ "rel": "next", "href": href }]);
    }
    if call.version >= 45
        && call
            .asked("with_count")
            .is_some_and(|word| word.eq_ignore_ascii_case("true"))
    {
        body["count"] = count.into();
    }
    Ok(Answer::new(200, body))
}
