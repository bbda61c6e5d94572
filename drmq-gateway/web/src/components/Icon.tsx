// SPDX-License-Identifier: Apache-2.0
const PATHS = {
  overview: "M3 13h4l3-8 4 14 3-6h4",
  jobs: "m3 6 2 2 3-4M3 13l2 2 3-4M12 6h9M12 13h9M12 20h9M4 20h3",
  cluster: "M12 3a2.5 2.5 0 1 0 .01 0M5 16a2.5 2.5 0 1 0 .01 0M19 16a2.5 2.5 0 1 0 .01 0M10.7 8 6.3 16M13.3 8l4.4 8M8 18.5h8",
  topics: "m12 3 9 5-9 5-9-5zM3 12.5l9 5 9-5M3 17l9 5 9-5",
  groups: "M9 4a3.5 3.5 0 1 0 .01 0M2.5 20a6.5 6 0 0 1 13 0M16 4.3a3.5 3.5 0 0 1 0 6.4M18 14.5a6 6 0 0 1 3.5 5.5",
  check: "m5 12.5 4.5 4.5L19 7.5",
  warning: "M12 3.5 2.5 20h19zM12 10v4.5M12 17.2v.1",
  cross: "M6 6l12 12M18 6 6 18",
  search: "M10.5 4a6.5 6.5 0 1 0 .01 0M15.5 15.5 21 21",
  plus: "M12 5v14M5 12h14",
  send: "M21 3 3 10.5l7 3.5 3.5 7zM10 14 21 3",
  trash: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13",
  pause: "M8 5v14M16 5v14",
  play: "M7 4.5v15l12-7.5z",
  redo: "M20 5v5h-5M19.5 10A8 8 0 1 0 20 14",
  sun: "M12 8a4 4 0 1 0 .01 0M12 2v2M12 20v2M2 12h2M20 12h2M5 5l1.4 1.4M17.6 17.6 19 19M5 19l1.4-1.4M17.6 6.4 19 5",
  moon: "M20 14.5A8.5 8.5 0 0 1 9.5 4 8.5 8.5 0 1 0 20 14.5",
  crown: "M4 18 3 7l5.5 4L12 5l3.5 6L21 7l-1 11z",
  inbox: "M3 13l3-8h12l3 8v6H3zM3 13h5l1.5 3h5l1.5-3h5",
  clock: "M12 3a9 9 0 1 0 .01 0M12 7v5l3.5 2",
  link: "M4 8h15l-4-4M20 16H5l4 4",
  lock: "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3",
  right: "m9 5 7 7-7 7",
  left: "m15 5-7 7 7 7",
};

export type IconName = keyof typeof PATHS;
export const CROWN = PATHS.crown;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg className="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
