//! Resolves `terraform_remote_state` to the outputs of another stack, or else of a remote backend,
//! and records what was read.

use std::cell::{Cell, RefCell};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anneal_definition::source_stack::{
    BACKEND, OutputValue, SourceOutput, SourceStack, hidden, is_record,
};
use anneal_definition::{ParameterValues, push_pointer};
use anneal_planner::{ConfigurationRequest, SourceSelector, inputs};
use anneal_proto::v1;
use anneal_tf_modules::backend::{Backend, LOCAL_PREFIX, normalized, url_location};
use anneal_tf_modules::{Config, Module};
use anneal_tf_plan::{ReadRequest, Response};
use anneal_tf_syntax::{Diagnostic, Diagnostics};
use anneal_tf_value::{Marks, Step, Value, convert, json};

use super::usage::Usage;
use super::{backends, neighbour, with_outputs};
use crate::load;

/// With `backend = "anneal"`, a `terraform_remote_state` block selects an Anneal stack by name.
const ANNEAL: &str = "anneal";

const NAME_THE_STACK: &str =
    "select the stack by name: set backend = \"anneal\" and config = { stack = \"NAME\" }";

/// Reads and caches the outputs of other stacks for a plan's `terraform_remote_state` data sources.
pub(crate) struct SourceStacks<'a> {
    pub(super) request: &'a ConfigurationRequest<'a>,
    configuration: &'a v1::Configuration,
    config: &'a Config,
    /// The path of the root module's directory during the apply. Expressions see this path during
    /// the plan too.
    root: &'a str,
    /// The stacks read so far, keyed by `NAMESPACE/STACK` or by backend identity.
    read: RefCell<BTreeMap<String, SourceStack>>,
    /// The keys of `read` for which a destroy uses the outputs that the last apply saved.
    saved: RefCell<BTreeSet<String>>,
    /// The states read from backends, keyed by a digest of their settings. Never stored, because
    /// nothing tracks their changes.
    states: RefCell<BTreeMap<String, SourceStack>>,
    /// The outputs that can affect the plan, by the keys of `read` and `states`.
    needed: RefCell<BTreeMap<String, Usage>>,
    /// Why a declared output is missing, by the id of its stack and its name.
    missing: RefCell<BTreeMap<(u64, String), String>>,
    warnings: RefCell<Diagnostics>,
    /// Whether a data source reads a backend or a file, whose changes nothing tracks.
    pub(crate) reads_untracked: Cell<bool>,
}

impl<'a> SourceStacks<'a> {
    pub(crate) fn new(
        request: &'a ConfigurationRequest<'a>,
        configuration: &'a v1::Configuration,
        config: &'a Config,
        root: &'a str,
    ) -> Self {
        Self {
            request,
            configuration,
            config,
            root,
            read: RefCell::default(),
            saved: RefCell::default(),
            states: RefCell::default(),
            needed: RefCell::default(),
            missing: RefCell::default(),
            warnings: RefCell::default(),
            reads_untracked: Cell::default(),
        }
    }

    /// Reads a `terraform_remote_state` data source from the matching stack, or else from its remote
    /// backend. Returns `None` for other data sources, and if the data source names a local state
    /// file that matches no stack.
    ///
    /// `copies` holds the paths of `plan/` and `apply/`, if they differ.
    pub(crate) fn read(
        &self,
        request: &ReadRequest,
        copies: Option<(&str, &str)>,
    ) -> Option<Response<Value>> {
        if !request.provider.config.provider.is_builtin() {
            return None;
        }
        let (plan, apply) = copies.unwrap_or_default();
        match self.outputs(request, &self.root.replacen(apply, plan, 1)) {
            Ok(outputs) => outputs.map(Response::ok),
            Err(reason) => Some(Response::error("cannot read the remote state", reason)),
        }
    }

