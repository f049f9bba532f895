//! The `Resources` service.

use anneal_changes::preview::preview_import;
use anneal_changes::submission::{SubmitError, imports_from_proto};
use anneal_proto::v1::{
    self, resolve_request::Verdict, resources_client::ResourcesClient, resources_server::Resources,
};
use anneal_statemachine::{
    StateMachine,
    command::CommandKind,
    id::{InstanceId, StackId, Text},
};
use tonic::{Request, Response, Status};

use super::{
    Api,
    filter::ResourceFilter,
    forward::{CallRoute, on_leader, route_call},
    logs, operations,
    page_token::{self, ResourcePage},
    reads::retry_if_stack_changed,
    resource::{ResourceDetail, ResourceSnapshot, snapshot_resource},
    restart,
    reviews::Unplanned,
    target::parse_target,
};
use crate::{
    access::{
        disclosure::{Disclosure, authorize_read},
        permit::{Permit, authorize},
    },
    status::{storage_error_status, to_status},
};

/// The type name of command resources.
const COMMAND_TYPE: &str = "Anneal::Command";
/// Maximum number of matching resources read per acquisition of the state lock.
const RESOURCES_PER_LOCK: usize = 50;
/// Maximum number of resources scanned per acquisition of the state lock, including those that the
/// filter rejects.
const SCANNED_PER_LOCK: usize = 10_000;
/// A batch ends once its resources have this many dependencies and dependents in total.
const NEIGHBOURS_PER_LOCK: usize = 10_000;

/// Returns the next batch of matching resources, and the last name that was scanned.
fn next_batch(
    state: &StateMachine,
    (stack, after): (StackId, Option<&Text>),
    filter: &ResourceFilter<'_>,
    detail: ResourceDetail,
) -> (Vec<ResourceSnapshot>, Option<Text>) {
    let mut found: Vec<ResourceSnapshot> = Vec::new();
    let (mut last, mut neighbours) = (None, 0);
    for id in state.resources_after(stack, after).take(SCANNED_PER_LOCK) {
        let resource = state.resource_brief(id);
        last = resource.map(|resource| resource.name).or(last);
        if !resource.is_some_and(|resource| filter.matches(state, id, &resource)) {
            continue;
        }
        let Some(snapshot) = snapshot_resource(state, id, detail) else {
            continue;
        };
        neighbours += snapshot.neighbour_count();
        found.push(snapshot);
        if neighbours >= NEIGHBOURS_PER_LOCK || found.len() >= RESOURCES_PER_LOCK {
            break;
        }
    }
    (found, last.cloned())
}

#[tonic::async_trait]
impl Resources for Api {
    async fn list(
        &self,
        request: Request<v1::ListResourcesRequest>,
    ) -> Result<Response<v1::ListResourcesReply>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let stack = self.find_stack(message.stack.as_ref()).await?;
        let mut page = self.resource_page(stack, &message, disclosure).await?;
        if let Some(redactor) = self.redactor(stack, disclosure) {
            page.resources
                .iter_mut()
                .for_each(|it| redactor.resource(it));
        }
        self.mask_attribute_names(stack, disclosure, &mut page.resources);
        Ok(Response::new(page))
    }

    async fn show(
        &self,
        request: Request<v1::ResourceRef>,
    ) -> Result<Response<v1::Resource>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let response = retry_if_stack_changed(|| self.show_resource(&message, disclosure));
        response.await.map(Response::new)
    }

    async fn find(
        &self,
        request: Request<v1::FindResourcesRequest>,
    ) -> Result<Response<v1::FindResourcesReply>, Status> {
        super::find::find(self, request).await.map(Response::new)
    }

    async fn retry(
        &self,
        request: Request<v1::ResourceVerbRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.stack)
            .await?;
        let message = on_leader!(self, request, ResourcesClient, retry);
        let target = parse_target(
            &message.request_id,
            &message.namespace,
            &message.stack,
            None,
        )?;
        let resource = Text::from(message.name);
        let command = |request, stack| CommandKind::Retry {
            request,
            stack,
            resource,
        };
        self.unblock(&target, command).await
    }

    async fn resolve(
        &self,
        request: Request<v1::ResolveRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.stack)
            .await?;
        self.check_resolution(&request).await?;
        let message = on_leader!(self, request, ResourcesClient, resolve);
        let target = parse_target(
            &message.request_id,
            &message.namespace,
            &message.stack,
            None,
        )?;
        let tainted = message.tainted.is_some();
        let physical_id = match (message.verdict.clone(), message.tainted.clone()) {
            (Some(Verdict::Absent(true)), None) => None,
            (Some(Verdict::Present(id)), None) | (None, Some(id)) => {
                // The lookup must see all committed entries.
                self.submitter.linearize().await.map_err(to_status)?;
                let id = self.resolve_physical_id(&target.namespace, &message, id)?;
                Some(self.distinguish_id(&target.namespace, &message, id))
            }
            _ => {
                let text = "specify either that the object is absent, or that it is present with a \
                 physical id";
                return Err(to_status(SubmitError::Argument(text.to_owned())));
            }
        };
        let resource = Text::from(message.name);
        let instance = Some(message.instance).filter(|id| *id != 0).map(InstanceId);
        let command = |request, stack| CommandKind::Resolve {
            request,
            stack,
            resource,
            instance,
            physical_id,
            tainted,
        };
        self.unblock(&target, command).await
    }

    async fn check_id(
        &self,
        request: Request<v1::CheckIdRequest>,
    ) -> Result<Response<v1::CheckIdReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.stack)
            .await?;
        Box::pin(self.check_given_id(request))
            .await
            .map(Response::new)
    }

    async fn import(
        &self,
        request: Request<v1::ImportRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let (caller, given) = (Permit::from_request(&request)?.caller, request.get_ref());
        self.check_may_run(&request, &given.namespace, &given.stack)
            .await?;
        self.require_roles_of_stack(&caller, (&given.namespace, &given.stack))
            .await?;
        let message = on_leader!(self, request, ResourcesClient, import);
        let target = parse_target(
            &message.request_id,
            &message.namespace,
            &message.stack,
            None,
        )?;
        let stack = (&*target.namespace, &*target.name);
        let import = Unplanned::Import(&message.name);
        self.check_unplanned(&target, import).await?;
        let imports = imports_from_proto(&[v1::Import {
            resource: message.name,
            physical_id: message.physical_id,
        }]);
        let imports = imports.map_err(to_status)?;
        if let Some(id) = self.replica.read(|it| it.stack_named(stack.0, stack.1)) {
            let compliance = self.submitter.check_not_frozen(id).await;
            compliance.map_err(to_status)?;
        }
        let command = |request, stack| CommandKind::Import {
            request,
            stack,
            items: imports,
        };
        self.unblock(&target, command).await
    }

    async fn preview_import(
        &self,
        request: Request<v1::ImportRequest>,
    ) -> Result<Response<v1::CheckReply>, Status> {
        let (caller, given) = (Permit::from_request(&request)?.caller, request.get_ref());
        self.check_may_run(&request, &given.namespace, &given.stack)
            .await?;
        self.require_roles_of_stack(&caller, (&given.namespace, &given.stack))
            .await?;
        let message = authorize(request)?;
        let reference = v1::StackRef {
            namespace: message.namespace,
            name: message.stack.clone(),
            ..Default::default()
        };
        let stack = (self.find_stack(Some(&reference)).await?, &*message.stack);
        let compliance = self.submitter.check_not_frozen(stack.0).await;
        compliance.map_err(to_status)?;
        let (resource, id) = (&message.name, &message.physical_id);
        let reply = preview_import(
            &*self.frontend,
            &self.replica,
            &self.registry,
            stack,
            resource,
            id,
        )
        .await;
        reply.map(Response::new).map_err(to_status)
    }

    async fn mark_health(
        &self,
        request: Request<v1::MarkHealthRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.stack)
            .await?;
        let message = on_leader!(self, request, ResourcesClient, mark_health);
        operations::mark_health(self, message).await
    }

    async fn restart(
        &self,
        request: Request<v1::ResourceRef>,
    ) -> Result<Response<v1::RestartReply>, Status> {
        restart::restart(self, request).await
    }

    async fn logs(
        &self,
        request: Request<v1::LogsRequest>,
    ) -> Result<Response<v1::LogsReply>, Status> {
        logs::logs(self, request).await
    }
}

