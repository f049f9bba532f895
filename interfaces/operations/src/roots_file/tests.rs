use super::*;

const SAMPLE: &str = r#"exclude = ["legacy", "**/examples"]

[[roots]]
path = "envs/*"
workspaces = ["dev", "prod"]
var-files = ["../common.tfvars", "./{workspace}.tfvars"]

[[roots]]
path = "./envs/db/"
namespace = "data"
"#;

fn parsed(text: &str) -> Outcome<RootsFile> {
    parse::parse("roots.toml".to_owned(), Path::new("infra"), text)
}

fn setting<T>(value: T, line: usize) -> Option<Setting<T>> {
    let origin = format!("roots.toml:{line}");
    Some(Setting { value, origin })
}

#[test]
fn entries_combine_however_the_file_was_saved() {
    for text in [
        SAMPLE.to_owned(),
        format!("\u{feff}{SAMPLE}"),
        SAMPLE.replace('\n', "\r\n"),
        format!("\u{feff}{}", SAMPLE.trim_end().replace('\n', " \t\r\n")),
        SAMPLE.replace('"', "'"),
    ] {
        let file = parsed(&text).unwrap();
        let files = ["../common.tfvars", "prod.tfvars"].map(String::from);
        assert_eq!(
            file.settings(Path::new("infra/envs/db"), "prod").unwrap(),
            Settings {
                variable_files: setting(files.into(), 4),
                namespace: setting("data".to_owned(), 9),
            }
        );
        let unlisted = file.settings(Path::new("infra/envs/web"), "test");
        assert_eq!(unlisted.unwrap(), Settings::default());
    }
}

#[test]
fn patterns_match_whole_names_below_the_file() {
    let file = parsed(SAMPLE).unwrap();
    for (path, is_excluded) in [
        ("infra/legacy", true),
        ("infra/legacy/net", true),
        ("infra/examples", true),
        ("infra/modules/a/examples/full", true),
        ("infra/legacy2", false),
        ("infra/envs/legacy", false),
        ("legacy", false),
    ] {
        assert_eq!(file.excludes(Path::new(path)), is_excluded, "{path}");
    }
    assert_eq!(file.workspaces(Path::new("infra/envs/db/modules")), None);

    let file = parsed("roots = [{path = '*'}, {path = '.', workspaces = ['own']}]").unwrap();
    assert_eq!(file.workspaces(Path::new("infra")), Some(["own"].into()));
    assert_eq!(file.workspaces(Path::new("infra/a")), Some([].into()));
}

#[test]
fn only_namespaces_near_the_given_directory_are_covered() {
    let file = parsed(SAMPLE).unwrap();
    assert_eq!(file.namespaces(Path::new("infra")), ["data"].into());
    assert_eq!(file.namespaces(Path::new("infra/envs/web")), [].into());
}

#[test]
fn mistakes_are_refused_with_their_line() {
    let entry = |line: &str| format!("[[roots]]\npath = 'a'\n{line}");
    for (text, expected) in [
        ("\nexcludes = []".to_owned(), "2: unknown key \"excludes\""),
        ("exclude = 'a'".to_owned(), "1: `exclude` must be a list"),
        (
            "exclude = [\n'a',\n1]".to_owned(),
            "3: `exclude` must be a list",
        ),
        (
            "exclude = ['../a']".to_owned(),
            "1: \"../a\" in `exclude` must be a relative",
        ),
        (
            "exclude = ['/a']".to_owned(),
            "1: \"/a\" in `exclude` must be a relative",
        ),
        ("exclude = ['']".to_owned(), "1: \"\" in `exclude` is empty"),
        (
            "exclude = ['a\\b']".to_owned(),
            "1: \"a\\\\b\" in `exclude` has a backslash",
        ),
        (
            "exclude = ['!a']".to_owned(),
            "1: \"!a\" in `exclude` is not a valid pattern",
        ),
        (
            "exclude = ['a**']".to_owned(),
            "1: \"a**\" in `exclude` is not a valid pattern",
        ),
        ("\n[roots]\npath = 'a'".to_owned(), "2: start each entry"),
        ("\n[[roots]]".to_owned(), "2: this entry has no `path`"),
        ("\n\nexclude = [".to_owned(), "3: "),
        (entry("path = 'b'"), "3: duplicate key"),
        (
            entry("exclude = []"),
            "3: unknown key \"exclude\"; put it before",
        ),
        (entry("pass-to = ['a/b']"), "3: unknown key \"pass-to\""),
        (entry("workspaces = []"), "3: `workspaces` is empty"),
        (
            entry("workspaces = ['../a']"),
            "3: \"../a\" in `workspaces` is not",
        ),
        (
            entry("var-files = ['{env}']"),
            "3: \"{env}\" in `var-files` has another",
        ),
        (
            entry("var-files = ['/a']"),
            "3: \"/a\" in `var-files` must be relative",
        ),
        (
            entry("stack = '{env}'"),
            "3: \"{env}\" in `stack` has another",
        ),
        (entry("stack = 'a/b'"), "3: \"a/b\" in `stack` is not valid"),
        (
            entry("namespace = 'a/b'"),
            "3: \"a/b\" in `namespace` is not valid",
        ),
        (
            format!("exclude = ['a']\n{}", entry("")),
            "3: \"a\" is also excluded",
        ),
    ] {
        let error = parsed(&text).unwrap_err().to_string();
        let expected = format!("error: roots.toml:{expected}");
        assert!(error.starts_with(&expected), "{text}\n{error}");
    }
}

#[test]
fn entries_conflict_only_for_a_root_that_both_match() {
    let text = "[[roots]]\npath = '*'\nvar-files = ['a']\n\
                [[roots]]\npath = 'db'\nworkspaces = ['prod']\nvar-files = ['b']";
    let file = parsed(text).unwrap();
    file.settings(Path::new("infra/db"), "dev").unwrap();
    file.settings(Path::new("infra/web"), "prod").unwrap();
    let error = file.settings(Path::new("infra/db"), "prod").unwrap_err();
    let expected = "roots.toml:5: `var-files` contradicts the entry at roots.toml:2";
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn stack_name_is_expanded_for_each_root() {
    let file = parsed("roots = [{path = 'prod/*', stack = '{directory}-{workspace}'}]").unwrap();
    let stack = |parent: &str, directory: &str| {
        file.stack(&Path::new(parent).join(directory), directory, "eu")
    };
    assert_eq!(stack("infra/prod", "db").unwrap().as_deref(), Some("db-eu"));
    assert_eq!(stack("infra/test", "db").unwrap(), None);
    let error = stack("infra/prod", "my db").unwrap_err().to_string();
    assert!(
        error.contains("roots.toml:1: `stack` is not valid"),
        "{error}"
    );
}
