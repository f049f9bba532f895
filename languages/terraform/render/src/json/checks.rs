//! Writes the `checks` section of a JSON plan, which reports whether the configuration's custom
//! conditions, such as preconditions, passed.

use anneal_tf_modules::address::InstanceAddress;
use anneal_tf_plan::{CheckKind, CheckResult, CheckStatus, InstanceCheck};

use super::changes::resource_fields;
use super::values::instance_key;
use super::writer::Json;

pub(super) fn write(json: &mut Json<'_>, checks: &[CheckResult]) {
    let mut checks: Vec<_> = checks.iter().collect();
    checks.sort_by_key(|check| &check.address);
    json.array(checks, |json, check| {
        let mut instances: Vec<_> = check.instances.iter().collect();
        instances.sort_by_key(|instance| &instance.address);
        json.object(|json| {
            json.key("address")
                .object(|json| block_address(json, check));
            json.key("status").string(status(check.status()));
            json.unless_empty("instances", |json| json.array(instances, instance));
        });
    });
}

/// Writes the `to_display` and `module` fields for the address of a checked object, and returns the
/// parsed address.
///
/// The object may be a resource, variable, output or `check` block. All are parsed as resource
/// addresses, because `module.a.var.b` has the same syntax.
fn address_fields(json: &mut Json<'_>, address: &str) -> Option<InstanceAddress> {
    json.key("to_display").string(address);
    let parsed: InstanceAddress = address.parse().ok()?;
    json.optional("module", Some(&parsed.module));
    Some(parsed)
}

fn block_address(json: &mut Json<'_>, check: &CheckResult) {
    json.key("kind").string(match check.kind {
        CheckKind::Resource => "resource",
        CheckKind::Output => "output_value",
        CheckKind::Check => "check",
        CheckKind::Variable => "var",
    });
    match address_fields(json, &check.address) {
        Some(address) if check.kind == CheckKind::Resource => {
            resource_fields(json, &address.resource)
        }
        Some(address) => json.key("name").string(&address.resource.name),
        None => {}
    }
}

fn instance(json: &mut Json<'_>, instance: &InstanceCheck) {
    json.object(|json| {
        json.key("address").object(|json| {
            if let Some(address) = address_fields(json, &instance.address) {
                instance_key(json, "instance_key", &address.key);
            }
        });
        json.key("status").string(status(instance.status));
        json.unless_empty("problems", |json| {
            json.array(&instance.messages, |json, message| {
                json.object(|json| json.key("message").string(message));
            });
        });
    });
}

fn status(status: CheckStatus) -> &'static str {
    match status {
        CheckStatus::Pass => "pass",
        CheckStatus::Unknown => "unknown",
        CheckStatus::Fail => "fail",
        CheckStatus::Error => "error",
    }
}
