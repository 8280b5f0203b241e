//! A bit set of nodes. 5,000 nodes take 79 words, so intersecting two sets costs about as much as one tree
//! lookup.

/// The number of 64-bit words in a cache line. Sets grow in blocks of this size.
const BLOCK: usize = 8;

/// A set of nodes, each identified by its position in `NodeIndex`.
#[derive(Debug, Clone, Default)]
pub(super) struct NodeSet(Vec<u64>);

impl NodeSet {
    pub(super) fn contains(&self, at: usize) -> bool {
        self.0.get(at / 64).is_some_and(|word| word >> (at % 64) & 1 == 1)
    }

    #[inline]
    pub(super) fn set(&mut self, at: usize, is_member: bool) {
        if self.0.len() <= at / 64 {
            self.0.resize((at / 64 + 1).next_multiple_of(BLOCK), 0);
        }
        let word = &mut self.0[at / 64];
        *word = *word & !(1 << (at % 64)) | u64::from(is_member) << (at % 64);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.first_common(self).is_none()
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn keep_common(&mut self, other: &Self) {
        self.0.truncate(other.0.len());
        self.0.iter_mut().zip(&other.0).for_each(|(a, b)| *a &= b);
    }

    /// Adds the nodes that both other sets contain.
    pub(super) fn add_common(&mut self, one: &Self, other: &Self) {
        let common = one.0.iter().zip(&other.0).map(|(a, b)| a & b);
        self.0.resize(self.0.len().max(common.len()), 0);
        self.0.iter_mut().zip(common).for_each(|(a, b)| *a |= b);
    }

    /// Returns the lowest position that both sets contain.
    pub(super) fn first_common(&self, other: &Self) -> Option<usize> {
        // Most words do not overlap. Skip them in whole blocks, which compiles to vector instructions.
        let blocks = self.0.as_chunks::<BLOCK>().0.iter().zip(other.0.as_chunks::<BLOCK>().0);
        let is_apart =
            |(a, b): &(&[u64; BLOCK], &[u64; BLOCK])| (0..BLOCK).fold(0, |all, n| all | a[n] & b[n]) == 0;
        let from = BLOCK * blocks.take_while(is_apart).count();
        let words = self.0[from..].iter().zip(&other.0[from..]).map(|(a, b)| a & b);
        let (index, word) = (from..).zip(words).find(|(_, word)| *word != 0)?;
        Some(index * 64 + word.trailing_zeros() as usize)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = usize> {
        self.0
            .iter()
            .enumerate()
            .flat_map(|(index, word)| set_bits((*word).into()).map(move |bit| index * 64 + bit))
    }
}

impl FromIterator<usize> for NodeSet {
    fn from_iter<I: IntoIterator<Item = usize>>(positions: I) -> Self {
        let mut set = Self::default();
        positions.into_iter().for_each(|at| set.set(at, true));
        set
    }
}

/// Returns the indices of the set bits, in ascending order.
pub(super) fn set_bits(mut bits: u128) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let lowest = bits.trailing_zeros() as usize;
        bits &= bits.checked_sub(1)?;
        Some(lowest)
    })
}
