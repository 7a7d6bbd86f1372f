//! The paths of the console. All are on one level, so that pages link to each other by relative URLs.

use crate::app::App;
use crate::session::{self, Session};
use crate::{actions, pages};
use axum::extract::DefaultBodyLimit;
use axum::http::{StatusCode, header};
use axum::routing::{MethodRouter, get, post};
use axum::{Router, middleware};
use std::sync::Arc;

const FORM_BYTES_MAX: usize = 4 << 10;

pub(crate) fn router(app: Arc<App>, session: Arc<Session>) -> Router {
    let routes = [
        ("", get(pages::overview::show)),
        ("region", get(pages::region::show)),
        ("readiness", get(pages::readiness::show)),
        ("move", get(pages::moving::show)),
        ("keys", get(pages::keys::show)),
        ("key", get(pages::key::show)),
        ("review", get(pages::review::show)),
        ("access", get(pages::access::show)),
        ("audit", get(pages::audit::show)),
        ("drills", get(pages::drills::show)),
        ("drill-chart", get(pages::drills::chart)),
        ("drill-report", get(pages::drills::report)),
        ("search", get(pages::search::show)),
        ("apply", post(actions::apply)),
        ("fault", post(actions::fault)),
        ("console.css", asset("text/css; charset=utf-8", include_str!("../assets/console.css"))),
        ("console.js", asset("text/javascript; charset=utf-8", include_str!("../assets/console.js"))),
        ("icon.svg", asset("image/svg+xml", include_str!("../assets/icon.svg"))),
    ];
    let add = |router: Router<Arc<App>>, (path, route)| router.route(&format!("{}{path}", session.base), route);
    let router = routes.into_iter().fold(Router::new(), add);
    router
        .fallback((StatusCode::NOT_FOUND, "The console has no such page.\n"))
        .layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
        .layer(middleware::from_fn_with_state(session, session::guard))
        .with_state(app)
}

fn asset(content_type: &'static str, content: &'static str) -> MethodRouter<Arc<App>> {
    get(([(header::CONTENT_TYPE, content_type)], content))
}
