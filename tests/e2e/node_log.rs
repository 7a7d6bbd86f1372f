//! The log on standard error: whatever its reader does, the node serves, reloads and stops.

use meridian_tests::installed::Installed;
use meridian_tests::{US, binary, cli, eventually, http1};
use rustix::fs::{CWD, FileType, Mode};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::io::Write as _;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};

/// A node with a standard error of the test's choice. It is killed when the test ends.
struct Node(Child);

impl Node {
    fn start(cluster: &Installed, log: impl Into<Stdio>) -> Self {
        let mut command = Command::new(binary::meridian());
        command.args(["node", "--config", "node.toml"]).current_dir(cluster.directory().join(US));
        Self(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap())
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }

    async fn stop(&mut self) {
        self.signal(Signal::TERM);
        assert!(eventually("the node ends", || std::future::ready(self.0.try_wait().unwrap())).await.success());
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

async fn until_ready(cluster: &Installed) {
    eventually("the node is ready", || async {
        drop(tokio::net::TcpStream::connect(cluster.operations(US)).await.ok()?);
        (http1::get(&cluster.operations(US), "/readyz").await.status == 200).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_reader_that_has_stopped_or_is_gone_harms_nothing() {
    for is_gone in [false, true] {
        let cluster = Installed::make(&[US], &[]);
        // systemd's journal is such a socket.
        let (reader, mut writer) = UnixStream::pair().unwrap();
        writer.set_nonblocking(true).unwrap();
        while writer.write(&[b'\n'; 4_096]).is_ok() {}
        writer.set_nonblocking(false).unwrap();
        let _open = (!is_gone).then_some(reader);
        let mut node = Node::start(&cluster, std::os::fd::OwnedFd::from(writer));
        until_ready(&cluster).await;

        // The first reload logs a line. The second one must still take place.
        let file = cluster.directory().join(US).join("principals.toml");
        for _ in 0..2 {
            let (former, secret) = (cluster.request(US, "ListKeys", &json!({})), cluster.administrator(US).secret_key);
            let status = || async { former.send_tls(&cluster.api(US), &cluster.authority()).await.status };
            assert_eq!(status().await, 200);
            std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace(&secret, &format!("{secret}2")))
                .unwrap();
            node.signal(Signal::HUP);
            eventually("the former secret is refused", || async { (status().await == 400).then_some(()) }).await;
        }
        let metrics = String::from_utf8(http1::get(&cluster.operations(US), "/metrics").await.body).unwrap();
        assert_eq!(metrics.contains("\nmeridian_log_lines_dropped_total 0\n"), !is_gone, "{metrics}");
        node.stop().await;
    }
}

#[tokio::test]
async fn an_early_reload_waits_for_the_start_and_every_line_is_json_with_the_region() {
    let cluster = Installed::make(&[US], &[]);
    let directory = cluster.directory().join(US);
    let (file, log) = (directory.join("node.toml"), directory.join("node.log"));
    let text = std::fs::read_to_string(&file).unwrap();
    // A named pipe holds the node in its first step.
    std::fs::remove_file(&file).unwrap();
    rustix::fs::mknodat(CWD, &file, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
    let mut node = Node::start(&cluster, std::fs::File::create(log).unwrap());
    let mut pipe = std::fs::File::options().write(true).open(&file).unwrap();
    std::fs::remove_file(&file).unwrap();
    std::fs::write(&file, format!("{text}\n[limits]\nrequests_max = 16\n")).unwrap();
    node.signal(Signal::HUP);
    pipe.write_all(text.as_bytes()).unwrap();
    drop(pipe);
    until_ready(&cluster).await;
    let is_named =
        || async { cluster.log(US).contains(r#"after a restart","keys":"limits.requests_max""#).then_some(()) };
    eventually("the reload names the changed key", is_named).await;

    // The ports are in use, and then the file has a mistake.
    let start = || cli::run(&["node", "--config", file.to_str().unwrap()]);
    let in_use = start();
    std::fs::write(&file, format!("{text}\n[limits]\nrequests_max = 1\n")).unwrap();
    let mistaken = start();
    node.stop().await;
    for (ended, code, cause) in [(&in_use, 69, "cannot be listened on"), (&mistaken, 64, "limits.requests_max")] {
        let last: Value = serde_json::from_str(ended.stderr.lines().last().unwrap()).unwrap();
        assert_eq!((ended.code, &last["fatal"]), (code, &json!(true)), "{ended:?}");
        assert!(last["message"].as_str().unwrap().contains(cause), "{ended:?}");
    }
    for line in [cluster.log(US), in_use.stderr, mistaken.stderr].concat().lines() {
        assert_eq!(serde_json::from_str::<Value>(line).unwrap()["node_region"], US, "{line}");
    }
}
