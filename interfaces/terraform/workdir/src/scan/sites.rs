//! Finds the expressions of a module that may read files, without provider schemas.

use anneal_tf_modules::address::{Name, ResourceMode};
use anneal_tf_modules::{
    Condition, Connection, Module, Provisioner, ProvisionerWhen, Repetition, Resource,
};
use anneal_tf_syntax::{Block, Body, Call, Expr, ExprKind};

/// Words in the name of an argument whose value a provider or a provisioner reads from disk, as in
/// `source_dir`. Schemas do not say which strings are paths.
const INPUT_WORDS: [&str; 14] = [
    "chart",
    "context",
    "dir",
    "directory",
    "dockerfile",
    "file",
    "filename",
    "files",
    "path",
    "paths",
    "program",
    "script",
    "scripts",
    "source",
];
/// Words in the name of an argument whose value is written, as in `output_path`.
const OUTPUT_WORDS: [&str; 2] = ["destination", "output"];

/// Which expressions a scan visits.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Coverage {
    /// The calls of file functions, and the arguments whose names suggest a path to read.
    #[default]
    Paths,
    /// The expressions that [`has_effects`] accepts, and all arguments.
    Everything,
}

/// Expressions that are evaluated once for each instance of a block.
#[derive(Default)]
pub(crate) struct Sites {
    coverage: Coverage,
    pub(crate) repetition: Repetition,
    /// The iterator of a `dynamic` block, which takes the place of `each`.
    pub(crate) iterator: Option<Name>,
    /// Expressions that call a function of the [`Coverage`].
    pub(crate) calls: Vec<Expr>,
    /// Arguments that may hold paths, with their names.
    pub(crate) arguments: Vec<(Name, Expr)>,
    /// The path of the file that the resource writes.
    pub(crate) written: Option<Expr>,
    /// The type of the resource, unless the block is nested or no resource.
    pub(crate) type_name: Option<Name>,
    /// Whether the block is a provisioner or a connection, which no plan runs.
    pub(crate) is_apply_only: bool,
    /// When the block runs, if it is a provisioner.
    pub(crate) provisioner: Option<ProvisionerWhen>,
    /// Whether the block is a `provider` block, or is nested in such a block.
    pub(crate) is_provider: bool,
    /// The patterns of the files that the provider leaves out of a directory.
    pub(crate) excludes: Option<Expr>,
    /// Whether the block packs its directory as uploaded. A block with `depends_on` may instead pack
    /// files that the apply generates.
    pub(crate) is_archive: bool,
    /// Whether the block exists to open local files, so that its paths are no guesses.
    pub(crate) opens_paths: bool,
    pub(crate) blocks: Vec<Self>,
}

impl Sites {
    pub(crate) fn of(module: &Module, coverage: Coverage) -> Self {
        let mut sites = Self {
            coverage,
            ..Self::default()
        };
        sites.add(module.locals.values().map(|local| &local.expr));
        for required in module.required_providers.values() {
            sites.add(required.expressions());
        }
        for variable in module.variables.values() {
            sites.add_conditions(&variable.validations);
        }
        for output in module.outputs.values() {
            sites.add([&output.value]);
            sites.add_conditions(&output.preconditions);
        }
        for check in module.checks.values() {
            sites.add_conditions(&check.assertions);
        }
        for removed in &module.removed {
            sites.add_provisioners(&removed.provisioners);
        }
        let for_each =
            |expr: &Option<Expr>| expr.clone().map_or(Repetition::Single, Repetition::ForEach);
        for import in &module.imports {
            sites.add_block(for_each(&import.for_each), |block| {
                let keys = import.to.module.iter().flat_map(|(_, key)| key);
                block.add(keys.chain(&import.to.key).chain([&import.id]));
                block.add(import.provider.iter().flat_map(|it| &it.key));
            });
        }
        for provider in module.providers.values() {
            sites.add_block(for_each(&provider.for_each), |block| {
                block.is_provider = true;
                block.add_body(&provider.body);
            });
        }
        for call in module.module_calls.values() {
            sites.add([&call.source].into_iter().chain(&call.version));
            sites.add_block(call.repetition.clone(), |block| {
                block.add(call.arguments.values().map(|argument| &argument.expr));
                block.add(call.providers.iter().flat_map(|it| &it.in_parent.key));
            });
        }
        for resource in module.resources.values() {
            sites.add_block(resource.repetition.clone(), |block| {
                block.add_resource(resource)
            });
        }
        sites
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.calls.is_empty()
            && self.arguments.is_empty()
            && self.blocks.is_empty()
            && self.written.is_none()
    }

