//! What is wrong, in the words that programs written for Heat look for. What has none of these stays as it was said.

use anneal_proto::v1::Problem;
use anneal_template::ProblemCode;

/// The message, without its place.
pub(super) fn in_words(problem: &Problem) -> String {
    let said = heat_text(problem).unwrap_or_else(|| problem.message.clone());
    match problem.suggestion.as_str() {
        "" => said,
        word if said.ends_with('.') => format!("{said} Did you mean {word}?"),
        word => format!("{said}; did you mean {word}?"),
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
        ProblemCode::UnknownResourceType => {
            format!("The Resource Type ({}) could not be found.", name?)
        }
        ProblemCode::UnknownResource => {
            let (name, place) = (name?, reference_place(&problem.field));
            format!("The specified reference \"{name}\" (in {place}) is incorrect.")
        }
        ProblemCode::UnknownProperty => format!("Unknown Property {}", name?),
        ProblemCode::MissingProperty => format!("Property {} not assigned", name?),
        ProblemCode::ConstraintViolated => misfit(problem)?,
        _ => return None,
    })
}

/// Converts the path of a reference to Heat's notation, which omits the function.
fn reference_place(field: &str) -> String {
    let place = field.strip_prefix("resources.").unwrap_or(field);
    let function = place.rsplit('.').next().unwrap_or_default();
    let place = match function.starts_with("get_") || function == "Ref" {
        true => place.trim_end_matches(function).trim_end_matches('.'),
        false => place,
    };
    place.replacen(".properties", ".Properties", 1)
}

/// A value that breaks a constraint.
fn misfit(problem: &Problem) -> Option<String> {
    // What the template says of a constraint stands in place of it.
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
    fn programs_find_the_words_that_they_look_for() {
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
        for (message, said) in cases {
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
            assert_eq!(in_words(&problem), said);
        }
    }
}
