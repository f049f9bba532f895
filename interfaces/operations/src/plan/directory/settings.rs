//! Converts the options of a run to the settings of its request.

use anneal_client::conflict::ConflictCode;
use anneal_client::v1::plan_document::Kind;
use anneal_client::{ConfigurationRequest, v1};
use anneal_report::exit::{Failure, Outcome};

use crate::context::{Context, Format};
use crate::options::{ChangeOptions, GeneratedFiles, TerraformOptions};
use crate::select::configuration;

/// Adds the options of this run to the settings that describe its `source`.
pub(crate) fn run_settings(
    ctx: &Context<'_>,
    args: &ChangeOptions,
    flags: &TerraformOptions,
    credentials: Option<&v1::PassedCredentials>,
    source: v1::Configuration,
) -> Outcome<v1::Configuration> {
    check_format(ctx, flags)?;
    let streams_messages = ctx.compatible.is_some_and(|mode| mode.streams_messages);
    let documents = [
        streams_messages.then_some(Kind::Messages),
        flags.show_sensitive.then_some(Kind::SensitiveText),
    ];
    let settings = v1::Configuration {
        excludes: flags.excludes.read(ctx.environment)?,
        refresh_only: args.refresh_only,
        skip_refresh: args.refresh == Some(false),
        passed: credentials.map(v1::PassedCredentials::given_names),
        cluster_credentials: flags.credentials.choice.into(),
        clean_workdir: cleans_workdir(ctx, flags),
        lock_timeout_ms: flags.lock_timeout_ms(),
        color: flags.color && ctx.format == Format::Table,
        terraform_json: ctx.format == Format::TerraformJson,
        extra_documents: documents.into_iter().flatten().map(i32::from).collect(),
        ..source
    };
    match settings.conflict(!args.replace.is_empty()) {
        Some(conflict) => Err(Failure::Usage(conflict.into())),
        None => Ok(settings),
    }
}

/// Sets the options of this run that are outside the configuration's settings.
pub(crate) fn set_run_options(
    ctx: &Context<'_>,
    args: &ChangeOptions,
    flags: &TerraformOptions,
    header: &mut v1::SubmitHeader,
) {
    header.accepted_conflicts = match flags.generated_files {
        GeneratedFiles::Keep => vec![ConflictCode::OrphanedFile.as_str().to_owned()],
        GeneratedFiles::Check | GeneratedFiles::Clean => Vec::new(),
    };
    header.is_for_viewers = ctx.format == Format::Markdown;
    header.note = ctx.change_note.get();
    header.options = Some(args.stack_options);
    header.replace.clone_from(&args.replace);
    // Without cluster endpoints, the command uses the local state in `.anneal`, and no server
    // checks for drift between commands. In that case, read every object before planning by
    // default.
    header.refresh = args.refresh.unwrap_or(!ctx.has_endpoints());
}

pub(crate) fn check_flags(args: &ChangeOptions) -> Outcome {
    let problem = if !args.inputs.environments.is_empty() {
        configuration::ENVIRONMENT_ERROR
    } else if args.keeps_inputs() {
        "--keep and --clear-parameter do not apply to .tf files, whose variables are not kept"
    } else if args.imports_objects() {
        "--import and --adopt do not apply to a Terraform configuration\n  to import objects, \
         write an `import` block or pass --import-state FILE"
    } else if args.destroy && !args.replace.is_empty() {
        "--destroy cannot be combined with --replace"
    } else if args.destroy && args.state.file().is_some() {
        "--destroy cannot be combined with --import-state\n  first apply with --import-state=FILE \
         --refresh-only, and then destroy without these flags"
    } else {
        return Ok(());
    };
    Err(Failure::Usage(problem.into()))
}

/// Reads a boolean from the Terraform settings of `request`, using the accessor `is_set`. Returns
/// `false` if the request has no such settings.
pub fn has_setting(
    request: &ConfigurationRequest,
    is_set: impl FnOnce(&v1::Configuration) -> bool,
) -> bool {
    request.header.configuration.as_ref().is_some_and(is_set)
}

/// Fails if `--show-sensitive` is combined with a format that is meant for other readers.
pub(crate) fn check_format(ctx: &Context<'_>, flags: &TerraformOptions) -> Outcome {
    if flags.show_sensitive && ctx.format != Format::Table {
        let problem = "--show-sensitive applies only to the text of a plan; omit -o";
        return Err(Failure::Usage(problem.into()));
    }
    Ok(())
}

/// With local state, the working directory is the checkout itself, and has nothing to clean.
pub(crate) fn cleans_workdir(ctx: &Context<'_>, flags: &TerraformOptions) -> bool {
    ctx.has_endpoints() && flags.generated_files == GeneratedFiles::Clean
}
