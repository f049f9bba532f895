//! The settings of a cloud, as a flat map from the key names of `clouds.yaml` to strings.
//!
//! The `openstack` command accepts a login setting both under `auth` and at the top level of an
//! entry, so this module does not distinguish the two.

use std::collections::BTreeMap;

use anneal_provider_core::Sandbox;
use serde_json::Value;

use crate::cloud::service::Service;

pub(crate) const REGION: &str = "region_name";

/// Deprecated key names and their replacements.
const ALIASES: [(&str, &str); 4] = [
    ("tenant_name", "project_name"),
    ("tenant_id", "project_id"),
    ("auth_token", "token"),
    ("auth_plugin", "auth_type"),
];

/// Keys that identify a user and prove that identity.
const IDENTITY_KEYS: [&str; 22] = [
    "auth_type",
    "auth_methods",
    "auth_url",
    "user_id",
    "username",
    "user_domain_id",
    "user_domain_name",
    "password",
    "passcode",
    "token",
    "application_credential_id",
    "application_credential_name",
    "application_credential_secret",
    "identity_provider",
    "protocol",
    "client_id",
    "client_secret",
    "access_token",
    "access_token_type",
    "access_token_endpoint",
    "discovery_endpoint",
    "openid_scope",
];

/// Keys that select the scope of a token.
const SCOPE_KEYS: [&str; 8] = [
    "project_id",
    "project_name",
    "project_domain_id",
    "project_domain_name",
    "domain_id",
    "domain_name",
    "system_scope",
    "trust_id",
];

/// Connection settings for which an `OS_*` variable overrides `clouds.yaml`. The same applies to
/// `IDENTITY_KEYS` and `SCOPE_KEYS`.
const CONNECTION_KEYS: [&str; 7] = [
    REGION,
    "api_timeout",
    "interface",
    "cacert",
    "cert",
    "key",
    "default_domain",
];

/// Pairs of keys that refer to the same object by ID and by name. Logins prefer the ID.
const REFERENCES: [(&str, &str); 4] = [
    ("project_id", "project_name"),
    ("user_id", "username"),
    ("project_domain_id", "project_domain_name"),
    ("user_domain_id", "user_domain_name"),
];

/// Cloud settings, either from a single source such as `clouds.yaml` or merged from all sources.
/// Does not implement `Debug`, because the values include secrets.
#[derive(Clone, Default)]
pub(crate) struct Settings {
    /// The cloud's name in messages.
    pub(crate) label: Option<String>,
    /// The secrets and host access rules of the Anneal namespace on whose behalf the login is
    /// performed.
    pub(crate) sandbox: Sandbox,
    /// Whether these are the settings of Anneal's service user, which acts for other users through
    /// Keystone trusts. If so, all file paths in the settings come from the engine's administrator,
    /// not from a template.
    pub(crate) is_trustee: bool,
    /// A user's token, to be used instead of logging in as the service user.
    pub(crate) user_token: Option<String>,
    values: BTreeMap<String, String>,
}

impl Settings {
    /// Reads an entry of `clouds.yaml` or a provider configuration.
    pub(crate) fn from_json(entry: &Value) -> Self {
        let maps = [&entry["auth"], entry].into_iter();
        let pairs = maps.filter_map(Value::as_object).flatten();
        Self::from_pairs(pairs.filter_map(|(key, value)| Some((key.clone(), text(value)?))))
    }

    /// Builds settings from key-value pairs, translating deprecated keys to their current names.
    /// Empty values count as unset.
    pub(super) fn from_pairs(pairs: impl Iterator<Item = (String, String)>) -> Self {
        let mut values = BTreeMap::new();
        for (key, value) in pairs.filter(|(_, value)| !value.is_empty()) {
            let key = key.replace('-', "_");
            let alias = ALIASES.iter().find(|(old, _)| *old == key);
            let current = match (alias, key.strip_suffix("endpoint_type")) {
                (Some((_, current)), _) => (*current).to_owned(),
                (None, Some(service)) => format!("{service}interface"),
                (None, None) if key == "scope" => "openid_scope".to_owned(),
                (None, None) => key.clone(),
            };
            if current == key || !values.contains_key(&current) {
                values.insert(current, value);
            }
        }
        Self {
            values,
            ..Self::default()
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    /// Returns a Boolean setting, in any of the spellings of YAML 1.1.
    pub(crate) fn flag(&self, key: &str) -> Option<bool> {
        match self.get(key)?.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Some(true),
            "false" | "no" | "off" | "0" => Some(false),
            _ => None,
        }
    }

    /// Returns the key of the setting that holds the trusted CA certificates. As in openstacksdk,
    /// `verify` is either a Boolean or such a file.
    pub(crate) fn ca_key(&self) -> &'static str {
        let has_file = self.get("verify").is_some() && self.flag("verify").is_none();
        if has_file && self.get("cacert").is_none() {
            "verify"
        } else {
            "cacert"
        }
    }

