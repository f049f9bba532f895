//! The `Issuer` service: the URL and the keys with which the cluster signs tokens.
//!
//! Every response comes from [`describe`], which reads only the public half of a key.

use anneal_changes::submission::{SubmitError, request_id};
use anneal_issuer::{
    discovery::Document,
    keys::{self, IssuerError},
    lifecycle::{self, KeyState, RotationError},
    settings::Settings,
};
use anneal_policy::Policy;
use anneal_proto::v1::{
    self, StoredIssuer, StoredIssuerKey, issuer_client::IssuerClient, issuer_server::Issuer,
};
use anneal_statemachine::{
    StateMachine,
    command::CommandKind,
    record::{RecordAudit, RecordKind},
};
use anneal_telemetry::clock::now_ms;
use tonic::{Code, Request, Response, Status};

use super::{
    Api,
    forward::{CallRoute, on_leader, route_call},
    reads::begin_read,
};
use crate::{
    access::permit::authorize,
    status::{status, to_status},
};

/// Maximum number of namespaces that a warning names.
const MAX_NAMED_NAMESPACES: usize = 10;

/// The result of a request, before it is committed.
struct Change {
    /// `None` turns the issuer off.
    issuer: Option<StoredIssuer>,
    /// The action and its target in the audit log.
    action: &'static str,
    target: String,
    warnings: Vec<String>,
}

// `Enable` and `Rotate` are forwarded without a timeout, because generating a key takes a random
// time, which is long on a busy leader.
#[tonic::async_trait]
impl Issuer for Api {
    async fn enable(
        &self,
        request: Request<v1::EnableIssuerRequest>,
    ) -> Result<Response<v1::IssuerInfo>, Status> {
        let message = on_leader!(self, request, IssuerClient, enable, forward_without_timeout);
        self.change_issuer(&message.request_id, |it| self.enable_issuer(it, &message))
            .await
    }

    async fn disable(
        &self,
        request: Request<v1::ChangeIssuerRequest>,
    ) -> Result<Response<v1::IssuerInfo>, Status> {
        let message = on_leader!(self, request, IssuerClient, disable);
        self.change_issuer(&message.request_id, |it| self.disable_issuer(it))
            .await
    }

    async fn rotate(
        &self,
        request: Request<v1::ChangeIssuerRequest>,
    ) -> Result<Response<v1::IssuerInfo>, Status> {
        let message = on_leader!(self, request, IssuerClient, rotate, forward_without_timeout);
        self.change_issuer(&message.request_id, |it| self.rotate_issuer_key(it))
            .await
    }

    async fn activate(
        &self,
        request: Request<v1::ChangeIssuerRequest>,
    ) -> Result<Response<v1::IssuerInfo>, Status> {
        let message = on_leader!(self, request, IssuerClient, activate);
        self.change_issuer(&message.request_id, activate_key).await
    }

    async fn get(
        &self,
        request: Request<v1::GetIssuerRequest>,
    ) -> Result<Response<v1::IssuerInfo>, Status> {
        authorize(request)?;
        begin_read(&self.replica, false).await?;
        Ok(Response::new(self.replica.read(describe)?))
    }
}

type Current = Result<StoredIssuer, IssuerError>;

impl Api {
    /// Commits the change that `decide` makes to the current issuer, unless the request has already
    /// been executed. The `index` of the response is 0 if the request changes nothing.
    async fn change_issuer<Decision: Future<Output = Result<Change, Status>>>(
        &self,
        request: &str,
        decide: impl FnOnce(Current) -> Decision,
    ) -> Result<Response<v1::IssuerInfo>, Status> {
        let request = request_id(request).map_err(to_status)?;
        begin_read(&self.replica, false).await?;
        // Read the record before looking for an earlier execution. If that execution commits in
        // between, the state machine recognizes the request id.
        let (current, version) = self.replica.read(|state| {
            let current = keys::stored(state).map(|(issuer, _)| issuer);
            (current, keys::version(state))
        });
        if let Some(original) = self.submitter.accepted_request(request) {
            return self.issuer_response(original.index, Vec::new());
        }
        let change = decide(current.clone()).await?;
        if change.issuer.as_ref().ok_or(&IssuerError::Disabled) == current.as_ref() {
            return self.issuer_response(0, change.warnings);
        }
        let command = CommandKind::WriteRecords {
            request: Some(request),
            writes: vec![keys::write(change.issuer.as_ref(), version)],
            audit: Some(RecordAudit {
                action: change.action.into(),
                target: change.target.into(),
                ..RecordAudit::default()
            }),
        };
        let committed = self.submitter.commit_accepted(command).await;
        self.issuer_response(committed.map_err(to_status)?.index, change.warnings)
    }

    fn issuer_response(
        &self,
        index: u64,
        warnings: Vec<String>,
    ) -> Result<Response<v1::IssuerInfo>, Status> {
        Ok(Response::new(v1::IssuerInfo {
            index,
            warnings,
            ..self.replica.read(describe)?
        }))
    }

