//! Runs nodes in separate network namespaces, on a virtual switch that can be partitioned.
//!
//! A partition drops packets silently: no connection is closed. Needs root. The networks are private, so tests do not
//! interfere.

use std::fs::File;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// Two bridges and the network namespaces ("places") attached to them. All are deleted on drop.
pub struct Switch {
    name: String,
    places: usize,
}

impl Switch {
    /// Creates `places` namespaces on one bridge. The error says why that is not possible on this machine.
    pub fn build(places: usize) -> Result<Switch, String> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!("rt{}.{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let switch = Switch { name, places };
        let hub = &switch.name;
        // The bridges have their own namespace too, so that the host's firewall does not affect them.
        ip(&format!("netns add {hub}"))?;
        for side in 0..2 {
            ip(&format!("-n {hub} link add side{side} type bridge"))?;
            ip(&format!("-n {hub} link set side{side} up"))?;
        }
        for place in 0..places {
            let own = format!("{hub}-{place}");
            ip(&format!("netns add {own}"))?;
            ip(&format!("-n {hub} link add port{place} type veth peer name port netns {own}"))?;
            ip(&format!("-n {hub} link set port{place} master side0 up"))?;
            ip(&format!("-n {own} address add {}/24 dev port", Switch::address(place)))?;
            ip(&format!("-n {own} link set port up"))?;
            ip(&format!("-n {own} link set lo up"))?;
        }
        Ok(switch)
    }

    /// The IP address of a namespace.
    pub fn address(place: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, 1 + place as u8)
    }

    /// Partitions the network into the namespaces in `away` and the rest.
    pub fn part(&self, away: &[usize]) {
        for place in 0..self.places {
            let side = usize::from(away.contains(&place));
            let moved = ip(&format!("-n {} link set port{place} master side{side}", self.name));
            moved.expect("a cable can be moved");
        }
    }

    pub fn join(&self) {
        self.part(&[]);
    }

    /// Begins or ends dropping the packets that `from` sends to `to`, by giving it a wrong hardware address for `to`.
    pub fn drop_packets(&self, from: usize, to: usize, is_on: bool) {
        let (verb, rest) = if is_on { ("replace", "lladdr 02:00:00:00:00:01 nud permanent") } else { ("delete", "") };
        let changed = ip(&format!("-n {}-{from} neighbour {verb} {} dev port {rest}", self.name, Switch::address(to)));
        changed.expect("the table of neighbours can be changed");
    }

    /// See [`Place::run`].
    pub fn at<T: Send>(&self, place: usize, work: impl FnOnce() -> T + Send) -> T {
        self.place(place).run(work)
    }

    pub fn place(&self, place: usize) -> Place {
        Place(File::open(format!("/run/netns/{}-{place}", self.name)).expect("the place is there"))
    }
}

/// One network namespace of a switch.
pub struct Place(File);

impl Place {
    /// Runs `work` in this namespace. Threads and processes that it starts stay in the namespace.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        std::thread::scope(|scope| {
            let worker = scope.spawn(|| {
                move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Network)).expect("root may go there");
                work()
            });
            worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        for place in 0..self.places {
            let _ = ip(&format!("netns delete {}-{place}", self.name));
        }
        let _ = ip(&format!("netns delete {}", self.name));
    }
}

fn ip(arguments: &str) -> Result<(), String> {
    let output = Command::new("ip").args(arguments.split_whitespace()).output();
    let output = output.map_err(|error| format!("ip: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("ip {arguments}: {}", String::from_utf8_lossy(&output.stderr).trim()))
}
