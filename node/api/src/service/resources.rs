//! The `Resources` service.

use anneal_planner::{
    preview::preview_import,
    submit::{Refused, imports},
};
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
    filter::Filter,
    forward::{Place, place},
    logs, operations,
    reads::again_if_changed,
    resource::{Detail, Seen, see},
    restart,
    stacks::{asked, on_leader},
    submissions::changed,
    token::{self, ResourcePage},
};
use crate::{
    access::{
        disclosure::{Disclosure, authorize_read},
        permit::permitted,
    },
    status::{refused, storage},
};

/// The type of commands.
const COMMAND: &str = "Anneal::Command";
/// Resources read under one lock,
const AT_ONCE: usize = 50;
/// others that are passed over because they are not asked for,
const PASSED_AT_ONCE: usize = 10_000;
/// and neighbours of them: whoever reaches this is the last.
const NEIGHBOURS_AT_ONCE: usize = 10_000;

/// The next resources that are asked for, as many as are read under one lock; and the last name that was looked at.
fn next_ones(
    state: &StateMachine,
    (stack, after): (StackId, Option<&Text>),
    filter: &Filter<'_>,
    detail: Detail,
) -> (Vec<Seen>, Option<Text>) {
    let mut found: Vec<Seen> = Vec::new();
    let (mut last, mut neighbours) = (None, 0);
    for id in state.resources_after(stack, after).take(PASSED_AT_ONCE) {
        let resource = state.glance(id);
        last = resource.map(|resource| resource.name).or(last);
        if !resource.is_some_and(|resource| filter.admits(&resource)) {
            continue;
        }
        let Some(seen) = see(state, id, detail) else {
            continue;
        };
        neighbours += seen.neighbours();
        found.push(seen);
        if neighbours >= NEIGHBOURS_AT_ONCE || found.len() >= AT_ONCE {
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
        let stack = self.find(message.stack.as_ref()).await?;
        let mut page = self.resource_page(stack, &message, disclosure).await?;
        if let Some(redactor) = self.redactor(stack, disclosure) {
            page.resources
                .iter_mut()
                .for_each(|it| redactor.resource(it));
        }
        Ok(Response::new(page))
    }

    async fn show(
        &self,
        request: Request<v1::ResourceRef>,
    ) -> Result<Response<v1::Resource>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let shown = again_if_changed(|| self.show_resource(&message, disclosure));
        shown.await.map(Response::new)
    }

    async fn retry(
        &self,
        request: Request<v1::ResourceVerbRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, ResourcesClient, retry);
        let asked = asked(
            &message.request_id,
            &message.namespace,
            &message.stack,
            None,
        )?;
        let resource = Text::from(message.name);
        let answer = self
            .submitter
            .about(&asked, |request, stack| CommandKind::Retry {
                request,
                stack,
                resource,
            })
            .await;
        answer.map(changed).map_err(refused)
    }

    async fn resolve(
        &self,
        request: Request<v1::ResolveRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, ResourcesClient, resolve);
        let asked = asked(
            &message.request_id,
            &message.namespace,
            &message.stack,
            None,
        )?;
        let physical_id = match message.verdict.clone() {
            Some(Verdict::Absent(true)) => None,
            Some(Verdict::Present(id)) => {
                // What is known here must be what was decided.
                self.submitter.make_sure().await.map_err(refused)?;
                Some(self.physical_id(&asked.namespace, &message, id)?)
            }
            Some(Verdict::Absent(false)) | None => {
                let text = "a verdict is either absent, or present under a physical id";
                return Err(refused(Refused::Argument(text.to_owned())));
            }
        };
        let resource = Text::from(message.name);
        let instance = Some(message.instance).filter(|id| *id != 0).map(InstanceId);
        let answer = self
            .submitter
            .about(&asked, |request, stack| CommandKind::Resolve {
                request,
                stack,
                resource,
                instance,
                physical_id,
            })
            .await;
        answer.map(changed).map_err(refused)
    }

    async fn import(
        &self,
        request: Request<v1::ImportRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, ResourcesClient, import);
        let asked = asked(
            &message.request_id,
            &message.namespace,
            &message.stack,
            None,
        )?;
        let imports = imports(&[v1::Import {
            resource: message.name,
            physical_id: message.physical_id,
        }]);
        let imports = imports.map_err(refused)?;
        self.submitter.check_imports(&imports).map_err(refused)?;
        let answer = self
            .submitter
            .about(&asked, |request, stack| CommandKind::Import {
                request,
                stack,
                items: imports,
            })
            .await;
        answer.map(changed).map_err(refused)
    }

    async fn preview_import(
        &self,
        request: Request<v1::ImportRequest>,
    ) -> Result<Response<v1::CheckReply>, Status> {
        let message = permitted(request)?;
        let reference = v1::StackRef {
            namespace: message.namespace,
            name: message.stack.clone(),
            ..Default::default()
        };
        let stack = (self.find(Some(&reference)).await?, &*message.stack);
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
        reply.map(Response::new).map_err(refused)
    }

    async fn mark_health(
        &self,
        request: Request<v1::MarkHealthRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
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
        let detail = Detail {
            edges: !message.brief,
            attributes: !message.brief && !message.no_attributes,
            show_secrets: disclosure.shows_derived(),
            now_ms: self.replica.state_ms_now(),
        };
        if let Some(path) = &message.path {
            let page = again_if_changed(|| async { self.level(stack, path, message, detail) });
            return page.await;
        }
        let filter = Filter::of(message)?;
        let start = token::read::<1>(&message.page_token)?;
        let mut after = start.map(|[after]| Text::from(after));
        let mut page = ResourcePage::new(message.page_size);
        loop {
            // Only the rows of the same moment tell which ids are secret.
            let last = self.replica.read_then(
                |state| next_ones(state, (stack, after.as_ref()), &filter, detail),
                |(found, last), rows| {
                    for seen in found {
                        let resource =
                            seen.complete(&self.replica, rows, &self.registry, detail)?;
                        let name = resource.name.clone();
                        if !page.has_room_after(resource, &name) {
                            return Ok(None);
                        }
                    }
                    Ok::<_, std::io::Error>(last)
                },
            );
            after = last.map_err(storage)?;
            if after.is_none() {
                return Ok(page.reply);
            }
            // Yield, so that a long search does not block other calls.
            tokio::task::yield_now().await;
        }
    }

    /// The physical id that a verdict means: the given one, or the one that is known already.
    fn physical_id(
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
            // What a command has done has no id.
            Some((None, type_name)) if &*type_name == COMMAND => Ok("done".into()),
            _ => {
                let text =
                    "no physical id is known: say under which one it is there (`--present=ID`)";
                Err(refused(Refused::Argument(text.to_owned())))
            }
        }
    }
}
