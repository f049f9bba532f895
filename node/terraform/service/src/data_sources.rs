//! Records the results of data sources during a preview, and replays the results during the apply.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::{ParameterValues, source_stack::hidden};
use anneal_planner::DATA_SOURCES;
use anneal_provider_core::activity::Activity;
use anneal_tf_modules::address::{InstanceAddress, ProviderAddress, ResourceMode};
use anneal_tf_plan::{
    ImportRequest, MoveRequest, PlanRequest, PlannedChanges, PlannedObject, ProviderInstance,
    ProviderObject, Providers, ReadRequest, RefreshRequest, Response, UpgradeRequest,
    ValidateRequest,
};
use anneal_tf_plan_io::providers::Plugins;
use anneal_tf_syntax::Diagnostic;
use anneal_tf_value::schema::{FunctionSchema, Schema};
use anneal_tf_value::{Type, Value, json};

use crate::changed_files::ChangedFiles;
use crate::files::TrackingHost;
use crate::pin;
use crate::plan_user::{self, LocalFiles};
use crate::remote_state::{self, FileSecrets, SourceStacks};
use crate::stored::Stored;
use crate::value_text::replace_text;

/// The results of data source reads, each encoded as JSON with its type. The key is a digest of the
/// data source's address and arguments. Also holds the [`FileSecrets`] of each read.
pub(crate) type Results = BTreeMap<String, String>;

/// Maximum number of data sources that `state list` shows. Every action loads the parameters.
const MAX_LISTED: usize = 10_000;

/// Adds the addresses of the stack's data sources to `values`, the parameters of the new revision.
/// Unless the plan `is_listed`, keeps the stored addresses.
pub(crate) fn store_addresses(
    values: &mut ParameterValues,
    stored: &Stored<'_>,
    plan: &PlannedChanges,
    is_listed: bool,
) {
    let earlier = stored.stack.parameters.get(DATA_SOURCES);
    let earlier =
        earlier.and_then(|it| serde_json::from_str::<Vec<String>>(it.value.as_str()?).ok());
    let earlier = earlier
        .into_iter()
        .flatten()
        .filter_map(|it| it.parse().ok());
    let mut addresses: BTreeSet<InstanceAddress> = earlier.collect();
    if is_listed {
        addresses.retain(|address| !plan.covers_instance(address));
        let read = plan
            .configs
            .keys()
            .filter(|it| it.resource.mode == ResourceMode::Data);
        addresses.extend(read.cloned());
    }
    if !addresses.is_empty() {
        let listed = addresses.iter().take(MAX_LISTED).map(ToString::to_string);
        // Each string of a hidden list would count as a secret.
        let text = serde_json::Value::from_iter(listed).to_string();
        values.insert(DATA_SOURCES.to_owned(), hidden(text.into()));
    }
}

/// Wraps the provider plugins to record data source results during a preview, and to replay those
/// results during the apply. Also points the plugins to the plan's copy of the stack's files.
pub(crate) struct Recorder<'a> {
    pub(crate) plugins: &'a Plugins,
    pub(crate) host: &'a TrackingHost,
    pub(crate) sources: &'a SourceStacks<'a>,
    /// The paths of the two copies of the stack's files: `plan/` for planning and `apply/` for
    /// actions. `None` if both use the same directory.
    pub(crate) copies: Option<(&'a str, &'a str)>,
    /// The entries in which the two copies differ.
    pub(crate) edited_files: Option<ChangedFiles>,
    /// Whether the namespace has a plan user, whichever user this plan runs as.
    pub(crate) has_plan_user: bool,
    /// Set if this plan runs as the plan user.
    pub(crate) local_files: Option<LocalFiles<'a>>,
    /// Whether a plugin has failed to configure itself, or to read, plan or import an object.
    pub(crate) has_failed_call: Cell<bool>,
    /// The home directory of a plan that has passed credentials, and the path that expressions see.
    pub(crate) home: Option<(&'a str, &'a str)>,
    pub(crate) reviewed: &'a Results,
    /// Results that take the place of any read of these data sources.
    pub(crate) substitutes: Option<&'a BTreeMap<InstanceAddress, Value>>,
    pub(crate) results: RefCell<Results>,
    /// Whether the plan has read something that every apply reads again: a remote state, an
    /// ephemeral resource, an object to import, or an object that seems to be missing.
    pub(crate) needs_second_read: Cell<bool>,
}

