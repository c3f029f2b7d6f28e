// Posts a body repeatedly, each time after the previous answer: `client.mjs URL TOKEN BODY COUNT`.

const [url, token, body, count] = process.argv.slice(2);
/** @type {Record<string, string>} */
const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };

for (let sent = 0; sent < Number(count); sent++) {
  const response = await fetch(url, { method: "POST", headers, body, signal: AbortSignal.timeout(60_000) });
  const text = await response.text();
  if (!response.ok) throw new Error(`${response.status}: ${text}`);
}
