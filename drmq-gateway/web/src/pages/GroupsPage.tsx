// SPDX-License-Identifier: Apache-2.0
import { useMemo } from "react";
import { listGroups } from "../api";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Notice } from "../components/Notice";
import { PageHeader } from "../components/PageHeader";
import { SearchField } from "../components/SearchField";
import { plural } from "../format";
import { GroupTable } from "../groups/GroupTable";
import { PartialNotice } from "../groups/PartialNotice";
import { useParameter, usePoll } from "../hooks";
import { useSeesAll } from "../permissions";

export function GroupsPage() {
  const { data, error } = usePoll(listGroups, 2000);
  const seesAll = useSeesAll("group", "topic");
  const [search, setSearch] = useParameter("filter");
  const rows = useMemo(() => (data?.groups ?? []).filter((row) => `${row.group} ${row.topic}`.toLowerCase().includes(search.toLowerCase())), [data, search]);

  function empty() {
    if (!data) return <Empty icon="clock" title={error ? "The groups are not available" : "Loading"} />;
    if (data.unavailable_shards.length > 0) return <Empty icon="clock" title="No group was found on the available shards" />;
    if (search) return <Empty icon="search" title="No group matches" />;
    if (!seesAll) return <Empty icon="groups" title="There is no group that you may see" />;
    return (
      <Empty icon="groups" title="No consumer groups yet" command="drmq-recv jobs -g workers">
        A group appears when its first member joins or commits an offset.
      </Empty>
    );
  }

  return (
    <>
      <PageHeader title="Groups">
        <SearchField label="Filter groups" value={search} onChange={setSearch} />
      </PageHeader>
      <Notice>{error}</Notice>
      <PartialNotice shards={data?.unavailable_shards} />
      <Card title="Consumer groups" hint={data && plural(new Set(rows.map((row) => row.group)).size, "group") + (seesAll ? "" : " that you may see")}>
        <GroupTable rows={rows} empty={empty()} isTall />
      </Card>
    </>
  );
}
