//! A cluster as an operator would install it: created by `meridian init`, with one `meridian node` per Region, each on
//! its own address, and TLS everywhere. It ends with the test.

use crate::aws::{self, Kms};
use crate::cli::{self, Answer};
use crate::cluster::{GUARDIAN, READY_DEADLINE, STOP_DEADLINE, dismiss_guardian, pid_of, remove, wait};
use crate::http1::{self, RawRequest};
use crate::random::say;
use crate::sigv4::Signer;
use crate::{binary, eventually, eventually_within, panics, ports};
use rustix::process::{Signal, kill_process};
use serde_json::Value;
use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Account of the administrator.
const ACCOUNT: &str = "111122223333";
/// Number of lines from each log that a failing test prints.
const TAIL_LINES: usize = 25;

/// A cluster created by `meridian init`.
#[derive(Debug)]
pub struct Installed {
    work: PathBuf,
    base: u16,
    nodes: Vec<Node>,
    /// Whether its `init` was of a version before 1.0, whose files cannot decline backups.
    has_former_files: bool,
}

#[derive(Debug)]
struct Node {
    region: String,
    host: String,
    /// The version of `meridian` that runs it.
    program: PathBuf,
    /// Variables for every start.
    environment: Vec<(String, String)>,
    /// Further arguments of `meridian node` for every start.
    arguments: Vec<String>,
    process: Option<Child>,
}

impl Node {
    fn new(region: &str, host: String, program: PathBuf) -> Self {
        Self { region: region.to_owned(), host, program, environment: Vec::new(), arguments: Vec::new(), process: None }
    }
}

impl Installed {
    /// Creates and starts a cluster of these Regions and witnesses, and waits until every node is ready.
    ///
    /// # Panics
    /// Panics with the printed output if a step fails.
    pub async fn start(regions: &[&str], witnesses: &[&str]) -> Self {
        let mut cluster = Self::make(regions, witnesses);
        cluster.start_all().await;
        cluster
    }

    /// Creates a cluster without starting it. It has no backups, so that a test can add the folder that it needs.
    ///
    /// # Panics
    /// Panics with the printed output if a step fails.
    #[must_use]
    pub fn make(regions: &[&str], witnesses: &[&str]) -> Self {
        Self::make_with(binary::meridian(), regions, witnesses)
    }

    /// Creates a cluster of another version of `meridian` without starting it.
    ///
    /// # Panics
    /// Panics with the printed output if a step fails.
    #[must_use]
    pub fn make_with(program: &Path, regions: &[&str], witnesses: &[&str]) -> Self {
        // Versions before 1.0 lack the option, and set up no backups without one.
        let has_option = cli::run_with(program, &["init", "--help"]).stdout.contains("--no-backup");
        let mut cluster = Self::create(program, regions, witnesses, if has_option { &["--no-backup"] } else { &[] });
        cluster.has_former_files = !has_option;
        cluster
    }

    /// Creates a cluster with the defaults of `meridian init` and further options, without starting it.
    ///
    /// # Panics
    /// Panics with the printed output if a step fails.
    #[must_use]
    pub fn make_with_options(regions: &[&str], options: &[&str]) -> Self {
        Self::create(binary::meridian(), regions, &[], options)
    }

    fn create(program: &Path, regions: &[&str], witnesses: &[&str], options: &[&str]) -> Self {
        let cluster = Self::without_files(program, &[regions, witnesses].concat());
        cluster.init(program, regions.len(), options);
        (0..cluster.nodes.len()).for_each(|index| cluster.bind_to_its_address(index));
        cluster
    }

    fn without_files(program: &Path, members: &[&str]) -> Self {
        let work = tempfile::Builder::new().prefix("meridian-test-").tempdir().expect("a directory can be made").keep();
        // All of 127.0.0.0/8 belongs to this machine, so each Region can have an address with the same ports.
        let hosts = (2_u8..).map(|last| format!("127.0.0.{last}"));
        let nodes = members.iter().zip(hosts).map(|(region, host)| Node::new(region, host, program.to_owned()));
        Self { work, base: ports::free_base(), nodes: nodes.collect(), has_former_files: false }
    }

