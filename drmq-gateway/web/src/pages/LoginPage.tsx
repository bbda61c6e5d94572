// SPDX-License-Identifier: Apache-2.0
import { useState, type FormEvent } from "react";
import { logIn } from "../api";
import { Field } from "../components/Field";
import { Notice } from "../components/Notice";
import { isLoopback } from "../components/OpenAccessBanner";
import { errorText } from "../hooks";
import { restart, useSession } from "../session";

export function LoginPage() {
  const { session, needsLogin } = useSession();
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<string>();

  async function submit(event: FormEvent<HTMLFormElement>) {
    const form = new FormData(event.currentTarget);
    const field = (name: string) => String(form.get(name) ?? "");
    event.preventDefault();
    setBusy(true);
    try {
      await logIn(field("user"), field("password"));
      restart();
    } catch (failure) {
      setError(errorText(failure));
      setBusy(false);
    }
  }

  return (
    <main className="login">
      <form className="card" onSubmit={(event) => void submit(event)}>
        <h1>
          <img src="dashboard/icon.svg" alt="" width={28} height={28} />
          Log in to DRMQ
        </h1>
        <Notice tone="warn">{needsLogin && session?.has_session && "Your session has ended."}</Notice>
        <Notice tone="warn">{location.protocol === "http:" && !isLoopback() && "This connection is not encrypted. Others on the network can read your password."}</Notice>
        <Field label="User">
          <input name="user" autoComplete="username" autoCapitalize="none" required autoFocus />
        </Field>
        <Field label="Password">
          <input name="password" type="password" autoComplete="current-password" required />
        </Field>
        <Notice>{error}</Notice>
        <button className="button primary" disabled={isBusy}>
          Log in
        </button>
        <small>
          An administrator creates a login with <code>drmqctl users add NAME</code>.
        </small>
        {!needsLogin && <a href="#/">Back to the dashboard</a>}
      </form>
    </main>
  );
}
