//! Messages that describe and call provider functions.

use bytes::Bytes;
use prost::Message;

use super::DynamicValue;

/// The signature of a provider function.
#[derive(Clone, PartialEq, Message)]
pub struct Function {
    #[prost(message, repeated, tag = "1")]
    pub parameters: Vec<FunctionParameter>,
    #[prost(message, optional, tag = "2")]
    pub variadic_parameter: Option<FunctionParameter>,
    #[prost(message, optional, tag = "3")]
    pub r#return: Option<FunctionReturn>,
}

/// A parameter of a provider-defined [`Function`]. The `type` field holds the parameter's Terraform
/// type, encoded as JSON.
#[derive(Clone, PartialEq, Message)]
pub struct FunctionParameter {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub r#type: Bytes,
    #[prost(bool, tag = "3")]
    pub allow_null_value: bool,
    #[prost(bool, tag = "4")]
    pub allow_unknown_values: bool,
}

/// The JSON-encoded result type of a [`Function`].
#[derive(Clone, PartialEq, Message)]
pub struct FunctionReturn {
    #[prost(bytes = "bytes", tag = "1")]
    pub r#type: Bytes,
}

/// A request to call a function. Each argument is encoded with the type of its parameter.
#[derive(Clone, PartialEq, Message)]
pub struct CallFunctionRequest {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub arguments: Vec<DynamicValue>,
}

/// The response to a [`CallFunctionRequest`].
#[derive(Clone, PartialEq, Message)]
pub struct CallFunctionResponse {
    #[prost(message, optional, tag = "1")]
    pub result: Option<DynamicValue>,
    #[prost(message, optional, tag = "2")]
    pub error: Option<FunctionError>,
}

/// A failed function call, with the position of the offending argument if the provider names one.
#[derive(Clone, PartialEq, Message)]
pub struct FunctionError {
    #[prost(string, tag = "1")]
    pub text: String,
    #[prost(int64, optional, tag = "2")]
    pub function_argument: Option<i64>,
}
