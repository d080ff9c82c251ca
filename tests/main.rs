//! The program `rondo` as its users meet it: real processes, sockets and files.

#[macro_use]
extern crate rondo_time_limit;

mod backup;
mod cli;
mod client_cache;
mod client_examples;
mod clients_page;
mod cluster;
mod config;
mod credentials;
mod crowds;
mod damage;
mod data_directory;
mod dev;
mod disk_faults;
mod encryption;
mod founding;
mod golden_directories;
mod grafana;
mod growing;
mod grpc;
mod grpc_limits;
mod healing;
mod hostile;
mod http_login;
mod keyspaces;
mod logs;
mod memory;
mod metrics;
mod openapi;
mod operator;
mod packaging;
mod page;
mod partition;
mod redis;
mod redis_differential;
mod redis_programs;
mod redis_suites;
mod reference;
mod registers;
mod released;
mod rest;
mod restore;
mod scripts;
mod settings;
mod support;
