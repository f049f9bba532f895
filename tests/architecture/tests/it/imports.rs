//! Builds the import graph between the top-level modules of a crate, ignoring test-only code.
//!
//! Module `a` imports module `b` if `a` contains a path such as `crate::b::Item`, or its equivalent
//! with `super::`. The path may be in a `use` item, in code, or in the arguments of a macro or
//! attribute.
//!
//! If the crate root imports or re-exports an item, using that item counts as importing the module
//! that defines it. Items defined in the root file belong to no module. Method calls are not
//! detected, because that would require type information.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use proc_macro2::{TokenStream, TokenTree};
use syn::visit::{self, Visit};
use syn::{Attribute, Expr, ExprLit, ImplItem, Item, ItemMod, Lit, Meta, UseTree};

/// Maps each module to the modules that it imports. Each edge stores the path of one file that
/// contains the import.
pub(super) type ImportGraph = BTreeMap<String, BTreeMap<String, PathBuf>>;

/// Returns the contents of a source file, or `None` if the file does not exist.
pub(super) type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

const GLOB: &str = "*";

/// Builds the graph of the library or binary whose root file is `root`.
pub(super) fn import_graph(root: &Path, read_file: ReadFile<'_>) -> ImportGraph {
    let mut collector = Collector {
        read_file,
        scope: Scope {
            module: Vec::new(),
            file: root.to_owned(),
            directory: root.parent().expect("a directory").to_owned(),
        },
        modules: BTreeMap::new(),
        root_imports: Vec::new(),
        references: Vec::new(),
    };
    collector.visit_current_file();

    let mut graph = ImportGraph::new();
    for Reference { from, name, file } in &collector.references {
        for to in collector.resolve(name).into_iter().filter(|to| to != from) {
            let edges = graph.entry(from.clone()).or_default();
            edges.entry(to).or_insert_with(|| file.clone());
        }
    }
    graph
}

/// A path of the form `crate::NAME` that appears in the top-level module `from`. `name` is the
/// segment after `crate::`.
struct Reference {
    from: String,
    name: String,
    file: PathBuf,
}

/// A leaf of a `use` tree: the name that it binds (or [`GLOB`]), and the full path.
struct Import {
    name: String,
    path: Vec<String>,
}

/// The visitor's current location in the module tree.
struct Scope {
    module: Vec<String>,
    file: PathBuf,
    /// The directory that holds the files of child modules.
    directory: PathBuf,
}

struct Collector<'a> {
    read_file: ReadFile<'a>,
    scope: Scope,
    /// Maps each top-level module to all names declared inside it. Used to resolve glob imports.
    modules: BTreeMap<String, Vec<String>>,
    root_imports: Vec<Import>,
    references: Vec<Reference>,
}

impl Collector<'_> {
    fn visit_current_file(&mut self) {
        let path = self.scope.file.display();
        let source = (self.read_file)(&self.scope.file);
        let source = source.unwrap_or_else(|| panic!("cannot read {path}"));
        let file = syn::parse_file(&source).unwrap_or_else(|error| panic!("{path}: {error}"));
        if !is_test_only(&file.attrs) {
            self.visit_file(&file);
        }
    }

    fn child_scope(&self, item: &ItemMod) -> Scope {
        let name = item.ident.to_string();
        let mut directory = self.scope.directory.join(&name);
        let file = if item.content.is_some() {
            self.scope.file.clone()
        } else if let Some(path) = path_attribute(&item.attrs) {
            let file = self.scope.file.with_file_name(path);
            directory = file.parent().expect("a directory").to_owned();
            file
        } else {
            let sibling = directory.with_extension("rs");
            match (self.read_file)(&sibling) {
                Some(_) => sibling,
                None => directory.join("mod.rs"),
            }
        };
        Scope {
            module: [self.scope.module.as_slice(), &[name]].concat(),
            file,
            directory,
        }
    }

    /// Records that the current top-level module depends on the item that `path` names. Ignores
    /// paths that do not reach the crate root through `crate::` or enough `super::` segments.
    fn record(&mut self, path: &[String]) {
        let Some(from) = self.scope.module.first() else {
            return;
        };
        let path = path.strip_prefix(&["self".to_owned()]).unwrap_or(path);
        let supers = path
            .iter()
            .take_while(|segment| *segment == "super")
            .count();
        let name = match path {
            [first, name, ..] if first == "crate" => Some(name),
            _ if supers == self.scope.module.len() => path.get(supers),
            _ => None,
        };
        self.references.extend(name.map(|name| Reference {
            from: from.clone(),
            name: name.clone(),
            file: self.scope.file.clone(),
        }));
    }

    /// Scans a token stream that `syn` does not parse, such as macro arguments, and records the
    /// paths in it.
    fn record_tokens(&mut self, tokens: TokenStream) {
        let mut path = Vec::new();
        let mut colons = 0;
        for token in tokens {
            if matches!(&token, TokenTree::Punct(punct) if punct.as_char() == ':') {
                colons += 1;
                continue;
            }
            if colons != 2 {
                self.record(&std::mem::take(&mut path));
            }
            colons = 0;
            match token {
                TokenTree::Ident(ident) => path.push(ident.to_string()),
                TokenTree::Group(group) => self.record_tokens(group.stream()),
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
        }
        self.record(&path);
    }

    fn declare(&mut self, name: String) {
        if let Some(module) = self.scope.module.first() {
            self.modules.entry(module.clone()).or_default().push(name);
        }
    }

    /// Returns the top-level modules that the path `crate::NAME` can refer to. `name` is either a
    /// module itself, or an item that the crate root imports from a module.
    fn resolve(&self, name: &str) -> Vec<String> {
        let provides = |module: &String, declared: &[String]| {
            let mut imports = self.root_imports.iter().filter(|import| {
                let mut segments = import.path.iter();
                segments.find(|segment| *segment != "crate" && *segment != "self") == Some(module)
            });
            let is_declared = || declared.iter().any(|declared| declared == name);
            name == GLOB
                || name == module
                || imports
                    .any(|import| import.name == name || (import.name == GLOB && is_declared()))
        };
        self.modules
            .iter()
            .filter(|(module, declared)| provides(module, declared))
            .map(|(module, _)| module.clone())
            .collect()
    }
}

