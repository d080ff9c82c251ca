// The last minutes as areas and lines. All charts share their time: pointing at a moment, or the arrow keys, read it from all.

/** How many samples before the last the reader has chosen; `null`: the last. */
let chosen = null;
const CHART_HEIGHT = 100;
/** The most labels on a time axis, and the possible distances between them in seconds. */
const TIME_LABELS = 5;
const TIME_STEPS = [2, 5, 10, 15, 30, 60, 120, 300];

/** A path through `values`, one a sample; where there is none, it breaks. With `floor` it is an area down to those values. */
function path(values, height, floor) {
  const runs = [];
  values.forEach((value, x) => {
    if (value == null) return;
    if (x === 0 || values[x - 1] == null) runs.push([]);
    runs.at(-1).push(x);
  });
  const points = (run, of) => run.map((x) => `${x} ${height(of[x]).toFixed(1)}`);
  const line = (run) => "M" + points(run, values).join("L");
  return runs.map((run) => line(run) + (floor ? `L${points(run.toReversed(), floor).join("L")}Z` : "")).join("");
}

/** Draws `layers` (class and path), and `ticks` (height and text) beside them. */
function plot(figure, samples, layers, ticks) {
  const place = figure.querySelector(".plot");
  if (!place.firstChild) {
    place.innerHTML = `<svg preserveAspectRatio="none" aria-hidden="true">${"<path/>".repeat(layers.length)}<line y2="${CHART_HEIGHT}"/></svg>`;
  }
  const svg = place.firstChild;
  mark(svg, "viewBox", `0 0 ${samples - 1} ${CHART_HEIGHT}`);
  layers.forEach(([name, d], layer) => {
    mark(svg.children[layer], "class", name);
    mark(svg.children[layer], "d", d);
  });
  const x = samples - 1 - (chosen ?? 0);
  ["x1", "x2"].forEach((end) => mark(svg.lastChild, end, x));
  mark(svg.lastChild, "class", chosen == null ? "away" : "cursor");
  while (place.children.length - 1 < ticks.length) place.append(document.createElement("span"));
  while (ticks.length < place.children.length - 1) place.lastChild.remove();
  ticks.forEach(([y, text], tick) => {
    say(place.children[tick + 1], text);
    place.children[tick + 1].style.top = `${y}%`;
  });
}

/** The next number above that people like: 1, 2 or 5 with noughts. */
function roundUp(number) {
  const power = 10 ** Math.floor(Math.log10(Math.max(number, 1)));
  return power * [1, 2, 5, 10].find((step) => number <= step * power);
}

function drawRates({ reads, writes, failed }, place) {
  const all = reads.map((read, x) => read + writes[x]);
  const top = roundUp(Math.max(...all, 10));
  const height = (value) => CHART_HEIGHT * (1 - value / top);
  const zero = reads.map(() => 0);
  const layers = [
    ["reads", path(reads, height, zero)],
    ["writes", path(all, height, reads)],
    ["total", path(all, height)],
    ["failed", path(failed.map((value) => value || null), height, zero)],
  ];
  plot(part("requests"), reads.length, layers, [[0, count(top)], [50, count(top / 2)]]);
  const parts = [["reads", reads], ["writes", writes], ["failed", failed]];
  say(part("requests").querySelector(".reading"), parts.map(([name, of]) => `${count(of[place])} ${name}`).join(" · "));
}

/** Half of the requests are in the lower band, all but one in a hundred below the second line, one in a thousand above. */
function drawLatency(figure, { p50, p99, p999 }, place) {
  const seen = [...p50, ...p999].filter((value) => value != null);
  const [low, high] = seen.length ? [Math.min(...seen), Math.max(...seen)] : [100, 1000];
  const [first, last] = [Math.floor(Math.log10(low)), Math.max(Math.ceil(Math.log10(high)), Math.floor(Math.log10(low)) + 1)];
  const height = (micros) => CHART_HEIGHT * (1 - (Math.log10(micros) - first) / (last - first));
  const layers = [
    ["tail", path(p999, height, p99)],
    ["most", path(p99, height, p50)],
    ["p999", path(p999, height)],
    ["p99", path(p99, height)],
    ["p50", path(p50, height)],
  ];
  const powers = Array.from({ length: last - first }, (_, step) => last - step);
  plot(figure, p50.length, layers, powers.map((power) => [height(10 ** power), duration(10 ** power)]));
  const parts = [["p50", p50], ["p99", p99], ["p99.9", p999]];
  say(figure.querySelector(".reading"), parts.map(([name, of]) => `${name} ${percentile(of[place])}`).join(" · "));
}

/** Labels round times under each chart. */
function drawTimeAxes({ ended_unix_ms, interval_seconds, reads }) {
  const covered = 1000 * interval_seconds * Math.max(reads.length - 1, 1);
  const step = 1000 * (TIME_STEPS.find((seconds) => covered < 1000 * seconds * TIME_LABELS) ?? TIME_STEPS.at(-1));
  const ages = Array.from({ length: TIME_LABELS }, (_, index) => (ended_unix_ms % step) + index * step).reverse();
  for (const axis of part("history").querySelectorAll(".axis")) {
    rows(axis, "time-label", ages, (label, age) => {
      label.hidden = covered < age;
      label.style.setProperty("--share", 1 - age / covered);
      say(label, clock(ended_unix_ms - age).slice(0, step < 60000 ? 8 : 5));
    });
  }
}

/** `scope` says whose history it is. */
function drawHistory(history, scope) {
  const samples = history.reads.length;
  if (!samples) return; // The node has only just begun.
  chosen = chosen == null ? null : Math.max(0, Math.min(chosen, samples - 1));
  const back = (chosen ?? 0) * history.interval_seconds;
  say(part("history-name"), `The last ${span(Math.max(samples - 1, 1) * history.interval_seconds)}`);
  say(part("moment"), chosen == null ? scope : `at ${clock(history.ended_unix_ms - 1000 * back)}`);
  drawTimeAxes(history);
  const place = samples - 1 - (chosen ?? 0);
  drawRates(history, place);
  drawLatency(part("reads"), history.read_micros, place);
  drawLatency(part("writes"), history.write_micros, place);
}

/** Lets the reader choose a moment; `draw` shows it. */
function letChoose(draw) {
  const section = part("history");
  const choose = (moment) => {
    chosen = moment;
    draw();
  };
  section.addEventListener("pointermove", (event) => {
    const box = event.target.closest(".plot")?.getBoundingClientRect();
    const samples = section.querySelector("svg")?.viewBox.baseVal.width;
    if (box && samples) choose(Math.round(samples * (1 - (event.clientX - box.left) / box.width)));
  });
  section.addEventListener("pointerleave", () => choose(null));
  section.addEventListener("blur", () => choose(null));
  section.addEventListener("keydown", (event) => {
    const step = { ArrowLeft: 1, ArrowRight: -1 }[event.key];
    if (step) choose((chosen ?? 0) + step);
    else if (event.key === "Escape") choose(null);
  });
}
