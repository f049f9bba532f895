//! Saved plans. A plan file contains every input of the change, so applying the file reads no other
//! file.
//!
//! Format 1 consists of the line `anneal-plan 1`, a line with the BLAKE3 hash of the remaining
//! bytes in hexadecimal, and a [`SavedPlan`] message in Protocol Buffers encoding.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::Path;
use std::time::UNIX_EPOCH;

use anneal_atomic_file::{Durability, Options};
use anneal_client::{
    ConfigurationPlan, ConfigurationRequest, PlanOptions, StackName, Submission, SubmitOptions,
    Text, v1,
};
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::SAVED_PLAN_MAGIC as MAGIC;
use anneal_tf_workdir::environment::Environment;
use anneal_tf_workdir::origin::BackendPrecondition;
use bytes::Bytes;
use prost::Message;

use super::UnusedState;
use super::request::PlanRequest;
use crate::computed::ComputedPlan;
use crate::context::Context;

const FORMAT: &str = "1";

/// A plan and its inputs. Only the cluster that computed the plan can apply it.
///
/// Field numbers are part of the file format. Fields 3, 4, 30 and 31 are used only for a template, and
/// the other fields from 6 only for a Terraform configuration.
#[derive(Message)]
pub struct SavedPlan {
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    #[prost(message, required, tag = "2")]
    pub header: v1::SubmitHeader,
    #[prost(message, optional, tag = "3")]
    template: Option<Document>,
    #[prost(message, repeated, tag = "4")]
    environments: Vec<Document>,
    #[prost(message, repeated, tag = "5")]
    files: Vec<Document>,
    #[prost(message, optional, tag = "6")]
    terraform_state: Option<Document>,
    #[prost(message, optional, tag = "7")]
    summary: Option<v1::PreviewSummary>,
    /// The rendered plan, which `anneal apply FILE` prints before asking for confirmation.
    #[prost(bytes = "bytes", tag = "8")]
    text: Bytes,
    #[prost(bytes = "bytes", tag = "9")]
    record: Bytes,
    /// Set if the directory already has a Terraform state or local Anneal state that the plan does
    /// not import. Applying the plan would then create that state's objects a second time. The
    /// string describes the state to the user.
    #[prost(string, optional, tag = "10")]
    unused_state: Option<String>,
    /// Names of the ephemeral Terraform variables. Their values are omitted from the plan file, and
    /// must be supplied again to apply the plan.
    #[prost(string, repeated, tag = "11")]
    pub ephemeral_variables: Vec<String>,
    /// The plan as `tofu show -json` prints it. Like `messages`, empty if an older release computed
    /// the plan.
    #[prost(bytes = "bytes", tag = "12")]
    pub show_json: Bytes,
    #[prost(bytes = "bytes", tag = "13")]
    pub messages: Bytes,
    /// What the plan assumes about Terraform's state, as JSON.
    #[prost(string, tag = "14")]
    pub backend_precondition: String,
    // Files of earlier releases have a field 20.
    #[prost(bool, tag = "21")]
    pub writes_files: bool,
    /// The names of a new stack, in case another stack takes the planned name.
    #[prost(string, repeated, tag = "22")]
    pub other_names: Vec<String>,
    /// When the plan was saved, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "23")]
    pub saved_ms: u64,
    /// The name and the action of each planned change.
    #[prost(message, repeated, tag = "24")]
    resources: Vec<v1::PreviewResource>,
    /// The addresses of the `check` blocks and of their data sources.
    #[prost(string, repeated, tag = "25")]
    pub checks: Vec<String>,
    /// Whether `unused_state` is local state, which cannot be imported directly. `None` in the plans
    /// of release 0.4.0 and earlier.
    #[prost(bool, optional, tag = "26")]
    is_unused_state_local: Option<bool>,
    /// `text` with its sensitive values, for `-show-sensitive`. Empty like `show_json`.
    #[prost(bytes = "bytes", tag = "40")]
    sensitive_text: Bytes,
    /// The resources that take over an existing object. The plan's id does not cover the search.
    #[prost(string, repeated, tag = "30")]
    adopted: Vec<String>,
    /// The directory of the local state, if the template's record led there.
    #[prost(string, optional, tag = "31")]
    pub directory: Option<String>,
}

#[derive(Message)]
struct Document {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "bytes", tag = "2")]
    data: Bytes,
}

impl From<&Text> for Document {
    fn from(text: &Text) -> Self {
        Self {
            name: text.name.clone(),
            data: text.data.clone(),
        }
    }
}

impl From<&Document> for Text {
    fn from(document: &Document) -> Self {
        Self::new(document.name.clone(), document.data.clone())
    }
}

/// Returns `true` if `path` is a regular file that starts like a plan file.
pub(crate) fn is_plan_file(environment: &Environment, path: &Path) -> bool {
    let mut start = [0; MAGIC.len()];
    let path = &environment.path(path);
    path.is_file()
        && File::open(path).is_ok_and(|mut file| file.read_exact(&mut start).is_ok())
        && start == MAGIC.as_bytes()
}

