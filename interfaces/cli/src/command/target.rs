//! Determines the template and the stack that the arguments of a command refer to.

use std::path::{Path, PathBuf};

use anneal_client::{Client, Error, Read, StackName, v1};
use anneal_node::submit::check_name;

use crate::client_error::failure;
use crate::context::CliContext;
use crate::embedded::{Embedded, Purpose};
use crate::exit::{Failure, Outcome};

/// Template file used when no file is specified.
pub(crate) const DEFAULT_TEMPLATE: &str = "anneal.yaml";
/// Maximum edit distance at which an existing file is suggested for a missing file.
const MAX_TYPO_DISTANCE: usize = 2;

/// A template file and the stack to which it is submitted.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) file: PathBuf,
    pub(super) stack: StackName,
    /// Whether the stack name was derived from the template's path.
    is_derived: bool,
}

impl Target {
    /// Determines the template file and the stack name from the positional argument `name` and the
    /// `--file` flag.
    ///
    /// `name` is normally the stack name. Without `--file`, `name` may instead be a template path,
    /// such as `web.yaml`.
    pub(super) async fn resolve(
        ctx: &CliContext,
        mut name: Option<String>,
        mut file: Option<PathBuf>,
    ) -> Outcome<Self> {
        if file.is_none()
            && let Some(path) = name.take_if(|name| has_template_extension(name))
        {
            if is_legacy_stack_name(ctx, &path).await? {
                name = Some(path);
            } else if Path::new(&path).exists() {
                file = Some(path.into());
            } else {
                return Err(missing_template(&path));
            }
        }
        let file = template_path(file.as_deref())?;
        let is_derived = name.is_none();
        let name = name.map_or_else(|| default_stack_name(&file), Ok)?;
        Ok(Self {
            file,
            stack: ctx.stack(&name),
            is_derived,
        })
    }

    /// Returns the template's path if the stack name was derived from that path.
    pub(super) fn named_after(&self) -> Option<PathBuf> {
        self.is_derived.then(|| self.file.clone())
    }
}

fn template_path(given: Option<&Path>) -> Outcome<PathBuf> {
    match given {
        Some(file) => Ok(file.to_path_buf()),
        None if Path::new(DEFAULT_TEMPLATE).exists() => Ok(DEFAULT_TEMPLATE.into()),
        None => Err(Failure::Usage(format!(
            "no template specified and no {DEFAULT_TEMPLATE} in this directory; pass the path of \
             a .yaml or .json file, or use -f FILE for a file with any other name"
        ))),
    }
}

/// Returns `true` if the stack name argument is actually the path of an existing template file.
pub(crate) fn is_template(name: &str) -> bool {
    has_template_extension(name) && Path::new(name).is_file()
}

/// Returns `true` if the command names a stack but has no template to submit. This is the case if
/// `argument` has no template extension, and neither `argument` nor `anneal.yaml` is an existing
/// file.
pub(super) fn is_stack_without_template(argument: &str) -> bool {
    !has_template_extension(argument)
        && !Path::new(argument).is_file()
        && !Path::new(DEFAULT_TEMPLATE).exists()
}

fn has_template_extension(name: &str) -> bool {
    let extension = Path::new(name).extension().and_then(|it| it.to_str());
    matches!(extension, Some("yaml" | "yml" | "json"))
}

/// Builds the error for a missing template file. Suggests a similarly named template if possible.
fn missing_template(path: &str) -> Failure {
    let hint = did_you_mean(path, |it| it.to_str().is_some_and(is_template));
    let other = "if you meant the argument as a stack name, also pass the template with -f FILE";
    let hint = hint.as_deref().unwrap_or(other);
    Failure::Usage(format!("template file {path} does not exist\n  {hint}"))
}

/// Builds a "did you mean" hint for a `path` that does not exist. Picks the most similar name in
/// the same directory, among the entries that `fits` accepts.
pub(super) fn did_you_mean(path: &str, fits: impl Fn(&Path) -> bool) -> Option<String> {
    let path = Path::new(path);
    let name = path.file_name()?.to_str()?;
    let entries = std::fs::read_dir(Path::new(".").join(path.parent()?)).ok()?;
    let (_, closest) = entries
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .map(|it| {
            (
                strsim::damerau_levenshtein(name, &it),
                path.with_file_name(it),
            )
        })
        .filter(|(distance, sibling)| *distance <= MAX_TYPO_DISTANCE && fits(sibling))
        .min()?;
    Some(format!("did you mean {}?", closest.display()))
}

/// Returns the name of an existing stack, given either that name or the path of its template.
pub(super) async fn existing_stack_name(
    ctx: &CliContext,
    client: &Client,
    argument: String,
) -> Outcome<String> {
    if is_template(&argument) && !stack_exists(ctx, client, &argument).await? {
        return default_stack_name(Path::new(&argument));
    }
    Ok(argument)
}

