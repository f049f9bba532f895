//! The `IssuedCredentials` service: how the stacks of a namespace use the cluster's tokens.

mod warnings;

use anneal_changes::submission::{SubmitError, namespace, request_id};
use anneal_issuer::keys::{self, IssuerError};
use anneal_issuer::rules::{InvalidRule, RECORD_NAME, RuleSet};
use anneal_proto::v1::{
    self, issued_credentials_client::IssuedCredentialsClient,
    issued_credentials_server::IssuedCredentials,
};
use anneal_resource::credentials::{RULES_MARKER, renew_marker};
use anneal_statemachine::{
    command::CommandKind,
    record::{RecordAudit, RecordKey, RecordKind, RecordWrite},
};
use tonic::{Code, Request, Response, Status};

use self::warnings::NamespaceFacts;
use super::{
    Api,
    forward::{CallRoute, on_leader, route_call},
    reads::begin_read,
};
use crate::{
    access::permit::authorize,
    status::{status, to_status},
};

/// A change of the rule that has `name` and `stacks`.
struct RuleEdit<'a> {
    name: &'a str,
    stacks: &'a str,
    /// `None` removes the rule.
    rule: Option<&'a v1::CredentialRule>,
}

#[tonic::async_trait]
impl IssuedCredentials for Api {
    async fn set(
        &self,
        request: Request<v1::SetCredentialRuleRequest>,
    ) -> Result<Response<v1::CredentialRules>, Status> {
        let given = request.get_ref();
        self.check_may_configure(&request, &given.namespace).await?;
        let message = on_leader!(self, request, IssuedCredentialsClient, set);
        let rule = message.rule.unwrap_or_default();
        let edit = RuleEdit {
            name: &rule.name,
            stacks: &rule.stacks,
            rule: Some(&rule),
        };
        self.edit_rules(&message.request_id, &message.namespace, edit)
            .await
    }

    async fn unset(
        &self,
        request: Request<v1::UnsetCredentialRuleRequest>,
    ) -> Result<Response<v1::CredentialRules>, Status> {
        let message = on_leader!(self, request, IssuedCredentialsClient, unset);
        let edit = RuleEdit {
            name: &message.name,
            stacks: &message.stacks,
            rule: None,
        };
        self.edit_rules(&message.request_id, &message.namespace, edit)
            .await
    }

    async fn list(
        &self,
        request: Request<v1::ListCredentialRulesRequest>,
    ) -> Result<Response<v1::CredentialRules>, Status> {
        let message = authorize(request)?;
        let namespace = namespace(&message.namespace).map_err(to_status)?;
        begin_read(&self.replica, false).await?;
        let (rules, _) = self.stored_rules(namespace)?;
        let facts = (self.replica).read(|state| NamespaceFacts::read(state, namespace));
        let hidden = rules.rules().iter();
        let warnings = hidden.filter_map(|rule| facts.hidden_secrets(rule));
        Ok(self.rules_reply(&rules, 0, warnings.collect()))
    }
}

impl Api {
    /// Must be called on the leader.
    async fn edit_rules(
        &self,
        request: &str,
        given_namespace: &str,
        edit: RuleEdit<'_>,
    ) -> Result<Response<v1::CredentialRules>, Status> {
        let request = request_id(request).map_err(to_status)?;
        let namespace = namespace(given_namespace).map_err(to_status)?;
        // All rules share a record, so concurrent edits of different rules would reject each other.
        // The expected version still guards against an edit on another leader.
        let _turn = self.rule_edits.lock().await;
        begin_read(&self.replica, false).await?;
        let (before, version) = self.stored_rules(namespace)?;
        let facts = (self.replica).read(|state| NamespaceFacts::read(state, namespace));
        let of_rule = Vec::from_iter(edit.rule.into_iter().flat_map(|it| facts.of_rule(it)));
        // A repeated request must not undo what a later request has done.
        if let Some(original) = self.submitter.accepted_request(request) {
            return Ok(self.rules_reply(&before, original.index, of_rule));
        }
        let after = match edit.rule {
            Some(rule) => {
                self.require_issuer()?;
                before.with(rule.clone())
            }
            None => before.without(edit.name, edit.stacks),
        };
        let after = after.map_err(|error| refusal(&error))?;
        let mut warnings = facts.of_change(&before, &after);
        warnings.extend(of_rule);
        if after == before {
            return Ok(self.rules_reply(&after, 0, warnings));
        }
        let write = RecordWrite {
            key: RecordKey {
                kind: RecordKind::CredentialRules,
                namespace: namespace.into(),
                name: RECORD_NAME.into(),
            },
            value: after.encode().map(Into::into),
            expected_version: Some(version),
        };
        let action = match edit.rule {
            Some(_) => "set_credential_rule",
            None => "unset_credential_rule",
        };
        let committed = self.commit(CommandKind::WriteRecords {
            request: Some(request),
            writes: vec![write, renew_marker(namespace, RULES_MARKER)],
            audit: Some(RecordAudit {
                action: action.into(),
                namespace: namespace.into(),
                target: format!("{} for {}", edit.name, edit.stacks).into(),
                ..RecordAudit::default()
            }),
        });
        let index = committed.await?.into_inner().index;
        Ok(self.rules_reply(&after, index, warnings))
    }

    fn stored_rules(&self, namespace: &str) -> Result<(RuleSet, u64), Status> {
        let stored = self.replica.read(|state| RuleSet::stored(state, namespace));
        stored.map_err(|error| to_status(SubmitError::Internal(error.to_string())))
    }

    /// Without an issuer, a rule would only make the runs of its stacks fail.
    fn require_issuer(&self) -> Result<(), Status> {
        match self.replica.read(keys::stored) {
            Ok(_) => Ok(()),
            Err(error @ IssuerError::Disabled) => Err(status(
                Code::FailedPrecondition,
                "issuer_disabled",
                &error.to_string(),
            )),
            Err(error) => Err(to_status(SubmitError::Internal(error.to_string()))),
        }
    }

    /// `index` is 0 if the request has changed nothing.
    fn rules_reply(
        &self,
        rules: &RuleSet,
        index: u64,
        mut warnings: Vec<String>,
    ) -> Response<v1::CredentialRules> {
        let issuer = match self.replica.read(keys::stored) {
            Ok((issuer, _)) => issuer.url,
            Err(error) => {
                if !rules.rules().is_empty() {
                    warnings.push(format!("runs that need a token fail, because {error}"));
                }
                String::new()
            }
        };
        Response::new(v1::CredentialRules {
            rules: rules.rules().to_vec(),
            issuer,
            index,
            warnings,
        })
    }
}

fn refusal(error: &InvalidRule) -> Status {
    let message = error.to_string();
    match error {
        InvalidRule::TooLarge { .. } => status(Code::ResourceExhausted, "too_large", &message),
        _ => to_status(SubmitError::Argument(message)),
    }
}