/// Returns `true` if `path` is a saved plan of a Terraform configuration.
pub fn is_configuration_plan(environment: &Environment, path: &Path) -> bool {
    is_plan_file(environment, path)
        && read(environment, path).is_ok_and(|saved| saved.template.is_none())
}

/// Fails if saving a plan at `path` would replace anything but an earlier plan or an empty file.
pub(crate) fn check_destination(environment: &Environment, path: &Path) -> Outcome {
    match fs::metadata(environment.path(path)) {
        Ok(found)
            if !(found.is_file() && (found.len() == 0 || is_plan_file(environment, path))) =>
        {
            Err(Failure::with_hint(
                format!("{} exists and is not a plan file", path.display()),
                "pass another path to --out",
            ))
        }
        _ => Ok(()),
    }
}

/// Saves a plan atomically at the absolute `path`. Only the owner can read the file, because inputs may be secret.
pub fn write(path: &Path, plan: &SavedPlan) -> Outcome {
    let body = plan.encode_to_vec();
    let head = format!("{MAGIC}{FORMAT}\n{}\n", blake3::hash(&body).to_hex());
    let write_atomically = || -> io::Result<()> {
        let mut file = Options::new(Durability::Content).stage(path, head.as_bytes())?;
        file.write_all(&body)?;
        file.commit()
    };
    write_atomically().map_err(|error| {
        let (path, reason) = (path.display(), error.kind());
        Failure::new(format!("cannot save the plan to {path}: {reason}"))
    })
}

/// Reads and verifies a plan file.
pub fn read(environment: &Environment, path: &Path) -> Outcome<SavedPlan> {
    let name = path.display();
    let cannot_read = |error| Failure::new(format!("cannot read {name}: {error}"));
    let invalid = |message: String| {
        let hint = "nothing was changed; create a new plan with `anneal plan --out FILE`";
        Failure::with_hint(message, hint)
    };
    File::open(environment.path(path)).map_err(cannot_read)?;
    if !is_plan_file(environment, path) {
        return Err(invalid(format!(
            "{name} is not a plan file, or is truncated"
        )));
    }
    let data = Bytes::from(fs::read(environment.path(path)).map_err(cannot_read)?);
    let damaged = || invalid(format!("{name} is truncated or damaged"));
    let rest = data.get(MAGIC.len()..).unwrap_or_default();
    let mut parts = rest.splitn(3, |byte| *byte == b'\n');
    let (Some(format), Some(hash), Some(body)) = (parts.next(), parts.next(), parts.next()) else {
        return Err(damaged());
    };
    if format != FORMAT.as_bytes() {
        return Err(invalid(format!(
            "{name} has a format that this release does not support"
        )));
    }
    if hash != blake3::hash(body).to_hex().as_bytes() {
        return Err(damaged());
    }
    SavedPlan::decode(data.slice_ref(body)).map_err(|_| damaged())
}

fn adopted(plan: &ComputedPlan) -> Vec<String> {
    let reused = (plan.resources.iter()).filter(|resource| resource.action == "take_back");
    reused.map(|resource| resource.name.clone()).collect()
}

impl SavedPlan {
    /// Returns whether `plan`, computed again from the saved inputs, is still the saved plan.
    pub fn matches(&self, plan: &ComputedPlan) -> bool {
        plan.summary.plan_id == self.header.plan_id()
            && (!self.header.adopt || adopted(plan) == self.adopted)
    }

    pub(crate) fn of_template(
        ctx: &Context<'_>,
        cluster_id: String,
        plan: &ComputedPlan,
        request: &PlanRequest,
    ) -> Self {
        let (submission, options) = (&request.submission, &request.options);
        let parameter = |(name, value)| v1::Parameter { name, value };
        let import = |(resource, physical_id)| v1::Import {
            resource,
            physical_id,
        };
        Self {
            cluster_id,
            header: v1::SubmitHeader {
                namespace: submission.stack.namespace.clone(),
                name: submission.stack.name.clone(),
                verb: submission.verb.into(),
                options: Some(submission.options),
                parameters: submission
                    .parameters
                    .iter()
                    .cloned()
                    .map(parameter)
                    .collect(),
                plan_id: Some(plan.summary.plan_id.clone()),
                imports: options.submit.imports.iter().cloned().map(import).collect(),
                adopt: options.submit.adopt,
                tags: options.submit.tags.clone().map(|tags| v1::Tags { tags }),
                keep_absent: options.submit.keep_absent,
                clear_parameters: options.submit.clear_parameters.clone(),
                refresh: options.refresh,
                replace: options.replace.clone(),
                template_link: options.template_link.clone(),
                stored_source: options.stored_source,
                ..Default::default()
            },
            adopted: if options.submit.adopt {
                adopted(plan)
            } else {
                Vec::new()
            },
            directory: ctx
                .local_state
                .other_directory()
                .map(|path| path.display().to_string()),
            template: Some((&submission.document).into()),
            environments: submission.environments.iter().map(Into::into).collect(),
            files: submission.files.iter().map(Into::into).collect(),
            ..Self::default()
        }
    }

