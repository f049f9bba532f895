//! Proptest strategies for corrupted input, such as arbitrary process output or a damaged file.

use proptest::prelude::*;

/// Generates either `sample` with a few bytes changed, inserted or truncated, or entirely random
/// bytes.
pub(crate) fn corrupted(sample: Vec<u8>) -> impl Strategy<Value = Vec<u8>> {
    let mutation = (any::<usize>(), any::<u8>(), 0_usize..6);
    let mutated = prop::collection::vec(mutation, 0..4).prop_map(move |mutations| {
        mutations
            .iter()
            .fold(sample.clone(), |mut bytes, mutation| {
                let (at, byte, kind) = *mutation;
                let at = at % (bytes.len() + 1);
                match kind {
                    0 => bytes.truncate(at),
                    1 => bytes.insert(at, byte),
                    2 => bytes.splice(at..at, *b"9999999999").for_each(drop),
                    3 => bytes.splice(at..at, *b"[{\"").for_each(drop),
                    _ if at < bytes.len() => bytes[at] = byte,
                    _ => {}
                }
                bytes
            })
    });
    prop_oneof![
        1 => prop::collection::vec(any::<u8>(), 0..200),
        4 => mutated,
    ]
}
