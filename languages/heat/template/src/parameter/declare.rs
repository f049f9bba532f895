//! Parses the `parameters` and `parameter_groups` sections of a template.

use crate::eval::{KINDS, ParameterKind};
use anneal_definition::pattern::Pattern;
use anneal_definition::{Constraint, budget};

use super::{Declaration, PSEUDO_PARAMETERS, ParameterConstraint};
use crate::literal::Reporter;
use crate::misread::Misread;
use crate::tree::{Entry, NodeKind, NodeRef};
use anneal_definition::ProblemCode;

const KEYS: &[&str] = &[
    "type",
    "label",
    "description",
    "default",
    "hidden",
    "constraints",
    "immutable",
    "tags",
];
/// The constraint keys. If a list item has several, Heat applies only the first in this order.
const CONSTRAINTS: &[&str] = &[
    "modulo",
    "range",
    "length",
    "allowed_values",
    "allowed_pattern",
    "custom_constraint",
];

/// Parses all parameter declarations, in template order.
pub(crate) fn declarations(section: NodeRef<'_>, reporter: &mut Reporter<'_>) -> Vec<Declaration> {
    let Some(entries) = reporter.section(section, "parameters") else {
        return Vec::new();
    };
    if let Err(exhausted) = budget::retain(section.footprint()) {
        reporter.error(section, "parameters", exhausted);
        return Vec::new();
    }
    entries
        .map(|entry| {
            let declared = declaration(entry, reporter);
            // Keep invalid declarations so that references to them do not cause further errors.
            declared.unwrap_or_else(|| Declaration {
                is_invalid: true,
                ..Declaration::new(entry)
            })
        })
        .collect()
}

fn declaration(entry: Entry<'_>, reporter: &mut Reporter<'_>) -> Option<Declaration> {
    let path = format!("parameters.{}", entry.name());
    let Some(attributes) = entry.value.entries() else {
        reporter.error(
            entry.value,
            path,
            format!("must be a map, not {}", entry.value.describe_type()),
        );
        return None;
    };
    let mut declared = Declaration::new(entry);
    let mut typed = false;
    for attribute in attributes {
        let (value, path) = (attribute.value, format!("{path}.{}", attribute.name()));
        match attribute.name() {
            "type" => {
                typed = true;
                declared.kind = parse_kind(value, &path, reporter)?;
            }
            "label" | "description" => {
                reporter.documentation(value, path);
            }
            "default" if value.kind() == NodeKind::Null => {}
            "default" => {
                declared.default =
                    Some((reporter.literal_json(value, &path).ok()?, value.position()));
                declared.misread = Misread::all_in(value);
            }
            // A null attribute is treated as absent.
            "hidden" | "immutable" | "tags" | "constraints" if value.kind() == NodeKind::Null => {}
            "hidden" => declared.hidden = reporter.flag(value, path),
            "immutable" => declared.immutable = reporter.flag(value, path),
            "tags" => check_tags(value, path, reporter),
            "constraints" => declared.constraints = constraints(value, &path, reporter),
            other => {
                reporter.unknown(attribute.key, path, "key", other, KEYS.iter().copied());
            }
        }
    }
    if !typed {
        reporter.error(entry.key, path, "missing required key \"type\"");
        return None;
    }
    check_applicable(&declared, entry, &path, reporter);
    warn_about_misread_scalars(&declared, entry, &path, reporter);
    Some(declared)
}

/// Warns about unquoted scalars that YAML probably misinterprets. For example, `0644` is parsed as
/// the number 420, which a string parameter turns into "420".
fn warn_about_misread_scalars(
    declared: &Declaration,
    entry: Entry<'_>,
    path: &str,
    reporter: &mut Reporter<'_>,
) {
    let mut warn = |misread: &[Misread], path: String| {
        for found in super::unintended_scalars(declared.kind, misread) {
            let message = if declared.hidden {
                Misread::HIDDEN_MESSAGE.to_owned()
            } else {
                found.message()
            };
            let (source, at) = (reporter.source, found.position);
            reporter
                .collector
                .warning(source, at, path.clone(), message);
        }
    };
    warn(&declared.misread, format!("{path}.default"));
    let constraints = entry.value.get("constraints").and_then(NodeRef::items);
    for (index, constraint) in constraints.into_iter().flatten().enumerate() {
        if let Some(allowed) = constraint.get("allowed_values") {
            let path = format!("{path}.constraints[{index}].allowed_values");
            warn(&Misread::all_in(allowed), path);
        }
    }
}

fn parse_kind(
    value: NodeRef<'_>,
    path: &str,
    reporter: &mut Reporter<'_>,
) -> Option<ParameterKind> {
    let keyword = reporter.text(value, path)?;
    let found = KINDS
        .iter()
        .find(|(known, _)| *known == keyword)
        .map(|(_, kind)| *kind);
    if found.is_none() {
        reporter.unknown(
            value,
            path,
            "parameter type",
            keyword,
            KINDS.iter().map(|(known, _)| *known),
        );
    }
    found
}

