//! Plans and applies all roots of a repository with `--all`.

mod applying;
mod planning;

use std::fs;

use anneal_test_configurations::Project;
use anneal_test_support::isolated_command;
use serde_json::Value;

const PLAN: &str = "plan --all";
const APPLY: &str = "apply --all --yes";

/// A source with an output that follows a replacement, and one that the plan knows.
const NET: &str = r#"
    resource "terraform_data" "vpc" { triggers_replace = "10.1" }
    output "vpc" { value = terraform_data.vpc.id }
    output "label" { value = "old" }
"#;

/// A root that reads nothing.
const LONE: &str = r#"resource "terraform_data" "lone" { input = "first" }"#;

/// Returns `body` as a root in which `READ` stands for the outputs of the root beside it in
/// `source`.
fn reading(source: &str, body: &str) -> String {
    let block = format!(
        "data \"terraform_remote_state\" \"source\" {{\n backend = \"local\"\n \
         config = {{ path = \"../{source}/terraform.tfstate\" }}\n}}\n"
    );
    block + &body.replace("READ", "data.terraform_remote_state.source.outputs")
}

/// Returns a root that stores the `output` of `source`, and exports it as `copy`.
fn copying(source: &str, output: &str) -> String {
    let body = format!(
        "resource \"terraform_data\" \"copy\" {{ input = READ.{output} }}\n\
         output \"copy\" {{ value = terraform_data.copy.output }}\n"
    );
    reading(source, &body)
}

/// A Git repository in which every directory with `.tf` files is a root, and a member.
struct Repository {
    project: Project,
}

impl Repository {
    fn new(roots: &[(&str, &str)]) -> Self {
        let project = Project::new("").served();
        fs::remove_file(project.path("main.tf")).unwrap();
        project.write("anneal-roots.toml", "[[roots]]\npath = \"**\"\n");
        let mut git = isolated_command("git");
        git.args(["init", "--quiet"]).current_dir(project.path(""));
        assert!(git.status().unwrap().success());
        let repository = Self { project };
        for (directory, source) in roots {
            repository.write(directory, source);
        }
        repository
    }

    fn applied(roots: &[(&str, &str)]) -> Self {
        let repository = Self::new(roots);
        repository.report(APPLY, 0);
        repository
    }

    fn write(&self, directory: &str, source: &str) {
        self.project.write(&format!("{directory}/main.tf"), source);
    }

    fn edit(&self, directory: &str, old: &str, new: &str) {
        let source = self.project.read(&format!("{directory}/main.tf"));
        assert!(source.contains(old), "{directory} does not contain {old}");
        self.write(directory, &source.replace(old, new));
    }

    /// Runs `command`, which must exit with `code`, and returns its standard output and error.
    #[track_caller]
    fn run(&self, command: &str, code: i32) -> (String, String) {
        let output = (self.project.anneal()).run(&Vec::from_iter(command.split(' ')));
        assert_eq!(output.code, code, "{command}: {}{}", output.out, output.err);
        (output.out, output.err)
    }

    #[track_caller]
    fn report(&self, command: &str, code: i32) -> Report {
        Report::parse(&self.run(&format!("{command} -o json"), code).0)
    }

    fn output(&self, directory: &str, name: &str) -> String {
        let command = format!("--chdir {directory} output -raw {name}");
        self.run(&command, 0).0
    }
}

struct Report(Value);

impl Report {
    fn parse(json: &str) -> Self {
        Self(serde_json::from_str(json).unwrap_or_else(|error| panic!("{error} in {json}")))
    }

    fn roots(&self) -> impl Iterator<Item = &Value> {
        self.0["roots"].as_array().unwrap().iter()
    }

    fn root(&self, directory: &str) -> &Value {
        let found = self.roots().find(|root| root["directory"] == directory);
        found.unwrap_or_else(|| panic!("no {directory} in {:#}", self.0))
    }

    /// Expects each root as `DIRECTORY STATUS`, separated by commas.
    #[track_caller]
    fn assert(&self, expected: &str) -> &Self {
        let describe = |root: &Value| format!("{} {}", root["directory"], root["status"]);
        let found = Vec::from_iter(self.roots().map(describe)).join(", ");
        assert_eq!(found.replace('"', ""), expected, "{:#}", self.0);
        self
    }

    /// Expects `text` in the field of a root that the JSON `pointer` selects.
    #[track_caller]
    fn assert_says(&self, directory: &str, pointer: &str, text: &str) -> &Self {
        let root = self.root(directory);
        let field = root.pointer(pointer).map(Value::to_string);
        assert!(
            field.is_some_and(|field| field.contains(text)),
            "no {text:?} at {pointer} of {root:#}"
        );
        self
    }
}
