//! Replaces `SubmitHeader::stored_source` with the source of the stack's last apply.
//!
//! The result is an ordinary submission without that field, so a member to which the leader
//! delegates the plan does not read the source again.

use anneal_changes::configuration::source;
use anneal_changes::submission::{
    Language, ReceivedSubmission, StackReader as _, SubmitError, stored_parameters,
};
use anneal_definition::nested::is_internal_parameter;
use anneal_proto::v1;
use anneal_statemachine::outcome::Rejection;
use anneal_store::replica::Replica;
use tokio::task::spawn_blocking;
use tonic::Status;

use crate::{
    service::{Api, reads::begin_read},
    status::to_status,
};

/// The name by which `v1::Stack::operations` offers a plan from the stored source.
const OPERATION: &str = "apply_stored";

/// Returns [`OPERATION`] if `stack` can be planned from its stored source.
pub(in crate::service) fn stored_source_operation(
    replica: &Replica,
    stack: &v1::Stack,
    language: Language,
) -> Option<String> {
    let current = replica.stack(&stack.namespace, &stack.name)?;
    let has_source = matches!(language, Language::Template)
        || source::find(&stack.name, &current.options, true).is_ok();
    has_source.then(|| OPERATION.to_owned())
}

impl Api {
    pub(super) async fn expand_stored_source(
        &self,
        mut received: ReceivedSubmission,
    ) -> Result<ReceivedSubmission, Status> {
        begin_read(&self.replica, false).await?;
        check_request(&received).map_err(to_status)?;
        let header = &received.header;
        let has_inputs = !header.parameters.is_empty()
            || !header.clear_parameters.is_empty()
            || (header.configuration.iter())
                .any(|it| !it.variables.is_empty() || !it.state_edits.is_empty());
        if has_inputs {
            Self::check_stored_inputs(header, "further variables or edits of the state")?;
        }
        let replica = self.replica.clone();
        let expanded = spawn_blocking(move || {
            expand(&replica, &mut received).map(|has_secrets| (received, has_secrets))
        });
        let expanded = (expanded.await).map_err(|error| SubmitError::Internal(error.to_string()));
        let (received, has_secrets) = expanded.flatten().map_err(to_status)?;
        // A passed variable can point a provider, with its stored credentials, at another server.
        let passes_credentials = received.credentials.is_some()
            || (received.header.configuration.iter()).any(|it| it.passed.is_some());
        if has_secrets && passes_credentials {
            Self::check_stored_inputs(&received.header, "passed credentials")?;
        }
        // So can the planned output of another stack, whose value the caller chooses.
        if has_secrets && !received.header.planned_sources.is_empty() {
            Self::check_stored_inputs(&received.header, "planned outputs")?;
        }
        Ok(received)
    }

    /// Removes the ephemeral values from the `submission` of a review that uses the stored source,
    /// and returns the names of their variables. A client without the source cannot tell them apart.
    pub(in crate::service) async fn omit_ephemeral_variables(
        &self,
        namespace: &str,
        submission: &mut v1::SubmitWhole,
    ) -> Result<Vec<String>, Status> {
        let header = submission.header.get_or_insert_default();
        let settings = header.configuration.as_mut();
        let Some(settings) = settings.filter(|it| header.stored_source && !it.variables.is_empty())
        else {
            return Ok(Vec::new());
        };
        let (replica, stack) = (self.replica.clone(), header.name.clone());
        let namespace = namespace.to_owned();
        let names =
            spawn_blocking(move || source::ephemeral_variables(&replica, &namespace, &stack));
        let names = (names.await).map_err(|error| SubmitError::Internal(error.to_string()));
        let names = names.flatten().map_err(to_status)?;
        let is_file = |it: &v1::VariableSource| it.kind() == v1::variable_source::Kind::File;
        if !names.is_empty() && settings.variables.iter().any(is_file) {
            return Err(to_status(SubmitError::Argument(format!(
                "stack {} has ephemeral variables, which a review must not store: pass the \
                 variables with -var instead of -var-file",
                header.name
            ))));
        }
        settings.variables.retain(|it| !names.contains(&it.name));
        Ok(names)
    }
}

