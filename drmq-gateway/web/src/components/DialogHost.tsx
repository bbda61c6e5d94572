// SPDX-License-Identifier: Apache-2.0
// A dialog keeps the texts and the action with which it was opened, and stays open even if a refresh removes its button.
import { Fragment, useEffect, useSyncExternalStore, type ReactNode } from "react";

let shown: { id: number; dialog: ReactNode } | undefined;
let lastId = 0;
const changes = new EventTarget();

function show(next: typeof shown) {
  shown = next;
  changes.dispatchEvent(new Event("change"));
}

export function openDialog(render: (onClose: () => void) => ReactNode) {
  const id = ++lastId;
  show({ id, dialog: render(() => shown?.id === id && show(undefined)) });
}

function subscribe(listener: () => void) {
  changes.addEventListener("change", listener);
  return () => changes.removeEventListener("change", listener);
}

export function DialogHost() {
  const current = useSyncExternalStore(subscribe, () => shown);

  useEffect(() => () => show(undefined), []);
  return <Fragment key={current?.id}>{current?.dialog}</Fragment>;
}
