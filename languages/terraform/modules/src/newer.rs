//! Names the constructs that Terraform and OpenTofu have added beyond the implemented dialect.
//!
//! `required_version` in a `.tf` file is not checked, so these errors are what tells a user that a
//! module needs a newer tool.

use anneal_tf_syntax::{Block, Body, Diagnostic, Diagnostics, Expr, Ident};

use crate::version::LANGUAGE_VERSION;

/// Where a name appears.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    File,
    ChildModule,
    Settings,
    Lifecycle,
    Output,
    ModuleCall,
    TerraformData,
    Function,
}

/// The place and the name of each construct, and the releases that introduced it.
const CONSTRUCTS: [(Place, &str, &str); 21] = [
    (
        Place::Settings,
        "state_store",
        "Terraform 1.13, as an experiment",
    ),
    (Place::File, "action", "Terraform 1.14"),
    (Place::File, "list", "Terraform 1.14"),
    (Place::Lifecycle, "action_trigger", "Terraform 1.14"),
    (Place::Output, "type", "Terraform 1.15"),
    (
        Place::ModuleCall,
        "ignore_nested_deprecations",
        "Terraform 1.15",
    ),
    (
        Place::Function,
        "convert",
        "Terraform 1.15 and OpenTofu 1.13",
    ),
    (Place::TerraformData, "store", "Terraform 1.16"),
    (Place::ChildModule, "import", "Terraform 1.16"),
    (Place::Function, "assumeequal", "OpenTofu 1.13"),
    (Place::Function, "assumelistlength", "OpenTofu 1.13"),
    (Place::Function, "assumelistlengthmax", "OpenTofu 1.13"),
    (Place::Function, "assumelistlengthmin", "OpenTofu 1.13"),
    (Place::Function, "assumemaplength", "OpenTofu 1.13"),
    (Place::Function, "assumemaplengthmax", "OpenTofu 1.13"),
    (Place::Function, "assumemaplengthmin", "OpenTofu 1.13"),
    (Place::Function, "assumenotnull", "OpenTofu 1.13"),
    (Place::Function, "assumesetlength", "OpenTofu 1.13"),
    (Place::Function, "assumesetlengthmax", "OpenTofu 1.13"),
    (Place::Function, "assumesetlengthmin", "OpenTofu 1.13"),
    (Place::Function, "assumestringprefix", "OpenTofu 1.13"),
];

/// Returns the error for `name` in `place`, if only a newer release understands that name.
pub(crate) fn error(place: Place, name: &str) -> Option<Diagnostic> {
    let mut constructs = CONSTRUCTS.iter();
    let (.., releases) = constructs.find(|row| (row.0, row.1) == (place, name))?;
    let (construct, advice) = match place {
        Place::File | Place::Settings | Place::Lifecycle => (format!("the `{name}` block"), REMOVE),
        Place::ChildModule => (
            format!("an `{name}` block in a child module"),
            "Move the block to the root module, and prefix `to` with the module path.",
        ),
        Place::Output => (format!("the `{name}` argument of an output"), REMOVE),
        Place::ModuleCall => (format!("the `{name}` argument of a module"), REMOVE),
        Place::TerraformData => (format!("the `{name}` block of `terraform_data`"), REMOVE),
        Place::Function => (format!("the function `{name}`"), REMOVE),
    };
    let dialect = format!("{}.{}", LANGUAGE_VERSION.major, LANGUAGE_VERSION.minor);
    let summary = format!("{construct} is not supported: it was introduced in {releases}");
    let detail = format!("Anneal implements the language of OpenTofu {dialect}. {advice}");
    Some(Diagnostic::error(summary).with_detail(detail))
}

const REMOVE: &str = "Remove the construct, or use a version of the module that predates it.";

/// Returns an error for each newer construct in a file, whose decoded blocks are `blocks`.
///
/// Function calls are found here rather than during evaluation, where `try`, `can` or a conditional
/// would hide the error and select a different value than the module's author intended.
pub(crate) fn find(file: &Body, blocks: &[Block]) -> Diagnostics {
    let mut errors = Diagnostics::new();
    let mut check = |place, name: &Ident| {
        let plain = name
            .as_str()
            .strip_prefix("core::")
            .unwrap_or(name.as_str());
        errors.extend(error(place, plain).map(|error| error.at(&name.span)));
    };
    file.names().for_each(|name| check(Place::File, name));
    for block in blocks {
        let place = match (block.kind.as_str(), block.labels.first().map(Ident::as_str)) {
            ("terraform", _) => Some(Place::Settings),
            ("output", _) => Some(Place::Output),
            ("resource", Some("terraform_data")) => Some(Place::TerraformData),
            _ => None,
        };
        if let Some(place) = place {
            block.body.names().for_each(|name| check(place, name));
        }
        if matches!(block.kind.as_str(), "resource" | "removed") {
            // The decoder reports a malformed `lifecycle` block.
            let (content, _) =
                (block.body).decode_partial(&[], &[("lifecycle", 0)], &mut Vec::new());
            let names = content
                .blocks
                .iter()
                .flat_map(|lifecycle| lifecycle.body.names());
            names.for_each(|name| check(Place::Lifecycle, name));
        }
        let expressions = block.body.expressions();
        let calls = expressions.iter().flat_map(Expr::calls);
        calls.for_each(|call| check(Place::Function, &call.name));
    }
    errors
}
