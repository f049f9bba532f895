//! `anneal cluster remove`: drains a member and then removes it permanently.

use std::time::Duration;

use anneal_client::Client;
use clap::Args;
use tokio::time::Instant;

use super::{
    find_member, member_request, print_member_change, replace::wait_until_idle, wait_for_members,
};
use crate::cli::{RequestTimeout, WaitArgs, WaitMode};
use crate::client_error::failure;
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};

/// Time to wait for the member's running actions to finish when `--wait` is not given.
const DEFAULT_DRAIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of `anneal cluster remove`.
#[derive(Debug, Args)]
#[command(
    after_help = "The member is drained first and removed once its running actions have \
        finished. The command waits up to one minute for them, or as long as --wait specifies. \
        If the member is unreachable or removed with --now, Anneal reads the affected resources \
        to find the outcome of the interrupted actions. An interrupted Anneal::Command resource \
        without a `read` property stays on hold until you run `anneal resource resolve`."
)]
pub(crate) struct Remove {
    /// ID or HOST:PORT of the member
    member: String,

    /// Do not wait for the member's running actions to finish
    #[arg(long)]
    now: bool,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    pub(super) limit: RequestTimeout,
}

impl Remove {
    pub(super) async fn run(self, ctx: &CliContext, client: &Client) -> Outcome {
        let target = member_request(&self.member)?;
        let members = client.members(false).await.map_err(failure)?.members;
        let found = find_member(&members, &target);
        let reply = if let Some(member) = found.filter(|member| member.reachable && !self.now) {
            let drained = client.drain_member(target.clone()).await;
            let was_in_service = drained.map_err(failure)?.changed;
            let deadline = match self.wait.mode() {
                WaitMode::UntilCommitted => Some(Instant::now() + DEFAULT_DRAIN_TIMEOUT),
                WaitMode::Limited(limit) => Some(Instant::now() + limit),
                WaitMode::Unlimited => None,
            };
            if let Err(error) = wait_until_idle(client, member.id, deadline).await {
                let Failure::GaveUp(error) = error else {
                    return Err(error);
                };
                let id = member.id;
                return Err(Failure::GaveUp(format!(
                    "{error}. The member is drained but was not removed. Wait longer with \
                     --wait, remove it immediately with --now, or return it to service with \
                     `anneal cluster undrain {id}`"
                )));
            }
            let removed = client.remove_member(target.clone()).await;
            if removed.is_err() && was_in_service {
                // The removal failed, so return the member to service. Report the removal error
                // even if undraining fails.
                let _ = client.undrain_member(target.clone()).await;
            }
            removed
        } else {
            client.remove_member(target.clone()).await
        };
        let reply = reply.map_err(failure)?;
        wait_for_members(client, &self.wait, "removed", |members| {
            find_member(members, &target).is_none()
        })
        .await?;
        print_member_change(ctx, &self.member, "removed", reply)
    }
}
