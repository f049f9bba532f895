//! Reads the profiles in AWS's shared configuration and credentials files.

use std::collections::BTreeMap;

use crate::error::Error;
use crate::settings::{Settings, unsupported};

pub(super) type Profile = BTreeMap<String, String>;

pub(super) struct Profiles {
    profiles: BTreeMap<String, Profile>,
    /// The name of the profile that the settings or the environment select.
    pub(super) selected: Option<String>,
}

impl Profiles {
    pub(super) fn load(settings: &Settings) -> Result<Self, Error> {
        let environment = &settings.environment;
        let mut credentials = settings.list("shared_credentials_files")?;
        credentials.extend(settings.text("shared_credentials_file")?);
        let config = settings.list("shared_config_files")?;
        let config_variables = ["AWS_SHARED_CONFIG_FILE", "AWS_CONFIG_FILE"];
        let mut profiles = Self {
            profiles: BTreeMap::new(),
            selected: settings.text_or("profile", &["AWS_PROFILE", "AWS_DEFAULT_PROFILE"])?,
        };
        for (mut paths, variables, name) in [
            (config, &config_variables[..], "config"),
            (credentials, &["AWS_SHARED_CREDENTIALS_FILE"], "credentials"),
        ] {
            if paths.is_empty() {
                let path = environment.variable(variables).map(str::to_owned);
                paths.push(path.unwrap_or_else(|| format!("~/.aws/{name}")));
            }
            for path in paths {
                let text = environment.read_optional(&format!("`shared_{name}_files`"), &path)?;
                profiles.add(&text.unwrap_or_default(), name == "config");
            }
        }
        Ok(profiles)
    }

    fn add(&mut self, text: &str, is_config: bool) {
        let mut current = None;
        for line in text.lines().map(without_comment) {
            if let Some(header) = line.strip_prefix('[') {
                let header = header.trim_end_matches(']').trim();
                let name = if is_config && header != "default" {
                    header.strip_prefix("profile ").map(str::trim)
                } else {
                    Some(header)
                };
                current = name.map(|name| self.profiles.entry(name.to_owned()).or_default());
            } else if let Some((profile, (key, value))) = current.as_mut().zip(line.split_once('='))
                && !value.trim().is_empty()
            {
                profile.insert(key.trim().to_lowercase(), value.trim().to_owned());
            }
        }
    }

    pub(super) fn name(&self) -> &str {
        self.selected.as_deref().unwrap_or("default")
    }

    pub(super) fn get(&self, name: &str) -> Option<&Profile> {
        self.profiles.get(name)
    }

    /// Returns the endpoint that the selected profile sets for all services.
    pub(super) fn endpoint(&self) -> Result<Option<String>, Error> {
        match self.get(self.name()) {
            Some(profile) if profile.contains_key("services") => Err(unsupported("services")),
            profile => Ok(profile.and_then(|profile| profile.get("endpoint_url").cloned())),
        }
    }
}

fn without_comment(line: &str) -> &str {
    let line = line.trim();
    if line.starts_with(['#', ';']) {
        return "";
    }
    let end = [" #", " ;"].iter().filter_map(|mark| line.find(mark)).min();
    line[..end.unwrap_or(line.len())].trim_end()
}
