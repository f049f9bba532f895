//! `anneal stack import STACK --tfstate FILE`: imports all objects in a Terraform state file and
//! generates an equivalent template.
//!
//! The template is previewed repeatedly to find the properties that it must set: any omitted
//! property that a provider plans to change is added.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anneal_client::{Client, Error, Submission, SubmitOptions, Text, v1};
use anneal_node::submit::MAX_IMPORT_STATE_BYTES;
use anneal_template::TemplateRenderer;
use anneal_terraform::state_file::StateFile;
use anneal_tfstate::configuration::Configuration;
use anneal_tfstate::{GeneratedTemplate, ImportedObject, ProviderPlugins, objects, template};
use serde_json::{Map, Value as Json, json};

use super::submit::warn;
use crate::cli::TemplateInputs;
use crate::cli::{OutputFormat, WaitArgs};
use crate::client_error::with_sources;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::follow::{CommittedChange, finish_change};
use crate::output::problems::Sources;
use crate::output::{self, Out, plan, text};
use crate::submission::{TemplateBundle, read_document};

/// Maximum number of previews used to refine the template. Two are enough in nearly all cases.
const MAX_PREVIEW_ROUNDS: usize = 8;

/// The command-line options of a state file import.
pub(super) struct TfstateImport<'a> {
    pub(super) stack: &'a str,
    pub(super) file: &'a Path,
    pub(super) configuration: Option<&'a Path>,
    pub(super) template: Option<&'a Path>,
    pub(super) accept_changes: bool,
    pub(super) preview: bool,
    pub(super) inputs: &'a TemplateInputs,
    pub(super) wait: &'a WaitArgs,
}

/// The preview of a generated template.
struct ImportPreview {
    summary: v1::PreviewSummary,
    resources: Vec<v1::PreviewResource>,
}

impl ImportPreview {
    /// Returns `true` if every resource would be imported, with none created or rejected.
    fn imports_all(&self) -> bool {
        self.resources.iter().all(|it| it.action == "import")
    }

    /// Returns `true` if every resource would be imported without any property changes.
    fn is_clean(&self) -> bool {
        let is_clean = |it: &v1::PreviewResource| it.action == "import" && it.properties.is_empty();
        self.resources.iter().all(is_clean)
    }
}

