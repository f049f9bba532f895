//! A simulated engine with its own sessions and an editable configuration. Provider failures are
//! returned as `Err` instead of causing a panic, so that tests can assert on them.

use std::sync::Arc;

use anneal_openstack::OpenStackProvider;
use anneal_openstack_fake::FakeOpenStack;
use anneal_provider::{
    Applied, ApplyRequest, CallContext, Failure, HandoverRequest, HandoverStep, IdScope,
    IdScopeRequest, ImportRequest, ObjectState, Observed, PlanRequest, PlannedAction, Prior,
    Provider, ReadRequest, Values,
};
use serde_json::Value;

use crate::support::{Cloud, config_of, done, prior, values};

pub(crate) const NET: &str = "OS::Neutron::Net";
pub(crate) const VOLUME: &str = "OS::Cinder::Volume";
pub(crate) const KEY_PAIR: &str = "OS::Nova::KeyPair";
pub(crate) const PUBLIC_KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1dBkv1mSPbfb8T9Wvk0P7yEJt1wYbQWn3vQF4xS2Qk me@here";

/// A resource and its stored state.
#[derive(Clone, Debug)]
pub(crate) struct Resource {
    pub(crate) name: &'static str,
    pub(crate) type_name: &'static str,
    pub(crate) properties: Values,
    pub(crate) made: ObjectState,
}

impl Resource {
    pub(crate) fn edited(mut self, edit: impl FnOnce(&mut Values)) -> Self {
        let mut private =
            serde_json::from_slice(&self.made.private).expect("private data is a JSON object");
        edit(&mut private);
        self.made.private = Value::Object(private).to_string().into();
        self
    }

    /// Converts the stored state to the first release's format, which records the location only as
    /// a `place` string.
    pub(crate) fn in_first_release_format(self) -> Self {
        self.edited(|private| drop(private.remove("location")))
    }
}

pub(crate) struct Engine<'a> {
    cloud: &'a Cloud,
    provider: OpenStackProvider,
    pub(crate) config: Value,
}

impl<'a> Engine<'a> {
    /// Creates an engine for the fake cloud's user `demo`. Skips the test on a real cloud.
    pub(crate) fn on(cloud: &'a Cloud) -> (Self, &'a FakeOpenStack) {
        let fake = cloud.require_fake();
        let engine = Self {
            cloud,
            provider: OpenStackProvider::default(),
            config: config_of(fake.env()),
        };
        (engine, fake)
    }

    /// Creates a second engine with an edited copy of the configuration and no cached sessions.
    pub(crate) fn with(&self, edit: impl FnOnce(&mut Value)) -> Self {
        let mut config = self.config.clone();
        edit(&mut config);
        Self {
            cloud: self.cloud,
            provider: OpenStackProvider::default(),
            config,
        }
    }

    /// Creates a second engine that logs in to `project` as `user`.
    pub(crate) fn as_user(&self, user: &str, project: &str) -> Self {
        self.with(|config| {
            config["auth"]["username"] = user.into();
            config["auth"]["project_name"] = project.into();
        })
    }

    fn context(&self, name: &str) -> CallContext {
        CallContext {
            config: Arc::new(self.config.clone()),
            ..self.cloud.call(name)
        }
    }

    pub(crate) async fn create(
        &self,
        name: &'static str,
        type_name: &'static str,
        properties: Value,
    ) -> Resource {
        let properties = values(&properties);
        let request = ApplyRequest::Create {
            type_name,
            properties: &properties,
        };
        let applied = self.provider.apply(&self.context(name), request).await;
        Resource {
            name,
            type_name,
            made: done(applied.unwrap_or_else(|failure| panic!("{name}: {failure}"))),
            properties,
        }
    }

    /// Imports the object of `original` as another instance.
    pub(crate) async fn import(&self, name: &'static str, original: &Resource) -> Resource {
        let request = ImportRequest {
            type_name: original.type_name,
            physical_id: &original.made.physical_id,
            properties: &original.properties,
            private: &[],
        };
        let imported = self.provider.import(&self.context(name), request).await;
        Resource {
            name,
            made: imported.unwrap_or_else(|failure| panic!("{name}: {failure}")),
            ..original.clone()
        }
    }

    /// Reads the resource, and returns whether its object exists.
    pub(crate) async fn exists(&self, resource: &Resource) -> Result<bool, Failure> {
        let request = ReadRequest {
            type_name: resource.type_name,
            prior: prior(&resource.made),
            aim: None,
        };
        let context = self.context(resource.name);
        let observed = self.provider.read(&context, request).await?;
        Ok(matches!(observed, Observed::Present(_)))
    }

    /// Plans the resource with unchanged properties. Like a preview, passes no attributes.
    pub(crate) async fn plan(&self, resource: &Resource) -> Result<PlannedAction, Failure> {
        let request = PlanRequest {
            type_name: resource.type_name,
            prior: Some(Prior {
                attributes: None,
                ..prior(&resource.made)
            }),
            properties: &resource.properties,
            unknown: &[],
            config: &self.config,
        };
        Ok(self.provider.plan(request).await?.action)
    }

    /// Updates the resource with unchanged properties.
    pub(crate) async fn update(&self, resource: &Resource) -> Result<Applied, Failure> {
        let request = ApplyRequest::Update {
            type_name: resource.type_name,
            prior: prior(&resource.made),
            properties: &resource.properties,
            heard: None,
        };
        let context = self.context(resource.name);
        self.provider.apply(&context, request).await
    }

    /// Simulates a step in the replacement of `resource`, such as making a server release its
    /// ports.
    pub(crate) async fn hand_over(
        &self,
        resource: &Resource,
        step: HandoverStep<'_>,
    ) -> Result<(), Failure> {
        let request = HandoverRequest {
            type_name: resource.type_name,
            predecessor: Prior {
                properties: Some(&resource.properties),
                ..prior(&resource.made)
            },
            step,
        };
        let context = self.context(resource.name);
        self.provider.hand_over(&context, request).await
    }

    /// Returns the scope in which the resource's ID is unique.
    pub(crate) fn id_scope(&self, resource: &Resource) -> IdScope {
        self.provider.id_scope(IdScopeRequest {
            type_name: resource.type_name,
            instance: prior(&resource.made),
            stack: "stack",
            resource: resource.name,
        })
    }

    pub(crate) async fn delete(&self, resource: &Resource) -> Result<Applied, Failure> {
        let request = ApplyRequest::Delete {
            type_name: resource.type_name,
            prior: prior(&resource.made),
            half_made: false,
        };
        let context = self.context(resource.name);
        self.provider.apply(&context, request).await
    }

    /// Searches for the object of a create whose response was lost.
    pub(crate) async fn find(
        &self,
        name: &str,
        type_name: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        let request = anneal_provider::LookUpRequest {
            type_name,
            properties: Some(properties),
        };
        self.provider.look_up(&self.context(name), request).await
    }

    /// Asserts that read, update and delete all fail, and returns the error of the read.
    pub(crate) async fn assert_refuses(&self, resource: &Resource) -> Failure {
        let name = resource.name;
        let updated = self.update(resource).await;
        assert!(updated.is_err(), "update of {name}: {updated:?}");
        let deleted = self.delete(resource).await;
        assert!(deleted.is_err(), "delete of {name}: {deleted:?}");
        let read = self.exists(resource).await;
        read.expect_err(name)
    }
}
