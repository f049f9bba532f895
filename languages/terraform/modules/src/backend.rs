//! Derives the identity of a Terraform state from the settings of its backend.
//!
//! A stack stores the identity of its own backend, and `terraform_remote_state` looks up the stack
//! by that identity. An identity never contains credentials.

use std::path::{Component, Path, PathBuf};

use anneal_tf_eval::evaluate_constant;
use anneal_tf_syntax::{Block, Body, Expr};
use anneal_tf_value::Value;

const DEFAULT_WORKSPACE: &str = "default";
const DEFAULT_FILE: &str = "terraform.tfstate";

/// A state file in the `local` backend is identified by this prefix followed by the file's path.
pub const LOCAL_PREFIX: &str = "local:";

/// The location of a Terraform state: a backend type, its settings and a workspace.
pub struct Backend<'a> {
    pub kind: &'a str,
    /// An object. A nested `workspaces` block is an attribute of the object.
    pub settings: Value,
    pub workspace: &'a str,
}

impl<'a> Backend<'a> {
    /// Reads the arguments of a `terraform_remote_state` data source.
    pub fn of_data_source(arguments: &'a Value) -> Self {
        let text = |name| arguments.get(name).and_then(Value::as_str);
        Self {
            kind: text("backend").unwrap_or_default(),
            settings: arguments.get("config").cloned().unwrap_or_else(no_settings),
            workspace: text("workspace").unwrap_or(DEFAULT_WORKSPACE),
        }
    }

    /// Reads the `backend` or `cloud` block of a root module. An argument that is not a constant
    /// becomes an unknown value.
    pub fn of_block(block: Option<&'a Block>, workspace: &'a str) -> Self {
        let kind = |block: &'a Block| block.labels.first().unwrap_or(&block.kind).as_str();
        Self {
            kind: block.map_or("local", kind),
            settings: block.map_or_else(no_settings, |block| {
                settings(&block.body, &mut |_, expr| evaluate_constant(expr).ok())
            }),
            workspace,
        }
    }

    /// Returns a string that identifies the Terraform state in this backend, built from settings
    /// such as the bucket and the key. Returns an error message if the settings are insufficient.
    /// `location` is the path of the root module.
    pub fn identity(&self, location: &Path) -> Result<String, String> {
        let (required, workspace) = (|name| self.required(name), self.workspace);
        let or = |name, default| Ok::<_, String>(self.optional(name)?.unwrap_or(default));
        let parts = match self.kind {
            "local" => return Ok(Self::local_identity(&location.join(self.local_path()?))),
            "s3" | "oss" | "cos" => return self.bucket_object(),
            "remote" | "cloud" => return self.remote_workspace(),
            "http" => return self.http_address(),
            "pg" => return self.database_row(),
            "gcs" => [required("bucket")?, or("prefix", "")?.trim_matches('/'), ""],
            "azurerm" => [
                required("storage_account_name")?,
                required("container_name")?,
                required("key")?,
            ],
            "consul" => [or("address", "")?, or("datacenter", "")?, required("path")?],
            "kubernetes" => [
                or("host", or("config_context", "")?)?,
                or("namespace", "default")?,
                required("secret_suffix")?,
            ],
            "swift" => [required("container")?, or("state_name", "tfstate.tf")?, ""],
            _ => return Err("Anneal does not know this type of backend".to_owned()),
        };
        Ok(format!("{}:{}@{workspace}", self.kind, join(&parts)))
    }

    /// Returns the backend identity of a local state file: `local:` followed by the normalized
    /// path.
    pub fn local_identity(path: &Path) -> String {
        format!("{LOCAL_PREFIX}{}", normalized(path).display())
    }

    /// Returns the state file of the `local` backend.
    pub fn local_path(&self) -> Result<String, String> {
        if self.workspace == DEFAULT_WORKSPACE {
            return Ok(self.optional("path")?.unwrap_or(DEFAULT_FILE).to_owned());
        }
        let directory = self.optional("workspace_dir")?;
        let directory = directory.unwrap_or("terraform.tfstate.d");
        Ok(format!("{directory}/{}/{DEFAULT_FILE}", self.workspace))
    }

