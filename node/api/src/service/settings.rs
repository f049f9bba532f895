//! Reads and changes the cluster-wide settings that an administrator may choose.

use anneal_changes::submission::SubmitError;
use anneal_proto::v1;
use anneal_statemachine::{command::CommandKind, id::RequestId, level::Feature};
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
        let before = self.replica.read(|state| state.settings().clone());
        let level = self.replica.read(|state| state.feature_level());
        let stores_choice = level >= Feature::ChosenRecreation.since();
        let mut settings = before.clone();
        match v1::DriftPolicy::try_from(wanted.heat_drift) {
            Ok(v1::DriftPolicy::Unspecified) => {}
            Ok(policy) => {
                settings.heat_reports_drift = policy == v1::DriftPolicy::Report;
                settings.heat_recreates_missing = stores_choice && policy == v1::DriftPolicy::Heal;
            }
            Err(_) => return Err(invalid("`heat_drift` is not a drift policy")),
        }
        let heat_drift = if settings.heat_reports_drift {
            v1::DriftPolicy::Report
        } else if settings.heat_recreates_missing || !stores_choice {
            v1::DriftPolicy::Heal
        } else {
            v1::DriftPolicy::Repair
        };
        if settings != before {
            let request = RequestId(uuid::Uuid::now_v7().into_bytes());
            let command = CommandKind::ClusterSettings { request, settings };
            let committed = self.submitter.commit_accepted(command).await;
            committed.map_err(to_status)?;
        }
        Ok(v1::ClusterConfiguration {
            heat_drift: heat_drift.into(),
        })
    }
}
