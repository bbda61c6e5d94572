// SPDX-License-Identifier: Apache-2.0

/** A name that does not fit loses its beginning, because tasks share their modules and differ at the end. */
export function TaskName({ name }: { name: string }) {
  return (
    <span className="task-name" title={name}>
      <bdi dir="ltr">{name}</bdi>
    </span>
  );
}
