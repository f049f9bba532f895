//! Returns the plan of a review in Terraform's JSON format.
//!
//! That format lists every object. A review whose plan has skipped unchanged blocks stores only the
//! rest, and the leader repeats the plan in full when somebody asks for the JSON.

use std::io::Read as _;

use anneal_proto::v1::plan_document::Kind;
use flate2::read::GzDecoder;
use tonic::Status;

use super::{bundle::Parts, plan, store::Entry};
use crate::service::Api;

impl Api {
    /// Returns the JSON plan of an open review, with its secrets, and the reason if it is partial.
    pub(super) async fn terraform_json(&self, entry: &Entry) -> Result<(Vec<u8>, String), Status> {
        let mut problem = String::new();
        if entry.stored.is_json_partial {
            match self.repeat_plan(entry).await {
                Ok(json) => return Ok((json, problem)),
                Err(error) => error.message().clone_into(&mut problem),
            }
        }
        Ok((self.stored_json(entry).await?, problem))
    }

    /// Returns no bytes if the review stores no JSON.
    async fn stored_json(&self, entry: &Entry) -> Result<Vec<u8>, Status> {
        let content = self.review_content(entry, Parts::Plan).await?;
        let compressed = content.unwrap_or_default().terraform_json_gzip;
        if compressed.is_empty() {
            return Ok(Vec::new());
        }
        let json = tokio::task::spawn_blocking(move || {
            let mut json = Vec::new();
            GzDecoder::new(&*compressed)
                .read_to_end(&mut json)
                .map(|_| json)
        });
        let json = json.await.map_err(std::io::Error::other).flatten();
        json.map_err(|error| Status::internal(format!("cannot read the stored plan: {error}")))
    }

    /// Must be called on the leader.
    async fn repeat_plan(&self, entry: &Entry) -> Result<Vec<u8>, Status> {
        let content = self.review_content(entry, Parts::All).await?;
        let Some(submission) = content.and_then(|it| it.submission) else {
            return Ok(Vec::new());
        };
        let mut received = self.receive_whole(submission).await?;
        // Nobody may have approved this code yet, so its author must still be allowed to run it.
        self.check_planner(&received)?;
        received.header.plan_id = None;
        let settings = received.header.configuration.get_or_insert_default();
        settings.repeats_plan = true;
        settings.push_extra_documents(Kind::ShowJson);
        let items = self.preview_one_stack(received).await?;
        Ok(plan::document(&items, Kind::ShowJson))
    }
}
