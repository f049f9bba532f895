//! Compiles the protocol definitions without `protoc`, and writes the descriptor set for
//! reflection.

use std::{env, fs, path::PathBuf};

/// All protocol definition files, relative to `proto/`.
const FILES: &[&str] = &[
    "admission.proto",
    "api.proto",
    "backup.proto",
    "log.proto",
    "command.proto",
    "row.proto",
    "peer.proto",
    "programs.proto",
    "engine.proto",
    "secret.proto",
    "stored.proto",
    "namespace.proto",
    "review.proto",
    "webhook.proto",
    "sign_on.proto",
    "worker.proto",
];

/// Messages that need `Eq` and `Hash` added explicitly, because released clients rely on both
/// traits. Prost does not derive them for a message that contains a map or a list of messages.
const HASHABLE: [&str; 6] = [
    "CodedMessage",
    "Deposed",
    "Event",
    "ExplainReply",
    "Problem",
    "Reason",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for file in FILES {
        println!("cargo::rerun-if-changed=proto/{file}");
    }
    let descriptors = protox::compile(FILES, ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(
        out.join("anneal.bin"),
        prost::Message::encode_to_vec(&descriptors),
    )?;
    let mut builder = tonic_prost_build::configure()
        .bytes(".")
        .btree_map("arguments");
    for message in HASHABLE {
        builder = builder.message_attribute(format!(".anneal.v1.{message}"), "#[derive(Eq, Hash)]");
    }
    builder.compile_fds(descriptors)?;
    Ok(())
}
