// SPDX-License-Identifier: Apache-2.0
import { useState, type FormEvent } from "react";
import { logIn, QuorumError } from "../api";
import { Field } from "../components/Field";
import { Notice } from "../components/Notice";
import { isLoopback } from "../components/OpenAccessBanner";
import { ProviderButton } from "../components/ProviderButton";
import { errorText } from "../hooks";
import { restart, useSession } from "../session";

const NO_QUORUM = "The cluster has no quorum, and no node that responds can check a login. Start the nodes that are down.";

export function LoginPage() {
  const { session, needsLogin, lacksQuorum, failure } = useSession();
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<string>();

  async function submit(event: FormEvent<HTMLFormElement>) {
    const form = new FormData(event.currentTarget);
    const field = (name: string) => String(form.get(name) ?? "");
    event.preventDefault();
    setBusy(true);
    setError(undefined);
    try {
      await logIn(field("user"), field("password"));
      restart();
    } catch (cause) {
      setError(cause instanceof QuorumError ? NO_QUORUM : errorText(cause));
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
        <Notice>{lacksQuorum && !error && NO_QUORUM}</Notice>
        <Notice tone="warn">{location.protocol === "http:" && !isLoopback() && "This connection is not encrypted. Others on the network can read your password."}</Notice>
        <ProviderButton onError={setError} />
        <Field label="User">
          <input name="user" autoComplete="username" autoCapitalize="none" required autoFocus />
        </Field>
        <Field label="Password">
          <input name="password" type="password" autoComplete="current-password" required />
        </Field>
        <Notice>{error ?? failure}</Notice>
        <button className="button primary" disabled={isBusy}>
          {isBusy ? "Waiting for the cluster…" : "Log in"}
        </button>
        <small>
          An administrator creates a login with <code>drmqctl users add NAME</code>.
        </small>
        {!needsLogin && !lacksQuorum && <a href="#/">Back to the dashboard</a>}
      </form>
    </main>
  );
}
