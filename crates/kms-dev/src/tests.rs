//! Claims about relays, links, control socket and shared endpoint, with real sockets.

use super::bandwidth::Lanes;
use super::links::{LinkError, Links};
use super::relay::Relay;
use super::supervisor::{ProcessState, Route};
use super::*;
use kms_types::Partition;
use std::assert_matches;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::Instant;

const DEADLINE: Duration = Duration::from_secs(10);
/// Long enough for bytes to arrive on one machine, if they were to arrive.
const SILENCE: Duration = Duration::from_millis(150);

/// Sends every byte back.
async fn echo_server() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (mut socket, _) = listener.accept().await.unwrap();
            tokio::spawn(async move {
                let (mut read, mut write) = socket.split();
                drop(tokio::io::copy(&mut read, &mut write).await);
            });
        }
    });
    address
}

async fn echo(socket: &mut TcpStream, byte: u8) -> std::io::Result<u8> {
    socket.write_u8(byte).await?;
    tokio::time::timeout(DEADLINE, socket.read_u8()).await.unwrap()
}

async fn is_silent(socket: &mut TcpStream) -> bool {
    tokio::time::timeout(SILENCE, socket.read_u8()).await.is_err()
}

#[tokio::test]
async fn relay_carries_bytes_both_ways_and_half_closes() {
    let relay = Relay::start(echo_server().await, Duration::ZERO, Lanes::default()).await.unwrap();
    let mut socket = TcpStream::connect(relay.address()).await.unwrap();
    let sent: Vec<u8> = (0..3_000_000_u32).map(|n| n.to_le_bytes()[0]).collect();
    let (mut read, mut write) = socket.split();
    let mut received = Vec::new();
    let exchange = async {
        tokio::try_join!(
            async {
                write.write_all(&sent).await?;
                write.shutdown().await
            },
            read.read_to_end(&mut received),
        )
    };
    tokio::time::timeout(DEADLINE, exchange).await.unwrap().unwrap();
    assert!(received == sent, "{} of {} bytes came back unchanged", received.len(), sent.len());
}

#[tokio::test]
async fn latency_delays_each_direction_and_can_change() {
    let relay = Relay::start(echo_server().await, Duration::ZERO, Lanes::default()).await.unwrap();
    let mut socket = TcpStream::connect(relay.address()).await.unwrap();
    assert_eq!(echo(&mut socket, 1).await.unwrap(), 1);
    relay.set_latency(Duration::from_millis(60));
    let started = Instant::now();
    assert_eq!(echo(&mut socket, 2).await.unwrap(), 2);
    assert!(started.elapsed() >= Duration::from_millis(120), "{:?}", started.elapsed());
    relay.set_latency(Duration::ZERO);
    assert_eq!(echo(&mut socket, 3).await.unwrap(), 3);
}

#[tokio::test]
async fn all_connections_of_one_direction_share_its_bandwidth() {
    const BYTES: u32 = 20_000;
    let lanes = Lanes::default();
    let relay = Relay::start(echo_server().await, Duration::ZERO, lanes.clone()).await.unwrap();
    let mut sockets = Vec::new();
    for _ in 0..2 {
        sockets.push(TcpStream::connect(relay.address()).await.unwrap());
    }
    lanes.out.limit(Some(100_000));
    let started = Instant::now();
    let echoes = sockets.iter_mut().map(|socket| async {
        let (mut read, mut write) = socket.split();
        let mut answer = vec![0; BYTES as usize];
        tokio::try_join!(write.write_all(&[7; BYTES as usize]), read.read_exact(&mut answer)).unwrap();
    });
    tokio::time::timeout(DEADLINE, futures::future::join_all(echoes)).await.unwrap();
    // The answers are not limited.
    let least = Duration::from_secs(1) * 2 * BYTES / 100_000;
    assert!(started.elapsed() >= least, "{:?} for {least:?}", started.elapsed());
    lanes.out.limit(None);
    assert_eq!(echo(&mut sockets[0], 3).await.unwrap(), 3);
}

