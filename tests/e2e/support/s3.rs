//! A real S3 server (SeaweedFS) behind a proxy with which a test can simulate outages.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use rondo_test_common::launcher::Process;
use serde_json::json;
use tempfile::TempDir;

use super::addresses::own_loopback_address;
use super::{eventually, http, skip};

pub const KEY_ID: &str = "KEYIDOFTHETEST";
pub const SECRET: &str = "secret-of-the-test";

/// A running SeaweedFS S3 server with the bucket `acme-backups`, reached through a proxy.
pub struct S3Server {
    _process: Process,
    proxy: SocketAddr,
    /// The number of bytes that the proxy will still forward to the server before it simulates an outage.
    budget: Arc<AtomicI64>,
    _directory: TempDir,
}

impl S3Server {
    /// Starts the server and its proxy. If SeaweedFS is not installed, reports the test as skipped and returns `None`.
    pub fn start() -> Option<S3Server> {
        let (directory, host) = (TempDir::new().expect("a temporary directory"), own_loopback_address());
        let identity = json!({ "name": "test", "credentials": [{ "accessKey": KEY_ID, "secretKey": SECRET }], "actions": ["Read", "Write", "List"] });
        std::fs::write(directory.path().join("s3.json"), json!({ "identities": [identity] }).to_string())
            .expect("written");
        // SeaweedFS names its sockets in /tmp after its ports, so each server needs distinct ports even though it has
        // its own IP address.
        let [master, volume, filer, s3] = [0, 1, 2, 3].map(|port| 9000 + 4 * u16::from(host.octets()[3]) + port);
        let flags = format!(
            "server -dir=. -ip={host} -ip.bind={host} -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=256 -volume.max=64 \
             -volume.minFreeSpace=0 -filer.localSocket=filer.sock -s3 -s3.config=s3.json -s3.localSocket=s3.sock -s3.port.iceberg=0 \
             -master.port={master} -volume.port={volume} -filer.port={filer} -s3.port={s3}"
        );
        let mut command = Command::new("weed");
        command.args(flags.split_whitespace()).current_dir(&directory).stdout(Stdio::null()).stderr(Stdio::null());
        let Ok(process) = Process::start(&mut command) else {
            skip("seaweedfs is not installed");
            return None;
        };
        let listener = TcpListener::bind((host, 0)).expect("a port");
        let (proxy, budget) = (listener.local_addr().expect("bound"), Arc::new(AtomicI64::new(i64::MAX)));
        let server = S3Server { _process: process, proxy, budget: Arc::clone(&budget), _directory: directory };
        let (filer, s3) = (SocketAddr::from((host, filer)), SocketAddr::from((host, s3)));
        let create = || {
            http(filer, "POST /buckets/acme-backups/", "host: localhost\r\n", "")
                .is_some_and(|(status, _)| status < 300)
        };
        assert!(eventually(create) && eventually(|| TcpStream::connect(s3).is_ok()), "seaweedfs has not started");
        // Do a first write here: it waits for SeaweedFS to elect a master, which takes longer than a node waits for its
        // peers.
        let write =
            || http(filer, "PUT /first-write", "host: localhost\r\n", "x").is_some_and(|(status, _)| status < 300);
        assert!(eventually(write), "seaweedfs does not take writes");
        std::thread::spawn(move || listener.incoming().flatten().for_each(|client| relay(client, s3, &budget)));
        Some(server)
    }

    /// Returns the AWS environment variables for this server's endpoint and credentials, so that clients query no other
    /// source for them.
    pub fn environment(&self) -> [String; 3] {
        let endpoint = format!("AWS_ENDPOINT_URL=http://{}", self.proxy);
        [endpoint, format!("AWS_ACCESS_KEY_ID={KEY_ID}"), format!("AWS_SECRET_ACCESS_KEY={SECRET}")]
    }

    /// Starts a simulated outage once `bytes` more bytes have been sent to the server. Passing `i64::MAX` ends the
    /// outage.
    pub fn fail_after(&self, bytes: i64) {
        self.budget.store(bytes, Ordering::SeqCst);
    }

    pub fn is_failing(&self) -> bool {
        self.budget.load(Ordering::SeqCst) <= 0
    }
}

fn relay(client: TcpStream, server: SocketAddr, budget: &Arc<AtomicI64>) {
    let Ok(server) = TcpStream::connect(server) else { return };
    for (from, to, budget) in [(&client, &server, Some(Arc::clone(budget))), (&server, &client, None)] {
        let (mut from, mut to) = (from.try_clone().expect("a socket"), to.try_clone().expect("a socket"));
        let _ = to.set_nodelay(true);
        std::thread::spawn(move || {
            let mut piece = vec![0; 1 << 16];
            while let Ok(read @ 1..) = from.read(&mut piece) {
                let is_cut = budget.as_ref().is_some_and(|budget| budget.fetch_sub(read as i64, Ordering::SeqCst) <= 0);
                if is_cut || to.write_all(&piece[..read]).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(Shutdown::Both);
        });
    }
}
