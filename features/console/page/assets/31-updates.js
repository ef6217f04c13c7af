// The data of the open view: a report's own, or the console's, which is asked for every second.

const UPDATE_INTERVAL = SECOND;
const STALE_AFTER = UPDATE_INTERVAL + 3 * SECOND;
const REQUEST_TIMEOUT = 20 * SECOND;
const EXTRAS_INTERVAL = 10 * SECOND;
const MAX_ANSWERS = 12;

// prepare converts the times that views compute with.
function prepare(page) {
  page.time = Date.parse(page.time);
  for (const entry of page.timeline?.entries ?? []) Object.assign(entry, {time: Date.parse(entry.time), label: kindLabel(entry.kind)});
  for (const sample of page.timeline?.series?.flatMap(series => series.samples ?? []) ?? []) sample.time *= SECOND;
  for (const load of page.host?.history ?? []) load.time = Date.parse(load.time);
  return page;
}

// report is null in the console.
let report = null;

// answers has the last answer to each recent query, oldest first, so that those views can be read during an outage.
const answers = new Map();
let lastAnswer = null;
let lastFailure = null;
let updates = null;
let lastCurrentTime = null;

// The monotonic clock stops while some machines sleep, and the wall clock can be set back.
const clocks = () => [performance.now(), Date.now()];
const elapsedSince = start => Math.max(...clocks().map((now, i) => now - start[i]));

function currentQuery() {
  const view = currentView() ? route.view : 'overview';
  return {view, ...Object.fromEntries((VIEWS[view].parameters ?? []).map(name => [name, route[name]]))};
}

async function load(query, signal) {
  const key = queryString(query);
  const known = answers.get(key)?.page;
  const response = await request('/api/page', {...query, known: known?.version}, AbortSignal.any([signal, AbortSignal.timeout(REQUEST_TIMEOUT)]));
  const fresh = await response.json();
  signal.throwIfAborted();
  const answer = {page: fresh.unchanged ? Object.assign(known, {time: Date.parse(fresh.time)}) : prepare(fresh), received: clocks(), changed: !fresh.unchanged};
  // The command may have been restarted with another kubeconfig.
  const viewer = page => `${page.user} ${page.site?.cluster}`;
  if (lastAnswer && viewer(lastAnswer.page) !== viewer(answer.page)) answers.clear();
  if (!answer.page.outdated) lastCurrentTime = answer.page.time;
  answers.delete(key);
  answers.set(key, answer);
  if (answers.size > MAX_ANSWERS) answers.delete(answers.keys().next().value);
  return lastAnswer = answer;
}

// A view's extras are sections of other views. Those of a whole site are loaded when the view changes, and otherwise less often.
async function loadExtras(task, {page, changed}) {
  if (page.site && !changed && task.extrasLoaded && elapsedSince(task.extrasLoaded) < EXTRAS_INTERVAL) return;
  async function loadSection(view) {
    try {
      const {[view]: section, gaps} = (await load({view}, task.controller.signal)).page;
      return {sections: {[view]: section}, gaps};
    } catch (error) {
      return {gaps: [`The ${view} could not be loaded. ${capitalize(asFailure(error).message)}`]};
    }
  }
  const {signal} = task.controller;
  const extras = await Promise.all((VIEWS[task.query.view].extras?.(page) ?? []).map(loadSection));
  signal.throwIfAborted();
  Object.assign(task, {extras, extrasLoaded: clocks()});
}

async function keepUpdating(task) {
  const {signal} = task.controller;
  while (!signal.aborted) {
    try {
      const answer = await load(task.query, signal);
      answer.extras = task.extras;
      task.answered = true;
      lastFailure = null;
      render();
      await loadExtras(task, answer);
      answer.extras = task.extras;
    } catch (error) {
      if (signal.aborted) return;
      lastFailure = asFailure(error);
      render();
    }
    if (task.extras?.length) render();
    await pause(UPDATE_INTERVAL);
  }
}

// followRoute starts and stops the updates, so that only the open view of a visible tab costs anything.
function followRoute() {
  if (report) return;
  const query = currentQuery();
  if (queryString(query) !== queryString(updates?.query ?? {})) {
    updates?.controller?.abort();
    updates = {query, started: clocks(), answered: false};
    if (lastFailure?.reason === 'invalid') lastFailure = null;
  }
  if (document.hidden) {
    updates.controller?.abort();
  } else if (!updates.controller || updates.controller.signal.aborted) {
    updates.controller = new AbortController();
    keepUpdating(updates);
  }
}

function withExtras({page, extras = []}) {
  const gaps = [...new Set([page, ...extras].flatMap(source => source.gaps ?? []))];
  return Object.assign({...page, gaps}, ...extras.map(extra => extra.sections));
}

// outdatedState describes the answer of a peer that is not serving. The peer notices that with a delay, so an answer from
// shortly before gives the better time.
function outdatedState(page) {
  if (!page?.outdated) return undefined;
  const noticed = Date.parse(page.outdated.since);
  const orEarlier = Boolean(noticed) && !(lastCurrentTime && Math.abs(noticed - lastCurrentTime) < MINUTE);
  const time = orEarlier ? noticed : lastCurrentTime;
  return {message: page.outdated.message, time, orEarlier, age: time && page.time - time, verdictIsCurrent: Boolean(page.site)};
}

function dataAge(page, {received}) {
  const time = outdatedState(page)?.time ?? page.time;
  return {time, age: page.time - time + elapsedSince(received)};
}

// currentState returns the page of the open view, if there is one. If its data is not current, stale has the reason, and
// the data's time and age if they are known. While a view loads, frame is the previous page, for what all views have.
function currentState() {
  if (report) return {page: report, frame: report, stale: outdatedState(report)};
  const answer = answers.get(queryString(updates.query));
  const late = elapsedSince(updates.answered && answer ? answer.received : updates.started) > STALE_AFTER;
  if (lastFailure || late) {
    const message = lastFailure?.message ?? 'The console is waiting for an answer.';
    const page = answer && withExtras(answer);
    return {page, frame: page ?? lastAnswer?.page, stale: {message, ...page && dataAge(page, answer)}};
  }
  const page = updates.answered && answer ? withExtras(answer) : null;
  const frame = page ?? (lastAnswer && elapsedSince(lastAnswer.received) <= STALE_AFTER ? lastAnswer.page : null);
  return {page, frame, stale: outdatedState(page)};
}
