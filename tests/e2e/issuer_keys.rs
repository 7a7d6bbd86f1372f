//! Keys of identity providers: each issuer's file stands alone, and a node fetches rotated keys from a server of the test.

use crate::web_identity::{assume, element};
use kms_enclave_sim::IdentityProvider;
use meridian_tests::installed::Installed;
use meridian_tests::{US, eventually, http1};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

/// A provider's HTTPS server on loopback.
struct Server {
    url: String,
    keys: Mutex<String>,
    fetches: AtomicUsize,
}

impl Server {
    /// Starts a server with a certificate of the cluster's authority.
    async fn start(cluster: &Installed) -> Arc<Self> {
        Self::start_with(&cluster.directory().join(US), true).await
    }

    /// Starts a server with `node.pem` of a directory. An untidy one sends neither a length nor TLS's closing alert.
    async fn start_with(files: &Path, is_tidy: bool) -> Arc<Self> {
        let chain = vec![CertificateDer::from_pem_file(files.join("node.pem")).unwrap()];
        let key = PrivateKeyDer::from_pem_file(files.join("node-key.pem")).unwrap();
        let builder = rustls::ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let tls = tokio_rustls::TlsAcceptor::from(Arc::new(builder.with_single_cert(chain, key).unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}/realm", listener.local_addr().unwrap());
        let server = Arc::new(Self { url, keys: Mutex::default(), fetches: AtomicUsize::new(0) });
        let serving = Arc::clone(&server);
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let Ok(stream) = tls.accept(socket).await else { continue };
                let (mut stream, mut head) = (BufReader::new(stream), String::new());
                while stream.read_line(&mut head).await.is_ok_and(|bytes| bytes > 2) {}
                let body = serving.answer(&head);
                let length = if is_tidy { format!("content-length: {}\r\n", body.len()) } else { String::new() };
                drop(stream.write_all(format!("HTTP/1.1 200 OK\r\n{length}\r\n{body}").as_bytes()).await);
                drop(if is_tidy { stream.shutdown().await } else { stream.flush().await });
            }
        });
        server
    }

    fn answer(&self, head: &str) -> String {
        if head.starts_with("GET /realm/.well-known/openid-configuration ") {
            return format!(r#"{{"issuer":"{0}","jwks_uri":"{0}/keys"}}"#, self.url);
        }
        self.fetches.fetch_add(1, Ordering::Relaxed);
        self.keys.lock().unwrap().clone()
    }

    fn publish(&self, keys: String) {
        *self.keys.lock().unwrap() = keys;
    }
}

