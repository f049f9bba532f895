//! Reads the parts of a Terraform configuration that are needed to generate a template.
//!
//! A state file holds all attributes but does not record which were configured. The configuration
//! supplies each resource's arguments, and the providers' settings and versions.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Map, Value as Json};

use crate::files::{read_text, skipped_file_note};
use crate::origins::Sources;
use crate::outline::{self, Block, Body, literal};
use crate::overrides;
use crate::variables::{Values, evaluate, resolve_values};

/// Lock file that records the selected provider versions.
const LOCK_FILE: &str = ".terraform.lock.hcl";
/// Manifest in which Terraform records the directory of each module.
const MODULE_MANIFEST: &str = ".terraform/modules/modules.json";
/// Maximum nesting depth of modules.
const DEPTH_MAX: usize = 16;

/// A parsed Terraform configuration. Any part may be missing.
#[derive(Debug, Default)]
pub struct Configuration {
    /// Resource blocks, keyed by address without instance keys.
    resources: BTreeMap<String, ResourceBlock>,
    /// Provider blocks, keyed by name and alias (`aws.west`).
    providers: BTreeMap<String, ProviderBlock>,
    /// Locked provider versions, keyed by source address.
    versions: BTreeMap<String, String>,
    /// Output expressions, keyed by output name.
    pub(crate) outputs: BTreeMap<String, String>,
    /// The source expressions, used to trace values back to the resources that they refer to.
    pub(crate) sources: Sources,
    /// Whether an environment file may configure the providers.
    pub has_provider_environment: bool,
    /// Number of files that were parsed.
    pub files: usize,
    /// Notes about the files that were skipped.
    pub notes: Vec<String>,
}

/// The relevant contents of a `resource` block.
#[derive(Debug, Default)]
pub(crate) struct ResourceBlock {
    /// Names of the arguments and nested blocks.
    pub(crate) arguments: BTreeSet<String>,
    /// Value of `prevent_destroy`.
    pub(crate) protect: bool,
    /// Argument names listed in `ignore_changes`, or `all`.
    pub(crate) ignored: BTreeSet<String>,
    /// The provisioners and lifecycle rules that a template cannot express, in source order.
    pub(crate) unconverted: Vec<String>,
}

/// The contents of a `provider` block.
#[derive(Debug, Default, Clone)]
pub(crate) struct ProviderBlock {
    /// Arguments whose values are known.
    pub(crate) config: Map<String, Json>,
    /// Computed arguments with their expressions. Arguments of nested blocks use dotted paths, such
    /// as `assume_role.role_arn`.
    pub(crate) computed: BTreeMap<String, String>,
    /// Dotted paths of the arguments that hold secrets.
    pub(crate) secret: BTreeSet<String>,
    /// Arguments that use a variable's default, which may have been overridden when Terraform ran.
    pub(crate) defaulted: BTreeMap<String, String>,
}

impl Configuration {
    /// Reads the configuration in `dir`, including the modules that the configuration calls.
    pub fn read(dir: &Path) -> Self {
        let mut read = Self::default();
        if let Ok(lock) = fs::read_to_string(dir.join(LOCK_FILE)) {
            read.read_lock_file(&lock);
        }
        let modules = modules(dir);
        read.read_module(dir, dir, "", &modules, 0);
        read
    }

    /// Returns the `resource` block with the given address.
    pub(crate) fn resource(&self, address: &str) -> Option<&ResourceBlock> {
        self.resources.get(address)
    }

    /// Returns the locked version of a provider.
    pub(crate) fn version(&self, source: &str) -> Option<&str> {
        self.versions.get(source).map(String::as_str)
    }

    /// Returns the `provider` block with the given name and alias.
    pub(crate) fn provider(&self, name: &str) -> Option<&ProviderBlock> {
        self.providers.get(name)
    }

    fn read_lock_file(&mut self, text: &str) {
        let body = outline::read(text).unwrap_or_default();
        for block in body.blocks {
            let version = block.body.arguments.get("version");
            let version = version.and_then(|it| literal(it)?.as_str().map(str::to_owned));
            if let ([source], Some(version)) = (block.labels.as_slice(), version) {
                self.versions.insert(source.clone(), version);
            }
        }
    }