fn check_request(received: &ReceivedSubmission) -> Result<(), SubmitError> {
    let header = &received.header;
    let has_documents = match &header.configuration {
        // The document of a configuration is its saved plan.
        Some(settings) => {
            !settings.local_directory.is_empty()
                || settings.generated_config.is_some()
                || received.exported.terraform_state.is_some()
        }
        None => !received.document.data.is_empty() || !received.environments.is_empty(),
    };
    let message = if has_documents || !received.files.is_empty() || header.nested_update.is_some() {
        "a request for the stored source cannot include a template, an environment, files or a \
         state: leave them out, or plan them without --stored"
    } else if !matches!(header.verb(), v1::Verb::Up | v1::Verb::Update) {
        "a stored source can only update its stack: set `verb` to VERB_UPDATE"
    } else {
        return Ok(());
    };
    Err(SubmitError::Argument(message.to_owned()))
}

/// Returns whether the source has sensitive variables or hidden parameters. Blocks.
fn expand(replica: &Replica, received: &mut ReceivedSubmission) -> Result<bool, SubmitError> {
    let header = &mut received.header;
    let name = &header.name;
    let Some(current) = replica.stack(&header.namespace, name) else {
        let name = name.as_str().into();
        return Err(Rejection::StackNotFound { name }.into());
    };
    let language = Language::of_stack(replica, &current)?;
    let mismatch = match (language, &header.configuration) {
        (Language::Template, Some(_)) => Some(format!(
            "stack {name} is declared by a template: leave out `configuration` and the options \
             for Terraform"
        )),
        (Language::Configuration, None) => Some(format!(
            "stack {name} is declared by a Terraform configuration: set `configuration` in the \
             request header, and pass variables instead of parameters"
        )),
        _ => None,
    };
    if let Some(message) = mismatch {
        return Err(SubmitError::Argument(message));
    }
    header.stored_source = false;
    // The result looks like a new source, but has the author of the stored one.
    header.has_limited_author |= current.options.has_limited_author;
    header.set_verb(v1::Verb::Update);
    if header.configuration.is_none() {
        header.keep_absent = true;
        let parameters = stored_parameters(replica, &current)?;
        return Ok((parameters.iter()).any(|(name, it)| it.hidden && !is_internal_parameter(name)));
    }
    source::restore(replica, &current, received)
}

#[cfg(test)]
mod tests {
    use anneal_changes::submission::{Claim, SubmissionReceiver};
    use anneal_statemachine::{command::StackOptions, digest::Digest};
    use v1::text_part::Kind;

    use super::{super::split_into_chunks, *};

    fn check(is_configuration: bool, kind: Option<Kind>) -> Result<(), String> {
        let header = v1::SubmitHeader {
            name: "app".to_owned(),
            verb: v1::Verb::Update.into(),
            configuration: is_configuration.then(Default::default),
            stored_source: true,
            ..Default::default()
        };
        let text = kind.map(|kind| v1::TextPart {
            kind: kind.into(),
            name: "a".to_owned(),
            data: "a".into(),
            ..Default::default()
        });
        let whole = v1::SubmitWhole {
            header: Some(header),
            texts: Vec::from_iter(text),
        };
        let mut receiver = SubmissionReceiver::new(Default::default(), Claim::unbounded());
        split_into_chunks(whole).for_each(|chunk| receiver.push(chunk).unwrap());
        check_request(&receiver.finish().unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn stored_source_takes_no_documents() {
        for (is_configuration, kinds) in [
            (false, &[Kind::Template, Kind::Environment, Kind::File][..]),
            (true, &[Kind::File, Kind::TerraformState]),
        ] {
            assert_eq!(check(is_configuration, None), Ok(()));
            for kind in kinds {
                let error = check(is_configuration, Some(*kind)).unwrap_err();
                assert!(error.contains("cannot include"), "{error}");
            }
        }
        assert_eq!(check(true, Some(Kind::PlanRecord)), Ok(()));
    }

    #[test]
    fn stack_with_an_unchecked_backend_is_only_previewed() {
        let is_usable = |tag: &str, publishes_state, is_applicable| {
            let options = StackOptions {
                source: Some(Digest([1; 32])),
                tags: [tag.into()].into(),
                publishes_state,
                ..StackOptions::default()
            };
            source::find("app", &options, is_applicable).is_ok()
        };
        assert!(!is_usable("tf-imported=a:1", false, true));
        assert!(is_usable("tf-imported=a:1", false, false));
        assert!(is_usable("tf-imported=a:1", true, true));
        assert!(is_usable("tf-imported=a:1:file", false, true));
        assert!(is_usable("tf-imported=none", false, true));
    }
}
