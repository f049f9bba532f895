//! gRPC service implementations of the fake cluster.

use std::pin::Pin;

use anneal_client::v1;
use anneal_client::v1::cluster_server::Cluster;
use anneal_client::v1::events_server::Events;
use anneal_client::v1::resources_server::Resources;
use anneal_client::v1::signals_server::Signals;
use anneal_client::v1::stacks_server::Stacks;
use anneal_client::v1::submit_chunk::Chunk;
use anneal_client::v1::watch_reply::Reply;
use tokio_stream::{Stream, StreamExt};
use tonic::{Code, Request, Response, Status, Streaming};

use super::messages::{
    change, coded, deleted_stack_events, error_status, events, held_actions, not_found, outputs,
    problems, recreated_stack_events, resources, revisions, stack,
};

pub(super) type RpcResult<T> = Result<Response<T>, Status>;
type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Implements every gRPC service with canned responses.
#[derive(Clone, Copy)]
pub(crate) struct Canned;

fn stream_of<T: Send + 'static>(items: Vec<T>) -> ResponseStream<T> {
    Box::pin(tokio_stream::iter(items.into_iter().map(Ok)))
}

fn change_reply(name: &str) -> RpcResult<v1::ChangeReply> {
    stack(name)?;
    Ok(Response::new(v1::ChangeReply {
        stack_id: 12,
        revision: 3,
        changed: true,
        index: 42,
    }))
}

async fn read_header(chunks: Streaming<v1::SubmitChunk>) -> Result<v1::SubmitHeader, Status> {
    let mut chunks = chunks;
    let mut header = None;
    while let Some(chunk) = chunks.next().await {
        if let Some(Chunk::Header(found)) = chunk?.chunk {
            header = Some(found);
        }
    }
    let header = header.ok_or_else(|| Status::invalid_argument("no header"))?;
    if header.name == "bad" {
        let message = "the template does not compile".to_string();
        return Err(error_status(
            Code::InvalidArgument,
            "invalid_template",
            message,
        ));
    }
    if header.base_revision.is_some_and(|base| base != 3) {
        let message = "the stack is at revision 3".to_string();
        return Err(error_status(Code::Aborted, "base_moved", message));
    }
    Ok(header)
}

#[tonic::async_trait]
impl Stacks for Canned {
    type PreviewStream = ResponseStream<v1::PreviewItem>;
    type TemplateStream = ResponseStream<v1::TextChunk>;
    type GraphStream = ResponseStream<v1::GraphChunk>;
    type OverviewStream = ResponseStream<v1::Overview>;
    type ExportStream = ResponseStream<v1::TextChunk>;

