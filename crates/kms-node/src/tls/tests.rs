//! Claims about certificates and mutual TLS, with real sockets.

use super::in_force::NodeName;
use super::incoming::Incoming;
use super::*;
use crate::config::ApiTls;
use futures::StreamExt as _;
use kms_tls::TlsFiles;
use kms_tls::pki::Authority;
use kms_tls::{ClientTls, Credentials, IdentityError, PeerCalls, PeerIdentity, certificates, channel};
use kms_types::{ClusterId, RegionName};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::assert_matches;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected as _;

const DEADLINE: Duration = Duration::from_secs(10);

/// A cluster's authority with certificates in a directory of its own.
struct Cluster {
    directory: tempfile::TempDir,
    authority: Authority,
}

impl Cluster {
    fn new(id: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::create(&cluster_id(id), directory.path()).unwrap();
        authority.issue_region(&region("us-east-1"), &[]).unwrap().write(directory.path(), "us-east-1").unwrap();
        authority.issue_region(&region("eu-west-1"), &[]).unwrap().write(directory.path(), "eu-west-1").unwrap();
        authority.issue_operator().unwrap().write(directory.path(), "operator").unwrap();
        authority.issue_principal("app").unwrap().write(directory.path(), "app").unwrap();
        Self { directory, authority }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn files(&self, name: &str) -> TlsFiles {
        TlsFiles {
            ca: self.file("ca.pem"),
            cert: self.file(&format!("{name}.pem")),
            key: self.file(&format!("{name}-key.pem")),
        }
    }

    fn credentials(&self, name: &str) -> Credentials {
        Credentials::load(&self.files(name)).unwrap()
    }

    async fn listen(&self, name: &str, shutdown: &CancellationToken) -> (std::net::SocketAddr, Incoming) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let config = self.credentials(name).server_config().unwrap();
        (address, incoming(listener, Arc::new(ServerTls::new(config)), settings(), shutdown.clone()))
    }
}

fn settings() -> IncomingSettings {
    IncomingSettings {
        revocations: Default::default(),
        clients: Arc::default(),
        cluster_id: cluster_id("one"),
        handshakes_max: 4,
        connections_max: 8,
        handshake_timeout: Duration::from_millis(300),
        idle_timeout: DEADLINE,
    }
}

fn cluster_id(id: &str) -> ClusterId {
    ClusterId::parse(id).unwrap()
}

fn region(name: &str) -> RegionName {
    RegionName::parse(name).unwrap()
}

fn founder() -> PeerIdentity {
    PeerIdentity::Operator(kms_types::OperatorName::founder(), kms_types::Rights::Admin)
}

fn us() -> NodeName {
    NodeName { cluster_id: cluster_id("one"), region: region("us-east-1") }
}

/// Connects and waits for the server's verdict: with TLS 1.3 a client learns of its refusal by reading.
async fn exchange(address: std::net::SocketAddr, config: Arc<ClientConfig>, server: &str) -> std::io::Result<u8> {
    let socket = TcpStream::connect(address).await?;
    let name = ServerName::try_from(format!("{server}.meridian.internal")).unwrap();
    let mut stream = TlsConnector::from(config).connect(name, socket).await?;
    stream.write_all(b"x").await?;
    stream.read_u8().await
}

/// Accepts one verified connection, answers it, and returns the client's identity.
async fn accept_one(incoming: &mut Incoming) -> PeerIdentity {
    let mut connection = tokio::time::timeout(DEADLINE, incoming.next()).await.unwrap().unwrap().unwrap();
    let byte = connection.read_u8().await.unwrap();
    connection.write_u8(byte).await.unwrap();
    connection.flush().await.unwrap();
    connection.connect_info().certificate.identity.clone()
}

