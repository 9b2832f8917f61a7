// Refreshes a live page every few seconds, and saves some clicks. The page works without this script.

const EVERY_MS = 3000;
const TIMEOUT_MS = 15000;
const ROW_BOXES = '.rows [type=checkbox]';

/** The page isn't changed before this time, so that a click lands on what it was aimed at. */
let frozenUntil = 0;

/** @param {number} ms */
function freeze(ms) {
  frozenUntil = Math.max(frozenUntil, performance.now() + ms);
}

/** @returns {Promise<void>} */
async function refresh() {
  const main = document.querySelector('main[data-live]');
  const stale = document.getElementById('stale');
  if (main === null || stale === null) return;
  const started = performance.now();
  try {
    if (document.hidden) return;
    const url = location.origin + location.pathname + location.search;
    const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    const fresh = new DOMParser().parseFromString(await response.text(), 'text/html').querySelector('main');
    // If the page's subject is gone, its buttons must go too.
    if (fresh === null || !(response.ok || response.status === 404)) throw new Error(String(response.status));
    stale.textContent = '';
    if (performance.now() < frozenUntil) return;
    const focused = document.activeElement;
    update(main, fresh);
    showSelection();
    if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
  } catch {
    stale.textContent ||= 'This page cannot be refreshed, so it may be out of date.';
  } finally {
    // A slow search is repeated less often, so that an open tab doesn't keep the database busy.
    setTimeout(refresh, Math.max(EVERY_MS, 4 * (performance.now() - started)));
  }
}

/**
 * Says which nodes of two versions of a page are the same thing. A row is known by what it is about, and a control by
 * what it does, so neither a tick nor the focus can move to another message or action.
 * @param {Node} node
 * @returns {string}
 */
function identity(node) {
  if (!(node instanceof Element)) return node.nodeName;
  const subject = node.matches('li, tr, tbody.plugin') ? node.querySelector('[type=checkbox], details[id], a[href]') : null;
  if (subject !== null) return `${node.tagName} ${identity(subject)}`;
  const attributes = ['id', 'name', 'href', 'action', 'formaction', node.matches('[type=checkbox]') ? 'value' : 'type'];
  return JSON.stringify([node.tagName, node.classList[0], ...attributes.map((name) => node.getAttribute(name))]);
}

/**
 * Makes `old` look like `fresh`. It keeps the nodes that are in both, and so their ticks, typed text and open folds.
 * @param {Node} old
 * @param {Node} fresh
 */
function update(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (!(old instanceof Element && fresh instanceof Element)) {
    old.nodeValue = fresh.nodeValue;
    return;
  }
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === 'open' || value === old.getAttribute(name)) continue;
    if (value === null) old.removeAttribute(name);
    else old.setAttribute(name, value);
  }
  const unmatched = Map.groupBy(old.childNodes, identity);
  const pairs = [...fresh.childNodes].map((child) => ({ child, match: unmatched.get(identity(child))?.shift() }));
  const gone = new Set([...unmatched.values()].flat());
  for (const node of gone) {
    // A ticked row stays, struck through, so that the selection doesn't change unnoticed.
    const ticked = node instanceof Element ? node.querySelectorAll(`${ROW_BOXES}:checked`) : [];
    if (node instanceof Element && ticked.length > 0) {
      for (const row of [node, ...node.querySelectorAll('.rows > li')]) row.classList.add('gone');
    } else {
      node.remove();
    }
  }
  let next = old.firstChild;
  for (const { child, match } of pairs) {
    while (next !== null && gone.has(next)) next = next.nextSibling;
    if (match === next) next = match.nextSibling;
    else old.insertBefore(match ?? child, next);
    if (match !== undefined) update(match, child);
  }
}

/** Shows the box that ticks all rows, and enables the buttons for the ticked ones. */
function showSelection() {
  const all = document.querySelector('[data-all]');
  if (!(all instanceof HTMLInputElement)) return;
  all.parentElement?.removeAttribute('hidden');
  all.checked = document.querySelector(`${ROW_BOXES}:not(:checked)`) === null;
  const isAnyTicked = document.querySelector(`${ROW_BOXES}:checked`) !== null;
  for (const button of document.querySelectorAll('.bar button')) button.toggleAttribute('disabled', !isAnyTicked);
}

setTimeout(refresh, EVERY_MS);

addEventListener('pointermove', ({ target }) => {
  if (target instanceof Element && target.closest('a, button, input')) freeze(1000);
});

// A refresh between two clicks would give the form a new nonce, and the second click would count.
addEventListener('submit', ({ submitter }) => {
  if (!submitter?.hidden) freeze(TIMEOUT_MS);
});

addEventListener('pageshow', () => {
  frozenUntil = 0;
  showSelection();
});

addEventListener('change', ({ target }) => {
  if (target instanceof HTMLInputElement && target.matches('[data-all]')) {
    for (const box of document.querySelectorAll('input')) if (box.matches(ROW_BOXES)) box.checked = target.checked;
  }
  showSelection();
});

addEventListener('keydown', (event) => {
  if (event.key !== '/' || event.ctrlKey || event.metaKey || document.activeElement?.matches('input, select, textarea')) return;
  event.preventDefault();
  document.getElementById('search')?.focus();
});
