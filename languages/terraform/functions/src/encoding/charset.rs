//! Looks up character sets by their IANA names.
//!
//! `encoding_rs` follows the web's encoding standard, which differs from IANA in two ways. Some
//! distinct character sets are treated as the same, and unassigned bytes in single-byte code pages
//! become control characters. This module handles both differences.

use encoding_rs::Encoding;

/// Character set names that mean the same in `encoding_rs` as in the IANA registry. An entry that
/// ends in a dash matches every name with that prefix.
const WEB_NAMES: [&str; 21] = [
    "iso-8859-",
    "iso_8859-",
    "latin2",
    "latin3",
    "latin4",
    "latin6",
    "windows-",
    "koi8-r",
    "koi8-u",
    "ibm866",
    "cp866",
    "macintosh",
    "shift_jis",
    "ms_kanji",
    "euc-jp",
    "iso-2022-jp",
    "euc-kr",
    "gbk",
    "gb18030",
    "big5",
    "utf-8",
];

#[derive(Clone, Copy)]
pub(super) enum Charset {
    /// A single-byte encoding in which byte N is Unicode code point N, such as ASCII or Latin-1.
    /// The field is the highest valid byte.
    Direct(u8),
    /// UTF-16 with a byte order mark. The default order is big-endian.
    Utf16,
    Utf16Be,
    Utf16Le,
    Web(&'static Encoding),
}

impl Charset {
    pub(super) fn named(label: &str) -> Option<Self> {
        let label = label.trim().to_ascii_lowercase();
        let is_listed =
            |name: &&str| label == *name || (name.ends_with('-') && label.starts_with(name));
        match label.as_str() {
            "us-ascii" | "us" | "iso646-us" | "ansi_x3.4-1968" | "csascii" => {
                Some(Self::Direct(0x7f))
            }
            "iso-8859-1" | "iso_8859-1" | "iso_8859-1:1987" | "latin1" | "l1" | "ibm819"
            | "cp819" => Some(Self::Direct(0xff)),
            "utf-16" | "csutf16" => Some(Self::Utf16),
            "utf-16be" | "csutf16be" => Some(Self::Utf16Be),
            "utf-16le" | "csutf16le" => Some(Self::Utf16Le),
            _ if WEB_NAMES.iter().any(is_listed) => {
                let encoding = Encoding::for_label_no_replacement(label.as_bytes())?;
                let merged = label.starts_with("iso") && encoding.name().starts_with("windows");
                (!merged).then_some(Self::Web(encoding))
            }
            _ => None,
        }
    }

    pub(super) fn encode(self, text: &str) -> Option<Vec<u8>> {
        let units = text.encode_utf16();
        match self {
            Self::Direct(max) => text
                .chars()
                .map(|c| u8::try_from(c).ok().filter(|byte| *byte <= max))
                .collect(),
            Self::Utf16 => Some(
                [0xfeff]
                    .into_iter()
                    .chain(units)
                    .flat_map(u16::to_be_bytes)
                    .collect(),
            ),
            Self::Utf16Be => Some(units.flat_map(u16::to_be_bytes).collect()),
            Self::Utf16Le => Some(units.flat_map(u16::to_le_bytes).collect()),
            Self::Web(encoding) => {
                let (bytes, _, unmappable) = encoding.encode(text);
                (!unmappable && !uses_gap(encoding, text)).then(|| bytes.into_owned())
            }
        }
    }

    pub(super) fn decode(self, bytes: &[u8]) -> Option<String> {
        let (encoding, bytes) = match (self, bytes) {
            (Self::Direct(max), _) => {
                return bytes
                    .iter()
                    .map(|byte| (*byte <= max).then_some(char::from(*byte)))
                    .collect();
            }
            (Self::Utf16, [0xff, 0xfe, rest @ ..]) => (encoding_rs::UTF_16LE, rest),
            (Self::Utf16, [0xfe, 0xff, rest @ ..]) => (encoding_rs::UTF_16BE, rest),
            (Self::Utf16 | Self::Utf16Be, _) => (encoding_rs::UTF_16BE, bytes),
            (Self::Utf16Le, _) => (encoding_rs::UTF_16LE, bytes),
            (Self::Web(encoding), _) => (encoding, bytes),
        };
        let (text, _) = encoding.decode_without_bom_handling(bytes);
        let valid = !text.contains(char::REPLACEMENT_CHARACTER) && !uses_gap(encoding, &text);
        valid.then(|| text.into_owned())
    }
}

fn uses_gap(encoding: &'static Encoding, text: &str) -> bool {
    encoding.is_single_byte() && text.contains(|c| ('\u{80}'..='\u{9f}').contains(&c))
}
