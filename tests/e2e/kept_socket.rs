//! The listening sockets of the API and the external key store across a restart. The test
//! takes the part of systemd's store of file descriptors.

use meridian_tests::installed::Installed;
use meridian_tests::{US, binary};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use serde_json::json;
use std::io::{IoSliceMut, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Returns the node's next message, and the descriptor that came with it.
fn receive(manager: &UnixDatagram) -> (String, Option<OwnedFd>) {
    let (mut text, mut space) = ([0; 256], [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))]);
    let mut attached = RecvAncillaryBuffer::new(&mut space);
    let received = recvmsg(manager, &mut [IoSliceMut::new(&mut text)], &mut attached, RecvFlags::CMSG_CLOEXEC).unwrap();
    let descriptor = attached.drain().find_map(|message| {
        if let RecvAncillaryMessage::ScmRights(mut descriptors) = message { descriptors.next() } else { None }
    });
    (String::from_utf8(text[..received.bytes].to_vec()).unwrap(), descriptor)
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_between_two_processes_waits_for_the_second() {
    let mut cluster = Installed::make(&[US], &[]);
    let place = cluster.directory().join("notify");
    let manager = UnixDatagram::bind(&place).unwrap();
    manager.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    let host = cluster.api(US).parse::<std::net::SocketAddr>().unwrap().ip();
    let xks = std::net::TcpListener::bind((host, 0)).unwrap().local_addr().unwrap();
    cluster.configure(US, &format!("[xks]\nlisten = '{xks}'\n"));
    cluster.start_again_in(US, &[("NOTIFY_SOCKET", place.to_str().unwrap())]).await;
    assert_eq!(receive(&manager).0, "READY=1");
    let key = cluster.done(US, "CreateKey", &json!({})).await["KeyMetadata"]["KeyId"].take();
    assert!(cluster.stop(US).success());
    let (message, socket) = receive(&manager);
    assert_eq!(message, "FDSTORE=1\nFDNAME=api");
    let (message, of_xks) = receive(&manager);
    assert_eq!(message, "FDSTORE=1\nFDNAME=xks");

    // No node runs, and the connection is accepted all the same.
    drop(std::net::TcpStream::connect(cluster.api(US)).unwrap());
    let mut of_aws = std::net::TcpStream::connect(xks).unwrap();
    let start = async {
        let mut command = Command::new("sh");
        // systemd promises no order.
        command.args(["-c", r#"LISTEN_PID=$$ LISTEN_FDS=2 exec "$@" 3<&1 4<&0 </dev/null >/dev/null"#, "sh"]);
        command.stdout(of_xks.unwrap()).arg(binary::meridian());
        command.args(["node", "--config"]).arg(cluster.directory().join(US).join("node.toml"));
        Running(command.env("NOTIFY_SOCKET", &place).stdin(socket.unwrap()).stderr(Stdio::null()).spawn().unwrap())
    };
    let request = json!({"KeyId": key, "Plaintext": "a2VwdA=="});
    let (answer, node) = tokio::join!(cluster.done(US, "Encrypt", &request), start);
    assert!(answer["CiphertextBlob"].is_string(), "{answer}");
    assert_eq!(receive(&manager).0, "FDSTOREREMOVE=1\nFDNAME=api");
    assert_eq!(receive(&manager).0, "FDSTOREREMOVE=1\nFDNAME=xks");
    // The new process reads the connection that has waited, and closes it because of its empty ClientHello.
    of_aws.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    of_aws.write_all(&[0x16, 3, 1, 0, 4, 1, 0, 0, 0]).unwrap();
    of_aws.read_to_end(&mut Vec::new()).expect("the connection is neither reset nor left waiting");

    drop(node);
    std::net::TcpStream::connect(cluster.api(US)).expect_err("a killed node refuses connections at once");
}
