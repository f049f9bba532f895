//! Reads and changes the cluster-wide settings that an administrator may choose.

use anneal_changes::submission::SubmitError;
use anneal_proto::v1;
use anneal_statemachine::{command::CommandKind, id::RequestId};
use tonic::Status;

use super::Api;
use crate::status::to_status;

impl Api {
    /// Applies the settings that `wanted` specifies, and returns all settings. Runs on the leader.
    pub(super) async fn change_settings(
        &self,
        wanted: v1::ClusterConfiguration,
    ) -> Result<v1::ClusterConfiguration, Status> {
        let invalid = |message: &str| to_status(SubmitError::Argument(message.to_owned()));
        self.submitter.linearize().await.map_err(to_status)?;
        let mut settings = self.replica.read(|state| state.settings().clone());
        let reports = match v1::DriftPolicy::try_from(wanted.heat_drift) {
            Ok(v1::DriftPolicy::Unspecified) => settings.heat_reports_drift,
            Ok(policy) => policy == v1::DriftPolicy::Report,
            Err(_) => return Err(invalid("`heat_drift` is not a drift policy")),
        };
        if reports != settings.heat_reports_drift {
            settings.heat_reports_drift = reports;
            let request = RequestId(uuid::Uuid::now_v7().into_bytes());
            let command = CommandKind::ClusterSettings { request, settings };
            let committed = self.submitter.commit_accepted(command).await;
            committed.map_err(to_status)?;
        }
        let heat_drift = if reports {
            v1::DriftPolicy::Report
        } else {
            v1::DriftPolicy::Heal
        };
        Ok(v1::ClusterConfiguration {
            heat_drift: heat_drift.into(),
        })
    }
}