    async fn submit(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> RpcResult<v1::SubmitReply> {
        let header = read_header(request.into_inner()).await?;
        if header.verb() == v1::Verb::Create && header.name == "web" {
            let message = "stack web exists already in namespace default".to_string();
            return Err(error_status(Code::AlreadyExists, "stack_exists", message));
        }
        stack(&header.name)?;
        Ok(Response::new(v1::SubmitReply {
            stack_id: 12,
            revision: 3,
            changed: header.name != "web" || !header.parameters.is_empty(),
            created: false,
            index: 42,
            warnings: Vec::new(),
        }))
    }

    async fn preview(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> RpcResult<Self::PreviewStream> {
        use v1::preview_item::Item;
        read_header(request.into_inner()).await?;
        let resource = |name: &str, action: &str, properties: &[&str], because: &str| {
            Item::Resource(v1::PreviewResource {
                name: name.into(),
                r#type: "Anneal::File".into(),
                action: action.into(),
                properties: properties.iter().map(ToString::to_string).collect(),
                because: because.into(),
                depends_on_unknown: false,
                changes: properties.iter().map(|name| change(name)).collect(),
                ..Default::default()
            })
        };
        let items = vec![
            Item::Summary(v1::PreviewSummary {
                plan_id: "p-1".into(),
                base_revision: 3,
                create: 1,
                update: 1,
                replace: 1,
                delete: 1,
                take_back: 1,
                unchanged: 1,
                has_changes: true,
                changes:
                    "2 to add, 1 to change, 2 to destroy. 1 will be replaced, 1 will be reused"
                        .into(),
                warnings: Vec::new(),
                ..Default::default()
            }),
            resource("a", "create", &[], ""),
            resource("b", "update", &["content", "mode"], ""),
            resource("c", "replace", &["path"], "path cannot be changed in place"),
            resource("d", "delete", &[], ""),
            resource("e", "take_back", &[], ""),
            resource("f", "unchanged", &[], ""),
        ];
        let items = items.into_iter().map(v1::PreviewItem::from).collect();
        Ok(Response::new(stream_of(items)))
    }

    async fn validate(
        &self,
        _request: Request<Streaming<v1::SubmitChunk>>,
    ) -> RpcResult<v1::ValidateReply> {
        Ok(Response::new(v1::ValidateReply {
            problems: problems(),
        }))
    }

    async fn find_stored_files(
        &self,
        _: Request<v1::FindStoredFilesRequest>,
    ) -> RpcResult<v1::FindStoredFilesReply> {
        Err(Status::unimplemented("the fake cluster has no .tf stacks"))
    }

    async fn generated_files(
        &self,
        _: Request<v1::GeneratedFilesRequest>,
    ) -> RpcResult<v1::GeneratedFilesReply> {
        Err(Status::unimplemented("the fake cluster has no .tf stacks"))
    }

    async fn provider_logs(
        &self,
        _: Request<v1::ProviderLogsRequest>,
    ) -> RpcResult<v1::ProviderLogsReply> {
        Err(Status::unimplemented("the fake cluster has no .tf stacks"))
    }

    async fn compare_inputs(
        &self,
        _: Request<v1::CompareInputsRequest>,
    ) -> RpcResult<v1::CompareInputsReply> {
        Err(Status::unimplemented("the fake cluster has no .tf stacks"))
    }

    async fn delete(&self, request: Request<v1::DeleteRequest>) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().name)
    }

