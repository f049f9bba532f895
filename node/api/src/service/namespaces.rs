//! The `Namespaces` service, which manages policies.

mod impact;

use std::collections::BTreeSet;

use anneal_changes::submission::{SubmitError, namespace, request_id};
use anneal_policy::{Policy, Usage, complete_rules, is_same_account};
use anneal_proto::v1::{self, namespaces_client::NamespacesClient, namespaces_server::Namespaces};
use anneal_resource::credentials::{IDENTITY_MARKER, renew_marker};
use anneal_statemachine::{
    StateMachine,
    access::Role,
    command::CommandKind,
    id::RequestId,
    outcome::Rejection,
    record::{RecordAudit, RecordKey, RecordKind, RecordWrite},
};
use prost::Message;
use tonic::{Code, Request, Response, Status};

use super::{
    Api,
    forward::{CallRoute, on_leader, route_call},
    reads::begin_read,
};
use crate::{
    access::permit::{Permit, authorize},
    status::{status, storage_error_status, to_status},
};

/// Limit on the number of policies, which every member holds in memory.
const MAX_POLICIES: usize = 10_000;

#[tonic::async_trait]
impl Namespaces for Api {
    async fn set_policy(
        &self,
        request: Request<v1::SetPolicyRequest>,
    ) -> Result<Response<v1::PolicyChangeReply>, Status> {
        let message = on_leader!(self, request, NamespacesClient, set_policy);
        let request = request_id(&message.request_id).map_err(to_status)?;
        let before = self.read_namespace(&message.namespace).await?;
        let mut rules = message.policy.unwrap_or_default();
        if !message.replaces_plan_user && rules.plan_user.is_none() {
            rules.plan_user = own_policy(&before).and_then(|old| old.plan_user.clone());
        }
        let mut rules = complete_rules(rules, &message.preset)
            .map_err(|error| to_status(SubmitError::Argument(error.to_string())))?;
        if let Some(old) = before
            .policy
            .as_ref()
            .filter(|_| !message.replaces_host_limits)
        {
            rules.max_memory_bytes = rules.max_memory_bytes.or(old.max_memory_bytes);
            rules.max_cpus = rules.max_cpus.or(old.max_cpus);
            rules.max_processes = rules.max_processes.or(old.max_processes);
            rules.max_storage_bytes = rules.max_storage_bytes.or(old.max_storage_bytes);
        }
        check_enforceable(&before.name, &rules)?;
        if !self.is_retry(request) {
            self.check_policy_slot(&before, message.expected_version)?;
            for user in rules.user.iter().chain(&rules.plan_user) {
                self.check_user_is_unused(&before.name, user)?;
            }
        }
        let impact = impact::assess(self, &before, &rules).await?;
        let mut reply = if message.dry_run {
            v1::PolicyChangeReply {
                changed: own_policy(&before) != Some(&rules),
                namespace: Some(v1::NamespaceInfo {
                    policy: Some(rules),
                    uses_default: false,
                    ..before
                }),
                ..Default::default()
            }
        } else {
            impact.pause_stacks(self).await?;
            self.write_policy(request, before, Some(rules)).await?
        };
        reply.warnings = impact.warnings;
        Ok(Response::new(reply))
    }

    async fn unset_policy(
        &self,
        request: Request<v1::UnsetPolicyRequest>,
    ) -> Result<Response<v1::PolicyChangeReply>, Status> {
        let message = on_leader!(self, request, NamespacesClient, unset_policy);
        let request = request_id(&message.request_id).map_err(to_status)?;
        let before = self.read_namespace(&message.namespace).await?;
        let warnings = match self.fallback_for(&before.name) {
            Some(default) => {
                let impact = impact::assess(self, &before, &default).await?;
                impact.pause_stacks(self).await?;
                impact.warnings
            }
            None => Vec::from_iter(
                impact::changed_user(&before, None).or_else(|| impact::removed_default(&before)),
            ),
        };
        let mut reply = self.write_policy(request, before, None).await?;
        reply.warnings = warnings;
        Ok(Response::new(reply))
    }

    async fn end_reads(
        &self,
        request: Request<v1::EndReadsRequest>,
    ) -> Result<Response<v1::NamespaceInfo>, Status> {
        let message = on_leader!(self, request, NamespacesClient, end_reads);
        self.end_standing_reads(&message).await?;
        let mut info = self.read_namespace(&message.namespace).await?;
        info.readers = self.reading_namespaces(&info.name).await?;
        Ok(Response::new(info))
    }