    /// Unpacks a cluster whose files have the default ports of `meridian init`, and gives it free ones.
    pub(crate) fn unpack(archive: &Path, regions: &[&str]) -> Self {
        let mut cluster = Self::without_files(binary::meridian(), regions);
        let directory = cluster.directory();
        std::fs::create_dir(&directory).expect("a directory can be made");
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--no-same-owner", "--file"]).arg(archive).arg("--directory").arg(&directory);
        assert!(tar.status().expect("tar can be run").success(), "{} is unpacked", archive.display());
        cluster.has_former_files = true;

        let node_files = regions.iter().map(|region| directory.join(region).join("node.toml"));
        for file in node_files.chain([directory.join("cluster.toml")]) {
            let mut text = std::fs::read_to_string(&file).expect("the archive has the configuration");
            for (default, offset) in [(8710, 11), (8720, 21), (8730, 31)] {
                text = text.replace(&format!(":{default}\""), &format!(":{}\"", cluster.base + offset));
            }
            std::fs::write(&file, text).expect("the configuration can be written");
        }
        cluster
    }

    /// Starts every node, and waits until all are ready.
    pub async fn start_all(&mut self) {
        (0..self.nodes.len()).for_each(|index| self.start_node(index, &[]));
        for index in 0..self.nodes.len() {
            self.until_ready(index).await;
        }
    }

    fn init(&self, program: &Path, regions: usize, options: &[&str]) {
        let out = self.directory();
        let mut arguments: Vec<String> =
            ["init", "--cluster-id", "installed", "--account", ACCOUNT, "--latency", "5"].map(str::to_owned).to_vec();
        arguments.extend(["--out".to_owned(), out.to_str().expect("a plain path").to_owned()]);
        for (name, offset) in [("--api-port", 11), ("--grpc-port", 21), ("--ops-port", 31)] {
            arguments.extend([name.to_owned(), (self.base + offset).to_string()]);
        }
        arguments.extend(options.iter().map(ToString::to_string));
        for (index, node) in self.nodes.iter().enumerate() {
            let name = if index < regions { "--region" } else { "--witness" };
            arguments.extend([name.to_owned(), format!("{}={}", node.region, node.host)]);
        }
        drop(cli::run_with(program, &arguments.iter().map(String::as_str).collect::<Vec<_>>()).done());
    }

    /// Restricts a node to its own address. Versions before 1.0 let it listen on every address.
    fn bind_to_its_address(&self, index: usize) {
        let node = &self.nodes[index];
        let file = self.directory().join(&node.region).join("node.toml");
        let text = std::fs::read_to_string(&file).expect("init wrote the configuration");
        let bound =
            text.replace("0.0.0.0:", &format!("{}:", node.host)).replace("127.0.0.1:", &format!("{}:", node.host));
        std::fs::write(&file, bound).expect("the configuration can be written");
    }

    fn start_node(&mut self, index: usize, environment: &[(&str, &str)]) {
        let directory = self.directory().join(&self.nodes[index].region);
        let log =
            File::options().create(true).append(true).open(directory.join("node.log")).expect("a file can be made");
        let mut command = Command::new("/bin/sh");
        command.args(["-c", GUARDIAN, "sh"]).arg(&self.work).arg(&self.nodes[index].program);
        command.args(["node", "--config", "node.toml"]).args(&self.nodes[index].arguments).current_dir(&directory);
        // The setting cannot be in the file, because the former version would refuse it after a rollback.
        if self.has_former_files && self.nodes[index].program == binary::meridian() {
            command.env("MERIDIAN__BACKUP__REQUIRED", "false");
        }
        command.envs(environment.iter().copied());
        command.envs(self.nodes[index].environment.clone());
        command.stdin(Stdio::piped()).stdout(log.try_clone().expect("a descriptor")).stderr(log);
        self.nodes[index].process = Some(command.spawn().expect("a shell can be run"));
    }

