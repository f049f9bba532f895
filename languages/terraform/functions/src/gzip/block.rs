//! Writes deflate blocks (RFC 1951). Each block uses the smallest of three encodings: stored, fixed
//! Huffman codes or dynamic Huffman codes.

use super::huffman::Code;
use super::matcher::Token;

const END_OF_BLOCK: usize = 256;
const LITERAL_SYMBOLS: usize = 286;
const DISTANCE_SYMBOLS: usize = 30;
const STORED_HEADER_BYTES: usize = 5;
const CODE_LENGTH_ORDER: [usize; 19] = [
    16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15,
];

/// A Huffman-coded symbol and the raw bits that follow.
#[derive(Clone, Copy)]
struct Symbol {
    index: usize,
    extra: usize,
    extra_bits: usize,
}

impl Symbol {
    fn plain(index: usize) -> Self {
        Self {
            index,
            extra: 0,
            extra_bits: 0,
        }
    }

    /// Encodes a match length or distance as a deflate symbol plus extra bits. Each range between
    /// two powers of two is divided among `2^resolution` symbols, and the extra bits select the
    /// exact value. Symbols are numbered from `first_index`.
    fn logarithmic(value: usize, resolution: usize, first_index: usize) -> Self {
        let extra_bits = (value.max(1).ilog2() as usize).saturating_sub(resolution);
        let index = first_index + (extra_bits << resolution) + (value >> extra_bits);
        Self {
            index,
            extra: value & ((1 << extra_bits) - 1),
            extra_bits,
        }
    }

    /// Converts a token to deflate symbols. Returns `(literal, None)` for a literal byte, and
    /// `(length, Some(distance))` for a match.
    fn of(token: &Token) -> (Self, Option<Self>) {
        match token {
            Token::Literal(byte) => (Self::plain(usize::from(*byte)), None),
            Token::Match(found) => {
                let length = match found.length {
                    258 => Self::plain(LITERAL_SYMBOLS - 1),
                    length => Self::logarithmic(length - 3, 2, END_OF_BLOCK + 1),
                };
                (length, Some(Self::logarithmic(found.distance - 1, 1, 0)))
            }
        }
    }
}

/// Returns how often each symbol occurs, and the total number of extra bits.
fn tally(symbols: impl Iterator<Item = Symbol>, alphabet: usize) -> (Vec<usize>, usize) {
    let mut counts = vec![0; alphabet];
    let mut extra_bits = 0;
    for symbol in symbols {
        counts[symbol.index] += 1;
        extra_bits += symbol.extra_bits;
    }
    (counts, extra_bits)
}

/// The header of a dynamic block, which describes the block's Huffman codes.
struct Header {
    runs: Vec<Symbol>,
    code: Code,
    /// Number of entries in the header's first table (`HCLEN + 4` in RFC 1951). That table defines
    /// the Huffman code that compresses the rest of the header. Its entries follow
    /// [`CODE_LENGTH_ORDER`].
    listed: usize,
    bits: usize,
}

impl Header {
    fn new(literals: &Code, distances: &Code) -> Self {
        let lengths = [literals.used_lengths(), distances.used_lengths()].concat();
        let mut runs = Vec::new();
        for run in lengths.chunk_by(|a, b| a == b) {
            let plain = Symbol::plain(usize::from(run[0]));
            let mut left = run.len();
            if run[0] != 0 {
                runs.push(plain);
                left -= 1;
            }
            while left >= 3 {
                let (index, min, max, extra_bits) = match run[0] {
                    0 if left >= 11 => (18, 11, 138, 7),
                    0 => (17, 3, 10, 3),
                    _ => (16, 3, 6, 2),
                };
                let count = left.min(max);
                runs.push(Symbol {
                    index,
                    extra: count - min,
                    extra_bits,
                });
                left -= count;
            }
            runs.extend(std::iter::repeat_n(plain, left));
        }
        let (counts, extra_bits) = tally(runs.iter().copied(), CODE_LENGTH_ORDER.len());
        let code = Code::optimal(&counts, 7);
        let last = CODE_LENGTH_ORDER
            .iter()
            .rposition(|symbol| counts[*symbol] > 0);
        let listed = last.unwrap_or(0).max(3) + 1;
        let bits = 5 + 5 + 4 + 3 * listed + code.cost(&counts) + extra_bits;
        Self {
            runs,
            code,
            listed,
            bits,
        }
    }
}

