// The small parts that views share.

const LEVELS = ['critical', 'warning', 'unknown', 'info', 'ok'];
const FULL_PERCENT = 90;
const OUTDATED_AFTER = 10 * MINUTE;

const isProblem = level => level === 'critical' || level === 'warning';
const levelRank = level => LEVELS.indexOf(level);
const muted = (...text) => html('span', {class: 'muted'}, text);
const badge = (level, text) => html('span', {class: `badge ${level}`}, text);
const link = (target, ...text) => html('a', {href: fragmentOf(target)}, text);
const note = (...text) => html('p', {class: 'note'}, text);
const bullets = texts => html('ul', {}, texts.map(text => html('li', {key: text}, withCode(text))));
const unknownValue = muted('–');

// A team member has no page for a host.
const hostLink = (page, name) => name && (page.site ? link(hostRoute(name), name) : name);
const workloadLink = workload => link(workloadRoute(workload), workload.name);
const namespaceLink = namespace => link(withFilter({namespace}), namespace);

function withCode(text = '') {
  return text.split(/`([^`]+)`/).map((part, i) => i % 2 ? html('code', {}, part) : part);
}

// panel is a titled section. Its tools stand beside the title.
function panel(id, title, tools, ...content) {
  return html('section', {key: id, id, class: 'panel', tabindex: -1, 'aria-labelledby': `${id}-title`},
    html('div', {class: 'toolbar'}, html('h2', {id: `${id}-title`}, title), tools), content);
}

function heading(title, ...details) {
  return html('div', {class: 'heading'}, html('h1', {}, title), details);
}

const parentLink = (target, text) => html('nav', {class: 'parent', 'aria-label': 'Parent page'}, link(target, `‹ ${text}`));

// facts takes pairs of a name and a value, and leaves out those without a value.
function facts(pairs) {
  return html('dl', {class: 'facts'}, pairs.map(([name, value]) => value && html('div', {}, html('dt', {}, name), html('dd', {}, value))));
}

const percentOf = usage => usage?.total ? Math.round(100 * usage.used / usage.total) : -1;

function meter(usage, format) {
  const percent = percentOf(usage);
  if (percent < 0) return unknownValue;
  return html('span', {class: 'usage'},
    html('span', {class: percent >= FULL_PERCENT ? 'meter warning' : 'meter', style: {'--fill': `${Math.min(100, percent)}%`}}),
    html('span', {}, `${percent}%`, format && muted(` of ${format(usage.total)}`)));
}

const ageOf = (page, time) => page.time - new Date(time);

function ago(page, time) {
  return time ? html('time', {datetime: time, title: formatZonedTime(time)}, `${formatDuration(ageOf(page, time))} ago`) : unknownValue;
}

const isOutdated = (page, time) => ageOf(page, time) > OUTDATED_AFTER;

// checked gives the age of a part that is refreshed less often than the page.
function checked(page, time) {
  if (ageOf(page, time) < 5 * SECOND) return muted('Checked just now');
  return isOutdated(page, time) ? badge('warning', ['Stale: checked ', ago(page, time)]) : muted('Checked ', ago(page, time));
}

const omitted = (count, advice = '') => count > 0 && note(`Another ${formatCount(count)} ${count === 1 ? 'is' : 'are'} not listed. `, withCode(advice));
const needsConsole = what => note(`A report does not have ${what}. Run `, html('code', {}, 'kubectl tripod console'), ' for a live view.');

// missing explains an absent part, unless a missing right already does.
const missing = (page, what) => !page.denied?.length && html('div', {class: 'panel'}, note(`${what} is not known${page.static ? '' : ' yet'}.`));

// select takes pairs of a value and a text. It also offers a chosen value that is not among them.
function select(id, label, options, value, onchange) {
  const all = options.some(([option]) => option === value) ? options : [...options, [value, value]];
  return html('label', {}, label, html('select', {id, value, onchange: event => onchange(event.target.value)},
    all.map(([option, text]) => html('option', {key: option, value: option}, text))));
}

function filterSelect(name, label, options, fallback = '') {
  return select(`filter-${name}`, label, options, route[name] ?? fallback, value => go(withFilter({[name]: value === fallback ? '' : value})));
}

const valueFilter = (name, label, values) => filterSelect(name, label, [['', 'All'], ...distinct(values).map(value => [value, value])]);
const passes = (name, value) => !route[name] || route[name] === value;

function filterCheckbox(name, label) {
  return html('label', {}, html('input', {
    id: `filter-${name}`, type: 'checkbox', checked: Boolean(route[name]), onchange: event => go(withFilter({[name]: event.target.checked && 'true'})),
  }), label);
}
