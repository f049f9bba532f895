//! The data source `terraform_remote_state`, for the `local` backend.

use anneal_definition::Compiled;
use anneal_hcl_functions::Host;
use anneal_hcl_plan::Response;
use anneal_hcl_syntax::Diagnostic;
use anneal_hcl_value::{Type, Value};

use crate::state_file;

const DEFAULT_FILE: &str = "terraform.tfstate";
const DEFAULT_WORKSPACE_DIRECTORY: &str = "terraform.tfstate.d";

/// Returns the data source's result for the arguments `config`.
pub(crate) fn read(config: &Value, host: &dyn Host) -> Response<Value> {
    let backend = text(Some(config), "backend").unwrap_or_default();
    if backend != "local" {
        return Response::error(
            format!("`terraform_remote_state` does not support the backend {backend:?}"),
            "Only the `local` backend is supported. Save the state with `tofu state pull`, or \
             pass the outputs of the other configuration as variables.",
        );
    }
    let path = state_path(config);
    match outputs(config, &path, host) {
        Ok(outputs) => {
            let mut attributes = config.entries().clone();
            attributes.insert("outputs".into(), outputs);
            Response::ok(Value::object(attributes))
        }
        Err(reason) => Response::error(format!("cannot read the state file {path}"), reason),
    }
}

/// Rejects a read that would be left to an engine, which does not know the data source.
pub(crate) fn reject_pending(compiled: &Compiled) -> Result<(), Diagnostic> {
    let pending = compiled.resources.iter().find(|resource| {
        let definition = resource.definition.as_ref();
        definition.is_some_and(|it| &*it.type_name == "data.terraform_remote_state")
    });
    pending.map_or(Ok(()), |resource| {
        let summary = "`terraform_remote_state` cannot depend on a managed resource";
        Err(Diagnostic::error(summary)
            .with_detail("Remove the reference or the `depends_on` argument.")
            .for_address(&resource.name))
    })
}

fn state_path(config: &Value) -> String {
    let setting = |name| text(config.get("config"), name);
    match text(Some(config), "workspace") {
        None | Some("default") => setting("path").unwrap_or(DEFAULT_FILE).to_owned(),
        Some(workspace) => {
            let directory = setting("workspace_dir").unwrap_or(DEFAULT_WORKSPACE_DIRECTORY);
            format!("{directory}/{workspace}/{DEFAULT_FILE}")
        }
    }
}

fn outputs(config: &Value, path: &str, host: &dyn Host) -> Result<Value, String> {
    let bytes = host.read_file(path)?.ok_or(
        "The file does not exist. On a cluster, the file must be among the uploaded files.",
    )?;
    let stored = state_file::read_outputs(&bytes);
    let stored = stored.map_err(|error| format!("{}. {}", error.summary, error.detail))?;
    let no_defaults = Value::null(Type::Dynamic);
    let defaults = config.get("defaults").unwrap_or(&no_defaults);
    let mut outputs = defaults.entries().clone();
    let stored = stored.into_iter().filter(|it| !it.1.is_null());
    // As in OpenTofu, an output is not sensitive in the configuration that reads the output.
    outputs.extend(stored.map(|(name, value)| (name, value.unmark_deep().0)));
    Ok(Value::object(outputs))
}

fn text<'a>(object: Option<&'a Value>, name: &str) -> Option<&'a str> {
    object?.get(name)?.as_str()
}
