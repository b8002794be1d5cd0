// Stands in for the parts of Node.js that the sandbox lacks: they import, and throw on use.

/** Bundlers and promises read these of any module. */
const PROBES = ['__esModule', 'then', 'toJSON'];

/**
 * Returns a function that throws, and whose properties are such functions.
 * @param {string} path
 * @returns {any}
 */
function unavailable(path) {
  function refuse() {
    throw new Error(`plugins cannot use ${path} of Node.js; see "Runtime" in the SDK's README`);
  }
  return new Proxy(refuse, { get: (target, key) => memberOf(target, key, path) });
}

/**
 * @param {any} target
 * @param {string | symbol} key
 * @param {string} path
 */
function memberOf(target, key, path) {
  if (key in target || typeof key === 'symbol' || PROBES.includes(key)) return target[key];
  return unavailable(`${path}.${key}`);
}

/**
 * Returns a module whose other members are unavailable. They are on its prototype, since esbuild
 * copies a module's own properties for an `import`.
 * @param {string} name
 * @param {object} members
 */
function moduleWith(name, members) {
  const others = new Proxy({}, { get: (target, key) => memberOf(target, key, name) });
  return Object.create(others, Object.getOwnPropertyDescriptors(members));
}

module.exports = { moduleWith, unavailable, WritableStream: unavailable('WritableStream') };
