// SPDX-License-Identifier: Apache-2.0
import type { ReactNode } from "react";
import type { Need } from "../permissions";
import { ActionButton } from "./ActionButton";
import { openDialog } from "./DialogHost";
import { FormDialog } from "./FormDialog";

interface Props {
  /** The text of this button, and of the one that submits the dialog. */
  action: string;
  title: string;
  needs: Need[];
  className?: string;
  confirmName?: string;
  onSubmit: (field: (name: string) => string, isChanged: (name: string) => boolean) => Promise<unknown>;
  onDone?: () => void;
  children: ReactNode;
}

/** A button that opens a form or a confirmation. */
export function DialogButton({ needs, className, onSubmit, onDone, ...dialog }: Props) {
  const open = () => openDialog((onClose) => <FormDialog {...dialog} onSubmit={(field, isChanged) => onSubmit(field, isChanged).then(onDone)} onClose={onClose} />);

  return (
    <ActionButton needs={needs} className={className} onClick={open}>
      {dialog.action}
    </ActionButton>
  );
}
