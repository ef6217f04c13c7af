// What surrounds every view: the navigation, the verdict, the notice of stale data and the footer.

// A view's parameters go to the server. A view with a parent is not in the navigation. "searched" returns what the search
// box filters, and "extras" names the sections of other views that it needs.
const VIEWS = {
  __proto__: null,
  overview: {title: 'Overview', render: overviewView, extras: overviewExtras, searched: allWarnings},
  hosts: {title: 'Hosts', render: hostsView, searched: ({hosts = {}}) => [...hosts.peers ?? [], ...hosts.nodes ?? []]},
  host: {parent: 'hosts', render: hostView, parameters: ['name']},
  workloads: {title: 'Workloads', render: workloadsView, parameters: ['namespace'], searched: page => page.workloads?.items},
  workload: {parent: 'workloads', render: workloadView, parameters: ['namespace', 'kind', 'name']},
  volumes: {title: 'Volumes', render: volumesView, parameters: ['namespace'], searched: page => page.volumes?.items},
  ceph: {title: 'Ceph', render: cephView},
  timeline: {title: 'Timeline', render: timelineView, parameters: ['namespace'], searched: page => page.timeline?.entries},
};
const MAIN_VIEWS = Object.keys(VIEWS).filter(name => !VIEWS[name].parent);

const notices = page => [gapsNotice(page), deniedNotice(page)];

// currentView is undefined if the link names no view, or names no object for a view that needs one.
function currentView() {
  const view = VIEWS[route.view];
  return view?.parent && !view.parameters.every(name => route[name]) ? undefined : view;
}

function connectionStatus({frame, stale}) {
  if (report) return badge('info', `Report of ${formatZonedTime(report.time)}`);
  return [stale ? badge('warning', 'Not live') : frame ? badge('live', 'Live') : badge('info', 'Connecting'), frame?.user && muted(frame.user)];
}

function pageHeader(state) {
  const current = currentView()?.parent ?? route.view;
  return html('header', {},
    html('a', {id: 'skip', href: '#main', onclick: event => { event.preventDefault(); byId('main').focus(); }}, 'Skip to the content'),
    html('strong', {}, 'Tripod ', muted(report ? 'report' : 'console')),
    html('nav', {'aria-label': 'Pages'}, MAIN_VIEWS.map(view => html('a', {href: fragmentOf({view}), 'aria-current': view === current && 'page'}, VIEWS[view].title))),
    searchBox(), html('p', {id: 'connection'}, connectionStatus(state)));
}

// Only the reason is an alert, because a screen reader would repeat an age every second.
function staleBanner({page, stale}) {
  return html('aside', {id: 'stale', 'aria-label': 'Stale data'},
    html('p', {}, badge('warning', page ? 'Stale data' : 'No data'),
      page && (stale.time ? ` It was last current ${formatDuration(stale.age)} ago, at ${formatZonedTime(stale.time)}${stale.orEarlier ? ', or earlier' : ''}.` : ' Its age is not known.')),
    html('p', {role: 'alert'}, withCode(capitalize(stale.message))));
}

function verdictStrip(page) {
  const {level, headline} = verdictOf(page);
  return html('aside', {id: 'strip', class: level, 'aria-label': 'Verdict'}, link({view: 'overview'}, badge(level, headline)),
    page.summary?.first && html('span', {}, muted('Start here: '), page.summary.first.title));
}

function pageFooter() {
  const keys = [['/', 'Search'], ['Esc', 'Clear the search'], [`1–${MAIN_VIEWS.length}`, 'Go to a page'], ['n p', 'Next and previous rows'], ['← →', 'Read a chart']];
  return html('footer', {}, keys.map(([key, action]) => html('span', {class: 'keys'}, html('kbd', {}, key), ` ${action}`)),
    preferenceSelect('zone', 'Time', [['utc', 'UTC'], ['local', 'Local']]),
    preferenceSelect('theme', 'Theme', [['auto', 'System'], ['light', 'Light'], ['dark', 'Dark']]));
}

function viewContent({page, stale}) {
  const view = currentView();
  if (!view) return [heading('No such page'), html('div', {class: 'panel'}, note('This link is incomplete, or comes from another version. ', link({view: 'overview'}, 'Go to the overview.')))];
  if (page) return [searchScope(page), view.render(page, stale)];
  return stale ? heading(verdictOf(null).headline) : html('p', {id: 'loading', class: 'muted'}, 'Loading…');
}

function render() {
  const state = currentState();
  const {page, frame, stale} = state;
  followLogs(page);
  document.documentElement.dataset.theme = preferences.theme;
  const verdict = (frame || stale) && verdictOf(frame, stale);
  const title = printable(joinParts(route.name ?? currentView()?.title, verdict?.headline, 'Tripod'));
  if (document.title !== title) document.title = title;
  patch(byId('app'),
    html('div', {id: 'top'}, pageHeader(state), stale && staleBanner(state), frame && hasVerdict(stale) && route.view !== 'overview' && verdictStrip(frame)),
    html('main', {id: 'main', tabindex: -1, class: stale && 'stale'}, html('div', {key: subjectOf(route), class: 'view'}, viewContent(state))),
    pageFooter());
  scrollLogs();
  if (page) restoreScroll();
}

let renderTimer = null;

// renderSoon joins the renders of a burst of changes.
function renderSoon() {
  renderTimer ??= setTimeout(() => {
    renderTimer = null;
    render();
  }, 100);
}
