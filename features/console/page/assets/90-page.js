// The sections of the page, their filters and the keyboard shortcuts.

const KIND_LABELS = {
  election: 'Election', peer: 'Peer', node: 'Node', fencing: 'Fencing', eviction: 'Eviction', oom: 'OOM kill',
  upgrade: 'Upgrade', restore: 'Restore', power: 'Power', address: 'Address', clock: 'Clock', health: 'Health',
  change: 'User change', automation: 'Automation', command: 'Command', certificate: 'Certificate',
};
const SEVERITY_LABELS = {critical: 'Critical', warning: 'Warning', info: 'Info'};
const LEVELS = ['critical', 'warning', 'info', 'ok'];
const OUTCOME_LEVELS = {saved: 'ok', failed: 'warning', unsupported: 'warning'};
const METRICS = [
  {field: 'api', title: 'API latency', detail: '99th percentile', format: formatMillis, base: 10},
  {field: 'fsync', title: 'Raft fsync time', detail: '99th percentile', format: formatMillis, base: 10},
  {field: 'memory', title: 'Peer memory', detail: 'resident set of controld', format: formatBytes, base: 2},
];
const FREQUENT_ENTRIES = 300;
const VISIBLE_WARNINGS = 3;

function loadData() {
  const loaded = {gaps: [], warnings: [], peers: [], nodes: [], entries: [], series: [], backups: [], ...JSON.parse(byId('data').textContent)};
  const index = (item, ...texts) => { item.searchText = texts.join(' ').toLowerCase(); };
  loaded.time = Date.parse(loaded.time);
  loaded.nodes.sort((a, b) => collator.compare(a.name, b.name));
  for (const group of loaded.warnings) {
    for (const w of group.items) index(w, group.title, w.code, w.severity, w.host, w.subject, w.message);
  }
  for (const host of [...loaded.peers, ...loaded.nodes]) {
    index(host, host.name, host.address, host.state, host.version, host.problems, host.cordoned && 'cordoned');
  }
  for (const entry of loaded.entries) {
    entry.time = Date.parse(entry.time);
    entry.label = KIND_LABELS[entry.kind] ?? entry.kind;
    index(entry, entry.label, entry.object, entry.message, entry.user);
  }
  for (const backup of loaded.backups) {
    backup.age = backup.lastGood ? Math.max(0, loaded.time - Date.parse(backup.lastGood)) : Number.MAX_VALUE;
    index(backup, backup.name, backup.outcome);
  }
  return loaded;
}

const data = loadData();
const sum = (items, valueOf) => items.reduce((total, item) => total + (valueOf(item) ?? 0), 0);
const hasProblem = host => host.level === 'critical' || host.problems;
const healthRank = host => (hasProblem(host) ? 0 : LEVELS.length) + LEVELS.indexOf(host.level);

// matching returns the items that contain every word of the search. A word with a leading minus excludes items.
function matching(items) {
  const words = byId('search').value.toLowerCase().split(/\s+/).filter(word => word && word !== '-');
  return items.filter(item => words.every(word => word.startsWith('-') ? !item.searchText.includes(word.slice(1)) : item.searchText.includes(word)));
}

function searchFor(text) {
  byId('search').value = text;
  render();
}

function searchLink(text) {
  return text && html('button', {class: 'link', title: 'Search for this name', onclick: () => { byId('search').focus(); searchFor(text); }}, text);
}

