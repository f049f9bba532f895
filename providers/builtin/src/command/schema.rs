//! The schema of `Anneal::Command`, and the effect of changing each property.

use super::spec::DEFAULT_TIMEOUT;
use anneal_provider_core::schema::{
    AttributeSchema, Capabilities, Kind, Nested, OnChange, PropertySchema, Scope, TypeSchema, When,
};

/// The attribute that lists the background processes killed when the last command exited.
pub(super) const ENDED_ATTRIBUTE: &str = "ended_processes";
/// The property that declares a resource's commands safe to kill.
const INTERRUPTIBLE: &str = "interruptible";

pub(super) fn schema() -> TypeSchema {
    let mut schema = TypeSchema::new(
        "Anneal::Command",
        "Manages an object with `create`, `read`, `update` and `delete` commands. Each command is \
         a list of arguments, or a string that is run with `sh -c`. If the last line of output is \
         a JSON object, it becomes the attributes. The physical id is the `id` attribute, or the \
         idempotency key if there is no `id`. `read` must exit with 0 if the object exists and 1 \
         if it does not. Anneal runs `read` before `create`, and reports a conflict if the object \
         already exists. Without `update`, changing `create`, `environment` or \
         `working_directory` replaces the object. Changing `read`, `delete` or `timeout_seconds` \
         runs no command. Background processes are killed when the command exits; use \
         Anneal::Process for long-running processes.",
    );
    let command = |name: &str, description: &str| {
        PropertySchema::new(name, &[Kind::String, Kind::List], description)
            .nested(Nested::EachOf(vec![Kind::String]))
    };
    schema.properties = vec![
        command("create", "The command that creates the object.")
            .required()
            .on_change(OnChange::Depends),
        command("update", "The command that updates the object.").on_change(OnChange::Depends),
        command(
            "read",
            "The command that checks the object. Must exit with 0 if the object exists and 1 if \
         it does not.",
        ),
        command(
            "delete",
            "The command that deletes the object. Also runs for the leftover of a failed \
             `create` that `read` finds, so it should cope with an incomplete object.",
        ),
        PropertySchema::new(
            "adopt",
            &[Kind::Boolean],
            "Adopt an existing object found by `read`. Runs `update`, if defined, instead of \
             `create`.",
        )
        .default(false),
        PropertySchema::new(
            "read_needs_create",
            &[Kind::Boolean],
            "Run `create` even if `read` fails first, because `read` works only afterwards. \
             `create` can then overwrite an existing object.",
        ),
        PropertySchema::new(
            "idempotent",
            &[Kind::Boolean],
            "Retry any failed command, because all are safe to repeat. By default, a failed \
             command runs again only if `read` shows that it missed its goal, or at the next \
             apply.",
        ),
        PropertySchema::new(
            "environment",
            &[Kind::Map],
            "Environment variables for all commands.",
        )
        .nested(Nested::EachOf(vec![Kind::String]))
        .on_change(OnChange::Depends),
        PropertySchema::new(
            "working_directory",
            &[Kind::String],
            "The working directory for all commands.",
        )
        .on_change(OnChange::Depends),
        PropertySchema::new(
            "timeout_seconds",
            &[Kind::Number],
            "The timeout for each command, in seconds.",
        )
        .default(DEFAULT_TIMEOUT.as_secs())
        .at_least(0.0),
        PropertySchema::new(
            INTERRUPTIBLE,
            &[Kind::Boolean],
            "Allow a running command to be killed when the desired state changes. By \
             default, the command runs to completion first.",
        )
        .default(false),
        PropertySchema::new(
            "scope",
            &[Kind::String],
            "Whether the object is bound to the host that created it or can be managed from \
             any host.",
        )
        .words(&["host", "cluster"])
        .default("host")
        .on_change(OnChange::Replace),
    ];
    schema.attributes = vec![
        AttributeSchema::new(
            "id",
            Kind::String,
            "The physical id, if the command printed one.",
        ),
        AttributeSchema::new(
            ENDED_ATTRIBUTE,
            Kind::String,
            "The background processes that were killed when the last command exited, or null \
             if there were none.",
        ),
    ];
    schema.any_attribute = true;
    schema.scope = Scope::HostBoundUnless {
        property: "scope".to_owned(),
        value: "cluster".to_owned(),
    };
    schema.may_share_name = true;
    // Cancel a running command only if the resource sets `interruptible`. Only a script's author
    // knows whether that is safe: a migration or package installation could be left incomplete.
    schema.cancels_safely_by = Some(INTERRUPTIBLE);
    schema.capabilities = Capabilities {
        looks: When::WithProperty("read".to_owned()),
        finds: When::WithProperty("read".to_owned()),
        // An interrupted command can have no effect after Anneal has checked its outcome. A running
        // command holds the instance lock, so the check cannot begin until the command has exited.
        // A command that has not started never will, because its guard process sees that the
        // engine's lease has expired.
        fences: When::Always,
        cancellable: true,
        ..Capabilities::plain()
    };
    schema
}

/// Returns how a change to the property `name` is applied: by an in-place update or by a
/// replacement. Returns `None` if the new value only needs to be stored. `has_update` says whether
/// the resource has an `update` command.
pub(super) fn on_change(name: &str, has_update: bool) -> Option<OnChange> {
    match name {
        "create" | "environment" | "working_directory" if has_update => Some(OnChange::InPlace),
        "create" | "environment" | "working_directory" | "scope" => Some(OnChange::Replace),
        "update" if has_update => Some(OnChange::InPlace),
        _ => None,
    }
}