    async fn pause(&self, request: Request<v1::StackVerbRequest>) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().name)
    }

    async fn resume(&self, request: Request<v1::StackVerbRequest>) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().name)
    }

    async fn cancel(&self, request: Request<v1::CancelRequest>) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().name)
    }

    async fn rollback(&self, request: Request<v1::RollbackRequest>) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().name)
    }

    async fn check(&self, request: Request<v1::StackVerbRequest>) -> RpcResult<v1::CheckReply> {
        stack(&request.into_inner().name)?;
        Ok(Response::new(v1::CheckReply {
            left: Vec::new(),
            may_duplicate: Vec::new(),
            unsearched: Vec::new(),
            losing_data: Vec::new(),
            read: 3,
            index: 42,
            drifts: vec![
                v1::Drift {
                    resource: "page".into(),
                    vanished: false,
                    differences: vec![v1::PropertyDifference {
                        path: "/content".into(),
                        desired: "\"hello\"".into(),
                        found: "\"edited by hand\"".into(),
                    }],
                },
                v1::Drift {
                    resource: "home".into(),
                    vanished: true,
                    differences: Vec::new(),
                },
            ],
            failures: vec![v1::CheckFailure {
                resource: "server".into(),
                message: "no live engine on host-b".into(),
                ..Default::default()
            }],
        }))
    }

    async fn detect_drift(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> RpcResult<v1::CheckReply> {
        let mut reply = Stacks::check(self, request).await?;
        reply.get_mut().failures.clear();
        Ok(reply)
    }

    async fn list_held(
        &self,
        request: Request<v1::ListHeldRequest>,
    ) -> RpcResult<v1::ListHeldReply> {
        stack(&request.into_inner().stack.unwrap_or_default().name)?;
        Ok(Response::new(v1::ListHeldReply {
            actions: held_actions(),
            next_page_token: String::new(),
        }))
    }

    async fn approve(&self, request: Request<v1::ApproveRequest>) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().name)
    }

    async fn show(&self, request: Request<v1::StackRef>) -> RpcResult<v1::Stack> {
        Ok(Response::new(stack(&request.into_inner().name)?))
    }

    async fn list(
        &self,
        request: Request<v1::ListStacksRequest>,
    ) -> RpcResult<v1::ListStacksReply> {
        if request.get_ref().namespace == "empty" {
            return Ok(Response::new(v1::ListStacksReply::default()));
        }
        // Split the list into two pages to exercise pagination.
        let (name, next) = match request.into_inner().page_token.as_str() {
            "" => ("broken", "2"),
            _ => ("web", ""),
        };
        let listed = v1::Stack {
            outputs: Vec::new(),
            ..stack(name)?
        };
        Ok(Response::new(v1::ListStacksReply {
            stacks: vec![listed],
            next_page_token: next.into(),
        }))
    }

    async fn template(&self, request: Request<v1::StackRef>) -> RpcResult<Self::TemplateStream> {
        stack(&request.into_inner().name)?;
        let parts = ["heat_template_version: 2021-04-16\n", "resources: {}\n"];
        let parts = parts.map(|text| v1::TextChunk {
            data: text.as_bytes().to_vec().into(),
        });
        Ok(Response::new(stream_of(parts.into())))
    }

    async fn outputs(&self, request: Request<v1::OutputsRequest>) -> RpcResult<v1::OutputsReply> {
        let names = request.into_inner().names;
        let mut outputs = outputs();
        outputs.retain(|output| names.is_empty() || names.contains(&output.name));
        if outputs.is_empty() {
            return Err(error_status(
                Code::NotFound,
                "output_not_found",
                format!("there is no output {}", names.join(", ")),
            ));
        }
        Ok(Response::new(v1::OutputsReply { outputs }))
    }

    async fn overview(&self, _: Request<v1::StackRef>) -> RpcResult<Self::OverviewStream> {
        Err(error_status(
            Code::Unimplemented,
            "",
            "only the web UI calls this method".into(),
        ))
    }

    async fn graph(&self, request: Request<v1::StackRef>) -> RpcResult<Self::GraphStream> {
        stack(&request.into_inner().name)?;
        let chunk = |resource: v1::Resource| v1::GraphChunk {
            nodes: vec![v1::GraphNode {
                name: resource.name,
                r#type: resource.r#type,
                phase: resource.phase,
                requires: resource.requires,
            }],
        };
        Ok(Response::new(stream_of(
            resources().into_iter().map(chunk).collect(),
        )))
    }

    async fn history(&self, request: Request<v1::HistoryRequest>) -> RpcResult<v1::HistoryReply> {
        let request = request.into_inner();
        stack(&request.stack.unwrap_or_default().name)?;
        let (revisions, next_page_token) = match request.page_token.as_str() {
            "" => (revisions()[..2].to_vec(), "more".to_owned()),
            _ => (revisions()[2..].to_vec(), String::new()),
        };
        Ok(Response::new(v1::HistoryReply {
            revisions,
            next_page_token,
            ..Default::default()
        }))
    }

    async fn suspend(&self, request: Request<v1::StackVerbRequest>) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().name)
    }

    async fn begin_check(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().name)
    }

    async fn abandon(&self, request: Request<v1::DeleteRequest>) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().name)
    }

    async fn export(&self, request: Request<v1::StackRef>) -> RpcResult<Self::ExportStream> {
        stack(&request.into_inner().name)?;
        let parts = [r#"{"name":"web","#, r#""resources":{}}"#];
        let parts = parts.map(|text| v1::TextChunk {
            data: text.as_bytes().to_vec().into(),
        });
        Ok(Response::new(stream_of(parts.into())))
    }

    async fn take_snapshot(
        &self,
        request: Request<v1::SnapshotRequest>,
    ) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().name)
    }

    async fn snapshots(&self, request: Request<v1::StackRef>) -> RpcResult<v1::SnapshotsReply> {
        stack(&request.into_inner().name)?;
        Ok(Response::new(v1::SnapshotsReply {
            snapshots: vec![v1::Snapshot {
                id: "0192b5d0-0000-7000-8000-000000000001".into(),
                name: "before the move".into(),
                revision: 2,
                created_ms: 1_700_000_000_000,
                has_data: false,
            }],
        }))
    }

    async fn restore_snapshot(
        &self,
        request: Request<v1::SnapshotRequest>,
    ) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().name)
    }

    async fn delete_snapshot(
        &self,
        request: Request<v1::SnapshotRequest>,
    ) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().name)
    }

    async fn explain(&self, request: Request<v1::ExplainRequest>) -> RpcResult<v1::ExplainReply> {
        let request = request.into_inner();
        stack(&request.stack.unwrap_or_default().name)?;
        let arguments = [("dependency", "page"), ("count", "1")];
        let reason = coded("waiting_for_dependencies", &arguments, "waiting for page");
        Ok(Response::new(v1::ExplainReply {
            status: if request.resource.is_empty() {
                "converging"
            } else {
                "waiting"
            }
            .into(),
            reasons: vec![reason.text.clone()],
            reason_details: vec![v1::Reason {
                messages: vec![reason],
                ..Default::default()
            }],
            blockers: vec!["page".into()],
            ..Default::default()
        }))
    }
}

