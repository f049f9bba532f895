//! `Anneal::Http`: manages an object through a REST API, or only reads a URL.

mod absence;
mod accept;
mod actions;
mod body;
mod duplicates;
mod edited_delete;
mod exchange;
mod fields;
mod matching;
mod orphans;
mod ownership;
mod pages;
mod precondition;
mod probe;
mod repeat;
mod same_object;
mod schema;
mod scope;
mod server_fields;
mod spec;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::Value;

use self::exchange::ApiResponse;
use self::fields::has_changed_as_declared;
use self::ownership::clear_pending_create;
use self::probe::LostCreateOutcome;
use self::schema::schema;
use self::spec::{HttpSpec, INVALID_POINTER, is_pointer};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::Comparison;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::identity::{
    Duplicate, IdScope, IdScopeRequest, Occupant, OccupantRequest,
};
use anneal_provider_core::ignore::{AcceptRequest, Accepted};
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::provider::{DeleteEditor, Provider};
use anneal_provider_core::read_values::{given, to_private};
use anneal_provider_core::request::{
    ActionKind, Applied, ApplyRequest, Diagnostic, Found, ImportRequest, LookUpRequest,
    ObjectState, Observed, PartialProperties, PlanRequest, PlanResponse, Prior, ReadRequest,
    Values,
};
use anneal_provider_core::schema::{OnChange, TypeSchema};
use anneal_provider_core::value::as_text;

pub(crate) use exchange::error_chain;

/// Maximum size of a non-JSON response that is stored in the `body` attribute.
const TEXT_ATTRIBUTE_MAX_BYTES: usize = 64 * 1024;

/// The provider of `Anneal::Http`.
pub struct HttpProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for HttpProvider {
    fn default() -> Self {
        Self {
            schemas: vec![schema()],
        }
    }
}

impl HttpSpec {
    fn from_prior(prior: Prior<'_>) -> Option<Self> {
        Self::from_stored(prior.private).or_else(|| Self::parse(prior.properties?).ok())
    }

    /// Builds an `HttpSpec` from properties whose values are not all known. Returns `None` if any
    /// property other than `body` is incomplete. The result can find and delete the object, but
    /// cannot create the object or check for drift.
    fn from_partial(certain: PartialProperties<'_>) -> Option<Self> {
        if certain.left_out.iter().any(|name| name != "body") {
            return None;
        }
        let mut properties = certain.properties.clone();
        let is_body_partial = !certain.left_out.is_empty();
        let partial_body = is_body_partial.then(|| properties.remove("body"));
        let spec = Self::parse(&properties).ok()?;
        Some(Self {
            made_of: None,
            partial_body: partial_body.flatten(),
            ..spec
        })
    }

    fn id_in(&self, object: &Value) -> Option<String> {
        object
            .pointer(&self.id)
            .and_then(as_text)
            .filter(|id| !id.is_empty())
    }

    /// Returns the URL that serves as the physical id of an object without a server-assigned id.
    fn url_id(&self) -> String {
        let action = self.read.as_ref().or(self.create.as_ref());
        format!(
            "{}{}",
            self.url,
            action
                .map(|action| action.path.as_str())
                .unwrap_or_default()
        )
    }

    /// Returns `physical_id`, falling back to the object's URL. If the URL itself needs a
    /// server-assigned id, the fallback is an empty string.
    fn id_or_url(&self, physical_id: Option<&str>) -> String {
        let place = || {
            if self.needs_id() {
                String::new()
            } else {
                self.url_id()
            }
        };
        physical_id.map_or_else(place, str::to_owned)
    }

    fn to_object(
        &self,
        physical_id: String,
        response: Option<&ApiResponse>,
        before: Option<&Values>,
    ) -> ObjectState {
        // Start from the previous attributes, because the response to an update may omit fields.
        // For a read-only resource (no `create`), every response is complete, so start from
        // scratch.
        let before = before.filter(|_| self.create.is_some() || response.is_none());
        let mut attributes = before.cloned().unwrap_or_default();
        if let Some(response) = response {
            let object = response.json();
            attributes.insert("status".to_owned(), response.status.into());
            let text =
                (response.text.len() <= TEXT_ATTRIBUTE_MAX_BYTES).then(|| response.text.clone());
            let body = if object.is_null() {
                text.into()
            } else {
                object.clone()
            };
            let body = fields::merge_response(attributes.remove("body"), body, &self.seen_fields);
            attributes.insert("body".to_owned(), body);
            for (name, pointer) in &self.attributes {
                if let Some(value) = object.pointer(pointer) {
                    attributes.insert(name.clone(), value.clone());
                }
            }
        }
        ObjectState {
            physical_id,
            attributes,
            private: to_private(self),
            ..ObjectState::default()
        }
    }

