//! Values of the root module's variables.

use std::collections::BTreeMap;

use anneal_tf_eval::evaluate_constant;
use anneal_tf_syntax::{
    Diagnostic, Diagnostics, Expr, Source, Span, closest, parse_expression, parse_json,
    parse_native,
};
use anneal_tf_value::Value;

use crate::address::Name;
use crate::module::{Module, Variable};

/// Maximum number of warnings about undeclared variables. Shared files often set many.
const MAX_UNDECLARED_WARNINGS: usize = 2;

/// A source of values for the root module's variables.
#[derive(Clone)]
pub enum InputSource {
    /// The environment variable `TF_VAR_name`.
    Environment { name: String, text: String },
    /// A variable definitions file.
    File(Source),
    /// The option `-var name=text`.
    Flag { name: String, text: String },
}

/// The value supplied for a root variable. The value is not yet converted to the variable's
/// declared type, or marked as sensitive or ephemeral.
#[derive(Clone, Debug)]
pub struct InputValue {
    pub value: Value,
    /// A phrase for messages, such as `TF_VAR_zone`, `-var zone` or `prod.tfvars:3:8`.
    pub origin: String,
    /// The location of the value in a variable definitions file. `None` if any root variable is
    /// sensitive or ephemeral: a diagnostic quotes the whole source line, which may also set a
    /// secret.
    pub span: Option<Span>,
    /// Whether the value comes from [`ModuleLoader::secret`](crate::ModuleLoader::secret).
    pub is_from_secret: bool,
}

impl InputValue {
    /// Creates an input that has no location in a file.
    pub fn new(value: Value, origin: impl Into<String>) -> Self {
        Self {
            value,
            origin: origin.into(),
            span: None,
            is_from_secret: false,
        }
    }
}

/// The values supplied for root variables, for example with `-var` or a `.tfvars` file. Excludes
/// default values and undeclared variables.
pub type InputValues = BTreeMap<Name, InputValue>;

/// The raw value of a root variable, before parsing or evaluation. If several sources set the
/// variable, this value comes from the source with the highest precedence.
enum Assignment<'a> {
    Environment(&'a str),
    File(Expr, Span),
    Flag(&'a str),
}

/// Determines the values of the root variables. Later sources replace earlier sources.
pub fn resolve_inputs(
    root: &Module,
    sources: &[InputSource],
    diagnostics: &mut Diagnostics,
) -> InputValues {
    let mut values = InputValues::new();
    let mut undeclared = Vec::new();
    let has_secrets = root.variables.values().any(|it| !it.marks().is_empty());
    for (name, assignment) in assignments(sources, diagnostics) {
        match (root.variables.get(&name), assignment) {
            (Some(variable), assignment) => match parse(variable, &assignment, has_secrets) {
                Ok(input) => drop(values.insert(name, input)),
                Err(errors) => diagnostics.extend(errors),
            },
            (None, Assignment::Environment(_)) => {}
            (None, Assignment::File(_, span)) => undeclared.push((name, span)),
            (None, Assignment::Flag(_)) => diagnostics.push(
                Diagnostic::error(format!("-var sets the undeclared variable `{name}`"))
                    .with_detail(declaration_hint(root, &name)),
            ),
        }
    }
    warn_about_undeclared(root, &undeclared, diagnostics);
    values
}

/// Makes `variable` sensitive, and parses the secret that supplies its value.
pub(crate) fn secret_input(variable: &mut Variable, text: &str) -> Result<InputValue, Diagnostics> {
    variable.sensitive = true;
    let input = parse(variable, &Assignment::Environment(text), true)?;
    Ok(InputValue {
        origin: format!("the secret {}", input.origin),
        is_from_secret: true,
        ..input
    })
}

fn assignments<'a>(
    sources: &'a [InputSource],
    diagnostics: &mut Diagnostics,
) -> BTreeMap<Name, Assignment<'a>> {
    let mut assignments = BTreeMap::new();
    for source in sources {
        match source {
            InputSource::Environment { name, text } => {
                assignments.insert(name.as_str().into(), Assignment::Environment(text));
            }
            InputSource::Flag { name, text } => {
                assignments.insert(name.as_str().into(), Assignment::Flag(text));
            }
            InputSource::File(file) => assignments.extend(read_file(file, diagnostics)),
        }
    }
    assignments
}

