//! Finds panics of nodes. Most threads of a node survive a panic, so only its log shows one.

/// Returns the panics in a node's log. Released versions print them in Rust's own form, with the message on the next
/// line.
#[must_use]
pub fn panics_in(log: &str) -> Vec<String> {
    let lines: Vec<&str> = log.lines().collect();
    let reports = lines.windows(2).filter(|pair| pair[0].starts_with("thread '") && pair[0].contains(" panicked at "));
    let logged = lines.iter().filter(|line| line.contains("a thread panicked at ")).map(|line| (*line).to_owned());
    reports.map(|pair| pair.join("\n")).chain(logged).collect()
}

/// Fails the test if the log of one of these Regions has a panic, unless the test has failed already.
pub(crate) fn assert_none(logs: impl Iterator<Item = (String, String)>) {
    if std::thread::panicking() {
        return;
    }
    for (region, log) in logs {
        let found = panics_in(&log);
        assert!(found.is_empty(), "{} panics in the node of {region}, the first one:\n{}", found.len(), found[0]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_found_between_other_lines() {
        let log = "{\"level\":\"INFO\",\"message\":\"node started\"}\n\n\
            thread 'tokio-rt-worker' (4711) panicked at src/a.rs:3:5:\nexplicit panic\nnote: run with `RUST_BACKTRACE=1`\n\
            {\"level\":\"INFO\",\"message\":\"a thread 'x' panicked at noon\"}\n";
        assert_eq!(panics_in(log), ["thread 'tokio-rt-worker' (4711) panicked at src/a.rs:3:5:\nexplicit panic"]);
        assert_eq!(panics_in("{\"message\":\"a thread panicked at src/a.rs:3:5\"}\n").len(), 1);
        assert!(panics_in("{\"message\":\"node started\"}\n").is_empty());
    }
}