#[tokio::test]
async fn blocked_relay_is_silent_and_resets_when_healed() {
    let relay = Relay::start(echo_server().await, Duration::ZERO, Lanes::default()).await.unwrap();
    let mut old = TcpStream::connect(relay.address()).await.unwrap();
    assert_eq!(echo(&mut old, 1).await.unwrap(), 1);
    relay.set_blocked(true);
    let mut new = TcpStream::connect(relay.address()).await.unwrap();
    for socket in [&mut old, &mut new] {
        socket.write_u8(2).await.unwrap();
        assert!(is_silent(socket).await, "neither answered nor closed");
    }
    relay.set_blocked(false);
    for socket in [&mut old, &mut new] {
        let end = tokio::time::timeout(DEADLINE, socket.read_u8()).await.unwrap().unwrap_err();
        assert_eq!(end.kind(), std::io::ErrorKind::ConnectionReset);
    }
    let mut healed = TcpStream::connect(relay.address()).await.unwrap();
    assert_eq!(echo(&mut healed, 3).await.unwrap(), 3);
}

#[tokio::test]
async fn bytes_under_way_are_lost_when_the_link_is_blocked() {
    let relay = Relay::start(echo_server().await, Duration::ZERO, Lanes::default()).await.unwrap();
    let mut socket = TcpStream::connect(relay.address()).await.unwrap();
    assert_eq!(echo(&mut socket, 1).await.unwrap(), 1);
    relay.set_latency(Duration::from_millis(40));
    socket.write_u8(2).await.unwrap();
    relay.set_blocked(true);
    assert!(is_silent(&mut socket).await);
}

#[tokio::test]
async fn the_end_of_the_target_is_forwarded_and_a_stopped_target_resets() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let relay = Relay::start(listener.local_addr().unwrap(), Duration::ZERO, Lanes::default()).await.unwrap();
    let mut socket = TcpStream::connect(relay.address()).await.unwrap();
    drop(listener.accept().await.unwrap());
    let end = tokio::time::timeout(DEADLINE, socket.read(&mut [0; 1])).await.unwrap();
    assert_matches!(end, Ok(0) | Err(_));
    drop(listener);
    let mut socket = TcpStream::connect(relay.address()).await.unwrap();
    let end = tokio::time::timeout(DEADLINE, socket.read(&mut [0; 1])).await.unwrap();
    assert_matches!(end, Ok(0) | Err(_));
}

fn name(region: &str) -> RegionName {
    RegionName::parse(region).unwrap()
}

const REGIONS: [&str; 3] = ["us-east-1", "eu-west-1", "ap-southeast-1"];

async fn three_regions() -> Links {
    let address = echo_server().await;
    let targets: Vec<_> = REGIONS.iter().map(|region| (name(region), address)).collect();
    Links::start(&targets, Duration::ZERO).await.unwrap()
}

fn blocked(links: &Links) -> Vec<String> {
    links.status().into_iter().filter(|link| link.blocked).map(|link| link.between.join("/")).collect()
}

#[tokio::test]
async fn partitions_block_exactly_the_links_between_groups() {
    let links = three_regions().await;
    assert_eq!(links.status().len(), 3);
    links.isolate("eu-west-1").unwrap();
    assert_eq!(blocked(&links), ["eu-west-1/ap-southeast-1", "us-east-1/eu-west-1"]);
    links.heal();
    assert!(blocked(&links).is_empty());
    let groups = |text: &str| -> Vec<Vec<String>> {
        text.split('|').map(|group| group.split(',').map(str::to_owned).collect()).collect()
    };
    links.partition(&groups("us-east-1|ap-southeast-1")).unwrap();
    assert_eq!(blocked(&links), ["us-east-1/ap-southeast-1"]);
    links.heal();
    assert_eq!(links.partition(&groups("us-east-1,eu-west-1")), Err(LinkError::OneGroup));
    assert_eq!(links.partition(&groups("us-east-1|us-east-1")), Err(LinkError::NamedTwice("us-east-1".to_owned())));
    assert_matches!(links.partition(&groups("us-east-1|mars-1")), Err(LinkError::UnknownRegion { .. }));
    assert_matches!(links.isolate("mars-1"), Err(LinkError::UnknownRegion { .. }));
    assert!(blocked(&links).is_empty(), "a refused request changes nothing");
}

/// Opens a connection from one Region to another, and sends a byte.
async fn dial(links: &Links, from: &str, to: &str) -> TcpStream {
    let mut socket = TcpStream::connect(links.address(&name(from), &name(to)).unwrap()).await.unwrap();
    socket.write_all(b"x").await.unwrap();
    socket
}

