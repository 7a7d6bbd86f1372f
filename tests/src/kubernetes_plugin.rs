//! A process of `meridian kubernetes-plugin`, and the calls of an API server to it. It ends with the test.

use crate::cluster::{GUARDIAN, STOP_DEADLINE, dismiss_guardian, pid_of, remove, wait};
use crate::random::say;
use crate::{binary, eventually, http1, ports};
use kms_proto::kubernetes::v2::key_management_service_client::KeyManagementServiceClient;
use kms_proto::kubernetes::v2::{DecryptRequest, EncryptRequest, EncryptResponse, StatusRequest};
use rustix::process::{Signal, kill_process};
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;
use tonic::Status;
use tonic::transport::Endpoint;

/// The plugin's `--timeout`: four times the default, for a machine that is busy with other tests.
const TIMEOUT: &str = "10s";
/// Longest wait for the plugin's answer.
const CALL_DEADLINE: Duration = Duration::from_secs(60);

/// A plugin with its socket and its state file, which outlast its processes.
#[derive(Debug)]
pub struct Plugin {
    work: PathBuf,
    operations: String,
    process: Option<Child>,
}

impl Plugin {
    /// Starts a plugin with further arguments, and waits until it listens.
    pub async fn start(arguments: &[&str]) -> Self {
        let work = tempfile::Builder::new().prefix("meridian-test-").tempdir().expect("a directory can be made").keep();
        let mut plugin = Self { work, operations: format!("127.0.0.1:{}", ports::free_base()), process: None };
        plugin.restart(arguments).await;
        plugin
    }

    /// Kills the process as `kill -9` does, starts another one, and waits until it listens.
    pub async fn restart(&mut self, arguments: &[&str]) {
        self.end(Signal::KILL);
        let log = File::options().create(true).append(true).open(self.work.join("log")).expect("a file can be made");
        let mut command = Command::new("/bin/sh");
        command.args(["-c", GUARDIAN, "sh"]).arg(&self.work).arg(binary::meridian()).arg("kubernetes-plugin");
        command.args(["--timeout", TIMEOUT, "--ops-listen", &self.operations, "--socket", &self.endpoint()]);
        command.args(arguments).stdin(Stdio::piped()).stdout(log.try_clone().expect("a descriptor")).stderr(log);
        self.process = Some(command.spawn().expect("a shell can be run"));
        // The plugin opens this port after its socket.
        let listens = || async { tokio::net::TcpStream::connect(&self.operations).await.ok() };
        drop(eventually("the plugin listens", listens).await);
    }

    /// Ends the process with a signal, and returns its exit status; `None` if none runs.
    pub fn end(&mut self, signal: Signal) -> Option<ExitStatus> {
        let mut process = self.process.take()?;
        dismiss_guardian(&mut process);
        kill_process(pid_of(&process), signal).expect("the process is ours");
        Some(wait(&mut process, STOP_DEADLINE).expect("the plugin ends"))
    }

    /// Waits until the process has ended without a request, and returns its exit status.
    pub fn ended(&mut self) -> ExitStatus {
        let mut process = self.process.take().expect("the plugin was started");
        dismiss_guardian(&mut process);
        wait(&mut process, STOP_DEADLINE).expect("the plugin ends")
    }

    /// Sends SIGHUP.
    pub fn reload(&self) {
        kill_process(pid_of(self.process.as_ref().expect("the plugin runs")), Signal::HUP).expect("it is alive");
    }

    /// Returns the path of the socket.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.work.join("run/kms.sock")
    }

    /// Returns the log of all its processes.
    #[must_use]
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.work.join("log")).unwrap_or_default()
    }

    /// Returns status and body of a path of health checks and metrics.
    pub async fn get(&self, path: &str) -> (u16, String) {
        let response = http1::get(&self.operations, path).await;
        (response.status, String::from_utf8(response.body).expect("text"))
    }

    /// Calls Status, and returns the `key_id`.
    ///
    /// # Errors
    /// The plugin's error.
    pub async fn status(&self) -> Result<String, Status> {
        let status = self.client().status(StatusRequest {}).await?.into_inner();
        assert_eq!((status.version.as_str(), status.healthz.as_str()), ("v2", "ok"));
        Ok(status.key_id)
    }

    /// Calls Encrypt.
    ///
    /// # Errors
    /// The plugin's error.
    pub async fn encrypt(&self, plaintext: &[u8]) -> Result<EncryptResponse, Status> {
        let request = EncryptRequest { plaintext: plaintext.to_vec(), uid: "test".to_owned() };
        Ok(self.client().encrypt(request).await?.into_inner())
    }

    /// Calls Decrypt with what Encrypt has returned.
    ///
    /// # Errors
    /// The plugin's error.
    pub async fn decrypt(&self, encrypted: &EncryptResponse) -> Result<Vec<u8>, Status> {
        let EncryptResponse { ciphertext, key_id } = encrypted.clone();
        let request = DecryptRequest { ciphertext, key_id, uid: "test".to_owned() };
        Ok(self.client().decrypt(request).await?.into_inner().plaintext)
    }

    /// Returns the socket as the API server's configuration names it.
    fn endpoint(&self) -> String {
        format!("unix://{}", self.socket().display())
    }

    fn client(&self) -> KeyManagementServiceClient {
        let endpoint = Endpoint::from_shared(self.endpoint()).expect("a socket's path");
        KeyManagementServiceClient::new(endpoint.timeout(CALL_DEADLINE).connect_lazy())
    }
}

impl Drop for Plugin {
    fn drop(&mut self) {
        if std::thread::panicking() {
            say(&format!("---- kubernetes-plugin\n{}", self.log()));
        }
        self.end(Signal::KILL);
        remove(&self.work);
    }
}
