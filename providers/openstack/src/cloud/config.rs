//! Resolves a provider configuration to login settings, by the rules of the `openstack` command.
//!
//! Settings come from these layers, each of which overrides the previous: a vendor profile, the
//! entry in `clouds.yaml` and `secure.yaml`, the region's `values`, `OS_*` variables, and the
//! template.
//!
//! **Invariant:** a template that a Keystone user submitted never selects a file, a variable or a
//! cloud of the engine, and never determines where the trustee's credentials are sent.

mod environment;
pub(crate) mod settings;
#[cfg(test)]
mod tests;
mod yaml;

use anneal_provider_core::Failure;
use serde_json::Value;

pub(crate) use self::environment::Environment;
use self::settings::{REGION, Settings};
use crate::cloud::delegation::Delegation;
use crate::cloud::token_cipher::TokenCipher;
use crate::cloud::{format_names, transport};

/// The settings of an OpenStack cloud, from the engine's `clouds.yaml` and `OS_*` variables. Covers
/// all regions of the cloud.
#[derive(Clone, Default)]
pub(crate) struct CloudEntry {
    name: Option<String>,
    settings: Settings,
    /// The entry's regions and the settings that apply to each. The first region is the default.
    regions: Vec<(String, Settings)>,
    /// Settings from `OS_*` variables.
    variables: Settings,
    /// Decrypts the tokens that stacks store. Set only for the trustee.
    pub(crate) token_cipher: Option<TokenCipher>,
}

impl CloudEntry {
    /// Loads the entry `name`, or the engine's default cloud if `name` is `None`.
    pub(crate) fn load(name: Option<&str>, environment: &Environment) -> Result<Self, String> {
        let selected = environment.variable("OS_CLOUD");
        if name.or(selected).is_none() && environment.variable("OS_AUTH_URL").is_some() {
            return Ok(Self {
                variables: environment.settings(),
                ..Self::default()
            });
        }
        let files = environment.read_files()?;
        let names = files["clouds"].as_object().into_iter().flatten();
        let names: Vec<String> = names.map(|(name, _)| name.clone()).collect();
        let chosen = choose_cloud(name.or(selected), &names)?;
        let mut entry = Self::from_files(&files, chosen);
        // Apply the `OS_*` variables only to the engine's default cloud. If a template names
        // another cloud, they would send the default cloud's password to the wrong Keystone.
        if name.is_none() || name == selected {
            entry.variables = environment.settings().only_cloud_overrides();
        }
        Ok(entry)
    }

    fn from_files(files: &Value, name: &str) -> Self {
        let entry = &files["clouds"][name];
        let profile = entry["profile"].as_str().or(entry["cloud"].as_str());
        let profile = &files["public-clouds"][profile.unwrap_or_default()];
        let mut settings = Settings::from_json(profile);
        settings.extend(&Settings::from_json(entry));
        Self {
            name: Some(name.to_owned()),
            settings,
            regions: regions(entry).or(regions(profile)).unwrap_or_default(),
            ..Self::default()
        }
    }

    /// Returns the login settings for this cloud. Starts from the cloud's own settings, then
    /// applies the region's values, the `OS_*` variables and `template`, in that order.
    pub(crate) fn resolve(&self, template: &Settings) -> Result<Settings, String> {
        let region = match template.get(REGION) {
            Some(region) => Some(region),
            None => self.default_region()?,
        };
        let mut settings = self.settings.clone();
        let mut regions = self.regions.iter();
        if let Some((_, values)) = regions.find(|(name, _)| Some(&**name) == region) {
            settings.extend(values);
        }
        settings.extend(&self.variables);
        settings.override_with(template);
        settings.set(REGION, region);
        settings.label = self.name.clone();
        Ok(settings.completed())
    }

    fn default_region(&self) -> Result<Option<&str>, String> {
        let names: Vec<String> = self.regions.iter().map(|(name, _)| name.clone()).collect();
        match self.variables.get(REGION) {
            Some(region) if !names.is_empty() && !names.iter().any(|it| it == region) => {
                Err(format!(
                    "OS_REGION_NAME is `{region}`, but cloud `{}` has only these regions: {}; \
                     unset the variable, or list the region under `regions` in clouds.yaml",
                    self.name.as_deref().unwrap_or_default(),
                    format_names(&names)
                ))
            }
            Some(region) => Ok(Some(region)),
            None => Ok(self.regions.first().map(|(name, _)| &**name)),
        }
    }

    /// Returns the login settings of this cloud entry's user, the service user, in `region`.
    fn as_service(&self, region: Option<&str>) -> Result<Settings, String> {
        let mut choice = Settings::default();
        let default = self.resolve(&choice)?;
        choice.set(REGION, region);
        let mut settings = self.resolve(&choice)?;
        // The user who submits the stack chooses `region`, and `auth_url` may contain
        // `{region_name}`. That user could thus redirect this entry's credentials to another
        // server. To prevent that, always use the default region's `auth_url`.
        settings.set("auth_url", default.get("auth_url"));
        settings.is_trustee = true;
        Ok(settings)
    }

