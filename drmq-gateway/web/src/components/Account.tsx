// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { LoginError, logOut, type Session } from "../api";
import { errorText } from "../hooks";
import { inTurn, rememberLogout } from "../oidc";
import { restart, useSession } from "../session";
import { Notice } from "./Notice";

const ROLES = { user: "User", monitor: "Monitor", admin: "Administrator" };

export function Account() {
  const { session } = useSession();
  const [error, setError] = useState<string>();

  function leave(current: Session) {
    if (current.expires_in_ms !== undefined) rememberLogout();
    inTurn(() => logOut(current)).then(restart, (failure: unknown) => (failure instanceof LoginError ? restart() : setError(`You are still logged in. ${errorText(failure)}`)));
  }

  if (!session) return <div className="account" />;
  return (
    <>
      <section className="account" aria-label="Account">
        <div>
          <strong>{session.user}</strong>
          <small>{ROLES[session.role]}</small>
        </div>
        {session.has_session ? (
          <button className="button" onClick={() => leave(session)}>
            Log out
          </button>
        ) : (
          session.user === "anonymous" && (
            <a className="button" href="#/login">
              Log in
            </a>
          )
        )}
      </section>
      <Notice>{error}</Notice>
    </>
  );
}
