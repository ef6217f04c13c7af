// Warnings, and what a page lacks.

const SEVERITIES = [['critical', 'Critical'], ['warning', 'Warning'], ['info', 'Advice']];
const VISIBLE_WARNINGS = 3;

const severityOf = warning => SEVERITIES.find(([level]) => level === warning.severity) ?? SEVERITIES[1];
const allWarnings = page => page.summary?.warnings?.flatMap(group => group.items) ?? [];
const nextStep = text => text && html('p', {class: 'step'}, html('strong', {}, 'Next step: '), withCode(text));

// subjectLink leads to the workload that a subject such as "Deployment shop/web" names.
function subjectLink({subject = ''}) {
  const [, word, namespace, name] = subject.match(/^(\w+) ([a-z0-9-]+)\/([a-z0-9.-]+)$/) ?? [];
  const kind = WORKLOAD_KINDS.find(known => known.toLowerCase() === word?.toLowerCase());
  return kind && [muted(' · '), link(workloadRoute({namespace, kind, name}), `Open ${name}`)];
}

function warningLine(page, warning) {
  return html('p', {}, warning.host && [hostLink(page, warning.host), ': '], withCode(warning.message),
    warning.since && muted(' · began ', ago(page, warning.since)), subjectLink(warning));
}

// warningCard shows warnings that have the same code and severity. Of the total, unlisted are not in the page's data.
function warningCard(page, items, total = items.length, unlisted = 0) {
  const [first] = items;
  const [level, label] = severityOf(first);
  const sameStep = items.every(warning => warning.nextStep === first.nextStep);
  const line = warning => html('div', {key: `${warning.host} ${warning.subject}`}, warningLine(page, warning), !sameStep && nextStep(warning.nextStep));
  const rest = items.slice(VISIBLE_WARNINGS);
  return html('article', {key: `${first.code} ${level}`, class: `notice ${level}`},
    html('h3', {}, badge(level, label), html('span', {}, first.title), total > 1 && muted(`× ${formatCount(total)}`), html('code', {class: 'muted'}, first.code)),
    items.slice(0, VISIBLE_WARNINGS).map(line),
    rest.length > 0 && html('details', {}, html('summary', {}, `${rest.length} more`), rest.map(line)),
    unlisted > 0 && html('p', {class: 'muted'}, `Another ${formatCount(unlisted)} are not listed. `, first.host && page.site && link({view: 'hosts', q: first.code}, 'Show all affected hosts')),
    sameStep && nextStep(first.nextStep));
}

// warningsPanel does not repeat a warning that is shown above it, except as the result of a filter.
function warningsPanel(page, shown) {
  const all = page.summary?.warnings ?? [];
  const isShown = ({total, items: [only]}) => shown && total === 1 && only.code === shown.code && only.severity === shown.severity;
  const groups = route.q || route.severity ? all : all.filter(group => !isShown(group));
  const cards = groups.flatMap(group => {
    const items = matching(group.items).filter(warning => passes('severity', warning.severity));
    return items.length ? [warningCard(page, items, group.total, group.total - group.items.length)] : [];
  });
  return groups.length > 0 && panel('warnings', groups.length < all.length ? 'Other warnings' : 'Warnings', filterSelect('severity', 'Severity', [['', 'All'], ...SEVERITIES]), cards.length ? cards : note('No warnings match.'));
}

function gapsNotice(page) {
  return page.gaps?.length > 0 && html('section', {id: 'gaps', class: 'panel notice unknown', 'aria-label': 'Missing data'},
    html('p', {}, badge('unknown', page.static ? 'Missing from this report' : 'Some data is missing')), bullets(page.gaps));
}

function deniedNotice(page) {
  return page.denied?.length > 0 && html('section', {id: 'denied', class: 'panel notice info', 'aria-label': 'Missing rights'},
    page.denied.map(({what, ask}) => html('p', {}, html('strong', {}, `You cannot see ${what}.`), ' ', withCode(ask))));
}
