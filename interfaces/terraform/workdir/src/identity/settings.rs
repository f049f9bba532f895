//! Selects the settings of a backend that identify a state, and removes credentials from them.

use std::collections::BTreeMap;

use anneal_tf_modules::backend::url_location;
use anneal_tf_value::{Type, Value, convert};

use super::digest;

/// Identifying settings by name. The name of a nested setting contains a dot.
pub(super) type Settings = BTreeMap<String, String>;

/// The names of a setting, and of the environment variables that supply its default value.
type Setting = (&'static str, &'static [&'static str]);

const BUCKET: Setting = ("bucket", &[]);
const PREFIX: Setting = ("prefix", &[]);
const KEY: Setting = ("key", &[]);

/// Returns the identifying settings of a type of backend, from the most general to the most
/// specific. The result is empty for an unknown type.
pub(super) fn identifying(kind: &str) -> &'static [Setting] {
    match kind {
        "local" => &[("workspace_dir", &[]), ("path", &[])],
        "s3" => &[
            (
                "endpoint",
                &["AWS_ENDPOINT_URL_S3", "AWS_S3_ENDPOINT", "AWS_ENDPOINT_URL"],
            ),
            ("endpoints.s3", &[]),
            BUCKET,
            ("workspace_key_prefix", &[]),
            KEY,
        ],
        "oss" | "cos" => &[BUCKET, PREFIX, KEY],
        "gcs" => &[BUCKET, PREFIX],
        "azurerm" => &[("storage_account_name", &[]), ("container_name", &[]), KEY],
        "swift" => &[("container", &[]), ("state_name", &[])],
        "consul" => &[
            ("address", &["CONSUL_HTTP_ADDR"]),
            ("datacenter", &[]),
            ("path", &[]),
        ],
        "kubernetes" => &[
            ("host", &["KUBE_HOST"]),
            ("config_path", &["KUBE_CONFIG_PATH", "KUBE_CONFIG_PATHS"]),
            ("config_context", &["KUBE_CTX"]),
            ("namespace", &["KUBE_NAMESPACE"]),
            ("secret_suffix", &[]),
        ],
        "pg" => &[
            ("libpq.host", &["PGHOST"]),
            ("libpq.port", &["PGPORT"]),
            ("libpq.dbname", &["PGDATABASE"]),
            ("conn_str", &["PG_CONN_STR"]),
            ("table_name", &["PG_TABLE_NAME"]),
            ("schema_name", &["PG_SCHEMA_NAME"]),
        ],
        "http" => &[("address", &["TF_HTTP_ADDRESS"])],
        "remote" => &[
            ("hostname", &[]),
            ("organization", &[]),
            ("workspaces.prefix", &[]),
            ("workspaces.name", &[]),
        ],
        "cloud" => &[
            ("hostname", &["TF_CLOUD_HOSTNAME"]),
            ("organization", &["TF_CLOUD_ORGANIZATION"]),
            ("workspaces.name", &[]),
        ],
        _ => &[],
    }
}

/// Returns whether an argument, at any depth, is or contains an identifying setting.
pub(super) fn is_identifying(kind: &str, argument: &str) -> bool {
    let mut settings = identifying(kind).iter();
    settings.any(|(name, _)| name.split('.').any(|part| part == argument))
}

/// Returns the identifying settings that `object` sets. The value is `None` if a setting is
/// unknown, sensitive or not a string.
pub(super) fn extract(kind: &str, object: &Value) -> BTreeMap<&'static str, Option<String>> {
    let read = |&(name, _): &Setting| {
        let mut value = object.clone();
        for part in name.split('.') {
            if value.is_known() {
                // Terraform's own record stores a nested block as a list.
                let parent = value.items().first().unwrap_or(&value);
                value = parent.get(part)?.clone().with_marks(value.marks());
            }
        }
        let text = convert(&value, &Type::String).ok();
        let text = text.as_ref().filter(|_| !value.contains_marks());
        let text = text.and_then(Value::as_str);
        (!value.is_null()).then(|| (name, text.map(|text| without_credentials(name, text))))
    };
    identifying(kind).iter().filter_map(read).collect()
}

/// Returns the part of a setting's value that may be stored and printed.
pub(super) fn without_credentials(name: &str, text: &str) -> String {
    match name {
        "conn_str" if !text.contains("://") => {
            let words = text.split('=').map(str::trim).collect::<Vec<_>>().join("=");
            keep(words.split_whitespace(), selects_database).join(" ")
        }
        // A password may contain an unescaped `/`, which would end the URL's authority.
        "conn_str" => match text.split_once("://").zip(text.rsplit_once('@')) {
            Some(((scheme, _), (user, rest))) if !user.contains('?') => {
                url(&format!("{scheme}://{rest}"), selects_database)
            }
            _ => url(text, selects_database),
        },
        "address" | "host" | "endpoint" | "endpoints.s3" => url(text, |name| !is_credential(name)),
        _ => text.to_owned(),
    }
}

/// Returns a URL without its user and its query, followed by a digest of the query parameters that
/// `selects` accepts. Such a parameter may select the state, but may also be a secret.
fn url(text: &str, selects: fn(&str) -> bool) -> String {
    let scheme = text
        .find("://")
        .map_or("", |end| &text[..end + "://".len()]);
    let location = format!("{scheme}{}", url_location(text));
    let query = text.split_once('?').unwrap_or_default().1;
    match &keep(query.split('&'), selects)[..] {
        [] => location,
        parameters => format!("{location}#{}", digest(parameters)),
    }
}

/// Returns the sorted `NAME=VALUE` pairs whose name `selects` accepts.
fn keep<'a>(pairs: impl Iterator<Item = &'a str>, selects: fn(&str) -> bool) -> Vec<&'a str> {
    let is_kept = |pair: &&str| !pair.is_empty() && pair.split('=').next().is_some_and(selects);
    let mut kept: Vec<_> = pairs.filter(is_kept).collect();
    kept.sort_unstable();
    kept
}

fn selects_database(name: &str) -> bool {
    matches!(name, "host" | "port" | "dbname")
}

fn is_credential(name: &str) -> bool {
    let name = name.to_lowercase().replace(['_', '-'], "");
    let suffixes = [
        "token",
        "secret",
        "password",
        "sig",
        "signature",
        "apikey",
        "accesskey",
    ];
    suffixes.iter().any(|suffix| name.ends_with(suffix))
}

/// Converts `settings` to the object that a backend block would evaluate to.
pub(super) fn to_object(settings: &Settings) -> Value {
    let entries = |prefix: &'static str| {
        let settings = settings.iter();
        settings
            .filter_map(move |(name, text)| Some((name.strip_prefix(prefix)?, Value::string(text))))
    };
    let workspaces = ("workspaces", Value::object(entries("workspaces.")));
    Value::object(entries("").chain([workspaces]))
}
