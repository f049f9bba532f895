//! What is wrong, in the words that programs written for Heat look for. What has none of these stays as it was said.

use anneal_proto::v1::Problem;

/// What begins the message about resources that need each other.
const CIRCLE: &str = "resources need each other in a circle: ";

/// Whether it is about resources that need each other.
pub(super) fn is_circle(problem: &Problem) -> bool {
    problem.message.starts_with(CIRCLE)
}

/// Whether it is about a reference to a resource that is not there, which says itself where it is.
pub(super) fn is_reference(problem: &Problem) -> bool {
    problem.message.starts_with("unknown resource \"")
}

/// The message, without its place.
pub(super) fn in_words(problem: &Problem) -> String {
    let message = problem.message.as_str();
    let said = of_group(message)
        .map(str::to_owned)
        .or_else(|| circle(message))
        .or_else(|| unknown(message, &problem.field))
        .or_else(|| misfit(message));
    let said = said.unwrap_or_else(|| message.to_owned());
    match problem.suggestion.as_str() {
        "" => said,
        word if said.ends_with('.') => format!("{said} Did you mean {word}?"),
        word => format!("{said}; did you mean {word}?"),
    }
}

/// What is said of the sizes of a scaled group.
fn of_group(message: &str) -> Option<&'static str> {
    match message {
        "it is more than `max_size`" => Some("MinSize can not be greater than MaxSize"),
        _ if message.starts_with("must be from `min_size` to `max_size`") => {
            Some("DesiredCapacity must be between MinSize and MaxSize")
        }
        _ => None,
    }
}

fn circle(message: &str) -> Option<String> {
    let names = message.strip_prefix(CIRCLE)?;
    Some(format!("Circular Dependency Found: {names}"))
}

/// A name that is not known, or missing: it stands in quotes.
fn unknown(message: &str, field: &str) -> Option<String> {
    let (begin, rest) = message.split_once('"')?;
    let (name, end) = rest.split_once('"')?;
    Some(match (begin, end) {
        ("unknown resource type ", _) => {
            format!("The Resource Type ({name}) could not be found.")
        }
        ("unknown resource ", "") => {
            let place = field.strip_prefix("resources.").unwrap_or(field);
            let function = place.rsplit('.').next().unwrap_or_default();
            let place = match function.starts_with("get_") || function == "Ref" {
                true => place.trim_end_matches(function).trim_end_matches('.'),
                false => place,
            };
            let place = place.replacen(".properties", ".Properties", 1);
            format!("The specified reference \"{name}\" (in {place}) is incorrect.")
        }
        ("unknown property ", "") => format!("Unknown Property {name}"),
        ("the property ", " is required") => format!("Property {name} not assigned"),
        _ => return None,
    })
}

/// A value that breaks a constraint.
fn misfit(message: &str) -> Option<String> {
    let (value, constraint) = message.split_once(" does not satisfy ")?;
    let (kind, rule) = constraint.split_once(": ")?;
    // What the template says of a constraint stands in place of it.
    let described = rule
        .strip_suffix(')')
        .and_then(|rule| rule.rsplit_once(" ("));
    if let Some((_, description)) = described.filter(|_| kind != "allowed_pattern") {
        return Some(description.to_owned());
    }
    Some(match kind {
        "range" => format!("{value} is out of range ({})", bounds(rule)?),
        "allowed_values" => {
            let allowed = rule.replace('"', "");
            format!("{value} is not an allowed value [{allowed}]")
        }
        "allowed_pattern" => format!("{value} does not match pattern \"{rule}\""),
        _ => return None,
    })
}

fn bounds(rule: &str) -> Option<String> {
    let between = rule.strip_prefix("between ");
    let (min, max) = match between.and_then(|bounds| bounds.split_once(" and ")) {
        Some(both) => both,
        None => match (
            rule.strip_prefix("at least "),
            rule.strip_prefix("at most "),
        ) {
            (Some(min), _) => (min, "None"),
            (None, max) => ("None", max?),
        },
    };
    Some(format!("min: {min}, max: {max}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_find_the_words_that_they_look_for() {
        let cases = [
            ("unknown property \"a\"", "Unknown Property a"),
            ("the property \"a\" is required", "Property a not assigned"),
            (
                "unknown resource type \"T\"",
                "The Resource Type (T) could not be found.",
            ),
            (
                "0 does not satisfy range: between 1 and 512",
                "0 is out of range (min: 1, max: 512)",
            ),
            (
                "0 does not satisfy range: at least 1",
                "0 is out of range (min: 1, max: None)",
            ),
            (
                "\"c\" does not satisfy allowed_values: \"a\", \"b\"",
                "\"c\" is not an allowed value [a, b]",
            ),
            (
                "\"c\" does not satisfy allowed_values: \"a\" (only a)",
                "only a",
            ),
            (
                "unknown resource \"b\"",
                "The specified reference \"b\" (in a.Properties.value) is incorrect.",
            ),
            (
                "resources need each other in a circle: a → b → a",
                "Circular Dependency Found: a → b → a",
            ),
            (
                "must be from `min_size` to `max_size`: from 1 to 5",
                "DesiredCapacity must be between MinSize and MaxSize",
            ),
            ("something \"else\" is wrong", "something \"else\" is wrong"),
        ];
        for (message, said) in cases {
            let problem = Problem {
                message: message.to_owned(),
                field: "resources.a.properties.value.get_resource".to_owned(),
                ..Default::default()
            };
            assert_eq!(in_words(&problem), said);
        }
    }
}