    async fn until_ready(&self, index: usize) {
        let address = format!("{}:{}", self.nodes[index].host, self.base + 31);
        let address: SocketAddr = address.parse().expect("an address");
        eventually_within(READY_DEADLINE, "a node is ready", || async {
            // Until the node listens, requests would fail.
            drop(tokio::net::TcpStream::connect(address).await.ok()?);
            (http1::get(&address.to_string(), "/readyz").await.status == 200).then_some(())
        })
        .await;
    }

    /// Waits until a Region's node that was started without waiting is ready.
    pub async fn until_region_is_ready(&self, region: &str) {
        self.until_ready(self.index(region)).await;
    }

    /// Returns the directory that `meridian init` created.
    #[must_use]
    pub fn directory(&self) -> PathBuf {
        self.work.join("cluster")
    }

    /// Returns the data directory of a Region's node.
    #[must_use]
    pub fn data_dir(&self, region: &str) -> PathBuf {
        self.directory().join(region).join("data")
    }

    /// Returns the log of a Region's node.
    #[must_use]
    pub fn log(&self, region: &str) -> String {
        std::fs::read_to_string(self.directory().join(region).join("node.log")).unwrap_or_default()
    }

    /// Returns the path of the cluster's CA certificate.
    #[must_use]
    pub fn authority(&self) -> PathBuf {
        self.directory().join("ca").join("ca.pem")
    }

    fn index(&self, region: &str) -> usize {
        self.nodes.iter().position(|node| node.region == region).expect("a Region of the cluster")
    }

    /// Returns `ip:port` of a Region's AWS API.
    #[must_use]
    pub fn api(&self, region: &str) -> String {
        format!("{}:{}", self.nodes[self.index(region)].host, self.base + 11)
    }

    /// Returns `ip:port` of a Region's metrics and health checks.
    #[must_use]
    pub fn operations(&self, region: &str) -> String {
        format!("{}:{}", self.nodes[self.index(region)].host, self.base + 31)
    }

    /// Returns `ip:port` of a Region's gRPC services.
    #[must_use]
    pub fn grpc(&self, region: &str) -> String {
        format!("{}:{}", self.nodes[self.index(region)].host, self.base + 21)
    }

    /// Serves the API of every Region without TLS, which the AWS SDK can call. To be called before the start.
    ///
    /// # Panics
    /// Panics if a configuration is not as expected.
    pub fn serve_http(&self) {
        for node in &self.nodes {
            let file = self.directory().join(&node.region).join("node.toml");
            let text = std::fs::read_to_string(&file).expect("init wrote the configuration");
            let (before, api) = text.split_once("[api]\n").expect("a section for the API");
            let (api, after) = api.split_once("\n\n").expect("another section");
            let listen: Vec<&str> = api.lines().filter(|line| line.starts_with("listen")).collect();
            let text = format!("{before}[api]\n{}\n\n{after}", listen.join("\n"));
            std::fs::write(&file, text).expect("the configuration can be written");
        }
    }

    /// Creates a client of a Region's API without TLS; see [`Installed::serve_http`].
    #[must_use]
    pub fn kms(&self, region: &str) -> Kms {
        let Signer { access_key, secret_key, .. } = self.administrator(region);
        aws::client_as(&format!("http://{}", self.api(region)), region, &access_key, &secret_key)
    }

    /// Adds sections to the configuration of a Region that is not running. The keys of a section that it has go there.
    pub fn configure(&self, region: &str, more: &str) {
        let file = self.directory().join(region).join("node.toml");
        let mut text = std::fs::read_to_string(&file).expect("init wrote the configuration");
        let mut position = text.len();
        for line in more.split_inclusive('\n') {
            if line.starts_with('[') {
                if !line.starts_with("[[")
                    && let Some(start) = text.find(&format!("\n{line}"))
                {
                    position = start + 1 + line.len();
                    continue;
                }
                position = text.len();
            }

            let line = format!("{}\n", line.trim_end());
            text.insert_str(position, &line);
            position += line.len();
        }
        std::fs::write(&file, text).expect("the configuration can be written");
    }