#[tokio::test]
async fn regions_and_operators_are_served_while_the_runtime_of_callers_stands_still() {
    let cluster = Cluster::new("one");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let config = Arc::new(ServerTls::new(cluster.credentials("us-east-1").server_config().unwrap()));
    let client = |name| exchange(address, cluster.credentials(name).client_config().unwrap(), "us-east-1");

    // This runtime does nothing until a thread runs it.
    let callers = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let here = tokio::runtime::Handle::current();
    let runtimes = PortRuntimes { handshakes: here.clone(), cluster: here, callers: callers.handle().clone() };
    let settings = IncomingSettings { handshake_timeout: DEADLINE, ..settings() };
    let (mut of_cluster, mut of_callers) =
        incoming_apart(listener, config, settings, &runtimes, CancellationToken::new());

    let principal = tokio::spawn(client("app"));
    let mut connection = tokio::time::timeout(DEADLINE, of_callers.next()).await.unwrap().unwrap().unwrap();
    for (name, identity) in [("operator", founder()), ("eu-west-1", PeerIdentity::Region(region("eu-west-1")))] {
        let (answer, accepted) = tokio::join!(client(name), accept_one(&mut of_cluster));
        assert_eq!((answer.unwrap(), accepted), (b'x', identity));
    }

    let serve = async move {
        let byte = connection.read_u8().await?;
        connection.write_u8(byte).await?;
        connection.flush().await
    };
    // The first runtime is blocked meanwhile, so only that of the callers can watch the socket.
    std::thread::spawn(move || callers.block_on(async { tokio::time::timeout(DEADLINE, serve).await }))
        .join()
        .unwrap()
        .unwrap()
        .unwrap();
    assert_eq!(principal.await.unwrap().unwrap(), b'x');
}

#[test]
fn every_certificate_in_force_has_an_end_and_a_wrong_one_does_not_come_into_force() {
    let cluster = Cluster::new("one");
    let api = ApiTls { cert: cluster.file("eu-west-1.pem"), key: cluster.file("eu-west-1-key.pem") };
    let named = |tls: &NodeTls| tls.certificate_ends().iter().map(|end| end.certificate).collect::<Vec<_>>();
    assert_eq!(named(&NodeTls::load(&cluster.files("us-east-1"), None, us()).unwrap()), ["cluster", "authority"]);
    let tls = NodeTls::load(&cluster.files("us-east-1"), Some(&api), us()).unwrap();
    assert_eq!(named(&tls), ["api", "cluster", "authority"]);
    assert!(tls.certificate_ends().iter().all(|end| end.ends_at > 1_700_000_000));

    let (server, client) = (tls.server().load_full(), tls.client().load_full());
    tls.reload_cluster(&cluster.files("eu-west-1")).unwrap_err();
    let missing = ApiTls { cert: cluster.file("missing.pem"), key: cluster.file("missing.pem") };
    tls.reload_api(&missing).unwrap_err();
    assert!(Arc::ptr_eq(&server, &tls.server().load_full()) && Arc::ptr_eq(&client, &tls.client().load_full()));
    assert_eq!(named(&tls), ["api", "cluster", "authority"]);
    tls.reload_cluster(&cluster.files("us-east-1")).unwrap();
    assert!(!Arc::ptr_eq(&server, &tls.server().load_full()) && !Arc::ptr_eq(&client, &tls.client().load_full()));
    let missing = NodeTls::load(&cluster.files("missing"), Some(&missing), us()).unwrap_err();
    assert_eq!(missing.len(), 2, "each file that cannot be used is named: {missing:?}");
}

#[test]
fn credentials_of_another_node_are_named_with_their_file() {
    let (cluster, foreign) = (Cluster::new("one"), Cluster::new("one"));
    let message = |files: &TlsFiles, id: &str| {
        let node = NodeName { cluster_id: cluster_id(id), region: region("us-east-1") };
        NodeTls::load(files, None, node).unwrap_err().pop().unwrap().to_string()
    };
    let check = |files: &TlsFiles, id: &str, expected: &str| {
        let text = message(files, id);
        assert!(text.contains(expected), "{text}");
    };
    let of_region = "eu-west-1.pem is that of spiffe://one/region/eu-west-1, and by node.toml this node is \
                     spiffe://one/region/us-east-1";
    check(&cluster.files("eu-west-1"), "one", of_region);
    check(&cluster.files("us-east-1"), "two", "us-east-1.pem is that of spiffe://one/region/us-east-1");
    check(&cluster.files("operator"), "one", "operator.pem is that of spiffe://one/operator");
    let authority = TlsFiles { ca: foreign.file("ca.pem"), ..cluster.files("us-east-1") };
    check(&authority, "one", "us-east-1.pem was not issued by the CA in");
    let key = TlsFiles { key: cluster.file("operator-key.pem"), ..cluster.files("us-east-1") };
    check(&key, "one", "operator-key.pem cannot be used with the certificate in");
    let nameless = TlsFiles { cert: cluster.file("ca.pem"), key: cluster.file("ca-key.pem"), ..cluster.files("ca") };
    check(&nameless, "one", "ca.pem is not that of a cluster's node");
}