async fn stack_exists(ctx: &CliContext, client: &Client, name: &str) -> Outcome<bool> {
    // `name` may be a path such as `sites/web.yaml`, which is not a valid stack name. Such a stack
    // cannot exist, so do not ask the cluster.
    if check_name("stack name", name).is_err() {
        return Ok(false);
    }
    match client.show_stack(&ctx.stack(name), Read::default()).await {
        Ok(_) => Ok(true),
        Err(Error::NotFound(_)) => Ok(false),
        Err(error) => Err(failure(error)),
    }
}

/// Returns the name of the only stack in the namespace.
pub(super) async fn only_stack_name(ctx: &CliContext, client: &Client) -> Outcome<String> {
    let stacks = client
        .list_stacks(Some(ctx.namespace()), false)
        .all()
        .await
        .map_err(failure)?;
    match stacks.as_slice() {
        [v1::Stack { name, .. }] => Ok(name.clone()),
        [] => Err(Failure::new("no stack to delete")),
        several => {
            let names: Vec<_> = several.iter().map(|stack| stack.name.as_str()).collect();
            Err(Failure::with_hint(
                format!(
                    "found {} stacks; specify which stack to delete",
                    several.len()
                ),
                format!("available stacks: {}", names.join(", ")),
            ))
        }
    }
}

/// Returns `true` if an argument that looks like a file, such as `web.yaml`, must be treated as a
/// stack name.
///
/// Earlier releases read the argument as a stack name, and deployed `anneal.yaml` to that stack.
/// That behavior is kept if both the stack and `anneal.yaml` exist.
async fn is_legacy_stack_name(ctx: &CliContext, name: &str) -> Outcome<bool> {
    Ok(Path::new(DEFAULT_TEMPLATE).exists() && is_existing_stack(ctx, name).await?)
}

/// Returns `true` if the selected cluster or the local state has a stack called `name`.
pub(super) async fn is_existing_stack(ctx: &CliContext, name: &str) -> Outcome<bool> {
    if !ctx.has_endpoints() && !Embedded::exists() {
        return Ok(false);
    }
    let session = ctx.open(Purpose::RequestOnly).await?;
    let exists = stack_exists(ctx, &session.client, name).await;
    session.close().await;
    exists
}

/// Derives the default stack name from a template's path.
pub(crate) fn default_stack_name(file: &Path) -> Outcome<String> {
    if file == Path::new("-") {
        return Err(Failure::Usage(
            "a stack name is required when the template is read from standard input: `anneal \
             up -f - NAME`"
                .into(),
        ));
    }
    let stem = if file
        .file_name()
        .is_some_and(|name| name == DEFAULT_TEMPLATE)
    {
        directory_of(file).and_then(|directory| Some(directory.file_name()?.to_os_string()))
    } else {
        file.file_stem().map(|stem| stem.to_os_string())
    };
    let file = file.display();
    let name = stem
        .and_then(|stem| stem.into_string().ok())
        .filter(|stem| !stem.is_empty())
        .ok_or_else(|| {
            Failure::Usage(format!(
                "cannot derive a stack name from {file}; specify a name with `-f '{file}' NAME`"
            ))
        })?;
    check_name("stack name", &name).map_err(|error| {
        Failure::Usage(format!("{error}; specify a name with `-f '{file}' NAME`"))
    })?;
    Ok(name)
}

/// Returns a phrase that tells the user where [`default_stack_name`] took the stack name from. The
/// phrase is "the directory of FILE" for `anneal.yaml`, and the file's path for any other template.
pub(super) fn name_origin(file: &Path) -> String {
    if file.ends_with(DEFAULT_TEMPLATE) {
        format!("the directory of {}", file.display())
    } else {
        file.display().to_string()
    }
}

fn directory_of(file: &Path) -> Option<PathBuf> {
    file.canonicalize().ok()?.parent().map(Path::to_path_buf)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stack_name_defaults_to_template_file_stem() {
        assert_eq!(
            default_stack_name(Path::new("a/web.yaml")).expect("a name"),
            "web"
        );
        assert_eq!(default_stack_name(Path::new("web")).expect("a name"), "web");
        assert_eq!(
            default_stack_name(Path::new("-"))
                .expect_err("no name")
                .code(),
            2
        );
        assert_eq!(
            default_stack_name(Path::new("/"))
                .expect_err("no name")
                .code(),
            2
        );
        let error =
            default_stack_name(Path::new("my shop.yaml")).expect_err("no name with a space");
        assert_eq!(error.code(), 2);
        assert!(
            format!("{error:?}").contains("-f 'my shop.yaml' NAME"),
            "{error:?}"
        );
    }

    #[test]
    fn default_template_uses_directory_name() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = directory.path().join("site");
        std::fs::create_dir(&site).expect("a directory");
        let file = site.join(DEFAULT_TEMPLATE);
        std::fs::write(&file, "").expect("a file");
        assert_eq!(default_stack_name(&file).expect("a name"), "site");
    }
}
