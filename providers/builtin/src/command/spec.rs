//! The parsed properties of an `Anneal::Command`.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::RECORDS;
use super::edited_delete::DeleteEdit;
use super::scope::mentions;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::read_values::{
    boolean, from_private, optional_seconds, optional_text, program, text_map, to_private,
};
use anneal_provider_core::request::{ObjectState, Prior, Values};
use anneal_provider_core::sandbox::{RunIdentity, Sandbox};

/// The command timeout if `timeout_seconds` is not set.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(600);

/// The parsed properties of an `Anneal::Command`. Stored as the instance's private data, so that
/// the object can be read and deleted without the template.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct CommandSpec {
    pub(super) create: Vec<String>,
    pub(super) update: Option<Vec<String>>,
    pub(super) read: Option<Vec<String>>,
    pub(super) delete: Option<Vec<String>>,
    pub(super) environment: Vec<(String, String)>,
    pub(super) working_directory: Option<PathBuf>,
    pub(super) timeout: Duration,
    #[serde(default)]
    pub(super) adopt: bool,
    /// Whether the author has declared that `read` fails until `create` has run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) read_needs_create: bool,
    /// Whether the author has declared that every command is safe to repeat after a failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) idempotent: bool,
    /// Digests of the last applied properties. `None` if the object may not match them, for example
    /// after a failed update.
    pub(super) made_of: Option<PropertyDigests>,
    /// Whether the object was absent before the create, and therefore belongs to this instance.
    /// `None` in data written by the first release, which did not check.
    #[serde(default)]
    pub(super) ours: Option<bool>,
    /// The Unix user and environment under which a command last created or found the object. Used
    /// to detect a change of credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) identity: Option<RunIdentity>,
    /// The version that the namespace's secrets had when a command last created or found the
    /// object. Used to detect that the commands' credentials have changed since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) secrets_version: Option<u64>,
    /// The home directory of the Unix user who created the object. Relative paths are resolved
    /// against this directory even after the namespace's user changes, so that they keep naming the
    /// same files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) home: Option<PathBuf>,
    /// The resource name under which the commands find the object, if they use `ANNEAL_RESOURCE`.
    /// Renaming the resource does not rename the object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) resource: Option<String>,
    /// Whether an `update` has since failed with another `environment`, such as a rotated token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) may_be_outdated: bool,
    /// Digest of another `create` that was declared with the same `delete` when a deletion failed. A
    /// correction of that declaration's `delete` also applies to this object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) shares_delete_with: Option<String>,
    /// Set only in the request of one delete, and never stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) delete_edit: Option<DeleteEdit>,
}

impl CommandSpec {
    pub(super) fn parse(properties: &Values) -> Result<Self, Failure> {
        let create = program(properties, "create")?;
        let sandbox = Sandbox::current();
        Ok(Self {
            create: create
                .ok_or_else(|| Failure::refused("required property `create` is missing"))?,
            update: program(properties, "update")?,
            read: program(properties, "read")?,
            delete: program(properties, "delete")?,
            environment: text_map(properties, "environment")?,
            working_directory: optional_text(properties, "working_directory")?.map(PathBuf::from),
            timeout: optional_seconds(properties, "timeout_seconds")?.unwrap_or(DEFAULT_TIMEOUT),
            adopt: boolean(properties, "adopt", false)?,
            read_needs_create: boolean(properties, "read_needs_create", false)?,
            idempotent: boolean(properties, "idempotent", false)?,
            made_of: Some(PropertyDigests::of(properties)),
            ours: None,
            identity: sandbox.identity(),
            secrets_version: sandbox.secrets_version(),
            home: sandbox.user().ok().flatten().map(|user| user.home.clone()),
            resource: None,
            may_be_outdated: false,
            shares_delete_with: None,
            delete_edit: None,
        })
    }