fn check_tags(value: NodeRef<'_>, path: String, reporter: &mut Reporter<'_>) {
    let is_valid = value
        .items()
        .is_some_and(|mut tags| tags.all(|tag| tag.text().is_some()));
    if !is_valid {
        reporter.warning(value, path, "expected a list of strings");
    }
}

fn constraints(
    section: NodeRef<'_>,
    path: &str,
    reporter: &mut Reporter<'_>,
) -> Vec<ParameterConstraint> {
    let Some(items) = section.items() else {
        reporter.error(
            section,
            path,
            format!("must be a list, not {}", section.describe_type()),
        );
        return Vec::new();
    };
    let numbered = items.enumerate();
    numbered
        .filter_map(|(index, item)| constraint(item, format!("{path}[{index}]"), reporter))
        .collect()
}

fn constraint(
    item: NodeRef<'_>,
    path: String,
    reporter: &mut Reporter<'_>,
) -> Option<ParameterConstraint> {
    let Some(entries) = item.entries() else {
        reporter.error(
            item,
            path,
            format!("must be a map, not {}", item.describe_type()),
        );
        return None;
    };
    let mut description = None;
    let mut constraints = Vec::new();
    for entry in entries {
        let name = entry.name();
        if name == "description" {
            description = reporter.documentation(entry.value, path.as_str());
        } else if let Some(rank) = CONSTRAINTS.iter().position(|known| *known == name) {
            constraints.push((rank, entry));
        } else {
            let (path, known) = (format!("{path}.{name}"), CONSTRAINTS.iter().copied());
            reporter.unknown(entry.key, path, "constraint", name, known);
            return None;
        }
    }
    constraints.sort_by_key(|(rank, _)| *rank);
    let [(_, entry), ignored @ ..] = constraints.as_slice() else {
        let expected = CONSTRAINTS.join(", ");
        let message = format!("missing constraint; expected one of: {expected}");
        reporter.error(item, path, message);
        return None;
    };
    let name = entry.name();
    for (_, other) in ignored {
        let message = format!(
            "{} is ignored, because the same list item also has {name}; put each constraint in \
             its own item",
            other.name()
        );
        reporter.warning(other.key, path.as_str(), message);
    }
    Some(ParameterConstraint {
        constraint: parse_named_constraint(name, *entry, &format!("{path}.{name}"), reporter)?,
        description: description.map(str::to_owned),
        position: item.position(),
    })
}

fn parse_named_constraint(
    name: &str,
    entry: Entry<'_>,
    path: &str,
    reporter: &mut Reporter<'_>,
) -> Option<Constraint> {
    let value = entry.value;
    match name {
        "length" => {
            let [min, max] = parse_number_pair(value, ["min", "max"], path, reporter)?;
            let to_integer = |bound: Option<f64>| bound.map(|number| number as u64);
            Some(Constraint::Length {
                min: to_integer(min),
                max: to_integer(max),
            })
        }
        "range" => {
            let [min, max] = parse_number_pair(value, ["min", "max"], path, reporter)?;
            Some(Constraint::Range { min, max })
        }
        "modulo" => {
            let [step, offset] = parse_number_pair(value, ["step", "offset"], path, reporter)?;
            match (step, offset) {
                (Some(step), Some(offset)) if step != 0.0 => Some(Constraint::Modulo {
                    step: step as i64,
                    offset: offset as i64,
                }),
                _ => {
                    reporter.error(
                        value,
                        path,
                        "the `modulo` constraint requires a non-zero \
                         `step` and an `offset`",
                    );
                    None
                }
            }
        }
        "allowed_values" => {
            let Some(items) = value.items() else {
                reporter.error(
                    value,
                    path,
                    format!("must be a list, not {}", value.describe_type()),
                );
                return None;
            };
            let values: Result<Vec<_>, _> = items
                .map(|item| reporter.literal_json(item, path))
                .collect();
            values.ok().map(Constraint::AllowedValues)
        }
        "allowed_pattern" => {
            let pattern = reporter.text(value, path)?;
            // Detect Python's named characters, `\N{…}`. Remove escaped backslashes first, because
            // `\\N{2}` is just a literal backslash followed by two `N`s.
            if pattern.replace(r"\\", "").contains(r"\N{") {
                let message = "the pattern is not checked, because named characters (\\N{…}) are \
                               not supported; write the character itself, or \\uXXXX";
                reporter.warning(value, path, message);
                return None;
            }
            if let Err(message) = Pattern::compile(pattern) {
                reporter.error(value, path, message);
                return None;
            }
            Some(Constraint::AllowedPattern(pattern.to_owned()))
        }
        _ => {
            let name = reporter.text(value, path)?;
            Some(Constraint::Custom(name.to_owned()))
        }
    }
}

