// The route is the view with all its filters. It is kept in the fragment, as in #view=workloads&namespace=shop.

let route = {view: 'overview'};

const queryString = parameters => new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)).toString();
const fragmentOf = target => `#${queryString(target)}`;
const hostRoute = name => ({view: 'host', name});
const workloadRoute = ({namespace, kind, name}) => ({view: 'workload', namespace, kind, name});

// subjectOf is the same for routes that differ only in their filters.
const subjectOf = ({view, kind, name, namespace}) => queryString(name ? {view, namespace, kind, name} : {view});

// readRoute also takes the token out of the address bar, so that the address can be shared.
function readRoute() {
  const {token, ...found} = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
  route = {view: 'overview', ...found};
  if (token !== undefined) offerToken(token);
  history.replaceState({visited: true}, '', fragmentOf(route));
}

// withFilter returns the route with other filters, in which every table is back on its first page.
function withFilter(changes) {
  return {...Object.fromEntries(Object.entries(route).filter(([name]) => !name.endsWith('.page'))), ...changes};
}

// go changes the route. With replace, Back skips the route that is left.
function go(target, {replace = false} = {}) {
  history[replace ? 'replaceState' : 'pushState'](null, '', fragmentOf(target));
  onNavigation();
}

const scrollPositions = new Map();
let pendingScroll = null;

function onNavigation() {
  const previous = route;
  const returning = history.state?.visited;
  scrollPositions.set(subjectOf(previous), scrollY);
  readRoute();
  const moved = subjectOf(route) !== subjectOf(previous);
  if (moved) pendingScroll = returning ? scrollPositions.get(subjectOf(route)) ?? 0 : 0;
  followRoute();
  render();
  if (moved) byId('main').focus({preventScroll: true});
}

// restoreScroll must wait for the view's data, because the page is too short without it.
function restoreScroll() {
  if (pendingScroll !== null) scrollTo(0, pendingScroll);
  pendingScroll = null;
}
