//! Canonical Huffman codes of limited length.

/// A prefix code, indexed by symbol. Unused symbols have length zero.
pub(super) struct Code {
    pub(super) lengths: Vec<u8>,
    /// The code words, reversed so that they can be written least significant bit first.
    pub(super) words: Vec<u16>,
}

impl Code {
    /// Assigns code words as in RFC 1951, section 3.2.2.
    pub(super) fn from_lengths(lengths: Vec<u8>) -> Self {
        let mut words = vec![0; lengths.len()];
        let mut next = 0_u32;
        for length in 1..=15 {
            next <<= 1;
            for (word, _) in words
                .iter_mut()
                .zip(&lengths)
                .filter(|(_, own)| **own == length)
            {
                *word = (next.reverse_bits() >> (32 - length)) as u16;
                next += 1;
            }
        }
        Self { lengths, words }
    }

    /// Builds an optimal code with the package-merge algorithm. If a package and a symbol have
    /// equal weights, the package comes first. If two symbols are equally frequent, the
    /// higher-numbered symbol gets the shorter code word.
    pub(super) fn optimal(counts: &[usize], max_length: usize) -> Self {
        let mut symbols: Vec<usize> = (0..counts.len())
            .filter(|symbol| counts[*symbol] > 0)
            .collect();
        symbols.sort_by_key(|symbol| counts[*symbol]);
        let mut lengths = vec![0; counts.len()];
        if let [only] = symbols[..] {
            lengths[only] = 1;
        }
        // Build the lists of the package-merge algorithm. Each level is a sorted list of `(weight,
        // is_symbol)`. An entry is either a symbol, or a package that sums two adjacent entries of
        // the previous level.
        let mut levels: Vec<Vec<(usize, bool)>> = Vec::new();
        for _ in 0..max_length.min(symbols.len().saturating_sub(1)) {
            let pairs = levels
                .last()
                .map_or(&[][..], Vec::as_slice)
                .as_chunks::<2>()
                .0;
            let packages = pairs.iter().map(|[a, b]| (a.0 + b.0, false));
            let leaves = symbols.iter().map(|symbol| (counts[*symbol], true));
            let mut level: Vec<_> = packages.chain(leaves).collect();
            level.sort();
            levels.push(level);
        }
        let mut chosen = 2 * symbols.len().saturating_sub(1);
        for level in levels.iter().rev() {
            let leaves = level
                .iter()
                .take(chosen)
                .filter(|(_, is_symbol)| *is_symbol)
                .count();
            for symbol in &symbols[..leaves] {
                lengths[*symbol] += 1;
            }
            chosen = 2 * (chosen - leaves);
        }
        Self::from_lengths(lengths)
    }

    /// Returns the number of bits that symbols with these `counts` take.
    pub(super) fn cost(&self, counts: &[usize]) -> usize {
        counts
            .iter()
            .zip(&self.lengths)
            .map(|(count, length)| count * usize::from(*length))
            .sum()
    }

    /// Returns the code length of each symbol, up to the last symbol in use. Unused symbols have
    /// length zero.
    pub(super) fn used_lengths(&self) -> &[u8] {
        let unused = self
            .lengths
            .iter()
            .rev()
            .take_while(|length| **length == 0)
            .count();
        &self.lengths[..self.lengths.len() - unused]
    }
}