#[tokio::test]
async fn a_block_stops_only_the_connections_to_a_region() {
    let links = three_regions().await;
    let one_way = || -> Vec<String> { links.status().into_iter().filter_map(|link| link.blocked_from).collect() };

    links.block("us-east-1", Some("eu-west-1")).unwrap();
    assert!(is_silent(&mut dial(&links, "eu-west-1", "us-east-1").await).await);
    let mut opposite = dial(&links, "us-east-1", "eu-west-1").await;
    assert_eq!(tokio::time::timeout(DEADLINE, opposite.read_u8()).await.unwrap().unwrap(), b'x');
    assert_eq!(one_way(), ["eu-west-1"]);
    assert!(blocked(&links).is_empty());

    links.block("eu-west-1", None).unwrap();
    assert_eq!(one_way(), ["ap-southeast-1"]);
    assert_eq!(blocked(&links), ["us-east-1/eu-west-1"]);

    links.heal();
    assert_eq!(links.block("us-east-1", Some("us-east-1")), Err(LinkError::NamedTwice("us-east-1".to_owned())));
    assert_matches!(links.block("us-east-1", Some("mars-1")), Err(LinkError::UnknownRegion { .. }));
    assert!(one_way().is_empty(), "a refused request changes nothing");
}

#[tokio::test]
async fn latency_and_bandwidth_are_set_for_all_links_or_for_one() {
    let mut links = three_regions().await;
    let pair = |left: &str, right: &str| Some([left.to_owned(), right.to_owned()]);
    links.set_latency(Duration::from_millis(5), None).unwrap();
    links.set_latency(Duration::from_millis(80), pair("eu-west-1", "us-east-1").as_ref()).unwrap();
    let latencies: Vec<u64> = links.status().iter().map(|link| link.latency_ms).collect();
    assert_eq!(latencies, [5, 5, 80]);
    links.set_bandwidth(Some(300 * 1024), pair("eu-west-1", "us-east-1").as_ref()).unwrap();
    let bandwidths: Vec<Option<u64>> = links.status().iter().map(|link| link.bandwidth_kib).collect();
    assert_eq!(bandwidths, [None, None, Some(300)]);
    let same = links.set_latency(Duration::ZERO, pair("us-east-1", "us-east-1").as_ref());
    assert_eq!(same, Err(LinkError::NamedTwice("us-east-1".to_owned())));
}

#[tokio::test]
async fn a_region_that_comes_later_has_links_like_the_others_until_it_leaves() {
    let mut links = three_regions().await;
    links.set_latency(Duration::from_millis(5), None).unwrap();
    links.set_bandwidth(Some(300 * 1024), None).unwrap();
    let (new, address) = (name("sa-east-1"), echo_server().await);
    links.add(&new, address).await.unwrap();
    let relay = links.address(&name("us-east-1"), &new).unwrap();
    links.add(&new, address).await.unwrap();
    assert_eq!(links.address(&name("us-east-1"), &new), Some(relay), "a repetition changes nothing");
    let status = links.status();
    assert_eq!(status.len(), 6);
    assert!(status.iter().all(|link| (link.latency_ms, link.bandwidth_kib) == (5, Some(300))), "{status:?}");
    links.isolate("sa-east-1").unwrap();
    assert_eq!(blocked(&links).len(), 3);
    links.remove(&new);
    assert_eq!((links.status().len(), blocked(&links).len()), (3, 0));
    assert!(links.isolate("sa-east-1").is_err());
}

/// Answers every request with the Region's name and the request as it arrived.
async fn fake_region(region: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (mut socket, _) = listener.accept().await.unwrap();
            tokio::spawn(async move {
                let mut request = vec![0; 8192];
                let length = socket.read(&mut request).await.unwrap();
                let body = format!("{region}\n{}", String::from_utf8_lossy(&request[..length]));
                let head = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
                socket.write_all((head + &body).as_bytes()).await.unwrap();
            });
        }
    });
    address
}

async fn ask(shared_endpoint: SocketAddr, region: Option<&str>) -> String {
    let mut socket = TcpStream::connect(shared_endpoint).await.unwrap();
    let scope = region.map(|region| {
        format!("authorization: AWS4-HMAC-SHA256 Credential=a/20260101/{region}/kms/aws4_request, Signature=0\r\n")
    });
    let request = format!(
        "POST /?x=%20y HTTP/1.1\r\nhost: kms.example\r\nconnection: close\r\n{}content-length: 2\r\n\r\n{{}}",
        scope.unwrap_or_default(),
    );
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    tokio::time::timeout(DEADLINE, socket.read_to_string(&mut answer)).await.unwrap().unwrap();
    answer
}

