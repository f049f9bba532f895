//! The LZ77 stage of deflate compression: finds repeated byte sequences, using hash chains and lazy
//! matching. Changing any constant here changes the compressed bytes.

const WINDOW: usize = 1 << 15;
const HASH_BITS: u32 = 17;
const HASH_MULTIPLIER: u32 = 0x1e35_a7bd;
const MIN_MATCH: usize = 4;
const MAX_MATCH: usize = 258;
/// A match of only `MIN_MATCH` bytes is ignored if the earlier occurrence is more than this many
/// bytes back.
const MAX_SHORT_DISTANCE: usize = 4096;
/// A match of at least this many bytes is accepted at once. For a shorter match, the compressor
/// first checks whether a longer match starts at the next byte.
const LAZY_LENGTH: usize = 16;
/// The compressor stops looking for a longer match once a match has at least this many bytes.
const SUFFICIENT_LENGTH: usize = 128;
const MAX_CANDIDATES: usize = 128;
const TOKENS_PER_BLOCK: usize = 1 << 14;

#[derive(Clone, Copy)]
pub(super) enum Token {
    Literal(u8),
    Match(Match),
}

#[derive(Clone, Copy)]
pub(super) struct Match {
    pub(super) length: usize,
    pub(super) distance: usize,
}

struct Matcher<'a> {
    input: &'a [u8],
    /// For each hash, the latest input position with that hash. Stored plus one, so that 0 means
    /// none.
    heads: Vec<usize>,
    /// Links input positions that have the same hash. `chain[position % WINDOW]` is the previous
    /// such position plus one, or 0 if none exists.
    chain: Vec<usize>,
    /// The input offset at which the simulated sliding buffer starts. Go's compressor buffers only
    /// `2 * WINDOW` bytes. This compressor holds the whole input, but simulates Go's buffer to
    /// produce identical output.
    buffer_start: usize,
}

/// Converts `input` to LZ77 tokens, and calls `emit` once per deflate block. The second argument of
/// `emit` is the block's uncompressed input, or `None` if Go's compressor would already have
/// dropped those bytes from its buffer.
pub(super) fn for_each_block(input: &[u8], mut emit: impl FnMut(&[Token], Option<&[u8]>)) {
    let mut matcher = Matcher {
        input,
        heads: vec![0; 1 << HASH_BITS],
        chain: vec![0; WINDOW],
        buffer_start: 0,
    };
    let mut tokens = Vec::new();
    let (mut position, mut block_start) = (0, 0);
    let mut current = matcher.visit(0, 0);
    while position < input.len() {
        let following = matcher.visit(position + 1, current.map_or(0, |found| found.length));
        let chosen =
            current.filter(|found| following.is_none_or(|next| next.length <= found.length));
        let length = chosen.map_or(1, |found| found.length);
        tokens.push(chosen.map_or(Token::Literal(input[position]), Token::Match));
        for skipped in position + 2..position + length {
            matcher.insert(skipped);
        }
        position += length;
        if tokens.len() == TOKENS_PER_BLOCK || position == input.len() {
            let buffered = block_start >= matcher.buffer_start;
            emit(&tokens, buffered.then(|| &input[block_start..position]));
            tokens.clear();
            block_start = position;
        }
        current = match chosen {
            Some(_) => matcher.visit(position, 0),
            None => following,
        };
    }
}

impl Matcher<'_> {
    /// Adds `position` to its hash chain, and returns the previous position in that chain.
    fn insert(&mut self, position: usize) -> Option<usize> {
        let word = u32::from_be_bytes(*self.input.get(position..)?.first_chunk()?);
        let hash = word.wrapping_mul(HASH_MULTIPLIER) >> (32 - HASH_BITS);
        let previous = std::mem::replace(&mut self.heads[hash as usize], position + 1);
        self.chain[position % WINDOW] = previous;
        previous.checked_sub(1)
    }

    /// Adds `position` to the hash chains, and searches the preceding input for the longest match
    /// with the bytes at `position`.
    ///
    /// `rival` is the length of the match found at the previous byte. The search is skipped if that
    /// match is already long enough.
    fn visit(&mut self, position: usize, rival: usize) -> Option<Match> {
        let buffer_end = self.buffer_start + 2 * WINDOW;
        if buffer_end < self.input.len() && position + MIN_MATCH + MAX_MATCH > buffer_end {
            self.buffer_start += WINDOW;
        }
        let latest = self.insert(position)?;
        let ahead = &self.input[position..self.input.len().min(position + MAX_MATCH)];
        if rival >= LAZY_LENGTH || rival >= ahead.len() {
            return None;
        }
        let oldest = position.saturating_sub(WINDOW).max(self.buffer_start);
        let earlier = |candidate: &usize| {
            if *candidate > oldest {
                self.chain[candidate % WINDOW].checked_sub(1)
            } else {
                None
            }
        };
        let candidates = std::iter::successors(Some(latest), earlier);
        let mut best = None;
        let mut best_length = MIN_MATCH - 1;
        for candidate in candidates
            .take_while(|candidate| *candidate >= oldest)
            .take(MAX_CANDIDATES)
        {
            let behind = &self.input[candidate..];
            if behind[best_length] != ahead[best_length] {
                continue;
            }
            let length = ahead.iter().zip(behind).take_while(|(a, b)| a == b).count();
            let distance = position - candidate;
            if length > best_length && (length > MIN_MATCH || distance <= MAX_SHORT_DISTANCE) {
                best = Some(Match { length, distance });
                best_length = length;
                if length >= SUFFICIENT_LENGTH.min(ahead.len()) {
                    break;
                }
            }
        }
        best
    }
}
