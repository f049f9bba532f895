//! Generates the reference page for the built-in resource types.

use serde_json::Value;

use super::{assert_reference_page, stdout_of, table};

fn json_of(arguments: &[&str]) -> Value {
    serde_json::from_str(&stdout_of(&[arguments, &["-o", "json"]].concat())).unwrap()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns a table row for each property, followed by the rows of its nested properties.
fn property_rows(properties: &Value, prefix: &str) -> Vec<[String; 4]> {
    let mut rows = Vec::new();
    for property in items(properties) {
        let name = format!("{prefix}{}", text(&property["name"]));
        let constraints = items(&property["constraints"]).iter();
        let allowed = constraints.flat_map(|it| items(&it["allowed_values"]));
        let allowed = Vec::from_iter(allowed.map(|value| format!("`{value}`")));
        let notes = [
            (property["required"] == true, "required".to_owned()),
            (!allowed.is_empty(), format!("one of {}", allowed.join(" "))),
            (
                !property["default"].is_null(),
                format!("default `{}`", property["default"]),
            ),
            (property["secret"] == true, "secret".to_owned()),
            (
                prefix.is_empty() && property["update"] == "replace",
                "forces replacement".to_owned(),
            ),
            (
                prefix.is_empty() && property["update"] == "depends",
                "may force replacement".to_owned(),
            ),
            (!property["refused"].is_null(), "not supported".to_owned()),
        ];
        let notes = notes
            .into_iter()
            .filter_map(|(applies, note)| applies.then_some(note));
        let kinds: Vec<_> = items(&property["kinds"]).iter().map(text).collect();
        rows.push([
            format!("`{name}`"),
            kinds.join(" or "),
            notes.collect::<Vec<_>>().join(", "),
            text(&property["description"]),
        ]);
        for nested in property["nested"]
            .as_object()
            .into_iter()
            .flat_map(|it| it.values())
        {
            if nested[0].is_object() {
                rows.extend(property_rows(nested, &format!("{name}.")));
            }
        }
    }
    rows
}

fn type_section(name: &str) -> String {
    let schema = json_of(&["provider", "schema", name]);
    let mut section = format!("\n## {name}\n\n{}\n", text(&schema["description"]));
    section += if schema["stateful"] == true {
        "\n[Stateful](../concepts/consent.md#stateful-objects): yes.\n"
    } else {
        "\nStateful: no.\n"
    };
    let properties = property_rows(&schema["properties"], "");
    if !properties.is_empty() {
        section += "\n";
        section += &table(["Property", "Type", "Notes", "Description"], properties);
    }
    let attributes = items(&schema["attributes"]);
    if !attributes.is_empty() {
        let rows = attributes.iter().map(|attribute| {
            let name = format!("`{}`", text(&attribute["name"]));
            [
                name,
                text(&attribute["kind"]),
                text(&attribute["description"]),
            ]
        });
        section += "\n";
        section += &table(["Attribute", "Type", "Description"], rows);
    }
    section
}

#[test]
fn resource_type_reference_is_current() {
    let mut page = "# Resource types\n\nThese types are built in. `anneal provider schema TYPE` \
                    also shows ranges and lengths.\n\
                    [Terraform providers](../guides/terraform-providers.md) and \
                    [Python steps](../guides/python-steps.md)\nadd more types.\n"
        .to_owned();
    for entry in items(&json_of(&["provider", "list"])) {
        page += &type_section(&text(&entry["type"]));
    }
    assert!(page.contains("## Anneal::Http\n"));
    assert_reference_page("resource-types.md", &page);
}