fn fixed_codes() -> (Code, Code) {
    let length = |symbol| match symbol {
        144..=255 => 9,
        256..=279 => 7,
        _ => 8,
    };
    (
        Code::from_lengths((0..288).map(length).collect()),
        Code::from_lengths(vec![5; DISTANCE_SYMBOLS]),
    )
}

pub(super) struct Writer {
    bytes: Vec<u8>,
    /// Bits that do not fill a byte yet.
    pending: usize,
    pending_bits: usize,
}

impl Writer {
    pub(super) fn new(bytes: Vec<u8>) -> Self {
        Self {
            bytes,
            pending: 0,
            pending_bits: 0,
        }
    }

    /// Returns the compressed bytes. The last block written must be a stored (uncompressed) block,
    /// which ends on a byte boundary. Otherwise, the final bits are lost.
    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    fn bits(&mut self, value: usize, count: usize) {
        self.pending |= value << self.pending_bits;
        self.pending_bits += count;
        while self.pending_bits >= 8 {
            self.bytes.push(self.pending as u8);
            self.pending >>= 8;
            self.pending_bits -= 8;
        }
    }

    fn symbol(&mut self, code: &Code, symbol: Symbol) {
        self.bits(
            code.words[symbol.index].into(),
            code.lengths[symbol.index].into(),
        );
        self.bits(symbol.extra, symbol.extra_bits);
    }

    pub(super) fn stored(&mut self, source: &[u8], is_last: bool) {
        self.bits(is_last.into(), 3);
        self.bits(0, (8 - self.pending_bits) % 8);
        self.bits(source.len(), 16);
        self.bits(source.len() ^ 0xffff, 16);
        self.bytes.extend(source);
    }

    pub(super) fn block(&mut self, tokens: &[Token], source: Option<&[u8]>) {
        let end = (Symbol::plain(END_OF_BLOCK), None);
        let symbols: Vec<_> = tokens.iter().map(Symbol::of).chain([end]).collect();
        let (literal_counts, length_bits) =
            tally(symbols.iter().map(|pair| pair.0), LITERAL_SYMBOLS);
        let (mut distance_counts, distance_bits) =
            tally(symbols.iter().filter_map(|pair| pair.1), DISTANCE_SYMBOLS);
        // The header of a dynamic Huffman block must define at least one distance code. Add a dummy
        // symbol if the block has no matches.
        if distance_counts.iter().all(|count| *count == 0) {
            distance_counts[0] = 1;
        }
        let cost = |(literals, distances): &(Code, Code)| {
            3 + literals.cost(&literal_counts)
                + distances.cost(&distance_counts)
                + length_bits
                + distance_bits
        };
        let fixed = fixed_codes();
        let dynamic = (
            Code::optimal(&literal_counts, 15),
            Code::optimal(&distance_counts, 15),
        );
        let header = Header::new(&dynamic.0, &dynamic.1);
        let (fixed_bits, dynamic_bits) = (cost(&fixed), cost(&dynamic) + header.bits);
        if let Some(source) = source.filter(|source| source.len() <= 0xffff)
            && (source.len() + STORED_HEADER_BYTES) * 8 < fixed_bits.min(dynamic_bits)
        {
            return self.stored(source, false);
        }
        let (literals, distances) = if dynamic_bits < fixed_bits {
            self.dynamic_header(&header, &dynamic.0, &dynamic.1);
            dynamic
        } else {
            self.bits(0b010, 3);
            fixed
        };
        for (literal, distance) in symbols {
            self.symbol(&literals, literal);
            if let Some(distance) = distance {
                self.symbol(&distances, distance);
            }
        }
    }

    fn dynamic_header(&mut self, header: &Header, literals: &Code, distances: &Code) {
        self.bits(0b100, 3);
        self.bits(literals.used_lengths().len() - 257, 5);
        self.bits(distances.used_lengths().len() - 1, 5);
        self.bits(header.listed - 4, 4);
        for symbol in &CODE_LENGTH_ORDER[..header.listed] {
            self.bits(header.code.lengths[*symbol].into(), 3);
        }
        for run in &header.runs {
            self.symbol(&header.code, *run);
        }
    }
}
