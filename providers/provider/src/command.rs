//! `Anneal::Command`: whatever scripts make, look at, change and delete.

mod act;
mod output;
mod schema;
mod scope;
mod told;
mod whose;

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;

use self::act::physical_id_of;
use self::schema::{on_change, schema};
use self::told::Told;
use self::whose::{Sight, Whose, has, seen_absent, whose};
use crate::call::{Attention, CallContext};
use crate::companion::Companion;
use crate::compare::Comparison;
use crate::failure::Failure;
use crate::identity::{IdScope, IdScopeRequest, Occupant, OccupantRequest};
use crate::instance_record::InstanceRecords;
use crate::name::physical_name;
use crate::path::PropertyPath;
use crate::printed::{Logs, LogsRequest, unreadable};
use crate::provider::Provider;
use crate::read_values::given;
use crate::request::{
    ActionKind, Applied, ApplyRequest, Diagnostic, Found, ImportRequest, LookUpRequest, Made,
    Observed, Plan, PlanRequest, Prior, ReadRequest, Values,
};
use crate::schema::{OnChange, TypeSchema};

/// What its creation was told: the commands that read and delete it.
const RECORDS: InstanceRecords = InstanceRecords { kind: "commands" };

/// The provider of `Anneal::Command`.
pub struct CommandProvider {
    schemas: Vec<TypeSchema>,
    companion: Companion,
}

impl CommandProvider {
    /// One that runs its commands under guards started from `companion`.
    pub fn new(companion: Companion) -> Self {
        Self {
            schemas: vec![schema()],
            companion,
        }
    }
}

/// All that are here.
pub(crate) fn providers(companion: &Companion) -> Vec<Arc<dyn Provider>> {
    vec![Arc::new(CommandProvider::new(companion.clone()))]
}

