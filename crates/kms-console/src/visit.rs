//! One request for a page: its parameters, the cluster at that moment, and the frame around every page.

use crate::activity::Activity;
use crate::app::{App, Connection};
use crate::memo::{Reading, Refresh};
use crate::parts::{Badge, Command, Faults, Prose, RegionLink, clock};
use askama::Template;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{Html, IntoResponse as _, Response};
use kms_client::Client;
use kms_client::advice::quoted;
use kms_client::watch::{Snapshot, now_ms};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const QUERY_BYTES_MAX: usize = 16 << 10;
/// Deadline of a reading whose work does not depend on the number of keys.
const SHORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The pages in the navigation, by path.
const SECTIONS: [(&str, &str); 7] = [
    ("./", "Overview"),
    ("readiness", "Readiness"),
    ("move", "Move keys"),
    ("keys", "Keys"),
    ("access", "Access"),
    ("audit", "Audit"),
    ("drills", "Drills"),
];

/// The parameters of a URL or a form.
pub(crate) struct Fields(pub(crate) BTreeMap<String, String>);

impl Fields {
    /// Returns a field without surrounding spaces; an empty text if it is absent.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", |value| value.trim())
    }
}

pub(crate) struct Visit {
    pub(crate) app: Arc<App>,
    pub(crate) connection: Arc<Connection>,
    pub(crate) snapshot: Snapshot,
    pub(crate) query: Fields,
}

#[derive(Template)]
#[template(path = "frame.html")]
struct Frame<'a> {
    title: &'a str,
    section: &'a str,
    /// Whether the browser reloads the page continuously.
    is_live: bool,
    cluster: &'a str,
    operator: String,
    age: Badge,
    regions: Vec<RegionLink>,
    activities: Vec<Activity>,
    /// The output of a template.
    body: String,
}

#[derive(Template)]
#[template(path = "problem.html")]
struct Problem {
    text: Prose,
}

impl FromRequestParts<Arc<App>> for Visit {
    type Rejection = (StatusCode, String);

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Self::Rejection> {
        let query = parts.uri.query().unwrap_or_default();
        if query.len() > QUERY_BYTES_MAX {
            return Err((StatusCode::URI_TOO_LONG, format!("A query may have at most {QUERY_BYTES_MAX} bytes.\n")));
        }
        let query = Fields(form_urlencoded::parse(query.as_bytes()).into_owned().collect());
        let connection = app.connection().await.map_err(|reason| (StatusCode::SERVICE_UNAVAILABLE, reason))?;
        Ok(Self { app: Arc::clone(app), snapshot: connection.watch.snapshot(), connection, query })
    }
}

impl Visit {
    pub(crate) fn client(&self) -> Client {
        self.connection.client.clone()
    }

    /// Returns a client for a reading whose work does not depend on the number of keys.
    pub(crate) fn quick_client(&self) -> Client {
        self.connection.client.with_timeout(SHORT_TIMEOUT)
    }

    /// Returns the refresh of a reading that is cheap enough to be repeated for every reload.
    pub(crate) fn always(&self) -> Refresh {
        Refresh { revision: now_ms(), pause: Duration::from_millis(300), is_short: true }
    }

    /// Returns the refresh of a reading that may pass over all keys.
    pub(crate) fn when_keys_change(&self) -> Refresh {
        let pause = kms_client::watch::pause_after_reading(self.snapshot.key_count());
        Refresh { revision: self.snapshot.revision(), pause, is_short: false }
    }

    /// Returns a reading by its name. A result from before a Region began or ceased to answer is not used.
    pub(crate) async fn read<T: Send + Sync + 'static>(
        &self,
        name: String,
        refresh: Refresh,
        read: impl Future<Output = Result<T, impl ToString>> + Send + 'static,
    ) -> Reading<T> {
        let key = format!("{name} {:?}", self.snapshot.inspectable());
        self.connection.memo.read(key, refresh, read).await
    }

    pub(crate) fn may_cause_faults(&self) -> bool {
        self.app.options.is_development && self.app.options.allow_changes
    }

    /// Returns the buttons for the faults of a Region, if this console may cause faults.
    pub(crate) fn faults(&self, region: &str) -> Option<Faults> {
        let cluster = self.app.options.advice.arguments().map(quoted).join(" ");
        self.may_cause_faults().then(|| Faults { region: region.to_owned(), cluster })
    }

    /// Returns the command line with these arguments for this cluster.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let cluster = self.app.options.advice.arguments().into_iter().filter(|_| !arguments.contains(&"--help"));
        Command::of(arguments.iter().copied().chain(cluster))
    }

    /// Returns sentences whose commands name this cluster, and whose key IDs are links.
    pub(crate) fn prose(&self, text: &str) -> Prose {
        Prose::with_keys(&self.app.options.advice.complete(text), &self.snapshot)
    }

    /// Renders a page that the browser keeps up to date. `section` is the path of its entry in the navigation.
    pub(crate) fn page(&self, title: &str, section: &str, body: &impl Template) -> Response {
        self.framed(title, section, true, body.render())
    }

    /// Renders a page that stays as it is.
    pub(crate) fn still_page(&self, title: &str, section: &str, body: &impl Template) -> Response {
        self.framed(title, section, false, body.render())
    }

    pub(crate) fn problem(&self, status: StatusCode, text: &str) -> Response {
        (
            status,
            self.still_page("Not possible", "", &Problem { text: Prose::of(&self.app.options.advice.complete(text)) }),
        )
            .into_response()
    }

    fn framed(&self, title: &str, section: &str, is_live: bool, body: askama::Result<String>) -> Response {
        let (client, snapshot) = (&self.connection.client, &self.snapshot);
        let mode = if self.app.options.allow_changes { "changes allowed" } else { "read-only" };
        let holder = client.holder().map(|(name, rights)| format!("{name} ({rights}) · "));
        let polled = snapshot.regions.iter().filter(|it| it.answer.is_ok()).filter_map(|it| it.polled_at_ms).min();
        let age = match polled {
            Some(at) if is_live => {
                Badge::good(format!("live, {} s old", now_ms().saturating_sub(at).div_ceil(1_000).max(1)))
            }
            Some(at) => Badge::plain(format!("as of {}", clock(at))),
            None => Badge::bad("no Region answers"),
        };
        let page = body.and_then(|body| {
            let frame = Frame {
                title,
                section,
                is_live,
                cluster: client.cluster_id().as_str(),
                operator: format!("{}{mode}", holder.unwrap_or_default()),
                age,
                regions: snapshot.regions.iter().map(|region| RegionLink::of(snapshot, region)).collect(),
                activities: self.app.activities.shown(),
                body,
            };
            frame.render()
        });
        page.map(Html).map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string())).into_response()
    }
}

impl Frame<'_> {
    fn navigation(&self) -> impl Iterator<Item = (&'static str, &'static str, bool)> {
        SECTIONS.into_iter().map(|(path, name)| (path, name, path == self.section))
    }
}
