//! Sign-in, and the checks of every request.
//!
//! Browsers send a cookie to every port of a host. The console therefore lives below a random path, and limits its cookie
//! to that path, so that another server on this machine never receives it.

use axum::extract::{Request, State};
use axum::http::header::{self, HeaderName};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use subtle::ConstantTimeEq as _;

const COOKIE: &str = "meridian-console";
/// Longest request. The plan of a promotion may wait for an election.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(45);
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";
/// Every answer has these headers, unless its handler sets them. With `no-referrer`, forms would send no `Origin`.
const HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", POLICY),
    ("cache-control", "no-store"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

/// The secrets of one run of the console.
pub(crate) struct Session {
    address: SocketAddr,
    /// The path of all pages, with a slash at each end.
    pub(crate) base: String,
    token: String,
    is_token_used: AtomicBool,
    cookie: String,
}

type Refusal = (StatusCode, &'static str);

impl Session {
    pub(crate) fn new(address: SocketAddr) -> io::Result<Self> {
        let (base, token, cookie) = (format!("/{}/", random::<8>()?), random::<16>()?, random::<32>()?);
        Ok(Self { address, base, token, is_token_used: AtomicBool::new(false), cookie })
    }

    pub(crate) fn link(&self) -> String {
        format!("http://{}{}sign-in?token={}", self.address, self.base, self.token)
    }

    /// Returns the request's `Host` if it names this console. Any other name may be one that a web site controls.
    fn host<'a>(&self, headers: &'a HeaderMap) -> Result<&'a str, Refusal> {
        let own = [self.address.to_string(), format!("localhost:{}", self.address.port())];
        let host = text(headers, "host").filter(|host| own.iter().any(|own| own == host));
        host.ok_or((StatusCode::MISDIRECTED_REQUEST, "The console does not have this host name.\n"))
    }

    fn sign_in(&self, request: &Request) -> Result<Response, Refusal> {
        let token = request.uri().query().and_then(|query| query.strip_prefix("token="));
        let is_right = request.method() == Method::GET && token.is_some_and(|token| is_same(token, &self.token));
        if !is_right || self.is_token_used.swap(true, Ordering::SeqCst) {
            return Err((
                StatusCode::UNAUTHORIZED,
                "This link is wrong or has been used. `meridian console` prints a new one.\n",
            ));
        }
        let cookie = format!("{COOKIE}={}; Path={}; HttpOnly; SameSite=Strict", self.cookie, self.base);
        // After a redirect, a browser that came from another site would not send the cookie.
        let page = include_str!("../assets/signed-in.html");
        Ok(([(header::SET_COOKIE, cookie.as_str()), (header::CONTENT_TYPE, "text/html; charset=utf-8")], page)
            .into_response())
    }

    fn admit(&self, request: &Request, host: &str) -> Result<(), Refusal> {
        let headers = request.headers();
        let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut cookies = cookies.flat_map(|value| value.split(';')).filter_map(|pair| pair.trim().split_once('='));
        if !cookies.any(|(name, value)| name == COOKIE && is_same(value, &self.cookie)) {
            return Err((StatusCode::UNAUTHORIZED, "Sign in with the link that `meridian console` prints.\n"));
        }
        let is_own_origin = match headers.get(header::ORIGIN) {
            Some(origin) => *origin == format!("http://{host}"),
            None => request.method() == Method::GET,
        };
        // Another port of this host is the same site for the cookie, and its links and images send no `Origin`.
        let is_own_site = text(headers, "sec-fetch-site").is_none_or(|site| matches!(site, "same-origin" | "none"));
        if !is_own_origin || !is_own_site {
            return Err((StatusCode::FORBIDDEN, "The console refuses requests from other origins.\n"));
        }
        Ok(())
    }

    async fn answer(&self, request: Request, next: Next) -> Result<Response, Refusal> {
        let host = self.host(request.headers())?;
        if request.uri().path().strip_prefix(&self.base) == Some("sign-in") {
            return self.sign_in(&request);
        }
        self.admit(&request, host)?;
        let answer = tokio::time::timeout(REQUEST_TIMEOUT, next.run(request)).await;
        answer.map_err(|_elapsed| (StatusCode::GATEWAY_TIMEOUT, "The request took too long.\n"))
    }
}

/// Passes on the requests of the browser that has signed in, and refuses all others.
pub(crate) async fn guard(State(session): State<Arc<Session>>, request: Request, next: Next) -> Response {
    let mut response = session.answer(request, next).await.into_response();
    for (name, value) in HEADERS {
        response.headers_mut().entry(HeaderName::from_static(name)).or_insert(HeaderValue::from_static(value));
    }
    response
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

fn is_same(given: &str, secret: &str) -> bool {
    given.as_bytes().ct_eq(secret.as_bytes()).into()
}

fn random<const BYTES: usize>() -> io::Result<String> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(hex::encode(bytes))
}
