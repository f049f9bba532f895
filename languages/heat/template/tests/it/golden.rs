//! Golden tests. Compiles each `golden/NAME.yaml`, with the optional `golden/NAME.env.yaml`, and
//! compares the result with `golden/NAME.out`. Set `BLESS=1` to update the expected files.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;
use std::sync::Arc;

use anneal_template::{
    Compiled, Files, Input, Limits, Problems, Reference, SourceText, compile, files_used,
    render_template,
};

fn files() -> Files {
    let text: Arc<[u8]> = Arc::from(&b"<p>%name%</p>\n"[..]);
    let blob: Arc<[u8]> = Arc::from(&b"\xff\xfe"[..]);
    let mut files = BTreeMap::from([
        ("page.html".to_owned(), text),
        ("blob.bin".to_owned(), blob),
    ]);
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/lib");
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        let content = Arc::from(std::fs::read(&path).unwrap());
        files.insert(format!("lib/{name}"), content);
    }
    files
}

fn compiled(
    name: &str,
    template: &str,
    environment: Option<(&str, &str)>,
) -> Result<Compiled, Problems> {
    let (catalog, files, limits) = (crate::catalog::catalog(), files(), Limits::default());
    let environments: Vec<SourceText<'_>> = environment
        .iter()
        .map(|(name, text)| SourceText { name, text })
        .collect();
    compile(&Input {
        stack_name: "shop",
        namespace: "default",
        template: SourceText {
            name,
            text: template,
        },
        environments: &environments,
        parameters: &BTreeMap::new(),
        files: &files,
        previous: None,
        delegated: None,
        catalog: &catalog,
        limits: &limits,
        uuid_tag: None,
    })
}

fn reference(reference: &Reference) -> String {
    match &reference.attribute {
        Some(attribute) => format!("{}.{attribute}", reference.resource),
        None => reference.resource.clone(),
    }
}

fn listed(names: impl IntoIterator<Item = String>) -> String {
    names.into_iter().collect::<Vec<_>>().join(", ")
}

fn described(compiled: &Compiled) -> String {
    let mut out = String::new();
    for (name, value) in &compiled.parameters {
        let hidden = if value.hidden { " hidden" } else { "" };
        let given = if value.given { " given" } else { "" };
        writeln!(out, "parameter {name} = {}{hidden}{given}", value.value).unwrap();
    }
    for resource in &compiled.resources {
        let fragment = &resource.fragment;
        match &resource.definition {
            None => {
                let label = if fragment.nests {
                    "stands for others"
                } else {
                    "left out"
                };
                writeln!(out, "{}: {label}", resource.name).unwrap();
            }
            Some(definition) => {
                writeln!(
                    out,
                    "{}: {}",
                    resource.name,
                    String::from_utf8_lossy(&definition.body)
                )
                .unwrap();
                if !definition.references.is_empty() {
                    writeln!(
                        out,
                        "  refers to {}",
                        listed(definition.references.iter().map(reference))
                    )
                    .unwrap();
                }
                if !definition.depends_on.is_empty() {
                    writeln!(
                        out,
                        "  depends on {}",
                        listed(definition.depends_on.clone())
                    )
                    .unwrap();
                }
                if *definition.meta != anneal_template::Meta::default() {
                    writeln!(out, "  {:?}", definition.meta).unwrap();
                }
            }
        }
        if !fragment.metadata.is_empty() {
            let metadata = String::from_utf8_lossy(&fragment.metadata);
            writeln!(out, "  metadata {metadata}").unwrap();
        }
        if !fragment.parameters.is_empty() {
            writeln!(
                out,
                "  uses parameters {}",
                listed(fragment.parameters.clone())
            )
            .unwrap();
        }
        if !fragment.files.is_empty() {
            writeln!(
                out,
                "  uses files {}",
                listed(fragment.files.iter().map(|file| file.path.clone()))
            )
            .unwrap();
        }
    }
    for output in &compiled.outputs {
        writeln!(
            out,
            "output {}: {}",
            output.name,
            String::from_utf8_lossy(&output.body)
        )
        .unwrap();
        if !output.references.is_empty() {
            writeln!(
                out,
                "  refers to {}",
                listed(output.references.iter().map(reference))
            )
            .unwrap();
        }
    }
    for (old, new) in &compiled.moved {
        writeln!(out, "{new} has what was made for {old}").unwrap();
    }
    for warning in &compiled.warnings {
        writeln!(out, "{warning}").unwrap();
    }
    out
}

/// Checks that rendering and recompiling the stored template gives the same result.
fn check_round_trip(name: &str, first: &Compiled) {
    let mut fragments: Vec<(&str, &str)> = first
        .resources
        .iter()
        .map(|r| (r.name.as_str(), r.fragment.text.as_str()))
        .collect();
    fragments.sort_unstable();
    let text = render_template(&first.head.text, fragments).unwrap();
    let given = first
        .parameters
        .iter()
        .filter(|(_, value)| value.given)
        .map(|(name, value)| (name.clone(), value.value.clone()));
    let (catalog, files, limits) = (crate::catalog::catalog(), files(), Limits::default());
    let second = compile(&Input {
        stack_name: "shop",
        namespace: "default",
        template: SourceText {
            name: "again",
            text: &text,
        },
        environments: &[SourceText {
            name: "environment",
            text: &first.environment,
        }],
        parameters: &given.collect(),
        files: &files,
        previous: Some(&first.parameters),
        delegated: None,
        catalog: &catalog,
        limits: &limits,
        uuid_tag: None,
    });
    let mut second = second.unwrap_or_else(|problems| {
        panic!("failed to compile the rendered {name}: {problems}\n{text}")
    });
    let mut first = first.clone();
    first.warnings.clear();
    second.warnings.clear();
    // `written` holds the original source of a legacy template. Exclude the field from the
    // comparison: rendering always produces HOT, so the recompiled template lacks that source.
    first.head.written.clear();
    assert_eq!(first, second, "{name}:\n{text}");
}

#[test]
fn output_matches_golden_files() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let bless = std::env::var_os("BLESS").is_some();
    let mut names: Vec<String> = std::fs::read_dir(&directory)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.ends_with(".yaml") && !name.ends_with(".env.yaml"))
        .collect();
    names.sort();
    let mut different = Vec::new();
    for file_name in &names {
        let name = file_name.strip_suffix(".yaml").unwrap();
        let template = std::fs::read_to_string(directory.join(file_name)).unwrap();
        let environment_name = format!("{name}.env.yaml");
        let environment = std::fs::read_to_string(directory.join(&environment_name)).ok();
        let environment = environment
            .as_ref()
            .map(|text| (environment_name.as_str(), text.as_str()));
        let outcome = match compiled(file_name, &template, environment) {
            Ok(compiled) => {
                check_round_trip(name, &compiled);
                described(&compiled)
            }
            Err(problems) => problems.to_string(),
        };
        let path = directory.join(format!("{name}.out"));
        if bless {
            std::fs::write(&path, &outcome).unwrap();
        } else if std::fs::read_to_string(&path).unwrap_or_default() != outcome {
            different.push(format!("--- {name}\n{outcome}"));
        }
    }
    assert!(
        different.is_empty(),
        "output differs from the golden files:\n{}",
        different.join("\n")
    );
    assert!(names.len() > 5);
}

#[test]
fn files_used_does_not_require_a_valid_template() {
    let text = "resources:\n  a: {properties: {x: {get_file: page.html}}}\n";
    let used = files_used(SourceText { name: "t", text }, &Limits::default()).unwrap();
    assert_eq!(used[0].path, "page.html");
}