#[async_trait]
impl Provider for CommandProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn validate(
        &self,
        _type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let mut found = self.schemas[0].check(properties, unknown);
        for name in ["create", "update", "read", "delete"] {
            let path = PropertyPath::property(name);
            let empty = given(properties, name)
                .and_then(Value::as_array)
                .is_some_and(Vec::is_empty);
            if empty && !unknown.contains(&path) {
                found.push(Diagnostic {
                    path,
                    message: "at least the program's name is needed".to_owned(),
                });
            }
        }
        found
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<Plan, Failure> {
        let Some(prior) = request.prior else {
            return Ok(Plan::create());
        };
        let mut compared = Comparison::new(&request);
        if let Some(was) = Told::known(prior).and_then(|was| was.made_of) {
            let has_update = given(request.properties, "update").is_some();
            let effect = |name: &str| on_change(name, has_update).unwrap_or(OnChange::InPlace);
            compared.recorded(&was, &self.schemas[0], request.properties, effect);
        }
        Ok(compared.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        RECORDS.seal_earlier(ctx);
        output::seal_earlier(ctx);
        match request {
            ApplyRequest::Create { properties, .. } => {
                self.create(ctx, Told::of(properties)?).await
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => self.update(ctx, prior, &Told::of(properties)?).await,
            ApplyRequest::Delete {
                prior, half_made, ..
            } => {
                let deleted = self.delete(ctx, prior, half_made).await;
                if deleted.is_ok() {
                    output::forget(ctx);
                }
                deleted
            }
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        RECORDS.seal_earlier(ctx);
        output::seal_earlier(ctx);
        let prior = request.prior;
        let aimed = request
            .aim
            .and_then(|aim| aim.properties)
            .map(Told::of)
            .transpose()?;
        let told = match aimed {
            None => Told::known_here(ctx, prior)?,
            aimed => aimed,
        };
        let lost_create = request
            .aim
            .is_some_and(|aim| aim.action == ActionKind::Create);
        // Of what was ever known to be there, its provider's own bytes are kept.
        let lost_create = lost_create && prior.private.is_empty();
        let Some(told) = told else {
            if !lost_create {
                return Err(not_known());
            }
            return never_begun(ctx).map(|()| Observed::absent());
        };
        let Some(printed) = self.look_at(ctx, &told, prior).await? else {
            if lost_create {
                seen_absent(ctx)?;
            }
            return Ok(Observed::absent());
        };
        if lost_create && !is_ours(ctx, &told)? {
            let because = "`read` finds one that this resource has not made".to_owned();
            return Ok(Observed::Absent {
                because: Some(because),
            });
        }
        // A lost create cannot be told from a finished one; only an update makes sure, if there is one.
        let as_aimed = match request.aim.map(|aim| aim.action) {
            None => true,
            Some(ActionKind::Create) => told.update.is_none(),
            Some(ActionKind::Update | ActionKind::Delete) => false,
        };
        let mut attributes = prior.attributes.cloned().unwrap_or_default();
        let physical_id = prior
            .physical_id
            .map(str::to_owned)
            .or_else(|| physical_id_of(&printed));
        attributes.extend(printed);
        let told = Told {
            made_of: told.made_of.filter(|_| as_aimed),
            ours: told.ours.or(lost_create.then_some(true)),
            ..told
        };
        let physical_id = physical_id.unwrap_or_else(|| ctx.idempotency_key.clone());
        if lost_create {
            has(ctx, &told, &physical_id);
        }
        let made = told.made(physical_id, attributes);
        Ok(Observed::Present(Box::new(Found {
            made,
            as_aimed,
            differences: Vec::new(),
        })))
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let told = match request.properties {
            Some(properties) => Some(Told::of(properties)?),
            None => RECORDS.recall(ctx)?,
        };
        let Some(told) = told else {
            return never_begun(ctx).map(|()| None);
        };
        let found = self.look_at(ctx, &told, Prior::default()).await?;
        let Some(printed) = found else {
            return Ok(None);
        };
        let id = physical_id_of(&printed).unwrap_or_else(|| ctx.idempotency_key.clone());
        Ok(is_ours(ctx, &told)?.then_some(id))
    }

    /// The look is one run of `read`, which is told no physical id if none is known.
    async fn look(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        self.read(ctx, request).await
    }

    /// Commands leave no marks: it is what `read` finds.
    async fn left_by_another_cluster(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let told = request.properties.map(Told::of).transpose()?;
        let Some(told) = told.filter(|told| told.sight().is_some()) else {
            return Ok(None);
        };
        Ok(match self.see(ctx, &told, Prior::default()).await? {
            Sight::There(printed) => {
                Some(physical_id_of(&printed).unwrap_or_else(|| physical_name(ctx)))
            }
            // Some tell only after the create that something is there.
            Sight::Nothing | Sight::Unclear(_) => None,
        })
    }

    fn duplicate_risk(&self, _type_name: &str, properties: &Values) -> Option<String> {
        let can_see = match Told::of(properties) {
            Ok(told) => told.sight().is_some(),
            // Some values are not known yet.
            Err(_) => properties.contains_key("read"),
        };
        (!can_see).then(|| "without a `read` command, `create` runs again".to_owned())
    }

    fn id_scope(&self, request: IdScopeRequest<'_>) -> IdScope {
        Told::known(request.instance).map_or(IdScope::Type, |told| told.id_scope(request))
    }

    async fn occupant(
        &self,
        ctx: &CallContext,
        request: OccupantRequest<'_>,
    ) -> Result<Option<Occupant>, Failure> {
        let told = Told::of(request.properties)?;
        if !told.adopt || told.sight().is_none() {
            return Ok(None);
        }
        let printed = self.look_at(ctx, &told, Prior::default()).await?;
        let physical_id = printed.and_then(|printed| physical_id_of(&printed));
        Ok(physical_id.map(Occupant::untagged))
    }

    async fn import(&self, ctx: &CallContext, request: ImportRequest<'_>) -> Result<Made, Failure> {
        let told = Told::of(request.properties)?;
        let prior = Prior {
            physical_id: Some(request.physical_id),
            ..Prior::default()
        };
        match self.look_at(ctx, &told, prior).await? {
            Some(attributes) => {
                has(ctx, &told, request.physical_id);
                Ok(told.made(request.physical_id.to_owned(), attributes))
            }
            None => Err(Failure::refused(format!(
                "`read` says that {} is not there",
                request.physical_id
            ))),
        }
    }

    /// Nothing of a command goes on by itself; only what nobody will ask for any more is removed.
    async fn watch(&self, host_dir: &Path, _attention: &dyn Attention) {
        output::clear(host_dir);
    }

    async fn logs(
        &self,
        ctx: &CallContext,
        request: LogsRequest<'_>,
    ) -> Result<Option<Logs>, Failure> {
        output::read(ctx, request).map_err(unreadable)
    }
}

/// Of what this host has no record: a create writes that before its command runs.
fn never_begun(ctx: &CallContext) -> Result<(), Failure> {
    if ctx.host_bound {
        Ok(())
    } else {
        Err(not_known())
    }
}

/// Whether a lost create has made what `read` finds.
fn is_ours(ctx: &CallContext, told: &Told) -> Result<bool, Failure> {
    match whose(ctx, told)? {
        Whose::Ours => Ok(true),
        Whose::Others => Ok(false),
        Whose::NotKnown => Err(Failure::cannot_tell(
            "`read` finds it, and nobody knows whether it was there before the create that was lost: say whether it is \
             this resource's (`anneal resource resolve`)",
        )),
    }
}

fn not_known() -> Failure {
    Failure::cannot_tell("the command that reads it is not known")
}
