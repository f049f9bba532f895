//! Handlers that describe the API versions, template versions, template functions and engines.

use anneal_proto::v1;
use anneal_template as template;
use axum::{extract::Request, http::StatusCode, response::Response};
use serde_json::{Value, json};

use crate::{
    address::link,
    call::{ApiResult, Call, json_response, origin, wrapped_response},
    failure::ApiError,
    formatting::non_empty_or,
};

/// Prefix of a HOT version name.
const HOT_VERSION_PREFIX: &str = "heat_template_version.";
/// Descriptions of the HOT functions.
const HOT_DESCRIPTIONS: &[(&str, &str)] = &[
    ("and", "Returns true if all conditions are true."),
    (
        "contains",
        "Returns true if a list or string contains a value.",
    ),
    ("digest", "Computes the digest of a string."),
    ("equals", "Returns true if two values are equal."),
    ("filter", "Removes the given values from a list."),
    ("get_attr", "Returns an attribute of a resource."),
    // Heat's API conformance tests match on this description.
    ("get_file", "A function for including a file inline."),
    ("get_param", "Returns the value of a parameter."),
    (
        "get_resource",
        "Returns the ID of a resource, usually its physical ID.",
    ),
    ("if", "Chooses between two values based on a condition."),
    ("list_concat", "Concatenates lists."),
    (
        "list_concat_unique",
        "Concatenates lists and removes duplicates.",
    ),
    ("list_join", "Joins the items of lists into a string."),
    ("make_url", "Builds a URL from its components."),
    ("map_merge", "Merges maps."),
    ("map_replace", "Replaces keys and values in a map."),
    ("not", "Negates a condition."),
    ("or", "Returns true if any condition is true."),
    (
        "repeat",
        "Expands a template for each item of the given lists.",
    ),
    (
        "resource_facade",
        "Returns the metadata, deletion_policy or update_policy of the parent resource.",
    ),
    ("str_replace", "Replaces placeholders in a string."),
    (
        "str_replace_strict",
        "Replaces placeholders in a string. Fails if a placeholder is not found in the string.",
    ),
    (
        "str_replace_vstrict",
        "Replaces placeholders in a string. Fails if a placeholder is not found in the string or \
         has an empty value.",
    ),
    ("str_split", "Splits a string into a list."),
    ("yaql", "Evaluates a YAQL expression."),
];

/// The HOT version that introduced each function; unlisted functions date from the first version.
/// Used only for listings, because the compiler accepts every function in every version.
const INTRODUCED_IN: &[(&str, &[&str])] = &[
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
/// CloudFormation functions that early HOT versions included, grouped by the last version that
/// supported them.
const LAST_SUPPORTED_IN: &[(&str, &[&str])] = &[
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

/// Descriptions of the CloudFormation functions.
const CFN_DESCRIPTIONS: &[(&str, &str)] = &[
    ("Fn::Base64", "Returns a string unchanged."),
    ("Fn::FindInMap", "Looks up a value in a mapping."),
    ("Fn::GetAZs", "Returns the availability zones."),
    ("Fn::GetAtt", "Returns an attribute of a resource."),
    ("Fn::If", "Chooses between two values based on a condition."),
    ("Fn::Join", "Joins the items of a list into a string."),
    (
        "Fn::MemberListToMap",
        "Converts a list of key-value pairs into a map.",
    ),
    ("Fn::Replace", "Replaces placeholders in a string."),
    (
        "Fn::ResourceFacade",
        "Returns the metadata, deletion_policy or update_policy of the parent resource.",
    ),
    ("Fn::Select", "Selects an item from a list or map."),
    ("Fn::Split", "Splits a string into a list."),
    (
        "Ref",
        "Returns the value of a parameter or the reference id of a resource.",
    ),
];

/// Handles `GET /`, which lists the API versions.
pub(crate) async fn api_versions(request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let address = format!("{}/v1/", origin(&parts));
    let version = json!({ "id": "v1.0", "status": "CURRENT", "links": [link("self", &address)] });
    json_response(
        StatusCode::MULTIPLE_CHOICES,
        &json!({ "versions": [version] }),
    )
}

/// Handles `GET /template_versions`.
pub(crate) async fn template_versions(call: Call) -> ApiResult {
    call.authenticate().await?;
    let render =
        |version: String, kind: &str| json!({ "version": version, "type": kind, "aliases": [] });
    let cfn = template::legacy_versions().iter();
    let cfn = cfn.map(|version| render(cfn_version_name(version), "cfn"));
    let hot = template::versions().iter();
    let hot = hot.map(|version| render(format!("{HOT_VERSION_PREFIX}{version}"), "hot"));
    wrapped_response("template_versions", cfn.chain(hot).collect::<Vec<Value>>())
}

/// Handles `GET /template_versions/{version}/functions`.
pub(crate) async fn functions(call: Call) -> ApiResult {
    call.authenticate().await?;
    let requested = call.path_param("version");
    let version = requested
        .strip_prefix(HOT_VERSION_PREFIX)
        .unwrap_or(requested);
    let mut cfn = template::legacy_versions().iter();
    if cfn.any(|version| cfn_version_name(version) == requested) {
        let functions = template::legacy_functions().iter();
        let rendered = functions
            .map(|name| json!({ "functions": name, "description": cfn_description(name) }));
        return wrapped_response("template_functions", rendered.collect::<Vec<Value>>());
    }
    if !template::versions().contains(&version) {
        let text = format!("Template with version {requested} not found");
        return Err(ApiError::new(StatusCode::NOT_FOUND, "NotFound", text));
    }
    // Condition functions are listed only on request.
    let with_conditions = call.bool_param("with_condition_func")?;
    let condition_functions = template::condition_functions().filter(|_| with_conditions);
    let all = template::functions().chain(condition_functions);
    let available = all.filter(|name| is_available_in(name, version));
    let rendered = available.chain(legacy_functions(version)).map(|name| {
        let description = non_empty_or(hot_description(name), cfn_description(name));
        json!({ "functions": name, "description": description })
    });
    wrapped_response("template_functions", rendered.collect::<Vec<Value>>())
}

/// Returns whether `version` is the same as or newer than `other`.
fn is_at_least(version: &str, other: &str) -> bool {
    let position = |wanted| {
        template::versions()
            .iter()
            .position(|candidate| *candidate == wanted)
    };
    position(version) >= position(other)
}

/// Returns whether the HOT function `name` is available in `version`.
fn is_available_in(name: &str, version: &str) -> bool {
    let since = INTRODUCED_IN
        .iter()
        .find(|(_, names)| names.contains(&name));
    since.is_none_or(|(since, _)| is_at_least(version, since))
}

/// Returns the CloudFormation functions that the given HOT version still included.
fn legacy_functions(version: &str) -> impl Iterator<Item = &'static str> {
    let available = LAST_SUPPORTED_IN
        .iter()
        .filter(|(until, _)| is_at_least(until, version));
    available.flat_map(|(_, names)| names.iter().copied())
}

/// Formats the name of a CloudFormation template version, such as
/// `HeatTemplateFormatVersion.2012-12-12`.
fn cfn_version_name((key, version): &(&str, &str)) -> String {
    format!("{key}.{version}")
}

fn cfn_description(name: &str) -> &'static str {
    let found = CFN_DESCRIPTIONS.iter().find(|(known, _)| *known == name);
    found.map_or("", |(_, description)| description)
}

