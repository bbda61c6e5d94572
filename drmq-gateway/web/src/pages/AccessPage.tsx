// SPDX-License-Identifier: Apache-2.0
import { Acls } from "../access/Acls";
import { Connections } from "../access/Connections";
import { Rules } from "../access/Rules";
import { Tokens } from "../access/Tokens";
import { Users } from "../access/Users";
import { PageHeader } from "../components/PageHeader";
import { Tabs } from "../components/Tabs";
import { link } from "../hooks";
import { useDenial } from "../permissions";

const TABS = [
  ["users", "Users"],
  ["rules", "Rules"],
  ["tokens", "Tokens"],
  ["connections", "Connections"],
] as const;
const VIEWS = { users: Users, rules: Rules, tokens: Tokens, connections: Connections };

export function AccessPage({ tab }: { tab: string | undefined }) {
  const denial = useDenial()("monitor");
  const tabs = TABS.filter(([id]) => id !== "connections" || !denial);
  const current = tabs.find(([id]) => id === tab)?.[0] ?? "users";
  const View = VIEWS[current];

  return (
    <>
      <PageHeader title="Access" />
      <Tabs base={link("access")} tabs={tabs} current={current} />
      <View />
      {current === "rules" && <Acls />}
    </>
  );
}
