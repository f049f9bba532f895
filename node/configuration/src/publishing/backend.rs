//! Reads the backend of a publishing stack before any object changes.
//!
//! A Terraform run that has written to the backend, or that holds the lock, may have objects that
//! the stack does not know. Applying would then duplicate or delete those objects.

use std::collections::BTreeSet;
use std::time::Duration;

use anneal_backend::{Backend, Connection, Environment, Error, LockHolder, State, block_on};
use anneal_hcl_config::address::InstanceAddress;
use anneal_hcl_plan::Plan;
use anneal_hcl_syntax::Diagnostic;
use anneal_hcl_value::json;
use anneal_planner::configuration::publication::{Destination, PublicationRecord, is_own_lock};
use anneal_planner::configuration::{ConfigurationRequest, Purpose};
use anneal_proto::stored::v1::{Publication, publication::Outcome};
use anneal_terraform::PortableState;
use anneal_terraform::state_file::StateFile;
use serde_json::Value as Json;

use super::OPT_OUT;
use crate::remote_state::{HTTP_TYPE, fingerprint, imported_state};

/// Number of further reads before a write or a lock counts as someone else's. This member's copy of
/// the publication record may lag behind the leader's, and an `http` lock need not name its holder.
const REREADS: u32 = 2;
const REREAD_DELAY: Duration = Duration::from_millis(250);
/// Maximum number of objects that an error names.
const MAX_NAMED_OBJECTS: usize = 20;

/// An object's resource name, and its id as JSON.
type Object = (String, String);

/// The result of reading the backend.
struct Found {
    /// Someone else's lock. Only an apply looks for one.
    holder: Option<LockHolder>,
    state: Option<State>,
    may_overwrite: bool,
}

pub(super) struct Check<'a> {
    request: &'a ConfigurationRequest<'a>,
    destination: &'a Destination,
}

impl<'a> Check<'a> {
    pub(super) fn new(request: &'a ConfigurationRequest<'a>, destination: &'a Destination) -> Self {
        Self {
            request,
            destination,
        }
    }

    /// Checks the backend of a stack that already publishes there.
    pub(super) fn continued(&self) -> Result<(), Diagnostic> {
        let found = self.read(true)?;
        if !found.may_overwrite {
            if let Some(record) = &self.request.publication {
                record.request_attempt();
            }
            return Err(self.foreign_write(found.state.as_ref()));
        }
        let progress = self.progress();
        if progress.outcome() == Outcome::Conflict
            && progress.generation == self.destination.generation
        {
            return Err(
                self.conflict("publishing has stopped, because someone else wrote to the state")
            );
        }
        Ok(())
    }

    /// Checks the backend of a stack that starts or resumes publishing. Returns the state that will
    /// be overwritten, unless the stack has written that state itself.
    pub(super) fn started(&self, plan: &Plan, resumes: bool) -> Result<Option<State>, Diagnostic> {
        let found = self.read(false)?;
        let Some(state) = found.state.filter(|_| !found.may_overwrite) else {
            return Ok(None);
        };
        match imported_state(self.request) {
            Some(imported) if fingerprint(&state).as_ref() == Some(&imported) => {
                return Ok(Some(state));
            }
            Some(_) if !resumes => return Err(self.foreign_write(Some(&state))),
            _ => {}
        }
        // An incremental plan lacks some objects. If that plan fails here, a full plan follows.
        let known = self.known_objects(plan);
        // The parser's message could quote a secret.
        let listed =
            objects(&state.bytes).ok_or_else(|| self.unreadable("the state is malformed"))?;
        let lost = listed
            .into_iter()
            .filter(|(_, object)| !known.contains(object));
        let lost = Vec::from_iter(lost.map(|(address, _)| address));
        if lost.is_empty() {
            return Ok(Some(state));
        }
        let mut names = lost[..lost.len().min(MAX_NAMED_OBJECTS)].join(", ");
        if lost.len() > MAX_NAMED_OBJECTS {
            names = format!("{names} and {} more", lost.len() - MAX_NAMED_OBJECTS);
        }
        let reason = format!(
            "serial {} has objects that are not in the stack, or have another id there: {names}",
            state.serial
        );
        Err(self.refusal(&reason).with_detail(format!(
            "Publishing would erase the only record of these objects. Add an `import` block for \
             each object that the stack should manage, or remove the object with Terraform's \
             `state rm ADDRESS`. Then repeat this command.\n{}\n{OPT_OUT}",
            self.keep_terraform()
        )))
    }

