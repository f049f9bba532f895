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

/// The unary methods that released services of `anneal.v1` have gained, by server trait. Each
/// method gets a default body, so that existing implementations of the trait still compile.
///
/// Tonic's `generate_default_stubs` would also remove the traits' associated stream types.
const ADDED_METHODS: &[(&str, &str)] = &[
    ("Cluster", "cancel_plan"),
    ("Cluster", "configure"),
    ("Cluster", "plans"),
    ("Cluster", "preview_forget_host"),
    ("Namespaces", "end_reads"),
    ("Resources", "check_id"),
    ("Resources", "find"),
    ("Secrets", "set_many"),
    ("Stacks", "compare_inputs"),
    ("Stacks", "find_stored_files"),
    ("Stacks", "generated_files"),
    ("Stacks", "provider_logs"),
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

    let generated = out.join("anneal.v1.rs");
    let mut code = fs::read_to_string(&generated)?;
    for (service, method) in ADDED_METHODS {
        let end = declaration_end(&code, service, method)
            .ok_or_else(|| format!("the generated code does not declare `{service}::{method}`"))?;
        let status = format!("tonic::Status::unimplemented(\"{method} is not implemented\")");
        code.replace_range(end..=end, &format!(" {{ drop(request); Err({status}) }}"));
    }
    fs::write(generated, code)?;
    Ok(())
}

/// Returns the offset of the semicolon that ends a method's declaration in a server trait.
fn declaration_end(code: &str, service: &str, method: &str) -> Option<usize> {
    let find_from = |start: usize, text: &str| Some(start + code[start..].find(text)?);
    let service_start = find_from(0, &format!("pub trait {service}:"))?;
    let service_end = find_from(service_start, &format!("pub struct {service}Server"))?;
    let method_start = find_from(service_start, &format!("async fn {method}("))?;
    find_from(method_start, ";").filter(|end| *end < service_end)
}
