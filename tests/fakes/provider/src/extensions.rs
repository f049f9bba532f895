//! Features of the test provider that Terraform configurations can use but templates cannot:
//! provider functions, the `provider_meta` block and ephemeral resources.

use std::collections::BTreeMap;

use anneal_terraform::value::{Type, TypeExt as _, Value, ValueExt as _};
use anneal_terraform::wire::{
    CallFunctionRequest, CallFunctionResponse, DynamicValue, Function, FunctionError,
    FunctionParameter, FunctionReturn, OpenEphemeralResourceRequest, OpenEphemeralResourceResponse,
    RenewalTime,
};

use crate::fault::mode;
use crate::login;
use crate::objects::{set, text};
use crate::schemas::{LOGIN, meta_schema, token_schema};

/// Largest `count` that the function `repeat` accepts.
const REPEAT_MAX: usize = 100;

/// Returns the signatures of `repeat(text, count)` and `working_directory()`.
pub(crate) fn functions() -> BTreeMap<String, Function> {
    let json = |ty: Type| ty.to_json().to_string().into();
    let parameter = |name: &str, ty| FunctionParameter {
        name: name.to_owned(),
        r#type: json(ty),
        ..FunctionParameter::default()
    };
    let function = |parameters| Function {
        parameters,
        variadic_parameter: None,
        r#return: Some(FunctionReturn {
            r#type: json(Type::String),
        }),
    };
    let repeat = vec![
        parameter("text", Type::String),
        parameter("count", Type::Number),
    ];
    [
        ("repeat", function(repeat)),
        ("working_directory", function(Vec::new())),
    ]
    .map(|(name, function)| (name.to_owned(), function))
    .into()
}

pub(crate) fn call_function(request: &CallFunctionRequest) -> CallFunctionResponse {
    let result = match request.name.as_str() {
        "repeat" => repeat(&request.arguments),
        _ => std::env::current_dir()
            .ok()
            .map(|dir| dir.display().to_string()),
    };
    CallFunctionResponse {
        error: result.is_none().then(|| FunctionError {
            text: format!("must be a whole number from 0 to {REPEAT_MAX}"),
            function_argument: Some(1),
        }),
        result: result.and_then(|text| Value::string(text).to_wire(&Type::String).ok()),
    }
}

fn repeat(arguments: &[DynamicValue]) -> Option<String> {
    let text = Value::from_wire(arguments.first(), &Type::String).ok()?;
    let count = Value::from_wire(arguments.get(1), &Type::Number).ok()?;
    let count = count
        .as_number()?
        .to_usize()
        .filter(|count| *count <= REPEAT_MAX)?;
    Some(text.as_str()?.repeat(count))
}

/// Returns the default `comment` that a `provider_meta` block specifies.
pub(crate) fn default_comment(meta: Option<&DynamicValue>) -> Option<Value> {
    let meta = Value::from_wire(meta, &meta_schema().block.implied_type()).ok()?;
    text(&meta, "comment").map(Value::string)
}

/// Handles `OpenEphemeralResource` for `rehearsal_login` and `rehearsal_token`. The value of a
/// `rehearsal_token` is `token of NAME`.
pub(crate) fn open_token(request: &OpenEphemeralResourceRequest) -> OpenEphemeralResourceResponse {
    if request.type_name == LOGIN {
        return OpenEphemeralResourceResponse {
            result: login::log_in(request.config.as_ref()),
            ..OpenEphemeralResourceResponse::default()
        };
    }
    let ty = token_schema().block.implied_type();
    let result = Value::from_wire(request.config.as_ref(), &ty).and_then(|mut token| {
        let value = format!("token of {}", text(&token, "name").unwrap_or_default());
        set(&mut token, "value", Value::string(value));
        token.to_wire(&ty)
    });
    OpenEphemeralResourceResponse {
        result: result.ok(),
        renew_at: (mode() == "renew").then_some(RenewalTime { seconds: 0 }),
        ..OpenEphemeralResourceResponse::default()
    }
}
