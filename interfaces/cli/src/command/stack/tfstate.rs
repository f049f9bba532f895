//! `anneal stack import STACK --tfstate FILE`: takes over all that a state file of Terraform has, and writes the template that says it.
//!
//! Which properties a template needs is found out by previews: the provider's own plan says what would change without them.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anneal_client::{Client, Error, More, Submission, Text, v1};
use anneal_node::submit::KNOWN_BYTES;
use anneal_template::Rendering;
use anneal_terraform::state_file::StateFile;
use serde_json::{Map, Value as Json, json};

use super::submit::warn;
use crate::call::Call;
use crate::cli::Inputs;
use crate::cli::{Form, Wait};
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::follow::{Change, follow_if_asked};
use crate::output::problems::Sources;
use crate::output::{self, Out, table, text};
use crate::refusal::with_sources;
use crate::submission::{Gathered, read_document};
use crate::tfstate::configuration::Configuration;
use crate::tfstate::{Object, Programs, Written, objects, template};

/// So often providers are asked what is missing in a template. Twice will do for nearly all.
const ROUNDS: usize = 8;

/// An import of a state file, as the command line asks for it.
pub(super) struct Request<'a> {
    pub(super) stack: &'a str,
    pub(super) file: &'a Path,
    pub(super) configuration: Option<&'a Path>,
    pub(super) template: Option<&'a Path>,
    pub(super) accept_changes: bool,
    pub(super) preview: bool,
    pub(super) inputs: &'a Inputs,
    pub(super) wait: &'a Wait,
}

/// The preview of a template.
struct Previewed {
    summary: v1::PreviewSummary,
    resources: Vec<v1::PreviewResource>,
}

impl Previewed {
    /// Nothing would be made, or left out.
    fn takes_all(&self) -> bool {
        self.resources.iter().all(|it| it.action == "import")
    }

    /// Nothing would be made, changed or left out.
    fn is_clean(&self) -> bool {
        let is_clean = |it: &v1::PreviewResource| it.action == "import" && it.properties.is_empty();
        self.resources.iter().all(is_clean)
    }
}

