// Fills the page: the reasons of the verdict, an overview, a section for each step, and a comparison of the runs.

const { steps, baseline } = JSON.parse(document.getElementById('results').textContent);
const KINDS = ['get', 'put', 'modify', 'delete', 'batch-get', 'batch-put'];
const PERCENTILES = ['p50', 'p90', 'p99', 'p99.9', 'max'];
const TIME_STEPS = [1, 2, 5, 10, 20, 30, 60, 120, 180, 300, 600, 900, 1200, 3600, 7200, 10800, 21600, 43200, 86400];
/** The page lists this many outages of a step, and shades all. */
const OUTAGES_LISTED = 30;

const word = (kind, text = kind) => make('span', { class: kind }, text);
const count = value => value ? word('missed', number(value)) : number(value);
const several = (count, noun) => `${number(count)} ${noun}${count === 1 ? '' : 's'}`;
const date = seconds => `${new Date(seconds * 1e3).toJSON()?.slice(0, 19).replace('T', ' ')} UTC`;
const note = text => text && make('p', { class: 'faint' }, text);
const grid = (...charts) => make('div', { class: 'charts' }, charts);
const kindsOf = step => KINDS.filter(kind => 0 < step[kind]?.done + step[kind]?.failed);
const nodesDown = step => [...new Set((step.outages ?? []).map(outage => outage.node))];
const lengthOf = step => step.points.at(-1)?.at ?? 0;
/** An outage in seconds since the start of its step. A ping takes a second, so one near the end lasts to the end. */
function outageOf(step, outage) {
  const [from, to] = [outage.began_at_unix_seconds, outage.ended_at_unix_seconds].map(at => Math.max(0, at - step.began_at));
  return { from, to: lengthOf(step) - 1.5 < to ? lengthOf(step) : to };
}

function summary() {
  const open = steps.filter(step => step.verdict !== 'met');
  const sentence = !open.length
    ? `${steps.length === 1 ? 'The step has' : `All ${steps.length} steps have`} passed: no objective was missed, and no check found wrong data.`
    : open.every(step => step.verdict === 'none')
      ? 'The test could not tell whether the cluster is right.'
      : `${open.length} of ${several(steps.length, 'step')} did not pass.`;
  const limited = steps.filter(step => step.verdict !== 'met' && step.load_generator?.was_the_limit).map(step => step.name);
  const began = steps.map(step => step.began_at).filter(isKnown).sort((a, b) => a - b)[0];
  const rows = steps.map((step, index) => [
    make('a', { href: `#step-${index}` }, step.name), word(step.verdict), duration(step.seconds), number(step.per_second),
    count(step.failed), ...['get', 'put'].map(kind => step[kind]?.done ? latency(step[kind].p99_micros) : ''),
    nodesDown(step).length ? several(nodesDown(step).length, 'node') : '',
  ]);
  return [
    make('p', {}, sentence),
    open.length && make('ul', {}, open.map(step => make('li', {}, make('b', {}, step.name), `: ${step.missed.join('; ')}`))),
    limited.length && make('p', {}, `The load generator was the limit in ${limited.join(', ')}, so the cluster may do better.`),
    note(isKnown(began) && `The test began on ${date(began)}.`),
    table(['step', 'verdict', 'took', 'per second', 'failed', 'get p99', 'put p99', 'down'], rows, [1]),
  ];
}

function chartsOf(step) {
  const warmup = step.points.filter(point => point.is_warmup).at(-1);
  const bands = [
    ...warmup ? [{ kind: 'warmup', name: 'warm-up', from: 0, to: warmup.at }] : [],
    ...(step.outages ?? []).map(outage => ({ kind: 'down', name: 'node down', ...outageOf(step, outage) })),
  ];
  const time = { label: duration, steps: TIME_STEPS, most: lengthOf(step), bands };
  const line = (name, field) => ({ name, points: step.points.map(point => [point.at, point[field]]) });
  const ifAny = (name, field) => step.points.some(point => point[field]) ? [line(name, field)] : [];
  const counts = { format: number, tick: compact };
  const offered = { name: 'answered in time', points: step.steps?.map(step => [step.offered_per_second, step.good_per_second]) };
  return {
    legend: legendOfBands(bands),
    main: grid(
      chart('Requests per second', [line('succeeded', 'rate'), ...1 < step.seconds_per_point ? [line('lowest', 'lowest_rate')] : []], time, counts),
      chart('Latency', [line('p99', 'p99_micros'), line('slowest', 'max_micros')], time, { isLog: true, format: latency }),
      chart('Failures per second', [line('failed', 'failed'), ...ifAny('not found', 'not_found')], time, counts),
      chart('Goodput by offered rate', [offered], { label: compact }, counts)),
    further: grid(
      chart('Retries per second', ifAny('retries', 'retries'), time, counts),
      chart('Steal time of the generator', ifAny('of one core', 'steal_percent'), time, { format: value => `${number(value)}%` })),
  };
}

