//! Which versions and functions there are, of the API and of the template language.

use anneal_proto::v1;
use anneal_template as template;
use axum::{extract::Request, http::StatusCode, response::Response};
use serde_json::{Value, json};

use crate::{
    address::link,
    call::{Answer, Call, answer, found, origin},
    failure::Failure,
    words::or,
};

/// What begins the name of a version.
const HOT: &str = "heat_template_version.";
/// What each function does.
const DESCRIBED: &[(&str, &str)] = &[
    ("and", "Whether all of its conditions hold."),
    ("contains", "Whether a value is in a list or text."),
    ("digest", "The digest of a text."),
    ("equals", "Whether two values are the same."),
    ("filter", "A list without certain values."),
    ("get_attr", "An attribute of a resource."),
    ("get_file", "The content of a file."),
    ("get_param", "The value of a parameter."),
    ("get_resource", "The reference id of a resource."),
    ("if", "One of two values, as a condition says."),
    ("list_concat", "Several lists as one."),
    (
        "list_concat_unique",
        "Several lists as one, each item once.",
    ),
    ("list_join", "The items of lists as one text."),
    ("make_url", "A URL made of its parts."),
    ("map_merge", "Several maps as one."),
    ("map_replace", "A map with other keys and values."),
    ("not", "Whether a condition does not hold."),
    ("or", "Whether one of its conditions holds."),
    ("repeat", "A template for each item of lists."),
    (
        "resource_facade",
        "What the parent template says beside the properties.",
    ),
    ("str_replace", "A text with values in place of words."),
    (
        "str_replace_strict",
        "The same, where each word must occur.",
    ),
    (
        "str_replace_vstrict",
        "The same, where no value may be empty either.",
    ),
    ("str_split", "A text as a list."),
    ("yaql", "What a YAQL expression gives."),
];

/// Which version of the language each function came with, but for those that the first one had. All are taken in every version.
const SINCE: &[(&str, &[&str])] = &[
    ("2015-04-30", &["digest", "repeat"]),
    ("2015-10-15", &["str_split"]),
    ("2016-04-08", &["map_merge"]),
    (
        "2016-10-14",
        &["and", "equals", "if", "map_replace", "not", "or", "yaql"],
    ),
    ("2017-02-24", &["filter", "str_replace_strict"]),
    (
        "2017-09-01",
        &[
            "contains",
            "list_concat",
            "list_concat_unique",
            "make_url",
            "str_replace_vstrict",
        ],
    ),
];
/// Functions of CloudFormation's that the first version of the language had, and the last version that had them.
const UNTIL: &[(&str, &[&str])] = &[
    (
        "2013-05-23",
        &[
            "Fn::Base64",
            "Fn::GetAZs",
            "Fn::Join",
            "Fn::MemberListToMap",
            "Fn::Replace",
            "Fn::ResourceFacade",
            "Fn::Split",
            "Ref",
        ],
    ),
    ("2015-04-30", &["Fn::Select"]),
];

/// What each function of CloudFormation's does.
const OLDER: &[(&str, &str)] = &[
    ("Fn::Base64", "A text as it is."),
    ("Fn::FindInMap", "A value of a mapping."),
    ("Fn::GetAZs", "The availability zones."),
    ("Fn::GetAtt", "An attribute of a resource."),
    ("Fn::If", "One of two values, as a condition says."),
    ("Fn::Join", "The items of a list as one text."),
    ("Fn::MemberListToMap", "A list of pairs as a map."),
    ("Fn::Replace", "A text with values in place of words."),
    (
        "Fn::ResourceFacade",
        "What the parent template says beside the properties.",
    ),
    ("Fn::Select", "An item of a list or map."),
    ("Fn::Split", "A text as a list."),
    ("Ref", "A parameter's value, or a resource's reference id."),
];

/// `GET /`: which versions of the API there are.
pub(crate) async fn api_versions(request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let address = format!("{}/v1/", origin(&parts));
    let version = json!({ "id": "v1.0", "status": "CURRENT", "links": [link("self", &address)] });
    answer(
        StatusCode::MULTIPLE_CHOICES,
        &json!({ "versions": [version] }),
    )
}

/// `GET /template_versions`.
pub(crate) async fn template_versions(call: Call) -> Answer {
    call.authenticate().await?;
    let shown =
        |version: String, kind: &str| json!({ "version": version, "type": kind, "aliases": [] });
    let older = template::older_versions().iter();
    let older = older.map(|version| shown(older_name(version), "cfn"));
    let hot = template::versions().iter();
    let hot = hot.map(|version| shown(format!("{HOT}{version}"), "hot"));
    found(
        "template_versions",
        older.chain(hot).collect::<Vec<Value>>(),
    )
}