#[tonic::async_trait]
impl Resources for Canned {
    async fn find(
        &self,
        request: Request<v1::FindResourcesRequest>,
    ) -> RpcResult<v1::FindResourcesReply> {
        let text = request.into_inner().text;
        let mut resources = vec![v1::FoundResource {
            namespace: "shop".into(),
            stack: "web".into(),
            directory: "infra/web".into(),
            name: "module.app/aws_instance.server".into(),
            r#type: "aws_instance".into(),
            physical_id: "i-123".into(),
            matched: "id".into(),
        }];
        resources.retain(|found| found.physical_id == text);
        Ok(Response::new(v1::FindResourcesReply {
            resources,
            is_truncated: false,
        }))
    }

    async fn list(
        &self,
        request: Request<v1::ListResourcesRequest>,
    ) -> RpcResult<v1::ListResourcesReply> {
        stack(&request.into_inner().stack.unwrap_or_default().name)?;
        Ok(Response::new(v1::ListResourcesReply {
            resources: resources(),
            next_page_token: String::new(),
        }))
    }

    async fn show(&self, request: Request<v1::ResourceRef>) -> RpcResult<v1::Resource> {
        let name = request.into_inner().name;
        let found = resources().into_iter().find(|found| found.name == name);
        let missing = || {
            error_status(
                Code::NotFound,
                "resource_not_found",
                format!("stack web has no resource {name}"),
            )
        };
        Ok(Response::new(found.ok_or_else(missing)?))
    }

    async fn retry(&self, request: Request<v1::ResourceVerbRequest>) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().stack)
    }

    async fn resolve(&self, request: Request<v1::ResolveRequest>) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().stack)
    }

    async fn import(&self, request: Request<v1::ImportRequest>) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().stack)
    }

    async fn preview_import(&self, _: Request<v1::ImportRequest>) -> RpcResult<v1::CheckReply> {
        Ok(Response::new(v1::CheckReply {
            read: 1,
            ..Default::default()
        }))
    }

    async fn check_id(&self, _: Request<v1::CheckIdRequest>) -> RpcResult<v1::CheckIdReply> {
        Ok(Response::new(v1::CheckIdReply {
            result: Some(v1::check_id_reply::Result::Found(true)),
            warnings: Vec::new(),
        }))
    }

    async fn mark_health(
        &self,
        request: Request<v1::MarkHealthRequest>,
    ) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().stack)
    }

    async fn restart(&self, request: Request<v1::ResourceRef>) -> RpcResult<v1::RestartReply> {
        if request.into_inner().name != "server" {
            let message = "resource page: nothing of type Anneal::File runs".to_owned();
            return Err(error_status(
                Code::FailedPrecondition,
                "not_restarted",
                message,
            ));
        }
        Ok(Response::new(v1::RestartReply {}))
    }

    async fn logs(&self, request: Request<v1::LogsRequest>) -> RpcResult<v1::LogsReply> {
        if request.into_inner().name != "server" {
            let message = "resource page: nothing that it has printed is kept".to_owned();
            return Err(error_status(Code::NotFound, "no_logs", message));
        }
        Ok(Response::new(v1::LogsReply {
            text: "listening on port 80\nready\n".to_owned(),
            end: "a.27.b".to_owned(),
            changed_ms: 1_700_000_000_000,
            member: 1,
            host: "host-a".to_owned(),
        }))
    }
}

