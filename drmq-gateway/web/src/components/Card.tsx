// SPDX-License-Identifier: Apache-2.0
import type { ReactNode } from "react";

interface Props {
  title: string;
  hint?: string;
  actions?: ReactNode;
  children: ReactNode;
}

export function Card({ title, hint, actions, children }: Props) {
  return (
    <section className="card" aria-label={title}>
      <header>
        <h2>{title}</h2>
        {hint && <small>{hint}</small>}
        {actions && <div className="actions">{actions}</div>}
      </header>
      {children}
    </section>
  );
}
