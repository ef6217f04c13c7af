// The workloads of one namespace, or of all.

const WORKLOAD_KINDS = ['Deployment', 'StatefulSet', 'DaemonSet', 'CronJob', 'Job', 'Pod'];

const objectKey = ({namespace, kind, name}) => `${namespace}/${kind}/${name}`;
const formatReady = workload => workload.kind === 'CronJob' ? unknownValue : [`${formatCount(workload.ready)} `, muted(`/ ${formatCount(workload.desired)}`)];

function workloadsPanel(page, tools) {
  const {items, more} = page.workloads;
  const rows = matching(items).filter(item => passes('namespace', item.namespace) && passes('kind', item.kind) && (!route.problems || isProblem(item.level)));
  return panel('workloads', `Workloads in ${route.namespace ?? (page.site ? 'all namespaces' : 'your namespaces')}`, tools, table({
    id: 'workloads', label: 'Workloads', rows, keyOf: objectKey, sortBy: 'State', empty: page.denied?.length && !items ? 'You can see no workloads here.' : emptyText(items, 'workloads'),
    columns: [
      textColumn('Name', 28, 'name', workloadLink),
      stateColumn(17),
      textColumn('Namespace', 19, 'namespace', ({namespace}) => link({view: 'workloads', namespace}, namespace)),
      textColumn('Kind', 12, 'kind'),
      {title: 'Ready', width: 10, value: item => item.ready - item.desired, cell: formatReady},
      timeColumn(page, 'Created', 14, 'created'),
    ],
  }), omitted(more, page.static ? '' : 'Choose a namespace to see more.'));
}

function workloadsView(page) {
  const option = ({name, workloads: {well, total}}) => [name, well < total ? `${name} (${formatCount(total - well)} not well)` : name];
  const tools = () => [
    filterSelect('namespace', 'Namespace', [['', 'All'], ...(page.workloads.namespaces ?? []).map(option)]),
    valueFilter('kind', 'Kind', WORKLOAD_KINDS),
    filterCheckbox('problems', 'Problems only'),
  ];
  return [heading('Workloads'), notices(page), page.workloads ? workloadsPanel(page, tools()) : missing(page, 'The state of the workloads')];
}
