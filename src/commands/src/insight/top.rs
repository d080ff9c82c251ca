//! `rondo top`: shows the overview from the admin web page in a terminal.

mod cluster;

use std::io::{self, IsTerminal, Write};

use rondo_common::admin_api::overview::{CoreUse, LoadHistory, MemberLoad, OVERVIEW, Overview};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::signals;
use rondo_common::signals::Hangup;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};

use crate::connection::admin_client::call;
use crate::connection::admin_port::AdminArguments;
use crate::limits::TOP_INTERVAL;
use crate::output::table;
use crate::output::table::{Table, cells, or_unknown, percent};
use cluster::ClusterLook;

pub(crate) const HELP: &str = "Examples:
  rondo top
  rondo top --admin 127.0.0.1:7612 --once

Press q or Ctrl-C to quit. If the output is not a terminal, it prints once and exits.";

/// The key presses that quit `rondo top`: q, Ctrl-C and Ctrl-D. The terminal is set to deliver the last two as ordinary
/// characters.
const ENDS: [u8; 3] = [b'q', 3, 4];
/// Timeout of one poll for a key press.
const KEY_WITHIN: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };
/// The characters that draw the bars of a sparkline, from lowest to highest.
const COLUMNS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// The number of bars in the sparkline. The whole sparkline covers the last 80 seconds.
const COLUMNS_SHOWN: usize = 40;
/// Width at which text is wrapped.
const TEXT_COLUMNS: usize = 80;

/// The arguments of `rondo top`.
#[derive(clap::Args, Debug)]
pub(crate) struct TopArguments {
    #[command(flatten)]
    admin: AdminArguments,
    /// Print one snapshot as plain text
    #[arg(long)]
    once: bool,
}

/// Displays the node's overview until a key press or a signal ends it.
pub(crate) fn top(arguments: &TopArguments) -> Outcome {
    let admin = arguments.admin.find()?;
    let look = move || Ok::<_, Failure>((call(&admin, &OVERVIEW, ())?.value, ClusterLook::of(&admin)));
    if arguments.once || !io::stdout().is_terminal() || !io::stdin().is_terminal() {
        io::stdout().write_all(text_of(&look()?, usize::MAX).as_bytes())?;
        return Ok(Exit::Done);
    }
    // Query the node once before entering full-screen mode, so that a connection error is printed normally.
    let first = look()?;
    let stop = signals::listen(Hangup::Ends)?;
    // Poll on a separate thread, so that an unresponsive node does not delay key presses.
    let (sender, looks) = flume::bounded(0);
    let look_again = move || {
        while sender.send(look()).is_ok() {
            std::thread::sleep(TOP_INTERVAL);
        }
    };
    std::thread::Builder::new().name("looks".to_owned()).spawn(look_again)?;
    let screen = Screen::open()?;
    screen.show(&Ok(first))?;
    while stop.is_empty() && !screen.is_left()? {
        if let Ok(overview) = looks.try_recv() {
            screen.show(&overview)?;
        }
    }
    Ok(Exit::Done)
}

/// The terminal in full-screen mode. Dropping it restores the previous state.
struct Screen {
    before: Termios,
}

impl Screen {
    fn open() -> io::Result<Screen> {
        let before = tcgetattr(io::stdin())?;
        let mut ours = before.clone();
        ours.local_modes -= LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG;
        tcsetattr(io::stdin(), OptionalActions::Now, &ours)?;
        let screen = Screen { before };
        // Switch to the alternate screen, and hide the cursor.
        io::stdout().write_all(b"\x1b[?1049h\x1b[?25l")?;
        Ok(screen)
    }

    /// Redraws by overwriting the screen, which avoids flicker.
    fn show(&self, overview: &Result<(Overview, ClusterLook), Failure>) -> io::Result<()> {
        let size = tcgetwinsize(io::stdout())?;
        // Some terminals report a size of 0.
        let room = |cells: u16| if cells == 0 { usize::MAX } else { cells.into() };
        let rows = room(size.ws_row) - 1;
        let text = match overview {
            Ok(overview) => text_of(overview, rows),
            Err(failure) => wrap(&failure.message).join("\n"),
        };
        let mut frame = "\x1b[H".to_owned();
        for line in rondo_protocol::text::for_terminal(&text).lines().take(rows) {
            frame.extend(line.chars().take(room(size.ws_col)));
            frame.push_str("\x1b[K\r\n");
        }
        frame.push_str("\x1b[J");
        let mut out = io::stdout().lock();
        out.write_all(frame.as_bytes())?;
        out.flush()
    }

    /// Waits briefly for a key press, and returns true if the user quits.
    fn is_left(&self) -> io::Result<bool> {
        let stdin = io::stdin();
        let mut keys = [PollFd::new(&stdin, PollFlags::IN)];
        match poll(&mut keys, Some(&KEY_WITHIN)) {
            Ok(0) | Err(Errno::INTR) => return Ok(false),
            Ok(_) => {}
            Err(error) => return Err(error.into()),
        }
        let mut key = [0];
        // End of input means that the terminal was closed.
        Ok(rustix::io::read(&stdin, &mut key)? == 0 || ENDS.contains(&key[0]))
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        let _ = io::stdout().write_all(b"\x1b[?25h\x1b[?1049l");
        let _ = io::stdout().flush();
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.before);
    }
}

