//! Decides which files of a directory belong to the module.

use std::collections::BTreeSet;

/// Each Terraform extension, and the OpenTofu extension that takes precedence.
const EXTENSIONS: [(&str, &str); 2] = [(".tf", ".tofu"), (".tf.json", ".tofu.json")];

/// Returns the configuration files among the file names of a directory, in the order of decoding.
/// `a.tofu` hides `a.tf`, and names that start with a dot are ignored.
pub fn select_files<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let names: BTreeSet<&str> = names.into_iter().collect();
    let is_hidden = |name: &str| {
        EXTENSIONS.iter().any(|(terraform, tofu)| {
            let stem = name.strip_suffix(terraform);
            stem.is_some_and(|stem| names.contains(format!("{stem}{tofu}").as_str()))
        })
    };
    let is_selected =
        |name: &&str| stem(name).is_some() && !name.starts_with('.') && !is_hidden(name);
    names.iter().copied().filter(is_selected).collect()
}

/// Returns whether the file at `path` changes the blocks of other files.
pub fn is_override(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    stem(name).is_some_and(|stem| stem == "override" || stem.ends_with("_override"))
}

/// Returns whether only OpenTofu reads the file.
pub(super) fn is_opentofu_only(path: &str) -> bool {
    EXTENSIONS.iter().any(|(_, tofu)| path.ends_with(tofu))
}

fn stem(name: &str) -> Option<&str> {
    EXTENSIONS
        .iter()
        .find_map(|(terraform, tofu)| name.strip_suffix(terraform).or(name.strip_suffix(tofu)))
}