    fn outputs(&self, request: &ReadRequest, plan_root: &str) -> Result<Option<Value>, String> {
        let backend = Backend::of_data_source(&request.config);
        let address = backend.optional("address").ok().flatten();
        // An address with a query is the identity of no stack.
        if let Some(address) = address.filter(|url| backend.kind == "http" && url.contains('?')) {
            let reference = format!("http:{}", url_location(address));
            return self
                .read_state(&backend, &reference, request, plan_root)
                .map(Some);
        }
        let reference = self.reference(&backend).map_err(|reason| {
            let kind = backend.kind;
            format!(
                "Cannot determine which stack the {kind:?} backend refers to, because {reason}. \
                 Complete the backend's `config`, or {NAME_THE_STACK}."
            )
        })?;
        self.mark_needed(&reference, request);
        let mut read = self.read.borrow_mut();
        let source = match read.entry(reference) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => match self.find(&backend, entry.key())? {
                Some(source) => entry.insert(source),
                None if backend.kind == "local" => return self.read_neighbour(&backend, request),
                None if anneal_tf_backend::Backend::is_supported(backend.kind) => {
                    return self
                        .read_state(&backend, entry.key(), request, plan_root)
                        .map(Some);
                }
                None => return Err(self.not_found(&backend, entry.key())),
            },
        };
        self.result(source, request).map(Some)
    }

    /// Reads the state that Terraform keeps in `backend`, whose identity is `reference`.
    fn read_state(
        &self,
        backend: &Backend<'_>,
        reference: &str,
        request: &ReadRequest,
        plan_root: &str,
    ) -> Result<Value, String> {
        self.reads_untracked.set(true);
        // Servers that differ only in their endpoint have the same identity.
        let settings = json::encode(&backend.settings.unmark_deep().0).unwrap_or_default();
        let key = blake3::hash(format!("{reference} {settings}").as_bytes()).to_string();
        self.mark_needed(&key, request);
        let mut states = self.states.borrow_mut();
        let source = match states.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let source = backends::read(self.request, backend, Path::new(plan_root));
                let source = source.map_err(|reason| {
                    format!("No stack that you can view uses the state {reference}. {reason}")
                })?;
                self.warn_about_untracked(&format!("the state {reference}"), request);
                entry.insert(source)
            }
        };
        self.result(source, request)
    }

    fn result(&self, source: &SourceStack, request: &ReadRequest) -> Result<Value, String> {
        self.mark_used(source, request)?;
        // The data source's whole result may be persisted. Leave out sensitive outputs that the
        // configuration never uses, so that they are not stored needlessly.
        let outputs = source.outputs().iter();
        let known = outputs.filter_map(|(name, output)| match output {
            SourceOutput::Known(output) if output.is_sensitive && !source.is_used(name) => None,
            SourceOutput::Known(output) => Some((name.as_str().into(), typed(output)?)),
            SourceOutput::Withheld | SourceOutput::Unavailable(_) => None,
        });
        Ok(with_outputs(&request.config, known))
    }

    fn reference(&self, backend: &Backend<'_>) -> Result<String, String> {
        if backend.kind == ANNEAL {
            let namespace = backend.optional("namespace")?;
            let namespace = namespace.unwrap_or(&self.request.header.namespace);
            return Ok(format!("{namespace}/{}", backend.required("stack")?));
        }
        let location = &self.configuration.location;
        // A `local` state file is identified by its original path, based on `location`. But
        // `path.cwd` and `abspath` return paths inside this member's copy of the configuration. Map
        // such a path back: `{self.root}/a.tfstate` becomes `{location}/a.tfstate`.
        let absolute = backend
            .local_path()
            .ok()
            .filter(|_| backend.kind == "local");
        match absolute
            .as_ref()
            .map(|it| Path::new(it).strip_prefix(self.root))
        {
            Some(Ok(relative)) => Ok(Backend::local_identity(&Path::new(location).join(relative))),
            _ => backend.identity(Path::new(location)),
        }
    }

    /// Finds the stack that `reference` names, and reads its outputs. If that fails during a
    /// destroy, uses the outputs saved earlier. Deleting the source stack thus does not prevent
    /// destroying this stack.
    fn find(&self, backend: &Backend<'_>, reference: &str) -> Result<Option<SourceStack>, String> {
        let selector = match backend.kind {
            ANNEAL => SourceSelector::Reference(reference),
            _ => SourceSelector::Backend(reference),
        };
        let reader = self.request.output_reader;
        let found = reader.map_or(Ok(None), |it| it.read(self.request.header, selector));
        let found = found.map(|found| found.map(|source| self.without_failed_additions(source)));
        let stack = self.request.stack.filter(|_| self.configuration.destroy);
        match stack.and_then(|it| SourceStack::load(reference, &it.parameters)) {
            Some(recorded) => Ok(found.ok().flatten().or_else(|| {
                self.saved.borrow_mut().insert(reference.to_owned());
                Some(recorded)
            })),
            None => found,
        }
    }

    /// A Terraform state lacks an output that has never had a value, so `try` and `defaults` apply.
    fn without_failed_additions(&self, source: SourceStack) -> SourceStack {
        let mut outputs = source.outputs().clone();
        let reader = self.request.output_reader;
        for name in reader
            .into_iter()
            .flat_map(|it| it.added_outputs(source.id))
        {
            if matches!(outputs.get(&name), Some(SourceOutput::Unavailable(_)))
                && let Err(reason) = source.use_output(&name)
            {
                outputs.remove(&name);
                self.missing.borrow_mut().insert((source.id, name), reason);
            }
        }
        SourceStack::new(source.namespace, source.name, source.id, outputs)
    }

    fn not_found(&self, backend: &Backend<'_>, reference: &str) -> String {
        let (subject, advice) = match backend.kind {
            ANNEAL => (
                format!("No stack is named {reference}, or you lack permission to view the stack"),
                "Run `anneal stack list` to list the stacks".to_owned(),
            ),
            _ => (
                format!(
                    "No stack uses the state backend {reference}, or you lack permission to view \
                     the stack"
                ),
                format!(
                    "Anneal reads only the backends s3, gcs, azurerm and http, so first use Anneal \
                     to apply the configuration that owns this state. If that configuration's \
                     backend settings are incomplete, {NAME_THE_STACK}"
                ),
            ),
        };
        let local_hint = if self.configuration.local_directory.is_empty() {
            ""
        } else {
            " Local state holds only this directory's stacks: select a cluster with --endpoints."
        };
        format!("{subject}. {advice}.{local_hint}")
    }

    pub(super) fn usage(&self, request: &ReadRequest) -> Usage {
        self.analyze(request, Usage::of)
    }

    fn analyze(&self, request: &ReadRequest, analysis: fn(&Module, &str) -> Usage) -> Usage {
        let block = request.address.config_resource();
        let mut modules = self.config.modules();
        let module = modules.find(|node| node.path == block.module);
        let usage = module.map(|node| analysis(&node.module, &block.resource.name));
        usage.unwrap_or_default()
    }

    fn mark_needed(&self, key: &str, request: &ReadRequest) {
        let usage = self.analyze(request, Usage::through_locals);
        let mut needed = self.needed.borrow_mut();
        needed.entry(key.to_owned()).or_default().merge(usage);
    }

    fn mark_used(&self, source: &SourceStack, request: &ReadRequest) -> Result<(), String> {
        let usage = self.usage(request);
        for name in &usage.names {
            source.use_output(name)?;
            if let Some(reason) = self.missing.borrow().get(&(source.id, name.to_string())) {
                self.warn(Diagnostic::warning(reason.clone()), request);
            }
        }
        if usage.is_whole
            && let Some(warning) = source.use_all()?
        {
            // `try`, `lookup` and loops would take a withheld output for one that does not exist.
            // A destroy deploys no value.
            let block = request.address.config_resource();
            let usage = self
                .config
                .module(&block.module)
                .map(|node| Usage::through_modules(self.config, node, &block.resource.name));
            let usage = usage.unwrap_or_default();
            for name in source.outputs().keys() {
                if usage.needs(name) && !self.configuration.destroy {
                    source.use_output(name)?;
                }
            }
            self.warn(Diagnostic::warning(warning), request);
        }
        Ok(())
    }

    /// Warns that `state` is read instead of a stack. The warning is the same whether or not a
    /// hidden stack has the state's identity.
    fn warn_about_untracked(&self, state: &str, request: &ReadRequest) {
        let summary = format!("the outputs come from {state}, not from a stack");
        let detail = "These outputs are out of date if their configuration has moved to a stack \
             that this plan cannot see, and that stack does not publish its state.";
        self.warn(Diagnostic::warning(summary).with_detail(detail), request);
    }

    /// Reads the local state of the directory whose default state file `backend` names. Without such
    /// state, warns that the file is read, and returns `None`.
    fn read_neighbour(
        &self,
        backend: &Backend<'_>,
        request: &ReadRequest,
    ) -> Result<Option<Value>, String> {
        self.reads_untracked.set(true);
        let path = backend.local_path().unwrap_or_default();
        let is_embedded = !self.configuration.local_directory.is_empty();
        let file = Path::new(self.root).join(&path);
        let owner = neighbour::owner(&file).filter(|(directory, _)| {
            is_embedded && normalized(directory) != normalized(Path::new(self.root))
        });
        match owner.map(|(directory, workspace)| neighbour::read(directory, workspace)) {
            Some(Ok(Some(source))) => return self.result(&source, request).map(Some),
            // Terraform's state file outlives a destroy, and has no outputs then.
            Some(Ok(None)) if !file.exists() => {
                return Ok(Some(with_outputs(&request.config, std::iter::empty())));
            }
            Some(Err(reason)) => {
                let summary = format!("the state file {path} may be out of date");
                let detail = format!("Its directory has local state that cannot be read: {reason}");
                self.warn(Diagnostic::warning(summary).with_detail(detail), request);
            }
            Some(Ok(None)) | None => {
                self.warn_about_untracked(&format!("the state file {path}"), request);
            }
        }
        Ok(None)
    }

    fn warn(&self, warning: Diagnostic, request: &ReadRequest) {
        (self.warnings.borrow_mut()).push(warning.for_address(&request.address));
    }

    pub(crate) fn take_warnings(&self) -> Diagnostics {
        self.warnings.take()
    }

    /// Returns the stacks that have been read, sorted by namespace and name.
    pub(crate) fn names(&self) -> Vec<v1::SourceName> {
        let read = self.read.borrow();
        let names = read.values().map(|it| (&it.namespace, &it.name));
        let names = BTreeSet::from_iter(names).into_iter();
        let names = names.map(|(namespace, name)| v1::SourceName {
            namespace: namespace.clone(),
            name: name.clone(),
        });
        names.collect()
    }

    /// Returns whether the outputs of a stack have come from another plan.
    pub(crate) fn has_read_planned(&self) -> bool {
        let names = self.names();
        let planned = self.request.header.planned_sources.iter();
        (planned.filter_map(|it| it.name.as_ref())).any(|name| names.contains(name))
    }

    fn records(&self) -> ParameterValues {
        let mut records = ParameterValues::new();
        for (reference, source) in self.read.borrow().iter() {
            source.store(reference, &mut records);
        }
        records
    }

    /// Returns a keyed digest of the outputs of stacks and backends that can affect the plan. The
    /// apply compares this digest to detect outputs that have changed since the preview.
    ///
    /// Returns `reviewed` if that is the digest of all used outputs, as in the plans of release 0.3.0.
    pub(crate) fn digest(&self, key: &[u8; 32], reviewed: Option<&[u8]>) -> Vec<u8> {
        let digest = |needed: &BTreeMap<String, Usage>| {
            let mut records = ParameterValues::new();
            for (name, source) in self.read.borrow().iter().chain(&*self.states.borrow()) {
                match needed.get(name).filter(|usage| !usage.is_whole) {
                    Some(usage) => source.with_uses(&usage.names).store(name, &mut records),
                    None => source.store(name, &mut records),
                }
            }
            let records = records.into_iter();
            let records: serde_json::Value = records.map(|(name, it)| (name, it.value)).collect();
            let digest = blake3::keyed_hash(key, records.to_string().as_bytes());
            digest.as_bytes().to_vec()
        };
        match reviewed.filter(|reviewed| *reviewed == digest(&BTreeMap::new())) {
            Some(reviewed) => reviewed.to_vec(),
            None => digest(&self.needed.borrow()),
        }
    }

    /// Returns the document that lists the outputs read from stacks, if the request asks for it. An
    /// output counts as needed if [`Self::digest`] covers it.
    pub(crate) fn reads_document(&self) -> Option<(v1::plan_document::Kind, Vec<u8>)> {
        if !self.request.header.returns_inputs {
            return None;
        }
        let needed = self.needed.borrow();
        let mut reads = Vec::new();
        for (reference, source) in self.read.borrow().iter() {
            if self.saved.borrow().contains(reference) {
                continue;
            }
            let usage = needed.get(reference).filter(|usage| !usage.is_whole);
            reads.push(v1::SourceRead {
                is_optional: self.configuration.destroy,
                ..inputs::describe_read(source, usage.map(|usage| &usage.names))
            });
        }
        Some(inputs::reads_document(reads))
    }

    /// Saves this stack's backend identity, and the outputs read from other stacks, in the new
    /// revision's parameters (`values`). If either has changed, returns a note for the user, and
    /// the plan counts as having changes.
    ///
    /// Set `retains` if some resources keep their old definitions. Those definitions may use
    /// previously saved outputs, so those outputs are kept too.
    pub(crate) fn store(&self, values: &mut ParameterValues, retains: bool) -> Option<String> {
        backends::store(self.request, self.read.borrow().values(), values);
        let stored = self.request.stack.into_iter().flat_map(|it| &it.parameters);
        let stored = stored.filter(|(name, _)| is_record(name) || *name == BACKEND);
        let mut before: ParameterValues = stored.map(|(k, v)| (k.clone(), v.clone())).collect();
        if self.configuration.destroy {
            values.append(&mut before);
            return None;
        }
        let old_backend = before.remove(BACKEND).map(|it| it.value);
        let old_backend = old_backend.as_ref().and_then(|it| it.as_str());
        let mut records = self.records();
        if retains || self.configuration.is_partial() {
            records.extend(before.clone());
        }
        let backend = self.own_backend();
        // Do not report a changed `local` backend. Such a backend is identified by its path, which
        // differs whenever the user applies from another clone of the directory.
        let is_remote = |identity: &&str| !identity.starts_with(LOCAL_PREFIX);
        let note = if records != before {
            Some(
                "the outputs that this stack reads from other stacks have changed. Applying saves \
                 the new values.",
            )
        } else if old_backend.filter(is_remote) != backend.as_deref().filter(is_remote) {
            Some(
                "the `backend` block has changed. Applying saves the new settings, which other \
                 stacks use in `terraform_remote_state` to find this stack.",
            )
        } else {
            None
        };
        values.append(&mut records);
        self.store_partly_applied(values);
        values.extend(backend.map(|it| (BACKEND.to_owned(), hidden(it.into()))));
        self.request.stack.and(note).map(str::to_owned)
    }

    /// Adds a second record for each stack whose new outputs have reached only some resources. Any
    /// later value differs from one of the two records, so the stack stays out of date.
    fn store_partly_applied(&self, values: &mut ParameterValues) {
        for (reference, source) in self.read.borrow().iter() {
            let kept = SourceStack::load(reference, values);
            if kept.is_some_and(|it| it.id != source.id || it.changes(source.outputs()).is_some()) {
                source.store(&format!("{reference} (partly applied)"), values);
            }
        }
    }

    pub(crate) fn own_backend(&self) -> Option<String> {
        if !self.configuration.backend.is_empty() {
            return Some(self.configuration.backend.clone());
        }
        let block = self.config.root().module.backend.as_ref();
        let backend = Backend::of_block(block, load::workspace(self.configuration));
        let location = &self.configuration.location;
        let identity = backend.identity(Path::new(location)).ok();
        identity.filter(|_| backend.kind != "local" || !location.is_empty())
    }
}

/// Decodes an output's JSON value and converts the value to its recorded Terraform type. Without a
/// type, as for a template's output, lists become tuples and maps become objects.
fn typed(output: &OutputValue) -> Option<Value> {
    let mut value = json::decode(&output.value.to_string()).ok()?;
    if !output.unknown.is_empty() {
        value = with_unknowns(&value, "", &output.unknown);
    }
    let ty = json::decode_type(&output.ty).ok();
    let value = ty.and_then(|ty| convert(&value, &ty).ok()).unwrap_or(value);
    Some(if output.is_sensitive {
        value.with_marks(Marks::SENSITIVE)
    } else {
        value
    })
}

/// Makes the parts at `unknown` unknown. `pointer` is the location of the untyped `value`.
fn with_unknowns(value: &Value, pointer: &str, unknown: &[String]) -> Value {
    if unknown.iter().any(|part| part == pointer) {
        return Value::dynamic();
    }
    value.map_children(|step, child| {
        let mut pointer = pointer.to_owned();
        match step {
            Step::Attribute(name) | Step::Key(name) => push_pointer(&mut pointer, &name),
            Step::Index(index) => push_pointer(&mut pointer, &index.to_string()),
        }
        with_unknowns(child, &pointer, unknown)
    })
}
