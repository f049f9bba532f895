//! Assembles the submission of a Terraform configuration.

use std::{collections::BTreeMap, sync::Arc};

use anneal_proto::v1::{self, text_part::Kind};
use bytes::Bytes;
use prost::Message as _;

use super::{Claim, ExportedState, PartialFile, ReceivedSubmission, SubmitError, SubmittedFile};

pub(super) fn assemble(
    header: v1::SubmitHeader,
    texts: Vec<PartialFile>,
    memory: Claim,
) -> Result<ReceivedSubmission, SubmitError> {
    check_header(&header)?;
    let (mut record, mut terraform_state, mut files) = (None, None, BTreeMap::new());
    let (mut stored_digests, mut credentials) = (BTreeMap::new(), None);
    for text in texts {
        let (kind, digest) = (text.kind, text.stored_digest.clone());
        let SubmittedFile { name, data } = text.into_file();
        match kind {
            Kind::File => {
                stored_digests.insert(name.clone(), digest);
                files.insert(name, Arc::from(&*data));
            }
            // Release 0.5.0 sends this empty document, and its stored reviews may contain it.
            Kind::VersionGuard => {}
            Kind::Environment if credentials.is_none() => credentials = Some(decode(data)?),
            Kind::PlanRecord if record.is_none() => record = Some(data),
            Kind::TerraformState if terraform_state.is_none() => terraform_state = Some(data),
            _ => {
                return Err(SubmitError::Argument(format!(
                    "unexpected `{name}`: a Terraform submission can contain only the \
                     configuration's files, its credentials, one saved plan and one state file"
                )));
            }
        }
    }
    stored_digests.retain(|_, digest| !digest.is_empty());
    Ok(ReceivedSubmission {
        header,
        document: SubmittedFile {
            name: String::new(),
            data: record.unwrap_or_else(Bytes::new),
        },
        environments: Vec::new(),
        files,
        stored_digests,
        credentials: credentials.flatten(),
        requested_by: String::new(),
        memory,
        is_export: false,
        exported: ExportedState {
            terraform_state,
            ..ExportedState::default()
        },
    })
}

/// Returns `None` for an empty document, which release 0.5.0 sends along with some options.
/// Drops the decoder's error, which may quote a value.
pub(super) fn decode(data: Bytes) -> Result<Option<v1::PassedCredentials>, SubmitError> {
    let credentials = v1::PassedCredentials::decode(data).map_err(|_| {
        let message = "the environment of a Terraform configuration must be `PassedCredentials`";
        SubmitError::Argument(message.to_owned())
    })?;
    credentials.check().map_err(SubmitError::Argument)?;
    Ok((credentials != v1::PassedCredentials::default()).then_some(credentials))
}

/// Rejects the fields that apply only to templates.
fn check_header(header: &v1::SubmitHeader) -> Result<(), SubmitError> {
    let verb = header.verb();
    let fields = [
        (
            "this verb",
            !matches!(verb, v1::Verb::Up | v1::Verb::Create | v1::Verb::Update),
        ),
        ("`parameters`", !header.parameters.is_empty()),
        ("`imports`", !header.imports.is_empty()),
        ("`adopt`", header.adopt),
        ("`keep_absent`", header.keep_absent),
        ("`nested_update`", header.nested_update.is_some()),
        ("`to_revision`", header.to_revision.is_some()),
        ("delegated credentials", !header.delegated.is_empty()),
    ];
    match fields.into_iter().find(|(_, is_set)| *is_set) {
        Some((field, _)) => Err(SubmitError::Argument(format!(
            "{field} cannot be used with a Terraform configuration"
        ))),
        None => Ok(()),
    }
}