impl<'ast> Visit<'ast> for Collector<'_> {
    fn visit_item(&mut self, item: &'ast Item) {
        let (attributes, name) = attributes_and_name(item);
        if !is_test_only(attributes) {
            if let Some(name) = name {
                self.declare(name.to_string());
            }
            visit::visit_item(self, item);
        }
    }

    fn visit_impl_item(&mut self, item: &'ast ImplItem) {
        if !matches!(item, ImplItem::Fn(function) if is_test_only(&function.attrs)) {
            visit::visit_impl_item(self, item);
        }
    }

    fn visit_item_mod(&mut self, item: &'ast ItemMod) {
        let child = self.child_scope(item);
        self.modules.entry(child.module[0].clone()).or_default();
        let parent = std::mem::replace(&mut self.scope, child);
        match &item.content {
            Some((_, items)) => items.iter().for_each(|item| self.visit_item(item)),
            None => self.visit_current_file(),
        }
        self.scope = parent;
    }

    fn visit_item_use(&mut self, item: &'ast syn::ItemUse) {
        for import in flatten(&item.tree, &[]) {
            self.record(&import.path);
            if self.scope.module.is_empty() {
                self.root_imports.push(import);
            } else if !matches!(item.vis, syn::Visibility::Inherited) {
                self.declare(import.name);
            }
        }
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let segments = path
            .segments
            .iter()
            .map(|segment| segment.ident.to_string());
        self.record(&segments.collect::<Vec<_>>());
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, invocation: &'ast syn::Macro) {
        self.visit_path(&invocation.path);
        self.record_tokens(invocation.tokens.clone());
    }

    fn visit_meta_list(&mut self, list: &'ast syn::MetaList) {
        self.record_tokens(list.tokens.clone());
    }
}

fn flatten(tree: &UseTree, prefix: &[String]) -> Vec<Import> {
    let extended = |segment: String| [prefix, &[segment]].concat();
    let (name, last) = match tree {
        UseTree::Path(path) => return flatten(&path.tree, &extended(path.ident.to_string())),
        UseTree::Group(group) => {
            return group
                .items
                .iter()
                .flat_map(|tree| flatten(tree, prefix))
                .collect();
        }
        UseTree::Name(leaf) if leaf.ident == "self" => (
            prefix.last().cloned().unwrap_or_default(),
            leaf.ident.to_string(),
        ),
        UseTree::Name(leaf) => (leaf.ident.to_string(), leaf.ident.to_string()),
        UseTree::Rename(leaf) => (leaf.rename.to_string(), leaf.ident.to_string()),
        UseTree::Glob(_) => (GLOB.to_owned(), GLOB.to_owned()),
    };
    vec![Import {
        name,
        path: extended(last),
    }]
}

fn attributes_and_name(item: &Item) -> (&[Attribute], Option<&syn::Ident>) {
    match item {
        Item::Const(item) => (&item.attrs, Some(&item.ident)),
        Item::Enum(item) => (&item.attrs, Some(&item.ident)),
        Item::Fn(item) => (&item.attrs, Some(&item.sig.ident)),
        Item::Impl(item) => (&item.attrs, None),
        Item::Macro(item) => (&item.attrs, item.ident.as_ref()),
        Item::Mod(item) => (&item.attrs, Some(&item.ident)),
        Item::Static(item) => (&item.attrs, Some(&item.ident)),
        Item::Struct(item) => (&item.attrs, Some(&item.ident)),
        Item::Trait(item) => (&item.attrs, Some(&item.ident)),
        Item::Type(item) => (&item.attrs, Some(&item.ident)),
        Item::Use(item) => (&item.attrs, None),
        _ => (&[], None),
    }
}

/// Recognizes `#[cfg(test)]` and `#[cfg(all(test, …))]`.
fn is_test_only(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| match &attribute.meta {
        Meta::List(list) if list.path.is_ident("cfg") => {
            let condition = list.tokens.to_string().replace(' ', "");
            condition == "test" || condition.starts_with("all(test,")
        }
        _ => false,
    })
}

fn path_attribute(attributes: &[Attribute]) -> Option<String> {
    let attribute = attributes
        .iter()
        .find(|attribute| attribute.path().is_ident("path"))?;
    match &attribute.meta.require_name_value().ok()?.value {
        Expr::Lit(ExprLit {
            lit: Lit::Str(path),
            ..
        }) => Some(path.value()),
        _ => None,
    }
}
