//! Small parts of pages. Each renders through a template, which escapes its texts.

use askama::Template;
use askama::filters::HtmlSafe;
use kms_client::advice::quoted;
use kms_client::keys::matrix::Cell;
use kms_client::text::time;
use kms_client::watch::{Snapshot, Watched, now_ms};
use kms_types::KeyId;

/// A state as a word, with the colour and the shape of its kind.
#[derive(Clone, Debug, Template)]
#[template(source = r#"<span class="badge {{ kind }}">{{ word }}</span>"#, ext = "html")]
pub(crate) struct Badge {
    pub(crate) kind: &'static str,
    pub(crate) word: String,
}

/// Sentences with commands and links to keys.
#[derive(Debug, Template)]
#[template(path = "prose.html")]
pub(crate) struct Prose {
    spans: Vec<Span>,
}

#[derive(Debug)]
enum Span {
    Text(String),
    Code(String),
    /// A key's ID, and the name that is shown.
    Key(String, String),
}

/// A command line that can be pasted into a shell.
#[derive(Debug, Template)]
#[template(source = r#"<code class="command">{{ line }}</code>"#, ext = "html")]
pub(crate) struct Command {
    line: String,
}

/// Labelled values.
#[derive(Debug, Template)]
#[template(
    source = r#"<dl class="facts">{% for (label, value) in lines %}<dt>{{ label }}</dt><dd>{{ value }}</dd>{% endfor %}</dl>"#,
    ext = "html"
)]
pub(crate) struct Facts {
    pub(crate) lines: Vec<(&'static str, String)>,
}

/// A choice in a form.
#[derive(Debug, Template)]
#[template(path = "select.html")]
pub(crate) struct Select {
    label: &'static str,
    name: &'static str,
    /// Value, text, and whether it is selected.
    options: Vec<(String, String, bool)>,
}

/// The buttons for the faults of one Region.
#[derive(Debug, Template)]
#[template(path = "faults.html")]
pub(crate) struct Faults {
    pub(crate) region: String,
    /// The option that names the cluster in a command, with its quoted value.
    pub(crate) cluster: String,
}

/// A large number with its meaning.
pub(crate) struct Figure {
    pub(crate) badge: Badge,
    pub(crate) meaning: String,
    /// The page with the details; empty if there is none.
    pub(crate) link: String,
}

/// A row of figures.
#[derive(Template)]
#[template(path = "figures.html")]
pub(crate) struct Figures {
    pub(crate) figures: Vec<Figure>,
}

/// A Region's name and state.
pub(crate) struct RegionLink {
    pub(crate) name: String,
    pub(crate) state: Badge,
}

impl HtmlSafe for Badge {}
impl HtmlSafe for Prose {}
impl HtmlSafe for Command {}
impl HtmlSafe for Facts {}
impl HtmlSafe for Select {}
impl HtmlSafe for Faults {}
impl HtmlSafe for Figures {}

impl Badge {
    pub(crate) fn good(word: impl Into<String>) -> Self {
        Self { kind: "good", word: word.into() }
    }

    pub(crate) fn warn(word: impl Into<String>) -> Self {
        Self { kind: "warn", word: word.into() }
    }

    pub(crate) fn bad(word: impl Into<String>) -> Self {
        Self { kind: "bad", word: word.into() }
    }

    pub(crate) fn unknown(word: impl Into<String>) -> Self {
        Self { kind: "unknown", word: word.into() }
    }

    pub(crate) fn plain(word: impl Into<String>) -> Self {
        Self { kind: "plain", word: word.into() }
    }

    /// Returns the state of a key that only this silent Region holds.
    pub(crate) fn of_silent_key(snapshot: &Snapshot, region: &str) -> Self {
        if snapshot.is_down(region) { Self::bad("stopped") } else { Self::unknown("unknown") }
    }

    pub(crate) fn of_cell(cell: Cell) -> Self {
        match cell {
            Cell::Primary => Self { kind: "primary", word: "primary".to_owned() },
            Cell::Replica => Self::good("replica"),
            Cell::SingleRegion => Self { kind: "single", word: "only here".to_owned() },
            Cell::Behind => Self::warn("behind"),
            Cell::State(state) => Self::warn(words(&state)),
            Cell::Forbidden(rule) => Self { kind: "forbidden", word: format!("forbidden by {rule}") },
            Cell::Unknown => Self::unknown("unknown"),
            Cell::Absent => Self::plain("–"),
        }
    }
}

impl Prose {
    /// Marks the commands, which stand between backticks.
    pub(crate) fn of(text: &str) -> Self {
        let span = |(index, text): (usize, &str)| {
            if index % 2 == 1 { Span::Code(text.to_owned()) } else { Span::Text(text.to_owned()) }
        };
        Self { spans: text.split('`').enumerate().map(span).collect() }
    }

