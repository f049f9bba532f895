//! Saved plans of configurations. The file has the same envelope as the plan of a template.

use std::path::{Path, PathBuf};

use anneal_client::{ConfigurationPlan, ConfigurationRequest, StackName, v1};
use bytes::Bytes;
use prost::Message;

use super::change::{Change, has_setting};
use crate::command::plan::file::{self, Document};
use crate::exit::Outcome;

const FORMAT: &str = "configuration-1";

/// A reviewed plan and its inputs, bound to the cluster that computed the plan.
pub(super) struct SavedPlan {
    pub(super) cluster_id: String,
    pub(super) request: ConfigurationRequest,
    pub(super) plan: ConfigurationPlan,
    /// The directory of the local state. `None` for a plan of a cluster.
    pub(super) directory: Option<PathBuf>,
    /// Describes another state whose objects the plan would duplicate.
    pub(super) unused_state: Option<String>,
    /// The variables whose values are not saved.
    pub(super) ephemeral_variables: Vec<String>,
}

/// The body of a plan file. Field numbers are part of the format.
#[derive(Message)]
struct Contents {
    #[prost(string, tag = "1")]
    cluster_id: String,
    #[prost(message, required, tag = "2")]
    header: v1::SubmitHeader,
    #[prost(message, repeated, tag = "3")]
    files: Vec<Document>,
    #[prost(message, optional, tag = "4")]
    terraform_state: Option<Document>,
    #[prost(message, required, tag = "5")]
    summary: v1::PreviewSummary,
    #[prost(bytes = "bytes", tag = "6")]
    text: Bytes,
    #[prost(bytes = "bytes", tag = "7")]
    record: Bytes,
    #[prost(string, optional, tag = "8")]
    unused_state: Option<String>,
    #[prost(string, repeated, tag = "9")]
    ephemeral_variables: Vec<String>,
}

/// Returns `true` if `path` is the saved plan of a configuration.
pub(in crate::command::plan) fn is_saved_plan(path: &Path) -> bool {
    file::starts_with(path, &format!("{}{FORMAT}\n", file::MAGIC))
}

pub(super) fn write(
    path: &Path,
    cluster_id: &str,
    change: &Change,
    plan: &ConfigurationPlan,
) -> Outcome {
    let (request, summary) = (&change.request, &plan.summary);
    // The JSON shows secrets, so `apply` must not print it.
    let text = match has_setting(request, |it| it.terraform_json) {
        true => Bytes::from(format!(
            "Plan: {} to add, {} to change, {} to destroy.\n",
            summary.create + summary.replace,
            summary.update,
            summary.delete + summary.replace
        )),
        false => plan.document.clone(),
    };
    let mut contents = Contents {
        cluster_id: cluster_id.to_owned(),
        header: request.header.clone(),
        files: request.files.iter().map(Into::into).collect(),
        terraform_state: request.terraform_state.as_ref().map(Into::into),
        summary: summary.clone(),
        text,
        record: plan.record.clone(),
        unused_state: change.unused_state().map(str::to_owned),
        ephemeral_variables: Vec::new(),
    };
    if let (Some(settings), Some(storable)) = (
        &mut contents.header.configuration,
        change.storable_variables.clone(),
    ) {
        settings.variables = vec![storable.source];
        contents.ephemeral_variables = storable.ephemeral;
    }
    file::write_message(path, FORMAT, &contents)
}

pub(super) fn read(path: &Path) -> Outcome<SavedPlan> {
    let contents: Contents = file::read_message(path, FORMAT)?;
    let settings = contents.header.configuration.as_ref();
    let local = settings.filter(|it| !it.local_directory.is_empty());
    let directory = local.map(|it| Path::new(&it.local_directory).join(&it.root));
    let mut request = ConfigurationRequest::new(&StackName::new(""), Default::default());
    request.header = contents.header;
    request.files = contents.files.into_iter().map(Into::into).collect();
    request.terraform_state = contents.terraform_state.map(Into::into);
    let mut plan = ConfigurationPlan::default();
    plan.summary = contents.summary;
    plan.document = contents.text;
    plan.record = contents.record;
    Ok(SavedPlan {
        cluster_id: contents.cluster_id,
        request,
        plan,
        directory,
        unused_state: contents.unused_state,
        ephemeral_variables: contents.ephemeral_variables,
    })
}
