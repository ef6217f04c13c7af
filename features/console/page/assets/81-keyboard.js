// The keyboard shortcuts.

// turnPage presses a button of the focused table, or else of the first one that has pages.
function turnPage(target, name) {
  const selector = `.pager button[name="${name}"]`;
  const section = target.closest('section');
  const button = section?.querySelector(selector) ?? document.querySelector(selector);
  button?.click();
  // The focused row may have left the page.
  if (button && !section?.contains(document.activeElement)) button.closest('section').focus({preventScroll: true});
}

function onShortcut(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing) return;
  const {key, target} = event;
  if (target === byId('search') && key === 'Enter') {
    (document.querySelector('main article, main tbody tr')?.closest('section') ?? byId('main')).focus();
  } else if (target.matches('select, #grep')) {
    return;
  } else if (key === 'Escape') {
    if (route.q) searchFor('');
    if (target === byId('search')) byId('main').focus({preventScroll: true});
  } else if (target === byId('search')) {
    return;
  } else if (key === '/') {
    byId('search').focus();
    byId('search').select();
  } else if (MAIN_VIEWS[key - 1]) {
    go({view: MAIN_VIEWS[key - 1]});
  } else if (key === 'n' || key === 'p') {
    turnPage(target, key === 'n' ? 'Next' : 'Previous');
  } else {
    return;
  }
  event.preventDefault();
}
