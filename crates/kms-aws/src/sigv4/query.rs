//! Query strings: percent-decoding and the order of the canonical request.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use std::borrow::Cow;

/// All but the unreserved characters of RFC 3986 §2.3.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The decoded parameters of a query string, in their order.
#[derive(Debug, Default)]
pub(super) struct Query<'a>(Vec<Parameter<'a>>);

/// Name and value.
type Parameter<'a> = (Cow<'a, [u8]>, Cow<'a, [u8]>);

impl<'a> Query<'a> {
    pub(super) fn parse(query: &'a str) -> Self {
        if query.is_empty() {
            return Self::default();
        }
        let pairs = query.split('&').filter(|pair| !pair.is_empty());
        Self(
            pairs.map(|pair| pair.split_once('=').unwrap_or((pair, ""))).map(|(n, v)| (decode(n), decode(v))).collect(),
        )
    }

    /// Returns the value of a parameter, if it occurs once and is UTF-8.
    pub(super) fn only(&self, name: &str) -> Option<Cow<'_, str>> {
        let mut values = self.0.iter().filter(|(n, _)| **n == *name.as_bytes()).map(|(_, value)| value);
        let value = values.next()?;
        if values.next().is_some() {
            return None;
        }
        str::from_utf8(value).ok().map(Cow::Borrowed)
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.iter().any(|(n, _)| **n == *name.as_bytes())
    }

    /// Returns the canonical query string without the parameter `except`: re-encoded, and sorted by encoded name and
    /// value.
    pub(super) fn canonical(&self, except: &str) -> String {
        let kept = self.0.iter().filter(|(name, _)| **name != *except.as_bytes());
        let mut pairs: Vec<_> = kept.map(|(name, value)| (encode(name), encode(value))).collect();
        pairs.sort_unstable();
        let mut out = String::new();
        for (name, value) in pairs {
            if !out.is_empty() {
                out.push('&');
            }
            out.push_str(&name);
            out.push('=');
            out.push_str(&value);
        }
        out
    }
}

/// Decodes `%XX`. All other characters are literal, including `+`.
fn decode(text: &str) -> Cow<'_, [u8]> {
    percent_decode_str(text).into()
}

/// Percent-encodes by RFC 3986, with upper-case digits.
pub(crate) fn encode(bytes: &[u8]) -> String {
    percent_encode(bytes, ENCODED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_canonical_form_is_sorted_and_re_encoded() {
        let check = |query: &str, expected: &str| assert_eq!(Query::parse(query).canonical("Sig"), expected, "{query}");
        check("Param2=value2&Param1=value1", "Param1=value1&Param2=value2");
        check("Param1=value2&Param1=Value1", "Param1=Value1&Param1=value2");
        check("b&a=", "a=&b=");
        check("a=%2f&a=%2F&%zz=%4", "%25zz=%254&a=%2F&a=%2F");
        check("Sig=1&a=b+c", "a=b%2Bc");
        check("", "");
    }

    #[test]
    fn only_the_unreserved_characters_stay_as_they_are() {
        for byte in 0..=u8::MAX {
            let is_unreserved = byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
            let expected = if is_unreserved { char::from(byte).to_string() } else { format!("%{byte:02X}") };
            assert_eq!(Query::parse(&format!("a=%{byte:02x}")).canonical("Sig"), format!("a={expected}"));
        }
    }

    #[test]
    fn a_repeated_parameter_has_no_value() {
        assert_eq!(Query::parse("a=1&b=2").only("a").as_deref(), Some("1"));
        assert_eq!(Query::parse("a=1&a=1").only("a"), None);
        assert_eq!(Query::parse("a=%ff").only("a"), None);
    }
}
