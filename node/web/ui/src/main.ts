// The bundle is both the page and the worker that searches logs, since the page's policy allows no worker from a blob.
void (typeof document === "undefined" ? import("./logs/worker") : import("./start"));

export {};
