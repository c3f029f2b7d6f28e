// A piece of the page as data, and the least change that makes the page look
// like it: what has the focus keeps it, what is selected stays selected.

const SVG = 'http://www.w3.org/2000/svg';

const flat = (children) =>
  children.flat(Infinity).filter((child) => child !== null && child !== undefined && typeof child !== 'boolean');

// An element: its name, its properties, what it holds.
export const h = (tag, props, ...children) => ({ tag, props: props ?? {}, children: flat(children) });

function make(parent, wanted) {
  if (wanted.tag === undefined) return document.createTextNode(wanted);
  const space = wanted.tag === 'svg' ? SVG : parent.namespaceURI;
  const node = document.createElementNS(space, wanted.tag);
  node.key = wanted.props.key;
  node.was = {};
  return node;
}

function set(node, name, value) {
  if (name === 'key') return;
  if (name.startsWith('on')) node[name] = value ?? null;
  else if (name === 'style') {
    // One by one: the page's policy allows no style attribute.
    for (const [property, text] of Object.entries(value ?? {})) node.style.setProperty(property, text);
  } else if (name === 'value' || name === 'checked' || name === 'selected') {
    if (node !== document.activeElement) node[name] = value;
  } else if (value === undefined || value === null || value === false) node.removeAttribute(name);
  else node.setAttribute(name, value === true ? '' : value);
}

function update(node, wanted) {
  if (wanted.tag === undefined) {
    if (node.data !== String(wanted)) node.data = wanted;
    return;
  }
  for (const name of Object.keys(node.was)) if (!(name in wanted.props)) set(node, name, undefined);
  for (const [name, value] of Object.entries(wanted.props)) {
    if (node.was[name] !== value) set(node, name, value);
  }
  node.was = wanted.props;
  draw(node, wanted.children);
}

const fits = (node, wanted) =>
  wanted.tag === undefined ? node.nodeType === 3 : node.localName === wanted.tag && node.key === wanted.props.key;

// Make what `parent` holds look like this.
export function draw(parent, wanted) {
  const children = flat([wanted]);
  const keys = new Set(children.map((child) => child.props?.key).filter((key) => key !== undefined));
  const keyed = new Map();
  for (const node of [...parent.childNodes]) {
    if (node.key === undefined) continue;
    if (keys.has(node.key)) keyed.set(node.key, node);
    else node.remove();
  }
  let at = parent.firstChild;
  for (const child of children) {
    const known = keyed.get(child.props?.key);
    let node = known && fits(known, child) ? known : at && fits(at, child) ? at : make(parent, child);
    if (node !== at && node.contains(document.activeElement)) {
      // Moving an element takes its focus away, so move those before it instead.
      const skipped = [];
      for (; at && at !== node; at = at.nextSibling) skipped.push(at);
      node.after(...skipped);
    }
    if (node === at) at = at.nextSibling;
    else parent.insertBefore(node, at);
    update(node, child);
  }
  while (at) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
}