impl Request<'_> {
    pub(super) async fn run(self, call: &Call) -> Outcome {
        let state = self.state()?;
        self.check_size(&state)?;
        let mut configuration = self.configuration();
        let says = |file: &PathBuf| {
            let text = std::fs::read_to_string(file).unwrap_or_default();
            text.contains("providers")
        };
        configuration.is_said_elsewhere = self.inputs.environments.iter().any(says);
        let found = objects(&state, &configuration, &mut Programs::new()).await?;
        let mut all = found.objects;
        if all.is_empty() {
            return Err(Failure::refused(format!(
                "{} has no resource that could be taken over",
                self.file.display()
            )));
        }
        let purpose = match self.preview {
            true => Purpose::Look,
            false => Purpose::of(self.wait.patience()),
        };
        let session = call.open_or_make(purpose).await?;
        let outcome = async {
            let client = &session.client;
            let (written, previewed) =
                self.converge(call, client, &mut all, &state, &configuration).await?;
            let notes = configuration.notes.iter().chain(&found.notes).chain(&written.notes);
            let notes: Vec<&str> = notes.map(String::as_str).collect();
            self.show(call, &all, &written, &previewed, &notes)?;
            if self.preview {
                return self.write(self.template, &written).map(drop);
            }
            if !previewed.takes_all() {
                return Err(Failure::refused_with(
                    "nothing was taken over: not all of it can be, as shown above",
                    "mend what is said there, or take it out of the state file that is read here",
                ));
            }
            if !previewed.is_clean() && !self.accept_changes {
                return Err(Failure::refused_with(
                    "nothing was taken over: it would not stay as it is",
                    match configuration.files {
                        0 => "name the directory of its .tf files with --configuration: they may say more, such as default_tags. Or say --accept-changes to have these made",
                        _ => "apply or take back what Terraform still has to change, or say --accept-changes to have these made",
                    },
                ));
            }
            let usual = PathBuf::from(format!("{}.yaml", self.stack));
            let files = self.write(Some(self.template.unwrap_or(&usual)), &written)?;
            let (submission, more) = self.submission(call, &all, &written)?;
            let submitted = client.submit_with(&submission, &more).await;
            let reply = match submitted {
                Ok(reply) => reply,
                Err(error) => {
                    // What can't have been done leaves nothing.
                    if !matches!(error, Error::OutcomeUnknown { .. }) {
                        files.iter().for_each(|file| drop(std::fs::remove_file(file)));
                    }
                    return Err(with_sources(error, &sources(&written)));
                }
            };
            for file in &files {
                output::note(&format!("wrote {}", file.display()));
            }
            output::note(match has_deposed(&state) {
                // Whoever forgets a resource forgets these too, and nobody deletes them.
                true => {
                    "note: Terraform still manages these objects too, and has earlier ones to delete: `terraform apply` does that. Only \
                     then have it forget them"
                }
                false => {
                    "note: Terraform still manages these objects too. Once all is well, have it forget them, in the directory of its \
                     configuration: terraform state list | xargs -d '\\n' terraform state rm"
                }
            });
            let stack = call.stack(self.stack);
            let change = Change::submitted(&stack, &reply);
            follow_if_asked(call, &session, change, self.wait.patience()).await
        }
        .await;
        session.close().await;
        outcome
    }

    fn state(&self) -> Outcome<StateFile> {
        if self.file.is_dir() {
            return Err(Failure::refused_with(
                format!("{} is a directory", self.file.display()),
                "name the state file in it, terraform.tfstate; where there is none, in that directory: \
                 terraform state pull | anneal stack import STACK --tfstate -",
            ));
        }
        let text = read_document(self.file, &self.inputs.limits.limits())?;
        StateFile::read(&text.data).map_err(|other| {
            let file = self.file.display();
            Failure::refused_with(format!("{file}: {}", other.message), other.advice)
        })
    }

    /// All that is known of the objects goes into one entry of the log. Providers need not be asked about more.
    fn check_size(&self, state: &StateFile) -> Outcome {
        let managed = state.resources.iter().filter(|it| !it.is_data_source());
        let instances = managed.flat_map(|it| &it.instances);
        let known = instances.filter_map(|it| it.attributes.as_ref());
        let bytes: usize = known.map(|it| it.get().len()).sum();
        match bytes > KNOWN_BYTES {
            true => Err(Failure::refused_with(
                format!(
                    "{} has {} MiB of objects, and {} can be taken over at once",
                    self.file.display(),
                    bytes >> 20,
                    KNOWN_BYTES >> 20
                ),
                "divide the state first: `terraform state mv -state-out=FILE` moves resources into another one",
            )),
            false => Ok(()),
        }
    }

    /// That of the state file's own directory, unless another one is named.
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

    /// Finds the template with which nothing changes, as far as there is one.
    async fn converge(
        &self,
        call: &Call,
        client: &Client,
        all: &mut [Object],
        state: &StateFile,
        configuration: &Configuration,
    ) -> Outcome<(Written, Previewed)> {
        let mut round = 1;
        let mut last = None;
        loop {
            let written = template(all, state, configuration)?;
            let (submission, more) = self.submission(call, all, &written)?;
            let previewed = preview(client, &submission, &more).await;
            let is_last = round == ROUNDS;
            round += 1;
            let previewed = match previewed {
                Ok(previewed) => previewed,
                Err(error) if !is_last && mend(all, error.problems()) => continue,
                // Saying more has only made it worse: the preview before tells what is really wrong.
                Err(error) => {
                    let last = last.filter(|_| !error.problems().is_empty());
                    return last.ok_or_else(|| with_sources(error, &sources(&written)));
                }
            };
            let mut more = false;
            for resource in &previewed.resources {
                if let Some(object) = all.iter_mut().find(|it| it.name == resource.name) {
                    more |= match resource.action == "refuse" && resource.properties.is_empty() {
                        true => object.say_all(),
                        false => object.say(&resource.properties),
                    };
                }
            }
            if !more || is_last {
                warn(&previewed.summary.warnings, &sources(&written));
                return Ok((written, previewed));
            }
            last = Some((written, previewed));
        }
    }

    /// The submission of a template whose resources have their objects already.
    fn submission(
        &self,
        call: &Call,
        all: &[Object],
        written: &Written,
    ) -> Outcome<(Submission, More)> {
        let resources: Map<String, Json> = all.iter().map(Object::exported).collect();
        let document = json!({
            "template": written.text,
            "environment": written.environment(),
            "resources": resources,
        });
        let nothing = Text::new("template", "{}");
        let gathered = Gathered::around(nothing, Path::new("."), self.inputs)?.complete()?;
        let document = Text::new("template", document.to_string());
        let gathered = Gathered {
            document,
            ..gathered
        };
        let submission = gathered.submission(v1::Verb::Create, call.stack(self.stack));
        let more = More {
            is_export: true,
            ..More::default()
        };
        Ok((submission, more))
    }

    fn show(
        &self,
        call: &Call,
        all: &[Object],
        written: &Written,
        previewed: &Previewed,
        notes: &[&str],
    ) -> Outcome {
        let address = |name: &str| {
            let object = all.iter().find(|object| object.name == name);
            object.map_or("", |object| &object.address)
        };
        let mut out = Out::new();
        match call.form() {
            Form::Json if self.preview => {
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
                    "template": written.text,
                }))?;
            }
            Form::Json => {}
            Form::Table => {
                for resource in &previewed.resources {
                    let from = text::cell(address(&resource.name));
                    let shown = table::preview(resource);
                    let (line, changes) = shown.split_once('\n').unwrap_or((&shown, ""));
                    out.line(&format!("{line}  was {from}"))?;
                    if !changes.is_empty() {
                        out.line(changes)?;
                    }
                }
                out.line(&table::preview_sum(&previewed.summary))?;
            }
        }
        out.done()?;
        if call.form() == Form::Table {
            for note in notes {
                output::note(&format!("note: {note}"));
            }
        }
        Ok(())
    }

    /// Writes the template, and its secrets beside it. Neither takes the place of a file that is there.
    fn write(&self, to: Option<&Path>, written: &Written) -> Outcome<Vec<PathBuf>> {
        let Some(to) = to else {
            return Ok(Vec::new());
        };
        let secrets = (!written.secrets.is_empty()).then(|| secrets_of(to));
        let environments = self.inputs.environments.iter().chain(&secrets);
        let environments = environments.map(|file| format!(" -e {}", file.display()));
        let stack = match to.file_stem().is_some_and(|stem| stem == self.stack) {
            true => String::new(),
            false => format!(" {} -f", self.stack),
        };
        let head = format!(
            "# Managed by Terraform before. `anneal up{}{stack} {}` keeps it so.\n",
            text::cell(&environments.collect::<String>()),
            text::cell(&to.display().to_string()),
        );
        let mut files = vec![(to.to_owned(), head + &written.text, 0o666)];
        if let Some(beside) = secrets {
            let mut secrets = String::new();
            let environment = written.environment().to_string();
            Rendering::begin(&environment, &mut secrets)
                .map_err(|error| Failure::refused(error.to_string()))?;
            files.push((beside, secrets, 0o600));
        }
        let mut made = Vec::new();
        for (path, text, mode) in files {
            let open = OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(mode)
                .open(&path);
            if open.is_ok() {
                made.push(path.clone());
            }
            let result = open.and_then(|mut file| file.write_all(text.as_bytes()));
            if let Err(error) = result {
                made.iter()
                    .for_each(|file| drop(std::fs::remove_file(file)));
                return Err(Failure::refused_with(
                    format!("{} can't be written: {error}", path.display()),
                    "--template FILE names another place; nothing was taken over",
                ));
            }
        }
        Ok(made)
    }
}

