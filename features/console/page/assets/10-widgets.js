// Formatting, elements and tables. page.go joins this file, charts.js and page.js into one module.

const byId = id => document.getElementById(id);
const formatCount = n => n.toLocaleString('en-US');
const plural = (n, noun) => `${formatCount(n)} ${noun}${n === 1 ? '' : 's'}`;
const round = n => Number(n.toPrecision(n < 1000 ? 3 : 4));
const formatMillis = ms => ms < 1000 ? `${round(ms)} ms` : `${round(ms / 1000)} s`;
const collator = new Intl.Collator('en', {numeric: true});

function formatBytes(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(bytes, 1)) / 10));
  return `${round(bytes / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

function formatTime(time) {
  const date = new Date(time);
  const offset = byId('zone').value === 'local' ? date.getTimezoneOffset() * 60000 : 0;
  return new Date(date - offset).toISOString().slice(0, 19).replace('T', ' ');
}

// printable shows control characters as escapes, so that a name cannot reorder or hide the text around it.
function printable(text) {
  return text.replace(/[\0-\x08\x0b-\x1f\x7f\u202a-\u202e\u2066-\u2069]/g, c => '\\u' + c.charCodeAt(0).toString(16).padStart(4, '0'));
}

// populate sets attributes, event handlers and styles, and appends children. Strings become text nodes.
function populate(node, {style = {}, ...attributes}, children) {
  for (const [name, value] of Object.entries(style)) node.style.setProperty(name, value);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') node[name] = value;
    else node.setAttribute(name, value);
  }
  node.append(...children.flat(Infinity).filter(Boolean).map(child => typeof child === 'string' ? printable(child) : child));
  return node;
}

const html = (tag, attributes, ...children) => populate(document.createElement(tag), attributes, children);
const svg = (tag, attributes, ...children) => populate(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);
const muted = text => html('span', {class: 'muted'}, text);
const badge = (level, text) => html('span', {class: `badge ${level}`}, text);

function setChildren(node, ...children) {
  node.replaceChildren();
  populate(node, {}, children);
}

// Table sorts its rows and renders one page of them. A column has a title, a width in percent, a sort key and a cell.
class Table {
  rows = [];
  page = 0;

  constructor(container, {label, columns, pageSize, sortBy}) {
    Object.assign(this, {columns, pageSize});
    this.headers = columns.map(column => html('th', {scope: 'col', style: {width: `${column.width}%`}},
      html('button', {onclick: () => this.sort(column, column === this.sortColumn ? !this.descending : column.descending)}, column.title)));
    this.body = html('tbody', {});
    this.position = html('span', {class: 'muted', role: 'status'});
    this.buttons = Object.entries({First: -Infinity, Previous: -1, Next: 1, Last: Infinity})
      .map(([name, step]) => html('button', {'data-step': step, onclick: () => this.turnPage(step)}, name));
    this.pager = html('div', {class: 'pager'}, this.position, this.buttons);
    const table = html('table', {'aria-label': label}, html('thead', {}, html('tr', {}, this.headers)), this.body);
    container.append(html('div', {class: 'scroll'}, table), this.pager);
    this.sort(columns[sortBy], columns[sortBy].descending);
  }

  setRows(rows, emptyText) {
    Object.assign(this, {rows, emptyText});
    this.sort(this.sortColumn, this.descending);
  }

  sort(sortColumn, descending) {
    Object.assign(this, {sortColumn, descending, page: 0});
    const compare = (a, b) => typeof a === 'string' ? collator.compare(a, b) : a - b;
    this.rows.sort((a, b) => (descending ? -1 : 1) * compare(sortColumn.key(a), sortColumn.key(b)));
    const order = descending ? 'descending' : 'ascending';
    this.headers.forEach((header, i) => header.setAttribute('aria-sort', this.columns[i] === sortColumn ? order : 'none'));
    this.turnPage(0);
  }

  turnPage(step) {
    const lastPage = Math.max(0, Math.ceil(this.rows.length / this.pageSize) - 1);
    this.page = Math.max(0, Math.min(lastPage, this.page + step));
    const start = this.page * this.pageSize;
    const rows = this.rows.slice(start, start + this.pageSize);
    const hadFocus = this.body.contains(document.activeElement);
    setChildren(this.body, rows.map(row => html('tr', {tabindex: -1}, this.columns.map(column => html('td', {}, (column.cell ?? column.key)(row))))));
    if (hadFocus) this.body.firstChild?.focus();
    setChildren(this.position, rows.length ? `${formatCount(start + 1)}–${formatCount(start + rows.length)} of ${formatCount(this.rows.length)}` : this.emptyText);
    this.pager.hidden = lastPage === 0 && rows.length > 0;
    for (const button of this.buttons) {
      button.hidden = lastPage === 0;
      // A disabled button would lose the keyboard focus.
      button.setAttribute('aria-disabled', this.page === (button.dataset.step < 0 ? 0 : lastPage));
    }
  }

  // focusNearest turns to the row with the smallest distance.
  focusNearest(distance) {
    const index = this.rows.reduce((best, row, i) => distance(row) < distance(this.rows[best]) ? i : best, 0);
    this.turnPage(Math.floor(index / this.pageSize) - this.page);
    this.body.children[index % this.pageSize]?.focus();
  }
}