function detailsOf(step, charts) {
  const { load_generator: own, host_stalls: stalls, worst_second: worst } = step;
  const repeated = (step.repeated ?? []).map(({ kind, after, count }) => `${number(count)} × ${kind} after ${after}`).join(', ');
  const facts = [
    ['worst second', worst && `${date(worst.began_at_unix_seconds)}: ${number(worst.done)} done, ${number(worst.failed)} failed, p99 ${latency(worst.p99_micros)}`],
    ['sent through', step.through_client ? 'the client library, as by a program' : 'the connections of the generator, whose retries can hide errors'],
    ['retries', isKnown(step.retries) && [number(step.retries), repeated].filter(Boolean).join(': ')],
    ['CPU per operation', own && `server ${latency(step.server_cpu_micros_per_operation)}, generator ${latency(own.cpu_micros_per_operation)}`],
    ['sent late (p99)', isKnown(own?.lag_p99_micros) && latency(own.lag_p99_micros)],
    ['generator was the limit', own?.was_the_limit],
    ['stalls of its host', stalls?.count && `${number(stalls.count)}, for ${decimal(stalls.share * 100)}% of the time, the longest ${latency(stalls.longest[0].micros)}; `
      + `they can explain ${latency(stalls.explained_p99_micros)} of the p99 and ${latency(stalls['explained_p99.9_micros'])} of the p99.9`],
    ['generator', step.machine && `${step.parts ? `${step.parts} parts; the first has ` : ''}${step.machine}`],
    ['command', step.command && make('code', {}, step.command)],
  ];
  return make('details', {}, make('summary', {}, 'Details'), table(['', ''], facts.filter(([, fact]) => fact), [1]), charts);
}

function sectionOf(step, index) {
  const charts = chartsOf(step), outages = step.outages ?? [];
  const findings = [[step.not_found, 'found nothing'], [step.expired, 'found that the key had expired'], [step.unchecked, 'found a value that cannot be checked']];
  return make('section', { id: `step-${index}` },
    make('h2', {}, `${step.name}: `, word(step.verdict)),
    note([step.what, isKnown(step.began_at) && `from ${date(step.began_at)}`].filter(Boolean).join(', ')),
    step.missed.length && make('p', { class: step.verdict }, step.missed.join('; ')),
    isKnown(step.peak_per_second) && make('p', {}, `The peak is ${number(step.peak_per_second)} requests a second.`),
    findings.map(([count, what]) => count && make('p', {}, `${several(count, 'read')} ${what}.`)),
    charts.legend,
    charts.main,
    note(1 < step.seconds_per_point && `Each point stands for ${duration(step.seconds_per_point)}: it has the mean rate, and otherwise the worst second.`),
    note(step.parts && `The chart of latency shows the slowest of ${step.parts} generators.`),
    table(['node down', 'rack', 'from', 'for'], outages.slice(0, OUTAGES_LISTED).map(outage => {
      const { from, to } = outageOf(step, outage);
      return [outage.node, outage.rack, duration(from), duration(to - from) + (to === lengthOf(step) ? ', to the end' : '')];
    }), [1, 2, 3]),
    note(OUTAGES_LISTED < outages.length && `The charts show all ${outages.length} outages.`),
    table(['objective', '', 'result'], (step.objectives ?? []).map(({ slo, found, is_met }) => [slo, word(is_met ? 'met' : 'missed'), found]), [1, 2]),
    table(['operation', 'done', 'per second', 'failed', ...PERCENTILES], kindsOf(step).map(kind => [
      kind, number(step[kind].done), number(step[kind].per_second), count(step[kind].failed),
      ...PERCENTILES.map(percentile => latency(step[kind][`${percentile}_micros`])),
    ])),
    table(['error', 'count', 'message'], (step.failures ?? []).map(({ kind, failure, count, messages }) =>
      [`${kind} ${failure}`, number(count), (messages ?? []).join(' · ')]), [2]),
    table(['compared with the baseline', 'baseline', 'found', 'noise', ''], (step.differences ?? []).map(difference => [
      difference.figure, ...['baseline', 'found', 'noise'].map(field => decimal(difference[field])), difference.is_regression && word('missed', 'regression'),
    ])),
    detailsOf(step, charts.further));
}

function comparison() {
  const all = [...baseline ? [{ ...baseline, name: `${baseline.name} (baseline)` }] : [], ...steps];
  const runs = all.filter(step => step.what?.startsWith('run'));
  const compared = runs.length ? runs : all;
  // 90 % is at 1, 99 % at 2: each step to the right is ten times as rare.
  const rarity = { steps: [1], label: at => `${+(100 - 100 / 10 ** at).toFixed(Math.max(0, Math.ceil(at - 2) + (at % 1 ? 1 : 0)))}%` };
  const charts = KINDS.map(kind => chart(`Percentiles of ${kind}`,
    compared.map(step => ({ name: step.name, points: step[kind]?.distribution })), rarity, { isLog: true, format: latency }));
  return charts.some(Boolean) && make('section', {}, make('h2', {}, 'Latencies compared'),
    note('Of the operations that succeeded, each from the time at which it was due. Objectives also count those that failed.'), grid(...charts));
}

document.querySelector('header').append(make('div', {}, summary()));
document.querySelector('main').append(make('div', {}, steps.map(sectionOf), comparison()));
