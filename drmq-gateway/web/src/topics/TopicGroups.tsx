// SPDX-License-Identifier: Apache-2.0
import { listGroups } from "../api";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Notice } from "../components/Notice";
import { GroupTable } from "../groups/GroupTable";
import { PartialNotice } from "../groups/PartialNotice";
import { usePoll } from "../hooks";
import { useSeesAll } from "../permissions";

export function TopicGroups({ topic }: { topic: string }) {
  const { data, error } = usePoll(listGroups, 2000);
  const seesAll = useSeesAll("group");

  return (
    <Card title="Consumer groups" hint={seesAll ? undefined : "Only those that you may see"}>
      <Notice>{error}</Notice>
      <PartialNotice shards={data?.unavailable_shards} />
      <GroupTable
        rows={data?.groups.filter((row) => row.topic === topic) ?? []}
        empty={data?.unavailable_shards.length === 0 && <Empty icon="groups" title={seesAll ? "No group reads this topic" : "None of the groups that you may see reads this topic"} command={seesAll ? `drmq-recv ${topic} -g workers` : undefined} />}
      />
    </Card>
  );
}
