// SPDX-License-Identifier: Apache-2.0
import type { ReactNode } from "react";
import { lastAddress } from "../visits";
import { Icon } from "./Icon";

interface Props {
  title: string;
  parent?: { title: string; href: string };
  badge?: ReactNode;
  children?: ReactNode;
}

export function PageHeader({ title, parent, badge, children }: Props) {
  return (
    <header className="page-header">
      {parent && (
        <a className="parent" href={lastAddress(parent.href)}>
          {parent.title}
          <Icon name="right" />
        </a>
      )}
      <h1>{title}</h1>
      {badge}
      <div className="actions">{children}</div>
    </header>
  );
}
