//! `anneal stack resolve`: lists the actions whose outcome is unknown, and settles them together.

use anneal_client::v1::resolve_request::Verdict as Plain;
use anneal_client::{Client, Read, RequestId, ResourceName, StackName, v1};
use anneal_provider_core::is_hosted;
use clap::Args;

use super::StackArgs;
use crate::address::with_addresses;
use crate::cli::{OutputFormat, RequestTimeout, WaitArgs};
use crate::client_error::failure;
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::follow::{CommittedChange, deletion_state, finish_resource_change};
use crate::output::unresolved::{self, Unresolved};
use crate::output::{self, Out, text};

/// The type whose objects have no id, so that an answer needs none.
const COMMAND_TYPE: &str = "Anneal::Command";

/// Arguments of `anneal stack resolve`.
#[derive(Debug, Args)]
#[command(
    after_help = "A create is on hold if its result was lost and Anneal cannot prove which object \
        it made, if any. Without options, this command lists the held resources and the objects \
        that may belong to them.\n\nEach option can be repeated. All answers are checked before \
        the first one is recorded. Prefer --tainted to --present, because an interrupted create \
        may have skipped steps and provisioners."
)]
pub(crate) struct Resolve {
    #[command(flatten)]
    pub(super) target: StackArgs,

    /// The object exists, but may be incomplete. The next apply replaces it
    #[arg(long, value_name = "RESOURCE=ID")]
    tainted: Vec<String>,

    /// The object exists, and is kept
    #[arg(long, value_name = "RESOURCE=ID")]
    present: Vec<String>,

    /// The object does not exist
    #[arg(long, value_name = "RESOURCE")]
    absent: Vec<String>,

    /// Do not ask a Terraform provider whether each ID exists
    #[arg(long)]
    no_verify: bool,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

#[derive(Debug, PartialEq)]
enum Verdict {
    Absent,
    Present(String),
    Tainted(String),
}

/// The operator's statement about one held instance.
#[derive(Debug)]
struct Answer<'a> {
    held: &'a Unresolved,
    verdict: Verdict,
}

impl Answer<'_> {
    /// Returns the id that the operator has given, if any.
    fn id(&self) -> Option<&str> {
        match &self.verdict {
            Verdict::Present(id) | Verdict::Tainted(id) if !id.is_empty() => Some(id),
            _ => None,
        }
    }
}

impl Resolve {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let stack = ctx.stack(&self.target.stack);
        if self.tainted.is_empty() && self.present.is_empty() && self.absent.is_empty() {
            let list = async |client: &Client| list(ctx, client, &stack).await;
            return ctx.with_session(Purpose::RequestOnly, list).await;
        }
        let session = ctx.open_to_change(&self.wait).await?;
        let outcome = self.resolve(ctx, &session, &stack).await;
        session.close().await;
        outcome
    }

    async fn resolve(&self, ctx: &CliContext, session: &Session, stack: &StackName) -> Outcome {
        let client = &session.client;
        let held = held_instances(client, stack).await?;
        let answers = self.answers(&held).map_err(|problem| {
            let name = text::stack_arguments(stack);
            Failure::with_hint(
                format!("{problem}; nothing was resolved"),
                format!("to list the held resources, run `anneal stack resolve {name}`"),
            )
        })?;
        for answer in answers.iter().filter(|_| !self.no_verify) {
            verify(client, stack, answer).await?;
        }
        let deletion = deletion_state(client, stack, self.wait.mode()).await?;
        let reply = record(client, stack, &answers).await?;
        if !self.tainted.is_empty() {
            output::note("note: to replace the tainted objects, apply again");
        }
        let change = CommittedChange::from_reply(stack, reply, "resolved");
        finish_resource_change(ctx, session, change, deletion, self.wait.mode()).await
    }

    /// Matches the options with the `held` instances. The error describes the first problem.
    fn answers<'a>(&self, held: &'a [Unresolved]) -> Result<Vec<Answer<'a>>, String> {
        // Only a newer cluster accepts a taint, so a refusal must come before any other answer.
        let tainted = self.tainted.iter().map(|it| with_id(it, Verdict::Tainted));
        let present = self.present.iter().map(|it| with_id(it, Verdict::Present));
        let absent = self.absent.iter().map(|it| (&**it, Verdict::Absent));
        let mut answers: Vec<Answer<'a>> = Vec::new();
        for (name, verdict) in tainted.chain(present).chain(absent) {
            let held = select(held, name)?;
            let answer = Answer { held, verdict };
            let has_id = answer.id().is_some() || held.physical_id.is_some();
            if !(has_id || held.kind == COMMAND_TYPE || answer.verdict == Verdict::Absent) {
                return Err(format!("{name} has no ID on record, so give {name}=ID"));
            }
            if held.physical_id.is_some() && matches!(answer.verdict, Verdict::Tainted(_)) {
                return Err(format!("{name} has an object on record, so give --present"));
            }
            if answers.iter().any(|it| it.held.instance == held.instance) {
                return Err(format!("{name} has more than one answer"));
            }
            let shares_id = |it: &&Answer<'_>| it.held.kind == held.kind && it.id() == answer.id();
            if let Some((other, id)) = answers.iter().find(shares_id).zip(answer.id()) {
                let other = with_addresses(&other.held.resource);
                return Err(format!("the ID {id} is given for both {other} and {name}"));
            }
            answers.push(answer);
        }
        Ok(answers)
    }
}

