//! Refuses to destroy the stack that a template selects if `-p` or `-e` describe another stack.
//!
//! Parameters do not select a stack. `anneal destroy shop.yaml -e staging.yaml` would otherwise
//! delete the stack `shop`, even if that stack was applied with `prod.yaml`. A value that no stack
//! was applied with, such as a newer build number, describes no other stack.

use std::collections::{BTreeMap, BTreeSet};

use anneal_client::{Error, StackName, v1};
use anneal_report::exit::{Failure, Outcome};
use anneal_report::text::printable;
use serde_json::Value;

use crate::client_error::failure;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::options::TemplateInputs;
use crate::select::configuration::find_stack;
use crate::submission::TemplateBundle;

/// Fails if `inputs` differ from the values with which `stack` was applied, and equal those of another
/// stack with the same parameters.
pub(super) async fn check(
    ctx: &Context<'_>,
    client: &dyn Cluster,
    stack: &StackName,
    inputs: &TemplateInputs,
) -> Outcome {
    // The deletion itself reports a missing stack.
    if find_stack(client, stack).await?.is_none() {
        return Ok(());
    }
    let given = given_values(ctx, inputs)?;
    let applied = client.show_stack(stack).await.map_err(failure)?.parameters;
    let is_contradicted = |applied: &&v1::ParameterValue| {
        (given.get(&applied.name)).is_some_and(|value| contradicts(value, applied))
    };
    let Some(parameter) = applied.iter().find(is_contradicted) else {
        return Ok(());
    };
    let others = client.list_stacks(Some(&stack.namespace), false).await;
    for other in others.map_err(failure)? {
        let other = StackName::within(&stack.namespace, other.name);
        let values = match client.show_stack(&other).await {
            Err(Error::NotFound(_)) => continue,
            shown => shown.map_err(failure)?.parameters,
        };
        if names(&values) == names(&applied) && !values.iter().any(|it| is_contradicted(&it)) {
            return Err(Failure::with_hint(
                format!(
                    "the parameter {} has the value of stack {other}, not that of stack {stack}; \
                     nothing was changed",
                    printable(&parameter.name)
                ),
                format!(
                    "-p and -e do not select a stack; name the stack that you mean, such as --stack {}",
                    other.name
                ),
            ));
        }
    }
    Ok(())
}

fn names(values: &[v1::ParameterValue]) -> BTreeSet<&str> {
    values.iter().map(|value| value.name.as_str()).collect()
}

/// Returns the value with the highest precedence for each parameter that `inputs` set.
fn given_values(ctx: &Context<'_>, inputs: &TemplateInputs) -> Outcome<BTreeMap<String, Value>> {
    let bundle = TemplateBundle::without_template(ctx, inputs)?;
    let environments = Vec::from_iter(bundle.environments.iter().filter_map(|file| {
        anneal_template::document(str::from_utf8(&file.data).ok()?, &ctx.limits).ok()
    }));
    let mut values = BTreeMap::new();
    // A merged value differs from the value in each file.
    if (environments.iter()).all(|it| it["parameter_merge_strategies"].is_null()) {
        for section in ["parameter_defaults", "parameters"] {
            for entries in environments.iter().filter_map(|it| it[section].as_object()) {
                values.extend(entries.clone());
            }
        }
    }
    for (name, text) in bundle.parameters {
        values.insert(name, Value::String(text));
    }
    Ok(values)
}

/// Compares only the values that have a single spelling. A hidden value is masked, and may be a
/// credential that has been renewed since.
fn contradicts(given: &Value, applied: &v1::ParameterValue) -> bool {
    if applied.hidden {
        return false;
    }
    match (given, serde_json::from_str::<Value>(&applied.json)) {
        (Value::String(given), Ok(Value::String(applied))) => *given != applied,
        (Value::String(given), Ok(Value::Number(applied))) => {
            (given.parse::<f64>()).is_ok_and(|given| Some(given) != applied.as_f64())
        }
        (Value::Number(given), Ok(Value::Number(applied))) => given.as_f64() != applied.as_f64(),
        _ => false,
    }
}