    async fn enable_issuer(
        &self,
        current: Current,
        request: &v1::EnableIssuerRequest,
    ) -> Result<Change, Status> {
        let settings = Settings::new(&request.url, request.token_lifetime_ms)
            .map_err(|error| to_status(SubmitError::Argument(error.to_string())))?;
        let url = settings.url();
        let mut warnings = Vec::new();
        if url != request.url {
            warnings.push(format!(
                "the issuer's URL is {url}: give other systems exactly this spelling"
            ));
        }
        let issuer = match current {
            Ok(issuer) => {
                if issuer.url != url {
                    warnings.push(format!(
                        "the URL was {}: systems that trust that URL reject the new tokens until \
                         they trust {url}",
                        issuer.url
                    ));
                }
                lifecycle::configure(issuer, &settings, now_ms())
            }
            Err(IssuerError::Disabled) => {
                warnings.extend(self.replica.read(warn_about_unrestricted_namespaces));
                lifecycle::enable(&settings, self.new_key().await?)
            }
            Err(error) => return Err(issuer_status(error)),
        };
        Ok(Change {
            issuer: Some(issuer),
            action: "enable_issuer",
            target: url.to_owned(),
            warnings,
        })
    }

    /// Also removes a corrupt record.
    async fn disable_issuer(&self, current: Current) -> Result<Change, Status> {
        Ok(Change {
            issuer: None,
            action: "disable_issuer",
            target: current.map(|issuer| issuer.url).unwrap_or_default(),
            warnings: Vec::from_iter(self.replica.read(warn_about_rules)),
        })
    }

    async fn rotate_issuer_key(&self, current: Current) -> Result<Change, Status> {
        let issuer = current.map_err(issuer_status)?;
        let key = self.new_key().await?;
        let waiting = issuer.next.iter().map(|next| {
            let id = &next.id;
            format!("no key was added, because {id} has not been activated yet")
        });
        Ok(Change {
            action: "rotate_issuer_key",
            target: key.id.clone(),
            warnings: waiting.collect(),
            issuer: Some(lifecycle::rotate(issuer, key, now_ms()).map_err(rotation_status)?),
        })
    }

    async fn new_key(&self) -> Result<StoredIssuerKey, Status> {
        self.require_encryption("a signing key").await?;
        let failed = |cause: &dyn std::error::Error| {
            let message = format!("cannot generate a signing key: {cause}");
            to_status(SubmitError::Internal(message))
        };
        let key = tokio::task::spawn_blocking(|| keys::generate(now_ms())).await;
        key.map_err(|error| failed(&error))?
            .map_err(|error| failed(&error))
    }
}

async fn activate_key(current: Current) -> Result<Change, Status> {
    let issuer = current.map_err(issuer_status)?;
    Ok(Change {
        action: "activate_issuer_key",
        target: (issuer.next.as_ref()).map_or_else(String::new, |key| key.id.clone()),
        warnings: Vec::new(),
        issuer: Some(lifecycle::activate(issuer, now_ms()).map_err(rotation_status)?),
    })
}

fn describe(state: &StateMachine) -> Result<v1::IssuerInfo, Status> {
    let issuer = match keys::stored(state) {
        Ok((issuer, _)) => issuer,
        Err(IssuerError::Disabled) => return Ok(v1::IssuerInfo::default()),
        Err(error) => return Err(issuer_status(error)),
    };
    let now_ms = now_ms();
    let keys = lifecycle::published(&issuer, now_ms).map(|(state, key)| v1::IssuerKey {
        id: key.id.clone(),
        state: state.name().to_owned(),
        created_ms: key.created_ms,
        published_until_ms: match state {
            KeyState::Retired => key.published_until_ms,
            KeyState::Active | KeyState::Next => 0,
        },
    });
    Ok(v1::IssuerInfo {
        url: issuer.url.clone(),
        token_lifetime_ms: issuer.token_lifetime_ms,
        keys: keys.collect(),
        discovery_document: Document::Configuration.render(&issuer, now_ms),
        key_set: Document::KeySet.render(&issuer, now_ms),
        ..Default::default()
    })
}

/// Returns a warning if a new namespace would run its programs as the member's own Unix user.
fn warn_about_unrestricted_namespaces(state: &StateMachine) -> Option<String> {
    Policy::own(state, Policy::DEFAULT).is_none().then(|| {
        "programs in a namespace without a policy can read the signing key; if teams share the \
         cluster, run `anneal namespace set --default --preset restricted`"
            .to_owned()
    })
}

/// Returns a warning if runs depend on the issuer.
fn warn_about_rules(state: &StateMachine) -> Option<String> {
    let records = state.records(RecordKind::CredentialRules, None);
    let mut namespaces = records
        .filter(|(_, record)| !record.value.is_empty())
        .map(|(key, _)| &*key.namespace);
    let named = Vec::from_iter(namespaces.by_ref().take(MAX_NAMED_NAMESPACES));
    if named.is_empty() {
        return None;
    }
    let more = match namespaces.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!(
        "runs that need a token fail until you enable the issuer again. These namespaces have \
         credential rules: {}{more}",
        named.join(", ")
    ))
}

fn issuer_status(error: IssuerError) -> Status {
    let message = error.to_string();
    match error {
        IssuerError::Disabled => status(Code::FailedPrecondition, "issuer_disabled", &message),
        _ => to_status(SubmitError::Internal(message)),
    }
}

fn rotation_status(error: RotationError) -> Status {
    let reason = match error {
        RotationError::NoNextKey => "no_next_key",
        RotationError::TooManyKeys => "too_many_keys",
    };
    status(Code::FailedPrecondition, reason, &error.to_string())
}