#[tonic::async_trait]
impl Signals for Canned {
    async fn send(&self, request: Request<v1::SignalRequest>) -> RpcResult<v1::ChangeReply> {
        let request = request.into_inner();
        if request.name != "server" {
            let message =
                "resource page is of type Anneal::File, which takes no signals".to_owned();
            return Err(error_status(
                Code::FailedPrecondition,
                "takes_no_signals",
                message,
            ));
        }
        change_reply(&request.stack)
    }

    async fn metadata(&self, _: Request<v1::MetadataRequest>) -> RpcResult<v1::MetadataReply> {
        Ok(Response::new(v1::MetadataReply {
            json: r#"{"disk": {"status": "SUCCESS"}}"#.into(),
            changed_ms: 1_700_000_000_000,
        }))
    }

    async fn clear_hook(
        &self,
        request: Request<v1::ClearHookRequest>,
    ) -> RpcResult<v1::ChangeReply> {
        change_reply(&request.into_inner().stack)
    }
}

#[tonic::async_trait]
impl Events for Canned {
    type WatchStream = ResponseStream<v1::WatchReply>;

    async fn list(
        &self,
        request: Request<v1::ListEventsRequest>,
    ) -> RpcResult<v1::ListEventsReply> {
        let name = request.into_inner().stack.unwrap_or_default().name;
        stack(&name)?;
        Ok(Response::new(v1::ListEventsReply {
            events: events(&name),
            next_page_token: String::new(),
            ..Default::default()
        }))
    }

    async fn watch(&self, request: Request<v1::WatchRequest>) -> RpcResult<Self::WatchStream> {
        let request = request.into_inner();
        let stack = stack(&request.stack).map_err(|_| not_found(&request.stack))?;
        let never_ends = stack.status == "converging";
        let events = match (request.stack.as_str(), request.with_stack) {
            ("anew", true) => recreated_stack_events(&request.stack),
            ("anew", false) => deleted_stack_events(&request.stack),
            (name, _) => events(name),
        };
        let mut replies: Vec<v1::WatchReply> = events
            .into_iter()
            .map(|event| v1::WatchReply {
                progress_index: event.index,
                reply: Some(Reply::Event(event)),
            })
            .collect();
        if request.with_stack {
            replies.push(v1::WatchReply {
                reply: Some(Reply::Stack(stack)),
                progress_index: 45,
            });
        }
        if never_ends && request.with_stack {
            return Ok(Response::new(Box::pin(
                stream_of(replies).chain(tokio_stream::pending()),
            )));
        }
        Ok(Response::new(stream_of(replies)))
    }
}

fn member_reply(request: v1::MemberVerbRequest) -> RpcResult<v1::MemberVerbReply> {
    if request.member == 3 || request.member == 0 {
        return Ok(Response::new(v1::MemberVerbReply {
            leader: 1,
            changed: true,
        }));
    }
    Err(error_status(
        Code::NotFound,
        "member_not_found",
        format!("there is no member {}", request.member),
    ))
}

/// Returns the members during a rolling upgrade: one of the previous release, the member that
/// answers, and one that went down after its state diverged.
fn releases() -> Vec<v1::MemberRelease> {
    let member = |id, version: &str, newest_level| v1::MemberRelease {
        id,
        address: format!("127.0.0.1:740{id}"),
        reachable: true,
        version: version.into(),
        newest_level,
        holds_back: newest_level < 6,
        differs_at: 0,
    };
    let down = v1::MemberRelease {
        reachable: false,
        differs_at: 512,
        ..member(3, "", 0)
    };
    vec![member(1, "0.5.0", 5), member(2, "0.6.0", 6), down]
}

