//! Command handlers, with one module per family of commands.
//!
//! A handler validates its command, modifies the state through an [`ApplyContext`], and returns an
//! outcome. The convergence rules then derive the consequences of the change.

mod access;
mod advance;
mod assign;
mod audit;
mod call_state;
mod change;
mod cluster;
mod compare;
mod desired_state;
mod engine;
mod health;
mod history;
mod home;
mod import;
mod last_apply;
mod late_duplicates;
mod observe;
mod operator;
mod pause;
mod plan;
mod planned;
mod recorded;
mod records;
mod refresh;
mod renew;
mod report;
mod request;
mod resubmit;
mod signal;
mod stack_action;
mod stage;
mod takeover;
mod types;
mod verification;

use crate::apply::health::HealthMark;
use crate::command::{Command, CommandKind};
use crate::context::ApplyContext;
use crate::outcome::{Applied, Outcome};
use crate::state::State;

/// Applies a log entry, then runs the convergence rules on the affected resources.
pub(crate) fn apply(state: &mut State, index: u64, command: Command) -> Applied {
    let mut context = ApplyContext::new(state, index, command.stamp);
    let outcome = context.dispatch(command.kind);
    context.apply_rules();
    context.defer_notifications();
    context.update_stack_states();
    context.finish(outcome)
}

impl ApplyContext<'_> {
    fn dispatch(&mut self, mut kind: CommandKind) -> Outcome {
        self.response_details = request::take_response_details(self.state, &mut kind);
        match kind {
            CommandKind::RegisterEngine(engine) => self.register_engine(engine),
            CommandKind::ExpireEngine(engine) => self.expire_engine(engine),
            CommandKind::DrainEngine(engine) => self.drain_engine(engine),
            CommandKind::ForgetHost { request, host } => {
                self.execute_once(request, |context| context.forget_host(&host))
            }
            CommandKind::Host(command) => self.host_command(command),
            CommandKind::ChangeStack(change) => {
                let retryable = self.retryable_rejections(&change.change);
                self.execute_once_with(change.request, retryable, |context| {
                    context.change_stack(change)
                })
            }
            CommandKind::StagePart(part) => self.stage_part(part),
            CommandKind::CommitStaged(commit) => {
                let retryable = self.retryable_rejections(&commit.change.change);
                self.execute_once_with(commit.change.request, retryable, |context| {
                    context.commit_staged(commit)
                })
            }
            CommandKind::Advance => self.advance(),
            CommandKind::Assign { items } => self.assign(&items),
            CommandKind::Report { items } => self.report(items),
            CommandKind::Observe { items } => self.observe(&items),
            CommandKind::Retry {
                request,
                stack,
                resource,
            } => self.execute_once(request, |context| context.retry(stack, &resource)),
            CommandKind::Resolve {
                request,
                stack,
                resource,
                instance,
                physical_id,
                tainted,
            } => self.execute_once(request, |context| {
                context.edit_objects(stack, |context| {
                    context.resolve(stack, &resource, instance, physical_id, tainted)
                })
            }),
            CommandKind::Import {
                request,
                stack,
                items,
            } => self.execute_once(request, |context| {
                context.edit_objects(stack, |context| context.import(stack, items))
            }),
            CommandKind::MarkHealth {
                request,
                stack,
                resource,
                unhealthy,
                reason,
                with_next_change,
            } => self.execute_once(request, |context| {
                let mark = HealthMark {
                    reason,
                    with_next_change,
                };
                context.edit_objects(stack, |context| {
                    context.mark_health(stack, &resource, unhealthy, &mark)
                })
            }),
            CommandKind::FireDeadlines => self.fire_deadlines(),
            CommandKind::ExpireHistory {
                stack,
                revisions_through,
                events_before,
            } => self.expire_history(stack, revisions_through, events_before),
            CommandKind::ExpireRequests => self.expire_requests(),
            CommandKind::ClusterSettings { request, settings } => {
                self.execute_once(request, |context| context.set_settings(settings))
            }
            CommandKind::FeatureLevel { level } => self.raise_feature_level(level),
            CommandKind::AllocateMemberId { request } => {
                self.execute_once(request, ApplyContext::allocate_member)
            }
            CommandKind::CreateToken { request, token } => {
                self.execute_once(request, |context| context.create_token(token))
            }
            CommandKind::RevokeToken { request, id } => {
                self.execute_once(request, |context| context.revoke_token(id))
            }
            CommandKind::RevokeCertificate {
                request,
                certificate,
            } => self.execute_once(request, |context| context.revoke_certificate(certificate)),
            CommandKind::Signal {
                request,
                instance,
                id,
                body,
            } => self.execute_once(request, |context| context.signal(instance, id, body)),
            CommandKind::ClearHook {
                request,
                stack,
                resource,
                hook,
            } => self.execute_once(request, |context| {
                context.clear_hook(stack, &resource, hook)
            }),
            CommandKind::Approve {
                request,
                stack,
                approval,
            } => self.execute_once(request, |context| context.approve(stack, &approval)),
            CommandKind::PauseCluster { request, paused } => {
                self.execute_once(request, |context| context.pause_cluster(paused))
            }
            CommandKind::Rebootstrap => self.rebootstrap(),
            CommandKind::DrainMember {
                request,
                member,
                drained,
            } => self.execute_once(request, |context| context.drain_member(member, drained)),
            CommandKind::AuditNote { request, .. } => {
                self.execute_once(request, |_| Outcome::Accepted)
            }
            CommandKind::WriteRecords {
                request, writes, ..
            } => match request {
                Some(id) => self.execute_once(id, |context| context.write_records(writes)),
                None => self.write_records(writes),
            },
            CommandKind::RecordScans { scans } => self.record_scans(scans),
            CommandKind::RecordCheckPauses { stack, pauses } => {
                self.record_check_pauses(stack, pauses)
            }
            CommandKind::DeclareTypes { types } => self.declare_types(types),
            CommandKind::Audited {
                caller: by,
                trace,
                kind,
            } => {
                self.trace = trace;
                self.apply_audited(by, *kind)
            }
        }
    }
}