/// Renders the `rondo top` screen in at most `rows` lines. If not everything fits, it first omits reachable members and
/// idle CPU cores.
fn text_of((overview, cluster): &(Overview, ClusterLook), rows: usize) -> String {
    let Overview { name, summary, history, .. } = overview;
    let head = [summary.text.as_str(), summary.remedy.as_deref().unwrap_or_default()].map(wrap).concat();
    let head = [head, cluster.notices()].concat();
    let healing = overview.healing.behind.as_deref().unwrap_or("is in sync");
    let tail = [
        vec![format!("{name} {}", columns_of(history))],
        lines_of(&request_table(history)),
        [wrap(&format!("{name} {healing}")), cluster.leaders()].concat(),
    ];
    // Reserve two more lines for the headings of the member and core tables.
    let mut room = rows.saturating_sub(head.len() + tail.iter().map(Vec::len).sum::<usize>() + 2);
    let (mut members, mut cores) = (overview.members.clone(), overview.cores.clone());
    if room < members.len() + cores.len() {
        members.sort_by_key(|member| !member.is_out_of_reach);
        cores.sort_by(|one, other| other.busy_share.total_cmp(&one.busy_share));
    }
    let members = some_lines_of(
        |members| member_table(members, cluster),
        &members,
        room.saturating_sub(cores.len().min(room / 3)),
    );
    room = room.saturating_sub(members.len() - 1);
    let cores = some_lines_of(core_table, &cores, room);
    let [chart, requests, healing] = tail;
    [head, members, chart, requests, cores, healing]
        .concat()
        .iter()
        .fold(String::new(), |text, line| text + line + "\n")
}

/// Renders `rows` as a table with a heading and at most `room` further lines. If not all rows fit, the last line says
/// how many were omitted.
fn some_lines_of<T>(table_of: impl Fn(&[T]) -> Table, rows: &[T], room: usize) -> Vec<String> {
    let shown = if rows.len() <= room { rows.len() } else { room.saturating_sub(1) };
    let mut lines = lines_of(&table_of(&rows[..shown]));
    if shown < rows.len() {
        lines.push(format!("and {} more", rows.len() - shown));
    }
    lines
}

fn lines_of(table: &Table) -> Vec<String> {
    table.to_string().lines().map(str::to_owned).collect()
}

/// Wraps text between words, to lines of at most [`TEXT_COLUMNS`].
pub(super) fn wrap(text: &str) -> Vec<String> {
    table::wrap_words(text.split_whitespace(), TEXT_COLUMNS)
}

/// The latest rate and latencies of reads and writes.
fn request_table(history: &LoadHistory) -> Table {
    let kinds = [("reads", &history.reads, &history.read_micros), ("writes", &history.writes, &history.write_micros)];
    let time = |samples: &[Option<u64>]| {
        or_unknown(samples.last().copied().flatten().map(crate::output::report::percentile_cell))
    };
    Table::of(["requests", "per second", "p50", "p99", "p99.9"], kinds, |(kind, rates, micros)| {
        cells![kind, or_unknown(rates.last()), time(&micros.p50), time(&micros.p99), time(&micros.p999)]
    })
}

fn member_table(members: &[MemberLoad], cluster: &ClusterLook) -> Table {
    let heading = ["name", "rack", "state", "req/s", "waiting", "skew", "p99", "cpu", "memory", "disk"];
    Table::of(heading, members, |member| {
        let cell = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
        let [rate, waiting] =
            [member.requests_per_second, member.in_flight].map(|count| cell(count.map(|it| it.to_string())));
        let skew = cell(member.clock_ahead_millis.map(|millis| format!("{millis}ms")));
        let [p99, cpu, memory, disk] = cluster.cells_of(&member.name).map(cell);
        cells![member.name, member.rack, member.state, rate, waiting, skew, p99, cpu, memory, disk]
    })
}

fn core_table(cores: &[CoreUse]) -> Table {
    Table::of(["shard", "core", "busy", "headroom", "req/s", "connections"], cores, |core| {
        let headroom = or_unknown(core.headroom.map(percent));
        cells![
            core.shard,
            or_unknown(core.core),
            percent(core.busy_share),
            headroom,
            core.requests_per_second,
            core.connections
        ]
    })
}

/// The recent request rates as a sparkline.
fn columns_of(history: &LoadHistory) -> String {
    let all: Vec<u64> = history.reads.iter().zip(&history.writes).map(|(reads, writes)| reads + writes).collect();
    let shown = &all[all.len().saturating_sub(COLUMNS_SHOWN)..];
    let most = shown.iter().copied().max().unwrap_or(0).max(1);
    let columns: String = shown.iter().map(|rate| COLUMNS[(rate * 7 / most) as usize]).collect();
    format!("{columns} at most {most} requests/s")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_cluster_fits_into_a_small_terminal_with_what_is_wrong() {
        let member = |number: usize| MemberLoad {
            name: format!("n{number}"),
            rack: "a".to_owned(),
            state: "x".to_owned(),
            is_out_of_reach: number == 30,
            requests_per_second: Some(123_456),
            in_flight: Some(1000),
            clock_ahead_millis: Some(-12),
        };
        let core = |shard: u16| CoreUse {
            shard,
            core: Some(shard.into()),
            busy_share: f64::from(shard) / 16.0,
            headroom: Some(0.5),
            requests_per_second: 1,
            connections: 1,
        };
        let mut overview: Overview = rondo_common::admin_api::samples::released_answer("GET /overview");
        (overview.summary.text, overview.summary.remedy) = ("word ".repeat(30), Some("word ".repeat(20)));
        (overview.members, overview.cores) = ((0..40).map(member).collect(), (0..16).map(core).collect());
        let overview = (overview, ClusterLook::default());
        let text = text_of(&overview, 23);
        assert_eq!(text.lines().count(), 23, "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert!(text.contains("n30 ") && text.contains("and 3"), "{text}");
        assert!(text.lines().any(|line| line.starts_with("15 ")), "the busiest core: {text}");
        assert_eq!(text_of(&overview, usize::MAX).lines().filter(|line| line.starts_with("n3")).count(), 11);
    }
}
