mod variable_files;

use anneal_tf_functions::NoHost;
use anneal_tf_modules::MemoryLoader;
use v1::inventory_entry::Kind;

use super::*;

struct Upload {
    configuration: v1::Configuration,
    /// The names of the files, except for the modules' sources.
    names: Vec<String>,
    /// The summaries of the warnings.
    warnings: String,
}

impl Upload {
    /// Uploads `repo/envs/app`, whose `main.tf` is `main` and whose module `./child` is `child`.
    /// `files` are relative to `repo`, and contain their own names. A file named `huge` has 1 GiB.
    fn of(main: &str, child: &str, files: &str) -> Self {
        Self::try_of(main, child, files).unwrap()
    }

    fn try_of(main: &str, child: &str, files: &str) -> Result<Self, Diagnostic> {
        Self::with(v1::Configuration::default(), main, child, files)
    }

    fn with(
        mut configuration: v1::Configuration,
        main: &str,
        child: &str,
        files: &str,
    ) -> Result<Self, Diagnostic> {
        let directory = tempfile::tempdir().unwrap();
        let repository = directory.path().canonicalize().unwrap().join("repo");
        let write = |name: &str, text: &str| {
            let path = repository.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            if name.ends_with("huge") {
                fs::File::create(path).unwrap().set_len(1 << 30).unwrap();
            }
        };
        files.split_whitespace().for_each(|name| write(name, name));
        write("envs/app/main.tf", main);
        write(".git/HEAD", "");
        write(
            ".terraformignore",
            "\u{feff}*.log\r\n!kept.key\r\n/.*ignore",
        );
        write(
            ".gitignore",
            ".env\n*.key\ncache/\nenvs/app/out/*\n**/allowed/*\n!**/allowed/*.py",
        );
        std::os::unix::fs::symlink("..", repository.join("out")).unwrap();
        let mut loader = MemoryLoader::new([("main.tf", main), ("child/main.tf", child)]);
        let mut errors = Vec::new();
        let loaded = anneal_tf_modules::load(&mut loader, &[], &NoHost, "default", &mut errors);
        let loaded = loaded.unwrap_or_else(|| panic!("{errors:?}"));
        let root = repository.join("envs/app");
        let environment = Environment::new(&root, std::env::vars_os());
        let layout = Layout::new(&environment, &root, &loaded.config, &configuration.modules);
        let files = layout.read(
            &loaded,
            &repository,
            &InputFiles::default(),
            &Limits::default(),
            &mut configuration,
            &mut errors,
        );
        let names = files?.into_iter().map(|(name, _)| name);
        Ok(Self {
            names: names.filter(|name| !name.ends_with(".tf")).collect(),
            warnings: errors.iter().map(|warning| &*warning.summary).collect(),
            configuration,
        })
    }

    fn temporary(&self) -> Vec<&str> {
        let files = self.configuration.file_metadata.iter();
        files
            .filter(|it| it.is_temporary)
            .map(|it| &*it.name)
            .collect()
    }

    fn kind(&self, path: &str) -> Option<Kind> {
        let entries = &self.configuration.inventory.as_ref()?.entries;
        let entry = entries.iter().find(|entry| entry.path == path);
        entry.map(v1::InventoryEntry::kind)
    }
}

#[test]
fn large_repository_sends_the_files_that_computed_paths_read() {
    let main = r#"
        variable "top" { default = "../.." }
        locals { teams = "${path.module}/${var.top}/teams" }
        resource "a_team" "a" { for_each = fileset(local.teams, "*.json") }
        resource "a_note" "a" {
          for_each = a_team.a
          text     = file("${path.cwd}/teams/${each.key}.md")
          dynamic "rule" {
            for_each = ["rule"]
            content { text = templatefile(abspath("../../${rule.value}"), data.a_b.c.values) }
          }
        }
        module "child" {
          source = "./child"
          count  = 2
          name   = "n${count.index}"
        }
        resource "a_off" "a" {
          count = 0
          text  = file("${var.top}/unread")
        }
        output "a" { value = [for _ in data.a_b.c.ids : file("../${module.child[1].name}")] }
    "#;
    let child = r#"
        variable "name" {}
        output "name" { value = var.name }
        output "text" { value = filemd5("${path.module}/../../../${var.name}") }
    "#;
    let read = "envs/n1 n0 n1 rule teams/a.json teams/a.json.md";
    let upload = Upload::of(
        main,
        child,
        &format!("{read} n2 unread teams/b.md teams/c/d.json huge"),
    );
    assert_eq!(upload.names.join(" "), read);
    assert_eq!(upload.configuration.root, "envs/app");
    assert_eq!(upload.kind("teams"), Some(Kind::Directory));
    assert_eq!(upload.kind("teams/b.md"), Some(Kind::UnreadFile));
    assert_eq!(upload.kind("teams/c"), Some(Kind::UnreadDirectory));
}

