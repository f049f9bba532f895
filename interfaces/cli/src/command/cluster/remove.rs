//! `anneal cluster remove`: a member goes for good, once nothing runs there.

use std::time::Duration;

use anneal_client::Client;
use clap::Args;
use tokio::time::Instant;

use super::{find, reached, replace::rests, request, tell};
use crate::call::Call;
use crate::cli::{CallLimit, Patience, Wait};
use crate::exit::{Failure, Outcome};
use crate::refusal::failure;

/// Actions on the member may take so long to end where --wait does not say how long.
const RESTS_WITHIN: Duration = Duration::from_secs(60);

/// Removes a member.
#[derive(Debug, Args)]
#[command(
    after_help = "It gets nothing new, and goes once nothing runs there any more: for that, this waits a minute, or as long as --wait says. What \
still runs on a member that goes at once (--now), or does not answer, has to be looked at, and a command without `read` waits for a person."
)]
pub(crate) struct Remove {
    /// Id or HOST:PORT of the member
    member: String,

    /// Don't wait for what runs there
    #[arg(long)]
    now: bool,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    pub(super) limit: CallLimit,
}

impl Remove {
    pub(super) async fn run(self, call: &Call, client: &Client) -> Outcome {
        let asked = request(&self.member)?;
        let members = client.members(false).await.map_err(failure)?.members;
        let found = find(&members, &asked);
        let reply = if let Some(member) = found.filter(|member| member.reachable && !self.now) {
            let drained = client.drain_member(asked.clone()).await;
            let was_in_service = drained.map_err(failure)?.changed;
            let deadline = match self.wait.patience() {
                Patience::Committed => Some(Instant::now() + RESTS_WITHIN),
                Patience::Limited(limit) => Some(Instant::now() + limit),
                Patience::Endless => None,
            };
            if let Err(still) = rests(client, member.id, deadline).await {
                let Failure::GaveUp(still) = still else {
                    return Err(still);
                };
                let id = member.id;
                return Err(Failure::GaveUp(format!(
                    "{still}. It was not removed, and gets nothing new: wait longer with --wait, or remove it at once with --now, or put it back \
                     in service: anneal cluster undrain {id}"
                )));
            }
            let removed = client.remove_member(asked.clone()).await;
            if removed.is_err() && was_in_service {
                // A member that stays works on. The reason why it stays is what is told, whatever comes of this.
                let _ = client.undrain_member(asked.clone()).await;
            }
            removed
        } else {
            client.remove_member(asked.clone()).await
        };
        let reply = reply.map_err(failure)?;
        reached(client, &self.wait, "removed", |members| {
            find(members, &asked).is_none()
        })
        .await?;
        tell(call, &self.member, "removed", reply)
    }
}
