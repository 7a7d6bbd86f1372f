//! The listener: bounds on connections, calls and bodies, the health checks, and the agent's own errors.

use crate::answer::Answer;
use crate::health::Condition;
use crate::relay::{CALL_TIMEOUT, Relay, Unanswered};
use crate::status::STATUS_PATH;
use futures::FutureExt as _;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, HOST, TRANSFER_ENCODING};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderValue, Method, Request, StatusCode, Uri, Version};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::server::graceful::GracefulShutdown;
use kms_aws::{BODY_BYTES_MAX, SignatureFault, SignedRequest, WireError};
use kms_http::{Allowance, Bodies, BodyError, HeaderNames, Held};
use kms_service::RequestId;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

/// The signing names of the services that Meridian has.
pub const OWN_SERVICES: [&str; 6] = ["kms", "sts", "iam", "cloudtrail", "monitoring", "tagging"];
/// Most characters of a service's name in the log.
const SERVICE_CHARS_MAX: usize = 40;
/// Open connections. Further ones are closed at once.
const CONNECTIONS_MAX: usize = 512;
/// Calls in progress on all connections. Further ones are throttled.
const CALLS_MAX: usize = 256;
/// Bytes of large bodies in memory.
const BODIES_BYTES_MAX: usize = 8 << 20;
/// Longest time for the body of a request.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time between the heads of two requests on a connection. Every call has ended long before.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Longest wait for the calls in progress at the end.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// Pause after a failed accept: the usual cause, too many open files, does not pass at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Headers that apply to one connection only (RFC 9110 §7.6.1).
const HOP_BY_HOP: [&str; 5] = ["connection", "keep-alive", "proxy-connection", "te", "upgrade"];

/// What the requests of one connection share.
struct Client {
    relay: Arc<Relay>,
    calls: Arc<Semaphore>,
    room: Allowance,
    names: HeaderNames,
    last_request: Mutex<Instant>,
}

/// Serves until `shutdown`, and then until the calls in progress have ended.
pub(crate) async fn serve(listener: TcpListener, relay: &Arc<Relay>, shutdown: &CancellationToken) {
    let (server, names) = (kms_http::http_server(BODY_TIMEOUT + CALL_TIMEOUT), HeaderNames::of_aws().await);
    let (places, calls) = (Arc::new(Semaphore::new(CONNECTIONS_MAX)), Arc::new(Semaphore::new(CALLS_MAX)));
    let (bodies, graceful) = (Bodies::new(BODIES_BYTES_MAX, BODY_BYTES_MAX), GracefulShutdown::new());
    while let Some(accepted) = shutdown.run_until_cancelled(listener.accept()).await {
        let Ok((socket, _)) = accepted else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (Ok(place), Ok(())) = (Arc::clone(&places).try_acquire_owned(), socket.set_nodelay(true)) else { continue };
        let client = Arc::new(Client {
            relay: Arc::clone(relay),
            calls: Arc::clone(&calls),
            room: bodies.connection(),
            names: names.clone(),
            last_request: Mutex::new(Instant::now()),
        });
        let served = Arc::clone(&client);
        let connection = kms_http::serve_http(&server, Box::new(socket), Some(graceful.watcher()), move |request| {
            Arc::clone(&served).answer(request).map(|answer| answer.map(Full::new)).boxed()
        });
        let ended = async move {
            tokio::select! {
                _closed = connection => {}
                () = client.idle() => {}
            }
            drop(place);
        };
        drop(tokio::spawn(ended.boxed()));
    }
    drop(listener);
    let _late = timeout(STOP_TIMEOUT, graceful.shutdown()).await;
}

