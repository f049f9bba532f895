//! `anneal stack import`: objects that somebody else has made become resources' own.

use std::path::PathBuf;

use anneal_client::{RequestId, ResourceName};
use clap::Args;

use super::tfstate;
use crate::call::Call;
use crate::cli::Inputs;
use crate::cli::{CallLimit, Form, Wait};
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::follow::{Change, follow_if_asked};
use crate::output::{Out, json, table};
use crate::refusal::failure;

/// Imports objects.
#[derive(Debug, Args)]
#[command(
    after_help = "With --tfstate, a new stack takes over all that a state file of Terraform or OpenTofu has, and the template that says \
the same is written: STACK.yaml, and beside it STACK.secrets.yaml with what is secret. Nothing is made, changed or deleted; where that \
can't be, nothing is taken over. A state that is kept elsewhere comes by a pipe: `terraform state pull | anneal stack import shop \
--tfstate -`.\n\nA single resource must be declared and have no object yet. What differs from its declaration is then changed, \
and deleting the resource deletes the object. One that would have to be replaced is not taken over. To import while a stack \
is created or updated, so that nothing else is made before: `--import RESOURCE=ID` there."
)]
pub(crate) struct Import {
    /// Name of the stack
    stack: String,

    /// Name of the resource
    #[arg(required_unless_present = "tfstate", requires = "id")]
    resource: Option<String>,

    /// The object's id, as its provider calls it: a path, the id of a server
    #[arg(value_name = "ID")]
    id: Option<String>,

    /// Show what would be taken over, and changed of it, and change nothing
    #[arg(long, conflicts_with = "wait")]
    preview: bool,

    /// Take over all that this state file has, `-` for standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["resource", "id"])]
    tfstate: Option<PathBuf>,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    pub(crate) limit: CallLimit,

    #[command(flatten)]
    pub(crate) moving: Moving,
}

/// Options that go with a state file.
#[derive(Debug, Args)]
#[command(next_help_heading = "With --tfstate")]
pub(crate) struct Moving {
    /// Directory with the .tf files, which say what was asked for and what is the provider's own doing [default: that of the state
    /// file]
    #[arg(long, value_name = "DIR", requires = "tfstate")]
    configuration: Option<PathBuf>,

    /// Where to write the template [default: STACK.yaml; with --preview it is not written]
    #[arg(long, value_name = "FILE", requires = "tfstate")]
    template: Option<PathBuf>,

    /// Take over also what would then be changed, as the preview shows it
    #[arg(long, requires = "tfstate")]
    accept_changes: bool,

    #[command(flatten)]
    pub(crate) inputs: Inputs,
}

impl Import {
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        if let Some(file) = &self.tfstate {
            let request = tfstate::Request {
                stack: &self.stack,
                file,
                configuration: self.moving.configuration.as_deref(),
                template: self.moving.template.as_deref(),
                accept_changes: self.moving.accept_changes,
                preview: self.preview,
                inputs: &self.moving.inputs,
                wait: &self.wait,
            };
            return request.run(call).await;
        }
        let (Some(resource), Some(id)) = (&self.resource, &self.id) else {
            let message =
                "name a resource and the id of its object, or a state file: --tfstate FILE";
            return Err(Failure::Usage(message.to_owned()));
        };
        let resource = ResourceName::new(call.stack(&self.stack), resource);
        if self.preview {
            return Self::preview(call, &resource, id).await;
        }
        let session = call.open_to_change(&self.wait).await?;
        let outcome = async {
            let reply = session
                .client
                .import_resource(&RequestId::fresh(), &resource, id)
                .await
                .map_err(failure)?;
            let change = Change::of(&resource.stack, reply, "importing");
            follow_if_asked(call, &session, change, self.wait.patience()).await
        }
        .await;
        session.close().await;
        outcome
    }

    async fn preview(call: &Call, resource: &ResourceName, id: &str) -> Outcome {
        call.with(Purpose::Look, async |client| {
            let reply = client.preview_import(resource, id).await;
            let reply = reply.map_err(failure)?;
            let mut out = Out::new();
            match call.form() {
                Form::Table => out.text(&table::check(&reply))?,
                Form::Json => out.json(&json::Check::from(reply))?,
            }
            out.done()
        })
        .await
    }
}
