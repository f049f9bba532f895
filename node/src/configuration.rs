//! Plans of Terraform configurations that need no member.

use anneal_configuration::{Configurations, Settings};
use anneal_definition::{Files, Limits};
pub use anneal_planner::configuration::ConfigurationPlan;
use anneal_planner::{
    configuration::{ConfigurationRequest, Purpose},
    submit::SubmitError,
};
use anneal_proto::v1;
use anneal_provider::{Sandbox, default_host_dir};

/// Plans the configuration in the header's `local_directory` for a stack that does not exist yet.
/// The plan can only be displayed. Blocks.
///
/// # Errors
///
/// Returns an error if the configuration is invalid.
pub fn preview_without_stack(
    header: &v1::SubmitHeader,
    terraform_state: Option<&[u8]>,
    limits: &Limits,
) -> Result<ConfigurationPlan, SubmitError> {
    let configurations = Configurations::new(Settings {
        host_directory: default_host_dir(),
        allows_local_directory: true,
    });
    configurations.display(&ConfigurationRequest {
        header,
        files: &Files::new(),
        terraform_state,
        purpose: Purpose::Preview,
        cluster_id: "",
        host: "",
        stack: None,
        output_reader: None,
        limits,
        policy: &Default::default(),
        sandbox: &Sandbox::default(),
    })
}
