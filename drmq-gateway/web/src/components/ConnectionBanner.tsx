// SPDX-License-Identifier: Apache-2.0
import { useFeed } from "../feed";
import { clock } from "../format";
import { Icon } from "./Icon";

export function ConnectionBanner() {
  const { status, error, cluster } = useFeed();

  if (status === "live" || status === "connecting") return null;
  return (
    <div className="banner bad" role="alert">
      <Icon name="warning" />
      <div>
        <strong>{status === "disconnected" ? "The connection to the gateway is lost." : "The gateway cannot reach any node."}</strong>{" "}
        Retrying. {cluster && `The figures below are from ${clock(cluster.time_ms)}.`}
        {status === "unreachable" && error && <small>{error}</small>}
      </div>
    </div>
  );
}
