//! The data source `terraform_remote_state`, which reads another stack or Terraform's state.

mod backends;
mod neighbour;
mod secrets;
mod stacks;
mod usage;

use std::collections::BTreeMap;

use anneal_definition::Compiled;
use anneal_tf_functions::Host;
use anneal_tf_modules::backend::Backend;
use anneal_tf_plan::{ReadRequest, Response};
use anneal_tf_syntax::Diagnostic;
use anneal_tf_value::{Name, Value};

pub(crate) use self::backends::{HTTP_TYPE, fingerprint, imported_state};
pub(crate) use self::secrets::FileSecrets;
pub(crate) use self::stacks::SourceStacks;
use crate::state_file;

/// Returns the result of a data source that reads a state file of the `local` backend, and the
/// encoded [`FileSecrets`] among the outputs that the configuration uses.
pub(crate) fn read(
    request: &ReadRequest,
    sources: &SourceStacks<'_>,
    host: &dyn Host,
) -> (Response<Value>, Option<String>) {
    let config = &request.config;
    let path = Backend::of_data_source(config).local_path();
    let path = path.unwrap_or_default();
    let outputs = match read_file(&path, sources, host) {
        Ok(outputs) => outputs,
        Err(reason) => {
            let summary = format!("cannot read the state file {path}");
            return (Response::error(summary, reason), None);
        }
    };
    let usage = sources.usage(request);
    let used =
        (outputs.iter()).filter(|(name, _)| usage.is_whole || usage.names.contains(&***name));
    let secrets = FileSecrets::encode(used.map(|(_, value)| value));
    let unmarked = (outputs.into_iter()).map(|(name, value)| (name, value.unmark_deep().0));
    (Response::ok(with_outputs(config, unmarked)), secrets)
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
    path: &str,
    sources: &SourceStacks<'_>,
    host: &dyn Host,
) -> Result<BTreeMap<Name, Value>, String> {
    let bytes = host.read_file(path)?.ok_or(
        "The file does not exist, and no stack that you can view uses this state path. On a \
         cluster, the file must be among the uploaded files.",
    )?;
    let stored = state_file::read_outputs(&bytes);
    let stored = stored.map_err(|error| format!("{}. {}", error.summary, error.detail))?;
    if let Ok(state) = anneal_tf_backend::State::parse(bytes.to_vec()) {
        backends::reject_frozen(sources.request, &state)?;
    }
    Ok(stored)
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
