const PATHS = {
  logo: "M5 6v12M11 6v12M5 12h15m-4-4 4 4-4 4",
  overview: "M3 13h4l3-8 4 14 3-6h4",
  queues: "M4 6h16M4 12h16M4 18h10",
  subscribers: "M3 12h18M8 12l5-7h8M8 12l5 7h8",
  brokers: "M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01",
  search: "M4 10.5a6.5 6.5 0 1 0 13 0 6.5 6.5 0 1 0-13 0M15.5 15.5 20 20",
  theme: "M20 14A8 8 0 1 1 10 4a7 7 0 0 0 10 10",
  exit: "M10 4H5v16h5M10 12h10m-4-4 4 4-4 4",
  check: "m5 13 4 4L19 7",
  alert: "M12 4 3 20h18zM12 10v4M12 17h.01",
  chevron: "m9 6 6 6-6 6",
  plus: "M12 5v14M5 12h14",
  play: "M7 5v14l12-7z",
  pause: "M8 5v14M16 5v14",
  lock: "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3",
  tray: "m3 13 3-8h12l3 8v6H3zh5l2 3h4l2-3h5",
};

export type IconName = keyof typeof PATHS;

export const Icon = ({ name }: { name: IconName }) => (
  <svg class={`icon icon-${name}`} viewBox="0 0 24 24" aria-hidden="true">
    <path d={PATHS[name]} />
  </svg>
);
