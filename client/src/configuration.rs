//! Client methods that plan and apply a Terraform configuration.

use anneal_proto::passed::DOCUMENT;
use anneal_proto::v1::{self, plan_document, preview_item::Item, text_part::Kind};
use bytes::Bytes;
use prost::Message as _;

use crate::{
    Client, Error, RequestId, StackName, Text,
    stacks::{stacks_stub, stream_error},
    submission::whole_parts,
};

/// A Terraform configuration and its inputs.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct ConfigurationRequest {
    /// The stack's name and options, and the settings for the Terraform configuration. The request
    /// id, the author and the plan id are filled in automatically when the request is sent.
    pub header: v1::SubmitHeader,
    /// The files, named by their paths relative to a common top directory.
    pub files: Vec<Text>,
    /// A Terraform state file whose objects are imported.
    pub terraform_state: Option<Text>,
    /// The credentials with which the providers run, instead of the cluster's. They are sent only
    /// over TLS or to a loopback address, and are never stored.
    pub credentials: Option<v1::PassedCredentials>,
}

/// The plan for a [`ConfigurationRequest`].
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct ConfigurationPlan {
    /// The change counts, the warnings and the plan id.
    pub summary: v1::PreviewSummary,
    /// The resources that the plan changes, and those that have drifted. Secrets are masked.
    pub resources: Vec<v1::PreviewResource>,
    /// The plan as text or, with [`v1::Configuration::terraform_json`], as Terraform's JSON.
    pub document: Bytes,
    /// Opaque data that is needed to apply the plan. May contain secrets.
    pub record: Bytes,
    /// The plan as `tofu show -json` prints it, with secrets. Empty unless the member returned
    /// this form for [`v1::Configuration::extra_documents`].
    pub show_json: Bytes,
    /// The messages of `tofu plan -json`, as a JSON array. Requested like [`Self::show_json`].
    pub messages: Bytes,
    /// The archives that the plan has written. Requested like [`Self::show_json`].
    pub files: v1::GeneratedFilesReply,
    /// The plan as text, with its sensitive values. Requested like [`Self::show_json`], and empty
    /// unless the caller is an operator.
    pub sensitive_text: Bytes,
    /// The result of a request with [`v1::Configuration::generates_config`].
    pub generated_config: Bytes,
}

impl ConfigurationRequest {
    /// Creates a request, without files, that creates or updates `stack`.
    pub fn new(stack: &StackName, configuration: v1::Configuration) -> Self {
        Self {
            header: v1::SubmitHeader {
                namespace: stack.namespace.clone(),
                name: stack.name.clone(),
                verb: v1::Verb::Up.into(),
                configuration: Some(configuration),
                ..Default::default()
            },
            files: Vec::new(),
            terraform_state: None,
            credentials: None,
        }
    }

    /// Returns the name of the stack.
    pub fn stack(&self) -> StackName {
        StackName::within(&self.header.namespace, &self.header.name)
    }

    fn header(&self, request_id: &RequestId, by: &str) -> v1::SubmitHeader {
        v1::SubmitHeader {
            request_id: request_id.to_string(),
            by: by.to_owned(),
            ..self.header.clone()
        }
    }

    pub(crate) fn documents(&self) -> Vec<(Kind, Text)> {
        let files = self.files.iter().map(|file| (Kind::File, file.clone()));
        let state = self.terraform_state.clone();
        let state = state.map(|state| (Kind::TerraformState, state));
        let credentials = self.credentials.iter().map(|it| it.encode_to_vec());
        let credentials = credentials.map(|data| (Kind::Environment, Text::new(DOCUMENT, data)));
        credentials.chain(files).chain(state).collect()
    }
}

impl Client {
    /// Plans a Terraform configuration. The client's call timeout does not apply.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::preview`].
    pub async fn plan_configuration(
        &self,
        request: &ConfigurationRequest,
    ) -> Result<ConfigurationPlan, Error> {
        let header = request.header(&RequestId::fresh(), &self.by);
        self.preview_configuration(header, request.documents())
            .await
    }

    /// Returns the complete [`ConfigurationPlan::show_json`] of a `plan` that has only a
    /// [partial](v1::PreviewSummary::is_json_partial) one. The cluster repeats the plan in full.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the plan is stale, or else the errors of [`Client::preview`].
    pub async fn complete_plan_json(
        &self,
        request: &ConfigurationRequest,
        plan: &ConfigurationPlan,
    ) -> Result<Bytes, Error> {
        let mut header = request.header(&RequestId::fresh(), &self.by);
        let settings = header.configuration.get_or_insert_default();
        (settings.allows_partial_json, settings.repeats_plan) = (false, true);
        settings.extra_documents = vec![plan_document::Kind::ShowJson.into()];
        let mut documents = request.documents();
        documents.push((Kind::PlanRecord, Text::new("plan", plan.record.clone())));
        let repeated = self.preview_configuration(header, documents).await?;
        if repeated.summary.plan_id != plan.summary.plan_id || repeated.show_json.is_empty() {
            let message = "the cluster did not repeat the plan: plan again";
            return Err(stream_error(&tonic::Status::failed_precondition(message)));
        }
        Ok(repeated.show_json)
    }

