//! Writes the report of a drill as one HTML page, which needs no other file and runs no script.

use super::figures::{CallFigures, RegionFigures};
use super::report::Report;
use super::timeline::{Timeline, time as time_of};
use super::verdict::seconds;
use kms_client::text::{grouped, time};
use kms_types::RegionName;
use std::fmt::{self, Write as _};
use std::time::Duration;

pub(super) const STYLE: &str = include_str!("page.css");

/// A text in HTML. Every text that does not come from this file is written through it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Escaped<'a>(pub(super) &'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.chars() {
            match character {
                '&' => f.write_str("&amp;")?,
                '<' => f.write_str("&lt;")?,
                '>' => f.write_str("&gt;")?,
                '"' => f.write_str("&quot;")?,
                '\'' => f.write_str("&#39;")?,
                other => f.write_char(other)?,
            }
        }
        Ok(())
    }
}

/// Returns the page. `signer` is the Region that signs it.
pub(super) fn render(report: &Report, signer: &RegionName) -> String {
    Page { report, signer }.to_string()
}

struct Page<'a> {
    report: &'a Report,
    signer: &'a RegionName,
}

impl fmt::Display for Page<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let title = self.title();
        let title = Escaped(&title);
        f.write_str("<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n")?;
        f.write_str("<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n")?;
        f.write_str("<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src ")?;
        writeln!(f, "'unsafe-inline'\">\n<title>Drill: {title}</title>\n<style>\n{STYLE}</style>")?;
        self.header(f, title)?;
        self.figures(f)?;
        self.course(f)?;
        self.promises(f)?;
        self.regions(f)?;
        self.steps(f)?;
        self.notes(f)
    }
}

