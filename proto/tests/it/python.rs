//! The Python package speaks by descriptors of its own, which have to be those of today.

use std::{env, fs, path::Path};

use prost::Message;
use prost_types::FileDescriptorSet;

const FILES: [&str; 2] = ["api.proto", "worker.proto"];

#[test]
fn python_speaks_the_protocol_of_today() {
    let mut all = FileDescriptorSet::decode(anneal_proto::DESCRIPTORS).expect("descriptors");
    all.file.retain(|file| FILES.contains(&file.name()));
    for file in &mut all.file {
        file.source_code_info = None;
    }
    assert_eq!(all.file.len(), FILES.len());
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../python/src/anneal/wire.bin");
    let bytes = all.encode_to_vec();
    if env::var_os("BLESS").is_some() {
        fs::write(&path, &bytes).expect("it can be written");
    }
    let there = fs::read(&path).expect("the package has descriptors");
    assert!(
        there == bytes,
        "python/src/anneal/wire.bin is old: BLESS=1 writes it anew"
    );
}
