//! Describes a commit of the repository: its files, and the objects that applying it must leave.

use std::collections::{BTreeMap, BTreeSet};

use anneal_test_fleet::{PROVIDER, Team};

/// Only the first roots are read by others, and only the others are ever deleted.
pub(super) const SOURCES: usize = 5;
/// These roots need a separate first apply, which names their variable file and starts their
/// backend empty. `apply --all` creates the stacks of the others.
const ROOTS_WITH_BACKEND: usize = 7;
const ROOTS: usize = 9;
/// The variable file of `web`'s roots. For those with a backend, only the first apply names it.
pub(super) const WEB_VARIABLES: &str = "prod.tfvars";
const ROOTS_FILE: &str = r#"[[roots]]
path = "teams/shop/*/*"
namespace = "shop"
var-files = ["../../common.tfvars"]

[[roots]]
path = "teams/web/*/root[78]"
var-files = ["prod.tfvars"]
"#;
const NETWORK_MODULE: &str = r#"variable "name" { type = string }

module "sizes" { source = "../sizes" }

resource "rehearsal_thing" "network" {
  stack = var.name
  name  = "network"
  value = module.sizes.size + tonumber(file("${path.module}/size.txt"))
}
"#;

pub(super) type Files = BTreeMap<String, String>;

#[derive(Clone, Debug, Default)]
pub(super) struct Commit {
    pub(super) roots: Vec<Root>,
    /// In the module that all roots call.
    pub(super) release: u64,
    /// In a module that the network module calls.
    pub(super) nested_module: u64,
    /// In a file that the network module reads.
    pub(super) module_file: u64,
    /// In the variable file that `anneal-roots.toml` gives to `shop`'s roots.
    pub(super) common_variable: u64,
    /// In a file that lies outside the roots which read it.
    pub(super) shared_file: u64,
    /// The value of `TF_VAR_image`, as a workflow file would set it.
    pub(super) image: u64,
    /// In files that no root reads.
    pub(super) unrelated: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Root {
    pub(super) index: usize,
    pub(super) is_present: bool,
    pub(super) folder: u64,
    pub(super) database: u64,
    pub(super) zone: u64,
    pub(super) automatic_variable: u64,
    pub(super) named_variable: u64,
    pub(super) file: u64,
    pub(super) template: u64,
    pub(super) rules: BTreeSet<u64>,
    pub(super) has_disk: bool,
    /// How often the disk's resource has been renamed with a `moved` block.
    pub(super) renames: u64,
    /// Whether the root has a resource whose creation fails after it has had its effect.
    pub(super) is_faulty: bool,
    /// The outputs that are literals.
    pub(super) outputs: BTreeMap<String, u64>,
    pub(super) reads: BTreeSet<Read>,
}

/// An output that a root reads. Exactly one resource depends on each, so the test knows which
/// actions a source's plan can cause or cancel.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Read {
    /// Always less than the reader's index, which rules out cycles.
    pub(super) source: usize,
    pub(super) output: String,
}

impl Read {
    /// The output that holds an id, which is unknown in the plan of a replacement.
    pub(super) const APP: &str = "app";
    /// An output that a source may lack.
    pub(super) const OPTIONAL: &str = "optional";
    /// The outputs that any root may read. `total` passes on what the source itself has read.
    pub(super) const COMMON: [&str; 4] = ["database", "total", Self::APP, Self::OPTIONAL];

    pub(super) fn new(source: usize, output: &str) -> Self {
        let output = output.to_owned();
        Self { source, output }
    }

    /// Returns the name of the resource, and of its object.
    pub(super) fn object(&self) -> String {
        format!("seen-{}-{}", self.source, self.output)
    }

    fn resource(&self) -> String {
        let name = self.object();
        let output = format!(
            "data.terraform_remote_state.source{}.outputs.{}",
            self.source, self.output
        );
        let argument = match self.output.as_str() {
            Self::APP => format!("value = 0\n  refs = [{output}]"),
            Self::OPTIONAL => format!("value = try({output}, 0)"),
            _ => format!("value = {output}"),
        };
        thing(&name, &name, &argument)
    }
}

/// Returns the name of the object that the resource instance at `address` manages.
pub(super) fn object_at(address: &str) -> &str {
    if let Some(key) = address.split('"').nth(1) {
        return key;
    }
    let label = address.rsplit('.').next().unwrap();
    label.split('_').next().unwrap()
}

