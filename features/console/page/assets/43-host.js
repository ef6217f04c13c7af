// One host: its load, its pods, and what stops if it fails.

const OUTCOME_LEVELS = {Stops: 'critical', Unknown: 'unknown', Interrupted: 'warning', Survives: 'ok'};

// A report has only the host's rows and its warnings.
function hostFromReport({hosts = {}, ...page}) {
  const named = host => host.name === route.name;
  return {peer: hosts.peers?.find(named), node: hosts.nodes?.find(named), warnings: allWarnings(page).filter(warning => warning.host === route.name)};
}

function hostFacts({peer, node}) {
  return html('div', {class: 'panel'}, facts([
    ['Address', (node ?? peer).address],
    ['Rack', node?.rack && link({view: 'hosts', rack: node.rack}, node.rack)],
    ['CPU', node && meter(node.cpu, formatCores)],
    ['Memory', node && meter(node.memory, formatBytes)],
    ['Pods', node && formatPods(node.pods)],
    ['Peer', peer && badge(peer.level, peer.state)],
    ['Version', peer?.version],
    ['Disk free for the store', peer?.diskFree && formatBytes(peer.diskFree)],
  ]));
}

function historyPanel(page, {history: samples = [], milliCPU, memoryBytes}) {
  const range = {start: Math.max(page.time - DAY, Math.min(page.time - HOUR, samples[0]?.time ?? Infinity)), end: Math.ceil(page.time / MINUTE) * MINUTE};
  range.start = Math.floor(range.start / MINUTE) * MINUTE;
  const gaps = samples.slice(1).map((sample, i) => sample.time - samples[i].time).sort((a, b) => a - b);
  // The samples are not evenly spaced, and a slightly late one is no gap.
  const shared = {series: [{name: route.name, samples}], range, interval: 1.3 * Math.max(MINUTE, gaps[gaps.length >> 1] ?? 0)};
  return panel('history', 'Load during the last day', null, html('div', {class: 'charts'},
    lineChart({...shared, title: 'CPU', field: 'milliCPU', capacity: milliCPU, format: formatCores, base: 10}),
    lineChart({...shared, title: 'Memory', field: 'memoryBytes', capacity: memoryBytes, format: formatBytes, base: 2})));
}

function predictionPanel(page, prediction) {
  const title = 'If this host fails';
  if (!prediction) return panel('prediction', title, null, note('The prediction is not known yet.'));
  const {quorumSurvives, notes = [], impacts, more} = prediction;
  const outcome = impact => badge(OUTCOME_LEVELS[impact.outcome] ?? 'unknown', impact.outcome);
  const details = impact => impact.message ? withCode(impact.message) : impact.afterSeconds > 0 && `For at least ${formatDuration(impact.afterSeconds * SECOND)}`;
  return panel('prediction', title, checked(page, prediction.checked),
    html('div', {class: 'text'},
      html('p', {}, quorumSurvives ? badge('ok', 'The control plane keeps its quorum.') : badge('critical', 'The control plane loses its quorum.')),
      notes.map(text => html('p', {}, withCode(text)))),
    table({
      id: 'prediction', label: 'Affected objects', rows: matching(impacts), keyOf: objectKey, sortBy: 'Outcome', pageSize: 10,
      empty: impacts ? 'No affected objects match.' : 'No workload is affected.',
      columns: [
        textColumn('Name', 22, 'name', impact => WORKLOAD_KINDS.includes(impact.kind) ? workloadLink(impact) : impact.name),
        {title: 'Outcome', width: 13, value: impact => levelRank(OUTCOME_LEVELS[impact.outcome]), cell: outcome},
        textColumn('Namespace', 15, 'namespace'),
        textColumn('Kind', 12, 'kind'),
        {...textColumn('Details', 38, 'message', details), wide: true},
      ],
    }), omitted(more));
}

function hostView(page) {
  const host = page.static ? hostFromReport(page) : page.host;
  const row = host?.node ?? host?.peer;
  const top = [parentLink({view: 'hosts'}, 'Hosts'), heading(route.name, row && hostState(row), page.site && link({view: 'timeline', q: route.name}, 'Timeline')), notices(page)];
  if (!host) return [top, missing(page, 'The state of this host')];
  if (!row) return [top, html('div', {class: 'panel'}, note('No host of this name is known.'))];
  return [
    top, hostFacts(host),
    host.warnings?.length > 0 && panel('warnings', 'Warnings', null, [...Map.groupBy(host.warnings, w => `${w.code} ${w.severity}`).values()].map(items => warningCard(page, items))),
    page.static ? html('div', {class: 'panel'}, needsConsole("a host's history, its pods, or what stops if it fails")) : [
      host.node && historyPanel(page, host),
      predictionPanel(page, host.ifItFails),
      host.node && podsPanel(page, host, textColumn('Namespace', 18, 'namespace', pod => link({view: 'workloads', namespace: pod.namespace}, pod.namespace))),
    ],
  ];
}