    fn read_module(
        &mut self,
        root: &Path,
        dir: &Path,
        path: &str,
        modules: &BTreeMap<String, PathBuf>,
        depth: usize,
    ) {
        let bodies = self.files(dir);
        let values = match path.is_empty() {
            true => resolve_values(dir, &bodies, &mut self.notes),
            false => Values::new(),
        };
        self.sources.add(path, &bodies, &values);
        for block in bodies.iter().flat_map(|body| &body.blocks) {
            match (block.kind.as_str(), block.labels.as_slice()) {
                ("resource", [kind, name]) => {
                    let address = match path.is_empty() {
                        true => format!("{kind}.{name}"),
                        false => format!("module.{}.{kind}.{name}", path.replace('.', ".module.")),
                    };
                    self.resources.insert(address, resource_block(&block.body));
                }
                ("provider", [name]) if path.is_empty() => {
                    let alias = block.body.arguments.get("alias").and_then(literal);
                    let name = match alias.as_ref().and_then(Json::as_str) {
                        Some(alias) => format!("{name}.{alias}"),
                        None => name.clone(),
                    };
                    self.providers.insert(name, provider(&block.body, &values));
                }
                ("output", [name]) if path.is_empty() => {
                    if let Some(value) = block.body.text("value") {
                        self.outputs.insert(name.clone(), value.to_owned());
                    }
                }
                ("module", [name]) if depth < DEPTH_MAX => {
                    let path = match path.is_empty() {
                        true => name.clone(),
                        false => format!("{path}.{name}"),
                    };
                    let source = block.body.arguments.get("source").and_then(literal);
                    let source = source.as_ref().and_then(Json::as_str);
                    let relative = source
                        .filter(|it| it.starts_with('.'))
                        .map(|it| dir.join(it));
                    let recorded = modules.get(&path).map(|it| root.join(it));
                    if let Some(within) = recorded.or(relative) {
                        self.read_module(root, &within, &path, modules, depth + 1);
                    }
                }
                _ => {}
            }
        }
    }

    fn files(&mut self, dir: &Path) -> Vec<Body> {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        paths.sort_by_key(|path| (overrides::is_override(path), path.clone()));
        let mut bodies = Vec::new();
        for path in paths {
            let name = path.file_name().and_then(|name| name.to_str());
            let name = name.unwrap_or_default();
            if name.ends_with(".tf.json") {
                let note = format!("skipped {}: only .tf files are supported", path.display());
                self.notes.push(note);
            }
            if !(name.ends_with(".tf") || name.ends_with(".tofu")) {
                continue;
            }
            match read_text(&path).and_then(|text| outline::read(&text)) {
                Ok(body) => {
                    self.files += 1;
                    match overrides::is_override(&path) {
                        true => overrides::merge(&mut bodies, body),
                        false => bodies.push(body),
                    }
                }
                Err(reason) => self.notes.push(skipped_file_note(&path, &reason)),
            }
        }
        bodies
    }
}

/// Returns the directory of each installed module, keyed by module path.
fn modules(dir: &Path) -> BTreeMap<String, PathBuf> {
    let text = fs::read_to_string(dir.join(MODULE_MANIFEST)).unwrap_or_default();
    let recorded: Json = serde_json::from_str(&text).unwrap_or_default();
    let recorded = recorded.get("Modules").and_then(Json::as_array);
    let recorded = recorded.into_iter().flatten().filter_map(|module| {
        let text = |key: &str| module.get(key).and_then(Json::as_str);
        Some((text("Key")?.to_owned(), text("Dir")?.into()))
    });
    recorded.collect()
}

fn resource_block(body: &Body) -> ResourceBlock {
    let blocks = body
        .blocks
        .iter()
        .map(|block| match block.labels.as_slice() {
            [name] if block.kind == "dynamic" => name.clone(),
            _ => block.kind.clone(),
        });
    let lifecycle = body.blocks.iter().find(|block| block.kind == "lifecycle");
    let protects = lifecycle.and_then(|it| it.body.text("prevent_destroy"));
    let ignored = lifecycle.and_then(|it| it.body.text("ignore_changes"));
    // Ignoring part of an argument, as in `[tags["owner"], size]`, is treated as ignoring the whole
    // argument.
    let ignored = ignored.map(|it| it.trim_matches(['[', ']']).split([',', '\n']));
    let first_word = |path: &str| {
        let path = path.trim().trim_matches('"');
        let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == '-';
        let end = path.find(|c| !is_part(c)).unwrap_or(path.len());
        path.get(..end).unwrap_or_default().to_owned()
    };
    let ignored = ignored.into_iter().flatten().map(first_word);
    ResourceBlock {
        arguments: body.arguments.keys().cloned().chain(blocks).collect(),
        protect: protects == Some("true"),
        ignored: ignored.filter(|name| !name.is_empty()).collect(),
        unconverted: body.blocks.iter().flat_map(unconverted).collect(),
    }
}