#[tokio::test]
async fn each_certificate_names_its_holder() {
    let cluster = Cluster::new("one");
    let shutdown = CancellationToken::new();
    let (address, mut incoming) = cluster.listen("us-east-1", &shutdown).await;
    let cases = [
        ("eu-west-1", PeerIdentity::Region(region("eu-west-1"))),
        ("operator", founder()),
        ("app", PeerIdentity::Principal("app".into())),
    ];
    for (name, expected) in cases {
        let config = cluster.credentials(name).client_config().unwrap();
        let (answer, identity) = tokio::join!(exchange(address, config, "us-east-1"), accept_one(&mut incoming));
        assert_eq!(answer.unwrap(), b'x');
        assert_eq!(identity, expected);
    }
    shutdown.cancel();
    assert!(tokio::time::timeout(DEADLINE, incoming.next()).await.unwrap().is_none());
}

#[tokio::test]
async fn server_of_another_region_is_refused() {
    let cluster = Cluster::new("one");
    let shutdown = CancellationToken::new();
    let (address, _incoming) = cluster.listen("us-east-1", &shutdown).await;
    let config = cluster.credentials("operator").client_config().unwrap();
    exchange(address, config, "eu-west-1").await.unwrap_err();
}

#[tokio::test]
async fn client_of_another_authority_is_refused() {
    let (cluster, foreign) = (Cluster::new("one"), Cluster::new("one"));
    let shutdown = CancellationToken::new();
    let (address, mut incoming) = cluster.listen("us-east-1", &shutdown).await;
    // Trusts the right authority, shows a certificate of the wrong one.
    let mixed = Credentials::load(&TlsFiles { ca: cluster.file("ca.pem"), ..foreign.files("operator") }).unwrap();
    exchange(address, mixed.client_config().unwrap(), "us-east-1").await.unwrap_err();
    // And a server of the wrong authority is refused by the client.
    exchange(address, foreign.credentials("operator").client_config().unwrap(), "us-east-1").await.unwrap_err();
    shutdown.cancel();
    assert!(tokio::time::timeout(DEADLINE, incoming.next()).await.unwrap().is_none(), "no connection was accepted");
}

#[tokio::test]
async fn client_without_certificate_and_tls12_are_refused() {
    let cluster = Cluster::new("one");
    let shutdown = CancellationToken::new();
    let (address, mut incoming) = cluster.listen("us-east-1", &shutdown).await;
    let anonymous = kms_tls::api_client_config(&cluster.file("ca.pem")).unwrap();
    exchange(address, Arc::new(anonymous), "us-east-1").await.unwrap_err();
    // Offers no version but TLS 1.2, in a hand-made hello: the library is built without it.
    let mut socket = TcpStream::connect(address).await.unwrap();
    socket.write_all(&tls12_client_hello()).await.unwrap();
    let mut alert = [0_u8; 7];
    socket.read_exact(&mut alert).await.unwrap();
    assert_eq!((alert[0], alert[5], alert[6]), (21, 2, 70), "fatal alert protocol_version");
    shutdown.cancel();
    assert!(tokio::time::timeout(DEADLINE, incoming.next()).await.unwrap().is_none(), "no connection was accepted");
}

/// Returns a ClientHello by RFC 5246 §7.4.1.2: version 1.2, one cipher suite, signature algorithms, no
/// `supported_versions`.
fn tls12_client_hello() -> Vec<u8> {
    let mut body = vec![3, 3];
    body.extend([7_u8; 32]);
    body.push(0);
    body.extend([0, 2, 0xc0, 0x2b, 1, 0]);
    let extensions = [0, 13, 0, 4, 0, 2, 4, 3, 0, 10, 0, 4, 0, 2, 0, 23];
    body.extend([0, u8::try_from(extensions.len()).unwrap()]);
    body.extend(extensions);
    let length = u8::try_from(body.len()).unwrap();
    let mut record = vec![22, 3, 1, 0, length + 4, 1, 0, 0, length];
    record.extend(body);
    record
}

