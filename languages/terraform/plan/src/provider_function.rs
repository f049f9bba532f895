//! Calls of the functions that providers define.

use anneal_tf_eval::{ProviderCallError, ProviderFunction};
use anneal_tf_functions::{Error, ErrorKind};
use anneal_tf_modules::Module;
use anneal_tf_syntax::Diagnostic;
use anneal_tf_value::schema::FunctionSchema;
use anneal_tf_value::{Marks, Value, convert};

use crate::builtin::WithBuiltin;
use crate::catalog::unavailable;
use crate::providers::Providers;

/// Calls a function of a provider that `module` requires, or of the built-in provider. The result
/// inherits the marks, such as sensitivity, of all arguments.
pub fn call_provider_function(
    providers: &dyn Providers,
    module: &Module,
    function: ProviderFunction<'_>,
    arguments: &[Value],
) -> Result<Value, ProviderCallError> {
    let ProviderFunction { provider, name, .. } = function;
    let missing = |summary: String| ProviderCallError::Unavailable(Diagnostic::error(summary));
    let required = module.required_providers.get(provider).ok_or_else(|| {
        missing(format!(
            "provider `{provider}` is not listed in `required_providers`"
        ))
    })?;
    let (providers, address) = (WithBuiltin(providers), &required.address);
    let schema = (providers.function_schema(address, name))
        .map_err(|reason| ProviderCallError::Unavailable(unavailable(address, reason)))?
        .ok_or_else(|| missing(format!("provider `{provider}` has no function `{name}`")))?;
    let marks = (arguments.iter()).fold(Marks::NONE, |all, it| all | it.deep_marks());
    let result = match prepare(&schema, arguments).map_err(ProviderCallError::Failed)? {
        Some(arguments) => providers.call_function(address, name, &arguments),
        None => Ok(Value::unknown(schema.returns.clone())),
    };
    result
        .map(|value| value.with_marks(marks))
        .map_err(|reason| {
            ProviderCallError::Failed(if marks.is_empty() {
                Error::new(reason)
            } else {
                Error::new("the reason is hidden because an argument is sensitive")
            })
        })
}

/// Converts the arguments of a provider function to the parameter types, and strips marks such as
/// sensitivity. Returns `None` if an unknown argument makes the result unknown.
fn prepare(schema: &FunctionSchema, arguments: &[Value]) -> Result<Option<Vec<Value>>, Error> {
    let wrong_count = || Error {
        kind: ErrorKind::Arity,
        message: format!("takes {} arguments", schema.parameters.len()).into(),
    };
    if arguments.len() < schema.parameters.len() {
        return Err(wrong_count());
    }
    let mut prepared = Vec::new();
    let mut is_known = true;
    for (position, argument) in arguments.iter().enumerate() {
        let parameter = schema.parameter(position).ok_or_else(wrong_count)?;
        let value = convert(argument, &parameter.ty)
            .map_err(|reason| Error::argument(position, reason.to_string()))?;
        if value.is_null() && !parameter.allow_null {
            return Err(Error::argument(position, "the value must not be null"));
        }
        is_known &= value.is_wholly_known() || parameter.allow_unknown;
        prepared.push(value.unmark_deep().0);
    }
    Ok(is_known.then_some(prepared))
}
