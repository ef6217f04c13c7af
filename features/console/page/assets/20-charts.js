// The line charts and the activity overview. A range is {start, end}, in milliseconds.

const MINUTE = 60000;
const HOUR = 60 * MINUTE;
const MAX_BUCKETS = 140;
const PLOT = {left: 62, top: 12, width: 332, height: 104};

const timeAt = (range, fraction) => range.start + fraction * (range.end - range.start);
const bucketOf = (range, time, count) => Math.min(count - 1, Math.floor((time - range.start) / (range.end - range.start) * count));
const seriesColor = index => `var(--series-${index % 5})`;

function axisLabel(range, fraction) {
  const text = formatTime(timeAt(range, fraction));
  const hours = (range.end - range.start) / HOUR;
  if (hours > 24 * 60) return text.slice(0, 10);
  const day = new Date(text.slice(0, 10)).toLocaleDateString('en-US', {month: 'short', day: 'numeric', timeZone: 'UTC'});
  return (hours > 12 ? `${day}, ` : '') + text.slice(11, 16);
}

// bucketPeaks keeps the highest value of each bucket, so that a short spike stays visible in a long period.
function bucketPeaks(samples, field, range, count) {
  const peaks = new Array(count).fill(0);
  for (const sample of samples) {
    const time = sample.time * 1000;
    if (time < range.start || time > range.end) continue;
    const i = bucketOf(range, time, count);
    peaks[i] = Math.max(peaks[i], sample[field] ?? 0);
  }
  return peaks;
}

function axisMaximum(peak, base) {
  const magnitude = base ** Math.floor(Math.log(peak) / Math.log(base));
  return [1, 1.5, 2, 3, 4, 6, 8, 10].map(factor => factor * magnitude).find(value => value >= peak);
}

function chartAxes(range, maximum, format) {
  return [0, 0.5, 1].map((fraction, i) => {
    const y = PLOT.top + PLOT.height * (1 - fraction);
    return [
      svg('line', {x1: PLOT.left, x2: PLOT.left + PLOT.width, y1: y, y2: y}),
      svg('text', {x: PLOT.left - 6, y: y + 4, 'text-anchor': 'end'}, fraction ? format(maximum * fraction) : '0'),
      svg('text', {x: PLOT.left + PLOT.width * fraction, y: PLOT.top + PLOT.height + 16, 'text-anchor': ['start', 'middle', 'end'][i]}, axisLabel(range, fraction)),
    ];
  });
}

function lineChart(metric, series, range, onSelect) {
  // A bucket is longer than the sample interval, so an empty bucket is a real gap.
  const count = Math.min(MAX_BUCKETS, Math.floor((range.end - range.start) / (1.05 * MINUTE)));
  const lines = series.map(s => bucketPeaks(s.samples ?? [], metric.field, range, count));
  const peak = Math.max(0, ...lines.flat());
  const caption = html('figcaption', {}, html('strong', {}, metric.title), ' ', muted(metric.detail));
  if (!peak) return html('figure', {class: 'card'}, caption, html('p', {class: 'muted'}, 'There are no samples in this period.'));

  const maximum = axisMaximum(peak, metric.base);
  const x = i => PLOT.left + (i + 0.5) / count * PLOT.width;
  const y = value => PLOT.top + PLOT.height * (1 - value / maximum);
  const paths = lines.map((line, n) => svg('path', {
    style: {stroke: seriesColor(n)},
    d: line.map((value, i) => !value ? '' : line[i - 1] ? `L${x(i)} ${y(value)}` : `M${x(i) - 2} ${y(value)}h2`).join(''),
  }));
  const cursor = svg('line', {class: 'cursor', y1: PLOT.top, y2: PLOT.top + PLOT.height});
  const legend = html('div', {class: 'legend', role: 'status'});
  let selected = count - 1;
  const selectedTime = () => timeAt(range, (selected + 0.5) / count);

  function showLegend(heading, valueOf) {
    setChildren(legend, muted(heading), lines.map(valueOf).map((value, n) =>
      html('span', {class: 'swatch', style: {'--tone': seriesColor(n)}}, `${series[n].peer} ${value ? metric.format(value) : '–'}`)));
  }
  function showPeaks() {
    cursor.setAttribute('visibility', 'hidden');
    showLegend('Peak', line => Math.max(...line));
  }
  function moveCursor(i) {
    selected = Math.max(0, Math.min(count - 1, i));
    populate(cursor, {x1: x(selected), x2: x(selected), visibility: 'visible'}, []);
    showLegend(`Around ${formatTime(selectedTime()).slice(0, 16)}`, line => line[selected]);
  }
  function onpointermove(event) {
    const point = new DOMPoint(event.clientX, event.clientY).matrixTransform(event.currentTarget.getScreenCTM().inverse());
    moveCursor(Math.floor((point.x - PLOT.left) / PLOT.width * count));
  }
  function onkeydown(event) {
    const step = {ArrowLeft: -1, ArrowRight: 1, Home: -count, End: count}[event.key];
    if (step) moveCursor(selected + step);
    else if (event.key === 'Enter') onSelect(selectedTime());
    else return;
    event.preventDefault();
  }

  showPeaks();
  const plot = svg('svg', {viewBox: '0 0 400 138', 'aria-hidden': true, onpointermove, onpointerdown: onpointermove, onpointerleave: showPeaks, onclick: () => onSelect(selectedTime())},
    chartAxes(range, maximum, metric.format), paths, cursor);
  return html('figure', {class: 'card', tabindex: 0, onkeydown, onblur: showPeaks}, caption, plot, legend);
}

// activityLanes has a row for each kind, with a mark wherever it has entries.
function activityLanes(entries, range, onSelect) {
  const lanes = new Map();
  for (const entry of entries) {
    if (!lanes.has(entry.label)) lanes.set(entry.label, []);
    (lanes.get(entry.label)[bucketOf(range, entry.time, MAX_BUCKETS)] ??= []).push(entry);
  }
  const mark = (bucket, i) => html('span', {
    class: bucket.some(entry => entry.warning) ? 'warning' : '', style: {left: `${100 * i / MAX_BUCKETS}%`},
    title: `${formatCount(bucket.length)} around ${formatTime(bucket[0].time)}`, onclick: () => onSelect(bucket[0].time),
  });
  return [
    [...lanes.keys()].sort(collator.compare).map(label => [html('span', {}, label), html('div', {class: 'lane'}, lanes.get(label).map(mark))]),
    html('div', {class: 'axis'}, [0, 0.5, 1].map(fraction => html('span', {}, axisLabel(range, fraction)))),
  ];
}
