//! Compiles a submission, and checks the result against the approved plan and protected resources.

use std::sync::Arc;

use super::{Asked, Submitter};
use crate::{
    preview,
    submit::{Prepared, Received, Refused},
};

impl Submitter {
    /// Works a submission out: it is what was planned, and replaces nothing protected, as far as that can be told ahead.
    /// What only a provider can tell fails when it acts.
    pub(super) async fn prepare(
        &self,
        asked: Asked,
        received: Arc<Received>,
    ) -> Result<Prepared, Refused> {
        let (namespace, name) = (asked.namespace, asked.name);
        if received.header.plan_id.is_some() {
            // As a preview does: what it has shown can only be shown again then.
            self.wait_until_taken_in(&namespace, &name).await?;
        }
        let whole = Arc::clone(&received);
        let (prepared, spares) = self
            .work_on(&received, move |compiler, replica| {
                let received = whole;
                let prepared = compiler.prepare(&received, replica)?;
                if let Some(shown) = &received.header.plan_id {
                    let now = preview::plan_now(compiler, replica, &received, &prepared)?;
                    check_plan(shown, now)?;
                }
                let spares = preview::protected_in(replica, &prepared).is_empty();
                Ok((prepared, spares))
            })
            .await?;
        if spares {
            return Ok(prepared);
        }
        self.wait_until_taken_in(&namespace, &name).await?;
        self.work_on(&received, move |compiler, replica| {
            preview::spare_protected(compiler, replica, &prepared)?;
            Ok(prepared)
        })
        .await
    }
}

fn check_plan(shown: &str, now: String) -> Result<(), Refused> {
    match now == shown {
        true => Ok(()),
        false => Err(Refused::PlanStale {
            plan_id: shown.to_owned(),
            now,
        }),
    }
}