/// `GET /template_versions/{version}/functions`.
pub(crate) async fn functions(call: Call) -> Answer {
    call.authenticate().await?;
    let asked = call.name("version");
    let version = asked.strip_prefix(HOT).unwrap_or(asked);
    let mut older = template::older_versions().iter();
    if older.any(|version| older_name(version) == asked) {
        let functions = template::older_functions().iter();
        let shown = functions
            .map(|name| json!({ "functions": name, "description": older_described(name) }));
        return found("template_functions", shown.collect::<Vec<Value>>());
    }
    if !template::versions().contains(&version) {
        let text = format!("Template with version {asked} not found");
        return Err(Failure::new(StatusCode::NOT_FOUND, "NotFound", text));
    }
    // Those of conditions come only if they are asked for.
    let with_conditions = call.flag("with_condition_func")?;
    let of_conditions = template::condition_functions().filter(|_| with_conditions);
    let all = template::functions().chain(of_conditions);
    let had = all.filter(|name| is_of(name, version));
    let shown = had.chain(had_until(version)).map(|name| {
        let does = or(described(name), older_described(name));
        json!({ "functions": name, "description": does })
    });
    found("template_functions", shown.collect::<Vec<Value>>())
}

/// Whether a version comes after another one, or is the same.
fn is_from(version: &str, other: &str) -> bool {
    let place = |wanted| template::versions().iter().position(|it| *it == wanted);
    place(version) >= place(other)
}

/// Whether a version of the language had a function.
fn is_of(name: &str, version: &str) -> bool {
    let since = SINCE.iter().find(|(_, names)| names.contains(&name));
    since.is_none_or(|(since, _)| is_from(version, since))
}

/// CloudFormation's functions that a version of the language still had.
fn had_until(version: &str) -> impl Iterator<Item = &'static str> {
    let had = UNTIL.iter().filter(|(until, _)| is_from(until, version));
    had.flat_map(|(_, names)| names.iter().copied())
}

/// `HeatTemplateFormatVersion.2012-12-12`.
fn older_name((key, version): &(&str, &str)) -> String {
    format!("{key}.{version}")
}

/// What a function of CloudFormation's does.
fn older_described(name: &str) -> &'static str {
    let found = OLDER.iter().find(|(known, _)| *known == name);
    found.map_or("", |(_, does)| does)
}

fn described(name: &str) -> &'static str {
    let found = DESCRIBED.iter().find(|(known, _)| *known == name);
    found.map_or("", |(_, does)| does)
}

/// `GET /build_info`.
pub(crate) async fn build_info(call: Call) -> Answer {
    call.authenticate().await?;
    let revision = json!({ "revision": env!("CARGO_PKG_VERSION") });
    let body = json!({ "api": revision, "engine": revision });
    Ok(answer(StatusCode::OK, &body))
}

/// `GET /services`: the engines, for whoever administers them.
pub(crate) async fn services(call: Call) -> Answer {
    let refusal = "You are not authorized to complete this action.";
    call.administers_all(refusal).await?;
    let engines = call
        .member
        .cluster()
        .engines(v1::MembersRequest::default())
        .await?;
    let shown = engines.into_inner().engines.into_iter().map(|engine| {
        let status = if engine.lease == "live" { "up" } else { "down" };
        json!({
            "id": call.uids.write(engine.member_id, engine.incarnation),
            "engine_id": engine.member_id.to_string(),
            "binary": "anneal",
            "host": engine.host_id,
            "hostname": engine.address,
            "topic": "engine",
            "status": status,
            "report_interval": null,
            "created_at": null,
            "updated_at": null,
            "deleted_at": null,
        })
    });
    found("services", shown.collect::<Vec<Value>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_has_its_functions() {
        let of = |version: &str| -> Vec<&str> {
            let had = template::functions().filter(|name| is_of(name, version));
            had.chain(had_until(version)).collect()
        };
        let mut kilo = of("2015-04-30");
        kilo.sort_unstable();
        let expected = "Fn::Select digest get_attr get_file get_param get_resource list_join repeat resource_facade str_replace";
        assert_eq!(kilo.join(" "), expected);
        assert_eq!(of("2013-05-23").len(), 16);
        assert!(of("newton").contains(&"yaql") && !of("newton").contains(&"filter"));
        assert!(of("wallaby").into_iter().eq(template::functions()));
        let newer = SINCE.iter().flat_map(|(_, names)| names.iter());
        let mut unknown = newer.filter(|name| described(name).is_empty());
        assert_eq!(unknown.next(), None);
    }

    #[test]
    fn every_function_is_described() {
        for name in template::functions().chain(template::condition_functions()) {
            assert_ne!(described(name), "", "{name}");
        }
        for name in template::older_functions() {
            assert_ne!(older_described(name), "", "{name}");
        }
    }
}