function renderSummary() {
  const count = severity => sum(data.warnings, group => group.items[0].severity === severity ? group.total : 0);
  const critical = count('critical');
  const warnings = count('warning');
  const problems = [critical && plural(critical, 'critical problem'), warnings && plural(warnings, 'warning')].filter(Boolean).join(' and ');
  byId('verdict').className = critical ? 'critical' : warnings ? 'warning' : data.gaps.length ? 'info' : 'ok';
  setChildren(byId('verdict'), problems || (data.gaps.length ? 'No problems found, but data is missing' : 'No problems found'));
  const written = `Written on ${data.source} at ${formatTime(data.time)} ${byId('zone').value === 'utc' ? 'UTC' : 'local time'}`;
  setChildren(byId('origin'), [written, data.cluster && `cluster ${data.cluster}`, `version ${data.version}`].filter(Boolean).join(' · '));

  const share = (hosts, test) => hosts.length && `${formatCount(hosts.filter(test).length)} / ${formatCount(hosts.length)}`;
  const total = (resource, field) => sum(data.nodes, node => node[resource]?.[field]);
  const percent = resource => total(resource, 'total') && `${Math.round(100 * total(resource, 'used') / total(resource, 'total'))}%`;
  setChildren(byId('totals'), Object.entries({
    'Peers reachable': share(data.peers, peer => peer.state !== 'Unreachable'),
    'Nodes Ready': !data.nodes.some(node => node.state === 'Last seen Ready') && share(data.nodes, node => node.state === 'Ready'),
    Pods: total('pods', 'total') && formatCount(total('pods', 'used')),
    CPU: percent('cpu'),
    Memory: percent('memory'),
  }).map(([name, value]) => html('div', {}, html('dt', {}, name), html('dd', {}, value || '–'))));
  byId('gaps').hidden = !data.gaps.length;
  setChildren(byId('gaps').lastChild, data.gaps.map(gap => html('li', {}, withCode(gap))));
}

