// Starts the Chromium that the test names.

/** @type {import('playwright-core')} */
const { chromium } = await import(String(process.env.PLAYWRIGHT));

export const launch = () => chromium.launch({
  executablePath: process.env.CHROMIUM,
  args: ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync'],
});
