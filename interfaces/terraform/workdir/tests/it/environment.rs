//! Runs commands of different directories and variables in one process, whose own working directory
//! and variables belong to none of them.

use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::sync::{Barrier, LazyLock};
use std::{env, fs, thread};

use anneal_budget::Limits;
use anneal_tf_workdir::environment::Environment;
use anneal_tf_workdir::identity::{TemplateIdentity, TemplateMatch};
use anneal_tf_workdir::origin::ClusterRecord;
use anneal_tf_workdir::run::{
    self, Invocation, Notice, Prepared, Reported, RequestOptions, VariableOption,
};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::load::directory;

const THREADS: usize = 8;
const ROUNDS: usize = 5;

pub(crate) fn environment(directory: &Path, variables: &[(&str, &str)]) -> Environment {
    let variables = (variables.iter()).map(|(name, value)| (name.into(), value.into()));
    let path = env::var_os("PATH").map(|path| ("PATH".into(), path));
    Environment::new(directory, variables.chain(path))
}

pub(crate) fn invocation(environment: Environment, directory: &str, files: &[&str]) -> Invocation {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());
    let files = files.iter().map(|file| VariableOption::File(file.into()));
    Invocation {
        environment,
        directory: directory.into(),
        original_directory: None,
        variables: files.collect(),
        limits: Limits::default(),
        runtime: RUNTIME.handle().clone(),
        is_compatible: false,
    }
}

pub(crate) fn prepare(invocation: &Invocation, is_upload: bool) -> Reported<Prepared> {
    let options = RequestOptions {
        is_upload,
        has_other_member: false,
        is_destroy: false,
        targets: &[],
        replace: &[],
        private_files: Vec::new(),
        workspace: None,
    };
    run::prepare(invocation, &options)
}

#[track_caller]
pub(crate) fn value<T>(reported: Reported<T>) -> T {
    let notices = text(&reported.notices);
    reported.value.unwrap_or_else(|| panic!("{notices}"))
}

fn text(notices: &[Notice]) -> String {
    notices.iter().map(|notice| format!("{notice}\n")).collect()
}

/// Returns the name and the text of each source of variables.
fn variables(prepared: &Prepared) -> Vec<(&str, &str)> {
    let sources = prepared.configuration.variables.iter();
    sources.map(|it| (&*it.name, &*it.text)).collect()
}

/// Runs `check` on many threads at once, each with a name of its own.
fn concurrently(check: impl Fn(&str) + Sync) {
    let original = env::current_dir().unwrap();
    let barrier = Barrier::new(THREADS);
    let run = |index| {
        barrier.wait();
        (0..ROUNDS).for_each(|round| check(&format!("n{index}r{round}")));
    };
    thread::scope(|scope| {
        for index in 0..THREADS {
            scope.spawn(move || run(index));
        }
    });
    assert_eq!(env::current_dir().unwrap(), original);
}

/// Returns a directory with the root module `app`, whose files all depend on `name`.
fn project(name: &str) -> TempDir {
    let top = directory(&[
        ("app/own.tfvars", &format!("file = \"{name}\"")),
        ("app/run.sh", &format!("echo $NEEDS_{name}")),
        (&format!("shared/{name}.tf"), ""),
        ("package/main.tf", ""),
    ]);
    let main = format!(
        r#"
        variable "shell" {{}}
        variable "file" {{}}
        module "local" {{ source = "../shared" }}
        module "installed" {{ source = "{}/package" }}
        resource "terraform_data" "a" {{
          provisioner "local-exec" {{ command = "sh run.sh" }}
        }}
        "#,
        top.path().display()
    );
    fs::write(top.path().join("app/main.tf"), main).unwrap();
    top
}

