//! Checks that the protobuf descriptors bundled with the Python package are up to date.

use std::{env, fs, path::Path};

use prost::Message;
use prost_types::FileDescriptorSet;

const FILES: [&str; 2] = ["api.proto", "worker.proto"];

#[test]
fn python_descriptors_match_current_protocol() {
    let mut all = FileDescriptorSet::decode(anneal_proto::DESCRIPTORS).expect("descriptors");
    all.file.retain(|file| FILES.contains(&file.name()));
    for file in &mut all.file {
        file.source_code_info = None;
    }
    assert_eq!(all.file.len(), FILES.len());
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../python/src/anneal/wire.bin");
    let bytes = all.encode_to_vec();
    if env::var_os("BLESS").is_some() {
        fs::write(&path, &bytes).expect("failed to write wire.bin");
    }
    let bundled = fs::read(&path).expect("failed to read wire.bin");
    assert!(
        bundled == bytes,
        "python/src/anneal/wire.bin is out of date; run with BLESS=1 to regenerate it"
    );
}
