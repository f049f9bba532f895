//! Flags and environment variables for template limits. Members apply the limits to the templates
//! they receive, and clients to the templates they send.
//!
//! The template crate defines and enforces the limits.

use anneal_template::Limits;
use clap::Args;

use crate::size;

/// Help heading for the template limit flags.
const LIMITS_HEADING: &str = "Template limits (must be the same on every member)";

/// Configurable template limits. All members must use the same values, as must any client that
/// submits templates beyond the default limits.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct TemplateLimits {
    /// Maximum number of resources in a template [default: 1000000]
    #[arg(
        long,
        value_name = "N",
        env = "ANNEAL_MAX_RESOURCES",
        hide_env_values = true,
        help_heading = LIMITS_HEADING
    )]
    max_resources: Option<usize>,

    /// Maximum size of a template [default: 512 MiB]
    #[arg(
        long,
        value_name = "BYTES",
        value_parser = size::parse,
        env = "ANNEAL_MAX_TEMPLATE_BYTES",
        hide_env_values = true,
        help_heading = LIMITS_HEADING
    )]
    max_template_bytes: Option<usize>,

    /// Maximum size of a scalar or an included file [default: 16 MiB]
    #[arg(
        long,
        value_name = "BYTES",
        value_parser = size::parse,
        env = "ANNEAL_MAX_SCALAR_BYTES",
        hide_env_values = true,
        help_heading = LIMITS_HEADING
    )]
    max_scalar_bytes: Option<usize>,

    /// Maximum nesting depth of lists and maps, up to 1024. Regardless of this option, a property
    /// or output can have at most 126 levels [default: 128]
    #[arg(
        long,
        value_name = "N",
        env = "ANNEAL_MAX_NESTING",
        value_parser = parse_nesting,
        hide_env_values = true,
        help_heading = LIMITS_HEADING
    )]
    max_nesting: Option<usize>,

    /// Maximum evaluation steps for a submission, plus 2000 for each resource [default: 100000000]
    #[arg(
        long,
        value_name = "N",
        env = "ANNEAL_MAX_TEMPLATE_STEPS",
        hide_env_values = true,
        help_heading = LIMITS_HEADING
    )]
    max_template_steps: Option<u64>,
}

/// Limits on the machine resources that a member may use.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct MemberLimits {
    /// Memory available to this member. Submissions that need more are rejected [default: the
    /// machine's memory or the cgroup limit]
    #[arg(long, value_name = "BYTES", value_parser = size::parse)]
    max_memory: Option<usize>,

    /// Memory for the provider plugins on this host. Idle plugins are stopped to make room
    /// [default: a quarter of the machine's memory or the cgroup limit]
    #[arg(long, value_name = "BYTES", value_parser = size::parse)]
    max_plugin_memory: Option<usize>,
}

impl MemberLimits {
    /// Sets the memory budget for plugins, which applies to the whole process.
    pub(crate) fn limit_plugins(self) {
        if let Some(bytes) = self.max_plugin_memory {
            anneal_terraform::set_plugin_memory(bytes as u64);
        }
    }

    /// Returns the memory limit in bytes, or `None` to use all available memory.
    pub(crate) fn memory_bytes(self) -> Option<u64> {
        self.max_memory.map(|bytes| bytes as u64)
    }
}

impl TemplateLimits {
    /// Returns the limits, using defaults for unset flags.
    pub(crate) fn limits(&self) -> Limits {
        let defaults = Limits::default();
        Limits {
            resources: self.max_resources.unwrap_or(defaults.resources),
            text_bytes: self.max_template_bytes.unwrap_or(defaults.text_bytes),
            scalar_bytes: self.max_scalar_bytes.unwrap_or(defaults.scalar_bytes),
            nesting: self.max_nesting.unwrap_or(defaults.nesting),
            steps: self.max_template_steps.unwrap_or(defaults.steps),
            ..defaults
        }
    }
}

fn parse_nesting(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(levels) if (1..=Limits::MAX_NESTING).contains(&levels) => Ok(levels),
        _ => Err(format!(
            "expected a number from 1 to {}",
            Limits::MAX_NESTING
        )),
    }
}