    /// Rebuilds the request from which a template's plan was computed. Returns `None` if the plan
    /// is for a Terraform configuration.
    pub(crate) fn template_request(&self) -> Option<PlanRequest> {
        let (template, header) = (self.template.as_ref()?, self.header.clone());
        let stack = StackName::within(&header.namespace, &header.name);
        let mut submission = Submission::new(header.verb(), stack, template.into());
        submission.environments = self.environments.iter().map(Into::into).collect();
        submission.files = self.files.iter().map(Into::into).collect();
        let parameters = header.parameters.into_iter();
        submission.parameters = parameters.map(|it| (it.name, it.value)).collect();
        submission.options = header.options.unwrap_or_default();
        submission.plan_id = header.plan_id;
        let imports = header.imports.into_iter();
        let mut options = PlanOptions::from(SubmitOptions {
            imports: imports.map(|it| (it.resource, it.physical_id)).collect(),
            adopt: header.adopt,
            tags: header.tags.map(|it| it.tags),
            keep_absent: header.keep_absent,
            clear_parameters: header.clear_parameters,
            ..SubmitOptions::default()
        });
        options.refresh = header.refresh;
        options.replace = header.replace;
        options.template_link = header.template_link;
        options.stored_source = header.stored_source;
        Some(PlanRequest::new(submission, options))
    }

    pub(super) fn of_configuration(
        cluster_id: String,
        request: &ConfigurationRequest,
        plan: &ConfigurationPlan,
    ) -> Self {
        let mut header = request.header.clone();
        // Applying renders nothing, and a request for the JSON form would force a full plan.
        if let Some(settings) = &mut header.configuration {
            (settings.extra_documents, settings.allows_partial_json) = (Vec::new(), false);
            settings.forget_caller_values();
        }
        header.downstream = None;
        // A plan in Terraform's JSON format contains secrets, and `anneal apply FILE` would print
        // them. Save a one-line summary as the plan's text instead.
        let text = if (header.configuration.iter()).any(|it| it.terraform_json) {
            format!("Plan: {}.\n", plan.summary.changes).into()
        } else {
            plan.document.clone()
        };
        Self {
            cluster_id,
            header,
            show_json: plan.show_json.clone(),
            sensitive_text: plan.sensitive_text.clone(),
            messages: plan.messages.clone(),
            files: request.files.iter().map(Into::into).collect(),
            terraform_state: request.terraform_state.as_ref().map(Into::into),
            summary: Some(plan.summary.clone()),
            text,
            record: plan.record.clone(),
            saved_ms: (UNIX_EPOCH.elapsed().ok())
                .and_then(|time| (time.as_millis() + 1).try_into().ok())
                .unwrap_or_default(),
            resources: Vec::from_iter(plan.resources.iter().map(|it| v1::PreviewResource {
                name: it.name.clone(),
                action: it.action.clone(),
                delete_replaced: it.delete_replaced,
                ..Default::default()
            })),
            ..Self::default()
        }
    }

    /// Returns the state whose objects the plan would create a second time.
    pub(crate) fn state_at_risk(&self) -> Option<UnusedState> {
        // Earlier releases have stored only the description, so these words are part of the format.
        const RELEASED_LOCAL_STATE: &str = "the local state in .anneal";
        let description = self.unused_state.clone()?;
        let is_local = (self.is_unused_state_local)
            .unwrap_or_else(|| description.starts_with(RELEASED_LOCAL_STATE));
        Some(UnusedState {
            description,
            is_local,
        })
    }

    pub(crate) fn set_state_at_risk(&mut self, state: Option<UnusedState>) {
        self.is_unused_state_local = state.as_ref().map(|state| state.is_local);
        self.unused_state = state.map(|state| state.description);
    }

    /// Removes and returns the addresses of the deferred blocks, so that the apply plans none.
    pub(crate) fn take_deferred(&mut self) -> Vec<String> {
        std::mem::take(&mut self.summary.get_or_insert_default().deferred)
    }

    /// Returns the request for a review of a configuration's plan.
    pub(crate) fn review_request(
        &self,
        credentials: Option<v1::PassedCredentials>,
    ) -> v1::CreateReviewRequest {
        let mut request = self.configuration().0;
        request.credentials = credentials;
        BackendPrecondition::attach_to_review(&self.backend_precondition, &mut request.header);
        v1::CreateReviewRequest {
            ephemeral_variables: self.ephemeral_variables.clone(),
            ..request.review_request()
        }
    }

    pub fn configuration(&self) -> (ConfigurationRequest, ConfigurationPlan) {
        let mut request = ConfigurationRequest::new(&StackName::new(""), Default::default());
        request.header = self.header.clone();
        request.files = self.files.iter().map(Into::into).collect();
        request.terraform_state = self.terraform_state.as_ref().map(Into::into);
        let mut plan = ConfigurationPlan::default();
        plan.summary = self.summary.clone().unwrap_or_default();
        (plan.document, plan.record) = (self.text.clone(), self.record.clone());
        plan.resources.clone_from(&self.resources);
        plan.sensitive_text = self.sensitive_text.clone();
        (request, plan)
    }
}
