//! Measures the cost of consensus: register reads and writes compared with strict quorums and with etcd.
//!
//! All cases use the same number of connections, the same keys and value size, and three nodes on this machine. Each
//! connection has one or eight requests in flight.

use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use http::Request;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::case::{CONNECTIONS, measure_case};
use super::harness::load_generator::VALUE_BYTES;
use super::harness::statistics::percentile;
use super::harness::{Harness, say};
use super::report::{Figure, Report};
use crate::proc::{cpu_seconds, output};
use crate::servers::Etcd;

/// The request handle of an HTTP/2 connection.
type Requests = h2::client::SendRequest<Bytes>;

const KEYS: u64 = 10_000;
/// The number of requests in flight per connection in the pipelined cases.
const DEPTH: usize = 8;
/// The register keyspace that the benchmark creates.
const KEYSPACE: &str = "registers";

/// Reports puts and gets for registers and strict quorums, puts for etcd, and their ratios.
pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let [register_put, register_puts] = measure_own(harness, report)?;
    let Some(etcd) = Etcd::start()? else {
        report.note("etcd is not on this machine; its row is missing");
        return Ok(());
    };
    for (depth, own, load) in [(1, register_put, ""), (DEPTH, register_puts, ", 8 a connection")] {
        let put = measure_etcd(&etcd, "put, etcd, three nodes", depth, harness)?;
        let mut compare = |what: &str, value: f64, budget: f64| {
            report.add_amount(format!("{what} of a register's put to etcd's{load}"), value, "x", Some(budget));
        };
        compare("CPU", own.cpu_micros / put.cpu_micros, 0.2);
        compare("p99", ratio(own.p99_micros, put.p99_micros), 1.0);
        report.add(put);
    }
    Ok(())
}

/// Reports rondo's cases. Returns the figures for register puts at depth 1 and at [`DEPTH`].
pub fn measure_own(harness: &Harness, report: &mut Report) -> Result<[Figure; 2], String> {
    let cluster = harness.cluster(3, "")?;
    let mut command = Command::new(&harness.programs.rondo);
    command.args(["keyspace", "create", KEYSPACE, "--policy", "register", "--admin", &cluster.admin().to_string()]);
    output(&mut command)?;
    let generator = harness.load_generator(&cluster, KEYS).watching(cluster.pids());
    let mut measure = |name: &str, kind: &str, depth: usize, arguments: &str| -> Result<Figure, String> {
        generator.fill(arguments)?;
        let arguments = format!("{arguments} --connections {CONNECTIONS}");
        measure_case(harness, &generator, report, (name, kind, depth), &arguments)
    };
    let (quorum, register) = ("--strict -r quorum -w quorum", format!("--keyspace {KEYSPACE}"));
    let quorum_put = measure("put, strict quorum, N=3", "put", 1, quorum)?;
    let register_put = measure("put, register, N=3", "put", 1, &register)?;
    let register_puts = measure("put, register, N=3", "put", DEPTH, &register)?;
    let quorum_get = measure("get, strict quorum, N=3", "get", 1, quorum)?;
    let register_get = measure("get, register, N=3", "get", 1, &register)?;
    let mut compare = |what: &str, value: f64, budget: f64| {
        report.add_amount(what, value, "x", Some(budget));
    };
    compare("p50 of a register's put to a strict quorum's", ratio(register_put.p50_micros, quorum_put.p50_micros), 1.6);
    compare("p50 of a register's get to a strict quorum's", ratio(register_get.p50_micros, quorum_get.p50_micros), 1.1);
    Ok([register_put, register_puts])
}

fn ratio(one: Option<f64>, other: Option<f64>) -> f64 {
    one.unwrap_or(f64::NAN) / other.unwrap_or(f64::NAN)
}

