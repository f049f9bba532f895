//! Reads outputs from a state that Terraform owns, and recognizes states that have moved to Anneal.
//!
//! Importing a state leaves a *frozen* copy in the backend, which no apply updates. A reader that
//! cannot see the importing stack must not use that copy. The importing stack therefore stores a
//! fingerprint of the state's lineage and serial. Comparing fingerprints instead of backend
//! settings tells a caller nothing about hidden stacks unless the caller has read the real state,
//! and lets no stack block a state that its author could not read.
//!
//! A published state names its stack and that stack's revision, and is frozen once the stack has
//! changed without publishing there.

use std::path::Path;

use anneal_definition::ParameterValues;
use anneal_definition::source_stack::{
    IMPORTED_STATE, OutputValue, SOURCE_IMPORTED_STATES, SourceOutput, SourceStack, hidden,
};
use anneal_planner::ConfigurationRequest;
use anneal_planner::publication::PublishedRevision;
use anneal_terraform::state_file::StateFile;
use anneal_tf_backend::{Backend as RemoteBackend, Environment, State, block_on, unless_cancelled};
use anneal_tf_compile::stored_json;
use anneal_tf_modules::backend::Backend;
use anneal_tf_value::json;

/// The type whose permission a request to a backend needs, because a configuration can aim that
/// request at any address.
pub(crate) const HTTP_TYPE: &str = "Anneal::Http";

const ALREADY_IMPORTED: &str = "Anneal has imported this state, so its outputs are no longer updated, and the \
    stack that replaced it does not match this data source, is not visible to you, or was deleted. \
    Ask for the viewer role in that stack's namespace, or select the stack with backend = \
    \"anneal\". If the configuration has returned to Terraform, push a state with a higher serial.";

const OUTDATED: &str = "A stack published this state, but may have changed since without publishing \
    here, so these outputs may be out of date. If the stack exists, correct this data source, ask \
    for the viewer role in the stack's namespace, or publish the state again. If the configuration \
    has returned to Terraform, check its plan, and push the state with a higher serial.";

/// Reads the outputs in `backend` with the credentials that the namespace's plugins have. Relative
/// paths in the settings start at `directory`. Blocks.
pub(super) fn read(
    request: &ConfigurationRequest<'_>,
    backend: &Backend<'_>,
    directory: &Path,
) -> Result<SourceStack, String> {
    let allowed = request.policy.check_type(HTTP_TYPE);
    allowed.map_err(|violation| format!("A backend is read over HTTP, and {violation}."))?;
    let settings = json::encode(&backend.settings.unmark_deep().0).ok();
    let settings = settings.and_then(|text| serde_json::from_str(&text).ok());
    let backend = RemoteBackend {
        kind: backend.kind.to_owned(),
        settings: settings.ok_or("The argument `config` must be an object.")?,
        workspace: backend.workspace.to_owned(),
    };
    let environment = Environment::of(request.sandbox).in_directory(directory);
    let state = block_on(unless_cancelled(backend.read(&environment)));
    let state = state.map_err(|error| format!("Reading the backend failed: {error}."))?;
    let state = state.ok_or("The backend has no state either: apply its configuration first.")?;
    reject_frozen(request, &state)?;
    outputs(&state.bytes)
}

/// Returns the outputs in a state file.
pub(super) fn outputs(state: &[u8]) -> Result<SourceStack, String> {
    // The parser's message could quote a secret.
    let file = StateFile::read(state).map_err(|_| "The state in the backend is invalid.")?;
    let outputs = file.outputs.into_iter().map(|(name, output)| {
        let value = match json::decode(output.value.get()) {
            Ok(value) => stored_json(&value),
            Err(error) => return (name, SourceOutput::Unavailable(error.to_string())),
        };
        let output = OutputValue {
            value,
            ty: output.kind,
            is_sensitive: output.sensitive,
            unknown: Vec::new(),
        };
        (name, SourceOutput::Known(output))
    });
    let (namespace, name) = (String::new(), String::new());
    Ok(SourceStack::new(namespace, name, 0, outputs.collect()))
}

/// Fails if a stack has imported exactly `state`, or has changed since it published `state`.
pub(super) fn reject_frozen(
    request: &ConfigurationRequest<'_>,
    state: &State,
) -> Result<(), String> {
    let reader = request.output_reader;
    if let Some((reader, publisher)) = reader.zip(state.publisher.as_ref())
        && reader.is_outdated(PublishedRevision {
            cluster_id: &publisher.cluster,
            namespace: &publisher.namespace,
            stack: &publisher.stack,
            created_ms: publisher.created_ms,
            revision: publisher.revision,
        })
    {
        return Err(OUTDATED.to_owned());
    }
    let Some(fingerprint) = fingerprint(state) else {
        return Ok(());
    };
    let is_remembered = stored(request, SOURCE_IMPORTED_STATES).any(|known| known == fingerprint);
    if is_remembered || reader.is_some_and(|reader| reader.is_imported(&fingerprint)) {
        return Err(ALREADY_IMPORTED.to_owned());
    }
    Ok(())
}

/// Saves the fingerprints of the states that this stack and its `sources` imported. The latter stay
/// frozen after a source has been destroyed.
pub(super) fn store<'a>(
    request: &ConfigurationRequest<'_>,
    sources: impl Iterator<Item = &'a SourceStack>,
    values: &mut ParameterValues,
) {
    let imported = imported_state(request);
    let new = sources.filter_map(|source| request.output_reader?.imported_state(source.id));
    let mut frozen: Vec<_> = stored(request, SOURCE_IMPORTED_STATES).chain(new).collect();
    frozen.sort_unstable();
    frozen.dedup();
    let frozen = (!frozen.is_empty()).then(|| frozen.join(" "));
    for (name, text) in [(IMPORTED_STATE, imported), (SOURCE_IMPORTED_STATES, frozen)] {
        values.extend(text.map(|text| (name.to_owned(), hidden(text.into()))));
    }
}

/// Returns the fingerprint of the state that the stack imports now, or has imported earlier.
pub(crate) fn imported_state(request: &ConfigurationRequest<'_>) -> Option<String> {
    match request.initial_state() {
        Some(bytes) => (State::parse(bytes.to_vec()).ok().as_ref()).and_then(fingerprint),
        None => stored(request, IMPORTED_STATE).next(),
    }
}

fn stored<'a>(
    request: &ConfigurationRequest<'a>,
    name: &str,
) -> impl Iterator<Item = String> + use<'a> {
    let parameter = request.stack.and_then(|stack| stack.parameters.get(name));
    let text = parameter.and_then(|parameter| parameter.value.as_str());
    let words = text.unwrap_or_default().split_whitespace();
    words.map(str::to_owned)
}

/// Stacks store this digest, so its inputs must never change.
pub(crate) fn fingerprint(state: &State) -> Option<String> {
    let text = format!("{} {}", state.serial, state.lineage);
    let digest = blake3::derive_key("anneal imported state 1", text.as_bytes());
    (!state.lineage.is_empty()).then(|| blake3::Hash::from(digest).to_string())
}