    /// Lets a Region that is not running accept policies and grants for principals that do not exist.
    pub fn accept_unknown_principals(&self, region: &str) {
        let file = self.directory().join(region).join("node.toml");
        let text = std::fs::read_to_string(&file).expect("init wrote the configuration");
        std::fs::write(&file, format!("unknown_principals = \"accept\"\n{text}"))
            .expect("the configuration can be written");
    }

    /// Adds a line to an existing section of a Region's configuration.
    pub fn set(&self, region: &str, section: &str, line: &str) {
        let file = self.directory().join(region).join("node.toml");
        let text = std::fs::read_to_string(&file).expect("init wrote the configuration");
        let head = format!("[{section}]\n");
        assert!(text.contains(&head), "{text}");
        std::fs::write(&file, text.replace(&head, &format!("{head}{line}\n")))
            .expect("the configuration can be written");
    }

    /// Calls an operation over TLS as the administrator that `init` created. Returns status and body.
    pub async fn call(&self, region: &str, operation: &str, body: &Value) -> (u16, Value) {
        let response = self.request(region, operation, body).send_tls(&self.api(region), &self.authority()).await;
        let body = if response.body.is_empty() { Value::Null } else { response.json() };
        (response.status, body)
    }

    /// Calls an operation that must succeed, and returns its body.
    pub async fn done(&self, region: &str, operation: &str, body: &Value) -> Value {
        let (status, answer) = self.call(region, operation, body).await;
        assert_eq!(status, 200, "{operation} in {region}: {answer}");
        answer
    }

    /// Returns the answer of the API's port to a request without TLS; empty if the server just closes the connection.
    pub async fn call_without_tls(&self, region: &str) -> Vec<u8> {
        let address = self.api(region);
        let mut socket = tokio::net::TcpStream::connect(&address).await.expect("the server accepts");
        let mut answer = Vec::new();
        let talk = async {
            // The server may close the connection while the request is being sent.
            let request = format!("GET / HTTP/1.1\r\nhost: {address}\r\n\r\n");
            let _written = socket.write_all(request.as_bytes()).await;
            let _read = socket.read_to_end(&mut answer).await;
        };
        tokio::time::timeout(STOP_DEADLINE, talk).await.expect("the server answers or hangs up");
        answer
    }

    /// Returns a request that the administrator has signed.
    #[must_use]
    pub fn request(&self, region: &str, operation: &str, body: &Value) -> RawRequest {
        RawRequest::signed(&self.api(region), &self.administrator(region), operation, body.to_string())
    }