/// Parses the two numeric keys `names` from `map`. At least one of them must be present.
fn parse_number_pair(
    map: NodeRef<'_>,
    names: [&str; 2],
    path: &str,
    reporter: &mut Reporter<'_>,
) -> Option<[Option<f64>; 2]> {
    let mut found = [None; 2];
    let Some(entries) = map.entries() else {
        reporter.error(
            map,
            path,
            format!("must be a map, not {}", map.describe_type()),
        );
        return None;
    };
    for entry in entries {
        let Some(slot) = names.iter().position(|name| *name == entry.name()) else {
            reporter.unknown(entry.key, path, "key", entry.name(), names.into_iter());
            return None;
        };
        let number = match entry.value.kind() {
            NodeKind::Null => continue,
            NodeKind::Text => crate::eval::parse_number(entry.value.raw_text()),
            _ => entry.value.number(),
        };
        let Some(number) = number.and_then(|number| number.as_f64()) else {
            reporter.error(
                entry.value,
                format!("{path}.{}", entry.name()),
                "must be a number",
            );
            return None;
        };
        found[slot] = Some(number);
    }
    if found == [None, None] {
        reporter.error(
            map,
            path,
            format!("at least one of {} and {} is required", names[0], names[1]),
        );
        return None;
    }
    Some(found)
}

/// Reports constraints that do not apply to the parameter's type.
fn check_applicable(
    declared: &Declaration,
    entry: Entry<'_>,
    path: &str,
    reporter: &mut Reporter<'_>,
) {
    use ParameterKind as P;
    for constraint in &declared.constraints {
        let (keyword, kinds): (_, &[P]) = match constraint.constraint {
            Constraint::Length { .. } => ("length", &[P::String, P::CommaDelimitedList, P::Json]),
            Constraint::Range { .. } => ("range", &[P::Number]),
            Constraint::Modulo { .. } => ("modulo", &[P::Number]),
            Constraint::AllowedPattern(_) => ("allowed_pattern", &[P::String]),
            Constraint::AllowedValues(_) | Constraint::Custom(_) => continue,
        };
        if !kinds.contains(&declared.kind) {
            let kind = KINDS
                .iter()
                .find(|(_, kind)| *kind == declared.kind)
                .map_or("", |(keyword, _)| keyword);
            reporter.error(
                entry.key,
                path,
                format!("the {keyword} constraint does not apply to parameters of type {kind}"),
            );
        }
    }
}

/// Validates `parameter_groups`. Each listed parameter must be declared and may belong to at most
/// one group.
pub(crate) fn check_groups(
    section: NodeRef<'_>,
    declared: &[Declaration],
    reporter: &mut Reporter<'_>,
) {
    if section.kind() == NodeKind::Null {
        return;
    }
    let Some(groups) = section.items() else {
        reporter.error(
            section,
            "parameter_groups",
            format!("must be a list, not {}", section.describe_type()),
        );
        return;
    };
    let mut seen = std::collections::BTreeSet::new();
    for (index, group) in groups.enumerate() {
        let path = format!("parameter_groups[{index}]");
        let Some(entries) = group.entries() else {
            reporter.error(
                group,
                path,
                format!("must be a map, not {}", group.describe_type()),
            );
            continue;
        };
        let mut listed = false;
        for entry in entries {
            let path = format!("{path}.{}", entry.name());
            match (entry.name(), entry.value.items()) {
                ("label" | "description", _) => {
                    reporter.documentation(entry.value, path);
                }
                ("parameters", Some(names)) => {
                    listed = true;
                    for name in names {
                        check_member(name, &path, declared, &mut seen, reporter);
                    }
                }
                ("parameters", None) => {
                    listed = true;
                    reporter.error(
                        entry.value,
                        path,
                        format!("must be a list, not {}", entry.value.describe_type()),
                    );
                }
                _ => {
                    let known = ["label", "description", "parameters"].into_iter();
                    reporter.ignored(entry.key, path, "key", known);
                }
            }
        }
        if !listed {
            reporter.error(group, path, "missing required key \"parameters\"");
        }
    }
}

fn check_member<'t>(
    name: NodeRef<'t>,
    path: &str,
    declared: &[Declaration],
    seen: &mut std::collections::BTreeSet<&'t str>,
    reporter: &mut Reporter<'_>,
) {
    let Some(keyword) = reporter.text(name, path) else {
        return;
    };
    let is_declared = declared.iter().any(|parameter| parameter.name == keyword);
    if !is_declared && !PSEUDO_PARAMETERS.contains(&keyword) {
        reporter.unknown_as(
            ProblemCode::UnknownParameter,
            name,
            path,
            "parameter",
            keyword,
            declared.iter().map(|parameter| parameter.name.as_str()),
        );
    } else if !seen.insert(keyword) {
        reporter.error(
            name,
            path,
            format!("parameter {keyword:?} already belongs to a group"),
        );
    }
}
