//! The cost of a request from its parsed head to its recorded answer: authentication, JSON, authorisation, cryptography
//! and the audit log, without a network.
//!
//! `cargo bench -p kms-aws --bench requests` prints time and allocations.
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a failed step ends the benchmark, and its figures go to standard output"
)]

mod region;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::Request;
use kms_aws::Api;
use kms_service::Origin;
use region::{ACCESS_KEY, REGION, SECRET_KEY, TIME};
use sha2::{Digest as _, Sha256};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use std::alloc::System;
use std::time::{Duration, Instant};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Requests that fill caches before a measurement.
const WARM_UP: usize = 100;
/// Requests whose allocations are counted, and those whose time is measured.
const MEASURED: usize = 2_000;
/// Rounds of time measurements, of which the fastest counts.
const ROUNDS: usize = 10;

/// The measured requests: operation and bytes of the plaintext.
const REQUESTS: [(&str, usize); 4] = [("Encrypt", 32), ("Encrypt", 4096), ("Decrypt", 32), ("GenerateDataKey", 32)];

/// One request and the Region that answers it.
struct Bench {
    runtime: tokio::runtime::Runtime,
    api: Api,
    request: Request<Bytes>,
}

impl Bench {
    fn new(operation: &'static str, length: usize) -> Self {
        let (api, runtime) = (region::api(), tokio::runtime::Builder::new_current_thread().build().unwrap());
        let ask = |operation: &str, body: String| -> serde_json::Value {
            let (answer, _outcome) = runtime.block_on(handle(&api, signed(operation, body)));
            assert!(answer.status().is_success(), "{:?}", answer.body());
            serde_json::from_slice(answer.body()).unwrap()
        };
        let key_id = ask("CreateKey", "{}".into())["KeyMetadata"]["KeyId"].as_str().unwrap().to_owned();
        let plaintext = STANDARD.encode(vec![7; length]);
        let context = r#""EncryptionContext":{"purpose":"bench"}"#;
        let encrypt = format!(r#"{{"KeyId":"{key_id}","Plaintext":"{plaintext}",{context}}}"#);
        let body = match operation {
            "Encrypt" => encrypt,
            "Decrypt" => {
                let blob = ask("Encrypt", encrypt)["CiphertextBlob"].as_str().unwrap().to_owned();
                format!(r#"{{"CiphertextBlob":"{blob}",{context}}}"#)
            }
            _ => format!(r#"{{"KeyId":"{key_id}","NumberOfBytes":{length},{context}}}"#),
        };
        Self { request: signed(operation, body), api, runtime }
    }

    /// Makes the request several times, one after the other.
    fn run(&self, count: usize) {
        for _ in 0..count {
            let handled = handle(&self.api, self.request.clone());
            let (answer, _outcome) = self.runtime.block_on(handled);
            assert!(answer.status().is_success());
        }
    }
}

fn handle(api: &Api, request: Request<Bytes>) -> impl Future<Output = (http::Response<Bytes>, kms_aws::Outcome)> {
    let (head, body) = request.into_parts();
    api.handle(api.request_id(), kms_aws::RequestKind::of(&head), Origin::default(), Request::from_parts(head, body))
}

/// Prints a row for each request.
fn main() {
    println!("| request | time | allocations | bytes allocated |\n| --- | --- | --- | --- |");
    for (operation, length) in REQUESTS {
        let bench = Bench::new(operation, length);
        bench.run(WARM_UP);
        let before = ALLOCATOR.stats();
        bench.run(MEASURED);
        let after = ALLOCATOR.stats();
        let allocations = after.allocations + after.reallocations - before.allocations - before.reallocations;
        let bytes = after.bytes_allocated - before.bytes_allocated;
        let time = (0..ROUNDS).map(|_| time_of(&bench)).min().unwrap_or_default() / u32::try_from(MEASURED).unwrap();
        println!(
            "| {operation} {length} B | {:.1} µs | {} | {} |",
            time.as_secs_f64() * 1e6,
            allocations / MEASURED,
            bytes / MEASURED,
        );
    }
}

fn time_of(bench: &Bench) -> Duration {
    let started = Instant::now();
    bench.run(MEASURED);
    started.elapsed()
}

/// Returns a request with the headers that boto3 sends.
fn signed(operation: &str, body: String) -> Request<Bytes> {
    let target = format!("TrentService.{operation}");
    let headers = [
        ("content-type", "application/x-amz-json-1.1"),
        ("host", "kms.us-east-1.amazonaws.com"),
        ("x-amz-date", TIME),
        ("x-amz-target", &target),
    ];
    let names = headers.map(|(name, _)| name).join(";");
    let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
    let canonical = format!("POST\n/\n\n{lines}\n{names}\n{}", hex::encode(Sha256::digest(&body)));
    let scope = format!("{}/{REGION}/kms/aws4_request", &TIME[..8]);
    let to_sign = format!("AWS4-HMAC-SHA256\n{TIME}\n{scope}\n{}", hex::encode(Sha256::digest(canonical)));
    let parts = [&TIME[..8], REGION, "kms", "aws4_request", &to_sign];
    let signature = parts.iter().fold(format!("AWS4{SECRET_KEY}").into_bytes(), |key, part| {
        let mut mac = Hmac::<Sha256>::new_from_slice(&key).unwrap();
        mac.update(part.as_bytes());
        mac.finalize().into_bytes().to_vec()
    });
    let credential = format!("Credential={ACCESS_KEY}/{scope}");
    let authorization =
        format!("AWS4-HMAC-SHA256 {credential}, SignedHeaders={names}, Signature={}", hex::encode(signature));
    let mut request = Request::post("/").header("authorization", authorization).header("content-length", body.len());
    for (name, value) in headers {
        request = request.header(name, value);
    }
    let agent =
        "Boto3/1.42.1 md/Botocore#1.42.1 ua/2.1 os/linux#6.1.0 md/arch#x86_64 lang/python#3.13.5 cfg/retry-mode#legacy";
    let request = request.header("user-agent", agent).header("accept-encoding", "identity");
    request.header("amz-sdk-request", "attempt=1").body(Bytes::from(body)).unwrap()
}
