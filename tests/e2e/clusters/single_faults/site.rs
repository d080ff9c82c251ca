//! A cluster on a virtual switch, and the faults of its last node.

use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;

use crate::disk_faults::{Throttle, Volume};
use crate::support::switch::Switch;
use crate::support::{FAKETIME, TestCluster, metric};

const LOSS: &str = "add table inet loss; add chain inet loss input { type filter hook input priority 0; }; \
    add rule inet loss input numgen random mod 10 0 drop";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    Restart,
    SlowDisk,
    HungDisk,
    FullDisk,
    ClockBehind,
    LossyLink,
    Killed,
    Stopped,
    PacketsDropped,
    CutOffFromPeers,
    NotHeardByPeers,
    NotHearingPeers,
    ClockAhead,
}

impl Fault {
    /// Each fault, and whether the write that the node has at its beginning may end as unknown.
    pub const ALL: [(Fault, bool); 13] = [
        (Fault::Restart, false),
        (Fault::SlowDisk, false),
        (Fault::HungDisk, false),
        (Fault::FullDisk, false),
        (Fault::ClockBehind, false),
        (Fault::LossyLink, true),
        (Fault::Killed, true),
        (Fault::Stopped, true),
        (Fault::PacketsDropped, true),
        (Fault::CutOffFromPeers, true),
        (Fault::NotHeardByPeers, true),
        (Fault::NotHearingPeers, true),
        (Fault::ClockAhead, false),
    ];
}

/// The fields are dropped in this order: the nodes stop before their disk and their networks are removed.
pub struct Site {
    throttle: Option<Throttle>,
    pub cluster: TestCluster,
    volume: Volume,
    pub switch: Switch,
}

impl Site {
    /// The error names what this machine lacks.
    pub fn start(nodes: usize) -> Result<Site, String> {
        if !Path::new(FAKETIME).exists() {
            return Err(format!("{FAKETIME} is missing"));
        }
        nft("list ruleset")?;
        let (switch, volume) = (Switch::build(nodes + 1)?, Volume::create(512, &[])?);
        let mut cluster = TestCluster::lay_out_at(&(0..nodes).map(Switch::address).collect::<Vec<_>>(), 1);
        cluster.configure("insecure-no-auth = true\n");
        cluster.node(nodes - 1).set("--data", &volume.path().join("data").display().to_string());
        let mut site = Site { throttle: None, cluster, volume, switch };
        site.set_clock("+0");
        for place in 0..nodes - 1 {
            let node = site.cluster.node(place);
            site.switch.at(place, || node.launch());
        }
        site.launch_faulty();
        site.switch.at(nodes, || site.cluster.init());
        Ok(site)
    }

    /// The network of the programs.
    pub fn outside(&self) -> usize {
        self.cluster.nodes().len()
    }

    fn faulty(&self) -> usize {
        self.outside() - 1
    }

    /// False while the node has not reported a fault of its own disk or clock. That shows that the fault is real.
    pub fn has_noticed(&self, fault: Fault) -> bool {
        let is_own = matches!(
            fault,
            Fault::SlowDisk | Fault::HungDisk | Fault::FullDisk | Fault::ClockBehind | Fault::ClockAhead
        );
        let is_skipped = fault == Fault::SlowDisk && self.throttle.is_none();
        !is_own || is_skipped || 0.0 < metric(self.cluster.nodes()[self.faulty()].admin, "rondo_trouble")
    }

    /// Begins or ends a fault.
    pub fn set(&mut self, fault: Fault, is_on: bool) {
        let (faulty, switch) = (self.faulty(), &self.switch);
        let drop_sent = || (0..faulty).for_each(|peer| switch.drop_packets(faulty, peer, is_on));
        let drop_received = || (0..faulty).for_each(|peer| switch.drop_packets(peer, faulty, is_on));
        match fault {
            Fault::Restart if is_on => self.cluster.node(faulty).stop(),
            Fault::Killed if is_on => self.cluster.node(faulty).kill(),
            Fault::Restart | Fault::Killed => self.launch_faulty(),
            Fault::SlowDisk if is_on => {
                let pid = self.cluster.nodes()[faulty].pid();
                self.throttle = Throttle::of(&self.volume, pid, ("write_iops_device", 3));
            }
            Fault::SlowDisk => self.throttle = None,
            Fault::HungDisk if is_on => self.volume.freeze(),
            Fault::HungDisk => self.volume.thaw(),
            Fault::FullDisk if is_on => drop(self.volume.fill(4)),
            Fault::FullDisk => std::fs::remove_file(self.volume.path().join("filler")).expect("it was made"),
            Fault::ClockBehind | Fault::ClockAhead if !is_on => self.set_clock("+0"),
            Fault::ClockBehind => self.set_clock("-7200"),
            Fault::ClockAhead => self.set_clock("+7200"),
            Fault::LossyLink => {
                switch.at(faulty, || nft(if is_on { LOSS } else { "delete table inet loss" })).expect("nft works");
            }
            Fault::Stopped => self.cluster.nodes()[faulty].signal(if is_on { Signal::STOP } else { Signal::CONT }),
            Fault::PacketsDropped => switch.part(is_on.then_some(faulty).as_slice()),
            Fault::CutOffFromPeers => {
                drop_sent();
                drop_received();
            }
            Fault::NotHeardByPeers => drop_sent(),
            Fault::NotHearingPeers => drop_received(),
        }
    }

    fn launch_faulty(&mut self) {
        let preload = format!("LD_PRELOAD={FAKETIME}");
        let file = format!("FAKETIME_TIMESTAMP_FILE={}", self.clock_file().display());
        let wrapper = ["env", &preload, &file, "FAKETIME_CACHE_DURATION=1", "FAKETIME_DONT_FAKE_MONOTONIC=1"];
        let faulty = self.faulty();
        let node = self.cluster.node(faulty);
        self.switch.at(faulty, || node.launch_under(&wrapper));
    }

    /// Sets the offset of the faulty node's wall clock, in seconds. The node reads it within a second or two.
    fn set_clock(&self, offset: &str) {
        let new = self.clock_file().with_extension("new");
        std::fs::write(&new, offset).and_then(|()| std::fs::rename(new, self.clock_file())).expect("it is written");
    }

    fn clock_file(&self) -> PathBuf {
        self.cluster.directory.path().join("clock")
    }
}

fn nft(commands: &str) -> Result<(), String> {
    let output = Command::new("nft").arg(commands).output().map_err(|error| format!("nft: {error}"))?;
    if output.status.success() { Ok(()) } else { Err(format!("nft: {}", String::from_utf8_lossy(&output.stderr))) }
}