#[test]
fn excluded_files_and_files_outside_the_repository_stay_behind() {
    let main = r#"
        locals {
          paths = ["../a.log", "../a.tfstate", "../../.git/HEAD", "../../../key", "../../out/key"]
          texts = [for path in local.paths : try(file(path), "")]
          gone  = fileexists("../../gone/a")
        }
    "#;
    let upload = Upload::of(main, "", "envs/a.log envs/a.tfstate ../key");
    assert_eq!(upload.names, [""; 0]);
    assert_eq!(upload.configuration.root, "app");
    assert_eq!(upload.kind("envs/a.log"), Some(Kind::ExcludedFile));
    assert_eq!(upload.kind("envs/a.tfstate"), Some(Kind::ExcludedFile));
    assert_eq!(upload.kind(".git"), Some(Kind::ToolData));
    assert_eq!(upload.kind("out"), Some(Kind::ExcludedDirectory));
    assert_eq!(upload.kind("gone"), Some(Kind::Absent));
}

#[test]
fn large_repository_sends_the_paths_that_providers_read() {
    let main = r#"
        data "archive_file" "a" {
          source_dir  = "${path.module}/../../src"
          excludes    = ["**/*.log"]
          output_path = "../../a.zip"
        }
        data "external" "a" {
          program     = ["sh", "../../run.sh", "ls ${data.a_b.c.flags} ../../teams | sort"]
          working_dir = "../.."
          query       = { files = join(",", fileset("../../src", "*.py")), list = "../../list" }
        }
        resource "terraform_data" "a" {
          provisioner "local-exec" { command = "sh '${path.module}/../../deploy.sh' ../.. ${self.id} ../../site/*" }
        }
    "#;
    let read = "a.zip deploy.sh list run.sh site/a src/a.py src/b/c.txt teams/a";
    let upload = Upload::of(main, "", &format!("{read} src/a.log unread huge"));
    assert_eq!(upload.names.join(" "), read);
}