    /// Returns the credentials that `init` created, for signatures for a Region.
    #[must_use]
    pub fn administrator(&self, region: &str) -> Signer {
        let file = self.directory().join(region).join("principals.toml");
        let text = std::fs::read_to_string(&file).expect("init wrote the principals");
        let value = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.trim().strip_prefix('='));
            line.expect("a principal").trim().trim_matches('"').to_owned()
        };
        let (access_key, secret_key) = (value("access_key"), value("secret_key"));
        Signer { access_key, secret_key, region: region.to_owned(), service: "kms".to_owned() }
    }

    /// Runs an operator's command against this cluster.
    pub async fn cli(&self, arguments: &[&str]) -> Answer {
        self.cli_with(binary::meridian(), arguments).await
    }

    /// Runs a command of another version of `meridian`, as [`Self::cli`] does.
    ///
    /// # Panics
    /// Panics if the command cannot be run.
    pub async fn cli_with(&self, program: &Path, arguments: &[&str]) -> Answer {
        let program = program.to_owned();
        let file = self.directory().join("cluster.toml");
        let arguments = arguments.iter().copied().chain(["--cluster", file.to_str().expect("a plain path")]);
        let arguments: Vec<String> = arguments.map(str::to_owned).collect();
        let run = move || cli::run_with(&program, &arguments.iter().map(String::as_str).collect::<Vec<_>>());
        tokio::task::spawn_blocking(run).await.expect("the command was run")
    }

    /// Waits for what `/readyz` does not promise: all Regions see each other and are healthy, and their full backups are
    /// written.
    pub async fn until_settled(&self) {
        eventually("the cluster has settled", || async {
            let status = self.cli(&["status", "--output", "json"]).await;
            if status.code != 0 {
                return None;
            }

            for region in status.json()["regions"].as_array()? {
                if region["backup_folder"]["state"].as_str().is_some_and(|state| state != "current") {
                    return None;
                }
            }
            Some(())
        })
        .await;
    }

    /// Kills a Region's node as `kill -9` does.
    ///
    /// # Panics
    /// Panics if the process does not end.
    pub fn kill(&mut self, region: &str) {
        let index = self.index(region);
        end(&mut self.nodes[index]);
    }

    /// Asks a Region's node to read its files again, as a service manager does.
    pub fn reload(&self, region: &str) {
        let process = self.nodes[self.index(region)].process.as_ref().expect("the node runs");
        kill_process(pid_of(process), Signal::HUP).expect("the node's process is alive");
    }

    /// Sends SIGTERM to a Region's node, and does not wait; see [`Installed::ended`].
    pub fn terminate(&self, region: &str) {
        let process = self.nodes[self.index(region)].process.as_ref().expect("the node runs");
        kill_process(pid_of(process), Signal::TERM).expect("the node's process is alive");
    }

    /// Stops a Region's node as a service manager would. Returns its exit status.
    ///
    /// # Panics
    /// Panics if it does not end in time.
    pub fn stop(&mut self, region: &str) -> ExitStatus {
        let index = self.index(region);
        let mut process = self.nodes[index].process.take().expect("the node runs");
        kill_process(pid_of(&process), Signal::TERM).expect("the node's process is alive");
        let status = wait(&mut process, STOP_DEADLINE).expect("the node ends when it is asked to");
        dismiss_guardian(&mut process);
        status
    }

    /// Adds a Region with `meridian region add`, starts its node, and waits until it has joined.
    pub async fn add(&mut self, region: &str) {
        self.join(region, &["region", "add", "--latency", "5"]).await;
    }

    /// Replaces the ended node of a Region by one with an empty disk at another address, and waits until it has joined.
    pub async fn move_to_new_address(&mut self, region: &str) {
        std::fs::remove_dir_all(self.data_dir(region)).expect("the data can be removed");
        self.join(region, &["region", "replace", "--yes"]).await;
    }

    async fn join(&mut self, region: &str, command: &[&str]) {
        let last = self.nodes.iter().filter_map(|node| node.host.rsplit('.').next()?.parse::<u8>().ok()).max();
        let host = format!("127.0.0.{}", last.expect("a node") + 1);
        let mut command: Vec<String> = command.iter().copied().map(str::to_owned).collect();
        command.push(format!("{region}={host}"));
        for (name, offset) in [("--api-port", 11), ("--grpc-port", 21), ("--ops-port", 31)] {
            command.extend([name.to_owned(), (self.base + offset).to_string()]);
        }
        let command: Vec<&str> = command.iter().map(String::as_str).collect();
        drop(self.cli(&[command.as_slice(), &["--no-wait"]].concat()).await.done());
        let program = self.nodes[0].program.clone();
        self.nodes.extract_if(.., |node| node.region == region).for_each(|mut former| end(&mut former));
        self.nodes.push(Node::new(region, host, program));
        let index = self.nodes.len() - 1;
        self.bind_to_its_address(index);
        self.start_node(index, &[]);
        drop(self.cli(&command).await.done());
        self.until_ready(index).await;
    }

    /// Sets environment variables for all later starts of a Region's node.
    pub fn set_environment(&mut self, region: &str, environment: &[(&str, &str)]) {
        let index = self.index(region);
        self.nodes[index].environment = environment.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    }

    /// Sets further arguments of `meridian node` for all later starts of a Region's node.
    pub fn set_arguments(&mut self, region: &str, arguments: &[&str]) {
        let index = self.index(region);
        self.nodes[index].arguments = arguments.iter().map(ToString::to_string).collect();
    }

    /// Chooses the version of `meridian` for all later starts of a Region's node.
    pub fn set_program(&mut self, region: &str, program: &Path) {
        let index = self.index(region);
        program.clone_into(&mut self.nodes[index].program);
    }

    /// Starts a node that may end at once.
    pub fn start_without_waiting(&mut self, region: &str) {
        let index = self.index(region);
        self.start_node(index, &[]);
    }

    /// Waits until a Region's node has ended without a request, and returns its exit status.
    ///
    /// # Panics
    /// Panics if it does not end in time.
    pub fn ended(&mut self, region: &str) -> ExitStatus {
        let index = self.index(region);
        let mut process = self.nodes[index].process.take().expect("the node was started");
        let status = wait(&mut process, STOP_DEADLINE).expect("the node ends");
        dismiss_guardian(&mut process);
        status
    }

    /// Waits until a started node refuses keys because its store lacks later changes.
    pub async fn until_stale(&self, region: &str) {
        let address = self.operations(region);
        eventually_within(READY_DEADLINE, "the Region refuses its keys", || async {
            drop(tokio::net::TcpStream::connect(&address).await.ok()?);
            let answer = http1::get(&address, "/readyz").await;
            let is_stale = answer.status == 503 && String::from_utf8_lossy(&answer.body).contains("lacks changes");
            is_stale.then_some(())
        })
        .await;
    }

    /// Waits for [`Self::until_stale`], gives the changes up as an operator, and waits until the node is ready.
    pub async fn accept_missing_changes(&self, region: &str) {
        self.until_stale(region).await;
        drop(self.cli(&["region", "stop-waiting", region, "--yes"]).await.done());
        self.until_ready(self.index(region)).await;
    }

    /// Starts a stopped or killed node again and waits until it is ready.
    pub async fn start_again(&mut self, region: &str) {
        self.start_again_in(region, &[]).await;
    }

    /// Starts a stopped or killed node again with another version of `meridian`, and waits until it is ready.
    pub async fn start_again_with(&mut self, region: &str, program: &Path) {
        self.set_program(region, program);
        self.start_again(region).await;
    }

    /// Starts a stopped or killed node again with the present version, and waits until it is ready or stale.
    pub async fn start_maybe_stale(&mut self, region: &str) {
        let index = self.index(region);
        crate::binary::meridian().clone_into(&mut self.nodes[index].program);
        self.start_node(index, &[]);
        tokio::select! {
            () = self.until_stale(region) => {}
            () = self.until_ready(index) => {}
        }
    }

    /// Starts it again with additional environment variables.
    pub async fn start_again_in(&mut self, region: &str, environment: &[(&str, &str)]) {
        let index = self.index(region);
        self.start_node(index, environment);
        self.until_ready(index).await;
    }
}

fn end(node: &mut Node) {
    let Some(mut process) = node.process.take() else { return };
    // Otherwise the watcher would remove the directory of the whole cluster.
    dismiss_guardian(&mut process);
    drop(process.kill());
    wait(&mut process, STOP_DEADLINE).expect("a killed process ends");
}

fn tail(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
}

impl Drop for Installed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for node in &self.nodes {
                say(&format!("---- {}\n{}", node.region, tail(&self.log(&node.region))));
            }
        }
        self.nodes.iter_mut().for_each(end);
        let logs: Vec<_> = self.nodes.iter().map(|node| (node.region.clone(), self.log(&node.region))).collect();
        remove(&self.work);
        panics::assert_none(logs.into_iter());
    }
}