    /// Also turns each key ID outside of commands into a link, with the key's alias if it has one.
    pub(crate) fn with_keys(text: &str, snapshot: &Snapshot) -> Self {
        let mut spans = Vec::new();
        for span in Self::of(text).spans {
            let Span::Text(text) = &span else {
                spans.push(span);
                continue;
            };
            let mut rest = text.as_str();
            let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
            for id in words.filter(|word| KeyId::parse(word).is_ok()) {
                let (before, after) = rest.split_once(id).unwrap_or((rest, ""));
                let name = snapshot.alias_of(id).unwrap_or(id);
                spans.extend([Span::Text(before.to_owned()), Span::Key(id.to_owned(), name.to_owned())]);
                rest = after;
            }
            spans.push(Span::Text(rest.to_owned()));
        }
        Self { spans }
    }
}

impl Command {
    pub(crate) fn of<'a>(arguments: impl Iterator<Item = &'a str>) -> Self {
        Self { line: arguments.fold("meridian".to_owned(), |line, word| format!("{line} {}", quoted(word))) }
    }
}

impl Select {
    /// Creates a choice between `values`. With a text `none`, the first option is the empty value.
    pub(crate) fn new(
        label: &'static str,
        name: &'static str,
        none: Option<&str>,
        values: impl IntoIterator<Item = impl ToString>,
        selected: &str,
    ) -> Self {
        let none = none.map(|text| (String::new(), text.to_owned(), selected.is_empty()));
        let values = values.into_iter().map(|value| value.to_string());
        let options = none.into_iter().chain(values.map(|value| (value.clone(), words(&value), value == selected)));
        Self { label, name, options: options.collect() }
    }
}

impl RegionLink {
    pub(crate) fn of(snapshot: &Snapshot, region: &Watched) -> Self {
        let name = region.name.to_string();
        let state = match &region.answer {
            Err(_) if region.polled_at_ms.is_none() => Badge::unknown("connecting"),
            Err(error) if error.is_handshake() => Badge::bad("certificate refused"),
            Err(error) if error.is_refusal() => Badge::bad("refuses you"),
            Err(_) if snapshot.status.is_starting => Badge::unknown("not started"),
            Err(_) => Badge::bad("no answer"),
            Ok(_) if snapshot.status.is_starting => Badge::unknown("starting"),
            Ok(_) if snapshot.status.cut_off_regions.contains(&name) => Badge::warn("cut off"),
            Ok(status) if !status.peers.is_empty() && !status.peers.iter().any(|it| it.reachable) => {
                Badge::warn("alone")
            }
            Ok(status) if status.awaits_trust => Badge::warn("awaits trust"),
            Ok(status) if status.joining => Badge::warn("joining"),
            Ok(status) if status.findings.iter().any(|it| it.refuses_requests) => Badge::bad("refusing"),
            Ok(status) if !status.findings.is_empty() => Badge::warn("not healthy"),
            Ok(_) => Badge::good("up"),
        };
        Self { name, state }
    }
}

/// Turns a name such as `PendingDeletion` into `pending deletion`.
pub(crate) fn words(name: &str) -> String {
    let spaced =
        name.chars().flat_map(|c| c.is_ascii_uppercase().then_some(' ').into_iter().chain([c.to_ascii_lowercase()]));
    spaced.collect::<String>().trim_start().to_owned()
}

/// Returns the relative URL of a page. Leaves out empty parameters.
pub(crate) fn link(page: &str, parameters: &[(&str, &str)]) -> String {
    let parameters = parameters.iter().filter(|(_, value)| !value.is_empty());
    format!("{page}?{}", form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish())
}

/// Formats milliseconds since 1970 as a time of day.
pub(crate) fn clock(millis: u64) -> String {
    format!("{} UTC", time(millis).get(11..19).unwrap_or_default())
}

/// Formats milliseconds since 1970 as a date and a time.
pub(crate) fn date(millis: u64) -> String {
    time(millis).replace('T', " ").replace('Z', " UTC")
}

/// Says since when a Region's facts are unknown.
pub(crate) fn unknown_since(region: &Watched) -> String {
    if region.answer.is_ok() { "not reported".to_owned() } else { format!("unknown since {}", clock(region.since_ms)) }
}

/// Says how old a value is that was read at this time.
pub(crate) fn last_known(at_ms: u64) -> String {
    format!("last known {} ago", span(now_ms().saturating_sub(at_ms)))
}

/// Says how old the values of a silent Region are, or since when they are unknown.
pub(crate) fn age_of_values(region: &Watched) -> String {
    let known = region.last_known.as_ref().filter(|_| region.answer.is_err());
    known.map_or_else(|| unknown_since(region), |known| last_known(known.at_ms))
}

/// Formats a round trip.
pub(crate) fn round_trip(micros: u64) -> String {
    if micros < 10_000 {
        format!("{}.{} ms", micros / 1_000, micros % 1_000 / 100)
    } else {
        format!("{} ms", micros / 1_000)
    }
}

pub(crate) use kms_client::text::{grouped, span};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_stay_text_in_markup_commands_and_links() {
        assert_eq!(Prose::of("<b> `<i>`").to_string(), "&#60;b&#62; <code>&#60;i&#62;</code>");
        assert_eq!(Command::of(["keys", "a'; $(b)", ""].into_iter()).line, r#"meridian keys "a'; "'$(b)' ''"#);
        assert_eq!(link("keys", &[("tag", "a&b=\"c"), ("state", "")]), "keys?tag=a%26b%3D%22c");
    }
}
