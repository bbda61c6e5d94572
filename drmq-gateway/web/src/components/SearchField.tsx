// SPDX-License-Identifier: Apache-2.0
import { Icon } from "./Icon";

export function SearchField({ label, value, onChange }: { label: string; value: string; onChange: (value: string) => void }) {
  return (
    <div className="search">
      <Icon name="search" />
      <input type="search" aria-label={label} placeholder={label} value={value} onChange={(e) => onChange(e.target.value)} />
      {!value && <kbd aria-hidden="true">/</kbd>}
    </div>
  );
}
