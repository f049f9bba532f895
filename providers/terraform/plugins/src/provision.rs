//! Decides when provisioners run and how their failures are handled. [`Provisioners`] runs them.
//!
//! If a creation-time provisioner fails or is interrupted, the object must stay tainted until the
//! user applies a plan that replaces the object. Reporting the create as failed would not achieve
//! this, because the engine would replace the object automatically.
//!
//! The create therefore reports an unknown outcome. The engine reacts with a probe, which reads the
//! object's actual state. The probe stores a `ReplaceGuard` with the object. That marker makes
//! every update fail until the object is replaced.
//!
//! The object is committed with that marker before its provisioners start, so a probe on any host
//! knows the object. The result of a successful create replaces the record.

mod journal;

use std::path::Path;
use std::sync::Arc;

use anneal_provider_core::{
    Aim, Applied, CallContext, CommandLog, Failure, FailureClass, FailureEffect, ObjectState,
    Observed, Prior, Values,
};
use async_trait::async_trait;
use prost::Message as _;
use serde_json::Value as Json;

use crate::digest::digest;
use crate::reserved::{self, DESTROY_PROVISIONERS, METADATA};
use crate::stored::{Interruption, ReplaceGuard, StoredObject};
use journal::Progress;
pub(crate) use journal::remove_unneeded;

/// A wildcard for [`ReplaceGuard::request`]: automatic replacement stays blocked even if the
/// configuration or the provider changes.
const EVERY_REQUEST: &str = "*";

/// The [`ReplaceGuard::request`] of an object whose deletion was interrupted after its destroy-time
/// provisioners had started.
const DESTROY_REQUEST: &str = "destroy";

/// The point in an object's lifecycle at which a provisioner runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProvisionWhen {
    /// After the object has been created.
    Create,
    /// Before the object is deleted.
    Destroy,
}

/// A request to run the provisioners of one object.
#[derive(Clone, Copy, Debug)]
pub struct ProvisionRequest<'a> {
    /// Selects the provisioners to run.
    pub when: ProvisionWhen,
    /// All provisioners of the resource.
    pub provisioners: &'a Json,
    /// The object's attributes, which expressions reference as `self`.
    pub attributes: &'a Values,
    /// The names of the attributes that the provider's schema marks as sensitive.
    pub secret_attributes: &'a [String],
    /// The configuration's working directory, which may not exist on this host.
    pub directory: Option<&'a Path>,
}

/// Runs the provisioners of Terraform configurations.
#[async_trait]
pub trait Provisioners: Send + Sync {
    /// Returns `true` if at least one of `provisioners` runs at `when`.
    fn any(&self, provisioners: &Json, when: ProvisionWhen) -> bool;

    /// Returns the local paths that the selected provisioners may read. Relative paths start at the
    /// request's directory.
    fn named_paths(&self, _ctx: &CallContext, _request: ProvisionRequest<'_>) -> Vec<String> {
        Vec::new()
    }

    /// Runs the selected provisioners in order. The future is dropped if the call times out or
    /// loses its lease.
    ///
    /// # Errors
    ///
    /// Returns a user-facing message if a provisioner fails, unless it sets `on_failure =
    /// continue`.
    async fn run(&self, ctx: &CallContext, request: ProvisionRequest<'_>) -> Result<(), String>;
}

/// Either the creation-time or the destroy-time provisioners of a resource, together with the
/// runner that executes them.
pub(crate) struct Provisioning<'a> {
    runner: &'a dyn Provisioners,
    when: ProvisionWhen,
    provisioners: &'a Json,
}

impl<'a> Provisioning<'a> {
    /// Returns the provisioners in `properties` that run at `when`, or `None` if none does.
    pub(crate) fn select(
        runner: Option<&'a Arc<dyn Provisioners>>,
        properties: &'a Values,
        when: ProvisionWhen,
    ) -> Result<Option<Self>, Failure> {
        Self::new(runner, reserved::metadata(properties, "provisioners"), when)
    }

