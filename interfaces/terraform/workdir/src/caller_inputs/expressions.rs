//! Evaluates a configuration to find its home paths, and the variables that its programs read.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anneal_proto::passed::{MAX_FILES, matches};
use anneal_proto::v1::{CallerInput, caller_input::Kind};
use anneal_tf_functions::{FileError, FileKind, Host, NoHost};
use anneal_tf_modules::ProvisionerWhen;
use anneal_tf_plan_io::files::{LocalHost, Phase};
use anneal_tf_syntax::{Expr, ExprKind};
use anneal_tf_value::Value;

use super::{Upload, providers, shell};
use crate::environment::Environment;
use crate::path::normalized;
use crate::scan::{
    Bindings, Coverage, ModuleScope, REPORTED_HOME, REPORTED_TOP, Sites, Visitor, as_file_call,
    reported, suggests_path,
};

/// Stands for an unknown part of a text. No name of a variable continues with this character.
const UNKNOWN: &str = "?";

/// Returns whether a data source of this type runs a program.
pub(super) fn is_program(type_name: &str) -> bool {
    matches!(type_name, "external" | "local_command")
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Found {
    name: String,
    kind: Kind,
    provider_pattern: String,
    is_for_provisioner: bool,
}

/// The [`Host`] of the scan, which reads the caller's files.
struct Files<'a> {
    disk: LocalHost,
    top: &'a Path,
    /// The path of the root module, relative to `top`.
    root: &'a Path,
    home: Option<&'a Path>,
    found: RefCell<BTreeSet<Found>>,
}

pub(super) struct Finder<'a> {
    environment: &'a Environment,
    files: Files<'a>,
    /// For the expressions whose values the plan discards. What this host finds does not count.
    unused_files: Files<'a>,
    /// Whether any expression may name a home path, and not only a command.
    may_name_home: bool,
    is_destroy: bool,
    /// Whether a function reads a path that starts with an unknown attribute.
    reads_attribute: Cell<bool>,
    /// The home paths in other arguments, below `~`. An attribute may hand one to such a function.
    stored_paths: RefCell<BTreeSet<String>>,
}

impl<'a> Finder<'a> {
    pub(super) fn new(
        environment: &'a Environment,
        upload: &Upload<'a>,
        may_name_home: bool,
    ) -> Self {
        let root = upload.layout.root;
        let top = upload.layout.upload_top();
        let files = || Files {
            disk: LocalHost::new(root, Phase::Plan),
            top,
            root: root.strip_prefix(top).unwrap_or(root),
            home: super::home(environment),
            found: RefCell::default(),
        };
        Self {
            environment,
            files: files(),
            unused_files: files(),
            may_name_home,
            is_destroy: upload.settings.destroy,
            reads_attribute: Cell::default(),
            stored_paths: RefCell::default(),
        }
    }

    pub(super) fn finish(self) -> impl Iterator<Item = CallerInput> {
        if self.reads_attribute.get() {
            for inner in self.stored_paths.borrow().iter() {
                self.files.add_matches(inner, false);
            }
        }
        let found = self.files.found.into_inner().into_iter();
        found.map(|found| CallerInput {
            name: found.name,
            kind: found.kind.into(),
            provider_pattern: found.provider_pattern,
            is_for_provisioner: found.is_for_provisioner,
            ..CallerInput::default()
        })
    }

    /// Examines a home path in an argument, of which only the plan or the apply knows all parts.
    fn add_open_argument(&self, sites: &Sites, name: &str, inner: &str) {
        if sites.is_provider || suggests_path(name) {
            self.files.add_matches(inner, sites.is_apply_only);
        } else {
            self.stored_paths.borrow_mut().insert(inner.to_owned());
        }
    }

    fn add_argument(&self, sites: &Sites, name: &str, text: &str) {
        let is_path = sites.is_provider || suggests_path(name);
        let (name, kind) = match text.strip_prefix(REPORTED_HOME) {
            Some(inner) => (format!("~{inner}"), Kind::Path),
            None if is_path && text.starts_with("~/") => (text.to_owned(), Kind::Path),
            None if sites.is_provider && self.files.is_in_home(text) => {
                (text.to_owned(), Kind::RequiredPath)
            }
            None => {
                let inner = text.strip_prefix("~/").map(str::to_owned);
                self.stored_paths.borrow_mut().extend(inner);
                return;
            }
        };
        self.files.add(name, kind, sites.is_apply_only);
    }