#[test]
fn concurrent_preparations_get_their_own_results() {
    concurrently(|name| {
        let top = project(name);
        let root = top.path().canonicalize().unwrap().join("app");
        let data_dir = format!("data-{name}");
        let settings = [
            ("TF_WORKSPACE", name),
            ("TF_VAR_shell", name),
            ("TF_DATA_DIR", &data_dir),
        ];
        let invocation = invocation(environment(&root, &settings), ".", &["own.tfvars"]);
        let reported = prepare(&invocation, false);
        let notices = text(&reported.notices);
        assert!(
            notices.starts_with("Installed module installed from"),
            "{notices}"
        );

        let prepared = value(reported);
        let file = format!("file = \"{name}\"");
        assert_eq!(
            variables(&prepared),
            [("shell", name), ("own.tfvars", &file)]
        );
        let configuration = &prepared.configuration;
        assert_eq!(configuration.workspace, name);
        assert_eq!(Path::new(&configuration.cwd), root);
        let installed = format!("{data_dir}/modules/installed");
        assert_eq!(configuration.modules[0].directory, installed);
        assert!(root.join(installed).join("main.tf").exists());

        let identity = value(run::identify(&invocation, true));
        assert_eq!(identity.default_name(), format!("app-{name}"));

        let upload = value(prepare(&invocation, true));
        let needed = upload.configuration.caller_inputs.into_iter();
        let needed = Vec::from_iter(needed.map(|input| input.name));
        assert_eq!(needed, [format!("NEEDS_{name}")]);
        let names = Vec::from_iter(upload.files.into_iter().map(|(name, _)| name));
        assert!(names.contains(&format!("shared/{name}.tf")), "{names:?}");
        assert!(!names.contains(&"app/own.tfvars".to_owned()), "{names:?}");
    });
}

#[test]
fn concurrent_failures_name_their_own_files_by_relative_paths() {
    concurrently(|name| {
        let top = directory(&[
            ("app/main.tf", "module \"m\" { source = \"./m\" }"),
            (&format!("app/m/{name}.tf"), "locals { a = }"),
        ]);
        let reported = prepare(&invocation(environment(top.path(), &[]), "app", &[]), false);
        assert!(reported.value.is_none());
        let errors = text(&reported.notices);
        assert!(errors.contains(&format!(" m/{name}.tf:1:")), "{errors}");
        assert!(!errors.contains(top.path().to_str().unwrap()), "{errors}");
    });
}

#[test]
fn messages_show_relative_settings_as_they_were_given() {
    let registry = "module \"m\" { source = \"registry.test/a/b/c\" }";
    let directory_source = "module \"m\" { source = \"/package\" }";
    for (main, file, expected) in [
        (
            "",
            "data/anneal-backend.json",
            " data/anneal-backend.json is damaged",
        ),
        (
            directory_source,
            "data/modules",
            "cannot write to ./data/modules:",
        ),
        (registry, "settings", "settings, "),
    ] {
        let top = directory(&[("app/main.tf", main), (&format!("app/{file}"), "{{")]);
        let settings = [("TF_DATA_DIR", "data"), ("TF_CLI_CONFIG_FILE", "settings")];
        let invocation = invocation(environment(top.path(), &settings), "app", &[]);
        let errors = text(&prepare(&invocation, false).notices);
        assert!(errors.contains(expected), "{errors}");
        assert!(!errors.contains(top.path().to_str().unwrap()), "{errors}");
    }
}

#[test]
fn root_that_is_no_directory_is_refused() {
    let top = directory(&[("file", "")]);
    for (root, reason) in [
        ("file", "Not a directory"),
        ("gone", "No such"),
        ("", "No such"),
    ] {
        let invocation = invocation(environment(top.path(), &[]), root, &[]);
        let errors = text(&run::identify(&invocation, true).notices);
        let expected = format!("cannot use the directory {root}: {reason}");
        assert!(errors.contains(&expected), "{errors}");
    }
}

