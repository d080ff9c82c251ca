//! Describes the troubles that wrong clocks cause, each with its remedy.

use rondo_protocol::limits::CLOCK_SKEW_MAX;
use rondo_protocol::wire::ClockReport;

use super::{Member, Names};

const NTP_REMEDY: &str = "Repair the time synchronisation (NTP) there.";

/// Describes the members `names`, whose wall clocks are far from most others. `clocks` are their reports.
pub(super) fn apart(names: &Names<'_>, clocks: &[ClockReport]) -> (String, String) {
    let furthest = clocks.iter().map(|clock| clock.ahead_millis).max_by_key(|millis| millis.unsigned_abs());
    let list = names.list();
    let what = match furthest.filter(|millis| CLOCK_SKEW_MAX.as_millis() < millis.unsigned_abs().into()) {
        None => format!("The clock of {list} differs from the other nodes by more than {CLOCK_SKEW_MAX:?}"),
        Some(millis) if names.0.len() == 1 => {
            let side = if millis < 0 { "behind" } else { "ahead of" };
            format!("The clock of {list} is {} {side} the other nodes", offset(millis))
        }
        Some(millis) => format!("The clocks of {list} differ from most other nodes by up to {}", offset(millis)),
    };
    (format!("{what}, and writes are refused there."), NTP_REMEDY.to_owned())
}

/// Describes the two members whose clocks differ most, if that is too much for them to form a quorum. Each of them may
/// still be close enough to most others.
pub(super) fn spread(members: &[Member<'_>]) -> Option<(String, String)> {
    let clocks = members.iter().filter_map(|member| Some((member.clock?.ahead_millis, member.name)));
    let ((behind, slow), (ahead, fast)) = (clocks.clone().min()?, clocks.max()?);
    let millis = ahead.saturating_sub(behind);
    (CLOCK_SKEW_MAX.as_millis() < millis.unsigned_abs().into()).then(|| {
        let text = format!("The clock of {fast} is {} ahead of {slow}, so some keys have no quorum.", offset(millis));
        (text, NTP_REMEDY.to_owned())
    })
}

/// Describes the members `names`, which may issue only timestamps in the future. `clocks` are their reports.
pub(super) fn ahead(names: &Names<'_>, clocks: &[ClockReport]) -> (String, String) {
    let most = |seconds: fn(&ClockReport) -> u64| clocks.iter().map(seconds).max().filter(|seconds| 0 < *seconds);
    let list = names.list();
    if let Some(seconds) = most(|clock| clock.swept_ahead_seconds) {
        let text = format!(
            "Clocks that were ahead have put several sweeps into the future: writes are refused on {list} for at least \
             {}.",
            span(seconds)
        );
        let remedy = "Check that the clocks are right, and run `rondo cluster retime --yes`. Reads work meanwhile.";
        return (text, remedy.to_owned());
    }
    if let Some(seconds) = most(|clock| clock.sweep_ahead_seconds) {
        let text = format!(
            "A clock that was ahead has put the last sweep {} into the future: writes are refused on {list}.",
            span(seconds)
        );
        let remedy = "Check that the clocks are right, and that most keepers are up. \
                      They then correct the sweep within seconds.";
        return (text, remedy.to_owned());
    }
    let until = match most(|clock| clock.used_ahead_seconds) {
        Some(seconds) => format!("for {}", span(seconds)),
        None => "until the clock reaches its earlier time again".to_owned(),
    };
    let text =
        format!("A clock was ahead and has left timestamps in the future on {list}: writes are refused there {until}.");
    let remedy = "Wait for that time; or check that the clocks are right, and restart there with \
                  `rewind-clock = true`, one node at a time.";
    (text, remedy.to_owned())
}

/// Formats the size of a clock's offset.
fn offset(millis: i32) -> String {
    match millis.unsigned_abs() {
        millis @ ..60_000 => format!("{:.1} s", f64::from(millis) / 1000.0),
        millis if millis < i32::MAX.unsigned_abs() => span((millis / 1000).into()),
        _ => "more than 24 days".to_owned(),
    }
}

/// Formats a duration, rounded to the largest unit of which it has at least two.
fn span(seconds: u64) -> String {
    let units = [(86_400, "days"), (3600, "hours"), (60, "minutes")].into_iter();
    let mut counts = units
        .filter(|(unit, _)| unit * 2 <= seconds)
        .map(|(unit, name)| (seconds.saturating_add(unit / 2) / unit, name));
    let (count, name) = counts.next().unwrap_or((seconds, "s"));
    format!("{count} {name}")
}
