// The search box, which filters the lists of the open view.

const searchTexts = new WeakMap();

// searchText has all texts of an item except its times, and the names of its flags, such as "cordoned".
function searchText(item) {
  if (!searchTexts.has(item)) {
    const words = Object.entries(item).map(([name, value]) => value === true ? name : typeof value === 'string' && !/^\d{4}-\d\d-\d\dT/.test(value) ? value : '');
    searchTexts.set(item, `${item.namespace && item.name ? `${item.namespace}/${item.name}` : ''} ${words.join(' ')}`.toLowerCase());
  }
  return searchTexts.get(item);
}

// matching returns the items that contain every word of the search. A word with a leading minus excludes items.
function matching(items = []) {
  const words = (route.q ?? '').toLowerCase().split(/\s+/).filter(word => word && word !== '-');
  return items.filter(item => words.every(word => word.startsWith('-') ? !searchText(item).includes(word.slice(1)) : searchText(item).includes(word)));
}

const emptyText = (all, noun) => all?.length ? `No ${noun} match.` : `There are no ${noun}.`;

// All keystrokes of one search are one step for Back.
const searchFor = text => go(withFilter({q: text}), {replace: Boolean(route.q && text)});

function searchBox() {
  return html('div', {role: 'search'}, html('input', {
    id: 'search', type: 'search', value: route.q ?? '', placeholder: 'Search  ( / )', 'aria-label': 'Search', 'aria-keyshortcuts': '/',
    autocomplete: 'off', spellcheck: 'false', oninput: event => searchFor(event.target.value),
  }));
}

// searchScope offers the same search in the other views. A report has their data, so it also counts their matches.
function searchScope(page) {
  const others = Object.entries(VIEWS).filter(([name, view]) => view.searched && name !== route.view);
  return route.q && html('p', {id: 'scope'}, muted('This page shows only what matches the search. Also search:'),
    others.map(([name, view]) => link({view: name, q: route.q}, view.title, page.static && ` (${formatCount(matching(view.searched(page)).length)})`)));
}
