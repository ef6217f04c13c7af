// One workload or pod: why it waits, its pods, its events and its logs.

// podsPanel is also part of a host's view. Each view adds the column that differs among its pods.
function podsPanel(page, {pods, more}, column) {
  return panel('pods', 'Pods', null, table({
    id: 'pods', label: 'Pods', rows: matching(pods), keyOf: objectKey, sortBy: 'State', pageSize: 10, empty: emptyText(pods, 'pods'),
    columns: [
      {...textColumn('Name', 36, 'name', pod => workloadLink({...pod, kind: 'Pod'})), wide: true},
      stateColumn(21), column,
      numberColumn('Restarts', 10, 'restarts', formatCount),
      timeColumn(page, 'Created', 15, 'created'),
    ],
  }), omitted(more));
}

function whyPanel(page, why) {
  if (!why) return null;
  const {waits = [], explanation = []} = why;
  return panel('why', 'Why', checked(page, why.checked), html('div', {class: 'text'},
    waits.map(wait => html('p', {}, badge('warning', 'Waits for'), ' ', withCode(wait.for), wait.by && muted(' · who has to act: ', withCode(wait.by)))),
    !waits.length && !explanation.length && html('p', {}, 'It waits for nothing.'),
    explanation.map(text => html('p', {class: 'lines'}, withCode(text)))));
}

function eventsPanel(page, events) {
  return panel('events', 'Events', null, table({
    id: 'events', label: 'Events', rows: matching(events), keyOf: event => `${event.object} ${event.reason} ${event.message}`, sortBy: 'Last seen', pageSize: 8,
    empty: emptyText(events, 'recent events'),
    columns: [
      timeColumn(page, 'Last seen', 12, 'time'),
      textColumn('Reason', 18, 'reason', event => [badge(event.warning ? 'warning' : 'info', event.reason), event.count > 1 && muted(` × ${formatCount(event.count)}`)]),
      {...textColumn('Object', 24, 'object'), wide: true},
      {...textColumn('Message', 46, 'message'), wide: true},
    ],
  }));
}

function workloadView(page) {
  const detail = page.static ? {workload: page.workloads?.items?.find(item => objectKey(item) === objectKey(route))} : page.workload;
  const workload = detail?.workload;
  const top = [
    parentLink({view: 'workloads', namespace: route.namespace}, `Workloads in ${route.namespace}`),
    heading([muted(`${route.kind} `), route.name], workload && badge(workload.level, workload.state), link({view: 'timeline', namespace: route.namespace, q: route.name}, 'Timeline')),
    notices(page),
  ];
  if (!detail) return [top, missing(page, 'The state of this workload')];
  const summary = html('div', {id: 'facts', class: 'panel'}, workload
    ? facts([['Namespace', workload.namespace], [workload.kind === 'Job' ? 'Completed' : 'Ready', formatReady(workload)], ['Created', ago(page, workload.created)]])
    : note(page.static ? 'The report does not list it.' : detail.absent ? 'It does not exist now. Its events and logs may remain.' : 'Its state is not known.'));
  if (page.static) return [top, summary, html('div', {class: 'panel'}, needsConsole("a workload's pods, events and logs, or why it waits"))];
  return [
    top, summary, whyPanel(page, detail.why),
    (workload || detail.pods) && podsPanel(page, detail, textColumn('Host', 18, 'node', pod => hostLink(page, pod.node) ?? unknownValue)),
    (workload || detail.absent || detail.events) && eventsPanel(page, detail.events), logs && logsPanel(),
  ];
}
