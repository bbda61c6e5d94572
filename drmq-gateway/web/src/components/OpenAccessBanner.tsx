// SPDX-License-Identifier: Apache-2.0
import { useSession } from "../session";
import { Notice } from "./Notice";

export const isLoopback = () => /^(localhost|127(\.\d+){3}|\[::1\])$/.test(location.hostname);

/** A gateway on the network also opens a node that listens only on loopback. */
export function OpenAccessBanner() {
  const { session } = useSession();

  if (!session || session.anonymous === "none" || (!session.open && isLoopback())) return null;
  return (
    <Notice tone="warn">
      <strong>
        Anyone who can reach this cluster over the network can {session.anonymous === "admin" ? "administer it" : "read and write all topics"} without a login.
      </strong>{" "}
      Add users with <code>drmqctl users add</code>, then run <code>drmqctl config set auth.anonymous none</code>.
    </Notice>
  );
}
