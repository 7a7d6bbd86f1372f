//! Bounds the answers of lists: a client takes messages of 4 MiB unless it is set otherwise.

use prost::Message;

/// Bytes of a page. A larger item has a page of its own: a role with twelve documents has 3 MiB at most.
pub(super) const PAGE_BYTES_MAX: usize = 1 << 20;
/// Bytes of a list of keys, whose clients have always continued after the last one.
pub(super) const KEYS_BYTES_MAX: usize = 7 << 19;
/// Tag and length of an item within its list.
const FRAME_BYTES: usize = 6;

/// Takes items until the page is full, and at least one. Answers whether there are more.
pub(super) fn fill<T: Message>(items: impl Iterator<Item = T>, count_max: usize, bytes_max: usize) -> (Vec<T>, bool) {
    let (mut page, mut bytes) = (Vec::new(), 0_usize);
    for item in items {
        bytes = bytes.saturating_add(item.encoded_len()).saturating_add(FRAME_BYTES);
        if page.len() >= count_max || (bytes > bytes_max && !page.is_empty()) {
            return (page, true);
        }
        page.push(item);
    }
    (page, false)
}

/// Returns a page of a list that is bounded only by its size, and whether there are more items.
pub(super) fn page<T: Message>(items: impl Iterator<Item = T>) -> (Vec<T>, bool) {
    fill(items, usize::MAX, PAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_are_bounded_by_number_and_size_and_never_empty() {
        let items = || (0..10).map(|_| "x".repeat(100));
        assert_eq!(fill(items(), 3, usize::MAX).0.len(), 3);
        assert_eq!(fill(items(), usize::MAX, 350), (vec!["x".repeat(100); 3], true));
        assert_eq!(fill(items(), usize::MAX, 1), (vec!["x".repeat(100)], true));
        assert_eq!(fill(items(), 10, usize::MAX), (items().collect(), false));
    }
}
