//! End-to-end tests of `rondo` with real processes, sockets and files. Each folder has one topic. `support` starts
//! nodes and clusters, and `python` has the Python clients that several topics run.

#[macro_use]
extern crate rondo_time_limit;

mod admin_api;
mod artifacts;
mod backups;
mod clients;
mod clusters;
mod commands;
mod diagnose;
mod disk_faults;
mod documents;
mod grafana;
mod http;
mod interruptions;
mod node;
mod redis_port;
mod released;
mod security;
mod settings;
mod sources;
mod standby;
mod storage;
mod support;
mod watch;
