//! Repeatable randomness: Xoshiro256** (Blackman and Vigna) with a seed from SplitMix64. Not for secrets.

use raft_wal::memory_disk::RandomSource;

/// The random numbers of one stream.
#[derive(Clone, Debug)]
pub struct Rng([u64; 4]);

impl Rng {
    /// The start of a stream.
    pub fn new(seed: u64, stream: impl Into<u64>) -> Self {
        let mut state = mix(seed) ^ stream.into().wrapping_mul(0xd1b5_4a32_d192_ed03);
        let mut draw = || {
            state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            mix(state)
        };
        Self([draw(), draw(), draw(), draw()])
    }

    /// Any number, each with the same chance.
    #[inline]
    pub fn any(&mut self) -> u64 {
        let s = &mut self.0;
        let result = s[1].wrapping_mul(5).rotate_left(7).wrapping_mul(9);
        let t = s[1] << 17;
        s[2] ^= s[0];
        s[3] ^= s[1];
        s[1] ^= s[2];
        s[0] ^= s[3];
        s[2] ^= t;
        s[3] = s[3].rotate_left(45);
        result
    }

    /// A number in `[0, bound)`; zero when `bound` is zero.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.any()) * u128::from(bound)) >> 64) as u64
    }

    /// A number in `[low, high]`, both inclusive; `low` when `high` is not above it.
    #[inline]
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    /// Returns true `permille` times in a thousand.
    #[inline]
    pub fn chance(&mut self, permille: u64) -> bool {
        self.below(1_000) < permille
    }

    /// One of the items; `None` if the list is empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.below(items.len() as u64) as usize)
    }

    /// A latency from `base` to `base + spread`, with a long tail: one in four draws doubles the spread, one in 16 doubles it
    /// again, up to 64 times.
    #[inline]
    pub fn tailed(&mut self, base: u64, spread: u64) -> u64 {
        let doublings = (self.any().trailing_ones() / 2).min(6);
        base + (self.below(spread + 1) << doublings)
    }
}

/// Mixes the bits of a number: the finalizer of SplitMix64 (Steele et al. 2014).
#[inline]
pub fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

impl RandomSource for Rng {
    fn below(&mut self, bound: u64) -> u64 {
        Rng::below(self, bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_kept() {
        let mut rng = Rng::new(1, 1_u64);
        for _ in 0..1_000 {
            assert!(rng.below(3) < 3);
            assert!((5..=9).contains(&rng.between(5, 9)));
            assert_eq!(rng.between(4, 4), 4);
            assert!(rng.tailed(10, 5) >= 10);
        }
        assert_eq!(rng.below(0), 0);
        assert!(rng.pick::<u8>(&[]).is_none());
    }
}
