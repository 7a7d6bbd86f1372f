//! The replacement of an installed cluster's authority: the operator's part, and applications that must not notice it.

use crate::cli::{self, Answer};
use crate::http1::RawRequest;
use crate::installed::Installed;
use crate::sigv4::Signer;
use crate::{AP, REGIONS, US, eventually};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::RwLock;
use tokio::task::JoinHandle;

const FILES: [&str; 3] = ["ca.pem", "node.pem", "node-key.pem"];
/// Pause between two rounds of an application, which leaves processor time to the nodes.
const PAUSE: Duration = Duration::from_millis(10);

/// Makes the nodes read copies of their certificates from the next start or reload on, as on machines of their own.
pub fn use_copies(cluster: &Installed) {
    for region in REGIONS {
        let directory = cluster.directory().join(region);
        std::fs::create_dir(directory.join("machine")).expect("a directory can be made");
        copy_files(cluster, region);
        let text = std::fs::read_to_string(directory.join("node.toml")).expect("init wrote the configuration");
        let moved = |text: String, file| text.replace(&format!("\"{file}\""), &format!("\"machine/{file}\""));
        let text = FILES.into_iter().fold(text, moved);
        assert!(text.contains("machine/ca.pem"), "{text}");
        std::fs::write(directory.join("node.toml"), text).expect("the configuration can be written");
    }
}

fn copy_files(cluster: &Installed, region: &str) {
    let directory = cluster.directory().join(region);
    for file in FILES {
        std::fs::copy(directory.join(file), directory.join("machine").join(file)).expect("a file can be copied");
    }
}

/// Copies the certificates of Regions to their machines, and reloads their nodes.
pub fn deliver(cluster: &Installed, regions: &[&str]) {
    for region in regions {
        copy_files(cluster, region);
        cluster.reload(region);
    }
}

/// Returns the arguments of the command that replaces the authority.
#[must_use]
pub fn arguments(cluster: &Installed, options: &str) -> Vec<String> {
    let command = ["certificates", "replace-authority", &cluster.directory().display().to_string()].map(str::to_owned);
    command.into_iter().chain(options.split_whitespace().map(str::to_owned)).collect()
}

/// Runs the command that replaces the authority.
pub async fn replace(cluster: &Installed, options: &str) -> Answer {
    let arguments = arguments(cluster, options);
    let run = move || cli::run(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
    tokio::task::spawn_blocking(run).await.expect("the command was run")
}

/// Runs that command until the present step is done. It must then print `expected`.
pub async fn advance(cluster: &Installed, options: &str, expected: &str) {
    let answer = replace(cluster, &format!("--wait 40s {options}")).await.done();
    assert!(answer.stdout.contains(expected), "{answer:?}");
}

/// One application for each Region. It makes a TLS handshake for each request, and repeats none.
#[derive(Debug)]
pub struct Applications {
    shared: Arc<Shared>,
    tasks: Vec<(Arc<AtomicU64>, JoinHandle<()>)>,
}

#[derive(Debug)]
struct Shared {
    bundle: PathBuf,
    /// The Region that gets no requests. Each round holds a read lock.
    avoided: RwLock<Option<&'static str>>,
    ends: AtomicBool,
}

struct Application {
    shared: Arc<Shared>,
    region: &'static str,
    api: String,
    signer: Signer,
    key: Value,
    /// The Region to which its own forwards requests.
    other: &'static str,
}

impl Applications {
    /// Starts the applications with the cluster's present CA bundle. Requests are forwarded from and to ap-southeast-1.
    pub async fn start(cluster: &Installed) -> Self {
        let bundle = cluster.directory().join("bundle.pem");
        std::fs::copy(cluster.authority(), &bundle).expect("a file can be copied");
        let shared = Arc::new(Shared { bundle, avoided: RwLock::default(), ends: AtomicBool::new(false) });
        let mut tasks = Vec::new();
        for region in REGIONS {
            let created = cluster.done(region, "CreateKey", &json!({ "MultiRegion": true })).await;
            let application = Application {
                shared: Arc::clone(&shared),
                region,
                api: cluster.api(region),
                signer: cluster.administrator(region),
                key: created["KeyMetadata"]["KeyId"].clone(),
                other: if region == AP { US } else { AP },
            };
            let rounds = Arc::new(AtomicU64::new(0));
            tasks.push((Arc::clone(&rounds), tokio::spawn(application.run(rounds))));
        }
        Self { shared, tasks }
    }

    /// Gives the applications the cluster's present CA bundle.
    pub async fn update_bundle(&self, cluster: &Installed) {
        let _between_rounds = self.shared.avoided.write().await;
        std::fs::copy(cluster.authority(), &self.shared.bundle).expect("a file can be copied");
    }

    /// Sends no further request to a Region, or to all of them again.
    pub async fn avoid(&self, region: Option<&'static str>) {
        *self.shared.avoided.write().await = region;
    }

    /// Waits for two more rounds of each application whose Region is not avoided.
    pub async fn keep_working(&self) {
        let avoided = *self.shared.avoided.read().await;
        for (region, (rounds, task)) in REGIONS.into_iter().zip(&self.tasks).filter(|it| Some(it.0) != avoided) {
            let enough = rounds.load(Ordering::Relaxed) + 2;
            eventually("an application continues", || async {
                assert!(!task.is_finished(), "a request to {region} has failed");
                (rounds.load(Ordering::Relaxed) >= enough).then_some(())
            })
            .await;
        }
    }

    /// Ends the applications, of which no request may have failed. Returns the number of their rounds.
    pub async fn end(self) -> u64 {
        self.keep_working().await;
        self.shared.ends.store(true, Ordering::Relaxed);
        let mut sum = 0;
        for (rounds, task) in self.tasks {
            task.await.expect("no request has failed");
            sum += rounds.load(Ordering::Relaxed);
        }
        sum
    }
}

impl Application {
    /// Encrypts, decrypts, changes the control state, and has a request forwarded, in each round.
    async fn run(self, rounds: Arc<AtomicU64>) {
        while !self.shared.ends.load(Ordering::Relaxed) {
            tokio::time::sleep(PAUSE).await;
            let avoided = self.shared.avoided.read().await;
            if *avoided == Some(self.region) {
                continue;
            }
            let sealed = self.call(self.region, "Encrypt", json!({ "KeyId": self.key, "Plaintext": "a2VwdA==" })).await;
            let opened = self.call(self.region, "Decrypt", json!({ "CiphertextBlob": sealed["CiphertextBlob"] })).await;
            assert_eq!(opened["Plaintext"], "a2VwdA==");
            let days = 90 + rounds.load(Ordering::Relaxed) % 2_000;
            self.call(self.region, "EnableKeyRotation", json!({ "KeyId": self.key, "RotationPeriodInDays": days }))
                .await;
            if *avoided != Some(self.other) {
                self.call(self.other, "ListAliases", json!({})).await;
            }
            rounds.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn call(&self, region: &str, operation: &str, body: Value) -> Value {
        let signer = Signer { region: region.to_owned(), ..self.signer.clone() };
        let request = RawRequest::signed(&self.api, &signer, operation, body.to_string());
        let answer = request.send_tls(&self.api, &self.shared.bundle).await;
        let text = String::from_utf8_lossy(&answer.body);
        assert_eq!(answer.status, 200, "{operation} for {region} at {}: {text}", self.region);
        serde_json::from_str(&text).unwrap_or_default()
    }
}