fn hot_description(name: &str) -> &'static str {
    let found = HOT_DESCRIPTIONS.iter().find(|(known, _)| *known == name);
    found.map_or("", |(_, description)| description)
}

/// Handles `GET /build_info`.
pub(crate) async fn build_info(call: Call) -> ApiResult {
    call.authenticate().await?;
    let revision = json!({ "revision": env!("CARGO_PKG_VERSION") });
    let body = json!({ "api": revision, "engine": revision });
    Ok(json_response(StatusCode::OK, &body))
}

/// Handles `GET /services`, which lists the engines. Requires a cluster administrator.
pub(crate) async fn services(call: Call) -> ApiResult {
    let message = "You are not authorized to complete this action.";
    call.require_cluster_admin(message).await?;
    let engines = call
        .member
        .cluster()
        .engines(v1::MembersRequest::default())
        .await?;
    let rendered = engines.into_inner().engines.into_iter().map(|engine| {
        let status = if engine.lease == "live" { "up" } else { "down" };
        json!({
            "id": call.uids.encode(engine.member_id, engine.incarnation),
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
    wrapped_response("services", rendered.collect::<Vec<Value>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_lists_its_own_functions() {
        let functions_of = |version: &str| -> Vec<&str> {
            let available = template::functions().filter(|name| is_available_in(name, version));
            available.chain(legacy_functions(version)).collect()
        };
        let mut kilo = functions_of("2015-04-30");
        kilo.sort_unstable();
        let expected = "Fn::Select digest get_attr get_file get_param get_resource list_join repeat resource_facade str_replace";
        assert_eq!(kilo.join(" "), expected);
        assert_eq!(functions_of("2013-05-23").len(), 16);
        assert!(
            functions_of("newton").contains(&"yaql") && !functions_of("newton").contains(&"filter")
        );
        assert!(
            functions_of("wallaby")
                .into_iter()
                .eq(template::functions())
        );
        let newer = INTRODUCED_IN.iter().flat_map(|(_, names)| names.iter());
        let mut unknown = newer.filter(|name| hot_description(name).is_empty());
        assert_eq!(unknown.next(), None);
    }

    #[test]
    fn every_function_is_described() {
        for name in template::functions().chain(template::condition_functions()) {
            assert_ne!(hot_description(name), "", "{name}");
        }
        for name in template::legacy_functions() {
            assert_ne!(cfn_description(name), "", "{name}");
        }
    }
}
