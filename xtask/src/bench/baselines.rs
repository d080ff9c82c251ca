//! The servers that the default run compares rondo with: a plain TCP echo, and Redis.

use std::net::TcpStream;

use super::case::{CONNECTIONS, DEPTHS, REDIS_KEYS, converse_on_all, measure_case};
use super::harness::load_generator::{Target, VALUE_BYTES};
use super::harness::{Harness, say};
use super::report::{Figure, Report};
use crate::echo;
use crate::proc::cpu_seconds;
use crate::servers::Server;

/// Measures the echo with the message sizes of a get: a small request and a reply with a value.
pub fn measure_echo(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let sizes = (64, VALUE_BYTES + 64);
    for depth in DEPTHS {
        say(&format!("echo, depth {depth}"));
        let (server, (request_bytes, reply_bytes)) = (Server::echo(sizes)?, sizes);
        let address = server.address;
        let operations = converse_on_all(harness.seconds(), move |_, ends| {
            echo::converse(TcpStream::connect(address)?, reply_bytes, request_bytes, depth, Some(ends))
        })?;
        report.add(Figure::of_server("kernel TCP echo", depth, cpu_seconds(server.pid())?, operations));
    }
    Ok(())
}

pub fn measure_redis(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let Some(server) = Server::redis(None)? else {
        report.note("redis-server is not on this machine; its rows are missing");
        return Ok(());
    };
    let generator = harness.load_generator(Target::Redis(server.address), REDIS_KEYS).watching(vec![server.pid()]);
    generator.fill("")?;
    let arguments = format!("--connections {CONNECTIONS}");
    for (kind, case) in [("put", "redis set, in memory"), ("get", "redis get, in memory")] {
        for depth in DEPTHS {
            measure_case(harness, &generator, report, (case, kind, depth), None, &arguments)?;
        }
    }
    Ok(())
}