    fn add<'a>(&mut self, exprs: impl IntoIterator<Item = &'a Expr>) {
        let is_covered = |expr: &&Expr| match self.coverage {
            Coverage::Paths => !file_calls(expr).is_empty(),
            Coverage::Everything => has_effects(expr),
        };
        let covered = Vec::from_iter(exprs.into_iter().filter(is_covered).cloned());
        self.calls.extend(covered);
    }

    fn add_conditions(&mut self, conditions: &[Condition]) {
        for condition in conditions {
            self.add([&condition.condition, &condition.error_message]);
        }
    }

    fn add_block(&mut self, repetition: Repetition, fill: impl FnOnce(&mut Self)) {
        self.add(repetition.expr());
        let mut block = Self {
            coverage: self.coverage,
            repetition,
            is_apply_only: self.is_apply_only,
            is_provider: self.is_provider,
            ..Self::default()
        };
        fill(&mut block);
        if !block.is_empty() {
            self.blocks.push(block);
        }
    }

    fn add_resource(&mut self, resource: &Resource) {
        self.add_body(&resource.body);
        let address = &resource.address;
        self.is_archive = &*address.type_name == "archive_file" && resource.depends_on.is_empty();
        self.opens_paths = matches!(address.implied_provider(), "archive" | "external" | "local");
        self.type_name = Some(address.type_name.clone());
        if let Some(written) = written_argument(address.mode, &address.type_name) {
            let mut found = (self.arguments).extract_if(.., |(name, _)| &**name == written);
            let expr = found.next().map(|(_, expr)| expr);
            if self.coverage == Coverage::Everything {
                self.written = expr;
            }
        }
        self.add(resource.provider.iter().flat_map(|it| &it.key));
        self.add(&resource.lifecycle.prevent_destroy);
        self.add(&resource.lifecycle.replace_triggered_by);
        self.add_conditions(&resource.lifecycle.preconditions);
        self.add_conditions(&resource.lifecycle.postconditions);
        self.add_connection(resource.connection.as_ref());
        self.add_provisioners(&resource.provisioners);
    }

    fn add_provisioners(&mut self, provisioners: &[Provisioner]) {
        for provisioner in provisioners {
            self.add_block(Repetition::Single, |block| {
                block.is_apply_only = true;
                block.provisioner = Some(provisioner.when);
                block.opens_paths = true;
                block.add_body(&provisioner.body);
            });
            self.add_connection(provisioner.connection.as_ref());
        }
    }

    fn add_connection(&mut self, connection: Option<&Connection>) {
        if let Some(connection) = connection {
            self.add_block(Repetition::Single, |block| {
                block.is_apply_only = true;
                block.add_body(&connection.body);
            });
        }
    }

    fn add_body(&mut self, body: &Body) {
        let content = body.content(|name| (name == "dynamic").then_some(1), &mut Vec::new());
        for attribute in content.attributes {
            self.add([&attribute.expr]);
            let name = attribute.name.as_str();
            let kind = attribute.expr.kind();
            let is_scalar = matches!(
                kind,
                ExprKind::Null | ExprKind::Bool(_) | ExprKind::Number(_)
            );
            if name == "excludes" {
                self.excludes = Some(attribute.expr);
            } else if !is_scalar && (self.coverage == Coverage::Everything || suggests_path(name)) {
                self.arguments.push((attribute.name.name, attribute.expr));
            }
        }
        for block in &content.blocks {
            if block.kind.as_str() == "dynamic" {
                self.add_dynamic(block);
            } else {
                self.add_body(&block.body);
            }
        }
    }

    fn add_dynamic(&mut self, dynamic: &Block) {
        let labels = |name: &str| (name == "content").then_some(0);
        let content = dynamic.body.content(labels, &mut Vec::new());
        let Some(for_each) = content.expr("for_each") else {
            return;
        };
        let iterator = content.expr("iterator").and_then(Expr::as_keyword);
        let iterator = iterator.or(dynamic.labels.first().map(|label| label.name.clone()));
        self.add_block(Repetition::ForEach(for_each.clone()), |block| {
            block.iterator = iterator;
            for nested in &content.blocks {
                block.add_body(&nested.body);
            }
        });
    }
}

/// Returns whether the `name` of an argument suggests a path that is read.
pub(crate) fn suggests_path(name: &str) -> bool {
    let has = |words: &[&str]| name.split('_').any(|word| words.contains(&word));
    has(&INPUT_WORDS) && !has(&OUTPUT_WORDS)
}

/// Returns the argument that holds the path of the file that a resource of this type writes.
pub(crate) fn written_argument(mode: ResourceMode, type_name: &str) -> Option<&'static str> {
    match (mode, type_name) {
        (_, "archive_file") => Some("output_path"),
        (ResourceMode::Managed, "local_file" | "local_sensitive_file") => Some("filename"),
        _ => None,
    }
}

pub(crate) fn function_name(call: &Call) -> &str {
    call.name.as_str().trim_start_matches("core::")
}

/// Returns whether `call` has another result in each run.
pub(crate) fn is_impure(call: &Call) -> bool {
    matches!(
        function_name(call),
        "bcrypt" | "plantimestamp" | "timestamp" | "uuid"
    )
}

/// Returns whether `expr` calls a function whose result may depend on more than its arguments.
pub(crate) fn has_effects(expr: &Expr) -> bool {
    let mut is_found = false;
    expr.walk(&mut |expr| {
        is_found |= as_file_call(expr).is_some()
            || matches!(expr.kind(), ExprKind::Call(call)
                if is_impure(call) || call.name.as_str().starts_with("provider::"));
    });
    is_found
}

/// Returns the calls in `expr` that may read files.
pub(crate) fn file_calls(expr: &Expr) -> Vec<&Call> {
    let mut calls = Vec::new();
    expr.walk(&mut |expr| calls.extend(as_file_call(expr)));
    calls
}

/// Returns `expr` if it is a call that may read files. The template of `templatestring` may call
/// such a function.
pub(crate) fn as_file_call(expr: &Expr) -> Option<&Call> {
    let ExprKind::Call(call) = expr.kind() else {
        return None;
    };
    let name = function_name(call);
    (name.starts_with("file") || name.starts_with("template")).then_some(call)
}