    fn new(
        runner: Option<&'a Arc<dyn Provisioners>>,
        provisioners: Option<&'a Json>,
        when: ProvisionWhen,
    ) -> Result<Option<Self>, Failure> {
        let Some(provisioners) = provisioners else {
            return Ok(None);
        };
        let runner = runner.ok_or_else(|| {
            Failure::refused("the resource has provisioners, which this engine cannot run")
        })?;
        Ok(runner.any(provisioners, when).then(|| Self {
            runner: &**runner,
            when,
            provisioners,
        }))
    }

    /// Returns the provisioners with `when = destroy`, which run before the object is deleted.
    /// These are the provisioners that the plan chose, or else the last applied provisioners.
    ///
    /// Returns `None` if the object is tainted, or if the user has since removed all such
    /// provisioners from the `resource` block.
    pub(crate) fn for_delete(
        runner: Option<&'a Arc<dyn Provisioners>>,
        ctx: &'a CallContext,
        prior: Prior<'a>,
    ) -> Result<Option<Self>, Failure> {
        let declared = ctx.config[DESTROY_PROVISIONERS].as_array();
        let block = block_of(&ctx.resource);
        let provisioners = declared.into_iter().flatten().find_map(|entry| {
            if *entry == block {
                return reserved::metadata(prior.properties?, "provisioners");
            }
            let id = prior.attributes.and_then(|attributes| attributes.get("id"));
            let is_object = entry["id"].is_null() || entry.get("id") == id;
            (entry["resource"] == *ctx.resource && is_object).then(|| &entry["provisioners"])
        });
        if provisioners.is_none() {
            return Ok(None);
        }
        match StoredObject::from_private(prior.private)? {
            Some(stored) if stored.is_tainted => Ok(None),
            _ => Self::new(runner, provisioners, ProvisionWhen::Destroy),
        }
    }

    async fn run(
        &self,
        ctx: &CallContext,
        attributes: &Values,
        secret_attributes: &[String],
    ) -> Result<(), String> {
        let directory = reserved::directory(&ctx.config, &ctx.host_dir);
        let request = ProvisionRequest {
            when: self.when,
            provisioners: self.provisioners,
            attributes,
            secret_attributes,
            directory: directory.as_deref(),
        };
        // Start a new log, so that a client that follows a deletion does not get the output of the
        // creation again.
        CommandLog::remove(ctx);
        self.runner.run(ctx, request).await
    }

    /// Returns the local paths that the provisioners of `object` may read.
    pub(crate) fn named_paths(&self, ctx: &CallContext, object: &ObjectState) -> Vec<String> {
        let directory = reserved::directory(&ctx.config, &ctx.host_dir);
        let request = ProvisionRequest {
            when: self.when,
            provisioners: self.provisioners,
            attributes: &object.attributes,
            secret_attributes: &object.secret_attributes,
            directory: directory.as_deref(),
        };
        self.runner.named_paths(ctx, request)
    }

    pub(crate) async fn after_create(
        &self,
        ctx: &CallContext,
        object: &ObjectState,
    ) -> Result<(), Failure> {
        let mut tainted = object.clone();
        StoredObject::edit(&mut tainted, |stored| {
            stored.is_tainted = true;
            stored.guard = Some(until_replaced(Interruption::InProvisioner.cause()));
            // Loading a record with a key discards the create's response, which is still needed to
            // clear the taint if the provisioners succeed and their result is lost.
            stored.key.clear();
        })?;
        let recorded = ctx.record_state(&tainted).await;
        recorded.map_err(|failure| Failure::unknown_outcome(failure.class, failure.message))?;
        journal::write(ctx, Progress::Started).await?;
        let result = self
            .run(ctx, &object.attributes, &object.secret_attributes)
            .await;
        let ended = result
            .clone()
            .map_or_else(Progress::Failed, |()| Progress::Succeeded);
        // Record how the provisioners ended. A failed write is only logged: the journal then still
        // says "started", so a later probe treats the provisioners as interrupted.
        if let Err(error) = journal::write(ctx, ended).await {
            tracing::warn!(%error, "failed to record the result of the provisioners");
        }
        result.map_err(|message| Failure::unknown_outcome(FailureClass::Permanent, message))
    }

