// Sphinx fetches each page that a search finds, to show an excerpt. Browsers forbid that under file://, but they do load scripts there.
if (location.protocol === "file:" && location.pathname.endsWith("/search.html")) {
  const script = document.createElement("script");
  script.src = "_static/articles.js";
  const loaded = new Promise((resolve) => script.addEventListener("load", resolve));
  document.head.append(script);

  /** @type {(url: string) => Promise<Pick<Response, "text">>} */
  window.fetch = async (url) => {
    await loaded;
    return { text: async () => window.articles[url.replace(/^\.\//, "")] };
  };
}