    async fn get(
        &self,
        request: Request<v1::GetNamespaceRequest>,
    ) -> Result<Response<v1::NamespaceInfo>, Status> {
        let caller = Permit::from_request(&request)?.caller;
        let message = authorize(request)?;
        let mut info = self.read_namespace(&message.namespace).await?;
        if caller.has_role(Role::Admin, Some(&info.name)) {
            info.readers = self.reading_namespaces(&info.name).await?;
        }
        let has_quota = info
            .policy
            .as_ref()
            .is_some_and(|rules| rules.max_storage_bytes.is_some());
        if has_quota && info.name != Policy::DEFAULT {
            let (meter, replica) = (self.submitter.storage.clone(), self.replica.clone());
            let name = info.name.clone();
            let measured = tokio::task::spawn_blocking(move || meter.measure(&replica, &name));
            let measured = measured
                .await
                .map_err(|error| Status::internal(error.to_string()))?;
            info.storage_bytes = Some(measured.map_err(storage_error_status)?);
        }
        Ok(Response::new(info))
    }

    async fn list(
        &self,
        request: Request<v1::ListNamespacesRequest>,
    ) -> Result<Response<v1::ListNamespacesReply>, Status> {
        let permit = Permit::from_request(&request)?;
        begin_read(&self.replica, false).await?;
        let names: BTreeSet<_> = self.replica.read(|state| {
            let policies = state.records(RecordKind::Policy, None);
            let names = policies.map(|(key, _)| &key.namespace);
            names.chain(state.namespaces()).cloned().collect()
        });
        let namespaces = names
            .iter()
            .filter(|name| &***name != Policy::DEFAULT)
            .filter(|name| permit.caller.has_role(Role::Viewer, Some(name)))
            .map(|name| self.replica.read(|state| describe(state, name)))
            .collect();
        Ok(Response::new(v1::ListNamespacesReply { namespaces }))
    }
}

/// Rejects rules that a member could not enforce.
fn check_enforceable(name: &str, rules: &v1::NamespacePolicy) -> Result<(), Status> {
    if name == Policy::DEFAULT && rules.user.is_some() {
        let message = "the default policy cannot have a Unix user, because namespaces that share \
            a user can read each other's files: set --user for each namespace";
        return Err(to_status(SubmitError::Argument(message.to_owned())));
    }
    Ok(())
}

impl Api {
    async fn read_namespace(&self, name: &str) -> Result<v1::NamespaceInfo, Status> {
        let name = match name {
            Policy::DEFAULT => name,
            _ => namespace(name).map_err(to_status)?,
        };
        begin_read(&self.replica, false).await?;
        Ok(self.replica.read(|state| describe(state, name)))
    }

    /// Returns the default policy that applies once the namespace `name` has none of its own.
    fn fallback_for(&self, name: &str) -> Option<v1::NamespacePolicy> {
        let default = self
            .replica
            .read(|state| Policy::own(state, Policy::DEFAULT));
        default
            .filter(|_| name != Policy::DEFAULT)
            .map(|(rules, _)| rules)
    }

    fn is_retry(&self, request: RequestId) -> bool {
        self.replica
            .read(|state| state.request_outcome(request).is_some())
    }

    /// Checks that the policy is at the expected version, and that adding a new policy would not
    /// exceed `MAX_POLICIES`.
    fn check_policy_slot(
        &self,
        before: &v1::NamespaceInfo,
        expected_version: Option<u64>,
    ) -> Result<(), Status> {
        if expected_version.is_some_and(|expected| expected != before.version) {
            return Err(to_status(Rejection::RecordChanged.into()));
        }
        let count = |state: &StateMachine| state.records(RecordKind::Policy, None).count();
        if own_policy(before).is_some() || self.replica.read(count) < MAX_POLICIES {
            return Ok(());
        }
        let message = format!(
            "the cluster already has {MAX_POLICIES} policies: run `anneal namespace unset` for \
             unused namespaces"
        );
        Err(status(Code::ResourceExhausted, "too_large", &message))
    }

