//! The Bloom filter of a block's terms. Its bits are stored, so they must not depend on a library's version.

use super::Term;

/// With eight probes, three of 1,000 blocks are read in vain.
const BITS_PER_TERM: usize = 12;
const PROBES: u64 = 8;

/// Returns the filter of different terms.
pub(super) fn of(terms: &[Term]) -> Vec<u8> {
    let mut filter = vec![0; (terms.len() * BITS_PER_TERM).div_ceil(8)];
    for term in terms {
        for (index, bit) in probes(filter.len(), *term) {
            if let Some(byte) = filter.get_mut(index) {
                *byte |= bit;
            }
        }
    }
    filter
}

/// Returns `false` if the term is certainly not in the filter. An empty filter can contain any term.
pub(super) fn may_contain(filter: &[u8], term: Term) -> bool {
    probes(filter.len(), term).all(|(index, bit)| filter.get(index).is_none_or(|byte| byte & bit != 0))
}

/// Derives the probes from the two halves of the hash (Kirsch and Mitzenmacher, 2006).
fn probes(filter_bytes: usize, term: Term) -> impl Iterator<Item = (usize, u8)> {
    let bits = 8 * filter_bytes.max(1) as u64;
    let step = term.hash().rotate_left(32) | 1;
    (0..PROBES).map(move |probe| {
        let place = term.hash().wrapping_add(probe.wrapping_mul(step)) % bits;
        (usize::try_from(place / 8).unwrap_or_default(), 1 << (place % 8))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_has_all_its_terms_and_few_others() {
        let term = |number: u32| Term::request(&number.to_string());
        let terms: Vec<Term> = (0..1_000).map(term).collect();
        let filter = of(&terms);

        assert!(terms.iter().all(|term| may_contain(&filter, *term)));
        let others = (1_000..21_000).filter(|number| may_contain(&filter, term(*number))).count();
        assert!(others < 120, "{others} of 20,000");
        assert!(may_contain(&[], term(1)));
    }
}
