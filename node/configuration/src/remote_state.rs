//! The data source `terraform_remote_state`, which reads another stack or Terraform's state.

mod backends;
mod stacks;
mod usage;

use anneal_definition::Compiled;
use anneal_hcl_config::backend::Backend;
use anneal_hcl_functions::Host;
use anneal_hcl_plan::{ReadRequest, Response};
use anneal_hcl_syntax::Diagnostic;
use anneal_hcl_value::{Name, Value};

pub(crate) use self::backends::{HTTP_TYPE, fingerprint, imported_state};
pub(crate) use self::stacks::SourceStacks;
use crate::state_file;

/// Returns the result of a data source that reads a state file of the `local` backend.
pub(crate) fn read(
    request: &ReadRequest,
    sources: &SourceStacks<'_>,
    host: &dyn Host,
) -> Response<Value> {
    let config = &request.config;
    let path = Backend::of_data_source(config).local_path();
    let path = path.unwrap_or_default();
    match read_file(config, &path, sources, host) {
        Ok(result) => Response::ok(result),
        Err(reason) => Response::error(format!("cannot read the state file {path}"), reason),
    }
}

/// Rejects a `terraform_remote_state` data source that cannot be read until the apply. An engine
/// would have to read it then, and engines do not implement this data source.
pub(crate) fn reject_pending(compiled: &Compiled) -> Result<(), Diagnostic> {
    let pending = compiled.resources.iter().find(|resource| {
        let definition = resource.definition.as_ref();
        definition.is_some_and(|it| &*it.type_name == "data.terraform_remote_state")
    });
    pending.map_or(Ok(()), |resource| {
        let summary = "`terraform_remote_state` cannot depend on a managed resource";
        Err(Diagnostic::error(summary)
            .with_detail(
                "Remove references to managed resources from this data source, \
                 including those in `depends_on`.",
            )
            .for_address(&resource.name))
    })
}

fn read_file(
    config: &Value,
    path: &str,
    sources: &SourceStacks<'_>,
    host: &dyn Host,
) -> Result<Value, String> {
    let bytes = host.read_file(path)?.ok_or(
        "The file does not exist, and no stack that you can view uses this state path. On a \
         cluster, the file must be among the uploaded files.",
    )?;
    let stored = state_file::read_outputs(&bytes);
    let stored = stored.map_err(|error| format!("{}. {}", error.summary, error.detail))?;
    if let Ok(state) = anneal_backend::State::parse(bytes.to_vec()) {
        backends::reject_frozen(sources.request, &state)?;
    }
    // As in OpenTofu, outputs lose their `sensitive` mark when they are read from a state file.
    let outputs = stored.into_iter().map(|it| (it.0, it.1.unmark_deep().0));
    Ok(with_outputs(config, outputs))
}

/// Builds the result of a `terraform_remote_state` data source: its arguments (`config`) plus an
/// `outputs` attribute. The `defaults` argument fills in missing and null outputs.
fn with_outputs(config: &Value, outputs: impl Iterator<Item = (Name, Value)>) -> Value {
    let defaults = config.get("defaults").map(|it| it.entries().clone());
    let mut all = defaults.unwrap_or_default();
    all.extend(outputs.filter(|it| !it.1.is_null()));
    let mut attributes = config.entries().clone();
    attributes.insert("outputs".into(), Value::object(all));
    Value::object(attributes)
}