#[tokio::test]
async fn shared_endpoint_sends_each_request_unchanged_to_its_region() {
    let regions = [(name("us-east-1"), fake_region("us").await), (name("eu-west-1"), fake_region("eu").await)];
    let routes = |states: [ProcessState; 2]| -> Vec<Route> {
        let routes = regions.iter().zip(states);
        routes.map(|((region, api), state)| Route { region: region.clone(), api: *api, state }).collect()
    };
    let (states, watched) = watch::channel(routes([ProcessState::Running, ProcessState::Running]));
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let mut proxies = Proxies::new(watched, Arc::default(), None, drop).unwrap();
    proxies.open(None, vec![listener]).unwrap();
    proxies.routes().admit_calls();

    let answer = ask(address, Some("eu-west-1")).await;
    assert!(answer.contains("\r\n\r\neu\nPOST /?x=%20y HTTP/1.1\r\n"), "{answer}");
    assert!(answer.contains("host: kms.example\r\n") && answer.ends_with("{}"), "{answer}");
    assert!(ask(address, Some("us-east-1")).await.contains("\r\n\r\nus\n"));
    assert!(ask(address, None).await.contains("\r\n\r\nus\n"));
    assert!(ask(address, Some("mars-north-1")).await.contains("\r\n\r\nus\n"));

    states.send_replace(routes([ProcessState::Killed, ProcessState::Running]));
    assert!(ask(address, None).await.contains("\r\n\r\neu\n"), "the first running Region");
    states.send_replace(routes([ProcessState::Left, ProcessState::Died]));
    assert_eq!(ask(address, None).await, "");
}

#[tokio::test]
async fn calls_wait_for_the_start_and_a_dead_region_closes_their_connections() {
    let route = Route { region: name("us-east-1"), api: fake_region("us").await, state: ProcessState::Running };
    let (states, watched) = watch::channel(vec![route.clone()]);
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let mut proxies = Proxies::new(watched, Arc::default(), None, drop).unwrap();
    proxies.open(None, vec![listener]).unwrap();

    let mut early = Box::pin(ask(address, Some("us-east-1")));
    tokio::time::timeout(Duration::from_millis(200), &mut early).await.unwrap_err();
    proxies.routes().admit_calls();
    assert!(early.await.starts_with("HTTP/1.1 200 "));

    // No server can listen at port 0.
    states.send_replace(vec![Route { api: crate::ports::loopback(0), state: ProcessState::Killed, ..route }]);
    assert_eq!([ask(address, Some("us-east-1")).await, ask(address, None).await], ["", ""]);
}

#[tokio::test]
async fn control_socket_is_private_and_refuses_nonsense() {
    use std::os::unix::fs::PermissionsExt as _;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("control.sock");
    let (_socket, mut calls) = chaos_socket::listen(&path).unwrap();
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let request = ChaosRequest::Kill { region: "us-east-1".to_owned() };
    let serving = async {
        let call = calls.recv().await.unwrap();
        assert_matches!(call.request, ChaosRequest::Kill { region } if region == "us-east-1");
        call.reply.send(ChaosReply::Done { message: "done".to_owned() }).unwrap();
    };
    let (reply, ()) = tokio::join!(chaos_socket::call(&path, &request), serving);
    assert_matches!(reply.unwrap(), ChaosReply::Done { message } if message == "done");
    let mut raw = tokio::net::UnixStream::connect(&path).await.unwrap();
    raw.write_all(b"{\"action\":\"explode\"}\n").await.unwrap();
    let mut answer = String::new();
    tokio::time::timeout(DEADLINE, raw.read_to_string(&mut answer)).await.unwrap().unwrap();
    assert!(answer.contains("\"outcome\":\"refused\""), "{answer}");
}

