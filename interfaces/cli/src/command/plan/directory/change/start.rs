//! Consults Terraform's backend about the objects with which a new stack starts.

use anneal_client::{Client, Text, v1};
use anneal_tfconfig::identity::Refusal;
use anneal_tfconfig::origin::{BackendPrecondition, ImportableState, Version, is_import_tag};

use super::{Change, has_setting};
use crate::client_error::failure;
use crate::command::configuration::{find_stack, refused};
use crate::exit::{Failure, Outcome};
use crate::output;

const EXISTS_NOTE: &str = "note: the stack already exists, so no state is imported\n";
const EMPTY_NOTE: &str = "note: Terraform's state has no objects, so the stack starts empty\n";

/// The reason for reading Terraform's backend.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BackendUse {
    None,
    /// The compatible command line creates a stack if the backend has no objects.
    Check,
    /// `--import-state` has no file.
    Import,
}

pub(super) struct Start {
    pub(super) is_compatible: bool,
    /// Set if a stack that does not exist here was last applied in another place.
    pub(super) elsewhere: Option<Refusal>,
    pub(super) purpose: BackendUse,
    /// Describes local state that a cluster does not use.
    pub(super) local_state: Option<String>,
    /// Whether the backend has objects. `None` until the backend has been read.
    pub(super) has_objects: Option<bool>,
    /// Set if a destroyed stack had imported the local state file, which cannot be imported again.
    pub(super) destroyed: Option<Refusal>,
}

impl Change {
    /// Imports the backend's state into a new stack, or lets the stack start empty if the backend
    /// has no objects. Call this method once `stack_exists` is known. `client` is `None` if no
    /// stack exists at all.
    pub(in crate::command::plan::directory) async fn consult_backend(
        &mut self,
        client: Option<&Client>,
    ) -> Outcome {
        self.decide_start(client).await?;
        let state = self.request.terraform_state.as_ref();
        if let Some(state) = state.and_then(|state| ImportableState::parse(&state.data))
            && let Some(tags) = &mut self.request.header.tags
        {
            tags.tags.retain(|tag| !is_import_tag(tag));
            tags.tags.push(state.tag(self.start.has_objects.is_some()));
        }
        Ok(())
    }

    async fn decide_start(&mut self, client: Option<&Client>) -> Outcome {
        let imports = self.start.purpose == BackendUse::Import;
        let is_strict = imports || self.start.is_compatible;
        if is_strict {
            self.refuse_other_place()?;
        }
        // Anneal's own commands contact a remote backend only on request, and the member checks
        // the backend of a stack that publishes its state.
        let must_read = imports || !self.origin.location.is_remote();
        if self.stack_exists
            && (must_read || is_strict)
            && !has_setting(&self.request, |settings| settings.publishing.is_some())
            && let Some(client) = client
            && let Some(stack) = find_stack(client, &self.request.stack()).await?
        {
            match self.origin.check_frozen(&stack, must_read).await {
                Ok(warning) => warning.iter().for_each(|text| output::note(text)),
                Err(refusal) if is_strict => return Err(refused(refusal)),
                Err(refusal) => {
                    output::note(&format!("warning: {}\n  {}", refusal.message, refusal.hint));
                }
            }
        }
        if self.stack_exists && imports {
            self.skip_import(EXISTS_NOTE);
            self.start.purpose = BackendUse::None;
        }
        let is_destroy = has_setting(&self.request, |settings| settings.destroy);
        if self.stack_exists {
            return Ok(());
        }
        if self.start.purpose == BackendUse::None {
            if must_read && !is_destroy && !self.is_start_decided && self.other_state.is_some() {
                self.start.destroyed = self.destroyed_state(client).await;
            }
            return Ok(());
        }
        if is_destroy {
            // Any doubt leaves `other_state` set, so that the destroy does not count as a success.
            let (start, location) = (&self.start, &self.origin.location);
            if location.read_objects().await == Ok(None) {
                self.other_state = start.local_state.clone().or(location.leftover());
                self.related.take_if(|stack| stack.is_distinct);
            }
            return Ok(());
        }
        if self.start.has_objects.is_none() {
            self.start.has_objects = Some(self.read_backend(client).await?);
        }
        // A remote backend identifies its state completely, so a similar name proves nothing.
        if self.start.has_objects == Some(false) && self.origin.location.is_remote() {
            self.related.take_if(|stack| stack.is_distinct);
        }
        Ok(())
    }