impl Client {
    async fn idle(&self) {
        let deadline = || *self.last_request.lock() + IDLE_TIMEOUT;
        while Instant::now() < deadline() {
            sleep_until(deadline()).await;
        }
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Answer {
        *self.last_request.lock() = Instant::now();
        let (mut head, mut body) = request.into_parts();
        if let Some(answer) = operations(&head, &self.relay).await {
            return answer;
        }
        let relayed = self.relayed(&mut head, &mut body).await;
        kms_http::discard(body);
        let mut answer = relayed.unwrap_or_else(|error| {
            self.relay.metrics.count_request("error");
            let mut random = [0; 16];
            // Without random bytes the error has a constant request ID, which does no harm.
            let _filled = getrandom::fill(&mut random);
            kms_aws::refusal(&head, RequestId::from_random(random), error)
        });
        if !answer.status().is_success() {
            warn_of_other_service(&head);
        }
        for name in HOP_BY_HOP.into_iter().chain([CONTENT_LENGTH.as_str(), TRANSFER_ENCODING.as_str()]) {
            answer.headers_mut().remove(name);
        }
        answer.headers_mut().remove(kms_aws::KEY_REGIONS);
        self.names.spell(&mut answer);
        answer
    }

    async fn relayed(&self, head: &mut Parts, body: &mut Incoming) -> Result<Answer, WireError> {
        let _call = self.calls.try_acquire().map_err(|_full| WireError::Throttled)?;
        let mut held = Held::default();
        match timeout(BODY_TIMEOUT, self.room.read(body, &mut held, true)).await {
            Ok(Ok(())) => {}
            Ok(Err(BodyError::TooLarge(bytes))) => return Err(WireError::RequestEntityTooLarge(bytes)),
            Ok(Err(BodyError::NoRoom)) => return Err(WireError::Throttled),
            Ok(Err(BodyError::Broken)) => return Err(WireError::MalformedHttpRequest),
            Err(_elapsed) => return Err(WireError::RequestTimeout),
        }
        for_next_hop(head).ok_or(WireError::MalformedHttpRequest)?;
        self.relay.answer(head, held.take()).await.map_err(|error| match error {
            Unanswered::Unavailable(text) => WireError::RegionUnavailable(text),
            Unanswered::Unlisted(region) => {
                let listed: Vec<&str> = self.relay.regions.iter().map(|it| it.name().as_str()).collect();
                SignatureFault::OtherRegion(format!("The agent lists {}, and not {region}.", listed.join(", "))).into()
            }
        })
    }
}

/// Logs how to keep a call for another service away. The program gets AWS's own error, which cannot name an option.
fn warn_of_other_service(head: &Parts) {
    if let Some(signed) = SignedRequest::of(head)
        && !OWN_SERVICES.contains(&signed.service.as_str())
    {
        let service: String = signed.service.chars().filter(char::is_ascii_graphic).take(SERVICE_CHARS_MAX).collect();
        tracing::warn!(
            service,
            "a call for another service has reached the agent. Run the program with --kms-only, or give it \
             AWS_ENDPOINT_URL_KMS in place of AWS_ENDPOINT_URL"
        );
    }
}

/// Makes a head that of an HTTP/1.1 request, with the host that the program has signed.
fn for_next_hop(head: &mut Parts) -> Option<()> {
    if !head.headers.contains_key(HOST) {
        head.headers.insert(HOST, HeaderValue::from_str(head.uri.authority()?.as_str()).ok()?);
    }
    head.uri = Uri::from(head.uri.path_and_query()?.clone());
    head.version = Version::HTTP_11;
    for name in HOP_BY_HOP {
        head.headers.remove(name);
    }
    Some(())
}

/// Answers the agent's own paths. Health checks and metrics cause no request to a Region.
async fn operations(head: &Parts, relay: &Relay) -> Option<Answer> {
    if ![Method::GET, Method::HEAD].contains(&head.method) {
        return None;
    }

    let (status, text) = match head.uri.path() {
        "/healthz" => (StatusCode::OK, "ok\n".to_owned()),
        "/readyz" => readiness(relay),
        "/metrics" => {
            let sessions = relay.keychain.credentials().live_sessions(crate::now());
            (StatusCode::OK, relay.metrics.text(&relay.regions, sessions, &relay.status()))
        }
        STATUS_PATH if !names_this_machine(head) => (
            StatusCode::MISDIRECTED_REQUEST,
            "Ask for the agent's status by its address, or as localhost.\n".to_owned(),
        ),
        STATUS_PATH => (StatusCode::OK, serde_json::to_string(&relay.fresh_status().await).ok()?),
        _ => return None,
    };
    let is_json = head.uri.path() == STATUS_PATH && status.is_success();
    let content_type = if is_json { "application/json" } else { prometheus::TEXT_FORMAT };

    let mut answer = Answer::new(text.into());
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    Some(answer)
}

/// Returns whether a request's host is a loopback address or `localhost`. A web site could point any other name here, and
/// read the names of callers and keys through its visitor's browser.
fn names_this_machine(head: &Parts) -> bool {
    let in_header = || Authority::try_from(head.headers.get(HOST)?.as_bytes()).ok();
    let Some(authority) = head.uri.authority().cloned().or_else(in_header) else { return false };

    let host = authority.host().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

/// Returns a line for each Region. The agent is ready if one has answered and has not failed since.
fn readiness(relay: &Relay) -> (StatusCode, String) {
    let (mut status, mut text) = (StatusCode::SERVICE_UNAVAILABLE, String::new());
    for region in &relay.regions {
        let state = match region.condition() {
            Condition::Usable => {
                status = StatusCode::OK;
                "usable".to_owned()
            }
            Condition::Unknown => "no answer yet".to_owned(),
            Condition::Failing | Condition::Slow | Condition::Silent => region.last_failure(),
        };
        text.extend([region.name().as_str(), ": ", &state, "\n"]);
    }
    (status, text)
}
