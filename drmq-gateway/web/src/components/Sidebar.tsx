// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { useFeed } from "../feed";
import { compact } from "../format";
import { useDenial, type Need } from "../permissions";
import { chooseTheme, initialTheme } from "../theme";
import { Account } from "./Account";
import { HEALTH } from "./HealthSummary";
import { Icon, type IconName } from "./Icon";

export const PAGES: { path: string; title: string; icon: IconName; key: string; needs?: Need[] }[] = [
  { path: "", title: "Overview", icon: "overview", key: "o" },
  { path: "jobs", title: "Jobs", icon: "jobs", key: "j" },
  { path: "cluster", title: "Cluster", icon: "cluster", key: "c" },
  { path: "topics", title: "Topics", icon: "topics", key: "t" },
  { path: "groups", title: "Groups", icon: "groups", key: "g" },
  { path: "schedules", title: "Schedules", icon: "clock", key: "s" },
  { path: "transactions", title: "Transactions", icon: "link", key: "x" },
  { path: "mirrors", title: "Mirrors", icon: "redo", key: "m" },
  { path: "cold", title: "Cold storage", icon: "inbox", key: "b", needs: ["monitor"] },
  { path: "access", title: "Access", icon: "lock", key: "a" },
];

const STATUS = { connecting: "Connecting", unreachable: "Cluster unreachable", disconnected: "Disconnected" };

export function Sidebar({ current }: { current: string }) {
  const { status, cluster } = useFeed();
  const denial = useDenial();
  const [theme, setTheme] = useState(initialTheme);
  const other = theme === "dark" ? "light" : "dark";
  const health = status === "live" && cluster ? HEALTH[cluster.health.state] : undefined;
  const counts: Record<string, number | undefined> = { cluster: cluster?.nodes.length, topics: cluster?.topics };

  return (
    <aside className="sidebar">
      <a className="brand" href="#/">
        <img src="dashboard/icon.svg" alt="" width={28} height={28} />
        DRMQ
      </a>
      <nav aria-label="Pages">
        {PAGES.filter((page) => !denial(...(page.needs ?? []))).map((page) => (
          <a key={page.path} href={`#/${page.path}`} aria-current={page.path === current ? "page" : undefined} title={`Shortcut: g, then ${page.key}`}>
            <Icon name={page.icon} />
            {page.title}
            {counts[page.path] !== undefined && <small aria-hidden="true">{compact(counts[page.path])}</small>}
          </a>
        ))}
      </nav>
      <Account />
      <footer>
        <div className={`connection ${health?.tone ?? (status === "connecting" ? "neutral" : "bad")}`}>
          <span className="dot" />
          <div>
            <strong>{status === "live" ? health?.title : STATUS[status]}</strong>
            {cluster && <small title={cluster.cluster_id}>Cluster {cluster.cluster_id.slice(0, 8)}</small>}
          </div>
        </div>
        <button
          className="button quiet"
          aria-label={`Switch to the ${other} theme`}
          title={`Switch to the ${other} theme`}
          onClick={() => {
            chooseTheme(other);
            setTheme(other);
          }}
        >
          <Icon name={other === "dark" ? "moon" : "sun"} />
        </button>
      </footer>
    </aside>
  );
}
