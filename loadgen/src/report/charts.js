// Elements, formats and line charts for page.js.

/** An element with attributes and children; text is always text. */
function make(name, attributes = {}, ...children) {
  const isSvg = ['svg', 'path', 'line', 'text', 'rect'].includes(name);
  const element = isSvg ? document.createElementNS('http://www.w3.org/2000/svg', name) : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  for (const child of children.flat(2)) if (child) element.append(child);
  return element;
}

const isKnown = value => value !== null && value !== undefined;
const number = value => isKnown(value) ? Math.round(value).toLocaleString('en') : '–';
const decimal = value => isKnown(value) ? value.toLocaleString('en') : '–';
const compact = value => value.toLocaleString('en', { notation: 'compact', maximumSignificantDigits: 3 });

function latency(micros) {
  if (!isKnown(micros)) return '–';
  const [value, unit] = micros < 1000 ? [micros, 'µs'] : micros < 1e6 ? [micros / 1e3, 'ms'] : [micros / 1e6, 's'];
  return `${+value.toPrecision(3)}\u00a0${unit}`;
}

function duration(seconds) {
  if (!isKnown(seconds)) return '–';
  if (seconds < 10) return `${+seconds.toFixed(1)}\u00a0s`;
  const whole = Math.round(seconds), hours = Math.floor(whole / 3600);
  const parts = [[hours, 'h'], [Math.floor(whole / 60) % 60, 'min'], [hours ? 0 : whole % 60, 's']];
  return parts.filter(([count]) => count).map(part => part.join('\u00a0')).join(' ');
}

const stroke = index => ({ stroke: `var(--line-${index % 6})`, 'stroke-dasharray': ['', '5 3', '1 3', '9 3 1 3', '3 3', '9 5'][index % 6] });
const key = (shape, name) => make('span', {}, make('svg', { class: 'key', viewBox: '0 0 22 10', 'aria-hidden': 'true' }, shape), name);

/** At most `count` + 1 ticks from 0 on, at the first of `steps` that is wide enough. */
function ticks(most, count, steps = [1, 2, 5, 10].map(factor => factor * 10 ** Math.floor(Math.log10(most / count || 1)))) {
  const step = steps.find(step => most / count <= step) ?? Math.ceil(most / count / steps.at(-1)) * steps.at(-1);
  return Array.from({ length: Math.floor(most / step + 1e-9) + 1 }, (_, at) => at * step);
}

/**
 * A line chart, or null if there is nothing to draw. Each of `lines` has a `name` and `points` of [x, y].
 * `x` has `label`, and may have `most`, `steps` and shaded `bands`. `y` has `format`, and may have `tick` and `isLog`.
 */
function chart(title, lines, x, y) {
  lines = lines.map(line => ({ ...line, points: (line.points ?? []).filter(([, value]) => isKnown(value) && (!y.isLog || 0 < value)) }));
  const points = lines.flatMap(line => line.points);
  if (!points.length) return null;
  const [width, height, left, right, top, bottom] = [360, 190, 52, 8, 8, 24];
  const extreme = (choose, index) => points.reduce((found, point) => choose(found, point[index]), points[0][index]);
  const xMost = x.most || extreme(Math.max, 0) || 1;
  const [yLeast, yMost] = y.isLog
    ? [Math.floor(Math.log10(extreme(Math.min, 1))), Math.ceil(Math.log10(extreme(Math.max, 1)) + 1e-9)]
    : [0, Math.max(4, extreme(Math.max, 1) * 1.1)];
  const placeX = at => left + Math.min(1, Math.max(0, at / xMost)) * (width - left - right);
  const placeY = value => height - bottom - ((y.isLog ? Math.log10(value) : value) - yLeast) / (yMost - yLeast) * (height - top - bottom);
  const svg = make('svg', { class: 'chart', viewBox: `0 0 ${width} ${height}`, role: 'img', 'aria-label': title, tabindex: 0 });
  for (const { kind, from, to } of x.bands ?? []) {
    svg.append(make('rect', { class: kind, x: placeX(from), width: Math.max(2, placeX(to) - placeX(from)), y: top, height: height - top - bottom }));
  }
  for (const tick of y.isLog ? Array.from({ length: yMost - yLeast + 1 }, (_, at) => 10 ** (yLeast + at)) : ticks(yMost, 4)) {
    svg.append(make('line', { class: 'grid', x1: left, x2: width - right, y1: placeY(tick), y2: placeY(tick) }),
      make('text', { x: left - 6, y: placeY(tick) + 4, 'text-anchor': 'end' }, (y.tick ?? y.format)(tick)));
  }
  for (const tick of ticks(xMost, 5, x.steps)) {
    const isLast = width - 26 < placeX(tick);
    svg.append(make('text', { x: isLast ? width : placeX(tick), y: height - 6, 'text-anchor': isLast ? 'end' : 'middle' }, x.label(tick)));
  }
  lines.forEach(({ points }, index) => {
    const d = points.map(([at, value]) => `${placeX(at).toFixed(1)} ${placeY(value).toFixed(1)}`).join('L');
    if (d) svg.append(make('path', { d: `M${d}h0.1`, ...stroke(index), ...points.length === 1 && { style: 'stroke-width: 6' } }));
  });
  const legend = lines.map(({ name, points }, index) =>
    points.length && key(make('line', { x1: 0, x2: 22, y1: 5, y2: 5, ...stroke(index) }), name));
  const cross = svg.appendChild(make('line', { class: 'cross', y1: top, y2: height - bottom }));
  const readout = make('output', { class: 'faint' });
  const places = [...new Set(points.map(([at]) => at))].sort((a, b) => a - b);
  let shown = places.length - 1;
  const show = index => {
    const at = places[shown = Math.min(places.length - 1, Math.max(0, index))];
    for (const end of ['x1', 'x2']) cross.setAttribute(end, placeX(at));
    cross.style.visibility = 'visible';
    const values = lines.flatMap(({ name, points }) => points.filter(([where]) => where === at).map(([, value]) => `${name} ${y.format(value)}`));
    readout.textContent = `${x.label(at)}: ${values.join(', ')}`;
  };
  const showPointed = event => {
    const box = svg.getBoundingClientRect(), where = (event.clientX - box.left) / box.width * width;
    const distance = at => Math.abs(placeX(at) - where);
    show(places.reduce((best, at, here) => distance(at) < distance(places[best]) ? here : best, 0));
  };
  for (const event of ['pointermove', 'pointerdown']) svg.addEventListener(event, showPointed);
  svg.addEventListener('keydown', event => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (step) show(shown + step);
  });
  return make('figure', {}, make('figcaption', {}, make('h3', {}, title), make('p', { class: 'faint legend' }, legend)), svg, readout);
}

function legendOfBands(bands) {
  const kinds = [...new Map(bands.map(band => [band.kind, band.name]))];
  return make('p', { class: 'faint legend' }, kinds.map(([kind, name]) => key(make('rect', { class: kind, width: 22, height: 10 }), name)));
}

/** A table, or null without rows. The columns in `text` are not numbers. */
function table(head, rows, text = []) {
  const kind = at => at === 0 || text.includes(at) ? { class: 'text' } : {};
  const body = rows.map(row => make('tr', {}, row.map((value, at) => make('td', { 'data-label': head[at], ...kind(at) }, value))));
  return rows.length ? make('table', {}, make('thead', {}, make('tr', {}, head.map((name, at) => make('th', kind(at), name)))), make('tbody', {}, body)) : null;
}

