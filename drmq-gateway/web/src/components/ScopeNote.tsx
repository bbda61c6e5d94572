// SPDX-License-Identifier: Apache-2.0
import type { Resource } from "../api";
import { useSeesAll } from "../permissions";

/** Says that a page leaves out what the user may not see. Renders nothing for a user who sees everything. */
export function ScopeNote({ of, children }: { of: Resource[]; children: string }) {
  return useSeesAll(...of) ? null : <small>{children}</small>;
}