fn measure_etcd(etcd: &Etcd, name: &str, depth: usize, harness: &Harness) -> Result<Figure, String> {
    say(name);
    let duration = Duration::from_secs(harness.seconds());
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| error.to_string())?;
    let spent = || etcd.nodes.iter().map(|node| cpu_seconds(node.pid())).sum::<Result<f64, _>>();
    runtime.block_on(put_for(etcd, depth, Duration::from_secs(1)))?;
    let before = spent()?;
    let mut latencies = runtime.block_on(put_for(etcd, depth, duration))?;
    let cpu = spent()? - before;
    latencies.sort_unstable();
    let at = |percent| percentile(&latencies, percent).map(|latency| latency.as_secs_f64() * 1e6);
    let figure = Figure::of_server(name, depth, cpu, latencies.len() as u64);
    Ok(Figure { p50_micros: at(50), p99_micros: at(99), ..figure })
}

/// Sends puts over all connections for `duration` and returns their latencies.
async fn put_for(etcd: &Etcd, depth: usize, duration: Duration) -> Result<Vec<Duration>, String> {
    let ends = Instant::now() + duration;
    let mut clients = JoinSet::new();
    for client in 0..CONNECTIONS {
        let server = etcd.nodes[client % etcd.nodes.len()].address;
        let requests = connect(server).await.map_err(|error| format!("etcd at {server}: {error}"))?;
        for turn in 0..depth {
            let first = (client * depth + turn) as u64;
            clients.spawn(converse(requests.clone(), first, (CONNECTIONS * depth) as u64, ends));
        }
    }
    let mut latencies = Vec::new();
    while let Some(client) = clients.join_next().await {
        latencies.extend(client.map_err(|error| error.to_string())??);
    }
    Ok(latencies)
}

pub(super) async fn connect(server: SocketAddr) -> Result<Requests, Box<dyn std::error::Error>> {
    let stream = TcpStream::connect(server).await?;
    stream.set_nodelay(true)?;
    let (requests, connection) = h2::client::handshake(stream).await?;
    tokio::spawn(connection);
    Ok(requests)
}

/// Sends sequential puts until `ends`, starting at the key `first` and advancing by `steps`.
async fn converse(mut requests: Requests, first: u64, steps: u64, ends: Instant) -> Result<Vec<Duration>, String> {
    let said = |error: &dyn std::fmt::Display| format!("etcd: {error}");
    let mut latencies = Vec::new();
    while Instant::now() < ends {
        let key = format!("key-{:012}", (first + latencies.len() as u64 * steps) % KEYS);
        let began = Instant::now();
        requests = requests.ready().await.map_err(|error| said(&error))?;
        let status = put(&mut requests, put_request(key.as_bytes())).await.map_err(|error| said(&error))?;
        if status != "0" {
            return Err(said(&format!("a put ended with gRPC status {status}")));
        }
        latencies.push(began.elapsed());
    }
    Ok(latencies)
}

/// Calls etcd's `KV.Put` and returns the gRPC status.
pub(super) async fn put(requests: &mut Requests, message: Bytes) -> Result<String, h2::Error> {
    let request = Request::post("http://localhost/etcdserverpb.KV/Put")
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())
        .expect("a request of fixed parts");
    let (answer, mut body) = requests.send_request(request, false)?;
    body.send_data(message, true)?;
    let (head, mut body) = answer.await?.into_parts();
    while let Some(piece) = body.data().await {
        let bytes = piece?.len();
        body.flow_control().release_capacity(bytes)?;
    }
    let trailers = body.trailers().await?.unwrap_or(head.headers);
    Ok(trailers
        .get("grpc-status")
        .map(|status| String::from_utf8_lossy(status.as_bytes()).into_owned())
        .unwrap_or_default())
}

/// `PutRequest { key = 1, value = 2 }` as Protocol Buffers, in gRPC's frame.
pub(super) fn put_request(key: &[u8]) -> Bytes {
    let mut message = BytesMut::new();
    for (field, bytes) in [(1u8, key), (2, &[b'v'; VALUE_BYTES][..])] {
        message.put_u8(field << 3 | 2);
        let mut length = bytes.len();
        while 0x80 <= length {
            message.put_u8(length as u8 | 0x80);
            length >>= 7;
        }
        message.put_u8(length as u8);
        message.put_slice(bytes);
    }
    let mut framed = BytesMut::with_capacity(5 + message.len());
    framed.put_u8(0);
    framed.put_u32(message.len() as u32);
    framed.put_slice(&message);
    framed.freeze()
}
