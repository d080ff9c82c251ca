//! Helpers for tests of the Redis port.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};

pub use rondo_test_common::launcher::Process as Program;

use super::{SOON, TestCluster, eventually, skip};

/// The setting that allows `MSET`, renames and transactions on several keys.
pub const IN_ORDER: &str = "redis-multi = \"in-order\"\n";

/// Starts a `redis-server` on the address of the first node. `None` if it is not installed.
pub fn start_redis(cluster: &TestCluster) -> Option<(Program, SocketAddr)> {
    let node = cluster.nodes()[0].redis;
    let server = SocketAddr::new(node.ip(), node.port() + 1);
    Some((start_redis_with(cluster, server, &[])?, server))
}

/// Starts a `redis-server` at `server` with further flags, in the cluster's directory. `None` if it is not installed.
pub fn start_redis_with(cluster: &TestCluster, server: SocketAddr, flags: &[&str]) -> Option<Program> {
    let (host, port) = (server.ip().to_string(), server.port().to_string());
    let mut redis = Command::new("redis-server");
    redis.args(["--bind", &host, "--port", &port, "--save", "", "--appendonly", "no"]).args(flags);
    let Ok(redis) = Program::start(redis.current_dir(cluster.directory.path()).stdout(Stdio::null())) else {
        skip("the comparison with a Redis: there is no redis-server");
        return None;
    };
    assert!(eventually(|| TcpStream::connect(server).is_ok()));
    Some(redis)
}

/// Sends `lines` and `QUIT`, and returns all replies.
pub fn replies(server: SocketAddr, lines: &str) -> Vec<u8> {
    let mut stream = TcpStream::connect(server).expect("it listens");
    stream.set_read_timeout(Some(SOON)).expect("a socket");
    stream.write_all(format!("{lines}\nQUIT\n").replace('\n', "\r\n").as_bytes()).expect("it reads");
    let mut replies = Vec::new();
    stream.read_to_end(&mut replies).expect("it answers and closes");
    replies
}
