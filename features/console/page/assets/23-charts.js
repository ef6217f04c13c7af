// The line charts and the activity lanes. A range is {start, end}.

const MAX_BUCKETS = 140;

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

const timeAxis = range => html('div', {class: 'axis'}, [0, 0.5, 1].map(fraction => html('span', {}, axisLabel(range, fraction))));

// bucketPeaks keeps the highest value of each bucket, so that a short spike stays visible in a long period.
function bucketPeaks(samples, chart, count) {
  const peaks = new Array(count).fill(null);
  for (const sample of samples) {
    const value = sample[chart.field];
    if (value === undefined || sample.time < chart.range.start || sample.time > chart.range.end) continue;
    const i = bucketOf(chart.range, sample.time, count);
    peaks[i] = Math.max(peaks[i], value);
  }
  return peaks;
}

function axisMaximum(peak, base) {
  const magnitude = base ** Math.floor(Math.log(peak) / Math.log(base));
  return [1, 1.5, 2, 3, 4, 6, 8, 10].map(factor => factor * magnitude).find(value => value >= peak) || 1;
}

// The plot is one unit wide for each bucket, and 100 units high.
function linePath(peaks, maximum) {
  const y = value => (100 - 100 * value / maximum).toFixed(1);
  return peaks.map((value, i) => value === null ? '' : (peaks[i - 1] ?? null) === null ? `M${i + 0.2} ${y(value)}h.3` : `L${i + 0.5} ${y(value)}`).join('');
}

// cursor is the bucket that is being read, in the chart with that title.
let cursor = null;

// lineChart takes a title, a detail, the series with their names and samples, the samples' field and interval, a range, a
// format and the base of its units. It may have a capacity, which is the top of the axis, and onSelect for a chosen time.
function lineChart(chart) {
  const {title, range, format} = chart;
  // A bucket is longer than the interval, so an empty bucket is a real gap.
  const count = Math.max(1, Math.min(MAX_BUCKETS, Math.floor((range.end - range.start) / (1.05 * chart.interval))));
  const lines = chart.series.map(series => bucketPeaks(series.samples ?? [], chart, count));
  const peakOf = line => line.some(value => value !== null) ? Math.max(...line) : null;
  const peak = peakOf(lines.flat());
  const caption = html('figcaption', {}, html('strong', {}, title), ' ', muted(chart.detail));
  if (peak === null) return html('figure', {}, caption, html('p', {class: 'muted'}, 'There are no samples in this period.'));

  const maximum = chart.capacity && chart.capacity >= peak ? chart.capacity : axisMaximum(peak, chart.base);
  const selected = cursor?.title === title ? Math.min(cursor.bucket, count - 1) : null;
  const selectedTime = timeAt(range, ((selected ?? count - 1) + 0.5) / count);
  const legend = html('div', {class: 'legend', 'aria-live': selected === null ? 'off' : 'polite'},
    muted(selected === null ? 'Peak' : `Around ${formatTime(selectedTime).slice(0, 16)}`),
    lines.map(line => selected === null ? peakOf(line) : line[selected]).map((value, n) =>
      html('span', {class: 'swatch', style: {'--tone': seriesColor(n)}}, `${chart.series[n].name} ${value === null ? '–' : format(value)}`)));
  const {onkeydown, onblur, ...pointer} = cursorHandlers(title, count, selected, () => chart.onSelect?.(selectedTime));
  const plot = svg('svg', {viewBox: `0 0 ${count} 100`, preserveAspectRatio: 'none', ...pointer},
    [0, 50, 100].map(y => svg('line', {x1: 0, x2: count, y1: y, y2: y})),
    lines.map((line, n) => svg('path', {style: {stroke: seriesColor(n)}, d: linePath(line, maximum)})),
    selected !== null && svg('line', {class: 'cursor', x1: selected + 0.5, x2: selected + 0.5, y1: 0, y2: 100}));
  const scale = html('div', {class: 'scale'}, [format(maximum), format(maximum / 2), '0'].map(text => html('span', {}, text)));
  return html('figure', {tabindex: 0, onkeydown, onblur}, caption, html('div', {class: 'plot', 'aria-hidden': 'true'}, scale, plot, timeAxis(range)), legend);
}

function cursorHandlers(title, count, selected, choose) {
  function moveTo(bucket) {
    const next = bucket === null ? null : Math.max(0, Math.min(count - 1, bucket));
    if (next === selected) return;
    cursor = next === null ? null : {title, bucket: next};
    render();
  }
  function onpointermove(event) {
    const box = event.currentTarget.getBoundingClientRect();
    moveTo(Math.floor((event.clientX - box.left) / box.width * count));
  }
  function onkeydown(event) {
    const step = {ArrowLeft: -1, ArrowRight: 1, Home: -count, End: count}[event.key];
    if (event.altKey || event.metaKey) return;
    if (step) moveTo((selected ?? count - 1) + step);
    else if (event.key === 'Enter') choose();
    else return;
    event.preventDefault();
  }
  // A blur can happen in the middle of a render, which removes the chart.
  return {onkeydown, onblur: () => queueMicrotask(() => moveTo(null)), onpointermove, onpointerdown: onpointermove, onpointerleave: () => moveTo(null), onclick: choose};
}

// activityLanes has a row for each kind, with a mark wherever it has entries. The table has the same data for a keyboard.
function activityLanes(entries, range, onSelect) {
  const lanes = Map.groupBy(entries, entry => entry.label);
  const mark = ([i, bucket]) => html('span', {
    key: i, class: bucket.some(entry => entry.warning) && 'warning', style: {left: `${100 * i / MAX_BUCKETS}%`},
    title: `${formatCount(bucket.length)} around ${formatTime(bucket[0].time)}`, onclick: () => onSelect(bucket[0].time),
  });
  const marks = label => [...Map.groupBy(lanes.get(label), entry => bucketOf(range, entry.time, MAX_BUCKETS))].map(mark);
  return html('div', {id: 'activity', 'aria-hidden': 'true'},
    distinct(lanes.keys()).map(label => [html('span', {}, label), html('div', {class: 'lane'}, marks(label))]), timeAxis(range));
}