fn thing(label: &str, name: &str, arguments: &str) -> String {
    format!(
        "resource \"rehearsal_thing\" \"{label}\" {{\n  stack = local.name\n  \
         name = \"{name}\"\n  {arguments}\n}}\n"
    )
}

impl Root {
    /// `--pass-to` names only existing stacks, so new roots are in the selected namespace.
    pub(super) fn team(&self) -> Team {
        if self.index.is_multiple_of(2) || !self.has_backend() {
            Team::Web
        } else {
            Team::Shop
        }
    }

    pub(super) fn name(&self) -> String {
        format!("root{}", self.index)
    }

    pub(super) fn directory(&self) -> String {
        let namespace = self.team().namespace();
        format!("teams/{namespace}/folder{}/{}", self.folder, self.name())
    }

    /// Only a root with a remote backend keeps its stack when its directory moves.
    pub(super) fn has_backend(&self) -> bool {
        self.index < ROOTS_WITH_BACKEND
    }

    fn has_network(&self) -> bool {
        self.index.is_multiple_of(3)
    }

    fn has_shared_inputs(&self) -> bool {
        self.index % 3 == 1
    }

    fn blocks(&self) -> String {
        let mut text = String::new();
        if self.has_network() {
            text += "module \"network\" {\n  source = \"../../../../modules/network\"\n  \
                     name = local.name\n}\n";
        }
        if self.has_shared_inputs() {
            text += "variable \"image\" { type = number }\n\
                     locals { shared = var.image + file(\"../../../../data/shared.txt\") }\n";
        } else {
            text += "locals { shared = 0 }\n";
        }
        if self.has_disk {
            text += &thing(&format!("disk_{}", self.renames), "disk", "");
            for old in 0..self.renames {
                text += &format!(
                    "moved {{\n  from = rehearsal_thing.disk_{old}\n  \
                     to = rehearsal_thing.disk_{}\n}}\n",
                    old + 1
                );
            }
        }
        if self.is_faulty {
            text += &thing("faulty", "faulty", "fault = \"fail_after@create\"");
        }
        for (name, value) in &self.outputs {
            text += &format!("output \"{name}\" {{ value = {value} }}\n");
        }
        text
    }
}

impl Commit {
    /// The chain of the roots 0, 1, 2 and 5 crosses between the teams at each link.
    pub(super) fn first() -> Self {
        let root = |index| Root {
            index,
            is_present: index < ROOTS_WITH_BACKEND,
            rules: [0].into(),
            has_disk: index < SOURCES,
            ..Root::default()
        };
        let mut roots = Vec::from_iter((0..ROOTS).map(root));
        for (reader, source, output) in [
            (1, 0, "database"),
            (2, 1, "total"),
            (5, 2, "total"),
            (4, 3, Read::APP),
            (6, 3, Read::OPTIONAL),
            (8, 4, "total"),
        ] {
            roots[reader].reads.insert(Read::new(source, output));
        }
        Self {
            roots,
            ..Self::default()
        }
    }

    pub(super) fn present(&self) -> impl Iterator<Item = &Root> {
        self.roots.iter().filter(|root| root.is_present)
    }

    /// Returns the `value` of each object of `root`, once this commit is applied to all roots.
    pub(super) fn objects(&self, root: &Root) -> BTreeMap<String, u64> {
        let mut settings = root.automatic_variable + root.file + root.template;
        settings += match root.team() {
            Team::Web => root.named_variable,
            Team::Shop => self.common_variable,
        };
        if root.has_shared_inputs() {
            settings += self.image + self.shared_file;
        }
        let mut objects = BTreeMap::from([
            ("database".to_owned(), root.database),
            ("app".to_owned(), self.release),
            ("settings".to_owned(), settings),
        ]);
        if root.has_network() {
            objects.insert("network".into(), self.nested_module + self.module_file);
        }
        if root.has_disk {
            objects.insert("disk".into(), 0);
        }
        objects.extend(root.rules.iter().map(|rule| (format!("{rule}.txt"), 0)));
        objects.extend(root.reads.iter().map(|it| (it.object(), self.value(it))));
        objects
    }

