//! Exports a stack as JSON in Heat's export format. The document is streamed because it may not fit
//! in memory. A stack that has no template uses a different format; see the [`configuration`]
//! module.

mod configuration;
mod hidden_defaults;
mod omitted;
mod resource_data;

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use anneal_changes::submission::{
    PastDeclaration, StackReader as _, SubmitError, declaration_at, each_desired, read_fragment,
    read_parameters, stored_head, template_link::user_tags,
};
use anneal_definition::{head_language, provider};
use anneal_mask::MASK;
use anneal_proto::v1;
use anneal_provider_core::{Registry, shown_id};
use anneal_statemachine::{
    command::DriftPolicy,
    id::{Revision, StackId},
    view::Phase,
};
use anneal_store::replica::Replica;
use anneal_template::{hide_defaults, is_nested};
use bytes::Bytes;
use futures_util::Stream;
use serde_json::{Map, Value, json};
use tokio::{sync::mpsc, task::spawn_blocking};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{Api, export_terraform::TerraformFacts, redact::Redactor, stack::action_status_str};
use crate::{access::disclosure::Disclosure, status::to_status};

/// Size in bytes at which the buffered output is sent as a chunk.
const CHUNK_BYTES: usize = 256 * 1024;
/// Number of chunks buffered for the client.
const BUFFERED_CHUNKS: usize = 2;
/// Number of resources redacted per batch. Matches the page size of a listing.
const REDACTOR_BATCH_SIZE: usize = 1000;

/// Streams the export of a stack at its current revision, or at the revision that the request
/// specifies.
pub(super) fn chunks(
    api: &Api,
    stack: StackId,
    reference: &v1::StackRef,
    disclosure: Disclosure,
) -> impl Stream<Item = Result<v1::TextChunk, Status>> + Send + use<> {
    let (sender, receiver) = mpsc::channel(BUFFERED_CHUNKS);
    let (api, at) = (api.clone(), reference.revision);
    spawn_blocking(move || {
        let mut writer = ExportWriter {
            replica: api.replica.clone(),
            registry: Arc::clone(&api.registry),
            stack,
            show_secrets: disclosure.shows_all(),
            show_defaults: disclosure.shows_derived(),
            redactor: api.redactor(stack, disclosure),
            revision: Revision::default(),
            earlier: None,
            is_masked: false,
            requested_revision: Some(Revision(at)).filter(|at| at.0 > 0),
            buffer: String::new(),
            sender,
        };
        if let Err(error) = writer.write() {
            // Ignore a failed send, which only means that the client has disconnected.
            let _ = writer.sender.blocking_send(Err(to_status(error)));
        }
    });
    ReceiverStream::new(receiver)
}

/// Returns the whole export of a stack, including its secrets. This function blocks.
///
/// # Errors
///
/// Returns a message if the stack cannot be read, or changes meanwhile.
pub fn export_with_secrets(
    replica: &Replica,
    registry: &Arc<Registry>,
    stack: StackId,
) -> Result<Vec<u8>, String> {
    let (sender, mut receiver) = mpsc::channel(BUFFERED_CHUNKS);
    let mut writer = ExportWriter {
        replica: replica.clone(),
        registry: Arc::clone(registry),
        stack,
        show_secrets: true,
        show_defaults: true,
        redactor: None,
        revision: Revision::default(),
        earlier: None,
        is_masked: false,
        requested_revision: None,
        buffer: String::new(),
        sender,
    };
    std::thread::scope(|scope| {
        let reader = scope.spawn(move || {
            let chunks = std::iter::from_fn(|| receiver.blocking_recv());
            Vec::from_iter(chunks.flatten().flat_map(|chunk| chunk.data))
        });
        let written = writer.write().map_err(|error| error.to_string());
        drop(writer);
        let document = reader.join().map_err(|_| "the export has panicked");
        written.and(document.map_err(str::to_owned))
    })
}

struct ExportWriter {
    replica: Replica,
    registry: Arc<Registry>,
    stack: StackId,
    show_secrets: bool,
    /// Whether to keep the defaults of hidden parameters in the template.
    show_defaults: bool,
    redactor: Option<Redactor>,
    /// The stack's revision when the export began. The export fails if the revision changes.
    revision: Revision,
    /// The differences from the current stack, if a past revision is being exported.
    earlier: Option<PastDeclaration>,
    requested_revision: Option<Revision>,
    /// Whether the output that was sent so far has a masked value.
    is_masked: bool,
    /// Output that has not been sent yet.
    buffer: String,
    sender: mpsc::Sender<Result<v1::TextChunk, Status>>,
}

