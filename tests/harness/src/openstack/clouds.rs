//! Reads the settings of a real cloud from `clouds.yaml` and `secure.yaml`.

use std::{env, fs, path::PathBuf};

use anneal_openstack_fake::Login;
use saphyr_parser::{Event, Parser};

/// Returns the settings of the cloud `name`. Those in `secure.yaml` take precedence.
pub(super) fn login(name: &str) -> Result<Login, String> {
    let files = [
        ("OS_CLIENT_CONFIG_FILE", "clouds.yaml"),
        ("OS_CLIENT_SECURE_FILE", "secure.yaml"),
    ];
    let mut all = Vec::new();
    for path in files
        .iter()
        .filter_map(|(variable, file)| locate(variable, file))
    {
        let text = fs::read_to_string(&path).map_err(|error| error.to_string());
        let found = text.and_then(|text| settings(&text, name));
        all.extend(found.map_err(|error| format!("{}: {error}", path.display()))?);
    }
    if all.is_empty() {
        return Err(format!("cloud {name} is not defined in clouds.yaml"));
    }
    Ok(Login::new(all))
}

/// Searches the same places as the `openstack` command.
fn locate(variable: &str, file: &str) -> Option<PathBuf> {
    let home = env::home_dir()
        .unwrap_or_default()
        .join(".config/openstack");
    let mut candidates = [".".into(), home, "/etc/openstack".into()].into_iter();
    let named = env::var_os(variable).map(PathBuf::from);
    named.or_else(|| candidates.find_map(|it| Some(it.join(file)).filter(|path| path.exists())))
}

/// Returns the scalars in the cloud's entry and in its `auth` section.
fn settings(text: &str, cloud: &str) -> Result<Vec<(String, String)>, String> {
    // The keys that lead to the current collection. The document and the items of a list have none.
    let mut path: Vec<String> = Vec::new();
    let mut key = None;
    let mut found = Vec::new();
    for event in Parser::new_from_str(text.trim_start_matches('\u{feff}')) {
        let (event, _) = event.map_err(|error| error.to_string())?;
        let keys: Vec<&str> = path.iter().skip(1).map(String::as_str).collect();
        let is_selected = keys == ["clouds", cloud] || keys == ["clouds", cloud, "auth"];
        match event {
            Event::MappingStart(..) | Event::SequenceStart(..) => {
                path.push(key.take().unwrap_or_default());
            }
            Event::MappingEnd | Event::SequenceEnd => {
                path.pop();
                key = None;
            }
            Event::Scalar(text, ..) => match key.take() {
                None => key = Some(text.into_owned()),
                Some(key) if is_selected => found.push((key, text.into_owned())),
                Some(_) => {}
            },
            Event::Alias(_)
                if keys.starts_with(&["clouds", cloud]) || key.as_deref() == Some(cloud) =>
            {
                return Err(format!("write out the YAML alias in the cloud {cloud}"));
            }
            Event::Alias(_) => key = None,
            _ => {}
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOUDS: &str = "
clouds:
  other: &other { auth: { username: nobody }, regions: [a, b, c] }
  copy: *other
  test:
    regions: [one]
    auth: { auth_url: 'http://127.0.0.1:5000', password: 123 }
    region_name: one
";

    #[test]
    fn settings_come_only_from_the_named_cloud() {
        let expected = [
            ("auth_url", "http://127.0.0.1:5000"),
            ("password", "123"),
            ("region_name", "one"),
        ];
        let expected = expected.map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert_eq!(settings(CLOUDS, "test"), Ok(expected.into()));
        assert_eq!(settings(CLOUDS, "missing"), Ok(Vec::new()));
    }

    #[test]
    fn alias_in_the_named_cloud_is_refused() {
        assert!(settings(CLOUDS, "copy").is_err());
    }
}
