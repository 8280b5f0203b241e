// Runs first in each HTML file of an artifact. In its sandbox, storage and cookies throw errors, which would stop the
// scripts of reports such as coverage.py's. These stand-ins start empty, and last as long as the document.

for (const name of ["localStorage", "sessionStorage"]) {
  /** @type {Record<string, string>} */
  const items = Object.create({
    /** @type {Storage["getItem"]} */
    getItem: (key) => (Object.hasOwn(items, key) ? items[key] : null),
    /** @type {Storage["setItem"]} */
    setItem(key, value) {
      items[key] = String(value);
    },
    /** @type {Storage["removeItem"]} */
    removeItem(key) {
      delete items[key];
    },
    clear() {
      for (const key of Object.keys(items)) delete items[key];
    },
    /** @type {Storage["key"]} */
    key: (index) => Object.keys(items)[index] ?? null,
    get length() {
      return Object.keys(items).length;
    },
  });
  Object.defineProperty(window, name, { value: items, configurable: true });
}
Object.defineProperty(document, "cookie", { get: () => "", set() {}, configurable: true });