/// A signing key with its ID.
struct Key(IdentityProvider, &'static str);

impl Key {
    fn new(url: &str, id: &'static str) -> Self {
        Self(IdentityProvider::elliptic(url), id)
    }

    fn set(&self) -> String {
        self.0.key_set().replace("\"one\"", &format!("\"{}\"", self.1))
    }

    /// Returns whether the node verifies a token of the key. No role exists, so it then denies access.
    async fn is_verified(&self, cluster: &Installed) -> bool {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
        let token =
            self.0.sign(&self.0.header().replace("one", self.1), &self.0.claims("job", "sts.amazonaws.com", now));
        element(&assume(&cluster.api(US), &token).await, "Code") == "AccessDenied"
    }
}

async fn status_says(cluster: &Installed, text: &str) {
    let says = || async { cluster.cli(&["status"]).await.stdout.contains(text).then_some(()) };
    eventually(&format!("status says: {text}"), says).await;
}

async fn metric(cluster: &Installed, name: &str, issuer: &str) -> f64 {
    let text = String::from_utf8(http1::get(&cluster.operations(US), "/metrics").await.body).unwrap();
    let series = format!("{name}{{issuer=\"{issuer}\"}} ");
    text.lines().find_map(|line| line.strip_prefix(&series)).unwrap_or_else(|| panic!("no {series}")).parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unusable_file_affects_its_own_issuer_only() {
    let mut cluster = Installed::make(&[US], &[]);
    cluster.serve_http();
    let (a, b) = ("https://a.example.com", "https://b.example.com");
    let (old, new, other) = (Key::new(a, "old"), Key::new(a, "new"), Key::new(b, "other"));
    let files = cluster.directory().join(US);
    let write = |file: &str, text: String| std::fs::write(files.join(file), text).unwrap();
    for (url, file, key) in [(a, "a.json", &old), (b, "b.json", &other)] {
        cluster.configure(US, &format!("\n[[sts.oidc_issuers]]\nurl = \"{url}\"\nkeys = \"{file}\"\n"));
        write(file, key.set());
    }
    cluster.start_all().await;
    assert!(old.is_verified(&cluster).await && !new.is_verified(&cluster).await);
    assert_eq!(metric(&cluster, "meridian_token_unknown_keys_total", a).await, 1.0);
    eventually("the key is logged", || async { cluster.log(US).contains(r#""key_id":"new""#).then_some(()) }).await;

    write("a.json", new.set());
    write("b.json", String::new());
    cluster.reload(US);
    eventually("the new key is in force", || async { new.is_verified(&cluster).await.then_some(()) }).await;
    assert!(other.is_verified(&cluster).await && !old.is_verified(&cluster).await);

    cluster.kill(US);
    cluster.start_again(US).await;
    assert!(new.is_verified(&cluster).await && !other.is_verified(&cluster).await);
    assert_eq!(metric(&cluster, "meridian_token_issuer_keys", b).await, 0.0);
    let status = cluster.cli(&["status"]).await.stdout;
    assert!(status.contains("b.json"), "{status}");

    write("a.json", r#"{"keys":[]}"#.to_owned());
    cluster.reload(US);
    status_says(&cluster, &format!("{US} refuses the tokens of {a}")).await;
    assert!(!new.is_verified(&cluster).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_fetches_rotated_keys_at_a_bounded_rate_and_keeps_the_last_good_ones() {
    let (mut cluster, stranger) = (Installed::make(&[US], &[]), Installed::make(&[US], &[]));
    cluster.serve_http();
    let (server, untrusted) = (Server::start(&cluster).await, Server::start(&stranger).await);
    for Server { url, .. } in [&*server, &*untrusted] {
        cluster.configure(US, &format!("\n[[sts.oidc_issuers]]\nurl = \"{url}\"\nfetch = true\nca = \"ca.pem\"\n"));
    }
    let (old, new) = (Key::new(&server.url, "old"), Key::new(&server.url, "new"));
    server.publish(old.set());
    let started = Instant::now();
    cluster.start_all().await;
    eventually("the first key is fetched", || async { old.is_verified(&cluster).await.then_some(()) }).await;
    server.publish(new.set());
    eventually("a token causes a fetch", || async { new.is_verified(&cluster).await.then_some(()) }).await;
    for _ in 0..20 {
        assert!(!old.is_verified(&cluster).await, "the provider has withdrawn it");
    }
    let fetches = u64::try_from(server.fetches.load(Ordering::Relaxed)).unwrap();
    assert!(fetches <= started.elapsed().as_secs() / 5 + 1, "{fetches} fetches in {:?}", started.elapsed());
    let failures = "meridian_token_key_fetch_failures_total";
    assert!(metric(&cluster, failures, &untrusted.url).await > 0.0 && untrusted.fetches.load(Ordering::Relaxed) == 0);
    status_says(&cluster, &format!("cannot fetch the keys of {}, and refuses its tokens", untrusted.url)).await;

    assert!(cluster.stop(US).success());
    server.publish(old.set() + &" ".repeat(600_000));
    cluster.start_again(US).await;
    eventually("a fetch fails", || async { (metric(&cluster, failures, &server.url).await > 0.0).then_some(()) }).await;
    assert!(new.is_verified(&cluster).await && !old.is_verified(&cluster).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_small_server_with_a_self_signed_certificate_publishes_and_withdraws_its_key() {
    let mut cluster = Installed::make(&[US], &[]);
    cluster.serve_http();
    let files = cluster.directory();
    let request = "req -x509 -newkey rsa:2048 -nodes -keyout node-key.pem -out node.pem -subj /CN=id \
                   -addext subjectAltName=IP:127.0.0.1";
    let made = Command::new("openssl").args(request.split(' ')).current_dir(&files).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    let server = Server::start_with(&files, false).await;
    let (url, key) = (&server.url, Key::new(&server.url, "only"));
    std::fs::write(files.join(US).join("first.json"), key.set()).unwrap();
    let source = "fetch = true\nca = '../node.pem'\nkeys = 'first.json'";
    cluster.configure(US, &format!("\n[[sts.oidc_issuers]]\nurl = '{url}'\n{source}\n"));
    server.publish(r#"{"keys":["#.to_owned());
    cluster.start_all().await;
    status_says(&cluster, &format!("cannot fetch the keys of {url}, and uses earlier ones")).await;
    assert!(key.is_verified(&cluster).await, "a truncated answer withdraws nothing");

    server.publish(r#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"AA"}]}"#.to_owned());
    cluster.reload(US);
    status_says(&cluster, &format!("refuses the tokens of {url}")).await;
    assert!(!key.is_verified(&cluster).await);

    // Neither the file nor an older copy brings the key back while the provider fails.
    assert!(cluster.stop(US).success());
    server.publish(String::new());
    cluster.start_again(US).await;
    assert!(!key.is_verified(&cluster).await);
    server.publish(key.set());
    eventually("the key is fetched again", || async { key.is_verified(&cluster).await.then_some(()) }).await;
}