impl Api {
    async fn resource_page(
        &self,
        stack: StackId,
        message: &v1::ListResourcesRequest,
        disclosure: Disclosure,
    ) -> Result<v1::ListResourcesReply, Status> {
        let detail = ResourceDetail {
            edges: !message.brief,
            attributes: !message.brief && !message.no_attributes,
            show_secrets: disclosure.shows_derived(),
            now_ms: self.replica.state_ms_now(),
        };
        if let Some(path) = &message.path {
            let page =
                retry_if_stack_changed(|| async { self.list_level(stack, path, message, detail) });
            return page.await;
        }
        let filter = ResourceFilter::from_request(message)?;
        let start = page_token::decode::<1>(&message.page_token)?;
        let mut after = start.map(|[after]| Text::from(after));
        let mut page = ResourcePage::new(message.page_size);
        loop {
            // Read the in-memory state and the stored rows from the same snapshot. The rows
            // determine which physical ids must be masked, so the two must agree.
            let last = self.replica.read_then(
                |state| next_batch(state, (stack, after.as_ref()), &filter, detail),
                |(found, last), rows| {
                    for snapshot in found {
                        let resource =
                            snapshot.complete(&self.replica, rows, &self.registry, detail)?;
                        let name = resource.name.clone();
                        if !page.push_and_check_room(resource, &name) {
                            return Ok(None);
                        }
                    }
                    Ok::<_, std::io::Error>(last)
                },
            );
            after = last.map_err(storage_error_status)?;
            if after.is_none() {
                return Ok(page.reply);
            }
            // Yield, so that a long search does not block other calls.
            tokio::task::yield_now().await;
        }
    }

    /// Returns the physical id for a `Resolve` request in which the operator confirms that the
    /// object exists. Uses `given`, or the recorded id if `given` is empty.
    fn resolve_physical_id(
        &self,
        namespace: &str,
        message: &v1::ResolveRequest,
        given: String,
    ) -> Result<Text, Status> {
        if !given.is_empty() {
            return Ok(given.into());
        }
        let found = self.replica.read(|state| {
            let stack = state.stack_named(namespace, &message.stack)?;
            let resource = state.resource(state.resource_named(stack, &message.name)?)?;
            let instance = match message.instance {
                0 => resource.current?,
                id => state.instance(InstanceId(id))?,
            };
            let type_name = state.definition(instance.row.definition)?.0.clone();
            Some((instance.row.physical_id.clone(), type_name))
        });
        match found {
            Some((Some(known), _)) => Ok(known),
            // A command has no physical id, so use a placeholder.
            Some((None, type_name)) if &*type_name == COMMAND_TYPE => Ok("done".into()),
            _ => {
                let text =
                    "the resource has no known physical id: specify the id with `--present=ID`";
                Err(to_status(SubmitError::Argument(text.to_owned())))
            }
        }
    }
}
