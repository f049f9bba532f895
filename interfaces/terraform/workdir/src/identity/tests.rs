use std::sync::Arc;

use anneal_proto::v1::Stack;
use anneal_tf_modules::{InputSource, decode_module, resolve_inputs};
use anneal_tf_plan_io::files::{LocalHost, Phase};
use anneal_tf_syntax::Source;
use tempfile::TempDir;

use super::*;

const S3: &str = r#"backend "s3" {;bucket = "b";key = "prod";}"#;
const PARTIAL: &str = r#"backend "s3" { bucket = "b" }"#;

/// The directory `web` in a clone. `;` in a block stands for a line break.
struct Checkout {
    top: TempDir,
    block: &'static str,
    workspace: &'static str,
    directory: String,
    /// The value of `var.env`, `TF_HTTP_ADDRESS` and `PGDATABASE`.
    input: &'static str,
}

impl Checkout {
    fn new(remote: &str, block: &'static str) -> Self {
        let clone = Self {
            top: tempfile::tempdir().unwrap(),
            block,
            workspace: DEFAULT_WORKSPACE,
            directory: "web".into(),
            input: "",
        };
        clone.write(
            ".git/config",
            &format!("[remote \"origin\"]\nurl = {remote}"),
        );
        clone
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.top.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn environment(&self) -> Environment {
        let variables = [
            ("TF_DATA_DIR", "."),
            ("TF_HTTP_ADDRESS", self.input),
            ("PGDATABASE", self.input),
        ];
        let variables = variables.map(|(name, value)| (name.into(), value.into()));
        Environment::new(self.top.path(), variables)
    }

    fn root(&self) -> Arc<anneal_tf_modules::Module> {
        let block = self.block.replace(';', "\n");
        let text = format!("terraform {{\n{block}\n}}\nvariable \"env\" {{}}");
        Arc::new(decode_module(
            vec![Source::new("main.tf", text)],
            &mut Vec::new(),
        ))
    }

    fn init(&self, arguments: &[&str]) -> Result<(), String> {
        let options = BackendOptions {
            arguments: arguments.iter().map(ToString::to_string).collect(),
            directory: self.top.path().into(),
            reconfigure: true,
        };
        remember(&self.environment(), &self.root(), &options).map_err(|error| error.to_string())
    }

    fn identity(&self) -> Result<StackIdentity, String> {
        let (root, name, text) = (self.root(), "env".to_owned(), self.input.to_owned());
        let sources = [InputSource::Flag { name, text }];
        let sources = &sources[..usize::from(!self.input.is_empty())];
        let identity = StackIdentity::new(&Request {
            module: &Identity {
                directory: self.top.path().join(&self.directory),
                workspace: self.workspace.into(),
            },
            root: &root,
            inputs: &resolve_inputs(&root, sources, &mut Vec::new()),
            host: &LocalHost::new(".", Phase::Plan),
            environment: &self.environment(),
            is_local: false,
        });
        identity.map_err(|error| error.to_string())
    }

    fn tag(&self) -> String {
        self.identity().unwrap().tag()
    }

    /// Selects a stack and records the selection, as an apply does.
    fn apply(&self, stacks: &mut Vec<Stack>, choice: &Choice) -> Result<Selection, String> {
        let selected = self.identity()?.select(stacks, choice);
        let selected = selected.map_err(|refusal| refusal.message + &refusal.hint)?;
        stacks.retain(|stack| stack.name != selected.name);
        stacks.push(stack(&selected.name, &selected.link_tags));
        Ok(selected)
    }
}

fn stack(name: &str, tags: &[impl ToString]) -> Stack {
    Stack {
        name: name.into(),
        tags: tags.iter().map(ToString::to_string).collect(),
        ..Stack::default()
    }
}

fn tag(remote: &str, block: &'static str, input: &'static str) -> String {
    let mut clone = Checkout::new(remote, block);
    clone.input = input;
    clone.tag()
}

#[test]
fn directories_with_one_name_get_longer_stack_names() {
    let (mut clone, mut stacks) = (Checkout::new("h:a/infra", ""), Vec::new());
    for (directory, name) in [
        ("dev/eu/queue", "queue"),
        ("prod/eu/queue", "eu-queue"),
        ("test/eu/queue", "test-eu-queue"),
    ] {
        clone.directory = directory.into();
        let selected = clone.apply(&mut stacks, &Choice::ByIdentity).unwrap();
        assert_eq!((&*selected.name, selected.related.len()), (name, 0));
    }
}

#[test]
fn stack_of_a_template_only_takes_the_name() {
    let selected = Checkout::new("h:a/infra", "")
        .apply(&mut vec![stack("web", &["blue"])], &Choice::ByIdentity)
        .unwrap();
    assert!(!selected.exists && selected.name.starts_with("web-"));
}

#[test]
fn local_backend_counts_with_its_resolved_path() {
    let own = tag("h:a/infra", "", "");
    let distant = r#"backend "local" { path = "../web/terraform.tfstate" }"#;
    let mut clone = Checkout::new("h:a/infra", distant);
    clone.directory = "other".into();
    assert_eq!(clone.tag(), own);
    assert_ne!(tag("h:b/infra", distant, ""), own);

    // A stack of release 0.3.0 keeps its tag, even beside a stack with the resolved key.
    let written = clone.identity().unwrap().written_tag();
    let mut stacks = vec![stack("web", &[own]), stack("old", &[&written])];
    let selected = clone.apply(&mut stacks, &Choice::ByIdentity).unwrap();
    assert_eq!((&*selected.name, selected.identity), ("old", written));
}

#[test]
fn settings_that_anneal_does_not_use_are_accepted() {
    for (block, setting) in [
        (r#"backend "azurerm" {}"#, "ado_service_connection_id=a"),
        (r#"backend "inmem" {}"#, "lock_id=a"),
    ] {
        let clone = Checkout::new("h:a/infra", block);
        clone.init(&[setting]).unwrap();
        clone.identity().unwrap();
        clone.init(&["other=a"]).unwrap_err();
    }
}

#[test]
fn stored_identities_never_change() {
    let tags = [tag("h:a/infra", S3, ""), tag("h:a/infra", "", "")];
    assert_eq!(
        tags,
        [
            "tf-identity=6aef0450298d20b36d792ac29bfa5544",
            "tf-identity=2e2ddb4a2368017604e10f89bbd4c114"
        ]
    );
}

#[test]
fn remote_backend_identifies_a_stack_however_its_settings_are_given() {
    let expected = tag("h:a/infra", S3, "");
    let variable = r#"backend "s3" {;bucket = "b";key = var.env;}"#;
    assert_eq!(tag("h:b/other", variable, "prod"), expected);
    assert!(Checkout::new("h:a/infra", variable).identity().is_err());

    let clone = Checkout::new("h:a/infra", PARTIAL);
    assert_ne!(clone.tag(), expected);
    clone.write("prod.hcl", "key = \"prod\"\nsecret_key = \"hunter2\"\n");
    clone
        .init(&["key=staging", "prod.hcl", "access_key=hunter2"])
        .unwrap();
    assert_eq!(clone.tag(), expected);
    assert_eq!(clone.identity().unwrap().default_name(), "web-prod");
    assert!(!format!("{:?}", clone.identity()).contains("hunter2"));
    let record = fs::metadata(clone.top.path().join(RECORD_FILE)).unwrap();
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&record) & 0o077, 0);
    for other in [
        "key=staging",
        "bucket=c",
        "endpoints={s3=\"https://minio\"}",
    ] {
        clone.init(&["prod.hcl", other]).unwrap();
        assert_ne!(clone.tag(), expected, "{other}");
    }
}

#[test]
fn credentials_in_urls_are_not_part_of_an_identity() {
    let http = r#"backend "http" {}"#;
    let pg = r#"backend "pg" { conn_str = var.env }"#;
    for (block, secret, rotated, other) in [
        (http, "https://u:hunter2@h/a", "https://h/a", "https://h/b"),
        (
            http,
            "https://h?id=a&token=hunter2",
            "https://h?id=a",
            "https://h?id=b",
        ),
        (
            pg,
            "postgres://u:hunter2@h/a?sslmode=off",
            "postgresql://h/a",
            "postgres://h/b",
        ),
        (
            pg,
            "postgres://u:hunter2/@h/a",
            "postgres://h/a",
            "postgres://h/b",
        ),
        (pg, "password=hunter2 dbname = a", "dbname=a", "dbname=b"),
    ] {
        let mut clone = Checkout::new("h:a/infra", block);
        clone.input = secret;
        assert!(!format!("{:?}", clone.identity()).contains("hunter2"));
        assert_eq!(clone.tag(), tag("h:a/infra", block, rotated), "{secret}");
        assert_ne!(clone.tag(), tag("h:a/infra", block, other), "{secret}");
    }
}

#[test]
fn without_a_remote_backend_the_repository_and_workspace_identify_a_stack() {
    let expected = tag("git@h:a/infra.git", "", "");
    assert_eq!(
        tag("https://h/a/infra", r#"backend "local" {}"#, ""),
        expected
    );
    assert_ne!(tag("h:b/infra", "", ""), expected);
    assert_ne!(
        tag("h:a/infra", r#"backend "local" { path = "x" }"#, ""),
        expected
    );
    let mut clone = Checkout::new("h:a/infra", "");
    clone.workspace = "staging";
    assert_ne!(clone.tag(), expected);
}

#[test]
fn cloud_block_identifies_its_workspace() {
    let cloud = r#"cloud {;organization = "o";workspaces { name = "w" };}"#;
    let remote = Checkout::new("h:b/other", r#"backend "remote" { organization = "o" }"#);
    remote.write("w.hcl", "workspaces { name = \"w\" }");
    remote.init(&["w.hcl"]).unwrap();
    let mut clone = Checkout::new("h:a/infra", cloud);
    assert_eq!(clone.tag(), remote.tag());
    clone.workspace = "other";
    assert!(clone.identity().is_err());
}

#[test]
fn backend_config_that_would_be_ignored_is_refused() {
    let mut clone = Checkout::new("h:a/infra", S3);
    clone.write("broken", "secret_key = \"hunter2");
    clone.write("wrapped", "backend \"s3\" { key = \"a\" }");
    clone.write("variables", "env = \"staging\"");
    clone.write("empty", "");
    clone.write("unknown", "region = \"a\"\nstate_file = \"hunter2\"");
    for argument in [
        "kye=a",
        "prefix=a",
        "absent",
        "broken",
        "wrapped",
        "variables",
        "empty",
        "unknown",
        "s3=a",
    ] {
        assert!(!clone.init(&[argument]).unwrap_err().contains("hunter2"));
    }
    clone.init(&["key=a", "use_legacy_workflow=false"]).unwrap();
    clone.block = "";
    assert!(clone.identity().unwrap_err().contains("-reconfigure"));
    assert!(clone.init(&["key=a"]).is_err());
    clone.init(&[]).unwrap();
    clone.identity().unwrap();
}

#[test]
fn terraform_init_completes_a_backend_but_never_contradicts_it_unnoticed() {
    let state = r#"{"backend": {"type": "s3", "config": {"bucket": "b", "key": "prod", "endpoints": null}}}"#;
    let mut clone = Checkout::new("h:a/infra", PARTIAL);
    clone.write("terraform.tfstate", state);
    assert_eq!(clone.tag(), tag("h:a/infra", S3, ""));
    clone.block = r#"backend "s3" {;bucket = "b";key = "staging";}"#;
    assert!(clone.identity().unwrap_err().contains("terraform init"));
    clone.init(&[]).unwrap();
    assert_eq!(clone.identity().unwrap().reference, "s3:b/staging");
    let file = fs::File::open(clone.top.path().join("terraform.tfstate")).unwrap();
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert!(clone.identity().is_err());
}

#[test]
fn legacy_stack_is_adopted_only_if_its_environment_is_certain() {
    let legacy = || vec![stack("web", &["tf-source=infra/web", "blue"])];
    let adopted = Checkout::new("h:a/infra", S3).apply(&mut legacy(), &Choice::ByIdentity);
    let adopted = adopted.unwrap();
    assert!(adopted.exists && adopted.gains_identity);
    assert_eq!(
        (&*adopted.name, adopted.user_tags),
        ("web", vec!["blue".into()])
    );

    let (clone, mut stacks) = (Checkout::new("h:a/infra", PARTIAL), legacy());
    clone.init(&["key=prod"]).unwrap();
    for choice in [Choice::ByIdentity, Choice::Named("web".into())] {
        let error = clone.apply(&mut stacks, &choice).unwrap_err();
        assert!(error.contains("--stack web --move-identity"), "{error}");
    }
    clone
        .apply(&mut stacks, &Choice::Move("web".into()))
        .unwrap();
    assert_eq!(
        clone.apply(&mut stacks, &Choice::ByIdentity).unwrap().name,
        "web"
    );
    clone.init(&["key=staging"]).unwrap();
    assert!(
        !clone
            .apply(&mut stacks, &Choice::ByIdentity)
            .unwrap()
            .exists
    );
    assert!(
        clone
            .apply(&mut stacks, &Choice::Move("web".into()))
            .is_err()
    );
}

#[test]
fn explicitly_named_stack_never_becomes_the_default_stack() {
    let prod = Choice::Named("prod".into());
    let (clone, mut stacks) = (Checkout::new("h:a/infra", ""), Vec::new());
    clone.apply(&mut stacks, &prod).unwrap();
    let default = clone.apply(&mut stacks, &Choice::ByIdentity).unwrap();
    assert!(!default.exists && default.related[0].is_selectable);
    assert!(!clone.apply(&mut stacks, &prod).unwrap().gains_identity);

    let clone = Checkout::new("h:a/infra", S3);
    let mut stacks = ["web", "prod"]
        .map(|name| stack(name, &["tf-source=infra/web"]))
        .to_vec();
    clone.apply(&mut stacks, &prod).unwrap();
    assert_eq!(
        clone.apply(&mut stacks, &Choice::ByIdentity).unwrap().name,
        "web"
    );
}

#[test]
fn incomplete_backend_selects_no_other_stack() {
    let placeholders = r#"backend "s3" {;bucket = "";key = "";}"#;
    let (clone, mut stacks) = (Checkout::new("h:a/infra", placeholders), Vec::new());
    assert_ne!(clone.tag(), tag("h:b/other", placeholders, ""));
    clone.init(&["bucket=b", "key=prod"]).unwrap();
    clone.apply(&mut stacks, &Choice::ByIdentity).unwrap();
    clone.init(&[]).unwrap();
    let error = clone.apply(&mut stacks, &Choice::ByIdentity).unwrap_err();
    assert!(error.contains("-backend-config"), "{error}");
}

#[test]
fn default_prefix_does_not_join_two_repositories() {
    let gcs = r#"backend "gcs" { bucket = "company" }"#;
    assert_ne!(tag("h:a/db", gcs, ""), tag("h:a/web", gcs, ""));
}

#[test]
fn stack_is_not_guessed_among_the_named_stacks_of_a_backend() {
    let (clone, mut stacks) = (Checkout::new("h:a/infra", S3), Vec::new());
    for name in ["live", "staging"] {
        clone
            .apply(&mut stacks, &Choice::Named(name.into()))
            .unwrap();
    }
    let error = clone.apply(&mut stacks, &Choice::ByIdentity).unwrap_err();
    assert!(error.contains("several stacks"), "{error}");
}

#[test]
fn editing_a_setting_that_init_overrode_needs_another_init() {
    let mut clone = Checkout::new("h:a/infra", PARTIAL);
    clone.init(&["key=live"]).unwrap();
    clone.block = S3;
    assert!(clone.identity().unwrap_err().contains("-reconfigure"));
}

#[test]
fn libpq_variables_select_a_state_unless_the_connection_string_does() {
    let tag = |block, database| {
        let mut clone = Checkout::new("h:a/infra", block);
        clone.input = database;
        clone.tag()
    };
    let partial = r#"backend "pg" { conn_str = "postgres://h" }"#;
    let complete = r#"backend "pg" { conn_str = "postgres://h/a" }"#;
    assert_ne!(tag(partial, "prod"), tag(partial, "staging"));
    assert_eq!(tag(complete, "prod"), tag(complete, "staging"));
}

#[test]
fn templates_differ_only_if_both_are_in_one_checkout() {
    let checkout = |remote: &str| {
        let clone = Checkout::new(remote, "");
        if remote.is_empty() {
            clone.write(".git/config", "");
        }
        clone.write("prod/db.yaml", "");
        clone.write("staging/db.yaml", "");
        clone
    };
    let identity = |clone: &Checkout, directory: &str| {
        TemplateIdentity::of(&clone.environment(), &Path::new(directory).join("db.yaml")).unwrap()
    };
    for remote in ["h:a/infra", ""] {
        let clone = checkout(remote);
        let linked = identity(&clone, "prod").location;
        let (own, staging) = (identity(&clone, "prod"), identity(&clone, "staging"));
        assert_eq!(own.compare(&linked), TemplateMatch::Same);
        assert_eq!(staging.compare(&linked), TemplateMatch::Different);
        let elsewhere = identity(&checkout(""), "prod");
        assert_eq!(elsewhere.compare(&linked), TemplateMatch::Unknown);

        // The template has moved.
        fs::remove_file(clone.top.path().join("prod/db.yaml")).unwrap();
        assert_eq!(staging.compare(&linked), TemplateMatch::Unknown);
    }
    let linked = "git:h/a/infra//prod/db.yaml";
    let clone = checkout("https://ci:token@h/a/infra.git");
    let (own, staging) = (identity(&clone, "prod"), identity(&clone, "staging"));
    assert_eq!(own.compare(linked), TemplateMatch::Same);
    assert_eq!(staging.compare(linked), TemplateMatch::Different);
    let other = identity(&checkout("h:b/infra"), "staging");
    assert_eq!(other.location, "git:h/b/infra//staging/db.yaml");
    assert_eq!(other.compare(linked), TemplateMatch::OtherRemote);
}

#[test]
fn stack_of_a_remote_backend_follows_its_moved_directory() {
    for has_origin in [true, false] {
        let mut clone = Checkout::new("h:a/infra", S3);
        if !has_origin {
            clone.write(".git/config", "");
        }
        let mut stacks = Vec::new();
        let first = clone.apply(&mut stacks, &Choice::ByIdentity).unwrap();
        clone.directory = "apps/site".into();
        let moved = clone.apply(&mut stacks, &Choice::ByIdentity).unwrap();
        assert!(moved.has_moved && !moved.gains_identity);
        assert_eq!(moved.name, first.name);
        let new = moved
            .link_tags
            .iter()
            .filter(|it| !first.link_tags.contains(it));
        assert!(matches!(&Vec::from_iter(new)[..], [tag] if tag.ends_with("/apps/site")));
        assert_eq!(moved.link_tags.len(), first.link_tags.len());
        assert!(
            !clone
                .apply(&mut stacks, &Choice::ByIdentity)
                .unwrap()
                .has_moved
        );

        // A copy in another place has no location that the team shares.
        let copy = Checkout::new("", S3);
        copy.write(".git/config", "");
        let selected = copy.apply(&mut stacks, &Choice::ByIdentity).unwrap();
        assert_eq!(
            (selected.has_moved, selected.link_tags),
            (false, moved.link_tags)
        );
    }
}
