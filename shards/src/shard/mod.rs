//! One shard at run time: its executor, its event loop, and the tasks around them.

pub(crate) mod cache_limit;
mod commands;
mod connection_limit;
mod device_reads;
pub(crate) mod executor;
pub(crate) mod free_space;
pub(crate) mod load;
pub(crate) mod log_loop;
pub(crate) mod losses;
pub(crate) mod maintenance;
pub(crate) mod mesh;
pub(crate) mod reactor;
mod rounds;
pub(crate) mod seconds;
pub(crate) mod slow_requests;
mod task_slot;
pub(crate) mod tick;
mod turn;
pub(crate) mod turn_meter;
pub(crate) mod waiting_threads;
pub(crate) mod wake_timer;