#[tonic::async_trait]
impl Cluster for Canned {
    type BackupStream = ResponseStream<v1::BackupChunk>;

    async fn members(&self, _request: Request<v1::MembersRequest>) -> RpcResult<v1::MembersReply> {
        let member = |id, role: &str| v1::Member {
            id,
            address: format!("127.0.0.1:740{id}"),
            role: role.into(),
            last_log_index: 100,
            applied_index: 99,
            reachable: role != "learner",
            becomes_voter: false,
            drained: id == 2,
        };
        Ok(Response::new(v1::MembersReply {
            members: vec![
                member(1, "leader"),
                member(2, "voter"),
                member(3, "learner"),
            ],
            cluster_id: "c-1".into(),
            leader: 1,
        }))
    }

    async fn status(&self, _request: Request<v1::MembersRequest>) -> RpcResult<v1::ClusterStatus> {
        Ok(Response::new(v1::ClusterStatus {
            cluster_id: "c-1".into(),
            leader: 1,
            term: 4,
            answered_by: 2,
            last_log_index: 100,
            applied_index: 99,
            snapshot_index: 50,
            voters: 2,
            learners: 1,
            stacks: 2,
            resources: 5,
            in_flight: 1,
            feature_level: 5,
            version: "0.6.0".into(),
            healthy: true,
            releases: releases(),
            paused: false,
            restored: Some(false),
            alarms: vec![v1::Alarm {
                member: 2,
                name: "clock_jumped".into(),
                since_ms: 1_700_000_000_000,
                text: "the wall clock was set back by 60 s".into(),
            }],
        }))
    }

    async fn backup(&self, _: Request<v1::MembersRequest>) -> RpcResult<Self::BackupStream> {
        Err(Status::unimplemented(
            "the fake cluster does not support backups",
        ))
    }

    async fn clear_alarm(&self, _: Request<v1::ClearAlarmRequest>) -> RpcResult<v1::ChangeReply> {
        Ok(Response::new(v1::ChangeReply {
            changed: true,
            ..Default::default()
        }))
    }

    async fn audit(&self, _: Request<v1::AuditRequest>) -> RpcResult<v1::AuditReply> {
        let entry = v1::AuditEntry {
            index: 40,
            time_ms: 1_700_000_000_000,
            by: "alice@laptop, from 10.0.0.7".into(),
            action: "delete".into(),
            namespace: "default".into(),
            stack: "shop".into(),
            about: String::new(),
        };
        Ok(Response::new(v1::AuditReply {
            entries: vec![entry],
            next_before_index: 0,
        }))
    }

    async fn drain(
        &self,
        request: Request<v1::MemberVerbRequest>,
    ) -> RpcResult<v1::MemberVerbReply> {
        member_reply(request.into_inner())
    }

    async fn undrain(
        &self,
        request: Request<v1::MemberVerbRequest>,
    ) -> RpcResult<v1::MemberVerbReply> {
        member_reply(request.into_inner())
    }

    async fn pause(&self, _: Request<v1::ClusterVerbRequest>) -> RpcResult<v1::ChangeReply> {
        Ok(Response::new(v1::ChangeReply {
            changed: true,
            ..Default::default()
        }))
    }

    async fn resume(&self, _: Request<v1::ClusterVerbRequest>) -> RpcResult<v1::ChangeReply> {
        Ok(Response::new(v1::ChangeReply {
            changed: true,
            ..Default::default()
        }))
    }

    async fn upgrade(&self, _request: Request<v1::UpgradeRequest>) -> RpcResult<v1::UpgradeReply> {
        Ok(Response::new(v1::UpgradeReply {
            feature_level: 6,
            changed: true,
        }))
    }

    async fn promote(
        &self,
        request: Request<v1::MemberVerbRequest>,
    ) -> RpcResult<v1::MemberVerbReply> {
        member_reply(request.into_inner())
    }

