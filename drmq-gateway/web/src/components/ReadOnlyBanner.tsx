// SPDX-License-Identifier: Apache-2.0
import { useFeed } from "../feed";
import { useSession } from "../session";
import { Notice } from "./Notice";

export function ReadOnlyBanner() {
  const { session } = useSession();
  const { cluster } = useFeed();

  if (!session?.read_only) return null;
  return (
    <Notice tone="warn">
      <strong>This session is read-only</strong>, because it began while the cluster had no quorum.{" "}
      {cluster?.shards[0]?.leader && (
        <>
          The quorum is back: <a href="#/login">log in again</a> to make changes.
        </>
      )}
    </Notice>
  );
}
