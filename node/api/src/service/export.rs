//! A stack in the form in which Heat exports it, as JSON, written while it is sent: it may be larger than what this member has
//! memory for.

use std::{collections::BTreeSet, sync::Arc};

use anneal_planner::submit::{
    Refused, Stored as _, Then, each_desired, read_fragment, read_parameters, stored_head, then,
};
use anneal_proto::v1;
use anneal_provider::{Registry, is_hosted, shown_id};
use anneal_statemachine::{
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

use super::{Api, export_terraform::TerraformFacts, redact::Redactor, stack::end_word};
use crate::{access::disclosure::Disclosure, status::refused};

const RANDOM_STRING: &str = "OS::Heat::RandomString";
/// Bytes of one chunk, or a little more.
const CHUNK: usize = 256 * 1024;
/// Chunks that wait to be taken.
const AHEAD: usize = 2;
/// Resources that share one batch of the redactor: as many as a page of a listing has.
const BATCH: usize = 1000;

/// The export of a stack, in chunks: as it is declared, or was at a revision.
pub(super) fn chunks(
    api: &Api,
    stack: StackId,
    asked: &v1::StackRef,
    disclosure: Disclosure,
) -> impl Stream<Item = Result<v1::TextChunk, Status>> + Send + use<> {
    let (sender, receiver) = mpsc::channel(AHEAD);
    let (api, at) = (api.clone(), asked.revision);
    spawn_blocking(move || {
        let mut writing = Writing {
            replica: api.replica.clone(),
            registry: Arc::clone(&api.registry),
            stack,
            show_secrets: disclosure.shows_all(),
            show_defaults: disclosure.shows_derived(),
            redactor: api.redactor(stack, disclosure),
            revision: Revision::default(),
            then: None,
            at: Some(Revision(at)).filter(|at| at.0 > 0),
            text: String::new(),
            sender,
        };
        if let Err(refusal) = writing.write() {
            // Whoever asked may be gone.
            let _ = writing.sender.blocking_send(Err(refused(refusal)));
        }
    });
    ReceiverStream::new(receiver)
}

struct Writing {
    replica: Replica,
    registry: Arc<Registry>,
    stack: StackId,
    show_secrets: bool,
    /// The defaults of hidden parameters stay in the template.
    show_defaults: bool,
    redactor: Option<Redactor>,
    /// All of it is of this one.
    revision: Revision,
    /// But for this, if an earlier one is wanted.
    then: Option<Then>,
    at: Option<Revision>,
    /// Not sent yet.
    text: String,
    sender: mpsc::Sender<Result<v1::TextChunk, Status>>,
}

impl Writing {
    fn write(&mut self) -> Result<(), Refused> {
        let row = self
            .replica
            .read(|state| Some(state.stack(self.stack)?.row.clone()));
        let mut row = row.ok_or_else(Refused::stack_changed)?;
        self.revision = row.revision;
        if let Some(at) = self.at {
            let now = self.replica.stack(&row.namespace, &row.name);
            let now = now.filter(|now| now.revision == self.revision);
            let then = then(&self.replica, &now.ok_or_else(Refused::stack_changed)?, at)?;
            (row.head, row.parameters) = (then.head, then.parameters);
            self.then = Some(then);
        }
        let head = row.head.map(|digest| stored_head(&self.replica, digest));
        let mut head = head.transpose()?.unwrap_or_default();
        if let Some(redactor) = &self.redactor {
            let earlier = self.then.iter().flat_map(|then| then.resources.values());
            redactor.load_parameters(row.parameters);
            redactor.scan_stack(&head, &earlier.flatten().collect::<Vec<_>>())?;
            redactor.document(&mut head.template)?;
        }
        let last = row.last_action;
        let about = json!({
            "name": &*row.name,
            "id": self.stack.to_string(),
            "action": last.map_or("create", |last| last.action.word()).to_uppercase(),
            "status": last.map_or("complete", |last| end_word(last.end)).to_uppercase(),
            "project_id": &*row.namespace,
            "stack_user_project_id": &*row.namespace,
            "tags": row.options.tags.iter().map(|tag| &**tag).collect::<Vec<_>>(),
            "environment": self.environment(&head.environment, row.parameters)?,
        });
        // Without its closing brace.
        let about = about.to_string();
        self.text.push_str(&about[..about.len() - 1]);
        self.text.push_str(",\"files\":{");
        let mut files = BTreeSet::new();
        for file in &head.files {
            self.file(&file.path, &file.content, &mut files);
        }
        self.each_fragment(|writing, _, fragment| {
            for file in &fragment.files {
                writing.file(&file.path, &file.content, &mut files);
            }
            Ok(())
        })?;
        let template = match self.show_defaults {
            true => head.template,
            false => as_json(&hide_defaults(&head.template).map_err(Refused::storage)?)?,
        };
        // Without its own closing brace: the resources are still to come.
        let template = template.trim_end();
        let template = template.strip_suffix('}').unwrap_or(template);
        self.text.push_str("},\"template\":");
        self.text
            .push_str(if template.is_empty() { "{" } else { template });
        if template.len() > 1 {
            self.text.push(',');
        }
        self.text.push_str("\"resources\":{");
        let mut comma = "";
        self.each_fragment(|writing, name, fragment| {
            // What others stand for is in their templates.
            if is_nested(name) {
                return Ok(());
            }
            let (name, mut source) = (Value::from(name), fragment.text.clone());
            if let Some(redactor) = &writing.redactor {
                redactor.document(&mut source)?;
            }
            writing.text.push_str(&format!("{comma}{name}:{source}"));
            comma = ",";
            Ok(())
        })?;
        self.text.push_str("}},\"resources\":{");
        let terraform = TerraformFacts::read(&self.replica, self.stack, row.parameters)?;
        let terraform = terraform.filter(|_| self.show_secrets && self.at.is_none());
        let (mut comma, mut count) = ("", 0_usize);
        self.each_fragment(|writing, name, fragment| {
            count += 1;
            if let Some(redactor) = writing
                .redactor
                .as_ref()
                .filter(|_| count.is_multiple_of(BATCH))
            {
                redactor.start_batch();
            }
            let mut resource = writing.resource(name)?;
            if let Some(terraform) = &terraform {
                resource["terraform"] = terraform.of(name, &fragment.metadata)?;
            }
            let name = Value::from(name);
            writing.text.push_str(&format!("{comma}{name}:{resource}"));
            comma = ",";
            Ok(())
        })?;
        self.text.push_str("}}\n");
        self.send()
    }

    /// What was given, but for what is hidden.
    fn environment(
        &self,
        stored: &str,
        parameters: Option<anneal_statemachine::digest::Digest>,
    ) -> Result<Value, Refused> {
        let mut environment: Map<String, Value> = match stored {
            "" => Map::new(),
            text => serde_json::from_str(text).map_err(Refused::storage)?,
        };
        let values = match parameters {
            Some(digest) => read_parameters(&self.replica.blob(digest)?)?,
            None => Default::default(),
        };
        let shown = values
            .into_iter()
            .filter(|(_, value)| value.given && (self.show_secrets || !value.hidden));
        let shown: Map<String, Value> = shown.map(|(name, value)| (name, value.value)).collect();
        environment.insert("parameters".to_owned(), Value::Object(shown));
        let mut environment = Value::Object(environment);
        if let Some(redactor) = &self.redactor {
            redactor.environment(&mut environment);
        }
        Ok(environment)
    }

    fn file(&mut self, path: &str, content: &[u8], written: &mut BTreeSet<String>) {
        if written.contains(path) {
            return;
        }
        let comma = if written.is_empty() { "" } else { "," };
        written.insert(path.to_owned());
        let mut content = String::from_utf8_lossy(content).into_owned();
        if let Some(redactor) = &self.redactor {
            redactor.file(path, &mut content);
        }
        let (path, content) = (Value::from(path), Value::from(content));
        self.text.push_str(&format!("{comma}{path}:{content}"));
    }

    /// A resource as it is there.
    fn resource(&self, name: &str) -> Result<Value, Refused> {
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
        // Made anew, it would be another one than what was made with it knows.
        if let Some(instance) = instance.filter(|_| self.show_secrets)
            && resource["type"] == RANDOM_STRING
        {
            let rows = self.replica.rows();
            let value = rows.newest().attribute(instance, Some(&"value".into()));
            let value = value.map_err(Refused::storage)?;
            let value = value.and_then(|row| serde_json::from_slice::<Value>(&row.bytes).ok());
            resource["resource_data"] = json!({ "value": value });
        }
        if let Some(instance) = instance.filter(|_| self.show_secrets)
            && let Some(type_name) = resource["type"].as_str().filter(|name| is_hosted(name))
            && let Some(provider) = self.registry.provider(type_name)
        {
            let rows = self.replica.rows();
            let private = rows.newest().private(instance).map_err(Refused::storage)?;
            if let Some(known) = provider.handed_on(&private.unwrap_or_default()) {
                resource["resource_data"] = known;
            }
        }
        Ok(resource)
    }

    fn each_fragment(
        &mut self,
        mut write: impl FnMut(&mut Self, &str, &anneal_template::Fragment) -> Result<(), Refused>,
    ) -> Result<(), Refused> {
        let mut names = Vec::new();
        each_desired(&self.replica, self.stack, |name, desired| {
            names.push((name, desired.fragment));
        });
        if let Some(then) = &self.then {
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
            if self.text.len() >= CHUNK {
                self.send()?;
            }
        }
        self.check_revision()
    }

    /// Nobody wants half of one revision and half of another.
    fn check_revision(&self) -> Result<(), Refused> {
        let now = self
            .replica
            .read(|state| Some(state.stack(self.stack)?.row.revision));
        match now == Some(self.revision) {
            true => Ok(()),
            false => Err(Refused::stack_changed()),
        }
    }

    fn send(&mut self) -> Result<(), Refused> {
        let data = Bytes::from(std::mem::take(&mut self.text));
        let sent = self.sender.blocking_send(Ok(v1::TextChunk { data }));
        sent.map_err(|_| Refused::Internal("nobody listens any more".to_owned()))
    }
}

/// The normal form of a head that was written as YAML.
fn as_json(yaml: &str) -> Result<String, Refused> {
    anneal_template::as_json(yaml).map_err(Refused::storage)
}