#[test]
fn variable_file_starts_at_the_environment_and_is_read_again() {
    let top = directory(&[("real/app/main.tf", "variable \"a\" {}")]);
    symlink("real/app", top.path().join("link")).unwrap();
    let invocation = invocation(environment(top.path(), &[]), "link", &["a.tfvars"]);
    let file = top.path().join("a.tfvars");
    for content in ["a = 1", "a = 2"] {
        fs::write(&file, content).unwrap();
        let prepared = value(prepare(&invocation, false));
        assert_eq!(variables(&prepared), [(file.to_str().unwrap(), content)]);
        assert!(prepared.configuration.cwd.ends_with("real/app"));
    }
}

#[test]
fn pipe_keeps_its_content_until_its_path_names_another_pipe() {
    let top = directory(&[("main.tf", "variable \"a\" { default = 0 }")]);
    let link = top.path().join("pipe");
    let mut pipes = Vec::new();
    for content in ["a = 1", "a = 2"] {
        let (reader, mut writer) = io::pipe().unwrap();
        writer.write_all(content.as_bytes()).unwrap();
        drop(writer);
        symlink(format!("/dev/fd/{}", reader.as_raw_fd()), &link).unwrap();
        pipes.push(reader);
        concurrently(|_| {
            let invocation = invocation(environment(top.path(), &[]), ".", &["pipe"]);
            let prepared = value(prepare(&invocation, false));
            assert_eq!(variables(&prepared), [("pipe", content)]);
        });
        fs::remove_file(&link).unwrap();
    }
}

#[test]
fn functions_see_the_directory_and_the_variables_of_the_environment() {
    let main = r#"
        locals { path = "${pathexpand("~")}${abspath(file("name"))}" }
        terraform {
          backend "local" { path = local.path }
        }
    "#;
    let top = directory(&[("real/main.tf", main), ("real/name", "own.tfstate")]);
    let link = top.path().join("link");
    symlink("real", &link).unwrap();
    let link = link.to_str().unwrap();
    let environment = environment(top.path(), &[("HOME", "/own-home"), ("PWD", link)]);
    let identity = value(run::identify(&invocation(environment, "link", &[]), true));
    let expected = format!("/own-home{link}/own.tfstate");
    assert!(identity.reference.ends_with(&expected), "{identity:?}");
}

#[test]
fn git_gets_the_variables_of_the_environment() {
    let top = directory(&[
        ("app/main.tf", ""),
        ("app/local.txt", ""),
        ("rules", "*.txt"),
    ]);
    let mut init = Command::new("git");
    init.args(["init", "--quiet"]).arg(top.path());
    assert!(init.status().unwrap().success());
    let is_uploaded = |settings: &[(&str, &str)]| {
        let invocation = invocation(environment(top.path(), settings), "app", &[]);
        let files = value(prepare(&invocation, true)).files;
        files.iter().any(|(name, _)| name.ends_with("local.txt"))
    };
    assert!(is_uploaded(&[]));
    assert!(!is_uploaded(&[
        ("GIT_CONFIG_COUNT", "1"),
        ("GIT_CONFIG_KEY_0", "core.excludesFile"),
        ("GIT_CONFIG_VALUE_0", "rules"),
    ]));
}

#[test]
fn template_and_its_records_are_in_the_environment() {
    let top = directory(&[("web/app.yaml", "")]);
    let environment = environment(top.path(), &[]);
    let template = Path::new("web/app.yaml");
    let mut identity = TemplateIdentity::of(&environment, template).unwrap();
    assert_eq!(identity.compare("./web/old.yaml"), TemplateMatch::Same);
    identity.make_relative();
    assert_eq!(identity.location, "./web/app.yaml");

    let endpoints = ["member:1".to_owned()];
    let record = ClusterRecord::of(&environment, "team", "app");
    record.write(&endpoints, "id", Some(template));
    let copy = top.path().join("web/.anneal-applied/app@team");
    assert!(copy.exists());
    assert_eq!(
        ClusterRecord::namespaces(&environment, "app", &endpoints),
        ["team"]
    );
    let hint = record.refusal("app").unwrap().hint;
    assert!(hint.ends_with("delete .anneal-applied/app@team"), "{hint}");
    record.forget(&endpoints);
    assert!(record.refusal("app").is_none() && !copy.exists());
}
