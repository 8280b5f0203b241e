// Hashes the chosen file in the browser, so that it is not uploaded.

const chooser = /** @type {HTMLInputElement} */ (document.querySelector("#file"));
const field = /** @type {HTMLInputElement} */ (document.querySelector("[name=sha256]"));

// Browsers offer SHA-256 only over HTTPS and on localhost.
chooser.disabled = !isSecureContext;

chooser.addEventListener("change", async () => {
  const file = chooser.files?.[0];
  if (!file) return;
  try {
    const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", await file.arrayBuffer()));
    field.value = Array.from(digest, (byte) => byte.toString(16).padStart(2, "0")).join("");
    field.form?.submit();
  } catch {
    document.querySelector("#hint")?.replaceChildren("Cannot read this file in the browser. Paste the output of sha256sum instead.");
  }
});
