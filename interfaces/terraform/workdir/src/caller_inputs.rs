//! Lists the variables and files that a configuration takes from the machine that runs it, and
//! describes the caller's values, so that a member can compare them with what the run would get.

mod expressions;
mod providers;
mod shell;

use std::ffi::OsStr;
use std::path::Path;

use anneal_budget::{Budget, Limits};
use anneal_proto::v1::{self, CallerInput, caller_input::Kind};
use anneal_terraform::{FileAccess, path_digest, variable_digest};
use anneal_tf_modules::{Config, Loaded};

use self::expressions::Finder;
use crate::environment::Environment;
use crate::upload::Layout;

/// The ends of the names of the files from which a configuration may take the path of another file.
const DATA_SUFFIXES: [&str; 6] = [".json", ".tftpl", ".tmpl", ".tpl", ".yaml", ".yml"];

/// A configuration, and what is sent to the cluster for its plan.
pub(crate) struct Upload<'a> {
    pub(crate) loaded: &'a Loaded,
    pub(crate) layout: &'a Layout<'a>,
    /// The value of `path.cwd`.
    pub(crate) cwd: &'a Path,
    pub(crate) settings: &'a v1::Configuration,
    pub(crate) files: &'a [(String, Vec<u8>)],
}

/// Returns the inputs that `upload` uses, with the values that they have in `environment`.
pub(crate) fn list(
    environment: &Environment,
    upload: &Upload<'_>,
    limits: &Limits,
) -> Vec<CallerInput> {
    let config = &upload.loaded.config;
    let mut inputs = providers::settings(environment, config);
    // Most configurations need no evaluation at all.
    let may_name_home = upload.may_name_home(home(environment));
    if may_name_home || runs_programs(config) {
        let finder = Finder::new(environment, upload, may_name_home);
        let cwd = upload.cwd.strip_prefix(upload.layout.upload_top());
        let cwd = cwd.unwrap_or(upload.cwd);
        let workspace = &upload.settings.workspace;
        Budget::new(limits).run(|| crate::scan::scan(upload.loaded, workspace, cwd, &finder));
        inputs.extend(finder.finish());
    }
    describe(environment, &mut inputs);
    inputs
}

/// Gives each of `inputs` the digest of its value in `environment`, if the input has a value.
pub fn describe(environment: &Environment, inputs: &mut [CallerInput]) {
    for input in inputs {
        let name = &input.name;
        let digest = if input.kind() == Kind::Variable {
            let value = environment.setting(name);
            value.map(|value| variable_digest(name, value))
        } else {
            let path = match name.strip_prefix("~/") {
                Some(inner) => home(environment).map(|home| home.join(inner)),
                None => Some(name.into()),
            };
            path.and_then(|path| path_digest(&FileAccess::default(), &path).ok())
        };
        input.is_set |= digest.is_some();
        input.digest = digest.map(Vec::from).unwrap_or_default().into();
    }
}

/// Adds the files that the `variables` name, for those variables that are among the `inputs`. A run
/// that gets such a variable without its file would read the member's file, or none.
pub fn add_named_files(
    environment: &Environment,
    variables: &[String],
    inputs: &mut Vec<CallerInput>,
) {
    let mut files = Vec::new();
    for input in inputs.iter().filter(|it| variables.contains(&it.name)) {
        if let Some(path) = environment.setting(&input.name).and_then(OsStr::to_str)
            && !inputs.iter().any(|it| it.name == path)
        {
            files.push(CallerInput {
                name: path.to_owned(),
                kind: Kind::Path.into(),
                is_for_provisioner: input.is_for_provisioner,
                ..CallerInput::default()
            });
        }
    }
    describe(environment, &mut files);
    inputs.append(&mut files);
}

fn home(environment: &Environment) -> Option<&Path> {
    let home = environment.setting("HOME").map(Path::new);
    home.filter(|home| home.is_absolute())
}

fn runs_programs(config: &Config) -> bool {
    config.modules().any(|node| {
        let mut removed = node.module.removed.iter();
        let mut resources = node.module.resources.values();
        removed.any(|block| !block.provisioners.is_empty())
            || resources.any(|block| {
                !block.provisioners.is_empty() || expressions::is_program(&block.address.type_name)
            })
    })
}

impl Upload<'_> {
    /// Returns whether a source, a variable or a data file has text that may lead into `home`.
    fn may_name_home(&self, home: Option<&Path>) -> bool {
        let modules = self.loaded.config.modules();
        let sources = modules.flat_map(|node| &node.module.sources);
        let variables = self.settings.variables.iter().map(|it| &*it.text);
        let is_data = |name: &str| DATA_SUFFIXES.iter().any(|end| name.ends_with(end));
        let data = self.files.iter().filter(|(name, _)| is_data(name));
        let data = data.filter_map(|(_, content)| str::from_utf8(content).ok());
        let mut texts = sources.map(|it| it.text()).chain(variables).chain(data);
        let home = home.and_then(Path::to_str);
        texts.any(|text| {
            text.contains("~/")
                || text.contains("\"~\"")
                || text == "~"
                || text.contains("pathexpand")
                || home.is_some_and(|home| text.contains(home))
        })
    }
}