impl ExportWriter {
    fn write(&mut self) -> Result<(), SubmitError> {
        let row = self
            .replica
            .read(|state| Some(state.stack(self.stack)?.row.clone()));
        let mut row = row.ok_or_else(SubmitError::stack_changed)?;
        self.revision = row.revision;
        if let Some(at) = self.requested_revision {
            let now = self.replica.stack(&row.namespace, &row.name);
            let now = now.filter(|now| now.revision == self.revision);
            let then = declaration_at(
                &self.replica,
                &now.ok_or_else(SubmitError::stack_changed)?,
                at,
            )?;
            (row.head, row.parameters) = (then.head, then.parameters);
            self.earlier = Some(then);
        }
        let head = row.head.map(|digest| stored_head(&self.replica, digest));
        let mut head = head.transpose()?.unwrap_or_default();
        if let Some(language) = head_language(&head.template) {
            return self.write_configuration(&row.name, &language, &head);
        }
        if let Some(redactor) = &self.redactor {
            let earlier = self.earlier.iter().flat_map(|then| then.resources.values());
            redactor.load_parameters(row.parameters);
            redactor.scan_stack(&head, &earlier.flatten().collect::<Vec<_>>())?;
            redactor.document(&mut head.template)?;
        }
        let last = row.last_action;
        let mut header = json!({
            "name": &*row.name,
            "id": self.stack.to_string(),
            "action": last.map_or("create", |last| last.action.as_str()).to_uppercase(),
            "status": last.map_or("complete", |last| action_status_str(last.result)).to_uppercase(),
            "project_id": &*row.namespace,
            "stack_user_project_id": &*row.namespace,
            "tags": user_tags(&row.options.tags),
            "environment": self.environment(&head.environment, row.parameters)?,
        });
        if let Some(Value::Object(defaults)) = header["environment"].get_mut("parameter_defaults")
            && !(self.show_secrets || defaults.is_empty())
        {
            let files = head.files.iter().map(|file| &*file.content);
            let omitted = self.conceal_defaults(defaults, &head.template, files)?;
            if !omitted.is_empty() {
                header["omitted_parameter_defaults"] = omitted.into();
            }
        }
        // Without these options, the adopting stack would repair drift that this stack leaves alone.
        if row.options.drift == DriftPolicy::Report {
            header["drift"] = "report".into();
        } else if row.options.recreates_missing {
            header["drift"] = "heal".into();
        }
        if row.options.observe_interval_ms == 0 {
            header["observe_interval_ms"] = 0.into();
        }
        // List these before the resources, because a create may finish while they are written.
        if self.requested_revision.is_none() {
            let omitted =
                (self.replica).read(|state| omitted::list(state, self.stack, self.show_secrets));
            if !omitted.is_empty() {
                header["omitted_objects"] = omitted.into();
            }
        }
        // Omit the closing brace, because more fields follow.
        let header = header.to_string();
        self.buffer.push_str(&header[..header.len() - 1]);
        self.buffer.push_str(",\"files\":{");
        let mut files = BTreeMap::new();
        for file in &head.files {
            self.write_file(&file.path, &file.content, &mut files);
        }
        self.each_fragment(|writer, _, fragment| {
            for file in &fragment.files {
                writer.write_file(&file.path, &file.content, &mut files);
            }
            Ok(())
        })?;
        let template = if self.show_defaults {
            head.template
        } else {
            as_json(&hide_defaults(&head.template).map_err(SubmitError::storage)?)?
        };
        // Omit the template's closing brace, because its resources follow.
        let template = template.trim_end();
        let template = template.strip_suffix('}').unwrap_or(template);
        self.buffer.push('}');
        files.retain(|_, binary| binary.is_some());
        if !files.is_empty() {
            self.buffer.push_str(",\"binary_files\":");
            self.buffer += &serde_json::to_string(&files).map_err(SubmitError::storage)?;
        }
        self.buffer.push_str(",\"template\":");
        self.buffer
            .push_str(if template.is_empty() { "{" } else { template });
        if template.len() > 1 {
            self.buffer.push(',');
        }
        self.buffer.push_str("\"resources\":{");
        let mut comma = "";
        self.each_fragment(|writer, name, fragment| {
            // Skip nested resources, which are defined in their own templates.
            if is_nested(name) {
                return Ok(());
            }
            let (name, mut source) = (Value::from(name), fragment.text.clone());
            if let Some(redactor) = &writer.redactor {
                redactor.document(&mut source)?;
            }
            writer.buffer.push_str(&format!("{comma}{name}:{source}"));
            comma = ",";
            Ok(())
        })?;
        self.buffer.push_str("}},\"resources\":{");
        let terraform = TerraformFacts::read(&self.replica, self.stack, row.parameters)?;
        let terraform =
            terraform.filter(|_| self.show_secrets && self.requested_revision.is_none());
        let (mut comma, mut count) = ("", 0_usize);
        self.each_fragment(|writer, name, fragment| {
            count += 1;
            if let Some(redactor) = writer
                .redactor
                .as_ref()
                .filter(|_| count.is_multiple_of(REDACTOR_BATCH_SIZE))
            {
                redactor.start_batch();
            }
            let mut resource = writer.resource(name)?;
            if let Some(terraform) = &terraform {
                resource["terraform"] = terraform.describe(name, &fragment.metadata)?;
            }
            let name = Value::from(name);
            writer.buffer.push_str(&format!("{comma}{name}:{resource}"));
            comma = ",";
            Ok(())
        })?;
        self.buffer.push('}');
        self.note_masks();
        if self.is_masked {
            self.buffer.push_str(",\"is_masked\":true");
        }
        self.buffer.push_str("}\n");
        self.send()
    }