    pub(crate) async fn before_delete(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
        secret_attributes: &[String],
    ) -> Result<(), Failure> {
        journal::write(ctx, Progress::Started).await?;
        let none = Values::new();
        let result = self.run(ctx, prior.attributes.unwrap_or(&none), secret_attributes);
        result
            .await
            .map_err(|error| Failure::refused(error).without_retry())
    }

    /// Returns whether these provisioners succeeded before a shutdown stopped this deletion.
    pub(crate) fn has_finished(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
    ) -> Result<bool, Failure> {
        let stored = StoredObject::from_private(prior.private)?;
        Ok(stored.is_some_and(|stored| stored.finished_provisioners == self.digest(ctx)))
    }

    /// Records in the `failure` of a stopped delete that these provisioners have succeeded. Returns
    /// whether another engine can now repeat the delete without them.
    pub(crate) fn mark_finished(&self, ctx: &CallContext, failure: &mut Failure) -> bool {
        if failure.is_final() {
            return false;
        }
        let FailureEffect::LeftBehind(object) = &mut failure.verdict else {
            return false;
        };
        let digest = self.digest(ctx);
        StoredObject::edit(object, |stored| stored.finished_provisioners = digest).is_ok()
    }

    /// Identifies these provisioners within one deletion, all of whose attempts share a key.
    fn digest(&self, ctx: &CallContext) -> String {
        let provisioners = self.provisioners.to_string();
        digest([ctx.idempotency_key.as_bytes(), provisioners.as_bytes()])
    }
}

/// How far an object's provisioners got during a create whose result never reached the cluster.
pub(crate) enum LostProvisioning {
    /// The resource has no creation-time provisioners, or all of them succeeded.
    Complete,
    /// No creation-time provisioner was started.
    NotStarted,
    /// The provisioners failed or may have been interrupted, for the given reason.
    Failed(String),
}

impl LostProvisioning {
    pub(crate) async fn find(
        runner: Option<&Arc<dyn Provisioners>>,
        ctx: &CallContext,
        aim: Aim<'_>,
    ) -> Result<Self, Failure> {
        let interrupted = || Self::Failed(Interruption::InProvisioner.cause());
        match journal::read(ctx).await? {
            Some(Progress::Succeeded) => return Ok(Self::Complete),
            Some(Progress::Started) => return Ok(interrupted()),
            Some(Progress::Failed(message)) => return Ok(Self::Failed(message)),
            None => {}
        }
        Ok(match may_have_provisioners(runner, aim)? {
            false => Self::Complete,
            true if ctx.host_bound => Self::NotStarted,
            // The create ran on another host, whose progress record cannot be read from here.
            // Assume that the provisioners were interrupted.
            true => interrupted(),
        })
    }
}

/// Returns whether the create that `aim` describes has, or may have, creation-time provisioners.
pub(crate) fn may_have_provisioners(
    runner: Option<&Arc<dyn Provisioners>>,
    aim: Aim<'_>,
) -> Result<bool, Failure> {
    // In partial properties, a value that is no longer known is null or missing.
    if let Some(partial) = aim.certain
        && partial.left_out.iter().any(|name| name == METADATA)
    {
        let metadata = partial.properties.get(METADATA).and_then(Json::as_object);
        if metadata.is_none_or(|it| it.get("provisioners").is_some_and(Json::is_null)) {
            return Ok(true);
        }
    }
    let properties = aim.properties.or(aim.certain.map(|it| it.properties));
    let selected = properties.map(|it| Provisioning::select(runner, it, ProvisionWhen::Create));
    Ok(selected.transpose()?.flatten().is_some())
}

/// Returns the guard that fails every update of a tainted object until a plan replaces the object.
pub(crate) fn until_replaced(cause: impl Into<String>) -> ReplaceGuard {
    ReplaceGuard {
        request: EVERY_REQUEST.to_owned(),
        cause: cause.into(),
    }
}

