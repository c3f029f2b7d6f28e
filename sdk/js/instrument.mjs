// Passes a bundle's async functions and `await`s to the hooks of `background/promises.js`.
//
// Every line keeps its number. Having the bundler lower them instead would forbid a top-level `await`.

import { realpathSync } from 'node:fs';
import { createRequire, findPackageJSON } from 'node:module';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';

/** @typedef {{type: string, start: number, end: number} & Record<string, any>} Node An ESTree node. */
/** @typedef {{at: number, text: string, end?: number}} Edit Inserts text, or replaces up to `end`. */

/** The global that `prelude.js` defines. */
const HOOKS = 'aedileAsync';

/** The compiler's own parser. */
function parser() {
  const compiler = findPackageJSON('@bytecodealliance/componentize-js', pathToFileURL(resolve('package.json')));
  return createRequire(realpathSync(String(compiler)))('oxc-parser');
}

/** @param {Node | undefined} node */
const isAsync = (node) => Boolean(node?.async && !node.generator);

/** @param {Node} node */
const isMethod = (node) => node.type === 'MethodDefinition' || node.method === true;

/** @type {(node: Node, before: string, after: string) => Edit[]} */
const enclose = ({ start, end }, before, after) => [{ at: start, text: before }, { at: end, text: after }];

/** Declarations are hoisted, so they are wrapped before the first statement. @param {Node[]} statements */
function wrapDeclarations(statements) {
  const declared = statements.filter((statement) => statement.type === 'FunctionDeclaration' && isAsync(statement));
  const first = statements.find((statement) => statement.directive === undefined);
  if (!first || declared.length === 0) return [];
  return [{ at: first.start, text: declared.map(({ id }) => `${id.name} = ${HOOKS}.wrap(${id.name}); `).join('') }];
}

/** @param {Node} node @param {Node} parent */
function wrapExpression(node, parent) {
  // As a declaration, it also calls itself through the wrapper.
  if (node.id) return enclose(node, `(() => { ${node.id.name} = ${HOOKS}.wrap(${node.id.name}); return ${node.id.name}; `, ' })()');
  const target = parent.id ?? parent.left ?? (parent.computed ? undefined : parent.key);
  return enclose(node, `${HOOKS}.wrap(`, `, ${JSON.stringify(target?.name ?? '')})`);
}

/** A private method cannot be replaced, so it calls an arrow function. @param {Node} method */
function wrapPrivateMethod({ start, key, value, static: isStatic }) {
  return [
    { at: start, end: key.start, text: isStatic ? 'static ' : '' },
    { at: value.start, text: `() { return ${HOOKS}.watch((async ` },
    { at: value.body.start, text: '=> ' },
    { at: value.end, text: ')(...arguments)); }' },
  ];
}

/** @param {Node} node @param {Node} parent @returns {Edit[]} */
function editsOf(node, parent) {
  /** @param {Node} member */
  const isAsyncMethod = (member) => isMethod(member) && isAsync(member.value);
  switch (node.type) {
    case 'Program':
    case 'BlockStatement':
    case 'StaticBlock':
      return wrapDeclarations(node.body);
    case 'SwitchCase':
      return wrapDeclarations(node.consequent);
    case 'ArrowFunctionExpression':
    case 'FunctionExpression':
      return isAsync(node) && !(isMethod(parent) && parent.value === node) ? wrapExpression(node, parent) : [];
    case 'ObjectExpression':
      return node.properties.some(isAsyncMethod) ? enclose(node, `${HOOKS}.wrapMethods(`, ')') : [];
    case 'ClassBody':
      if (!node.body.some(isAsyncMethod)) return [];
      return [{ at: node.start + 1, text: `static { ${HOOKS}.wrapMethods(this); ${HOOKS}.wrapMethods(this.prototype); }` }];
    case 'MethodDefinition':
      return isAsyncMethod(node) && node.key.type === 'PrivateIdentifier' ? wrapPrivateMethod(node) : [];
    case 'AwaitExpression':
      return enclose(node.argument, ` ${HOOKS}.awaited(`, ')');
    default:
      return [];
  }
}

/**
 * Collects edits so that, at the same position, an outer node opens first and closes last.
 * @param {Node} node
 * @param {Node} parent
 * @param {Edit[]} edits
 */
function collect(node, parent, edits) {
  const own = editsOf(node, parent);
  edits.push(...own.filter(({ at }) => at < node.end));
  for (const child of Object.values(node).flat()) {
    if (typeof child?.type === 'string') collect(child, node, edits);
  }
  edits.push(...own.filter(({ at }) => at >= node.end));
}

/** @param {string} code The bundler's output. */
export function instrument(code) {
  const { program, errors } = parser().parseSync('bundle.js', code, { sourceType: 'module', preserveParens: true });
  if (errors.length > 0) throw new Error(`the bundle cannot be parsed: ${errors[0].message}`);
  /** @type {Edit[]} */
  const edits = [];
  collect(program, program, edits);
  let [result, position] = ['', 0];
  for (const { at, text, end = at } of edits.sort((one, other) => one.at - other.at)) {
    result += code.slice(position, at) + text;
    position = end;
  }
  return result + code.slice(position);
}