fn unconverted(block: &Block) -> Vec<String> {
    match block.kind.as_str() {
        "provisioner" => vec![format!("provisioner \"{}\"", block.labels.concat())],
        "lifecycle" => {
            let triggers = block.body.arguments.keys();
            let triggers = triggers.filter(|name| *name == "replace_triggered_by");
            let conditions = block.body.blocks.iter().map(|condition| &condition.kind);
            triggers.chain(conditions).cloned().collect()
        }
        _ => Vec::new(),
    }
}

/// Arguments that select a provider's account or location. Their values stay visible even when they
/// come from a variable.
const LOCATION_ARGUMENTS: [&str; 10] = [
    "account_id",
    "endpoint",
    "host",
    "location",
    "profile",
    "project",
    "region",
    "subscription_id",
    "tenant_id",
    "zone",
];

fn provider(body: &Body, values: &Values) -> ProviderBlock {
    let mut found = ProviderBlock::default();
    for (name, expression) in &body.arguments {
        if ["alias", "version"].contains(&name.as_str()) {
            continue;
        }
        if let Some(value) = literal(expression) {
            found.config.insert(name.clone(), value);
            continue;
        }
        let Some(evaluated) = evaluate(expression, values) else {
            let text = expression.span().text().to_owned();
            found.computed.insert(name.clone(), text);
            continue;
        };
        let is_location = LOCATION_ARGUMENTS.contains(&name.as_str());
        let is_secret = evaluated.inputs.iter().any(|(reference, variable)| {
            let is_given = !variable.is_default && reference.starts_with("var.");
            variable.is_secret || (is_given && !is_location)
        });
        if is_secret || evaluated.is_secret {
            found.secret.insert(name.clone());
        }
        let defaults = evaluated.inputs.iter().filter(|(_, it)| it.is_default);
        let defaults = Vec::from_iter(defaults.map(|(reference, _)| reference.as_str()));
        if !defaults.is_empty() {
            found.defaulted.insert(name.clone(), defaults.join(", "));
        }
        found.config.insert(name.clone(), evaluated.value);
    }
    for Block { kind, labels, body } in &body.blocks {
        if let ("dynamic", [name]) = (kind.as_str(), labels.as_slice()) {
            let description = "a dynamic block".to_owned();
            found.computed.insert(format!("{name}.*"), description);
            continue;
        }
        let within = provider(body, values);
        let below = |name: String| format!("{kind}.{name}");
        let computed = within.computed.into_iter();
        found
            .computed
            .extend(computed.map(|(name, it)| (below(name), it)));
        found.secret.extend(within.secret.into_iter().map(below));
        let by_default = within.defaulted.into_iter();
        found
            .defaulted
            .extend(by_default.map(|(name, it)| (below(name), it)));
        // Repeated blocks of the same type form a list.
        let nested = Json::Object(within.config);
        match found.config.get_mut(kind) {
            None => drop(found.config.insert(kind.clone(), nested)),
            Some(Json::Array(all)) => all.push(nested),
            Some(first) => *first = Json::Array(vec![first.take(), nested]),
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn reads_resources_providers_modules_and_overrides() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
            fs::write(path, text).expect("a file");
        };
        write(
            LOCK_FILE,
            "provider \"registry.terraform.io/hashicorp/aws\" {\n  version = \"5.1.0\"\n}\n",
        );
        write(
            "main.tf",
            r#"
variable "place" { default = "a" }
provider "aws" {
  region = var.place
  profile = var.other
  default_tags { tags = { a = "b" } }
}
provider "aws" {
  alias = "west"
  region = "w"
}
module "net" { source = "./net" }
output "ip" { value = aws_vpc.main.id }
"#,
        );
        write("net/a.tf", "module \"in\" { source = \"../in\" }");
        write(
            "in/a.tf",
            "resource \"aws_vpc\" \"main\" {\n  cidr_block = 1\n  lifecycle { prevent_destroy = true }\n}",
        );
        write(
            "a_override.tf",
            "provider \"aws\" {\n  alias = \"west\"\n  zone = \"z\"\n}",
        );
        write(
            "in/override.tf",
            "resource \"aws_vpc\" \"main\" {\n  lifecycle { ignore_changes = [tags] }\n}",
        );
        write("terraform.tfvars", "place = {");
        write("broken.tf", "resource {");
        let read = Configuration::read(dir.path());
        let vpc = read
            .resource("module.net.module.in.aws_vpc.main")
            .expect("a resource");
        assert!(vpc.protect && vpc.arguments.contains("cidr_block"));
        let aws = read.provider("aws").expect("a provider");
        assert_eq!(
            Json::from(aws.config.clone()),
            json!({"region": "a", "default_tags": {"tags": {"a": "b"}}})
        );
        assert_eq!(aws.computed["profile"], "var.other");
        assert_eq!(
            read.provider("aws.west").expect("one").config["region"],
            "w"
        );
        assert_eq!(
            read.version("registry.terraform.io/hashicorp/aws"),
            Some("5.1.0")
        );
        assert_eq!((read.files, read.notes.len()), (5, 2));
        assert!(vpc.ignored.contains("tags"));
        assert_eq!(read.provider("aws.west").expect("one").config["zone"], "z");
    }

    fn read_source(source: &str) -> Configuration {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("main.tf"), source).expect("a file");
        Configuration::read(dir.path())
    }

    #[test]
    fn provider_arguments_are_evaluated_and_keep_their_secrets() {
        let read = read_source(
            r#"
variable "stage" { default = "test" }
variable "id" {
  default   = "i"
  sensitive = true
}
provider "aws" {
  profile = "user-${var.id}"
  region  = try(data.x.y.region, "a")
  zone    = try(file("zone"), "a")
  default_tags { tags = { stage = upper(var.stage) } }
}
"#,
        );
        let aws = read.provider("aws").expect("a provider");
        assert_eq!(
            aws.config["default_tags"],
            json!({"tags": {"stage": "TEST"}})
        );
        assert_eq!(aws.defaulted["default_tags.tags"], "var.stage");
        assert_eq!(Vec::from_iter(&aws.secret), ["profile"]);
        assert_eq!(Vec::from_iter(aws.computed.keys()), ["region", "zone"]);
    }

    #[test]
    fn provisioners_triggers_and_conditions_are_listed_as_unconverted() {
        let read = read_source(
            r#"
resource "null_resource" "a" {
  provisioner "local-exec" { command = "true" }
  lifecycle {
    prevent_destroy      = true
    replace_triggered_by = [null_resource.b]
    precondition {}
  }
}
"#,
        );
        assert_eq!(
            read.resource("null_resource.a")
                .expect("a resource")
                .unconverted,
            [
                "provisioner \"local-exec\"",
                "replace_triggered_by",
                "precondition"
            ]
        );
    }

    #[test]
    fn variables_resolve_as_in_terraform() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| {
            fs::write(dir.path().join(name), text).expect("a file");
        };
        write(
            "main.tf",
            r#"
variable "region" { default = "a" }
variable "zone" { default = "z" }
variable "key" {}
variable "id" {
  default = "i"
  sensitive = true
}
provider "aws" {
  region = var.region
  zone = var.zone
  assume_role {
    role_arn = data.x.y.arn
    external_id = var.id
    session = var.key
  }
}
resource "aws_service" "a" {
  count = 3
  lifecycle { ignore_changes = [tags["a"], desired_count] }
}
"#,
        );
        write("terraform.tfvars", "region = \"b\"\nkey = \"k\"\n");
        let wide = "\u{feff}region = \"c\"\r\n".encode_utf16();
        let wide: Vec<u8> = wide.flat_map(u16::to_le_bytes).collect();
        fs::write(dir.path().join("x.auto.tfvars"), wide).expect("a file");
        let read = Configuration::read(dir.path());
        let aws = read.provider("aws").expect("a provider");
        assert_eq!(aws.config["region"], "c");
        assert_eq!(aws.defaulted["zone"], "var.zone");
        assert_eq!(aws.computed["assume_role.role_arn"], "data.x.y.arn");
        let secret: Vec<&str> = aws.secret.iter().map(String::as_str).collect();
        assert_eq!(secret, ["assume_role.external_id", "assume_role.session"]);
        let service = read.resource("aws_service.a").expect("a resource");
        let ignored: Vec<&str> = service.ignored.iter().map(String::as_str).collect();
        assert_eq!(ignored, ["desired_count", "tags"]);
    }
}