    fn with_observed_fields(mut self, response: &ApiResponse) -> Self {
        if let Some(desired) = self.desired() {
            self.seen_fields = fields::present_fields(desired, &response.json());
        }
        self
    }
}

/// Returns the body of the last response about the object, or null.
fn last_body(prior: Prior<'_>) -> &Value {
    let body = prior
        .attributes
        .and_then(|attributes| attributes.get("body"));
    body.unwrap_or(&Value::Null)
}

fn drifted_fields(
    spec: &HttpSpec,
    response: &ApiResponse,
) -> Vec<anneal_provider_core::request::PropertyDifference> {
    spec.desired()
        .map(|desired| fields::differences(desired, &response.json(), &spec.seen_fields))
        .unwrap_or_default()
}

/// Returns the spec to use for reading the object.
///
/// After an interrupted call, uses that call's properties if all of them are known. Otherwise uses
/// the last applied spec. If neither exists, builds a partial spec from the subset of properties
/// that is known.
fn spec_for_read(ctx: &CallContext, request: &ReadRequest<'_>) -> Result<HttpSpec, Failure> {
    let intended = request.aim.and_then(|aim| aim.properties);
    let intended = intended.map(HttpSpec::parse).transpose()?;
    let spec = intended.or_else(|| HttpSpec::from_prior(request.prior));
    let spec = spec.or_else(|| HttpSpec::from_partial(request.aim?.certain?));
    let spec = spec.ok_or_else(unknown_spec_error)?;
    Ok(if is_probe_of(request, ActionKind::Create) {
        spec.recording_create_key(ctx)
    } else {
        spec.succeeding(request.prior)
    })
}

/// Returns whether `request` checks the outcome of an interrupted call that performed `action`.
fn is_probe_of(request: &ReadRequest<'_>, action: ActionKind) -> bool {
    request.aim.is_some_and(|aim| aim.action == action)
}

/// Returns all JSON pointers in the properties, each with its property path.
fn pointers(properties: &Values) -> Vec<(PropertyPath, &str)> {
    let id = given(properties, "id").map(|id| (PropertyPath::property("id"), id));
    let find = given(properties, "find").and_then(Value::as_object);
    let items = find.and_then(|find| given(find, "items"));
    let items = items.map(|items| (PropertyPath::property("find").name("items"), items));
    let attributes = given(properties, "attributes").and_then(Value::as_object);
    let attributes = attributes.into_iter().flatten().map(|(name, pointer)| {
        let path = PropertyPath::property("attributes").name(name);
        (path, pointer)
    });
    let all = id.into_iter().chain(items).chain(attributes);
    all.filter_map(|(path, pointer)| Some((path, pointer.as_str()?)))
        .collect()
}

fn unknown_spec_error() -> Failure {
    Failure::cannot_tell(
        "cannot read the object: no URL or `read` request is stored for this resource",
    )
}

/// Marks a failure as having no side effects. Used for reads, which never modify the object.
fn without_effect(failure: Failure) -> Failure {
    Failure {
        verdict: anneal_provider_core::failure::FailureEffect::NothingDone,
        ..failure
    }
}

/// Returns the providers of this module, for the registry.
pub(crate) fn providers() -> Vec<Arc<dyn Provider>> {
    vec![Arc::new(HttpProvider::default())]
}

