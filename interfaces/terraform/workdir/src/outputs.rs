//! Formats the outputs of a stack as `terraform output` does.

use anneal_proto::v1::Output;
use anneal_terraform::state_file::StateFile;
use anneal_tf_eval::format_value;
use anneal_tf_value::{Data, Value, convert, json};

/// Reads the outputs of one of Terraform's state files.
pub fn of_state_file(bytes: &[u8]) -> Result<Vec<Output>, String> {
    let file = StateFile::read(bytes).map_err(|error| error.message)?;
    let outputs = file.outputs.into_iter().map(|(name, output)| Output {
        name,
        json: output.value.get().to_owned(),
        type_json: output.kind.to_string(),
        sensitive: output.sensitive,
        ..Output::default()
    });
    Ok(outputs.collect())
}

/// Returns whether a listing masks the output.
pub fn is_sensitive(output: &Output) -> bool {
    output.sensitive || output.hidden
}

/// Returns whether the output is null. Terraform treats such an output as absent.
pub fn is_null(output: &Output) -> bool {
    output.json == "null"
}

/// Formats a line `NAME = VALUE` for each output, with sensitive values masked.
pub fn listing(outputs: &[Output]) -> String {
    let line = |output: &Output| {
        let shown = match value(output) {
            _ if is_sensitive(output) => "<sensitive>".to_owned(),
            Ok(value) => format_value(&value),
            Err(_) => format!("<not available: {}>", output.error),
        };
        format!("{} = {shown}\n", output.name)
    };
    outputs.iter().filter(|it| !is_null(it)).map(line).collect()
}

/// Formats the value in the syntax of the language.
pub fn expression(output: &Output) -> Result<String, String> {
    value(output).map(|value| format_value(&value))
}

/// Formats a string, number or boolean without quotes.
pub fn raw(output: &Output) -> Result<String, String> {
    let value = value(output)?;
    match (value.as_str(), value.data()) {
        (Some(text), _) => Ok(text.to_owned()),
        (_, Data::Bool(_) | Data::Number(_)) => Ok(format_value(&value)),
        _ => Err(format!(
            "output {} is not a string, number or boolean, which -raw requires; use -json",
            output.name
        )),
    }
}

/// Formats the value as JSON.
pub fn json_value(output: &Output) -> Result<String, String> {
    value(output).map(|value| exact_json(output, &value))
}

/// Encodes a typed output from its `value`, because the API sends long numbers as strings.
fn exact_json(output: &Output, value: &Value) -> String {
    let typed = (!output.type_json.is_empty()).then(|| json::encode(value).ok());
    typed.flatten().unwrap_or_else(|| output.json.clone())
}

/// Formats a JSON object with the sensitivity, type and value of each output.
pub fn json_listing(outputs: &[Output]) -> Result<String, String> {
    let mut entries = Vec::new();
    for output in outputs.iter().filter(|it| !is_null(it)) {
        let mut name = String::new();
        json::write_string(&mut name, &output.name);
        let value = value(output)?;
        entries.push(format!(
            "\n  {name}: {{\n    \"sensitive\": {},\n    \"type\": {},\n    \"value\": {}\n  }}",
            is_sensitive(output),
            json::encode_type(value.ty()),
            exact_json(output, &value)
        ));
    }
    let end = if entries.is_empty() { "" } else { "\n" };
    Ok(format!("{{{}{end}}}", entries.join(",")))
}

fn value(output: &Output) -> Result<Value, String> {
    let name = &output.name;
    if !output.error.is_empty() {
        return Err(format!("output {name} has no value: {}", output.error));
    }
    let value = json::decode(&output.json);
    let value = value.map_err(|error| format!("output {name} is invalid: {error}"))?;
    // Convert the JSON to the output's Terraform type, if known. A stack created from a template
    // records no output types, so its arrays stay tuples and its maps stay objects.
    let ty = serde_json::from_str(&output.type_json).ok();
    let ty = ty.and_then(|ty| json::decode_type(&ty).ok());
    Ok(ty.and_then(|ty| convert(&value, &ty).ok()).unwrap_or(value))
}
