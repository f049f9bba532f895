//! Base64, URL and character set encodings.

mod charset;

use anneal_tf_value::Type;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::bytes::{from_base64, to_base64, to_utf8};
use crate::error::{Error, Result};
use crate::function::{Function, Param};
use crate::gzip;
use crate::output::{self, string_function};
use charset::Charset;

/// The bytes that `urlencode` escapes. A space becomes `+` instead.
const QUERY_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b' ');

pub(crate) fn functions() -> Vec<Function> {
    vec![
        string_function("base64encode", "str", |text| Ok(to_base64(text.as_bytes()))),
        decoder("base64decode", Ok),
        string_function("base64gzip", "str", |text| {
            Ok(to_base64(&gzip::compress(text.as_bytes())?))
        }),
        decoder("base64gunzip", |bytes| gzip::decompress(&bytes)),
        string_function("urlencode", "str", |text| {
            Ok(utf8_percent_encode(text, QUERY_ESCAPES)
                .to_string()
                .replace(' ', "+"))
        }),
        string_function("urldecode", "str", url_decode),
        transcoder("textencodebase64", "string", |text, charset| {
            let bytes = charset.encode(text);
            let bytes =
                bytes.ok_or_else(|| Error::new("the encoding cannot represent all characters"))?;
            Ok(to_base64(&bytes))
        }),
        transcoder("textdecodebase64", "source", |text, charset| {
            let text = charset.decode(&from_base64(text)?);
            text.ok_or_else(|| Error::new("the bytes are not valid in this encoding"))
        }),
    ]
}

fn decoder(name: &'static str, unpack: fn(Vec<u8>) -> Result<Vec<u8>>) -> Function {
    string_function(name, "str", move |text| {
        to_utf8(unpack(from_base64(text)?)?)
    })
    .unmarked_if_unknown()
}

fn transcoder(
    name: &'static str,
    param: &'static str,
    transcode: fn(&str, Charset) -> Result<String>,
) -> Function {
    let params = [Param::string(param), Param::string("encoding")];
    Function::new(name, params, Type::String, move |call| {
        let (text, label) = (call.string(0)?, call.string(1)?);
        let charset = Charset::named(label).ok_or_else(|| {
            let label = output::quote(label);
            Error::argument(
                1,
                format!("the encoding {label} is not supported; use an IANA name such as UTF-16LE"),
            )
        })?;
        output::charge_parsing(text.len())?;
        output::string(transcode(text, charset).map_err(|error| error.at(0))?)
    })
}

fn url_decode(text: &str) -> Result<String> {
    let is_escape = |after: &str| after.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return Err(Error::new("two hexadecimal digits must follow each `%`"));
    }
    to_utf8(percent_decode_str(&text.replace('+', " ")).collect())
}
