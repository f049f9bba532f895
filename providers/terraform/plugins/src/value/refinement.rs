//! Encodes and decodes refinements: facts about an unknown value, such as "not null" or a string
//! prefix. The encoding is a MessagePack map with integer keys.

use anneal_tf_value::{Bound, Refinement};
use rmp::{decode, encode};

use super::Malformed;
use super::decode::Reader;
use super::encode::{done, write_number};

/// The MessagePack extension type of an unknown value that has refinements: known facts such as
/// "not null".
pub(super) const EXTENSION: i8 = 12;
/// Maximum encoded size of an unknown value's refinements that providers accept.
const PAYLOAD_MAX_BYTES: usize = 1024;
/// A string that is unknown during planning can have a known prefix, such as `https://`. This is
/// the maximum length of that prefix when sent to a provider. Longer prefixes are shortened.
const PREFIX_MAX_BYTES: usize = 255;

const IS_NULL: u8 = 1;
const PREFIX: u8 = 2;
const MIN: u8 = 3;
const MAX: u8 = 4;
const MIN_LENGTH: u8 = 5;
const MAX_LENGTH: u8 = 6;

/// Encodes the known facts about an unknown value as the payload of a MessagePack extension.
/// Returns `None` if the value must be sent as a plain unknown, for example because no facts are
/// known.
pub(super) fn write(refinement: &Refinement) -> Result<Option<Vec<u8>>, Malformed> {
    let mut entries = Vec::new();
    let mut entry = |key: u8, write: &dyn Fn(&mut Vec<u8>) -> Result<(), Malformed>| {
        // Write the map key directly. All keys are below 128, and MessagePack encodes such an
        // integer as a single byte with that value.
        let mut out = vec![key];
        write(&mut out).map(|()| entries.push(out))
    };
    if refinement.not_null {
        entry(IS_NULL, &|out| done(encode::write_bool(out, false)))?;
    }
    if !refinement.prefix.is_empty() {
        let prefix = shortened(&refinement.prefix);
        entry(PREFIX, &|out| done(encode::write_str(out, &prefix)))?;
    }
    for (key, bound) in [(MIN, &refinement.min), (MAX, &refinement.max)] {
        let Some(bound) = bound else { continue };
        entry(key, &|out| {
            done(encode::write_array_len(out, 2))?;
            write_number(out, &bound.value)?;
            done(encode::write_bool(out, bound.inclusive))
        })?;
    }
    let min_length = Some(refinement.min_length).filter(|length| *length > 0);
    for (key, length) in [
        (MIN_LENGTH, min_length),
        (MAX_LENGTH, refinement.max_length),
    ] {
        let Some(Ok(length)) = length.map(i64::try_from) else {
            continue;
        };
        entry(key, &|out| done(encode::write_sint(out, length)))?;
    }
    if entries.is_empty() {
        return Ok(None);
    }
    let mut payload = Vec::new();
    done(encode::write_map_len(&mut payload, entries.len() as u32))?;
    payload.extend(entries.concat());
    Ok(Some(payload).filter(|payload| payload.len() <= PAYLOAD_MAX_BYTES))
}

fn shortened(prefix: &str) -> String {
    if prefix.len() <= PREFIX_MAX_BYTES {
        return prefix.to_owned();
    }
    let mut ends = (0..=PREFIX_MAX_BYTES).rev();
    Refinement::stable_prefix(ends.find_map(|end| prefix.get(..end)).unwrap_or_default())
}

/// Decodes the known facts (refinements) about an unknown value, stopping at the first unsupported
/// or invalid entry. Ignoring a refinement is safe, because the value merely becomes less precisely
/// known.
pub(super) fn read(payload: &[u8]) -> Refinement {
    let mut refinement = Refinement::default();
    let mut reader = Reader::new(payload);
    for _ in 0..decode::read_map_len(&mut reader.rest).unwrap_or(0) {
        if read_entry(&mut reader, &mut refinement).is_none() {
            break;
        }
    }
    refinement
}

fn read_entry(reader: &mut Reader<'_>, into: &mut Refinement) -> Option<()> {
    match decode::read_int(&mut reader.rest).ok()? {
        IS_NULL => into.not_null = !decode::read_bool(&mut reader.rest).ok()?,
        PREFIX => into.prefix = reader.text("a prefix").ok()?.to_owned(),
        MIN => into.min = Some(read_bound(reader)?),
        MAX => into.max = Some(read_bound(reader)?),
        MIN_LENGTH => into.min_length = decode::read_int(&mut reader.rest).ok()?,
        MAX_LENGTH => into.max_length = Some(decode::read_int(&mut reader.rest).ok()?),
        _ => return None,
    }
    Some(())
}

fn read_bound(reader: &mut Reader<'_>) -> Option<Bound> {
    let length = decode::read_array_len(&mut reader.rest).ok()?;
    let value = reader.number().ok().filter(|_| length == 2)?;
    let inclusive = decode::read_bool(&mut reader.rest).ok()?;
    Some(Bound { value, inclusive })
}
