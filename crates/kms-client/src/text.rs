//! Times and lists, as plans and verdicts write them.

/// Most keys of one kind that a text names. JSON has all.
const NAMED_MAX: usize = 10;

/// Formats milliseconds since 1970 as a time in UTC, to the second.
pub fn time(millis: u64) -> String {
    let instant = i64::try_from(millis).ok().and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    instant.map_or_else(|| "-".to_owned(), |instant| instant.strftime("%Y-%m-%dT%H:%M:%SZ").to_string())
}

/// Formats a length of time in its largest unit that gives a number of at least two.
pub fn span(millis: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "min")];
    let (length, unit) = units.into_iter().find(|(length, _)| millis >= 2 * length).unwrap_or((1_000, "s"));
    format!("{} {unit}", millis / length)
}

/// Formats a number with a noun whose plural ends in "s" or "es".
pub fn counted(count: impl std::fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    let ending = match (count.as_str(), noun.ends_with('s')) {
        ("1", _) => "",
        (_, true) => "es",
        (_, false) => "s",
    };
    format!("{count} {noun}{ending}")
}

/// Formats a number of callers' uses of keys.
pub fn key_uses(count: usize) -> String {
    if count == 1 { "1 use of a key".to_owned() } else { format!("{} uses of keys", grouped(count as u64)) }
}

/// Writes a number with a comma between groups of three digits.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() * 4 / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number of keys and the first of them.
pub(crate) fn list(keys: &[String]) -> String {
    list_of(keys.len() as u64, keys)
}

/// Formats a number of keys, of which `first` are known by name.
pub(crate) fn list_of(count: u64, first: &[String]) -> String {
    let named = first.get(..NAMED_MAX).unwrap_or(first);
    match count.saturating_sub(named.len() as u64) {
        0 if count == 0 => "none".to_owned(),
        0 => format!("{count}: {}", named.join(", ")),
        more => format!("{count}: {} and {more} more", named.join(", ")),
    }
}

/// Returns `None` for an empty text, which is how Regions report an absent one.
pub(crate) fn non_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_numbers_are_grouped() {
        assert_eq!([0, 999, 1_000, 1_234_567].map(grouped), ["0", "999", "1,000", "1,234,567"]);
    }

    #[test]
    fn long_lists_are_cut() {
        let keys: Vec<String> = (0..12).map(|n| n.to_string()).collect();
        assert_eq!(list(&keys), "12: 0, 1, 2, 3, 4, 5, 6, 7, 8, 9 and 2 more");
        assert_eq!((list(&[]), list(&keys[..1])), ("none".to_owned(), "1: 0".to_owned()));
    }
}