    /// Examines the command of a `local-exec` provisioner, or the program of a data source.
    fn add_program(&self, scope: &ModuleScope<'_, '_>, sites: &Sites, bindings: &Bindings) {
        let texts = |names: &[&str]| {
            let arguments = names.iter().filter_map(|wanted| {
                let mut arguments = sites.arguments.iter();
                arguments.find(|(name, _)| **name == **wanted)
            });
            Vec::from_iter(arguments.flat_map(|(_, expr)| known_texts(scope, expr, bindings)))
        };
        let command = texts(&["command", "program", "arguments"]).join(" ");
        let directory = texts(&["working_dir", "working_directory"]).concat();
        // A script outside the upload is the member's own.
        let read = |path: &Path| {
            if path.is_absolute() && !path.starts_with(REPORTED_TOP) {
                return None;
            }
            let content = self.unused_files.read_file(path.to_str()?).ok()??;
            String::from_utf8(content).ok()
        };
        let code = shell::with_scripts(&command, Path::new(&directory), &read);
        let mut given = texts(&["environment"]);
        for name in shell::variables(&code) {
            if !given.iter().any(|text| text == name) {
                (self.files).add(name.to_owned(), Kind::Variable, sites.is_apply_only);
            }
        }
        given.extend(shell::given_names(&code).map(str::to_owned));
        for tool in shell::programs(&code) {
            for input in providers::tool_settings(self.environment, tool, &given) {
                self.files.found.borrow_mut().insert(Found {
                    kind: input.kind(),
                    name: input.name,
                    provider_pattern: input.provider_pattern,
                    is_for_provisioner: sites.is_apply_only,
                });
            }
        }
        let is_directory = |inner: &str| self.files.home.is_some_and(|it| it.join(inner).is_dir());
        // A command names a directory such as `~/.cache` mostly as a place to work in.
        for inner in shell::home_paths(&code, REPORTED_HOME) {
            if !is_directory(inner) {
                (self.files).add(format!("~/{inner}"), Kind::Path, sites.is_apply_only);
            }
        }
    }
}

impl Visitor for Finder<'_> {
    const COVERAGE: Coverage = Coverage::Everything;

    fn host(&self, is_used: bool) -> &dyn Host {
        if is_used {
            &self.files
        } else {
            &self.unused_files
        }
    }

    fn visit(&self, scope: &ModuleScope<'_, '_>, sites: &Sites, bindings: &Bindings) {
        let never_runs = self.is_destroy && sites.provisioner == Some(ProvisionerWhen::Create);
        if scope.is_validation() || never_runs {
            return;
        }
        if sites.provisioner.is_some() || sites.type_name.as_deref().is_some_and(is_program) {
            self.add_program(scope, sites, bindings);
        }
        if !self.may_name_home {
            return;
        }
        for expr in &sites.calls {
            // The host records the known paths that the functions read.
            let mut walk = Walk::default();
            collect_texts(scope, expr, bindings, &mut walk);
            for path in &walk.open_paths {
                if let Some(inner) = below_home(path) {
                    self.files.add_matches(inner, false);
                } else if path.starts_with(UNKNOWN) {
                    self.reads_attribute.set(true);
                }
            }
        }
        let is_open = |text: &String| below_home(text).is_some() && text.contains(UNKNOWN);
        let arguments = sites.arguments.iter().map(|(name, expr)| (&**name, expr));
        for (name, expr) in arguments.chain(sites.written.iter().map(|expr| ("", expr))) {
            let value = scope.evaluate(expr, bindings);
            for text in strings(&value) {
                self.add_argument(sites, name, &text);
            }
            if !value.is_wholly_known() {
                let texts = known_texts(scope, expr, bindings).into_iter();
                for text in texts.filter(is_open) {
                    self.add_open_argument(sites, name, below_home(&text).unwrap_or_default());
                }
            }
        }
    }
}

/// Returns the part of `path` below the home directory, before or after `pathexpand`.
fn below_home(path: &str) -> Option<&str> {
    let rest = path.strip_prefix(REPORTED_HOME).or(path.strip_prefix('~'));
    rest?.strip_prefix('/')
}

/// The state of [`collect_texts`].
#[derive(Default)]
struct Walk {
    seen_locals: BTreeSet<String>,
    /// The texts of the paths that file functions get, and that are partly unknown.
    open_paths: Vec<String>,
}

/// Returns the strings and the keys in `value`. Of an unknown string, returns the known start.
fn strings(value: &Value) -> Vec<String> {
    if let Some(text) = value.as_str() {
        return vec![text.to_owned()];
    }
    if value.is_unknown() {
        let start = value.refinement().map_or("", |known| &*known.prefix);
        return vec![format!("{start}{UNKNOWN}")];
    }
    let keys = value.entries().keys().map(ToString::to_string);
    keys.chain(value.children().flat_map(strings)).collect()
}

/// Returns the [`strings`] of `expr`. Of a value that is partly unknown, such as a command with the
/// id of a new object, returns what the parts of `expr` tell.
fn known_texts(scope: &ModuleScope<'_, '_>, expr: &Expr, bindings: &Bindings) -> Vec<String> {
    collect_texts(scope, expr, bindings, &mut Walk::default())
}

