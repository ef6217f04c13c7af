// page.go joins all scripts into one module, in the order of their names.
//
// Views describe elements, and patch changes the document only where it differs from the last description. An update
// therefore keeps the focus, the scroll position, the selection, open details and typed text.

const SVG_NAMESPACE = 'http://www.w3.org/2000/svg';
const byId = id => document.getElementById(id);

// An attribute "key" identifies an element among its siblings. Strings among the children become text, never markup.
const html = (tag, attributes, ...children) => ({tag, attributes, children});
const svg = (tag, attributes, ...children) => ({tag, attributes, children, namespace: SVG_NAMESPACE});

// printable shows control characters as escapes, so that a name cannot reorder or hide the text around it.
function printable(text) {
  return text.replace(/[\0-\x08\x0b-\x1f\x7f\u202a-\u202e\u2066-\u2069]/g, c => '\\u' + c.charCodeAt(0).toString(16).padStart(4, '0'));
}

// flatten identifies a child without a key by its position, in which omitted children count too.
function flatten(children, path = '', flat = new Map()) {
  children.forEach((child, i) => {
    if (Array.isArray(child)) return flatten(child, `${path}${i}.`, flat);
    if (!child) return;
    let id = `${child.tag} ${path}${child.attributes?.key === undefined ? i : `=${child.attributes.key}`}`;
    if (flat.has(id)) id += ` ${flat.size}`;
    flat.set(id, child);
  });
  return flat;
}

const renderedChildren = new WeakMap();
const renderedDescriptions = new WeakMap();

function patch(parent, ...children) {
  const wanted = flatten(children);
  const nodes = renderedChildren.get(parent) ?? new Map();
  renderedChildren.set(parent, nodes);
  for (const [id, node] of nodes) {
    if (wanted.has(id)) continue;
    node.remove();
    nodes.delete(id);
  }
  const ordered = [];
  for (const [id, child] of wanted) {
    if (!nodes.has(id)) nodes.set(id, createNode(child));
    ordered.push(nodes.get(id));
    updateNode(nodes.get(id), child);
  }
  arrange(parent, ordered);
}

function createNode({tag, namespace}) {
  if (!tag) return document.createTextNode('');
  return namespace ? document.createElementNS(namespace, tag) : document.createElement(tag);
}

// arrange moves the other nodes around one that has the focus or the selection, because a moved node loses both.
function arrange(parent, ordered) {
  let next = parent.firstChild;
  for (const node of ordered) {
    const inUse = () => node.contains(document.activeElement) || node.contains(getSelection().anchorNode);
    if (node === next || (node.parentNode && inUse())) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

function updateNode(node, description) {
  if (!description.tag) {
    const text = printable(String(description));
    if (node.data !== text) node.data = text;
    return;
  }
  if (renderedDescriptions.get(node) === description) return;
  const previous = renderedDescriptions.get(node)?.attributes ?? {};
  const {attributes} = description;
  renderedDescriptions.set(node, description);
  // The options of a select must exist before its value is set.
  patch(node, ...description.children);
  for (const name in {...previous, ...attributes}) {
    if (name !== 'key' && attributes[name] !== previous[name]) setAttribute(node, name, attributes[name]);
  }
}

function setAttribute(node, name, value) {
  if (name === 'style') {
    // The Content Security Policy forbids the attribute, but not the properties.
    for (const [property, setting] of Object.entries(value ?? {})) node.style.setProperty(property, setting);
  } else if (name.startsWith('on') || name === 'checked' || (name === 'value' && node.tagName !== 'OPTION')) {
    if (node[name] !== value) node[name] = value;
  } else if (value === undefined || value === false) {
    node.removeAttribute(name);
  } else {
    node.setAttribute(name, name === 'title' ? printable(value) : value);
  }
}