    /// Returns the `value` that `read` gives its object, once this commit is applied to all roots.
    pub(super) fn value(&self, read: &Read) -> u64 {
        let source = &self.roots[read.source];
        match read.output.as_str() {
            "database" => source.database,
            "total" => source.database + source.reads.iter().map(|it| self.value(it)).sum::<u64>(),
            other => source.outputs.get(other).copied().unwrap_or(0),
        }
    }

    /// Returns the files, except those of the fleet's own shared module that never change.
    pub(super) fn files(&self, lock_file: &str, backend: &str) -> Files {
        let app = "output \"app\" { value = rehearsal_thing.app.id }\n";
        let release = format!("locals {{ release = {} }}\n{app}", self.release);
        let sizes = format!("output \"size\" {{ value = {} }}\n", self.nested_module);
        let common = format!("named = {}\n", self.common_variable);
        let unused = format!("locals {{ unused = {} }}\n", self.unrelated);
        let shared = [
            ("anneal-roots.toml", ROOTS_FILE.to_owned()),
            ("README.md", self.unrelated.to_string()),
            ("data/shared.txt", self.shared_file.to_string()),
            ("data/unused.txt", self.unrelated.to_string()),
            ("modules/network/main.tf", NETWORK_MODULE.to_owned()),
            ("modules/network/size.txt", self.module_file.to_string()),
            ("modules/network/versions.tf", versions()),
            ("modules/service/release.tf", release),
            ("modules/sizes/main.tf", sizes),
            ("modules/unused/main.tf", unused),
            ("teams/shop/common.tfvars", common),
        ];
        let mut files = Files::from(shared.map(|(path, text)| (path.to_owned(), text)));
        for root in self.present() {
            let mut add = |name: &str, text| {
                files.insert(format!("{}/{name}", root.directory()), text);
            };
            add(".terraform.lock.hcl", lock_file.to_owned());
            for (name, text) in self.root_files(root, backend) {
                add(name, text);
            }
            if root.has_backend() {
                let address = format!("address = \"{backend}/{}\"", root.name());
                let block = format!("terraform {{\n  backend \"http\" {{ {address} }}\n}}\n");
                add("backend.tf", block);
            }
            for rule in &root.rules {
                add(&format!("rules/{rule}.txt"), String::new());
            }
        }
        files
    }

    fn root_files(&self, root: &Root, backend: &str) -> [(&'static str, String); 10] {
        let name = root.name();
        let values = format!(
            "locals {{\n  name = \"{name}\"\n  database = {}\n  zone = {}\n}}\n",
            root.database, root.zone
        );
        let automatic = format!("automatic = {}\n", root.automatic_variable);
        let template = format!("${{zero + {}}}", root.template);
        [
            ("main.tf", include_str!("root.tf").to_owned()),
            ("versions.tf", versions()),
            ("values.tf", values),
            ("blocks.tf", root.blocks()),
            ("reads.tf", self.reads_file(root, backend)),
            ("sizes.auto.tfvars", automatic),
            (WEB_VARIABLES, format!("named = {}\n", root.named_variable)),
            ("size.txt", root.file.to_string()),
            ("templates/size.tftpl", template),
            ("NOTES.md", self.unrelated.to_string()),
        ]
    }

    fn reads_file(&self, root: &Root, backend: &str) -> String {
        let mut text = String::new();
        for index in BTreeSet::from_iter(root.reads.iter().map(|read| read.source)) {
            let name = self.roots[index].name();
            let namespace = self.roots[index].team().namespace();
            // A reader selects its source either by the source's backend or by its name.
            let (kind, settings) = match root.team() {
                Team::Web => ("http", format!("address = \"{backend}/{name}\"")),
                Team::Shop => (
                    "anneal",
                    format!("namespace = \"{namespace}\", stack = \"{name}\""),
                ),
            };
            text += &format!(
                "data \"terraform_remote_state\" \"source{index}\" {{\n  \
                 backend = \"{kind}\"\n  config = {{ {settings} }}\n}}\n"
            );
        }
        let mut total = "module.service.database_size".to_owned();
        for read in &root.reads {
            text += &read.resource();
            total += &format!(" + rehearsal_thing.{}.value", read.object());
        }
        text + &format!("output \"total\" {{ value = {total} }}\n")
    }
}

pub(super) fn versions() -> String {
    format!(
        "terraform {{\n  required_providers {{\n    rehearsal = {{ source = \"{PROVIDER}\" }}\n  }}\n}}\n"
    )
}
