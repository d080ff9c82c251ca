//! The parts of `rondo top` that come from the reports on the whole cluster.

use rondo_common::admin_api::insight::{
    CLIENTS, CLUSTER_HOT_KEYS, ClientsReport, ClusterHotKeys, ClusterLoad, LOAD, SLOW, SlowQuery, SlowReport,
};

use super::{TEXT_COLUMNS, wrap};
use crate::connection::admin_client::call;
use crate::connection::http_client::AdminAddress;
use crate::output::report::{count_cell, key_cell, percentile_cell};

/// The users and the keys that a line names.
const LEADERS: usize = 3;

/// A report is `None` if it has failed.
#[derive(Default)]
pub(super) struct ClusterLook {
    load: Option<ClusterLoad>,
    slow: Option<SlowReport>,
    clients: Option<ClientsReport>,
    hot_keys: Option<ClusterHotKeys>,
}

impl ClusterLook {
    /// Asks for all reports at once, because each of them waits for a member that hangs.
    pub(super) fn of(admin: &AdminAddress) -> ClusterLook {
        let mut look = ClusterLook::default();
        let query = SlowQuery { seconds: crate::limits::DIAGNOSED_SECONDS as u64, objective_micros: 10_000 };
        std::thread::scope(|scope| {
            scope.spawn(|| look.slow = call(admin, &SLOW, query).ok().map(|answer| answer.value));
            scope.spawn(|| look.clients = call(admin, &CLIENTS, None).ok().map(|answer| answer.value));
            scope.spawn(|| look.hot_keys = call(admin, &CLUSTER_HOT_KEYS, ()).ok().map(|answer| answer.value));
            look.load = call(admin, &LOAD, ()).ok().map(|answer| answer.value);
        });
        look
    }

    /// The lines on an imbalance, and on the cause of slow requests.
    pub(super) fn notices(&self) -> Vec<String> {
        let cause =
            self.slow.iter().map(|slow| &slow.cause).filter(|cause| cause.kind != "none").map(|cause| &cause.text);
        self.load.iter().flat_map(|load| &load.imbalance).chain(cause).flat_map(|text| wrap(text)).collect()
    }

    /// A member's P99, CPU, memory and disk.
    pub(super) fn cells_of(&self, name: &str) -> [Option<String>; 4] {
        let Some(member) = self.load.iter().flat_map(|load| &load.members).find(|member| member.name == name) else {
            return Default::default();
        };
        let short = |bytes: u64| match bytes >> 20 {
            mib @ ..10_000 => format!("{mib}Mi"),
            mib => format!("{}Gi", mib >> 10),
        };
        let cpu = format!("{:.0}%", 100.0 * member.cpu_share);
        [
            member.p99_micros.map(percentile_cell),
            Some(cpu),
            Some(short(member.memory_bytes)),
            Some(short(member.disk_bytes)),
        ]
    }

    /// A line with the busiest users, and one with the hottest keys.
    pub(super) fn leaders(&self) -> Vec<String> {
        let users = self
            .clients
            .iter()
            .flat_map(|clients| &clients.users)
            .map(|user| (user.name.clone(), user.requests_per_second));
        let keys =
            self.hot_keys.iter().flat_map(|keys| &keys.by_requests).map(|hot| (key_cell(&hot.key), hot.per_second));
        let line = |title: &str, leaders: Vec<(String, f64)>| {
            let busy = leaders.into_iter().filter(|(_, rate)| 1.0 <= *rate).take(LEADERS);
            let busy: Vec<String> = busy.map(|(name, rate)| format!("{name} {}/s", count_cell(rate))).collect();
            let mut lines = (1..=busy.len()).rev().map(|count| format!("{title}: {}", busy[..count].join(", ")));
            let shortest = lines.clone().next_back();
            lines.find(|line| line.chars().count() <= TEXT_COLUMNS).or(shortest)
        };
        [line("busiest users", users.collect()), line("hottest keys", keys.collect())].into_iter().flatten().collect()
    }
}