function withCode(text = '') {
  return text.split(/`([^`]+)`/).map((part, i) => i % 2 ? html('code', {}, part) : part);
}

function nextStep(text) {
  return text && html('p', {}, html('strong', {}, 'Next step: '), withCode(text));
}

function warningCard(group, items) {
  const [first] = items;
  const sameStep = items.every(w => w.nextStep === first.nextStep);
  const line = w => [
    html('p', {}, w.host && [searchLink(w.host), ': '], withCode(w.message), w.since && muted(` · since ${formatTime(w.since)}`)),
    !sameStep && nextStep(w.nextStep),
  ];
  const rest = items.slice(VISIBLE_WARNINGS);
  const omitted = group.total - group.items.length;
  const level = LEVELS.includes(first.severity) ? first.severity : 'warning';
  return html('article', {class: `card notice ${level}`},
    html('h3', {}, badge(level, SEVERITY_LABELS[level]), group.title, group.total > 1 && muted(`× ${formatCount(group.total)}`), html('code', {class: 'muted'}, first.code)),
    items.slice(0, VISIBLE_WARNINGS).map(line),
    rest.length && html('details', {}, html('summary', {}, `${rest.length} more`), rest.map(line)),
    omitted && html('p', {class: 'muted'}, `Another ${formatCount(omitted)} are not listed. To see all affected hosts, search for `, searchLink(first.code), '.'),
    sameStep && nextStep(first.nextStep));
}

function renderWarnings() {
  const severity = byId('severity').value;
  const shown = data.warnings
    .map(group => ({group, items: matching(group.items).filter(w => !severity || w.severity === severity)}))
    .filter(({items}) => items.length);
  const empty = html('p', {class: 'card empty'}, data.warnings.length ? 'No warnings match.' : 'There are no warnings.');
  setChildren(byId('warning-list'), shown.length ? shown.map(({group, items}) => warningCard(group, items)) : empty);
  setChildren(byId('warnings-count'), formatCount(sum(shown, ({group, items}) => items.length === group.items.length ? group.total : items.length)));
}

function numberColumn(title, width, field, format) {
  return {title, width, descending: true, key: host => host[field] ?? -1, cell: host => field in host ? format(host[field]) : muted('–')};
}

function usageColumn(title, field, format) {
  const key = node => node[field]?.total ? Math.round(100 * node[field].used / node[field].total) : -1;
  const cell = node => key(node) < 0 ? muted('–') : [
    html('span', {class: key(node) >= 90 ? 'meter warning' : 'meter', style: {'--fill': `${key(node)}%`}}),
    `${key(node)}% `, muted(`of ${format(node[field].total)}`),
  ];
  return {title, width: 16, descending: true, key, cell};
}

const hostColumns = (...specific) => [
  {title: 'Name', width: 16, key: host => host.name, cell: host => searchLink(host.name)},
  {title: 'State', width: 13, key: healthRank, cell: host => [badge(host.level, host.state), host.cordoned && muted(' cordoned')]},
  {title: 'Address', width: 12, key: host => host.address},
  ...specific,
  {title: 'Warnings', width: 19, descending: true, key: host => host.problems ?? '', cell: host => host.problems && badge(host.problemLevel, host.problems)},
];

const tables = {
  peers: new Table(byId('peer-table'), {label: 'Peers', pageSize: 15, sortBy: 0, columns: hostColumns(
    {title: 'Version', width: 17, key: peer => peer.version ?? ''},
    numberColumn('Memory', 8, 'residentBytes', formatBytes),
    numberColumn('Disk free', 8, 'diskFree', formatBytes),
    numberColumn('Raft lag', 7, 'lag', formatCount),
  )}),
  nodes: new Table(byId('node-table'), {label: 'Nodes', pageSize: 15, sortBy: 1, columns: hostColumns(
    usageColumn('CPU', 'cpu', millicores => plural(millicores / 1000, 'core')),
    usageColumn('Memory', 'memory', formatBytes),
    {...numberColumn('Pods', 8, 'pods', pods => [`${pods.used} `, muted(`/ ${pods.total}`)]), key: node => node.pods?.used ?? -1},
  )}),
  timeline: new Table(byId('entry-table'), {label: 'Timeline', pageSize: 25, sortBy: 0, columns: [
    {title: 'Time', width: 13, descending: true, key: e => e.time, cell: e => html('span', {class: 'muted', title: `By the clock of ${e.peer}`}, formatTime(e.time))},
    {title: 'Kind', width: 11, key: e => e.label, cell: e => badge(e.warning ? 'warning' : 'info', e.label)},
    {title: 'Object', width: 22, key: e => e.object ?? ''},
    {title: 'What happened', width: 35, key: e => e.message, cell: e => withCode(e.message)},
    {title: 'User', width: 19, descending: true, key: e => e.user ?? '', cell: e => searchLink(e.user)},
  ]}),
  backups: new Table(byId('backup-table'), {label: 'Backups', pageSize: 15, sortBy: 3, columns: [
    {title: 'Volume', width: 45, key: b => b.name},
    {title: 'Last result', width: 20, key: b => b.outcome ?? '', cell: b => b.outcome ? badge(OUTCOME_LEVELS[b.outcome] ?? 'info', b.outcome) : muted('–')},
    {title: 'Last good backup', width: 20, key: b => -b.age, cell: b => b.lastGood ? formatTime(b.lastGood) : 'Never'},
    {title: 'Age', width: 15, descending: true, key: b => b.age, cell: b => b.lastGood ? formatAge(b.age) : muted('–')},
  ]}),
};

function showRows(section, rows, all, noun) {
  tables[section].setRows(rows, all.length ? `No ${noun} match.` : `The report has no ${noun}.`);
  setChildren(byId(`${section}-count`), formatCount(rows.length));
}

function renderNodes() {
  const state = byId('node-state').value;
  const problemsOnly = byId('node-problems').checked;
  showRows('nodes', matching(data.nodes).filter(node => (!state || node.state === state) && (!problemsOnly || hasProblem(node))), data.nodes, 'nodes');
}

// selectedRange returns the part of the chosen period that has data. The period also extends into the future, because
// a peer's clock may have been ahead.
function selectedRange() {
  const period = byId('period').value * HOUR;
  const range = {start: data.time - 10 * MINUTE, end: data.time};
  const include = time => {
    if (Math.abs(time - data.time) > period) return;
    range.start = Math.min(range.start, time);
    range.end = Math.max(range.end, time);
  };
  data.entries.forEach(entry => include(entry.time));
  data.series.forEach(series => series.samples?.forEach(sample => include(sample.time * 1000)));
  return range;
}

function renderTimeline() {
  const range = selectedRange();
  const kind = byId('kind').value;
  const problemsOnly = byId('entry-problems').checked;
  const entries = matching(data.entries).filter(e => e.time >= range.start && e.time <= range.end && (!kind || e.label === kind) && (!problemsOnly || e.warning));
  const showTime = time => tables.timeline.focusNearest(entry => Math.abs(entry.time - time));
  setChildren(byId('charts'), METRICS.map(metric => lineChart(metric, data.series, range, showTime)));
  setChildren(byId('activity'), activityLanes(entries, range, showTime));
  byId('activity').hidden = !entries.length;
  showRows('timeline', entries, data.entries, 'entries');
}

// renderCoverage says how far back the frequent kinds go, because the size limit may have removed older entries.
function renderCoverage() {
  const starts = Object.values(KIND_LABELS)
    .map(label => data.entries.filter(entry => entry.label === label))
    .filter(entries => entries.length >= FREQUENT_ENTRIES)
    .map(entries => `${entries[0].label} since ${formatTime(entries.at(-1).time)}`);
  setChildren(byId('coverage'), starts.length && `Only the newest entries of each kind are kept: ${starts.join(', ')}.`);
}

function formatAge(age) {
  const [unit, name] = age < 2 * HOUR ? [MINUTE, 'minute'] : age < 48 * HOUR ? [HOUR, 'hour'] : [24 * HOUR, 'day'];
  return plural(Math.floor(age / unit), name);
}

function renderBackups() {
  byId('backups').hidden = byId('backups-link').hidden = !data.backups.length;
  tables.backups.setRows(matching(data.backups), 'No volumes match.');
}

function render() {
  renderCoverage();
  renderSummary();
  renderWarnings();
  showRows('peers', matching(data.peers), data.peers, 'peers');
  renderNodes();
  renderTimeline();
  renderBackups();
}

function onShortcut(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing) return;
  const section = event.target.closest('section');
  if (event.key === 'Escape') {
    if (byId('search').value) searchFor('');
    (section ?? byId('warnings')).focus({preventScroll: true});
  } else if (event.target === byId('search')) {
    if (event.key !== 'Enter') return;
    document.querySelector('article, tbody tr')?.closest('section').focus();
  } else if (event.key === '/') {
    byId('search').focus();
    byId('search').select();
  } else if (event.target.matches('select')) {
    return;
  } else if (/^[1-5]$/.test(event.key)) {
    const target = document.querySelectorAll('section')[event.key - 1];
    target.focus();
    target.scrollIntoView();
  } else if (event.key === 'n' || event.key === 'p') {
    tables[section?.id]?.turnPage(event.key === 'n' ? 1 : -1);
  } else {
    return;
  }
  event.preventDefault();
}

const systemDark = matchMedia('(prefers-color-scheme: dark)');

function applyTheme() {
  const theme = byId('theme').value;
  document.documentElement.classList.toggle('dark', theme === 'dark' || (theme === 'auto' && systemDark.matches));
}

function addOptions(select, values) {
  select.append(...[...new Set(values)].sort(collator.compare).map(value => html('option', {value}, value)));
}

addOptions(byId('node-state'), data.nodes.map(node => node.state));
addOptions(byId('kind'), data.entries.map(entry => entry.label));
byId('search').oninput = render;
byId('zone').onchange = render;
byId('warnings').onchange = renderWarnings;
byId('nodes').onchange = renderNodes;
byId('timeline').onchange = renderTimeline;
byId('theme').onchange = applyTheme;
systemDark.onchange = applyTheme;
document.onkeydown = onShortcut;
applyTheme();
render();
