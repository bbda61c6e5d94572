// SPDX-License-Identifier: Apache-2.0
import type { ReactNode } from "react";

interface Props {
  name: string;
  /** Needed if several entries have the same name. */
  id?: string;
  href?: string;
  /** Shown after the name, such as the task of a job. */
  subject?: string | null;
  badge?: ReactNode;
  /** Those that are false or empty are left out. */
  facts: (string | false | null)[];
  problem?: string | null;
  actions: ReactNode;
  children?: ReactNode;
}

/** An item of a list whose text is too long for a table. */
export function Entry({ name, id, href, subject, badge, facts, problem, actions, children }: Props) {
  return (
    <li className="entry" aria-label={name} data-key={id ?? name}>
      <header>
        <strong>{href ? <a href={href}>{name}</a> : name}</strong>
        {subject && <strong><bdi>{subject}</bdi></strong>}
        {badge}
        <div className="actions">{actions}</div>
      </header>
      <small>{facts.filter(Boolean).join(" · ")}</small>
      {problem && <pre className="problem">{problem}</pre>}
      {children}
    </li>
  );
}
