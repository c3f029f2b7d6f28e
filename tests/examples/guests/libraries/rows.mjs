// Runs the JavaScript column of `table.toml`. As a program, it uses the real `fetch`.

const helpers = {
  /** @param {Promise<unknown>} promise */
  failure: (promise) => promise.then(() => Promise.reject(new Error('it succeeded')), (error) => error.name),
  /** @param {Parameters<typeof fetch>} args */
  async seen(...args) {
    const response = await fetch(...args);
    const { status, statusText, ok, url, redirected, type, headers, body } = response;
    return [status, statusText, ok, url, redirected, type, [...headers], body === null, await response.text(), response.bodyUsed];
  },
  /** @param {Parameters<typeof fetch>} args */
  text: async (...args) => (await fetch(...args)).text(),
};

/** @param {string} origin @param {(name: string) => string} secret */
export async function results(origin, secret) {
  const { origins, rows } = await (await fetch(`${origin}/table/js`)).json();
  const names = { ...origins, ...helpers, secret };
  for (const row of rows) {
    row.warnings = [];
    console.warn = (text) => row.warnings.push(text);
    const run = new Function(...Object.keys(names), `return (async () => ${row.run})()`);
    row.result = await run(...Object.values(names)).catch((cause) => {
      row.crash = `${cause}\n${cause.stack}`;
    });
  }
  return JSON.stringify(rows);
}

if (globalThis.process) results(process.argv[2], () => process.argv[3]).then(console.log);
