// The timeline, with the peers' charts.

const KIND_LABELS = new Map([['oom', 'OOM kill'], ['change', 'User change'], ['exit', 'Failed exit'], ['event', 'Warning event'], ['deletion', 'Pod deletion']]);
const PERIODS = [['1', 'Last hour'], ['6', 'Last 6 hours'], ['24', 'Last 24 hours'], ['168', 'Last 7 days'], ['all', 'Everything']];
const DEFAULT_PERIOD = '168';
const FREQUENT_ENTRIES = 300;
const METRICS = [
  {field: 'api', title: 'API latency', detail: '99th percentile', format: formatMillis, base: 10},
  {field: 'fsync', title: 'Raft fsync time', detail: '99th percentile', format: formatMillis, base: 10},
  {field: 'memory', title: 'Peer memory', detail: 'resident set of controld', format: formatBytes, base: 2},
];

const kindLabel = kind => KIND_LABELS.get(kind) ?? capitalize(kind);

// selectedRange returns the part of the chosen period that has data. The period also extends into the future, because
// a peer's clock may have been ahead.
function selectedRange({time: now, timeline: {entries = [], series = []}}) {
  const period = (route.period ?? DEFAULT_PERIOD) * HOUR || Infinity;
  const end = Math.ceil(now / MINUTE) * MINUTE;
  const range = {start: end - 10 * MINUTE, end};
  for (const items of [entries, ...series.map(({samples = []}) => samples)]) {
    for (const {time} of items) {
      if (Math.abs(time - now) > period) continue;
      range.start = Math.min(range.start, time);
      range.end = Math.max(range.end, time);
    }
  }
  return range;
}

// coverage says how far back the frequent kinds go, because the size limit may have removed older entries.
function coverage(entries) {
  const starts = [...Map.groupBy(entries, entry => entry.label)]
    .filter(([, ofKind]) => ofKind.length >= FREQUENT_ENTRIES)
    .map(([label, ofKind]) => `${label} since ${formatTime(ofKind.at(-1).time)}`);
  return starts.length > 0 && `Only the newest entries of each kind are kept: ${starts.join(', ')}. `;
}

function entriesTable(entries, rows) {
  return {
    id: 'entries', label: 'Timeline', rows, keyOf: entry => `${entry.time} ${entry.kind} ${entry.object}`, sortBy: 'Time', empty: emptyText(entries, 'entries'),
    columns: [
      {title: 'Time', width: 14, descending: true, value: entry => entry.time, cell: entry => html('span', {class: 'muted', title: entry.peer && `By the clock of ${entry.peer}`}, formatTime(entry.time))},
      textColumn('Kind', 11, 'label', entry => badge(entry.warning ? 'warning' : 'info', entry.label)),
      {...textColumn('Object', 23, 'object'), wide: true},
      {...textColumn('What happened', 36, 'message', entry => withCode(entry.message)), wide: true},
      {...textColumn('User', 16, 'user', entry => entry.user && link(withFilter({q: entry.user}), entry.user)), descending: true},
    ],
  };
}

function timelineView(page) {
  if (!page.timeline) return [heading('Timeline'), notices(page), missing(page, 'The timeline')];
  const {entries = [], series = [], more} = page.timeline;
  const range = selectedRange(page);
  const rows = matching(entries).filter(entry => entry.time >= range.start && entry.time <= range.end &&
    passes('namespace', entry.namespace) && passes('kind', entry.kind) && (!route.problems || entry.warning));
  const spec = entriesTable(entries, rows);
  const onSelect = time => focusNearestRow(spec, entry => Math.abs(entry.time - time));
  const chart = metric => lineChart({...metric, series: series.map(({peer, samples}) => ({name: peer, samples})), interval: MINUTE, range, onSelect});
  const tools = [
    valueFilter('namespace', 'Namespace', entries.map(entry => entry.namespace)),
    filterSelect('kind', 'Kind', [['', 'All'], ...distinct(entries.map(entry => entry.kind)).map(kind => [kind, kindLabel(kind)])]),
    filterCheckbox('problems', 'Problems only'),
  ];
  return [
    heading('Timeline', !page.static && checked(page, page.timeline.checked), filterSelect('period', 'Period', PERIODS, DEFAULT_PERIOD)), notices(page),
    page.site && !route.namespace && panel('charts', 'Control plane', !page.static && muted('At most one day; a report has a week'), html('div', {class: 'charts'}, METRICS.map(chart))),
    panel('entries', 'Entries', tools, rows.length > 0 && activityLanes(rows, range, onSelect), table(spec),
      omitted(more, 'They are older. Choose a namespace, or write a report with `kubectl tripod report`.'),
      note(!more && coverage(entries), 'A change appears only if the audit policy includes it.')),
  ];
}
