// SPDX-License-Identifier: Apache-2.0
import { getUsage, type Usage } from "../api";
import { bytes, duration } from "../format";
import { link, useQuery } from "../hooks";
import { useDenial } from "../permissions";

function describeLimits({ cleanup, retention_ms, retention_bytes }: Usage) {
  const limits = [retention_ms && `after ${duration(retention_ms)}`, retention_bytes && `beyond ${bytes(retention_bytes)} per partition`, cleanup === "compact" && "when a newer one has their key"].filter(Boolean);
  return limits.length > 0 ? `deletes messages ${limits.join(", or ")}` : undefined;
}

/** Says why a job's message is no longer stored, and how to keep those of later jobs. */
export function GoneArguments({ topic, state }: { topic: string; state: string | undefined }) {
  const { data: usage } = useQuery(getUsage, topic, Infinity);
  const mayChange = !useDenial()(["manage", "topic", topic]);
  const settings = mayChange ? <a href={link("topics", topic, "settings")}>its settings</a> : "its settings, which an administrator can change";
  const limits = usage && describeLimits(usage);

  function explain() {
    if (state === "expired") return <p>Its time to live has ended, which deletes the message. Send jobs with a longer one to keep them.</p>;
    if (usage?.cleanup === "acked") {
      return (
        <>
          <p>{topic} deletes a job once every group has finished it. To keep the arguments of later jobs, choose &quot;Delete by age and size&quot; and a maximum age in {settings}. That age also deletes jobs that have not run.</p>
          <code>drmqctl topics alter {topic} --cleanup delete --retention 7d</code>
        </>
      );
    }
    return usage && <p>{limits ? <>{topic} {limits}. To keep the arguments of later jobs for longer, see {settings}.</> : `${topic} has no limit of its own now. It was purged or had a limit earlier, or a limit of the node has deleted the message.`}</p>;
  }

  return (
    <div className="card-body muted">
      <p>The job&apos;s message is no longer stored.</p>
      {explain()}
    </div>
  );
}
