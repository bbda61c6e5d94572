// SPDX-License-Identifier: Apache-2.0
// Who is logged in. The token is in a cookie that scripts cannot read.
import { useSyncExternalStore } from "react";
import { getSession, LoginError, logins, QuorumError, type Session } from "./api";
import { wantFeed } from "./feed";

const REFRESH_MS = 30_000;
const RETRY_MS = 2000;

interface State {
  /** Unknown until the cluster has responded. */
  session?: Session;
  needsLogin: boolean;
  /** The last attempt found no node that can check a login. */
  lacksQuorum?: boolean;
}

let state: State = { needsLogin: false };
let isLoading = false;
let retry: number | undefined;
const listeners = new Set<() => void>();

async function refresh() {
  if (isLoading || state.needsLogin) return;
  isLoading = true;
  try {
    state = { session: await getSession(), needsLogin: false };
  } catch (error) {
    // The connection banner reports the other failures.
    if (error instanceof LoginError) state = { ...state, needsLogin: true };
    state = { ...state, lacksQuorum: error instanceof QuorumError };
  }
  isLoading = false;
  clearTimeout(retry);
  if (!state.session && !state.needsLogin) retry = setTimeout(() => void refresh(), RETRY_MS);
  wantFeed(!state.needsLogin);
  listeners.forEach((listener) => listener());
}

export function watchSession() {
  logins.addEventListener("denied", () => void refresh());
  setInterval(() => void refresh(), REFRESH_MS);
  wantFeed(true);
  void refresh();
}

/** After a login or a logout. Loading the page again leaves nothing of the previous user in it. */
export function restart() {
  if (location.hash === "#/login") history.replaceState(null, "", "#/");
  location.reload();
}

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

export const useSession = () => useSyncExternalStore(subscribe, () => state);
