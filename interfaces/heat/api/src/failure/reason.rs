//! Rewrites compiler messages into the wording that Heat clients match on. Other messages pass
//! through unchanged.

use anneal_proto::v1::Problem;
use anneal_template::{Kind, ProblemCode};

/// OpenStack services for which Heat has resource types and Anneal has none.
const UNSUPPORTED_SERVICES: [&str; 11] = [
    "Blazar", "Ironic", "Magnum", "Manila", "Mistral", "Monasca", "Senlin", "Trove", "Vitrage",
    "Zaqar", "Zun",
];

/// If `problem` reports an unknown resource type `OS::SERVICE::TYPE`, and Anneal does not support
/// that OpenStack service, returns `SERVICE`.
pub(super) fn unsupported_service(problem: &Problem) -> Option<&str> {
    let name = problem.argument("name")?.strip_prefix("OS::")?;
    let (service, _) = name.split_once("::")?;
    let is_unknown_type = problem.code == ProblemCode::UnknownResourceType.as_str();
    (is_unknown_type && UNSUPPORTED_SERVICES.contains(&service)).then_some(service)
}

/// Returns the problem's message in Heat's wording, without the location.
pub(super) fn heat_message(problem: &Problem) -> String {
    let translated = heat_text(problem).unwrap_or_else(|| problem.message.clone());
    match problem.suggestion.as_str() {
        "" => translated,
        suggestion if translated.ends_with('.') => {
            format!("{translated} Did you mean {suggestion}?")
        }
        suggestion => format!("{translated}; did you mean {suggestion}?"),
    }
}

/// Renders Heat's text for a problem, if Heat has one.
fn heat_text(problem: &Problem) -> Option<String> {
    let name = problem.argument("name");
    Some(match ProblemCode::parse(&problem.code)? {
        ProblemCode::MinSizeAboveMaxSize => "MinSize can not be greater than MaxSize".to_owned(),
        ProblemCode::DesiredCapacityOutOfRange => {
            "DesiredCapacity must be between MinSize and MaxSize".to_owned()
        }
        ProblemCode::UpdatePolicyExceedsTimeout => {
            "The current update policy will result in stack update timeout.".to_owned()
        }
        ProblemCode::DependencyCycle => {
            format!("Circular Dependency Found: {}", problem.argument("cycle")?)
        }
        ProblemCode::UnknownResourceType => match unsupported_service(problem) {
            Some(service) => format!(
                "The Resource Type ({}) is not available: Anneal does not support {service}.",
                name?
            ),
            None => format!("The Resource Type ({}) could not be found.", name?),
        },
        ProblemCode::UnknownResource => {
            let (name, place) = (name?, reference_place(&problem.field));
            format!("The specified reference \"{name}\" (in {place}) is incorrect.")
        }
        ProblemCode::UnknownParameter => format!("The Parameter ({}) was not provided.", name?),
        ProblemCode::WrongType
            if problem.argument("expected") == Some(Kind::Integer.describe()) =>
        {
            let text = problem.argument("value")?.strip_prefix('"')?;
            format!("Value '{}' is not an integer", text.trim_end_matches('"'))
        }
        ProblemCode::UnknownProperty => format!("Unknown Property {}", name?),
        ProblemCode::MissingProperty => format!("Property {} not assigned", name?),
        ProblemCode::ConstraintViolated => constraint_message(problem)?,
        _ => return None,
    })
}

/// Formats the location of a reference as Heat does in error messages. For example,
/// `resources.web.properties.ip.get_attr` becomes `web.Properties.ip`.
fn reference_place(field: &str) -> String {
    let place = field.strip_prefix("resources.").unwrap_or(field);
    let function = place.rsplit('.').next().unwrap_or_default();
    let place = if function.starts_with("get_") || function == "Ref" {
        place.trim_end_matches(function).trim_end_matches('.')
    } else {
        place
    };
    place.replacen(".properties", ".Properties", 1)
}

/// Returns the message that Heat would report for a constraint violation.
fn constraint_message(problem: &Problem) -> Option<String> {
    // As in Heat, the constraint's description replaces the default message.
    if let Some(description) = problem.argument("description") {
        return Some(description.to_owned());
    }
    let value = problem.argument("value")?;
    Some(match problem.argument("constraint")? {
        "range" => {
            let [min, max] = ["min", "max"].map(|name| problem.argument(name).unwrap_or("None"));
            format!("{value} is out of range (min: {min}, max: {max})")
        }
        "allowed_values" => {
            let allowed = problem.argument("allowed")?.replace('"', "");
            format!("{value} is not an allowed value [{allowed}]")
        }
        "allowed_pattern" => {
            let pattern = problem.argument("pattern")?;
            format!("{value} does not match pattern \"{pattern}\"")
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compiler_messages_are_translated_to_heats_wording() {
        let coded = |code: ProblemCode| code.message("");
        let named = |code, name| coded(code).with("name", name);
        let violated = |value, constraint| {
            coded(ProblemCode::ConstraintViolated)
                .with("value", value)
                .with("constraint", constraint)
        };
        let cases = [
            (
                named(ProblemCode::UnknownProperty, "a"),
                "Unknown Property a",
            ),
            (
                named(ProblemCode::MissingProperty, "a"),
                "Property a not assigned",
            ),
            (
                named(ProblemCode::UnknownResourceType, "T"),
                "The Resource Type (T) could not be found.",
            ),
            (
                violated("0", "range").with("min", 1).with("max", 512),
                "0 is out of range (min: 1, max: 512)",
            ),
            (
                violated("0", "range").with("min", 1),
                "0 is out of range (min: 1, max: None)",
            ),
            (
                violated("\"c\"", "allowed_values").with("allowed", "\"a\", \"b\""),
                "\"c\" is not an allowed value [a, b]",
            ),
            (
                violated("\"c\"", "allowed_values").described(Some("only a")),
                "only a",
            ),
            (
                named(ProblemCode::UnknownResource, "b"),
                "The specified reference \"b\" (in a.Properties.value) is incorrect.",
            ),
            (
                coded(ProblemCode::DependencyCycle).with("cycle", "a → b → a"),
                "Circular Dependency Found: a → b → a",
            ),
            (
                coded(ProblemCode::DesiredCapacityOutOfRange),
                "DesiredCapacity must be between MinSize and MaxSize",
            ),
            (
                "something \"else\" is wrong".into(),
                "something \"else\" is wrong",
            ),
        ];
        for (message, translated) in cases {
            let problem = Problem {
                message: message.text,
                code: message
                    .code
                    .map(|code| code.to_string())
                    .unwrap_or_default(),
                arguments: message.arguments,
                field: "resources.a.properties.value.get_resource".to_owned(),
                ..Default::default()
            };
            assert_eq!(heat_message(&problem), translated);
        }
    }
}