    /// Builds the identity of a state file in an object store such as S3. Uses the full object key,
    /// including any workspace prefix, because `terraform_remote_state` blocks often specify that
    /// key instead of setting `workspace`.
    fn bucket_object(&self) -> Result<String, String> {
        let is_default = self.workspace == DEFAULT_WORKSPACE;
        let (prefix, key) = match self.kind {
            "s3" if is_default => (None, Some(self.required("key")?)),
            "s3" => {
                let prefix = self.optional("workspace_key_prefix")?;
                (prefix.or(Some("env:")), Some(self.required("key")?))
            }
            "oss" => (
                self.optional("prefix")?.or(Some("env:")),
                self.optional("key")?,
            ),
            _ => (self.optional("prefix")?, self.optional("key")?),
        };
        let parts = [
            self.required("bucket")?,
            prefix.unwrap_or_default().trim_matches('/'),
            if is_default { "" } else { self.workspace },
            key.unwrap_or(DEFAULT_FILE),
        ];
        Ok(format!("{}:{}", self.kind, join(&parts)))
    }

    fn remote_workspace(&self) -> Result<String, String> {
        let workspaces = self.settings.get("workspaces");
        // In a `terraform_remote_state` data source, `workspaces` may be written as `[{ ... }]`
        // instead of `{ ... }`.
        let workspaces = workspaces.map(|it| it.items().first().unwrap_or(it));
        let name = match (setting(workspaces, "name")?, setting(workspaces, "prefix")?) {
            (Some(name), _) => name.to_owned(),
            (None, Some(prefix)) => format!("{prefix}{}", self.workspace),
            (None, None) if self.workspace != DEFAULT_WORKSPACE => self.workspace.to_owned(),
            (None, None) => return Err("`workspaces` has no `name`".to_owned()),
        };
        let host = self.optional("hostname")?.unwrap_or("app.terraform.io");
        Ok(format!(
            "remote:{host}/{}/{name}",
            self.required("organization")?
        ))
    }

    fn http_address(&self) -> Result<String, String> {
        let address = self.required("address")?;
        if address.contains('?') {
            // Reject a URL with a query string. The query cannot be dropped, because it may select
            // the state, and cannot be stored, because it may contain a token.
            Err("`address` has a query".to_owned())
        } else {
            Ok(format!("http:{}@{}", url_location(address), self.workspace))
        }
    }

    fn database_row(&self) -> Result<String, String> {
        let connection = self.required("conn_str")?;
        let keyword = |name: &str| {
            let mut pairs = connection.split_whitespace();
            pairs.find_map(|pair| pair.strip_prefix(name)).unwrap_or("")
        };
        let database = if connection.starts_with("postgres") {
            url_location(connection).to_owned()
        } else {
            join(&["host=", "port=", "dbname="].map(keyword))
        };
        let schema = self.optional("schema_name")?;
        let schema = schema.unwrap_or("terraform_remote_state");
        let table = self.optional("table_name")?.unwrap_or("states");
        Ok(format!("pg:{database}/{schema}/{table}@{}", self.workspace))
    }

    pub fn optional(&self, name: &str) -> Result<Option<&str>, String> {
        setting(Some(&self.settings), name)
    }

    pub fn required(&self, name: &str) -> Result<&str, String> {
        self.optional(name)?
            .ok_or_else(|| format!("`{name}` is not set"))
    }
}

fn setting<'v>(object: Option<&'v Value>, name: &str) -> Result<Option<&'v str>, String> {
    let value = object
        .and_then(|it| it.get(name))
        .filter(|it| !it.is_null());
    let not_text = || format!("`{name}` is not a constant string");
    value.map(|it| it.as_str().ok_or_else(not_text)).transpose()
}

fn no_settings() -> Value {
    Value::object::<&str>([])
}