impl Page<'_> {
    fn title(&self) -> String {
        let region = self.report.outage.as_ref().map(|outage| outage.region.as_str()).unwrap_or_default();
        match self.report.drill {
            "region-loss" => format!("Loss of the Region {region}"),
            "restore" => format!("Loss of the disk of {region}"),
            _ => "Rotation under load".to_owned(),
        }
    }

    fn header(&self, f: &mut fmt::Formatter<'_>, title: Escaped<'_>) -> fmt::Result {
        let broken = self.report.promises.iter().filter(|promise| !promise.kept).count();
        let (class, verdict) = match broken {
            0 => ("kept", "Every promise was kept".to_owned()),
            1 => ("broken", "1 promise was broken".to_owned()),
            many => ("broken", format!("{many} promises were broken")),
        };
        writeln!(f, r#"<header><h1>{title}</h1><div class="verdict {class}">{verdict}</div></header>"#)?;
        let length = seconds(Duration::from_millis(self.report.duration_ms));
        let facts = [
            ("Cluster", self.report.cluster_id.clone()),
            ("Key", self.report.key_arn.clone()),
            ("Begun", format!("{}, for {length}", time(self.report.started_at_ms))),
        ];
        f.write_str("<dl class=\"facts\">")?;
        for (name, value) in facts {
            write!(f, "<dt>{name}</dt><dd>{}</dd>", Escaped(&value))?;
        }
        f.write_str("</dl>\n")
    }

    /// Writes the four most important figures.
    fn figures(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let report = self.report;
        let (name, words) = match report.drill {
            "region-loss" => ("recovery", "from the loss until another Region had taken over"),
            "restore" => ("recovery", "from the start with an empty disk until all keys were back"),
            _ => ("rotation", "until every Region had new material"),
        };
        let took = report.times_ms.get(name).copied().flatten();
        let took = took.map_or_else(|| "not reached".to_owned(), |took| seconds(Duration::from_millis(took)));
        let spared = || report.regions.iter().filter(|region| region.stayed_up);
        let calls: u64 = spared().map(RegionFigures::calls).sum();
        let failed: u64 = spared().map(RegionFigures::failed).sum();
        let (changes, ciphertexts) = (&report.shared_changes, &report.ciphertexts);
        let figures = [
            (took, words.to_owned()),
            (grouped(changes.lost), format!("lost of {} acknowledged shared changes", grouped(changes.acknowledged))),
            (grouped(failed), format!("failed of {} calls to Regions that stayed up", grouped(calls))),
            (
                grouped(ciphertexts.failed),
                format!(
                    "failed decryptions of {} ciphertexts, each in {} Regions",
                    grouped(ciphertexts.acknowledged),
                    ciphertexts.regions
                ),
            ),
        ];
        f.write_str("<div class=\"figures\">")?;
        for (figure, words) in figures {
            write!(f, "<div><b>{figure}</b><span>{words}</span></div>")?;
        }
        f.write_str("</div>\n")
    }

    fn course(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "<h2>Calls per second</h2>\n<figure><div class=\"wide\">{}</div>", Timeline::of(self.report))?;
        f.write_str("<figcaption>")?;
        let mut legend = vec![("answered", "successful calls"), ("failed", "failed calls"), ("slow", "slow answers")];
        legend.push(("primary", "primary Region of the key"));
        legend.extend(self.report.outage.as_ref().map(|_| ("outage", "lost")));
        for (class, words) in legend {
            write!(f, r#"<span><i class="{class}"></i>{words}</span>"#)?;
        }
        f.write_str("</figcaption></figure>\n")
    }

    fn promises(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<h2>Promises</h2>\n<table>")?;
        for promise in &self.report.promises {
            let word = if promise.kept { "kept" } else { "broken" };
            let (text, finding) = (Escaped(&promise.promise), Escaped(&promise.finding));
            write!(f, r#"<tr><td class="mark {word}">{word}</td><td>{text}</td><td>{finding}</td></tr>"#)?;
        }
        f.write_str("</table>\n")
    }

    fn regions(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<h2>Regions</h2>\n<div class=\"wide\"><table><tr><th>Region</th><th>Calls</th>")?;
        for name in ["Number", "Failed", "Slow", "Median", "99 %", "Longest"] {
            write!(f, r#"<th class="number">{name}</th>"#)?;
        }
        f.write_str("</tr>")?;
        for region in &self.report.regions {
            let kinds = [("cryptography", &region.cryptography), ("shared changes", &region.shared_changes)];
            for (index, (kind, figures)) in kinds.into_iter().filter(|(_, figures)| figures.calls > 0).enumerate() {
                let name = if index == 0 { region.region.as_str() } else { "" };
                write!(f, "<tr><td>{}</td><td>{kind}</td>{}</tr>", Escaped(name), Cells(figures))?;
            }
        }
        f.write_str("</table></div>\n")?;
        if self.report.regions.iter().all(|region| region.errors.is_empty()) {
            return Ok(());
        }
        f.write_str("<h2>Errors</h2>\n<table><tr><th>Number</th><th>Message</th></tr>")?;
        for error in self.report.regions.iter().flat_map(|region| &region.errors) {
            let (count, message) = (grouped(error.count), Escaped(&error.message));
            write!(f, r#"<tr><td class="count">{count}</td><td class="message">{message}</td></tr>"#)?;
        }
        f.write_str("</table>\n")
    }

    fn steps(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<h2>Steps</h2>\n<table>")?;
        for step in &self.report.steps {
            let (at, text) = (time_of(step.at_ms), Escaped(&step.text));
            write!(f, r#"<tr><td class="time">{at}</td><td>{text}</td></tr>"#)?;
        }
        f.write_str("</table>\n")
    }

    fn notes(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.report.notes.is_empty() {
            f.write_str("<h2>Notes</h2>\n")?;
        }
        for note in &self.report.notes {
            writeln!(f, "<p>{}</p>", Escaped(note))?;
        }
        let (signer, version) = (Escaped(self.signer.as_str()), Escaped(self.report.version));
        writeln!(
            f,
            "<footer>Written by Meridian {version} and signed by the Region {signer}, which confirms when it got this \
             report and from whom. <code>meridian drill verify</code> checks that this page and drill.json are \
             unchanged. An answer counts as slow after 250 ms, a shared change after 1 s.</footer>"
        )
    }
}

/// The figures of one kind of call, as cells of a table.
struct Cells<'a>(&'a CallFigures);

impl fmt::Display for Cells<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CallFigures { calls, failed, slow, median_us, p99_us, longest_us } = *self.0;
        for count in [calls, failed, slow] {
            write!(f, r#"<td class="number">{}</td>"#, grouped(count))?;
        }
        for micros in [median_us, p99_us, longest_us] {
            let time = Duration::from_micros(micros);
            let text = match micros {
                _ if calls == failed => "-".to_owned(),
                0..10_000 => format!("{:.1} ms", time.as_secs_f64() * 1_000.0),
                _ => seconds(time),
            };
            write!(f, r#"<td class="number">{text}</td>"#)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::figures::{Course, RegionCourse};
    use super::super::journal::Step;
    use super::super::report::Period;
    use super::super::verdict::{Changes, Ciphertexts, Promise};
    use super::*;

    /// A report in which every text that can come from outside is `text`.
    fn report(text: &str) -> Report {
        let calls = CallFigures { calls: 12_345, failed: 2, ..CallFigures::default() };
        let error = super::super::figures::CallError { message: text.to_owned(), count: 2 };
        Report {
            format: 1,
            drill: "region-loss",
            cluster_id: text.to_owned(),
            version: "0",
            key_arn: text.to_owned(),
            started_at_ms: 0,
            duration_ms: 2_000,
            passed: false,
            promises: vec![Promise { promise: text.to_owned(), kept: false, finding: text.to_owned() }],
            times_ms: [("recovery", Some(1_420))].into(),
            shared_changes: Changes::default(),
            ciphertexts: Ciphertexts::default(),
            regions: vec![RegionFigures {
                region: text.to_owned(),
                stayed_up: true,
                cryptography: calls,
                shared_changes: CallFigures::default(),
                errors: vec![error],
            }],
            steps: vec![Step { at_ms: 500, name: text.to_owned(), text: text.to_owned() }],
            outage: Some(Period { region: text.to_owned(), from_ms: 500, to_ms: 900 }),
            primary: vec![Period { region: text.to_owned(), from_ms: 0, to_ms: 2_000 }],
            notes: vec![text.to_owned()],
            course: Course {
                interval_ms: 250,
                regions: vec![RegionCourse {
                    region: text.to_owned(),
                    answered: vec![5, 0],
                    failed: vec![0, 2],
                    slow: vec![1, 0],
                }],
            },
        }
    }

    #[test]
    fn no_text_becomes_markup() {
        let signer = RegionName::parse("eu-west-1").unwrap();
        let page = render(&report("<b onload='x'>&\""), &signer);
        assert!(page.contains("&lt;b onload=&#39;x&#39;&gt;&amp;&quot;"));
        assert!(!page.contains("<b onload") && !page.contains("'x'"));
        // The same elements as without special characters.
        let plain = render(&report("plain"), &signer);
        let elements = |page: &str| page.matches('<').count();
        assert_eq!(elements(&page), elements(&plain));
        assert!(!plain.contains("<script") && !plain.contains("src=") && !plain.contains("href="));
    }

    #[test]
    fn the_page_has_the_figures_and_the_verdict() {
        let page = render(&report("r"), &RegionName::parse("eu-west-1").unwrap());
        for expected in ["1.42 s", "12,345", "1 promise was broken", "<path class=\"failed\"", "<path class=\"slow\""] {
            assert!(page.contains(expected), "{expected}");
        }
    }
}
