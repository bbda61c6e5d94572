// SPDX-License-Identifier: Apache-2.0
import { useEffect, useId, useRef, useState, type FormEvent, type ReactNode } from "react";
import { errorText } from "../hooks";
import { Field } from "./Field";
import { Notice } from "./Notice";

interface Props {
  title: string;
  /** The text of the button that submits the form. */
  action: string;
  /** For an action that destroys data: the name that the user must type first. Also colors the button. */
  confirmName?: string;
  isDisabled?: boolean;
  /** The dialog closes if this succeeds, and shows the error if it fails. */
  onSubmit: (field: (name: string) => string, isChanged: (name: string) => boolean) => Promise<unknown>;
  onClose: () => void;
  /** Stops the action, if it can be stopped part of the way. Without this, the dialog cannot be cancelled once the action has begun. */
  onStop?: () => void;
  children: ReactNode;
}

/** A modal form or confirmation. The browser keeps the focus inside it, and Escape closes it unless its action is under way. */
export function FormDialog({ title, action, confirmName, isDisabled, onSubmit, onClose, onStop, children }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  const confirmation = useRef<HTMLInputElement>(null);
  const initial = useRef(new FormData());
  const titleId = useId();
  const [typed, setTyped] = useState("");
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<string>();

  useEffect(() => {
    dialog.current?.showModal();
    // If the browser has focused a checkbox, the focus moves to the field for the name, because only that field is required.
    if (document.activeElement?.matches("[type=checkbox]")) confirmation.current?.focus();
    initial.current = new FormData(dialog.current?.querySelector("form") ?? undefined);
  }, []);

  useEffect(() => {
    // Escape is blocked with a key listener, because a browser ignores a handler of "cancel" at the second Escape. The listener is not on
    // the dialog, because the focus is outside it while the button is disabled.
    const keepOpen = (event: KeyboardEvent) => isBusy && event.key === "Escape" && event.preventDefault();
    const leave = () => isBusy || dialog.current?.close();
    addEventListener("keydown", keepOpen);
    addEventListener("popstate", leave);
    return () => {
      removeEventListener("keydown", keepOpen);
      removeEventListener("popstate", leave);
    };
  }, [isBusy]);

  async function submit(event: FormEvent<HTMLFormElement>) {
    const form = new FormData(event.currentTarget);
    event.preventDefault();
    setBusy(true);
    setError(undefined);
    try {
      await onSubmit((name) => String(form.get(name) ?? ""), (name) => form.get(name) !== initial.current.get(name));
      dialog.current?.close();
    } catch (failure) {
      setError(errorText(failure));
      setBusy(false);
    }
  }

  return (
    <dialog ref={dialog} aria-labelledby={titleId} aria-busy={isBusy} onCancel={(event) => isBusy && event.preventDefault()} onClose={onClose}>
      <form onSubmit={(event) => void submit(event)}>
        <h2 id={titleId}>{title}</h2>
        {children}
        {confirmName !== undefined && (
          <Field label={`Type "${confirmName}" to confirm`}>
            <input ref={confirmation} value={typed} autoComplete="off" onChange={(e) => setTyped(e.target.value)} />
          </Field>
        )}
        <Notice>{error}</Notice>
        <div className="actions">
          {isBusy && <small role="status">{onStop ? "Under way" : "Under way; it can no longer be cancelled"}</small>}
          <button type="button" className="button" disabled={isBusy && !onStop} onClick={isBusy ? onStop : () => dialog.current?.close()}>
            {isBusy && onStop ? "Stop" : "Cancel"}
          </button>
          <button className={`button ${confirmName === undefined ? "primary" : "danger"}`} disabled={isBusy || isDisabled || (confirmName !== undefined && typed !== confirmName)}>
            {action}
          </button>
        </div>
      </form>
    </dialog>
  );
}