impl TfstateImport<'_> {
    pub(super) async fn run(self, ctx: &CliContext) -> Outcome {
        let state = self.state()?;
        self.check_size(&state)?;
        let mut configuration = self.configuration();
        let configures_providers = |file: &PathBuf| {
            let text = std::fs::read_to_string(file).unwrap_or_default();
            text.contains("providers")
        };
        configuration.has_provider_environment =
            self.inputs.environments.iter().any(configures_providers);
        let mut plugins = ProviderPlugins::new(crate::providers::warn);
        let found = objects(&state, &configuration, &mut plugins).await?;
        let mut imported = found.objects;
        if imported.is_empty() {
            return Err(Failure::new(format!(
                "{} contains no importable resources",
                self.file.display()
            )));
        }
        let purpose = match self.preview {
            true => Purpose::RequestOnly,
            false => Purpose::for_wait_mode(self.wait.mode()),
        };
        let session = ctx.open_or_create(purpose).await?;
        let outcome = async {
            let client = &session.client;
            let (generated, previewed) = self
                .refine_template(ctx, client, &mut imported, &state, &configuration)
                .await?;
            let notes = configuration
                .notes
                .iter()
                .chain(&found.notes)
                .chain(&generated.notes);
            let notes: Vec<&str> = notes.map(String::as_str).collect();
            self.show(ctx, &imported, &generated, &previewed, &notes)?;
            if self.preview {
                return self.write(self.template, &generated).map(drop);
            }
            if !previewed.imports_all() {
                return Err(Failure::with_hint(
                    "import aborted: some resources cannot be imported, as shown above",
                    "fix the reported problems, or remove those resources from the state file",
                ));
            }
            if !previewed.is_clean() && !self.accept_changes {
                return Err(Failure::with_hint(
                    "import aborted: some objects would be changed",
                    match configuration.files {
                        0 => {
                            "pass the directory of the .tf files with --configuration, since \
                         they may contain further settings such as default_tags, or pass \
                         --accept-changes to apply the changes"
                        }
                        _ => {
                            "apply or revert the pending Terraform changes, or pass \
                         --accept-changes to apply them during the import"
                        }
                    },
                ));
            }
            let default_path = PathBuf::from(format!("{}.yaml", self.stack));
            let files = self.write(Some(self.template.unwrap_or(&default_path)), &generated)?;
            let (submission, more) = self.submission(ctx, &imported, &generated)?;
            let submitted = client.submit_with(&submission, &more).await;
            let reply = match submitted {
                Ok(reply) => reply,
                Err(error) => {
                    // Remove the generated files, unless the submission may have been committed.
                    if !matches!(error, Error::OutcomeUnknown { .. }) {
                        files
                            .iter()
                            .for_each(|file| drop(std::fs::remove_file(file)));
                    }
                    return Err(with_sources(error, &sources(&generated)));
                }
            };
            for file in &files {
                output::note(&format!("wrote {}", file.display()));
            }
            output::note(match has_deposed(&state) {
                // Warn about deposed objects: `terraform state rm` would drop them from the state
                // too, so they would never be deleted.
                true => {
                    "note: Terraform still manages these objects, and has deposed objects to \
                     delete. Run `terraform apply` before you remove the objects from its \
                     state"
                }
                false => {
                    "note: Terraform still manages these objects. After verifying the stack, \
                     remove them from its state by running this in the configuration \
                     directory: terraform state list | xargs -d '\\n' terraform state rm"
                }
            });
            let stack = ctx.stack(self.stack);
            let change = CommittedChange::submitted(&stack, &reply);
            finish_change(ctx, &session, change, self.wait.mode()).await
        }
        .await;
        session.close().await;
        outcome
    }

    fn state(&self) -> Outcome<StateFile> {
        if self.file.is_dir() {
            return Err(Failure::with_hint(
                format!("{} is a directory", self.file.display()),
                "pass the path of terraform.tfstate; for a remote state, run this in that \
                 directory: terraform state pull | anneal stack import STACK --tfstate -",
            ));
        }
        let text = read_document(self.file, &self.inputs.limits.limits())?;
        StateFile::read(&text.data).map_err(|other| {
            let file = self.file.display();
            Failure::with_hint(format!("{file}: {}", other.message), other.advice)
        })
    }

    /// Rejects an oversized state before calling any provider. All imported state must fit in a
    /// single log entry.
    fn check_size(&self, state: &StateFile) -> Outcome {
        let managed = state.resources.iter().filter(|it| !it.is_data_source());
        let instances = managed.flat_map(|it| &it.instances);
        let known = instances.filter_map(|it| it.attributes.as_ref());
        let bytes: usize = known.map(|it| it.get().len()).sum();
        match bytes > MAX_IMPORT_STATE_BYTES {
            true => Err(Failure::with_hint(
                format!(
                    "{} contains {} MiB of object state, but at most {} MiB can be imported \
                     at once",
                    self.file.display(),
                    bytes >> 20,
                    MAX_IMPORT_STATE_BYTES >> 20
                ),
                "split the state first: `terraform state mv -state-out=FILE` moves resources \
                 to another state file",
            )),
            false => Ok(()),
        }
    }

    /// Reads the Terraform configuration from `--configuration`, or from the state file's directory
    /// by default.
    fn configuration(&self) -> Configuration {
        let beside = match self.file == Path::new("-") {
            true => Some(Path::new(".")),
            false => self.file.parent(),
        };
        let beside = beside.map(|it| {
            if it == Path::new("") {
                Path::new(".")
            } else {
                it
            }
        });
        let dir = self.configuration.or(beside);
        dir.map(Configuration::read).unwrap_or_default()
    }

    /// Refines the template until its preview shows no changes or no further property can be added.
    async fn refine_template(
        &self,
        ctx: &CliContext,
        client: &Client,
        imported: &mut [ImportedObject],
        state: &StateFile,
        configuration: &Configuration,
    ) -> Outcome<(GeneratedTemplate, ImportPreview)> {
        let mut round = 1;
        let mut last = None;
        loop {
            let generated = template(imported, state, configuration)?;
            let (submission, more) = self.submission(ctx, imported, &generated)?;
            let previewed = preview(client, &submission, &more).await;
            let is_last = round == MAX_PREVIEW_ROUNDS;
            round += 1;
            let previewed = match previewed {
                Ok(previewed) => previewed,
                Err(error) if !is_last && fix_rejected_properties(imported, error.problems()) => {
                    continue;
                }
                // This error comes from the properties added in the last round. Return the previous
                // preview instead, which shows the underlying problem.
                Err(error) => {
                    let last = last.filter(|_| !error.problems().is_empty());
                    return last.ok_or_else(|| with_sources(error, &sources(&generated)));
                }
            };
            let mut more = false;
            for resource in &previewed.resources {
                if let Some(object) = imported.iter_mut().find(|it| it.name == resource.name) {
                    more |= match resource.action == "refuse" && resource.properties.is_empty() {
                        true => object.include_all(),
                        false => object.include(&resource.properties),
                    };
                }
            }
            if !more || is_last {
                warn(&previewed.summary.warnings, &sources(&generated));
                return Ok((generated, previewed));
            }
            last = Some((generated, previewed));
        }
    }

    /// Builds a submission in the stack export format, so that each resource adopts its existing
    /// object.
    fn submission(
        &self,
        ctx: &CliContext,
        imported: &[ImportedObject],
        generated: &GeneratedTemplate,
    ) -> Outcome<(Submission, SubmitOptions)> {
        let resources: Map<String, Json> = imported.iter().map(ImportedObject::exported).collect();
        let document = json!({
            "template": generated.text,
            "environment": generated.environment(),
            "resources": resources,
        });
        let empty = Text::new("template", "{}");
        let bundle =
            TemplateBundle::load_for_document(empty, Path::new("."), self.inputs)?.into_bundle()?;
        let document = Text::new("template", document.to_string());
        let bundle = TemplateBundle { document, ..bundle };
        let submission = bundle.submission(v1::Verb::Create, ctx.stack(self.stack));
        let more = SubmitOptions {
            is_export: true,
            ..SubmitOptions::default()
        };
        Ok((submission, more))
    }

    fn show(
        &self,
        ctx: &CliContext,
        imported: &[ImportedObject],
        generated: &GeneratedTemplate,
        previewed: &ImportPreview,
        notes: &[&str],
    ) -> Outcome {
        let address = |name: &str| {
            let object = imported.iter().find(|object| object.name == name);
            object.map_or("", |object| &object.address)
        };
        let mut out = Out::new();
        match ctx.format() {
            OutputFormat::Json if self.preview => {
                let resources = previewed.resources.iter().map(|resource| {
                    json!({
                        "name": resource.name,
                        "type": resource.r#type,
                        "address": address(&resource.name),
                        "action": resource.action,
                        "properties": resource.properties,
                        "because": Some(&resource.because).filter(|because| !because.is_empty()),
                    })
                });
                out.json(&json!({
                    "resources": resources.collect::<Vec<_>>(),
                    "notes": notes,
                    "template": generated.text,
                }))?;
            }
            OutputFormat::Json => {}
            OutputFormat::Table => {
                for resource in &previewed.resources {
                    let from = text::cell(address(&resource.name));
                    out.line(&format!("{}  from {from}", plan::heading(resource)))?;
                    out.text(&plan::details(resource))?;
                }
                out.line(&plan::summary_line(&previewed.resources))?;
            }
        }
        out.finish()?;
        if ctx.format() == OutputFormat::Table {
            for note in notes {
                output::note(&format!("note: {note}"));
            }
        }
        Ok(())
    }

    /// Writes the template and its secrets file, without overwriting existing files.
    fn write(&self, to: Option<&Path>, generated: &GeneratedTemplate) -> Outcome<Vec<PathBuf>> {
        let Some(to) = to else {
            return Ok(Vec::new());
        };
        let secrets = (!generated.secrets.is_empty()).then(|| secrets_path(to));
        let environments = self.inputs.environments.iter().chain(&secrets);
        let environments = environments.map(|file| format!(" -e {}", file.display()));
        let stack = match to.file_stem().is_some_and(|stem| stem == self.stack) {
            true => String::new(),
            false => format!(" {} -f", self.stack),
        };
        let head = format!(
            "# Imported from Terraform. Apply with `anneal up{}{stack} {}`.\n",
            text::cell(&environments.collect::<String>()),
            text::cell(&to.display().to_string()),
        );
        let mut files = vec![(to.to_owned(), head + &generated.text, 0o666)];
        if let Some(beside) = secrets {
            let mut secrets = String::new();
            let environment = generated.environment().to_string();
            TemplateRenderer::begin(&environment, &mut secrets)
                .map_err(|error| Failure::new(error.to_string()))?;
            files.push((beside, secrets, 0o600));
        }
        let mut created = Vec::new();
        for (path, text, mode) in files {
            let open = OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(mode)
                .open(&path);
            if open.is_ok() {
                created.push(path.clone());
            }
            let result = open.and_then(|mut file| file.write_all(text.as_bytes()));
            if let Err(error) = result {
                created
                    .iter()
                    .for_each(|file| drop(std::fs::remove_file(file)));
                return Err(Failure::with_hint(
                    format!("cannot write {}: {error}", path.display()),
                    "no resources were imported; choose another path with --template FILE",
                ));
            }
        }
        Ok(created)
    }
}

