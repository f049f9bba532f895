//! Simulates provider credentials that expire. `rehearsal_login`, available as a data source and as
//! an ephemeral resource, issues a `token` based on the contents of `file`. A test makes the token
//! expire by changing that file.

use std::sync::{Mutex, PoisonError};

use anneal_terraform::schema::ProviderSchema;
use anneal_terraform::value::{Value, ValueExt as _};
use anneal_terraform::wire::{ConfigureRequest, DynamicValue};

use crate::objects::{set, text};
use crate::schemas::login_schema;

/// Prefix of every login token. The full format is `login:FILE:CONTENTS`.
const PREFIX: &str = "login:";

/// The provider's `token` argument.
static TOKEN: Mutex<String> = Mutex::new(String::new());

fn current_token(file: &str) -> String {
    let contents = std::fs::read_to_string(file).unwrap_or_default();
    format!("{PREFIX}{file}:{contents}")
}

/// Evaluates `rehearsal_login`, as a data source or an ephemeral resource. Returns `config` with
/// `token` set to the currently valid token.
pub(crate) fn log_in(config: Option<&DynamicValue>) -> Option<DynamicValue> {
    let ty = login_schema().block.implied_type();
    let mut login = Value::from_wire(config, &ty).ok()?;
    let token = current_token(text(&login, "file")?);
    set(&mut login, "token", Value::string(token));
    login.to_wire(&ty).ok()
}

pub(crate) fn remember_token(schemas: &ProviderSchema, request: &ConfigureRequest) {
    let ty = schemas.config.block.implied_type();
    let config = Value::from_wire(request.config.as_ref(), &ty).ok();
    let token = config.as_ref().and_then(|config| text(config, "token"));
    *TOKEN.lock().unwrap_or_else(PoisonError::into_inner) = token.unwrap_or_default().to_owned();
}

/// Fails if the provider is configured with an expired token. The error message includes the token,
/// to imitate some real providers.
pub(crate) fn check_token() -> Result<(), String> {
    let token = TOKEN.lock().unwrap_or_else(PoisonError::into_inner);
    match token.strip_prefix(PREFIX).and_then(|it| it.split_once(':')) {
        Some((file, _)) if *token != current_token(file) => Err(format!("{token} has expired")),
        _ => Ok(()),
    }
}