    /// Returns login settings that combine this cloud entry's credentials with the Keystone trust
    /// `trust`. The resulting token acts on behalf of the user who created the trust.
    pub(crate) fn through_trust(
        &self,
        trust: &str,
        region: Option<&str>,
    ) -> Result<Settings, String> {
        let mut settings = self.as_service(region)?.without_scope();
        settings.set("trust_id", Some(trust));
        settings.label = Some(
            "the cloud (with the Keystone trust of the user who submitted the stack)".to_owned(),
        );
        Ok(settings)
    }
}

fn choose_cloud<'a>(wanted: Option<&'a str>, names: &'a [String]) -> Result<&'a str, String> {
    match (wanted, names) {
        (Some(name), _) if names.iter().any(|it| it == name) => Ok(name),
        (Some(name), []) => Err(format!(
            "cloud `{name}` is not configured on this engine: clouds.yaml is missing or defines \
             no clouds"
        )),
        (Some(name), _) => Err(format!(
            "cloud `{name}` is not configured on this engine: clouds.yaml defines {}",
            format_names(names)
        )),
        (None, [only]) => Ok(only),
        (None, []) => Err(
            "no cloud is configured on this engine; set OS_CLOUD, or OS_AUTH_URL and the related \
             variables, for `anneal serve` or `anneal apply`, or provide a clouds.yaml"
                .to_owned(),
        ),
        (None, several) => Err(format!(
            "clouds.yaml defines several clouds ({}); select one with `config: {{cloud: NAME}}` \
             under `providers`, or set OS_CLOUD",
            format_names(several)
        )),
    }
}

/// Reads an entry's `regions`, or its `region_name`, which may be a list.
fn regions(entry: &Value) -> Option<Vec<(String, Settings)>> {
    if let Some(regions) = entry["regions"].as_array() {
        let region = |region: &Value| {
            let name = settings::scalar(region.get("name").unwrap_or(region))?;
            Some((name, Settings::from_json(&region["values"])))
        };
        return Some(regions.iter().filter_map(region).collect());
    }
    let settings = Settings::from_json(entry);
    let names = settings.get(REGION)?.split(',');
    Some(
        names
            .map(|name| (name.to_owned(), Settings::default()))
            .collect(),
    )
}

/// Converts a template's provider configuration, `given`, to login settings. `trustee` holds the
/// credentials of Anneal's service user, which acts for other users through Keystone trusts.
pub(crate) fn resolve(
    given: &Value,
    trustee: Option<&CloudEntry>,
    environment: &Environment,
) -> Result<Settings, Failure> {
    let is_map = |value: &Value| value.is_null() || value.is_object();
    if !is_map(given) || !is_map(&given["auth"]) {
        return Err(Failure::refused(
            "invalid cloud configuration: `config` and `auth` must be maps, as in clouds.yaml",
        ));
    }
    let template = Settings::from_json(given);
    let named = template.get("cloud");
    let resolved = if given.get("delegated").is_some() {
        resolve_delegated(given, &template, trustee)
    } else if named.is_none() && given["auth"].is_object() {
        resolve_inline(given, &template)
    } else {
        CloudEntry::load(named, environment).and_then(|entry| entry.resolve(&template))
    };
    let mut settings = resolved.map_err(Failure::refused)?;
    settings.sandbox = environment.sandbox.clone();
    Ok(settings)
}

/// Builds login settings for a template that includes its own credentials. The engine's
/// `clouds.yaml` and `OS_*` variables are not used.
fn resolve_inline(given: &Value, template: &Settings) -> Result<Settings, String> {
    let entry = CloudEntry {
        regions: regions(given).unwrap_or_default(),
        ..CloudEntry::default()
    };
    entry.resolve(template)
}

/// Builds login settings for a stack whose submitter authenticated to Anneal through Keystone. Such
/// a stack uses its own credentials or a Keystone trust, never a cloud configured on the engine.
fn resolve_delegated(
    given: &Value,
    template: &Settings,
    trustee: Option<&CloudEntry>,
) -> Result<Settings, String> {
    if let Some(name) = template.get("cloud") {
        return Err(format!(
            "Keystone users cannot use cloud `{name}` from the Anneal server's clouds.yaml; \
             remove `cloud` from `providers`, and set `auth` if you need different credentials"
        ));
    }
    if given["auth"].is_object() {
        let settings = resolve_inline(given, template)?;
        return match transport::local_file_setting(&settings) {
            Some(key) => Err(format!(
                "Keystone users cannot use files on the Anneal server; set `{key}` in `providers` \
                 to PEM data instead of a path"
            )),
            None => Ok(settings),
        };
    }
    let trustee = trustee.ok_or(
        "this engine cannot use a Keystone trust; start its member with --keystone, like the \
         other members",
    )?;
    let (delegation, region) = (Delegation::of_config(given), template.get(REGION));
    let cipher = trustee.token_cipher.as_ref();
    if let Some(token) = cipher.and_then(|cipher| delegation.current_token(cipher)) {
        let mut settings = trustee.as_service(region)?;
        settings.user_token = Some(token);
        return Ok(settings);
    }
    // Without a trust, the stack would act with the service user's own roles.
    let trust = delegation.trust.filter(|trust| !trust.is_empty());
    let trust = trust.ok_or(
        "the stack has no Keystone trust or valid token; update the stack after logging in with a \
         password",
    )?;
    trustee.through_trust(&trust, region)
}
