// SPDX-License-Identifier: Apache-2.0
interface Props {
  base: string;
  tabs: readonly (readonly [id: string, title: string, href?: string])[];
  current: string;
}

/** Links to the parts of a page, so that each part has an address. */
export function Tabs({ base, tabs, current }: Props) {
  return (
    <nav className="tabs" aria-label="Sections">
      {tabs.map(([id, title, href]) => (
        <a key={id} href={href ?? `${base}/${id}`} aria-current={id === current ? "page" : undefined}>
          {title}
        </a>
      ))}
    </nav>
  );
}
