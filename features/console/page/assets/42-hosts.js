// The peers, the racks and the nodes.

const hostLevel = host => host.problems && levelRank(host.problemLevel) < levelRank(host.level) ? host.problemLevel : host.level;
const hasProblem = host => isProblem(hostLevel(host));
const hostState = host => [badge(host.level, host.state), host.cordoned && muted(' cordoned')];
const formatPods = pods => pods ? [`${formatCount(pods.used)} `, muted(`/ ${formatCount(pods.total)}`)] : unknownValue;

// totalLoad adds up the nodes that were measured.
function totalLoad(nodes) {
  const total = field => nodes.some(node => node[field]) ? {used: sum(nodes, node => node[field]?.used), total: sum(nodes, node => node[field]?.total)} : undefined;
  return {cpu: total('cpu'), memory: total('memory'), pods: total('pods')};
}

function racksOf(nodes) {
  return [...Map.groupBy(nodes, node => node.rack ?? '')]
    .map(([name, members]) => ({name, nodes: members, problems: members.filter(hasProblem).length, ...totalLoad(members)}));
}

function loadFacts(nodes) {
  const {cpu, memory, pods} = totalLoad(nodes);
  return html('div', {id: 'facts', class: 'panel'},
    facts([['Nodes', formatCount(nodes.length)], ['CPU', meter(cpu, formatCores)], ['Memory', meter(memory, formatBytes)], ['Pods', formatPods(pods)]]));
}

function hostColumns(...specific) {
  return [
    {title: 'Name', width: 14, value: host => host.name, cell: host => link(hostRoute(host.name), host.name)},
    {title: 'State', width: 13, value: host => LEVELS.length * levelRank(hostLevel(host)) + levelRank(host.level), cell: hostState},
    textColumn('Address', 11, 'address'),
    ...specific,
    {title: 'Warnings', width: 15, descending: true, value: host => host.problems ?? '', cell: host => host.problems && badge(host.problemLevel, host.problems)},
  ];
}

const loadColumns = () => [
  usageColumn('CPU', 16, 'cpu', formatCores),
  usageColumn('Memory', 16, 'memory', formatBytes),
  {title: 'Pods', width: 7, descending: true, value: row => row.pods?.used ?? -1, cell: row => formatPods(row.pods)},
];

function peersPanel(page) {
  const {peers} = page.hosts;
  return panel('peers', 'Peers', null, table({
    id: 'peers', label: 'Peers', rows: matching(peers), keyOf: peer => peer.name, sortBy: 'Name', empty: peers ? 'No peers match.' : 'No peers are known.',
    columns: hostColumns(...[
      textColumn('Version', page.static ? 14 : 24, 'version'),
      page.static && numberColumn('Memory', 10, 'residentBytes', formatBytes),
      numberColumn('Disk free', 16, 'diskFree', formatBytes),
      numberColumn('Raft lag', 7, 'lag', formatCount),
    ].filter(Boolean)),
  }));
}

function racksPanel(nodes, doubtful) {
  const [cpu, memory, pods] = loadColumns();
  return nodes.some(node => node.rack) && panel('racks', 'Racks', null, table({
    id: 'racks', label: 'Racks', rows: racksOf(nodes), keyOf: rack => rack.name, sortBy: 'State', pageSize: 8,
    columns: [
      {title: 'Rack', width: 14, value: rack => rack.name, cell: rack => rack.name ? link(withFilter({rack: rack.name}), rack.name) : muted('Without a rack')},
      {title: 'State', width: 24, descending: true, value: rack => rack.problems, cell: rack => countBadge({well: rack.nodes.length - rack.problems, total: rack.nodes.length}, doubtful)},
      {title: 'Nodes', width: 8, descending: true, value: rack => rack.nodes.length, cell: rack => formatCount(rack.nodes.length)},
      cpu, memory, {...pods, width: 22},
    ],
  }));
}

function nodesPanel({nodes = [], more}) {
  const rows = matching(nodes).filter(node => passes('rack', node.rack) && passes('state', node.state) && (!route.problems || hasProblem(node)));
  const tools = [valueFilter('rack', 'Rack', nodes.map(node => node.rack)), valueFilter('state', 'State', nodes.map(node => node.state)), filterCheckbox('problems', 'Problems only')];
  return panel('nodes', 'Nodes', tools, table({
    id: 'nodes', label: 'Nodes', rows, keyOf: node => node.name, sortBy: 'State', empty: nodes.length ? 'No nodes match.' : 'No nodes are known.',
    columns: hostColumns(textColumn('Rack', 8, 'rack'), ...loadColumns()),
  }), omitted(more));
}

function risksPanel(page) {
  const {risks} = page.hosts;
  return risks?.messages && panel('risks', 'Single points of failure', checked(page, risks.checked), html('div', {class: 'text'}, bullets(risks.messages)));
}

function hostsView(page, stale) {
  return [heading('Hosts'), notices(page), page.hosts
    ? [page.hosts.nodes && loadFacts(page.hosts.nodes), peersPanel(page), racksPanel(matching(page.hosts.nodes), stale || page.gaps?.length), nodesPanel(page.hosts), risksPanel(page)]
    : missing(page, 'The state of the hosts')];
}