/// Returns `true` if the state has deposed objects, which Terraform has replaced but not yet
/// deleted.
fn has_deposed(state: &StateFile) -> bool {
    let mut instances = state.resources.iter().flat_map(|it| &it.instances);
    instances.any(|instance| instance.deposed.is_some())
}

/// Returns the path of the file that holds the values of a template's hidden parameters.
fn secrets_path(template: &Path) -> PathBuf {
    template.with_extension("secrets.yaml")
}

fn sources(generated: &GeneratedTemplate) -> Sources {
    let mut sources = Sources::default();
    sources.add("template", generated.text.as_bytes());
    sources
}

async fn preview(
    client: &Client,
    submission: &Submission,
    more: &SubmitOptions,
) -> Result<ImportPreview, Error> {
    let mut preview = client.preview_with(submission, more).await?;
    let mut resources = Vec::new();
    while let Some(resource) = preview.next().await? {
        resources.push(resource);
    }
    Ok(ImportPreview {
        summary: preview.summary,
        resources,
    })
}

/// Adjusts the properties of each object that failed validation. Returns `true` if any object
/// changed.
///
/// If possible, one rejected property is omitted. Otherwise a property is assumed to be missing,
/// and all properties are included.
fn fix_rejected_properties(imported: &mut [ImportedObject], problems: &[v1::Problem]) -> bool {
    let mut changed = false;
    for object in imported {
        let prefix = format!("resources.{}.", object.name);
        let errors = problems.iter().filter(|it| it.severity != "warning");
        let errors: Vec<&str> = errors
            .filter_map(|it| it.field.strip_prefix(&prefix))
            .collect();
        if errors.is_empty() {
            continue;
        }
        let properties = errors
            .iter()
            .filter_map(|field| field.strip_prefix("properties."));
        let mut properties: Vec<&str> = properties
            .filter_map(|field| field.split(['.', '[']).next())
            .collect();
        // When two properties conflict, the one with the shorter name is usually the intended one,
        // so omit longer names first.
        properties.sort_by_key(|name| std::cmp::Reverse(name.len()));
        let omitted = properties.iter().any(|name| object.omit(name));
        changed |= omitted || object.include_all();
    }
    changed
}
