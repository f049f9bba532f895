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
    "files.proto",
    "programs.proto",
    "engine.proto",
    "issued_credentials.proto",
    "issuer.proto",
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
const HASHABLE: &[&str] = &[
    ".anneal.log.v1.LaterEvent",
    ".anneal.v1.CodedMessage",
    ".anneal.v1.Deposed",
    ".anneal.v1.Event",
    ".anneal.v1.ExplainReply",
    ".anneal.v1.NamespaceInfo",
    ".anneal.v1.PreviewResource",
    ".anneal.v1.Problem",
    ".anneal.v1.Reason",
    ".anneal.v1.RecordedPlan",
    ".anneal.v1.Review",
    ".anneal.v1.Revision",
];

/// Enums that can gain values without breaking a `match` in a client. Marking a released enum is
/// itself a breaking change, so list an enum before its first release.
const NON_EXHAUSTIVE: &[&str] = &[
    ".anneal.log.v1.HostCommand.kind",
    ".anneal.log.v1.LostCreateFinding",
    ".anneal.log.v1.RecordedStatus",
    ".anneal.log.v1.TemplateSender",
    ".anneal.v1.CheckIdReply.result",
    ".anneal.v1.CheckOutcome",
    ".anneal.v1.ClusterCredentials",
    ".anneal.v1.InventoryEntry.Kind",
    ".anneal.v1.PlanDocument.Kind",
    ".anneal.v1.Publishing.Mode",
    ".anneal.v1.SetVariable.Source",
    ".anneal.v1.StateEdit.Kind",
    ".anneal.v1.WebhookEvent",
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
        .btree_map("arguments")
        // These messages hold credentials. `crate::passed` implements `Debug` without the values.
        .skip_debug([
            ".anneal.v1.PassedFile",
            ".anneal.v1.PassedVariable",
            ".anneal.v1.StoredIssuerKey",
        ]);
    for message in HASHABLE {
        builder = builder.message_attribute(message, "#[derive(Eq, Hash)]");
    }
    for name in NON_EXHAUSTIVE {
        builder = builder.enum_attribute(name, "#[non_exhaustive]");
    }
    builder.compile_fds(descriptors)?;
    Ok(())
}
