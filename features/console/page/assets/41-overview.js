// The overview: whether the site is well, and what to do first.

// Larger sites have these sections only in their own views, which keeps the overview cheap for the peers.
const MAX_OVERVIEW_NODES = 60;
const MAX_OVERVIEW_WORKLOADS = 1000;
const MAX_OVERVIEW_NAMESPACES = 24;
const OPERATION_LEVELS = {stopped: 'warning'};

function overviewExtras({site, summary}) {
  return [site && summary?.nodes?.total <= MAX_OVERVIEW_NODES && 'hosts', summary?.workloads?.total <= MAX_OVERVIEW_WORKLOADS && 'workloads'].filter(Boolean);
}

const hasVerdict = stale => !stale || stale.verdictIsCurrent;

// verdictOf never calls a site well whose data is stale or incomplete.
function verdictOf(page, stale) {
  if (!hasVerdict(stale) || !page?.summary?.verdict) return {level: 'unknown', headline: 'The current state is unknown'};
  const {verdict, headline} = page.summary;
  if (verdict === 'ok' && page.gaps?.length) return {level: 'unknown', headline: 'No problems found, but data is missing'};
  return {level: verdict, headline};
}

function originOf(page) {
  const {site} = page;
  if (!site) return page.user && `This page covers only the namespaces that ${page.user} can see.`;
  const source = page.static ? `Written on ${site.peer} at ${formatZonedTime(page.time)}` : `Answered by ${site.peer}`;
  return joinParts(source, site.cluster && `cluster ${site.cluster}`, site.release && `version ${site.release}`);
}

function verdictCard(page, stale) {
  const {level, headline} = verdictOf(page, stale);
  const first = hasVerdict(stale) && page.summary?.first;
  return html('section', {id: 'verdict', class: `panel ${level}`, 'aria-label': 'Verdict'},
    html('h1', {}, badge(level, headline)),
    html('p', {id: 'origin', class: 'muted'}, originOf(page)),
    first && html('div', {id: 'first'}, html('h2', {}, muted('Start here: '), first.title), warningLine(page, first), nextStep(first.nextStep)));
}

// countBadge does not call everything well if the data is stale or incomplete.
function countBadge({well, total}, doubtful) {
  if (well < total) return badge('warning', `${formatCount(total - well)} ${total - well === 1 ? 'needs' : 'need'} attention`);
  return doubtful ? badge('unknown', 'Not confirmed') : total ? badge('ok', 'All well') : muted('None');
}

function countTiles({summary = {}, gaps}, stale) {
  const tiles = [['Peers', summary.peers, 'hosts'], ['Nodes', summary.nodes, 'hosts'], ['Workloads', summary.workloads, 'workloads'], ['Volumes', summary.volumes, 'volumes']];
  return html('div', {id: 'totals'}, tiles.map(([title, count, view]) => count && html('a', {class: 'panel', href: fragmentOf({view})},
    muted(title), html('strong', {}, formatCount(count.well), muted(` / ${formatCount(count.total)}`)), countBadge(count, stale || gaps?.length))));
}

function operationsPanel({operations = [], site, gaps}) {
  const card = ({kind, state, progress, cancel}) => html('article', {key: kind, class: `notice ${OPERATION_LEVELS[state] ?? 'info'}`},
    html('h3', {}, badge(OPERATION_LEVELS[state] ?? 'info', capitalize(state)), capitalize(kind.replaceAll('-', ' ').replace(/^ca /, 'CA '))),
    html('p', {}, withCode(progress)),
    cancel && html('p', {class: 'muted'}, 'To cancel it, run ', html('code', {}, cancel.replaceAll('`', '')), '.'));
  const none = gaps?.length ? 'No operation is known to be running.' : 'No operation is running.';
  return site && panel('operations', 'Operations', null, operations.length ? operations.map(card) : note(none));
}

function rackCards(page) {
  const nodes = page.hosts?.nodes ?? [];
  if (!nodes.length || nodes.length > MAX_OVERVIEW_NODES) return null;
  const row = node => html('li', {key: node.name},
    link(hostRoute(node.name), node.name), badge(hostLevel(node), isProblem(node.level) || !node.problems ? node.state : 'Problem'),
    html('span', {}, muted('CPU '), meter(node.cpu)), html('span', {}, muted('Mem '), meter(node.memory)));
  const card = rack => html('div', {key: rack.name, class: 'rack'}, html('h3', {}, rack.name || 'Without a rack'), html('ul', {}, rack.nodes.map(row)));
  const racks = racksOf(matching(nodes));
  return panel('rack-cards', 'Hosts by rack', link({view: 'hosts'}, 'All hosts'), racks.length ? html('div', {class: 'racks'}, racks.map(card)) : note('No hosts match.'));
}

function namespacesPanel(page) {
  const all = page.workloads?.namespaces?.filter(namespace => !page.site || namespace.workloads.total);
  if (!all) return null;
  const isWell = ({workloads}) => workloads.well === workloads.total;
  const namespaces = matching(all).sort((a, b) => isWell(a) - isWell(b));
  const item = ({name, workloads: {well, total}}) => html('li', {key: name}, link({view: 'workloads', namespace: name}, name),
    total ? badge(well < total ? 'warning' : 'ok', `${formatCount(well)} of ${formatCount(total)} well`) : muted('No workloads'));
  return panel('namespaces', page.site ? 'Workloads by namespace' : 'Your namespaces', link({view: 'workloads'}, 'All workloads'),
    namespaces.length ? html('ul', {class: 'namespaces'}, namespaces.slice(0, MAX_OVERVIEW_NAMESPACES).map(item)) : note(emptyText(all, 'namespaces with workloads')),
    omitted(namespaces.length - MAX_OVERVIEW_NAMESPACES));
}

function overviewView(page, stale) {
  return [
    verdictCard(page, stale), countTiles(page, stale), gapsNotice(page), warningsPanel(page, hasVerdict(stale) && page.summary?.first), rackCards(page),
    html('div', {class: 'columns'}, namespacesPanel(page), operationsPanel(page)),
    !page.site && page.workloads && workloadsPanel(page, null), deniedNotice(page),
  ];
}