    /// Checks that no other namespace runs applies or plans as the Unix user `user`. Namespaces that
    /// share a user could read each other's files and credentials.
    fn check_user_is_unused(&self, namespace: &str, user: &str) -> Result<(), Status> {
        let owner = self.replica.read(|state| {
            let has_user = |other: &str| {
                let policy = Policy::of(state, other);
                let mut users = policy.user.iter().chain(&policy.plan_user);
                users.any(|it| is_same_account(it, user))
            };
            let policies = state.records(RecordKind::Policy, None);
            let mut names = policies.map(|(key, _)| key.namespace.clone());
            names.find(|other| **other != *namespace && has_user(other))
        });
        owner.map_or(Ok(()), |owner| {
            Err(to_status(SubmitError::Argument(format!(
                "namespace {owner} already runs as user {user}: give each namespace its own user"
            ))))
        })
    }

    /// Stores `rules`, or removes the policy if `rules` is `None`.
    async fn write_policy(
        &self,
        request: RequestId,
        before: v1::NamespaceInfo,
        rules: Option<v1::NamespacePolicy>,
    ) -> Result<v1::PolicyChangeReply, Status> {
        let mut reply = v1::PolicyChangeReply::default();
        if own_policy(&before) != rules.as_ref() || self.is_retry(request) {
            let key = RecordKey {
                kind: RecordKind::Policy,
                namespace: before.name.as_str().into(),
                name: Policy::RECORD_NAME.into(),
            };
            let identity = |it: &v1::NamespacePolicy| (it.user.clone(), it.deny_host_access);
            let mut writes = Vec::new();
            let effective = rules.clone().or_else(|| self.fallback_for(&before.name));
            if before.policy.as_ref().map(identity) != effective.as_ref().map(identity) {
                writes.push(renew_marker(&before.name, IDENTITY_MARKER));
            }
            let audit = RecordAudit {
                action: rules
                    .as_ref()
                    .map_or("unset_policy", |_| "set_policy")
                    .into(),
                namespace: key.namespace.clone(),
                target: changed_rules(before.policy, rules.clone()).into(),
                ..RecordAudit::default()
            };
            writes.push(RecordWrite {
                key,
                value: rules.map(|rules| rules.encode_to_vec().into()),
                expected_version: Some(before.version),
            });
            let committed = self.commit(CommandKind::WriteRecords {
                request: Some(request),
                writes,
                audit: Some(audit),
            });
            (reply.changed, reply.index) = (true, committed.await?.into_inner().index);
        }
        reply.namespace = Some(self.replica.read(|state| describe(state, &before.name)));
        Ok(reply)
    }
}

/// Lists the rules that differ, for the audit log.
fn changed_rules(old: Option<v1::NamespacePolicy>, new: Option<v1::NamespacePolicy>) -> String {
    let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
    let rules = [
        ("types", old.types != new.types),
        ("providers", old.providers != new.providers),
        ("provisioners", old.provisioners != new.provisioners),
        ("host-access", old.deny_host_access != new.deny_host_access),
        ("max-stacks", old.max_stacks != new.max_stacks),
        ("max-resources", old.max_resources != new.max_resources),
        (
            "max-concurrent-actions",
            old.max_concurrent_actions != new.max_concurrent_actions,
        ),
        ("max-memory", old.max_memory_bytes != new.max_memory_bytes),
        ("max-cpus", old.max_cpus != new.max_cpus),
        ("max-processes", old.max_processes != new.max_processes),
        (
            "max-storage",
            old.max_storage_bytes != new.max_storage_bytes,
        ),
        ("pool", old.pool != new.pool),
        ("user", old.user != new.user),
        ("plan-user", old.plan_user != new.plan_user),
        ("require-approval", old.approval != new.approval),
    ];
    let changed = rules.into_iter().filter(|(_, differs)| *differs);
    Vec::from_iter(changed.map(|(rule, _)| rule)).join(",")
}

fn own_policy(info: &v1::NamespaceInfo) -> Option<&v1::NamespacePolicy> {
    info.policy.as_ref().filter(|_| !info.uses_default)
}

fn describe(state: &StateMachine, name: &str) -> v1::NamespaceInfo {
    let version = Policy::own(state, name).map(|(_, version)| version);
    let policy = Policy::stored(state, name).map(|(rules, _)| rules);
    let usage = Usage::of(state, name);
    v1::NamespaceInfo {
        name: name.to_owned(),
        uses_default: policy.is_some() && version.is_none(),
        storage_bytes: None,
        readers: Vec::new(),
        policy,
        version: version.unwrap_or(0),
        stacks: usage.stacks,
        resources: usage.resources,
        running_actions: usage.running_actions,
    }
}
