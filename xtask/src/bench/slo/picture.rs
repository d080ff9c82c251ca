//! Draws the latencies of each second as SVG. The phases are bands side by side, without the pauses between them.

use std::time::Duration;

use serde_json::Value;

use super::Phase;
use crate::bench::harness::load_generator::number;

const WIDTH: f64 = 1000.0;
const HEIGHT: f64 = 400.0;
/// The edges of the plot.
const LEFT: f64 = 64.0;
const RIGHT: f64 = WIDTH - 40.0;
const TOP: f64 = 64.0;
const BOTTOM: f64 = HEIGHT - 72.0;
/// The highest steal time of a second that counts as low, in percent of one core.
const LOW_STEAL_PERCENT_MAX: f64 = 1.0;
/// The load generator's remainder of a second is left out below this length, unless it has failures.
const SECONDS_MIN: f64 = 0.5;
/// Name, colour and width of each line, in the order of [`Second::millis`].
const LINES: [(&str, &str, f64); 3] =
    [("slowest get", "#9aa1ab", 1.0), ("P99 of puts", "#c2570c", 1.3), ("P99 of gets", "#2463c9", 1.8)];
const EVENT_COLOUR: &str = "#14805a";
const FAILURE_COLOUR: &str = "#b3261e";
const STEAL_COLOUR: &str = "#8341bd";

/// One phase.
pub(super) struct Band {
    name: String,
    seconds: Vec<Second>,
    /// The beginning and the end of the event, in seconds since the beginning of the band.
    event: Option<(f64, f64)>,
}

struct Second {
    /// NaN where nothing was answered.
    millis: [f64; 3],
    has_failures: bool,
    has_steal: bool,
}

impl Band {
    /// Reads a result of the load generator. `event` is the time since 1970 at which the event began, and its duration.
    pub(super) fn of(phase: Phase, result: &Value, event: Option<(Duration, Duration)>) -> Band {
        let timeline = result["timeline"].as_array().map_or(&[][..], Vec::as_slice);
        let is_shown = |second: &&Value| {
            second["is_warmup"] == false && (SECONDS_MIN <= number(second, "length_seconds") || second["failed"] != 0)
        };
        let shown: Vec<&Value> = timeline.iter().filter(is_shown).collect();
        let event = event.zip(shown.first()).map(|((at, took), first)| {
            let from = at.as_secs_f64() - number(first, "began_at_unix_seconds");
            let within = |seconds: f64| seconds.clamp(0.0, shown.len() as f64);
            (within(from), within(from + took.as_secs_f64()))
        });
        let second = |second: &Value| Second {
            millis: [("get", "max_micros"), ("put", "p99_micros"), ("get", "p99_micros")]
                .map(|(kind, field)| number(&second[kind], field) / 1e3),
            has_failures: second["failed"] != 0,
            has_steal: LOW_STEAL_PERCENT_MAX < number(second, "steal_percent"),
        };
        Band { name: phase.name(), seconds: shown.into_iter().map(second).collect(), event }
    }
}

/// Maps seconds and milliseconds to coordinates. The vertical axis is logarithmic.
struct Scale {
    seconds: usize,
    /// The powers of ten at the bottom and the top, in milliseconds. They include 1 ms and 100 ms.
    decades: (i32, i32),
}

impl Scale {
    fn of(bands: &[Band]) -> Scale {
        let seconds = || bands.iter().flat_map(|band| &band.seconds);
        let decades = || seconds().flat_map(|second| second.millis).filter(|millis| 0.0 < *millis).map(f64::log10);
        let decades = (decades().fold(0.0, f64::min).floor() as i32, decades().fold(2.0, f64::max).ceil() as i32);
        Scale { seconds: seconds().count().max(1), decades }
    }

    fn x(&self, seconds: f64) -> f64 {
        LEFT + seconds / self.seconds as f64 * (RIGHT - LEFT)
    }

    fn y(&self, millis: f64) -> f64 {
        let (least, most) = self.decades;
        BOTTOM - (millis.log10() - f64::from(least)) / f64::from(most - least) * (BOTTOM - TOP)
    }
}

pub(super) fn draw(bands: &[Band]) -> String {
    let scale = Scale::of(bands);
    let (mut behind, mut in_front, mut from) = (String::new(), String::new(), 0.0);
    for (index, band) in bands.iter().enumerate() {
        behind += &background(band, from, &scale, if index % 2 == 0 { "#fff" } else { "#f1f2ee" });
        in_front += &lines(band, from, &scale);
        from += band.seconds.len() as f64;
    }
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" font-family=\"system-ui, sans-serif\" \
         font-size=\"12\" fill=\"#333\">\n<title>Latency in each second, beside faults and background work</title>\n\
         {}{behind}{}{in_front}{}</svg>\n",
        rectangle((0.0, WIDTH), (0.0, HEIGHT), "#fff"),
        axes(&scale),
        legend(),
    )
}

