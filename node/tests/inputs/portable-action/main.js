// Uses GitHub's toolkit for inputs, outputs and state, and reaches the node's build cache.
const core = require('@actions/core');

async function main() {
  if (core.getState('ran')) return;
  core.saveState('ran', 'yes');
  const url = `${process.env.TROUPE_BUILD_CACHE_URL}/entry`;
  await fetch(url, { method: 'PUT', body: core.getInput('word', { required: true }) });
  core.setOutput('answer', `${await (await fetch(url)).text()} on ${process.platform}`);
  core.exportVariable('LINES', 'one\ntwo');
}

main().catch((error) => core.setFailed(error));