    /// Fails if the stack does not exist here, but was last applied in another place.
    pub(in crate::command::plan::directory) fn refuse_other_place(&self) -> Outcome {
        let refusal = self.start.elsewhere.clone().filter(|_| !self.stack_exists);
        refusal.map_or(Ok(()), |refusal| Err(refused(refusal)))
    }

    /// Fails if the unused state lists the objects of a destroyed stack.
    pub(in crate::command::plan::directory) fn refuse_destroyed_state(&self) -> Outcome {
        let refusal = self.start.destroyed.clone().filter(|_| !self.stack_exists);
        refusal.map_or(Ok(()), |refusal| Err(refused(refusal)))
    }

    /// Returns why an import would be refused, if a destroyed stack had the state. Ignores errors,
    /// because the result only selects the advice of a refusal.
    async fn destroyed_state(&self, client: Option<&Client>) -> Option<Refusal> {
        let bytes = self.origin.location.read_objects().await.ok()??;
        let state = ImportableState::parse(&bytes)?;
        let stacks = self.stacks_with_state(&state, client).await.ok()?;
        let is_destroyed = |stack: &v1::Stack| stack.deleted_ms != 0 && !stack.abandoned;
        state
            .check(&stacks)
            .err()
            .filter(|_| stacks.iter().any(is_destroyed))
    }

    async fn stacks_with_state(
        &self,
        state: &ImportableState,
        client: Option<&Client>,
    ) -> Outcome<Vec<v1::Stack>> {
        let mut stacks = Vec::new();
        if let Some(client) = client {
            for query in state.queries(&self.request.header.namespace) {
                stacks.extend(client.find_stacks(query).all().await.map_err(failure)?);
            }
        }
        Ok(stacks)
    }

    /// Returns what a plan of this change assumes about Terraform's state.
    pub(in crate::command::plan::directory) fn backend_precondition(&self) -> BackendPrecondition {
        let creates_stack =
            !self.stack_exists && !has_setting(&self.request, |settings| settings.destroy);
        let was_read = creates_stack && self.start.has_objects.is_some();
        let has_no_state = creates_stack && !self.is_start_decided && self.other_state.is_none();
        let state = self.request.terraform_state.as_ref();
        BackendPrecondition {
            directory: self.origin.location.directory().display().to_string(),
            depends_on_backend: was_read || has_no_state,
            needs_directory: was_read,
            imported: state.and_then(|state| Version::of_file(&state.data)),
        }
    }

    /// Returns whether the backend has objects.
    async fn read_backend(&mut self, client: Option<&Client>) -> Outcome<bool> {
        let imports = self.start.purpose == BackendUse::Import;
        let state = self.origin.location.read_objects().await.map_err(|reason| {
            let hint = if imports {
                "to import a file from `terraform state pull` instead, pass --import-state=FILE"
            } else {
                "the stack does not exist yet, and that state may have objects\n  to import them, \
                 pass -import-state, or -import-state=FILE with a file from `terraform state \
                 pull`\n  to create new objects instead, pass -start-empty"
            };
            let message = format!("cannot read Terraform's state: {reason}");
            self.add_hint(Failure::with_hint(message, hint))
        })?;
        let Some(bytes) = state else {
            if imports {
                self.skip_import(EMPTY_NOTE);
            }
            self.other_state = (self.start.local_state.take()).or(self.origin.location.leftover());
            return Ok(false);
        };
        if let Some(state) = ImportableState::parse(&bytes) {
            let stacks = self.stacks_with_state(&state, client).await?;
            state.check(&stacks).map_err(refused)?;
        }
        if !imports {
            return Err(self.add_hint(Failure::with_hint(
                "the stack does not exist yet, but Terraform's state has objects, which applying \
                 would duplicate; nothing was changed",
                "if this directory has already moved to Anneal, check ANNEAL_ENDPOINTS, \
                 ANNEAL_STATE_DIR and ANNEAL_NAMESPACE\n  otherwise, to import the objects, pass \
                 -import-state\n  to create new objects instead, pass -start-empty",
            )));
        }
        self.request.terraform_state = Some(Text::new("Terraform's state", bytes));
        self.is_start_decided = true;
        Ok(true)
    }

    fn skip_import(&mut self, note: &str) {
        output::note(note);
        self.request.terraform_state = None;
        if let Some(settings) = &mut self.request.header.configuration {
            settings.accept_changes = false;
        }
    }
}