    /// Builds the exported environment from the supplied parameter values. Hidden values are
    /// omitted unless secrets were requested.
    fn environment(
        &self,
        stored: &str,
        parameters: Option<anneal_statemachine::digest::Digest>,
    ) -> Result<Value, SubmitError> {
        let mut environment: Map<String, Value> = match stored {
            "" => Map::new(),
            text => serde_json::from_str(text).map_err(SubmitError::storage)?,
        };
        let values = match parameters {
            Some(digest) => read_parameters(&self.replica.blob(digest)?)?,
            None => Default::default(),
        };
        // The retained credentials of a removed provider may include another user's token.
        let visible = values
            .into_iter()
            .filter(|(name, _)| !name.starts_with(provider::PREFIX))
            .filter(|(_, value)| value.given && (self.show_secrets || !value.hidden));
        let visible: Map<String, Value> =
            visible.map(|(name, value)| (name, value.value)).collect();
        environment.insert("parameters".to_owned(), Value::Object(visible));
        let mut environment = Value::Object(environment);
        if let Some(redactor) = &self.redactor {
            redactor.environment(&mut environment);
        }
        Ok(environment)
    }

    /// Omits each of `defaults` that the root template or any nested template hides, as `environment`
    /// does with parameters. For Heat's API, masks the value instead.
    ///
    /// Returns the omitted names that a nested template hides. Unlike the root template, a nested one
    /// keeps its own default in the export, and an adoption would silently deploy that default.
    fn conceal_defaults<'f>(
        &mut self,
        defaults: &mut Map<String, Value>,
        head: &str,
        files: impl Iterator<Item = &'f [u8]>,
    ) -> Result<Vec<String>, SubmitError> {
        let mut hidden = HashSet::new();
        for content in files {
            hidden_defaults::add_from_text(&String::from_utf8_lossy(content), &mut hidden);
        }
        let mut seen = HashSet::new();
        self.each_fragment(|_, _, fragment| {
            hidden_defaults::add_from_json(&fragment.text, &mut hidden);
            for file in &fragment.files {
                if seen.insert(file.path.clone()) {
                    let text = String::from_utf8_lossy(&file.content);
                    hidden_defaults::add_from_text(&text, &mut hidden);
                }
            }
            Ok(())
        })?;
        let mut omitted = Vec::new();
        if !self.show_defaults {
            omitted.extend(defaults.keys().filter(|it| hidden.contains(*it)).cloned());
        }
        hidden_defaults::add_from_json(head, &mut hidden);
        defaults.retain(|name, value| {
            if hidden.contains(name) {
                *value = MASK.into();
            }
            self.show_defaults || !hidden.contains(name)
        });
        Ok(omitted)
    }

    /// Writes a file as text, as Heat's format requires. Adds the path to `written`, with the exact
    /// bytes if the file is not text and needs no redaction.
    fn write_file(
        &mut self,
        path: &str,
        content: &[u8],
        written: &mut BTreeMap<String, Option<Vec<u8>>>,
    ) {
        if written.contains_key(path) {
            return;
        }
        let comma = if written.is_empty() { "" } else { "," };
        let keeps_bytes = self.redactor.is_none() && str::from_utf8(content).is_err();
        written.insert(path.to_owned(), keeps_bytes.then(|| content.to_vec()));
        let mut content = String::from_utf8_lossy(content).into_owned();
        if let Some(redactor) = &self.redactor {
            redactor.file(path, &mut content);
        }
        let (path, content) = (Value::from(path), Value::from(content));
        self.buffer.push_str(&format!("{comma}{path}:{content}"));
    }

    /// Returns the export entry that describes a resource's current state.
    fn resource(&self, name: &str) -> Result<Value, SubmitError> {
        let (mut resource, instance) = self.replica.read(|state| {
            let id = state.resource_named(self.stack, name);
            let view = id.and_then(|id| state.resource(id));
            let current = view.as_ref().and_then(|view| view.current.as_ref());
            let is_settled = view
                .as_ref()
                .is_some_and(|it| it.phase == Some(Phase::Settled));
            let resource = json!({
                "name": name,
                "type": view.as_ref().and_then(|view| view.type_name).map(|name| &**name),
                "action": if current.is_some() { "CREATE" } else { "INIT" },
                "status": if is_settled || current.is_none() { "COMPLETE" } else { "FAILED" },
                "resource_id": current.and_then(|it| it.row.physical_id.as_deref()).map(shown_id),
                "resource_data": {},
                "metadata": {},
            });
            (resource, current.map(|current| current.id))
        });
        if let (Some(redactor), Some(instance), Value::String(id)) =
            (&self.redactor, instance, &mut resource["resource_id"])
        {
            redactor.load_resource(name);
            redactor.physical_id(instance, id);
        }
        if let Some(instance) = instance.filter(|_| self.show_secrets)
            && let Some(type_name) = resource["type"].as_str()
        {
            let rows = self.replica.rows();
            let data = resource_data::read(&rows.newest(), &self.registry, type_name, instance);
            resource["resource_data"] = data.map_err(SubmitError::storage)?;
        }
        // Heat's API asks for the defaults only to show the template, which needs no further reads.
        if let Some(instance) = instance.filter(|_| !self.show_defaults)
            && let Some(type_name) = resource["type"].as_str()
        {
            let rows = self.replica.rows();
            let found =
                resource_data::has_secrets(&rows.newest(), &self.registry, type_name, instance);
            if found.map_err(SubmitError::storage)? {
                resource["omits_secrets"] = true.into();
            }
        }
        Ok(resource)
    }

    fn each_fragment(
        &mut self,
        mut write: impl FnMut(&mut Self, &str, &anneal_template::Fragment) -> Result<(), SubmitError>,
    ) -> Result<(), SubmitError> {
        let mut names = Vec::new();
        each_desired(&self.replica, self.stack, |name, desired| {
            names.push((name, desired.fragment));
        });
        if let Some(then) = &self.earlier {
            names.retain(|(name, _)| !then.resources.contains_key(name));
            let other = then.resources.iter();
            let other =
                other.filter_map(|(name, was)| Some((name.clone(), was.as_ref()?.fragment)));
            names.extend(other);
            names.sort();
        }
        for (name, fragment) in names {
            let fragment = self
                .replica
                .blob(fragment)
                .and_then(|it| read_fragment(&it));
            self.check_revision()?;
            write(self, &name, &fragment?)?;
            if self.buffer.len() >= CHUNK_BYTES {
                self.send()?;
            }
        }
        self.check_revision()
    }

    /// Fails if the stack has changed, so that an export never mixes two revisions.
    fn check_revision(&self) -> Result<(), SubmitError> {
        let now = self
            .replica
            .read(|state| Some(state.stack(self.stack)?.row.revision));
        if now == Some(self.revision) {
            Ok(())
        } else {
            Err(SubmitError::stack_changed())
        }
    }

    fn note_masks(&mut self) {
        self.is_masked |= self.redactor.is_some() && self.buffer.contains(MASK);
    }

    fn send(&mut self) -> Result<(), SubmitError> {
        self.note_masks();
        let data = Bytes::from(std::mem::take(&mut self.buffer));
        let sent = self.sender.blocking_send(Ok(v1::TextChunk { data }));
        sent.map_err(|_| SubmitError::Internal("the client disconnected".to_owned()))
    }
}

/// Converts a template head (the template without its resources) from YAML to normalized JSON.
fn as_json(yaml: &str) -> Result<String, SubmitError> {
    anneal_template::as_json(yaml).map_err(SubmitError::storage)
}