/// Whether Terraform has replaced something, and has still to delete what was there before.
fn has_deposed(state: &StateFile) -> bool {
    let mut instances = state.resources.iter().flat_map(|it| &it.instances);
    instances.any(|instance| instance.deposed.is_some())
}

/// Where the values of a template's hidden parameters are.
fn secrets_of(template: &Path) -> PathBuf {
    template.with_extension("secrets.yaml")
}

fn sources(written: &Written) -> Sources {
    let mut sources = Sources::default();
    sources.add("template", written.text.as_bytes());
    sources
}

async fn preview(
    client: &Client,
    submission: &Submission,
    more: &More,
) -> Result<Previewed, Error> {
    let mut preview = client.preview_with(submission, more).await?;
    let mut resources = Vec::new();
    while let Some(resource) = preview.next().await? {
        resources.push(resource);
    }
    Ok(Previewed {
        summary: preview.summary,
        resources,
    })
}

/// Leaves out one property of each resource whose provider does not take it, or says all of those that lack something. Whether there was
/// anything to do.
fn mend(all: &mut [Object], problems: &[v1::Problem]) -> bool {
    let mut mended = false;
    for object in all {
        let within = format!("resources.{}.", object.name);
        let own = problems.iter().filter(|it| it.severity != "warning");
        let own: Vec<&str> = own
            .filter_map(|it| it.field.strip_prefix(&within))
            .collect();
        if own.is_empty() {
            continue;
        }
        let properties = own
            .iter()
            .filter_map(|field| field.strip_prefix("properties."));
        let mut properties: Vec<&str> = properties
            .filter_map(|field| field.split(['.', '[']).next())
            .collect();
        // Of two that exclude each other the shorter name is the usual one.
        properties.sort_by_key(|name| std::cmp::Reverse(name.len()));
        let left_out = properties.iter().any(|name| object.leave_out(name));
        mended |= left_out || object.say_all();
    }
    mended
}
