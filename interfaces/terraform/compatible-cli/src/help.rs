//! The list of supported commands, and their help.

use std::fmt::Write as _;

use crate::Program;

const PLANNING: &str = "\
  -var NAME=VALUE, -var-file FILE    Set variables
  -target ADDRESS, -exclude ADDRESS  Plan only some resources
  -replace ADDRESS                   Replace an object that has not changed
  -destroy, -refresh-only            Delete all objects, or only record their drift
  -refresh=BOOL                      Read every object first (the default), or none
  -lock-timeout DURATION             Wait for a lock of the backend
  -parallelism N                     Limit the number of concurrent actions
  -input=false, -no-color, -json     Choose prompts and output
  -json-into FILE                    Write the output of -json to a file, and print the text
  -show-sensitive                    Print sensitive values, which needs the operator role

Anneal's own flags:
  -import-state[=FILE]               Start from Terraform's state
  -accept-changes                    Let that first apply change objects
  -start-empty                       Start without Terraform's state
  -publish-state[=false]             Keep the backend current (default for a new stack)
  -publish-state=resume              Publish again after someone else wrote to the backend
  -request-review                    Store the plan for `anneal review`
  -review-key KEY                    Replace your open review that has this key
  -pass-env PATTERNS, -pass-file F   Run on a cluster with this job's credentials
  -cluster-credentials[=checks]      Use the cluster's instead, or only for drift checks
  -clean-workdir                     Start without the files that earlier applies left
  -replace-lost-creates[=false]      Replace an interrupted create (experimental); a frozen host
                                     can still make a duplicate
  -message TEXT                      Keep a reason with the revision or the review
  -stack NAME [-move-identity]       Select another stack
";

/// The name, the arguments and the purpose of each command.
#[rustfmt::skip]
const COMMANDS: &[(&str, &str, &str)] = &[
    ("init", "[-upgrade] [-reconfigure] [-backend=false] [-backend-config FILE|NAME=VALUE] [-lockfile=readonly] [-migrate-state] [-force-copy] [-plugin-dir DIR]", "Install modules and providers, and select the backend's stack"),
    ("get", "[-update]", "Install modules"),
    ("validate", "[-json|-json-into FILE]", "Check the configuration"),
    ("plan", "[-out FILE] [-generate-config-out FILE] [-detailed-exitcode] [FLAGS]", "Show the changes that the configuration requires"),
    ("apply", "[-auto-approve] [FLAGS] [PLAN]", "Plan and apply the changes, or apply a saved plan"),
    ("destroy", "[-auto-approve] [FLAGS]", "Delete all objects"),
    ("refresh", "[FLAGS]", "Record the drift of all objects"),
    ("output", "[-json|-raw] [-json-into FILE] [-show-sensitive] [NAME]", "Print outputs"),
    ("show", "[-json|-json-into FILE] [-show-sensitive] [PLAN | -review=ID]", "Print a saved plan, the plan of a review, or the state"),
    ("console", "[-var NAME=VALUE] [-var-file FILE]", "Evaluate expressions"),
    ("graph", "", "Print the dependencies between the resources, for Graphviz"),
    ("fmt", "[-check] [-diff] [-recursive] [-list=false] [-write=false] [PATH...]", "Format configuration files"),
    ("import", "ADDRESS ID", "Start managing an existing object"),
    ("taint", "[-allow-missing] ADDRESS", "Have the next plan replace an object"),
    ("untaint", "[-allow-missing] ADDRESS", "Keep a tainted object"),
    ("state list", "[-id ID] [ADDRESS...]", "List the objects"),
    ("state show", "[-show-sensitive] ADDRESS", "Print an object"),
    ("state mv", "[-dry-run] SOURCE DESTINATION", "Give objects another address"),
    ("state rm", "[-dry-run] ADDRESS...", "Stop managing objects, without deleting them"),
    ("state pull", "", "Print the state file"),
    ("state push", "[-force] PATH|-", "Replace the state with a state file, without changing any object"),
    ("state replace-provider", "[-auto-approve] FROM_PROVIDER TO_PROVIDER", "Give objects another provider"),
    ("workspace list", "", "List the workspaces"),
    ("workspace show", "", "Print the selected workspace"),
    ("workspace new", "NAME", "Create and select a workspace"),
    ("workspace select", "[-or-create] NAME", "Select a workspace"),
    ("workspace delete", "NAME", "Delete a workspace that has no objects"),
    ("providers", "", "List the providers that each module requires"),
    ("providers lock", "[-platform OS_ARCH] [PROVIDER...]", "Record the providers' checksums"),
    ("providers schema", "-json", "Print the providers' schemas"),
    ("force-unlock", "[-force] ID", "Release a lock of the backend"),
    ("version", "[-json]", "Print the version"),
];

pub(crate) fn is_command(name: &str) -> bool {
    COMMANDS.iter().any(|command| command.0 == name)
}

/// Returns the help of the command `name`, or else the list of commands.
pub fn help(program: Program, name: Option<&str>) -> String {
    if let Some((name, usage, purpose)) = COMMANDS.iter().find(|command| Some(command.0) == name) {
        let text = format!("Usage: {program} [-chdir=DIR] {name} {usage}\n\n{purpose}.\n");
        if usage.contains("[FLAGS]") {
            return format!("{text}\nFlags:\n  {PLANNING}");
        }
        return text;
    }
    let mut text = format!(
        "Usage: {program} [-chdir=DIR] COMMAND [ARGUMENTS]\n\n\
         This is Anneal, with a command line that is compatible with OpenTofu.\n\nCommands:\n"
    );
    for (name, _, purpose) in COMMANDS {
        let _ = writeln!(text, "  {name:<23} {purpose}");
    }
    text + "\nThe real OpenTofu runs `test`, `login`, `logout` and `providers mirror`, if it is installed.\n\
            The state is kept on the cluster in ANNEAL_ENDPOINTS, in ANNEAL_STATE_DIR, or in \
            ./.anneal.\n"
}