#[tokio::test]
async fn commands_beyond_the_limit_of_connections_wait_for_their_turn() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("control.sock");
    let (_socket, mut calls) = chaos_socket::listen(&path).unwrap();
    let count = chaos_socket::CONNECTIONS_MAX + 8;
    let commands = (0..count).map(|_| chaos_socket::call(&path, &ChaosRequest::Reset));

    let serving = async {
        let mut waiting = Vec::new();
        for received in 1..=count {
            waiting.push(calls.recv().await.unwrap());
            if received >= chaos_socket::CONNECTIONS_MAX {
                for call in waiting.drain(..) {
                    call.reply.send(ChaosReply::Done { message: "done".to_owned() }).unwrap();
                }
            }
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        replies = futures::future::try_join_all(commands) => assert_eq!(replies.unwrap().len(), count),
        () = serving => {}
    }
}

#[test]
fn port_in_use_is_named() {
    let holder = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let base = holder.local_addr().unwrap().port();
    let error = Reservation::take(base, &[], None).unwrap_err().to_string();
    assert!(error.contains(&format!("port {base} (shared endpoint)")), "{error}");
    let ports = ports::region_ports(8700, 2).unwrap();
    assert_eq!((ports.api.port(), ports.grpc.port(), ports.ops.port()), (8713, 8723, 8733));
    assert_eq!(ports::region_ports(65_530, 0), None);
}

#[tokio::test]
async fn a_nodes_ports_stay_reserved_while_it_is_dead() {
    let hold = |base| {
        let ports = ports::region_ports(base, 0)?;
        Some((ports, ports::hold("us-east-1", &ports, None).ok()?))
    };
    let (ports, held) = ports::free_candidates().find_map(hold).unwrap();
    let _reserved = held.into_parts();

    for address in [ports.node_api, ports.grpc, ports.ops] {
        assert_eq!(TcpStream::connect(address).await.unwrap_err().kind(), std::io::ErrorKind::ConnectionRefused);
        let client = tokio::net::TcpSocket::new_v4().unwrap();
        assert_eq!(client.bind(address).unwrap_err().kind(), std::io::ErrorKind::AddrInUse);
        drop(TcpListener::bind(address).await.expect("the node can return"));
    }
}

#[tokio::test]
async fn a_blockade_closes_open_connections_and_lets_no_new_one_complete() {
    let us = name("us-east-1");
    let route = Route { region: us.clone(), api: fake_region("us").await, state: ProcessState::Running };
    let (_states, watched) = watch::channel(vec![route]);
    let traffic = Arc::new(Traffic::default());
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let mut proxies = Proxies::new(watched, Arc::clone(&traffic), None, drop).unwrap();
    proxies.open(Some(&us), vec![listener]).unwrap();
    proxies.routes().admit_calls();

    let mut open = TcpStream::connect(address).await.unwrap();
    let refusing = traffic.gates.block("us-east-1", Blockade::Refuse).await.unwrap();
    tokio::time::timeout(DEADLINE, open.read_u8()).await.unwrap().unwrap_err();
    assert_eq!(TcpStream::connect(address).await.unwrap_err().kind(), std::io::ErrorKind::ConnectionRefused);
    drop(refusing);

    let stalling = traffic.gates.block("us-east-1", Blockade::Stall).await.unwrap();
    let mut waiting = Box::pin(TcpStream::connect(address));
    tokio::time::timeout(SILENCE, &mut waiting).await.unwrap_err();
    drop(stalling);

    tokio::time::timeout(DEADLINE, waiting).await.unwrap().unwrap();
    assert!(ask(address, None).await.starts_with("HTTP/1.1 200 "));
}

fn names(data: &DataDir) -> Vec<RegionName> {
    data.members().iter().map(|member| member.region.clone()).collect()
}