/// Parses `RESOURCE[=ID]`. Both an instance key and an id may contain an equals sign.
fn with_id(argument: &str, verdict: fn(String) -> Verdict) -> (&str, Verdict) {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let separator = argument.find(|character| {
        is_quoted ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        character == '=' && !is_quoted
    });
    match separator {
        Some(at) => (&argument[..at], verdict(argument[at + 1..].to_owned())),
        None => (argument, verdict(String::new())),
    }
}

/// Returns the held instance of the resource with the name or address `name`.
fn select<'a>(held: &'a [Unresolved], name: &str) -> Result<&'a Unresolved, String> {
    let is_named = |it: &&Unresolved| it.resource == name || with_addresses(&it.resource) == name;
    match Vec::from_iter(held.iter().filter(is_named))[..] {
        [only] => Ok(only),
        [] => Err(format!("{name} has no action with an unknown outcome")),
        _ => Err(format!(
            "{name} has several held instances, so use `anneal resource resolve --instance`"
        )),
    }
}

async fn list(ctx: &CliContext, client: &Client, stack: &StackName) -> Outcome {
    let held = held_instances(client, stack).await?;
    let mut out = Out::new();
    match ctx.format() {
        OutputFormat::Table => out.text(&unresolved::render(stack, &held))?,
        OutputFormat::Json => out.json(&held)?,
    }
    out.finish()
}

async fn held_instances(client: &Client, stack: &StackName) -> Outcome<Vec<Unresolved>> {
    let mut held = Vec::new();
    let mut pages = client.list_resources(stack, Read::default(), true);
    while let Some(page) = pages.next().await.map_err(failure)? {
        held.extend(page.iter().flat_map(Unresolved::of));
    }
    for instance in &mut held {
        let events = client.list_events(stack, Some(&instance.resource), Read::default());
        instance.describe(&events.all().await.map_err(failure)?);
    }
    Ok(held)
}

/// Rejects an id that the provider cannot read. A mistyped id would leave the real object unmanaged,
/// and even a candidate's id need not be an import id.
async fn verify(client: &Client, stack: &StackName, answer: &Answer<'_>) -> Outcome {
    let held = answer.held;
    let Some(id) = answer.id().filter(|_| is_hosted(&held.kind)) else {
        return Ok(());
    };
    let resource = ResourceName::new(stack.clone(), &held.resource);
    // No preview is possible for a resource that the stack no longer declares.
    let reply = client.preview_import(&resource, id).await;
    let reply = reply.ok().filter(|reply| reply.read == 0);
    match reply.and_then(|reply| reply.failures.into_iter().next()) {
        None => Ok(()),
        Some(problem) => Err(Failure::with_hint(
            format!(
                "cannot read {id} as {}: {}; nothing was resolved",
                with_addresses(&held.resource),
                text::indented(&problem.message, 2)
            ),
            "give the ID that `terraform import` expects, or add --no-verify",
        )),
    }
}

/// Sends the answers, and returns the reply to the last one.
async fn record(
    client: &Client,
    stack: &StackName,
    answers: &[Answer<'_>],
) -> Outcome<v1::ChangeReply> {
    let mut reply = v1::ChangeReply::default();
    for (done, Answer { held, verdict }) in answers.iter().enumerate() {
        let (request, resource) = (
            RequestId::fresh(),
            ResourceName::new(stack.clone(), &held.resource),
        );
        let plain = |verdict| client.resolve_resource(&request, &resource, held.instance, verdict);
        let sent = match verdict {
            Verdict::Absent => plain(Plain::Absent(true)).await,
            Verdict::Present(id) => plain(Plain::Present(id.clone())).await,
            Verdict::Tainted(id) => {
                (client.resolve_resource_as_tainted(&request, &resource, held.instance, id)).await
            }
        };
        reply = sent.map_err(|error| {
            output::note(&format!(
                "note: stopped at {}, after recording {done} of {}",
                with_addresses(&held.resource),
                text::pluralize(answers.len() as u64, "answer")
            ));
            failure(error)
        })?;
    }
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        resolve: Resolve,
    }

    fn verdicts(options: &str) -> Result<Vec<(u64, Verdict)>, String> {
        let names = [(1, "x.a"), (2, r#"module.m["k=v"]/x.b"#)];
        let held = names.map(|(instance, name)| Unresolved {
            resource: name.to_owned(),
            kind: "x".to_owned(),
            instance,
            physical_id: None,
            reason: String::new(),
            candidates: Vec::new(),
        });
        let words = ["resolve", "shop"].into_iter().chain(options.split(' '));
        let answers = Command::parse_from(words).resolve.answers(&held)?;
        Ok(Vec::from_iter(
            answers.into_iter().map(|it| (it.held.instance, it.verdict)),
        ))
    }

    #[test]
    fn keys_and_ids_may_contain_equals_signs() {
        assert_eq!(
            verdicts(r#"--absent x.a --tainted module.m["k=v"].x.b=dc=eu"#).unwrap(),
            [
                (2, Verdict::Tainted("dc=eu".to_owned())),
                (1, Verdict::Absent)
            ]
        );
    }

    #[test]
    fn one_invalid_answer_rejects_all() {
        for (options, problem) in [
            ("--present x.a=1 --absent x.c", "x.c has no action"),
            ("--present x.a=1 --absent x.a", "more than one answer"),
            ("--tainted x.a", "give x.a=ID"),
            (
                r#"--tainted x.a=1 --present module.m["k=v"].x.b=1"#,
                "given for both",
            ),
        ] {
            let error = verdicts(options).unwrap_err();
            assert!(error.contains(problem), "{options}: {error}");
        }
    }
}
