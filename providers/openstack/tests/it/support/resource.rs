//! Drives a single resource through the provider as an engine would, passing its previous
//! properties with each call.

use anneal_provider::{
    ActionKind, Aim, Applied, ApplyRequest, CallContext, Failure, HandoverRequest, HandoverStep,
    ImportRequest, LookUpRequest, ObjectState, PlanRequest, PlannedAction, Prior, Provider,
    ReadRequest, Values,
};
use serde_json::Value;

use super::{Cloud, done, found, prior, values};

/// An instance of a resource, with the state that an engine would persist.
pub(crate) struct Resource<'a> {
    cloud: &'a Cloud,
    ctx: CallContext,
    pub(crate) type_name: &'static str,
    pub(crate) declared: Value,
    applied: Option<Values>,
    pub(crate) made: ObjectState,
}

impl<'a> Resource<'a> {
    pub(crate) async fn create(
        cloud: &'a Cloud,
        name: &str,
        type_name: &'static str,
        declared: Value,
    ) -> Self {
        Self {
            made: cloud.create(name, type_name, &declared).await,
            ctx: cloud.call(name),
            applied: Some(values(&declared)),
            cloud,
            type_name,
            declared,
        }
    }

    /// Returns the same resource as a new cluster would see it, with no stored state.
    pub(crate) fn in_new_cluster(&self) -> Self {
        let mut ctx = self.ctx.clone();
        ctx.instance_id = format!("new{}", ctx.instance_id);
        Self {
            cloud: self.cloud,
            ctx,
            type_name: self.type_name,
            declared: self.declared.clone(),
            applied: None,
            made: ObjectState::default(),
        }
    }

    /// Like [`Self::in_new_cluster`], for another instance in the same cluster.
    pub(crate) fn in_new_stack(&self) -> Self {
        let mut successor = self.in_new_cluster();
        successor.ctx.instance_id = format!("{}2", self.ctx.instance_id);
        successor
    }

    pub(crate) fn renamed(mut self, name: &str) -> Self {
        self.ctx.resource = name.into();
        self
    }

    pub(crate) fn id(&self) -> String {
        self.made.physical_id.clone()
    }