impl Recorder<'_> {
    /// Returns the note that accompanies the errors of a failed plan, if any.
    pub(crate) fn failure_note(&self) -> Option<Diagnostic> {
        (self.local_files.is_some() && self.has_failed_call.get()).then(plan_user::failure_note)
    }

    fn note_failures<T>(&self, responses: Vec<Response<T>>) -> Vec<Response<T>> {
        if responses.iter().any(|response| response.value.is_none()) {
            self.has_failed_call.set(true);
        }
        responses
    }

    fn reviewed(&self, key: Option<&String>) -> Option<Value> {
        json::decode_typed(self.reviewed.get(key?)?, &Type::Dynamic).ok()
    }

    /// Sends the read requests to the provider plugins.
    ///
    /// File paths in expressions always start with `apply/`, but during planning the files are
    /// actually in `plan/`. This method translates the paths in each request, and translates them
    /// back in the response.
    fn read_plugins(&self, mut requests: Vec<ReadRequest>) -> Vec<Response<Value>> {
        let archives = &self.host.archives;
        for request in &mut requests {
            if let Some((_, apply)) = self.copies {
                archives.add(request, apply);
            }
            request.config = self.with_actual_paths(&archives.with_actual_paths(&request.config));
        }
        let mut responses = self.note_failures(self.plugins.read(&requests));
        for value in responses.iter_mut().filter_map(|it| it.value.as_mut()) {
            archives.restore_declared_paths(value);
            for (actual, shown) in self.copies.into_iter().chain(self.home) {
                *value = replace_text(value, actual, shown);
            }
        }
        responses
    }

    fn with_actual_paths(&self, value: &Value) -> Value {
        let pairs = self.copies.into_iter().chain(self.home);
        pairs.fold(value.clone(), |value, (actual, shown)| {
            replace_text(&value, shown, actual)
        })
    }

    /// Returns the edited files and the path of `plan/`, if one of `configs` names an edited file by
    /// its absolute path. Under that path, a provider would find the version of the last apply.
    ///
    /// The other paths of a managed resource are not translated, because a provider may store a
    /// digest of an argument, and would then plan a change. The plan user has no such choice.
    fn redirection<'v>(
        &self,
        configs: impl IntoIterator<Item = &'v Value>,
    ) -> Option<(&ChangedFiles, &str)> {
        let edited = self.edited_files.as_ref()?;
        let (plan, _) = self.copies?;
        let mut configs = configs.into_iter();
        (configs.any(|config| edited.has_absolute_path(config))).then_some((edited, plan))
    }

    /// Returns [`Self::copies`] if `provider` must refresh its objects in the plan's copy, because a
    /// plan user cannot enter `apply/`. The namespace's user does the same, or it could see other
    /// files than a saved plan has, and take that plan for stale.
    ///
    /// Other providers keep their paths, which may be the names of remote objects.
    fn copies_for(&self, provider: &ProviderAddress) -> Option<(&str, &str)> {
        if self.has_plan_user && pin::uses_disk(provider) {
            self.copies
        } else {
            None
        }
    }

    /// Returns whether a read must be sent to the provider plugin.
    ///
    /// If the preview's result is being reused (`is_replayed`), the call is normally skipped. The
    /// exception is a data source that may write files. Another preview may have wiped those files
    /// from `plan/`, so they must be written again.
    fn needs_plugin(&self, request: &ReadRequest, is_replayed: bool) -> bool {
        let provider = &request.provider.config.provider;
        let writes_files = self.copies.is_some() && pin::uses_disk(provider);
        !provider.is_builtin() && (!is_replayed || writes_files)
    }
}