fn read_file(file: &Source, diagnostics: &mut Diagnostics) -> Vec<(Name, Assignment<'static>)> {
    // Without a known extension, as for the shell's `<(...)`, detect the format from the content. A
    // leading `{` means JSON, because native HCL syntax cannot start with a brace.
    let is_json = file.name().ends_with(".json")
        || (!file.name().ends_with(".tfvars") && file.text().trim_start().starts_with('{'));
    let (body, mut errors) = if is_json {
        parse_json(file)
    } else {
        parse_native(file)
    };
    let content = body.content(|_| None, &mut errors);
    errors.extend(content.blocks.iter().map(|block| {
        Diagnostic::error(format!("unexpected block `{}`", block.kind))
            .with_detail(
                "A variable definitions file contains only assignments (`name = value`). Declare \
                 variables in a .tf file.",
            )
            .at(&block.span)
    }));
    diagnostics.extend(errors.into_iter().map(without_excerpt));
    let assignments = content.attributes.into_iter();
    assignments
        .map(|item| (item.name.name, Assignment::File(item.expr, item.name.span)))
        .collect()
}

/// Removes the diagnostic's span, and prefixes the summary with the file position instead. A span
/// would print the source line, and a `.tfvars` file may contain secrets.
fn without_excerpt(mut diagnostic: Diagnostic) -> Diagnostic {
    if let Some(span) = diagnostic.span.take() {
        diagnostic.summary = format!("{span}: {}", diagnostic.summary).into();
    }
    diagnostic
}

/// Parses a variable's value from an environment variable, a `-var` flag or a `.tfvars` file.
///
/// Diagnostics quote the source lines that their span covers. If `has_secrets` is set, spans into
/// `.tfvars` files are therefore dropped from the result and from errors.
fn parse(
    variable: &Variable,
    assignment: &Assignment<'_>,
    has_secrets: bool,
) -> Result<InputValue, Diagnostics> {
    let name = &variable.name;
    let is_secret = !variable.marks().is_empty();
    let (origin, span, value) = match assignment {
        Assignment::Environment(text) => {
            let origin = format!("TF_VAR_{name}");
            let value = parse_text(variable, &origin, text);
            (origin, None, value)
        }
        Assignment::Flag(text) => {
            let origin = format!("-var {name}");
            let value = parse_text(variable, &origin, text);
            (origin, None, value)
        }
        Assignment::File(expr, _) => {
            let value = evaluate_constant(expr).map_err(|error| {
                if has_secrets {
                    without_excerpt(error).into()
                } else {
                    error.into()
                }
            });
            let span = (!has_secrets).then(|| expr.span().clone());
            (expr.span().to_string(), span, value)
        }
    };
    match value {
        Ok(value) => Ok(InputValue {
            value,
            origin,
            span,
            is_from_secret: false,
        }),
        Err(_) if is_secret => Err(Diagnostic::error(format!(
            "the value of variable `{name}` from {origin} is not a valid constant"
        ))
        .with_detail("The details are hidden because the variable is sensitive or ephemeral.")
        .at(&variable.span)
        .into()),
        Err(errors) => Err(errors),
    }
}

/// Parses a variable's value that was given as a string, as with `-var`. If the variable has a
/// primitive type or no declared type, `text` is taken literally. Otherwise, `text` is evaluated as
/// a constant HCL expression.
fn parse_text(variable: &Variable, origin: &str, text: &str) -> Result<Value, Diagnostics> {
    let constraint = variable.constraint.as_ref();
    if constraint.is_none_or(|constraint| constraint.ty().is_primitive()) {
        return Ok(Value::string(text));
    }
    let expr = parse_expression(&Source::new(format!("<{origin}>"), text))?;
    evaluate_constant(&expr).map_err(|error| {
        let hint = format!(
            "The type of variable `{}` is not string, number or bool, so the value is read as an \
             expression. Put strings in double quotes.",
            variable.name
        );
        error.with_detail(hint).into()
    })
}

fn declaration_hint(root: &Module, name: &str) -> String {
    match closest(name, root.variables.keys().map(|name| &**name)) {
        Some(similar) => format!("Did you mean `{similar}`?"),
        None => {
            format!("Add a `variable \"{name}\"` block to the root module, or remove the value.")
        }
    }
}

fn warn_about_undeclared(
    root: &Module,
    undeclared: &[(Name, Span)],
    diagnostics: &mut Diagnostics,
) {
    for (name, span) in undeclared.iter().take(MAX_UNDECLARED_WARNINGS) {
        let warning = Diagnostic::warning(format!("{span} sets the undeclared variable `{name}`"));
        diagnostics.push(warning.with_detail(declaration_hint(root, name)));
    }
    if let rest @ 1.. = undeclared.len().saturating_sub(MAX_UNDECLARED_WARNINGS) {
        diagnostics.push(Diagnostic::warning(format!(
            "{rest} more undeclared variable(s) are set in variable definitions files"
        )));
    }
}