#[async_trait]
impl Provider for HttpProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn validate(
        &self,
        _type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let mut diagnostics = self.schemas[0].check(properties, unknown);
        if diagnostics.is_empty()
            && unknown.is_empty()
            && let Err(failure) = HttpSpec::parse(properties)
        {
            diagnostics.push(Diagnostic {
                path: PropertyPath::default(),
                message: failure.message,
            });
        }
        for (path, pointer) in pointers(properties) {
            if !is_pointer(pointer) {
                diagnostics.push(Diagnostic {
                    path,
                    message: INVALID_POINTER.to_owned(),
                });
            }
        }
        diagnostics
    }

    fn locates_object_without(&self, property: &str) -> bool {
        property == "body"
    }

    fn probes_with_partial_values(&self) -> bool {
        true
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let Some(prior) = request.prior else {
            return Ok(PlanResponse::create());
        };
        let mut comparison = Comparison::new(&request);
        if let Some(previous) = HttpSpec::from_prior(prior) {
            let has = |name: &str| given(request.properties, name).is_some();
            let last_response = prior.attributes.and_then(|it| it.get("body"));
            let spec = HttpSpec::parse(request.properties).ok();
            let is_moved = (spec.as_ref()).is_some_and(|spec| spec.has_other_address(&previous));
            let is_present = last_response.zip(spec).is_some_and(|(found, spec)| {
                request.unknown.is_empty() && spec.is_change_present(&previous, found)
            });
            let effect = |name: &str| match name {
                "url" => OnChange::Replace,
                "create" if is_moved => OnChange::Replace,
                _ if is_present => OnChange::InPlace,
                "create" | "body" if has("create") && !has("update") => OnChange::Replace,
                _ => OnChange::InPlace,
            };
            comparison.recorded(
                &previous.made_of.unwrap_or_default(),
                &self.schemas[0],
                request.properties,
                effect,
            );
        }
        Ok(comparison.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        match request {
            ApplyRequest::Create { properties, .. } => {
                let spec = HttpSpec::parse(properties)?.recording_create_key(ctx);
                self.create(ctx, spec).await
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => {
                let spec = HttpSpec::parse(properties)?.succeeding(prior);
                match self.update(ctx, prior, spec).await {
                    Err(failure) => {
                        Err(self.keep_new_headers(ctx, prior, properties, failure).await)
                    }
                    applied => applied,
                }
            }
            ApplyRequest::Delete { prior, .. } => {
                let deleted = self.delete(ctx, prior).await;
                clear_pending_create(ctx, &deleted);
                deleted
            }
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let prior = request.prior;
        let spec = spec_for_read(ctx, &request)?;
        let id = spec.id_or_url(prior.physical_id);
        // If an update or delete was interrupted (`aim` is set), report that action as incomplete.
        // The engine then repeats the action, and the response reveals the actual state.
        let assume_present = |id| {
            Observed::Present(Box::new(Found {
                made: spec.to_object(id, None, prior.attributes),
                as_aimed: request.aim.is_none(),
                differences: Vec::new(),
            }))
        };
        let Some(action) = &spec.read else {
            return Ok(assume_present(id));
        };
        let response = self
            .send(ctx, &spec, action, Some(&id))
            .await
            .map_err(without_effect)?;
        if response.is_not_found() && !action.expects(response.status) {
            if is_probe_of(&request, ActionKind::Delete)
                && self.may_still_exist(ctx, &spec, &id).await?
            {
                return Ok(assume_present(id));
            }
            if request.aim.is_none() || is_probe_of(&request, ActionKind::Update) {
                self.confirm_missing(ctx, &spec, &id).await?;
            }
            return Ok(Observed::absent());
        }
        if !action.expects(response.status) {
            return Err(without_effect(response.failure("read")));
        }
        let differences = if spec.create.is_some() {
            if !spec.seen_fields.is_empty() {
                // Reject a non-JSON response, such as an error page, instead of reporting all
                // fields as missing.
                response.parsed("read")?;
            }
            spec.check_owner(ctx, prior, &response.json())?;
            drifted_fields(&spec, &response)
        } else {
            Vec::new()
        };
        let applied = HttpSpec::from_prior(prior)
            .filter(|_| is_probe_of(&request, ActionKind::Update) && spec.update.is_some());
        let unconfirmed = applied.filter(|applied| {
            (applied.desired().zip(spec.desired())).is_some_and(|(before, after)| {
                !has_changed_as_declared(before, after, &response.json(), &applied.seen_fields)
            })
        });
        // A read cannot confirm the update of a hidden field, such as a password. The applied spec
        // stays, so that the probe of another attempt still knows which fields change.
        let is_unconfirmed = unconfirmed.is_some();
        let spec = match unconfirmed {
            None => spec,
            Some(mut applied) => {
                if drifted_fields(&applied, &response).is_empty() && applied.url == spec.url {
                    applied.headers = spec.headers;
                }
                applied
            }
        };
        Ok(Observed::Present(Box::new(Found {
            made: spec.into_read_object(id, &response, prior.attributes),
            as_aimed: differences.is_empty() && !is_unconfirmed,
            differences,
        })))
    }

    async fn accept_changes(
        &self,
        ctx: &CallContext,
        request: AcceptRequest<'_>,
    ) -> Result<Option<Accepted>, Failure> {
        self.accept(ctx, request).await.map_err(without_effect)
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let Some(properties) = request.properties else {
            return Err(unknown_spec_error());
        };
        match self.find(ctx, &HttpSpec::parse(properties)?, None).await? {
            LostCreateOutcome::Absent => Ok(None),
            LostCreateOutcome::Known(id) => Ok(Some(id)),
            LostCreateOutcome::Resent(found) => Ok(Some(found.made.physical_id)),
        }
    }

    async fn look(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        if request.prior.physical_id.is_some() {
            return self.read(ctx, request).await;
        }
        let spec = spec_for_read(ctx, &request)?;
        // Passing the interrupted action as `lost` allows `find` to resend the create request.
        // Allow that only if the call's properties are known, because they are needed to rebuild
        // the request body.
        let known = request.aim.filter(|aim| aim.properties.is_some());
        let lost = known.map(|aim| aim.action);
        match self.find(ctx, &spec, lost).await? {
            LostCreateOutcome::Absent => {
                if is_probe_of(&request, ActionKind::Create) {
                    spec.ensure_repeatable(ctx)?;
                }
                Ok(Observed::absent())
            }
            LostCreateOutcome::Resent(found) => Ok(Observed::Present(found)),
            LostCreateOutcome::Known(id) => {
                let prior = Prior {
                    physical_id: Some(&id),
                    ..request.prior
                };
                self.read(ctx, ReadRequest { prior, ..request }).await
            }
        }
    }

    async fn request_timeout(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Duration, Failure> {
        Ok(spec_for_read(ctx, &request)?.timeout)
    }

    async fn duplicates(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Vec<Duplicate>, Failure> {
        match HttpSpec::from_prior(request.prior).zip(request.prior.physical_id) {
            Some((spec, own_id)) => self.find_duplicates(ctx, &spec, own_id).await,
            None => Ok(Vec::new()),
        }
    }

    async fn left_by_another_cluster(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        match request.properties {
            Some(properties) => {
                let orphan = self.orphan(ctx, &HttpSpec::parse(properties)?).await?;
                Ok(orphan.map(|candidate| candidate.id))
            }
            None => Ok(None),
        }
    }

    fn duplicate_risk(&self, _type_name: &str, properties: &Values) -> Option<String> {
        orphans::duplicate_risk(properties).map(str::to_owned)
    }

    fn object_address(&self, _type_name: &str, properties: &Values) -> Option<String> {
        ownership::put_address(properties)
    }

    fn delete_editor(&self) -> Option<&dyn DeleteEditor> {
        Some(self)
    }

    fn with_edited_read(&self, private: &[u8], declared: &Values) -> Option<bytes::Bytes> {
        let mut applied = HttpSpec::from_stored(private)?;
        let declared = HttpSpec::parse(declared).ok()?;
        let read = declared.read?;
        // A path without `{id}` contains the object's name, which an edit of the body may change.
        let is_same_object = applied.url == declared.url
            && applied.create == declared.create
            && (read.needs_id() || applied.body == declared.body);
        let is_edited = applied.read.as_ref() != Some(&read);
        applied.read = Some(read);
        (is_same_object && is_edited).then(|| to_private(&applied))
    }

    fn id_scope(&self, request: IdScopeRequest<'_>) -> IdScope {
        HttpSpec::from_prior(request.instance).map_or(IdScope::Type, |spec| spec.id_scope())
    }

    async fn occupant(
        &self,
        ctx: &CallContext,
        request: OccupantRequest<'_>,
    ) -> Result<Option<Occupant>, Failure> {
        let spec = HttpSpec::parse(request.properties)?;
        let create = spec.create.as_ref().filter(|_| spec.adopt);
        let Some(finder) = create.and_then(|create| spec.overwrite_finder(create)) else {
            return Ok(None);
        };
        let found = self.search(ctx, &spec, &finder).await?.pop();
        Ok(found.map(|candidate| Occupant::untagged(candidate.id)))
    }

    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let spec = HttpSpec::parse(request.properties)?;
        let Some(action) = &spec.read else {
            return self.import_by_search(ctx, spec, request.physical_id).await;
        };
        let response = self
            .send(ctx, &spec, action, Some(request.physical_id))
            .await
            .map_err(without_effect)?;
        if !action.expects(response.status) {
            return Err(without_effect(response.failure("read")));
        }
        let spec = spec.clone().with_observed_fields(&response);
        Ok(spec.into_read_object(request.physical_id.to_owned(), &response, None))
    }
}