    fn prior(&self) -> Prior<'_> {
        Prior {
            properties: self.applied.as_ref(),
            ..prior(&self.made)
        }
    }

    pub(crate) async fn try_import(&mut self, id: &str) -> Result<(), Failure> {
        let request = ImportRequest {
            type_name: self.type_name,
            physical_id: id,
            properties: &values(&self.declared),
            private: &[],
        };
        self.made = self.cloud.provider.import(&self.ctx, request).await?;
        Ok(())
    }

    /// Imports the object `id` and asserts that the plan is empty. Then runs an update, as the
    /// engine does after every import.
    pub(crate) async fn import(&mut self, id: &str) {
        let type_name = self.type_name;
        let imported = self.try_import(id).await;
        imported.unwrap_or_else(|failure| panic!("{type_name} {id}: {failure}"));
        assert_eq!(self.plan().await, PlannedAction::Nothing, "{type_name}");
        self.update().await;
    }

    pub(crate) async fn plan(&self) -> PlannedAction {
        let request = PlanRequest {
            type_name: self.type_name,
            prior: Some(self.prior()),
            properties: &values(&self.declared),
            unknown: &[],
            config: &self.ctx.config,
        };
        let plan = self.cloud.provider.plan(request).await;
        plan.expect("planning should succeed").action
    }

    pub(crate) async fn try_update(&self) -> Result<Applied, Failure> {
        let request = ApplyRequest::Update {
            type_name: self.type_name,
            prior: self.prior(),
            properties: &values(&self.declared),
            heard: None,
        };
        self.cloud.provider.apply(&self.ctx, request).await
    }

    /// Updates the cloud object in place to match the properties in `self.declared`.
    pub(crate) async fn update(&mut self) {
        let updated = self.try_update().await;
        let object =
            done(updated.unwrap_or_else(|failure| panic!("{}: {failure}", self.type_name)));
        assert_eq!(object.physical_id, self.made.physical_id);
        self.made = object;
        self.applied = Some(values(&self.declared));
    }

    /// Reads and stores the object, as the engine does after an update with an unknown outcome.
    pub(crate) async fn probe_update(&mut self) {
        let properties = values(&self.declared);
        let request = ReadRequest {
            type_name: self.type_name,
            prior: self.prior(),
            aim: Some(Aim::new(ActionKind::Update, Some(&properties))),
        };
        self.made = found(self.cloud.provider.look(&self.ctx, request).await.unwrap()).made;
    }

    /// Returns to the properties in `declared`, as a rollback does.
    pub(crate) async fn roll_back(&mut self, declared: Value) {
        struct Rollback;
        impl anneal_provider::Progress for Rollback {
            fn physical_id(&self, _physical_id: &str) {}

            fn is_rollback(&self) -> bool {
                true
            }
        }
        let progress = self.ctx.progress.replace(std::sync::Arc::new(Rollback));
        self.declared = declared;
        self.update().await;
        self.ctx.progress = progress;
    }

    pub(crate) fn protect(&mut self) {
        struct Protected;
        impl anneal_provider::Progress for Protected {
            fn physical_id(&self, _physical_id: &str) {}

            fn is_protected(&self) -> bool {
                true
            }
        }
        self.ctx.progress = Some(std::sync::Arc::new(Protected));
    }

    pub(crate) async fn leftover(&self) -> Result<Option<String>, Failure> {
        let request = LookUpRequest {
            type_name: self.type_name,
            properties: Some(&values(&self.declared)),
        };
        let provider = &self.cloud.provider;
        provider.left_by_another_cluster(&self.ctx, request).await
    }

    async fn read(&self) -> anneal_provider::Found {
        let request = ReadRequest {
            type_name: self.type_name,
            prior: self.prior(),
            aim: None,
        };
        let observed = self.cloud.provider.read(&self.ctx, request).await;
        found(observed.unwrap_or_else(|failure| panic!("{}: {failure}", self.type_name)))
    }

    /// The names of the properties that have drifted.
    pub(crate) async fn drift(&self) -> Vec<String> {
        let differences = self.read().await.differences;
        differences.iter().map(|it| it.path.to_string()).collect()
    }

    /// The current value of an attribute.
    pub(crate) async fn attribute(&self, name: &str) -> Value {
        self.read().await.made.attributes[name].clone()
    }

    pub(crate) async fn hand_over(&self, step: HandoverStep<'_>) -> Result<(), Failure> {
        let request = HandoverRequest {
            type_name: self.type_name,
            predecessor: self.prior(),
            step,
        };
        self.cloud.provider.hand_over(&self.ctx, request).await
    }

    pub(crate) async fn try_delete(&self) -> Result<Applied, Failure> {
        let request = ApplyRequest::Delete {
            type_name: self.type_name,
            prior: self.prior(),
            half_made: false,
        };
        self.cloud.provider.apply(&self.ctx, request).await
    }

    pub(crate) async fn delete(self) {
        let deleted = self.try_delete().await;
        assert_eq!(deleted, Ok(Applied::Deleted), "{}", self.type_name);
    }
}

/// Runs `action` and returns the write requests that the fake cloud received, formatted as `METHOD
/// path body`. Always empty on a real cloud.
pub(crate) async fn writes_during(cloud: &Cloud, action: impl Future<Output = ()>) -> Vec<String> {
    let journal = || cloud.fake.iter().flat_map(|it| it.journal());
    let before = journal().count();
    action.await;
    journal()
        .skip(before)
        .filter(|it| it.method != "GET" && !it.path.ends_with("/auth/tokens"))
        .map(|it| format!("{} {} {}", it.method, it.path, it.body))
        .collect()
}
