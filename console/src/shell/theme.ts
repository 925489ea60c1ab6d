const KEY = "hqueue.theme";
const { dataset } = document.documentElement;

export function restoreTheme() {
  dataset.theme = localStorage.getItem(KEY) ?? "";
}

/** Switching back to the system's theme follows the system again. */
export function toggleTheme() {
  const opposite = matchMedia("(prefers-color-scheme: dark)").matches ? "light" : "dark";
  localStorage.setItem(KEY, dataset.theme === opposite ? "" : opposite);
  restoreTheme();
}
