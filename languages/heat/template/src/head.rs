//! Splits a template into sections and builds its head, which consists of every section except
//! `resources`.

use crate::literal::{Reporter, is_empty, write_json};
use crate::tree::{NodeKind, NodeRef};

/// The template sections, in the order in which they are stored.
const SECTIONS: &[&str] = &[
    "heat_template_version",
    "description",
    "parameter_groups",
    "parameters",
    "conditions",
    "providers",
    "moved",
    "resources",
    "outputs",
];

/// Accepted values of `heat_template_version`. A release name, such as `newton`, is an alias for
/// the date listed directly before it.
pub(crate) const VERSIONS: &[&str] = &[
    "2013-05-23",
    "2014-10-16",
    "2015-04-30",
    "2015-10-15",
    "2016-04-08",
    "2016-10-14",
    "newton",
    "2017-02-24",
    "ocata",
    "2017-09-01",
    "pike",
    "2018-03-02",
    "queens",
    "2018-08-31",
    "rocky",
    "2021-04-16",
    "wallaby",
];

/// The sections present in a template.
#[derive(Default)]
pub(crate) struct Sections<'t> {
    /// The date of the template's version, or `None` if the version is invalid.
    pub(crate) version: Option<&'static str>,
    pub(crate) parameters: Option<NodeRef<'t>>,
    pub(crate) parameter_groups: Option<NodeRef<'t>>,
    pub(crate) conditions: Option<NodeRef<'t>>,
    pub(crate) providers: Option<NodeRef<'t>>,
    pub(crate) moved: Option<NodeRef<'t>>,
    pub(crate) resources: Option<NodeRef<'t>>,
    pub(crate) outputs: Option<NodeRef<'t>>,
}

/// Finds the sections of a template and validates its top level.
pub(crate) fn sections<'t>(root: NodeRef<'t>, reporter: &mut Reporter<'_>) -> Option<Sections<'t>> {
    let Some(entries) = root.entries() else {
        reporter.error(
            root,
            "",
            format!("a template must be a map, not {}", root.describe_type()),
        );
        return None;
    };
    let mut found = Sections::default();
    let mut versioned = false;
    for entry in entries {
        let value = entry.value;
        match entry.name() {
            "heat_template_version" => {
                versioned = true;
                found.version = version_date(value, reporter);
            }
            "description" => {
                reporter.documentation(value, "description");
            }
            // Heat reads any empty value, such as `[]`, as an empty section.
            "parameters" | "parameter_groups" | "resources" | "outputs" if is_empty(value) => {}
            "parameters" => found.parameters = Some(value),
            "parameter_groups" => found.parameter_groups = Some(value),
            "conditions" => found.conditions = Some(value),
            "providers" => found.providers = Some(value),
            "moved" => found.moved = Some(value),
            "resources" => found.resources = Some(value),
            "outputs" => found.outputs = Some(value),
            other => {
                reporter.unknown(entry.key, other, "section", other, SECTIONS.iter().copied());
            }
        }
    }
    if !versioned {
        reporter.error(
            root,
            "heat_template_version",
            "the version is required; the latest is 2021-04-16",
        );
    }
    Some(found)
}

fn version_date(value: NodeRef<'_>, reporter: &mut Reporter<'_>) -> Option<&'static str> {
    let path = "heat_template_version";
    if value.kind() == NodeKind::Null {
        reporter.error(
            value,
            path,
            "the template version is empty; the latest version is 2021-04-16",
        );
    }
    let version = reporter.text(value, path)?;
    let Some(index) = VERSIONS.iter().position(|known| *known == version) else {
        let message = format!("unknown version {version:?}; the latest is 2021-04-16");
        reporter.error(value, path, message);
        return None;
    };
    let mut up_to = VERSIONS[..=index].iter().copied();
    up_to.rfind(|known| known.starts_with(|c: char| c.is_ascii_digit()))
}

/// Serializes all template sections except `resources` as normalized JSON.
///
/// The `written` argument is passed on to [`write_json`]. If `outputs` is `Some`, that JSON
/// replaces the `outputs` section.
pub(crate) fn normal_form(root: NodeRef<'_>, written: &[u32], outputs: Option<&str>) -> String {
    let mut out = String::from("{");
    let mut put = |name: &str, write: &mut dyn FnMut(&mut String)| {
        if out.len() > 1 {
            out.push(',');
        }
        out.push_str(&format!("\"{name}\":"));
        write(&mut out);
    };
    for section in SECTIONS.iter().filter(|section| **section != "resources") {
        match (*section, outputs, root.get(section)) {
            ("outputs", Some(json), _) => put(section, &mut |out| out.push_str(json)),
            // Always store the version as a string, regardless of its YAML type.
            ("heat_template_version", _, Some(value)) => {
                put(section, &mut |out| write_json(value, &[value.index()], out))
            }
            (_, _, Some(value)) => put(section, &mut |out| write_json(value, written, out)),
            (_, _, None) => {}
        }
    }
    out.push('}');
    out
}