fn collect_texts(
    scope: &ModuleScope<'_, '_>,
    expr: &Expr,
    bindings: &Bindings,
    walk: &mut Walk,
) -> Vec<String> {
    let value = scope.evaluate(expr, bindings);
    if value.is_wholly_known() {
        return strings(&value);
    }
    if let ExprKind::Traversal(traversal) = expr.kind() {
        if traversal.root.as_str() == "local"
            && let Some(name) = traversal.attr(0).filter(|_| traversal.steps.len() == 1)
            && let Some(local) = scope.module().locals.get(name)
            && walk.seen_locals.insert(name.to_owned())
        {
            return collect_texts(scope, &local.expr, &Bindings::new(), walk);
        }
        return strings(&value);
    }
    let unused = scope.unused_operands(expr, bindings);
    let mut parts = Vec::new();
    expr.kind().for_each_child(&mut |child| {
        if !unused.iter().any(|it| std::ptr::eq(it, child)) {
            parts.push(collect_texts(scope, child, bindings, walk));
        }
    });
    if let Some(path) = as_file_call(expr).and_then(|call| call.args.first())
        && !scope.evaluate(path, bindings).is_wholly_known()
        && let Some(texts) = parts.first()
    {
        walk.open_paths.extend_from_slice(texts);
    }
    match expr.kind() {
        ExprKind::Template(_) => vec![parts.iter().map(|part| part.join(" ")).collect()],
        _ => parts.concat(),
    }
}

impl Files<'_> {
    fn add(&self, name: String, kind: Kind, is_for_provisioner: bool) {
        // Every machine has a home directory, and no run could pass all of it.
        let is_home = normalized(Path::new(&name)) == Path::new("~");
        if !is_home {
            self.found.borrow_mut().insert(Found {
                name,
                kind,
                provider_pattern: String::new(),
                is_for_provisioner,
            });
        }
    }

    /// Records the caller's paths that match `pattern`, a path below `~` in which [`UNKNOWN`] stands
    /// for a part of one name. The run needs only one of them, so the cluster may lack the others.
    fn add_matches(&self, pattern: &str, is_for_provisioner: bool) {
        let Some(home) = self.home else {
            return;
        };
        let mut paths = vec![PathBuf::new()];
        for part in pattern.split('/').filter(|part| !part.is_empty()) {
            if !part.contains(UNKNOWN) {
                paths.iter_mut().for_each(|path| path.push(part));
                continue;
            }
            let wanted = part.replace(UNKNOWN, "*");
            let mut found = Vec::new();
            for path in &paths {
                let entries = fs::read_dir(home.join(path)).into_iter().flatten();
                let names = entries.filter_map(|it| it.ok()?.file_name().into_string().ok());
                let names = names.filter(|name| matches(&wanted, name));
                found.extend(names.map(|name| path.join(name)));
            }
            found.sort();
            // No run could pass more files.
            found.truncate(MAX_FILES);
            paths = found;
        }
        // A digest of each directory that a wildcard matches could take minutes.
        let may_be_directory = !pattern.contains(UNKNOWN);
        for path in paths {
            if may_be_directory || home.join(&path).is_file() {
                let name = format!("~/{}", path.display());
                self.add(name, Kind::RequiredPath, is_for_provisioner);
            }
        }
    }

    fn is_in_home(&self, path: &str) -> bool {
        let path = Path::new(path);
        (self.home).is_some_and(|home| path.starts_with(home) && path != home)
    }

    /// Returns the caller's path for the `path` that an expression sees.
    fn locate(&self, path: &str) -> Result<String, FileError> {
        let path = Path::new(path);
        let located: PathBuf = if let Ok(inner) = path.strip_prefix(REPORTED_HOME) {
            let unknown = || FileError::Unavailable("the home directory is unknown".to_owned());
            self.home.ok_or_else(unknown)?.join(inner)
        } else if let Ok(inner) = path.strip_prefix(REPORTED_TOP) {
            self.top.join(inner)
        } else {
            path.to_owned()
        };
        Ok(located.display().to_string())
    }

    /// Like [`Self::locate`], and records `path` if it is a home path.
    fn record(&self, path: &str, kind: Kind) -> Result<String, FileError> {
        if let Some(inner) = path.strip_prefix(REPORTED_HOME) {
            self.add(format!("~{inner}"), kind, false);
        } else if self.is_in_home(path) {
            self.add(path.to_owned(), kind, false);
        }
        self.locate(path)
    }
}

impl Host for Files<'_> {
    fn read_file(&self, path: &str) -> Result<Option<Vec<u8>>, FileError> {
        self.disk.read_file(&self.record(path, Kind::RequiredPath)?)
    }

    fn file_kind(&self, path: &str) -> Result<Option<FileKind>, FileError> {
        self.disk.file_kind(&self.record(path, Kind::RequiredPath)?)
    }

    fn is_directory(&self, path: &str) -> Result<bool, FileError> {
        self.disk.is_directory(&self.locate(path)?)
    }

    fn list_directory(&self, path: &str) -> Result<Vec<String>, FileError> {
        self.disk.list_directory(&self.record(path, Kind::Path)?)
    }

    fn working_directory(&self) -> Result<String, String> {
        Ok(reported(self.root))
    }

    fn home_directory(&self) -> Result<String, String> {
        Ok(REPORTED_HOME.to_owned())
    }

    fn now(&self) -> Option<i64> {
        NoHost.now()
    }

    fn plan_time(&self) -> Option<i64> {
        NoHost.plan_time()
    }

    fn random_bytes(&self) -> Option<[u8; 16]> {
        NoHost.random_bytes()
    }
}