/// The band with its name, its event, and the marks of its seconds. It begins at second `from` of the picture.
fn background(band: &Band, from: f64, scale: &Scale, fill: &str) -> String {
    let span = |(begin, end): (f64, f64)| (scale.x(from + begin), scale.x(from + end));
    let (left, right) = span((0.0, band.seconds.len() as f64));
    let mut svg = rectangle((left, right), (TOP, BOTTOM), fill);
    svg += &format!(
        "<text transform=\"translate({:.1} {}) rotate(-45)\">{}</text>\n",
        (left + right) / 2.0,
        TOP - 8.0,
        band.name
    );
    if let Some((begin, end)) = band.event.map(span) {
        svg += &rectangle((begin, begin + 0.6), (TOP, BOTTOM), EVENT_COLOUR);
        svg += &rectangle((begin, end.max(begin + 2.0)), (TOP - 4.0, TOP), EVENT_COLOUR);
    }
    for (index, second) in band.seconds.iter().enumerate() {
        let (left, right) = span((index as f64, index as f64 + 1.0));
        if second.has_failures {
            svg += &rectangle((left, right.max(left + 2.0)), (BOTTOM + 2.0, BOTTOM + 10.0), FAILURE_COLOUR);
        }
        if second.has_steal {
            svg += &rectangle((left, right), (BOTTOM + 12.0, BOTTOM + 16.0), STEAL_COLOUR);
        }
    }
    svg
}

/// The lines of one band. A second without an answer is a gap.
fn lines(band: &Band, from: f64, scale: &Scale) -> String {
    let line = |(index, (_, colour, width)): (usize, (&str, &str, f64))| {
        let (mut path, mut command) = (String::new(), 'M');
        for (at, second) in band.seconds.iter().enumerate() {
            let millis = second.millis[index];
            if 0.0 < millis {
                path += &format!("{command}{:.1} {:.1}", scale.x(from + at as f64 + 0.5), scale.y(millis));
            }
            command = if 0.0 < millis { 'L' } else { 'M' };
        }
        format!(
            "<path d=\"{path}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"{width}\" stroke-linejoin=\"round\"/>\n"
        )
    };
    LINES.into_iter().enumerate().map(line).collect()
}

fn axes(scale: &Scale) -> String {
    let mut svg = String::new();
    for millis in (scale.decades.0..=scale.decades.1).map(|decade| 10f64.powi(decade)) {
        let y = scale.y(millis);
        let time = if millis < 1e3 { format!("{millis} ms") } else { format!("{} s", millis / 1e3) };
        svg += &rectangle((LEFT, RIGHT), (y, y + 0.7), "#c8cac5");
        svg += &format!("<text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\">{time}</text>\n", LEFT - 6.0, y + 4.0);
    }
    svg += &format!("<text x=\"{}\" y=\"{}\" text-anchor=\"end\">second</text>\n", LEFT - 12.0, BOTTOM + 32.0);
    for second in (0..=scale.seconds).step_by(scale.seconds.div_ceil(100) * 10) {
        let x = scale.x(second as f64);
        svg += &format!("<text x=\"{x:.1}\" y=\"{}\" text-anchor=\"middle\">{second}</text>\n", BOTTOM + 32.0);
    }
    svg
}

fn legend() -> String {
    let marks =
        [("event", EVENT_COLOUR), ("failed requests", FAILURE_COLOUR), ("steal time of 2 % or more", STEAL_COLOUR)];
    let entries = LINES.into_iter().rev().map(|(name, colour, _)| (name, colour)).chain(marks);
    let entry = |(index, (name, colour)): (usize, (&str, &str))| {
        let (x, y) = (LEFT + 135.0 * index as f64, HEIGHT - 12.0);
        rectangle((x, x + 16.0), (y - 6.0, y - 2.0), colour)
            + &format!("<text x=\"{}\" y=\"{y}\">{name}</text>\n", x + 22.0)
    };
    entries.enumerate().map(entry).collect()
}

fn rectangle((left, right): (f64, f64), (top, bottom): (f64, f64), fill: &str) -> String {
    let (width, height) = (right - left, bottom - top);
    format!("<rect x=\"{left:.1}\" y=\"{top:.1}\" width=\"{width:.1}\" height=\"{height:.1}\" fill=\"{fill}\"/>\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_event_is_placed_by_the_wall_clock_and_a_second_without_answers_is_a_gap() {
        let second = |index: u64, micros: Option<u64>| {
            json!({
                "began_at_unix_seconds": 1000 + index, "length_seconds": 1.0, "is_warmup": index == 0,
                "failed": u64::from(micros.is_none()), "get": { "p99_micros": micros, "max_micros": micros },
            })
        };
        let timeline = [second(0, Some(1)), second(1, Some(900)), second(2, None), second(3, Some(4_000_000))];
        let event = (Duration::from_millis(1_001_500), Duration::from_secs(9));
        let band = Band::of(Phase::Hang, &json!({ "timeline": timeline }), Some(event));
        assert_eq!((band.seconds.len(), band.event), (3, Some((0.5, 3.0))));
        let picture = draw(&[band]);
        assert!(
            picture.contains("end\">10 s<") && picture.contains(">0.1 ms<") && picture.contains(">hang<"),
            "{picture}"
        );
        let gets = picture.lines().find(|line| line.starts_with("<path") && line.contains(LINES[2].1)).expect("a line");
        assert_eq!((gets.matches('M').count(), picture.matches(FAILURE_COLOUR).count()), (2, 2), "{picture}");
        assert!(!picture.contains("NaN"), "{picture}");
    }
}