    /// Copies the fields that do not come from the template, such as the Unix user and home
    /// directory, from the spec stored in `prior`.
    pub(super) fn succeeding(mut self, prior: Prior<'_>) -> Self {
        if let Some(previous) = from_private::<Self>(prior.private) {
            self.identity = previous.identity;
            self.secrets_version = previous.secrets_version;
            self.home = previous.home;
            self.resource = previous.resource;
        }
        self
    }

    /// Stores the resource's current name, if the commands need a name and none is stored.
    pub(super) fn naming_object(mut self, ctx: &CallContext) -> Self {
        let mut words = self.read.iter().chain(&self.delete).flatten();
        if words.any(|word| mentions(word, "ANNEAL_RESOURCE")) {
            self.resource
                .get_or_insert_with(|| ctx.resource.to_string());
        }
        self
    }

    /// Returns whether `read` needs the output of `create`, and so misses the object of a create
    /// that did not finish. That does not matter if `create` is safe to repeat.
    pub(super) fn reads_only_by_id(&self) -> bool {
        !self.idempotent
            && self.read_uses_output()
            && !(self.read_uses("ANNEAL_INSTANCE_ID") || self.read_uses("ANNEAL_IDEMPOTENCY_KEY"))
    }

    /// Returns whether a failure of `read` is expected as long as the object does not exist.
    pub(super) fn reads_only_after_create(&self) -> bool {
        self.read_needs_create || self.read_uses_output()
    }

    /// Returns whether `read` mentions a value that `create` prints.
    fn read_uses_output(&self) -> bool {
        self.read_uses("ANNEAL_PHYSICAL_ID") || self.read_uses("ANNEAL_ATTRIBUTES")
    }

    fn read_uses(&self, variable: &str) -> bool {
        let mut words = self.read.iter().flatten();
        words.any(|word| mentions(word, variable))
    }

    /// Returns whether the user, environment or secrets for the namespace's commands have changed
    /// since a command last created or found the object.
    pub(super) fn has_new_credentials(&self) -> bool {
        let sandbox = Sandbox::current();
        (self.identity, self.secrets_version) != (sandbox.identity(), sandbox.secrets_version())
    }

    /// Returns the commands' working directory: `working_directory` resolved against `home`, or
    /// whichever of the two is set. Returns `None` if neither is set.
    pub(super) fn directory(&self) -> Option<PathBuf> {
        match (&self.home, &self.working_directory) {
            (Some(home), Some(directory)) => Some(home.join(directory)),
            (home, directory) => directory.as_ref().or(home.as_ref()).cloned(),
        }
    }

    /// Returns the `read` command, unless the command is a no-op such as `true`. A no-op always
    /// succeeds and does not prove that the object exists.
    pub(super) fn effective_read(&self) -> Option<&[String]> {
        let always_succeeds =
            |word: &str| matches!(word.trim(), "true" | ":" | "exit 0" | "/bin/true");
        self.read.as_deref().filter(|read| match read {
            [program] => !always_succeeds(program),
            [shell, flag, script] if (shell.as_str(), flag.as_str()) == ("sh", "-c") => {
                !always_succeeds(script)
            }
            _ => true,
        })
    }

    /// Loads the `CommandSpec` that an earlier call stored in `prior.private`. If no spec is
    /// stored, parses the last applied properties instead.
    pub(super) fn from_prior(prior: Prior<'_>) -> Option<Self> {
        from_private(prior.private).or_else(|| Self::parse(prior.properties?).ok())
    }

    /// Loads the `CommandSpec` of an existing instance from the first available source: its private
    /// data, the record written on this host before the create, or its last applied properties.
    pub(super) fn from_prior_or_host(
        ctx: &CallContext,
        prior: Prior<'_>,
    ) -> Result<Option<Self>, Failure> {
        let spec = match from_private(prior.private) {
            None => RECORDS.load(ctx)?,
            spec => spec,
        };
        Ok(spec.or_else(|| Self::parse(prior.properties?).ok()))
    }

    pub(super) fn to_object(&self, physical_id: String, attributes: Values) -> ObjectState {
        ObjectState {
            physical_id,
            attributes,
            private: to_private(self),
            ..ObjectState::default()
        }
    }
}
