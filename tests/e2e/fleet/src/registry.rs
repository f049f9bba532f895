//! A provider registry on loopback, which serves the test provider as a signed package.

use std::{
    collections::BTreeMap,
    fs,
    io::{Cursor, Write as _},
    path::Path,
    sync::Arc,
};

use axum::{
    Router,
    body::Bytes,
    http::{StatusCode, Uri},
};
use ring::digest::{SHA256, digest};
use serde_json::json;
use tokio::{net::TcpListener, runtime::Runtime};
use zip::{CompressionMethod, ZipWriter, write::SimpleFileOptions};

use crate::signing::Signer;

/// The address of the test provider. The CLI configuration maps its reserved host name to loopback.
pub const PROVIDER: &str = "registry.test/acme/rehearsal";
const HOST: &str = "registry.test";
const VERSION: &str = "1.0.0";

/// Serves `program` for as long as `runtime` exists. Returns a CLI configuration that installs
/// providers only from this registry, and HashiCorp's providers from the directory `mirror`.
pub(crate) fn start(runtime: &Runtime, program: &Path, mirror: Option<&Path>) -> String {
    let pages = Arc::new(pages(package(program)));
    let router = Router::new().fallback(move |uri: Uri| {
        let page = pages.get(uri.path()).cloned();
        async move { page.ok_or(StatusCode::NOT_FOUND) }
    });
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"));
    let listener = listener.expect("a free port");
    let address = listener.local_addr().expect("an address");
    runtime.spawn(async move { axum::serve(listener, router).await });
    let mirror = mirror.map_or_else(String::new, |path| {
        format!("filesystem_mirror {{\n path = {path:?}\n include = [\"hashicorp/*\"]\n}}")
    });
    format!(
        r#"host "{HOST}" {{
  services = {{ "providers.v1" = "http://{address}/v1/" }}
}}
provider_installation {{
  {mirror}
  direct {{ include = ["{HOST}/*/*"] }}
}}
"#
    )
}

/// Packs the program with further files, as real providers are packed.
fn package(program: &Path) -> Vec<u8> {
    let program = fs::read(program).expect("the test provider is built");
    let name = format!("terraform-provider-rehearsal_v{VERSION}");
    let files = [
        ("CHANGELOG.md", 0o644, &b"The first release.\n"[..]),
        ("LICENSE", 0o644, b"Apache-2.0\n"),
        (&name, 0o755, &program),
    ];
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    // An unoptimized build would need many seconds to compress the program.
    let options = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
    for (name, mode, content) in files {
        let started = archive.start_file(name, options.unix_permissions(mode));
        started.expect("the name is valid");
        archive.write_all(content).expect("memory is writable");
    }
    archive.finish().expect("memory is writable").into_inner()
}

/// Returns the documents of the registry protocol, by path.
fn pages(package: Vec<u8>) -> BTreeMap<String, Bytes> {
    let arch = match std::env::consts::ARCH {
        "aarch64" => "arm64",
        _ => "amd64",
    };
    let filename = format!("terraform-provider-rehearsal_{VERSION}_linux_{arch}.zip");
    let sha256 = digest(&SHA256, &package);
    let sha256 = String::from_iter(sha256.as_ref().iter().map(|byte| format!("{byte:02x}")));
    let sums = format!("{sha256}  {filename}\n");
    let signer = Signer::new();
    let versions = json!({"versions": [{
        "version": VERSION,
        "protocols": ["5.0"],
        "platforms": [{"os": "linux", "arch": arch}],
    }]});
    let download = json!({
        "filename": filename,
        "download_url": "/package.zip",
        "shasum": sha256,
        "shasums_url": "/SHA256SUMS",
        "shasums_signature_url": "/SHA256SUMS.sig",
        "signing_keys": {"gpg_public_keys": [{"ascii_armor": signer.public_key()}]},
    });
    let download_path = format!("/v1/acme/rehearsal/{VERSION}/download/linux/{arch}");
    let pages: [(&str, Bytes); 5] = [
        ("/v1/acme/rehearsal/versions", versions.to_string().into()),
        (&download_path, download.to_string().into()),
        ("/SHA256SUMS.sig", signer.sign(sums.as_bytes()).into()),
        ("/SHA256SUMS", sums.into()),
        ("/package.zip", package.into()),
    ];
    pages.map(|(path, page)| (path.to_owned(), page)).into()
}
