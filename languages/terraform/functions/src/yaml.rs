//! `yamlencode` and `yamldecode`.

mod decode;
mod encode;
mod parse;
mod scalar;

use anneal_tf_value::Type;

use crate::function::{Function, Param};
use crate::output;

pub(crate) fn functions() -> Vec<Function> {
    let value = Param::any("value").allow_null().allow_dynamic();
    vec![
        Function::new("yamlencode", [value], Type::String, |call| {
            match &call.args[0] {
                value if value.is_wholly_known() => output::string(encode::encode(value)?),
                _ => Ok(call.unknown()),
            }
        })
        .nullable(),
        Function::new(
            "yamldecode",
            [Param::string("src")],
            Type::Dynamic,
            |call| decode::decode(call.string(0)?).map_err(|error| error.at(0)),
        )
        .nullable(),
    ]
}