#[test]
fn path_that_the_member_would_see_only_in_part_is_reported() {
    let files = "src/a.py src/b/a.log ../teams/a";
    for (main, missing) in [
        (
            r#"data "archive_file" "a" { source_dir = "../../src" }"#,
            "src/b/a.log",
        ),
        (
            r#"data "archive_file" "a" { source_dir = "../../.." }"#,
            "lacks files",
        ),
        (
            r#"data "external" "a" { program = ["cat", "../../.git/HEAD"] }"#,
            "HEAD",
        ),
    ] {
        let error = Upload::try_of(main, "", files).err().expect(main);
        assert!(error.summary.contains(missing), "{error}");
        let destroy = v1::Configuration {
            destroy: true,
            ..Default::default()
        };
        Upload::with(destroy, main, "", files).expect(main);
    }
    let upload = Upload::of(r#"resource "a_b" "a" { context = "../../src" }"#, "", files);
    assert!(upload.warnings.contains("src/b/a.log cannot be uploaded"));
}

#[test]
fn archive_needs_neither_excluded_files_nor_the_git_directory_of_a_package() {
    let main = r#"data "archive_file" "a" {
      source_dir = "src"
      excludes   = ["**/*.tmp"]
    }"#;
    let files = "envs/app/src/a.py envs/app/src/.git/b/c.tmp";
    assert_eq!(Upload::of(main, "", files).warnings, "");
    assert!(Upload::try_of(main, "", &format!("{files} envs/app/src/.git/b/d")).is_err());

    let configuration = v1::Configuration {
        modules: vec![InstalledModule {
            package: ".terraform/modules/m".into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let main = r#"data "archive_file" "a" { source_dir = ".terraform/modules/m" }"#;
    for (file, is_reported) in [(".git/HEAD", false), ("example.tfvars", true)] {
        let file = format!("envs/app/.terraform/modules/m/{file}");
        let upload = Upload::with(configuration.clone(), main, "", &file).unwrap();
        assert_eq!(upload.warnings.contains("lacks files"), is_reported);
    }
}

#[test]
fn unknown_path_uploads_the_files_that_git_ignores() {
    for (argument, is_uploaded) in [
        (r#"source = "cache/${a_b.other.id}.zip""#, true),
        ("text = file(data.a_b.c.name)", true),
        (r#"names = fileset(".", data.a_b.c.pattern)"#, true),
        (r#"text = templatefile("file(name)", a_b.other)"#, true),
        (r#"text = templatefile("plain", a_b.other)"#, false),
        (r#"text = "${file(var.name)}${a_b.other.id}""#, false),
    ] {
        let variable = r#"variable "name" { default = "plain" }"#;
        let main = format!("{variable}\nresource \"a_b\" \"a\" {{ {argument} }}");
        let files = "envs/app/cache/a.zip envs/app/plain envs/app/file(name)";
        let upload = Upload::of(&main, "", files);
        let has_file = upload.names.iter().any(|name| name.ends_with("a.zip"));
        assert_eq!(has_file, is_uploaded, "{argument}");
    }
}

#[test]
fn ignored_file_is_uploaded_if_the_configuration_names_it() {
    let main = r#"
        variable "env" { default = "cache" }
        resource "a_b" "a" {
          identity = "${path.module}/named.key"
          text     = file("${var.env}/read")
        }
    "#;
    let files = [
        ".env",
        "kept.key",
        "named.key",
        "cache/read",
        "cache/unread",
    ];
    let files = files.map(|name| format!("envs/app/{name}")).join(" ");
    let upload = Upload::of(main, "", &files);
    assert_eq!(
        upload.names,
        ["app/cache/read", "app/kept.key", "app/named.key"]
    );
    assert_eq!(upload.kind("envs/app/.env"), Some(Kind::UnreadFile));
    assert_eq!(upload.temporary(), [""; 0]);

    let main = r#"data "external" "a" { command = ". ./.env; true" }"#;
    assert!(
        Upload::of(main, "", &files)
            .names
            .contains(&"app/.env".to_owned())
    );
}

#[test]
fn command_in_a_heredoc_gets_the_ignored_paths_that_it_names() {
    let main = r#"
        resource "a_b" "a" {
          user_data = <<-EOT
            . ./.env
          EOT
          provisioner "local-exec" {
            command = <<-EOT
              # Not ../../a.key
              sync ../../cache target
              rm -r ../../web/cache
            EOT
          }
        }
    "#;
    let upload = Upload::of(main, "", "a.key cache/a web/cache/huge envs/app/.env");
    assert_eq!(upload.names, ["cache/a"]);
    assert!(upload.warnings.contains("a path that a command names"));
}

const PROGRAM: &str = r#"data "external" "a" { program = ["true"] }"#;

#[test]
fn program_gets_the_repository_without_its_ignored_and_private_files() {
    let left_out = "a.key cache/a sql/a.log sql/a.tfvars sql/terraform.tfstate";
    let upload = Upload::of(PROGRAM, "", &format!("id_rsa sql/1.sql {left_out}"));
    assert_eq!(upload.names.join(" "), "id_rsa sql/1.sql");
    assert_eq!(upload.warnings, "");
}

#[test]
fn program_gets_ignored_directories_whole_but_no_other_hidden_path() {
    let sent = "a.key cache/.htaccess cache/.well-known/a cache/token.js out/.htaccess out/a";
    let files = format!("{sent} .env allowed/.env allowed/a.py src/.env");
    let files = Vec::from_iter(files.split(' ').map(|name| format!("envs/app/{name}")));
    let upload = Upload::of(PROGRAM, "", &files.join(" "));
    assert_eq!(upload.temporary().join(" ").replace("app/", ""), sent);
    let inventory = upload.configuration.inventory.unwrap();
    let noted = ["a.key", "cache", "out/.htaccess", "out/a"];
    assert_eq!(inventory.temporary_paths, noted);
    assert_eq!(
        inventory.omitted_paths,
        [".env", "allowed/.env", "src/.env"]
    );
}

#[test]
fn files_past_the_limit_are_dropped_with_a_warning_unless_a_module_needs_them() {
    let main = r#"data "external" "a" { program = ["../../run.sh"] }"#;
    let upload = Upload::of(main, "", "run.sh other huge envs/app/a.key");
    assert_eq!(upload.names, ["envs/app/a.key", "run.sh"]);
    assert!(upload.warnings.contains("the repository is over the limit"));

    let upload = Upload::of(
        main,
        "",
        "run.sh envs/app/cache/a envs/app/cache/huge envs/app/a.key",
    );
    assert_eq!(upload.temporary(), ["envs/app/a.key"]);
    assert!(upload.warnings.contains("omits ./envs/app/cache"));

    let error = Upload::try_of(main, "", "run.sh envs/app/huge")
        .err()
        .unwrap();
    assert!(error.summary.contains("larger than 256 MiB"), "{error}");
}

#[test]
fn named_directory_past_the_limit_fails_unless_it_contains_the_root() {
    let main =
        |path: &str| format!(r#"data "external" "a" {{ program = ["sh", "-c", "ls {path}"] }}"#);
    let files = "site/index site/huge";
    let error = Upload::try_of(&main("../../site"), "", files)
        .err()
        .unwrap();
    assert!(error.summary.contains("names ./site"), "{error}");

    let upload = Upload::of(&main("../.."), "", files);
    assert!(upload.warnings.contains("the repository is over the limit"));
    let upload = Upload::of(&main("../../site"), "", "site/index huge");
    assert_eq!(upload.names, ["site/index"]);

    let without_program = r#"locals {
      site  = "${path.module}/../../site"
      index = file("${local.site}/index")
    }"#;
    assert_eq!(Upload::of(without_program, "", files).names, ["site/index"]);
}