#[tokio::test]
async fn silent_clients_do_not_keep_others_out() {
    let cluster = Cluster::new("one");
    let shutdown = CancellationToken::new();
    let (address, mut incoming) = cluster.listen("us-east-1", &shutdown).await;
    let mut silent = Vec::new();
    for _ in 0..8 {
        silent.push(TcpStream::connect(address).await.unwrap());
    }
    let config = cluster.credentials("operator").client_config().unwrap();
    let both = async { tokio::join!(exchange(address, config, "us-east-1"), accept_one(&mut incoming)) };
    let (answer, identity) = tokio::time::timeout(DEADLINE, both).await.unwrap();
    assert_eq!((answer.unwrap(), identity), (b'x', founder()));
}

#[test]
fn a_certificate_of_another_cluster_or_without_identity_is_refused() {
    let cluster = Cluster::new("one");
    let credentials = cluster.credentials("operator");
    let operator = credentials.chain.first().unwrap();
    assert_eq!(PeerIdentity::from_certificate(operator, &cluster_id("one")), Ok(founder()));
    assert_eq!(PeerIdentity::from_certificate(operator, &cluster_id("on")), Err(IdentityError::Foreign));
    assert_eq!(PeerIdentity::from_certificate(operator, &cluster_id("two")), Err(IdentityError::Foreign));
    assert_eq!(PeerIdentity::from_certificate(b"junk", &cluster_id("one")), Err(IdentityError::Unreadable));
    assert_eq!(PeerIdentity::from_chain(None, &cluster_id("one")), Err(IdentityError::Missing));
    let authority = certificates(&cluster.directory.path().join("ca.pem")).unwrap();
    assert_eq!(PeerIdentity::from_chain(Some(&authority), &cluster_id("one")), Err(IdentityError::NotOneUri));
}

#[tokio::test]
async fn reopened_authority_issues_certificates_that_are_accepted() {
    let cluster = Cluster::new("one");
    let reopened = Authority::open(&cluster_id("one"), cluster.directory.path()).unwrap();
    assert_eq!(reopened.certificate_pem(), cluster.authority.certificate_pem());
    reopened.issue_principal("later").unwrap().write(cluster.directory.path(), "later").unwrap();
    let shutdown = CancellationToken::new();
    let (address, mut incoming) = cluster.listen("eu-west-1", &shutdown).await;
    let config = cluster.credentials("later").client_config().unwrap();
    let (answer, identity) = tokio::join!(exchange(address, config, "eu-west-1"), accept_one(&mut incoming));
    assert_eq!((answer.unwrap(), identity), (b'x', PeerIdentity::Principal("later".into())));
}

#[test]
fn private_keys_are_private_and_never_overwritten() {
    use std::os::unix::fs::PermissionsExt as _;
    let cluster = Cluster::new("one");
    for name in ["ca-key.pem", "us-east-1-key.pem", "operator-key.pem", "app-key.pem"] {
        let mode = std::fs::metadata(cluster.directory.path().join(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
    let again = cluster.authority.issue_operator().unwrap().write(cluster.directory.path(), "operator");
    assert_matches!(again, Err(kms_tls::pki::PkiError::Write { .. }));
    assert_matches!(
        Authority::create(&cluster_id("one"), cluster.directory.path()),
        Err(kms_tls::pki::PkiError::Write { .. })
    );
}

#[tokio::test]
async fn channel_reaches_the_region_it_names_and_no_other() {
    let cluster = Cluster::new("one");
    let shutdown = CancellationToken::new();
    let (address, incoming) = cluster.listen("us-east-1", &shutdown).await;
    let (_reporter, health) = tonic_health::server::health_reporter();
    let server = tonic::transport::Server::builder().serve_with_incoming(health, incoming);
    let server = tokio::spawn(server);
    let tls = Arc::new(ClientTls::new(cluster.credentials("eu-west-1").client_config().unwrap()));
    let calls = PeerCalls {
        cluster_id: cluster_id("one"),
        tls,
        revocations: Default::default(),
        user_agent: "meridian".to_owned(),
        connect_timeout: kms_tls::CONNECT_TIMEOUT,
    };
    for (name, reached) in [("us-east-1", true), ("eu-west-1", false)] {
        let channel = channel(Arc::new(move || address.to_string()), &region(name), &calls).unwrap();
        let mut client = tonic_health::pb::health_client::HealthClient::new(channel);
        let request = tonic_health::pb::HealthCheckRequest { service: String::new() };
        let answer = tokio::time::timeout(DEADLINE, client.check(request)).await.unwrap();
        assert_eq!(answer.is_ok(), reached, "{name}: {answer:?}");
    }
    shutdown.cancel();
    tokio::time::timeout(DEADLINE, server).await.unwrap().unwrap().unwrap();
}
