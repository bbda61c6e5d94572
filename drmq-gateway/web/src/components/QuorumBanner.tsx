// SPDX-License-Identifier: Apache-2.0
import { useFeed } from "../feed";
import { link } from "../hooks";
import { Notice } from "./Notice";

/** Explains why a page keeps loading. */
export function QuorumBanner() {
  const { cluster, status } = useFeed();
  if (status !== "live" || cluster?.health.state !== "no-quorum") return null;
  return (
    <Notice tone="warn">
      {cluster.health.text} This page may not load until the quorum is back. <a href={link("cluster")}>Show the cluster</a>
    </Notice>
  );
}