    async fn preview_configuration(
        &self,
        header: v1::SubmitHeader,
        documents: Vec<(Kind, Text)>,
    ) -> Result<ConfigurationPlan, Error> {
        let header = self.annotate(header);
        let send = |documents| self.send_preview(&header, documents);
        let mut preview = self.upload(&header, whole_parts(documents), send).await?;
        let (mut resources, mut document, mut record) = (Vec::new(), Vec::new(), Vec::new());
        let (mut show_json, mut messages, mut files) = (Vec::new(), Vec::new(), Vec::new());
        let mut sensitive_text = Vec::new();
        let mut generated_config = Vec::new();
        while let Some(item) = (preview.items.message().await).map_err(|it| stream_error(&it))? {
            let part = match item.item {
                Some(Item::Document(part)) => part,
                Some(Item::Resource(resource)) => {
                    resources.push(resource);
                    continue;
                }
                _ => continue,
            };
            match part.kind() {
                plan_document::Kind::Text | plan_document::Kind::TerraformJson => {
                    document.extend_from_slice(&part.data);
                }
                plan_document::Kind::Record => record.extend_from_slice(&part.data),
                plan_document::Kind::ShowJson => show_json.extend_from_slice(&part.data),
                plan_document::Kind::Messages => messages.extend_from_slice(&part.data),
                plan_document::Kind::Files => files.extend_from_slice(&part.data),
                plan_document::Kind::SensitiveText => sensitive_text.extend_from_slice(&part.data),
                plan_document::Kind::GeneratedConfig => {
                    generated_config.extend_from_slice(&part.data)
                }
                // A newer member may send a form that this client did not request.
                _ => {}
            }
        }
        Ok(ConfigurationPlan {
            summary: preview.summary,
            resources,
            document: document.into(),
            record: record.into(),
            show_json: show_json.into(),
            messages: messages.into(),
            sensitive_text: sensitive_text.into(),
            generated_config: generated_config.into(),
            files: v1::GeneratedFilesReply::decode(Bytes::from(files))
                .map_err(|error| stream_error(&tonic::Status::internal(error.to_string())))?,
        })
    }

    /// Applies the `plan` that [`Client::plan_configuration`] returned for `request`. Returns when
    /// the change is committed.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::apply`].
    pub async fn apply_configuration(
        &self,
        request_id: &RequestId,
        request: &ConfigurationRequest,
        plan: &ConfigurationPlan,
    ) -> Result<v1::SubmitReply, Error> {
        let header = v1::SubmitHeader {
            plan_id: Some(plan.summary.plan_id.clone()),
            // A plan that has an id has used none of its sealed sources.
            seals_outputs: false,
            sealed_sources: Vec::new(),
            ..self.annotate(request.header(request_id, &self.by))
        };
        let mut documents = request.documents();
        documents.push((Kind::PlanRecord, Text::new("plan", plan.record.clone())));
        let send = |documents| self.send_submission(request_id, &header, documents);
        self.upload(&header, whole_parts(documents), send).await
    }

    /// Returns the files that a stack's `local_file`, `local_sensitive_file` and `archive_file` blocks
    /// have written on the cluster. Omits the content of the files with `known_digests`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] unless the caller may read the namespace's secrets.
    pub async fn generated_files(
        &self,
        stack: &StackName,
        known_digests: Vec<Bytes>,
    ) -> Result<v1::GeneratedFilesReply, Error> {
        let request = v1::GeneratedFilesRequest {
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
            known_digests,
        };
        let reply = self.read_unbounded(|connection| {
            let mut stub = stacks_stub(connection).max_decoding_message_size(usize::MAX);
            let request = request.clone();
            async move { stub.generated_files(request).await }
        });
        Ok(reply.await?.into_inner())
    }

    /// Returns what the stack's Terraform providers have logged since the last call with the same
    /// `reader`. Call this before a plan or an apply, and then every few seconds.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] unless the caller is an operator of the namespace.
    pub async fn provider_logs(
        &self,
        request: &v1::ProviderLogsRequest,
    ) -> Result<v1::ProviderLogsReply, Error> {
        self.read(|connection| {
            let mut stub = stacks_stub(connection).max_decoding_message_size(usize::MAX);
            let request = request.clone();
            async move { stub.provider_logs(request).await }
        })
        .await
    }

    /// Says of each of at most 1,000 stacks whether a plan with the given inputs is needless.
    ///
    /// # Errors
    ///
    /// Returns an error if the request names too many stacks, or no member is reachable.
    pub async fn compare_inputs(
        &self,
        request: &v1::CompareInputsRequest,
    ) -> Result<v1::CompareInputsReply, Error> {
        self.read(|connection| {
            let request = request.clone();
            async move { stacks_stub(connection).compare_inputs(request).await }
        })
        .await
    }

    /// Fails unless passed credentials can be sent without crossing a network in plain text.
    pub(crate) fn require_private_connection(&self) -> Result<(), Error> {
        let Some(address) = self.caller.exposed_endpoint() else {
            return Ok(());
        };
        Err(stream_error(&tonic::Status::failed_precondition(format!(
            "credentials are passed only over TLS or to a loopback address, not to {address}; pass \
             --tls-ca to enable TLS"
        ))))
    }
}
