// A table sorts its rows and shows one page of them. Its order and its page are part of the route.
//
// A column has a title, a width in percent and a sort value. It may have a cell, which is otherwise that value. It is
// first sorted downwards if it has "descending", and gets a line of its own on a narrow screen if it has "wide".

const PAGE_SIZE = 25;

const columnName = column => column.title.toLowerCase().replaceAll(' ', '-');
const compareValues = (a, b) => typeof a === 'string' ? collator.compare(a, b) : a - b;

function sortOrder({id, columns, sortBy}) {
  const chosen = route[`${id}.sort`] ?? '';
  const column = columns.find(candidate => columnName(candidate) === chosen.replace(/^-/, ''));
  if (column) return {column, descending: chosen.startsWith('-')};
  const fallback = columns.find(candidate => candidate.title === sortBy);
  return {column: fallback, descending: Boolean(fallback.descending)};
}

function sortedRows(spec) {
  const {column, descending} = sortOrder(spec);
  return spec.rows.toSorted((a, b) => (descending ? -1 : 1) * compareValues(column.value(a), column.value(b)));
}

function tableHeader(spec, column) {
  const order = sortOrder(spec);
  const active = column === order.column;
  const descending = active ? !order.descending : column.descending;
  return html('th', {scope: 'col', style: {width: `${column.width}%`}, 'aria-sort': active && (order.descending ? 'descending' : 'ascending')},
    html('button', {onclick: () => go(withFilter({[`${spec.id}.sort`]: (descending ? '-' : '') + columnName(column)}))}, column.title));
}

const turnTo = (id, number) => go({...route, [`${id}.page`]: number > 1 && String(number)});

function pager(id, number, last, position) {
  const targets = {First: 1, Previous: Math.max(1, number - 1), Next: Math.min(last, number + 1), Last: last};
  // A disabled button would lose the keyboard focus.
  return html('div', {class: 'pager'}, muted(position), Object.entries(targets).map(([name, target]) =>
    html('button', {name, 'aria-disabled': String(target === number), onclick: () => { if (target !== number) turnTo(id, target); }}, name)));
}

// table takes an id, a label, the columns, the title to sortBy, the rows, keyOf for a row's identity, and the text if empty.
function table(spec) {
  const {id, label, columns, keyOf, pageSize = PAGE_SIZE} = spec;
  if (!spec.rows.length) return note(spec.empty);
  const last = Math.ceil(spec.rows.length / pageSize);
  const number = Math.max(1, Math.min(last, Number.parseInt(route[`${id}.page`]) || 1));
  const start = (number - 1) * pageSize;
  const rows = sortedRows(spec).slice(start, start + pageSize);
  const cell = (row, column) => html('td', {'data-title': column.title, class: column.wide && 'wide'}, (column.cell ?? column.value)(row));
  return [
    html('table', {'aria-label': label},
      html('thead', {}, html('tr', {}, columns.map(column => tableHeader(spec, column)))),
      html('tbody', {}, rows.map(row => html('tr', {key: keyOf(row), tabindex: -1}, columns.map(column => cell(row, column)))))),
    last > 1 && pager(id, number, last, `${formatCount(start + 1)}–${formatCount(start + rows.length)} of ${formatCount(spec.rows.length)}`),
  ];
}

// focusNearestRow turns to the row with the smallest distance. The table must be in a panel with its id.
function focusNearestRow(spec, distance) {
  const {id, pageSize = PAGE_SIZE} = spec;
  const rows = sortedRows(spec);
  const index = rows.reduce((best, row, i) => distance(row) < distance(rows[best]) ? i : best, 0);
  turnTo(id, Math.floor(index / pageSize) + 1);
  byId(id).querySelectorAll('tbody tr')[index % pageSize]?.focus();
}

const textColumn = (title, width, field, cell) => ({title, width, value: row => row[field] ?? '', cell});
const stateColumn = width => ({title: 'State', width, value: row => levelRank(row.level), cell: row => badge(row.level, row.state)});

function numberColumn(title, width, field, format) {
  return {title, width, descending: true, value: row => row[field] ?? -1, cell: row => field in row ? format(row[field]) : unknownValue};
}

function usageColumn(title, width, field, format) {
  return {title, width, descending: true, value: row => percentOf(row[field]), cell: row => meter(row[field], format)};
}

function timeColumn(page, title, width, field) {
  return {title, width, descending: true, value: row => Date.parse(row[field]) || 0, cell: row => ago(page, row[field])};
}
