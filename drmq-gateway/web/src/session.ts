// SPDX-License-Identifier: Apache-2.0
// Who is logged in. The token is in a cookie that scripts cannot read.
import { useSyncExternalStore } from "react";
import { getSession, LoginError, logins, QuorumError, type Session } from "./api";
import { wantFeed } from "./feed";
import { errorText } from "./hooks";
import { finishLogin, renewLogin } from "./oidc";
import { forgetVisits } from "./visits";

const REFRESH_MS = 30_000;
const RETRY_MS = 2000;
/** A browser runs the timers of a hidden tab only once a minute. */
const RENEW_MS = 90_000;

interface State {
  /** Unknown until the cluster has responded. */
  session?: Session;
  needsLogin: boolean;
  /** The last attempt found no node that can check a login. */
  lacksQuorum?: boolean;
  /** Why the login at the identity provider, or its renewal, has failed. */
  failure?: string;
}

let state: State = { needsLogin: false };
let isLoading = false;
let retry: number | undefined;
const listeners = new Set<() => void>();

/** A token of the identity provider is renewed before it expires, or afterwards if the computer was asleep. */
async function loadSession() {
  const first = await getSession().catch((error: unknown) => (error instanceof LoginError ? error : Promise.reject(error)));
  if (!(first instanceof LoginError) && (!first.has_session || (first.expires_in_ms ?? Infinity) > RENEW_MS)) return first;
  try {
    await renewLogin();
  } catch (error) {
    if (!(first instanceof LoginError)) return first;
    if (!(error instanceof LoginError)) state = { ...state, failure: errorText(error) };
    throw first;
  }
  return getSession();
}

async function refresh() {
  if (isLoading || state.needsLogin) return;
  isLoading = true;
  try {
    state = { session: await loadSession(), needsLogin: false };
  } catch (error) {
    // The connection banner reports the other failures.
    if (error instanceof LoginError) state = { ...state, needsLogin: true };
    state = { ...state, lacksQuorum: error instanceof QuorumError };
  }
  isLoading = false;
  clearTimeout(retry);
  if (!state.session && !state.needsLogin) retry = setTimeout(() => void refresh(), RETRY_MS);
  else if (state.session?.expires_in_ms !== undefined) retry = setTimeout(() => void refresh(), Math.min(REFRESH_MS, Math.max(RETRY_MS, state.session.expires_in_ms / 2)));
  wantFeed(!state.needsLogin);
  listeners.forEach((listener) => listener());
}

export async function watchSession() {
  try {
    if (await finishLogin()) await getSession();
  } catch (error) {
    state = { needsLogin: true, failure: errorText(error) };
    return;
  }
  logins.addEventListener("denied", () => void refresh());
  setInterval(() => void refresh(), REFRESH_MS);
  wantFeed(true);
  void refresh();
}

/** After a login or a logout. Loading the page again leaves nothing of the previous user in it. */
export function restart() {
  if (location.hash === "#/login") history.replaceState(null, "", "#/");
  forgetVisits();
  location.reload();
}

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

export const currentSession = () => state.session;
export const useSession = () => useSyncExternalStore(subscribe, () => state);
