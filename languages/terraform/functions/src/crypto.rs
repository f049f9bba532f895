//! Hashes of strings and files, `bcrypt`, `rsadecrypt` and UUIDs.

mod rsa;

use anneal_budget as budget;
use anneal_tf_value::{Type, Value};
use md5::Md5;
use sha1::Sha1;
use sha2::{Digest, Sha256, Sha512};
use uuid::{Builder, Uuid};

use crate::bytes::{from_base64, to_base64, to_hex, to_utf8};
use crate::call::Call;
use crate::error::{Error, Result};
use crate::files;
use crate::function::{Function, Param};
use crate::output::{self, string_function};

const DEFAULT_BCRYPT_COST: u32 = 10;
const MAX_BCRYPT_BYTES: usize = 72;
/// Cost of a single bcrypt round, in steps of the evaluation budget. A hash takes `2^cost` rounds.
const STEPS_PER_BCRYPT_ROUND: usize = 600;

type Hash = fn(&[u8]) -> String;

/// The hash functions, as `(name of the string variant, name of the file variant, hash)`.
const HASHES: [(&str, &str, Hash); 6] = [
    ("md5", "filemd5", |bytes| to_hex(&Md5::digest(bytes))),
    ("sha1", "filesha1", |bytes| to_hex(&Sha1::digest(bytes))),
    ("sha256", "filesha256", |bytes| {
        to_hex(&Sha256::digest(bytes))
    }),
    ("sha512", "filesha512", |bytes| {
        to_hex(&Sha512::digest(bytes))
    }),
    ("base64sha256", "filebase64sha256", |bytes| {
        to_base64(&Sha256::digest(bytes))
    }),
    ("base64sha512", "filebase64sha512", |bytes| {
        to_base64(&Sha512::digest(bytes))
    }),
];

pub(crate) fn functions() -> Vec<Function> {
    let text = Param::string;
    let mut functions = vec![
        Function::new("bcrypt", [text("str")], Type::String, bcrypt)
            .variadic(Param::number("cost")),
        Function::new(
            "rsadecrypt",
            [text("ciphertext"), text("privatekey")],
            Type::String,
            rsa_decrypt,
        ),
        Function::new("uuid", [], Type::String, |call| {
            Ok(call.host.random_bytes().map_or_else(
                || call.unknown(),
                |bytes| Uuid::from_bytes(bytes).to_string().into(),
            ))
        }),
        Function::new(
            "uuidv5",
            [text("namespace"), text("name")],
            Type::String,
            uuid_v5,
        ),
    ];
    for (name, file_name, hash) in HASHES {
        functions.push(string_function(name, "str", move |text| {
            Ok(hash(text.as_bytes()))
        }));
        functions.push(Function::new(
            file_name,
            [text("path")],
            Type::String,
            move |call| Ok(hash(&files::read_bytes(call.host, call.string(0)?)?).into()),
        ));
    }
    functions
}

fn bcrypt(call: &Call<'_>) -> Result<Value> {
    let Some(salt) = call.host.random_bytes() else {
        return Ok(call.unknown());
    };
    let cost = match call.args.len() {
        1 => DEFAULT_BCRYPT_COST,
        2 => match call.integer(1)? {
            ..4 => DEFAULT_BCRYPT_COST,
            cost @ 4..=31 => cost as u32,
            _ => return Err(Error::argument(1, "the cost must be at most 31")),
        },
        _ => return Err(Error::argument(2, "only a single cost is allowed")),
    };
    let password = call.string(0)?;
    if password.len() > MAX_BCRYPT_BYTES {
        return Err(Error::argument(
            0,
            "the string must be at most 72 bytes long",
        ));
    }
    budget::spend(STEPS_PER_BCRYPT_ROUND.saturating_mul(1 << cost))?;
    let hash = bcrypt::hash_with_salt(password, cost, salt)
        .map_err(|_| Error::new("the string cannot be hashed"))?;
    Ok(hash.format_for_version(bcrypt::Version::TwoA).into())
}

fn rsa_decrypt(call: &Call<'_>) -> Result<Value> {
    let ciphertext = from_base64(call.string(0)?).map_err(|error| error.at(0))?;
    let key = rsa::PrivateKey::from_pem(call.string(1)?).map_err(|error| error.at(1))?;
    output::string(to_utf8(key.decrypt(&ciphertext)?)?)
}

fn uuid_v5(call: &Call<'_>) -> Result<Value> {
    let namespace = match call.string(0)? {
        "dns" => Uuid::NAMESPACE_DNS,
        "url" => Uuid::NAMESPACE_URL,
        "oid" => Uuid::NAMESPACE_OID,
        "x500" => Uuid::NAMESPACE_X500,
        other => Uuid::try_parse(other).map_err(|_| {
            Error::argument(
                0,
                "the namespace must be `dns`, `url`, `oid`, `x500` or a UUID",
            )
        })?,
    };
    let digest = Sha1::new()
        .chain_update(namespace.as_bytes())
        .chain_update(call.string(1)?)
        .finalize();
    let bytes = std::array::from_fn(|index| digest[index]);
    Ok(Builder::from_sha1_bytes(bytes)
        .into_uuid()
        .to_string()
        .into())
}
