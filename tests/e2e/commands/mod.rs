//! The command line: flags, output and exit codes.

mod cli;
mod config;
mod dev;
mod flags;
mod operator;
mod transfer;
mod transfer_redis;
