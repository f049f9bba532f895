//! Builds the import graph between sibling modules of a crate, ignoring test-only code.
//!
//! Module `a` imports its sibling `b` if `a` or a module inside `a` contains a path that leads into
//! `b`, such as `crate::b::Item` or `super::b::Item`. The path may be in a `use` item, in code, or
//! in the arguments of a macro or attribute.
//!
//! If a parent imports or re-exports an item, using that item counts as importing the item's own
//! module. Paths between a module and its own descendants are not edges. A glob import of the crate
//! root imports every top-level module; through any other parent's glob, only qualified paths count.
//! Method calls are not detected, because that would require type information.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use proc_macro2::{TokenStream, TokenTree};
use syn::visit::{self, Visit};
use syn::{Attribute, Expr, ExprLit, ImplItem, Item, ItemMod, Lit, Meta, UseTree};

/// Maps each module, such as `a::b`, to its imported siblings. Each edge stores the path of
/// one file that contains the import.
pub(super) type ImportGraph = BTreeMap<String, BTreeMap<String, PathBuf>>;

/// Returns the contents of a source file, or `None` if the file does not exist.
pub(super) type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

const GLOB: &str = "*";

/// Maximum number of `use` items through which a path is followed. The limit ends the search in an
/// import such as `use anyhow::anyhow`, which appears to refer to itself.
const MAX_IMPORT_HOPS: usize = 4;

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
        references: Vec::new(),
    };
    collector.visit_current_file();

    let mut graph = ImportGraph::new();
    for Reference { from, path, file } in &collector.references {
        for to in collector.resolve(from, from, path, MAX_IMPORT_HOPS) {
            // A longer path is a child of `from`.
            if let Some(sibling) = from.get(..to.len()) {
                let edges = graph.entry(sibling.join("::")).or_default();
                edges.entry(to.join("::")).or_insert_with(|| file.clone());
            }
        }
    }
    graph
}

/// The names of the modules from the crate root down to a module.
type ModulePath = Vec<String>;

/// A path that appears in the module `from`.
struct Reference {
    from: ModulePath,
    path: Vec<String>,
    file: PathBuf,
}

/// The names that a module binds.
#[derive(Default)]
struct Module {
    /// The module's items and re-exports. Used to resolve glob imports.
    declared: Vec<String>,
    imports: Vec<Import>,
}

/// A leaf of a `use` tree: the name that it binds (or [`GLOB`]), and the full path.
struct Import {
    name: String,
    path: Vec<String>,
}

/// The visitor's current location in the module tree.
struct Scope {
    module: ModulePath,
    file: PathBuf,
    /// The directory that holds the files of child modules.
    directory: PathBuf,
}

struct Collector<'a> {
    read_file: ReadFile<'a>,
    scope: Scope,
    modules: BTreeMap<ModulePath, Module>,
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

    /// Records a path in the current module. A single name needs no record, because a `use` item
    /// has imported that name.
    fn record(&mut self, path: &[String]) {
        if path.len() > 1 {
            self.references.push(Reference {
                from: self.scope.module.clone(),
                path: path.to_vec(),
                file: self.scope.file.clone(),
            });
        }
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

    fn current_module(&mut self) -> &mut Module {
        self.modules.entry(self.scope.module.clone()).or_default()
    }

    /// Follows `path` from the module `scope`, and returns the first module on the way that does not
    /// contain `from`. A glob can lead to several modules, and an external path leads to none.
    fn resolve(
        &self,
        from: &[String],
        scope: &[String],
        path: &[String],
        hops: usize,
    ) -> Vec<ModulePath> {
        if !from.starts_with(scope) {
            return vec![scope.to_vec()];
        }
        let Some((name, rest)) = path.split_first() else {
            return Vec::new();
        };
        let child = [scope, std::slice::from_ref(name)].concat();
        match name.as_str() {
            "crate" => self.resolve(from, &[], rest, hops),
            "self" => self.resolve(from, scope, rest, hops),
            "super" => self.resolve(from, parent(scope), rest, hops),
            GLOB if scope.is_empty() => (self.modules.keys())
                .filter(|module| module.len() == 1 && !from.starts_with(module))
                .cloned()
                .collect(),
            _ if self.modules.contains_key(&child) => self.resolve(from, &child, rest, hops),
            _ if hops == 0 => Vec::new(),
            _ => {
                let mut found = Vec::new();
                for import in self.modules.get(scope).iter().flat_map(|it| &it.imports) {
                    if import.name == *name {
                        let path = [&import.path, rest].concat();
                        found.extend(self.resolve(from, scope, &path, hops - 1));
                    } else if import.name == GLOB {
                        let sources = self.resolve(from, scope, &import.path, hops - 1);
                        if sources.is_empty() {
                            let path = [parent(&import.path), path].concat();
                            found.extend(self.resolve(from, scope, &path, hops - 1));
                        }
                        found.extend(sources.into_iter().filter(|it| self.declares(it, name)));
                    }
                }
                found
            }
        }
    }

    /// Returns whether `module`, or any descendant, declares `name`.
    fn declares(&self, module: &[String], name: &String) -> bool {
        (self.modules.iter())
            .any(|(path, inner)| path.starts_with(module) && inner.declared.contains(name))
    }
}

fn parent(module: &[String]) -> &[String] {
    module.split_last().map_or(module, |(_, parent)| parent)
}

impl<'ast> Visit<'ast> for Collector<'_> {
    fn visit_item(&mut self, item: &'ast Item) {
        let (attributes, name) = attributes_and_name(item);
        if !is_test_only(attributes) {
            if let Some(name) = name {
                self.current_module().declared.push(name.to_string());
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
        self.modules.entry(child.module.clone()).or_default();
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
            let module = self.current_module();
            if !matches!(item.vis, syn::Visibility::Inherited) {
                module.declared.push(import.name.clone());
            }
            module.imports.push(import);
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
