//! The path of a request as AWS reads it.

use std::borrow::Cow;

/// Removes empty and relative segments (RFC 3986 §5.2.4), as AWS does before it routes a request and checks its signature.
pub(crate) fn normal(path: &str) -> Cow<'_, str> {
    if path == "/" || !(path.contains("//") || path.contains("/.")) {
        return Cow::Borrowed(path);
    }
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            name => segments.push(name),
        }
    }
    let end = if path.ends_with('/') && !segments.is_empty() { "/" } else { "" };
    Cow::Owned(format!("/{}{end}", segments.join("/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_and_relative_segments_are_removed() {
        for path in ["/", "//", "///", "/.", "/./", "/..", "/a/..", "/a/b/../../", "/../../"] {
            assert_eq!(normal(path), "/", "{path}");
        }
        assert_eq!(["//a//b", "/a/./b/", "/a/.b", "/a/%2F"].map(normal), ["/a/b", "/a/b/", "/a/.b", "/a/%2F"]);
    }
}