/// Converts the body of a backend block to an object. `evaluate` receives the name and the
/// expression of each argument, and returns `None` if the value is unknown.
pub fn settings(body: &Body, evaluate: &mut dyn FnMut(&str, &Expr) -> Option<Value>) -> Value {
    let labels = |name: &str| (name == "workspaces").then_some(0);
    let content = body.content(labels, &mut Vec::new());
    let mut entries = Vec::new();
    for attribute in &content.attributes {
        let name = attribute.name.as_str();
        let value = evaluate(name, &attribute.expr);
        entries.push((name, value.unwrap_or_else(Value::dynamic)));
    }
    for block in &content.blocks {
        entries.push((block.kind.as_str(), settings(&block.body, evaluate)));
    }
    Value::object(entries)
}

fn join(parts: &[&str]) -> String {
    let parts = parts.iter().copied().filter(|part| !part.is_empty());
    parts.collect::<Vec<_>>().join("/")
}

/// Returns the host and the path of a URL.
pub fn url_location(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |it| it.1);
    let rest = rest.split_once('?').map_or(rest, |it| it.0);
    let authority = &rest[..rest.find('/').unwrap_or(rest.len())];
    &rest[authority.rfind('@').map_or(0, |at| at + 1)..]
}

/// Normalizes a path without accessing the file system: `./a/../b` becomes `b`. A leading `..` is
/// kept.
pub fn normalized(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if result.file_name().is_some() => _ = result.pop(),
            _ => result.push(component),
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use anneal_tf_syntax::{Source, parse_file};

    use super::*;

    fn identity(block: &str, workspace: &str) -> Result<String, String> {
        let (body, mut diagnostics) = parse_file(&Source::new("main.tf", block.replace(';', "\n")));
        let content = body.content(|_| None, &mut diagnostics);
        assert!(diagnostics.is_empty(), "{block}: {diagnostics:?}");
        Backend::of_block(content.blocks.first(), workspace).identity(Path::new("repo/net"))
    }

    #[test]
    fn identity_names_the_state_without_credentials() {
        let s3 = r#"backend "s3" {;bucket = "b";key = "k";secret_key = "hunter2";}"#;
        let cloud = r#"cloud {;organization = "o";workspaces { name = "w" };}"#;
        let remote = r#"backend "remote" {;organization = "o";workspaces { prefix = "net-" };}"#;
        for (block, workspace, expected) in [
            ("", "default", "local:repo/net/terraform.tfstate"),
            (
                "",
                "a",
                "local:repo/net/terraform.tfstate.d/a/terraform.tfstate",
            ),
            (
                r#"backend "local" { path = "../x" }"#,
                "default",
                "local:repo/x",
            ),
            (s3, "default", "s3:b/k"),
            (s3, "prod", "s3:b/env:/prod/k"),
            (
                r#"backend "gcs" {;bucket = "b";prefix = "p/";}"#,
                "a",
                "gcs:b/p@a",
            ),
            (cloud, "default", "remote:app.terraform.io/o/w"),
            (remote, "a", "remote:app.terraform.io/o/net-a"),
            (
                r#"backend "http" { address = "https://u:hunter2@h/s" }"#,
                "default",
                "http:h/s@default",
            ),
            (
                r#"backend "pg" { conn_str = "postgres://u:hunter2@h/d?password=hunter2" }"#,
                "a",
                "pg:h/d/terraform_remote_state/states@a",
            ),
            (
                r#"backend "pg" { conn_str = "password=hunter2 host=h dbname=d" }"#,
                "a",
                "pg:h/d/terraform_remote_state/states@a",
            ),
        ] {
            assert_eq!(
                identity(block, workspace).as_deref(),
                Ok(expected),
                "{block}"
            );
        }
    }

    #[test]
    fn incomplete_settings_identify_no_state() {
        for (block, reason) in [
            (r#"backend "s3" { key = "k" }"#, "`bucket` is not set"),
            (
                r#"backend "gcs" {;bucket = "b";prefix = var.p;}"#,
                "`prefix` is not a constant string",
            ),
            (
                r#"backend "http" { address = "https://h/s?token=hunter2" }"#,
                "`address` has a query",
            ),
        ] {
            assert_eq!(identity(block, "default").unwrap_err(), reason);
        }
    }
}