    async fn demote(
        &self,
        request: Request<v1::MemberVerbRequest>,
    ) -> RpcResult<v1::MemberVerbReply> {
        member_reply(request.into_inner())
    }

    async fn remove(
        &self,
        request: Request<v1::MemberVerbRequest>,
    ) -> RpcResult<v1::MemberVerbReply> {
        member_reply(request.into_inner())
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::MemberVerbRequest>,
    ) -> RpcResult<v1::MemberVerbReply> {
        member_reply(request.into_inner())
    }

    async fn activity(
        &self,
        _request: Request<v1::MembersRequest>,
    ) -> RpcResult<v1::ActivityReply> {
        Err(Status::unimplemented("only the web UI calls this method"))
    }

    async fn engines(&self, _request: Request<v1::MembersRequest>) -> RpcResult<v1::EnginesReply> {
        Ok(Response::new(v1::EnginesReply {
            engines: vec![v1::Engine {
                member_id: 1,
                incarnation: 7,
                address: "127.0.0.1:7401".into(),
                host_id: "host-a".into(),
                lease: "live".into(),
                capacity: 64,
                in_flight: 1,
                labels: vec!["zone=a".into(), "disk=ssd".into()],
                ..Default::default()
            }],
        }))
    }

    async fn configure(
        &self,
        request: Request<v1::ClusterConfiguration>,
    ) -> RpcResult<v1::ClusterConfiguration> {
        Ok(Response::new(request.into_inner()))
    }

    async fn plans(&self, _request: Request<v1::PlansRequest>) -> RpcResult<v1::PlansReply> {
        let plan = |id: &str, stack: &str, state: &str, age_ms, doing: &str| v1::ActivePlan {
            id: id.into(),
            namespace: "web".into(),
            stack: stack.into(),
            purpose: "preview".into(),
            state: state.into(),
            by: "ci".into(),
            member: 2,
            age_ms,
            progress: Some(v1::PlanProgress {
                running: vec![doing.into()],
                running_count: 1,
                finished: 0,
            }),
            is_delegated: true,
        };
        let queued = "waiting for other plans to free memory";
        Ok(Response::new(v1::PlansReply {
            plans: vec![
                plan(
                    "5d41402abc4b",
                    "network",
                    "running",
                    754_000,
                    "reading data.http.ip",
                ),
                plan("7d793037a076", "shop", "queued", 12_000, queued),
            ],
            unreachable: vec![3],
        }))
    }

    async fn cancel_plan(
        &self,
        _request: Request<v1::CancelPlanRequest>,
    ) -> RpcResult<v1::ChangeReply> {
        Ok(Response::new(v1::ChangeReply::default()))
    }

    async fn preview_forget_host(
        &self,
        _request: Request<v1::ForgetHostRequest>,
    ) -> RpcResult<v1::ForgetHostPreview> {
        let object = |resource: &str, is_recreated| v1::forget_host_preview::Object {
            namespace: "default".into(),
            stack: "shop".into(),
            resource: resource.into(),
            r#type: "Anneal::Local::File".into(),
            is_recreated,
        };
        Ok(Response::new(v1::ForgetHostPreview {
            objects: vec![object("page", true), object("old_page", false)],
            total: 3,
        }))
    }

    async fn forget_host(
        &self,
        _request: Request<v1::ForgetHostRequest>,
    ) -> RpcResult<v1::ChangeReply> {
        Ok(Response::new(v1::ChangeReply {
            changed: true,
            ..Default::default()
        }))
    }

    async fn providers(
        &self,
        _request: Request<v1::ProvidersRequest>,
    ) -> RpcResult<v1::ProvidersReply> {
        Ok(Response::new(v1::ProvidersReply {
            types: vec![v1::ProviderType {
                provider: "OS::Heat".into(),
                r#type: "OS::Heat::None".into(),
                description: "Does nothing.".into(),
                schema_json: r#"{"name":"OS::Heat::None","description":"Does nothing.","properties":[],"attributes":[]}"#
                    .into(),
            }],
        }))
    }
}