#[test]
fn a_cluster_whose_regions_have_changed_starts_again_with_them() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cluster");
    let mut data = DataDir::open(Some(&path), None).unwrap();
    let founders: Vec<_> = REGIONS.iter().map(|region| name(region)).collect();
    assert_eq!(names(&data), founders);
    let new = data_dir::DevMember {
        region: name("sa-east-1"),
        node_id: 4,
        slot: 3,
        role: kms_core::control::RegionRole::Witness,
        joins: true,
    };
    data.place(new.clone()).unwrap();
    let root_key = std::fs::read(data.region_file(&new.region, "root.key")).unwrap();
    assert!(DataDir::open(Some(&path), None).unwrap_err().to_string().contains("in use"), "the new marker is locked");
    data.close().unwrap();

    // The default, the Regions of the creation and the present ones name this cluster.
    let present: Vec<_> = founders.iter().cloned().chain([new.region.clone()]).collect();
    for wanted in [None, Some(founders.as_slice()), Some(&present)] {
        let opened = DataDir::open(Some(&path), wanted).unwrap();
        assert_eq!(opened.members().last(), Some(&new));
        opened.close().unwrap();
    }
    DataDir::open(Some(&path), Some(&present[1..])).unwrap_err();

    let mut data = DataDir::open(Some(&path), None).unwrap();
    data.note_ready(&new.region).unwrap();
    assert!(!data.is_joining(&new.region));
    // Another node with an empty disk keeps the root key alone.
    std::fs::create_dir(data.region_file(&new.region, "data")).unwrap();
    data.place(data_dir::DevMember { node_id: 5, ..new.clone() }).unwrap();
    assert!(!data.region_file(&new.region, "data").exists());
    assert_eq!(std::fs::read(data.region_file(&new.region, "root.key")).unwrap(), root_key);
    // A node that was removed while no command waited for it.
    std::fs::create_dir(data.region_file(&new.region, "data")).unwrap();
    std::fs::write(data.region_file(&new.region, "data/removed"), "5").unwrap();
    data.close().unwrap();
    let data = DataDir::open(Some(&path), None).unwrap();
    assert_eq!(names(&data), founders);
    assert!(!path.join("sa-east-1").exists());
    let marker = std::fs::read_to_string(path.join("meridian-dev.toml")).unwrap();
    assert!(marker.contains("format = 1") && !marker.contains("member"), "earlier versions can read it: {marker}");
}

#[test]
fn data_directory_is_kept_and_defends_itself() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cluster");
    let regions: Vec<_> = REGIONS.iter().map(|region| name(region)).collect();
    let first = DataDir::open(Some(&path), Some(&regions)).unwrap();
    let id = first.cluster_id().clone();
    let authority = std::fs::read(first.authority()).unwrap();
    let in_use = DataDir::open(Some(&path), Some(&regions)).unwrap_err().to_string();
    assert!(in_use.contains("in use by another"), "{in_use}");
    first.close().unwrap();

    let reversed: Vec<_> = regions.iter().rev().cloned().collect();
    let again = DataDir::open(Some(&path), Some(&reversed)).unwrap();
    assert_eq!((again.cluster_id(), names(&again)), (&id, regions.clone()), "kept, in its own order");
    assert_eq!(std::fs::read(again.authority()).unwrap(), authority);
    again.close().unwrap();

    let mixed = [name("us-gov-west-1"), name("us-east-1")];
    let refused = DataDir::open(Some(&directory.path().join("mixed")), Some(&mixed)).unwrap_err().to_string();
    assert!(refused.contains("us-gov-west-1 (aws-us-gov), us-east-1 (aws)"), "{refused}");
    assert!(!directory.path().join("mixed").exists(), "nothing is left of a refused cluster");

    let gov = [name("us-gov-west-1")];
    let path_of_gov = directory.path().join("gov");
    let opened = DataDir::open(Some(&path_of_gov), Some(&gov)).unwrap();
    assert_eq!(opened.partition(), Partition::UsGov);
    opened.close().unwrap();
    // A directory of a version without partitions.
    let marker = path_of_gov.join("meridian-dev.toml");
    let text = std::fs::read_to_string(&marker).unwrap().replace("partition = \"aws-us-gov\"\n", "");
    std::fs::write(&marker, text).unwrap();
    assert_eq!(DataDir::open(Some(&path_of_gov), Some(&gov)).unwrap().partition(), Partition::Aws);

    let others = DataDir::open(Some(&path), Some(&regions[..2])).unwrap_err().to_string();
    assert!(others.contains("holds a cluster of the Regions"), "{others}");
    let foreign = directory.path().join("foreign");
    std::fs::create_dir(&foreign).unwrap();
    std::fs::write(foreign.join("thesis.txt"), "mine").unwrap();
    let refused = DataDir::open(Some(&foreign), Some(&regions)).unwrap_err().to_string();
    assert!(refused.contains("is not a development cluster's directory"), "{refused}");
    assert_eq!(std::fs::read_dir(&foreign).unwrap().count(), 1, "nothing was written there");
}

#[test]
fn temporary_data_directory_is_removed() {
    let regions = [name("us-east-1")];
    let data = DataDir::open(None, Some(&regions)).unwrap();
    let path = data.path().to_owned();
    assert!(data.region_file(&regions[0], "root.key").exists());
    data.close().unwrap();
    assert!(!path.exists());
}