    /// Returns a per-service setting, such as `block_storage_endpoint_override` for Cinder and the
    /// key `endpoint_override`. Tries each of the service's catalog type names as the prefix.
    pub(crate) fn of_service(&self, service: Service, key: &str) -> Option<&str> {
        let mut types = service.catalog_types().iter();
        types.find_map(|name| self.get(&format!("{}_{key}", name.replace('-', "_"))))
    }

    /// Returns the cloud's name for use in messages.
    pub(crate) fn cloud_name(&self) -> &str {
        self.label.as_deref().unwrap_or("the cloud")
    }

    pub(super) fn set(&mut self, key: &str, value: Option<&str>) {
        match value {
            Some(value) => self.values.insert(key.to_owned(), value.to_owned()),
            None => self.values.remove(key),
        };
    }

    /// Copies all settings from `layer`, overwriting existing values with the same key.
    pub(super) fn extend(&mut self, layer: &Self) {
        self.values.extend(layer.values.clone());
    }

    /// Copies all settings from `layer`, like [`Self::extend`], and also lets names override IDs.
    ///
    /// For example, a login ignores `project_name` if `project_id` is set. So if `layer` sets
    /// `project_name`, the existing `project_id` is removed.
    pub(super) fn override_with(&mut self, layer: &Self) {
        for (id, name) in REFERENCES {
            if layer.get(name).is_some() {
                self.values.remove(id);
            }
        }
        self.extend(layer);
    }

    /// Keeps only the settings for which an `OS_*` variable may override `clouds.yaml`.
    pub(super) fn only_cloud_overrides(mut self) -> Self {
        let lists = [&IDENTITY_KEYS[..], &SCOPE_KEYS, &CONNECTION_KEYS];
        self.values
            .retain(|key, _| lists.iter().any(|keys| keys.contains(&key.as_str())));
        self
    }

    /// Fills in defaults that depend on other settings, such as the domains of the user and the
    /// project. Call this after merging the settings from all sources.
    pub(super) fn completed(mut self) -> Self {
        let has_project = self
            .get("project_id")
            .or(self.get("project_name"))
            .is_some();
        for owner in ["user", "project"] {
            let [id, name] = ["id", "name"].map(|field| format!("{owner}_domain_{field}"));
            if self.get(&id).or(self.get(&name)).is_some() {
                continue;
            }
            // `domain_id` and `domain_name` have two meanings. If a project is set, they give the
            // default domain of both the user and the project. Otherwise they request a
            // domain-scoped token, and must not be used as a default here.
            let shared = |key| self.get(key).filter(|_| has_project);
            let (key, value) = match (shared("domain_id"), shared("domain_name")) {
                (Some(value), _) => (id, value),
                (None, Some(value)) => (name, value),
                (None, None) => {
                    let default_name = self.get("default_domain_name");
                    let default_id = self.get("default_domain_id").or(self.get("default_domain"));
                    match default_name {
                        Some(value) => (name, value),
                        None => (id, default_id.unwrap_or("default")),
                    }
                }
            };
            let value = value.to_owned();
            self.values.insert(key, value);
        }
        if let (Some(url), Some(region)) = (self.get("auth_url"), self.get(REGION)) {
            let url = url.replace("{region_name}", region);
            self.set("auth_url", Some(&url));
        }
        self
    }

    /// Returns the same user and secret without a project, domain, system scope or trust.
    pub(crate) fn without_scope(&self) -> Self {
        let mut unscoped = self.clone();
        for key in SCOPE_KEYS {
            unscoped.set(key, None);
        }
        unscoped
    }

    /// Returns the values that determine the outcome of a login, including secrets.
    pub(crate) fn credentials(&self) -> Vec<Option<&str>> {
        let keys = IDENTITY_KEYS.iter().chain(&SCOPE_KEYS);
        keys.map(|key| self.get(key)).collect()
    }
}

/// Converts a scalar, or a list of scalars such as `interface: [internal, public]`, to a string.
fn text(value: &Value) -> Option<String> {
    let Some(items) = value.as_array() else {
        return scalar(value);
    };
    let items: Vec<String> = items.iter().filter_map(scalar).collect();
    Some(items.join(","))
}

pub(super) fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}