/// Returns the key under which a read's result is recorded. Returns `None` for an ephemeral
/// resource, whose value must not be recorded.
fn key(request: &ReadRequest) -> Option<String> {
    if request.address.resource.mode != ResourceMode::Data {
        return None;
    }
    let text = format!(
        "{} {}",
        request.address,
        json::encode(&request.config).ok()?
    );
    Some(blake3::hash(text.as_bytes()).to_string())
}

impl Providers for Recorder<'_> {
    fn read(&self, requests: &[ReadRequest]) -> Vec<Response<Value>> {
        let lookups = requests.iter().map(|request| {
            let key = key(request);
            if key.is_none() || request.provider.config.provider.is_builtin() {
                self.needs_second_read.set(true);
            }
            let substitute = self.substitutes.and_then(|it| it.get(&request.address));
            let reviewed = (substitute.cloned()).or_else(|| self.reviewed(key.as_ref()));
            let is_forwarded = self.needs_plugin(request, reviewed.is_some());
            (request, key, reviewed, is_forwarded)
        });
        let lookups: Vec<_> = lookups.collect();
        let forwarded = lookups.iter().filter(|it| it.3).map(|it| it.0.clone());
        let mut responses = self.read_plugins(forwarded.collect()).into_iter();
        let respond =
            |(request, key, reviewed, is_forwarded): (&ReadRequest, Option<String>, _, bool)| {
                let is_builtin = request.provider.config.provider.is_builtin();
                let _operation =
                    is_builtin.then(|| Activity::current().begin_read(&request.address));
                // Always read the outputs of a stack or a backend afresh. The results saved by the
                // preview are sent back by the client, which could have altered them.
                if let Some(response) = self.sources.read(request, self.copies) {
                    return response;
                }
                let fresh = is_forwarded.then(|| responses.next()).flatten();
                let secrets_key = key.as_deref().map(FileSecrets::key);
                let (response, secrets) = match (fresh, reviewed) {
                    (Some(fresh), _) if fresh.value.is_none() => (fresh, None),
                    (_, Some(reviewed)) => {
                        let secrets = secrets_key.as_ref().and_then(|key| self.reviewed.get(key));
                        (Response::ok(reviewed), secrets.cloned())
                    }
                    (Some(fresh), None) => (fresh, None),
                    (None, None) => remote_state::read(request, self.sources, self.host),
                };
                self.results.borrow_mut().extend(secrets_key.zip(secrets));
                if let (Some(key), Some(value)) = (key, &response.value)
                    && let Ok(text) = json::encode_typed(value, &Type::Dynamic)
                {
                    self.results.borrow_mut().insert(key, text);
                }
                response
            };
        lookups.into_iter().map(respond).collect()
    }

    fn provider_schema(&self, provider: &ProviderAddress) -> Result<Arc<Schema>, String> {
        self.plugins.provider_schema(provider)
    }

    fn meta_schema(&self, provider: &ProviderAddress) -> Result<Option<Arc<Schema>>, String> {
        self.plugins.meta_schema(provider)
    }

    fn resource_schema(
        &self,
        provider: &ProviderAddress,
        mode: ResourceMode,
        type_name: &str,
    ) -> Result<Option<Arc<Schema>>, String> {
        self.plugins.resource_schema(provider, mode, type_name)
    }

    fn resource_types(&self, provider: &ProviderAddress, mode: ResourceMode) -> Vec<String> {
        self.plugins.resource_types(provider, mode)
    }

    fn validate_provider(&self, provider: &ProviderAddress, config: &Value) -> Response<()> {
        self.plugins.validate_provider(provider, config)
    }

    fn configure(&self, instance: &ProviderInstance, config: &Value) -> Response<()> {
        let response = (self.plugins).configure(instance, &self.with_actual_paths(config));
        if response.value.is_none() {
            self.has_failed_call.set(true);
        }
        response
    }

    fn validate(&self, requests: &[ValidateRequest]) -> Vec<Response<()>> {
        let configs = requests.iter().map(|request| &request.config);
        let Some((edited, plan)) = self.redirection(configs) else {
            return self.plugins.validate(requests);
        };
        let mut redirected = requests.to_vec();
        for request in &mut redirected {
            request.config = edited.redirect(&request.config, plan);
        }
        self.plugins.validate(&redirected)
    }

    fn upgrade(&self, requests: &[UpgradeRequest]) -> Vec<Response<Value>> {
        self.plugins.upgrade(requests)
    }

    fn refresh(&self, requests: &[RefreshRequest]) -> Vec<Response<ProviderObject>> {
        let copies = |request: &RefreshRequest| self.copies_for(&request.provider.config.provider);
        let mut redirected = Cow::Borrowed(requests);
        for (index, request) in requests.iter().enumerate() {
            if let Some((plan, apply)) = copies(request) {
                let value = replace_text(&request.object.value, apply, plan);
                redirected.to_mut()[index].object.value = value;
            }
        }
        let mut responses = self.plugins.refresh(&redirected);
        for (request, response) in requests.iter().zip(&mut responses) {
            if let Some(((plan, apply), object)) = copies(request).zip(response.value.as_mut()) {
                object.value = replace_text(&object.value, plan, apply);
            }
            if response.value.is_none()
                && let Some(found) = self.local_files.as_ref().and_then(|it| it.refresh(request))
            {
                *response = found;
            }
        }
        let mut objects = responses
            .iter()
            .filter_map(|response| response.value.as_ref());
        if objects.any(|object| object.value.is_null()) {
            self.needs_second_read.set(true);
        }
        self.note_failures(responses)
    }

    fn plan(&self, requests: &[PlanRequest]) -> Vec<Response<PlannedObject>> {
        let configs = requests.iter().map(|request| &request.config);
        let Some(((edited, plan), (_, apply))) = self.redirection(configs).zip(self.copies) else {
            return self.note_failures(self.plugins.plan(requests));
        };
        let is_affected = |request: &PlanRequest| edited.has_absolute_path(&request.config);
        let mut redirected = requests.to_vec();
        for request in redirected.iter_mut().filter(|request| is_affected(request)) {
            request.config = edited.redirect(&request.config, plan);
            // Otherwise, the provider would take the other path for a changed argument.
            request.prior.value = edited.redirect(&request.prior.value, plan);
        }
        let mut responses = self.note_failures(self.plugins.plan(&redirected));
        for (request, response) in requests.iter().zip(&mut responses) {
            if is_affected(request)
                && let Some(planned) = &mut response.value
            {
                planned.value = replace_text(&planned.value, plan, apply);
            }
        }
        responses
    }

    fn import(&self, requests: &[ImportRequest]) -> Vec<Response<ProviderObject>> {
        self.needs_second_read
            .update(|before| before || !requests.is_empty());
        self.note_failures(self.plugins.import(requests))
    }

    fn move_state(&self, request: &MoveRequest) -> Response<ProviderObject> {
        self.plugins.move_state(request)
    }

    fn function_schema(
        &self,
        provider: &ProviderAddress,
        name: &str,
    ) -> Result<Option<Arc<FunctionSchema>>, String> {
        self.plugins.function_schema(provider, name)
    }

    fn call_function(
        &self,
        provider: &ProviderAddress,
        name: &str,
        arguments: &[Value],
    ) -> Result<Value, String> {
        let Some((plan, apply)) = self.copies_for(provider) else {
            return self.plugins.call_function(provider, name, arguments);
        };
        let arguments = Vec::from_iter(arguments.iter().map(|it| replace_text(it, apply, plan)));
        let result = self.plugins.call_function(provider, name, &arguments)?;
        Ok(replace_text(&result, plan, apply))
    }
}
