// The start of the page.

const embedded = JSON.parse(byId('data').textContent);
report = embedded && prepare(embedded);

history.scrollRestoration = 'manual';
addEventListener('popstate', onNavigation);
document.addEventListener('keydown', onShortcut);
document.addEventListener('visibilitychange', () => {
  followRoute();
  render();
});

readRoute();
followRoute();
render();

// No answer prompts a render while a request hangs, so the clock has to.
if (!report) setInterval(() => currentState().stale && render(), SECOND / 2);
