//! Lists a stack's holds, checks the ids in the answers, and records the answers.

use anneal_client::v1::check_id_reply::Result as CheckResult;
use anneal_client::v1::resolve_request::Verdict as WireVerdict;
use anneal_client::{Error, ResourceName, StackName, v1};
use anneal_report::unresolved::Unresolved;

use super::answers::{Answer, Answerable, Verdict};
use crate::cluster::Cluster;

/// How the cluster is to read an object.
#[derive(Clone, Default)]
pub struct ReadOptions {
    pub credentials: Option<v1::PassedCredentials>,
    pub uses_cluster_credentials: bool,
    pub skips_read: bool,
}

/// The result of checking the id in an answer.
#[derive(Debug)]
pub enum Checked {
    /// The answer may be recorded. If the id could not be checked, a warning says so.
    Accepted {
        warnings: Vec<String>,
    },
    Refused {
        reason: String,
    },
}

/// The failure to record the answer for `address`, after `recorded` others.
pub struct RecordError {
    pub address: String,
    pub recorded: usize,
    /// Whether the answer has the id of a plugin's object that was not compared with others.
    pub needs_read: bool,
    pub cause: Error,
}

/// Lists the instances that take an answer, without reasons and candidates.
pub async fn answerable(client: &dyn Cluster, stack: &StackName) -> Result<Answerable, Error> {
    let mut answerable = Answerable::default();
    let mut pages = client.list_resources(stack);
    while let Some(page) = pages.next().await? {
        page.iter().for_each(|resource| answerable.add(resource));
    }
    Ok(answerable)
}

/// Adds the reasons and the candidates to `held`.
pub async fn describe(
    client: &dyn Cluster,
    stack: &StackName,
    held: &mut [Unresolved],
) -> Result<(), Error> {
    for instance in held {
        let events = client.list_events(stack, &instance.resource).await?;
        instance.describe(&events);
    }
    Ok(())
}

/// Checks the id in `answer`, if any. A mistyped id would leave the real object unmanaged, and even a
/// candidate's id need not be an import id.
pub async fn check(
    client: &dyn Cluster,
    stack: &StackName,
    answer: &mut Answer,
    options: &ReadOptions,
) -> Result<Checked, Error> {
    let Some(id) = answer.id().map(str::to_owned) else {
        return Ok(Checked::Accepted {
            warnings: Vec::new(),
        });
    };
    let request = v1::CheckIdRequest {
        namespace: stack.namespace.clone(),
        stack: stack.name.clone(),
        name: answer.held.resource.clone(),
        instance: answer.held.instance,
        physical_id: id.clone(),
        credentials: options.credentials.clone(),
        uses_cluster_credentials: options.uses_cluster_credentials,
        skips_read: options.skips_read,
    };
    let reply = client.check_id(&request).await?;
    // Without a read, the member has only the id, which proves no other owner.
    answer.is_compared = matches!(reply.result, Some(CheckResult::Found(_)));
    let mut warnings = reply.warnings;
    let unchecked = match reply.result {
        Some(CheckResult::Refusal(reason)) => return Ok(Checked::Refused { reason }),
        Some(CheckResult::Found(_)) => None,
        Some(CheckResult::Unchecked(reason)) => Some(reason),
        _ => Some("this client does not understand the member's reply".to_owned()),
    };
    if let Some(reason) = unchecked
        && !options.skips_read
    {
        let name = answer.held.address();
        warnings.insert(
            0,
            format!("the ID {id} of {name} was not checked: {reason}"),
        );
    }
    Ok(Checked::Accepted { warnings })
}

/// Sends the answers, and returns the reply to the last one.
pub async fn record(
    client: &dyn Cluster,
    stack: &StackName,
    answers: &[Answer],
) -> Result<v1::ChangeReply, RecordError> {
    let mut reply = v1::ChangeReply::default();
    for (recorded, answer) in answers.iter().enumerate() {
        let mut request = v1::ResolveRequest {
            instance: answer.held.instance,
            allows_equal_id: answer.is_compared,
            ..Default::default()
        };
        match &answer.verdict {
            Verdict::Absent => request.verdict = Some(WireVerdict::Absent(true)),
            Verdict::Present(id) => request.verdict = Some(WireVerdict::Present(id.clone())),
            Verdict::Tainted(id) => request.tainted = Some(id.clone()),
        }
        let resource = ResourceName::new(stack.clone(), &answer.held.resource);
        let sent = client.resolve(&resource, request).await;
        reply = sent.map_err(|cause| RecordError {
            address: answer.held.address(),
            recorded,
            needs_read: answer.has_plugin_id() && !answer.is_compared,
            cause,
        })?;
    }
    Ok(reply)
}