    /// Reads the backend, and fails if someone else holds the lock.
    fn read(&self, expects_own_state: bool) -> Result<Found, Diagnostic> {
        let allowed = self.request.policy.check_type(HTTP_TYPE);
        allowed.map_err(|violation| {
            self.unreadable(&format!("a backend is read over HTTP, and {violation}"))
        })?;
        let backend = serde_json::from_str::<Backend>(&self.destination.backend);
        let backend = backend.map_err(|_| self.unreadable("the stored settings are invalid"))?;
        let environment = Environment::of(self.request.sandbox);
        let read = || {
            block_on(async { self.read_once(&backend.connect(&environment).await?).await })
                .map_err(|error| self.unreadable(&error.to_string()))
        };
        let mut found = read()?;
        for _ in 0..REREADS {
            if found.holder.is_none() && (found.may_overwrite || !expects_own_state) {
                break;
            }
            std::thread::sleep(REREAD_DELAY);
            found = read()?;
        }
        let Some(holder) = &found.holder else {
            return Ok(found);
        };
        Err(self.refusal(&format!("the state is locked by {holder}")).with_detail(format!(
            "Wait for that run to end, and plan again. If the run has crashed, release its lock \
             with Terraform's `force-unlock`.\n{OPT_OUT}"
        )))
    }

    async fn read_once(&self, connection: &Connection) -> Result<Found, Error> {
        // The leader records its lock and its write beforehand, and forgets them afterwards. One of
        // the records from before and after the read therefore covers a publication in flight.
        let before = self.progress();
        // Ask for the lock first, or a run could write and unlock between the two requests.
        let holder = match self.request.purpose {
            Purpose::Apply { .. } => connection.lock_holder().await?,
            Purpose::Preview => None,
        };
        let state = connection.read().await?;
        let records = [before, self.progress()];
        let content = state.as_ref().map_or(&[][..], |state| &state.bytes);
        let is_own = |id: &str| records.iter().any(|record| is_own_lock(record, id));
        Ok(Found {
            holder: holder.filter(|holder| !is_own(&holder.id)),
            may_overwrite: (records.iter())
                .any(|record| self.destination.may_overwrite(content, record)),
            state,
        })
    }

    fn progress(&self) -> Publication {
        let record = self.request.publication.as_ref();
        record.and_then(PublicationRecord::read).unwrap_or_default()
    }

    /// Returns the objects that the stack has, or that `plan` imports.
    fn known_objects(&self, plan: &Plan) -> BTreeSet<Object> {
        let instances = self
            .request
            .stack
            .into_iter()
            .flat_map(|stack| &stack.instances);
        let stored = instances.filter_map(|instance| {
            let attributes = PortableState::from_private(&instance.private)?.attributes;
            Some((instance.name.clone(), id_in(&attributes)?))
        });
        let imports = plan
            .resources
            .iter()
            .filter(|change| change.import_id.is_some());
        let imports = imports.filter_map(|change| {
            let attributes = json::encode(&change.before.unmark_deep().0).ok()?;
            Some((change.address.to_resource_name(), id_in(&attributes)?))
        });
        let file = self.request.terraform_state.and_then(objects);
        let file = file.into_iter().flatten().map(|(_, object)| object);
        stored.chain(imports).chain(file).collect()
    }

    fn foreign_write(&self, state: Option<&State>) -> Diagnostic {
        self.conflict(&match state {
            Some(state) => format!(
                "someone else has written serial {} of the state",
                state.serial
            ),
            None => "someone else has deleted the state".to_owned(),
        })
    }

    fn conflict(&self, reason: &str) -> Diagnostic {
        self.refusal(reason).with_detail(format!(
            "{}\nTo keep the stack and overwrite that state, run `anneal apply \
             --publish-state=resume`. For a destroy, save a plan with that flag and --destroy, \
             and apply the plan.\n{OPT_OUT}",
            self.keep_terraform()
        ))
    }

    fn keep_terraform(&self) -> String {
        let import = "`anneal apply --import-state --publish-state`";
        if self.request.stack.is_none() {
            return format!("To keep Terraform's state, run {import}.");
        }
        let name = &self.request.header.name;
        let stack = match self.request.header.namespace.as_str() {
            "" | "default" => name.clone(),
            namespace => format!("{name} --namespace {namespace}"),
        };
        format!(
            "To keep Terraform's state, run `anneal stack abandon {stack} --wait`, and then {import}."
        )
    }

    fn unreadable(&self, reason: &str) -> Diagnostic {
        self.refusal(&format!("cannot read the backend: {reason}"))
            .with_detail(OPT_OUT)
    }

    fn refusal(&self, reason: &str) -> Diagnostic {
        let name = &self.destination.name;
        Diagnostic::error(format!(
            "cannot publish the state to {name}: {reason}; nothing was changed"
        ))
    }
}

/// Returns the managed objects of a state file with their addresses, including deposed objects.
fn objects(state: &[u8]) -> Option<Vec<(String, Object)>> {
    let mut objects = Vec::new();
    let state = StateFile::read(state).ok()?;
    for resource in state
        .resources
        .iter()
        .filter(|resource| !resource.is_data_source())
    {
        for instance in &resource.instances {
            let address = resource.address_of(instance);
            let name = address.parse::<InstanceAddress>().ok()?.to_resource_name();
            let id = instance.values().remove("id").unwrap_or_default();
            objects.push((address, (name, id.to_string())));
        }
    }
    Some(objects)
}

fn id_in(attributes: &str) -> Option<String> {
    Some(serde_json::from_str::<Json>(attributes).ok()?["id"].to_string())
}