/// Marks a probed object as tainted, and blocks its automatic replacement.
pub(crate) fn taint(observed: &mut Observed, cause: String) -> Result<(), Failure> {
    let Observed::Present(found) = observed else {
        return Ok(());
    };
    let stored = StoredObject::from_private(&found.made.private)?;
    // Skip an object that is already tainted: its create failed before any provisioner ran, so the
    // engine may retry automatically.
    if let Some(mut stored) = stored.filter(|it| !it.is_tainted) {
        (stored.is_tainted, stored.guard) = (true, Some(until_replaced(cause)));
        found.made.private = stored.encode_to_vec().into();
        found.as_aimed = false;
    }
    Ok(())
}

/// Marks a probed object if the interrupted delete may have started its destroy-time provisioners.
pub(crate) async fn mark_interrupted_delete(
    runner: Option<&Arc<dyn Provisioners>>,
    ctx: &CallContext,
    prior: Prior<'_>,
    observed: &mut Observed,
) -> Result<(), Failure> {
    let Observed::Present(found) = observed else {
        return Ok(());
    };
    // Only the host that ran the delete knows how far it got.
    let may_have_started = journal::read(ctx).await?.is_some()
        || (!ctx.host_bound && Provisioning::for_delete(runner, ctx, prior)?.is_some());
    if !may_have_started {
        return Ok(());
    }
    let (request, cause) = (DESTROY_REQUEST.to_owned(), String::new());
    set_guard(&mut found.made, Some(ReplaceGuard { request, cause }))
}

/// Returns whether [`mark_interrupted_delete`] has marked the object.
pub(crate) fn was_delete_interrupted(prior: Prior<'_>) -> Result<bool, Failure> {
    let guard = StoredObject::from_private(prior.private)?.and_then(|stored| stored.guard);
    Ok(guard.is_some_and(|guard| guard.request == DESTROY_REQUEST))
}

/// Fails the retry of an interrupted delete, which would run the provisioners a second time. Removes
/// the object's mark, so that the next apply runs them.
pub(crate) fn end_interrupted_delete(mut object: ObjectState) -> Result<Applied, Failure> {
    set_guard(&mut object, None)?;
    let message = "the deletion was interrupted, and a destroy provisioner may have run. To run the \
                   provisioner again and delete the object, apply again";
    Err(Failure::left_behind(FailureClass::Permanent, object, message).without_retry())
}

fn set_guard(object: &mut ObjectState, guard: Option<ReplaceGuard>) -> Result<(), Failure> {
    StoredObject::edit(object, |stored| stored.guard = guard)
}

/// Rejects an update of an object that has the guard of [`until_replaced`], because its create or a
/// provisioner did not finish.
pub(crate) fn check_updatable(prior: Prior<'_>) -> Result<(), Failure> {
    let guard = StoredObject::from_private(prior.private)?.and_then(|stored| stored.guard);
    match guard.filter(|guard| guard.request == EVERY_REQUEST) {
        Some(guard) => Err(Failure::refused(format!(
            "{}\nThe object is tainted. Run `anneal apply` to replace it",
            guard.cause.trim_end()
        ))
        .without_retry()),
        None => Ok(()),
    }
}

/// Converts a resource name to the address of its `resource` block, by removing instance keys and
/// replacing the module separator `/` with a dot. For example, `module.a[0]/aws_vpc.b["x"]` becomes
/// `module.a.aws_vpc.b`. Assumes that no key contains an embedded quote.
fn block_of(name: &str) -> String {
    let mut block = String::new();
    let (mut in_key, mut in_string) = (false, false);
    for character in name.chars() {
        match character {
            '"' => in_string = !in_string,
            _ if in_string => {}
            '[' | ']' => in_key = character == '[',
            _ if in_key => {}
            '/' => block.push('.'),
            _ => block.push(character),
        }
    }
    block
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_address_has_no_instance_keys() {
        assert_eq!(block_of("a.b"), "a.b");
        assert_eq!(block_of("module.m[0]/a.b[12]"), "module.m.a.b");
        assert_eq!(block_of(r#"module.m["x].%22y"]/a.b["["]"#), "module.m.a.b");
    }
}
